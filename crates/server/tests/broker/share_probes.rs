//! The probes of `every_version` for share groups: each version of each API, once with a valid request
//! and once with an invalid one.

use kalda_model::Uuid;
use kalda_protocol::ApiKey;
use kalda_protocol::messages::share_acknowledge::ShareAcknowledgeRequest;
use kalda_protocol::messages::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};
use kalda_protocol::messages::share_group_describe::ShareGroupDescribeRequest;
use kalda_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use kalda_protocol::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete_offsets,
    delete_share_group_state as delete, describe_share_group_offsets as describe,
    initialize_share_group_state as initialize, read_share_group_state as read,
    read_share_group_state_summary as summary, write_share_group_state as write,
};

use crate::broker::group_probes::Groups;
use crate::client::Client;

/// Sends the request and returns the error codes in the response; `None` for other APIs.
pub(crate) fn probe(
    client: &mut Client,
    key: ApiKey,
    version: i16,
    on: &Groups<'_>,
    topic_id: Uuid,
) -> Option<Vec<i16>> {
    Some(match key {
        ApiKey::ShareGroupHeartbeat => vec![beat(client, version, on)],
        ApiKey::ShareGroupDescribe => {
            if on.is_known {
                assert_eq!(beat(client, 1, on), 0);
            }
            let group_ids = vec![on.group.to_owned()];
            let request = ShareGroupDescribeRequest { group_ids, ..Default::default() };
            let response = client.call(version, &request);
            assert_eq!(response.groups[0].members.len(), usize::from(on.is_known));
            vec![response.groups[0].error_code]
        }
        ApiKey::ShareFetch => fetch(client, version, on, topic_id),
        ApiKey::ShareAcknowledge => {
            if on.is_known {
                assert_eq!(fetch(client, 1, on, topic_id), [0, 0]);
            }
            let request = ShareAcknowledgeRequest {
                group_id: Some(on.group.to_owned()),
                member_id: Some("m".to_owned()),
                share_session_epoch: 1,
                ..ShareAcknowledgeRequest::default()
            };
            vec![client.call(version, &request).error_code]
        }
        ApiKey::DescribeShareGroupOffsets
        | ApiKey::AlterShareGroupOffsets
        | ApiKey::DeleteShareGroupOffsets => offsets(client, key, version, on),
        _ => return states(client, key, version, on, topic_id),
    })
}

fn beat(client: &mut Client, version: i16, on: &Groups<'_>) -> i16 {
    let request = ShareGroupHeartbeatRequest {
        group_id: on.group.to_owned(),
        member_id: "m".to_owned(),
        member_epoch: if on.is_known { 0 } else { 5 },
        rack_id: None,
        subscribed_topic_names: Some(vec![on.topic.to_owned()]),
    };
    let response = client.call(version, &request);
    // The first heartbeat creates the state of the partition, so the member has it at once.
    let topics = response.assignment.map_or(0, |assignment| assignment.topic_partitions.len());
    assert_eq!(topics, usize::from(on.is_known));
    response.error_code
}

fn fetch(client: &mut Client, version: i16, on: &Groups<'_>, topic_id: Uuid) -> Vec<i16> {
    if on.is_known {
        assert_eq!(beat(client, 1, on), 0);
    }
    let partition = FetchPartition { partition_index: on.partition, ..FetchPartition::default() };
    let request = ShareFetchRequest {
        group_id: Some(on.group.to_owned()),
        member_id: Some(if on.is_known { "m" } else { "" }.to_owned()),
        max_records: 1,
        topics: vec![FetchTopic { topic_id, partitions: vec![partition] }],
        ..ShareFetchRequest::default()
    };
    let response = client.call(version, &request);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    std::iter::once(response.error_code).chain(partitions.map(|one| one.error_code)).collect()
}

fn offsets(client: &mut Client, key: ApiKey, version: i16, on: &Groups<'_>) -> Vec<i16> {
    let group = on.group.to_owned();
    let partition = alter::AlterShareGroupOffsetsRequestPartition {
        partition_index: on.partition,
        start_offset: 1,
        ..Default::default()
    };
    let topic = alter::AlterShareGroupOffsetsRequestTopic {
        topic_name: on.topic.to_owned(),
        partitions: vec![partition],
    };
    let request =
        alter::AlterShareGroupOffsetsRequest { group_id: group.clone(), topics: vec![topic] };
    let altered = client.call(0, &request).responses[0].partitions[0].error_code;
    match key {
        ApiKey::AlterShareGroupOffsets => vec![altered],
        ApiKey::DescribeShareGroupOffsets => {
            let topic = describe::DescribeShareGroupOffsetsRequestTopic {
                topic_name: on.topic.to_owned(),
                partitions: vec![on.partition],
            };
            let asked = describe::DescribeShareGroupOffsetsRequestGroup {
                group_id: group,
                topics: Some(vec![topic]),
            };
            let request = describe::DescribeShareGroupOffsetsRequest {
                groups: vec![asked],
                ..Default::default()
            };
            let found = client.call(version, &request).groups[0].topics[0].partitions[0].clone();
            assert_eq!(found.start_offset, i64::from(on.is_known));
            assert_eq!(found.lag >= 0, on.is_known && version >= 1);
            vec![found.error_code]
        }
        _ => {
            let topic_name = on.topic.to_owned();
            let topics = vec![delete_offsets::DeleteShareGroupOffsetsRequestTopic { topic_name }];
            let request =
                delete_offsets::DeleteShareGroupOffsetsRequest { group_id: group, topics };
            vec![client.call(version, &request).responses[0].error_code]
        }
    }
}

/// The requests of other brokers. The invalid ones name a partition that cannot exist.
fn states(
    client: &mut Client,
    key: ApiKey,
    version: i16,
    on: &Groups<'_>,
    topic_id: Uuid,
) -> Option<Vec<i16>> {
    let group_id = on.group.to_owned();
    let partition = if on.is_known { on.partition } else { -1 };
    let partitions = vec![initialize::PartitionData {
        partition,
        state_epoch: 1,
        start_offset: 0,
        ..Default::default()
    }];
    let topics = vec![initialize::InitializeStateData { topic_id, partitions }];
    let request =
        initialize::InitializeShareGroupStateRequest { group_id: group_id.clone(), topics };
    let mut initialize = || client.call(0, &request).results[0].partitions[0].error_code;
    Some(match key {
        ApiKey::InitializeShareGroupState => vec![initialize()],
        ApiKey::ReadShareGroupState => {
            initialize();
            let partitions = vec![read::PartitionData { partition, leader_epoch: 0 }];
            let topics = vec![read::ReadStateData { topic_id, partitions }];
            let request = read::ReadShareGroupStateRequest { group_id, topics };
            vec![client.call(version, &request).results[0].partitions[0].error_code]
        }
        ApiKey::WriteShareGroupState => {
            initialize();
            let written = write::PartitionData { partition, ..write::PartitionData::default() };
            let written = write::PartitionData { state_epoch: 1, ..written };
            let topics = vec![write::WriteStateData { topic_id, partitions: vec![written] }];
            let request = write::WriteShareGroupStateRequest { group_id, topics };
            vec![client.call(version, &request).results[0].partitions[0].error_code]
        }
        ApiKey::ReadShareGroupStateSummary => {
            let partitions = vec![summary::PartitionData { partition, leader_epoch: 0 }];
            let topics = vec![summary::ReadStateSummaryData { topic_id, partitions }];
            let request = summary::ReadShareGroupStateSummaryRequest { group_id, topics };
            vec![client.call(version, &request).results[0].partitions[0].error_code]
        }
        ApiKey::DeleteShareGroupState => {
            let partitions = vec![delete::PartitionData { partition }];
            let topics = vec![delete::DeleteStateData { topic_id, partitions }];
            let request = delete::DeleteShareGroupStateRequest { group_id, topics };
            vec![client.call(version, &request).results[0].partitions[0].error_code]
        }
        _ => return None,
    })
}
