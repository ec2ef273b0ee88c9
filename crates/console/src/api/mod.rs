//! The JSON interface of the pages: one file for each subject.

mod access;
mod balance;
mod brokers;
mod changes;
mod cluster;
mod encoding;
mod failure;
mod groups;
mod jobs;
mod kinds;
mod operations;
mod parameters;
mod produce;
mod resend;
mod schemas;
mod session;
mod settings;
mod topics;
mod transactions;
mod usage;
mod watch;

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use kalda_client::Admin;
use kalda_inspect::schemas::Schemas;
use kalda_web::Body;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::OwnedSemaphorePermit;

use crate::sessions::Account;
use crate::{Console, records};

pub(crate) use failure::Failure;
pub(crate) use parameters::Parameters;

/// The largest body of a request: a record of the default `message.max.bytes` as JSON.
const BODY_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The same before the login.
const LOGIN_BYTES_MAX: usize = 8 * 1024;

/// A request of a user with an account.
pub(crate) struct Call<'a> {
    pub(crate) console: &'a Console,
    pub(crate) account: Account,
    pub(crate) parameters: Parameters,
    body: Bytes,
}

impl Call<'_> {
    pub(crate) fn admin(&self) -> Admin {
        self.account.client.admin()
    }

    /// The body of a request.
    fn input<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        Ok(serde_json::from_slice(&self.body)?)
    }

    /// The schemas for one request. It asks the registry again for those that have failed before.
    pub(crate) fn schemas(&self) -> Arc<Schemas> {
        self.console.schemas.forget_failures();
        self.console.schemas.or_of_cluster(&self.account.client)
    }

    /// One of the places for reading records.
    pub(crate) fn take_scan(&self) -> Result<OwnedSemaphorePermit, Failure> {
        let busy = "too many searches and live views are open; close one and try again";
        Arc::clone(&self.console.scans).try_acquire_owned().map_err(|_| Failure::busy(busy))
    }

    /// Fails unless the console may change the cluster.
    fn check_changes(&self) -> Result<(), Failure> {
        match self.console.settings.allows_changes {
            true => Ok(()),
            false => Err(Failure::refused(
                "the console is read-only; console.write.enable=true allows changes",
            )),
        }
    }
}

/// Responds to a request for data or for a change.
pub(crate) async fn respond(console: &Console, request: Request<Incoming>) -> Response<Body> {
    match route(console, request).await {
        Ok(response) => response,
        Err(failure) => failure.response(),
    }
}

async fn route(console: &Console, request: Request<Incoming>) -> Result<Response<Body>, Failure> {
    let (head, body) = request.into_parts();
    let token = session::token(&head.headers);
    let confirmed = console.sessions.confirm(token.as_deref().unwrap_or_default()).await;
    let account = console.sessions.account(token.as_deref());
    let body = read(body, if account.is_some() { BODY_BYTES_MAX } else { LOGIN_BYTES_MAX }).await?;
    let path = parameters::segments(head.uri.path());
    let path: Vec<&str> = path.iter().skip(1).map(String::as_str).collect();
    if let Some(response) = session::respond(console, &head, &path, &body).await? {
        return Ok(response);
    }
    confirmed?;
    let account = account.ok_or_else(|| match token {
        Some(_) => Failure::unknown_session(),
        None => Failure::login(),
    })?;
    let parameters = Parameters::parse(head.uri.query().unwrap_or_default());
    let call = Call { console, account, parameters, body };
    let value = match (head.method, path.as_slice()) {
        (Method::GET, ["cluster"]) => cluster::describe(&call).await,
        (Method::GET, ["health"]) => Ok(cluster::health(&call).await),
        (Method::GET, ["brokers"]) => brokers::absent(&call).await,
        (Method::GET, ["alerts"]) => watch::alerts(&call).await,
        (Method::GET, ["events"]) => watch::events(&call).await,
        (Method::GET, ["forecast"]) => watch::forecast(&call).await,
        (Method::GET, ["clients"]) => watch::clients(&call).await,
        (Method::GET, ["activity"]) => watch::activity(&call).await,
        (Method::GET, ["history"]) => watch::history(&call).await,
        (Method::GET, ["balance"]) => balance::status(&call).await,
        (Method::GET, ["moves"]) => cluster::moves(&call).await,
        (Method::GET, ["changes"]) => changes::list(&call).await,
        (Method::GET, ["jobs"]) => jobs::list(&call).await,
        (Method::GET, ["backup"]) => jobs::backup(&call).await,
        (Method::GET, ["mirror"]) => jobs::mirror(&call).await,
        (Method::GET, ["settings"]) => settings::list(&call).await,
        (Method::GET, ["topics"]) => topics::list(&call).await,
        (Method::GET, ["topics", topic]) => topics::describe(&call, topic).await,
        (Method::GET, ["topics", topic, "kind"]) => kinds::describe(&call, topic).await,
        (Method::GET, ["topics", topic, "usage"]) => usage::describe(&call, topic).await,
        (Method::GET, ["topics", topic, "keys"]) => usage::keys(&call, topic).await,
        (Method::GET, ["topics", topic, "records"]) => {
            return records::respond(&call, &[(*topic).to_owned()]).await;
        }
        (Method::GET, ["search"]) => return records::search(&call).await,
        (Method::GET, ["topics", topic, "subjects"]) => encoding::subjects(&call, topic).await,
        (Method::POST, ["topics", topic, "records"]) => produce::send(&call, topic).await,
        (Method::POST, ["topics", topic, "resend"]) => resend::send(&call, topic).await,
        (Method::GET, ["deleted"]) => operations::deleted_topics(&call).await,
        (Method::POST, ["plan"]) => operations::plan(&call).await,
        (Method::POST, ["apply"]) => operations::apply(&call).await,
        (Method::GET, ["access"]) => access::list(&call).await,
        (Method::GET, ["queues"]) => groups::queues(&call).await,
        (Method::GET, ["groups"]) => groups::list(&call).await,
        (Method::GET, ["groups", group]) => groups::describe(&call, group).await,
        (Method::GET, ["groups", group, "failed"]) => groups::failed(&call, group).await,
        (Method::GET, ["schemas"]) => schemas::list(&call).await,
        (Method::GET, ["schemas", "subject"]) => schemas::describe(&call).await,
        (Method::GET, ["schemas", "version"]) => schemas::version(&call).await,
        (Method::POST, ["schemas", "check"]) => schemas::check(&call).await,
        (Method::POST, ["schemas", "register"]) => schemas::register(&call).await,
        (Method::POST, ["schemas", "compatibility"]) => schemas::set_compatibility(&call).await,
        (Method::POST, ["schemas", "delete"]) => schemas::delete(&call).await,
        (Method::GET, ["transactions"]) => transactions::list(&call).await,
        _ => Err(Failure::missing("there is no such page")),
    };
    // The brokers no longer accept the password of this session.
    if value.as_ref().is_err_and(Failure::needs_login)
        && let Some(token) = token
    {
        console.sessions.log_out(&token);
    }
    value.map(|value| json(&value))
}

async fn read(mut body: Incoming, len_max: usize) -> Result<Bytes, Failure> {
    let mut read = Vec::new();
    loop {
        let frame = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
        let Some(frame) = frame else { return Ok(read.into()) };
        let frame = frame.map_err(|_| Failure::input("the request is incomplete".to_owned()))?;
        read.extend(frame.data_ref().into_iter().flatten());
        if read.len() > len_max {
            return Err(Failure::input(format!("more than {len_max} bytes")));
        }
    }
}

/// A response with JSON.
pub(crate) fn json(value: &Value) -> Response<Body> {
    let mut response = Response::new(Body::from(value.to_string()));
    *response.status_mut() = StatusCode::OK;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
