//! Appends batches to a partition so that they keep their offsets.
//!
//! Every request names the end that the log must have. If the log has another end, because a
//! response was lost or an earlier attempt got that far, the import finds the batch that ends there
//! and compares it with the leader's. So it never doubles a batch, and never continues a log that
//! another client has written to.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::{BrokerId, ErrorCode, Offset, TopicPartition, Uuid};
use kalda_protocol::messages::write_txn_markers::{ImportPartition, ImportResult};
use kalda_records::{BatchBuilder, BatchOptions, BatchView, IMPORT_STEP_MAX};

use crate::batches::{self, FetchLimits, Position};
use crate::error::{check, refuse, waiting_for};
use crate::leaders::Leaders;
use crate::retries::Retries;
use crate::{Error, Result};

/// The size of a request. The leader validates it on an event loop.
const REQUEST_BYTES: usize = 2 * 1024 * 1024;
/// The partitions in a request, far below the limit of a small broker.
pub(crate) const REQUEST_PARTITIONS: usize = 500;
/// How long a leader may take to find a batch, for example in an object store.
const STORE_WAIT: Duration = Duration::from_secs(2);

pub(crate) struct Import {
    leaders: Arc<Leaders>,
    name: TopicPartition,
    topic_id: Uuid,
    /// The offset after the last batch that was pushed.
    next: i64,
    /// The log end offset of the leader.
    log_end: i64,
    /// Whether the log is known to end with a batch of this import.
    is_own: bool,
    pending: Vec<Bytes>,
    pending_bytes: usize,
}

impl Import {
    pub(crate) fn new(leaders: &Arc<Leaders>, name: TopicPartition, topic_id: Uuid) -> Self {
        let (leaders, pending) = (Arc::clone(leaders), Vec::new());
        Self {
            leaders,
            name,
            topic_id,
            next: 0,
            log_end: 0,
            is_own: true,
            pending,
            pending_bytes: 0,
        }
    }

    /// Continues a log that ends at `end`.
    pub(crate) fn after(self, end: i64) -> Self {
        Self { next: end, log_end: end, ..self }
    }

    /// Learns how far an earlier attempt got.
    pub(crate) async fn resume(&mut self) -> Result<()> {
        self.flush(0).await
    }

    /// Skips batches up to `end` if the log has them and at least one more. Returns whether it did.
    pub(crate) fn skip_to(&mut self, end: i64) -> bool {
        let is_there = end < self.log_end;
        if is_there {
            self.next = self.next.max(end);
        }
        is_there
    }

    /// Adds a whole batch with higher offsets than the last.
    pub(crate) async fn push(&mut self, batch: Bytes) -> Result<()> {
        let view = view(&batch);
        let (base, next) = (view.base_offset().0, view.next_offset().0);
        while let Some(filler) = filler(self.next, base..next) {
            self.add(filler).await?;
        }
        self.add(batch).await
    }

    /// Gives the log its start offset, and an end offset of at least `end`. Returns the end offset.
    pub(crate) async fn finish(mut self, start: i64, end: i64) -> Result<i64> {
        if self.next < end.max(start) {
            self.push(empty_batch(end.max(start) - 1)).await?;
        }
        self.flush(start).await?;
        if self.is_own && self.log_end == self.next { Ok(self.next) } else { self.foreign() }
    }

    async fn add(&mut self, batch: Bytes) -> Result<()> {
        self.next = view(&batch).next_offset().0;
        self.pending_bytes += batch.len();
        self.pending.push(batch);
        if self.pending_bytes >= REQUEST_BYTES { self.flush(0).await } else { Ok(()) }
    }

    /// Returns when the pending batches are committed, or are below the end of the log.
    pub(crate) async fn flush(&mut self, log_start_offset: i64) -> Result<()> {
        let mut pending = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        loop {
            let there =
                pending.partition_point(|batch| view(batch).next_offset().0 <= self.log_end);
            if let Some(last) = pending[..there].last().filter(|_| !self.is_own)
                && view(last).next_offset().0 == self.log_end
            {
                self.is_own = Retries::default().repeat(|| self.is_in_log(last)).await?;
            }
            pending.drain(..there);
            match (self.is_own, self.next < self.log_end) {
                (false, true) => return Ok(()),
                (false, false) => return self.foreign(),
                (true, _) => {}
            }
            let import = self.request(&pending, log_start_offset);
            let result = Retries::default().repeat(|| self.send(&import)).await?;
            if result.log_end_offset < self.log_end {
                return refuse(format!(
                    "{} has lost records during the restore; start it again",
                    self.name
                ));
            }
            (self.log_end, self.is_own) = (result.log_end_offset, result.is_appended);
            if result.is_appended {
                return Ok(());
            }
        }
    }

    /// [`Import::flush`] for many partitions. They share their requests, because each request waits for the followers.
    pub(crate) async fn flush_all(all: Vec<&mut Self>, log_start_offset: i64) -> Result<()> {
        let mut requests = Vec::<(BrokerId, Vec<&mut Self>)>::new();
        let mut alone = Vec::new();
        for import in all {
            let leader = import.leaders.of(import.topic_id, import.name.partition);
            let is_next = import
                .pending
                .first()
                .is_some_and(|first| view(first).next_offset().0 > import.log_end);
            let Some(leader) = leader.filter(|_| import.is_own && is_next) else {
                alone.push(import);
                continue;
            };
            let has_room = |others: &[&mut Self]| {
                let bytes: usize = others.iter().map(|other| other.pending_bytes).sum();
                others.len() < REQUEST_PARTITIONS && bytes + import.pending_bytes <= REQUEST_BYTES
            };
            match requests
                .iter_mut()
                .rfind(|(to, _)| *to == leader)
                .filter(|(_, others)| has_room(others))
            {
                Some((_, others)) => others.push(import),
                None => requests.push((leader, vec![import])),
            }
        }
        for (leader, imports) in requests {
            let wanted = imports
                .iter()
                .map(|import| import.request(&import.pending, log_start_offset))
                .collect();
            let results = batches::import(&imports[0].leaders.admin, leader, wanted).await;
            let mut results = results.unwrap_or_default().into_iter();
            for import in imports {
                match results.next().filter(|result| result.is_appended && result.error_code == 0) {
                    Some(result) => {
                        (import.pending, import.pending_bytes) = (Vec::new(), 0);
                        import.log_end = result.log_end_offset;
                    }
                    // It continues as after a lost response.
                    None => alone.push(import),
                }
            }
        }
        for import in alone {
            import.flush(log_start_offset).await?;
        }
        Ok(())
    }

    /// The size of the batches that the leader does not have yet.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    fn request(&self, batches: &[Bytes], log_start_offset: i64) -> ImportPartition {
        ImportPartition {
            topic_id: self.topic_id,
            partition_index: self.name.partition,
            log_end_offset: self.log_end,
            records: batches.concat().into(),
            log_start_offset,
            is_mirrored: false,
        }
    }

    async fn send(&self, import: &ImportPartition) -> Result<ImportResult> {
        let attempt = async {
            let leader = self.leaders.known(&self.name, self.topic_id)?;
            let imports = vec![import.clone()];
            let result = batches::import(&self.leaders.admin, leader, imports).await?.remove(0);
            // The leader may not have seen the reservation yet.
            if result.error_code == ErrorCode::UnknownProducerId.code() {
                return Err(waiting_for(format!(
                    "the leader of {} to reserve producer ids",
                    self.name
                )));
            }
            check(result.error_code, result.error_message.clone())
                .map_err(Error::about(&self.name))?;
            Ok(result)
        };
        self.refreshing(attempt.await).await
    }

    async fn is_in_log(&self, batch: &Bytes) -> Result<bool> {
        let own = view(batch);
        let found = self.batch_at(own.last_offset().0).await?;
        // The log may have its start offset already, or retention may have removed all of it.
        Ok(found.is_none_or(|it| {
            (view(&it).base_offset(), view(&it).crc()) == (own.base_offset(), own.crc())
        }))
    }

    /// The leader's batch with this offset, or the next one. `None` if the offset is outside of the log.
    pub(crate) async fn batch_at(&self, offset: i64) -> Result<Option<Bytes>> {
        let (name, topic_id) = (self.name.clone(), self.topic_id);
        let at = Position { name, topic_id, offset, last_epoch: None, bytes_max: 1 };
        let attempt = async {
            let data =
                self.leaders.fetch(at, FetchLimits::uncommitted(STORE_WAIT, i32::MAX)).await?;
            if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                return Ok(None);
            }
            check(data.error_code, None).map_err(Error::about(&self.name))?;
            let records = data.records.unwrap_or_default();
            let found = BatchView::new(&records).map_err(|_| waiting_for(&self.name))?;
            Ok(Some(records.slice(..found.size())))
        };
        self.refreshing(attempt.await).await
    }

    async fn refreshing<T>(&self, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(Error::is_retriable) {
            self.leaders.refresh().await?;
        }
        result
    }

    fn foreign<T>(&self) -> Result<T> {
        refuse(format!(
            "a client has written to {} during the restore: stop it, delete the topic, and restore again",
            self.name
        ))
    }
}

/// The empty batch that a log with this end needs first, if a batch with these offsets is too far.
pub(crate) fn filler(end: i64, batch: std::ops::Range<i64>) -> Option<Bytes> {
    (batch.end - end >= IMPORT_STEP_MAX && end < batch.start)
        .then(|| empty_batch((end + IMPORT_STEP_MAX / 2).min(batch.start - 1)))
}

/// A batch without records, as compaction leaves them. It makes a log end after `offset`.
pub(crate) fn empty_batch(offset: i64) -> Bytes {
    let options = BatchOptions { base_offset: Offset(offset), ..BatchOptions::default() };
    BatchBuilder::new(options).build().expect("nothing is compressed")
}

pub(crate) fn view(batch: &Bytes) -> BatchView<'_> {
    BatchView::new(batch).expect("callers push whole batches")
}
