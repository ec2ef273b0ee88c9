//! How the flusher of a log directory flushes a partition, and how a flush is queued.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kalda_model::MonotonicMs;
use kalda_protocol::ErrorCode;
use kalda_storage::{
    BackgroundSync, Blame, FlushWork, Flushable, Flushed, Journal, Reach, StorageError, Taken,
};

use super::{HostedPartition, State};

impl Flushable for HostedPartition {
    fn take_dirty(&self) -> Result<Option<FlushWork>, StorageError> {
        // Cleared first, so that later appends queue another pass.
        self.is_queued.store(false, Ordering::Release);
        let mut state = self.state.lock();
        if state.gone.is_some() {
            return Ok(None);
        }
        if state.is_flushing {
            // After a move, the flushers of both directories may know this partition. They take
            // turns.
            state.flush_again = true;
            return Ok(None);
        }
        if state.log.is_interrupted() {
            self.try_resume(&mut state)?;
        }
        state.unflushed_since_ms = None;
        // Records in the journal wait for its checkpoint.
        let may_wait = !std::mem::take(&mut state.must_sync_files) && state.log.is_flushed();
        let work = if may_wait { None } else { state.log.take_dirty()? };
        match work {
            Some(_) => self.on_flush_begun(&mut state),
            // The log may have synced itself, to close its files or to repair them.
            None => self.on_durable(&mut state),
        }
        Ok(work)
    }

    fn take_for_journal(&self, journal: &Journal) -> Taken {
        let mut state = self.state.lock();
        if state.gone.is_some() || state.log.is_interrupted() || state.must_sync_files {
            return Taken::Refused;
        }
        let taken = match state.is_flushing {
            true => Taken::Nothing,
            false => state.log.take_for_journal(journal),
        };
        match taken {
            // The partition stays marked, and goes to the other queue.
            Taken::Refused | Taken::TooLarge => return taken,
            Taken::Copied(_) => self.on_flush_begun(&mut state),
            Taken::Nothing if state.is_flushing => state.flush_again = true,
            Taken::Nothing => self.on_durable(&mut state),
        }
        // Under the lock, so that later appends queue another pass.
        self.is_queued.store(false, Ordering::Release);
        taken
    }

    fn on_flushed(&self, done: Flushed) {
        let directory = self.directory();
        let mut state = self.state.lock();
        let flushed_us = directory.clock.monotonic_us() - state.flush_begun_us;
        directory.flushes.record_us(u64::try_from(flushed_us).unwrap_or(0));
        state.is_flushing = false;
        self.flush_ended.notify_all();
        state.log.on_flushed(done);
        if std::mem::take(&mut state.flush_again)
            && let Some(me) = self.me.upgrade()
        {
            me.queue_on(state.log.route());
        }
        self.on_durable(&mut state);
        if let Some(mut segments) = state.log.plan_witnesses() {
            drop(state);
            segments.look();
            self.state.lock().log.store_witnesses(segments);
        }
    }

    fn begin_background(
        &self,
        journal: &Journal,
        reach: Reach,
    ) -> Result<Option<BackgroundSync>, StorageError> {
        // Also for a partition that serves nothing: it may be waiting for its rename.
        let mut state = self.state.lock();
        match std::ptr::eq(&*self.directory().journal, journal) {
            true => state.log.begin_background(reach),
            false => Ok(None),
        }
    }

    fn end_background(&self, work: BackgroundSync) {
        let mut state = self.state.lock();
        state.log.end_background(work);
        if state.gone.is_none() && !state.log.is_interrupted() {
            self.on_durable(&mut state);
        }
    }

    fn postpone_roll(&self) -> bool {
        self.directory().roller.postpone(&self.me)
    }

    fn on_put_off(&self) {
        let mut state = self.state.lock();
        state.is_flushing = false;
        self.flush_ended.notify_all();
        // A new segment does not fit on the disk. Its records stay in the log, because followers may have them.
        if state.log.has_backlog() && self.directory().is_full() {
            let flushed = state.log.flushed_offset();
            for wait in state.produce_waits.extract_if(.., |wait| wait.end > flushed) {
                wait.fail(ErrorCode::KafkaStorageError);
            }
        }
    }

    fn on_flush_error(&self, error: &StorageError) {
        let mut state = self.state.lock();
        state.is_flushing = false;
        self.flush_ended.notify_all();
        state.log.on_flush_error(error);
        if error.blame() == Blame::Files && state.gone.is_none() {
            let code = self.on_error(&mut state, error);
            state.produce_waits.drain(..).for_each(|wait| wait.fail(code));
            state.notify_fetcher(self);
            return;
        }
        drop(state);
        self.retire(ErrorCode::KafkaStorageError);
    }
}

impl HostedPartition {
    /// In page-cache mode: moves a new segment from memory to its file, so that its records count as written.
    pub(crate) fn create_files(&self) {
        let Some(files) = self.with_state(|log, _| log.side_files()) else { return };
        let _repeated_by_the_flusher = files.catch_up_without_sync();
        let mut state = self.state.lock();
        if state.gone.is_none() && !state.log.is_interrupted() {
            self.on_durable(&mut state);
        }
    }

    fn on_flush_begun(&self, state: &mut State) {
        state.is_flushing = true;
        let directory = self.directory();
        directory.note_use();
        state.flush_begun_us = directory.clock.monotonic_us();
    }

    /// Notifies producers, consumers and the fetcher of the records that are durable.
    fn on_durable(&self, state: &mut State) {
        // After an interrupted append, the log may be longer than replication knows.
        let flushed = state.log.flushed_offset().min(state.partition.log_end());
        state.partition.set_backlog(state.log.has_backlog());
        let effects = state.partition.on_flushed(flushed);
        self.perform(state, effects);
        state.notify_fetcher(self);
    }

    /// In page-cache mode: queues a flush if the oldest unflushed record is older than `flush.ms`.
    /// Otherwise returns the time of the next check.
    pub fn flush_if_due(self: &Arc<Self>, now_ms: MonotonicMs) -> Option<MonotonicMs> {
        let state = self.state.lock();
        let due_ms = state.unflushed_since_ms? + state.log.config().flush_ms;
        drop(state);
        if due_ms > now_ms {
            return Some(due_ms);
        }
        self.queue_flush();
        None
    }
}
