//! `verifiable-share-consumer`: consumes a topic in a share group and prints records and
//! acknowledgements, as `kafka-verifiable-share-consumer` does.

use std::collections::BTreeMap;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{Acknowledge, Client, SharedRecord};
use kalda_model::TopicPartition;
use serde_json::{Value, json};

use super::{POLL_WAIT, event, record_data};
use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, CommandLine, Grammar, Parsed, Show};
use crate::signals::Signals;

const GRAMMAR: Grammar = Grammar {
    about: "This tool creates a share group and consumes messages from a specific topic and emits share consumer events (e.g. share consumer startup, received messages, and offsets acknowledged) as JSON objects to STDOUT.",
    options: &[
        (
            "ack-pattern",
            Arg::Text("ACK-PATTERN"),
            "accept, release and reject with commas: what happens to each offset in turn.",
            Show::Yes,
        ),
        (
            "acknowledgement-mode",
            Arg::Text("MODE"),
            "auto, sync or async. (default: auto)",
            Show::Yes,
        ),
        (
            "bootstrap-server",
            Arg::Text("HOST1:PORT1,..."),
            "REQUIRED: The brokers to connect to.",
            Show::Yes,
        ),
        (
            "command-config",
            Arg::Text("CONFIG-FILE"),
            "A properties file of the consumer.",
            Show::Yes,
        ),
        ("group-id", Arg::Text("GROUP-ID"), "REQUIRED: The share group.", Show::Yes),
        ("max-messages", Arg::Int("COUNT"), "Stop after this number of records.", Show::Yes),
        (
            "offset-reset-strategy",
            Arg::Text("STRATEGY"),
            "Where a new group begins: earliest or latest.",
            Show::Yes,
        ),
        ("topic", Arg::Text("TOPIC"), "REQUIRED: The topic.", Show::Yes),
        ("verbose", Arg::None, "Print each record.", Show::Yes),
    ],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["bootstrap-server", "topic", "group-id"])?;
    let pattern = pattern(parsed.value("ack-pattern")?.unwrap_or_default())?;
    if !pattern.is_empty() && parsed.value("acknowledgement-mode")?.unwrap_or("auto") == "auto" {
        return Err(Failure::usage(
            "--ack-pattern requires --acknowledgement-mode to be 'sync' or 'async', not 'auto'",
        ));
    }
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    properties.set("group.id", parsed.value("group-id")?.unwrap_or_default());
    properties.set("share.acknowledgement.mode", "explicit");
    let client = client(&parsed, properties, "share-consumer-1")?;
    block_on(consume(&client, &parsed, &pattern))
}

fn pattern(text: &str) -> Outcome<Vec<Acknowledge>> {
    let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
    let read = names.map(|name| match name.to_ascii_lowercase().as_str() {
        "accept" => Ok(Acknowledge::Accept),
        "release" => Ok(Acknowledge::Release),
        "reject" => Ok(Acknowledge::Reject),
        _ => Err(Failure::usage(format!("--ack-pattern: {name} is not accept, release or reject"))),
    });
    read.collect()
}

async fn set_reset(client: &Client, parsed: &Parsed) -> Outcome {
    let strategy = parsed.value("offset-reset-strategy")?.unwrap_or_default().to_lowercase();
    if strategy.is_empty() {
        return Ok(());
    }
    let change = ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        value: Some(strategy.clone()),
        op: AlterOp::Set,
    };
    let group = ConfigResource {
        kind: ResourceType::Group,
        name: parsed.value("group-id")?.unwrap_or_default().to_owned(),
    };
    client.admin().alter_configs(&group, &[change]).await?;
    event("offset_reset_strategy_set", json!({ "offsetResetStrategy": strategy }))
}

async fn consume(client: &Client, parsed: &Parsed, pattern: &[Acknowledge]) -> Outcome {
    let mut signals = Signals::new()
        .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
    let most = parsed.number::<i64>("max-messages")?.and_then(|most| usize::try_from(most).ok());
    event("startup_complete", json!({}))?;
    set_reset(client, parsed).await?;
    let mut consumer =
        client.share_consumer([parsed.value("topic")?.unwrap_or_default().to_owned()])?;
    let mut acknowledged = 0;
    while most.is_none_or(|most| acknowledged < most) {
        let records = tokio::select! {
            records = consumer.poll(POLL_WAIT) => records?,
            _ = signals.next() => {
                event("shutdown_requested", json!({}))?;
                break;
            }
        };
        for shared in &records {
            let turn = usize::try_from(shared.record.offset.0).unwrap_or(0);
            let with = pattern.get(turn.checked_rem(pattern.len()).unwrap_or(0));
            consumer.acknowledge(&shared.record, with.copied().unwrap_or(Acknowledge::Accept))?;
        }
        let partitions = report(&records, parsed.has("verbose"))?;
        let committed = consumer.commit().await;
        let mut fields = json!({ "count": records.len(), "partitions": partitions });
        if let Err(error) = &committed {
            fields["error"] = json!(error.to_string());
        }
        fields["success"] = json!(committed.is_ok());
        event("offsets_acknowledged", fields)?;
        if committed.is_ok() {
            acknowledged += records.len();
        }
    }
    consumer.close().await?;
    event("shutdown_complete", json!({}))
}

/// Prints the records. Returns their offsets by partition.
fn report(records: &[SharedRecord], is_verbose: bool) -> Outcome<Vec<Value>> {
    let mut offsets: BTreeMap<&TopicPartition, Vec<i64>> = BTreeMap::new();
    for SharedRecord { record, .. } in records {
        if is_verbose {
            record_data(record)?;
        }
        offsets.entry(&record.partition).or_default().push(record.offset.0);
    }
    let partitions = offsets.into_iter().map(|(at, offsets)| {
        json!({ "topic": &*at.topic, "partition": at.partition, "count": offsets.len(), "offsets": offsets })
    });
    let partitions: Vec<Value> = partitions.collect();
    event("records_consumed", json!({ "count": records.len(), "partitions": partitions }))?;
    Ok(partitions)
}
