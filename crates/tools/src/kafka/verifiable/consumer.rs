//! `verifiable-consumer`: consumes a topic in a group and prints rebalances, records and commits, as
//! `kafka-verifiable-consumer` does.

use std::collections::BTreeMap;

use kalda_client::{
    Client, CommittedOffset, ConsumedRecord, GroupConsumer, RebalanceListener, Rebalancing,
    Subscription,
};
use kalda_model::{CollectTree as _, TopicPartition};
use serde_json::{Value, json};

use super::{POLL_WAIT, event, record_data};
use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, CommandLine, Grammar, Parsed, Show};
use crate::signals::Signals;

const GRAMMAR: Grammar = Grammar {
    about: "This tool consumes messages from a specific topic and emits consumer events (e.g. group rebalances, received messages, and offsets committed) as JSON objects to STDOUT.",
    options: &[
        (
            "assignment-strategy",
            Arg::Text("CLASS"),
            "The assignor of a classic group. (default: range)",
            Show::Yes,
        ),
        (
            "bootstrap-server",
            Arg::Text("HOST1:PORT1,..."),
            "REQUIRED: The brokers to connect to.",
            Show::Yes,
        ),
        (
            "close-timeout",
            Arg::Int("MS"),
            "Accepted; closing ends within default.api.timeout.ms.",
            Show::Yes,
        ),
        (
            "command-config",
            Arg::Text("CONFIG-FILE"),
            "A properties file of the consumer.",
            Show::Yes,
        ),
        ("consumer.config", Arg::Text("CONFIG-FILE"), "", Show::Old),
        ("enable-autocommit", Arg::None, "The consumer commits by itself.", Show::Yes),
        ("group-id", Arg::Text("GROUP-ID"), "REQUIRED: The group.", Show::Yes),
        ("group-instance-id", Arg::Text("ID"), "Makes the member static.", Show::Yes),
        (
            "group-protocol",
            Arg::Text("PROTOCOL"),
            "classic or consumer. (default: classic)",
            Show::Yes,
        ),
        ("group-remote-assignor", Arg::Text("NAME"), "The assignor of the coordinator.", Show::Yes),
        ("max-messages", Arg::Int("COUNT"), "Stop after this number of records.", Show::Yes),
        (
            "reset-policy",
            Arg::Text("POLICY"),
            "earliest, latest or none. (default: earliest)",
            Show::Yes,
        ),
        ("session-timeout", Arg::Int("MS"), "The session timeout of a classic group.", Show::Yes),
        ("topic", Arg::Text("TOPIC"), "REQUIRED: The topic.", Show::Yes),
        ("verbose", Arg::None, "Print each record.", Show::Yes),
    ],
};

/// The options that are settings of the consumer.
const SETTINGS: [(&str, &str); 7] = [
    ("assignment-strategy", "partition.assignment.strategy"),
    ("group-id", "group.id"),
    ("group-instance-id", "group.instance.id"),
    ("group-protocol", "group.protocol"),
    ("group-remote-assignor", "group.remote.assignor"),
    ("reset-policy", "auto.offset.reset"),
    ("session-timeout", "session.timeout.ms"),
];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["bootstrap-server", "topic", "group-id"])?;
    let mut properties = gather(&parsed, &["consumer.config", "command-config"], &[])?;
    properties.set("auto.offset.reset", "earliest");
    properties.set("enable.auto.commit", parsed.has("enable-autocommit").to_string());
    for (option, key) in SETTINGS {
        if let Some(value) = parsed.value(option)? {
            properties.set(key, value);
        }
    }
    let client = client(&parsed, properties, "consumer-1")?;
    block_on(consume(&client, &parsed))
}

struct Listener;

impl Listener {
    fn report(name: &str, partitions: &[TopicPartition]) -> Rebalancing<'static> {
        let partitions = partitions.iter().map(|it| at(it, json!({})));
        // A closed output ends the tool at its next line.
        let _closed = event(name, json!({ "partitions": partitions.collect::<Vec<_>>() }));
        Box::pin(async { Ok(()) })
    }
}

impl RebalanceListener for Listener {
    fn on_assigned<'a>(
        &'a mut self,
        _: &'a mut GroupConsumer,
        partitions: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        Self::report("partitions_assigned", partitions)
    }

    fn on_revoked<'a>(
        &'a mut self,
        _: &'a mut GroupConsumer,
        partitions: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        Self::report("partitions_revoked", partitions)
    }

    fn on_lost<'a>(
        &'a mut self,
        _: &'a mut GroupConsumer,
        partitions: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        Self::report("partitions_revoked", partitions)
    }
}

/// A partition with further fields.
fn at(partition: &TopicPartition, more: Value) -> Value {
    let mut value = json!({ "topic": &*partition.topic, "partition": partition.partition });
    if let (Some(value), Value::Object(more)) = (value.as_object_mut(), more) {
        value.extend(more);
    }
    value
}

async fn consume(client: &Client, parsed: &Parsed) -> Outcome {
    let mut signals = Signals::new()
        .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
    let topic = parsed.value("topic")?.unwrap_or_default().to_owned();
    let most = parsed.number::<i64>("max-messages")?.and_then(|most| usize::try_from(most).ok());
    event("startup_complete", json!({}))?;
    let mut consumer = client.group_consumer(Subscription::Topics(vec![topic]))?;
    consumer.set_rebalance_listener(Listener);
    let mut left = most.unwrap_or(usize::MAX);
    while left > 0 {
        let records = tokio::select! {
            records = consumer.poll(POLL_WAIT) => records?,
            _ = signals.next() => {
                event("shutdown_requested", json!({}))?;
                break;
            }
        };
        let records = &records[..records.len().min(left)];
        left -= records.len();
        let ends = report(records, parsed.has("verbose"))?;
        if !parsed.has("enable-autocommit") {
            commit(&mut consumer, &ends).await?;
        }
    }
    consumer.close().await?;
    event("shutdown_complete", json!({}))
}

/// Prints the records by partition. Returns the offsets to commit.
fn report(records: &[ConsumedRecord], is_verbose: bool) -> Outcome<BTreeMap<TopicPartition, i64>> {
    let mut ranges: BTreeMap<TopicPartition, (u64, i64, i64)> = BTreeMap::new();
    for record in records {
        if is_verbose {
            record_data(record)?;
        }
        let offset = record.offset.0;
        let range = ranges.entry(record.partition.clone()).or_insert((0, offset, offset));
        *range = (range.0 + 1, range.1, offset);
    }
    let partitions = ranges.iter().map(|(partition, (count, first, last))| {
        at(partition, json!({ "count": count, "minOffset": first, "maxOffset": last }))
    });
    let partitions: Vec<Value> = partitions.collect();
    event("records_consumed", json!({ "count": records.len(), "partitions": partitions }))?;
    Ok(ranges.into_iter().map(|(partition, (.., last))| (partition, last + 1)).collect_tree())
}

async fn commit(consumer: &mut GroupConsumer, ends: &BTreeMap<TopicPartition, i64>) -> Outcome {
    let offsets = ends.iter().map(|(at, end)| (at.clone(), CommittedOffset::at(*end)));
    let committed = consumer.commit_offsets(&offsets.collect_tree()).await;
    let offsets = ends.iter().map(|(partition, end)| at(partition, json!({ "offset": end })));
    let mut fields = json!({ "offsets": offsets.collect::<Vec<_>>() });
    if let Err(error) = &committed {
        fields["error"] = json!(error.to_string());
    }
    fields["success"] = json!(committed.is_ok());
    event("offsets_committed", fields)
}
