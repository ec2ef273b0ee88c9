//! `e2e-latency`: measures the time from sending a record to reading it, as `kafka-e2e-latency` does.

use std::time::Duration;

use kalda_client::admin::NewTopic;
use kalda_client::{Client, Record, Seek};
use kalda_env::{Clock as _, SeededRng, SystemClock};
use kalda_protocol::ErrorCode;

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, CommandLine, Grammar, Parsed, Show};
use crate::output::print_line;

const GRAMMAR: Grammar = Grammar {
    about: "This tool measures end-to-end latency in Kafka by producing messages to a Kafka topic and timing their consumption.",
    options: &[
        (
            "bootstrap-server",
            Arg::Text("servers"),
            "REQUIRED: The brokers to connect to.",
            Show::Yes,
        ),
        (
            "command-config",
            Arg::Text("config-file"),
            "A properties file of the clients.",
            Show::Yes,
        ),
        ("num-headers", Arg::Int("count"), "The number of headers. (default: 0)", Show::Yes),
        ("num-records", Arg::Int("count"), "REQUIRED: The number of records.", Show::Yes),
        (
            "producer-acks",
            Arg::Text("1 or all"),
            "REQUIRED: When a record is acknowledged.",
            Show::Yes,
        ),
        ("record-header-key-size", Arg::Int("bytes"), "The size of header keys.", Show::Yes),
        (
            "record-header-size",
            Arg::Int("bytes"),
            "The size of header values; -1 for null.",
            Show::Yes,
        ),
        ("record-key-size", Arg::Int("bytes"), "The size of the key. (default: none)", Show::Yes),
        ("record-size", Arg::Int("bytes"), "REQUIRED: The size of the value.", Show::Yes),
        ("topic", Arg::Text("topic-name"), "REQUIRED: The topic.", Show::Yes),
    ],
};

/// The options in the order of the older form without names.
const POSITIONS: [&str; 6] =
    ["bootstrap-server", "topic", "num-records", "producer-acks", "record-size", "command-config"];
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(&named(call)?)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &POSITIONS[..5])?;
    let acks = parsed.value("producer-acks")?.unwrap_or_default();
    if !["1", "all"].contains(&acks) {
        return Err(Failure::usage(
            "Invalid value for --producer-acks. Latency testing requires synchronous acknowledgement. Please use '1' or 'all'.",
        ));
    }
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    for (key, value) in [("linger.ms", "0"), ("acks", acks), ("fetch.max.wait.ms", "500")] {
        properties.set(key, value);
    }
    if acks == "1" {
        properties.set("enable.idempotence", "false");
    }
    let client = client(&parsed, properties, "e2e-latency")?;
    block_on(measure(&client, &parsed))
}

/// Adds the names of the options to the older form.
fn named(call: &Call) -> Outcome<Call> {
    if call.args.is_empty() || call.args.iter().any(|arg| arg.starts_with("--")) {
        return Ok(call.clone());
    }
    if !(5..=6).contains(&call.args.len()) {
        return Err(Failure::usage(format!(
            "Invalid number of arguments. Expected 5 or 6 positional arguments, but got {}. Usage: bootstrap-server topic num-records producer-acks record-size [optional] command-config",
            call.args.len()
        )));
    }
    let pairs = POSITIONS.iter().zip(&call.args);
    let args = pairs.flat_map(|(name, value)| [format!("--{name}"), value.clone()]).collect();
    Ok(Call { name: call.name.clone(), args })
}

async fn measure(client: &Client, parsed: &Parsed) -> Outcome {
    let topic = parsed.value("topic")?.unwrap_or_default();
    let count = parsed.number::<usize>("num-records")?.unwrap_or(0);
    create_if_missing(client, topic).await?;
    let mut consumer = client.consumer()?;
    let partitions = consumer.partitions_of(topic).await?;
    consumer.assign(partitions.clone());
    for partition in &partitions {
        consumer.seek(partition, Seek::Latest)?;
    }
    // Finds the ends, so that the first record is read.
    consumer.poll(Duration::from_millis(100)).await?;
    let producer = client.producer()?;
    let (clock, rng) = (SystemClock::new(), SeededRng::new(0));
    let mut latencies_us = Vec::with_capacity(count);
    for number in 0..count {
        let record = record(topic, parsed, &rng)?;
        let (key, value) = (record.key.clone(), record.value.clone());
        let begun_us = clock.monotonic_us();
        producer.send(record).await?.await?;
        let read = consumer.poll(TIMEOUT).await?;
        let latency_us = clock.monotonic_us() - begun_us;
        match read.as_slice() {
            [one] if one.key == key && one.value == value => {}
            [] => {
                let text = "poll() timed out before finding a result (timeout:[60000ms])";
                return Err(Failure::Message(text.to_owned()));
            }
            _ => {
                let text = "The records read are not the one that was sent. Does another client write to the topic?";
                return Err(Failure::Message(text.to_owned()));
            }
        }
        if number.is_multiple_of(1000) {
            print_line(&format!("{number}\t{}", latency_us as f64 / 1000.0))?;
        }
        latencies_us.push(latency_us);
    }
    producer.close().await?;
    let average = latencies_us.iter().sum::<i64>() as f64 / count.max(1) as f64 / 1000.0;
    print_line(&format!("Avg latency: {average:.4} ms"))?;
    latencies_us.sort_unstable();
    let at = |part: f64| latencies_us.get((part * count as f64) as usize).map_or(0, |us| us / 1000);
    let (half, most, nearly_all) = (at(0.5), at(0.99), at(0.999));
    Ok(print_line(&format!("Percentiles: 50th = {half}, 99th = {most}, 99.9th = {nearly_all}"))?)
}

fn record(topic: &str, parsed: &Parsed, rng: &SeededRng) -> Outcome<Record> {
    let text = |size: usize| vec![b'A' + u8::try_from(rng.index(26)).unwrap_or(0); size];
    let size = |name: &str| parsed.number::<i64>(name).map(|size| size.unwrap_or(0));
    let len = |size: i64| usize::try_from(size).unwrap_or(0);
    let mut record = Record::to(topic).value(text(len(size("record-size")?)));
    if size("record-key-size")? > 0 {
        record = record.key(text(len(size("record-key-size")?)));
    }
    for _ in 0..size("num-headers")? {
        let name = text(len(size("record-header-key-size")?));
        let value = size("record-header-size")?;
        let value = (value >= 0).then(|| text(len(value)).into());
        record = record.header(&String::from_utf8_lossy(&name), value);
    }
    Ok(record)
}

async fn create_if_missing(client: &Client, topic: &str) -> Outcome {
    let new = NewTopic {
        name: topic.to_owned(),
        partitions: Some(1),
        replication_factor: Some(1),
        ..NewTopic::default()
    };
    match client.admin().create_topic(&new, false).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(print_line(&format!(
            "Topic \"{topic}\" does not exist. Will create topic with 1 partition(s) and replication factor = 1"
        ))?),
    }
}
