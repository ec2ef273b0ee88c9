//! Follows another cluster, and keeps its offsets.
//!
//! Each broker copies the partitions that it leads. One of them also creates topics and commits the
//! offsets of groups. The tool starts, checks and ends a mirror. All state is in settings and in the
//! logs. See `docs/decisions/0040-leaders-mirror-their-partitions.md`.

mod access;
mod bounds;
mod compacted;
mod compare;
mod copier;
mod cursor;
mod duty;
mod epochs;
mod erasures;
mod fence;
mod findings;
mod groups;
mod holds;
mod losses;
mod plan;
mod preconditions;
mod progress;
mod reach;
mod report;
mod requests;
mod review;
mod rights;
mod schemas;
mod source;
mod start;
mod still;
mod switch;
mod topics;
mod transactions;
mod verify;
mod views;

use std::pin::Pin;
use std::sync::Arc;

use kalda_client::{Admin, Boxed, BrokerId, Environment, TopicPartition, Uuid};
use kalda_protocol::messages::write_txn_markers::{ImportPartition, ImportResult};
use parking_lot::Mutex;

use crate::Result;
pub use losses::accept;
pub use plan::{MirrorPlan, ProducerIds, followed_origin};
pub use report::{MirrorReport, Problem, Status, Survey, TopicStatus, await_begin, status};
pub use schemas::verify_schemas;
pub use start::{StartOptions, start, start_with};
pub use switch::{
    Scope, SwitchOptions, Switched, is_switch_ending, preview_switch, switch, switch_with,
};
pub use verify::{Compared, verify};

/// The broker in which a mirror runs.
pub trait Host: Send + Sync {
    /// Its id.
    fn id(&self) -> BrokerId;
    /// A new client of its cluster.
    ///
    /// # Errors
    /// The broker has no listener for it.
    fn client(&self) -> Result<Admin>;
    /// Its clock, randomness and network, for the clients of the source.
    fn environment(&self) -> Environment;
    /// Appends to partitions that it leads, without a request. Returns a result for each import.
    fn import(&self, imports: Vec<ImportPartition>) -> Importing;
    /// Whether it is the running broker with the lowest id.
    fn has_duty(&self) -> bool;
    /// The partitions of following topics that it leads.
    fn led(&self) -> Vec<Led>;
    /// A setting that a topic of its cluster has.
    fn setting(&self, topic: &str, name: &str) -> Option<String>;
    /// What it tells the tool.
    fn report(&self) -> &Mutex<MirrorReport>;
    /// Wakes those who wait for a change of the report.
    fn announce(&self);
    /// How often a command has asked for the next round.
    fn retries(&self) -> u64;
    /// Tests the condition after each change of the metadata, the report or the retries.
    fn until<'a>(&'a self, is_due: &'a (dyn Fn() -> bool + Sync)) -> Event<'a>;
    /// Logs a warning.
    fn warn(&self, text: &str);
}

/// Ends when a condition holds.
pub type Event<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Ends when the imports are committed.
pub type Importing = Pin<Box<dyn Future<Output = Vec<ImportResult>> + Send>>;

/// A partition that a broker must copy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Led {
    /// Its name in both clusters.
    pub name: TopicPartition,
    /// The id of the topic in the target.
    pub topic_id: Uuid,
    /// The result of [`followed_origin`].
    pub origin: String,
}

/// The clients of both clusters.
#[derive(Clone, Copy, Debug)]
pub struct Clusters<'a> {
    /// The mirror only reads from it.
    pub source: &'a Admin,
    /// The cluster that runs the mirror.
    pub target: &'a Admin,
}

/// Does a broker's part of the mirror until the future is dropped.
///
/// # Errors
/// The plan or the file with the login cannot be used.
pub fn run<'a>(host: &'a Arc<dyn Host>, plan: &'a MirrorPlan) -> Boxed<'a, Result<()>> {
    Box::pin(async move {
        let filter = plan.filter()?;
        *host.report().lock() =
            MirrorReport { plan: Some(plan.clone()), ..MirrorReport::default() };
        // A fetch that waits holds up its connection, so each part has its own clients.
        let copying = copier::run(host, plan, &filter);
        let (of_schemas, copied) = Default::default();
        tokio::try_join!(
            copying,
            duty::run(&**host, (plan, &filter), &of_schemas, &copied),
            schemas::follow(&**host, plan, &of_schemas),
            holds::run(&**host, plan, &copied),
            review::run(&**host, plan, &filter),
        )
        .map(drop)
    })
}
