//! `find-hanging`: finds open transactions that no coordinator knows, so that they would never end.

use kalda_client::Admin;
use kalda_client::admin::TopicRef;
use kalda_inspect::producers;
use kalda_inspect::transactions::{OPEN_MS_MAX, Open, is_known, older_than};
use kalda_model::{BrokerId, TopicPartition};

use super::{failed, now_ms};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::table::{cells, print_table};

/// The largest number of partitions in one response.
const PARTITIONS_AT_ONCE: i32 = 2_000;

/// Runs the command.
pub(super) async fn find(admin: &Admin, parsed: &Parsed) -> Outcome {
    let broker = parsed.number("broker-id")?.map(BrokerId);
    let topic = parsed.value("topic")?.map(str::to_owned);
    let partition: Option<i32> = parsed.number("partition")?;
    let refuse = |text: &str| Err(Failure::Message(text.to_owned()));
    if topic.is_none() && broker.is_none() {
        return refuse(
            "The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search",
        );
    }
    if topic.is_none() && partition.is_some() {
        return refuse("The --partition argument requires --topic to be provided");
    }
    let allowed: Option<i32> = parsed.number("max-transaction-timeout")?;
    let allowed_ms = allowed.map_or(OPEN_MS_MAX, |minutes| i64::from(minutes) * 60_000);
    let partitions = match (topic, partition) {
        (Some(topic), Some(index)) => vec![TopicPartition::new(topic, index)],
        (Some(topic), None) => partitions(admin, &[topic], broker).await?,
        (None, _) => {
            let topics = admin.list_topics().await;
            let topics = topics.map_err(|error| failed("Failed to list topics", &error))?;
            let names: Vec<String> = topics.into_iter().map(|topic| topic.name).collect();
            partitions(admin, &names, broker).await?
        }
    };
    print(&hanging(admin, &partitions, broker, allowed_ms).await?, Format::of(parsed)?)
}

async fn hanging(
    admin: &Admin,
    partitions: &[TopicPartition],
    broker: Option<BrokerId>,
    allowed_ms: i64,
) -> Outcome<Vec<Open>> {
    let mut hanging = Vec::new();
    for open in open(admin, partitions, broker, allowed_ms).await? {
        let known = is_known(admin, &open).await;
        if !known.map_err(|error| failed("Failed to list transactions for 1 producers", &error))? {
            hanging.push(open);
        }
    }
    Ok(hanging)
}

async fn partitions(
    admin: &Admin,
    topics: &[String],
    broker: Option<BrokerId>,
) -> Outcome<Vec<TopicPartition>> {
    let mut found = Vec::new();
    for topic in topics {
        let described =
            admin.describe_topic(&TopicRef::Name(topic.clone()), PARTITIONS_AT_ONCE).await;
        let described = described.map_err(|error| {
            failed(&format!("Failed to describe {} topics", topics.len()), &error)
        })?;
        let of_broker = described
            .partitions
            .iter()
            .filter(|partition| broker.is_none_or(|broker| partition.replicas.contains(&broker.0)));
        found.extend(
            of_broker.map(|partition| TopicPartition::new(topic.as_str(), partition.index)),
        );
    }
    Ok(found)
}

/// Transactions that are open for longer than allowed.
async fn open(
    admin: &Admin,
    partitions: &[TopicPartition],
    broker: Option<BrokerId>,
    allowed_ms: i64,
) -> Outcome<Vec<Open>> {
    let failure = |(partition, error)| {
        failed(&format!("Failed to describe producers for partition {partition}"), &error)
    };
    let at_leaders = if broker.is_none() { partitions } else { &[] };
    let mut described = producers::at_leaders(admin, at_leaders).await.map_err(failure)?;
    let mut found = Vec::new();
    for partition in partitions {
        let states = match described.remove(partition) {
            Some(states) => Ok(states),
            None => admin.describe_producers(partition, broker).await,
        };
        let states = states.map_err(|error| failure((partition.clone(), error)))?;
        found.extend(older_than(now_ms() - allowed_ms, partition, states));
    }
    Ok(found)
}

fn print(hanging: &[Open], format: Format) -> Outcome {
    let rows = hanging.iter().map(|open| {
        let minutes = (now_ms() - open.state.last_timestamp) / 60_000;
        cells![
            &*open.partition.topic,
            open.partition.partition,
            open.state.producer_id,
            open.state.producer_epoch,
            open.state.coordinator_epoch,
            open.state.current_txn_start_offset,
            open.state.last_timestamp,
            minutes,
        ]
    });
    let headers = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    print_table(format, &headers, &rows.collect::<Vec<_>>())
}
