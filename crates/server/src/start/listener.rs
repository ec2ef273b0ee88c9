//! Listening sockets, and the limits for connections.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use kalda_metadata::ConfigResource;
use kalda_metadata::config::broker_key;
use kalda_model::MonotonicMs;
use kalda_net::Net;
use kalda_partitions::open_files::Shares;

use kalda_security::quota::RateMeter;

use crate::cluster::security::ListenerSettings;
use crate::config::Listener;
use crate::config::connections::parse_overrides;
use crate::requests::broker::Broker;
use crate::requests::connection::Peer;

/// Binds the addresses of the listeners. An empty host or `0.0.0.0` means all addresses of the machine, IPv6 and
/// IPv4.
///
/// # Errors
/// The text names the setting to change.
pub(crate) fn bind_all(
    net: &dyn Net,
    listeners: &[Listener],
    backlog: i32,
) -> Result<Vec<Box<dyn kalda_net::Listener>>, String> {
    // `0.0.0.0` comes last, so that it takes only IPv4 if a listener for IPv6 has the same port (KIP-797).
    let mut order: Vec<_> = listeners.iter().enumerate().collect();
    order.sort_by_key(|(_, listener)| listener.host == "0.0.0.0");
    let bound = order.into_iter().map(|(at, listener)| Ok((at, bind(net, listener, backlog)?)));
    Ok(bound.collect::<Result<std::collections::BTreeMap<_, _>, String>>()?.into_values().collect())
}

pub(super) fn bind(
    net: &dyn Net,
    listener: &Listener,
    backlog: i32,
) -> Result<Box<dyn kalda_net::Listener>, String> {
    let bound = net.bind(&listener.host, listener.port, backlog);
    bound.map_err(|error| {
        let Listener { name, host, port, .. } = listener;
        match error.kind() {
            io::ErrorKind::AddrInUse => format!(
                "port {port} is in use: stop the process that has it, or start with `--override listeners={name}://{host}:OTHER_PORT`"
            ),
            io::ErrorKind::PermissionDenied => format!(
                "port {port} may not be opened by this user: choose one above 1023 in `listeners`"
            ),
            _ => format!("cannot listen on {name}://{host}:{port}: {error}; see `listeners`"),
        }
    })
}

/// The limits that hold for a new connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionBounds {
    /// `max.connections`.
    all_max: usize,
    /// `listener.name.….max.connections`.
    listener_max: usize,
    /// `max.connections.per.ip`, or the override for this address.
    from_ip_max: usize,
    /// Whether other brokers use this listener, and clients another one. It accepts connections even
    /// if `max.connections` is reached.
    is_protected: bool,
}

impl ConnectionBounds {
    /// The current limits for a connection from `ip` to a listener.
    pub(crate) fn of(broker: &Broker, listener: usize, ip: IpAddr) -> Self {
        let config = &broker.node.config;
        let overrides = value(broker, "max.connections.per.ip.overrides").unwrap_or_default();
        let overrides = parse_overrides(&overrides).unwrap_or_default();
        let ip = ip.to_canonical();
        let of_ip = overrides.into_iter().find(|(host, _)| match host.parse::<IpAddr>() {
            Ok(address) => address.to_canonical() == ip,
            Err(_) => broker.clients.known_hosts.get(host).is_some_and(|all| all.contains(&ip)),
        });
        let max = |name| number(broker, name).unwrap_or(usize::MAX);
        let bound = &broker.cluster.listeners[listener].listener;
        let for_clients =
            broker.cluster.listeners.iter().filter(|it| !it.listener.is_controllers).count();
        Self {
            all_max: max("max.connections"),
            listener_max: own_number(broker, listener, "max.connections").unwrap_or(usize::MAX),
            from_ip_max: of_ip.map_or_else(|| max("max.connections.per.ip"), |(_, max)| max),
            is_protected: for_clients > 1 && bound.name == config.inter_broker_listener,
        }
    }
}

/// The current value of a broker setting.
fn value(broker: &Broker, name: &str) -> Option<String> {
    broker
        .node
        .config_sources(&broker.node.image())
        .broker(broker_key(name)?)
        .value
        .map(|it| it.to_string())
}

fn number(broker: &Broker, name: &str) -> Option<usize> {
    value(broker, name)?.trim().parse().ok()
}

/// The value of a setting for one listener: altered for this broker, for all, or from the file.
fn own_number(broker: &Broker, listener: usize, name: &str) -> Option<usize> {
    let listener = &broker.cluster.listeners[listener].listener.name;
    let full_name = format!("listener.name.{}.{name}", listener.to_ascii_lowercase());
    let image = broker.node.image();
    let brokers = [ConfigResource::broker(broker.node.id), ConfigResource::broker_default()];
    let altered = brokers.iter().find_map(|of| image.configs.value(of, &full_name));
    let of_file = || ListenerSettings { config: &broker.node.config, listener }.own(name);
    let value = altered.map(str::to_owned).or_else(of_file);
    value?.trim().parse().ok()
}

/// Counts the connections of clients, in total, per listener, per address, and against the limit of
/// file descriptors.
#[derive(Debug)]
pub(crate) struct ConnectionLimits {
    descriptors: Shares,
    open: Mutex<Open>,
    /// The connected clients, approximately in the order of their connections.
    peers: Mutex<VecDeque<Weak<Peer>>>,
    /// The rates of new connections: for each listener, and `None` for all.
    rates: Mutex<HashMap<Option<usize>, RateMeter>>,
}

#[derive(Debug, Default)]
struct Open {
    all: usize,
    by_ip: HashMap<IpAddr, usize>,
    by_listener: HashMap<usize, usize>,
}

/// The only reason for a refusal that concerns one client.
pub(super) const PER_IP_REACHED: &str = "max.connections.per.ip is reached";
/// How long a connection must have been idle before it can be closed for another client.
const IDLE_MS_MIN: i64 = 1000;
/// How many connections are checked to find an idle one.
const LOOKED_AT_MAX: usize = 256;
/// The longest wait before the next connection is accepted.
const PACE_MS_MAX: i64 = 1000;

/// A counted connection, released when dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPlace {
    limits: Arc<ConnectionLimits>,
    listener: usize,
    ip: IpAddr,
}

impl ConnectionLimits {
    pub(crate) fn new(descriptors: Shares) -> Arc<Self> {
        let (open, peers, rates) = (Mutex::default(), Mutex::default(), Mutex::default());
        Arc::new(Self { descriptors, open, peers, rates })
    }

    /// Counts a connection from `ip`. If there are no file descriptors for another one, an idle
    /// connection is closed.
    ///
    /// # Errors
    /// A limit is reached; the text names it.
    pub(crate) fn admit(
        self: &Arc<Self>,
        listener: usize,
        ip: IpAddr,
        bounds: ConnectionBounds,
        now_ms: MonotonicMs,
    ) -> Result<ConnectionPlace, String> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let all = open.all;
        if all >= bounds.all_max {
            if !bounds.is_protected {
                return Err("max.connections is reached".to_owned());
            }
            self.cut_idle(now_ms, |peer| peer.listener != listener);
        }
        if all >= self.descriptors.connections && !self.cut_idle(now_ms, |_| true) {
            let limit = self.descriptors.limit;
            return Err(format!(
                "there are {all} connections, the maximum for a limit of {limit} open files; raise it (`ulimit -n`, LimitNOFILE)"
            ));
        }
        if open.by_listener.get(&listener).is_some_and(|count| *count >= bounds.listener_max) {
            return Err("max.connections of this listener is reached".to_owned());
        }
        if open.by_ip.get(&ip).is_some_and(|count| *count >= bounds.from_ip_max) {
            return Err(PER_IP_REACHED.to_owned());
        }
        open.all += 1;
        *open.by_ip.entry(ip).or_default() += 1;
        *open.by_listener.entry(listener).or_default() += 1;
        Ok(ConnectionPlace { limits: Arc::clone(self), listener, ip })
    }

    /// Counts a new connection against `max.connection.creation.rate`. Returns how long the listener
    /// must wait before it accepts the next one. The listener of other brokers has only its own limit.
    pub(crate) fn pace(&self, broker: &Broker, listener: usize, now_ms: MonotonicMs) -> Duration {
        const RATE: &str = "max.connection.creation.rate";
        let unlimited = i32::MAX as usize;
        let bound = &broker.cluster.listeners[listener].listener;
        let is_protected =
            bound.is_controllers || bound.name == broker.node.config.inter_broker_listener;
        let of_all = (!is_protected).then(|| (None, broker.node.dynamic().connection_rate_max));
        let own = own_number(broker, listener, RATE).map(|rate| (Some(listener), rate));
        let limits = of_all.into_iter().chain(own).filter(|(_, rate)| *rate < unlimited);
        let mut rates = self.rates.lock().unwrap_or_else(PoisonError::into_inner);
        let delays = limits.map(|(which, rate)| {
            let window = broker.node.config.settings.quotas.clients;
            let meter = rates.entry(which).or_insert_with(|| RateMeter::new(window));
            // A rate of 0 would stop the listener forever.
            meter.record(1.0, rate.max(1) as f64, now_ms.0)
        });
        let delay_ms = delays.max().unwrap_or(0).min(PACE_MS_MAX);
        Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0))
    }

    /// Closes the connections of a listener.
    pub(super) fn cut_all_of(&self, listener: usize) {
        let peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        peers
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|it| it.listener == listener)
            .for_each(|it| it.cut());
    }

    /// Closes an idle connection. Clients reconnect when they need it.
    fn cut_idle(&self, now_ms: MonotonicMs, may_cut: impl Fn(&Peer) -> bool) -> bool {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        for _ in 0..peers.len().min(LOOKED_AT_MAX) {
            let Some(next) = peers.pop_front() else { break };
            let Some(peer) = next.upgrade() else { continue };
            if may_cut(&peer) && peer.is_idle_since(now_ms - IDLE_MS_MIN) {
                peer.cut();
                return true;
            }
            peers.push_back(next);
        }
        false
    }
}

impl ConnectionPlace {
    /// Sets the client of this connection.
    pub(crate) fn set_peer(&self, peer: &Arc<Peer>) {
        let mut peers = self.limits.peers.lock().unwrap_or_else(PoisonError::into_inner);
        // Closed connections are removed only now and then, but often enough to keep the list
        // short.
        if peers.len() == peers.capacity() {
            peers.retain(|peer| peer.strong_count() > 0);
        }
        peers.push_back(Arc::downgrade(peer));
    }
}

impl Drop for ConnectionPlace {
    fn drop(&mut self) {
        let mut open = self.limits.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.all -= 1;
        if let Some(count) = open.by_listener.get_mut(&self.listener) {
            *count -= 1;
        }
        if let Some(count) = open.by_ip.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                open.by_ip.remove(&self.ip);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FREE: ConnectionBounds = ConnectionBounds {
        all_max: usize::MAX,
        listener_max: usize::MAX,
        from_ip_max: usize::MAX,
        is_protected: false,
    };

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([127, 0, 0, last])
    }

    #[test]
    fn connections_are_counted_and_released() {
        let limits = ConnectionLimits::new(Shares::of(1024));
        let bounds = ConnectionBounds { all_max: 4, listener_max: 3, from_ip_max: 2, ..FREE };
        let admit =
            |listener, from, bounds| limits.admit(listener, ip(from), bounds, MonotonicMs(0));
        let refusal = |listener, from| admit(listener, from, bounds).unwrap_err();
        let first = admit(0, 1, bounds).unwrap();
        let _second = admit(0, 1, bounds).unwrap();
        assert_eq!(refusal(0, 1), "max.connections.per.ip is reached");
        let _third = admit(0, 2, bounds).unwrap();
        assert_eq!(refusal(0, 3), "max.connections of this listener is reached");
        let _fourth = admit(1, 3, bounds).unwrap();
        assert_eq!(refusal(1, 4), "max.connections is reached");
        let of_brokers = ConnectionBounds { is_protected: true, ..bounds };
        assert!(admit(1, 4, of_brokers).is_ok());
        drop(first);
        assert!(admit(0, 1, bounds).is_ok());
    }

    #[test]
    fn connections_leave_descriptors_for_files() {
        let shares = Shares::of(1024);
        let limits = ConnectionLimits::new(shares);
        let remote = (ip(1), 1000).into();
        let connect = |now_ms| {
            let place = limits.admit(0, ip(1), FREE, now_ms)?;
            let peer = Peer::new(remote, remote, 0, None, now_ms);
            place.set_peer(&peer);
            Ok::<_, String>((place, peer))
        };
        let open: Vec<_> =
            (0..shares.connections).map(|_| connect(MonotonicMs(5)).unwrap()).collect();
        assert!(
            connect(MonotonicMs(IDLE_MS_MIN)).unwrap_err().contains("ulimit -n"),
            "all are new"
        );
        assert!(connect(MonotonicMs(IDLE_MS_MIN + 6)).is_ok(), "an idle connection is closed");
        assert_eq!(open.iter().filter(|(_, peer)| peer.is_cut()).count(), 1);
    }
}
