//! Tiered storage (KIP-405): leaders copy sealed segments to an object store, and any replica serves them
//! from there.
//!
//! `kalda_tier` decides. This folder talks to the store and to `__remote_log_metadata`. Only producers
//! of diskless topics wait for anything here. A task that needs both locks takes that of a catalog before that of a
//! partition.

mod catalogs;
mod owner;
mod peers;
mod store;
mod trouble;
mod unserved;
mod work;

mod copy;
mod describe;
mod erase;
mod removal;
mod repair;
mod round;

mod follow;
mod loads;
mod lookup;
mod read;
mod refill;
mod rescue;

mod absent;
mod calls;
mod check;
mod recover;
mod recovered;

pub(crate) mod diskless;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use kalda_bucket::BucketError;
use kalda_env::LogLimit;
use kalda_metadata::{ConfigResource, DISKLESS_ENABLE, Image, TopicImage};
use kalda_model::{CollectTree as _, TopicId};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_tier::{Author, PartitionKey};
use tokio::sync::{Notify, Semaphore};

pub(crate) use calls::serve;
pub(crate) use follow::start_after_tier;
pub(crate) use lookup::{Search, Sought};
pub(crate) use recover::{continues_in_store, recovery_of};
pub(crate) use recovered::Beginning;
pub(crate) use round::run;
pub(crate) use work::{Counts, Usage};

use crate::cluster::Cluster;
use crate::config::settings::TierSettings;
use crate::node::Node;
use crate::replicas::holds::Retention;
use crate::replicas::replication_quotas::SharedQuota;
use catalogs::Catalogs;
use diskless::Diskless;
use loads::Loads;
use store::Store;
use work::Ledger;

const TIER_ENABLE: &str = "remote.storage.enable";
/// The number of segments that are copied at a time. Each needs up to 16 MiB of memory.
const COPIES: usize = 4;
/// The number of partitions whose objects are deleted at a time.
const REMOVALS: usize = 4;
/// How often a task that waits for its quota looks at it again.
const QUOTA_STEP: Duration = Duration::from_millis(50);

/// The tiered storage of one broker.
#[derive(Debug)]
pub(crate) struct Tier {
    node: Arc<Node>,
    cluster: Arc<Cluster>,
    settings: TierSettings,
    store: Store,
    ownership: owner::Ownership,
    catalogs: Catalogs,
    failed_reads: trouble::FailedReads,
    described: describe::Written,
    /// The purged topics whose indexes may still be in the store.
    purged: parking_lot::Mutex<std::collections::BTreeSet<TopicId>>,
    tasks: calls::Tasks,
    awaited: recover::Awaited,
    absent: absent::Absent,
    loads: Loads,
    erasures: erase::Erasures,
    retention: Retention,
    pub(crate) ledger: Ledger,
    pub(crate) diskless: Diskless,
    copies: Semaphore,
    removals: Semaphore,
    pub(crate) copy_quota: SharedQuota,
    pub(crate) fetch_quota: SharedQuota,
    damage_lines: LogLimit,
    /// Starts a round before its time.
    due: Notify,
    /// Whether the metadata that is being applied needs a round.
    is_due_with_image: AtomicBool,
}

/// Why work on the tier has failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
enum TierError {
    /// The store or another broker cannot be used now. The work can be repeated.
    #[error("{0}")]
    Unavailable(String),
    /// An object is missing, or has other bytes than it should.
    #[error("{0}")]
    Damaged(String),
    /// The replica on this broker is gone, has failed, or has another role.
    #[error("{0}")]
    Replica(ErrorCode),
}

impl From<ErrorCode> for TierError {
    fn from(code: ErrorCode) -> Self {
        Self::Replica(code)
    }
}

impl From<BucketError> for TierError {
    fn from(error: BucketError) -> Self {
        match error {
            BucketError::Missing(_) | BucketError::Short(_) | BucketError::Exists(_) => {
                Self::Damaged(error.to_string())
            }
            BucketError::Refused(_)
            | BucketError::Unconditional(_)
            | BucketError::Unavailable(_) => Self::Unavailable(error.to_string()),
        }
    }
}

impl TierError {
    /// The error for a consumer. It repeats its request after KAFKA_STORAGE_ERROR.
    fn code(&self) -> ErrorCode {
        match self {
            Self::Unavailable(_) => ErrorCode::KafkaStorageError,
            Self::Damaged(_) => ErrorCode::CorruptMessage,
            Self::Replica(code) => *code,
        }
    }
}

impl Tier {
    /// `None` without `remote.log.storage.system.enable`. It makes no request to the store.
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Option<Arc<Self>> {
        let node = &cluster.node;
        let settings = node.config.settings.tier.clone()?;
        Some(Arc::new(Self {
            store: Store::new(node, &settings),
            ownership: owner::Ownership::default(),
            catalogs: Catalogs::default(),
            failed_reads: trouble::FailedReads::default(),
            described: describe::Written::default(),
            purged: parking_lot::Mutex::default(),
            tasks: calls::Tasks::default(),
            awaited: recover::Awaited::default(),
            absent: absent::Absent::default(),
            loads: Loads::new(node, &settings.cache),
            erasures: erase::Erasures::default(),
            retention: Retention::default(),
            ledger: Ledger::default(),
            diskless: Diskless::new(node, &settings),
            copies: Semaphore::new(COPIES),
            removals: Semaphore::new(REMOVALS),
            copy_quota: SharedQuota::new(settings.copy_window),
            fetch_quota: SharedQuota::new(settings.fetch_window),
            damage_lines: LogLimit::default(),
            due: Notify::new(),
            is_due_with_image: AtomicBool::new(false),
            node: Arc::clone(node),
            cluster: Arc::clone(cluster),
            settings,
        }))
    }

    /// Applies the broker's settings, which may have changed.
    pub(crate) fn on_settings(&self) {
        let now_ms = self.node.clock.monotonic_ms();
        let remote = self.node.dynamic().remote;
        let rate = |rate| Some(rate).filter(|rate| *rate < i64::MAX);
        let copies = [rate(remote.copy_rate_max), self.settings.upload_rate];
        self.copy_quota.set_rate(copies.into_iter().flatten().min(), now_ms);
        self.fetch_quota.set_rate(rate(remote.fetch_rate_max), now_ms);
    }

    /// Logs why records cannot be read. Consumers repeat their requests, so the lines are limited.
    fn on_damage(&self, why: &str) {
        if self.damage_lines.due(self.node.clock.monotonic_ms()).is_some() {
            tracing::error!("{why}");
        }
    }

    /// How long a fetch waits for records from the store, even if the client allows less.
    pub(crate) fn fetch_wait(&self) -> Duration {
        self.node.dynamic().remote.fetch_wait
    }

    /// How long a lookup by timestamp may take, unless the client says it.
    fn lookup_timeout(&self) -> Duration {
        self.node.dynamic().remote.lookup_timeout
    }

    fn author(&self) -> Author {
        Author { broker: self.node.id, now_ms: self.node.clock.wall_ms() }
    }

    /// Runs work that reads a disk or takes long on another thread.
    async fn aside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TierError> {
        let outcome = self.node.aside("kalda-tier", work).await;
        outcome.map_err(|error| TierError::Unavailable(error.to_string()))
    }

    /// Waits until the quota allows `bytes`. So a rate also holds within a segment.
    async fn pace(&self, quota: &SharedQuota, mut bytes: usize) {
        loop {
            let now_ms = self.node.clock.monotonic_ms();
            let Some(allowed) = quota.available(now_ms) else { return };
            quota.on_passed(allowed.min(bytes), now_ms);
            bytes = bytes.saturating_sub(allowed);
            if bytes == 0 {
                return;
            }
            tokio::time::sleep(QUOTA_STEP).await;
        }
    }
}

/// Whether the topic has `remote.storage.enable`.
pub(crate) fn is_tiered(image: &Image, topic: &TopicImage) -> bool {
    is_on(image, topic, TIER_ENABLE)
}

fn is_on(image: &Image, topic: &TopicImage, setting: &str) -> bool {
    let value = image.configs.value(&ConfigResource::topic(&topic.name), setting);
    value.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

/// The tiered and the diskless topics.
fn topics_in_store(image: &Image) -> BTreeMap<TopicId, &TopicImage> {
    let with = |setting| {
        image
            .topics_with(setting)
            .map(|(topic, _)| &**topic)
            .filter(move |it| is_on(image, it, setting))
    };
    with(TIER_ENABLE).chain(with(DISKLESS_ENABLE)).map(|topic| (topic.id, topic)).collect_tree()
}

pub(crate) fn tiered_topics(image: &Image) -> impl Iterator<Item = &TopicImage> {
    image.topics_with(TIER_ENABLE).map(|(topic, _)| &**topic).filter(|it| is_tiered(image, it))
}

fn key_of(hosted: &HostedPartition) -> PartitionKey {
    (hosted.topic_id, hosted.index)
}

fn name_of(hosted: &HostedPartition) -> TopicIdPartition {
    TopicIdPartition { name: hosted.stored_name(), id: hosted.topic_id, partition: hosted.index }
}
