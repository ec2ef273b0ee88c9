//! Tests of decisions: requests in, records and responses out.

mod balance;
mod brokers;
mod bugs;
mod changes;
mod cluster;
mod conflicts;
mod deleted_topics;
mod disk_space;
mod features;
mod internal_topics;
mod leaders;
mod mirror_switch;
mod outages;
mod protection;
mod random_walk;
mod reassignments;
mod replica_limit;
mod security;
mod settling;
mod shrink;
mod slowness;
mod stale_leaders;
mod store_access;
mod topic_rules;
mod topics;
mod volumes;
