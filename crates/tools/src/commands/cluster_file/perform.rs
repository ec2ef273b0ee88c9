//! Sends the changes of a plan to the cluster, in their order, and stops at the first error.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::{
    Acl, AlterOp, ConfigChange, ConfigResource, FactorChange, NewTopic, ScramChange, TopicRef,
};
use kalda_client::{Error, Result};
use kalda_inspect::polling::Polling;
use kalda_model::CollectTree as _;
use kalda_operations::users::{MECHANISMS, filter_of};
use kalda_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};

use super::current::{BATCH, Current};
use super::plan::{Action, Change, Plan};
use super::replicas::{Racks, resized};
use super::rules;
use super::state::{PARTITIONS, REPLICAS, Subject};

/// How long a broker may take to learn of new partitions.
const PARTITIONS_WAIT: Duration = Duration::from_secs(30);

/// The password of each user that needs one.
pub(super) type Passwords = BTreeMap<String, String>;
/// The error for each new topic, or none.
pub(super) type Results = BTreeMap<String, Option<Error>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Check,
    Perform,
}

impl Current {
    /// Returns the subject at which it stopped.
    pub(super) async fn perform<'a>(
        &self,
        plan: &'a Plan,
        passwords: &Passwords,
    ) -> std::result::Result<(), (&'a Subject, Error)> {
        let kind = |it: &Change| (it.subject.section(), it.action == Action::Delete);
        for run in plan.changes.chunk_by(|a, b| kind(a) == kind(b)) {
            if matches!(run[0].subject, Subject::Acl(..)) {
                self.acls(run).await.map_err(|error| (&run[0].subject, error))?;
                continue;
            }
            for batch in run.chunks(BATCH) {
                let created = self.try_create(batch, Mode::Perform).await;
                for change in batch {
                    if !matches!(&change.subject, Subject::Topic(name) if created.get(name).is_some_and(Option::is_none))
                    {
                        self.one(change, passwords).await.map_err(|it| (&change.subject, it))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends the new topics among the changes in one request. Returns the results that it got.
    pub(super) async fn try_create(&self, changes: &[Change], mode: Mode) -> Results {
        let topics = changes.iter().filter_map(|change| match (&change.subject, change.action) {
            (Subject::Topic(name), Action::Create) => Some(creatable(new_topic(name, change))),
            _ => None,
        });
        let (topics, validate_only) = (topics.collect(), mode == Mode::Check);
        let request = CreateTopicsRequest { topics, validate_only, timeout_ms: 30_000 };
        if request.topics.is_empty() {
            return Results::new();
        }
        let results = self.try_batch(&request).await.into_iter().flat_map(|it| it.topics);
        results
            .map(|it| (it.name, Error::from_code(it.error_code, it.error_message)))
            .collect_tree()
    }

    async fn acls(&self, changes: &[Change]) -> Result<()> {
        let acls: Vec<Acl> = changes.iter().filter_map(|change| change.subject.acl()).collect();
        if changes[0].action == Action::Delete {
            // Backward, so that denials are removed last.
            for batch in acls.rchunks(BATCH) {
                self.admin.delete_acls(&batch.iter().map(filter_of).collect::<Vec<_>>()).await?;
            }
        } else {
            for batch in acls.chunks(BATCH) {
                self.admin.create_acls(batch).await?;
            }
        }
        Ok(())
    }

    async fn one(&self, change: &Change, passwords: &Passwords) -> Result<()> {
        let admin = &self.admin;
        if let (Subject::Topic(name), Action::Create) = (&change.subject, change.action) {
            return admin.create_topic(&new_topic(name, change), false).await;
        }
        if let Some((resource, changes)) =
            config_changes(change).or_else(|| rules::setting(change, &self.state))
        {
            admin.alter_configs(&resource, &changes).await?;
        }
        match (&change.subject, change.action) {
            // By id: a new topic with the same name is not in the plan.
            (Subject::Topic(name), Action::Delete) => {
                admin.delete_topic(self.topics[name].id).await
            }
            (Subject::Topic(name), _) => self.resize(name, change).await,
            (Subject::User(name), _) => self.credentials(name, change, passwords).await,
            (Subject::Quota(entity), _) => {
                let all = change.edits.keys().map(|key| (key.clone(), change.number(key)));
                admin.alter_client_quotas(entity, &all.collect::<Vec<_>>()).await
            }
            _ => Ok(()),
        }
    }

    async fn credentials(&self, user: &str, change: &Change, passwords: &Passwords) -> Result<()> {
        // Apache Kafka takes one change of a user in a request.
        for mechanism in MECHANISMS.into_iter().filter(|it| change.edits.contains_key(it.name())) {
            let one = match change.number(mechanism.name()) {
                Some(iterations) => {
                    ScramChange::Set { mechanism, iterations, password: passwords[user].clone() }
                }
                None => ScramChange::Remove(mechanism),
            };
            self.admin.alter_scram_credentials(user, &[one]).await?;
        }
        Ok(())
    }

    async fn resize(&self, name: &str, change: &Change) -> Result<()> {
        if let Some(count) = change.number(PARTITIONS) {
            self.admin.create_partitions(name, count, &[]).await?;
        }
        let Some(factor) = change.number(REPLICAS) else { return Ok(()) };
        let wait = Polling::start();
        while wait.waited() < PARTITIONS_WAIT {
            // Described again, because the in-sync replicas may have changed since the plan.
            let topic = self.admin.describe_topic(&TopicRef::Id(self.topics[name].id), 0).await?;
            if topic.partitions.len() >= change.number::<usize>(PARTITIONS).unwrap_or(0) {
                let targets = resized(&topic, factor, &self.racks());
                let targets = targets.map_err(Error::InvalidArgument)?;
                let results = self.admin.alter_reassignments(&targets, FactorChange::Allowed);
                return results.await?.into_values().collect();
            }
            wait.pause().await;
        }
        Err(Error::Timeout("the brokers do not know the new partitions".to_owned()))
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

pub(super) fn new_topic(name: &str, change: &Change) -> NewTopic {
    let configs = config_changes(change).into_iter().flat_map(|(_, changes)| changes);
    NewTopic {
        name: name.to_owned(),
        partitions: change.number(PARTITIONS),
        replication_factor: change.number(REPLICAS),
        assignments: Vec::new(),
        configs: configs.filter_map(|it| Some((it.name, it.value?))).collect_tree(),
    }
}

fn creatable(topic: NewTopic) -> CreatableTopic {
    let config = |(name, value)| CreatableTopicConfig { name, value: Some(value) };
    CreatableTopic {
        name: topic.name,
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        assignments: Vec::new(),
        configs: topic.configs.into_iter().map(config).collect(),
        ..CreatableTopic::default()
    }
}
