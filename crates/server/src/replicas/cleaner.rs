//! The threads that compact logs (`cleanup.policy=compact`).
//!
//! A thread holds a partition's lock only to plan and to swap in a segment, not while it reads and writes
//! records. A shutdown waits for the thread, which stops between two batches.

mod round;

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kalda_env::{Ended, Next, Worker};
use kalda_model::{MonotonicMs, Offset, TopicId};
use kalda_partitions::{Claim, HostedPartition};
use kalda_protocol::ErrorCode;
use kalda_storage::{Blame, Checkpoint, CompactError, Compaction, Log, LogLife, StorageError};
use parking_lot::{Condvar, Mutex};

use crate::node::checkpoints;
use crate::replicas::holds::Holds;
use crate::replicas::{Replicas, housekeeping, space};
use round::{Candidate, Round};

/// How often a compaction looks for an erasure. It takes the partition's lock.
const ASK_EVERY_BYTES: u64 = 1 << 20;
/// After this time, a compaction notices that a mistaken rate has been corrected.
const PAUSE_MS_MAX: i64 = 10_000;
/// The longest pause between two rounds while a disk refuses producers.
const SHORT_BACKOFF: Duration = Duration::from_secs(1);
/// How often a round that waits looks at the metadata.
const METADATA_POLL: Duration = Duration::from_millis(100);

/// The handle to stop the cleaner threads.
#[derive(Debug, Default)]
pub(crate) struct Cleaner {
    /// Those beyond `log.cleaner.threads` sleep.
    workers: Mutex<Vec<Box<dyn Worker>>>,
    is_stopping: Mutex<bool>,
    stopping: Condvar,
    /// The ends of the compactions that have swapped in only some of their segments.
    unfinished: Mutex<HashMap<(TopicId, i32), Offset>>,
    /// Whether the last round got no current metadata.
    is_paused: AtomicBool,
}

impl Cleaner {
    /// Starts the threads that are missing, and lets the others see changed settings.
    pub(crate) fn start(replicas: &Arc<Replicas>) {
        let mut workers = replicas.cleaner.workers.lock();
        if *replicas.cleaner.is_stopping.lock() {
            return;
        }
        workers.iter().for_each(|worker| worker.waker().wake());
        replicas.cleaner.stopping.notify_all();
        for index in workers.len()..replicas.node.dynamic().cleaner.threads {
            let mut rounds = Rounds::new(Arc::clone(replicas), index);
            match replicas.node.threads.repeat("kalda-cleaner", Box::new(move || rounds.pass())) {
                Ok(worker) => workers.push(worker),
                Err(error) => return tracing::error!(%error, "no thread to compact logs"),
            }
        }
    }

    /// Begins the next round at once.
    pub(super) fn wake(&self) {
        self.workers.lock().iter().for_each(|worker| worker.waker().wake());
    }

    /// Stops the threads and waits for them: a log must not be closed while a segment is swapped in.
    pub(crate) fn finish(&self) {
        *self.is_stopping.lock() = true;
        self.stopping.notify_all();
        let workers = std::mem::take(&mut *self.workers.lock());
        for worker in workers {
            worker.waker().wake();
            if worker.join() == Ended::Panicked {
                tracing::error!("the cleaner panicked");
            }
        }
    }

    /// The offset below which compaction may have removed records.
    pub(crate) async fn reached(&self, partition: &HostedPartition) -> Option<Offset> {
        let key = (partition.topic_id, partition.index);
        let unfinished = self.unfinished.lock().get(&key).copied();
        unfinished.max(partition.with_state_async(|log, _| log.cleaner_offset()).await)
    }

    /// Logs when compaction begins and ends to wait for metadata.
    fn on_paused(&self, is_paused: bool) {
        match (self.is_paused.swap(is_paused, Ordering::Relaxed), is_paused) {
            (false, true) => tracing::warn!(
                "compaction pauses, except on disks that are short of space: this broker gets no current metadata from a controller"
            ),
            (true, false) => tracing::info!("compaction continues: the metadata is current"),
            _ => {}
        }
    }

    /// Waits for `ms`, or until the thread must stop. Returns whether to continue.
    fn wait(&self, ms: i64) -> ControlFlow<()> {
        let wait = Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let mut is_stopping = self.is_stopping.lock();
        if !*is_stopping {
            self.stopping.wait_for(&mut is_stopping, wait);
        }
        if *is_stopping { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// The state of one thread.
struct Rounds {
    index: usize,
    replicas: Arc<Replicas>,
    has_begun: bool,
    /// Partitions with a damaged batch: their state at that time, and the offset of the batch. They
    /// are skipped until the batch is gone.
    uncleanable: HashMap<(TopicId, i32), (LogLife, Offset)>,
    holds: Holds,
    /// The round that waits for current metadata.
    waiting: Option<Round>,
}

/// The result of a compaction: the size of the segments before and after, in bytes.
#[derive(Default)]
struct Compacted {
    before: u64,
    after: u64,
    /// Whether all segments were swapped in.
    is_whole: bool,
}

impl Rounds {
    fn new(replicas: Arc<Replicas>, index: usize) -> Self {
        Self {
            index,
            has_begun: false,
            uncleanable: HashMap::new(),
            holds: Holds::default(),
            waiting: None,
            replicas,
        }
    }

    /// Compacts every partition that needs it. The first call only waits.
    fn pass(&mut self) -> Next {
        if *self.replicas.cleaner.is_stopping.lock() {
            return Next::Never;
        }
        let backoff = self.replicas.node.dynamic().cleaner.backoff;
        if !std::mem::replace(&mut self.has_begun, true) {
            return Next::After(backoff);
        }
        self.forget_deleted();
        let mut round = self.waiting.take().unwrap_or_else(|| Round::begin(&self.replicas));
        let Some(candidates) = round.poll(&self.replicas) else {
            self.waiting = Some(round);
            return Next::After(backoff.min(METADATA_POLL));
        };
        for Candidate { partition, end } in candidates {
            if self.replicas.node.is_stopping() {
                return Next::Never;
            }
            if self.index >= self.replicas.node.dynamic().cleaner.threads {
                return Next::WhenWoken;
            }
            if !self.is_uncleanable(&partition) {
                self.clean(&partition, end);
            }
        }
        let backoff = self.replicas.node.dynamic().cleaner.backoff;
        let is_urgent = self.replicas.space.is_any_short();
        Next::After(if is_urgent { backoff.min(SHORT_BACKOFF) } else { backoff })
    }

    /// A deletion interrupts a compaction, and no later one removes its entries.
    fn forget_deleted(&mut self) {
        let image = self.replicas.node.image();
        self.uncleanable.retain(|(topic, _), _| !image.is_gone(*topic));
        self.replicas.cleaner.unfinished.lock().retain(|(topic, _), _| !image.is_gone(*topic));
    }

    fn is_uncleanable(&self, partition: &HostedPartition) -> bool {
        let found = self.uncleanable.get(&(partition.topic_id, partition.index));
        found.is_some_and(|(life, at)| {
            let still = |log: &Log| log.is_current(life) && log.log_start_offset() <= *at;
            partition.with_state(|log, _| still(log)) == Some(true)
        })
    }

    /// How far the copiers allow compaction, up to `end`. `None` if the partition is not compacted.
    fn limit(&mut self, partition: &HostedPartition, end: Offset) -> Option<Offset> {
        let end = partition.with_state(|log, replica| {
            log.config().cleanup_policy.compact.then(|| end.min(replica.high_watermark()))
        })??;
        // No copier may keep producers from a disk that compaction could free.
        if !partition.directory().room().allows(Claim::Delay) {
            return Some(end);
        }
        let (node, key) = (&self.replicas.node, (partition.topic_id, partition.index));
        self.holds.refresh(&node.image(), node.clock.wall_ms());
        let wait_ms_max = node.dynamic().cleaner.hold_ms_max;
        Some(self.holds.limit(key, end, node.clock.monotonic_ms(), wait_ms_max))
    }

    fn are_all_in_sync(&self, partition: &HostedPartition) -> bool {
        let state = self.replicas.registration_of(partition);
        state.is_some_and(|state| state.replicas.iter().all(|id| state.isr.contains(id)))
    }

    fn clean(&mut self, partition: &HostedPartition, end: Offset) {
        let Some(limit) = self.limit(partition, end) else { return };
        // A partition that moves to another directory is copied file by file, so its segments must
        // not change.
        let Some(_one_at_a_time) = partition.try_rewrite() else { return };
        let now_ms = self.replicas.node.clock.wall_ms();
        let Ok(Some(mut compaction)) = partition.plan_compaction(limit, now_ms) else { return };
        // A replica that missed a tombstone would keep the deleted key. Without a marker, it would end the
        // transaction with the next marker of that producer.
        if !self.are_all_in_sync(partition) {
            compaction.keep_tombstones_and_markers();
        }
        let (life, (from, to)) = (compaction.life(), compaction.range());
        let name = format!("{}-{}", partition.topic, partition.index);
        match self.compact(partition, compaction) {
            Ok(done) if done.is_whole => {
                tracing::info!(
                    "compacted {name} from offset {from} up to {to}: {} bytes became {}",
                    done.before,
                    done.after
                );
                let directory = partition.directory();
                directory.note_removal();
                if let Err(error) = checkpoints::write_checkpoint(&directory, Checkpoint::Cleaner) {
                    directory.fail(&error);
                }
            }
            Ok(_) => {
                partition.directory().note_removal();
                tracing::debug!("{name} changed during its compaction");
            }
            Err(CompactError::Stopped) => {}
            Err(CompactError::TooLarge(base)) => self.split(partition, base),
            Err(CompactError::NoRoom(error)) => {
                tracing::warn!("{name} is not compacted: {error}. Free the disk");
            }
            Err(CompactError::Storage(error)) => {
                // If the log was deleted or moved, its files can disappear while they are read.
                if partition.with_log(|log, _| log.is_current(&life)) == Ok(true) {
                    partition.on_storage_error(&error);
                    if error.blame() == Blame::Files {
                        self.skip(partition, life, &error);
                    }
                }
            }
        }
    }

    /// Splits a segment into pieces that the next round has room for.
    fn split(&self, partition: &HostedPartition, base: Offset) {
        let mut pieces = 0;
        while !self.replicas.node.is_stopping()
            && space::split_off(&self.replicas, partition, base) == Ok(true)
        {
            pieces += 1;
        }
        let name = format!("{}-{}", partition.topic, partition.index);
        match pieces {
            0 => tracing::warn!("{name} is not compacted: one batch does not fit. Free the disk"),
            _ => {
                tracing::info!(
                    "split {pieces} segments off segment {base} of {name} to compact it"
                );
                self.replicas.cleaner.wake();
            }
        }
    }

    fn skip(&mut self, partition: &HostedPartition, life: LogLife, error: &StorageError) {
        let (topic, index) = (&partition.topic, partition.index);
        tracing::error!("{topic}-{index} is not compacted while it has this damage: {error}");
        let at = match error {
            StorageError::Records { offsets, .. } => offsets.start,
            _ => Offset(i64::MAX),
        };
        self.uncleanable.insert((partition.topic_id, index), (life, at));
    }

    fn compact(
        &self,
        partition: &HostedPartition,
        compaction: Compaction,
    ) -> Result<Compacted, CompactError> {
        let (key, (_, end)) = ((partition.topic_id, partition.index), compaction.range());
        let mut throttle = Throttle::new(self);
        let mut unasked = 0;
        let mut pace = |bytes| {
            // An erasure needs the segments, and its records are not served until it has them.
            unasked += bytes;
            if unasked >= ASK_EVERY_BYTES && partition.awaits_sweep() {
                return ControlFlow::Break(());
            }
            unasked %= ASK_EVERY_BYTES;
            space::announce(&self.replicas, usize::try_from(bytes).unwrap_or(usize::MAX));
            throttle.on_bytes(bytes)
        };
        let mut done = Compacted { before: compaction.bytes(), ..Compacted::default() };
        done.after = done.before;
        let node = &self.replicas.node;
        let cleaner = node.dynamic().cleaner;
        let share = node.config.settings.memory.for_key_maps() / cleaner.threads.max(1);
        let mut rewriting = compaction.map_keys(cleaner.map_bytes.min(share), &mut pace)?;
        loop {
            rewriting.set_bytes_max(partition.directory().plan().rewrite_bytes_max());
            let Some(rewritten) = rewriting.rewrite_next(&mut pace)? else { break };
            self.replicas.cleaner.unfinished.lock().insert(key, end);
            let (before, after) = rewritten.bytes();
            let now_ms = self.replicas.node.clock.wall_ms();
            if partition.swap_in(&rewritten, now_ms) != Ok(true) {
                return Ok(done);
            }
            // The next segment may need the space of the old ones.
            housekeeping::remove_due_files(&self.replicas, partition);
            // A batch may grow, because it gets a delete horizon.
            done.after = (done.after + after).saturating_sub(before);
        }
        let noted: Result<(), ErrorCode> =
            partition.with_log(|log, _| log.on_compacted(&rewriting));
        self.replicas.cleaner.unfinished.lock().remove(&key);
        done.is_whole = noted.is_ok();
        Ok(done)
    }
}

/// Limits the cleaner to `log.cleaner.io.max.bytes.per.second`, and stops it at a shutdown.
struct Throttle<'a> {
    rounds: &'a Rounds,
    since_ms: MonotonicMs,
    bytes: u64,
}

impl<'a> Throttle<'a> {
    fn new(rounds: &'a Rounds) -> Self {
        Self { rounds, since_ms: rounds.replicas.node.clock.monotonic_ms(), bytes: 0 }
    }

    fn on_bytes(&mut self, bytes: u64) -> ControlFlow<()> {
        let replicas = &self.rounds.replicas;
        if replicas.node.is_stopping() {
            return ControlFlow::Break(());
        }
        self.bytes += bytes;
        let due_ms = self.bytes as f64 / replicas.node.dynamic().cleaner.bytes_rate_max * 1000.0;
        if due_ms < 1.0 {
            return ControlFlow::Continue(());
        }
        let spent_ms = replicas.node.clock.monotonic_ms() - self.since_ms;
        let early_ms = (due_ms as i64 - spent_ms).min(PAUSE_MS_MAX);
        if early_ms > 0 { replicas.cleaner.wait(early_ms) } else { ControlFlow::Continue(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerConfig, Server};

    #[test]
    fn a_round_forgets_the_partitions_of_topics_that_are_gone() {
        let home = tempfile::tempdir().unwrap();
        let settings = [
            ("log.dirs".to_owned(), home.path().display().to_string()),
            ("listeners".to_owned(), "PLAINTEXT://127.0.0.1:0".to_owned()),
        ];
        let server = Server::start(BrokerConfig::load(None, [], &settings).unwrap().0).unwrap();
        let replicas = Arc::clone(&server.broker().replicas);
        replicas.cleaner.unfinished.lock().insert((kalda_model::Uuid(7), 0), Offset(1));
        Rounds { has_begun: true, ..Rounds::new(Arc::clone(&replicas), 0) }.pass();
        assert!(replicas.cleaner.unfinished.lock().is_empty());
        server.stop();
        server.wait().unwrap();
    }
}
