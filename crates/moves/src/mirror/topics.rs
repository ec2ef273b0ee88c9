//! Gives the target the topics, partitions and settings of the source. It never changes a topic that
//! does not follow the source.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{ConfigResource, NewTopic, TopicDescription};
use kalda_client::{Admin, ErrorCode};
use kalda_extensions::settings::Purpose;
use kalda_extensions::state::store::{HALF_RESTORED, RESTORING};
use kalda_model::CollectTree as _;
use kalda_operations::copies::{Brokers, Inheritance};

use super::fence::is_fence;
use super::findings::{FINDINGS, Finding};
use super::plan::{FOLLOWING, Filter, ORIGIN, STATE, SWITCHED, alter, followed_origin};
use super::progress::Progress;
use super::requests::{self, Topics};
use super::{Clusters, MirrorPlan, Problem};
use crate::manifest::{Settings, VIEW_SOURCE};
use crate::topic_settings::{self, EFFECTIVE, TopicSettings, is_same};
use crate::{Error, Result};

/// The name for requests that only validate a setting.
const PROBE: &str = "kalda-mirror-probe";
const TAKEN: &str = "this cluster has such a topic of its own; delete it, or use --exclude";
const HAS_SCHEMAS: &str = "this cluster has schemas of its own; add those of the source with --source-registry, or use --exclude";
const VIEW: &str = "it is a view; use --exclude, and create it in this cluster";

/// The topics of the target with their settings.
pub(super) struct TargetTopics {
    pub(super) topics: Topics,
    pub(super) settings: BTreeMap<String, TopicSettings>,
    pub(super) progress: Progress,
}

/// What the target lacks.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) new: Vec<NewTopic>,
    pub(super) partitions: Vec<(String, i32)>,
    pub(super) settings: Vec<(String, BTreeMap<String, Option<String>>)>,
    /// The topics that have the settings of the source.
    pub(super) same: BTreeSet<String>,
    pub(super) problems: Vec<Problem>,
    pub(super) notes: Vec<String>,
}

/// Remembers which settings the target accepts, by name and value.
#[derive(Default)]
pub(super) struct Planner(BTreeMap<(String, String), bool>);

impl TargetTopics {
    pub(super) async fn read(admin: &Admin) -> Result<Self> {
        let mut topics = requests::topics(admin).await?;
        topics.retain(|_, topic| !topic.is_internal);
        let settings = topic_settings::read(admin, &Vec::from_iter(topics.keys().cloned())).await?;
        topics.retain(|name, _| settings.contains_key(name));
        Ok(Self { topics, settings, progress: Progress::read(admin).await? })
    }

    pub(super) fn own(&self, topic: &str, name: &str) -> Option<&str> {
        self.settings.get(topic)?.own.get(name).map(String::as_str)
    }

    pub(super) fn is_following(&self, topic: &str) -> bool {
        self.own(topic, STATE) == Some(FOLLOWING)
    }

    /// Also if the operator has deleted it since.
    pub(super) fn is_switched(&self, topic: &str) -> bool {
        self.own(topic, STATE)
            .map_or(self.progress.switched_topics.contains(topic), |it| it == SWITCHED)
    }

    /// Whether some clients have moved to the target.
    pub(super) fn has_switched(&self) -> bool {
        !self.progress.switched_groups.is_empty()
            || self.topics.keys().any(|it| self.is_switched(it))
    }

    /// Whether some topics have a state of the mirror, and all of these are switched.
    pub(super) fn are_all_switched(&self) -> bool {
        self.unswitched().next().is_none()
            && self.topics.keys().any(|it| self.own(it, STATE).is_some())
    }

    pub(super) fn findings(&self, topic: &str) -> Vec<Finding> {
        Finding::list(self.own(topic, FINDINGS))
    }

    /// The topics that are read-only.
    pub(super) fn unswitched(&self) -> impl Iterator<Item = &TopicDescription> {
        self.topics.values().filter(|it| self.own(&it.name, STATE).is_some_and(|it| it != SWITCHED))
    }
}

/// The selected topics of the source.
pub(super) async fn selected(
    clusters: Clusters<'_>,
    plan: &MirrorPlan,
    filter: &Filter,
) -> Result<Topics> {
    let mut topics = requests::topics(clusters.source).await?;
    super::source::check_identity(clusters, plan).await?;
    topics.retain(|_, topic| filter.selects(topic));
    Ok(topics)
}

impl Planner {
    /// Changes nothing.
    pub(super) async fn changes(
        &mut self,
        clusters: Clusters<'_>,
        plan: &MirrorPlan,
        source: &Topics,
        target: &TargetTopics,
    ) -> Result<Changes> {
        let mut changes = Changes::default();
        let names = Vec::from_iter(source.keys().filter(|it| !target.is_switched(it)).cloned());
        // A broker that restarts counts too, because a topic keeps its number of replicas.
        let brokers = Brokers {
            source: clusters
                .source
                .nodes()
                .await?
                .len()
                .max(source.values().map(replicas).max().unwrap_or(0)),
            target: clusters.target.endpoints(true).await?.nodes.len(),
        };
        for (name, settings) in topic_settings::read_each(clusters.source, &names).await? {
            let (Some(topic), here) = (source.get(&name), target.settings.get(&name)) else {
                continue;
            };
            if let Some(here) = here {
                if !here.own.contains_key(STATE) {
                    let why = if name == super::schemas::TOPIC { HAS_SCHEMAS } else { TAKEN };
                    changes.problems.push(Problem::of(&name, why));
                }
                // Its leaders report a topic with another origin.
                let origin = followed_origin(&here.own);
                if origin.is_none_or(|it| plan.check_origin(it, Some(topic)).is_err()) {
                    continue;
                }
            }
            let mut settings = match settings {
                Ok(settings) if settings.own.contains_key(VIEW_SOURCE) => {
                    changes.problems.push(Problem::of(&name, VIEW));
                    continue;
                }
                Ok(settings) if settings.own.contains_key(RESTORING) => {
                    changes.problems.push(Problem::of(&name, HALF_RESTORED));
                    continue;
                }
                Ok(settings) => settings,
                Err(error) => {
                    changes.problems.push(Problem::of(&name, error));
                    continue;
                }
            };
            self.keep_supported(clusters.target, &name, &mut settings, &mut changes.notes).await?;
            let Some(here) = here else {
                changes.add_topic(plan, topic, settings, brokers);
                continue;
            };
            let (wanted, count) = (topic.partitions.len(), target.topics[&name].partitions.len());
            if wanted > count {
                changes.partitions.push((name.clone(), wanted as i32));
            } else if wanted < count {
                changes.problems.push(Problem::of(&name, format!(
                    "it has {count} partitions here and {wanted} in the source, so keys would move; add them there, or delete the topic here to copy it again"
                )));
            }
            let [had, has] = [topic, &target.topics[&name]].map(replicas);
            changes.notes.extend(
                (has < had).then(|| format!("{name}: it has {has} instead of {had} replicas")),
            );
            let differing = differences(&settings, here);
            changes.same.extend(differing.is_empty().then(|| name.clone()));
            changes.settings.extend((!differing.is_empty()).then_some((name, differing)));
        }
        Ok(changes)
    }

    async fn keep_supported(
        &mut self,
        target: &Admin,
        topic: &str,
        settings: &mut TopicSettings,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        for name in ["remote.storage.enable", "diskless.enable"] {
            if settings.own.get(name).is_some_and(|it| it == "true") {
                notes.push(format!("{topic}: {name} is not copied; set it here if needed"));
            }
        }
        settings.own = Inheritance::of(&settings.own, Purpose::Mirror).first;
        settings.own.retain(|name, value| !is_fence(name, value));
        settings.effective.retain(|name, value| !is_fence(name, value));
        let mut all = settings.effective.clone();
        all.extend(settings.own.clone());
        for setting in all {
            if !self.0.contains_key(&setting) {
                let probe = NewTopic {
                    configs: [setting.clone()].into(),
                    replication_factor: Some(1),
                    ..NewTopic::new(PROBE, 1)
                };
                let is_accepted = match target.create_topic(&probe, true).await {
                    Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => false,
                    // The controller has accepted the setting before it looks at its rules, which are for real topics.
                    Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => true,
                    checked => checked.map(|()| true).map_err(Error::about(PROBE))?,
                };
                self.0.insert(setting.clone(), is_accepted);
            }
            if !self.0[&setting] {
                let (name, value) = setting;
                notes.push(format!("{topic}: this cluster does not support {name}={value}"));
                settings.own.remove(&name);
                settings.effective.remove(&name);
            }
        }
        Ok(())
    }
}

impl Changes {
    fn add_topic(
        &mut self,
        plan: &MirrorPlan,
        topic: &TopicDescription,
        it: TopicSettings,
        brokers: Brokers,
    ) {
        let had = replicas(topic);
        let has = brokers.replicas_for(had);
        if has < had {
            self.notes.push(format!("{}: it gets {has} instead of {had} replicas", topic.name));
        }
        // With the defaults of the target, retention could delete the first records at once.
        let mut configs: Settings = it.effective.into_iter().chain(it.own).collect_tree();
        configs.insert(STATE.to_owned(), FOLLOWING.to_owned());
        configs.insert(ORIGIN.to_owned(), plan.origin_of(topic));
        self.new.push(NewTopic {
            configs,
            replication_factor: i16::try_from(has).ok(),
            ..NewTopic::new(&topic.name, topic.partitions.len() as i32)
        });
    }

    /// Each change that fails becomes a problem.
    pub(super) async fn apply(&mut self, target: &Admin) {
        let mut outcomes: Vec<(&String, Result<()>)> = Vec::new();
        for new in &self.new {
            outcomes.push((&new.name, target.create_topic(new, false).await.map_err(Into::into)));
        }
        for (name, count) in &self.partitions {
            let created = target.create_partitions(name, *count, &[]).await;
            outcomes.push((name, created.map_err(Into::into)));
        }
        for (name, settings) in &self.settings {
            outcomes
                .push((name, alter(target, &ConfigResource::topic(name), settings.clone()).await));
        }
        let failed =
            outcomes.into_iter().filter_map(|(name, it)| Some(Problem::of(name, it.err()?)));
        self.problems.extend(failed);
    }

    /// A sentence for each change.
    pub(super) fn pending(&self) -> Vec<Problem> {
        let new = self.new.iter().map(|it| Problem::of(&it.name, "it is not created yet"));
        let partitions = self.partitions.iter().map(|(name, count)| {
            Problem::of(name, format!("it does not have the {count} partitions of the source yet"))
        });
        let settings = self.settings.iter().map(|(name, settings)| {
            let names = Vec::from_iter(settings.keys().cloned()).join(", ");
            Problem::of(name, format!("the source has other values for {names}"))
        });
        new.chain(partitions).chain(settings).collect()
    }
}

/// Settings about the brokers and the stores of one cluster. The target has its own.
fn is_of_cluster(name: &str) -> bool {
    !Purpose::Mirror.includes(name)
}

/// A partition that is being moved has more.
fn replicas(topic: &TopicDescription) -> usize {
    topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(1).max(1)
}

/// The settings that the target must set, or remove.
fn differences(source: &TopicSettings, target: &TopicSettings) -> BTreeMap<String, Option<String>> {
    let effective =
        source.effective.iter().filter(|(name, it)| !is_same(it, target.effective.get(*name)));
    let own = source.own.iter().filter(|(name, it)| !is_same(it, target.own.get(*name)));
    let removed = target.own.keys().filter(|name| {
        !(is_of_cluster(name)
            || source.own.contains_key(*name)
            || source.effective.contains_key(*name)
            || EFFECTIVE.contains(&name.as_str()))
    });
    let set = effective.chain(own).map(|(name, value)| (name.clone(), Some(value.clone())));
    set.chain(removed.map(|name| (name.clone(), None))).collect_tree()
}
