//! The process and its disks.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use kalda_env::clock::cpu_seconds;
use kalda_extensions::builds::Build;
use kalda_extensions::jobs::State;
use kalda_metrics::{Labels, Page};
use kalda_partitions::Claim;
use rustix::process::{Resource, getrlimit};

use super::families::{
    BACKUP_FAILED, BACKUP_TIME, BUILD, CERTIFICATE_EXPIRY, CPU_SECONDS, DISK_FREE,
    DISK_FREE_INODES, DISK_OFFLINE, DISK_SHORT, DISK_SLOW, DISK_SYNC, DISK_TOTAL,
    DISK_TOTAL_INODES, EARLY_DELETED, FAILED_JOBS, FLUSH_SECONDS, HOLD_AGE, JOURNAL_BYTES, MEMORY,
    MIRROR_LAG, MIRROR_PROBLEMS, MIRROR_TIME, OPEN_FILES, OPEN_FILES_MAX, START_TIME,
    TABLE_BAD_ROWS, TABLE_LAG, TABLE_REASON, THREAD_SECONDS,
};
use crate::cluster::disk_watch::{DiskWatch, Samples, WatchedDisk};
use crate::node::Node;
use crate::requests::broker::Broker;

/// Writes the metrics of the process and of the log directories.
pub(super) fn write(broker: &Broker, page: &mut Page) {
    page.single(&CPU_SECONDS, cpu_seconds());
    if let Some(bytes) = resident_bytes() {
        page.single(&MEMORY, bytes);
    }
    if let Some(count) = open_files() {
        page.single(&OPEN_FILES, count);
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        page.single(&OPEN_FILES_MAX, limit);
    }
    // The monotonic clock starts with the process.
    let started_ms = broker.node.clock.wall_ms().0 - broker.node.clock.monotonic_ms().0;
    page.single(&START_TIME, started_ms as f64 / 1e3);
    let build = Build::current();
    page.family(&BUILD);
    page.value(&Labels::new([("version", &*build.version), ("commit", &build.commit)]), true);
    page.family(&THREAD_SECONDS);
    for (name, threads) in threads() {
        page.value(&Labels::new([("thread", &*name)]), threads.seconds);
    }
    let backups = broker.backups.state();
    page.single(&BACKUP_FAILED, backups.error.is_some());
    page.family(&BACKUP_TIME);
    if let Some(newest) = backups.newest {
        page.value(&Labels::default(), newest.time_ms / 1000);
    }
    write_mirror(broker, page);
    write_jobs(broker, page);
    write_tables(broker, page);
    page.family(&CERTIFICATE_EXPIRY);
    for bound in broker.cluster.listeners.iter().filter(|it| !it.is_closed()) {
        let expires_s = bound.security.certificate_expires_s.load(Relaxed);
        if expires_s > 0 {
            page.value(&Labels::new([("listener", &*bound.listener.name)]), expires_s);
        }
    }
    write_disks(&broker.node, page);
    write_sync_times(&broker.cluster.disk_watch, page);
}

fn write_jobs(broker: &Broker, page: &mut Page) {
    let mut failed = std::collections::BTreeMap::<_, usize>::new();
    let (all, now_ms) = (crate::requests::jobs::list(broker), broker.node.clock.wall_ms());
    page.family(&HOLD_AGE);
    for job in all.iter().filter(|job| job.kind == kalda_extensions::jobs::HOLD) {
        let labels = [("copier", &*job.id), ("topic", job.topic.as_deref().unwrap_or_default())];
        page.value(&Labels::new(labels), job.since_ms.map_or(0, |ms| (now_ms.0 - ms) / 1000));
    }
    for job in all {
        *failed.entry((job.kind, job.topic.unwrap_or_default())).or_default() +=
            usize::from(job.state == State::Failed);
    }
    page.family(&FAILED_JOBS);
    for ((kind, topic), count) in &failed {
        page.value(&Labels::new([("kind", kind.as_str()), ("topic", topic.as_str())]), *count);
    }
}

fn write_tables(broker: &Broker, page: &mut Page) {
    let (written, now_ms) = (broker.tables.written.lock(), broker.node.clock.monotonic_ms().0);
    page.family(&TABLE_LAG);
    for (topic, it) in &*written {
        page.value(&Labels::new([("topic", topic.as_str())]), (now_ms - it.complete_ms) / 1000);
    }
    page.family(&TABLE_BAD_ROWS);
    for (topic, it) in &*written {
        page.value(&Labels::new([("topic", topic.as_str())]), it.bad_rows.count);
    }
    page.family(&TABLE_REASON);
    for (topic, it) in written.iter().filter(|it| it.1.bad_rows.count > 0) {
        page.value(
            &Labels::new([("topic", topic.as_str()), ("reason", &*it.bad_rows.reason)]),
            true,
        );
    }
}

fn write_mirror(broker: &Broker, page: &mut Page) {
    let report = broker.mirror.lock().clone();
    let survey = report.survey.unwrap_or_default();
    page.single(&MIRROR_PROBLEMS, report.problems.len() + survey.problems.len());
    page.family(&MIRROR_TIME);
    if survey.time_ms > 0 {
        page.value(&Labels::default(), survey.time_ms / 1000);
    }
    page.family(&MIRROR_LAG);
    for (topic, lag) in survey.topics.iter().filter_map(|it| Some((&*it.name, it.lag?))) {
        page.value(&Labels::new([("topic", topic)]), lag);
    }
}

fn write_sync_times(watch: &DiskWatch, page: &mut Page) {
    let labels = |disk: &WatchedDisk| Labels::new([("path", disk.directory.shown_path())]);
    page.family(&DISK_SLOW);
    for disk in &watch.disks {
        page.value(&labels(disk), disk.is_slow());
    }
    page.family(&DISK_SYNC);
    for disk in &watch.disks {
        page.value(&labels(disk), disk.read(Samples::latest_ms) as f64 / 1000.0);
    }
}

fn write_disks(node: &Node, page: &mut Page) {
    let directories = node.directories.iter();
    let seen: Vec<_> = directories
        .map(|it| (Labels::new([("path", it.shown_path())]), it, it.storage.space().ok()))
        .collect();
    let spaces = seen.iter().filter_map(|(labels, _, space)| Some((labels, (*space)?)));
    let sized = spaces.clone().filter(|(_, space)| space.total > 0);
    page.family(&DISK_TOTAL);
    sized.clone().for_each(|(labels, space)| page.value(labels, space.total));
    page.family(&DISK_FREE);
    sized.for_each(|(labels, space)| page.value(labels, space.usable));
    let counted = spaces.filter_map(|(labels, space)| Some((labels, space.inodes?)));
    page.family(&DISK_TOTAL_INODES);
    counted.clone().for_each(|(labels, inodes)| page.value(labels, inodes.total));
    page.family(&DISK_FREE_INODES);
    counted.for_each(|(labels, inodes)| page.value(labels, inodes.usable));
    page.family(&DISK_OFFLINE);
    for (labels, it, _) in &seen {
        page.value(labels, it.storage.is_offline());
    }
    page.family(&DISK_SHORT);
    for (labels, it, _) in &seen {
        page.value(labels, !it.room().allows(Claim::Producer));
    }
    page.family(&EARLY_DELETED);
    for (labels, it, _) in &seen {
        page.value(labels, it.early_deleted.get());
    }
    page.family(&JOURNAL_BYTES);
    for (labels, it, _) in &seen {
        page.value(labels, it.journal.size_bytes());
    }
    page.family(&FLUSH_SECONDS);
    for (labels, it, _) in &seen {
        page.durations(labels, [&it.flushes]);
    }
}

/// The threads with one name.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Threads {
    pub(super) count: usize,
    /// Their CPU time in seconds.
    pub(super) seconds: f64,
}

/// The threads of this process by name. Known on Linux only.
pub(super) fn threads() -> BTreeMap<String, Threads> {
    /// In one second. The same on all machines.
    const TICKS: f64 = 100.0;
    let mut by_name = BTreeMap::<String, Threads>::new();
    for thread in std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        // `12 (name) S`, and the times in user and in system mode as the 12th and 13th word of the
        // rest.
        let Ok(text) = std::fs::read_to_string(thread.path().join("stat")) else { continue };
        let Some((head, rest)) = text.rsplit_once(')') else { continue };
        let name = head.split_once('(').map_or("", |(_, name)| name);
        let times = rest.split_ascii_whitespace().skip(11).take(2);
        let ticks: f64 = times.filter_map(|time| time.parse::<f64>().ok()).sum();
        let threads = by_name.entry(name.to_owned()).or_default();
        threads.count += 1;
        threads.seconds += ticks / TICKS;
    }
    by_name
}

/// The bytes that this process has read from disks and written to them. Known on Linux only.
pub(super) fn disk_traffic() -> Option<(u64, u64)> {
    let text = std::fs::read_to_string("/proc/self/io").ok()?;
    let value = |name| text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some((value("read_bytes:")?, value("write_bytes:")?))
}

/// Known on Linux only.
pub(super) fn resident_bytes() -> Option<u64> {
    Some(crate::node::heap::Resident::now()?.total as u64)
}

/// Known on Linux only. Since version 6.2 the size of the directory is the number of descriptors,
/// which is much faster than counting them.
fn open_files() -> Option<u64> {
    const DESCRIPTORS: &str = "/proc/self/fd";
    match std::fs::metadata(DESCRIPTORS).ok()?.len() {
        0 => Some(std::fs::read_dir(DESCRIPTORS).ok()?.count() as u64),
        count => Some(count),
    }
}
