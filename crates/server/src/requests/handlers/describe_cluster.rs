//! DescribeCluster (key 60, v0–2, KIP-700). v1 adds the requested endpoint type (KIP-919), v2
//! fenced brokers (KIP-1073). Brokers return brokers, and controllers return controllers.

use std::collections::BTreeSet;

use kalda_model::{BrokerId, CollectTree as _};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use super::authorized_operations::{self, if_requested};
use crate::requests::calls;
use crate::requests::dispatch::{Handle, RequestContext};

/// `EndpointType.BROKER`.
const BROKERS: i8 = 1;
/// `EndpointType.CONTROLLER`.
const CONTROLLERS: i8 = 2;

impl Handle for DescribeClusterRequest {
    async fn handle(self, cx: &RequestContext) -> DescribeClusterResponse {
        let is_at_controllers = cx.broker.is_controller_listener(&cx.peer);
        let ours = if is_at_controllers { CONTROLLERS } else { BROKERS };
        if !self.kalda_query.is_empty() {
            return match calls::serve(cx, &self).await {
                Ok(kalda_result) => DescribeClusterResponse { kalda_result, ..Default::default() },
                Err(error) => DescribeClusterResponse {
                    error_code: error.code(),
                    error_message: Some(error.message().to_owned()),
                    ..DescribeClusterResponse::default()
                },
            };
        }
        if self.endpoint_type == ours {
            let response =
                if is_at_controllers { controllers(cx).await } else { brokers(&self, cx) };
            let is_requested = self.include_cluster_authorized_operations;
            let operations = if_requested(is_requested, authorized_operations::CLUSTER);
            return DescribeClusterResponse {
                cluster_authorized_operations: operations,
                ..response
            };
        }
        let error = match self.endpoint_type {
            // Version 0 has no endpoint type.
            _ if cx.version == 0 => ErrorCode::InvalidRequest,
            BROKERS | CONTROLLERS => ErrorCode::MismatchedEndpointType,
            _ => ErrorCode::UnsupportedEndpointType,
        };
        let name = |kind| if kind == CONTROLLERS { "CONTROLLER" } else { "BROKER" };
        let text = match error {
            ErrorCode::MismatchedEndpointType => format!(
                "The request was sent to an endpoint of type {}, but we wanted an endpoint of type {}",
                name(ours),
                name(self.endpoint_type)
            ),
            _ => error.message().to_owned(),
        };
        DescribeClusterResponse {
            error_code: error.code(),
            error_message: Some(text),
            endpoint_type: ours,
            cluster_id: cx.broker.node.cluster_id.clone(),
            ..DescribeClusterResponse::default()
        }
    }
}

fn brokers(request: &DescribeClusterRequest, cx: &RequestContext) -> DescribeClusterResponse {
    let image = cx.broker.node.image();
    let shown = image.brokers.values();
    let shown = shown.filter(|broker| request.include_fenced_brokers || !broker.fenced);
    let brokers = shown.filter_map(|broker| {
        let (host, port) = cx.broker.endpoint_for(&cx.peer, broker)?;
        Some(DescribeClusterBroker {
            broker_id: broker.id.0,
            host,
            port: i32::from(port),
            rack: broker.rack.clone(),
            is_fenced: broker.fenced,
        })
    });
    let brokers: Vec<_> = brokers.collect();
    let unfenced = brokers.iter().filter(|broker| !broker.is_fenced);
    let controller = cx.broker.node.named_controller(unfenced.map(|it| BrokerId(it.broker_id)));
    DescribeClusterResponse {
        cluster_id: cx.broker.node.cluster_id.clone(),
        controller_id: controller.0,
        brokers,
        ..DescribeClusterResponse::default()
    }
}

/// The voters, the controllers that follow them, and the active one.
async fn controllers(cx: &RequestContext) -> DescribeClusterResponse {
    let response = DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        cluster_id: cx.broker.node.cluster_id.clone(),
        ..DescribeClusterResponse::default()
    };
    let Some(description) = cx.broker.cluster.quorum.describe().await else {
        let error = ErrorCode::BrokerNotAvailable;
        return DescribeClusterResponse {
            error_code: error.code(),
            error_message: Some(error.message().to_owned()),
            ..response
        };
    };
    let image = cx.broker.node.image();
    let listener = &cx.broker.cluster.listeners[cx.peer.listener].listener.name;
    let voters = description.voters.iter().map(|voter| voter.key.id);
    let ids: BTreeSet<_> = voters.chain(image.controllers.keys().copied()).collect_tree();
    let brokers = ids.into_iter().filter_map(|id| {
        let registered = image.controllers.get(&id);
        let registered = registered.and_then(|known| known.endpoint(listener));
        let registered = registered.map(|it| (it.host.clone(), it.port));
        let (host, port) = registered.or_else(|| {
            let configured = description.addresses.iter().find(|(known, _)| *known == id)?;
            Some((configured.1.host.clone(), configured.1.port))
        })?;
        Some(DescribeClusterBroker {
            broker_id: id.0,
            host,
            port: i32::from(port),
            ..DescribeClusterBroker::default()
        })
    });
    DescribeClusterResponse {
        controller_id: description.leader.map_or(-1, |leader| leader.0),
        brokers: brokers.collect(),
        ..response
    }
}
