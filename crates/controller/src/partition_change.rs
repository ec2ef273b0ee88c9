//! Builds the record for every change of a partition (`PartitionChangeBuilder`).
//!
//! Fencing, shutdown, AlterPartition, elections and reassignments only set the requested values.
//! This module decides about the rest: the leader, the ELR, the epochs, and whether a reassignment
//! is complete. The order of the steps in [`PartitionChange::build`] matters.

use std::collections::BTreeMap;

use kalda_metadata::PartitionRegistration;
use kalda_metadata::config::MinInsyncReplicas;
use kalda_model::{BrokerId, DirectoryId, TopicId};
use kalda_protocol::stored::metadata::PartitionChangeRecord;

/// In a change record: the leader stays the same.
pub(crate) const LEADER_UNCHANGED: i32 = -2;

/// The leader has all acknowledged records.
pub(crate) const RECOVERED: i8 = 0;

/// The leader was elected uncleanly and may lack acknowledged records (KIP-704).
pub(crate) const RECOVERING: i8 = 1;

/// The first `metadata.version` in which a smaller ISR does not increase the leader epoch
/// (3.6-IV0).
const NO_BUMP_ON_SHRINK_SINCE: i16 = 12;

/// Which replicas can be elected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Election {
    /// The preferred replica if it is in sync, even if there is another leader.
    Preferred,
    /// Any in-sync replica. A valid leader stays.
    Online,
    /// Like `Online`, but if there is no such replica, any live one, which may lack records.
    Unclean,
}

/// The cluster and topic settings for a change.
#[derive(Clone, Copy)]
pub(crate) struct Rules<'a> {
    /// Whether eligible leader replicas are enabled (KIP-966).
    pub(crate) elr_enabled: bool,
    /// Whether each replica, as the leader, commits nothing while the ELR has members.
    pub(crate) is_elr_heeded: bool,
    /// `metadata.version`.
    pub(crate) metadata_version: i16,
    /// The topic's `min.insync.replicas`.
    pub(crate) min_insync: MinInsyncReplicas,
    /// Whether a replica can lead: its broker is active and its log directory is online.
    pub(crate) may_lead: &'a dyn Fn(BrokerId) -> bool,
    /// Brokers that lead only if no other replica can.
    pub(crate) deprioritized: &'a [BrokerId],
    /// The log directory of a new replica.
    pub(crate) new_directory: &'a dyn Fn(BrokerId) -> DirectoryId,
}

/// A change of one partition. Set the requested values, then call [`Self::build`].
pub(crate) struct PartitionChange<'a> {
    partition: &'a PartitionRegistration,
    topic_id: TopicId,
    index: i32,
    rules: Rules<'a>,
    /// The requested ISR. An election may replace it.
    pub(crate) isr: Vec<BrokerId>,
    pub(crate) replicas: Vec<BrokerId>,
    pub(crate) removing: Vec<BrokerId>,
    pub(crate) adding: Vec<BrokerId>,
    pub(crate) leader_recovery_state: i8,
    pub(crate) election: Election,
    /// A replica that may have lost acknowledged records.
    pub(crate) lossy: Option<BrokerId>,
    /// Replicas whose log directory is missing. They stay eligible only while no other replica leads: after that, their
    /// brokers must be free to copy them again.
    pub(crate) missing: Vec<BrokerId>,
    /// Whether all replicas that leave the ISR may lack acknowledged records.
    pub(crate) is_isr_lossy: bool,
    /// Whether the leader will serve without the replicas outside of the ISR, provided that it is large enough.
    pub(crate) gives_up_elr: bool,
    /// Whether to increase the leader epoch even if the leader stays.
    pub(crate) new_leader_epoch: bool,
    /// Replicas with a new log directory.
    pub(crate) moved: BTreeMap<BrokerId, DirectoryId>,
    elr: Vec<BrokerId>,
}

/// The result of an election.
struct Elected {
    leader: BrokerId,
    is_clean: bool,
}

impl<'a> PartitionChange<'a> {
    pub(crate) fn of(
        partition: &'a PartitionRegistration,
        topic_id: TopicId,
        index: i32,
        rules: Rules<'a>,
    ) -> Self {
        Self {
            partition,
            topic_id,
            index,
            rules,
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing_replicas.clone(),
            adding: partition.adding_replicas.clone(),
            leader_recovery_state: partition.leader_recovery_state,
            election: Election::Online,
            lossy: None,
            missing: Vec::new(),
            is_isr_lossy: false,
            gives_up_elr: false,
            new_leader_epoch: false,
            moved: BTreeMap::new(),
            elr: partition.elr.clone(),
        }
    }

    /// Builds the record; `None` if nothing changes.
    pub(crate) fn build(mut self) -> Option<PartitionChangeRecord> {
        let mut record = PartitionChangeRecord {
            partition_id: self.index,
            topic_id: self.topic_id,
            ..PartitionChangeRecord::default()
        };
        let unchanged = record.clone();
        self.complete_reassignment();
        self.choose_eligible();
        self.elect(&mut record);
        self.bump_leader_epoch(&mut record);
        self.note_eligible_and_isr(&mut record);
        self.bump_leader_epoch_on_shrink(&mut record);
        self.note_last_known_leader(&mut record);
        self.note_assignment(&mut record);
        if record.leader_recovery_state < 0
            && self.leader_recovery_state != self.partition.leader_recovery_state
        {
            record.leader_recovery_state = self.leader_recovery_state;
        }
        self.check(&record);
        (record != unchanged).then_some(record)
    }

    /// Checks what the record changes. Every broker applies it, so a wrong one would lose records
    /// everywhere. Values that stay may come from Apache Kafka, and are not checked.
    fn check(&self, record: &PartitionChangeRecord) {
        let stays = self.partition.isr.iter().map(|id| id.0).collect();
        let isr = record.isr.as_ref().unwrap_or(&stays);
        if record.isr.is_some() {
            let is_replica = |id: &i32| self.replicas.contains(&BrokerId(*id));
            assert!(isr.iter().all(is_replica), "the ISR consists of replicas");
        }
        if let Some(elr) = &record.eligible_leader_replicas {
            assert!(!elr.iter().any(|id| isr.contains(id)), "the ELR is beside the ISR");
        }
        let is_elected = record.leader != LEADER_UNCHANGED && record.leader != BrokerId::NONE.0;
        assert!(!is_elected || isr.contains(&record.leader), "a new leader is in the ISR");
    }

    /// Completes a reassignment when all target replicas are in sync (KAFKA-15665). Removed
    /// replicas also leave the ISR (KAFKA-9672, KAFKA-9631).
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let without_removed = |ids: &[BrokerId]| -> Vec<BrokerId> {
            ids.iter().copied().filter(|id| !self.removing.contains(id)).collect()
        };
        let (isr, replicas) = (without_removed(&self.isr), without_removed(&self.replicas));
        if !replicas.is_empty() && replicas.iter().all(|id| isr.contains(id)) {
            self.isr = isr;
            self.replicas = replicas;
            self.removing.clear();
            self.adding.clear();
        }
    }

    /// Computes the ELR. Replicas that leave the ISR stay eligible while the high watermark cannot
    /// advance.
    fn choose_eligible(&mut self) {
        if !self.rules.elr_enabled {
            return;
        }
        if self.may_commit() {
            self.elr.clear();
            return;
        }
        for id in &self.partition.isr {
            if !self.elr.contains(id) && !self.is_isr_lossy {
                self.elr.push(*id);
            }
        }
        let (isr, replicas, lossy) = (&self.isr, &self.replicas, self.lossy);
        self.elr.retain(|id| replicas.contains(id) && !isr.contains(id) && Some(*id) != lossy);
        self.elr.sort_unstable();
    }

    /// Whether the high watermark may advance without the replicas outside of the ISR.
    fn may_commit(&self) -> bool {
        let settled = self.replicas.iter().filter(|id| !self.adding.contains(id)).count();
        self.isr.len() >= self.rules.min_insync.effective(settled)
            && (self.gives_up_elr || !self.rules.is_elr_heeded)
    }

    fn elect(&mut self, record: &mut PartitionChangeRecord) {
        let elected = self.election();
        let leader = elected.as_ref().map_or(BrokerId::NONE, |elected| elected.leader);
        if leader != self.partition.leader {
            record.leader = leader.0;
        }
        let Some(elected) = elected else { return };
        self.elr.retain(|id| *id == leader || !self.missing.contains(id));
        if !elected.is_clean {
            // Records that only other replicas have are lost.
            record.leader = leader.0;
            record.isr = Some(vec![leader.0]);
            if self.partition.leader_recovery_state != RECOVERING {
                record.leader_recovery_state = RECOVERING;
            }
        } else if self.elr.contains(&leader) {
            self.isr = vec![leader];
            let may_commit = self.may_commit();
            self.elr.retain(|id| *id != leader && !may_commit);
        }
    }

    fn election(&self) -> Option<Elected> {
        let clean = |leader| Some(Elected { leader, is_clean: true });
        let preferred = self.in_order().next();
        if self.election == Election::Preferred
            && let Some(preferred) = preferred.filter(|id| self.is_valid_leader(*id))
        {
            return clean(preferred);
        }
        if self.is_valid_leader(self.partition.leader) {
            return clean(self.partition.leader);
        }
        if let Some(next) = self.in_order().find(|id| self.is_valid_leader(*id)) {
            return clean(next);
        }
        if self.election != Election::Unclean {
            return None;
        }
        // The last known leader probably has the most records. It must be alive too (KAFKA-19522).
        let may_lead = |id: &&BrokerId| (self.rules.may_lead)(**id);
        let is_replica = |id: &&BrokerId| self.replicas.contains(id);
        let last = self.partition.last_known_elr.iter().find(|id| is_replica(id) && may_lead(id));
        let last = last.filter(|_| self.isr.is_empty());
        let leader = *last.or_else(|| self.replicas.iter().find(may_lead))?;
        Some(Elected { leader, is_clean: false })
    }

    fn in_order(&self) -> impl Iterator<Item = BrokerId> {
        in_order_of_leading(&self.replicas, self.rules.deprioritized)
    }

    fn is_valid_leader(&self, id: BrokerId) -> bool {
        let has_all = self.isr.contains(&id) || (self.isr.is_empty() && self.elr.contains(&id));
        has_all && self.replicas.contains(&id) && (self.rules.may_lead)(id)
    }

    /// Increases the leader epoch when replicas are removed, so that their late requests are
    /// rejected.
    fn bump_leader_epoch(&self, record: &mut PartitionChangeRecord) {
        let leaves = self.partition.replicas.iter().any(|id| !self.replicas.contains(id));
        if record.leader == LEADER_UNCHANGED && (leaves || self.new_leader_epoch) {
            record.leader = self.partition.leader.0;
        }
    }

    fn note_eligible_and_isr(&mut self, record: &mut PartitionChangeRecord) {
        let is_unclean = record.isr.is_some();
        if is_unclean || !self.rules.elr_enabled {
            self.elr.clear();
        }
        if !same_members(&self.elr, &self.partition.elr) {
            record.eligible_leader_replicas = Some(numbers(&self.elr));
        }
        // Without eligible leader replicas, the last member stays in the ISR, so that it can be
        // elected again.
        let may_be_set = !self.isr.is_empty() || self.rules.elr_enabled;
        if !is_unclean && may_be_set && !same_members(&self.isr, &self.partition.isr) {
            record.isr = Some(numbers(&self.isr));
        }
    }

    fn bump_leader_epoch_on_shrink(&self, record: &mut PartitionChangeRecord) {
        let is_needed = self.rules.metadata_version < NO_BUMP_ON_SHRINK_SINCE;
        if !is_needed || record.leader != LEADER_UNCHANGED {
            return;
        }
        let Some(isr) = &record.isr else { return };
        if self.partition.isr.iter().any(|id| !isr.contains(&id.0)) {
            record.leader = self.partition.leader.0;
        }
    }

    /// Stores the last leader when the ISR becomes empty, for an unclean election. Clears it when
    /// there is a leader again.
    fn note_last_known_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.rules.elr_enabled {
            return;
        }
        let known = &self.partition.last_known_elr;
        let leads = match record.leader {
            LEADER_UNCHANGED => self.partition.leader != BrokerId::NONE,
            leader => leader >= 0,
        };
        if record.isr.as_ref().is_some_and(Vec::is_empty) {
            let last = match self.partition.leader {
                BrokerId::NONE => self.partition.isr.first().copied(),
                leader => Some(leader),
            };
            if let Some(last) = last.filter(|last| known.as_slice() != [*last]) {
                record.last_known_elr = Some(vec![last.0]);
            }
        } else if leads && !known.is_empty() {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn note_assignment(&self, record: &mut PartitionChangeRecord) {
        let now = self.partition;
        let directory_of = |id: &BrokerId| match self.moved.get(id) {
            Some(directory) => *directory,
            None if now.replicas.contains(id) => now.directory_of(*id),
            None => (self.rules.new_directory)(*id),
        };
        let directories: Vec<DirectoryId> = self.replicas.iter().map(directory_of).collect();
        let is_known = now.directories.len() == now.replicas.len();
        if directories != now.directories && (is_known || !self.moved.is_empty()) {
            record.directories = Some(directories);
        }
        let changed = |now: &[BrokerId], then: &[BrokerId]| (now != then).then(|| numbers(then));
        record.replicas = changed(&now.replicas, &self.replicas);
        record.removing_replicas = changed(&now.removing_replicas, &self.removing);
        record.adding_replicas = changed(&now.adding_replicas, &self.adding);
    }
}

/// `replicas` in the order of preference as leader: as assigned, but with the `deprioritized` ones
/// last (KIP-491). If all are deprioritized, the last one in that list is the last choice.
pub(crate) fn in_order_of_leading<'a>(
    replicas: &'a [BrokerId],
    deprioritized: &'a [BrokerId],
) -> impl Iterator<Item = BrokerId> + 'a {
    let first = replicas.iter().filter(|id| !deprioritized.contains(id));
    first.chain(deprioritized.iter().filter(|id| replicas.contains(id))).copied()
}

fn same_members(one: &[BrokerId], other: &[BrokerId]) -> bool {
    one.len() == other.len() && one.iter().all(|id| other.contains(id))
}

fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}
