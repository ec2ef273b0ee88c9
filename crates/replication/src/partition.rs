//! The replication state of one replica, and what both roles share (`kafka.cluster.Partition`).

use std::cmp::Ordering;

use kalda_model::{BrokerId, LeaderEpoch, MonotonicMs, Offset, PartitionEpoch};

use crate::effects::{Effects, NewRole, Refused};
use crate::follower::Following;
use crate::isr::IsrState;
use crate::leader::{Before, Leading};

/// When a record counts as written on a replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Durability {
    /// When it is on disk. The default, see `docs/decisions/0003-acknowledged-means-durable.md`.
    Fsync,
    /// When it is in the page cache, as in Kafka. Chosen with `flush.messages` or `flush.ms`.
    PageCache,
}

/// What a producer waits for (`acks`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Acks {
    /// Nothing; the broker does not respond.
    None,
    /// The leader has written the record.
    Leader,
    /// All in-sync replicas have written the record, and there are at least `min.insync.replicas`
    /// of them.
    All,
}

impl Acks {
    /// Decodes the value in a request: 0, 1 or -1.
    #[must_use]
    pub fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// The topic settings that affect replication.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Settings {
    /// When a record counts as written.
    pub durability: Durability,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// `unclean.leader.election.enable`: a leader may lack committed records.
    pub unclean_leader_election: bool,
    /// `replica.lag.time.max.ms`: how long a follower may lag and stay in the ISR.
    pub lag_time_max_ms: i64,
}

/// The state of a partition in the metadata.
#[derive(Clone, Copy, Debug)]
pub struct Metadata<'a> {
    /// The leader, or [`BrokerId::NONE`].
    pub leader: BrokerId,
    /// Grows with every election.
    pub leader_epoch: LeaderEpoch,
    /// Grows with every change.
    pub partition_epoch: PartitionEpoch,
    /// The assigned replicas.
    pub replicas: &'a [BrokerId],
    /// The in-sync replicas.
    pub isr: &'a [BrokerId],
    /// Whether the ELR has members: replicas outside of the ISR that may be elected.
    pub has_elr: bool,
    /// The leader was elected uncleanly and has not reported its recovery yet.
    pub is_recovering: bool,
}

/// The current role of this replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Role {
    Leader(Leading),
    Follower(Following),
}

/// One partition on one replica. All calls happen under the partition's lock.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Partition {
    pub(crate) local: BrokerId,
    pub(crate) leader: BrokerId,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The partition epoch of the last metadata update. Older updates are ignored.
    pub(crate) partition_epoch: PartitionEpoch,
    pub(crate) replicas: Vec<BrokerId>,
    /// The ISR that the controller has committed, and a pending change.
    pub(crate) isr: IsrState,
    /// Whether replicas outside of the ISR may be elected. They must have all committed records.
    pub(crate) has_elr: bool,
    pub(crate) is_recovering: bool,
    pub(crate) role: Role,
    /// The log end offset, including records that do not count as written yet.
    pub(crate) log_end: Offset,
    /// Everything below is on disk.
    pub(crate) flushed: Offset,
    /// Consumers read below it. It never goes back while this replica leads.
    pub(crate) high_watermark: Offset,
    pub(crate) settings: Settings,
    /// Whether the log has records that are not even in the page cache yet.
    has_backlog: bool,
}

impl Partition {
    /// A partition on the broker `local`. Its log ends at `log_end` and is completely on disk.
    /// `high_watermark` is the checkpointed one, or the log start offset.
    #[must_use]
    pub fn new(
        local: BrokerId,
        settings: Settings,
        log_end: Offset,
        high_watermark: Offset,
    ) -> Self {
        Self {
            local,
            leader: BrokerId::NONE,
            leader_epoch: LeaderEpoch::UNKNOWN,
            partition_epoch: PartitionEpoch(-1),
            replicas: Vec::new(),
            isr: IsrState::default(),
            has_elr: false,
            is_recovering: false,
            role: Role::Follower(Following::default()),
            log_end,
            flushed: log_end,
            high_watermark: high_watermark.min(log_end),
            settings,
            has_backlog: false,
        }
    }

    /// The topic's settings changed.
    pub fn on_settings(&mut self, settings: Settings) -> Effects {
        self.settings = settings;
        self.advance()
    }

    /// Applies the partition's state from the metadata. Outdated updates are ignored.
    ///
    /// If `Effects::new_role` is set, the caller must record the new leader epoch in the log before
    /// it serves requests. As leader, the epoch begins at the current log end offset.
    pub fn on_metadata(&mut self, metadata: &Metadata<'_>, now_ms: MonotonicMs) -> Effects {
        let is_older = metadata.partition_epoch < self.partition_epoch
            || metadata.leader_epoch < self.leader_epoch;
        if is_older {
            return Effects::default();
        }
        let is_new_epoch = metadata.leader_epoch > self.leader_epoch;
        let was_leader = self.is_leader();
        // A repeated update must not cancel a pending ISR change.
        if metadata.partition_epoch > self.partition_epoch || is_new_epoch {
            self.isr.commit(metadata.isr);
        }
        // No other leader was elected in between, so the followers' logs were not truncated to
        // another history.
        let is_next_epoch = metadata.leader_epoch.0 - 1 == self.leader_epoch.0;
        self.leader = metadata.leader;
        self.leader_epoch = metadata.leader_epoch;
        self.partition_epoch = metadata.partition_epoch;
        self.has_elr = metadata.has_elr;
        self.is_recovering = metadata.is_recovering;
        if self.replicas != metadata.replicas {
            self.replicas = metadata.replicas.to_vec();
        }
        let mut new_role = None;
        if is_new_epoch && self.leader == self.local {
            self.lead(if is_next_epoch { Before::Known } else { Before::Missed }, now_ms);
            new_role = Some(NewRole::Leader(self.leader_epoch));
        } else if is_new_epoch {
            self.role = Role::Follower(Following::default());
            new_role = Some(NewRole::Follower);
        }
        if let Role::Leader(leading) = &mut self.role {
            leading.on_assignment(self.local, &self.replicas, self.isr.committed());
        }
        let mut effects = self.advance();
        effects.new_role = new_role;
        effects.has_proposal = self.maybe_give_up_elr();
        effects.waits_refused = if was_leader && !self.is_leader() {
            Some(Refused::NotLeader)
        } else if self.is_leader() && self.is_under_min_isr() {
            Some(Refused::NotEnoughReplicas)
        } else {
            None
        };
        effects
    }

    /// The log now ends at `log_end`.
    pub fn on_append(&mut self, log_end: Offset) -> Effects {
        assert!(log_end >= self.log_end, "an append does not shorten the log");
        self.log_end = log_end;
        if let Role::Leader(leading) = &mut self.role {
            leading.on_append(log_end);
        }
        Effects { has_proposal: self.maybe_give_up_elr(), ..self.advance() }
    }

    /// Everything below `flushed` is on disk.
    pub fn on_flushed(&mut self, flushed: Offset) -> Effects {
        assert!(flushed <= self.log_end, "the flushed offset is within the log");
        self.flushed = self.flushed.max(flushed);
        self.advance()
    }

    /// The log end offset, as the last event has reported it.
    #[must_use]
    pub fn log_end(&self) -> Offset {
        self.log_end
    }

    /// Whether this replica serves a client that knows the leader epoch `known`.
    ///
    /// # Errors
    /// This replica is not the leader, or the epochs differ.
    pub fn check_leader(&self, known: LeaderEpoch) -> Result<(), Refused> {
        self.check_epoch(known)?;
        if self.is_leader() { Ok(()) } else { Err(Refused::NotLeader) }
    }

    /// Like [`Partition::check_leader`], for consumers that may also read from a follower
    /// (KIP-392).
    ///
    /// # Errors
    /// The epochs differ.
    pub fn check_epoch(&self, known: LeaderEpoch) -> Result<(), Refused> {
        if known != LeaderEpoch::UNKNOWN {
            if known < self.leader_epoch {
                return Err(Refused::FencedLeaderEpoch);
            }
            if known > self.leader_epoch {
                return Err(Refused::UnknownLeaderEpoch);
            }
        }
        Ok(())
    }

    /// Whether a batch of a producer with these `acks` may be appended.
    ///
    /// # Errors
    /// This replica is not the leader, or the ISR is too small.
    pub fn check_append(&self, acks: Acks) -> Result<(), Refused> {
        self.check_leader(LeaderEpoch::UNKNOWN)?;
        if acks == Acks::All && self.is_under_min_isr() {
            return Err(Refused::NotEnoughReplicas);
        }
        Ok(())
    }

    /// Whether all records below `end` are acknowledged for a producer with these `acks`.
    #[must_use]
    pub fn is_acknowledged(&self, end: Offset, acks: Acks) -> bool {
        match acks {
            Acks::None => true,
            Acks::Leader if !self.is_held_by_elr() => self.local_end() >= end,
            Acks::Leader | Acks::All => self.high_watermark >= end,
        }
    }

    /// Whether this replica is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The broker of this replica.
    #[must_use]
    pub fn local(&self) -> BrokerId {
        self.local
    }

    /// The leader, or [`BrokerId::NONE`].
    #[must_use]
    pub fn leader(&self) -> BrokerId {
        self.leader
    }

    /// Consumers read below this offset.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The leader epoch that this replica knows.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// When a record counts as written.
    #[must_use]
    pub fn durability(&self) -> Durability {
        if self.has_backlog { Durability::Fsync } else { self.settings.durability }
    }

    /// While the log keeps records in its own memory, only flushed records count as written. Call it before
    /// [`Partition::on_append`] and [`Partition::on_flushed`].
    pub fn set_backlog(&mut self, has_backlog: bool) {
        self.has_backlog = has_backlog;
    }

    /// Whether the ISR is smaller than `min.insync.replicas`. Counts only the ISR that the
    /// controller has committed.
    #[must_use]
    pub fn is_under_min_isr(&self) -> bool {
        self.isr_against_min().is_lt()
    }

    /// Whether that ISR is large enough, but this leader must [give up the ELR](Partition::give_up_elr) before it
    /// serves without its members.
    #[must_use]
    pub fn is_held_by_elr(&self) -> bool {
        self.has_elr && self.is_leader() && !self.is_under_min_isr()
    }

    /// Whether that ISR lacks a replica.
    #[must_use]
    pub fn is_under_replicated(&self) -> bool {
        self.isr.committed().len() < self.replicas.len()
    }

    /// Whether that ISR has this replica.
    #[must_use]
    pub fn is_in_isr(&self) -> bool {
        self.isr.committed().contains(&self.local)
    }

    /// Whether this replica has its whole log to copy, and no producer waits for that.
    #[must_use]
    pub fn is_empty_and_spare(&self) -> bool {
        self.log_end == Offset(0) && !self.is_in_isr() && !self.is_under_min_isr()
    }

    /// The size of the committed ISR, compared with `min.insync.replicas`.
    #[must_use]
    pub fn isr_against_min(&self) -> Ordering {
        let required = self.settings.min_insync_replicas.min(self.replicas.len());
        self.isr.committed().len().cmp(&required)
    }

    /// The end of the records that count as written on this replica.
    pub(crate) fn local_end(&self) -> Offset {
        match self.durability() {
            Durability::Fsync => self.flushed,
            Durability::PageCache => self.log_end,
        }
    }

    /// Moves the high watermark as far as possible.
    pub(crate) fn advance(&mut self) -> Effects {
        let local_end = self.local_end();
        let mut effects = Effects { local_end: Some(local_end), ..Effects::default() };
        if let Role::Leader(leading) = &self.role
            // Records on too few replicas are not committed (KAFKA-15583): a leader elected from
            // the ELR must have all committed records.
            && !self.is_under_min_isr()
            && !self.has_elr
        {
            let reached =
                leading.common_end(local_end, self.high_watermark, &self.isr, &self.settings);
            if reached > self.high_watermark {
                self.high_watermark = reached;
                effects.high_watermark = Some(reached);
            }
        }
        self.check();
        effects
    }
}

mod check;
#[cfg(test)]
mod tests;
