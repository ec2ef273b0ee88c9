//! The verifiable clients of Kafka's system tests: they print each event as a line of JSON.

pub mod consumer;
pub mod producer;
pub mod shares;

use std::time::Duration;

use kalda_client::ConsumedRecord;
use kalda_env::{Clock as _, SystemClock};
use kalda_model::TopicPartition;
use serde_json::{Map, Value, json};

use crate::failure::Outcome;
use crate::output::print_line;

/// The timeout of a poll. Polling continues afterwards.
const POLL_WAIT: Duration = Duration::from_secs(3600);

/// Prints an event with its time and name.
fn event(name: &str, fields: Value) -> Outcome {
    let mut event = Map::new();
    event.insert("timestamp".to_owned(), json!(SystemClock::new().wall_ms().0));
    event.insert("name".to_owned(), json!(name));
    if let Value::Object(fields) = fields {
        event.extend(fields);
    }
    Ok(print_line(&Value::Object(event).to_string())?)
}

fn text(part: &Option<bytes::Bytes>) -> Option<String> {
    part.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

/// The event for one record, with `--verbose`.
fn record_data(record: &ConsumedRecord) -> Outcome {
    let TopicPartition { topic, partition } = &record.partition;
    let (key, value) = (text(&record.key), text(&record.value));
    let offset = record.offset.0;
    event(
        "record_data",
        json!({ "key": key, "value": value, "topic": &**topic, "partition": partition, "offset": offset }),
    )
}
