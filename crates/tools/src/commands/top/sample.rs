//! The counters of a cluster at one moment, and the tables that their differences give.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::{Admin, OffsetSpec};
use kalda_extensions::calls::node::NodeQuery;
use kalda_inspect::health::from_each;
use kalda_model::TopicPartition;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::clients::{self, Clients};
use super::view::{BYTES_IN, BYTES_OUT, RECORDS, Table, rate};
use crate::failure::Outcome;

/// The next offset that a group reads in each partition.
type Offsets = BTreeMap<kalda_client::TopicPartition, i64>;

/// Clients commit every 5 s by default, so a shorter time would show busy groups as idle.
pub(super) const GROUPS_OVER: Duration = Duration::from_secs(10);

pub(super) struct Sample {
    pub(super) at: Instant,
    ends: Offsets,
    /// What each topic has received and sent.
    bytes: BTreeMap<String, [u64; 2]>,
    groups: BTreeMap<String, Offsets>,
    clients: Clients,
}

/// A consumer and the partitions that it reads.
pub(super) struct Reader {
    pub(super) group: String,
    pub(super) name: String,
    pub(super) partitions: Vec<TopicPartition>,
}

pub(super) async fn sample(admin: &Admin) -> Outcome<Sample> {
    let topics = admin.describe_all_topics().await?;
    let partitions = topics.iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter(|it| it.leader.is_some());
        led.map(|it| (TopicPartition::new(topic.name.as_str(), it.index), OffsetSpec::Latest))
    });
    let listed = admin.list_offsets(&partitions.collect()).await?;
    let end = |(partition, listed): (_, kalda_client::Result<kalda_client::ListedOffset>)| {
        Some((partition, listed.ok()?.offset?.0))
    };
    let ends = listed.into_iter().filter_map(end).collect();
    let groups = admin.list_groups().await?.into_iter().filter(|it| it.is_of_consumers());
    let groups =
        admin.list_offsets_of_groups(&groups.map(|it| it.group_id).collect::<Vec<_>>()).await;
    let groups = groups.into_iter().filter_map(|(id, offsets)| Some((id, offsets.ok()?))).collect();
    let mut bytes = BTreeMap::<String, [u64; 2]>::new();
    for row in from_brokers(admin, &NodeQuery::TopicBytes).await {
        let sums = bytes.entry(row[0].as_str().unwrap_or_default().to_owned()).or_default();
        sums[0] += row[1].as_u64().unwrap_or(0);
        sums[1] += row[2].as_u64().unwrap_or(0);
    }
    let clients = clients::sum(&from_brokers(admin, &NodeQuery::Activity).await);
    Ok(Sample { at: Instant::now(), ends, bytes, groups, clients })
}

/// The rows of all brokers. Those of Apache Kafka have none, and a user may not be allowed to read them.
async fn from_brokers(admin: &Admin, query: &NodeQuery) -> Vec<Value> {
    let Ok(endpoints) = admin.endpoints(false).await else { return Vec::new() };
    let results = from_each(&endpoints.nodes, |id| {
        let (admin, query) = (admin.clone(), query.to_string());
        async move { admin.query_kalda(id, &query).await }
    });
    let rows = |result: String| serde_json::from_str::<Vec<Value>>(&result).unwrap_or_default();
    results.await.into_values().flatten().flat_map(rows).collect()
}

/// The records between two samples. A partition that is missing in one of them counts as idle.
fn advance(before: &Offsets, now: &Offsets, partition: &TopicPartition) -> i64 {
    let moved = before.get(partition).zip(now.get(partition)).map(|(from, to)| to - from);
    moved.unwrap_or(0).max(0)
}

/// The groups with their lag and the records that they committed, the busiest first.
pub(super) fn by_group(before: &Sample, now: &Sample) -> Vec<(String, Option<i64>, i64)> {
    let none = Offsets::new();
    let mut groups: Vec<_> = now
        .groups
        .iter()
        .map(|(group, offsets)| {
            let earlier = before.groups.get(group).unwrap_or(&none);
            let read = offsets.keys().map(|partition| advance(earlier, offsets, partition)).sum();
            let lag = offsets
                .iter()
                .map(|(partition, at)| now.ends.get(partition).map_or(0, |end| (end - at).max(0)));
            (group.clone(), kalda_inspect::lag::total(lag), read)
        })
        .collect();
    groups.sort_by_key(|(_, lag, read): &(_, _, i64)| std::cmp::Reverse((*read, *lag)));
    groups
}

/// The tables. `first` is for groups, which commit less often than producers write, and `last` for
/// topics and clients.
pub(super) fn tables(
    (first, last, now): (&Sample, &Sample, &Sample),
    readers: &[Reader],
) -> Vec<Table> {
    let (long, seconds) = (now.at - first.at, (now.at - last.at).as_secs_f64());
    let of_group = |records: i64| match long < GROUPS_OVER / 2 {
        // Its members may not have committed yet.
        true if records == 0 => Value::Null,
        _ => rate(records as f64, long.as_secs_f64()),
    };
    let bytes = |topic: &str, way: usize| match last.bytes.get(topic).zip(now.bytes.get(topic)) {
        Some((from, to)) => rate(to[way].saturating_sub(from[way]) as f64, seconds),
        None => Value::Null,
    };
    let mut topics: BTreeMap<&str, i64> = BTreeMap::new();
    for partition in now.ends.keys() {
        *topics.entry(&partition.topic).or_default() += advance(&last.ends, &now.ends, partition);
    }
    let mut topics: Vec<_> = topics.into_iter().collect();
    topics.sort_by_key(|(_, written)| std::cmp::Reverse(*written));
    let topics = topics.into_iter().map(|(name, written)| {
        vec![json!(name), rate(written as f64, seconds), bytes(name, 0), bytes(name, 1)]
    });

    let mut consumers: Vec<(&Reader, i64)> = readers
        .iter()
        .map(|reader| {
            let offsets = first.groups.get(&reader.group).zip(now.groups.get(&reader.group));
            let read = offsets.map_or(0, |(from, to)| {
                reader.partitions.iter().map(|partition| advance(from, to, partition)).sum()
            });
            (reader, read)
        })
        .collect();
    consumers.sort_by_key(|(_, read)| std::cmp::Reverse(*read));
    let consumers =
        consumers.iter().map(|(it, read)| vec![json!(it.name), json!(it.group), of_group(*read)]);

    let groups = by_group(first, now).into_iter();
    let groups = groups.map(|(name, lag, read)| vec![json!(name), of_group(read), json!(lag)]);
    vec![
        Table {
            name: "topics",
            columns: &[("TOPIC", "topic"), RECORDS, BYTES_IN, BYTES_OUT],
            rows: topics.collect(),
        },
        Table {
            name: "groups",
            columns: &[("GROUP", "group"), RECORDS, ("LAG", "lag")],
            rows: groups.collect(),
        },
        Table {
            name: "consumers",
            columns: &[("CONSUMER", "consumer"), ("GROUP", "group"), RECORDS],
            rows: consumers.collect(),
        },
        clients::table(&last.clients, &now.clients, seconds),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::view::Choice;
    use super::*;

    fn view(samples: (&Sample, &Sample, &Sample), readers: &[Reader]) -> String {
        Choice::default().text(&tables(samples, readers), 10)
    }

    #[test]
    fn the_busiest_come_first() {
        let partition = |topic: &str| TopicPartition::new(topic, 0);
        let offsets =
            |idle, busy| Offsets::from([(partition("idle"), idle), (partition("busy"), busy)]);
        let at = Instant::now();
        let sample = |seconds: u64, busy, read| Sample {
            at: at + Duration::from_secs(seconds),
            ends: offsets(7, busy),
            groups: BTreeMap::from([("g".to_owned(), offsets(7, read))]),
            clients: Clients::new(),
            bytes: BTreeMap::from([("busy".to_owned(), [seconds * 1500, 0])]),
        };
        let (before, now) = (sample(0, 100, 50), sample(2, 300, 90));
        let groups = by_group(&before, &now);
        assert_eq!(groups, [("g".to_owned(), Some(210), 40)]);
        let reader = |name: &str, topic| Reader {
            group: "g".to_owned(),
            name: name.to_owned(),
            partitions: vec![partition(topic)],
        };
        let readers = [reader("a/1", "idle"), reader("b/1", "busy")];
        let text = view((&before, &before, &now), &readers);
        let cells = |text: &str| -> Vec<Vec<String>> {
            let cells = |line: &str| line.split_whitespace().map(str::to_owned).collect();
            text.lines().map(cells).collect()
        };
        let rows = cells(&text);
        assert_eq!(rows[1..3], [vec!["busy", "100", "1.5", "0.0"], vec!["idle", "0", "-", "-"]]);
        assert_eq!(rows[5], ["g", "20", "210"]);
        assert_eq!(rows[8..10], [vec!["b/1", "g", "20"], vec!["a/1", "g", "-"]]);
        let later = sample(12, 300, 90);
        let rows = cells(&view((&before, &now, &later), &[]));
        assert_eq!(rows[1][..2], ["busy", "0"]);
        assert_eq!(rows[5], ["g", "3", "210"]);
    }
}
