//! The port of `/metrics`, `/healthz`, `/readyz` and the console.

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use hyper::header::{
    ACCEPT, ALLOW, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, SET_COOKIE,
    WWW_AUTHENTICATE,
};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use kalda_metrics::Format;
use kalda_net::task::spawn_local;
use kalda_net::{Listener, Net as _, Stream, SystemNet};
use kalda_security::sasl::is_same_secret;
use kalda_web::Body;

use super::connections::{Connection, Connections};
use super::{ports, server};
use crate::cluster::security::needs_login;
use crate::config::settings::Address;
use crate::config::{self, BrokerConfig};
use crate::node::start_error::StartError;
use crate::requests::broker::Broker;
use crate::requests::metrics::health;
use crate::requests::metrics::page::Pages;

const TOKEN: &str = "metrics.bearer.token";
/// How many ports are tried from the default one, so that several nodes run on one machine.
const PORTS: u16 = 10;
/// The connections that wait to be accepted.
const BACKLOG: i32 = 128;
/// How long a connection stays open. Clients that continue connect again.
const CONNECTION_TIME: Duration = Duration::from_secs(600);

/// The bound address of the endpoint.
pub(crate) struct MetricsEndpoint {
    socket: Box<dyn Listener>,
    /// With https: the index of the Kafka listener that has the certificate.
    tls_of: Option<usize>,
}

/// What the connections of the endpoint share.
struct Served {
    pages: Pages,
    connections: Connections,
    tls_of: Option<usize>,
}

impl MetricsEndpoint {
    /// Binds the address, unless the endpoint is turned off.
    ///
    /// # Errors
    /// The configured address cannot be used, or not be protected. The text names the setting to change.
    pub(crate) fn bind(config: &BrokerConfig) -> Result<Option<Self>, String> {
        let Some(Address { host, port, has_tls, is_given }) = &config.settings.metrics.listener
        else {
            return Ok(None);
        };
        let tls_of = has_tls.then(|| listener_with_tls(config)).transpose()?;
        if *is_given && !config.values.contains_key(TOKEN) && !is_open(config) {
            tracing::warn!("/metrics refuses all clients: {}", no_token());
        }
        let bind =
            |port| io::Result::Ok(Self { socket: SystemNet.bind(host, port, BACKLOG)?, tls_of });
        if *is_given {
            return bind(*port).map(Some).map_err(|error| {
                format!("metrics.listener: cannot listen on {host}:{port}: {error}")
            });
        }
        // Port 0 is any free one.
        let mut ports = (0..PORTS).map(|next| port.saturating_add(next)).chain([0]);
        let bound = ports.find_map(|port| bind(port).ok());
        if bound.is_none() {
            tracing::warn!("no metrics: cannot listen on {host}; see `metrics.listener`");
        }
        Ok(bound)
    }

    /// The bound address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.socket.local_addr()
    }

    /// Starts the thread, which ends when the broker stops.
    pub(crate) fn serve(self, broker: &Arc<Broker>) -> Result<JoinHandle<()>, StartError> {
        let (Self { socket, tls_of }, pages) = (self, Pages::new(Arc::clone(broker)));
        let serve = async move || {
            let served = Rc::new(Served { pages, connections: Connections::new(), tls_of });
            spawn_local(accept(Rc::clone(&served), socket));
            served.pages.watch().await;
        };
        server::start_thread("kalda-metrics", &broker.node, serve)
    }
}

/// A node that is only a controller has no listener for clients, and takes one of its own.
fn listener_with_tls(config: &BrokerConfig) -> Result<usize, String> {
    let index = match config.roles.broker {
        true => ports::model(config)?,
        false => config.listeners.iter().position(|it| it.protocol.has_tls()).unwrap_or(0),
    };
    let config::Listener { name, protocol, .. } = &config.listeners[index];
    protocol.has_tls().then_some(index).ok_or_else(|| format!(
        "metrics.listener: https takes the certificate of listener {name}, which has no TLS; see http.security.listener.name"
    ))
}

async fn accept(served: Rc<Served>, mut socket: Box<dyn Listener>) {
    loop {
        let (stream, peer) = server::accept(&mut *socket).await;
        let (served, connection) = (Rc::clone(&served), served.connections.add());
        // A browser on this machine may use any of its addresses.
        let is_here = stream.local_addr().is_ok_and(|own| own.ip() == peer.ip());
        let from = if is_here { Ipv6Addr::LOCALHOST.into() } else { peer.ip() };
        spawn_local(async move {
            tokio::select! {
                () = serve_connection(&served, stream, from, &connection) => {}
                () = connection.ended() => {}
            }
            served.connections.remove(&connection);
        });
    }
}

async fn serve_connection(
    served: &Served,
    stream: Stream,
    peer: IpAddr,
    connection: &Rc<Connection>,
) {
    let Served { pages, connections, tls_of } = served;
    let security = tls_of.map(|index| &*pages.broker.cluster.listeners[index].security);
    let Ok(stream) = server::begin(stream, security).await else { return };
    let respond = service_fn(async |request: Request<hyper::body::Incoming>| {
        connection.on_progress();
        let is_own = ["/metrics", "/healthz", "/readyz"].contains(&request.uri().path());
        let mut response = match &pages.console {
            Some(console) if !is_own => console.respond(request, peer).await,
            _ => respond(pages, &request).await.map(Body::from),
        };
        if tls_of.is_some() {
            secure_cookie(response.headers_mut());
        }
        // Otherwise the connection ends.
        connections.hold(response, connection).ok_or("too many responses wait for their clients")
    });
    let lifetime = server::Lifetime { total: CONNECTION_TIME, idle: server::SILENCE_MAX };
    server::converse(stream, lifetime, respond).await;
}

/// The browser then never sends the session without TLS.
fn secure_cookie(headers: &mut HeaderMap) {
    if let Some(cookie) = headers.get_mut(SET_COOKIE)
        && let Ok(secured) = HeaderValue::from_bytes(&[cookie.as_bytes(), b"; Secure"].concat())
    {
        *cookie = secured;
    }
}

async fn respond<B>(pages: &Pages, request: &Request<B>) -> Response<String> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use GET\n".to_owned());
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    match request.uri().path() {
        "/metrics" if !may_scrape(&pages.broker.node.config, request.headers()) => {
            let advice = match pages.broker.node.config.values.contains_key(TOKEN) {
                true => format!("send the token of {TOKEN}"),
                false => no_token(),
            };
            let mut response = text(StatusCode::UNAUTHORIZED, advice + "\n");
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
            response
        }
        "/metrics" => {
            let accept = request.headers().get(ACCEPT).and_then(|value| value.to_str().ok());
            let format = Format::accepted(accept.unwrap_or_default());
            typed(StatusCode::OK, format.content_type(), pages.write(format).await)
        }
        "/healthz" => state(&health::faults(&pages.broker).await),
        "/readyz" => {
            let mut reasons = health::obstacles(&pages.broker);
            if request.uri().query() == Some("replicas=in-sync") {
                reasons.extend(health::behind(&pages.broker));
                reasons.extend(health::outside_quorum(&pages.broker).await);
            }
            state(&reasons)
        }
        "/" => text(StatusCode::OK, "/metrics\n/healthz\n/readyz\n".to_owned()),
        _ => text(StatusCode::NOT_FOUND, "see /metrics, /healthz and /readyz\n".to_owned()),
    }
}

/// Whether a node without a token serves its metrics. They have the names that its logins and ACLs protect.
fn is_open(config: &BrokerConfig) -> bool {
    let has_acls = config.values.get("authorizer.class.name").is_some_and(|name| !name.is_empty());
    let has_logins = config.listeners.iter().any(|listener| needs_login(config, listener));
    config.settings.metrics.allows_anonymous || !(has_acls || has_logins)
}

fn no_token() -> String {
    format!("this node has logins or ACLs, so set {TOKEN}, or metrics.anonymous.enable=true")
}

/// An empty token, as from a missing variable, lets no client in.
fn may_scrape(config: &BrokerConfig, headers: &HeaderMap) -> bool {
    let Some(token) = config.values.get(TOKEN) else { return is_open(config) };
    let sent = headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok()?.split_once(' '));
    sent.is_some_and(|(scheme, sent)| {
        scheme.eq_ignore_ascii_case("bearer")
            && is_same_secret(sent.as_bytes(), token.trim().as_bytes())
    })
}

/// `ok`, or the reasons why not.
fn state(reasons: &[String]) -> Response<String> {
    if reasons.is_empty() {
        return text(StatusCode::OK, "ok\n".to_owned());
    }
    text(StatusCode::SERVICE_UNAVAILABLE, reasons.join("\n") + "\n")
}

fn text(status: StatusCode, body: String) -> Response<String> {
    typed(status, "text/plain; charset=utf-8", body)
}

fn typed(status: StatusCode, kind: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
