//! The controller's decisions about topics, partitions, settings, brokers and producer ids.
//!
//! Pure: each function takes an image and a request and returns a [`Decision`]: records to append
//! to the metadata log, and the response to send once they are committed. The state changes only by
//! replaying these records. The server's controller loop calls it. It must not do IO, read a clock
//! or use its own randomness.

mod acls;
mod alter_configs;
mod alter_partition;
pub mod balance;
mod changes;
mod client_quotas;
mod conflicts;
mod controllers;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_topics;
mod deleted_topics;
mod directories;
mod disk_space;
mod diskless_topics;
mod elections;
mod features;
mod heartbeat;
mod holds;
mod internal_topics;
mod leases;
mod ledger;
mod life;
mod longest_log;
mod mirror_switch;
mod mirrored_epochs;
mod partition_change;
mod partition_updates;
mod placement;
mod producer_ids;
mod protection;
mod queues;
mod reassignments;
mod registration;
mod replica_limit;
mod scram_credentials;
mod sessions;
mod settling;
mod shrink;
pub mod slow_disks;
mod stale_leaders;
mod store_access;
mod tables;
mod tiered_topics;
mod topic_rules;
mod update_features;
mod views;
mod volumes;

use std::collections::BTreeMap;

use kalda_env::Rng;
use kalda_metadata::Image;
use kalda_metadata::config::ConfigSources;
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::metadata::MetadataRecord;

pub use delegation_tokens::{TokenCaller, is_token_of, token_owner};
pub use features::{
    KRAFT_VERSION, METADATA_VERSION_CORDONED, SUPPORTED_FEATURES, bootstrap_records,
};
pub use producer_ids::PRODUCER_ID_BLOCK_LEN;
pub use scram_credentials::INITIAL_USER;
pub use sessions::BrokerSessions;
pub use update_features::QuorumFeature;

/// The largest number of records in a batch of the metadata log. A larger decision is written as a
/// transaction (KIP-868), which moves its first record by one offset.
pub const RECORDS_PER_BATCH_MAX: usize = 10_000;

/// The result of a request. It takes effect only when the records are committed.
#[derive(Clone, PartialEq, Debug)]
pub struct Decision<R> {
    /// The records to append atomically.
    pub records: Vec<MetadataRecord>,
    /// The response to send once they are committed.
    pub response: R,
}

/// The input of every decision.
#[derive(Clone, Copy, Debug)]
pub struct Controller<'a> {
    /// The newest metadata, committed or not.
    pub image: &'a Image,
    /// For random ids and the placement of replicas.
    pub rng: &'a dyn Rng,
    /// The node of this controller.
    pub node: BrokerId,
    /// The static settings of this node, for topic defaults.
    pub static_config: &'a BTreeMap<String, String>,
}

/// Why a part of a request was refused: the error code and the message for the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Refusal {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The error code with Kafka's standard message.
    pub(crate) fn plain(code: ErrorCode) -> Self {
        Self::new(code, code.message())
    }
}

impl Controller<'_> {
    pub(crate) fn sources(&self) -> ConfigSources<'_> {
        ConfigSources {
            dynamic: &self.image.configs,
            broker: self.node,
            static_config: self.static_config,
        }
    }

    /// A number from the broker settings.
    fn broker_number(&self, name: &str) -> i64 {
        let key = kalda_metadata::config::broker_key(name).expect("the key is in the table");
        let value = self.sources().broker(key).value;
        value.and_then(|value| value.trim().parse().ok()).unwrap_or(1)
    }

    fn random_id(&self) -> kalda_model::Uuid {
        loop {
            let bytes = kalda_env::random_uuid_bytes(self.rng);
            if let Some(id) = kalda_model::Uuid::from_random(bytes) {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests;
