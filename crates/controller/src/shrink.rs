//! The steps of `kalda topic shrink`, which are a tagged field of CreatePartitions.
//!
//! The tool fills a staging topic under a lease. One decision then gives that topic the name of the
//! original. Without the tool the lease lapses, and only the original remains. Every step can be
//! repeated. See `docs/decisions/0045-a-shrink-renames-a-copy.md`.

use kalda_extensions::conflicts::Feature;
use kalda_extensions::state::lineage::{self, Lineage, Offsets};
use kalda_extensions::state::past;
use kalda_metadata::shrink::{
    self, LEASE, Lease, OFFSETS, PAUSED, STAGING_PREFIX, Shrunk, lease_of,
};
use kalda_metadata::{ConfigMap, ConfigResource, ResourceType, TopicImage};
use kalda_model::{TopicId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsResponse, CreatePartitionsTopicResult, ShrinkStep,
};
use kalda_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kalda_protocol::messages::elect_leaders::RaisedEpoch;
use kalda_protocol::stored::metadata::{
    ConfigRecord, MetadataRecord, RemoveTopicRecord, TopicRecord,
};

use crate::topic_rules::Policy;
use crate::{Controller, Decision, Refusal};

/// How long a staging topic stays without a word from the tool.
const COPY_LEASE_MS: i64 = 60_000;
/// The same while producers wait.
const PAUSE_LEASE_MS: i64 = 10_000;
/// Their offsets fit into one setting, which Apache Kafka limits to 32,767 bytes.
const PARTITIONS_MAX: usize = 2000;
const SETTING_BYTES_MAX: usize = i16::MAX as usize;
/// A staging topic keeps every record, and each is on disk before it is acknowledged.
const STAGING_SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("flush.messages", "1"),
    ("unclean.leader.election.enable", "false"),
];

type Records = Result<Vec<MetadataRecord>, Refusal>;

impl Controller<'_> {
    /// Handles one step of a shrink.
    #[must_use]
    pub fn shrink(&self, step: &ShrinkStep, now_ms: WallMs) -> Decision<CreatePartitionsResponse> {
        let mut result =
            CreatePartitionsTopicResult { name: step.name.clone(), ..Default::default() };
        let records = self.shrink_step(step, now_ms).unwrap_or_else(|refusal| {
            (result.error_code, result.error_message) =
                (refusal.code.code(), Some(refusal.message));
            Vec::new()
        });
        let response = CreatePartitionsResponse { results: vec![result], ..Default::default() };
        Decision { records, response }
    }

    /// Whether a shrink is under way, so that a lease can lapse.
    #[must_use]
    pub fn has_shrinks(&self) -> bool {
        shrink::leases(self.image).next().is_some()
    }

    /// Removes the staging topics whose tool is silent, and every pause without a staging topic.
    #[must_use]
    pub fn end_lapsed_shrinks(&self, now_ms: WallMs) -> Decision<()> {
        // The clock of an earlier controller may have been ahead.
        let is_valid = |lease: &Lease| {
            let length = lease_ms(lease);
            (now_ms.0..=now_ms.0 + 2 * length).contains(&lease.until_ms)
        };
        let lapsed = shrink::leases(self.image).filter(|(_, lease)| !is_valid(lease));
        let mut records: Vec<_> = lapsed.map(|(staging, _)| removal(staging.id)).collect();
        for (resource, settings) in self.image.configs.iter() {
            let Some(staging) = settings.get(PAUSED) else { continue };
            let topic = self.image.topics.by_name(&resource.name).map(|topic| topic.id);
            let lease = lease_of(self.image, staging).filter(is_valid);
            if resource.kind == ResourceType::Topic
                && lease.is_none_or(|lease| Some(lease.original) != topic)
            {
                records.push(setting(&resource.name, PAUSED, None));
            }
        }
        Decision { records, response: () }
    }

    fn shrink_step(&self, step: &ShrinkStep, now_ms: WallMs) -> Records {
        let topic = self.image.topics.by_name(&step.name);
        if topic.and_then(|it| it.shrunk.as_ref()).is_some_and(|it| it.staging == step.staging) {
            return Err(Refusal::new(ErrorCode::DuplicateResource, "the shrink has ended"));
        }
        let topic = topic.filter(|topic| topic.id == step.topic_id);
        if step.action == ShrinkStep::CANCEL {
            return Ok(self.cancellation(step, topic.map(|it| &**it)));
        }
        let topic = topic.ok_or_else(|| refusal("the topic was deleted or replaced meanwhile"))?;
        self.check_shrink(topic, step)?;
        match step.action {
            ShrinkStep::CHECK => Ok(Vec::new()),
            ShrinkStep::BEGIN => self.begin_shrink(topic, step, now_ms),
            ShrinkStep::HOLD => self.hold_shrink(topic, step, now_ms),
            ShrinkStep::REPLACE => self.replace(topic, step),
            _ => Err(refusal("the controller does not know this step")),
        }
    }

    fn check_shrink(&self, topic: &TopicImage, step: &ShrinkStep) -> Result<(), Refusal> {
        let (own, count) = (self.settings_of(&topic.name), topic.partitions.len());
        let problem = if !usize::try_from(step.count).is_ok_and(|it| (1..count).contains(&it)) {
            format!("it has {count} partition(s), so {} would not be a decrease", step.count)
        } else if topic.name.starts_with("__") {
            "it is an internal topic".to_owned()
        } else if count > PARTITIONS_MAX {
            format!("it has more than {PARTITIONS_MAX} partitions")
        } else if let Some(why) = self.obstacle(&topic.name, &own, Feature::Shrink) {
            why
        } else {
            return Policy::of(self).resize(topic, usize::try_from(step.count).unwrap_or(count));
        };
        Err(refusal(problem))
    }

    /// Takes over from an earlier shrink of the topic, whose next step then fails.
    fn begin_shrink(&self, topic: &TopicImage, step: &ShrinkStep, now_ms: WallMs) -> Records {
        if !step.staging.starts_with(STAGING_PREFIX) {
            return Err(refusal(format!("the staging topic must begin with {STAGING_PREFIX}")));
        }
        if lease_of(self.image, &step.staging).is_some_and(|lease| lease.original == topic.id) {
            return Ok(Vec::new());
        }
        let mut settings = self.settings_of(&topic.name);
        let is_of_files = |name: &str| name.contains("segment.") || name.starts_with("index.");
        settings.retain(|name, _| is_of_files(name) || name == "min.insync.replicas");
        settings.extend(STAGING_SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
        settings.insert(LEASE.to_owned(), lease(topic, 0, now_ms).to_string());
        let config = |(name, value)| CreatableTopicConfig { name, value: Some(value) };
        // Each remaining partition keeps its brokers.
        let assignments = topic.partitions.range(..step.count).map(|(index, it)| {
            let settled = it.replicas.iter().filter(|id| !it.adding_replicas.contains(id));
            let broker_ids = settled.map(|id| id.0).collect();
            CreatableReplicaAssignment { partition_index: *index, broker_ids }
        });
        let topics = vec![CreatableTopic {
            name: step.staging.clone(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs: settings.into_iter().map(config).collect(),
            ..CreatableTopic::default()
        }];
        let created = self.create_topics_within(
            &CreateTopicsRequest { topics, ..Default::default() },
            Policy::none(self),
        );
        if let Some(problem) = created.response.topics.into_iter().find_map(|it| it.error_message) {
            return Err(refusal(problem));
        }
        let earlier = shrink::leases(self.image).filter(|(_, lease)| lease.original == topic.id);
        let mut records: Vec<_> = earlier.map(|(staging, _)| removal(staging.id)).collect();
        let is_paused = shrink::paused_for(self.image, topic).is_some();
        records.extend(is_paused.then(|| setting(&topic.name, PAUSED, None)));
        records.extend(created.records);
        Ok(records)
    }

    fn hold_shrink(&self, topic: &TopicImage, step: &ShrinkStep, now_ms: WallMs) -> Records {
        let (_, held) = self.staging_of(topic, step)?;
        let new = lease(topic, step.phase, now_ms);
        let mut records = vec![setting(&step.staging, LEASE, Some(new.to_string()))];
        if new.is_pause() != held.is_pause() {
            records.push(setting(
                &topic.name,
                PAUSED,
                new.is_pause().then(|| step.staging.clone()),
            ));
        }
        Ok(records)
    }

    /// The staging topic keeps its id, its replicas and its logs.
    fn replace(&self, topic: &TopicImage, step: &ShrinkStep) -> Records {
        let (staging, held) = self.staging_of(topic, step)?;
        let mut shrunk = Shrunk {
            topic_id: staging.id,
            staging: step.staging.clone(),
            first_offset: step.first_offset,
            read_ends: step.read_ends.clone(),
            old_ends: step.old_ends.clone(),
            new_ends: step.new_ends.clone(),
            written_ends: step.written_ends.clone(),
        };
        if shrunk.to_string().len() > SETTING_BYTES_MAX {
            // Only a restore reads them, and it reports its doubt without them.
            shrunk.written_ends.clear();
        }
        if !held.is_pause() || held.phase != step.phase {
            return Err(refusal("the producers do not wait"));
        }
        if shrunk.read_ends.len() != topic.partitions.len()
            || shrunk.new_ends.len() != staging.partitions.len()
        {
            return Err(refusal("partitions were added meanwhile"));
        }
        if !shrunk.is_consistent() || shrunk.to_string().len() > SETTING_BYTES_MAX {
            return Err(refusal(format!("its offsets do not fit into {OFFSETS}")));
        }
        let (name, topic_id) = (topic.name.to_string(), staging.id);
        let renamed = MetadataRecord::Topic(TopicRecord { name, topic_id });
        let mut records = vec![removal(topic.id), removal(topic_id), renamed];
        // With the notes of an undeletion, the original would count as a deleted topic, and hide the offsets of groups.
        records.extend(self.forget_deletion(topic.id));
        // Clients that know no topic ids ignore metadata with an older leader epoch.
        let all = topic.partitions.values().chain(staging.partitions.values());
        let leader_epoch = RaisedEpoch::above(all.map(|it| it.leader_epoch.0).max().unwrap_or(0));
        if leader_epoch > RaisedEpoch::MAX {
            return Err(refusal("its leader epochs cannot be raised any more"));
        }
        for (index, partition) in &staging.partitions {
            let mut record = partition.to_record(topic_id, *index);
            record.leader_epoch = leader_epoch;
            record.partition_epoch += 1;
            records.push(MetadataRecord::Partition(record));
        }
        let mut settings = self.settings_of(&topic.name);
        settings.remove(PAUSED);
        let earlier = Lineage::of(&settings).after(topic.id, Offsets::Other);
        settings.insert(lineage::SETTING.to_owned(), earlier.to_string());
        let past = self.image.past(&topic.name).after(&topic.name, topic.id);
        settings.insert(past::SETTING.to_owned(), past.to_string());
        records.extend(self.pass_on_default_replicas(topic.id, topic_id));
        settings.insert(OFFSETS.to_owned(), shrunk.to_string());
        records.extend(settings.into_iter().map(|(key, it)| setting(&topic.name, &key, Some(it))));
        Ok(records)
    }

    fn cancellation(&self, step: &ShrinkStep, topic: Option<&TopicImage>) -> Vec<MetadataRecord> {
        let is_own = |(staging, lease): &(&TopicImage, Lease)| {
            *staging.name == step.staging && lease.original == step.topic_id
        };
        let staging =
            shrink::leases(self.image).find(is_own).map(|(staging, _)| removal(staging.id));
        let paused = topic.filter(|it| shrink::paused_for(self.image, it) == Some(&step.staging));
        staging.into_iter().chain(paused.map(|it| setting(&it.name, PAUSED, None))).collect()
    }

    /// Also checks that no record can have been written since the pause began.
    fn staging_of(
        &self,
        topic: &TopicImage,
        step: &ShrinkStep,
    ) -> Result<(&TopicImage, Lease), Refusal> {
        let staging =
            self.image.topics.by_id(step.staging_id).filter(|it| *it.name == step.staging);
        let lease = lease_of(self.image, &step.staging).filter(|it| it.original == topic.id);
        let (staging, lease) = staging.zip(lease).ok_or_else(|| {
            refusal("the copy is gone: its lease has lapsed, or another shrink has begun")
        })?;
        if step.phase < lease.phase {
            return Err(refusal("the step is outdated"));
        }
        if lease.is_pause() && shrink::paused_for(self.image, topic) != Some(&step.staging) {
            return Err(refusal(format!("{PAUSED} was removed during the pause")));
        }
        Ok((staging, lease))
    }

    pub(crate) fn settings_of(&self, topic: &str) -> ConfigMap {
        let own = self.image.configs.of(&ConfigResource::topic(topic));
        own.map(|it| ConfigMap::clone(it)).unwrap_or_default()
    }
}

fn lease(topic: &TopicImage, phase: i32, now_ms: WallMs) -> Lease {
    let lease = Lease { original: topic.id, phase, until_ms: now_ms.0 };
    Lease { until_ms: now_ms.0 + lease_ms(&lease), ..lease }
}

fn lease_ms(lease: &Lease) -> i64 {
    if lease.is_pause() { PAUSE_LEASE_MS } else { COPY_LEASE_MS }
}

fn removal(topic_id: TopicId) -> MetadataRecord {
    MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id })
}

fn setting(topic: &str, name: &str, value: Option<String>) -> MetadataRecord {
    MetadataRecord::Config(ConfigRecord {
        resource_type: ResourceType::Topic as i8,
        resource_name: topic.to_owned(),
        name: name.to_owned(),
        value,
    })
}

fn refusal(text: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::PolicyViolation, text)
}
