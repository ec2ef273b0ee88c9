//! This node as the HTTP API sees it, and the network of the API's Kafka clients.
//!
//! A client gets connections on which it already is its user. It reaches this node within the process,
//! because a node in a container often cannot reach its own advertised address.

use std::sync::Arc;
use std::{fmt, io};

use kalda_client::{Client, ClientBuilder, Environment, HostPort};
use kalda_http::User;
use kalda_metadata::ConfigResource;
use kalda_metadata::config::topic_key;
use kalda_model::BrokerId;
use kalda_net::memory::Budget;
use kalda_net::{Listener, Net, Pending, Stream};

use crate::cluster::security::ActingFor;
use crate::config::AdvertisedHost;
use crate::requests::broker::Broker;
use crate::requests::{metrics, peer_login};

#[derive(Clone)]
pub(super) struct ThisNode {
    broker: Arc<Broker>,
    /// The index of the listener whose security the HTTP ports have.
    model: usize,
    /// The index of the listener for other brokers, and its address.
    inter_broker: (usize, HostPort),
}

impl ThisNode {
    pub(super) fn new(broker: &Arc<Broker>, model: usize) -> Self {
        let (listeners, name) =
            (&broker.cluster.listeners, &broker.node.config.inter_broker_listener);
        let index = listeners.iter().position(|it| it.listener.name == *name).unwrap_or(model);
        let inter_broker = (index, broker.cluster.advertised(&listeners[index]));
        Self { broker: Arc::clone(broker), model, inter_broker }
    }

    fn is_at(&self, host: &str, port: u16) -> bool {
        let (index, own) = &self.inter_broker;
        let advertised = &self.broker.cluster.listeners[*index].listener.advertised;
        let is_dialled =
            matches!(advertised, AdvertisedHost::AsDialled { .. }) && host == "localhost";
        port == own.port && (host == own.host || is_dialled)
    }
}

impl kalda_http::Node for ThisNode {
    fn client(&self, user: &User) -> ClientBuilder {
        let user = ActingFor {
            principal: user.principal.clone(),
            groups: user.groups.clone(),
            address: user.address,
        };
        let net = Arc::new(UserNet { node: self.clone(), user });
        Client::builder(&self.inter_broker.1.to_string())
            .environment(Environment { net, ..Environment::default() })
            .memory(Arc::clone(self.memory()))
    }

    fn memory(&self) -> &Arc<Budget> {
        &self.broker.clients.memory.readers
    }

    fn cluster_id(&self) -> &str {
        &self.broker.node.cluster_id
    }

    fn topic_setting(&self, topic: &str, name: &str) -> Option<String> {
        let (node, key) = (&self.broker.node, topic_key(name)?);
        let image = node.image();
        let own = image.configs.of(&ConfigResource::topic(topic));
        let value = node.config_sources(&image).topic(key, own.map(Arc::as_ref)).value;
        value.map(|value| value.trim().to_owned())
    }

    fn address_of(&self, broker: BrokerId) -> Option<HostPort> {
        let (image, name) =
            (self.broker.node.image(), &self.broker.cluster.listeners[self.model].listener.name);
        let endpoint = image.brokers.get(&broker)?.endpoint(name)?;
        Some(HostPort { host: endpoint.host.clone(), port: endpoint.port })
    }

    fn has_acls_for_hosts(&self) -> bool {
        self.broker.cluster.access_control.depends_on_address()
    }

    fn obstacles(&self) -> Vec<String> {
        metrics::obstacles(&self.broker)
    }
}

struct UserNet {
    node: ThisNode,
    user: ActingFor,
}

impl Net for UserNet {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> Pending<'a, Stream> {
        Box::pin(async move {
            if !self.node.is_at(host, port) {
                return peer_login::connect(&self.node.broker.cluster, host, port, &self.user)
                    .await;
            }
            self.node.broker.inner_port.connect(self.node.inter_broker.0, self.user.clone())
        })
    }

    fn bind(&self, _: &str, _: u16, _: i32) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl fmt::Debug for UserNet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.user.fmt(f)
    }
}
