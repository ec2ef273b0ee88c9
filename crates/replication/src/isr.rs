//! ISR changes: the leader proposes one at a time to the controller with AlterPartition (KIP-497).
//!
//! Until the controller responds, the high watermark covers only records that both the current and
//! the proposed ISR have.
//!
//! A replica that the controller has removed from the ISR stays in the ELR. The leader commits nothing until a
//! proposal of its own has cleared the ELR, and makes one only when it has something to commit.

use kalda_model::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMs, Offset, PartitionEpoch};

use crate::effects::Effects;
use crate::leader::{Brokers, is_eligible};
use crate::partition::{Partition, Role};

/// The ISR as this leader knows it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct IsrState {
    committed: Vec<BrokerId>,
    pending: Option<Pending>,
    /// The number of proposals so far, which tells late responses apart.
    proposals: u64,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Pending {
    isr: Vec<BrokerId>,
    /// The replica that the change adds, if any.
    added: Option<BrokerId>,
    number: u64,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Step {
    /// Ready to be sent.
    Ready,
    /// Waiting for the controller's response.
    Sent,
    /// Refused as outdated. The next metadata update decides.
    Superseded,
}

impl IsrState {
    pub(crate) fn committed(&self) -> &[BrokerId] {
        &self.committed
    }

    /// Whether a replica may be in the ISR: assumes that a pending addition succeeds and a pending
    /// removal fails.
    pub(crate) fn may_hold(&self, id: BrokerId) -> bool {
        let is_added = || self.pending.as_ref().is_some_and(|pending| pending.added == Some(id));
        self.committed.contains(&id) || is_added()
    }

    pub(crate) fn commit(&mut self, isr: &[BrokerId]) {
        self.pending = None;
        if self.committed != isr {
            self.committed = isr.to_vec();
        }
    }

    fn propose(&mut self, isr: Vec<BrokerId>, added: Option<BrokerId>) {
        self.proposals += 1;
        self.pending = Some(Pending { isr, added, number: self.proposals, step: Step::Ready });
    }
}

/// An ISR change to send to the controller.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Proposal {
    /// Pass it to [`Partition::on_alter_response`].
    pub number: u64,
    /// The epoch of this leader.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR, with the broker epochs of its members; -1 if unknown.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
}

/// The controller's response to an ISR change.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum AlterResponse {
    /// The change was applied.
    Altered {
        /// The leader epoch.
        leader_epoch: LeaderEpoch,
        /// The new partition epoch.
        partition_epoch: PartitionEpoch,
        /// The new ISR.
        isr: Vec<BrokerId>,
    },
    /// The change was not applied, or the outcome is unknown.
    Refused(AlterRefused),
}

/// Why an ISR change was not confirmed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum AlterRefused {
    /// It was not applied: INELIGIBLE_REPLICA, OPERATION_NOT_ATTEMPTED.
    NotDone,
    /// This leader's state is outdated: UNKNOWN_TOPIC_ID, FENCED_LEADER_EPOCH,
    /// INVALID_UPDATE_VERSION, INVALID_REQUEST, NEW_LEADER_ELECTED. Wait for the next metadata
    /// update.
    Superseded,
    /// The outcome is unknown, because of a timeout or NOT_CONTROLLER. The change is sent again.
    Unknown,
}

impl Partition {
    /// The ISR change to send to the controller, if there is one. Returned once; it is returned
    /// again only if its outcome is unknown. `local_epoch` is this broker's epoch.
    pub fn take_proposal(&mut self, local_epoch: BrokerEpoch) -> Option<Proposal> {
        let Role::Leader(leading) = &self.role else { return None };
        let pending = self.isr.pending.as_mut().filter(|pending| pending.step == Step::Ready)?;
        pending.step = Step::Sent;
        let epoch = |id: BrokerId| match leading.remote(id) {
            _ if id == self.local => local_epoch,
            Some(remote) => remote.broker_epoch,
            None => BrokerEpoch(-1),
        };
        Some(Proposal {
            number: pending.number,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: pending.isr.iter().map(|id| (*id, epoch(*id))).collect(),
        })
    }

    /// Handles the controller's response to proposal `number`, or its timeout.
    pub fn on_alter_response(&mut self, number: u64, response: &AlterResponse) -> Effects {
        let pending = self.isr.pending.as_mut();
        let Some(pending) = pending.filter(|pending| pending.number == number) else {
            return Effects::default();
        };
        match response {
            AlterResponse::Refused(AlterRefused::Unknown) => {
                pending.step = Step::Ready;
                return Effects { has_proposal: true, ..Effects::default() };
            }
            AlterResponse::Refused(AlterRefused::Superseded) => {
                pending.step = Step::Superseded;
                return Effects::default();
            }
            AlterResponse::Refused(AlterRefused::NotDone) => self.isr.pending = None,
            AlterResponse::Altered { leader_epoch, partition_epoch, isr } => {
                if *leader_epoch != self.leader_epoch || *partition_epoch < self.partition_epoch {
                    pending.step = Step::Superseded;
                    return Effects::default();
                }
                self.isr.commit(isr);
                self.partition_epoch = *partition_epoch;
                // The controller clears the ELR unless the ISR is too small, which holds the high watermark too.
                self.has_elr = false;
                if let Role::Leader(leading) = &mut self.role {
                    leading.on_assignment(self.local, &self.replicas, isr);
                }
            }
        }
        // A smaller ISR can allow a higher high watermark (KAFKA-13091).
        let mut effects = self.advance();
        if self.is_under_min_isr() {
            effects.waits_refused = Some(crate::effects::Refused::NotEnoughReplicas);
        }
        effects
    }

    /// Proposes to remove lagging replicas from the ISR, and to add replicas that were not eligible
    /// at their last fetch. Call it periodically, and when the registrations of brokers change.
    pub fn on_tick(&mut self, brokers: &dyn Brokers, now_ms: MonotonicMs) -> Effects {
        let lag_ms_max = self.settings.lag_time_max_ms;
        let Role::Leader(leading) = &mut self.role else { return Effects::default() };
        leading.on_time(now_ms);
        for remote in &mut leading.remotes {
            remote.is_eligible &= is_eligible(remote, brokers);
        }
        if self.isr.pending.is_none() {
            let committed = self.isr.committed();
            let lags = |id: &BrokerId| {
                *id != self.local
                    && !leading.remote(*id).is_some_and(|it| it.is_in_sync(now_ms, lag_ms_max))
            };
            if committed.iter().any(lags) {
                let kept = committed.iter().copied().filter(|id| !lags(id)).collect();
                self.isr.propose(kept, None);
                return Effects { has_proposal: true, ..self.advance() };
            }
        }
        let fresh = |remote: &&crate::remote::Remote| remote.is_in_sync(now_ms, lag_ms_max);
        let outside: Vec<BrokerId> = leading.remotes.iter().filter(fresh).map(|r| r.id).collect();
        let has_proposal = self.maybe_give_up_elr()
            || outside.into_iter().any(|id| self.maybe_expand(id, brokers));
        Effects { has_proposal, ..self.advance() }
    }

    /// Proposes the current ISR, so that the controller clears the ELR. Call it for work that the members of the ELR
    /// would miss, other than an append.
    pub fn give_up_elr(&mut self) -> Effects {
        let has_proposal = self.is_held_by_elr() && self.isr.pending.is_none();
        if has_proposal {
            self.isr.propose(self.isr.committed().to_vec(), None);
        }
        Effects { has_proposal, ..Effects::default() }
    }

    /// Gives up the ELR if records wait for their commit. Returns whether there is a new proposal.
    pub(crate) fn maybe_give_up_elr(&mut self) -> bool {
        self.has_elr && self.log_end > self.high_watermark && self.give_up_elr().has_proposal
    }

    /// Proposes to add a replica to the ISR if it has all records that it needs, and none that were deleted.
    pub(crate) fn maybe_expand(&mut self, id: BrokerId, brokers: &dyn Brokers) -> bool {
        let Role::Leader(leading) = &self.role else { return false };
        let is_open = self.isr.pending.is_none()
            && self.replicas.contains(&id)
            && !self.isr.committed().contains(&id);
        let Some(remote) = leading.remote(id).filter(|_| is_open) else { return false };
        // It must have all records below the high watermark, and all from before this leader epoch:
        // earlier leaders may have committed them without this leader's knowledge.
        let has_all =
            remote.end.is_some_and(|end| end >= self.high_watermark && end >= leading.epoch_start);
        // A follower reports the start that it has saved. As a leader, it would serve deleted records after that start.
        let start = leading.confirmed_start.unwrap_or(Offset::ZERO).min(self.high_watermark);
        let has_deleted = remote.log_start.is_some_and(|saved| saved < start);
        if !has_all || has_deleted || !is_eligible(remote, brokers) {
            return false;
        }
        let mut isr = self.isr.committed().to_vec();
        isr.push(id);
        self.isr.propose(isr, Some(id));
        true
    }

    /// Whether a replica on an active broker is outside of the ISR that this replica leads.
    #[must_use]
    pub fn lacks_active_replica(&self, brokers: &dyn Brokers) -> bool {
        let Role::Leader(leading) = &self.role else { return false };
        let is_active = |id| brokers.state(id).is_some_and(|state| state.is_active);
        leading.remotes.iter().any(|it| !self.isr.committed().contains(&it.id) && is_active(it.id))
    }

    /// The other replicas that may be in the ISR, if this replica leads. The next leader is one of
    /// them.
    #[must_use]
    pub fn others_in_isr(&self) -> Vec<BrokerId> {
        let Role::Leader(leading) = &self.role else { return Vec::new() };
        let ids = leading.remotes.iter().map(|remote| remote.id);
        ids.filter(|id| self.isr.may_hold(*id)).collect()
    }

    /// The ISR that the controller has committed.
    #[must_use]
    pub fn isr(&self) -> &[BrokerId] {
        self.isr.committed()
    }
}
