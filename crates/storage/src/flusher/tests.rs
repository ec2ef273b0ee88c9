//! Tests of the group commit with a faulty disk. `steps` decides by itself which thread continues.

mod steps;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use bytes::Bytes;
use kalda_env::{SystemClock, SystemThreads};
use kalda_model::{LeaderEpoch, Offset, WallMs};
use kalda_records::{BatchBuilder, BatchOptions, ValidBatch};

use super::*;
use crate::fault_disk::{Cut, FaultDisk, Faults};
use crate::{LogConfig, OpenOptions};
pub(crate) use steps::Steps;

/// A partition with its log under a lock, and a channel for its notifications.
struct Partition {
    log: Mutex<crate::Log>,
    notify: Sender<Result<Offset, String>>,
    is_syncing: AtomicBool,
}

impl Flushable for Partition {
    fn take_dirty(&self) -> Result<Option<FlushWork>, StorageError> {
        assert!(!self.is_syncing.load(Ordering::Relaxed), "one thread syncs a log");
        let work = self.log.lock().unwrap().take_dirty()?;
        self.is_syncing.store(work.is_some(), Ordering::Relaxed);
        Ok(work)
    }

    fn on_flushed(&self, done: Flushed) {
        self.is_syncing.store(false, Ordering::Relaxed);
        let flushed = self.log.lock().unwrap().on_flushed(done);
        self.notify.send(Ok(flushed)).unwrap();
    }

    fn on_put_off(&self) {
        self.is_syncing.store(false, Ordering::Relaxed);
    }

    fn on_flush_error(&self, error: &StorageError) {
        self.is_syncing.store(false, Ordering::Relaxed);
        self.log.lock().unwrap().on_flush_error(error);
        self.notify.send(Err(error.to_string())).unwrap();
    }
}

fn partition(disk: &FaultDisk, name: &str) -> (Arc<Partition>, Receiver<Result<Offset, String>>) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let config = Arc::new(LogConfig { segment_bytes: 2000, ..LogConfig::default() });
    let dir = Path::new("/data").join(name);
    let log = crate::Log::create(&disk, &dir, config, None, WallMs(0)).unwrap();
    let (notify, notified) = channel();
    (
        Arc::new(Partition { log: Mutex::new(log), notify, is_syncing: AtomicBool::new(false) }),
        notified,
    )
}

fn start(disk: &FaultDisk, on_error: impl Fn(&StorageError) + Send + Sync + 'static) -> Flusher {
    let (threads, clock) = (Arc::new(SystemThreads), Arc::new(SystemClock::new()));
    Flusher::start(Arc::new(disk.clone()), "/".as_ref(), threads, clock, on_error).unwrap()
}

fn batch() -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(1, None, Some(&[7; 100]), &[]);
    builder.build().unwrap()
}

fn append(flusher: &Flusher, partition: &Arc<Partition>) -> Offset {
    append_on(Route::Direct, flusher, partition)
}

fn append_on(route: Route, flusher: &Flusher, partition: &Arc<Partition>) -> Offset {
    let own = ValidBatch::own(batch()).unwrap();
    let appended = partition.log.lock().unwrap().append_as_leader(own, LeaderEpoch(0), WallMs(0));
    flusher.mark(Arc::clone(partition) as Arc<dyn Flushable>, route);
    appended.unwrap().last_offset
}

#[test]
fn every_partition_is_notified_and_reported_records_survive() {
    let disk = FaultDisk::default();
    let flusher = start(&disk, |error| panic!("{error}"));
    let partitions: Vec<_> = (0..4).map(|index| partition(&disk, &format!("t-{index}"))).collect();
    std::thread::scope(|scope| {
        for (partition, notified) in partitions {
            let flusher = &flusher;
            scope.spawn(move || {
                for _ in 0..200 {
                    let last = append(flusher, &partition);
                    while notified.recv().unwrap().unwrap() <= last {}
                }
            });
        }
    });
    let after: Arc<dyn Disk> = Arc::new(disk.after(Cut::Forget));
    for index in 0..4 {
        let options = OpenOptions {
            clean_shutdown: false,
            recovery_point: Offset(0),
            log_start: Offset(0),
            now_ms: WallMs(0),
            is_synced: false,
        };
        let dir = format!("/data/t-{index}");
        let (log, report) =
            crate::Log::open(&after, Path::new(&dir), Arc::new(LogConfig::default()), options)
                .unwrap();
        assert_eq!(log.log_end_offset(), Offset(200), "{report:?}");
    }
}

#[test]
fn after_a_failed_sync_no_records_are_reported_as_durable() {
    let disk = FaultDisk::default();
    let (report, reported) = channel();
    let flusher = start(&disk, move |error| report.send(error.to_string()).unwrap());
    let (one, notified_one) = partition(&disk, "one-0");
    let (other, notified_other) = partition(&disk, "other-0");
    append(&flusher, &one);
    assert_eq!(notified_one.recv().unwrap(), Ok(Offset(1)));
    disk.set_faults(Faults { sync: Some(0), ..Faults::default() });
    append(&flusher, &one);
    assert!(notified_one.recv().unwrap().is_err());
    assert!(reported.recv().unwrap().contains("disk error"));
    disk.set_faults(Faults::default());
    append(&flusher, &other);
    assert!(notified_other.recv().unwrap().is_err(), "the directory is offline");
    assert_eq!(other.log.lock().unwrap().flushed_offset(), Offset(0));
}

#[test]
fn a_sync_on_a_full_disk_is_retried() {
    let disk = FaultDisk::default();
    let (report, reported) = channel();
    let flusher = start(&disk, move |error| report.send(error.shortage()).unwrap());
    let (one, notified) = partition(&disk, "one-0");
    // The append opens the log and writes to it. The flush then opens another new file.
    disk.set_faults(Faults { short: Some(3), ..Faults::default() });
    append(&flusher, &one);
    assert_eq!(reported.recv().unwrap(), Some(kalda_env::Shortage::Space));
    assert_eq!(notified.recv().unwrap(), Ok(Offset(1)), "the sync is retried");
}

#[test]
fn dropping_the_flusher_syncs_marked_logs() {
    let disk = FaultDisk::default();
    let flusher = start(&disk, |error| panic!("{error}"));
    let (one, notified) = partition(&disk, "one-0");
    append(&flusher, &one);
    drop(flusher);
    assert_eq!(notified.try_recv().unwrap(), Ok(Offset(1)));
}

#[test]
fn a_finished_flusher_does_not_keep_logs() {
    let disk = FaultDisk::default();
    let flusher = start(&disk, |error| panic!("{error}"));
    let (one, _notified) = partition(&disk, "one-0");
    flusher.finish();
    append(&flusher, &one);
    assert_eq!(Arc::strong_count(&one), 1);
}

/// Linux before 5.8 does not report failed writes when the whole file system is synced.
#[test]
fn on_an_old_kernel_each_file_is_synced() {
    let disk = FaultDisk::default();
    disk.set_silent();
    let steps = Steps::default();
    let flusher = steps.flusher(&disk);
    let partitions: Vec<_> =
        (0..100).map(|index| partition(&disk, &format!("t-{index}"))).collect();
    for (partition, _) in &partitions {
        append(&flusher, partition);
        // As when no descriptors are left.
        partition.log.lock().unwrap().close_files().unwrap();
    }
    drop(flusher);
    assert!(partitions.iter().all(|(log, _)| log.log.lock().unwrap().is_flushed()));
}

#[test]
fn one_thread_serves_rounds_and_other_logs_in_turn() {
    let (disk, mut queue) = (FaultDisk::default(), Queue::default());
    let routes = [Route::Round, Route::Direct];
    let logs: [Log; 2] = ["a-0", "b-0"].map(|name| partition(&disk, name).0 as Log);
    let mut syncs = [0, 0];
    for _ in 0..10 {
        logs.iter().zip(routes).for_each(|(log, route)| queue.add(log, route));
        let mut taken = Vec::new();
        queue.take(0, false, &mut taken);
        syncs[usize::from(Arc::ptr_eq(&taken[0], &logs[1]))] += 1;
        queue.release(&Done { logs: taken, bytes: 0 }, 0);
    }
    assert_eq!(syncs, [5, 5]);
}
