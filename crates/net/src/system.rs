//! The system's network: tokio sockets.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::LazyLock;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};

use crate::{Listener, Names, Net, OnResolved, Pending, Resolver, Stream};

static NAMES: LazyLock<Names> = LazyLock::new(|| Names::new(SystemResolver));

/// Gives each lookup a thread, because `getaddrinfo` blocks and cannot be cancelled.
#[derive(Debug)]
struct SystemResolver;

impl Resolver for SystemResolver {
    fn start(&self, host: &str, on_resolved: OnResolved) -> io::Result<()> {
        let name = (host.to_owned(), 0);
        let look_up = move || on_resolved(name.to_socket_addrs().map(Vec::from_iter));
        std::thread::Builder::new().name("kalda-lookup".to_owned()).spawn(look_up).map(drop)
    }
}

/// The sockets of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemNet;

impl Net for SystemNet {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream> {
        Box::pin(NAMES.connect(self, host, port))
    }

    fn connect_to(&self, address: SocketAddr) -> Pending<'_, Stream> {
        Box::pin(async move { Ok(TcpStream::connect(address).await?.into()) })
    }

    fn names(&self) -> Option<&Names> {
        Some(&NAMES)
    }

    #[cfg(feature = "http")]
    fn proxy(&self, url: &hyper::Uri) -> Result<Option<crate::http::Proxy>, String> {
        crate::http::Proxy::choose(url, &|name| std::env::var(name).ok())
    }

    fn bind(&self, host: &str, port: u16, backlog: i32) -> io::Result<Box<dyn Listener>> {
        let socket = listen(host, port, backlog)?;
        let mut address = socket.local_addr()?;
        if host == "0.0.0.0" {
            // Logs show the address as it was configured.
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
        }
        Ok(Box::new(SystemListener { address, socket: State::Bound(Some(socket)) }))
    }
}

/// The sockets of this machine without a proxy, for HTTP requests to the cluster's own nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct DirectNet;

impl Net for DirectNet {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream> {
        SystemNet.connect(host, port)
    }

    fn bind(&self, host: &str, port: u16, backlog: i32) -> io::Result<Box<dyn Listener>> {
        SystemNet.bind(host, port, backlog)
    }
}

/// A listening socket that does not block. An empty host, `::` and `0.0.0.0` bind both IPv6 and IPv4, if the
/// machine has both. Java does the same, so settings for Kafka rely on it: `NET_InetAddressToSockaddr` in
/// <https://github.com/openjdk/jdk/blob/master/src/java.base/unix/native/libnet/net_util_md.c>.
///
/// # Errors
/// The address is in use, does not belong to this machine, or is not permitted.
pub fn listen(host: &str, port: u16, backlog: i32) -> io::Result<std::net::TcpListener> {
    match host {
        "" | "::" | "0.0.0.0" => bind_address((Ipv6Addr::UNSPECIFIED, port).into(), backlog)
            .or_else(|_| bind_address((Ipv4Addr::UNSPECIFIED, port).into(), backlog)),
        host => bind_address(address_to_bind(host, port)?, backlog),
    }
}

/// The address of this machine with this name. As in Java, an IPv4 address comes first: many machines
/// give `localhost` both kinds, and not all clients try both.
///
/// # Errors
/// The name has no address.
pub fn address_to_bind(host: &str, port: u16) -> io::Result<SocketAddr> {
    let all = (host, port).to_socket_addrs()?;
    let first = all.min_by_key(|address| !address.is_ipv4());
    first.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

fn bind_address(address: SocketAddr, backlog: i32) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

#[derive(Debug)]
struct SystemListener {
    address: SocketAddr,
    socket: State,
}

/// The socket is bound before the event loop runs.
#[derive(Debug)]
enum State {
    Bound(Option<std::net::TcpListener>),
    Watched(TcpListener),
}

impl SystemListener {
    fn watched(&mut self) -> io::Result<&TcpListener> {
        if let State::Bound(socket) = &mut self.socket {
            let socket = socket.take().ok_or(io::ErrorKind::NotConnected)?;
            self.socket = State::Watched(TcpListener::from_std(socket)?);
        }
        match &self.socket {
            State::Watched(socket) => Ok(socket),
            State::Bound(_) => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

impl Listener for SystemListener {
    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn accept(&mut self) -> Pending<'_, (Stream, SocketAddr)> {
        Box::pin(async move {
            let (stream, remote) = self.watched()?.accept().await?;
            // On a socket for both families, an IPv4 client has an address like `::ffff:192.0.2.1`.
            let remote = match remote.ip().to_canonical() {
                ip if ip.is_ipv4() => SocketAddr::new(ip, remote.port()),
                _ => remote,
            };
            Ok((stream.into(), remote))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_ipv4_wildcard_accepts_both_families() {
        let mut listener = SystemNet.bind("0.0.0.0", 0, 8).unwrap();
        let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
        for host in ["127.0.0.1"].into_iter().chain(has_ipv6.then_some("::1")) {
            let _client = SystemNet.connect(host, listener.local_addr().port()).await.unwrap();
            assert_eq!(listener.accept().await.unwrap().1.ip().to_string(), host);
        }
    }
}
