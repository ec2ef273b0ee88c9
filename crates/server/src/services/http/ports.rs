//! Binds the HTTP ports, and serves their connections.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use hyper::service::service_fn;
use kalda_http::Bound;
use kalda_net::task::spawn_local;
use kalda_net::{Listener, Net as _, Stream, SystemNet};
use kalda_security::SecurityProtocol;
use tokio::sync::Semaphore;

use super::gate::{Gate, Port, Visitor};
use super::server;
use crate::cluster::security::needs_certificates;
use crate::config::settings::{HttpAddress, HttpPort};
use crate::config::{self, BrokerConfig};
use crate::node::start_error::StartError;
use crate::requests::broker::Broker;

/// The connections of a port get at most this fraction of the file descriptors.
const DESCRIPTORS_DIVISOR: usize = 16;

/// The bound ports.
pub(crate) struct HttpPorts {
    sockets: Vec<(Port, Box<dyn Listener>)>,
    /// The index of the Kafka listener whose security applies.
    model: usize,
    /// About default ports that are taken. A node that fails to start has a better reason to tell.
    warnings: Vec<String>,
}

impl HttpPorts {
    /// Binds the ports that are turned on. A node that is only a controller has none.
    ///
    /// # Errors
    /// A configured address cannot be used, or not be protected. The text names the setting.
    pub(crate) fn bind(config: &BrokerConfig) -> Result<Self, String> {
        let (settings, mut sockets, mut warnings) = (&config.settings.http, Vec::new(), Vec::new());
        if !config.roles.broker {
            return Ok(Self { sockets, model: 0, warnings });
        }
        let model = model(config)?;
        for (serves, addresses) in
            [(HttpPort::Registry, &settings.registry), (HttpPort::Api, &settings.api)]
        {
            let (setting, title) = (serves.setting(), serves.title());
            for address in addresses.iter().flatten() {
                match bind(config, &config.listeners[model], serves, address) {
                    Ok(bound) => sockets.push(bound),
                    Err(why) if address.is_given => return Err(format!("{setting}: {why}")),
                    Err(why) => {
                        warnings.push(format!("no port for the {title}: {why}; see `{setting}`"))
                    }
                }
            }
        }
        Ok(Self { sockets, model, warnings })
    }

    /// The URLs for clients on this machine.
    pub(crate) fn urls(&self) -> Vec<(HttpPort, String)> {
        let all = self.sockets.iter().map(|(port, socket)| (port, socket.local_addr()));
        all.map(|(port, address)| match address.ip().is_unspecified() {
            true => (port.serves, format!("{}://localhost:{}", port.scheme(), address.port())),
            false => (port.serves, format!("{}://{address}", port.scheme())),
        })
        .collect()
    }

    /// Starts the thread, if there is a port. It ends when the broker stops.
    pub(crate) fn serve(self, broker: &Arc<Broker>) -> Result<Option<JoinHandle<()>>, StartError> {
        self.warnings.iter().for_each(|line| tracing::warn!("{line}"));
        if self.sockets.is_empty() {
            return Ok(None);
        }
        let (node, broker) = (&broker.node, Arc::clone(broker));
        let serve = async move || {
            let descriptors = broker.replicas.open_files.shares.limit / DESCRIPTORS_DIVISOR;
            let places = broker.node.config.settings.http.connections_max.min(descriptors.max(1));
            let gate = Rc::new(Gate::new(&broker, self.model));
            for (port, socket) in self.sockets {
                spawn_local(accept(Rc::clone(&gate), port, socket, places));
            }
        };
        server::start_thread("kalda-http", node, serve).map(Some)
    }
}

/// The index of the Kafka listener whose security applies. Without a setting it is the listener that demands most. An
/// open listener beside it is usually one that only brokers can reach.
pub(super) fn model(config: &BrokerConfig) -> Result<usize, String> {
    let wanted = config.settings.http.security_listener.as_deref();
    let all = config.listeners.iter().enumerate();
    let fitting =
        all.filter(|(_, it)| !it.is_controllers && wanted.is_none_or(|name| name == it.name));
    let strictest = fitting.min_by_key(|(_, it)| {
        let rank = match it.protocol {
            SecurityProtocol::SaslSsl => 0,
            SecurityProtocol::SaslPlaintext => 1,
            SecurityProtocol::Ssl if needs_certificates(config, it) => 2,
            SecurityProtocol::Ssl => 3,
            SecurityProtocol::Plaintext => 4,
        };
        (rank, it.name == config.inter_broker_listener)
    });
    strictest.map(|(index, _)| index).ok_or_else(|| {
        let name = wanted.unwrap_or_default();
        format!(
            "http.security.listener.name: {name} is not a listener for clients; see `listeners`"
        )
    })
}

fn bind(
    config: &BrokerConfig,
    model: &config::Listener,
    serves: HttpPort,
    HttpAddress { host, port, has_tls, is_given }: &HttpAddress,
) -> Result<(Port, Box<dyn Listener>), String> {
    let (name, has_tls) = (&model.name, has_tls.unwrap_or(model.protocol.has_tls()));
    if has_tls && !model.protocol.has_tls() {
        return Err(format!(
            "https takes the certificate of listener {name}, which has no TLS; see http.security.listener.name"
        ));
    }
    if !has_tls && needs_certificates(config, model) {
        return Err(format!(
            "listener {name} demands client certificates, which needs https; see http.security.listener.name"
        ));
    }
    if !is_given && config.listeners.iter().any(|listener| listener.port == *port) {
        return Err(format!("port {port} is in `listeners`"));
    }
    let socket = SystemNet.bind(host, *port, config.settings.clients.backlog);
    let socket = socket.map_err(|error| format!("cannot listen on {host}:{port}: {error}"))?;
    let bound =
        if socket.local_addr().ip().is_loopback() { Bound::Loopback } else { Bound::Network };
    if bound == Bound::Network && !has_tls && model.protocol.has_sasl() {
        tracing::warn!(
            "{}: without TLS, passwords and tokens cross the network as clear text",
            serves.setting()
        );
    }
    Ok((Port { serves, bound, has_tls }, socket))
}

async fn accept(gate: Rc<Gate>, port: Port, mut socket: Box<dyn Listener>, connections_max: usize) {
    let places = Arc::new(Semaphore::new(connections_max));
    loop {
        let (stream, remote) = server::accept(&mut *socket).await;
        let (gate, address) = (Rc::clone(&gate), remote.ip().to_canonical());
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
            gate.report(address, &format!("there are {connections_max} connections; see http.max.connections and `ulimit -n`"));
            continue;
        };
        spawn_local(async move {
            serve_connection(&gate, port, stream, address).await;
            drop(place);
        });
    }
}

async fn serve_connection(gate: &Gate, port: Port, stream: Stream, address: IpAddr) {
    let security = &*gate.security;
    let begun = server::begin(stream, port.has_tls.then_some(security)).await.and_then(|stream| {
        // With SASL, each request needs a login.
        let principal = (!security.protocol.has_sasl())
            .then(|| security.principal(&stream.peer_certificates()));
        let principal =
            principal.transpose().map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))?;
        Ok((stream, Visitor { port, address, principal }))
    });
    match begun {
        Ok((stream, visitor)) => {
            let respond =
                async |request| Ok::<_, Infallible>(gate.respond(request, &visitor).await);
            let idle = gate.broker.node.config.settings.http.connection_idle_max;
            let lifetime = server::Lifetime { total: Duration::MAX, idle };
            server::converse(stream, lifetime, service_fn(respond)).await;
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            gate.report(
                address,
                &format!("TLS handshake: {}", kalda_security::tls::explain(&error)),
            );
        }
        Err(_) => {}
    }
}
