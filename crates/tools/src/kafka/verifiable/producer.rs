//! `verifiable-producer`: sends increasing numbers and prints which were acknowledged, as
//! `kafka-verifiable-producer` does.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kalda_client::{Client, Record, RecordMetadata};
use kalda_env::{Clock as _, SystemClock};
use serde_json::json;

use super::event;
use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::kafka::perf::Throttle;
use crate::options::{Arg, CommandLine, Grammar, Parsed, Show};
use crate::signals::Signals;

const GRAMMAR: Grammar = Grammar {
    about: "This tool produces increasing integers to the specified topic and prints JSON metadata to stdout on each \"send\" request, making externally visible which messages have been acked and which have not.",
    options: &[
        ("acks", Arg::Int("ACKS"), "0, 1 or -1. (default: -1)", Show::Yes),
        (
            "bootstrap-server",
            Arg::Text("HOST1:PORT1,..."),
            "REQUIRED: The brokers to connect to.",
            Show::Yes,
        ),
        (
            "command-config",
            Arg::Text("CONFIG-FILE"),
            "A properties file of the producer.",
            Show::Yes,
        ),
        (
            "max-messages",
            Arg::Long("MAX-MESSAGES"),
            "The number of records. (default: no limit)",
            Show::Yes,
        ),
        (
            "message-create-time",
            Arg::Long("CREATE-TIME"),
            "The timestamp of the first record.",
            Show::Yes,
        ),
        ("producer.config", Arg::Text("CONFIG-FILE"), "", Show::Old),
        (
            "repeating-keys",
            Arg::Int("REPEATING-KEYS"),
            "The keys are numbers below this one.",
            Show::Yes,
        ),
        (
            "throughput",
            Arg::Text("THROUGHPUT"),
            "The maximum number of records per second.",
            Show::Yes,
        ),
        ("topic", Arg::Text("TOPIC"), "REQUIRED: The topic.", Show::Yes),
        (
            "value-prefix",
            Arg::Int("VALUE-PREFIX"),
            "Stands before each value, with a dot.",
            Show::Yes,
        ),
    ],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["topic", "bootstrap-server"])?;
    let mut properties = gather(&parsed, &[], &[])?;
    let acks = parsed.value("acks")?.unwrap_or("-1");
    properties.set("acks", acks);
    // A repeated record would be counted twice, so the tool counts failures instead.
    properties.set("retries", "0");
    properties.set("enable.idempotence", "false");
    properties.extend(gather(&parsed, &["producer.config", "command-config"], &[])?);
    let client = client(&parsed, properties, "producer-1")?;
    block_on(send(&client, &parsed))
}

async fn send(client: &Client, parsed: &Parsed) -> Outcome {
    let mut signals = Signals::new()
        .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
    let topic = parsed.value("topic")?.unwrap_or_default();
    let most = parsed.number::<i64>("max-messages")?.and_then(|most| u64::try_from(most).ok());
    let per_second = parsed.number::<f64>("throughput")?.unwrap_or(-1.0);
    let created_ms = parsed.number::<i64>("message-create-time")?.filter(|ms| *ms >= 0);
    let keys = parsed.number::<u64>("repeating-keys")?;
    let prefix = parsed.number::<i32>("value-prefix")?;
    let (clock, throttle) = (SystemClock::new(), Throttle::new(per_second));
    let acked = Arc::new(AtomicU64::new(0));
    let producer = client.producer()?;
    event("startup_complete", json!({}))?;
    let mut sent = 0;
    let sending = async {
        while most.is_none_or(|most| sent < most) {
            let value = match prefix {
                Some(prefix) => format!("{prefix}.{sent}"),
                None => sent.to_string(),
            };
            let key = keys.map(|keys| (sent % keys.max(1)).to_string());
            let mut record = Record::to(topic).value(value.clone());
            record.key = key.clone().map(Into::into);
            record.timestamp = created_ms.map(|created_ms| created_ms + clock.monotonic_ms().0);
            sent += 1;
            let (acked, name) = (Arc::clone(&acked), topic.to_owned());
            let report = move |outcome: kalda_client::Result<RecordMetadata>| {
                // A closed output ends the tool at its next line.
                let _closed = match outcome {
                    Ok(at) => {
                        acked.fetch_add(1, Ordering::Relaxed);
                        let (partition, offset) = (at.partition.partition, at.offset.unwrap_or(-1));
                        let fields = json!({ "key": key, "value": value, "partition": partition, "offset": offset, "topic": name });
                        event("producer_send_success", fields)
                    }
                    Err(error) => {
                        let (class, message) =
                            (format!("class {}", error.exception_name()), error.to_string());
                        let fields = json!({ "key": key, "value": value, "topic": name, "exception": class, "message": message });
                        event("producer_send_error", fields)
                    }
                };
            };
            producer.send_with(record, report).await;
            throttle.pace(sent).await;
        }
    };
    tokio::select! {
        () = sending => {}
        _ = signals.next() => {}
    }
    producer.close().await?;
    event("shutdown_complete", json!({}))?;
    let acked = acked.load(Ordering::Relaxed);
    let seconds = clock.monotonic_ms().0.max(1) as f64 / 1000.0;
    let average = acked as f64 / seconds;
    event(
        "tool_data",
        json!({ "sent": sent, "acked": acked, "target_throughput": per_second as i64, "avg_throughput": average }),
    )
}
