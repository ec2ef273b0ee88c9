//! Connections within the process. They need no TLS and no login, because the client already is its user.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::{fmt, io};

use kalda_net::{Idle, Stream};

use crate::cluster::security::ActingFor;

/// The broker's end of a connection.
pub(crate) struct InnerConnection {
    pub(crate) stream: Idle,
    /// The listener whose addresses the client gets.
    pub(crate) listener: usize,
    pub(crate) user: ActingFor,
}

/// Hands a connection to an event loop of the broker.
type Attach = Box<dyn Fn(InnerConnection) + Send + Sync>;

/// Where the clients of this process connect.
#[derive(Default)]
pub(crate) struct InnerPort(OnceLock<Attach>);

impl InnerPort {
    /// Only the first call has an effect.
    pub(crate) fn open(&self, attach: impl Fn(InnerConnection) + Send + Sync + 'static) {
        self.0.get_or_init(|| Box::new(attach));
    }

    /// A simulated node has no such port.
    pub(crate) fn is_open(&self) -> bool {
        self.0.get().is_some()
    }

    /// Returns the client's end.
    pub(crate) fn connect(&self, listener: usize, user: ActingFor) -> io::Result<Stream> {
        let attach = self.0.get().ok_or(io::ErrorKind::ConnectionRefused)?;
        let (of_client, of_broker) = UnixStream::pair()?;
        attach(InnerConnection { stream: as_stream(of_broker)?.into_idle()?, listener, user });
        as_stream(of_client)
    }
}

impl fmt::Debug for InnerPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InnerPort").finish_non_exhaustive()
    }
}

/// A Unix socket takes the same calls as a TCP socket, `sendfile` too. It only has no address.
fn as_stream(socket: UnixStream) -> io::Result<Stream> {
    socket.set_nonblocking(true)?;
    tokio::net::TcpStream::from_std(OwnedFd::from(socket).into()).map(Stream::from)
}
