//! Stamps the directories of this node with the metadata that it has applied (decision 55).
//!
//! A broker reports a stamp to the controller only when it is durable. So a directory with a lower stamp than the
//! metadata names is an old copy, however the last run ended.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kalda_env::Disk;
use kalda_extensions::state::life::Life;
use kalda_metadata::Notes;
use kalda_metadata::{Changes, Image};
use kalda_model::DirectoryId;
use kalda_protocol::messages::broker_heartbeat::DirectoryStamp;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Cluster;
use crate::node::Node;
use crate::node::history_file::{HistoryFile, boot_id, metadata_dir};

/// The shortest time between two stamps.
const PAUSE: Duration = Duration::from_millis(500);
/// The longest time between two reports while the metadata grows. A younger copy can pass for the directory itself.
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// Each lock is held alone.
#[derive(Debug)]
pub(crate) struct History {
    /// What the previous run left in the metadata log.
    found: HistoryFile,
    /// Locked during a write, so never on an event loop.
    writer: Arc<Mutex<Writer>>,
    /// Whether the controller knows what the log directories lack. Until then, their stamps are evidence.
    is_broker_registered: AtomicBool,
    /// Whether topics or settings have changed since the last stamp.
    has_changes: AtomicBool,
    /// Whether brokers have come or gone since the last report. That decides which replicas may lead.
    has_broker_changes: AtomicBool,
    /// Whether the node has applied metadata that its log lacks. A stamp would declare the end of that log committed.
    is_ahead_of_log: AtomicBool,
    reported: Mutex<Vec<DirectoryStamp>>,
    refusal: Mutex<Option<String>>,
}

#[derive(Debug)]
struct Writer {
    disk: Arc<dyn Disk>,
    metadata_dir: PathBuf,
    /// The offset of the last stamp.
    offset: i64,
    /// The node has stopped, and another process may have its directories.
    is_closed: bool,
}

impl History {
    pub(crate) fn new(node: &Node, found: HistoryFile) -> Self {
        let writer = Writer {
            disk: Arc::clone(&node.disk),
            metadata_dir: metadata_dir(&node.config.metadata_log_dir),
            offset: found.offset,
            is_closed: false,
        };
        Self {
            found,
            writer: Arc::new(Mutex::new(writer)),
            is_broker_registered: AtomicBool::new(false),
            has_changes: AtomicBool::new(false),
            has_broker_changes: AtomicBool::new(false),
            is_ahead_of_log: AtomicBool::new(false),
            reported: Mutex::default(),
            refusal: Mutex::default(),
        }
    }

    /// The newest committed metadata that this node has had. After a start, it applies them only when it has a leader.
    pub(crate) fn newest(&self, node: &Node) -> HistoryFile {
        let image = node.image();
        match image.end_offset.0 >= self.found.offset {
            true => HistoryFile::of(&node.cluster_id, &image),
            false => self.found.clone(),
        }
    }

    /// The life in [`Self::newest`].
    pub(crate) fn life(&self, node: &Node) -> Option<Life> {
        let image = node.image();
        if image.end_offset.0 >= self.found.offset { image.life() } else { self.found.life.clone() }
    }

    /// Called after the node has applied `changes`.
    pub(crate) fn on_changes(&self, changes: &Changes) {
        // A report changes the notes, and must not cause the next one.
        let has_settings = changes.configs.iter().any(|it| Notes::of(it) != Some(Notes::General));
        self.has_changes.fetch_or(has_settings || !changes.topics.is_empty(), Ordering::Relaxed);
        self.has_broker_changes.fetch_or(changes.brokers_changed, Ordering::Relaxed);
    }

    pub(super) fn set_ahead_of_log(&self, is_ahead: bool) {
        self.is_ahead_of_log.store(is_ahead, Ordering::SeqCst);
    }

    /// The first record of a leader alone is not worth protecting.
    fn may_stamp(&self, image: &Image) -> bool {
        !image.features.is_empty() && !self.is_ahead_of_log.load(Ordering::SeqCst)
    }

    /// The stamps for a heartbeat.
    pub(super) fn reported(&self) -> Vec<DirectoryStamp> {
        self.reported.lock().clone()
    }

    /// Makes every later start on this metadata log end with `line`.
    pub(super) fn refuse_for_good(&self, line: String) {
        *self.refusal.lock() = Some(line);
    }

    /// Stamps the metadata log for the last time.
    pub(crate) fn close(&self, node: &Node) {
        let file = HistoryFile { refusal: self.refusal.lock().take(), ..self.newest(node) };
        let mut writer = self.writer.lock();
        if file.refusal.is_some() {
            writer.store(&file, &writer.metadata_dir);
        } else if self.may_stamp(&node.image()) {
            writer.stamp(&file, &[]);
        }
        writer.is_closed = true;
    }
}

/// Stamps the directories until the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    tokio::select! {
        biased;
        () = cluster.node.stopping() => {}
        () = follow(&cluster) => {}
    }
}

/// Begins to stamp the log directories. Called before the broker is unfenced.
pub(super) async fn on_registered(cluster: &Cluster) {
    cluster.history.is_broker_registered.store(true, Ordering::Relaxed);
    // The start of a single node need not wait for the disk: its unfencing causes a stamp.
    if has_other_brokers(&cluster.node) {
        report(cluster).await;
    }
}

/// Stamps the directories, and tells the controller.
pub(super) async fn report(cluster: &Cluster) {
    let stamps = stamp(cluster).await;
    if !stamps.is_empty() && has_other_brokers(&cluster.node) {
        *cluster.history.reported.lock() = stamps;
        cluster.lifecycle.hurry();
    }
}

/// Without them, no replica can be better than that of this broker.
pub(super) fn has_other_brokers(node: &Node) -> bool {
    node.image().brokers.keys().any(|id| *id != node.id)
}

async fn follow(cluster: &Cluster) {
    let (history, mut published) = (&cluster.history, cluster.node.subscribe());
    let (mut stamped_term, mut report_at) = (None, Instant::now() + REPORT_EVERY);
    loop {
        published.changed().await;
        let term = cluster.node.image().life().map(|life| life.stamp().term);
        let has_changes = history.has_changes.swap(false, Ordering::Relaxed);
        if history.has_broker_changes.swap(false, Ordering::Relaxed) || Instant::now() >= report_at
        {
            report(cluster).await;
            report_at = Instant::now() + REPORT_EVERY;
        } else if has_changes || term != stamped_term {
            stamp(cluster).await;
        } else {
            continue;
        }
        stamped_term = term;
        sleep(PAUSE).await;
    }
}

/// Returns the stamps that the log directories have now.
async fn stamp(cluster: &Cluster) -> Vec<DirectoryStamp> {
    let (node, image) = (&cluster.node, cluster.node.image());
    if !cluster.history.may_stamp(&image) {
        return Vec::new();
    }
    let is_registered = cluster.history.is_broker_registered.load(Ordering::Relaxed);
    let online = node.directories.iter().filter(|it| is_registered && !it.storage.is_offline());
    let log_dirs: Vec<_> = online.map(|it| (it.id, it.path().to_owned())).collect();
    let (writer, cluster_id) = (Arc::clone(&cluster.history.writer), node.cluster_id.clone());
    let write = move || writer.lock().stamp(&HistoryFile::of(&cluster_id, &image), &log_dirs);
    node.aside("kalda-stamp", write).await.unwrap_or_default()
}

impl Writer {
    fn stamp(
        &mut self,
        file: &HistoryFile,
        log_dirs: &[(DirectoryId, PathBuf)],
    ) -> Vec<DirectoryStamp> {
        // A later write may have overtaken this one. No stamp may go back.
        if self.is_closed || file.offset < self.offset {
            return Vec::new();
        }
        if file.offset > std::mem::replace(&mut self.offset, file.offset) {
            self.store(file, &self.metadata_dir);
        }
        let stamped = log_dirs.iter().filter(|(_, path)| self.store(file, path));
        let metadata_offset = file.offset;
        stamped.map(|(id, _)| DirectoryStamp { directory_id: *id, metadata_offset }).collect()
    }

    /// The old stamp stays true, and the logs report a disk that is full or has failed.
    fn store(&self, file: &HistoryFile, dir: &Path) -> bool {
        let file = HistoryFile { boot_id: boot_id(&*self.disk), ..file.clone() };
        let stored = file.store(&*self.disk, dir);
        stored.inspect_err(|it| tracing::debug!("cannot stamp {}: {it}", dir.display())).is_ok()
    }
}
