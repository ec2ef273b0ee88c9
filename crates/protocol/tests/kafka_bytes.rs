//! Bytes that Apache Kafka has written: stored records, and versions that the `kafka-protocol`
//! crate lacks. They must decode completely and encode to the same bytes.

use bytes::{Bytes, BytesMut};
use kalda_protocol::wire::Versioned;
use kalda_protocol::{Message, messages, stored};

const LINES: &str = include_str!("testdata/kafka_bytes.txt");

fn rewrite<M: Message>(version: i16, mut bytes: Bytes) -> Bytes {
    let message = M::decode(&mut bytes, version).unwrap();
    assert!(bytes.is_empty(), "{} bytes left", bytes.len());
    let mut written = BytesMut::new();
    message.encode(&mut written, version).unwrap();
    assert_eq!(written.len(), message.size(version));
    written.freeze()
}

macro_rules! rewrite_any {
    ($name:expr, $version:expr, $bytes:expr; $($message:ty,)*) => {
        match $name {
            $(name if name == <$message>::SCHEMA.name => {
                rewrite::<$message>($version, $bytes)
            })*
            other => panic!("no struct named {other}"),
        }
    };
}

fn rewrite_named(name: &str, version: i16, bytes: Bytes) -> Bytes {
    rewrite_any! {
        name, version, bytes;
        messages::offset_commit::OffsetCommitRequest,
        messages::offset_fetch::OffsetFetchRequest,
        messages::init_producer_id::InitProducerIdRequest,
        messages::streams_group_heartbeat::StreamsGroupHeartbeatRequest,
        messages::streams_group_heartbeat::StreamsGroupHeartbeatResponse,
        messages::streams_group_describe::StreamsGroupDescribeRequest,
        messages::streams_group_describe::StreamsGroupDescribeResponse,
        messages::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest,
        messages::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateResponse,
        stored::metadata::RegisterBrokerRecord,
        stored::metadata::UnregisterBrokerRecord,
        stored::metadata::UnregisterControllerRecord,
        stored::metadata::TopicRecord,
        stored::metadata::PartitionRecord,
        stored::metadata::ConfigRecord,
        stored::metadata::PartitionChangeRecord,
        stored::metadata::FenceBrokerRecord,
        stored::metadata::UnfenceBrokerRecord,
        stored::metadata::RemoveTopicRecord,
        stored::metadata::DelegationTokenRecord,
        stored::metadata::UserScramCredentialRecord,
        stored::metadata::FeatureLevelRecord,
        stored::metadata::ClientQuotaRecord,
        stored::metadata::ProducerIdsRecord,
        stored::metadata::BrokerRegistrationChangeRecord,
        stored::metadata::AccessControlEntryRecord,
        stored::metadata::RemoveAccessControlEntryRecord,
        stored::metadata::NoOpRecord,
        stored::metadata::ZkMigrationStateRecord,
        stored::metadata::RemoveUserScramCredentialRecord,
        stored::metadata::BeginTransactionRecord,
        stored::metadata::EndTransactionRecord,
        stored::metadata::AbortTransactionRecord,
        stored::metadata::RemoveDelegationTokenRecord,
        stored::metadata::RegisterControllerRecord,
        stored::metadata::ClearElrRecord,
        stored::group::LegacyOffsetCommitKey,
        stored::group::LegacyOffsetCommitValue,
        stored::group::OffsetCommitKey,
        stored::group::OffsetCommitValue,
        stored::group::GroupMetadataKey,
        stored::group::GroupMetadataValue,
        stored::group::ConsumerGroupMetadataKey,
        stored::group::ConsumerGroupMetadataValue,
        stored::group::ConsumerGroupPartitionMetadataKey,
        stored::group::ConsumerGroupPartitionMetadataValue,
        stored::group::ConsumerGroupMemberMetadataKey,
        stored::group::ConsumerGroupMemberMetadataValue,
        stored::group::ConsumerGroupTargetAssignmentMetadataKey,
        stored::group::ConsumerGroupTargetAssignmentMetadataValue,
        stored::group::ConsumerGroupTargetAssignmentMemberKey,
        stored::group::ConsumerGroupTargetAssignmentMemberValue,
        stored::group::ConsumerGroupCurrentMemberAssignmentKey,
        stored::group::ConsumerGroupCurrentMemberAssignmentValue,
        stored::group::ShareGroupMemberMetadataKey,
        stored::group::ShareGroupMemberMetadataValue,
        stored::group::ShareGroupMetadataKey,
        stored::group::ShareGroupMetadataValue,
        stored::group::ShareGroupTargetAssignmentMetadataKey,
        stored::group::ShareGroupTargetAssignmentMetadataValue,
        stored::group::ShareGroupTargetAssignmentMemberKey,
        stored::group::ShareGroupTargetAssignmentMemberValue,
        stored::group::ShareGroupCurrentMemberAssignmentKey,
        stored::group::ShareGroupCurrentMemberAssignmentValue,
        stored::group::ShareGroupStatePartitionMetadataKey,
        stored::group::ShareGroupStatePartitionMetadataValue,
        stored::group::ConsumerGroupRegularExpressionKey,
        stored::group::ConsumerGroupRegularExpressionValue,
        stored::group::StreamsGroupMetadataKey,
        stored::group::StreamsGroupMetadataValue,
        stored::group::StreamsGroupMemberMetadataKey,
        stored::group::StreamsGroupMemberMetadataValue,
        stored::group::StreamsGroupTargetAssignmentMetadataKey,
        stored::group::StreamsGroupTargetAssignmentMetadataValue,
        stored::group::StreamsGroupTargetAssignmentMemberKey,
        stored::group::StreamsGroupTargetAssignmentMemberValue,
        stored::group::StreamsGroupCurrentMemberAssignmentKey,
        stored::group::StreamsGroupCurrentMemberAssignmentValue,
        stored::group::StreamsGroupTopologyKey,
        stored::group::StreamsGroupTopologyValue,
        stored::share::ShareSnapshotKey,
        stored::share::ShareSnapshotValue,
        stored::share::ShareUpdateKey,
        stored::share::ShareUpdateValue,
        stored::transaction::TransactionLogKey,
        stored::transaction::TransactionLogValue,
        stored::raft::LeaderChangeMessage,
        stored::raft::SnapshotHeaderRecord,
        stored::raft::SnapshotFooterRecord,
        stored::raft::KRaftVersionRecord,
        stored::raft::VotersRecord,
        stored::transaction::EndTxnMarker,
        stored::principal::DefaultPrincipalData,
        stored::consumer_protocol::ConsumerProtocolSubscription,
        stored::consumer_protocol::ConsumerProtocolAssignment,
        messages::offset_commit::OffsetCommitResponse,
        messages::create_topics::CreateTopicsRequest,
        messages::create_topics::CreateTopicsResponse,
        messages::delete_topics::DeleteTopicsRequest,
        messages::delete_topics::DeleteTopicsResponse,
        messages::describe_acls::DescribeAclsRequest,
        messages::describe_acls::DescribeAclsResponse,
        messages::create_acls::CreateAclsRequest,
        messages::create_acls::CreateAclsResponse,
        messages::delete_acls::DeleteAclsRequest,
        messages::delete_acls::DeleteAclsResponse,
        messages::describe_configs::DescribeConfigsRequest,
        messages::describe_configs::DescribeConfigsResponse,
        messages::alter_replica_log_dirs::AlterReplicaLogDirsRequest,
        messages::alter_replica_log_dirs::AlterReplicaLogDirsResponse,
        messages::describe_log_dirs::DescribeLogDirsRequest,
        messages::describe_log_dirs::DescribeLogDirsResponse,
        messages::broker_heartbeat::BrokerHeartbeatRequest,
        messages::broker_heartbeat::BrokerHeartbeatResponse,
        messages::list_offsets::ListOffsetsRequest,
        messages::list_offsets::ListOffsetsResponse,
        messages::api_versions::ApiVersionsRequest,
        messages::api_versions::ApiVersionsResponse,
        messages::txn_offset_commit::TxnOffsetCommitRequest,
        messages::txn_offset_commit::TxnOffsetCommitResponse,
        messages::delete_groups::DeleteGroupsRequest,
        messages::delete_groups::DeleteGroupsResponse,
        messages::add_raft_voter::AddRaftVoterRequest,
        messages::add_raft_voter::AddRaftVoterResponse,
        messages::unregister_controller::UnregisterControllerRequest,
        messages::unregister_controller::UnregisterControllerResponse,
    }
}

#[test]
fn kafkas_bytes_round_trip() {
    let lines: Vec<&str> = LINES.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), 168);
    for line in lines {
        let mut fields = line.split(' ');
        let mut next = || fields.next().unwrap();
        let (name, version, bytes) =
            (next(), next().parse().unwrap(), Bytes::from(hex::decode(next()).unwrap()));
        assert_eq!(rewrite_named(name, version, bytes.clone()), bytes, "{name} v{version}");
    }
}
