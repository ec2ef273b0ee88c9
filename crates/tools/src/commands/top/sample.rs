//! The counters of a cluster at one moment, and the tables that their differences give.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::Admin;
use kalda_client::admin::GroupMember;
use kalda_extensions::calls::node::NodeQuery;
use kalda_inspect::calls::{questions, replies};
use kalda_inspect::groups::{Group, Kind, Logs, Topics, survey};
use kalda_model::{CollectTree as _, TopicPartition};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::clients::{self, Clients};
use super::view::{BYTES_IN, BYTES_OUT, LAG, RECORDS, Table, rate};
use crate::failure::Outcome;

/// The next offset that a group reads in each partition.
type Offsets = BTreeMap<TopicPartition, i64>;

/// Clients commit every 5 s by default, so a shorter time would show busy groups as idle.
pub(super) const GROUPS_OVER: Duration = Duration::from_secs(10);

pub(super) struct Sample {
    pub(super) at: Instant,
    logs: Logs,
    /// What each topic has received and sent.
    bytes: BTreeMap<String, [u64; 2]>,
    groups: BTreeMap<String, Reading>,
    /// Why groups may be missing.
    pub(super) gaps: Vec<String>,
    clients: Clients,
}

/// Where a group is.
struct Reading {
    offsets: Offsets,
    lag: Option<i64>,
    /// The name and the partitions of each member. Those of a share group have no offsets of their own.
    readers: Vec<(String, Vec<TopicPartition>)>,
}

impl Reading {
    fn of(group: Group) -> (String, Self) {
        let (lag, is_shared) = (group.lag().exact(), group.kind() == Kind::Share);
        let offsets = group
            .positions
            .into_iter()
            .filter_map(|it| Some((it.partition, it.offset?)))
            .collect_tree();
        let reader = |member: GroupMember| {
            (format!("{}{}", member.client_id, member.host), member.assignment)
        };
        let readers =
            group.members.into_iter().flatten().filter(|_| !is_shared).map(reader).collect();
        (group.listing.group_id, Self { offsets, lag, readers })
    }
}

pub(super) async fn sample(admin: &Admin) -> Outcome<Sample> {
    let found = survey(admin, |group| Kind::of(group) != Kind::Other, Topics::All).await?;
    let (at, groups) = (Instant::now(), found.groups.into_iter().map(Reading::of).collect_tree());
    let (of_topics, activity) = tokio::join!(
        from_brokers(admin, &NodeQuery::TopicBytes),
        from_brokers(admin, &NodeQuery::Activity)
    );
    let mut bytes = BTreeMap::<String, [u64; 2]>::new();
    for row in of_topics {
        let sums = bytes.entry(row[0].as_str().unwrap_or_default().to_owned()).or_default();
        sums[0] += row[1].as_u64().unwrap_or(0);
        sums[1] += row[2].as_u64().unwrap_or(0);
    }
    Ok(Sample {
        at,
        logs: found.logs,
        bytes,
        groups,
        gaps: found.gaps,
        clients: clients::sum(&activity),
    })
}

/// The rows of all brokers. Those of Apache Kafka have none, and a user may not be allowed to read them.
async fn from_brokers(admin: &Admin, query: &NodeQuery) -> Vec<Value> {
    let Ok(endpoints) = admin.endpoints(false).await else { return Vec::new() };
    replies(admin, &endpoints.nodes, &questions::rows(query))
        .await
        .into_values()
        .flatten()
        .collect()
}

/// The records between two samples. A partition that is missing in one of them counts as idle.
fn advance(before: &Offsets, now: &Offsets, partition: &TopicPartition) -> i64 {
    let moved = before.get(partition).zip(now.get(partition)).map(|(from, to)| to - from);
    moved.unwrap_or(0).max(0)
}

/// The records that were written to a topic between two samples, if all its leaders have told.
fn written(before: &Logs, now: &Logs, topic: &str) -> Option<i64> {
    let (before, now) = (before.0.get(topic)?.as_ref().ok()?, now.0.get(topic)?.as_ref().ok()?);
    before
        .iter()
        .zip(now)
        .map(|(from, to)| Some((to.as_ref().ok()?.end - from.as_ref().ok()?.end).max(0)))
        .sum()
}

/// The tables. `first` is for groups, which commit less often than producers write, and `last` for
/// topics and clients.
pub(super) fn tables((first, last, now): (&Sample, &Sample, &Sample)) -> Vec<Table> {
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
    let mut topics = Vec::from_iter(
        now.logs.0.keys().map(|name| (&**name, written(&last.logs, &now.logs, name))),
    );
    topics.sort_by_key(|(_, written)| std::cmp::Reverse(*written));
    let topics = topics.into_iter().map(|(name, written)| {
        let records = written.map_or(Value::Null, |written| rate(written as f64, seconds));
        vec![json!(name), records, bytes(name, 0), bytes(name, 1)]
    });

    let (mut groups, mut consumers, none) = (Vec::new(), Vec::new(), Offsets::new());
    for (group, Reading { offsets, lag, readers }) in &now.groups {
        let earlier = first.groups.get(group).map_or(&none, |earlier| &earlier.offsets);
        let read = |partition| advance(earlier, offsets, partition);
        let of_all: i64 = offsets.keys().map(read).sum();
        groups.push((group, *lag, of_all));
        let of_members = readers.iter().filter(|_| of_all > 0);
        consumers.extend(
            of_members
                .map(|(name, partitions)| (name, group, partitions.iter().map(read).sum::<i64>())),
        );
    }
    groups.sort_by_key(|(_, lag, read)| std::cmp::Reverse((*read, lag.unwrap_or(i64::MAX))));
    consumers.sort_by_key(|(.., read)| std::cmp::Reverse(*read));
    let groups =
        groups.into_iter().map(|(name, lag, read)| vec![json!(name), of_group(read), json!(lag)]);
    let consumers = consumers
        .into_iter()
        .map(|(name, group, read)| vec![json!(name), json!(group), of_group(read)]);
    vec![
        Table {
            name: "topics",
            columns: &[("TOPIC", "topic"), RECORDS, BYTES_IN, BYTES_OUT],
            rows: topics.collect(),
        },
        Table {
            name: "groups",
            columns: &[("GROUP", "group"), RECORDS, LAG],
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
    use kalda_inspect::groups::{Log, Unknown};

    use super::super::view::Choice;
    use super::*;

    #[test]
    fn the_busiest_come_first() {
        let partition = |topic: &str| TopicPartition::new(topic, 0);
        let at = Instant::now();
        let sample = |seconds: u64, busy: Log, read| {
            let reading = Reading {
                offsets: Offsets::from([(partition("idle"), 7), (partition("busy"), read)]),
                lag: busy.as_ref().ok().map(|log| log.end - read),
                readers: [("a/1", "idle"), ("b/1", "busy")]
                    .map(|(name, topic)| (name.to_owned(), vec![partition(topic)]))
                    .into(),
            };
            Sample {
                at: at + Duration::from_secs(seconds),
                logs: Logs(
                    [("idle".into(), Ok(vec![Ok(0..7)])), ("busy".into(), Ok(vec![busy]))].into(),
                ),
                groups: BTreeMap::from([("g".to_owned(), reading)]),
                gaps: Vec::new(),
                clients: Clients::new(),
                bytes: BTreeMap::from([("busy".to_owned(), [seconds * 1500, 0])]),
            }
        };
        let view = |samples: (&Sample, &Sample, &Sample)| -> Vec<Vec<String>> {
            let cells = |line: &str| line.split_whitespace().map(str::to_owned).collect();
            Choice::default().text(&tables(samples), 10).lines().map(cells).collect()
        };
        let (before, now) = (sample(0, Ok(0..100), 50), sample(2, Ok(0..300), 90));
        let rows = view((&before, &before, &now));
        assert_eq!(rows[1..3], [vec!["busy", "100", "1.5", "0.0"], vec!["idle", "0", "-", "-"]]);
        assert_eq!(rows[5], ["g", "20", "210"]);
        assert_eq!(rows[8..10], [vec!["b/1", "g", "20"], vec!["a/1", "g", "-"]]);
        let rows = view((&before, &now, &sample(12, Ok(0..300), 90)));
        assert_eq!(rows[1][..2], ["busy", "0"]);
        assert_eq!(rows[5], ["g", "3", "210"]);
        let rows = view((&before, &now, &sample(12, Err(Unknown::NoLeader), 90)));
        assert_eq!(rows[2][..2], ["busy", "-"]);
        assert_eq!(rows[5], ["g", "3", "unknown"]);
    }
}
