//! Creates the topics of a restore. It never changes a topic that has records of its own.

use std::collections::BTreeMap;

use kalda_client::admin::{ConfigResource, NewTopic, TopicDescription};
use kalda_client::{Admin, ErrorCode, OffsetSpec, Uuid};
use kalda_extensions::settings::Purpose;
use kalda_extensions::tables;
use kalda_model::CollectTree as _;
use kalda_operations::copies::{Brokers, Inheritance};
use kalda_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};

use super::marks::Marks;
use super::{closed, replicas};
use crate::error::{refuse, waiting_for};
use crate::leaders::{Leaders, any_broker};
use crate::manifest::{Settings, Topic, VIEW_SOURCE};
use crate::retries::Retries;
use crate::{Error, Notes, Result, cluster_state, topic_settings};

/// A topic in the target.
pub(super) struct Planned {
    /// Its name in the backup.
    pub(super) saved: String,
    new: NewTopic,
    effective: Settings,
    /// The settings that it gets when it is filled.
    pub(super) last: Settings,
    exists: bool,
}

impl Planned {
    pub(super) fn new(
        saved: &Topic,
        mut new: NewTopic,
        brokers: Brokers,
        notes: Notes<'_>,
    ) -> Self {
        let (had, replicas) =
            (saved.replication_factor, brokers.replicas_for(saved.replication_factor));
        if replicas < had {
            notes(format!(
                "{} gets {replicas} instead of {had} replicas: there are no more brokers.",
                new.name
            ));
        }
        new.replication_factor = i16::try_from(replicas).ok();
        let mut effective = saved.effective.clone();
        let Inheritance { first, mut last } = Inheritance::of(&saved.settings, Purpose::Restore);
        last.retain(|name, _| !new.configs.contains_key(name));
        let has_table = saved
            .settings
            .get(tables::MODE)
            .is_some_and(|mode| tables::Mode::parse(mode).is_some());
        if has_table && !new.configs.contains_key(tables::MODE) {
            notes(format!(
                "{} is written to no table. Set {}, and a new {}.",
                new.name,
                tables::MODE,
                tables::TABLE
            ));
        }
        new.configs = first.into_iter().chain(new.configs).collect_tree();
        effective.retain(|name, _| !new.configs.contains_key(name));
        Self { saved: saved.name.clone(), new, effective, last, exists: false }
    }

    /// The defaults of the cluster mean nothing for a view, so it gets only its own settings.
    pub(super) fn view(saved: &Topic, mut new: NewTopic, source: &str, brokers: Brokers) -> Self {
        // Partitions can have been added between the two backups of a point in time.
        new.partitions = None;
        new.configs.insert(VIEW_SOURCE.to_owned(), source.to_owned());
        let mut view = Self { effective: Settings::new(), ..Self::new(saved, new, brokers, &drop) };
        view.new.configs.retain(|name, _| kalda_extensions::settings::applies_to_views(name));
        view
    }

    pub(super) fn name(&self) -> &str {
        &self.new.name
    }

    pub(super) fn replicas(&self) -> usize {
        self.new.replication_factor.map_or(1, |it| usize::from(it.unsigned_abs()))
    }

    pub(super) fn is_view(&self) -> bool {
        self.new.configs.contains_key(VIEW_SOURCE)
    }

    pub(super) fn is_diskless(&self) -> bool {
        self.new
            .configs
            .get("diskless.enable")
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }

    /// False if its records go to the object store, at once or segment by segment.
    pub(super) fn stays_on_disks(&self) -> bool {
        let value =
            |name: &str| self.new.configs.get(name).map(|it| it.trim().to_ascii_lowercase());
        let is_on = |name| value(name).is_some_and(|it| it == "true");
        !is_on("diskless.enable") && !is_on("remote.storage.enable")
    }

    /// A setting that limits what the topic keeps.
    pub(super) fn limit(&self, name: &str) -> Option<i64> {
        let value = |name| self.new.configs.get(name).or(self.effective.get(name));
        value("cleanup.policy").filter(|policy| policy.contains("delete"))?;
        value(name)?.parse().ok().filter(|limit| *limit >= 0)
    }
}

/// Checks that each topic can be created, is empty, or belongs to an earlier attempt.
pub(super) async fn check(leaders: &Leaders, planned: &mut [Planned], marks: &Marks) -> Result<()> {
    let existing = leaders.refresh().await?;
    let by_name: BTreeMap<_, _> = existing.iter().map(|topic| (&topic.name, topic)).collect_tree();
    let mut unmarked: Vec<&TopicDescription> = Vec::new();
    let mut missing = Vec::new();
    for Planned { new, exists, .. } in planned {
        // The controller cannot check a view whose source is still missing.
        if let Some(source) = new.configs.get(VIEW_SOURCE) {
            *exists = by_name.contains_key(&new.name);
            if *exists && source_of(leaders, &new.name).await?.as_ref() != Some(source) {
                return taken(&new.name, &format!("and is no view of {source}"));
            }
            continue;
        }
        let Some(found) = by_name.get(&new.name) else {
            leaders.admin.create_topic(new, true).await.map_err(Error::about(&new.name))?;
            missing.push(&*new);
            continue;
        };
        if new.partitions != i32::try_from(found.partitions.len()).ok() {
            return taken(&new.name, "with another number of partitions");
        }
        *exists = true;
        unmarked.extend((!marks.has(&new.name)).then_some(*found));
    }
    kalda_operations::totals::check(&leaders.admin, &missing).await?;
    let ends = leaders.offsets(&unmarked, OffsetSpec::Latest).await?;
    match ends.iter().find(|(_, end)| **end > 0) {
        Some((partition, _)) => taken(&partition.topic, "and has been written to"),
        None => Ok(()),
    }
}

/// The settings that [`create`] will give each topic, by its name.
pub(super) async fn settings(
    admin: &Admin,
    planned: &[Planned],
) -> Result<BTreeMap<String, Settings>> {
    let existing: Vec<_> =
        planned.iter().filter(|it| it.exists).map(|it| it.new.name.clone()).collect();
    let existing = topic_settings::read(admin, &existing).await?;
    let defaults = match planned.iter().find(|it| !it.exists) {
        Some(topic) => Retries::default().repeat(|| defaults(admin, topic.name())).await?,
        None => Settings::new(),
    };
    let of_topic = |topic: &Planned| {
        let here = existing.get(topic.name()).map_or(&defaults, |it| &it.effective);
        let mut all = topic.effective.clone();
        all.retain(|name, value| !topic_settings::is_same(value, here.get(name)));
        all.extend(topic.new.configs.clone());
        (topic.new.name.clone(), all)
    };
    Ok(planned.iter().map(of_topic).collect_tree())
}

/// Tries the topics with all their [`settings`] against the rights of the user and the rules for topics.
pub(super) async fn check_rules(
    admin: &Admin,
    planned: &[Planned],
    settings: &BTreeMap<String, Settings>,
) -> Result<()> {
    for topic in planned {
        let configs = settings[topic.name()].clone();
        let tried = if topic.exists {
            cluster_state::check_set(admin, &ConfigResource::topic(topic.name()), &configs).await
        } else {
            let new = NewTopic { configs, ..topic.new.clone() };
            admin.create_topic(&new, true).await.map_err(Error::about(topic.name()))
        };
        // The source of a view may still be missing, and an invalid default is left out.
        if let Err(Error::Cluster(error)) = &tried
            && matches!(
                error.code(),
                None | Some(ErrorCode::PolicyViolation | ErrorCode::TopicAuthorizationFailed)
            )
        {
            return tried;
        }
    }
    Ok(())
}

/// What a new topic would inherit. The response to a trial has it (KIP-525).
async fn defaults(admin: &Admin, unused: &str) -> Result<Settings> {
    let trial = CreatableTopic {
        name: unused.to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![trial], validate_only: true, ..Default::default() };
    let result = any_broker(admin).await?.call(&request).await?.topics.pop();
    let configs = result.and_then(|it| it.configs).unwrap_or_default();
    Ok(configs.into_iter().filter_map(|it| Some((it.name, it.value?))).collect_tree())
}

/// Returns the id of each topic when it has its settings. Producers must wait until it is [opened](closed::open).
pub(super) async fn create(
    leaders: &Leaders,
    planned: &[Planned],
    notes: Notes<'_>,
) -> Result<BTreeMap<String, Uuid>> {
    let admin = &leaders.admin;
    for topic @ Planned { new, exists, .. } in planned {
        match (exists, topic.is_view()) {
            (false, true) => {
                admin.create_topic(new, false).await.map_err(Error::about(&new.name))?
            }
            (false, false) => closed::create(admin, new).await?,
            (true, is_view) => {
                if !is_view {
                    closed::close(admin, &new.name).await?;
                }
                cluster_state::set(admin, &ConfigResource::topic(&new.name), &new.configs).await?;
            }
        }
    }
    let existing = planned.iter().filter(|it| it.exists && !it.is_view());
    let wanted = existing.map(|it| (it.name(), it.replicas())).collect_tree();
    replicas::add(admin, &wanted).await?;
    let names: Vec<String> = planned.iter().map(|it| it.new.name.clone()).collect();
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let look = || async {
        let ids: BTreeMap<_, _> =
            leaders.refresh().await?.into_iter().map(|it| (it.name, it.id)).collect_tree();
        let effective = topic_settings::read(admin, &names).await?;
        match names.iter().find(|name| !ids.contains_key(*name) || !effective.contains_key(*name)) {
            Some(name) => Err(waiting_for(format!("the topic {name} and its settings"))),
            None => Ok((ids, effective)),
        }
    };
    let (ids, effective) = Retries::default().repeat(look).await?;
    for topic in planned {
        let (mut differing, here) = (topic.effective.clone(), &effective[&topic.new.name]);
        differing.retain(|name, value| !topic_settings::is_same(value, here.effective.get(name)));
        set_defaults(leaders, &topic.new.name, differing, notes).await?;
    }
    Ok(ids)
}

/// Sets the defaults of the source. An old Kafka allows values that this cluster does not.
async fn set_defaults(
    leaders: &Leaders,
    topic: &str,
    defaults: Settings,
    notes: Notes<'_>,
) -> Result<()> {
    let resource = ConfigResource::topic(topic);
    let invalid =
        async |settings: &Settings| match cluster_state::set(&leaders.admin, &resource, settings)
            .await
        {
            Err(Error::Cluster(it)) if it.code() == Some(ErrorCode::InvalidConfig) => Ok(Some(it)),
            set => set.map(|()| None),
        };
    if invalid(&defaults).await?.is_some() {
        for setting in defaults {
            if let Some(error) = invalid(&[setting].into()).await? {
                notes(format!("A default of the source is not restored: {error}"));
            }
        }
    }
    Ok(())
}

async fn source_of(leaders: &Leaders, topic: &str) -> Result<Option<String>> {
    let mut settings = topic_settings::read(&leaders.admin, &[topic.to_owned()]).await?;
    Ok(settings.remove(topic).and_then(|mut it| it.own.remove(VIEW_SOURCE)))
}

fn taken<T>(topic: &str, how: &str) -> Result<T> {
    refuse(format!("the topic {topic} exists {how}: delete it, or use --rename or --topic"))
}
