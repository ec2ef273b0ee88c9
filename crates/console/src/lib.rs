//! The web console: pages for people, and the JSON interface behind them.
//!
//! The server passes HTTP requests to [`Console::respond`]. The console reaches the cluster as a
//! Kafka client, with the account of its user, so that ACLs decide what a user sees and does. It
//! must never read or change the state of the node in another way.

mod api;
mod assets;
mod cookies;
mod guard;
mod history;
mod records;
mod sessions;
mod sign_on;
mod watch;

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hyper::body::Incoming;
use hyper::header::{ACCEPT_ENCODING, CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use kalda_client::Properties;
use kalda_inspect::remote::Remote;
use kalda_inspect::schemas::Schemas;
use kalda_net::memory::Budget;
use kalda_web::Body;
use tokio::sync::Semaphore;

pub use sign_on::{CALLBACK, OidcSettings, SignOn};
pub use watch::{Look, Surroundings, Watch, Webhook};

use sessions::Sessions;

/// Which connections may use the console.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// None: the console is turned off.
    None,
    /// Those from this machine.
    Local,
    /// All.
    Network,
}

/// The settings of the console.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Settings {
    /// `console.access`.
    pub access: Access,
    /// `console.hosts`: the names under which browsers may reach the console, besides `localhost` and
    /// addresses.
    pub hosts: Vec<String>,
    /// `console.cluster.name`; may be empty.
    pub cluster_name: String,
    /// `console.write.enable`.
    pub allows_changes: bool,
    /// `console.schema.registry.url`.
    pub registry: Option<String>,
    /// `console.oidc.*`.
    pub oidc: Option<OidcSettings>,
}

/// How the console connects to the cluster.
#[derive(Clone, Debug)]
pub struct ClusterLogin {
    /// The settings of a client, without an account.
    pub properties: Properties,
    /// Whether the listener has SASL. Without it, the console acts as an anonymous client.
    pub needs_login: bool,
    /// The SASL mechanisms with a password that the listener accepts.
    pub mechanisms: Vec<String>,
    /// The provider whose tokens the listener accepts, if users log in there.
    pub sign_on: Option<SignOn>,
    /// The address for tools on this machine.
    pub bootstrap: String,
    /// The memory for the batches of searches.
    pub memory: Arc<Budget>,
    /// Rises when a password stops being valid. Open connections outlast that, so the sessions then log in again.
    pub password_changes: Arc<AtomicU64>,
}

/// The maximum number of concurrent searches and live tails.
const SCANS_MAX: usize = 8;

/// The web console of a node.
#[derive(Debug)]
pub struct Console {
    settings: Settings,
    sessions: Sessions,
    /// The places for searches and live tails.
    scans: Arc<Semaphore>,
    schemas: Arc<Schemas>,
}

impl Console {
    /// Creates the console. It connects when it is first used.
    #[must_use]
    pub fn new(settings: Settings, target: ClusterLogin) -> Self {
        let registry = settings.registry.as_deref().and_then(|url| Remote::new(url).ok());
        Self {
            settings,
            schemas: Arc::new(Schemas::new(registry)),
            sessions: Sessions::new(target),
            scans: Arc::new(Semaphore::new(SCANS_MAX)),
        }
    }

    /// Responds to a request from `peer`. Must be called within a `LocalSet`.
    pub fn respond(
        &self,
        request: Request<Incoming>,
        peer: IpAddr,
    ) -> Pin<Box<dyn Future<Output = Response<Body>> + '_>> {
        // Behind the pointer, the console is compiled in this crate and not in the server.
        Box::pin(self.route(request, peer))
    }

    async fn route(&self, request: Request<Incoming>, peer: IpAddr) -> Response<Body> {
        let is_api = request.uri().path().starts_with("/api/");
        let accepted = request.headers().get(ACCEPT_ENCODING).cloned();
        let kind = if is_api { guard::Kind::Api } else { guard::Kind::Page };
        let mut response = match guard::refusal(&self.settings, peer, kind, &request) {
            Some(why) => text(StatusCode::FORBIDDEN, &format!("{why}\n")),
            None if is_api => {
                self.sessions.renew(cookies::session(request.headers()).as_deref()).await;
                api::respond(self, request).await
            }
            None if sign_on::is_step(&request) => {
                sign_on::respond(&self.sessions, &request.into_parts().0).await
            }
            None => assets::respond(&request),
        };
        kalda_web::compress(accepted.as_ref(), &mut response);
        guard::protect(response.headers_mut());
        response
    }
}

/// Checks the URL of another service, as in `console.schema.registry.url`.
///
/// # Errors
/// It is not a URL with `http` or `https`.
pub fn check_url(url: &str) -> Result<(), String> {
    Remote::new(url).map(drop)
}

fn text(status: StatusCode, body: &str) -> Response<Body> {
    let mut response = Response::new(Body::from(body.to_owned()));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}
