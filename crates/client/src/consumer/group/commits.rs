//! The commits of a group consumer: automatic, on request, and of marked records only.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::GroupConsumer;
use super::link::Member;
use super::marker::Marker;
use super::progress::Progress;
use super::sending::Commit;
use crate::consumer::ConsumedRecord;
use crate::coordinator;
use crate::group_offsets::{self, CommittedOffset, CommittedOffsets, Selection};
use crate::ongoing::Ongoing;
use crate::{Error, Result};

/// The least time to the next automatic commit after one that failed or had nothing to commit.
const COMMIT_PAUSE: Duration = Duration::from_millis(20);
/// A commit without a response can still arrive after a later one, and set the offsets back. So after a failure the
/// consumer commits this many more times, with this pause, even if its positions have not changed.
const REPEATS: u32 = 12;
const REPEAT_PAUSE: Duration = Duration::from_secs(5);

/// What the consumer has committed, and what it will commit.
#[derive(Debug)]
pub(super) struct Commits {
    /// The marked offsets, if only these are committed.
    pub(super) marked: Option<Arc<Mutex<CommittedOffsets>>>,
    /// The records that are not finished, if the application finishes them in any order.
    pub(super) marker: Option<Marker>,
    /// The commit that the application requested last.
    requested: Ongoing<CommittedOffsets, Result<()>>,
    /// The automatic commit in flight, if any, and when the next is due.
    pub(super) running: JoinSet<Result<()>>,
    pub(super) due: Instant,
    /// The last committed offset of each partition.
    pub(super) done: BTreeMap<TopicPartition, i64>,
    /// How many of the [`REPEATS`] are left, and when the next is due.
    repeats: u32,
    repeat_at: Instant,
}

impl Commits {
    pub(super) fn new(marks_offsets: bool) -> Self {
        Self {
            marked: marks_offsets.then(Arc::default),
            marker: None,
            requested: Ongoing::default(),
            running: JoinSet::new(),
            due: Instant::now(),
            done: BTreeMap::new(),
            repeats: 0,
            repeat_at: Instant::now(),
        }
    }

    /// For the stand-in of a consumer during a rebalance.
    pub(super) fn sharing_marks(other: &Self) -> Self {
        Self { marked: other.marked.clone(), marker: other.marker.clone(), ..Self::new(false) }
    }

    /// The marks of the last automatic commit are committed. Returns whether there were any.
    fn on_marks_committed(&self) -> bool {
        self.marker.as_ref().is_some_and(|marker| marker.with(Progress::on_committed))
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.done.remove(partition);
        if let Some(marked) = &self.marked {
            marked.lock().remove(partition);
        }
        if let Some(marker) = &self.marker {
            marker.with(|progress| progress.forget(partition));
        }
    }
}

impl GroupConsumer {
    /// Commits the positions of all assigned partitions: the offsets after the records of the last
    /// poll. With `enable.auto.offset.store=false` it commits the marked offsets instead.
    ///
    /// # Errors
    /// The coordinator returns an error, for example because the partitions were assigned to
    /// another member, or does not respond within `default.api.timeout.ms`.
    pub async fn commit(&mut self) -> Result<()> {
        self.forget_deleted();
        let offsets = self.offsets_to_commit();
        if offsets.is_empty() {
            return Ok(());
        }
        self.commit_offsets(&offsets).await
    }

    /// Commits these offsets. An offset is that of the next record to read: the offset of the last
    /// processed record plus 1. If a topic was deleted and created again since the consumer read it,
    /// the new topic does not get the offsets.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn commit_offsets(&mut self, offsets: &CommittedOffsets) -> Result<()> {
        let (cluster, shared) = (Arc::clone(&self.cluster), Arc::clone(&self.shared));
        let (group, is_member) = (self.group.group_id.clone(), self.is_member);
        let sent = || {
            let commit = Commit::new(offsets.clone(), &self.consumer);
            async move {
                let member = || shared.member_if(is_member);
                coordinator::with_retries(&cluster, async || {
                    let before = member();
                    let sent = commit.send(&cluster, &group, &before.committer).await;
                    sent.map_err(|error| explained(error, &before, &member()))
                })
                .await
            }
        };
        self.commits.requested.result(offsets.clone(), sent).await?;
        let done = offsets.iter().map(|(partition, at)| (partition.clone(), at.offset));
        self.commits.done.extend(done);
        Ok(())
    }

    /// The committed offsets of these partitions. Partitions without one are left out.
    ///
    /// # Errors
    /// The coordinator returns an error, or does not respond within `default.api.timeout.ms`.
    pub async fn committed(&self, partitions: &[TopicPartition]) -> Result<CommittedOffsets> {
        if partitions.is_empty() {
            return Ok(CommittedOffsets::new());
        }
        let (cluster, group) = (Arc::clone(&self.cluster), self.group.group_id.clone());
        let partitions = partitions.to_vec();
        let fetch = async move {
            coordinator::with_retries(&cluster, async || {
                let (_, connection) = coordinator::reach(&cluster, &group).await?;
                group_offsets::fetch(&connection, &group, Selection::Stable(&partitions)).await
            })
            .await
        };
        // As a task, because a rebalance that waits for this also goes on between short polls.
        Ongoing::default().result((), || fetch).await
    }

    /// Marks a record and all before it in its partition as processed. The next commit, automatic or
    /// not, includes it. Does nothing if the partition was revoked in the meantime.
    ///
    /// # Errors
    /// The consumer commits positions. Set `enable.auto.offset.store=false` to commit marks.
    pub fn mark(&mut self, record: &ConsumedRecord) -> Result<()> {
        if let Some(marker) = &self.commits.marker {
            marker.with(|progress| progress.on_done_up_to(record));
            return Ok(());
        }
        let Some(marked) = &self.commits.marked else {
            let what = "this consumer commits its positions: set enable.auto.offset.store=false to commit marked records";
            return Err(Error::InvalidArgument(what.to_owned()));
        };
        if self.assigned.contains(&record.partition) {
            let next = CommittedOffset::after(record);
            let mut marked = marked.lock();
            let known = marked.entry(record.partition.clone()).or_insert_with(|| next.clone());
            if known.offset < next.offset {
                *known = next;
            }
        }
        Ok(())
    }

    /// What [`commit`](Self::commit) commits now. For a transaction, pass it to
    /// [`Producer::send_offsets`](crate::Producer::send_offsets) instead, with
    /// [`group_metadata`](Self::group_metadata).
    #[must_use]
    pub fn offsets_to_commit(&self) -> CommittedOffsets {
        if let Some(marked) = &self.commits.marked
            && self.commits.marker.is_none()
        {
            return marked.lock().clone();
        }
        let position = |partition: &TopicPartition| {
            let marker = self.commits.marker.as_ref();
            let unfinished = marker
                .and_then(|marker| marker.with(|progress| progress.first_unfinished(partition)));
            if let Some(unfinished) = unfinished {
                return Some((partition.clone(), unfinished));
            }
            let offset = self.consumer.position(partition)?.0;
            let leader_epoch = self.consumer.position_epoch(partition).map(|epoch| epoch.0);
            let committed = CommittedOffset { leader_epoch, ..CommittedOffset::at(offset) };
            Some((partition.clone(), committed))
        };
        self.assigned.iter().filter_map(position).collect_tree()
    }

    pub(super) fn commit_interval(&self) -> Duration {
        Duration::from_millis(self.group.auto_commit_interval_ms.unwrap_or_default())
    }

    /// Whether an automatic commit may be started.
    pub(super) fn can_commit(&self) -> bool {
        let is_automatic = self.group.auto_commit_interval_ms.is_some();
        is_automatic && self.is_member && self.commits.running.is_empty()
    }

    /// Returns whether it found that marks are committed already.
    pub(super) fn commit_if_due(&mut self) -> bool {
        let now = Instant::now();
        if !self.can_commit() || now < self.commits.due {
            return false;
        }
        self.commits.due = now + self.commit_interval();
        if let Some(marker) = &self.commits.marker {
            marker.with(Progress::on_commit);
        }
        if self.commits.repeats > 0 && now >= self.commits.repeat_at {
            self.commits.repeats -= 1;
            self.commits.repeat_at = now + REPEAT_PAUSE;
            self.commits.done.clear();
        }
        let offsets = self.offsets_to_commit();
        let done = &self.commits.done;
        if offsets.iter().all(|(at, to)| done.get(at) == Some(&to.offset)) {
            self.commits.due = now + self.commit_interval().max(COMMIT_PAUSE);
            return self.commits.on_marks_committed();
        }
        self.commits.done.extend(offsets.iter().map(|(at, to)| (at.clone(), to.offset)));
        self.commits.requested.forget();
        let (cluster, group) = (Arc::clone(&self.cluster), self.group.group_id.clone());
        let committer = self.shared.member().committer;
        let commit = Commit::new(offsets, &self.consumer);
        self.commits.running.spawn(async move { commit.send(&cluster, &group, &committer).await });
        false
    }

    /// Forgets the marks in topics that were deleted and created again. Returns whether there were such topics.
    pub(super) fn forget_deleted(&mut self) -> bool {
        let replaced = std::mem::take(&mut self.consumer.replaced);
        replaced.iter().for_each(|partition| self.commits.forget(partition));
        !replaced.is_empty()
    }

    pub(super) fn on_committed(&mut self, outcome: Result<()>) {
        if outcome.is_ok() {
            self.commits.on_marks_committed();
        }
        if let Err(error) = outcome {
            self.commits.due = Instant::now() + self.commit_interval().max(COMMIT_PAUSE);
            // The next commit must include all positions.
            self.commits.done.clear();
            self.commits.repeats = REPEATS;
            self.commits.repeat_at = Instant::now() + REPEAT_PAUSE;
            tracing::warn!(
                "an automatic commit of the group {} failed: {error}",
                self.group.group_id
            );
        }
    }

    /// The last automatic commit before partitions are revoked or the consumer closes.
    pub(super) async fn commit_before_revoking(&mut self) -> Result<()> {
        if self.group.auto_commit_interval_ms.is_none() {
            return Ok(());
        }
        // An earlier commit must not arrive after this one.
        while let Some(done) = self.commits.running.join_next().await {
            self.on_committed(done.unwrap_or(Err(Error::Closed)));
        }
        self.commit().await
    }
}

/// While the members join again, the generation of a commit can be outdated. A retry with the next
/// generation succeeds, because a cooperative member keeps its partitions until then. Other members
/// were removed from the group.
fn explained(error: Error, before: &Member, now: &Member) -> Error {
    let Some(code) = error.code() else { return error };
    match code {
        ErrorCode::IllegalGeneration if now.is_rebalancing || now != before => {
            ErrorCode::RebalanceInProgress.into()
        }
        ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
            let message = "The offsets are not committed, because the group has removed this member and others may have its partitions. Poll again to get partitions. If this happens often, raise max.poll.interval.ms or lower max.poll.records.";
            Error::Api { code, message: message.to_owned() }
        }
        _ => error,
    }
}
