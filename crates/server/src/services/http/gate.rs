//! Every HTTP request passes here: the checks of host and origin, then the login, then its port's handler.

use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Request, Response};
use kalda_extensions::events::{Actor, Event, Kind, Subject};
use kalda_http::{Bound, Failure, RestApi, Sender, Settings, Sites, Upload, UploadMemory, User};
use kalda_security::{Groups, Principal};
use kalda_web::Body;
use tokio::time::Instant;

use super::catalog;
use super::node::ThisNode;
use crate::cluster::security::{
    Caller, CatalogTokens, HttpLogins, LastAllowed, ListenerSecurity, LoggedIn, OwnRow,
};
use crate::config::settings::HttpPort;
use crate::requests::broker::Broker;
use crate::requests::registry;

/// A bound port.
#[derive(Clone, Copy)]
pub(super) struct Port {
    pub(super) serves: HttpPort,
    pub(super) bound: Bound,
    pub(super) has_tls: bool,
}

impl Port {
    pub(super) fn scheme(self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }
}

/// The client of a connection.
pub(super) struct Visitor {
    pub(super) port: Port,
    pub(super) address: IpAddr,
    /// `None` if each request needs a login.
    pub(super) principal: Option<Principal>,
}

/// What all HTTP connections share.
pub(super) struct Gate {
    pub(super) security: Arc<ListenerSecurity>,
    pub(super) broker: Arc<Broker>,
    sites: Sites,
    logins: HttpLogins,
    catalog_tokens: CatalogTokens,
    memory: Rc<UploadMemory>,
    api: RestApi,
}

impl Gate {
    /// `model` is the index of the Kafka listener whose security applies.
    pub(super) fn new(broker: &Arc<Broker>, model: usize) -> Self {
        let all = &broker.node.config.settings;
        let security = Arc::clone(&broker.cluster.listeners[model].security);
        let settings = Settings {
            sessions_max: all.http.sessions_max,
            session_idle_max: all.http.session_idle_max,
            readers_max: all.http.readers_max,
            creates_topics: all.topics.is_created_on_demand,
        };
        Self {
            broker: Arc::clone(broker),
            sites: Sites { hosts: all.http.hosts.clone(), origins: all.http.origins.clone() },
            logins: HttpLogins::new(Arc::clone(&security)),
            catalog_tokens: CatalogTokens::new(Arc::clone(&security)),
            memory: UploadMemory::new(all.http.request_bytes_max),
            api: RestApi::new(settings, Box::new(ThisNode::new(broker, model))),
            security,
        }
    }

    pub(super) async fn respond(
        &self,
        request: Request<Incoming>,
        from: &Visitor,
    ) -> Response<Body> {
        let origin = self.sites.allowed_origin(request.headers());
        let mut request = request.map(|body| Upload::new(body, &self.memory));
        let mut response = match self.sites.intercept(from.port.bound, &request) {
            Some(response) => response,
            None => match (self.identify(&mut request, from).await, from.port.serves) {
                (None, serves) => self.challenge(serves),
                (Some(user), HttpPort::Api) if catalog::has(request.uri()) => {
                    Box::pin(self.catalog(request, user, from)).await.map(Body::from)
                }
                (Some(user), HttpPort::Api) => {
                    self.api.respond(request, self.sender(user, from)).await
                }
                (Some(user), HttpPort::Registry) => {
                    Box::pin(self.registry(request, user, from)).await
                }
            },
        };
        Sites::label(origin, response.headers_mut());
        response
    }

    async fn identify(&self, request: &mut Request<Upload>, from: &Visitor) -> Option<LoggedIn> {
        let is_catalog = from.port.serves == HttpPort::Api && catalog::has(request.uri());
        if is_catalog {
            Box::pin(catalog::translate_login(request)).await;
        }
        if let Some(principal) = from.principal.clone() {
            return Some(LoggedIn { principal, groups: Groups::default(), lifetime: None });
        }
        let header = request.headers().get(AUTHORIZATION)?.to_str().ok()?;
        let checked = match CatalogTokens::find(header).filter(|_| is_catalog) {
            Some(token) => Box::pin(self.catalog_tokens.check(token, &self.broker.cluster)).await,
            None => self.logins.check(header, &self.broker.cluster).await,
        };
        if let Err(why) = &checked {
            self.report(from.address, why);
            // Slows down clients that try passwords.
            tokio::time::sleep(self.security.failure_delay).await;
        }
        checked.ok()
    }

    fn challenge(&self, serves: HttpPort) -> Response<Body> {
        let code = if serves == HttpPort::Api { 40101 } else { 401 };
        let mut response = Failure::new(code, "Unauthorized").response();
        for challenge in self.logins.challenges() {
            response.headers_mut().append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        response
    }

    fn sender(&self, LoggedIn { principal, groups, lifetime }: LoggedIn, from: &Visitor) -> Sender {
        // Only ACLs and the audit log need the address. Without it, all machines of a user share a producer.
        let is_needed = self.broker.cluster.access_control.is_needed();
        let address = if is_needed { from.address } else { Ipv4Addr::LOCALHOST.into() };
        Sender {
            user: User { principal, groups, address },
            login_ends: lifetime.and_then(|time| Instant::now().checked_add(time)),
            scheme: from.port.scheme(),
        }
    }

    async fn catalog(
        &self,
        request: Request<Upload>,
        user: LoggedIn,
        from: &Visitor,
    ) -> Response<String> {
        let head = request.into_parts().0;
        if !catalog::asks_for_token(&head) {
            return catalog::respond(&self.broker, &caller(user, from), &head).await;
        }
        let token = match from.principal {
            // Nobody has checked the password, and the connection needs no token.
            Some(_) => None,
            None => self.catalog_tokens.issue(&user.principal.name, &self.broker.cluster).await,
        };
        catalog::grant(token.as_deref().unwrap_or("none"))
    }

    async fn registry(
        &self,
        request: Request<Upload>,
        user: LoggedIn,
        from: &Visitor,
    ) -> Response<Body> {
        let (head, mut upload) = request.into_parts();
        let caller = caller(user, from);
        match upload.whole(registry::BODY_BYTES_MAX).await {
            Ok(body) => registry::respond(&self.broker, &caller, &head, body).await.map(Body::from),
            Err(failure) => failure.response(),
        }
    }

    /// Notes why a client was refused.
    pub(super) fn report(&self, address: IpAddr, why: &str) {
        let event = Event::new(
            Kind::ConnectionRefused,
            Subject::Cluster,
            "http",
            &format!("is refused at an HTTP port: {why}"),
        );
        self.broker.node.note(event.by(Actor::new("", "", &address.to_string())));
    }
}

fn caller(user: LoggedIn, from: &Visitor) -> Caller {
    Caller {
        principal: user.principal,
        groups: user.groups,
        address: from.address,
        client_id: None,
        has_token: false,
        allowed: LastAllowed::default(),
        row: OwnRow::default(),
    }
}
