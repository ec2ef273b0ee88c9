//! The probes of `every_version` for streams groups: each version of each API, once with a valid request
//! and once with an invalid one.

use kalda_protocol::ApiKey;
use kalda_protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;
use kalda_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, Topology,
};
use kalda_protocol::messages::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest;
use kalda_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use crate::broker::group_probes::Groups;
use crate::client::Client;

/// Sends the request and returns the error codes in the response; `None` for other APIs.
pub(crate) fn probe(
    client: &mut Client,
    key: ApiKey,
    version: i16,
    on: &Groups<'_>,
) -> Option<Vec<i16>> {
    let code = match key {
        ApiKey::StreamsGroupHeartbeat => {
            enable(client);
            beat(client, version, on).error_code
        }
        ApiKey::StreamsGroupDescribe => {
            enable(client);
            beat(client, 1, on);
            let group_ids = vec![on.group.to_owned()];
            let request = StreamsGroupDescribeRequest { group_ids, ..Default::default() };
            let response = client.call(version, &request);
            assert_eq!(response.groups[0].members.len(), usize::from(on.is_known));
            response.groups[0].error_code
        }
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            enable(client);
            beat(client, 1, on);
            let request = StreamsGroupTopologyDescriptionUpdateRequest {
                group_id: on.group.to_owned(),
                member_id: "m".to_owned(),
                ..Default::default()
            };
            client.call(version, &request).error_code
        }
        _ => return None,
    };
    Some(vec![code])
}

/// New clusters do not have the feature.
pub(crate) fn enable(client: &mut Client) {
    let level = FeatureUpdateKey {
        feature: "streams.version".to_owned(),
        max_version_level: 1,
        upgrade_type: 1,
        ..FeatureUpdateKey::default()
    };
    let request =
        UpdateFeaturesRequest { feature_updates: vec![level], ..UpdateFeaturesRequest::default() };
    assert_eq!(client.call(2, &request).error_code, 0);
}

fn beat(client: &mut Client, version: i16, on: &Groups<'_>) -> StreamsGroupHeartbeatResponse {
    let subtopology = Subtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec![on.topic.to_owned()],
        ..Subtopology::default()
    };
    let topology = Topology { epoch: 0, subtopologies: vec![subtopology] };
    let request = StreamsGroupHeartbeatRequest {
        group_id: on.group.to_owned(),
        member_id: "m".to_owned(),
        member_epoch: if on.is_known { 0 } else { 5 },
        rebalance_timeout_ms: 60_000,
        process_id: Some("p".to_owned()),
        topology: on.is_known.then_some(topology),
        ..StreamsGroupHeartbeatRequest::default()
    };
    client.call(version, &request)
}
