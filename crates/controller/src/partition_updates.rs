//! Updates the partitions when the state of a broker changes (`generateLeaderAndIsrUpdates`).
//!
//! Also contains two tools for all decisions about partitions: [`TopicRules`], the settings of a
//! topic, and [`Draft`], a decision in several steps, each of which sees the records of the earlier
//! ones.

use std::sync::Arc;

use kalda_metadata::config::{MIN_INSYNC_REPLICAS, MinInsyncReplicas, topic_key};
use kalda_metadata::{ConfigResource, Delta, PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, DirectoryId};
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::Controller;
use crate::features::ELIGIBLE_LEADER_REPLICAS_VERSION;
use crate::partition_change::{Election, PartitionChange, Rules};
use crate::placement::directory_of_new_replica;
use crate::store_access::Storage;

/// A change of a broker's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BrokerChange<'a> {
    /// It leaves all ISRs and leaderships. It still has its acknowledged records.
    Leaves(BrokerId),
    /// It restarted after a crash with these log directories, and may have lost acknowledged
    /// records. `None` if it was unregistered.
    MayHaveLost(BrokerId, Option<&'a [DirectoryId]>),
    /// It restarted after a clean shutdown with these log directories. Replicas in other
    /// directories are missing.
    Returns(BrokerId, &'a [DirectoryId]),
    /// It can lead again.
    MayLead(BrokerId),
}

/// The topic at which the previous decision stopped. The next one begins there and goes around, so work in many
/// steps reads each partition twice: once to change it, and once to see that nothing is left.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Bookmark(Arc<str>);

/// The settings for partitions. Values that are the same for all topics are resolved once.
pub(crate) struct TopicRules<'a> {
    controller: &'a Controller<'a>,
    min_insync: MinInsyncReplicas,
    unclean_allowed: bool,
}

/// The settings for the partitions of one topic.
#[derive(Clone, Copy)]
pub(crate) struct OneTopicRules {
    pub(crate) min_insync: MinInsyncReplicas,
    pub(crate) unclean_allowed: bool,
    pub(crate) storage: Storage,
}

const DEPRIORITIZED: &str = "leader.deprioritized.list";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

impl<'a> TopicRules<'a> {
    pub(crate) fn new(controller: &'a Controller<'a>) -> Self {
        let sources = controller.sources();
        let key = topic_key(UNCLEAN_ELECTION).expect("the key is in the table");
        let unclean = sources.topic(key, None);
        Self {
            controller,
            min_insync: MinInsyncReplicas::resolve(&sources, None),
            unclean_allowed: unclean.value.as_deref() == Some("true"),
        }
    }

    pub(crate) fn of(&self, topic: &TopicImage) -> OneTopicRules {
        let resource = ConfigResource::topic(&topic.name);
        let set = |name| self.controller.image.configs.value(&resource, name);
        let min_insync = set(MIN_INSYNC_REPLICAS);
        OneTopicRules {
            min_insync: min_insync
                .map_or(self.min_insync, |value| MinInsyncReplicas::from_value(Some(value))),
            unclean_allowed: set(UNCLEAN_ELECTION)
                .map_or(self.unclean_allowed, |value| value == "true"),
            storage: self.controller.storage_of(topic),
        }
    }
}

impl OneTopicRules {
    /// The election for a partition without a leader.
    pub(crate) fn election(self) -> Election {
        if self.unclean_allowed { Election::Unclean } else { Election::Online }
    }
}

impl Controller<'_> {
    /// Whether eligible leader replicas are enabled.
    pub(crate) fn elr_enabled(&self) -> bool {
        self.image.feature(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0
    }

    /// The brokers that an operator has deprioritized: they lead only if no other in-sync replica
    /// can.
    pub(crate) fn deprioritized(&self) -> Vec<BrokerId> {
        let listed = self.image.configs.value(&ConfigResource::broker_default(), DEPRIORITIZED);
        let ids = listed.unwrap_or_default().split(',').filter_map(|id| id.trim().parse().ok());
        ids.map(BrokerId).collect()
    }

    /// Whether `id` is registered, unfenced and not shutting down.
    pub(crate) fn is_active(&self, id: BrokerId) -> bool {
        self.image.brokers.get(&id).is_some_and(|broker| broker.is_active())
    }

    /// Whether node `id` is one of so few controllers that the quorum always needs it.
    pub(crate) fn is_indispensable_voter(&self, id: BrokerId) -> bool {
        self.image.controllers.len() < 3 && self.image.controllers.contains_key(&id)
    }

    /// Whether the log directory of the replica on broker `id` is online.
    pub(crate) fn has_online_replica(
        &self,
        partition: &PartitionRegistration,
        id: BrokerId,
    ) -> bool {
        let broker = self.image.brokers.get(&id);
        broker.is_some_and(|broker| broker.has_online(partition.directory_of(id)))
    }

    /// Builds the record for a change. `request` sets the requested values.
    pub(crate) fn change(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        rules: OneTopicRules,
        request: impl FnOnce(&mut PartitionChange<'_>),
    ) -> Option<MetadataRecord> {
        let may_lead = |id| self.is_active(id) && self.has_online_replica(partition, id);
        self.change_with(topic, index, partition, rules, &may_lead, request)
    }

    /// Like [`Self::change`], with a function that decides which replicas can lead.
    pub(crate) fn change_with(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        rules: OneTopicRules,
        may_lead: &dyn Fn(BrokerId) -> bool,
        request: impl FnOnce(&mut PartitionChange<'_>),
    ) -> Option<MetadataRecord> {
        let new_directory = |id| directory_of_new_replica(self.image, id);
        let deprioritized = self.deprioritized();
        let mut brokers = partition.replicas.iter().filter_map(|id| self.image.brokers.get(id));
        let rules = Rules {
            elr_enabled: self.elr_enabled(),
            is_elr_heeded: brokers.all(|broker| broker.level().is_kalda()),
            metadata_version: self.image.metadata_version(),
            min_insync: rules.min_insync,
            may_lead: &|id| may_lead(id) && self.can_use(id, rules.storage),
            deprioritized: &deprioritized,
            new_directory: &new_directory,
        };
        let mut change = PartitionChange::of(partition, topic.id, index, rules);
        if partition.leader == BrokerId::NONE {
            change.missing.extend(partition.elr.iter().filter(|id| {
                !self.has_online_replica(partition, **id) && self.is_stamped(partition, **id)
            }));
        }
        request(&mut change);
        change.build().map(MetadataRecord::PartitionChange)
    }

    /// The records for the effects of `change` on all partitions that `concerns` selects.
    pub(crate) fn update_partitions(
        &self,
        change: BrokerChange<'_>,
        concerns: &dyn Fn(&PartitionRegistration) -> bool,
    ) -> Vec<MetadataRecord> {
        self.update_some(&mut Bookmark::default(), usize::MAX, |it| concerns(it).then_some(change))
    }

    /// Like [`Self::update_partitions`], for the next `most` partitions that change. `change_of` selects
    /// the change for a partition.
    pub(crate) fn update_some<'c>(
        &self,
        bookmark: &mut Bookmark,
        most: usize,
        change_of: impl Fn(&PartitionRegistration) -> Option<BrokerChange<'c>>,
    ) -> Vec<MetadataRecord> {
        let selects =
            |it: &PartitionRegistration| change_of(it).filter(|change| change.concerns(it));
        self.change_some(bookmark, most, selects, |topic, index, partition, rules, change| {
            self.update(topic, index, partition, rules, change)
        })
    }

    /// The next `most` records that `decide` returns for the partitions that `selects` returns something for.
    pub(crate) fn change_some<T>(
        &self,
        bookmark: &mut Bookmark,
        most: usize,
        selects: impl Fn(&PartitionRegistration) -> Option<T>,
        decide: impl Fn(
            &TopicImage,
            i32,
            &PartitionRegistration,
            OneTopicRules,
            T,
        ) -> Option<MetadataRecord>,
    ) -> Vec<MetadataRecord> {
        let (rules, first) = (TopicRules::new(self), std::mem::take(bookmark));
        let mut records = Vec::new();
        for topic in self.image.topics.iter_around(&first.0) {
            let mut rules_of_topic = None;
            for (index, partition) in &topic.partitions {
                if records.len() >= most {
                    *bookmark = Bookmark(Arc::clone(&topic.name));
                    return records;
                }
                if let Some(selected) = selects(partition) {
                    let rules = *rules_of_topic.get_or_insert_with(|| rules.of(topic));
                    records.extend(decide(topic, *index, partition, rules, selected));
                }
            }
        }
        records
    }

    /// The record for the effect of `change` on one partition.
    pub(crate) fn update(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        rules: OneTopicRules,
        change: BrokerChange<'_>,
    ) -> Option<MetadataRecord> {
        let keeps_leading = change.keeps_leading(partition);
        if keeps_leading && partition.leader != change.broker() {
            return None;
        }
        let id = change.broker();
        let has_all = partition.isr.contains(&id) || partition.elr.contains(&id);
        let may_lack = matches!(change, BrokerChange::MayLead(_)) && !has_all;
        // A volume that was not mounted is back, and no other replica could have more records.
        let has_own_directory = || {
            self.image
                .brokers
                .get(&id)
                .is_some_and(|it| it.log_dirs.contains(&partition.directory_of(id)))
        };
        let is_back = may_lack && is_only_replica(partition, id) && has_own_directory();
        if may_lack && !is_back && !rules.unclean_allowed {
            return None;
        }
        let is_online = |other| match change {
            BrokerChange::MayLead(_) => self.is_active(other),
            _ if other == id => keeps_leading,
            _ => self.is_active(other),
        };
        let may_lead = |id| is_online(id) && self.has_online_replica(partition, id);
        self.change_with(topic, index, partition, rules, &may_lead, |wanted| {
            wanted.election = if is_back { Election::Unclean } else { rules.election() };
            if let BrokerChange::MayLead(_) = change {
                return;
            }
            if keeps_leading {
                wanted.new_leader_epoch = true;
                return;
            }
            wanted.isr.retain(|member| *member != id);
            // After this shutdown, the leader has no controller to ask.
            wanted.gives_up_elr = change == BrokerChange::Leaves(id)
                && self.is_indispensable_voter(id)
                && self.image.brokers.get(&id).is_some_and(|broker| broker.in_controlled_shutdown);
            let may_return = change.lacks_directory(partition)
                && !is_only_replica(partition, id)
                && self.is_stamped(partition, id);
            if may_return {
                wanted.missing.push(id);
            } else if change.may_lack_records(partition) {
                wanted.lossy = Some(id);
            }
        })
    }
}

impl BrokerChange<'_> {
    fn broker(self) -> BrokerId {
        match self {
            Self::Leaves(id)
            | Self::MayHaveLost(id, _)
            | Self::Returns(id, _)
            | Self::MayLead(id) => id,
        }
    }

    /// Whether `partition` may be affected.
    pub(crate) fn concerns(self, partition: &PartitionRegistration) -> bool {
        let id = self.broker();
        let is_in_sync = || partition.isr.contains(&id);
        match self {
            Self::Leaves(_) => is_in_sync(),
            Self::MayLead(_) => {
                partition.leader == BrokerId::NONE && partition.replicas.contains(&id)
            }
            Self::MayHaveLost(..) => is_in_sync() || partition.elr.contains(&id),
            Self::Returns(..) if self.keeps_leading(partition) => false,
            Self::Returns(..) => {
                is_in_sync() || (partition.elr.contains(&id) && self.may_lack_records(partition))
            }
        }
    }

    /// Whether the restarted broker keeps the leadership of `partition`, because no other replica
    /// could have led in the meantime. It needs a new leader epoch: after a crash, lost offsets may
    /// be used again, and clients must notice.
    fn keeps_leading(self, partition: &PartitionRegistration) -> bool {
        let has_restarted = matches!(self, Self::MayHaveLost(..) | Self::Returns(..));
        has_restarted
            && is_only_replica(partition, self.broker())
            && !self.may_lack_records(partition)
    }

    /// Whether the replica of `partition` may lack acknowledged records. It does if its log
    /// directory is gone. Otherwise an only replica is trusted, because no other one can have more
    /// records.
    fn may_lack_records(self, partition: &PartitionRegistration) -> bool {
        match self {
            Self::Leaves(_) | Self::MayLead(_) => false,
            Self::MayHaveLost(_, None) => true,
            Self::MayHaveLost(id, Some(_)) => {
                self.lacks_directory(partition) || !is_only_replica(partition, id)
            }
            Self::Returns(..) => self.lacks_directory(partition),
        }
    }

    /// Whether the broker has restarted without the log directory of its replica.
    fn lacks_directory(self, partition: &PartitionRegistration) -> bool {
        let (Self::MayHaveLost(id, Some(online)) | Self::Returns(id, online)) = self else {
            return false;
        };
        let directory = partition.directory_of(id);
        directory == DirectoryId::LOST_DIRECTORY
            || (directory.0 > DirectoryId::LOST_DIRECTORY.0 && !online.contains(&directory))
    }
}

pub(crate) fn is_only_replica(partition: &PartitionRegistration, id: BrokerId) -> bool {
    partition.replicas == [id]
}

/// The records of a decision with several steps.
pub(crate) struct Draft<'a> {
    controller: Controller<'a>,
    pub(crate) records: Vec<MetadataRecord>,
    /// The image after the first `replayed` records.
    delta: Delta,
    replayed: usize,
}

impl<'a> Draft<'a> {
    pub(crate) fn new(controller: &Controller<'a>) -> Self {
        let delta = Delta::new(controller.image);
        Self { controller: *controller, records: Vec::new(), delta, replayed: 0 }
    }

    /// Performs a step on the state after the earlier ones.
    pub(crate) fn step<R>(
        &mut self,
        decide: impl FnOnce(&Controller<'_>) -> (Vec<MetadataRecord>, R),
    ) -> R {
        for record in &self.records[self.replayed..] {
            self.delta.replay(record).expect("the records match the image");
        }
        self.replayed = self.records.len();
        let now = Controller { image: self.delta.image(), ..self.controller };
        let (records, result) = decide(&now);
        self.records.extend(records);
        result
    }
}
