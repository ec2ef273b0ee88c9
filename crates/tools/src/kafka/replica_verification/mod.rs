//! `replica-verification`: reads all replicas of topics and compares them, as
//! `kafka-replica-verification` does.
//!
//! It reads the replicas side by side, in rounds. A round compares what every replica returned.

mod compare;

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, Error, OffsetSpec, parse_servers};
use kalda_env::{Clock as _, SystemClock};
use kalda_model::{BrokerId, CollectTree as _, TopicPartition, Uuid, WallMs};
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::call::Call;
use crate::connect::{block_on, client_of, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{Arg, COMMAND_CONFIG, CommandLine, Grammar, Parsed, Show};
use crate::output::print_line;
use crate::topic_filter::TopicFilter;
use compare::{Fetched, compare};

const GRAMMAR: Grammar = Grammar {
    about: "This tool reads all replicas of topics and compares them. It runs until you stop it, unless --exit is given. Replicas of compacted topics can differ, because each broker compacts them by itself.",
    options: &[
        ("bootstrap-server", Arg::Text("HOST:PORT,..."), "The same as --broker-list.", Show::Yes),
        (
            "broker-list",
            Arg::Text("HOST:PORT,..."),
            "REQUIRED: The brokers to connect to.",
            Show::Yes,
        ),
        COMMAND_CONFIG,
        (
            "exit",
            Arg::None,
            "End when the records that exist now are compared; the exit code is 1 if replicas differ. Not in Kafka.",
            Show::Yes,
        ),
        (
            "fetch-size",
            Arg::Int("bytes"),
            "Bytes per partition and request. (default: 1048576)",
            Show::Yes,
        ),
        (
            "max-wait-ms",
            Arg::Int("ms"),
            "How long a broker waits for new records. (default: 1000)",
            Show::Yes,
        ),
        (
            "report-interval-ms",
            Arg::Long("ms"),
            "Time between two reports. (default: 30000)",
            Show::Yes,
        ),
        (
            "time",
            Arg::Long("timestamp/-1(latest)/-2(earliest)"),
            "Where to begin. (default: -1)",
            Show::Yes,
        ),
        (
            "topics-include",
            Arg::Text("regex"),
            "Only topics whose whole name matches. (default: .*)",
            Show::Yes,
        ),
    ],
};

/// The size of a response. Partitions without room in it are read in the next round.
const RESPONSE_BYTES_MAX: i32 = 64 << 20;

/// The options.
#[derive(Clone, Copy, Debug)]
struct Reading {
    fetch_size: i32,
    max_wait_ms: i32,
    report_interval_ms: i64,
    from: OffsetSpec,
    ends: bool,
}

/// A partition that is being compared.
#[derive(Clone, Debug)]
struct Progress {
    topic_id: Uuid,
    replicas: Vec<i32>,
    /// The first offset that is not compared yet.
    next: i64,
    /// The end when the tool started.
    end: i64,
}

type Partitions = BTreeMap<TopicPartition, Progress>;

/// What the replicas of each partition returned in a round, by broker.
type Round = BTreeMap<TopicPartition, BTreeMap<i32, Fetched>>;

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    if !parsed.has("bootstrap-server") {
        GRAMMAR.require(&parsed, &["broker-list"])?;
    }
    let servers = parsed.value("broker-list")?.or(parsed.value("bootstrap-server")?);
    let servers = servers.unwrap_or_default();
    if parse_servers(servers).is_err() {
        return Err(GRAMMAR.usage("Please provide valid host:port like host1:9091,host2:9092"));
    }
    let topics = TopicFilter::new(parsed.value("topics-include")?)?;
    let reading = Reading::of(&parsed)?;
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    properties.set("bootstrap.servers", servers);
    let admin = client_of(properties, "replica-verification")?.admin();
    block_on(async {
        let mut topics_found = admin.describe_all_topics().await?;
        topics_found.retain(|topic| topics.matches(&topic.name));
        if topics_found.is_empty() {
            return Err(Failure::Message("No topic matches --topics-include.".to_owned()));
        }
        let mut partitions = partitions(&admin, &topics_found, reading.from).await?;
        print_line(&format!("{}: verification process is started", now().as_text()))?;
        verify(&admin, &mut partitions, reading).await
    })
}

fn now() -> WallMs {
    SystemClock::new().wall_ms()
}

impl Reading {
    fn of(parsed: &Parsed) -> Outcome<Self> {
        Ok(Self {
            fetch_size: parsed.number("fetch-size")?.unwrap_or(1 << 20),
            max_wait_ms: parsed.number("max-wait-ms")?.unwrap_or(1000),
            report_interval_ms: parsed.number("report-interval-ms")?.unwrap_or(30_000),
            from: match parsed.number("time")?.unwrap_or(-1) {
                -1 => OffsetSpec::Latest,
                -2 => OffsetSpec::Earliest,
                timestamp => OffsetSpec::Timestamp(timestamp),
            },
            ends: parsed.has("exit"),
        })
    }
}

/// All partitions with the offsets at which the comparison begins.
async fn partitions(
    admin: &Admin,
    topics: &[TopicDescription],
    from: OffsetSpec,
) -> Outcome<Partitions> {
    let named = topics.iter().flat_map(|topic| {
        let name = |index| TopicPartition::new(topic.name.as_str(), index);
        topic.partitions.iter().map(move |partition| (name(partition.index), (topic.id, partition)))
    });
    let named: BTreeMap<_, _> = named.collect_tree();
    let list = async |spec| {
        let wanted = named.keys().map(|partition| (partition.clone(), spec)).collect_tree();
        Ok::<_, Failure>(admin.list_offsets(&wanted).await?)
    };
    let (starts, mut ends) = (list(from).await?, list(OffsetSpec::Latest).await?);
    let mut partitions = Partitions::new();
    for (partition, start) in starts {
        let end = ends.remove(&partition).transpose()?.and_then(|end| end.offset);
        let end = end.map_or(0, |end| end.0);
        let (topic_id, described) = named[&partition];
        let next = start?.offset.map_or(end, |start| start.0);
        let replicas = described.replicas.clone();
        partitions.insert(partition, Progress { topic_id, replicas, next, end });
    }
    Ok(partitions)
}

async fn verify(admin: &Admin, partitions: &mut Partitions, reading: Reading) -> Outcome {
    let mut reported = now();
    let mut outcome = Ok(());
    while !reading.ends || partitions.values().any(|partition| partition.next < partition.end) {
        let mut round = fetch_all(admin, partitions, reading).await;
        let mut most = (-1, String::new());
        for (partition, progress) in &mut *partitions {
            let fetched = round.remove(partition).unwrap_or_default();
            let high_watermark = fetched.values().map(|it| it.high_watermark).max().unwrap_or(-1);
            // Without one of its brokers, a partition waits.
            if fetched.len() == progress.replicas.len() {
                let compared = compare(partition, progress.next, &fetched);
                progress.next = compared.next;
                for difference in &compared.differences {
                    print_line(&format!("{}: {difference}", now().as_text()))?;
                    outcome = Err(Failure::Reported(Blame::Refused));
                }
                if compared.is_out_of_step {
                    return outcome;
                }
            }
            let lag = high_watermark - progress.next;
            if lag > most.0 {
                most = (lag, format!("{partition} at offset {}", progress.next));
            }
        }
        if now() - reported > reading.report_interval_ms {
            reported = now();
            let ((lag, place), count) = (most, partitions.len());
            let at = reported.as_text();
            print_line(&format!(
                "{at}: max lag is {lag} for partition {place} among {count} partitions"
            ))?;
        }
    }
    outcome
}

/// Reads from every replica of every partition at once.
async fn fetch_all(admin: &Admin, partitions: &Partitions, reading: Reading) -> Round {
    let mut by_broker: BTreeMap<i32, BTreeMap<(String, Uuid), Vec<FetchPartition>>> =
        BTreeMap::new();
    for (partition, progress) in partitions {
        for broker in &progress.replicas {
            let topics = by_broker.entry(*broker).or_default();
            let topic = (partition.topic.to_string(), progress.topic_id);
            topics.entry(topic).or_default().push(FetchPartition {
                partition: partition.partition,
                fetch_offset: progress.next,
                partition_max_bytes: reading.fetch_size,
                ..FetchPartition::default()
            });
        }
    }
    let mut fetches = JoinSet::new();
    for (broker, topics) in by_broker {
        let topics = topics.into_iter();
        let topics = topics.map(|((topic, topic_id), partitions)| FetchTopic {
            topic,
            topic_id,
            partitions,
        });
        let request = FetchRequest {
            max_wait_ms: reading.max_wait_ms,
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES_MAX,
            topics: topics.collect(),
            ..FetchRequest::default()
        };
        fetches.spawn(fetch(admin.clone(), broker, request));
    }
    let mut round = Round::new();
    while let Some(fetched) = fetches.join_next().await {
        let (broker, fetched) = fetched.expect("a fetch does not panic");
        for (partition, fetched) in fetched {
            round.entry(partition).or_default().insert(broker, fetched);
        }
    }
    round
}

/// Reads from one broker. Returns nothing for partitions that it cannot serve now.
async fn fetch(
    admin: Admin,
    broker: i32,
    request: FetchRequest,
) -> (i32, Vec<(TopicPartition, Fetched)>) {
    let response = async { admin.connection(BrokerId(broker)).await?.call(&request).await };
    let response = match response.await {
        Ok(response) => response,
        Err(error) => {
            tracing::warn!("Broker {broker} cannot be read: {error}");
            // A broker that refuses connections responds at once.
            let wait_ms = u64::try_from(request.max_wait_ms).unwrap_or_default();
            sleep(Duration::from_millis(wait_ms)).await;
            return (broker, Vec::new());
        }
    };
    let mut all = Vec::new();
    for topic in response.responses {
        let is_it = |it: &&FetchTopic| it.topic == topic.topic || it.topic_id == topic.topic_id;
        let Some(FetchTopic { topic: name, .. }) = request.topics.iter().find(is_it) else {
            continue;
        };
        for data in topic.partitions {
            let partition = TopicPartition::new(name.as_str(), data.partition_index);
            if let Some(error) = Error::from_code(data.error_code, None) {
                tracing::warn!("Broker {broker} does not return {partition}: {error}");
                continue;
            }
            let records = data.records.unwrap_or_default();
            all.push((partition, Fetched { high_watermark: data.high_watermark, records }));
        }
    }
    (broker, all)
}
