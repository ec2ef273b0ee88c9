//! Basic types of all crates: ids, offsets, epochs, names.
//!
//! Pure. Each kind of number that could be confused with another has its own type.

mod alias_producer;
mod capacity;
mod duration;
mod ids;
mod offsets;
mod setting;
mod time;
mod topic;
mod tree;
mod uuid;

pub use alias_producer::AliasTag;
pub use capacity::Capacity;
pub use duration::iso_duration_ms;
pub use ids::{BrokerEpoch, BrokerId, ProducerEpoch, ProducerId};
pub use offsets::{LeaderEpoch, Offset, PartitionEpoch};
pub use setting::is_same_setting;
pub use time::{MonotonicMs, WallMs, days_since_1970};
pub use topic::{
    CLUSTER_METADATA_TOPIC, InvalidTopicName, TOPIC_NAME_LEN_MAX, TopicPartition,
    validate_topic_name,
};
pub use tree::{CollectTree, Tree};
pub use uuid::{ClusterId, DirectoryId, InvalidUuid, TopicId, Uuid};
