//! Watches the disks and the event loops of this node, for the heartbeat, the quorum and the operator.
//!
//! It runs on the event loop of the quorum, which never touches a partition. So a node whose writes block still
//! tells the controller that it is alive, and why it is slow. Time is counted in ticks, because a pause of the whole
//! process says nothing about a disk.

mod probe;
mod samples;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::task::Waker;
use std::time::Duration;

use kalda_controller::slow_disks::SLOW_SYNC_MS;
use kalda_metadata::liveness::DiskId;
use kalda_partitions::DataDirectory;
use kalda_protocol::messages::broker_heartbeat::SyncTimes;
use parking_lot::Mutex;

use super::Cluster;
use crate::node::Node;
use probe::{Measured, Probe};
use samples::HANGS_MS;
pub(crate) use samples::Samples;

/// A disk is measured at every second tick.
const TICK_MS: i64 = 250;

/// A single node has no other to hand over to, and only warns.
const TICK_ALONE_MS: i64 = 2_000;

/// The disks and the event loops of this node.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    /// The directories in `log.dirs`, and that of the metadata.
    pub(crate) disks: Vec<WatchedDisk>,
    pulses: Mutex<Vec<Pulse>>,
}

#[derive(Debug)]
pub(crate) struct WatchedDisk {
    pub(crate) directory: Arc<DataDirectory>,
    has_partitions: bool,
    has_metadata: bool,
    measured: Arc<Mutex<Measured>>,
    is_slow: AtomicBool,
    /// Whether this node has found the disk far slower than those of the other controllers.
    is_behind_quorum: AtomicBool,
}

/// By how many milliseconds an event loop is overdue.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pulse(Arc<AtomicI64>);

/// Ends the thread of a probe, which looks for the stop when it is woken.
struct ProbeThread(Waker);

impl DiskWatch {
    pub(crate) fn new(node: &Node, metadata: &Arc<DataDirectory>) -> Self {
        let has_partitions = |it| node.directories.iter().any(|other| Arc::ptr_eq(other, it));
        let all = node.directories.iter().chain(Some(metadata).filter(|it| !has_partitions(*it)));
        let watch = |directory| WatchedDisk {
            directory: Arc::clone(directory),
            has_partitions: has_partitions(directory),
            has_metadata: Arc::ptr_eq(directory, metadata),
            measured: Arc::default(),
            is_slow: AtomicBool::new(false),
            is_behind_quorum: AtomicBool::new(false),
        };
        Self { disks: all.map(watch).collect(), pulses: Mutex::default() }
    }

    pub(crate) fn of_metadata(&self) -> &WatchedDisk {
        self.disks.iter().find(|disk| disk.has_metadata).expect("the constructor has added it")
    }

    /// Whether a sync in this directory hangs.
    pub(crate) fn hangs(&self, directory: &DataDirectory) -> bool {
        self.disks.iter().any(|disk| disk.directory.id == directory.id && disk.hangs())
    }

    /// What the next heartbeat reports.
    pub(crate) fn sync_times(&self) -> Vec<SyncTimes> {
        let online =
            self.disks.iter().filter(|it| it.has_partitions && !it.directory.storage.is_offline());
        let report = |disk: &WatchedDisk| SyncTimes {
            directory: disk.directory.id,
            path: disk.directory.shown_path().to_owned(),
            sustained_ms: disk.read(Samples::sustained_ms),
            peak_ms: disk.read(Samples::peak_ms),
        };
        online.map(report).collect()
    }

    /// Watches one more event loop.
    pub(crate) fn add_pulse(&self) -> Pulse {
        let pulse = Pulse::default();
        self.pulses.lock().push(pulse.clone());
        pulse
    }

    /// Whether the broker must ask to be fenced, because an event loop has served no client for a whole session.
    /// That would not help while the disks of the other brokers hang too.
    pub(crate) fn is_stuck(&self, node: &Node) -> bool {
        let session = node.config.settings.lifecycle.session_timeout;
        let is_overdue =
            |pulse: &Pulse| i128::from(pulse.0.load(Relaxed)) > session.as_millis().cast_signed();
        self.pulses.lock().iter().any(is_overdue)
            && !self.disks.iter().any(|disk| disk.hangs() && !disk.is_judged_slow(node))
    }
}

impl Pulse {
    /// The event loop runs, and will call again after `next`.
    pub(crate) fn beat(&self, next: Duration) {
        self.0.store(-i64::try_from(next.as_millis()).unwrap_or(i64::MAX), Relaxed);
    }
}

impl WatchedDisk {
    pub(crate) fn read(&self, figure: impl FnOnce(&Samples) -> i64) -> i64 {
        figure(&self.measured.lock().samples)
    }

    /// Whether the operator must look at this disk.
    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow.load(Relaxed)
    }

    pub(crate) fn on_behind_quorum(&self) {
        self.is_behind_quorum.store(true, Relaxed);
    }

    fn hangs(&self) -> bool {
        self.read(|samples| samples.running_ms) >= HANGS_MS
    }

    /// Whether the controller has found the disk far slower than those of other brokers.
    pub(crate) fn is_judged_slow(&self, node: &Node) -> bool {
        let own = DiskId { broker: node.id, directory: self.directory.id };
        node.image().slow_disks().any(|(disk, _)| disk == own)
    }

    /// Logs when the disk becomes slow or well.
    fn update(&self, node: &Node) {
        self.is_behind_quorum.fetch_and(self.read(Samples::sustained_ms) >= SLOW_SYNC_MS, Relaxed);
        let is_slow =
            self.hangs() || self.is_behind_quorum.load(Relaxed) || self.is_judged_slow(node);
        let (path, ms) = (self.directory.shown_path(), self.read(Samples::latest_ms));
        match (self.is_slow.swap(is_slow, Relaxed), is_slow) {
            (false, true) if self.hangs() => tracing::warn!(
                "log directory {path} is slow: a sync has not ended after {ms} ms. Check its disk"
            ),
            // The controller's verdict can arrive after a fast sync.
            (false, true) => tracing::warn!(
                "log directory {path} is slow: a sync took {} ms, far longer than on the other nodes. Check its disk",
                self.read(Samples::longest_ms)
            ),
            (true, false) => tracing::info!("log directory {path} is no longer slow"),
            _ => {}
        }
    }

    /// Begins a sync. The first one starts the thread.
    fn measure(&self, node: &Node, thread: &mut Option<ProbeThread>) {
        if thread.is_none() {
            let mut probe = Probe {
                disk: Arc::clone(&node.disk),
                clock: Arc::clone(&node.clock),
                stop: node.stop.clone(),
                path: self.directory.path().join(probe::FILE),
                measured: Arc::clone(&self.measured),
                begun_ms: None,
            };
            let started = node.threads.repeat("kalda-probe", Box::new(move || probe.pass()));
            *thread = started.ok().map(|worker| ProbeThread(worker.waker()));
        }
        if let Some(ProbeThread(waker)) = thread {
            self.measured.lock().is_running = true;
            waker.wake_by_ref();
        }
    }
}

impl Drop for ProbeThread {
    fn drop(&mut self) {
        self.0.wake_by_ref();
    }
}

/// Runs until the node stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (node, watch) = (&cluster.node, &cluster.disk_watch);
    let mut threads: Vec<Option<ProbeThread>> = watch.disks.iter().map(|_| None).collect();
    for is_due in [true, false].into_iter().cycle() {
        let is_alone = node.config.is_alone() && node.image().brokers.len() < 2;
        let tick_ms = if is_alone { TICK_ALONE_MS } else { TICK_MS };
        tokio::select! {
            biased;
            () = node.stopping() => return,
            () = tokio::time::sleep(Duration::from_millis(tick_ms.unsigned_abs())) => {}
        }
        for pulse in watch.pulses.lock().iter() {
            pulse.0.fetch_add(tick_ms, Relaxed);
        }
        for (disk, thread) in watch.disks.iter().zip(&mut threads) {
            let mut measured = disk.measured.lock();
            let is_running = measured.is_running;
            measured.samples.running_ms += if is_running { tick_ms } else { 0 };
            drop(measured);
            // A node that the cluster has not accepted yet changes nothing in its directories.
            let may_write = !disk.directory.storage.is_offline()
                && (node.epoch().0 >= 0 || !node.config.roles.broker);
            if is_due && !is_running && may_write && (!is_alone || disk.directory.take_use()) {
                disk.measure(node, thread);
            }
            disk.update(node);
            // The controller needs fresh figures of all disks when one of them may be slow.
            if disk.read(Samples::latest_ms) >= SLOW_SYNC_MS / 2 {
                cluster.lifecycle.hurry();
                if disk.has_metadata {
                    cluster.quorum.on_slow_sync();
                }
            }
        }
    }
}
