//! One thread of the group commit: takes logs from the queue, syncs them and notifies them.

use std::sync::Arc;
use std::time::Duration;

use kalda_env::Next;

use crate::error::{Blame, StorageError};
use crate::log::{FlushWork, Flushed, perform_all};

use super::queue::Done;
use super::{Log, Route, Shared};

/// The pause before a retry when a resource ran out.
const AGAIN: Duration = Duration::from_millis(100);
/// A busy thread repeats what it has put off after this number of syncs.
const SYNCS_BEFORE_AGAIN: usize = 64;

/// The state of one thread.
pub(super) struct Syncer {
    shared: Arc<Shared>,
    place: usize,
    /// The logs that this thread holds. The first ones have a sync in `works`.
    logs: Vec<Log>,
    works: Vec<FlushWork>,
    /// Logs that wait for a resource. The others continue.
    put_off: Vec<Log>,
    /// The number of syncs since the first of them was put off.
    syncs: usize,
    /// Empty between the passes. Kept for its capacity.
    done: Done,
}

impl Syncer {
    pub(super) fn new(shared: Arc<Shared>, place: usize) -> Self {
        Self {
            shared,
            place,
            logs: Vec::new(),
            works: Vec::new(),
            put_off: Vec::new(),
            syncs: 0,
            done: Done::default(),
        }
    }

    /// Performs the syncs that the previous pass has begun, and begins the next ones.
    pub(super) fn pass(&mut self) -> Next {
        let has_rested = self.works.is_empty();
        if !has_rested {
            self.sync();
        }
        if has_rested || self.syncs >= SYNCS_BEFORE_AGAIN {
            self.repeat_put_off();
        }
        loop {
            std::mem::swap(&mut self.logs, &mut self.done.logs);
            let next = self.shared.next(self.place, &self.done, &mut self.logs);
            self.done.logs.clear();
            self.done.bytes = 0;
            match next {
                None => self.begin(),
                Some(Next::Never) => return Next::Never,
                // The other logs wait for this thread to end the pause between two rounds.
                Some(Next::After(time)) if time < AGAIN => return Next::After(time),
                Some(_) if !self.put_off.is_empty() => return Next::After(AGAIN),
                Some(next) => return next,
            }
            if !self.works.is_empty() {
                return Next::Now;
            }
        }
    }

    fn repeat_put_off(&mut self) {
        self.syncs = 0;
        if !self.put_off.is_empty() {
            let mut queue = self.shared.lock();
            self.put_off.iter().for_each(|log| queue.add(log, Route::Direct));
            drop(queue);
            self.put_off.clear();
        }
    }

    /// Lists what to sync. Later appends belong to the next sync.
    fn begin(&mut self) {
        let is_bulk = self.logs.len() > 1;
        for index in 0..self.logs.len() {
            if let Some(mut work) = self.begin_one(index) {
                if is_bulk {
                    work.leave_files();
                }
                self.logs.swap(self.works.len(), index);
                self.works.push(work);
            }
        }
    }

    fn begin_one(&mut self, index: usize) -> Option<FlushWork> {
        let log = &self.logs[index];
        if let Some(error) = self.shared.failed.get() {
            log.on_flush_error(error);
            return None;
        }
        match log.take_dirty() {
            Ok(work) => return work,
            Err(error) if error.shortage().is_some() => {
                (self.shared.on_error)(&error);
                self.put_off.push(Arc::clone(log));
            }
            Err(error) => self.shared.on_failed(log, error),
        }
        None
    }

    /// Performs the syncs, and notifies the logs.
    fn sync(&mut self) {
        let disk = &*self.shared.disk;
        self.syncs += 1;
        if let ([work], [log, ..]) = (&self.works[..], &self.logs[..]) {
            let result = work.perform(disk);
            self.shared.on_synced(log, result, &mut self.put_off);
        } else {
            match perform_all(&self.works, disk) {
                Ok(all) => {
                    for (log, done) in self.logs.iter().zip(all) {
                        self.shared.on_synced(log, Ok(done), &mut self.put_off);
                    }
                }
                Err(error) => self.on_error_of_many(error),
            }
        }
        self.done.bytes = self.works.drain(..).map(|work| work.new_bytes()).sum();
    }

    fn on_error_of_many(&mut self, error: StorageError) {
        let logs = &self.logs[..self.works.len()];
        match error.blame() {
            Blame::Disk => {
                self.shared.fail(error);
                let error = self.shared.failed.get().expect("it was set in the line above");
                logs.iter().for_each(|log| log.on_flush_error(error));
            }
            Blame::Shortage(_) => {
                (self.shared.on_error)(&error);
                logs.iter().for_each(|log| log.on_put_off());
                self.put_off.extend_from_slice(logs);
            }
            // Find out which log it is.
            Blame::Files => {
                for log in logs {
                    log.on_put_off();
                    match log.take_dirty() {
                        Ok(None) => {}
                        Ok(Some(work)) => {
                            let result = work.perform(&*self.shared.disk);
                            self.shared.on_synced(log, result, &mut self.put_off);
                        }
                        Err(error) => self.shared.on_failed(log, error),
                    }
                }
            }
        }
    }
}

impl Shared {
    /// Notes an error of the disk. From here on, no sync counts.
    pub(super) fn fail(&self, error: StorageError) {
        let mut is_first = false;
        let first = self.failed.get_or_init(|| {
            is_first = true;
            error
        });
        if is_first {
            (self.on_error)(first);
        }
    }

    /// A log cannot be synced, and a retry would not help.
    fn on_failed(&self, log: &Log, error: StorageError) {
        if error.blame() != Blame::Disk {
            return log.on_flush_error(&error);
        }
        self.fail(error);
        log.on_flush_error(self.failed.get().expect("it was set in the line above"));
    }

    fn on_synced(&self, log: &Log, result: Result<Flushed, StorageError>, put_off: &mut Vec<Log>) {
        match (result, self.failed.get()) {
            // The error may be the reason why this sync had nothing left to write.
            (Ok(_) | Err(_), Some(error)) => log.on_flush_error(error),
            (Ok(done), None) => self.on_flushed(log, done),
            (Err(error), None) if error.shortage().is_some() => {
                (self.on_error)(&error);
                log.on_put_off();
                put_off.push(Arc::clone(log));
            }
            (Err(error), None) => self.on_failed(log, error),
        }
    }
}
