//! Exactly once: offsets in the application's database, and in transactions of a producer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kalda_client::{OffsetStore, Record, StoreResult, TopicPartition};
use kalda_testing::Broker;

use crate::client::{create, numbers, produce, read};

/// A database whose transactions always commit.
#[derive(Clone, Default)]
struct Table(Arc<Mutex<BTreeMap<TopicPartition, i64>>>);

impl OffsetStore for Table {
    fn load(&mut self, _group: &str, partition: &TopicPartition) -> StoreResult<Option<i64>> {
        Ok(self.0.lock().unwrap().get(partition).copied())
    }

    fn advance(
        &mut self,
        _group: &str,
        partition: &TopicPartition,
        from: Option<i64>,
        to: i64,
    ) -> StoreResult<bool> {
        let mut offsets = self.0.lock().unwrap();
        let is_expected = offsets.get(partition).copied() == from;
        if is_expected {
            offsets.insert(partition.clone(), to);
        }
        Ok(is_expected)
    }
}

#[tokio::test]
async fn records_that_another_member_has_counted_are_refused() {
    let broker = Broker::start().await;
    create(&broker, "t", 1).await;
    let client = broker.client().set("group.id", "g").set("auto.offset.reset", "earliest");
    let client = client.set("max.poll.records", "2").build().unwrap();
    produce(&client, "t", 1, 0..6).await;
    let mut table = Table::default();
    let mut consumer = client.group_consumer("t").unwrap();
    consumer.set_offset_store(table.clone());
    assert_eq!(numbers(&read(&mut consumer, 2).await), [0, 1]);
    consumer.save_offsets(&mut table).unwrap();
    assert_eq!(numbers(&read(&mut consumer, 2).await), [2, 3]);
    // Another member has already counted record 2.
    let partition = TopicPartition::new("t", 0);
    table.0.lock().unwrap().insert(partition.clone(), 3);
    let error = consumer.save_offsets(&mut table).unwrap_err();
    assert!(error.to_string().contains("call reload_offsets"), "{error}");
    consumer.reload_offsets().unwrap();
    assert_eq!(numbers(&read(&mut consumer, 2).await), [3, 4]);
    // The application forgets to store these. The next ones are refused.
    assert_eq!(numbers(&read(&mut consumer, 1).await), [5]);
    assert!(consumer.save_offsets(&mut table).is_err());
    assert_eq!(table.0.lock().unwrap()[&partition], 3);
}

#[tokio::test]
async fn a_transaction_commits_records_and_offsets_together() {
    let broker = Broker::start().await;
    for protocol in ["classic", "consumer"] {
        let source = format!("source-{protocol}");
        create(&broker, &source, 1).await;
        let settings = [
            ("group.id", protocol),
            ("group.protocol", protocol),
            ("transactional.id", protocol),
            ("auto.offset.reset", "earliest"),
            ("enable.auto.commit", "false"),
            ("isolation.level", "read_committed"),
        ];
        let client =
            settings.into_iter().fold(broker.client(), |it, (key, value)| it.set(key, value));
        let (client, writer) = (client.build().unwrap(), broker.client().build().unwrap());
        produce(&writer, &source, 1, 0..3).await;
        let producer = client.producer().unwrap();
        producer.init_transactions().await.unwrap();
        let mut read_twice = Vec::new();
        for commits in [false, true] {
            let mut consumer = client.group_consumer(&*source).unwrap();
            let records = read(&mut consumer, 3).await;
            producer.begin_transaction().unwrap();
            for record in &records {
                let copy = Record::to(protocol).value(record.value.clone().unwrap());
                producer.send(copy).await.unwrap().await.unwrap();
            }
            let (offsets, group) = (consumer.offsets_to_commit(), consumer.group_metadata());
            producer.send_offsets(&offsets, &group).await.unwrap();
            match commits {
                true => producer.commit_transaction().await.unwrap(),
                false => producer.abort_transaction().await.unwrap(),
            }
            read_twice.extend(numbers(&records));
            consumer.close().await.unwrap();
        }
        assert_eq!(read_twice, [0, 1, 2, 0, 1, 2]);
        let mut copies = client.group_consumer(protocol).unwrap();
        assert_eq!(numbers(&read(&mut copies, 3).await), [0, 1, 2]);
        copies.close().await.unwrap();
    }
}
