//! Classic groups: the coordinator collects the members, and the group leader assigns the
//! partitions.
//!
//! Owned by the shard, with one [`ClassicGroup`] for each group. Only `replay` changes the logged
//! state: the members and their assignments at the last sync. The join phase is in memory only, as
//! in Kafka. A new coordinator restarts it.

mod describe;
mod group;
mod heartbeat;
mod join;
mod leave;
mod member;
mod migration;
mod rebalance;
mod size;
mod static_member;
mod sync;
mod timers;

pub(crate) use describe::describe_dead;
pub(crate) use group::{CONSUMER, ClassicGroup, CommitKind, GroupState, Membership};
pub(crate) use heartbeat::heartbeat_response;
pub(crate) use join::{Join, MEMBER_ID_REQUIRED_SINCE, has_long_names, join_error};
pub(crate) use leave::{leave_missing_group, leave_with};
pub(crate) use migration::Successor;
pub(crate) use sync::sync_error;
