//! Fetch (key 1) on controller listeners: the metadata log, for voters and brokers (KIP-595).

use bytes::{Bytes, BytesMut};
use kalda_model::BrokerEpoch;
use kalda_protocol::messages::fetch::{FetchRequest, FetchResponse};
use kalda_protocol::{ErrorCode, Message as _};
use kalda_raft::quorum::Request;
use kalda_security::Operation;

use crate::cluster::quorum::wire::{check_cluster, fetch_request, fetch_response};
use crate::requests::dispatch::{Refusal, RequestContext};

/// Serves a fetch from a controller listener.
pub(crate) async fn serve(
    cx: RequestContext,
    body: Bytes,
    mut out: BytesMut,
) -> Result<BytesMut, Refusal> {
    let request: FetchRequest = crate::requests::dispatch::decode(&cx.broker, body, cx.version)?;
    let response = fetch(&request, &cx).await;
    response.encode(&mut out, cx.version)?;
    Ok(out)
}

async fn fetch(request: &FetchRequest, cx: &RequestContext) -> FetchResponse {
    let failed =
        |error: ErrorCode| FetchResponse { error_code: error.code(), ..FetchResponse::default() };
    if let Err(error) = cx.access().cluster(Operation::ClusterAction) {
        return failed(error);
    }
    if let Err(error) = check_cluster(&cx.broker.cluster.node, request.cluster_id.as_ref()) {
        return failed(error);
    }
    let Some(quorum_request) = fetch_request(request, cx.version) else {
        return failed(ErrorCode::UnknownTopicOrPartition);
    };
    if let Request::Fetch(fetch) = &quorum_request {
        // Every node fetches metadata, so this connection shows whether the node is alive. The
        // epoch is unknown.
        cx.peer.set_broker((fetch.replica.id, BrokerEpoch(-1)));
    }
    match cx.broker.cluster.quorum.ask(quorum_request).await {
        Some(fetched) => fetch_response(fetched),
        None => failed(ErrorCode::BrokerNotAvailable),
    }
}
