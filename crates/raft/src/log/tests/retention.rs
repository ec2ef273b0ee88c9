//! The log loses what a snapshot covers, and nothing else, whenever the power fails.

use std::sync::Mutex;

use kalda_storage::fault_disk::{Cut, FaultDisk, Faults};

use super::*;
use crate::quorum::Effect;

const DIR: &str = "/data/__cluster_metadata-0";
/// The time of all records.
const NOW: WallMs = WallMs(1000);
/// About three batches for each segment.
const SMALL_SEGMENTS: Retention = Retention { segment_bytes: 300, ..Retention::UNLIMITED };

/// A quorum of one whose state is a list of topics.
struct Node {
    alone: Alone,
    topics: Vec<String>,
}

impl Node {
    fn start(disk: &FaultDisk, retention: Retention) -> Self {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        disk.create_dir_all(Path::new("/data")).unwrap();
        let mut alone = Alone::open(&opening(&disk, Path::new("/data"))).unwrap();
        alone.flush();
        alone.log.shorten(retention, NOW).unwrap();
        let snapshot = alone.log.newest_snapshot_records().unwrap();
        let mut topics = snapshot.map(|(_, records)| names(&records)).unwrap_or_default();
        topics.extend(alone.committed().unwrap().iter().flat_map(|batch| names(&batch.records)));
        Self { alone, topics }
    }

    fn create(&mut self, count: usize) {
        for _ in 0..count {
            let name = format!("topic-{}", self.topics.len());
            self.alone.append(&[topic(&name)]).unwrap();
            self.alone.flush();
            self.topics.push(name);
        }
    }

    /// Returns its end.
    fn snapshot(&mut self) -> Offset {
        self.alone.snapshot(self.topics.iter().map(|name| topic(name)).collect());
        self.alone.log.end_offset()
    }

    fn is_snapshot_due(&self, now_ms: WallMs) -> bool {
        self.alone.log.is_snapshot_due(self.alone.quorum.high_watermark(), now_ms)
    }

    fn bases(&self) -> Vec<Offset> {
        self.alone.log.log.segments().map(|segment| segment.base_offset).collect()
    }
}

/// The size of the files with one of these extensions.
fn bytes_of(disk: &FaultDisk, extensions: &[&str]) -> u64 {
    let paths =
        disk.list(Path::new(DIR)).unwrap().into_iter().map(|it| Path::new(DIR).join(it.name));
    let is_wanted =
        |path: &PathBuf| extensions.iter().any(|it| path.extension() == Some(it.as_ref()));
    paths.filter(is_wanted).map(|path| disk.len(&path).unwrap()).sum()
}

#[test]
fn only_what_a_snapshot_covers_goes() {
    let disk = FaultDisk::default();
    let none = Retention { bytes: 0, ms: 0, ..SMALL_SEGMENTS };
    let mut node = Node::start(&disk, none);
    node.create(20);
    assert_eq!(node.alone.log.shorten(none, NOW + 1).unwrap(), 0);
    let covered_end = node.snapshot();
    node.create(20);
    assert!(node.alone.log.shorten(none, NOW).unwrap() > 0);
    let bases = node.bases();
    assert!(bases[0] <= covered_end && covered_end < bases[1], "{covered_end} in {bases:?}");
    assert_eq!(bytes_of(&disk, &["log", "deleted"]), node.alone.log.log.size_bytes());
    assert_eq!(Node::start(&disk.after(Cut::Forget), none).topics, node.topics);
}

#[test]
fn covered_segments_stay_within_the_retention() {
    let disk = FaultDisk::default();
    let mut node = Node::start(&disk, SMALL_SEGMENTS);
    node.create(60);
    node.snapshot();
    let (log, all) = (&mut node.alone.log, bytes_of(&disk, &["log", "checkpoint"]));
    assert_eq!(log.shorten(SMALL_SEGMENTS, WallMs(i64::MAX)).unwrap(), 0);
    let retention = Retention { bytes: all, ms: 5000, ..SMALL_SEGMENTS };
    assert_eq!(log.shorten(retention, NOW + 5000).unwrap(), 0);
    log.shorten(Retention { bytes: all - 1000, ..retention }, NOW).unwrap();
    assert!((all - 1300..=all - 1000).contains(&bytes_of(&disk, &["log", "checkpoint"])));
    log.shorten(retention, NOW + 5001).unwrap();
    assert_eq!(node.bases().len(), 1);
}

#[test]
fn a_snapshot_is_due_after_its_interval_if_there_are_new_records() {
    let retention = Retention { snapshot_ms: 5000, ..Retention::UNLIMITED };
    let mut node = Node::start(&FaultDisk::default(), retention);
    node.snapshot();
    assert!(!node.is_snapshot_due(NOW + 5000));
    node.create(1);
    assert!(!node.is_snapshot_due(NOW + 4999));
    assert!(node.is_snapshot_due(NOW + 5000));
    assert!(node.is_snapshot_due(NOW - 5000), "the clock was set back");
}

#[test]
fn a_disk_with_little_space_is_never_filled() {
    const USABLE: u64 = 1 << 20;
    let disk = FaultDisk::default();
    disk.set_faults(Faults { usable: Some(USABLE), ..Faults::default() });
    let mut node = Node::start(&disk, Retention::UNLIMITED);
    for _ in 0..500 {
        node.alone.append(&[topic(&"x".repeat(10_000))]).unwrap();
        node.alone.flush();
        assert!(bytes_of(&disk, &["log", "deleted"]) < USABLE / 2);
        if node.is_snapshot_due(NOW) {
            node.snapshot();
            node.alone.log.shorten(Retention::UNLIMITED, NOW).unwrap();
        }
    }
}

#[test]
fn the_long_segment_of_an_earlier_release_goes_after_the_next_record() {
    let disk = FaultDisk::default();
    let mut node = Node::start(&disk, Retention::UNLIMITED);
    node.create(60);
    node.snapshot();
    let retention = Retention { bytes: 3000, ..SMALL_SEGMENTS };
    let mut node = Node::start(&disk.after(Cut::Kill), retention);
    assert!(!node.is_snapshot_due(NOW), "it would cover no segment");
    node.create(1);
    assert!(node.is_snapshot_due(NOW));
    let end = node.snapshot();
    node.alone.log.shorten(retention, NOW).unwrap();
    assert_eq!(node.bases(), [end.plus(-1)]);
    node.create(1);
    assert!(!node.is_snapshot_due(NOW));
}

/// The snapshot ends at each place in a segment. The disk is looked at before each change.
#[test]
fn every_record_survives_a_crash_or_a_power_cut_during_a_deletion() {
    let none = Retention { bytes: 0, ..SMALL_SEGMENTS };
    for (before, after) in (9..12).flat_map(|before| [0, 1, 4].map(|after| (before, after))) {
        let disk = FaultDisk::default();
        let mut node = Node::start(&disk, none);
        node.create(before);
        node.snapshot();
        node.create(after);
        let left = Arc::new(Mutex::new(Vec::new()));
        let found = Arc::clone(&left);
        disk.before_each_change(move |disk| {
            let cuts = [Cut::Kill, Cut::Forget, Cut::TearBlocks(7)];
            found.lock().unwrap().extend(cuts.map(|cut| disk.after(cut)));
        });
        node.alone.log.shorten(none, NOW).unwrap();
        node.alone.flush();
        let left = std::mem::take(&mut *left.lock().unwrap());
        assert!(left.len() > 30, "{}", left.len());
        for disk in left {
            let restarted = Node::start(&disk, none);
            assert_eq!(restarted.topics, node.topics);
            assert!(restarted.bases()[0] >= node.bases()[0], "the deletion is completed");
            assert_eq!(bytes_of(&disk, &["deleted"]), 0);
        }
    }
}

#[test]
fn a_shortened_log_without_its_snapshot_is_refused() {
    let disk = FaultDisk::default();
    let none = Retention { bytes: 0, ..SMALL_SEGMENTS };
    let mut node = Node::start(&disk, none);
    node.create(10);
    node.snapshot();
    node.alone.log.shorten(none, NOW).unwrap();
    disk.remove_file(&Path::new(DIR).join(node.alone.log.snapshot.unwrap().to_string())).unwrap();
    let disk: Arc<dyn Disk> = Arc::new(disk.after(Cut::Kill));
    let refused = MetadataLog::open(&opening(&disk, Path::new("/data"))).unwrap_err();
    assert!(refused.to_string().contains("the log begins at offset"), "{refused}");
}

#[test]
fn nothing_is_left_of_unfinished_snapshots_and_of_a_replaced_log() {
    let disk = FaultDisk::default();
    let mut node = Node::start(&disk, Retention::UNLIMITED);
    node.create(10);
    let id = |end| SnapshotId { end_offset: Offset(end), epoch: LeaderEpoch(1) };
    let log = &mut node.alone.log;
    let job = log.begin_snapshot(id(5), None, NOW);
    disk.set_faults(Faults { sync: Some(0), ..Faults::default() });
    job.write(vec![topic("a")]).unwrap_err();
    disk.set_faults(Faults::default());
    let bytes =
        crate::snapshot::encode(&SnapshotContent::default(), LeaderEpoch(1), 0, NOW).unwrap();
    for (end, is_last) in [(100, false), (200, false), (300, true)] {
        let piece =
            Effect::WriteSnapshot { id: id(end), position: 0, bytes: bytes.clone(), is_last };
        log.carry_out(&piece, NOW).unwrap();
        assert_eq!(bytes_of(&disk, &["part", "checkpoint", "tmp"]), bytes.len() as u64);
    }
    log.shorten(Retention::UNLIMITED, NOW).unwrap();
    assert_eq!(bytes_of(&disk, &["log", "deleted"]), 0);
}
