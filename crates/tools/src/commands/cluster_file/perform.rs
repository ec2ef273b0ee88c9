//! Turns the changes of a plan into operations, and runs them in their order until the first error.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic, TopicRef};
use kalda_inspect::polling::Polling;
use kalda_model::CollectTree as _;
use kalda_operations::access::{AddAcls, DeleteAcls, Entry, SetPassword, SetQuotas};
use kalda_operations::partitions::Reassign;
use kalda_operations::settings::{Alter, Owner};
use kalda_operations::topics::{Create, Delete, Wanted};
use kalda_operations::{Actor, Error, Named, Operation, Result};

use super::current::Current;
use super::plan::{Action, Change, Plan};
use super::replicas::{Racks, resized};
use super::state::{PARTITIONS, REPLICAS, Subject};
use super::{rules, views};

/// How long a broker may take to learn of new partitions.
const PARTITIONS_WAIT: Duration = Duration::from_secs(30);

/// The password of each user that needs one.
pub(super) type Passwords = BTreeMap<String, String>;

impl Current {
    /// Each operation comes with its first change.
    pub(super) fn operations<'a>(
        &self,
        plan: &'a Plan,
        passwords: &Passwords,
    ) -> Vec<(&'a Change, Operation)> {
        // A view can be checked only when its source exists.
        let kind = |change: &Change| match change.subject {
            Subject::Topic(_) => (
                change.subject.section(),
                Some(change.action),
                views::source_of_new(change).is_some(),
            ),
            _ => (change.subject.section(), None, change.action == Action::Delete),
        };
        let mut all = Vec::new();
        for run in plan.changes.chunk_by(|one, next| kind(one) == kind(next)) {
            let acls =
                run.iter().filter_map(|change| change.subject.acl()).map(|acl| Entry::from(&acl));
            let together =
                match (&run[0].subject, run[0].action) {
                    // Backward, so that denials are removed last.
                    (Subject::Acl(..), Action::Delete) => {
                        DeleteAcls { acls: acls.rev().collect() }.into()
                    }
                    (Subject::Acl(..), _) => {
                        AddAcls { acls: acls.collect(), grant: None, accepts_useless_grants: true }
                            .into()
                    }
                    (Subject::Topic(_), Action::Create) => Create {
                        topics: run.iter().filter_map(new_topic).map(Wanted::from).collect(),
                        if_not_exists: false,
                    }
                    .into(),
                    (Subject::Topic(_), Action::Delete) => Delete {
                        topics: run.iter().filter_map(|change| self.named(change)).collect(),
                    }
                    .into(),
                    _ => {
                        all.extend(run.iter().filter_map(|change| {
                            Some((change, self.operation(change, passwords)?))
                        }));
                        continue;
                    }
                };
            all.push((&run[0], together));
        }
        all
    }

    /// Returns the subject at which it stopped.
    pub(super) async fn perform<'a>(
        &self,
        actor: &Actor,
        plan: &'a Plan,
        passwords: &Passwords,
    ) -> std::result::Result<(), (&'a Subject, Error)> {
        for (change, operation) in self.operations(plan, passwords) {
            actor.run(operation).await.map_err(|error| (&change.subject, error))?;
        }
        for change in plan.changes.iter().filter(|change| change.action == Action::Change) {
            self.change_replicas(actor, change).await.map_err(|error| (&change.subject, error))?;
        }
        Ok(())
    }

    /// By id: a new topic with the same name is not in the plan.
    fn named(&self, change: &Change) -> Option<Named> {
        let Subject::Topic(name) = &change.subject else { return None };
        Some(Named::with(name, self.topics.get(name)?.id))
    }

    fn operation(&self, change: &Change, passwords: &Passwords) -> Option<Operation> {
        let names = change.edits.keys().cloned();
        match &change.subject {
            Subject::User(name) => {
                let mechanisms =
                    names.map(|mechanism| (mechanism.clone(), change.number(&mechanism))).collect();
                Some(
                    SetPassword {
                        name: name.clone(),
                        password: passwords.get(name).cloned().unwrap_or_default(),
                        mechanisms,
                    }
                    .into(),
                )
            }
            Subject::Quota(entity) => Some(
                SetQuotas {
                    entity: entity.clone(),
                    values: names.map(|key| (key.clone(), change.number(&key))).collect(),
                }
                .into(),
            ),
            subject => {
                let (topic, partitions) = (self.named(change), change.number(PARTITIONS));
                let changed =
                    config_changes(change).or_else(|| rules::setting(change, &self.state));
                let (resource, changes) =
                    changed.or_else(|| partitions.and(subject.resource()).zip(Some(Vec::new())))?;
                let owner = Owner::of(resource, topic.and_then(|topic| topic.id));
                Some(
                    Alter {
                        partitions,
                        ..Alter::chosen(owner, changes.into_iter().map(|one| (one.name, one.value)))
                    }
                    .into(),
                )
            }
        }
    }

    async fn change_replicas(&self, actor: &Actor, change: &Change) -> Result<()> {
        let Some((named, factor)) = self.named(change).zip(change.number(REPLICAS)) else {
            return Ok(());
        };
        let wait = Polling::start();
        while wait.waited() < PARTITIONS_WAIT {
            // Described again, because the in-sync replicas may have changed since the plan.
            let topic =
                self.admin.describe_topic(&TopicRef::Id(self.topics[&named.name].id), 0).await?;
            if topic.partitions.len() >= change.number::<usize>(PARTITIONS).unwrap_or(0) {
                let targets =
                    resized(&topic, factor, &self.racks()).map_err(Error::Invalid)?.into_iter();
                let replicas =
                    targets.filter_map(|(at, replicas)| Some((at.partition, replicas?))).collect();
                return actor.run(Reassign { topic: named, replicas }).await;
            }
            wait.pause().await;
        }
        Err(kalda_client::Error::Timeout("the brokers do not know the new partitions".to_owned())
            .into())
    }

    pub(super) fn racks(&self) -> Racks {
        self.nodes.iter().map(|node| (node.id.0, node.rack.clone())).collect_tree()
    }
}

/// The configs of a change, if it has any.
pub(super) fn config_changes(change: &Change) -> Option<(ConfigResource, Vec<ConfigChange>)> {
    let edits = change.edits.iter().filter(|(key, _)| *key != PARTITIONS && *key != REPLICAS);
    let changes = edits.map(|(key, edit)| ConfigChange {
        name: key.clone(),
        value: edit.to.clone(),
        op: if edit.to.is_some() { AlterOp::Set } else { AlterOp::Delete },
    });
    let changes: Vec<_> = changes.collect();
    (!changes.is_empty()).then_some((change.subject.resource()?, changes))
}

/// `None` for another change.
pub(super) fn new_topic(change: &Change) -> Option<NewTopic> {
    let (Subject::Topic(name), Action::Create) = (&change.subject, change.action) else {
        return None;
    };
    let configs = config_changes(change).into_iter().flat_map(|(_, changes)| changes);
    Some(NewTopic {
        name: name.to_owned(),
        partitions: change.number(PARTITIONS),
        replication_factor: change.number(REPLICAS),
        assignments: Vec::new(),
        configs: configs.filter_map(|it| Some((it.name, it.value?))).collect_tree(),
    })
}
