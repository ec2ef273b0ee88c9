//! Brings the topics of a lost cluster back from its object store.
//!
//! The tool creates each topic with its old id and the setting `store.recovery`. The replicas build their logs from
//! the store. The tool removes the setting when all have done so, so the same command continues after an interruption.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic, ResourceKind};
use kalda_client::{Admin, BrokerId, TopicPartition};
use kalda_extensions::calls::store::{Finding, StoredPartition, StoredTopic, Task, Wanted};
use kalda_extensions::jobs::{STORE, State};
use kalda_extensions::state::store::{self as state, RECOVERY};
use kalda_model::{CollectTree as _, LeaderEpoch};
use kalda_protocol::ErrorCode;
use tokio::time::Instant;

use super::Seen;
use crate::error::{refuse, waiting_for};
use crate::retries::Retries;
use crate::{Error, Notes, Result, Selection};

const DISKLESS: &str = "diskless.enable";
const TIERED: &str = "remote.storage.enable";
/// The number of topics in one request.
const TOPICS_PER_TASK: usize = 100;
/// How long the replicas may read the store before the first of them has its log.
const RETRY_TIME: Duration = Duration::from_secs(30 * 60);

/// What to recover.
#[derive(Clone, Debug, Default)]
pub struct RecoveryOptions {
    /// The topics, by name or by id.
    pub selection: Selection,
    /// Settings that all of them get.
    pub settings: BTreeMap<String, String>,
}

/// What a recovery knows about its topics beside the store.
#[derive(Clone, Copy)]
pub(crate) struct Given<'a> {
    /// Settings that all of them get.
    pub(crate) settings: &'a BTreeMap<String, String>,
    /// The same topic as a backup describes it, in case the store lacks its description.
    pub(crate) saved: &'a (dyn Fn(&StoredTopic) -> Option<StoredTopic> + Sync),
}

/// A recovery that was checked, and has changed nothing yet.
#[derive(Clone, Debug)]
pub struct Recovery {
    broker: BrokerId,
    /// Why the cluster must first claim the store.
    pub refusal: Option<String>,
    /// The topics, as they will be created, each with its id.
    pub topics: Vec<(NewTopic, String)>,
    /// What the store has of their partitions.
    pub partitions: Vec<StoredPartition>,
    /// Why further records may be missing.
    pub problems: Vec<String>,
    /// The names of those that an interrupted recovery has created.
    pub(crate) begun: BTreeSet<String>,
    /// The id of each selected topic in the store, also if the cluster has it.
    pub(crate) ids: BTreeMap<String, String>,
    /// The compacted partitions that lack offsets.
    pub(crate) compacted: BTreeSet<TopicPartition>,
}

impl Recovery {
    /// Lets `broker` read the store.
    ///
    /// # Errors
    /// The store cannot be read, or the cluster cannot take a topic.
    pub async fn plan(
        admin: &Admin,
        broker: BrokerId,
        options: &RecoveryOptions,
        seen: Seen<'_>,
        notes: Notes<'_>,
    ) -> Result<Self> {
        let selects = |it: &StoredTopic| options.selection.has_either(&it.name, &it.id);
        let given = Given { settings: &options.settings, saved: &|_| None };
        let mut plan = Self::of_selected(admin, broker, &selects, given, seen, notes).await?;
        for it in &plan.partitions {
            let doubt = plan.doubt_about(it);
            plan.problems.extend(doubt.map(|why| format!("{}-{}: {why}", it.topic, it.partition)));
        }
        Ok(plan)
    }

    /// What may be wrong with a partition that comes from the store alone, beside what its own fields say.
    pub(crate) fn doubt_about(&self, stored: &StoredPartition) -> Option<&'static str> {
        if self.compacted.contains(&TopicPartition::new(stored.topic.as_str(), stored.partition)) {
            return Some(
                "it lacks offsets. If compaction has removed a tombstone there, the deleted key may be back",
            );
        }
        (stored.has_transactions && !self.is_diskless(&stored.topic)).then_some(
            "it ends with its last tiered segment, so it may lack its part of a transaction",
        )
    }

    pub(crate) fn is_diskless(&self, topic: &str) -> bool {
        self.topics.iter().any(|(it, _)| it.name == topic && is_on(&it.configs, DISKLESS))
    }

    /// Like [`Recovery::plan`], without the doubts about single partitions.
    pub(crate) async fn of_selected(
        admin: &Admin,
        broker: BrokerId,
        selects: &(dyn Fn(&StoredTopic) -> bool + Sync),
        given: Given<'_>,
        seen: Seen<'_>,
        notes: Notes<'_>,
    ) -> Result<Self> {
        let statuses = super::status(admin).await?;
        if let Some(blind) = statuses.iter().find(|it| it.place.is_none()) {
            return refuse(blind.problem.clone().unwrap_or_default());
        }
        let refusal = statuses.iter().find_map(|it| it.problem.clone());
        let (topics, partitions, problems, begun, ids, compacted) = Default::default();
        let mut plan =
            Self { broker, refusal, topics, partitions, problems, begun, ids, compacted };
        let brokers = admin.endpoints(true).await?.nodes;
        let existing: BTreeMap<_, _> = admin
            .describe_all_topics()
            .await?
            .into_iter()
            .map(|it| (it.name, it.id.to_string()))
            .collect_tree();
        let cluster_id = admin.describe_cluster().await?.cluster_id.unwrap_or_default();
        for finding in super::run(admin, broker, Task::List, seen).await? {
            match finding {
                Finding::Topic(mut stored) if selects(&stored) => {
                    if let Some(saved) =
                        (given.saved)(&stored).filter(|_| stored.settings.is_none())
                    {
                        stored.partitions = stored.partitions.max(saved.partitions);
                        (stored.replicas, stored.settings) = (saved.replicas, saved.settings);
                    }
                    plan.ids.insert(stored.name.clone(), stored.id.clone());
                    if !plan.needs(admin, &stored, existing.get(&stored.name)).await? {
                        continue;
                    }
                    if let Some(down) =
                        brokers.iter().find(|it| it.is_fenced && stored.replicas > statuses.len())
                    {
                        return refuse(format!(
                            "{} needs {} replicas: start broker {}, or unregister it",
                            stored.name, stored.replicas, down.node.id
                        ));
                    }
                    let new =
                        new_topic(&stored, given.settings, (&cluster_id, statuses.len()), notes)?;
                    if stored.settings.as_ref().is_some_and(|it| is_on(it, DISKLESS))
                        && !is_on(&new.configs, DISKLESS)
                    {
                        plan.problems.push(format!(
                            "{} may have later records in diskless objects, which become orphans",
                            stored.name
                        ));
                    }
                    plan.topics.push((new, stored.id));
                }
                Finding::Problem(problem) => plan.problems.push(problem),
                _ => {}
            }
        }
        plan.topics.sort_by(|a, b| a.0.name.cmp(&b.0.name));
        plan.inspect(admin, seen).await?;
        for (topic, _) in plan.topics.iter().filter(|it| !plan.begun.contains(&it.0.name)) {
            check_visible(admin, &topic.name).await?;
            admin.create_topic(topic, true).await.map_err(Error::about(&topic.name))?;
        }
        Ok(plan)
    }

    /// Creates the topics, and waits until every replica has its log.
    ///
    /// # Errors
    /// A broker does not see the store, or fails.
    pub async fn perform(&self, admin: &Admin) -> Result<()> {
        if self.topics.is_empty() {
            return Ok(());
        }
        self.begin(admin).await?;
        self.end(admin).await
    }

    /// Until [`Recovery::end`], another plan finds the same records.
    pub(crate) async fn begin(&self, admin: &Admin) -> Result<()> {
        if self.refusal.is_some()
            && let Some(problem) =
                super::claim(admin, self.broker).await?.into_iter().find_map(|it| it.problem)
        {
            return refuse(problem);
        }
        // Producers of the lost cluster may still run, so new ones get higher ids.
        let highest = self.partitions.iter().filter_map(|it| it.producer_max).max();
        crate::producer_ids::retire(admin, highest.unwrap_or(0)).await?;
        for (topic, _) in self.topics.iter().filter(|it| !self.begun.contains(&it.0.name)) {
            admin.create_topic(topic, false).await.map_err(Error::about(&topic.name))?;
        }
        self.await_replicas(admin).await
    }

    pub(crate) async fn end(&self, admin: &Admin) -> Result<()> {
        let end = [ConfigChange { name: RECOVERY.to_owned(), value: None, op: AlterOp::Delete }];
        for (topic, _) in &self.topics {
            admin
                .alter_configs(&ConfigResource::topic(&topic.name), &end)
                .await
                .map_err(Error::about(&topic.name))?;
        }
        Ok(())
    }

    /// False if the cluster has the topic. `here` is the id of its topic with that name.
    async fn needs(
        &mut self,
        admin: &Admin,
        StoredTopic { name, id, .. }: &StoredTopic,
        here: Option<&String>,
    ) -> Result<bool> {
        if let Some((_, other)) = self.topics.iter().find(|it| it.0.name == *name) {
            return refuse(format!(
                "the store has two topics {name}: compare them with --dry-run and --topic {id} or --topic {other}, and --exclude one"
            ));
        }
        match here {
            None => Ok(true),
            Some(here) if here != id => refuse(format!(
                "this cluster has another topic {name} than the store: delete it, or use --exclude {id} to give up the records in the store. If a client has created it, stop the clients first, or set auto.create.topics.enable=false"
            )),
            Some(_) => {
                let settings = admin.describe_configs(&ConfigResource::topic(name)).await?;
                let is_begun = settings.iter().any(|it| it.name == RECOVERY && it.value.is_some());
                Ok(is_begun && self.begun.insert(name.clone()))
            }
        }
    }

    /// Finds the records, and with them the first leader epoch of each topic.
    async fn inspect(&mut self, admin: &Admin, seen: Seen<'_>) -> Result<()> {
        let wanted = |(topic, id): &(NewTopic, String)| Wanted {
            name: topic
                .configs
                .get(kalda_extensions::settings::STORED_NAME)
                .unwrap_or(&topic.name)
                .clone(),
            id: id.clone(),
            partitions: topic.partitions.unwrap_or(0),
            is_diskless: is_on(&topic.configs, DISKLESS),
        };
        for some in self.topics.chunks(TOPICS_PER_TASK) {
            for finding in super::run(
                admin,
                self.broker,
                Task::Inspect(some.iter().map(wanted).collect()),
                seen,
            )
            .await?
            {
                match finding {
                    Finding::Partition(partition) => self.partitions.push(partition),
                    Finding::Problem(problem) if !self.problems.contains(&problem) => {
                        self.problems.push(problem)
                    }
                    _ => {}
                }
            }
        }
        // Compaction leaves gaps.
        let compacted: BTreeSet<_> = self
            .topics
            .iter()
            .filter(|it| is_compacted(&it.0.configs))
            .map(|it| &it.0.name)
            .collect_tree();
        for it in
            self.partitions.iter_mut().filter(|it| it.missing > 0 && compacted.contains(&it.topic))
        {
            self.compacted.insert(TopicPartition::new(it.topic.as_str(), it.partition));
            it.missing = 0;
        }
        let mut epochs = BTreeMap::<&str, i32>::new();
        for it in &self.partitions {
            epochs
                .entry(&it.topic)
                .and_modify(|epoch| *epoch = it.leader_epoch.max(*epoch))
                .or_insert(it.leader_epoch);
        }
        for (topic, id) in &mut self.topics {
            let Ok(topic_id) = id.parse() else { return refuse(format!("{id} is no topic id")) };
            let leader_epoch =
                LeaderEpoch(epochs.get(&*topic.name).map_or(1, |it| it.saturating_add(1)));
            topic.configs.insert(
                RECOVERY.to_owned(),
                state::Recovery { topic_id, leader_epoch }.to_string(),
            );
        }
        Ok(())
    }

    /// A replica that gets its log after the end of the recovery would begin with an empty one.
    async fn await_replicas(&self, admin: &Admin) -> Result<()> {
        /// The first attempts of a broker can fail, for example before it knows its new internal topic.
        const FAILING_MAX: Duration = Duration::from_secs(3);
        let (mut retries, mut fewest, mut failing_since) =
            (Retries::new(RETRY_TIME), usize::MAX, None);
        loop {
            let (lacking, is_listed) = self.lacking(admin).await?;
            let Some((name, broker)) = lacking.first() else {
                if is_listed {
                    return Ok(());
                }
                retries.after(waiting_for("the new topics")).await?;
                continue;
            };
            if lacking.len() < std::mem::replace(&mut fewest, lacking.len()) {
                retries.on_progress();
            }
            let jobs = crate::jobs::list(admin).await?.jobs;
            if let Some(job) = jobs
                .iter()
                .find(|it| it.kind == STORE && it.state == State::Failed && it.id == "recovery")
                && failing_since.get_or_insert_with(Instant::now).elapsed() >= FAILING_MAX
            {
                return refuse(format!(
                    "{}. The brokers go on trying; run this command again to complete the recovery",
                    job.detail
                ));
            }
            retries.after(waiting_for(format!("the log of {name} on broker {broker}"))).await?;
        }
    }

    /// The replicas without a log, and whether the metadata has all topics with their leaders.
    async fn lacking(&self, admin: &Admin) -> Result<(BTreeSet<(TopicPartition, i32)>, bool)> {
        let names: BTreeSet<_> = self.topics.iter().map(|it| &it.0.name).collect_tree();
        let mut topics = admin.describe_all_topics().await?;
        topics.retain(|it| names.contains(&it.name));
        let (mut lacking, mut is_listed) = (BTreeSet::new(), topics.len() == names.len());
        for (topic, partition) in
            topics.iter().flat_map(|it| it.partitions.iter().map(move |one| (it, one)))
        {
            let name = TopicPartition::new(topic.name.as_str(), partition.index);
            lacking.extend(partition.replicas.iter().map(|broker| (name.clone(), *broker)));
            is_listed &= partition.leader.is_some();
        }
        let brokers: Vec<_> = admin.nodes().await?.iter().map(|it| it.id).collect();
        for (broker, directories) in admin.describe_log_dirs(&brokers).await? {
            for replica in directories.into_iter().flat_map(|it| it.replicas) {
                lacking.remove(&(replica.partition, broker.0));
            }
        }
        Ok((lacking, is_listed))
    }
}

/// The tool would wait in vain for the replicas of a topic that ACLs hide from it.
async fn check_visible(admin: &Admin, topic: &str) -> Result<()> {
    match admin.allowed_operations(ResourceKind::Topic, topic).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            refuse(format!("{topic}: a recovery needs Describe and AlterConfigs on this topic"))
        }
        _ => Ok(()),
    }
}

fn new_topic(
    stored: &StoredTopic,
    settings: &BTreeMap<String, String>,
    (cluster_id, brokers): (&str, usize),
    notes: Notes<'_>,
) -> Result<NewTopic> {
    let name = &stored.name;
    let mut configs = stored.settings.clone().unwrap_or_else(|| {
        notes(format!("The store lacks the settings of {name}. It gets no limit of retention, and may lack its last partitions."));
        [(TIERED, "true"), ("retention.ms", "-1"), ("retention.bytes", "-1")].map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    });
    configs.extend(settings.clone());
    if is_on(&configs, DISKLESS) && !stored.cluster_id.is_empty() && stored.cluster_id != cluster_id
    {
        let tiered_part = if is_on(&configs, TIERED) {
            format!(", or take only its tiered records with --config {DISKLESS}=false")
        } else {
            String::new()
        };
        return refuse(format!(
            "{name} is diskless, so only a cluster with the id {0} can read its objects. Start the new cluster with CLUSTER_ID={0}, or use --exclude {name}{tiered_part}",
            stored.cluster_id
        ));
    }
    if stored.replicas > brokers {
        notes(format!("{name} gets {brokers} replicas instead of {}.", stored.replicas));
    }
    let replication_factor = i16::try_from(stored.replicas.min(brokers)).ok().filter(|it| *it > 0);
    Ok(NewTopic { replication_factor, configs, ..NewTopic::new(name, stored.partitions) })
}

fn is_on(settings: &BTreeMap<String, String>, name: &str) -> bool {
    settings.get(name).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}

fn is_compacted(settings: &BTreeMap<String, String>) -> bool {
    settings.get("cleanup.policy").is_some_and(|it| it.contains("compact"))
}
