//! The admin calls, one file per subject.
//!
//! Every call retries retriable errors until `default.api.timeout.ms` has passed.
//!
//! # The methods of the Java client
//! [`Admin`] can do what `org.apache.kafka.clients.admin.Admin` of Kafka 4.4 can:
//!
//! | Java | Here |
//! |---|---|
//! | `createTopics`, `deleteTopics` | [`create_topic`](Admin::create_topic), [`delete_topic`](Admin::delete_topic) |
//! | `listTopics`, `describeTopics` | [`list_topics`](Admin::list_topics), [`describe_topic`](Admin::describe_topic), [`describe_all_topics`](Admin::describe_all_topics), [`partition_counts`](Admin::partition_counts) |
//! | `createPartitions` | [`create_partitions`](Admin::create_partitions), [`check_partitions`](Admin::check_partitions) |
//! | `deleteRecords`, `listOffsets` | [`delete_records`](Admin::delete_records), [`list_offsets`](Admin::list_offsets) |
//! | `describeConfigs`, `incrementalAlterConfigs` | [`describe_configs`](Admin::describe_configs), [`alter_configs`](Admin::alter_configs), [`check_configs`](Admin::check_configs) |
//! | `listConfigResources`, `listClientMetricsResources` | [`list_config_resources`](Admin::list_config_resources) |
//! | `describeCluster` | [`describe_cluster`](Admin::describe_cluster), [`endpoints`](Admin::endpoints) |
//! | `describeLogDirs`, `describeReplicaLogDirs` | [`describe_log_dirs`](Admin::describe_log_dirs), [`describe_replica_log_dirs`](Admin::describe_replica_log_dirs) |
//! | `alterReplicaLogDirs` | [`alter_replica_log_dirs`](Admin::alter_replica_log_dirs) |
//! | `alterPartitionReassignments`, `listPartitionReassignments` | [`alter_reassignments`](Admin::alter_reassignments), [`reassignments`](Admin::reassignments) |
//! | `electLeaders` | [`elect_leaders`](Admin::elect_leaders) |
//! | `listGroups`, `listConsumerGroups` | [`list_groups`](Admin::list_groups), [`GroupListing::is_of_consumers`] |
//! | `describeConsumerGroups`, `describeClassicGroups` | [`describe_group`](Admin::describe_group), [`describe_classic_group`](Admin::describe_classic_group) |
//! | `describeShareGroups`, `describeStreamsGroups` | [`describe_share_group`](Admin::describe_share_group), [`describe_streams_group`](Admin::describe_streams_group) |
//! | `deleteConsumerGroups`, `deleteShareGroups`, `deleteStreamsGroups` | [`delete_group`](Admin::delete_group) |
//! | `listConsumerGroupOffsets`, `listStreamsGroupOffsets` | [`list_group_offsets`](Admin::list_group_offsets) |
//! | `alterConsumerGroupOffsets`, `alterStreamsGroupOffsets` | [`alter_group_offsets`](Admin::alter_group_offsets) |
//! | `deleteConsumerGroupOffsets`, `deleteStreamsGroupOffsets` | [`delete_group_offsets`](Admin::delete_group_offsets) |
//! | `listShareGroupOffsets` | [`list_share_group_offsets`](Admin::list_share_group_offsets) |
//! | `alterShareGroupOffsets`, `deleteShareGroupOffsets` | [`alter_share_group_offsets`](Admin::alter_share_group_offsets), [`delete_share_group_offsets`](Admin::delete_share_group_offsets) |
//! | `removeMembersFromConsumerGroup` | [`remove_group_members`](Admin::remove_group_members), [`remove_static_members`](Admin::remove_static_members) |
//! | `describeAcls`, `createAcls`, `deleteAcls` | [`describe_acls`](Admin::describe_acls), [`create_acls`](Admin::create_acls), [`delete_acls`](Admin::delete_acls) |
//! | `describeClientQuotas`, `alterClientQuotas` | [`describe_client_quotas`](Admin::describe_client_quotas), [`alter_client_quotas`](Admin::alter_client_quotas) |
//! | `describeUserScramCredentials`, `alterUserScramCredentials` | `describe_scram_credentials`, `alter_scram_credentials` (feature `scram`) |
//! | `createDelegationToken`, `renewDelegationToken` | [`create_delegation_token`](Admin::create_delegation_token), [`renew_delegation_token`](Admin::renew_delegation_token) |
//! | `expireDelegationToken`, `describeDelegationToken` | [`expire_delegation_token`](Admin::expire_delegation_token), [`describe_delegation_tokens`](Admin::describe_delegation_tokens) |
//! | `describeFeatures`, `updateFeatures` | [`describe_features`](Admin::describe_features), [`update_features`](Admin::update_features), [`check_feature_update`](Admin::check_feature_update) |
//! | `describeMetadataQuorum`, `addRaftVoter`, `removeRaftVoter` | [`describe_quorum`](Admin::describe_quorum), [`add_voter`](Admin::add_voter), [`remove_voter`](Admin::remove_voter) |
//! | `unregisterBroker`, `unregisterController` | [`unregister_broker`](Admin::unregister_broker), [`unregister_controller`](Admin::unregister_controller) |
//! | `describeProducers`, `listTransactions`, `describeTransactions` | [`describe_producers`](Admin::describe_producers), [`list_transactions`](Admin::list_transactions), [`describe_transaction`](Admin::describe_transaction) |
//! | `abortTransaction` | [`abort_transaction`](Admin::abort_transaction) |
//! | `fenceProducers`, `forceTerminateTransaction` | [`fence_producers`](Admin::fence_producers) |
//! | `authorizedOperations` of descriptions | [`allowed_operations`](Admin::allowed_operations) |
//! | `metrics`, `clientInstanceId` | [`Client::metrics`](crate::Client::metrics), [`Client::instance_id`](crate::Client::instance_id) |
//!
//! Missing are pushed metrics of the application: `registerMetricForSubscription` and its opposite.

mod acls;
mod allowed;
mod brokers;
mod client_quotas;
mod configs;
mod delegation_tokens;
mod describe;
mod diskless;
mod election;
mod features;
mod group_list;
mod groups;
mod many_groups;
mod partitions;
mod quorum;
mod reassign;
#[cfg(feature = "scram")]
mod scram_credentials;
mod shares;
mod streams;
mod tiered;
mod topics;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kalda_model::BrokerId;
use tokio::time::{Instant, sleep, timeout_at};

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::{Error, Result};

pub use kalda_security::sasl::ScramMechanism;
pub use kalda_security::{
    Acl, AclFilter, Host, Operation, PatternFilter, PatternKind, Permission, Principal,
    ResourceKind,
};

pub use brokers::{BrokerEndpoint, ClusterEndpoints};
pub use client_quotas::{QuotaEntity, QuotaMatch, QuotaPart, Quotas};
pub use configs::{AlterOp, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ResourceType};
pub use delegation_tokens::DelegationToken;
pub use describe::{BrokerVersions, ClusterDescription, LogDir, LogDirReplica, ReplicaLogDirs};
pub use diskless::DisklessReplica;
pub use election::ElectionType;
pub use features::{Feature, FeatureUpdate, Features};
pub use groups::{GroupDescription, GroupEpochs, GroupListing, GroupMember};
pub use partitions::ProducerState;
pub use quorum::{QuorumDescription, QuorumReplica, VoterEndpoint};
pub use reassign::{FactorChange, Reassignment};
#[cfg(feature = "scram")]
pub use scram_credentials::{ScramChange, ScramUser};
pub use shares::{ShareGroupDescription, ShareGroupMember, ShareOffset};
pub use streams::StreamsGroupDescription;
pub use tiered::TieredReplica;
pub use topics::{NewTopic, PartitionDescription, TopicDescription, TopicListing, TopicRef};
pub use transactions::{
    AbortTransaction, TransactionDescription, TransactionFilter, TransactionListing,
};

/// The admin calls. Cloning is cheap.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let client = broker.client().build()?;
/// use kalda_client::admin::NewTopic;
///
/// let admin = client.admin();
/// admin.create_topic(&NewTopic::new("orders", 3), false).await?;
/// assert_eq!(admin.partition_counts(&["orders".to_owned()]).await?["orders"], 3);
/// admin.delete_topic("orders").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Admin {
    cluster: Arc<Cluster>,
    /// The time for a call with its retries.
    timeout: Duration,
}

impl Admin {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Self {
        let timeout = Duration::from_millis(cluster.config().default_api_timeout_ms);
        Self { cluster, timeout }
    }

    /// The same calls, with this time in place of `default.api.timeout.ms`.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// The same calls on new connections. A broker serves the requests of a connection in order, so one that
    /// waits for the controller delays all later ones.
    #[must_use]
    pub fn with_own_connections(&self) -> Self {
        Self { cluster: self.cluster.another(self.cluster.config().clone()), ..self.clone() }
    }

    /// The same for requests that the caller can do without. A broker that is down causes no warning.
    #[doc(hidden)]
    #[must_use]
    pub fn with_quiet_connections(&self) -> Self {
        let own = self.with_own_connections();
        own.cluster.is_quiet.store(true, Ordering::Relaxed);
        own
    }

    /// The clock, randomness and network of the client.
    #[must_use]
    pub fn environment(&self) -> &crate::Environment {
        &self.cluster.environment
    }

    /// A connection to a broker, for requests that have no method here.
    ///
    /// # Errors
    /// The client does not know the broker, or cannot reach it.
    pub async fn connection(&self, broker: BrokerId) -> Result<Arc<Connection>> {
        // The metadata may be from a moment at which the broker was fenced.
        if !self.cluster.with_metadata(|metadata| metadata.nodes.contains_key(&broker.0)) {
            self.nodes().await?;
        }
        self.cluster.node(broker).await
    }

    /// Like [`Admin::connection`], to a broker that is chosen at random.
    ///
    /// # Errors
    /// No broker responds in time, or the chosen one cannot be reached.
    pub async fn random_connection(&self) -> Result<Arc<Connection>> {
        let nodes = self.nodes().await?;
        let at = self.cluster.environment.rng.below(nodes.len().max(1) as u64) as usize;
        let none = || Error::Timeout("Timed out waiting for a broker".to_owned());
        self.connection(nodes.get(at).ok_or_else(none)?.id).await
    }

    /// A connection to `node`, or else to any broker or the active controller.
    async fn this_or_any_node(&self, node: Option<BrokerId>) -> Result<Arc<Connection>> {
        let Some(node) = node else { return self.cluster.any_broker_or_active_controller().await };
        self.connection(node).await
    }

    /// Runs `attempt` until it succeeds, fails with a final error, or the time is over. `call` is
    /// the name that Kafka's tools print for it.
    ///
    /// `Fn` instead of `AsyncFn`, because the compiler cannot see that the futures of an `AsyncFn`
    /// are `Send`.
    async fn with_retries<T, F: Future<Output = Result<T>>>(
        &self,
        call: &str,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let deadline = Instant::now() + self.timeout;
        let mut failures = 0;
        let mut last = None;
        loop {
            let error = match timeout_at(deadline, attempt()).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) => error,
                Err(_) => return Err(timed_out(call, last)),
            };
            if !error.is_retriable() {
                return Err(error);
            }
            if error.is_stale_metadata() {
                self.cluster.with_metadata(|metadata| metadata.controller_id = None);
            }
            failures += 1;
            let wait = self.cluster.retry_wait(failures);
            if Instant::now() + wait >= deadline {
                return Err(timed_out(call, Some(error)));
            }
            last = Some(error);
            sleep(wait).await;
        }
    }

    /// The timeout in requests: as long as this client waits for the response.
    fn server_timeout_ms(&self) -> i32 {
        i32::try_from(self.cluster.config().request_timeout_ms).unwrap_or(i32::MAX)
    }
}

fn timed_out(call: &str, last: Option<Error>) -> Error {
    match last {
        Some(error @ Error::Api { .. }) => error,
        Some(Error::Disconnected { peer, reason }) => Error::Timeout(format!(
            "Timed out waiting for a node assignment. Call: {call}. Last error: {peer}: {reason}"
        )),
        _ => Error::Timeout(format!("Timed out waiting for a node assignment. Call: {call}")),
    }
}
