//! The thread for syncs that no request waits for. It prepares the files of the journal, frees them with
//! checkpoints, and moves the resume points of logs that have grown.
//!
//! Each pass does one step, so that a long checkpoint does not keep the journal from its next file. A step
//! writes little unless time is short, because the journal's groups queue behind it at the disk.

use std::sync::{Arc, Weak};

use indexmap::IndexMap;
use kalda_env::Next;
use kalda_model::MonotonicMs;

use super::{Flushable, Log, Shared};
use crate::error::StorageError;
use crate::journal::{Chore, Journal, PACED_LOGS_MAX, PACED_MS};
use crate::log::{BULK_LEN_MIN, BackgroundSync, RESUME_BYTES_MIN, Reach};

/// A log with this number of bytes behind its resume point is worth syncs of its own.
const GROWN_BYTES: u64 = 4 * RESUME_BYTES_MIN;
/// Such logs get new resume points when they have this number of bytes together, or after this time.
const GROWN_TOTAL_BYTES: u64 = 256 << 20;
const GROWN_MS: i64 = 10_000;
/// The pauses after a resource ran out, and after another error.
const SHORTAGE_MS: i64 = 1_000;
const ERROR_MS: i64 = 30_000;

/// What other threads leave for the keeper.
#[derive(Default)]
pub(super) struct Inbox {
    /// Logs that need a new resume point, by address, with the bytes behind the old one.
    grown: IndexMap<usize, (Weak<dyn Flushable>, u64)>,
    grown_bytes: u64,
    /// Logs with so much in the journal that they should not wait for a checkpoint, by address.
    busy: IndexMap<usize, Weak<dyn Flushable>>,
    pub(super) is_stopping: bool,
}

impl Inbox {
    /// Whether a log with this number of bytes behind its resume point belongs here.
    pub(super) fn takes(unchecked_bytes: u64) -> bool {
        unchecked_bytes >= GROWN_BYTES
    }

    /// Returns whether the keeper must be woken.
    pub(super) fn on_grown(&mut self, log: &Log, bytes: u64) -> bool {
        let is_first = self.grown.is_empty();
        let known = self.grown.insert(super::queue::address(log), (Arc::downgrade(log), bytes));
        self.grown_bytes = self.grown_bytes - known.map_or(0, |(_, bytes)| bytes) + bytes;
        is_first || self.grown_bytes >= GROWN_TOTAL_BYTES
    }

    pub(super) fn on_busy(&mut self, log: &Log) {
        self.busy.insert(super::queue::address(log), Arc::downgrade(log));
    }
}

/// Logs to sync, and what follows.
struct Round {
    logs: Vec<Weak<dyn Flushable>>,
    then: Then,
    /// From this time on, the remaining logs are synced together.
    hurry_ms: MonotonicMs,
}

#[derive(Clone, Copy)]
enum Then {
    /// This number of the journal's files is free.
    Free(usize),
    Remove,
}

/// The state of the thread.
pub(super) struct Keeper {
    shared: Arc<Shared>,
    journal: Arc<Journal>,
    round: Option<Round>,
    /// When the grown logs are due.
    grown_ms: MonotonicMs,
    /// The end of the pause after an error.
    again_ms: MonotonicMs,
}

impl Keeper {
    pub(super) fn new(shared: Arc<Shared>, journal: Arc<Journal>) -> Self {
        let (grown_ms, again_ms) = (MonotonicMs::NEVER, shared.clock.monotonic_ms());
        Self { shared, journal, round: None, grown_ms, again_ms }
    }

    pub(super) fn pass(&mut self) -> Next {
        let (now_ms, is_stopping) =
            (self.shared.clock.monotonic_ms(), self.shared.inbox().is_stopping);
        let next_ms = if self.shared.failed.get().is_some() {
            // The journal may have the only copy of records now.
            MonotonicMs::NEVER
        } else if now_ms < self.again_ms && !is_stopping {
            self.again_ms
        } else {
            match self.step(now_ms) {
                Ok(None) => return Next::Now,
                Ok(Some(next_ms)) => next_ms,
                Err(error) => {
                    self.again_ms =
                        now_ms + if error.is_passing() { SHORTAGE_MS } else { ERROR_MS };
                    self.shared.report(error);
                    self.again_ms
                }
            }
        };
        match next_ms {
            _ if is_stopping => Next::Never,
            MonotonicMs::NEVER => Next::WhenWoken,
            _ => Next::After(next_ms.after(now_ms)),
        }
    }

    /// Does one step. If there is none, returns the time of the next.
    fn step(&mut self, now_ms: MonotonicMs) -> Result<Option<MonotonicMs>, StorageError> {
        let has_busy_logs = self.sync_busy_log()?;
        let journal = &self.journal;
        match (journal.next_chore(now_ms), self.round.take()) {
            (Chore::Create(len), round) => {
                self.round = round;
                journal.create_file(len).inspect_err(|_| journal.close())?;
            }
            (_, Some(round)) => self.continue_round(round, now_ms)?,
            (Chore::Checkpoint, None) => {
                let (logs, files) = journal.begin_checkpoint(now_ms)?;
                let hurry_ms = if logs.len() > PACED_LOGS_MAX { now_ms } else { now_ms + PACED_MS };
                self.round = Some(Round { logs, then: Then::Free(files), hurry_ms });
            }
            (Chore::Remove, None) => {
                let logs = journal.begin_removal();
                self.round = Some(Round { logs, then: Then::Remove, hurry_ms: now_ms });
            }
            (Chore::Rest(until_ms), None) => {
                let Some(logs) = self.take_grown(now_ms) else {
                    return Ok((!has_busy_logs).then_some(until_ms.min(self.grown_ms)));
                };
                self.round = Some(Round { logs, then: Then::Free(0), hurry_ms: now_ms });
            }
        }
        Ok(None)
    }

    /// Syncs the segment of the first busy log. Returns whether others wait.
    fn sync_busy_log(&self) -> Result<bool, StorageError> {
        let mut inbox = self.shared.inbox();
        if inbox.is_stopping {
            return Ok(false);
        }
        let (first, has_more) = (inbox.busy.shift_remove_index(0), !inbox.busy.is_empty());
        drop(inbox);
        if let Some(log) = first.and_then(|(_, log)| log.upgrade())
            && let Some(work) = log.begin_background(&self.journal, Reach::Segment)?
            && !work.is_whole()
        {
            self.perform(vec![(log, work)])?;
        }
        Ok(has_more)
    }

    fn take_grown(&mut self, now_ms: MonotonicMs) -> Option<Vec<Weak<dyn Flushable>>> {
        let mut inbox = self.shared.inbox();
        if inbox.grown.is_empty() || inbox.is_stopping {
            return None;
        }
        self.grown_ms = self.grown_ms.min(now_ms + GROWN_MS);
        if now_ms < self.grown_ms && inbox.grown_bytes < GROWN_TOTAL_BYTES {
            return None;
        }
        (self.grown_ms, inbox.grown_bytes) = (MonotonicMs::NEVER, 0);
        Some(inbox.grown.drain(..).map(|(_, (log, _))| log).collect())
    }

    fn continue_round(
        &mut self,
        mut round: Round,
        now_ms: MonotonicMs,
    ) -> Result<(), StorageError> {
        if !round.logs.is_empty() {
            let synced = self.sync_some(&mut round, now_ms);
            self.round = Some(round);
            return synced;
        }
        match round.then {
            Then::Free(0) => Ok(()),
            Then::Free(files) => {
                self.journal.free_file().inspect_err(|_| self.journal.close())?;
                self.round = Some(Round { then: Then::Free(files - 1), ..round });
                Ok(())
            }
            Then::Remove => self.journal.remove_files(),
        }
    }

    /// Syncs many logs together, or else the last one. Those that are done leave the list.
    fn sync_some(&self, round: &mut Round, now_ms: MonotonicMs) -> Result<(), StorageError> {
        let Round { logs, hurry_ms, .. } = round;
        let must_hurry = now_ms >= *hurry_ms || self.journal.is_short();
        let is_bulk = must_hurry && self.shared.can_bulk && logs.len() >= BULK_LEN_MIN;
        let (reach, rest) =
            if is_bulk { (Reach::FileSystem, 0) } else { (Reach::Log, logs.len() - 1) };
        let mut works = Vec::new();
        // A log without an owner was deleted.
        for log in logs[rest..].iter().filter_map(Weak::upgrade) {
            works.extend(log.begin_background(&self.journal, reach)?.map(|work| (log, work)));
        }
        // Otherwise each log whose files were closed would sync the whole file system again.
        if works.iter().any(|(_, work)| work.is_whole()) {
            *hurry_ms = now_ms;
        }
        self.perform(works)?;
        logs.truncate(rest);
        Ok(())
    }

    fn perform(&self, works: Vec<(Log, BackgroundSync)>) -> Result<(), StorageError> {
        let (disk, dir) = (&*self.shared.disk, self.journal.dir());
        match &works[..] {
            [] => {}
            [(_, work)] => work.perform(disk)?,
            _ => disk.sync_filesystem(dir).map_err(StorageError::disk(dir))?,
        }
        if self.shared.failed.get().is_none() {
            works.into_iter().for_each(|(log, work)| log.end_background(work));
        }
        Ok(())
    }
}
