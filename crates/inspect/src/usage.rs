//! The size of each topic and who uses it, from the reports of all brokers. What a broker does not say is unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, Error};
pub use kalda_extensions::calls::usage::{ClientUse, Role};
use kalda_extensions::calls::usage::{Report, TopicReport};
use kalda_model::{BrokerId, CollectTree as _, Tree as _};
use serde::Serialize;
use tokio::task::JoinSet;

use crate::calls::{self, questions};

/// What the brokers have reported.
#[derive(Debug, Default)]
pub struct Survey {
    answers: BTreeMap<i32, Answer>,
}

#[derive(Debug)]
enum Answer {
    Reported(Report),
    /// The broker does not know the call. The report has only sizes, if the user may see its log directories.
    Unable(Report),
}

/// One topic.
#[derive(PartialEq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    /// The bytes on the leader's disk of each partition for which they are known.
    #[serde(skip)]
    pub sizes: BTreeMap<i32, u64>,
    /// Their sum. `None` if one is unknown, and for a view.
    pub size: Option<u64>,
    /// Whether it only shows the records of another topic.
    #[serde(skip)]
    pub is_view: bool,
    /// The latest known write, in milliseconds since 1970.
    pub last_write: Option<i64>,
    /// The latest known fetch of a consumer.
    pub last_read: Option<i64>,
    /// Since when all readers and writers are known. `None` if a broker with a replica has not reported.
    pub known_since: Option<i64>,
    /// For how long the topic is certain to have had no reader or writer.
    pub unused_ms: Option<i64>,
    /// For how long it has had none that the reporting brokers know of. `None` if they know of none at all.
    pub idle_ms: Option<i64>,
    /// The bytes per second of its writers and of its readers in the last minute. `None` if a broker has not said.
    #[serde(skip)]
    pub rates: Option<[f64; 2]>,
    /// Why something is unknown, in sentences.
    pub unknown: BTreeSet<String>,
    /// Writers first, and then the busiest first.
    pub clients: Vec<ClientUse>,
}

impl Survey {
    /// Asks all brokers about one topic and its clients, or about all topics. Each has `patience` to respond.
    ///
    /// # Errors
    /// The brokers cannot be listed, or they refuse the user.
    pub async fn take(
        admin: &Admin,
        only: Option<&str>,
        patience: Duration,
    ) -> Result<Self, Error> {
        let mut calls = JoinSet::new();
        for node in admin.nodes().await? {
            let (admin, only) = (admin.with_timeout(patience), only.map(str::to_owned));
            calls.spawn(async move { (node.id.0, ask(&admin, node.id, only.as_deref()).await) });
        }
        let mut answers = BTreeMap::new();
        for (broker, answer) in calls.join_all().await {
            match answer {
                Ok(answer) => drop(answers.insert(broker, answer)),
                Err(error) if !error.is_retriable() && error.code().is_some() => return Err(error),
                Err(_) => {}
            }
        }
        Ok(Self { answers })
    }

    /// Whether this broker has not responded.
    #[must_use]
    pub fn lacks(&self, broker: i32) -> bool {
        !self.answers.contains_key(&broker)
    }

    /// Adds up the reports on a topic.
    #[must_use]
    pub fn of(&self, topic: &TopicDescription) -> Usage {
        let mut usage = Usage { rates: Some([0.0; 2]), ..Usage::default() };
        let mut now_ms = None;
        let mut clients: BTreeMap<_, ClientUse> = BTreeMap::new();
        for (broker, Answer::Reported(report) | Answer::Unable(report)) in &self.answers {
            let Some(found) = report.topics.get(&topic.name) else { continue };
            let led = topic.partitions.iter().filter(|partition| partition.leader == Some(*broker));
            usage
                .sizes
                .extend(led.filter_map(|led| Some((led.index, *found.sizes.get(&led.index)?))));
            usage.last_write = usage.last_write.max(found.last_write_ms);
            usage.last_read = usage.last_read.max(found.last_read_ms);
            usage.known_since = usage.known_since.max(found.since_ms);
            usage.rates = usage
                .rates
                .zip(found.rates)
                .map(|(sum, more)| [sum[0] + more[0], sum[1] + more[1]]);
            usage.is_view |= found.is_view;
            // A clock that is ahead must not make a topic look unused.
            now_ms = now_ms.into_iter().chain(found.since_ms.and(Some(report.now_ms))).min();
            for more in &found.clients {
                let add = |sum: &mut ClientUse| {
                    sum.bytes = sum.bytes.saturating_add(more.bytes);
                    sum.bytes_per_second += more.bytes_per_second;
                    sum.last_ms = sum.last_ms.max(more.last_ms);
                };
                clients
                    .entry((more.role, &more.client))
                    .and_modify(add)
                    .or_insert_with(|| more.clone());
            }
        }
        let is_whole = usage.sizes.len() == topic.partitions.len() && !usage.is_view;
        usage.size = is_whole.then(|| usage.sizes.values().sum());
        usage.unknown = self.unknown(topic);
        usage.rates = usage.rates.filter(|_| usage.unknown.is_empty());
        usage.known_since = usage.known_since.filter(|_| usage.unknown.is_empty());
        let age = |ms: Option<i64>| Some(now_ms?.saturating_sub(ms?).max(0));
        let last_use = usage.last_write.max(usage.last_read);
        usage.idle_ms = age(last_use);
        usage.unused_ms = age(usage.known_since.and(usage.known_since.max(last_use)));
        usage.clients = clients.into_values().collect();
        usage.clients.sort_by(|a, b| {
            let rate = b.bytes_per_second.total_cmp(&a.bytes_per_second);
            a.role.cmp(&b.role).then(rate).then(b.last_ms.cmp(&a.last_ms))
        });
        usage
    }

    /// Each replica can have served readers, so each must report.
    fn unknown(&self, topic: &TopicDescription) -> BTreeSet<String> {
        let replicas = topic.partitions.iter().flat_map(|partition| &partition.replicas);
        let why = |broker: &i32| match self.answers.get(broker) {
            Some(Answer::Reported(_)) => None,
            Some(Answer::Unable(_)) => Some(format!(
                "Broker {broker} does not report readers and writers: it runs Apache Kafka or an earlier release of Kalda."
            )),
            None => Some(format!(
                "Broker {broker} does not respond, so its readers, writers and sizes are unknown."
            )),
        };
        BTreeSet::of(replicas).into_iter().filter_map(why).collect_tree()
    }
}

async fn ask(admin: &Admin, broker: BrokerId, topic: Option<&str>) -> Result<Answer, Error> {
    let question = topic.map_or_else(questions::usage_of_all, questions::usage);
    if let Some(report) = calls::ask(admin, broker, &question).await? {
        return Ok(Answer::Reported(report));
    }
    let directories = admin.describe_log_dirs(&[broker]).await.unwrap_or_default();
    let replicas = directories.into_values().flatten().flat_map(|directory| directory.replicas);
    let mut topics: BTreeMap<String, TopicReport> = BTreeMap::new();
    for replica in replicas.filter(|replica| !replica.is_future) {
        let sizes = &mut topics.entry(replica.partition.topic.to_string()).or_default().sizes;
        sizes.insert(replica.partition.partition, replica.size.max(0).unsigned_abs());
    }
    Ok(Answer::Unable(Report { now_ms: 0, topics }))
}

#[cfg(test)]
mod tests {
    use kalda_client::admin::PartitionDescription;
    use kalda_extensions::calls::usage::Client;

    use super::*;

    fn topic() -> TopicDescription {
        let partition = |index| PartitionDescription {
            index,
            leader: Some(index + 1),
            replicas: vec![1, 2],
            ..PartitionDescription::default()
        };
        let (id, partitions) = (kalda_model::Uuid::ZERO, vec![partition(0), partition(1)]);
        TopicDescription { name: "t".to_owned(), id, is_internal: false, partitions }
    }

    /// The report of the leader of a partition, at the time 1,000.
    fn report(partition: i32, since_ms: i64, last_ms: i64) -> Report {
        let (role, client) = (Role::Writer, Client::default());
        let found = TopicReport {
            sizes: BTreeMap::from([(partition, 10)]),
            last_write_ms: Some(last_ms),
            since_ms: Some(since_ms),
            clients: vec![ClientUse { role, client, bytes: 10, bytes_per_second: 1.0, last_ms }],
            ..TopicReport::default()
        };
        Report { now_ms: 1_000, topics: BTreeMap::from([("t".to_owned(), found)]) }
    }

    fn usage(second: Option<Answer>) -> Usage {
        let answers = [(1, Answer::Reported(report(0, 100, 200)))].into_iter();
        Survey { answers: answers.chain(second.map(|answer| (2, answer))).collect() }.of(&topic())
    }

    #[test]
    fn the_reports_of_the_brokers_add_up() {
        let usage = usage(Some(Answer::Reported(report(1, 100, 300))));
        assert_eq!(
            (usage.size, usage.last_write, usage.unused_ms),
            (Some(20), Some(300), Some(700))
        );
        let [writer] = &usage.clients[..] else { panic!("{usage:?}") };
        assert_eq!((writer.bytes, writer.bytes_per_second, writer.last_ms), (20, 2.0, 300));
    }

    #[test]
    fn a_restarted_silent_or_older_broker_proves_no_topic_unused() {
        let restarted = usage(Some(Answer::Reported(report(1, 990, 300))));
        assert_eq!((restarted.unused_ms, restarted.idle_ms), (Some(10), Some(700)));
        let silent = usage(None);
        assert_eq!((silent.size, silent.known_since, silent.unused_ms), (None, None, None));
        assert!(silent.unknown.first().unwrap().starts_with("Broker 2 does not respond"));
        let older = usage(Some(Answer::Unable(report(1, 0, 0))));
        assert_eq!((older.size, older.unused_ms), (Some(20), None));
        assert!(older.unknown.first().unwrap().contains("Apache Kafka"));
    }
}
