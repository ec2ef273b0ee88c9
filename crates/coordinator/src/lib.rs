//! Group and transaction coordinators, whose state is a function of their log.
//!
//! The server runs one [`GroupShard`] for each partition of `__consumer_offsets` that it leads, and
//! one [`TransactionShard`] for each partition of `__transaction_state`. It drives both through the
//! [`Coordinator`] trait: it passes in requests and timer events, appends and replays the records
//! of each decision, and sends the responses once they are committed. This crate never reads a
//! clock, draws random numbers, does I/O or waits.

mod assignment_interval;
mod classic;
mod consumer;
mod contract;
mod deadlines;
mod decision;
mod dormant;
mod group_request;
mod handle;
mod hash;
mod list;
mod members;
mod migration;
mod offsets;
mod partitioner;
mod rebalances;
mod records;
mod refusal;
mod request;
mod settings;
mod shard;
pub mod share;
mod size;
pub mod streams;
mod summary;
mod sweep;
#[cfg(test)]
mod tests;
mod timers;
mod transaction;

pub use contract::{Coordinator, Subject, coordinator_error};
pub use decision::{
    Context, CoordinatorRecord, Decision, Token, TopicPartitions, TransactionEnding,
};
pub use group_request::GroupRequest;
pub use handle::{DeleteGroup, DescribeConsumerGroup, DescribeGroup};
pub use list::{ListGroups, ListedGroups};
pub use offsets::{DescribeSeek, FetchOffsets};
pub use partitioner::partition_for;
pub use records::ReplayError;
pub use request::{
    Asked, Caller, Growth, Reply, ReplyTo, ShardRequest, ShardResponse, TopicRights,
};
pub use settings::{
    GroupNumber, GroupSettings, MigrationPolicy, ShareGroupSettings, StreamsGroupSettings,
    assignor, is_share_assignor, is_streams_assignor, names,
};
pub use shard::GroupShard;
pub use summary::{AssignedTopic, GroupSummary, GroupsInUse};
pub use transaction::{
    AddPartitions, DescribeTransaction, EndTransaction, InitProducer, NeedsProducerId,
    TransactionRequest, TransactionSettings, TransactionShard,
};
