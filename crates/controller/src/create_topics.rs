//! CreateTopics: checks names, counts, assignments and settings, each topic independently
//! (`ReplicationControlManager.createTopics`).

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::settings::ERASE_ORDERS;
use kalda_extensions::tables::LOCATIONS;
use kalda_metadata::config::{DEFAULT_REPLICATION_FACTOR, topic_key};
use kalda_metadata::{ConfigResource, Image, PartitionRegistration, ResourceType, TopicImage};
use kalda_model::{
    BrokerId, CollectTree as _, LeaderEpoch, PartitionEpoch, TopicId, validate_topic_name,
};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse,
};
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord, TopicRecord};

use crate::partition_change::in_order_of_leading;
use crate::placement::{directories, place, place_by_default};
use crate::replica_limit::ReplicaCounts;
use crate::store_access::{Storage, lacks_store};
use crate::topic_rules::Policy;
use crate::{Controller, Decision, Refusal};

/// The largest number of partitions that one request can create (`MAX_PARTITIONS_PER_BATCH`).
pub(crate) const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;

/// The settings in a request for a topic.
type Settings = BTreeMap<String, String>;

/// The names that a request has created so far, by their spelling with underscores for periods.
type Planned<'a> = BTreeMap<String, &'a str>;

/// A topic that passed all checks.
pub(crate) struct TopicPlan {
    pub(crate) id: TopicId,
    pub(crate) partitions: BTreeMap<i32, PartitionRegistration>,
    pub(crate) settings: Settings,
}

impl Controller<'_> {
    /// Handles CreateTopics. Returns no records with `validate_only`.
    #[must_use]
    pub fn create_topics(&self, request: &CreateTopicsRequest) -> Decision<CreateTopicsResponse> {
        self.create_topics_within(request, Policy::of(self))
    }

    pub(crate) fn create_topics_within(
        &self,
        request: &CreateTopicsRequest,
        mut policy: Policy<'_>,
    ) -> Decision<CreateTopicsResponse> {
        let mut seen = BTreeMap::<&str, usize>::new();
        for topic in &request.topics {
            *seen.entry(topic.name.as_str()).or_default() += 1;
        }
        let mut records = Vec::new();
        let mut results = Vec::new();
        let (mut planned, mut ids) = (Planned::new(), BTreeSet::new());
        let mut partitions_left = PARTITIONS_PER_REQUEST_MAX;
        let mut counts = ReplicaCounts::of(self.image);
        for topic in &request.topics {
            let plan = match seen.get(topic.name.as_str()) {
                None => continue,
                Some(1) => self.plan(topic, &planned, &mut partitions_left),
                Some(_) => Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name.")),
            };
            seen.remove(topic.name.as_str());
            // A recovery chooses its id.
            let plan = plan.and_then(|plan| match ids.insert(plan.id) {
                true => policy.admit(&topic.name, plan.shape(), &plan.settings).map(|()| plan),
                false => Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic id.")),
            });
            let plan = plan.and_then(|plan| {
                let replicas = plan.partitions.values().flat_map(|it| it.replicas.iter().copied());
                counts.add(replicas).map(|()| plan)
            });
            match plan {
                Ok(plan) => {
                    planned.insert(topic.name.replace('.', "_"), topic.name.as_str());
                    results.push(self.accepted(topic, &plan));
                    if !request.validate_only {
                        let is_chosen =
                            topic.replication_factor > 0 || !topic.assignments.is_empty();
                        let note = self.note_chosen_replicas(&topic.name, plan.id);
                        let is_by_default = !is_chosen
                            && !self.is_internal(&topic.name)
                            && !self.static_config.contains_key(DEFAULT_REPLICATION_FACTOR);
                        let by_default = self
                            .note_default_replicas(plan.id, plan.shape()[1], planned.len() - 1)
                            .filter(|_| is_by_default);
                        plan.push_records(&topic.name, &mut records);
                        records.extend(by_default);
                        records.extend(note.filter(|_| is_chosen && !topic.kalda_may_grow));
                    }
                }
                Err(refusal) => results.push(CreatableTopicResult {
                    name: topic.name.clone(),
                    error_code: refusal.code.code(),
                    error_message: Some(refusal.message),
                    ..CreatableTopicResult::default()
                }),
            }
        }
        let response = CreateTopicsResponse { topics: results, ..CreateTopicsResponse::default() };
        Decision { records, response }
    }

    fn plan(
        &self,
        topic: &CreatableTopic,
        planned: &Planned<'_>,
        partitions_left: &mut usize,
    ) -> Result<TopicPlan, Refusal> {
        self.check_name_is_free(&topic.name, planned)?;
        let settings = self.topic_settings(topic)?;
        let recovery = self.recovery_of_new(&settings)?;
        let replicas = if let Some(source) = self.source_of_new(topic, &settings)? {
            // Its logs stay empty, so any brokers will do.
            let factor = source.partitions.values().next().map_or(1, |it| it.replication_factor());
            let shape = CreatableTopic {
                num_partitions: i32::try_from(source.partitions.len()).unwrap_or(i32::MAX),
                replication_factor: i16::try_from(factor).unwrap_or(1),
                ..CreatableTopic::default()
            };
            self.automatic_replicas(&shape, partitions_left)?
        } else if topic.assignments.is_empty() {
            self.automatic_replicas(topic, partitions_left)?
        } else {
            self.manual_replicas(topic)?
        };
        let mut partitions = BTreeMap::new();
        for (index, replicas) in replicas {
            let leader_epoch = recovery.map_or(LeaderEpoch(0), |it| it.leader_epoch);
            partitions.insert(
                index,
                PartitionRegistration {
                    leader_epoch,
                    ..self.new_partition(replicas, Storage::of(&settings))?
                },
            );
        }
        let id = recovery.map_or_else(|| self.id_of_new(&settings), |it| it.topic_id);
        Ok(TopicPlan { id, partitions, settings })
    }

    pub(crate) fn check_new_name(&self, name: &str) -> Result<(), Refusal> {
        self.check_name_is_free(name, &Planned::new())
    }

    fn check_name_is_free(&self, name: &str, planned: &Planned<'_>) -> Result<(), Refusal> {
        validate_topic_name(name).map_err(|invalid| {
            Refusal::new(ErrorCode::InvalidTopicException, invalid.to_string())
        })?;
        if name == kalda_model::CLUSTER_METADATA_TOPIC {
            let text = format!("Creation of internal topic {name} is prohibited.");
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        }
        if self.image.topics.by_name(name).is_some() {
            let text = format!("Topic '{name}' already exists.");
            return Err(Refusal::new(ErrorCode::TopicAlreadyExists, text));
        }
        let existing = self.image.topics.colliding_with(name).map(|topic| &*topic.name);
        match existing.or_else(|| planned.get(&name.replace('.', "_")).copied()) {
            Some(other) => Err(Refusal::new(
                ErrorCode::InvalidTopicException,
                format!("Topic '{name}' collides with existing topic: {other}"),
            )),
            None => Ok(()),
        }
    }

    fn topic_settings(&self, topic: &CreatableTopic) -> Result<Settings, Refusal> {
        let mut settings = Settings::new();
        for config in &topic.configs {
            let Some(value) = &config.value else {
                let text = format!("Null value not supported for topic configs: {}", config.name);
                return Err(Refusal::new(ErrorCode::InvalidConfig, text));
            };
            // An erasure and a table belong to the topic from which a tool may have copied these settings.
            if config.name == ERASE_ORDERS || config.name == LOCATIONS {
                continue;
            }
            let key = topic_key(&config.name).ok_or_else(|| {
                let text = format!("Unknown topic config name: {}", config.name);
                Refusal::new(ErrorCode::InvalidConfig, text)
            })?;
            key.validate(value)
                .map_err(|invalid| Refusal::new(ErrorCode::InvalidConfig, invalid.to_string()))?;
            settings.insert(config.name.clone(), value.clone());
        }
        self.admit_settings(&topic.name, &settings)?;
        Ok(settings)
    }

    /// The checks of the settings with which a topic begins, whether it is new or undeleted.
    pub(crate) fn admit_settings(&self, name: &str, settings: &Settings) -> Result<(), Refusal> {
        self.check_protection(name, None, settings)?;
        self.check_tiering(None, settings)?;
        self.check_conflicts(name, None, settings)?;
        self.check_diskless(name, None, settings)?;
        self.check_table(name, None, settings)
    }

    fn automatic_replicas(
        &self,
        topic: &CreatableTopic,
        partitions_left: &mut usize,
    ) -> Result<Vec<(i32, Vec<BrokerId>)>, Refusal> {
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            ));
        }
        if topic.num_partitions < -1 || topic.num_partitions == 0 {
            return Err(Refusal::new(
                ErrorCode::InvalidPartitions,
                "Number of partitions was set to an invalid non-positive value.",
            ));
        }
        let or_default = |asked: i64, name: &str| match asked {
            -1 => self.broker_number(name),
            asked => asked,
        };
        let partitions = or_default(i64::from(topic.num_partitions), "num.partitions");
        let factor = or_default(i64::from(topic.replication_factor), DEFAULT_REPLICATION_FACTOR);
        let (partitions, factor) =
            (usize::try_from(partitions).unwrap_or(1), usize::try_from(factor).unwrap_or(1));
        *partitions_left = partitions_left.checked_sub(partitions).ok_or_else(|| {
            let text = format!(
                "Excessively large number of partitions per request: at most {PARTITIONS_PER_REQUEST_MAX} can be created at once."
            );
            Refusal::new(ErrorCode::PolicyViolation, text)
        })?;
        let is_named = topic.replication_factor > 0
            || self.static_config.contains_key(DEFAULT_REPLICATION_FACTOR);
        let placed = match is_named {
            true => place(self.image, self.rng, partitions, factor)?,
            false => place_by_default(self.image, self.rng, partitions)?,
        };
        Ok((0..).zip(placed).collect())
    }

    fn manual_replicas(
        &self,
        topic: &CreatableTopic,
    ) -> Result<Vec<(i32, Vec<BrokerId>)>, Refusal> {
        let invalid = |text: String| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, text));
        if topic.replication_factor != -1 {
            return Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but replication factor was not set to -1.",
            ));
        }
        if topic.num_partitions != -1 {
            return Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but numPartitions was not set to -1.",
            ));
        }
        let mut by_index = BTreeMap::new();
        for assignment in &topic.assignments {
            let replicas: Vec<_> = assignment.broker_ids.iter().copied().map(BrokerId).collect();
            self.check_replicas(&replicas)?;
            if by_index.insert(assignment.partition_index, replicas).is_some() {
                return invalid(format!(
                    "Found multiple manual partition assignments for partition {}",
                    assignment.partition_index
                ));
            }
        }
        let factors: BTreeSet<usize> = by_index.values().map(Vec::len).collect_tree();
        if factors.len() > 1 {
            return invalid(
                "Inconsistent replication factor between partitions, all partitions of a topic must have the same number of replicas.".into(),
            );
        }
        if (0..).zip(by_index.keys()).any(|(expected, index)| expected != *index) {
            return invalid("partitions should be a consecutive 0-based integer sequence".into());
        }
        Ok(by_index.into_iter().collect())
    }

    /// Checks a manual assignment from a request.
    pub(crate) fn check_replicas(&self, replicas: &[BrokerId]) -> Result<(), Refusal> {
        let invalid = |text: String| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, text));
        if replicas.is_empty() {
            return invalid(
                "The manual partition assignment includes an empty replica list.".into(),
            );
        }
        let mut seen = BTreeSet::new();
        for replica in replicas {
            if !seen.insert(*replica) {
                return invalid(format!(
                    "The manual partition assignment includes the broker {replica} more than once."
                ));
            }
            let Some(broker) = self.image.brokers.get(replica) else {
                return invalid(format!(
                    "The manual partition assignment includes broker {replica}, but no such broker is registered."
                ));
            };
            if !broker.has_uncordoned_dirs() {
                return invalid(format!(
                    "The manual partition assignment includes broker {replica}, but all its log directories are cordoned."
                ));
            }
        }
        Ok(())
    }

    /// Creates the registration of a new partition. Active replicas are in the ISR, and the first
    /// of them leads.
    pub(crate) fn new_partition(
        &self,
        replicas: Vec<BrokerId>,
        storage: Storage,
    ) -> Result<PartitionRegistration, Refusal> {
        let active = |id: &BrokerId| {
            let broker = self.image.brokers.get(id);
            broker.is_some_and(|broker| !broker.fenced && !broker.in_controlled_shutdown)
        };
        let (isr, unable): (Vec<_>, Vec<_>) =
            replicas.iter().copied().filter(active).partition(|id| self.can_use(*id, storage));
        if let ([], [first, ..]) = (&isr[..], &unable[..]) {
            return Err(lacks_store(*first));
        }
        let leader = in_order_of_leading(&isr, &self.deprioritized()).next().ok_or_else(|| {
            let text = "All brokers specified in the manual partition assignment are fenced or in controlled shutdown.";
            Refusal::new(ErrorCode::InvalidReplicaAssignment, text)
        })?;
        Ok(PartitionRegistration {
            directories: directories(self.image, &replicas),
            replicas,
            isr,
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader,
            leader_recovery_state: 0,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
        })
    }

    fn accepted(&self, topic: &CreatableTopic, plan: &TopicPlan) -> CreatableTopicResult {
        self.created(&topic.name, plan.id, plan.shape().into(), Some(&plan.settings))
    }

    /// The result for a created topic with this number of partitions and replicas.
    fn created(
        &self,
        name: &str,
        topic_id: TopicId,
        (partitions, replicas): (usize, usize),
        settings: Option<&Settings>,
    ) -> CreatableTopicResult {
        let sources = self.sources();
        let configs = kalda_metadata::config::topic_keys().iter().map(|key| {
            let resolved = sources.topic_with(key, settings, replicas);
            CreatableTopicConfigs {
                name: key.name.to_owned(),
                value: resolved.value,
                read_only: false,
                config_source: resolved.source as i8,
                is_sensitive: key.is_sensitive(),
            }
        });
        CreatableTopicResult {
            name: name.to_owned(),
            topic_id,
            error_code: ErrorCode::None.code(),
            error_message: None,
            topic_config_error_code: ErrorCode::None.code(),
            num_partitions: i32::try_from(partitions).unwrap_or(i32::MAX),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            configs: Some(configs.collect()),
        }
    }

    /// Corrects the response to a `request` that the broker sent twice because the first response
    /// was lost. A topic that is not in `before`, and now exists as requested, was created by the
    /// first request.
    pub fn settle_created_topics(
        &self,
        request: &CreateTopicsRequest,
        response: &mut CreateTopicsResponse,
        before: &Image,
    ) {
        for result in &mut response.topics {
            let asked = request.topics.iter().find(|topic| topic.name == result.name);
            let found = self.image.topics.by_name(&result.name);
            let (Some(asked), Some(found)) = (asked, found) else { continue };
            let is_new = !request.validate_only && before.topics.by_name(&result.name).is_none();
            let is_refused = result.error_code == ErrorCode::TopicAlreadyExists.code();
            if !is_new || !is_refused || !is_as_requested(found, asked) {
                continue;
            }
            let replicas = found.partitions.values().next().map_or(0, |it| it.replicas.len());
            let settings = self.image.configs.of(&ConfigResource::topic(&result.name));
            let shape = (found.partitions.len(), replicas);
            *result = self.created(&result.name, found.id, shape, settings.map(|it| &**it));
        }
    }
}

impl TopicPlan {
    /// The number of partitions, and of the replicas of each.
    fn shape(&self) -> [usize; 2] {
        [
            self.partitions.len(),
            self.partitions.values().next().map_or(0, |first| first.replicas.len()),
        ]
    }

    pub(crate) fn push_records(self, name: &str, records: &mut Vec<MetadataRecord>) {
        records
            .push(MetadataRecord::Topic(TopicRecord { name: name.to_owned(), topic_id: self.id }));
        for (setting, value) in self.settings {
            records.push(MetadataRecord::Config(ConfigRecord {
                resource_type: ResourceType::Topic as i8,
                resource_name: name.to_owned(),
                name: setting,
                value: Some(value),
            }));
        }
        for (index, partition) in self.partitions {
            records.push(MetadataRecord::Partition(partition.to_record(self.id, index)));
        }
    }
}

/// Whether a topic has the requested number of partitions and replicas. -1 requests the default.
fn is_as_requested(found: &TopicImage, asked: &CreatableTopic) -> bool {
    let count = i32::try_from(found.partitions.len()).unwrap_or(i32::MAX);
    if !asked.assignments.is_empty() {
        return asked.assignments.iter().all(|wanted| {
            let partition = found.partitions.get(&wanted.partition_index);
            partition
                .is_some_and(|it| it.replicas.iter().map(|id| id.0).eq(wanted.broker_ids.clone()))
        }) && found.partitions.len() == asked.assignments.len();
    }
    let is_factor = |it: &PartitionRegistration| {
        i16::try_from(it.replicas.len()) == Ok(asked.replication_factor)
    };
    (asked.num_partitions < 0 || asked.num_partitions == count)
        && (asked.replication_factor < 0 || found.partitions.values().all(|it| is_factor(it)))
}
