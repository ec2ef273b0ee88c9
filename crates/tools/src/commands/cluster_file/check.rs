//! Finds what a cluster would refuse of a plan, before anything changes.

use std::collections::BTreeMap;

use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, NewTopic, Operation, Permission, ResourceKind,
    ResourceType,
};
use kalda_client::{Error, ErrorCode, Result};
use kalda_extensions::settings::TOPIC_RULE;
use kalda_model::CollectTree as _;
use kalda_operations::settings::check_broker_names;
use kalda_operations::topics::{self, Outcomes};

use super::current::{BATCH, Current};
use super::perform::{config_changes, new_topic};
use super::plan::{Action, Change, Plan};
use super::problems::PROBLEMS_MAX;
use super::replicas::resized;
use super::state::{DEFAULT, PARTITIONS, REPLICAS, Rule, Subject, Wanted};
use super::{defaults, rules, totals, views};
use crate::commands::topic::VIEW_SOURCE;

const MIN_ISR: &str = "min.insync.replicas";

struct Checker<'a> {
    current: &'a Current,
    wanted: &'a Wanted,
    /// The user of this tool.
    own: Option<&'a str>,
    /// What it may do with the cluster.
    allowed: Vec<Operation>,
    /// A topic for each name in metrics, where `.` and `_` are the same.
    metric_names: BTreeMap<String, &'a str>,
    /// The views that remain, by their source.
    views: BTreeMap<String, Vec<String>>,
    /// Whether the plan changes a rule. That takes effect only after its topics.
    changes_rules: bool,
}

/// The problems of a plan, each with its line.
pub(super) async fn problems(
    plan: &Plan,
    current: &Current,
    wanted: &Wanted,
    own: Option<&str>,
) -> Result<Vec<String>> {
    let allowed = current.admin.allowed_operations(ResourceKind::Cluster, "").await?;
    let metric_names = plan.changes.iter().filter_map(|change| match &change.subject {
        Subject::Topic(name) => Some((name.replace('.', "_"), name.as_str())),
        _ => None,
    });
    let (metric_names, views) =
        (metric_names.collect_tree(), views::remaining(plan, current).await?);
    let changes_rules = plan.changes.iter().any(|it| matches!(it.subject, Subject::TopicRule(_)));
    let checker = Checker { current, wanted, own, allowed, metric_names, views, changes_rules };
    let mut problems = Vec::new();
    for batch in plan.changes.chunks(BATCH) {
        let valid = topics::check_together(
            &current.admin,
            &Vec::from_iter(batch.iter().filter_map(new_topic)),
        )
        .await;
        for change in batch {
            problems.extend(checker.all_problems(change, &valid).await?);
            if problems.len() >= PROBLEMS_MAX {
                return Ok(problems);
            }
        }
    }
    if problems.is_empty() && plan.changes.len() > 1 {
        let refused = defaults::refused(current, plan).await;
        problems.extend(refused.iter().map(|(subject, why)| wanted.locate(subject, why)));
        let exceeded = totals::exceeded(&current.admin, plan).await?;
        problems.extend(exceeded.map(|(subject, why)| wanted.locate(subject, &why)));
    }
    Ok(problems)
}

fn refuse(why: impl Into<String>) -> Result<()> {
    Err(Error::InvalidArgument(why.into()))
}

impl Checker<'_> {
    /// A broker names only the first invalid setting, so the change is checked again without that one.
    async fn all_problems(&self, change: &Change, valid: &Outcomes) -> Result<Vec<String>> {
        let (mut rest, mut problems) = (change.clone(), Vec::new());
        'changes: while let Some(why) = self.problem(&rest, valid).await? {
            let problem = self.wanted.locate(&change.subject, &why);
            if problems.contains(&problem) {
                break;
            }
            problems.push(problem);
            // The invalid setting is the one that is refused in the same way when it stands alone.
            for (key, edit) in rest.edits.clone() {
                let alone = Change { edits: [(key.clone(), edit)].into(), ..rest.clone() };
                if key != VIEW_SOURCE && self.problem(&alone, valid).await?.as_ref() == Some(&why) {
                    rest.edits.remove(&key);
                    continue 'changes;
                }
            }
            break;
        }
        Ok(problems)
    }

    async fn problem(&self, change: &Change, valid: &Outcomes) -> Result<Option<String>> {
        match self.check(change, valid).await {
            Ok(()) => Ok(None),
            Err(Error::Api { code: ErrorCode::PolicyViolation, message }) if self.changes_rules => {
                Ok(Some(format!("{message}; to change a rule, apply it first by itself")))
            }
            Err(Error::Api { message, .. } | Error::InvalidArgument(message)) => Ok(Some(message)),
            Err(error) => Err(error),
        }
    }

    async fn check(&self, change: &Change, valid: &Outcomes) -> Result<()> {
        let admin = &self.current.admin;
        match (&change.subject, change.action) {
            (Subject::Topic(name), Action::Create) => {
                self.min_isr(change)?;
                return match self.metric_names.get(&name.replace('.', "_")) {
                    Some(other) if *other != name.as_str() => {
                        refuse(format!("the name collides with {other}"))
                    }
                    _ => match valid.get(name) {
                        Some(None) => Ok(()),
                        // Only the request with all topics shows that they exceed a total together.
                        Some(Some(error @ Error::Api { code: ErrorCode::PolicyViolation, .. })) => {
                            Err(error.clone())
                        }
                        _ => self.creation(name, change).await,
                    },
                };
            }
            (Subject::Topic(name), Action::Change) => self.sizes(name, change).await?,
            (Subject::Topic(name), Action::Delete) => {
                if let Some(views) = self.views.get(name) {
                    return refuse(format!(
                        "its records are also those of the view {}, which stays: keep the topic in the file, or delete the view too",
                        views[0]
                    ));
                }
            }
            (Subject::Broker(name), _) => {
                let mut ids = self.current.nodes.iter().map(|node| node.id);
                let Some(id) = ids.find(|id| name == DEFAULT || id.to_string() == *name) else {
                    return refuse(format!(
                        "no running broker has this id; {DEFAULT} stands for all"
                    ));
                };
                let new = change.edits.iter().filter(|(_, edit)| edit.from.is_none());
                check_broker_names(admin, id, new.map(|(key, _)| &**key)).await?;
            }
            (Subject::User(name), _) => {
                if self.own == Some(name.as_str())
                    && change.edits.values().any(|it| it.to.is_none())
                {
                    return refuse("this command logs in as this user, and cannot remove it");
                }
                self.need(Operation::Alter)?;
            }
            (Subject::Quota(_), _) => self.need(Operation::AlterConfigs)?,
            (Subject::Acl(rule, operation), action) => self.acl(rule, *operation, action)?,
            (Subject::TopicRule(_), Action::Create | Action::Change) => self.knows_rules().await?,
            (Subject::Group(_) | Subject::ClientMetrics(_) | Subject::TopicRule(_), _) => {}
        }
        match config_changes(change).or_else(|| rules::setting(change, &self.current.state)) {
            Some((resource, changes)) => admin.check_configs(&resource, &changes).await,
            None => Ok(()),
        }
    }

    /// Brokers check a view against the topics that exist now, not against those of the plan.
    async fn creation(&self, name: &str, change: &Change) -> Result<()> {
        let checked =
            topics::check(&self.current.admin, &new_topic(change).expect("it is a new topic"))
                .await;
        let Some(source) = views::source_of_new(change) else { return checked };
        let subject = Subject::Topic(source.to_owned());
        let Some(settings) = self.wanted.state.get(&subject) else { return checked };
        if settings.contains_key(VIEW_SOURCE) {
            return refuse(format!(
                "its {VIEW_SOURCE} {source} is a view: name the source of that"
            ));
        }
        if change.edits.contains_key(PARTITIONS) {
            return refuse(format!("a view has the {PARTITIONS} of its source: leave them out"));
        }
        if source.starts_with("__") || name.starts_with("__") {
            return refuse("an internal topic can neither be a view nor have one");
        }
        let Err(Error::Api { code: ErrorCode::InvalidConfig, message }) = &checked else {
            return checked;
        };
        if self.current.topics.contains_key(source) {
            return checked;
        }
        // The controller looks for the source last. If a view without other settings is refused in the same way, it
        // has accepted the name, the settings and the filter.
        let configs = [(VIEW_SOURCE.to_owned(), source.to_owned())].into();
        let bare = NewTopic { name: name.to_owned(), configs, ..NewTopic::default() };
        match topics::check(&self.current.admin, &bare).await {
            Err(Error::Api { message: of_bare, .. }) if of_bare == *message => Ok(()),
            _ => checked,
        }
    }

    /// Apache Kafka stores any broker setting, so it accepts an invalid rule too.
    async fn knows_rules(&self) -> Result<()> {
        let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
        let invalid = ConfigChange {
            name: TOPIC_RULE.to_owned(),
            value: Some("?".to_owned()),
            op: AlterOp::Set,
        };
        match self.current.admin.check_configs(&brokers, &[invalid]).await {
            Ok(()) => refuse("the controller would not enforce it: rules need Kalda"),
            Err(Error::Api { code: ErrorCode::InvalidConfig, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn need(&self, operation: Operation) -> Result<()> {
        match self.allowed.contains(&operation) {
            true => Ok(()),
            false => refuse(format!("this needs the right {operation:?} on the cluster")),
        }
    }

    fn acl(&self, rule: &Rule, operation: Operation, action: Action) -> Result<()> {
        if self.current.is_open {
            return refuse("the cluster has no authorizer; see authorizer.class.name");
        }
        // A useless allowance shows itself, and a file with one keeps working.
        if action == Action::Create
            && rule.permission == Permission::Deny
            && let Some(acl) = Subject::Acl(rule.clone(), operation).acl()
            && let Some(why) = kalda_operations::users::why_useless(&acl)
        {
            return refuse(format!("this ACL denies nothing. {why}"));
        }
        if action == Action::Create && rule.permission == Permission::Allow {
            let denial = Rule { permission: Permission::Deny, ..rule.clone() };
            if let Some((place, _)) = self.wanted.places.get(&Subject::Acl(denial, operation)) {
                return refuse(format!("{place} denies the same"));
            }
        }
        self.need(Operation::Alter)
    }

    /// Brokers accept a minimum that the topic can never reach.
    fn min_isr(&self, change: &Change) -> Result<()> {
        let after = |key: &str| match change.edits.contains_key(key) {
            true => change.number::<i32>(key),
            false => self.current.state.get(&change.subject)?.get(key)?.parse().ok(),
        };
        let is_changed = change.edits.contains_key(MIN_ISR) || change.edits.contains_key(REPLICAS);
        match after(MIN_ISR).zip(after(REPLICAS)) {
            Some((min, replicas)) if is_changed && min > replicas => {
                refuse(format!("{MIN_ISR} is {min}, but replicas is {replicas}"))
            }
            _ => Ok(()),
        }
    }

    async fn sizes(&self, name: &str, change: &Change) -> Result<()> {
        self.min_isr(change)?;
        let topic = &self.current.topics[name];
        if let Some(count) = change.number::<i32>(PARTITIONS) {
            let now = topic.partitions.len();
            if usize::try_from(count).is_ok_and(|count| count < now) {
                return refuse(format!("partitions cannot go down from {now} to {count}"));
            }
            self.current.admin.check_partitions(name, count, &[]).await?;
        }
        if let Some(factor) = change.number(REPLICAS) {
            self.need(Operation::Alter)?;
            if self.current.moving.keys().any(|partition| &*partition.topic == name) {
                return refuse("replicas cannot change while the topic is moving; try again later");
            }
            let counts = [topic.partitions.first().map_or(0, |it| it.replicas.len()), factor];
            rules::against_replicas(&self.current.state, name, counts).map_or(Ok(()), refuse)?;
            resized(topic, factor, &self.current.racks()).map_err(Error::InvalidArgument)?;
        }
        Ok(())
    }
}
