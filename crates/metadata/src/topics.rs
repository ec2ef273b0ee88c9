//! The topics and their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::{BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, TopicId};
use kalda_protocol::stored::metadata::{PartitionChangeRecord, PartitionRecord};

use crate::chunks::ChunkedMap;
use crate::shrink::Shrunk;
use crate::views::View;

/// The setting of a topic whose records are only in the object store.
pub const DISKLESS_ENABLE: &str = "diskless.enable";

/// In a change record: the leader stays the same.
const LEADER_UNCHANGED: i32 = -2;

/// The metadata of a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionRegistration {
    /// The assigned brokers, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the same order.
    pub directories: Vec<DirectoryId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// Replicas that a reassignment removes.
    pub removing_replicas: Vec<BrokerId>,
    /// Replicas that a reassignment adds.
    pub adding_replicas: Vec<BrokerId>,
    /// Eligible leader replicas: outside the ISR, but with all acknowledged records (KIP-966).
    pub elr: Vec<BrokerId>,
    /// The last leader before the ISR became empty (KIP-966).
    pub last_known_elr: Vec<BrokerId>,
    /// The leader, or [`BrokerId::NONE`].
    pub leader: BrokerId,
    /// 0 recovered, 1 recovering from an unclean election.
    pub leader_recovery_state: i8,
    /// Increases with every election.
    pub leader_epoch: LeaderEpoch,
    /// Increases with every change.
    pub partition_epoch: PartitionEpoch,
}

impl PartitionRegistration {
    /// The log directory of `replica`; `Uuid::ONE` (unassigned) if it is unknown.
    #[must_use]
    pub fn directory_of(&self, replica: BrokerId) -> DirectoryId {
        let at = self.replicas.iter().position(|id| *id == replica);
        at.and_then(|at| self.directories.get(at)).copied().unwrap_or(DirectoryId::ONE)
    }

    /// Whether a reassignment is in progress.
    #[must_use]
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// The number of replicas without those that a reassignment is still adding. Otherwise a
    /// partition that grows from one replica to three would refuse writes until all are in sync.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        let is_settled = |id: &&BrokerId| !self.adding_replicas.contains(id);
        self.replicas.iter().filter(is_settled).count()
    }

    /// The registration after `change` (`PartitionRegistration.merge`). The partition epoch always
    /// increases. The leader epoch increases if the record contains a leader, even the same one.
    #[must_use]
    pub fn changed_by(&self, change: &PartitionChangeRecord) -> Self {
        let mut changed = self.clone();
        let replace = |field: &mut Vec<BrokerId>, with: &Option<Vec<i32>>| {
            if let Some(ids) = with {
                *field = brokers(ids);
            }
        };
        replace(&mut changed.isr, &change.isr);
        replace(&mut changed.replicas, &change.replicas);
        replace(&mut changed.removing_replicas, &change.removing_replicas);
        replace(&mut changed.adding_replicas, &change.adding_replicas);
        replace(&mut changed.elr, &change.eligible_leader_replicas);
        replace(&mut changed.last_known_elr, &change.last_known_elr);
        if let Some(directories) = &change.directories {
            changed.directories.clone_from(directories);
        }
        if change.leader != LEADER_UNCHANGED {
            changed.leader = BrokerId(change.leader);
            changed.leader_epoch = LeaderEpoch(self.leader_epoch.0 + 1);
        }
        if change.leader_recovery_state >= 0 {
            changed.leader_recovery_state = change.leader_recovery_state;
        }
        changed.partition_epoch = PartitionEpoch(self.partition_epoch.0 + 1);
        changed
    }

    /// The record for this registration.
    #[must_use]
    pub fn to_record(&self, topic_id: TopicId, partition_id: i32) -> PartitionRecord {
        let optional = |ids: &[BrokerId]| (!ids.is_empty()).then(|| numbers(ids));
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: numbers(&self.replicas),
            isr: numbers(&self.isr),
            removing_replicas: numbers(&self.removing_replicas),
            adding_replicas: numbers(&self.adding_replicas),
            leader: self.leader.0,
            leader_recovery_state: self.leader_recovery_state,
            leader_epoch: self.leader_epoch.0,
            partition_epoch: self.partition_epoch.0,
            directories: self.directories.clone(),
            eligible_leader_replicas: optional(&self.elr),
            last_known_elr: optional(&self.last_known_elr),
        }
    }
}

impl From<&PartitionRecord> for PartitionRegistration {
    fn from(record: &PartitionRecord) -> Self {
        let optional = |ids: &Option<Vec<i32>>| ids.as_deref().map(brokers).unwrap_or_default();
        Self {
            replicas: brokers(&record.replicas),
            directories: record.directories.clone(),
            isr: brokers(&record.isr),
            removing_replicas: brokers(&record.removing_replicas),
            adding_replicas: brokers(&record.adding_replicas),
            elr: optional(&record.eligible_leader_replicas),
            last_known_elr: optional(&record.last_known_elr),
            leader: BrokerId(record.leader),
            leader_recovery_state: record.leader_recovery_state,
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: PartitionEpoch(record.partition_epoch),
        }
    }
}

fn brokers(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}

/// A topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicImage {
    /// The name.
    pub name: Arc<str>,
    /// The id. Only an undeletion or a recovery uses it again.
    pub id: TopicId,
    /// The partitions, by index.
    pub partitions: BTreeMap<i32, Arc<PartitionRegistration>>,
    /// Follows from its settings. It is here, so that a request finds it without a lookup.
    pub view: Option<Arc<View>>,
    /// How its offsets relate to those before its shrink. It follows from the settings, too.
    pub shrunk: Option<Arc<Shrunk>>,
}

/// All topics, by name and by id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopicsImage {
    by_name: ChunkedMap<Arc<str>, Arc<TopicImage>>,
    names: ChunkedMap<TopicId, Arc<str>>,
}

impl TopicsImage {
    /// The topic with this name.
    #[must_use]
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_name.get(name)
    }

    /// The topic with this id.
    #[must_use]
    pub fn by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.by_name.get(self.names.get(&id)?)
    }

    /// All topics, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.by_name.values()
    }

    /// All topics in a circle: from the name `first` to the end, and then those before it.
    pub fn iter_around<'a>(&'a self, first: &'a str) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.by_name.values_from(first).chain(self.iter().take_while(move |it| *it.name < *first))
    }

    /// The topics whose names begin with `prefix`, sorted by name.
    pub fn beginning_with<'a>(&'a self, prefix: &str) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.by_name.values_from(prefix).take_while(move |it| it.name.starts_with(prefix))
    }

    /// A topic whose name differs from `name` only in periods and underscores. Both would have the same
    /// name in metrics.
    #[must_use]
    pub fn colliding_with(&self, name: &str) -> Option<&Arc<TopicImage>> {
        // Only the spellings with which a topic begins are continued, so there are never many.
        let mut parts = name.split(['.', '_']);
        let mut spellings = Vec::from_iter(parts.next().map(str::to_owned));
        for part in parts {
            let both = |begun: &String| ['.', '_'].map(|mark| format!("{begun}{mark}{part}"));
            let longer = spellings.iter().flat_map(both);
            spellings = longer.filter(|it| self.beginning_with(it).next().is_some()).collect();
        }
        spellings.iter().filter(|it| *it != name).find_map(|it| self.by_name(it))
    }

    /// The number of topics.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether there are no topics.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.len() == 0
    }

    /// The number of partitions of all topics.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.by_name.values().map(|topic| topic.partitions.len()).sum()
    }

    pub(crate) fn insert(&mut self, topic: TopicImage) {
        self.names.insert(topic.id, Arc::clone(&topic.name));
        self.by_name.insert(Arc::clone(&topic.name), Arc::new(topic));
    }

    pub(crate) fn remove(&mut self, id: TopicId) -> Option<Arc<TopicImage>> {
        let name = self.names.remove(&id)?;
        self.by_name.remove(&name)
    }

    pub(crate) fn by_id_mut(&mut self, id: TopicId) -> Option<&mut TopicImage> {
        let name = self.names.get(&id)?;
        self.by_name.get_mut(name).map(Arc::make_mut)
    }
}
