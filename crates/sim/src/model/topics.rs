//! What an operator does to a topic: its life, its settings, its partitions and their replicas.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::{
    AlterOp, ConfigChange, ConfigResource, ElectionType, FactorChange, NewTopic,
};
use kalda_client::{Admin, ErrorCode, TopicPartition};
use kalda_moves::Error;
use kalda_moves::shrink::{GroupPlan, Shrink, ShrinkOptions};
use kalda_operations::Partitioner;
use kalda_operations::deleted::{self, Remains};
use kalda_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};
use tokio::time::sleep;

use super::checks::topics;
use super::commands::unless;
use super::player::{Ended, Player};
use super::promises::{Due, FILTERED, LIMIT_BYTES, Settings, Topic, split};
use super::script::{Step, Trouble, Verb};
use super::writers::Draft;
use super::{Checked, broken};

/// The types of resources in `AlterConfigs`.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

impl Player {
    pub(super) async fn create(&self, step: &Step) -> Checked<Ended> {
        let (name, (topic, ending)) = (&*step.name, split(&step.name));
        let new = new_topic(name, step.number as i32);
        let create = async |admin: &Admin| {
            unless(ErrorCode::TopicAlreadyExists, admin.create_topic(&new, false).await)
        };
        Ok(self.command(step, create).await?.then(|()| {
            let mut promises = self.promises.borrow_mut();
            if ending.is_empty() {
                let (life, partitions) = (self.steps.get() as u64, step.number as i32);
                promises.topics.insert(
                    topic.to_owned(),
                    Topic { life, partitions, id_step: self.steps.get(), ..Topic::default() },
                );
            } else {
                promises.topic(topic).views.insert(ending);
            }
        }))
    }

    /// Deletes a name, and a topic's views before the topic.
    pub(super) async fn delete(&self, step: &Step) -> Checked<Ended> {
        self.stop_followers(&step.name).await;
        let names = self.promises.borrow().names();
        for name in names.iter().rev().filter(|name| name.starts_with(&step.name)) {
            let delete = async |admin: &Admin| {
                unless(ErrorCode::UnknownTopicOrPartition, admin.delete_topic(&**name).await)
            };
            if let Ended::Refused(why) = self.command(step, delete).await? {
                return Ok(Ended::Refused(why));
            }
            let (mut promises, (topic, ending)) = (self.promises.borrow_mut(), split(name));
            promises.topic(topic).views.remove(ending);
            promises.topic(topic).groups.retain(|(_, of), _| *of != ending);
            if ending.is_empty() {
                promises.topics.remove(topic);
            }
        }
        Ok(Ended::Done(()))
    }

    pub(super) async fn undelete(&self, step: &Step) -> Checked<Ended> {
        let name = &*step.name;
        self.stop_followers(name).await;
        let describe = async || self.admin().describe_topic(&name.into(), 1).await;
        let id = self.insist("a topic that cannot be described", describe).await?.id;
        let mut topic = self.promises.borrow_mut().topic(name).clone();
        topic.views.clear();
        topic.groups.retain(|(_, ending), _| ending.is_empty());
        if let Ended::Refused(why) = self.delete(step).await? {
            return Ok(Ended::Refused(why));
        }
        match step.number {
            0 => {}
            4 => {
                self.create(&Step::new(Verb::Create, name, 2)).await?;
                self.write(&Step::new(Verb::Write, name, 5)).await?;
                self.delete(&Step::new(Verb::Delete, name, 0)).await?;
            }
            node => drop(self.stop(&Step::new(Verb::Stop, "", node)).await?),
        }
        let undelete = async |admin: &Admin| {
            let found = deleted::list(admin).await?.into_iter().find(|deleted| deleted.id == id);
            match found {
                Some(deleted)
                    if deleted.partitions.iter().any(|remains| {
                        matches!(remains, Remains::Part { silent: Some(_), .. })
                    }) =>
                {
                    Err(kalda_client::Error::Timeout(deleted.lacks().join("; ")).into())
                }
                Some(deleted) if !deleted.lacks().is_empty() => {
                    Err(Error::Refused(deleted.lacks().join("; ")))
                }
                Some(deleted) => Ok(deleted.undelete(admin, name).await?),
                // An earlier attempt may have succeeded.
                None => Ok(admin.describe_topic(&name.into(), 1).await.map(drop)?),
            }
        };
        match self.command(step, undelete).await? {
            // Only a disk that is full, fails or hangs gives up a log.
            Ended::Refused(why) if !matches!(step.trouble, Some(Trouble::Faults(_))) => {
                broken("a deleted topic is lost", why)
            }
            ended => Ok(ended
                .then(|()| drop(self.promises.borrow_mut().topics.insert(name.to_owned(), topic)))),
        }
    }

    pub(super) async fn grow(&self, step: &Step) -> Checked<Ended> {
        let count = self.promises.borrow_mut().topic(&step.name).partitions + step.number as i32;
        let grow = async |admin: &Admin| {
            unless(
                ErrorCode::InvalidPartitions,
                admin.create_partitions(&step.name, count, &[]).await,
            )
        };
        Ok(self
            .command(step, grow)
            .await?
            .then(|()| self.promises.borrow_mut().topic(&step.name).partitions = count))
    }

    pub(super) async fn configure(&self, step: &Step) -> Checked<Ended> {
        let name = &*step.name;
        let before = self.promises.borrow_mut().topic(name).settings;
        let after = match step.verb {
            Verb::Compact => Settings { is_compacted: !before.is_compacted, ..before },
            Verb::Limit => Settings { is_limited: !before.is_limited, ..before },
            Verb::Tier => Settings { is_tiered: true, ..before },
            Verb::Diskless => Settings { is_diskless: true, ..before },
            _ => before,
        };
        let (old, new) = (configs(name, before), configs(name, after));
        let changed = old.keys().chain(new.keys()).filter(|it| old.get(*it) != new.get(*it));
        let changes =
            BTreeMap::from_iter(changed.map(|it| (&**it, new.get(it).map(String::as_str))));
        let changes = Vec::from_iter(changes);
        let configure = async |admin: &Admin| match step.verb == Verb::Tune || step.number == 1 {
            true => replace(admin, (TOPIC, name), &new).await,
            false => set(admin, &ConfigResource::topic(name), &changes).await,
        };
        let ended = self.command(step, configure).await?;
        if before.is_compacted && !after.is_compacted && ended == Ended::Done(()) {
            self.await_end_of_compaction(name).await?;
        }
        Ok(ended.then(|()| {
            let mut promises = self.promises.borrow_mut();
            let topic = promises.topic(name);
            topic.settings = after;
            topic.loosen();
            self.history.borrow_mut().diskless.extend(after.is_diskless.then_some(topic.life));
        }))
    }

    /// Sets one setting, or deletes it.
    pub(super) async fn set_surely(
        &self,
        resource: &ConfigResource,
        name: &str,
        value: Option<&str>,
    ) -> Checked {
        let attempt = async || set(&self.admin(), resource, &[(name, value)]).await;
        self.insist("a setting that cannot be changed", attempt).await
    }

    pub(super) async fn tune_brokers(&self, step: &Step) -> Checked<Ended> {
        let settings = [("log.cleaner.backoff.ms".to_owned(), "200".to_owned())].into();
        let tune = async |_: &Admin| {
            for cluster in &self.world.clusters[..self.world.joined.get()] {
                replace(&self.admin_of(cluster), (BROKER, ""), &settings).await?;
            }
            Ok(())
        };
        self.command(step, tune).await
    }

    pub(super) async fn convert(&self, step: &Step) -> Checked<Ended> {
        if !self.promises.borrow_mut().topic(&step.name).settings.is_diskless {
            return Ok(Ended::Skipped);
        }
        let names = [step.name.clone()].into();
        let convert = async |admin: &Admin| kalda_moves::convert(admin, &names, &drop).await;
        Ok(self.command(step, convert).await?.then(|()| {
            let mut promises = self.promises.borrow_mut();
            let topic = promises.topic(&step.name);
            topic.settings.is_diskless = false;
            topic.records.values_mut().for_each(|record| record.is_diskless = false);
        }))
    }

    /// As in Kafka, a replica that lags by more than `delete.retention.ms` would miss tombstones, so all nodes run.
    pub(super) async fn purge(&self, step: &Step) -> Checked<Ended> {
        if !self.promises.borrow_mut().topic(&step.name).settings.is_compacted {
            return Ok(Ended::Skipped);
        }
        self.heal().await?;
        self.snapshots.take();
        let (name, chance) = (&*step.name, self.chance(step));
        let keep_tombstones = async |time_ms| {
            self.set_surely(&ConfigResource::topic(name), "delete.retention.ms", time_ms).await
        };
        // The cleaner gives each tombstone its time when it first sees it, so these are written after the change.
        keep_tombstones(Some("400")).await?;
        sleep(Duration::from_millis(100)).await;
        let topic = self.promises.borrow_mut().topic(name).clone();
        let tombstones = topic.readable("").filter(|_| chance.percent(20)).map(|(_, it)| Draft {
            name,
            key: Some(it.key.clone()),
            partition: it.place.map(|at| at.0),
            is_tombstone: true,
        });
        self.write_surely(&Vec::from_iter(tombstones)).await?;
        let filler = |index| Draft { name, partition: Some(index), ..Draft::default() };
        for _ in 0..4 {
            sleep(Duration::from_millis(600)).await;
            self.write_surely(&Vec::from_iter((0..topic.partitions).map(filler))).await?;
        }
        keep_tombstones(None).await.map(Ended::Done)
    }

    pub(super) async fn trim(&self, step: &Step) -> Checked<Ended> {
        let Some((_, (partition, last))) = self.choose_record(step) else {
            return Ok(Ended::Skipped);
        };
        let at = TopicPartition::new(&*step.name, partition);
        let trim = async |admin: &Admin| Ok(admin.delete_records(&at, last + 1).await?);
        Ok(self.command(step, trim).await?.then(|_| {
            let mut promises = self.promises.borrow_mut();
            let topic = promises.topic(&step.name);
            topic.is_trimmed = true;
            let before = topic
                .records
                .values_mut()
                .filter(|it| it.place.is_some_and(|at| at.0 == partition && at.1 <= last));
            before
                .filter(|it| matches!(it.due, Due::Readable | Due::Optional))
                .for_each(|it| it.due = Due::Deleted);
        }))
    }

    /// The id and the place of the readable record that the number of the step names.
    pub(super) fn choose_record(&self, step: &Step) -> Option<(u64, (i32, i64))> {
        let mut promises = self.promises.borrow_mut();
        let all = Vec::from_iter(
            promises.topic(&step.name).readable("").filter_map(|(id, it)| Some((id, it.place?))),
        );
        all.get((step.number as usize).checked_rem(all.len())?).copied()
    }

    pub(super) async fn shrink(&self, step: &Step) -> Checked<Ended> {
        let name = &*step.name;
        let before = self.promises.borrow_mut().topic(name).partitions;
        let partitions = (step.number as i32).min(before - 1);
        if partitions == 0 {
            return Ok(Ended::Skipped);
        }
        let repeating = RefCell::new(Vec::new());
        let on_reported = |groups: &[GroupPlan]| {
            let named = groups.iter().filter(|it| it.repeats > 0);
            repeating.borrow_mut().extend(named.map(|it| it.id.clone()));
        };
        let shrink = async |admin: &Admin| {
            let options = ShrinkOptions {
                topic: name.to_owned(),
                partitions,
                partitioner: Some(Partitioner::Murmur2),
                allows_repeats: true,
                allows_producers: true,
                timeout: Duration::from_secs(10),
                pause: Duration::from_secs(4),
                attempt: admin.environment().rng.below(1 << 60) as i64,
            };
            let shrink = Shrink::prepare(admin, options).await?;
            on_reported(&shrink.plan().groups);
            // A group that has stopped after the plan is named in the result.
            shrink.run(&drop).await.map(|shrunk| on_reported(&shrunk.groups))
        };
        let mut ended = self.command(step, shrink).await?;
        if ended != Ended::Done(()) && step.trouble.is_some() {
            // An attempt that has failed may have been past its last step.
            let found = self
                .insist("topics that cannot be listed", async || topics(&self.admin()).await)
                .await?;
            ended = if found.get(name) == Some(&partitions) { Ended::Done(()) } else { ended };
        }
        Ok(ended.then(|()| {
            let mut promises = self.promises.borrow_mut();
            let topic = promises.topic(name);
            (topic.partitions, topic.shrinks, topic.id_step) =
                (partitions, topic.shrinks + 1, self.steps.get());
            topic.forget_places();
            topic.repeat(|group| repeating.borrow().iter().any(|it| it == group));
        }))
    }

    /// The numbers below 3 keep three replicas, and change the leaders.
    pub(super) async fn move_replicas(&self, step: &Step) -> Checked<Ended> {
        if self.cluster().machines.len() == 1 {
            return Ok(Ended::Skipped);
        }
        let (first, count) = (step.number as usize, if step.number < 3 { 3 } else { 2 });
        let target = |index: i32| {
            let replicas = (first + index as usize..).take(count).map(|it| self.broker(it).0);
            (TopicPartition::new(&*step.name, index), Some(replicas.collect()))
        };
        let targets =
            (0..self.promises.borrow_mut().topic(&step.name).partitions).map(target).collect();
        let reassign = async |admin: &Admin| {
            admin
                .alter_reassignments(&targets, FactorChange::Allowed)
                .await?
                .into_values()
                .collect::<Result<(), _>>()?;
            Ok(admin.elect_leaders(ElectionType::Preferred, None).await.map(drop)?)
        };
        self.command(step, reassign).await
    }
}

/// A view has no number of partitions.
pub(super) fn new_topic(name: &str, partitions: i32) -> NewTopic {
    let new =
        NewTopic { configs: configs(name, Settings::default()), ..NewTopic::new(name, partitions) };
    NewTopic { partitions: new.partitions.filter(|_| split(name).1.is_empty()), ..new }
}

/// The settings that an operator gives a name.
fn configs(name: &str, settings: Settings) -> BTreeMap<String, String> {
    let (limit, (source, ending)) = (LIMIT_BYTES.to_string(), split(name));
    let is_topic = ending.is_empty();
    let all = [
        (!is_topic, "view.source", source),
        (ending == FILTERED, "view.filter", "header:some"),
        (is_topic, "segment.ms", "100"),
        (is_topic && settings.is_compacted, "cleanup.policy", "compact"),
        (is_topic && settings.is_limited, "retention.bytes", &limit),
        (is_topic && settings.is_tiered, "remote.storage.enable", "true"),
        (is_topic && settings.is_tiered, "local.retention.bytes", "1"),
        (is_topic && settings.is_diskless, "diskless.enable", "true"),
    ];
    all.into_iter()
        .filter(|it| it.0)
        .map(|(_, name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Sets some settings, and deletes those without a value.
pub(super) async fn set(
    admin: &Admin,
    resource: &ConfigResource,
    settings: &[(&str, Option<&str>)],
) -> Result<(), Error> {
    let change = |(name, value): &(&str, Option<&str>)| ConfigChange {
        name: (*name).to_owned(),
        value: value.map(str::to_owned),
        op: if value.is_some() { AlterOp::Set } else { AlterOp::Delete },
    };
    Ok(admin.alter_configs(resource, &Vec::from_iter(settings.iter().map(change))).await?)
}

/// The old `AlterConfigs`, which replaces all settings of a resource.
async fn replace(
    admin: &Admin,
    (resource_type, name): (i8, &str),
    settings: &BTreeMap<String, String>,
) -> Result<(), Error> {
    let configs = settings
        .iter()
        .map(|(name, value)| AlterableConfig { name: name.clone(), value: Some(value.clone()) });
    let resource = AlterConfigsResource {
        resource_type,
        resource_name: name.to_owned(),
        configs: configs.collect(),
    };
    let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response = admin.random_connection().await?.call(&request).await?.responses.remove(0);
    kalda_client::Error::from_code(response.error_code, response.error_message)
        .map_or(Ok(()), |it| Err(it.into()))
}
