//! The network: connecting, listening and streams.
//!
//! Server and client take a [`Net`] as an argument, so that a simulator can replace it. A real
//! connection is a tokio socket, available as [`Stream::tcp`] for direct system calls on the hot
//! path. This crate does not depend on Kafka's terms.

mod carrier;
#[cfg(feature = "http")]
pub mod http;
pub mod memory;
mod names;
mod stream;
mod system;
pub mod task;
#[cfg(feature = "tls")]
mod tls;

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;

pub use carrier::Carrier;
pub use names::{Connected, Names, OnResolved, Resolver};
pub use stream::{Idle, ReadHalf, Stream, WriteHalf};
pub use system::{DirectNet, SystemNet, address_to_bind, listen};

/// The future of a network operation.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A network.
pub trait Net: Send + Sync + Debug {
    /// Connects to the first address of `host` that accepts.
    ///
    /// # Errors
    /// The name has no address, or the error of the last address that was tried.
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream>;

    /// Connects to an address from [`Net::names`].
    ///
    /// # Errors
    /// The address refuses, or cannot be reached.
    fn connect_to(&self, address: SocketAddr) -> Pending<'_, Stream> {
        Box::pin(async move { self.connect(&address.ip().to_string(), address.port()).await })
    }

    /// The host names that this network has looked up, if it does that itself.
    fn names(&self) -> Option<&Names> {
        None
    }

    /// The proxy for an HTTP request. Only [`SystemNet`] takes it from the environment of the process.
    ///
    /// # Errors
    /// The proxy that is set cannot be used.
    #[cfg(feature = "http")]
    fn proxy(&self, _url: &hyper::Uri) -> Result<Option<http::Proxy>, String> {
        Ok(None)
    }

    /// Binds an address. Port 0 stands for any free port, an empty host or `0.0.0.0` for all
    /// addresses of the machine.
    ///
    /// # Errors
    /// The address is in use, does not belong to this machine, or is not permitted.
    fn bind(&self, host: &str, port: u16, backlog: i32) -> io::Result<Box<dyn Listener>>;
}

/// A listening socket.
pub trait Listener: Send + Debug {
    /// The bound address.
    fn local_addr(&self) -> SocketAddr;

    /// Accepts the next connection. Returns it with the remote address. Always call it from the
    /// same event loop.
    ///
    /// # Errors
    /// The process has too many open files, or the listener is broken.
    fn accept(&mut self) -> Pending<'_, (Stream, SocketAddr)>;
}
