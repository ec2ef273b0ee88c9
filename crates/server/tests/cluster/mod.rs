//! Tests of several brokers in one cluster: replication, ISRs and failover.

mod balancing;
mod damage;
mod directories;
mod diskless;
mod elsewhere;
mod eviction;
mod internal_topics;
mod lost_responses;
mod missing_files;
mod near;
mod outages;
mod replicas;
pub(crate) mod rig;
mod share_consumers;
mod slow_registration;
mod stale_leaders;
mod throttles;
mod tiered;
mod voters;
