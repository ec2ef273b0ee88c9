//! Tests of the log with a model and a faulty disk.

use bytes::Bytes;
use kalda_model::{ProducerEpoch, ProducerId, WallMs};
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, EndTxnMarker, Producer, ValidBatch};

use super::*;
use crate::fault_disk::{Cut, FaultDisk, Faults};

mod append;
mod backlog;
mod compact;
mod compact_life;
mod crash;
mod flipped;
mod gaps;
mod keys;
mod model;
mod outdated;
mod reading;
mod resume;
mod retention;
mod split;
mod tier;
mod transactions;

const DIR: &str = "/data/t-0";

/// A log on a faulty disk.
struct Rig {
    disk: FaultDisk,
    config: Arc<LogConfig>,
    log: Log,
}

impl Rig {
    fn new(config: LogConfig) -> Self {
        let disk = FaultDisk::default();
        let config = Arc::new(config);
        let log =
            Log::create(&as_disk(&disk), Path::new(DIR), Arc::clone(&config), None, WallMs(0));
        Self { disk, config, log: log.unwrap() }
    }

    /// Removes the renamed files that are due. Returns their number.
    fn remove_due_files(&mut self, now_ms: WallMs) -> usize {
        let due = self.log.take_due_files(now_ms);
        // A swap does not ask the disk which kinds of files a segment has.
        due.iter().filter(|path| self.disk.remove_file(path).is_ok()).count()
    }

    fn append(&mut self, bytes: &Bytes) -> Appended {
        let batch = ValidBatch::own(bytes.clone()).unwrap();
        self.log.append_as_leader(batch, LeaderEpoch(0), WallMs(0)).unwrap()
    }

    /// Restarts: applies `cut` to the disk and opens the log again.
    fn reopen(&mut self, cut: Cut, options: OpenOptions) -> RecoveryReport {
        self.disk = self.disk.after(cut);
        let disk = as_disk(&self.disk);
        let opened = Log::open(&disk, Path::new(DIR), Arc::clone(&self.config), options);
        let (log, report) = opened.unwrap();
        self.log = log;
        report
    }

    fn close_and_reopen(&mut self) {
        self.log.close_clean().unwrap();
        let options = OpenOptions {
            clean_shutdown: true,
            recovery_point: self.log.log_end_offset(),
            log_start: self.log.log_start_offset(),
            now_ms: WallMs(0),
            is_synced: false,
        };
        let report = self.reopen(Cut::Kill, options);
        assert_eq!(report, RecoveryReport::default());
    }

    /// Removes all files of these kinds, as an operator would.
    fn remove_files(&self, kinds: &[&str]) {
        for entry in self.disk.list(Path::new(DIR)).unwrap() {
            if kinds.iter().any(|kind| crate::names::parse(&entry.name, kind).is_some()) {
                self.disk.remove_file(&Path::new(DIR).join(entry.name)).unwrap();
            }
        }
    }

    fn path(&self, base: i64, kind: &str) -> PathBuf {
        Path::new(DIR).join(crate::names::file_name(base, kind))
    }
}

fn as_disk(disk: &FaultDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

pub(crate) fn after_crash(recovery_point: i64) -> OpenOptions {
    OpenOptions {
        clean_shutdown: false,
        recovery_point: Offset(recovery_point),
        log_start: Offset(0),
        now_ms: WallMs(0),
        is_synced: false,
    }
}

fn small_segments() -> LogConfig {
    LogConfig { segment_bytes: 1000, index_interval_bytes: 200, ..LogConfig::default() }
}

/// A batch of `count` records of `len` bytes.
pub(crate) fn batch(count: usize, len: usize, timestamp: i64) -> Bytes {
    batch_of(BatchOptions::default(), count, len, timestamp)
}

fn batch_of(options: BatchOptions, count: usize, len: usize, timestamp: i64) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for index in 0..count {
        let value = vec![(timestamp as usize + index) as u8; len];
        builder.append(timestamp, Some(b"k"), Some(&value), &[]);
    }
    builder.build().unwrap()
}

fn idempotent(id: i64, epoch: i16, base_sequence: i32, count: usize) -> Bytes {
    let producer = Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence };
    batch_of(BatchOptions { producer, ..BatchOptions::default() }, count, 10, 1000)
}

fn transactional(id: i64, epoch: i16, base_sequence: i32, count: usize) -> Bytes {
    let producer = Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence };
    let options = BatchOptions { producer, is_transactional: true, ..BatchOptions::default() };
    batch_of(options, count, 10, 1000)
}

fn marker(id: i64, epoch: i16, committed: bool, coordinator_epoch: i32) -> Bytes {
    let marker = EndTxnMarker { committed, coordinator_epoch };
    let mut builder = BatchBuilder::new(BatchOptions {
        producer: Producer {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
            base_sequence: kalda_records::NO_SEQUENCE,
        },
        is_transactional: true,
        is_control: true,
        ..BatchOptions::default()
    });
    builder.append(2000, Some(&marker.key()), Some(&marker.value()), &[]);
    builder.build().unwrap()
}

/// Reads all batches from `from` to the log end offset.
fn read_all(log: &Log, from: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut next = from;
    while next < log.log_end_offset().0 {
        // There may be a gap between the last batch and the end.
        let Some(slice) = read(log, next, 300, i64::MAX) else { break };
        let piece = slice.read_bytes().unwrap();
        next = BatchIter::new(&piece).last().unwrap().unwrap().next_offset().0;
        bytes.extend_from_slice(&piece);
    }
    bytes
}

fn read(log: &Log, from: i64, max_bytes: usize, upper: i64) -> Option<LogSlice> {
    let options = ReadOptions { max_bytes, upper: Offset(upper), min_one_batch: true };
    log.read(Offset(from), options).unwrap()
}
