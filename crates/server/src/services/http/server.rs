//! What every HTTP port does between its socket and its requests: the thread, TLS, and HTTP/1.1.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::HttpService;
use hyper_util::rt::{TokioIo, TokioTimer};
use kalda_net::{Listener, Stream};
use tokio::io::AsyncWriteExt as _;
use tokio::task::LocalSet;
use tokio::time::timeout;

use crate::cluster::security::ListenerSecurity;
use crate::node::Node;
use crate::node::start_error::StartError;

/// The largest head of a request, and the largest buffer of a connection.
const BUFFER_BYTES_MAX: usize = 128 << 10;
/// How long a client may take for the TLS handshake, or to take more of a response.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(75);
/// How long the last response may take on a connection whose lifetime has ended.
const LAST_RESPONSE: Duration = Duration::from_secs(30);
/// How long a client may go on sending after the last response.
const UNREAD_WAIT_MAX: Duration = Duration::from_secs(2);
/// Schemas are parsed recursively.
const STACK_BYTES: usize = 8 << 20;

/// Runs `serve` and its local tasks on a new thread, until the node stops.
pub(super) fn start_thread(
    name: &str,
    node: &Arc<Node>,
    serve: impl AsyncFnOnce() + Send + 'static,
) -> Result<JoinHandle<()>, StartError> {
    let failed = |error| StartError(format!("cannot start a thread for HTTP: {error}"));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    let node = Arc::clone(node);
    let run = move || {
        // The clients of the tasks end within their runtime.
        let _context = runtime.enter();
        LocalSet::new().block_on(&runtime, async {
            tokio::select! {
                biased;
                () = node.stopping() => {}
                () = async { serve().await; std::future::pending().await } => {}
            }
        });
    };
    let thread = std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
    thread.spawn(run).map_err(failed)
}

/// The next client, and its address.
pub(super) async fn accept(socket: &mut dyn Listener) -> (Stream, SocketAddr) {
    loop {
        match socket.accept().await {
            Ok(accepted) => return accepted,
            // The process is probably out of file descriptors.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Prepares a new connection, with TLS if there is a listener to take it from.
pub(super) async fn begin(
    mut stream: Stream,
    tls_of: Option<&ListenerSecurity>,
) -> io::Result<Stream> {
    stream.set_nodelay()?;
    if let Err(error) = stream.close_after(SILENCE_MAX) {
        tracing::debug!("a broken HTTP connection is noticed late: {error}");
    }
    if let Some(security) = tls_of {
        stream = stream.into_tls_server(security.tls().ok_or(io::ErrorKind::Unsupported)?)?;
        timeout(SILENCE_MAX, stream.handshake()).await??;
    }
    Ok(stream)
}

/// How long a connection lasts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lifetime {
    /// A client that continues after this time must connect again.
    pub(super) total: Duration,
    /// Until the head of the next request is complete.
    pub(super) idle: Duration,
}

/// Serves the requests of a connection.
pub(super) async fn converse<S>(stream: Stream, lifetime: Lifetime, service: S)
where
    S: HttpService<Incoming, ResBody: 'static>,
    <S::ResBody as Body>::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let (reader, writer) = stream.into_split();
    let mut both = tokio::io::join(reader, writer);
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(lifetime.idle).max_buf_size(BUFFER_BYTES_MAX);
    {
        let mut connection =
            std::pin::pin!(http.serve_connection(TokioIo::new(&mut both), service));
        // A client that misbehaves harms only its own connection.
        if timeout(lifetime.total, connection.as_mut()).await.is_err() {
            connection.as_mut().graceful_shutdown();
            let _closed = timeout(LAST_RESPONSE, connection).await;
        }
    }
    // Closing with unread data resets the connection, and a client that still sends its body would never
    // see why it was refused.
    let drain = async {
        both.shutdown().await?;
        tokio::io::copy(&mut both, &mut tokio::io::sink()).await
    };
    let _closed = timeout(UNREAD_WAIT_MAX, drain).await;
}
