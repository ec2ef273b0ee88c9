//! The HTTP server for `/metrics`, `/healthz` and `/readyz`. It has its own thread and event loop,
//! so a page never delays a request of a Kafka client.

mod connections;

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use kalda_metrics::Format;
use kalda_net::task::spawn_local;
use kalda_web::Body;
use tokio::task::LocalSet;

use crate::config::settings::{Address, MetricsSettings};
use crate::node::start_error::StartError;
use crate::requests::broker::Broker;
use crate::requests::metrics::health;
use crate::requests::metrics::page::Pages;
use connections::{Connection, Connections};

/// How many ports are tried from the default one, so that several nodes run on one machine.
const PORTS: u16 = 10;
/// The connections that wait to be accepted.
const BACKLOG: i32 = 128;
/// The largest head of a request, and the size of its buffer.
const REQUEST_HEAD_MAX: usize = 64 * 1024;
/// How long a connection stays open. Clients that continue connect again.
const CONNECTION_TIME: Duration = Duration::from_secs(600);
/// How long its last response may take.
const LAST_RESPONSE: Duration = Duration::from_secs(30);

/// The bound address of the endpoint.
#[derive(Debug)]
pub(crate) struct MetricsEndpoint {
    socket: TcpListener,
    address: SocketAddr,
}

impl MetricsEndpoint {
    /// Binds the address, unless the endpoint is turned off.
    ///
    /// # Errors
    /// The configured address cannot be used. The text names the setting to change.
    pub(crate) fn bind(settings: &MetricsSettings) -> Result<Option<Self>, String> {
        let Some(Address { host, port, is_given }) = &settings.listener else { return Ok(None) };
        if *is_given {
            let bound = bind(host, *port).map(Some);
            return bound.map_err(|error| {
                format!("metrics.listener: cannot listen on {host}:{port}: {error}")
            });
        }
        // Port 0 is any free one.
        let mut ports = (0..PORTS).map(|next| port.saturating_add(next)).chain([0]);
        let bound = ports.find_map(|port| bind(host, port).ok());
        if bound.is_none() {
            tracing::warn!("no metrics: cannot listen on {host}; see `metrics.listener`");
        }
        Ok(bound)
    }

    /// The bound address.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts the thread, which ends when the broker stops.
    pub(crate) fn serve(self, broker: &Arc<Broker>) -> Result<JoinHandle<()>, StartError> {
        let failed = |error| StartError(format!("cannot start a thread for the metrics: {error}"));
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let socket = {
            let _context = runtime.enter();
            tokio::net::TcpListener::from_std(self.socket).map_err(failed)?
        };
        let pages = Arc::new(Pages::new(Arc::clone(broker)));
        let run = move || {
            LocalSet::new().block_on(&runtime, async {
                tokio::select! {
                    biased;
                    () = pages.broker.node.stopping() => {}
                    () = accept(&pages, socket) => {}
                    () = pages.watch() => {}
                }
            });
        };
        std::thread::Builder::new().name("kalda-metrics".to_owned()).spawn(run).map_err(failed)
    }
}

fn bind(host: &str, port: u16) -> io::Result<MetricsEndpoint> {
    let socket = kalda_net::listen(host, port, BACKLOG)?;
    Ok(MetricsEndpoint { address: socket.local_addr()?, socket })
}

async fn accept(pages: &Arc<Pages>, socket: tokio::net::TcpListener) {
    let connections = Rc::new(Connections::new());
    loop {
        match socket.accept().await {
            Ok((stream, peer)) => {
                let (pages, connections) = (Arc::clone(pages), Rc::clone(&connections));
                let connection = connections.add();
                // A browser on this machine may use any of its addresses.
                let is_here = stream.local_addr().is_ok_and(|own| own.ip() == peer.ip());
                let from = if is_here { Ipv6Addr::LOCALHOST.into() } else { peer.ip() };
                spawn_local(async move {
                    tokio::select! {
                        () = serve_connection(&pages, stream, from, &connections, &connection) => {}
                        () = connection.ended() => {}
                    }
                    connections.remove(&connection);
                });
            }
            // The process is probably out of file descriptors.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn serve_connection(
    pages: &Pages,
    stream: tokio::net::TcpStream,
    peer: IpAddr,
    connections: &Connections,
    connection: &Rc<Connection>,
) {
    let respond = service_fn(async |request: Request<hyper::body::Incoming>| {
        connection.on_progress();
        let is_own = ["/metrics", "/healthz", "/readyz"].contains(&request.uri().path());
        let response = match &pages.console {
            Some(console) if !is_own => console.respond(request, peer).await,
            _ => respond(pages, &request).await.map(Body::from),
        };
        // Otherwise the connection ends.
        connections.hold(response, connection).ok_or("too many responses wait for their clients")
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).max_buf_size(REQUEST_HEAD_MAX);
    let connection = http.serve_connection(TokioIo::new(stream), respond);
    tokio::pin!(connection);
    // A client that misbehaves harms only its own connection.
    if tokio::time::timeout(CONNECTION_TIME, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        let _closed = tokio::time::timeout(LAST_RESPONSE, connection).await;
    }
}

async fn respond<B>(pages: &Pages, request: &Request<B>) -> Response<String> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use GET\n".to_owned());
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    match request.uri().path() {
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
            }
            state(&reasons)
        }
        "/" => text(StatusCode::OK, "/metrics\n/healthz\n/readyz\n".to_owned()),
        _ => text(StatusCode::NOT_FOUND, "see /metrics, /healthz and /readyz\n".to_owned()),
    }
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
