//! Requests about the cluster, its nodes, its settings and its users.

use kalda_controller::token_owner;
use kalda_extensions::settings::is_of_backup_or_mirror;
use kalda_extensions::state::mirror;
use kalda_metadata::{ConfigResource, Image, ResourceType};

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use kalda_protocol::messages::allocate_producer_ids::AllocateProducerIdsRequest;
use kalda_protocol::messages::alter_client_quotas::AlterClientQuotasRequest;
use kalda_protocol::messages::alter_configs::AlterConfigsRequest;
use kalda_protocol::messages::alter_partition::AlterPartitionRequest;
use kalda_protocol::messages::alter_partition_reassignments::AlterPartitionReassignmentsRequest;
use kalda_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use kalda_protocol::messages::alter_user_scram_credentials::AlterUserScramCredentialsRequest;
use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use kalda_protocol::messages::assign_replicas_to_dirs::AssignReplicasToDirsRequest;
use kalda_protocol::messages::begin_quorum_epoch::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse,
};
use kalda_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use kalda_protocol::messages::broker_registration::BrokerRegistrationRequest;
use kalda_protocol::messages::controller_registration::ControllerRegistrationRequest;
use kalda_protocol::messages::create_acls::CreateAclsRequest;
use kalda_protocol::messages::create_delegation_token::CreateDelegationTokenRequest;
use kalda_protocol::messages::delete_acls::DeleteAclsRequest;
use kalda_protocol::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use kalda_protocol::messages::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use kalda_protocol::messages::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResult};
use kalda_protocol::messages::describe_delegation_token::DescribeDelegationTokenRequest;
use kalda_protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use kalda_protocol::messages::describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse};
use kalda_protocol::messages::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use kalda_protocol::messages::elect_leaders::ElectLeadersRequest;
use kalda_protocol::messages::end_quorum_epoch::{EndQuorumEpochRequest, EndQuorumEpochResponse};
use kalda_protocol::messages::envelope::{EnvelopeRequest, EnvelopeResponse};
use kalda_protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use kalda_protocol::messages::fetch_snapshot::{FetchSnapshotRequest, FetchSnapshotResponse};
use kalda_protocol::messages::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
use kalda_protocol::messages::incremental_alter_configs::IncrementalAlterConfigsRequest;
use kalda_protocol::messages::list_config_resources::{
    ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use kalda_protocol::messages::list_partition_reassignments::ListPartitionReassignmentsRequest;
use kalda_protocol::messages::push_telemetry::PushTelemetryRequest;
use kalda_protocol::messages::remove_raft_voter::{
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use kalda_protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;
use kalda_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use kalda_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use kalda_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use kalda_protocol::messages::unregister_controller::UnregisterControllerRequest;
use kalda_protocol::messages::update_features::UpdateFeaturesRequest;
use kalda_protocol::messages::update_raft_voter::{
    UpdateRaftVoterRequest, UpdateRaftVoterResponse,
};
use kalda_protocol::messages::vote::{VoteRequest, VoteResponse};
use kalda_protocol::messages::write_txn_markers::{
    ImportResult, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use kalda_security::{CLUSTER_NAME, Operation, ResourceKind};

use super::{Authorize, Refused, take_refused};
use crate::cluster::quorum::ControllerRequest;
use crate::cluster::security::Access;
use crate::requests::handlers::delegation_tokens::may_use_tokens;

/// Requests that every client may send.
macro_rules! free {
    ($($request:ident)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, _: &Access<'_>, _: &Image) -> Refused<Self::Response> {
                Refused::Nothing
            }
        }
    )*};
}

/// A client needs a right to create a token for another owner (KIP-373).
impl Authorize for CreateDelegationTokenRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<Self::Response> {
        let owner = token_owner(self).filter(|owner| *owner != access.caller.principal);
        // The handler refuses clients that cannot have tokens at all.
        let owner = owner.filter(|_| may_use_tokens(access.caller));
        let allowed = owner.is_none_or(|owner| {
            access.allows(Operation::CreateTokens, ResourceKind::User, &owner.to_string())
        });
        let error = ErrorCode::DelegationTokenAuthorizationFailed;
        Refused::unless(allowed.then_some(()).ok_or(error), |error| {
            self.refused(error, error.message())
        })
    }
}

/// Requests that need one operation on the cluster. The responses have an error code.
macro_rules! cluster {
    ($($request:ident => $response:ident: $operation:ident,)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<$response> {
                Refused::unless(access.cluster(Operation::$operation), |error| {
                    $response { error_code: error.code(), ..$response::default() }
                })
            }
        }
    )*};
}

/// As `cluster`, for requests that the controller decides.
macro_rules! controlled {
    ($($request:ident: $operation:ident,)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<Self::Response> {
                Refused::unless(access.cluster(Operation::$operation), |error| {
                    self.refused(error, error.message())
                })
            }
        }
    )*};
}

free! {
    ApiVersionsRequest
    GetTelemetrySubscriptionsRequest
    PushTelemetryRequest
    SaslHandshakeRequest
    SaslAuthenticateRequest
    // The handlers compare the owner of a token.
    RenewDelegationTokenRequest
    ExpireDelegationTokenRequest
    DescribeDelegationTokenRequest
}

cluster! {
    AddRaftVoterRequest => AddRaftVoterResponse: Alter,
    RemoveRaftVoterRequest => RemoveRaftVoterResponse: Alter,
    UpdateRaftVoterRequest => UpdateRaftVoterResponse: ClusterAction,
    VoteRequest => VoteResponse: ClusterAction,
    BeginQuorumEpochRequest => BeginQuorumEpochResponse: ClusterAction,
    EndQuorumEpochRequest => EndQuorumEpochResponse: ClusterAction,
    FetchSnapshotRequest => FetchSnapshotResponse: ClusterAction,
    EnvelopeRequest => EnvelopeResponse: ClusterAction,
    DescribeAclsRequest => DescribeAclsResponse: Describe,
    DescribeQuorumRequest => DescribeQuorumResponse: Describe,
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse: Describe,
    DescribeClientQuotasRequest => DescribeClientQuotasResponse: DescribeConfigs,
    ListConfigResourcesRequest => ListConfigResourcesResponse: DescribeConfigs,
}

controlled! {
    CreateAclsRequest: Alter,
    DeleteAclsRequest: Alter,
    ElectLeadersRequest: Alter,
    AlterPartitionReassignmentsRequest: Alter,
    AlterUserScramCredentialsRequest: Alter,
    UpdateFeaturesRequest: Alter,
    UnregisterBrokerRequest: Alter,
    UnregisterControllerRequest: Alter,
    ListPartitionReassignmentsRequest: Describe,
    AlterClientQuotasRequest: AlterConfigs,
    AlterPartitionRequest: ClusterAction,
    AllocateProducerIdsRequest: ClusterAction,
    AssignReplicasToDirsRequest: ClusterAction,
    BrokerRegistrationRequest: ClusterAction,
    BrokerHeartbeatRequest: ClusterAction,
    ControllerRegistrationRequest: ClusterAction,
}

impl Authorize for DescribeClusterRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<DescribeClusterResponse> {
        // A node asks for the life before it fetches metadata or records.
        let is_life = self.kalda_query == kalda_extensions::state::life::QUERY;
        if is_life && access.shows(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME) {
            return Refused::Nothing;
        }
        let allowed =
            if access.is_at_controllers { access.cluster(Operation::Alter) } else { Ok(()) };
        if allowed.is_ok() && !self.kalda_query.is_empty() {
            return super::calls::refusal(&self.kalda_query, access)
                .map_or(Refused::Nothing, Refused::All);
        }
        Refused::unless(allowed, |error| DescribeClusterResponse {
            error_code: error.code(),
            ..DescribeClusterResponse::default()
        })
    }

    fn conceal(response: &mut DescribeClusterResponse, access: &Access<'_>) {
        access.limit(
            &mut response.cluster_authorized_operations,
            ResourceKind::Cluster,
            CLUSTER_NAME,
        );
    }
}

impl Authorize for AlterReplicaLogDirsRequest {
    fn authorize(
        &mut self,
        access: &Access<'_>,
        _: &Image,
    ) -> Refused<AlterReplicaLogDirsResponse> {
        Refused::unless(access.cluster(Operation::Alter), |error| {
            let topics = self.dirs.iter().flat_map(|dir| &dir.topics);
            let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
                topic_name: topic.name.clone(),
                partitions: topic
                    .partitions
                    .iter()
                    .map(|index| AlterReplicaLogDirPartitionResult {
                        partition_index: *index,
                        error_code: error.code(),
                    })
                    .collect(),
            });
            let results = results.collect();
            AlterReplicaLogDirsResponse { results, ..AlterReplicaLogDirsResponse::default() }
        })
    }
}

impl Authorize for WriteTxnMarkersRequest {
    /// Coordinators send it to other brokers, and administrators to abort a hanging transaction.
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<WriteTxnMarkersResponse> {
        let may_alter = access.shows(Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME);
        let allowed = if may_alter { Ok(()) } else { access.cluster(Operation::ClusterAction) };
        Refused::unless(allowed, |error| {
            let partition = |index: &i32| WritableTxnMarkerPartitionResult {
                partition_index: *index,
                error_code: error.code(),
            };
            let markers = self.markers.iter().map(|marker| WritableTxnMarkerResult {
                producer_id: marker.producer_id,
                topics: marker
                    .topics
                    .iter()
                    .map(|topic| WritableTxnMarkerTopicResult {
                        name: topic.name.clone(),
                        partitions: topic.partition_indexes.iter().map(partition).collect(),
                    })
                    .collect(),
            });
            let import = ImportResult { error_code: error.code(), ..ImportResult::default() };
            let kalda_imports = vec![import; self.kalda_imports.len()];
            WriteTxnMarkersResponse { markers: markers.collect(), kalda_imports }
        })
    }
}

impl Authorize for DescribeLogDirsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<DescribeLogDirsResponse> {
        let is_of_broker = self.kalda_asks_references;
        let operation = if is_of_broker { Operation::ClusterAction } else { Operation::Describe };
        Refused::unless(access.cluster(operation), |error| DescribeLogDirsResponse {
            error_code: error.code(),
            ..DescribeLogDirsResponse::default()
        })
    }
}

/// Whether the client may read or change the settings of a resource.
fn check_configs(
    access: &Access<'_>,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), ErrorCode> {
    match ResourceType::from_wire(kind) {
        Some(ResourceType::Topic) => access.topic(operation, name),
        Some(ResourceType::Group) => access.group(operation, name),
        // Of the broker, its loggers and client metrics. The handler refuses unknown kinds.
        _ => access.cluster(operation),
    }
}

/// Whether the client may change these settings of a topic that may be a view.
fn check_view<'a>(
    access: &Access<'_>,
    image: &Image,
    topic: &str,
    mut settings: impl Iterator<Item = &'a str>,
) -> Result<(), ErrorCode> {
    match image.topics.by_name(topic).map(|topic| &topic.view) {
        Some(Some(view)) => super::topics::may_show(access, &view.source),
        // The controller may know a view that this broker does not know yet.
        None if access.is_limited() && settings.any(|name| name.starts_with("view.")) => {
            Err(ErrorCode::UnknownTopicOrPartition)
        }
        _ => Ok(()),
    }
}

impl Authorize for DescribeConfigsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<Self::Response> {
        let refused = take_refused(&mut self.resources, |resource| {
            let (kind, name) = (resource.resource_type, &resource.resource_name);
            check_configs(access, Operation::DescribeConfigs, kind, name)
        });
        Refused::part(refused, |response: &mut Self::Response, refused| {
            response.results.extend(refused.into_iter().map(|(resource, error)| {
                DescribeConfigsResult {
                    error_code: error.code(),
                    error_message: Some(error.message().to_owned()),
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name,
                    ..DescribeConfigsResult::default()
                }
            }));
        })
    }
}

/// A broker writes an order when it has checked the client's right to erase, and notes its store, tables, holds and changes.
const NOTES: [&str; 6] = [
    kalda_extensions::state::change::NOTE,
    kalda_extensions::settings::ERASE_ORDERS,
    kalda_extensions::state::hold::NOTE,
    kalda_extensions::state::ledger::WITHDRAWAL,
    kalda_extensions::state::store::NOTE,
    kalda_extensions::tables::LOCATIONS,
];

/// Whether a change sets or removes the fence in the source of a mirror. That needs no further right, because
/// `max.message.bytes` can stop the producers too.
fn is_fence(image: &Image, topic: &str, (name, value): (&str, Option<&str>)) -> bool {
    let own = |name| image.configs.value(&ConfigResource::topic(topic), name);
    name == mirror::STATE
        && own(mirror::ORIGIN).is_none()
        && [own(mirror::STATE), value].into_iter().flatten().all(|it| it == mirror::SWITCHING)
}

macro_rules! alter_configs {
    ($($request:ident)*) => {$(
        impl Authorize for $request {
            fn authorize(&mut self, access: &Access<'_>, image: &Image) -> Refused<Self::Response> {
                let refused = take_refused(&mut self.resources, |resource| {
                    let (kind, name) = (resource.resource_type, &resource.resource_name);
                    let is_note = |name: &str| NOTES.contains(&name.trim());
                    if resource.configs.iter().any(|it| is_note(&it.name)) {
                        access.cluster(Operation::ClusterAction)?;
                        if resource.configs.len() == 1 && access.is_at_controllers {
                            return Ok(());
                        }
                    }
                    check_configs(access, Operation::AlterConfigs, kind, name)?;
                    if kind == ResourceType::Topic as i8 {
                        check_view(access, image, name, resource.configs.iter().map(|it| it.name.as_str()))?;
                    }
                    let is_guarded = resource.configs.iter().any(|it| {
                        is_of_backup_or_mirror(it.name.trim())
                            && !(kind == ResourceType::Topic as i8 && is_fence(image, name, (&it.name, it.value.as_deref())))
                    });
                    if is_guarded { access.cluster(Operation::Alter) } else { Ok(()) }
                });
                let refusals = refused.into_iter().flat_map(|(resource, error)| {
                    let one = Self { resources: vec![resource], ..self.clone() };
                    one.refused(error, error.message()).responses
                });
                Refused::part(refusals.collect(), |response: &mut Self::Response, refused| {
                    response.responses.extend(refused);
                })
            }
        }
    )*};
}

alter_configs! {
    AlterConfigsRequest
    IncrementalAlterConfigsRequest
}
