//! The follower role: the offset to fetch from, and what the leader's response means for the log.
//!
//! A response counts only if nothing has changed since the request. A diverging log is truncated by
//! leader epochs, never to the high watermark (KIP-101, KIP-279, KIP-595).

use kalda_model::{BrokerId, LeaderEpoch, Offset};

use crate::effects::Effects;
use crate::partition::{Durability, Partition, Role};

/// The state of a replica that does not lead.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Following {
    /// It must not follow this leader, because it would lose committed records.
    is_stopped: bool,
}

/// What a follower fetches next.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct FetchPosition {
    /// The leader to fetch from.
    pub leader: BrokerId,
    /// The leader epoch of the request.
    pub leader_epoch: LeaderEpoch,
    /// The first offset to fetch: the end of the log. All records below it count as written.
    pub offset: Offset,
    /// The leader epoch of the last record; -1 for an empty log.
    pub last_fetched_epoch: LeaderEpoch,
}

/// What to do with the log after a Fetch response.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NextStep {
    /// Nothing: the response belongs to an outdated request.
    Stale,
    /// Truncate the log to this offset, ignore the rest of the response, and fetch again.
    Truncate(Offset),
    /// Append the records, except those with a later epoch than the request. Then apply the
    /// leader's high watermark and log start offset.
    Append,
    /// Delete the whole log and continue at this offset.
    StartOver(Offset),
    /// Fetch again.
    FetchAgain,
}

/// The range of the leader's log, when it lacks the requested offset.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct OutOfRange {
    /// The leader's log start offset.
    pub leader_start: Offset,
    /// The leader's log end offset.
    pub leader_end: Offset,
}

/// The leader lacks committed records: it lost its disk, or its election was unclean. The replica
/// stops following it, so as not to lose them too.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[error(
    "the leader's log ends at offset {leader_end}, but everything below {high_watermark} was committed"
)]
pub struct CommittedAtRisk {
    /// The offset that the log would be truncated to.
    pub leader_end: Offset,
    /// The high watermark, below which all records are committed.
    pub high_watermark: Offset,
}

impl Partition {
    /// What to fetch next, if `latest` is the last epoch in the log. `None` without a leader, or
    /// while part of the log does not count as written: the fetch offset tells the leader that all
    /// records below it do.
    #[must_use]
    pub fn fetch_position(&self, latest: Option<LeaderEpoch>) -> Option<FetchPosition> {
        let is_written = match self.durability() {
            Durability::Fsync => self.flushed >= self.log_end,
            Durability::PageCache => true,
        };
        (is_written && self.is_following()).then(|| FetchPosition {
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            offset: self.log_end,
            last_fetched_epoch: latest.unwrap_or(LeaderEpoch::UNKNOWN),
        })
    }

    /// Handles the leader's response to the fetch `requested`. `latest` is the last epoch in the
    /// log now. If the logs diverge, `diverging` is the leader's largest epoch not above the last
    /// fetched one, with its end offset there. `own_end` looks up the same in this log.
    ///
    /// # Errors
    /// The log would be truncated below the high watermark. The replica stops fetching until the
    /// next election.
    pub fn on_fetched(
        &mut self,
        requested: &FetchPosition,
        latest: Option<LeaderEpoch>,
        diverging: Option<(LeaderEpoch, Offset)>,
        own_end: impl FnOnce(LeaderEpoch) -> Option<(LeaderEpoch, Offset)>,
    ) -> Result<NextStep, CommittedAtRisk> {
        if !self.is_current(requested, latest) {
            return Ok(NextStep::Stale);
        }
        let Some((epoch, leader_end)) = diverging else { return Ok(NextStep::Append) };
        let target = match own_end(epoch) {
            // Both logs have the epoch: they agree up to the shorter end.
            Some((own, end)) if own == epoch => end.min(leader_end),
            // This log lacks the epoch: they can only agree before it.
            Some((_, end)) => end,
            None => leader_end,
        };
        self.truncate(target.min(self.log_end))
    }

    /// Handles OFFSET_OUT_OF_RANGE: `found` is the range that the leader has.
    ///
    /// # Errors
    /// As [`Partition::on_fetched`].
    pub fn on_out_of_range(
        &mut self,
        requested: &FetchPosition,
        latest: Option<LeaderEpoch>,
        found: OutOfRange,
    ) -> Result<NextStep, CommittedAtRisk> {
        if !self.is_current(requested, latest) {
            return Ok(NextStep::Stale);
        }
        if found.leader_end < self.log_end {
            return self.truncate(found.leader_end);
        }
        if found.leader_start > self.log_end {
            return Ok(NextStep::StartOver(found.leader_start));
        }
        Ok(NextStep::FetchAgain)
    }

    /// The log was truncated, or deleted and started again, and now ends at `log_end`. Everything
    /// below `flushed` is on disk.
    pub fn on_truncated(&mut self, log_end: Offset, flushed: Offset) {
        assert!(!self.is_leader(), "a leader never truncates its log");
        self.log_end = log_end;
        self.flushed = flushed;
        self.high_watermark = self.high_watermark.min(log_end);
        self.check();
    }

    /// The log was deleted and continues at `start`. The earlier records were committed, and the
    /// leader has deleted them too.
    pub fn on_started_over(&mut self, start: Offset) {
        self.on_truncated(start, start);
        // The high watermark must not be below the log start offset (KAFKA-9491).
        self.high_watermark = start;
    }

    /// Applies the leader's high watermark from a response, after its records are appended. On a
    /// follower the high watermark may go back.
    pub fn on_leader_high_watermark(
        &mut self,
        leader_high_watermark: Offset,
        log_start: Offset,
    ) -> Effects {
        if self.is_leader() {
            return Effects::default();
        }
        let known = leader_high_watermark.max(log_start).min(self.log_end);
        let has_grown = known > self.high_watermark;
        self.high_watermark = known;
        self.check();
        Effects { high_watermark: has_grown.then_some(known), ..Effects::default() }
    }

    /// Follows the same leader in a later epoch, whose metadata this replica has skipped. That broker
    /// refuses the fetches unless it did lead in this epoch.
    pub fn follow_in(&mut self, epoch: LeaderEpoch) {
        assert!(!self.is_leader(), "only the controller gives a leader its epoch");
        self.leader_epoch = self.leader_epoch.max(epoch);
    }

    /// Whether this replica follows a leader, even if it must flush before the next fetch.
    #[must_use]
    pub fn is_following(&self) -> bool {
        let is_assigned = self.replicas.contains(&self.local) && self.leader != BrokerId::NONE;
        is_assigned && matches!(&self.role, Role::Follower(following) if !following.is_stopped)
    }

    /// Whether it stopped fetching because the leader lacks committed records.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        matches!(&self.role, Role::Follower(following) if following.is_stopped)
    }

    /// Follows again if the topic now allows the loss of committed records. Returns whether it does.
    pub fn resume_if_loss_is_allowed(&mut self) -> bool {
        let resumes = self.is_stopped() && self.settings.unclean_leader_election;
        if resumes {
            self.role = Role::Follower(Following::default());
        }
        resumes
    }

    /// Whether the next fetch would be the same as `requested`: same leader, epoch and position
    /// (KAFKA-18991).
    #[must_use]
    pub fn is_current(&self, requested: &FetchPosition, latest: Option<LeaderEpoch>) -> bool {
        let Role::Follower(following) = &self.role else { return false };
        !following.is_stopped
            && requested.leader == self.leader
            && requested.leader_epoch == self.leader_epoch
            && requested.offset == self.log_end
            && requested.last_fetched_epoch == latest.unwrap_or(LeaderEpoch::UNKNOWN)
    }

    fn truncate(&mut self, target: Offset) -> Result<NextStep, CommittedAtRisk> {
        let is_allowed = self.is_recovering || self.settings.unclean_leader_election;
        if target < self.high_watermark && !is_allowed {
            self.role = Role::Follower(Following { is_stopped: true });
            let (leader_end, high_watermark) = (target, self.high_watermark);
            return Err(CommittedAtRisk { leader_end, high_watermark });
        }
        Ok(NextStep::Truncate(target))
    }
}
