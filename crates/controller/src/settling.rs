//! Brings partitions in line with the state of a broker that leaves, returns, stops or loses a log
//! directory, in steps.
//!
//! A broker can have hundreds of thousands of partitions, and the loop that makes the decisions
//! also serves the quorum. So a decision changes only [`CHANGES_PER_DECISION`] of them, and
//! [`Controller::fence_silent_brokers`] continues. What is left to do follows from the image, so the
//! next controller finishes what a failed one began ([`BrokerSessions::on_became_active`]).

use std::collections::BTreeSet;

use kalda_metadata::{BrokerRegistration, Image};
use kalda_model::BrokerId;
use kalda_protocol::stored::metadata::{BrokerRegistrationChangeRecord, MetadataRecord};

use crate::partition_updates::{Bookmark, BrokerChange, Draft};
use crate::{BrokerSessions, Controller};

/// The maximum number of partitions that one decision changes for brokers.
pub(crate) const CHANGES_PER_DECISION: usize = 1_000;

/// The number of partitions that one decision looks at. It looks at all of them for each broker, and
/// for at least one broker.
const LOOKS_PER_DECISION: usize = 200_000;

/// What the partitions of a broker must match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Goal {
    /// The broker leaves all ISRs, and is fenced after the last one.
    Fenced,
    /// The broker leaves all ISRs, because all its log directories failed. Their ids stay in its
    /// registration.
    OutOfSync,
    /// The broker is silent, and leaves all ISRs but those that it leads under a lease.
    Suspended,
    /// The broker stays as it is registered: active, stopping, or without some log directories.
    AsRegistered,
}

impl Controller<'_> {
    /// Continues with the brokers that are not settled.
    pub(crate) fn settle(&self, sessions: &mut BrokerSessions) -> Vec<MetadataRecord> {
        let partitions = std::cell::LazyCell::new(|| self.image.topics.partition_count());
        let mut draft = Draft::new(self);
        for (done, id) in Vec::from_iter(sessions.unsettled.keys().copied()).into_iter().enumerate()
        {
            let is_full = draft.records.len() >= sessions.changes_per_decision;
            if is_full || (done > 0 && (done + 1) * *partitions > LOOKS_PER_DECISION) {
                break;
            }
            self.settle_in(&mut draft, sessions, id);
        }
        draft.records
    }

    /// Continues with broker `id` as the next step of `draft`. Returns whether it is settled.
    pub(crate) fn settle_in(
        &self,
        draft: &mut Draft<'_>,
        sessions: &mut BrokerSessions,
        id: BrokerId,
    ) -> bool {
        let Some(goal) = sessions.unsettled.get(&id).copied() else { return true };
        let most = sessions.changes_per_decision.saturating_sub(draft.records.len());
        let bookmark = sessions.bookmarks.entry(id).or_default();
        let is_settled = draft.step(|controller| controller.settle_some(id, goal, bookmark, most));
        if is_settled {
            sessions.unsettled.remove(&id);
        }
        is_settled
    }

    /// Changes at most `most` partitions. Returns whether these were the last ones.
    fn settle_some(
        &self,
        id: BrokerId,
        goal: Goal,
        bookmark: &mut Bookmark,
        most: usize,
    ) -> (Vec<MetadataRecord>, bool) {
        // A fenced broker has left its ISRs before.
        let Some(broker) = self.image.brokers.get(&id).filter(|broker| !broker.fenced) else {
            return (Vec::new(), true);
        };
        if goal == Goal::Suspended {
            let records = self.suspend_some(id, bookmark, most);
            let is_last = records.len() < most;
            return (records, is_last);
        }
        let unserved = self.leave_unserved(id, most);
        if !unserved.is_empty() {
            return (unserved, false);
        }
        let leaves_all = goal != Goal::AsRegistered || broker.in_controlled_shutdown;
        let may_be_empty = self.elr_enabled();
        let mut records = self.update_some(bookmark, most, |partition| {
            if !partition.replicas.contains(&id) {
                return None;
            }
            if !leaves_all && broker.has_online(partition.directory_of(id)) {
                return Some(BrokerChange::MayLead(id));
            }
            let is_last = partition.leader == BrokerId::NONE && partition.isr == [id];
            (!is_last || may_be_empty).then_some(BrokerChange::Leaves(id))
        });
        let is_last = records.len() < most;
        if is_last && goal == Goal::Fenced {
            records.push(fencing(broker, Fencing::Fence));
        }
        (records, is_last)
    }
}

/// The unfenced brokers whose partitions may not match their state. One pass over the partitions serves all
/// brokers.
pub(crate) fn in_doubt(image: &Image) -> BTreeSet<BrokerId> {
    let mut found = BTreeSet::new();
    for partition in image.topics.iter().flat_map(|topic| topic.partitions.values()) {
        for id in &partition.replicas {
            let Some(broker) = image.brokers.get(id).filter(|it| !it.fenced) else { continue };
            let must_leave =
                broker.in_controlled_shutdown || !broker.has_online(partition.directory_of(*id));
            if partition.leader == BrokerId::NONE || (must_leave && partition.isr.contains(id)) {
                found.insert(*id);
            }
        }
    }
    found
}

/// A change of the fencing state, with its number in the record.
#[derive(Clone, Copy)]
pub(crate) enum Fencing {
    Fence = 1,
    Unfence = -1,
}

pub(crate) fn fencing(broker: &BrokerRegistration, change: Fencing) -> MetadataRecord {
    MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch.0,
        fenced: change as i8,
        ..BrokerRegistrationChangeRecord::default()
    })
}
