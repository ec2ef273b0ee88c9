//! Brokers and controllers with their addresses, and unregistering a broker.

use kalda_model::BrokerId;
use kalda_protocol::messages::describe_cluster::{DescribeClusterBroker, DescribeClusterRequest};
use kalda_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use kalda_protocol::messages::unregister_controller::UnregisterControllerRequest;

use super::Admin;
use crate::bootstrap::HostPort;
use crate::cluster::{CONTROLLERS, Node};
use crate::config::Bootstrap;
use crate::{Error, Result};

/// `EndpointType.BROKER` of DescribeCluster.
const BROKERS: i8 = 1;

/// The nodes that a client can send requests to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterEndpoints {
    /// The cluster id.
    pub cluster_id: String,
    /// The active controller, or a broker that forwards to it.
    pub controller: Option<BrokerId>,
    /// The brokers, or the controllers with `bootstrap.controllers`.
    pub nodes: Vec<BrokerEndpoint>,
}

/// A broker or controller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerEndpoint {
    /// Its id, address and rack.
    pub node: Node,
    /// Whether the broker is fenced: the active controller gets no heartbeats from it.
    pub is_fenced: bool,
}

impl Admin {
    /// The endpoint type for DescribeCluster: the kind of node that the client bootstraps from.
    pub(super) fn endpoint_type(&self) -> i8 {
        match self.cluster.config().bootstrap {
            Bootstrap::Brokers => BROKERS,
            Bootstrap::Controllers => CONTROLLERS,
        }
    }

    /// The brokers, or the controllers with `bootstrap.controllers`. Fenced brokers are included
    /// only on request and only by newer clusters (KIP-1073).
    ///
    /// # Errors
    /// No node responds in time, or the node does not support the API.
    pub async fn endpoints(&self, include_fenced_brokers: bool) -> Result<ClusterEndpoints> {
        let request = DescribeClusterRequest {
            endpoint_type: self.endpoint_type(),
            include_fenced_brokers,
            ..DescribeClusterRequest::default()
        };
        self.with_retries("listNodes", async || {
            let response = self.cluster.any().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            Ok(ClusterEndpoints {
                cluster_id: response.cluster_id,
                controller: Some(BrokerId(response.controller_id)).filter(|id| id.0 >= 0),
                nodes: response.brokers.into_iter().map(endpoint).collect(),
            })
        })
        .await
    }

    /// Sends one of Kalda's own calls, which Kafka's protocol lacks, to a node, and returns the text of its result. The
    /// text is empty if the node does not know the call, as Apache Kafka knows none.
    ///
    /// # Errors
    /// The node returns an error, or does not respond in time.
    pub async fn query_kalda(&self, node: BrokerId, query: &str) -> Result<String> {
        self.query_kalda_part(node, query, "").await
    }

    /// Like [`Self::query_kalda`], for the part of the result that `selection` names. The node may return more.
    ///
    /// # Errors
    /// The node returns an error, or does not respond in time.
    pub async fn query_kalda_part(
        &self,
        node: BrokerId,
        query: &str,
        selection: &str,
    ) -> Result<String> {
        let request = DescribeClusterRequest {
            endpoint_type: self.endpoint_type(),
            kalda_query: query.to_owned(),
            kalda_selection: selection.to_owned(),
            ..DescribeClusterRequest::default()
        };
        self.with_retries("queryKalda", async || {
            let response = self.connection(node).await?.call(&request).await?;
            Error::check(response.error_code, response.error_message)?;
            Ok(response.kalda_result)
        })
        .await
    }

    /// Removes the registration of a broker that is gone for good.
    ///
    /// # Errors
    /// The controller returns an error, or no node responds in time.
    pub async fn unregister_broker(&self, broker: BrokerId) -> Result<()> {
        let request = UnregisterBrokerRequest { broker_id: broker.0 };
        self.with_retries("unregisterBroker", async || {
            let connection = self.cluster.any_broker_or_active_controller().await?;
            let response = connection.call(&request).await?;
            Error::check(response.error_code, response.error_message)
        })
        .await
    }

    /// Removes the registration of a controller that is gone for good. Needs Kafka 4.4.
    ///
    /// # Errors
    /// The controller returns an error, or no node responds in time.
    pub async fn unregister_controller(&self, controller: BrokerId) -> Result<()> {
        let request = UnregisterControllerRequest { controller_id: controller.0 };
        self.with_retries("unregisterController", async || {
            let connection = self.cluster.any_broker_or_active_controller().await?;
            let response = connection.call(&request).await?;
            Error::check(response.error_code, response.error_message)
        })
        .await
    }
}

fn endpoint(broker: DescribeClusterBroker) -> BrokerEndpoint {
    let address = HostPort { host: broker.host, port: u16::try_from(broker.port).unwrap_or(0) };
    let node = Node { id: BrokerId(broker.broker_id), address, rack: broker.rack };
    BrokerEndpoint { node, is_fenced: broker.is_fenced }
}
