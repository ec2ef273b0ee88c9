//! Tests of the journal with real logs and a real flusher, on a disk that loses power.

mod cases;
mod pace;
mod power;

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};

use kalda_env::{ManualClock, SeededRng};
use kalda_model::{LeaderEpoch, Uuid, WallMs};
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, ValidBatch};

use super::*;
use crate::fault_disk::{Cut, FaultDisk};
use crate::flusher::tests::Steps;
use crate::log::{BackgroundSync, Copies, FlushWork, Flushed, Reach, Replay, Taken};
use crate::{Flusher, Log, LogConfig, OpenOptions, ReadOptions, RecoveryReport};

const DIR: &str = "/data";
const TOPIC: TopicId = Uuid(7);
const BYTES_MAX: u64 = 128 << 10;

/// What the owner of a log may rely on. A batch is known by the number in its timestamp.
#[derive(Clone, Debug, Default)]
struct Promises {
    /// The batches of the log, with their end offsets.
    appended: Vec<(i64, i64)>,
    /// How many of them were reported as durable.
    durable: usize,
    /// Truncated batches, before and after the truncation was reported as durable.
    truncated: Vec<i64>,
    buried: BTreeSet<i64>,
}

/// A log with an owner like a hosted partition.
struct Partition {
    log: Mutex<(Log, bool)>,
    promises: Arc<Mutex<Promises>>,
}

impl Partition {
    fn log(&self) -> MutexGuard<'_, (Log, bool)> {
        self.log.lock().unwrap()
    }

    fn promise(&self, log: &Log) {
        let mut promises = self.promises.lock().unwrap();
        let is_durable = |(_, end): &(i64, i64)| *end <= log.flushed_offset().0;
        promises.durable = promises.appended.partition_point(is_durable);
        if log.is_flushed() {
            let truncated = std::mem::take(&mut promises.truncated);
            promises.buried.extend(truncated);
        }
    }
}

impl Flushable for Partition {
    fn take_dirty(&self) -> Result<Option<FlushWork>, StorageError> {
        let (log, is_flushing) = &mut *self.log();
        let work = if *is_flushing || log.is_flushed() { None } else { log.take_dirty()? };
        *is_flushing |= work.is_some();
        Ok(work)
    }

    fn take_for_journal(&self, journal: &Journal) -> Taken {
        let (log, is_flushing) = &mut *self.log();
        let taken = if *is_flushing { Taken::Nothing } else { log.take_for_journal(journal) };
        *is_flushing |= matches!(taken, Taken::Copied(_));
        taken
    }

    fn on_flushed(&self, done: Flushed) {
        let (log, is_flushing) = &mut *self.log();
        *is_flushing = false;
        log.on_flushed(done);
        self.promise(log);
    }

    fn on_put_off(&self) {
        self.log().1 = false;
    }

    fn on_flush_error(&self, error: &StorageError) {
        self.log().0.on_flush_error(error);
    }

    fn begin_background(
        &self,
        _: &Journal,
        reach: Reach,
    ) -> Result<Option<BackgroundSync>, StorageError> {
        self.log().0.begin_background(reach)
    }

    fn end_background(&self, work: BackgroundSync) {
        let log = &mut self.log().0;
        log.end_background(work);
        self.promise(log);
    }
}

/// A log directory whose threads run when the test says so.
struct Rig {
    disk: FaultDisk,
    steps: Steps,
    clock: Arc<ManualClock>,
    journal: Arc<Journal>,
    flusher: Flusher,
    config: Arc<LogConfig>,
    partitions: Vec<Arc<Partition>>,
    epoch: LeaderEpoch,
    batches: i64,
}

impl Rig {
    /// Durable logs with one batch each, and a journal that takes records.
    fn new(count: usize, config: LogConfig) -> Self {
        Self::with_journal_bytes(count, config, BYTES_MAX)
    }

    fn with_journal_bytes(count: usize, config: LogConfig, bytes_max: u64) -> Self {
        let (disk, steps) = (FaultDisk::default(), Steps::default());
        disk.create_dir_all(DIR.as_ref()).unwrap();
        let (journal, _) = Journal::open(JournalParts { bytes_max, ..parts(&disk) }).unwrap();
        let threads = Arc::new(steps.clone());
        let clock = Arc::new(ManualClock::at(0));
        let flusher = Flusher::start(
            Arc::new(disk.clone()),
            DIR.as_ref(),
            threads,
            Arc::clone(&clock) as _,
            |_| {},
        )
        .unwrap();
        flusher.start_journal(Arc::clone(&journal)).unwrap();
        journal.on_loaded();
        journal.on_space(u64::MAX, 0);
        let (config, epoch) = (Arc::new(config), LeaderEpoch(0));
        let partitions = Vec::new();
        let mut rig =
            Self { disk, steps, clock, journal, flusher, config, partitions, epoch, batches: 0 };
        for index in 0..count {
            let partition = rig.create(index, Arc::default());
            rig.partitions.push(partition);
            rig.append(index, 10);
        }
        rig.want_journal();
        rig
    }

    fn want_journal(&self) {
        (0..16).for_each(|_| self.journal.on_missed(kalda_env::Clock::monotonic_ms(&*self.clock)));
        self.steps.run_all();
    }

    fn create(&self, index: usize, promises: Arc<Mutex<Promises>>) -> Arc<Partition> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let config = Arc::clone(&self.config);
        let mut log = Log::create(&disk, &dir(index), config, Some(TOPIC), WallMs(0)).unwrap();
        Arc::new_cyclic(|me: &Weak<Partition>| {
            log.attach(Arc::clone(&self.journal), key(index), Weak::clone(me) as _);
            Partition { log: Mutex::new((log, false)), promises }
        })
    }

    fn append(&mut self, index: usize, len: usize) {
        self.batches += 1;
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(self.batches, None, Some(&vec![b'x'; len]), &[]);
        let batch = ValidBatch::own(builder.build().unwrap()).unwrap();
        let partition = &self.partitions[index];
        let appended = partition.log().0.append_as_leader(batch, self.epoch, WallMs(0)).unwrap();
        partition
            .promises
            .lock()
            .unwrap()
            .appended
            .push((self.batches, appended.last_offset.0 + 1));
        self.mark(index);
    }

    fn mark(&self, index: usize) {
        let partition = &self.partitions[index];
        let route = partition.log().0.route();
        self.flusher.mark(Arc::clone(partition) as _, route);
    }

    /// Keeps the first batches of a log, as a follower does that has diverged.
    fn truncate(&mut self, index: usize, keep: usize) {
        let partition = &self.partitions[index];
        let mut promises = partition.promises.lock().unwrap();
        let gone = promises.appended.split_off(keep);
        promises.truncated.extend(gone.iter().map(|(batch, _)| batch));
        promises.durable = promises.durable.min(keep);
        drop(promises);
        partition.log().0.truncate_to(Offset(keep as i64), WallMs(0)).unwrap();
        self.epoch.0 += 1;
        self.mark(index);
    }

    fn promises(&self) -> Vec<Arc<Mutex<Promises>>> {
        self.partitions.iter().map(|it| Arc::clone(&it.promises)).collect()
    }

    fn journal_files(&self) -> usize {
        self.journal.list_files().unwrap().len()
    }
}

fn parts(disk: &FaultDisk) -> JournalParts {
    JournalParts {
        disk: Arc::new(disk.clone()),
        rng: Arc::new(SeededRng::new(1)),
        dir: DIR.into(),
        bytes_max: BYTES_MAX,
    }
}

fn key(index: usize) -> Key {
    (TOPIC, index as i32)
}

fn dir(index: usize) -> PathBuf {
    Path::new(DIR).join(format!("t-{index}"))
}

/// Opens a log after a crash. Returns its batches too.
fn open(disk: &FaultDisk, found: &Found, index: usize) -> (Vec<i64>, RecoveryReport) {
    let options = OpenOptions {
        clean_shutdown: false,
        recovery_point: Offset(0),
        log_start: Offset(0),
        now_ms: WallMs(0),
        is_synced: false,
    };
    let replay =
        Replay { found, topic_id: Some(TOPIC), partition: index as i32, copies: Copies::None };
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let opened = Log::open_and_replay(&disk, &dir(index), Arc::default(), options, replay);
    let (log, report) = opened.unwrap();
    let (mut batches, mut next) = (Vec::new(), log.log_start_offset());
    let all = ReadOptions { max_bytes: 1 << 20, upper: Offset(i64::MAX), min_one_batch: true };
    while let Some(slice) = log.read(next, all).unwrap() {
        for batch in BatchIter::new(&slice.read_bytes().unwrap()).map(Result::unwrap) {
            batches.push(batch.header().max_timestamp);
            next = batch.next_offset();
        }
    }
    (batches, report)
}

/// Starts on a disk as a broker does, and checks the promises. Returns the number of logs that needed the
/// journal.
fn check_start(disk: &FaultDisk, promises: &[Promises]) -> usize {
    let (journal, found) = Journal::open(parts(disk)).unwrap();
    assert_eq!(found.damage(), None);
    let mut restored = 0;
    for (index, promises) in promises.iter().enumerate() {
        let (batches, report) = open(disk, &found, index);
        let durable: Vec<i64> =
            promises.appended[..promises.durable].iter().map(|it| it.0).collect();
        assert!(
            batches.starts_with(&durable),
            "log {index} has lost batches: {batches:?} of {durable:?}"
        );
        let risen = batches.iter().find(|batch| promises.buried.contains(batch));
        assert_eq!(risen, None, "log {index} has a truncated batch again");
        assert_eq!((report.missing, report.quarantined), (None, Vec::new()), "log {index}");
        restored += usize::from(report.restored.is_some());
    }
    journal.remove_files().unwrap();
    restored
}

fn snapshot(promises: &[Arc<Mutex<Promises>>]) -> Vec<Promises> {
    promises.iter().map(|it| it.lock().unwrap().clone()).collect()
}
