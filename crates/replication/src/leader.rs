//! The leader role: how far the followers are, and the high watermark that follows from it.

use kalda_model::{BrokerEpoch, BrokerId, MonotonicMs, Offset};

use crate::effects::{Effects, Refused};
use crate::isr::IsrState;
use crate::partition::{Partition, Role, Settings};
use crate::remote::Remote;

/// The current state of a broker in the metadata.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct BrokerState {
    /// The broker epoch.
    pub epoch: BrokerEpoch,
    /// Whether it can be in an ISR: it is neither fenced nor shutting down (KIP-841).
    pub is_active: bool,
}

/// Looks up brokers in the newest metadata.
pub trait Brokers {
    /// The state of a broker, if it is registered.
    fn state(&self, id: BrokerId) -> Option<BrokerState>;
}

/// A fetch of a follower whose log does not diverge from the leader's.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaFetch {
    /// The follower.
    pub replica: BrokerId,
    /// Its broker epoch; -1 if the request has none (KIP-903).
    pub broker_epoch: BrokerEpoch,
    /// The fetch offset: the follower has all records below it.
    pub offset: Offset,
    /// The follower's log start offset, if the request has it.
    pub log_start: Option<Offset>,
    /// Whether it has space for more records. Without, it does not join the ISR.
    pub has_room: bool,
}

/// Whether this replica knows the leader epoch before the new one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Before {
    /// It does.
    Known,
    /// It missed one or more leader epochs.
    Missed,
}

/// The state of a leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leading {
    /// The log end offset at the beginning of the leader epoch.
    pub(crate) epoch_start: Offset,
    /// The highest log start offset that this or an earlier leader may have confirmed to a client. A follower needs it
    /// to join the ISR. The current start would do too, but a slow follower might never reach one that keeps moving.
    pub(crate) confirmed_start: Option<Offset>,
    /// The other replicas, in the order of the assignment. Includes all members of the ISR.
    pub(crate) remotes: Vec<Remote>,
    /// The time of the latest event that had one.
    pub(crate) now_ms: MonotonicMs,
}

impl Leading {
    /// Applies a new assignment or ISR.
    pub(crate) fn on_assignment(
        &mut self,
        local: BrokerId,
        replicas: &[BrokerId],
        isr: &[BrokerId],
    ) {
        // A member of the ISR counts even if the assignment lacks it (KAFKA-9672).
        let is_here = |id: BrokerId| id != local && (replicas.contains(&id) || isr.contains(&id));
        self.remotes.retain(|remote| is_here(remote.id));
        for id in replicas.iter().chain(isr).copied().filter(|id| is_here(*id)) {
            if self.remotes.iter().all(|remote| remote.id != id) {
                // A broker leads many partitions, and each has few followers.
                self.remotes.reserve_exact(1);
                self.remotes.push(Remote::new(id));
            }
        }
        for remote in &mut self.remotes {
            // A replica that was removed from the ISR no longer limits the high watermark until it
            // fetches again.
            remote.is_eligible &= isr.contains(&remote.id);
        }
    }

    pub(crate) fn on_append(&mut self, log_end: Offset) {
        for remote in &mut self.remotes {
            remote.on_append(log_end);
        }
    }

    pub(crate) fn remote(&self, id: BrokerId) -> Option<&Remote> {
        self.remotes.iter().find(|remote| remote.id == id)
    }

    pub(crate) fn on_time(&mut self, now_ms: MonotonicMs) {
        self.now_ms = self.now_ms.max(now_ms);
        for remote in &mut self.remotes {
            remote.stamp(now_ms);
        }
    }

    /// The offset below which all relevant replicas have every record: those in the ISR, those
    /// proposed for it, and those that qualify for it.
    pub(crate) fn common_end(
        &self,
        local_end: Offset,
        high_watermark: Offset,
        isr: &IsrState,
        settings: &Settings,
    ) -> Offset {
        let mut common = local_end;
        for remote in &self.remotes {
            let end = remote.end.unwrap_or(Offset(-1));
            let is_joining = || {
                remote.is_eligible
                    && end >= high_watermark
                    && remote.is_in_sync(self.now_ms, settings.lag_time_max_ms)
            };
            if isr.may_hold(remote.id) || is_joining() {
                common = common.min(end);
            }
        }
        common
    }
}

impl Partition {
    /// Starts leading, or continues after a re-election.
    pub(crate) fn lead(&mut self, before: Before, now_ms: MonotonicMs) {
        let epoch_start = self.log_end;
        let remotes = match &mut self.role {
            Role::Leader(leading) if before == Before::Known => {
                std::mem::take(&mut leading.remotes)
            }
            Role::Leader(_) | Role::Follower(_) => Vec::new(),
        };
        let mut leading = Leading { epoch_start, confirmed_start: None, remotes, now_ms };
        leading.on_assignment(self.local, &self.replicas, self.isr.committed());
        for remote in &mut leading.remotes {
            if self.isr.committed().contains(&remote.id) {
                remote.presume_caught_up(now_ms);
            }
        }
        self.role = Role::Leader(leading);
    }

    /// Whether another replica may fetch from this one.
    ///
    /// # Errors
    /// This replica does not lead in the epoch `known`, the other replica is not assigned, or its
    /// broker epoch is outdated.
    pub fn check_replica(
        &self,
        known: kalda_model::LeaderEpoch,
        replica: BrokerId,
        broker_epoch: BrokerEpoch,
        brokers: &dyn Brokers,
    ) -> Result<(), Refused> {
        self.check_leader(known)?;
        if replica == self.local || !self.replicas.contains(&replica) {
            // The follower may know an assignment that this leader does not know yet.
            let has_epoch = known != kalda_model::LeaderEpoch::UNKNOWN;
            return Err(if has_epoch { Refused::UnknownLeaderEpoch } else { Refused::NotLeader });
        }
        let registered = brokers.state(replica).map(|state| state.epoch);
        if broker_epoch.0 >= 0 && registered.is_some_and(|registered| registered > broker_epoch) {
            return Err(Refused::NotLeader);
        }
        Ok(())
    }

    /// Reports where the log of this leader starts. Call it before [`Partition::on_replica_fetch`] and
    /// [`Partition::on_tick`], which can add a follower to the ISR.
    pub fn on_log_start(&mut self, log_start: Offset) {
        if let Role::Leader(leading) = &mut self.role {
            leading.confirmed_start.get_or_insert(log_start);
        }
    }

    /// Handles a follower's fetch. The caller has called [`Partition::check_replica`], and the logs
    /// agree up to the fetch offset.
    pub fn on_replica_fetch(
        &mut self,
        fetch: ReplicaFetch,
        brokers: &dyn Brokers,
        now_ms: MonotonicMs,
    ) -> Effects {
        let log_end = self.log_end;
        let Role::Leader(leading) = &mut self.role else { return Effects::default() };
        leading.on_time(now_ms);
        let found = leading.remotes.iter_mut().find(|remote| remote.id == fetch.replica);
        let Some(remote) = found else { return Effects::default() };
        remote.on_fetch(fetch.offset, log_end, now_ms);
        remote.log_start = fetch.log_start;
        remote.broker_epoch = fetch.broker_epoch;
        remote.has_room = fetch.has_room;
        remote.is_eligible = is_eligible(remote, brokers);
        let mut effects = Effects {
            has_proposal: self.maybe_give_up_elr() || self.maybe_expand(fetch.replica, brokers),
            ..Effects::default()
        };
        // A replica that was just proposed for the ISR counts from now on.
        let advanced = self.advance();
        effects.high_watermark = advanced.high_watermark;
        effects
    }

    /// The log end offset at the beginning of this leader epoch. Consumers must not see an earlier
    /// end.
    #[must_use]
    pub fn epoch_start(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leading) => Some(leading.epoch_start),
            Role::Follower(_) => None,
        }
    }

    /// Whether there are followers, so that [`Partition::on_tick`] must be called.
    #[must_use]
    pub fn has_followers(&self) -> bool {
        matches!(&self.role, Role::Leader(leading) if !leading.remotes.is_empty())
    }

    /// The lowest end offset of all followers; `None` without followers.
    #[must_use]
    pub fn slowest_follower(&self) -> Option<Offset> {
        let Role::Leader(leading) = &self.role else { return None };
        leading.remotes.iter().map(|remote| remote.end.unwrap_or(Offset::ZERO)).min()
    }

    /// The lowest log start offset of this leader (`log_start`) and of the followers that may be elected.
    #[must_use]
    pub fn isr_log_start(&self, log_start: Offset) -> Offset {
        let Role::Leader(leading) = &self.role else { return Offset(-1) };
        let in_sync = leading.remotes.iter().filter(|remote| self.isr.may_hold(remote.id));
        in_sync.map(|remote| remote.log_start.unwrap_or(Offset(-1))).fold(log_start, Offset::min)
    }

    /// The lowest log start offset of this leader (`log_start`) and of all replicas that are alive or may be in the ISR.
    /// The caller may confirm it, so from now on no replica joins the ISR with a lower start.
    #[must_use]
    pub fn low_watermark(&mut self, log_start: Offset, brokers: &dyn Brokers) -> Offset {
        let Role::Leader(leading) = &mut self.role else { return log_start };
        let is_alive = |id| brokers.state(id).is_some_and(|state| state.is_active);
        let awaited =
            leading.remotes.iter().filter(|it| is_alive(it.id) || self.isr.may_hold(it.id));
        let starts = awaited.map(|remote| remote.log_start.unwrap_or(Offset(-1)));
        let lowest = starts.fold(log_start, Offset::min);
        leading.confirmed_start = Some(leading.confirmed_start.unwrap_or(log_start).max(lowest));
        lowest
    }
}

/// Whether a replica can be in the ISR: it is registered and active, fetched with its current broker
/// epoch, and has space for more records.
pub(crate) fn is_eligible(remote: &Remote, brokers: &dyn Brokers) -> bool {
    remote.has_room
        && brokers.state(remote.id).is_some_and(|state| {
            state.is_active && (remote.broker_epoch.0 < 0 || remote.broker_epoch == state.epoch)
        })
}
