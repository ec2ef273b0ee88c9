//! A connection to another node.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kalda_client::config::ClientConfig;
use kalda_client::{Connection, HostPort, Properties};
use kalda_net::{Listener, Names, Net, Pending, Stream};
use kalda_protocol::Request;

use super::PeerError;
use crate::cluster::Cluster;

/// The listener of the other node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PeerListener {
    /// `inter.broker.listener.name`.
    Brokers,
    /// One of `controller.listener.names`.
    Controllers,
}

/// The part of `broker.session.timeout.ms` after which a node gives up a connection whose other end
/// confirms nothing. So a node whose network works again also uses a new connection, instead of
/// waiting for the next attempt of the old one.
const SILENCES: u32 = 3;

/// The network as nodes use it among themselves.
#[derive(Debug)]
pub(super) struct PeerNet<'a> {
    net: &'a dyn Net,
    silence: Duration,
    /// Set if a connection has used the address from an earlier lookup.
    unconfirmed: OnceLock<IpAddr>,
}

impl<'a> PeerNet<'a> {
    pub(super) fn of(cluster: &'a Cluster) -> Self {
        let silence = cluster.node.config.settings.lifecycle.session_timeout / SILENCES;
        Self { net: &*cluster.node.net, silence, unconfirmed: OnceLock::new() }
    }
}

impl Net for PeerNet<'_> {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream> {
        Box::pin(async move {
            let stream = match self.net.names() {
                Some(names) => {
                    let connected = names.connect_to_peer(self.net, host, port).await?;
                    let _set_once = connected.unconfirmed.map(|ip| self.unconfirmed.set(ip));
                    connected.stream
                }
                None => self.net.connect(host, port).await?,
            };
            if let Err(error) = stream.close_after(self.silence) {
                tracing::debug!("a broken connection to {host}:{port} is noticed late: {error}");
            }
            Ok(stream)
        })
    }

    /// A login at a peer may request a token first.
    fn proxy(&self, url: &hyper::Uri) -> Result<Option<kalda_net::http::Proxy>, String> {
        self.net.proxy(url)
    }

    fn bind(&self, host: &str, port: u16, backlog: i32) -> io::Result<Box<dyn Listener>> {
        self.net.bind(host, port, backlog)
    }
}

/// A connection that can be shared. It does not reconnect: the owner must open a new one.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    connection: Arc<Connection>,
    to: HostPort,
    /// The address, if no lookup had confirmed it. Pods take over the addresses of other pods.
    unconfirmed: Option<(Names, IpAddr)>,
}

impl Link {
    /// Connects and negotiates API versions, within `socket.connection.setup.timeout.ms`.
    pub(crate) async fn open(
        cluster: &Cluster,
        host: &str,
        port: u16,
        to: PeerListener,
    ) -> Result<Self, PeerError> {
        let timeout = cluster.node.config.settings.peers.request_timeout;
        Self::open_for(cluster, host, port, to, timeout).await
    }

    /// Like [`Link::open`], with another request timeout.
    pub(crate) async fn open_for(
        cluster: &Cluster,
        host: &str,
        port: u16,
        listener: PeerListener,
        timeout: Duration,
    ) -> Result<Self, PeerError> {
        let to = HostPort { host: host.to_owned(), port };
        let mut properties = Properties::default();
        properties.set("bootstrap.servers", to.to_string());
        properties.set("client.id", cluster.node.id.to_string());
        properties.set("request.timeout.ms", timeout.as_millis().to_string());
        let setup = cluster.node.config.settings.peers.connect_timeout.min(timeout);
        let setup_ms = setup.as_millis().to_string();
        properties.set("socket.connection.setup.timeout.ms", setup_ms);
        let (mut config, _) =
            ClientConfig::from_properties(&properties).map_err(kalda_client::Error::from)?;
        config.security = cluster.peer_security.of(listener);
        let net = PeerNet::of(cluster);
        let connection = Connection::open(&net, &to, &config).await?;
        cluster.peers.on_reached(&to.host);
        let unconfirmed = cluster.node.net.names().cloned().zip(net.unconfirmed.get().copied());
        Ok(Self { connection, to, unconfirmed })
    }

    /// Sends a request in the newest version that both nodes support. Responses come in the order
    /// of the requests.
    pub(crate) async fn call<R: Request>(&self, request: &R) -> Result<R::Response, PeerError> {
        Ok(self.connection.call(request).await?)
    }

    /// The newest version of a request that both nodes support.
    pub(crate) fn version<R: Request>(&self) -> Result<i16, PeerError> {
        Ok(self.connection.version::<R>(i16::MAX)?)
    }

    /// The lowest and the highest level of a feature that the other node supports, if it knows the
    /// feature.
    pub(crate) fn supported_feature(&self, name: &str) -> Option<(i16, i16)> {
        let supported = &self.connection.versions().supported_features;
        let feature = supported.iter().find(|feature| feature.name == name)?;
        Some((feature.min_version, feature.max_version))
    }

    /// Whether requests can still be sent, and reach the right node.
    pub(crate) fn is_open(&self) -> bool {
        let has_left = |(names, ip): &(Names, IpAddr)| names.has_left(&self.to.host, *ip);
        self.connection.is_open() && !self.unconfirmed.as_ref().is_some_and(has_left)
    }

    /// Whether the connection was opened to this address.
    pub(crate) fn leads_to(&self, host: &str, port: u16) -> bool {
        self.to.host == host && self.to.port == port
    }
}
