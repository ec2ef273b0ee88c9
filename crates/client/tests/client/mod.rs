//! The client against a broker in the same process.

mod admin;
mod concurrent;
mod dropping;
#[cfg(feature = "metrics")]
mod exporting;
mod groups;
mod interrupting;
mod observing;
mod producing;
mod reading;
mod storing;
mod transacting;

use std::time::Duration;

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic, ResourceType};
use kalda_client::{Client, ConsumedRecord, GroupConsumer, Record};
use kalda_testing::Broker;

/// Longer than any step takes on a busy machine.
const LONG: Duration = Duration::from_secs(60);

/// Apache Kafka serves the requests of KIP-714 only with a plug-in that receives the metrics.
fn has_telemetry() -> bool {
    std::env::var("KALDA_TESTING_KAFKA").is_err()
}

async fn create(broker: &Broker, topic: &str, partitions: i32) {
    let admin = broker.client().build().unwrap().admin();
    admin.create_topic(&NewTopic::new(topic, partitions), false).await.unwrap();
}

/// Sends the numbers of `range` to each of the partitions.
async fn produce(client: &Client, topic: &str, partitions: i32, range: std::ops::Range<i32>) {
    let producer = client.producer().unwrap();
    for number in range {
        for partition in 0..partitions {
            let record = Record::to(topic).value(number.to_string());
            let record = Record { partition: Some(partition), ..record };
            producer.send_with(record, |sent| drop(sent.unwrap())).await;
        }
    }
    producer.close().await.unwrap();
}

/// Lets a share group read the records that were stored before it began.
async fn share_from_the_start(client: &Client, group: &str) {
    let change = ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        op: AlterOp::Set,
        value: Some("earliest".to_owned()),
    };
    let group = ConfigResource { kind: ResourceType::Group, name: group.to_owned() };
    client.admin().alter_configs(&group, &[change]).await.unwrap();
}

/// Polls until this many records have arrived.
async fn read(consumer: &mut GroupConsumer, count: usize) -> Vec<ConsumedRecord> {
    let mut records = Vec::new();
    while records.len() < count {
        let polled = consumer.poll(LONG).await.unwrap();
        assert!(!polled.is_empty(), "{} of {count} records", records.len());
        records.extend(polled);
    }
    assert_eq!(records.len(), count);
    records
}

#[allow(dead_code, reason = "only compiled")]
async fn consumer_handles(record: &ConsumedRecord) -> Result<(), String> {
    tokio::task::yield_now().await;
    Err(record.offset.to_string())
}

/// Compiles only if the futures of all kinds of handles can run on any thread.
#[allow(dead_code, reason = "only compiled")]
async fn every_future_can_be_spawned(client: Client) -> kalda_client::Result<()> {
    fn spawnable<F: Future + Send>(future: F) -> F {
        future
    }
    let mut consumer = client.group_consumer("t")?;
    spawnable(consumer.poll(LONG)).await?;
    spawnable(consumer.commit()).await?;
    let handle = async |record: ConsumedRecord| consumer_handles(&record).await;
    spawnable(consumer.for_each_concurrent(1, std::future::pending(), handle)).await?;
    spawnable(client.consumer()?.poll(LONG)).await?;
    spawnable(client.admin().list_topics()).await?;
    spawnable(client.producer()?.send(Record::to("t"))).await?.await?;
    spawnable(client.producer()?.commit_transaction()).await?;
    spawnable(client.share_consumer(["t"])?.poll(LONG)).await?;
    let mut session = client.transact_session("t")?;
    let copying = session.transact(LONG, async |producer, records| {
        for record in records {
            drop(producer.send(Record::to("u").value(record.value.unwrap_or_default())).await?);
        }
        Ok(())
    });
    spawnable(copying).await?;
    spawnable(consumer.close()).await
}

fn numbers(records: &[ConsumedRecord]) -> Vec<i32> {
    let number = |record: &ConsumedRecord| {
        std::str::from_utf8(record.value.as_ref().unwrap()).unwrap().parse().unwrap()
    };
    records.iter().map(number).collect()
}
