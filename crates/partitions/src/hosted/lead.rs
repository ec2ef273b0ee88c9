//! The leader role between fetches: ISR changes, and requests that wait until the log start offset
//! has moved on all replicas.

use kalda_metadata::{Image, PartitionRegistration};
use kalda_model::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMs, Offset};
use kalda_protocol::ErrorCode;
use kalda_replication::{Acks, AlterResponse, BrokerState, Brokers, Effects, Proposal};

use super::waits::{ProduceWait, ProduceWaits};
use super::{HostedPartition, State, refused, watch};

/// The brokers in a metadata image.
pub struct Registered<'a>(pub &'a Image);

impl Brokers for Registered<'_> {
    fn state(&self, id: BrokerId) -> Option<BrokerState> {
        let broker = self.0.brokers.get(&id)?;
        let is_active = !broker.fenced && !broker.in_controlled_shutdown;
        Some(BrokerState { epoch: broker.epoch, is_active })
    }
}

/// The same brokers, without those that stay out of one ISR because they are suspended or their disk is slow.
/// The high watermark would wait for each attempt to add them.
pub(super) struct IsrCandidates<'a> {
    registered: Registered<'a>,
    sidelined: Vec<BrokerId>,
}

impl Brokers for IsrCandidates<'_> {
    fn state(&self, id: BrokerId) -> Option<BrokerState> {
        let state = self.registered.state(id)?;
        Some(BrokerState { is_active: state.is_active && !self.sidelined.contains(&id), ..state })
    }
}

/// The same brokers, where one that is down counts as active while it is in the ISR or the ELR of one partition. A
/// clean election can choose it, and it would bring back the records whose deletion it has missed.
struct Electable<'a> {
    registered: Registered<'a>,
    partition: Option<&'a PartitionRegistration>,
}

impl Brokers for Electable<'_> {
    fn state(&self, id: BrokerId) -> Option<BrokerState> {
        let state = self.registered.state(id)?;
        let is_electable =
            self.partition.is_some_and(|it| it.isr.contains(&id) || it.elr.contains(&id));
        Some(BrokerState { is_active: state.is_active || is_electable, ..state })
    }
}

impl HostedPartition {
    pub(super) fn isr_candidates<'a>(&self, state: &State, image: &'a Image) -> IsrCandidates<'a> {
        let sidelined = || {
            let registration = image.topics.by_id(self.topic_id)?.partitions.get(&self.index)?;
            let min_insync = self.settings.read().replication.min_insync_replicas;
            let mut sidelined = image.avoided_disks().sidelined(registration, min_insync);
            sidelined.extend(registration.replicas.iter().filter(|id| image.is_suspended(**id)));
            Some(sidelined)
        };
        let sidelined =
            state.partition.is_under_replicated().then(sidelined).flatten().unwrap_or_default();
        IsrCandidates { registered: Registered(image), sidelined }
    }

    /// Checks which followers lag and which qualify for the ISR, if this replica leads.
    pub fn on_tick(&self, brokers: &Registered<'_>, now_ms: MonotonicMs) {
        let Ok(mut state) = self.serving() else { return };
        state.produce_waits.retain(|wait| !wait.is_cancelled());
        state.start_waits.retain(|wait| !wait.is_cancelled());
        if !state.partition.has_followers() {
            return;
        }
        let candidates = self.isr_candidates(&state, brokers.0);
        let log_start = state.log.log_start_offset();
        state.partition.on_log_start(log_start);
        let effects = state.partition.on_tick(&candidates, now_ms);
        self.perform(&mut state, effects);
        if state.partition.lacks_active_replica(&candidates) {
            // A fetch session skips idle partitions, so they miss that a follower has a new broker epoch.
            watch::hurry(&mut state.replica_watches);
        }
        // Do not wait for replicas that are no longer alive, unless they can be elected.
        self.release_start_waits(&mut state, brokers);
        if !state.start_waits.is_empty() {
            self.give_up_elr_in(&mut state);
        }
    }

    /// Asks the controller to clear the ELR, if only that keeps this leader from serving. Returns whether it does.
    pub fn give_up_elr(&self) -> Result<bool, ErrorCode> {
        let mut state = self.serving()?;
        self.give_up_elr_in(&mut state);
        Ok(state.partition.is_held_by_elr())
    }

    fn give_up_elr_in(&self, state: &mut State) {
        let effects = state.partition.give_up_elr();
        self.perform(state, effects);
    }

    /// The ISR change to send to the controller. `local_epoch` is the broker epoch of this broker.
    pub fn take_proposal(&self, local_epoch: BrokerEpoch) -> Option<Proposal> {
        let Some(mut state) = self.state.lock_unless_at_disk() else {
            // The partition returns to the queue when the disk has responded.
            self.apply(|hosted, state| {
                hosted.perform(state, Effects { has_proposal: true, ..Effects::default() })
            });
            return None;
        };
        state.gone.is_none().then(|| state.partition.take_proposal(local_epoch))?
    }

    /// Handles the controller's response to proposal `number`.
    pub fn on_alter_response(&self, number: u64, response: AlterResponse) {
        self.apply(move |hosted, state| {
            if state.gone.is_none() {
                let effects = state.partition.on_alter_response(number, &response);
                hosted.perform(state, effects);
            }
        });
    }

    /// Registers a wait until no live or electable replica has records below `target`.
    pub fn await_log_start(
        &self,
        target: Offset,
        brokers: &Registered<'_>,
        waits: &ProduceWaits,
        slot: usize,
    ) -> Result<(), ErrorCode> {
        let mut state = self.serving()?;
        if self.lowest_start(&mut state, brokers) < target {
            state.start_waits.push(ProduceWait::new(target, Acks::All, waits, slot));
            self.give_up_elr_in(&mut state);
        }
        Ok(())
    }

    /// The lowest log start offset of all live or electable replicas.
    pub fn low_watermark(&self, brokers: &Registered<'_>) -> Result<Offset, ErrorCode> {
        let mut state = self.serving()?;
        state.partition.check_leader(LeaderEpoch::UNKNOWN).map_err(refused)?;
        Ok(self.lowest_start(&mut state, brokers))
    }

    fn lowest_start(&self, state: &mut State, &Registered(image): &Registered<'_>) -> Offset {
        let topic = image.topics.by_id(self.topic_id);
        let partition = topic.and_then(|it| it.partitions.get(&self.index)).map(|it| &**it);
        let brokers = Electable { registered: Registered(image), partition };
        state.partition.low_watermark(state.log.log_start_offset(), &brokers)
    }

    /// Completes the waits whose target all replicas have reached.
    pub(super) fn release_start_waits(&self, state: &mut State, brokers: &Registered<'_>) {
        if state.start_waits.is_empty() {
            return;
        }
        let reached = self.lowest_start(state, brokers);
        for wait in state.start_waits.extract_if(.., |wait| wait.end <= reached) {
            wait.complete();
        }
    }
}
