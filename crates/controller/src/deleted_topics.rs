//! Remembers the topics that clients delete, brings them back, and forgets them.
//! See `docs/decisions/0062-a-deleted-topic-is-a-note.md`.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::settings::ERASE_ORDERS;
use kalda_extensions::settings::{Class, STORED_NAME};
use kalda_extensions::state::deleted::text;
use kalda_extensions::state::erasure::{Bound, ErasureTarget, Order};
use kalda_extensions::state::past::{self, Past};
use kalda_metadata::Notes;
use kalda_metadata::deleted::{self, Head, Partition, Purged};
use kalda_metadata::shrink::{PAUSED, STAGING_PREFIX};
use kalda_metadata::{ConfigMap, Level, PartitionRegistration, TopicImage, VIEW_SOURCE};
use kalda_model::Tree as _;
use kalda_model::{BrokerId, CollectTree as _, LeaderEpoch, PartitionEpoch, TopicId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::CreatableTopic;
use kalda_protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicsResponse, DeletedTopicStep,
};
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::alter_configs::Changes;
use crate::create_topics::TopicPlan;
use crate::placement::place;
use crate::replica_limit::ReplicaCounts;
use crate::store_access::Storage;
use crate::topic_rules::Policy;
use crate::{Controller, Decision, Refusal};

/// The notes of all deleted topics are in the memory of every node. The oldest give way.
const BYTES_MAX: usize = 16 << 20;
/// The notes of an undeleted topic stay so long for brokers and coordinators that were down.
const FOLLOWING_MS: i64 = 86_400_000;
/// A broker that is active so long after a deletion has applied it.
const SEEN_MS: i64 = 600_000;

impl Controller<'_> {
    /// The notes for the topics that these records delete.
    #[must_use]
    pub fn keep_deleted(&self, records: &[MetadataRecord], now_ms: WallMs) -> Vec<MetadataRecord> {
        let retention_ms = self.broker_number("deleted.topic.retention.ms");
        // Apache Kafka would delete the tiered segments and the offsets of groups.
        let is_wanted = retention_ms > 0 && self.image.broker_below(Level::RELEASE_0_2).is_none();
        let topics = records.iter().filter_map(|record| match record {
            MetadataRecord::RemoveTopic(removal) => self.image.topics.by_id(removal.topic_id),
            _ => None,
        });
        let (mut changes, mut added) = (Changes::new(), 0);
        for topic in topics {
            changes.extend(self.without_notes(topic.id));
            if is_wanted
                && !self.is_internal(&topic.name)
                && !topic.name.starts_with(STAGING_PREFIX)
            {
                let notes = self.notes_of(topic, now_ms, retention_ms);
                let bytes = added + size(&notes);
                if bytes <= BYTES_MAX {
                    added = bytes;
                    changes.extend(notes.into_iter().map(|(name, value)| (name, Some(value))));
                }
            }
        }
        let mut excess = (self.image.deletion_bytes() + added).saturating_sub(BYTES_MAX);
        // Without such a note, a broker sets the logs aside instead of removing them.
        for (id, purged) in self.image.purged_topics() {
            if excess == 0 {
                break;
            }
            let name = deleted::purged_name(id);
            excess = excess.saturating_sub(name.len() + text(&purged).len());
            changes.insert(name, None);
        }
        for id in self.image.kept_by_age() {
            if excess == 0 {
                break;
            }
            excess =
                excess.saturating_sub(self.image.deletion_notes_of(id).map(|(_, len)| len).sum());
            changes.extend(self.without_notes(id));
        }
        self.note_records(changes)
    }

    /// Brings a deleted topic back, or purges it. Both can be repeated.
    #[must_use]
    pub fn end_deletion(
        &self,
        step: &DeletedTopicStep,
        now_ms: WallMs,
    ) -> Decision<DeleteTopicsResponse> {
        let mut result = DeletableTopicResult { topic_id: step.topic_id, ..Default::default() };
        let records = match &step.name {
            Some(name) => self.undelete(step, name, now_ms),
            None if self.image.topics.by_id(step.topic_id).is_some() => {
                Err(refusal("the topic is back"))
            }
            None => Ok(self.note_records(self.purge(step.topic_id))),
        };
        let mut records = records.unwrap_or_else(|refusal| {
            (result.error_code, result.error_message) =
                (refusal.code.code(), Some(refusal.message));
            Vec::new()
        });
        records.retain(|_| !step.validate_only);
        Decision {
            records,
            response: DeleteTopicsResponse { responses: vec![result], ..Default::default() },
        }
    }

    /// When [`Self::forget_deletions`] has something to do.
    #[must_use]
    pub fn next_deletion_end(&self) -> Option<WallMs> {
        let purged = self.image.purged_topics().map(|(_, purged)| self.end_of(&purged));
        purged.chain(self.image.deletion_ends().next().map(|(until_ms, _)| until_ms)).min()
    }

    /// Removes the notes whose time is over.
    #[must_use]
    pub fn forget_deletions(&self, now_ms: WallMs) -> Decision<()> {
        let over = self.image.deletion_ends().take_while(|(until_ms, _)| *until_ms <= now_ms);
        let seen = self.image.purged_topics().filter(|(_, purged)| self.end_of(purged) <= now_ms);
        let changes = over.flat_map(|(_, id)| self.purge(id));
        let changes = changes.chain(seen.map(|(id, _)| (deleted::purged_name(id), None)));
        Decision { records: self.note_records(changes.collect_tree()), response: () }
    }

    /// Brokers cannot search a closed log. So a topic that comes back gets an order for each key that was erased under
    /// its name since its deletion.
    fn missed_erasures(
        &self,
        step: &DeletedTopicStep,
        head: &Head,
        kept: &[Partition],
    ) -> Result<Option<String>, Refusal> {
        let (mut digests, mut missed) = (BTreeSet::new(), Vec::new());
        for entry in self.image.erasures_after(0) {
            let Some(order) = entry.order() else { continue };
            let ErasureTarget::Key { digest, .. } = order.target else { continue };
            // Each erasure has its own salt. A second entry with it is only the order of another topic that came back.
            let is_first = digests.insert(digest);
            let is_later = match head.erasure_sequence {
                Some(sequence) => entry.sequence > sequence,
                None => order.time_ms >= head.deleted_ms,
            };
            let is_of_namesake =
                entry.topic == head.name && entry.topic_id != step.topic_id.to_string();
            if is_first && is_later && is_of_namesake {
                missed.push(order);
            }
        }
        let logs =
            (0..).zip(kept).zip(&step.partitions).filter(|(_, found)| !found.brokers.is_empty());
        let bounds = BTreeMap::of(logs.map(|((index, old), found)| {
            (index, Bound { end: found.end, epoch: old.leader_epoch })
        }));
        if missed.is_empty() || bounds.is_empty() || head.source.is_some() {
            return Ok(None);
        }
        if bounds.values().any(|bound| bound.end <= 0) {
            return Err(refusal(
                "keys were erased under its name since; use the command of this release",
            ));
        }
        let renewed = |order| {
            Order { id: self.rng.below(u64::MAX), bounds: bounds.clone(), ..order }.to_string()
        };
        let text = Vec::from_iter(missed.into_iter().map(renewed)).join(",");
        if i16::try_from(text.len()).is_err() {
            return Err(refusal(
                "too many keys were erased under its name since; restore a backup instead",
            ));
        }
        Ok(Some(text))
    }

    /// Removes the notes of one topic.
    pub(crate) fn forget_deletion(&self, id: TopicId) -> Vec<MetadataRecord> {
        self.note_records(self.without_notes(id))
    }

    /// Removes the notes of a topic. If that makes its deletion final, a short note says so.
    fn purge(&self, id: TopicId) -> Changes {
        let mut changes = self.without_notes(id);
        if let Some(head) = self.image.deletion(id).filter(|_| self.image.is_kept(id)) {
            let partitions = self.image.deleted_partitions(id).into_iter();
            let brokers = partitions.flat_map(|partition| partition.replicas).collect_tree();
            let purged = Purged { name: head.name, seen_ms: head.deleted_ms + SEEN_MS, brokers };
            changes.insert(deleted::purged_name(id), Some(text(&purged)));
        }
        changes
    }

    /// When no broker needs the note any more. One that is down needs it until it returns or is unregistered.
    fn end_of(&self, purged: &Purged) -> WallMs {
        let mut brokers =
            purged.brokers.iter().filter_map(|id| self.image.brokers.get(&BrokerId(*id)));
        WallMs(if brokers.all(|broker| broker.is_active()) { purged.seen_ms } else { i64::MAX })
    }

    fn notes_of(&self, topic: &TopicImage, now_ms: WallMs, retention_ms: i64) -> ConfigMap {
        let mut settings = self.settings_of(&topic.name);
        settings.retain(|name, _| name != PAUSED && Class::of(name) != Class::Throttle);
        let head = Head {
            name: topic.name.to_string(),
            deleted_ms: now_ms.0,
            erasure_sequence: Some(self.image.last_erasure_sequence()),
            earlier_names: self.image.past(&topic.name).names(),
            until_ms: now_ms.0.saturating_add(retention_ms),
            source: settings
                .get(VIEW_SOURCE)
                .and_then(|name| Some(self.image.topics.by_name(name)?.id.to_string())),
        };
        let partitions = topic.partitions.values().map(|partition| {
            let settled =
                partition.replicas.iter().filter(|id| !partition.adding_replicas.contains(id));
            let replicas = Vec::from_iter(settled.map(|id| id.0));
            let mut complete =
                Vec::from_iter(partition.isr.iter().chain(&partition.elr).map(|id| id.0));
            complete.retain(|id| replicas.contains(id));
            complete.sort_by_key(|id| *id != partition.leader.0);
            Partition {
                replicas,
                complete,
                leader_epoch: partition.leader_epoch.0,
                epoch: partition.partition_epoch.0,
            }
        });
        deleted::notes(topic.id, &head, &Vec::from_iter(partitions), &settings)
    }

    fn undelete(
        &self,
        step: &DeletedTopicStep,
        name: &str,
        now_ms: WallMs,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let id = step.topic_id;
        match self.image.topics.by_id(id) {
            Some(topic) if *topic.name == *name => return Ok(Vec::new()),
            Some(topic) => return Err(refusal(format!("the topic is back as {}", topic.name))),
            None => {}
        }
        let head = self.image.deletion(id).filter(|head| now_ms.0 < head.until_ms);
        let head = head.ok_or_else(|| refusal("the topic is no longer kept"))?;
        self.check_new_name(name)?;
        let (mut settings, mut kept) =
            (self.image.deleted_settings(id), self.image.deleted_partitions(id));
        if step.partitions.len() != kept.len() {
            return Err(Refusal::new(ErrorCode::InvalidRequest, "the topic had other partitions"));
        }
        // Another topic may have the name of the source by now.
        if let Some(source) = settings.get_mut(VIEW_SOURCE) {
            let own = head.source.as_ref().and_then(|id| self.image.topics.by_id(id.parse().ok()?));
            *source = own
                .ok_or_else(|| {
                    refusal(format!(
                        "the source of this view, {source}, is deleted too; undelete it first"
                    ))
                })?
                .name
                .to_string();
        }
        let shape =
            CreatableTopic { name: name.to_owned(), num_partitions: -1, ..Default::default() };
        if self
            .source_of_new(&shape, &settings)?
            .is_some_and(|source| source.partitions.len() != kept.len())
        {
            return Err(refusal(
                "the source of this view has other partitions now; create the view again",
            ));
        }
        if step.keeps_records {
            settings.insert("retention.ms".to_owned(), "-1".to_owned());
        }
        let orders = self.missed_erasures(step, &head, &kept)?;
        settings.extend(orders.clone().map(|orders| (ERASE_ORDERS.to_owned(), orders)));
        self.admit_settings(name, &settings)?;
        // The one exception: under its own name, a topic comes back even if a rule for topics has changed since.
        if name != head.name {
            Policy::of(self).admit(
                name,
                [kept.len(), kept.first().map_or(0, |first| first.replicas.len())],
                &settings,
            )?;
            if settings.keys().any(|setting| Class::of(setting) == Class::Store) {
                settings.entry(STORED_NAME.to_owned()).or_insert_with(|| head.name.clone());
            }
        }
        let mut past = Past::parse(settings.get(past::SETTING));
        if name != head.name {
            past = past.after(&head.name, id);
            settings.insert(past::SETTING.to_owned(), past.to_string());
        }
        let mut plan = TopicPlan { id, partitions: [].into(), settings };
        for ((index, old), found) in (0..).zip(&mut kept).zip(&step.partitions) {
            old.complete.retain(|broker| found.brokers.contains(broker));
            // The operator has accepted a replica that was out of sync.
            if old.complete.is_empty() {
                old.complete.extend(found.brokers.iter().find(|id| old.replicas.contains(id)));
            }
            let partition = self.continued(old, Storage::of(&plan.settings))?;
            old.complete.retain(|broker| partition.isr.contains(&BrokerId(*broker)));
            if old.complete.is_empty() && !found.brokers.is_empty() {
                let text = format!("no broker with the records of partition {index} is active");
                return Err(Refusal::new(ErrorCode::BrokerNotAvailable, text));
            }
            plan.partitions.insert(index, partition);
        }
        let replicas =
            plan.partitions.values().flat_map(|partition| partition.replicas.iter().copied());
        ReplicaCounts::of(self.image).add(replicas)?;
        let mut changes = self.without_notes(id);
        let head = Head { until_ms: now_ms.0 + FOLLOWING_MS, ..head };
        let notes = deleted::notes(id, &head, &kept, &ConfigMap::new());
        changes.extend(notes.into_iter().map(|(name, value)| (name, Some(value))));
        let mut records = self.note_records(changes);
        let remembered = self.ledger_changes((name, id, &past), ["", &orders.unwrap_or_default()]);
        records.extend(self.records_of(&Notes::Erasures.resource(), remembered));
        plan.push_records(name, &mut records);
        Ok(records)
    }

    /// Only the replicas that still have their logs are in sync. Other brokers take the places of unregistered ones.
    fn continued(
        &self,
        old: &Partition,
        storage: Storage,
    ) -> Result<PartitionRegistration, Refusal> {
        let mut replicas = Vec::from_iter(old.replicas.iter().copied().map(BrokerId));
        replicas.retain(|id| self.image.brokers.contains_key(id));
        // The partition begins empty, and needs a leader for that.
        if old.complete.is_empty() && self.new_partition(replicas.clone(), storage).is_err() {
            replicas.clear();
        }
        if replicas.len() < old.replicas.len() {
            let others = (1..=old.replicas.len())
                .rev()
                .find_map(|count| place(self.image, self.rng, 1, count).ok());
            let others = Vec::from_iter(
                others.into_iter().flatten().flatten().filter(|id| !replicas.contains(id)),
            );
            replicas.extend(others);
            replicas.truncate(old.replicas.len());
        }
        let mut new = self.new_partition(replicas, storage)?;
        let complete = old.complete.iter().copied().map(BrokerId).filter(|id| new.isr.contains(id));
        if let complete @ [first, ..] = &Vec::from_iter(complete)[..] {
            (new.leader, new.isr) = (*first, complete.to_vec());
        }
        new.leader_epoch = LeaderEpoch(old.leader_epoch + 1);
        new.partition_epoch = PartitionEpoch(old.epoch + 1);
        Ok(new)
    }

    fn without_notes(&self, id: TopicId) -> Changes {
        self.image.deletion_notes_of(id).map(|(name, _)| (name, None)).collect_tree()
    }

    fn note_records(&self, changes: Changes) -> Vec<MetadataRecord> {
        self.records_of(&Notes::Deletions.resource(), changes)
    }
}

fn size(notes: &ConfigMap) -> usize {
    notes.iter().map(|(name, value)| name.len() + value.len()).sum()
}

fn refusal(text: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::PolicyViolation, text)
}
