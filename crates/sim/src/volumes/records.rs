//! The records of the cases: written, read by a consumer, and searched on the disks.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::admin::NewTopic;
use kalda_client::{Client, Record, Result, Seek, TopicPartition};

use super::site::Site;

/// Exists in the old copies.
pub(super) const EARLY: &str = "early-topic";
/// Is created after them.
pub(super) const RECENT: &str = "recent-topic";
/// Each broker leads one at first.
const PARTITIONS: i32 = 3;

/// Values, each of which is unique and names its topic.
pub(super) type Values = BTreeSet<String>;

pub(super) async fn create(client: &Client, topic: &str) -> Result<()> {
    client.admin().create_topic(&NewTopic::new(topic, PARTITIONS), false).await.map(drop)
}

/// Writes one record to each partition.
pub(super) async fn write(client: &Client, topic: &str, round: &str) -> Result<Values> {
    let (producer, mut values) = (client.producer()?, Values::new());
    for index in 0..PARTITIONS {
        let value = format!("<{topic} {index} {round}>");
        producer.send(Record::to(topic).partition(index).value(value.clone())).await?.await?;
        values.insert(value);
    }
    Ok(values)
}

/// Reads all topics until it has `wanted`, or nothing more arrives.
pub(super) async fn read(client: &Client, wanted: &Values) -> Result<Values> {
    let topics = client.admin().describe_all_topics().await?;
    let of_topic = |name: String| (0..PARTITIONS).map(move |it| TopicPartition::new(&*name, it));
    let all = Vec::from_iter(topics.into_iter().map(|it| it.name).flat_map(of_topic));
    let (mut consumer, mut values) = (client.consumer()?, Values::new());
    consumer.assign(all.clone());
    all.iter().try_for_each(|at| consumer.seek(at, Seek::Offset(0)))?;
    while !all.is_empty() && !values.is_superset(wanted) {
        let before = values.len();
        for record in consumer.poll(Duration::from_secs(5)).await? {
            values.extend(record.value.iter().map(|it| String::from_utf8_lossy(it).into_owned()));
        }
        if values.len() == before {
            break;
        }
    }
    Ok(values)
}

/// Those of `values` that are in a file of any machine.
pub(super) fn on_disks(site: &Site, values: &Values) -> Values {
    in_files(site, "/", values)
}

/// The topics that the metadata log of any machine has.
pub(super) fn in_metadata(site: &Site) -> Values {
    in_files(site, "/data/__cluster_metadata-0", &[EARLY, RECENT].map(str::to_owned).into())
}

fn in_files(site: &Site, dir: &str, values: &Values) -> Values {
    let files = site.machines.iter().flat_map(|it| it.machine_disk.files_below(dir));
    let has_records =
        |name: &str| [".log", ".checkpoint", "journal"].iter().any(|it| name.contains(it));
    let files = files.filter(|(name, _)| has_records(name));
    let texts =
        Vec::from_iter(files.map(|(_, bytes)| String::from_utf8_lossy(&bytes).into_owned()));
    values.iter().filter(|value| texts.iter().any(|text| text.contains(*value))).cloned().collect()
}
