//! What every part of a node may use: its settings, clocks, disks and metadata.

mod aside;
pub(crate) mod checkpoints;
mod dynamic;
mod environment;
pub(crate) mod heap;
pub(crate) mod history_file;
pub(crate) mod in_order;
pub(crate) mod locations;
pub(crate) mod log_levels;
pub(crate) mod opened;
pub(crate) mod pauses;
pub(crate) mod recent;
pub(crate) mod start_error;
mod stop;
pub(crate) mod uncached;
mod warehouse;
pub(crate) mod watched;

use std::sync::Arc;
use std::sync::atomic::{AtomicI16, AtomicI64, Ordering};
use std::time::Duration;

use kalda_bucket::Buckets;
use kalda_controller::Controller;
use kalda_env::{Clock, Disk, Rng, Threads};
use kalda_metadata::config::ConfigSources;
use kalda_metadata::{Image, TopicImage};
use kalda_model::{BrokerEpoch, BrokerId, ClusterId, Offset};
use kalda_net::Net;
use kalda_partitions::DataDirectory;
use kalda_protocol::ErrorCode;
use parking_lot::RwLock;
use tokio::sync::Semaphore;

pub(crate) use aside::ThreadError;
pub use aside::{EventLoops, Task};
pub use environment::Environment;
pub(crate) use stop::Stop;

use crate::config::BrokerConfig;
use crate::config::settings::DynamicSettings;
use watched::{Watched, Watcher};

/// One process: its identity, its surroundings, and the committed metadata that it has applied.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) config: BrokerConfig,
    pub(crate) id: BrokerId,
    pub(crate) cluster_id: ClusterId,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) rng: Arc<dyn Rng>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) net: Arc<dyn Net>,
    pub(crate) threads: Arc<dyn Threads>,
    pub(crate) loops: Arc<dyn EventLoops>,
    pub(crate) buckets: Arc<dyn Buckets>,
    /// The directories in `log.dirs`. Some may be offline.
    pub(crate) directories: Vec<Arc<DataDirectory>>,
    pub(crate) stop: Stop,
    recent: recent::Events,
    /// Read-locked by work that changes a log directory.
    are_logs_closed: Arc<RwLock<bool>>,
    /// A permit for each thread of [`Node::load_pages`].
    page_readers: Arc<Semaphore>,
    image: RwLock<Arc<Image>>,
    dynamic: RwLock<DynamicSettings>,
    /// The end of the metadata that this node has applied.
    published: Watched<Offset>,
    /// The end of the committed metadata that it has received.
    received: AtomicI64,
    /// Changes with the metadata, and with the progress of work that a command may wait for.
    events: Watched<u64>,
    /// When it last applied metadata, on the monotonic clock in milliseconds.
    published_ms: AtomicI64,
    epoch: AtomicI64,
    /// The `kraft.version` of the cluster, as far as this node knows.
    kraft_version: AtomicI16,
}

impl Node {
    pub(crate) fn new(
        config: BrokerConfig,
        cluster_id: ClusterId,
        environment: Environment,
        directories: Vec<Arc<DataDirectory>>,
        stop: Stop,
    ) -> Arc<Self> {
        let Environment { clock, rng, disk, net, threads, loops, buckets } = environment;
        Arc::new(Self {
            id: config.node_id,
            recent: recent::Events::new(config.settings.memory.for_events(), clock.wall_ms()),
            dynamic: RwLock::new(
                DynamicSettings::read(&config.values).expect("the start has checked them"),
            ),
            config,
            cluster_id,
            clock,
            rng,
            disk,
            net,
            threads,
            loops,
            buckets,
            directories,
            stop,
            are_logs_closed: Arc::default(),
            page_readers: Arc::new(Semaphore::new(aside::PAGE_READERS_MAX)),
            image: RwLock::default(),
            published: Watched::default(),
            received: AtomicI64::new(0),
            events: Watched::default(),
            published_ms: AtomicI64::new(0),
            epoch: AtomicI64::new(-1),
            kraft_version: AtomicI16::new(0),
        })
    }

    /// Makes `image`, the metadata up to `end`, visible to the whole node. Called by the metadata
    /// publisher, after everything that follows the metadata is updated.
    pub(crate) fn publish(&self, image: Image, end: Offset) {
        self.follow_settings(&image);
        *self.image.write() = Arc::new(image);
        self.published.replace(end);
        self.published_ms.store(self.clock.monotonic_ms().0, Ordering::Relaxed);
        self.announce();
    }

    /// Counts an event, so that the commands and services that wait for this node look again.
    pub(crate) fn announce(&self) {
        self.events.modify_if(|count| {
            *count += 1;
            true
        });
    }

    /// Watches for [`Self::announce`].
    pub(crate) fn events(&self) -> Watcher<u64> {
        self.events.subscribe()
    }

    /// The metadata publisher has got the metadata up to `end`.
    pub(crate) fn on_received(&self, end: Offset) {
        self.received.store(end.0, Ordering::Relaxed);
    }

    pub(crate) fn received_end(&self) -> Offset {
        Offset(self.received.load(Ordering::Relaxed))
    }

    /// The current committed metadata.
    #[inline]
    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image.read())
    }

    /// How long ago this node applied the newest metadata, in milliseconds. The controller writes
    /// some at least every `metadata.max.idle.interval.ms`.
    pub(crate) fn metadata_age_ms(&self) -> i64 {
        self.clock.monotonic_ms().0 - self.published_ms.load(Ordering::Relaxed)
    }

    /// Watches the end of the metadata that this node has applied.
    pub(crate) fn subscribe(&self) -> Watcher<Offset> {
        self.published.subscribe()
    }

    /// Waits until this node has applied the metadata up to `end`, or stops.
    pub(crate) async fn published(&self, end: Offset) {
        let mut published = self.published.subscribe();
        tokio::select! {
            biased;
            () = published.wait_for(|upto| *upto >= end) => {}
            () = self.stopping() => {}
        }
    }

    /// Waits until `is_seen` accepts this node's metadata, for up to a second. The controller that
    /// handled a request may be ahead of this node.
    pub(crate) async fn until_seen(&self, is_seen: impl Fn(&Image) -> bool) {
        const LONGEST: Duration = Duration::from_secs(1);
        let mut published = self.published.subscribe();
        let seen = published.wait_for(|_| is_seen(&self.image()));
        let _lagging = tokio::time::timeout(LONGEST, seen).await;
    }

    /// The controller's logic, on the metadata `image`.
    pub(crate) fn controller_on<'a>(&'a self, image: &'a Image) -> Controller<'a> {
        Controller { image, rng: &*self.rng, node: self.id, static_config: &self.config.values }
    }

    /// The end of the metadata that this node has applied.
    pub(crate) fn published_end(&self) -> Offset {
        *self.published.borrow()
    }

    /// The broker epoch of this broker.
    pub(crate) fn epoch(&self) -> BrokerEpoch {
        BrokerEpoch(self.epoch.load(Ordering::Acquire))
    }

    pub(crate) fn set_epoch(&self, epoch: BrokerEpoch) {
        self.epoch.store(epoch.0, Ordering::Release);
    }

    /// Whether the voters of the metadata quorum are static (0) or records (1).
    pub(crate) fn kraft_version(&self) -> i16 {
        self.kraft_version.load(Ordering::Relaxed)
    }

    pub(crate) fn set_kraft_version(&self, version: i16) {
        self.kraft_version.store(version, Ordering::Relaxed);
    }

    /// The controller id in responses to clients. Every broker forwards requests for the
    /// controller, so it is this broker, unless the metadata shows it as dead. Clients look the id
    /// up among the brokers in the response (`shown`).
    pub(crate) fn named_controller(&self, mut shown: impl Iterator<Item = BrokerId>) -> BrokerId {
        let first = shown.next().unwrap_or(BrokerId::NONE);
        if first == self.id || shown.any(|id| id == self.id) { self.id } else { first }
    }

    /// The sources of this broker's settings.
    pub(crate) fn config_sources<'a>(&'a self, image: &'a Image) -> ConfigSources<'a> {
        ConfigSources {
            dynamic: &image.configs,
            broker: self.id,
            static_config: &self.config.values,
        }
    }

    /// Why this broker does not host a partition of the metadata.
    pub(crate) fn why_not_hosted(&self, topic: &TopicImage, index: i32) -> ErrorCode {
        let is_ours = |replicas: &[BrokerId]| replicas.contains(&self.id);
        match topic.partitions.get(&index) {
            Some(partition) if is_ours(&partition.replicas) => ErrorCode::KafkaStorageError,
            Some(_) => ErrorCode::NotLeaderOrFollower,
            None => ErrorCode::UnknownTopicOrPartition,
        }
    }

    /// Returns when the broker must stop.
    pub(crate) async fn stopping(&self) {
        self.stop.asked().await;
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.is_asked()
    }
}
