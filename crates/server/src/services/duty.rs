//! What the long work of a broker shares: it follows a plan in the metadata, as a client with the login of the brokers.

use std::io;
use std::sync::Arc;

use kalda_client::{Client, ClientBuilder, Environment, HostPort};
use kalda_moves::Error;
use kalda_net::{Listener, Net, Pending, Stream};
use kalda_security::{Groups, Principal};

use crate::cluster::security::ActingFor;
use crate::node::Node;
use crate::requests::broker::Broker;
use crate::requests::peer_login;

/// Connections on which the client is logged in as this broker.
#[derive(Debug)]
struct BrokerNet {
    broker: Arc<Broker>,
    /// The index of the listener for other brokers.
    listener: usize,
    /// The advertised address of this broker, and the one at which it reaches itself.
    own: (HostPort, HostPort),
}

/// Runs `work` while there is a plan, until the node stops. A new plan ends the work, and `reset` forgets its state.
pub(super) async fn follow<P: PartialEq>(
    node: &Node,
    plan_of: impl Fn(&Node) -> Option<P>,
    reset: impl Fn(),
    work: impl AsyncFn(&P),
) {
    let mut published = node.subscribe();
    loop {
        let plan = plan_of(node);
        reset();
        let working = async {
            match &plan {
                Some(plan) => work(plan).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = node.stopping() => return,
            () = published.wait_for(|_| plan_of(node) != plan) => {}
            () = working => {}
        }
    }
}

/// Compression and encryption must not delay the clients. The work ends with this future.
pub(super) async fn on_thread(
    node: &Node,
    name: &str,
    work: impl AsyncFnOnce() -> Result<(), Error> + Send + 'static,
) -> Result<(), String> {
    node.on_own_loop(name, work).await.map_err(|it| it.to_string())?.map_err(|it| it.to_string())
}

pub(super) fn client(broker: &Arc<Broker>, id: &str) -> Result<Client, Error> {
    Ok(builder(broker, id)?.build()?)
}

pub(super) fn builder(broker: &Arc<Broker>, id: &str) -> Result<ClientBuilder, Error> {
    let (cluster, name) = (&broker.cluster, &broker.node.config.inter_broker_listener);
    let listener = cluster.listeners.iter().position(|bound| bound.listener.name == *name);
    let listener =
        listener.ok_or_else(|| Error::Refused(format!("there is no listener {name}")))?;
    let bound = &cluster.listeners[listener];
    // A node in a container often cannot reach its own advertised address.
    let ip = bound.address.ip();
    let host = if ip.is_unspecified() { "localhost".to_owned() } else { ip.to_string() };
    let own = (cluster.advertised(bound), HostPort { host, port: bound.address.port() });
    let builder = Client::builder(&own.0.to_string()).client_id(id);
    let net = Arc::new(BrokerNet { broker: Arc::clone(broker), listener, own });
    Ok(builder.environment(Environment { net, ..broker.node.client_environment() }))
}

impl BrokerNet {
    /// A single node needs no account at its own listener, and need not trust its own certificate.
    fn may_lack_login(&self) -> bool {
        let Broker { node, cluster, inner_port, .. } = &*self.broker;
        let protocol = cluster.listeners[self.listener].security.protocol;
        node.config.is_alone()
            && (protocol.has_tls() || protocol.has_sasl())
            && inner_port.is_open()
    }
}

impl Net for BrokerNet {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream> {
        Box::pin(async move {
            let (advertised, own) = &self.own;
            let is_own = advertised.host == host && advertised.port == port;
            if is_own && self.may_lack_login() {
                let (principal, address) = (Principal::node_itself(), [127, 0, 0, 1].into());
                let user = ActingFor { principal, groups: Groups::default(), address };
                return self.broker.inner_port.connect(self.listener, user);
            }
            let (dialled, port) = if is_own { (own.host.as_str(), own.port) } else { (host, port) };
            let stream = self.broker.node.net.connect(dialled, port).await?;
            peer_login::as_broker(&self.broker.cluster, stream, host).await
        })
    }

    fn bind(&self, _: &str, _: u16, _: i32) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
