//! Shrinks at a broker in this process.

use kalda_backup::shrink::{Partitioner, Shrink, ShrinkOptions, Shrunk};
use kalda_client::ErrorCode;
use kalda_client::producer::partition_of_key;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use kalda_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kalda_records::{BatchBuilder, BatchOptions, BatchView};

use super::*;

const FIRST: i64 = 1_000_000_000;

fn options(partitions: i32) -> ShrinkOptions {
    ShrinkOptions {
        topic: "t".into(),
        partitions,
        partitioner: None,
        allows_repeats: false,
        allows_producers: true,
        timeout: Duration::ZERO,
        pause: Duration::from_secs(20),
        attempt: 1,
    }
}

impl Cluster {
    async fn with_topic(partitions: i32) -> Self {
        let cluster = Self::start(&[]).await;
        cluster.create("t", partitions, &[("retention.ms", "-1")]).await;
        cluster
    }

    async fn shrink(&self, options: ShrinkOptions) -> Result<Shrunk, Error> {
        Shrink::prepare(&self.admin, options).await?.run(&drop).await
    }

    async fn commit_all(&self, group: &str, offsets: &[i64]) {
        let named =
            |(index, at): (i32, &i64)| (TopicPartition::new("t", index), CommittedOffset::at(*at));
        self.admin
            .alter_group_offsets(group, &(0..).zip(offsets).map(named).collect())
            .await
            .unwrap();
    }

    /// The values that a group has yet to read in a topic of one partition.
    async fn left_for(&self, group: &str) -> String {
        let offsets = self.admin.list_group_offsets(group).await.unwrap();
        assert_eq!(Vec::from_iter(offsets.keys()), [&first("t")]);
        let left =
            self.read("t").await.into_iter().filter(|it| it.0 >= offsets[&first("t")].offset);
        left.map(|it| String::from_utf8(it.3.unwrap().to_vec()).unwrap()).collect()
    }

    /// The error and the end of the first batch.
    async fn fetch_at(&self, fetch_offset: i64) -> (i16, Option<i64>) {
        let topic_id =
            self.admin.list_topics().await.unwrap().iter().find(|it| it.name == "t").unwrap().id;
        let partitions =
            vec![FetchPartition { fetch_offset, partition_max_bytes: 1000, ..Default::default() }];
        let topics = vec![FetchTopic { topic: "t".into(), topic_id, partitions }];
        let connection = self.admin.random_connection().await.unwrap();
        let response =
            connection.call(&FetchRequest { topics, ..Default::default() }).await.unwrap();
        let data = &response.responses[0].partitions[0];
        let batch = data.records.as_deref().and_then(|it| BatchView::new(it).ok());
        (data.error_code, batch.map(|it| it.next_offset().0))
    }
}

/// Writes each letter, with its place in the alphabet as its time.
async fn write_letters(producer: &Producer, partition: i32, letters: &str) {
    for letter in letters.bytes() {
        let record =
            Record::to("t").partition(partition).value(vec![letter]).header("h", None::<Bytes>);
        let record = Record { timestamp: Some(i64::from(letter)), ..record };
        producer.send(record).await.unwrap().await.unwrap();
    }
}

#[tokio::test]
async fn committed_records_are_merged_by_time_and_groups_continue_after_a_crash() {
    let mut cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 0, "_ace").await;
    cluster.admin.delete_records(&first("t"), 1).await.unwrap();
    let producer = cluster.transaction("p").await;
    write_letters(&producer, 1, "x").await;
    producer.abort_transaction().await.unwrap();
    producer.begin_transaction().unwrap();
    write_letters(&producer, 1, "bdf").await;
    let refused = cluster.shrink(options(1)).await.unwrap_err().to_string();
    assert!(refused.contains("t-1 has a transaction in progress"), "{refused}");
    producer.commit_transaction().await.unwrap();
    // This waits for the marker.
    drop(cluster.transaction("p").await);
    cluster.commit_all("early", &[0, 3]).await;
    cluster.commit_all("done", &[4, 5]).await;

    assert_eq!(cluster.shrink(options(1)).await.unwrap().records, 6);
    for _ in 0..2 {
        assert_eq!(cluster.values("t").await, "b a c d e f");
        assert_eq!(cluster.left_for("early").await, "acdef");
        assert_eq!(cluster.left_for("done").await, "");
        assert_eq!(cluster.offset("t", OffsetSpec::Earliest).await, FIRST);
        cluster.broker.crash().await;
    }
    let record = cluster.read("t").await.remove(0);
    assert_eq!((record.1, record.4), (i64::from(b'b'), vec![(Bytes::from("h"), None)]));
    let topics = cluster.admin.list_topics().await.unwrap();
    assert!(!topics.iter().any(|it| it.name.starts_with("__shrink")));
}

#[tokio::test]
async fn a_producer_that_begins_during_the_copy_prevents_the_shrink() {
    let cluster = Cluster::with_topic(2).await;
    let producer = cluster.producer();
    write_letters(&producer, 1, "a").await;
    let careful = ShrinkOptions { allows_producers: false, ..options(1) };
    let shrink = Shrink::prepare(&cluster.admin, careful.clone()).await.unwrap();
    write_letters(&producer, 1, "b").await;
    let refused = shrink.run(&drop).await.unwrap_err().to_string();
    assert!(refused.contains("t was not shrunk: producers are writing"), "{refused}");
    write_letters(&producer, 1, "c").await;
    assert_eq!(cluster.shrink(ShrinkOptions { attempt: 2, ..careful }).await.unwrap().records, 3);
}

#[tokio::test]
async fn groups_that_cross_repeat_records_only_if_that_is_allowed() {
    let cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 0, "ace").await;
    write_letters(&cluster.producer(), 1, "bdf").await;
    cluster.commit_all("slow", &[2, 0]).await;
    cluster.commit_all("fast", &[1, 3]).await;
    let refused = cluster.shrink(options(1)).await.unwrap_err().to_string();
    assert!(refused.contains("group slow has no exact offsets"), "{refused}");
    let shrunk =
        cluster.shrink(ShrinkOptions { allows_repeats: true, ..options(1) }).await.unwrap();
    assert_eq!(Vec::from_iter(shrunk.groups.iter().map(|it| it.repeats)), [0, 1]);
    assert_eq!(cluster.left_for("fast").await, "ce");
    assert_eq!(cluster.left_for("slow").await, "bdfce");
}

#[tokio::test]
async fn an_old_position_at_the_end_continues_and_any_other_is_out_of_range() {
    let mut cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 0, "ab").await;
    cluster.shrink(options(1)).await.unwrap();
    let end = cluster.offset("t", OffsetSpec::Latest).await;
    assert_eq!(cluster.fetch_at(2).await, (0, Some(end)));
    for offset in [0, 1, 3] {
        assert_eq!(cluster.fetch_at(offset).await, (ErrorCode::OffsetOutOfRange.code(), None));
    }
    cluster.commit_all("running", &[2, 1]).await;
    assert_eq!(cluster.left_for("running").await, "");

    // A partition that comes back has offsets of its own.
    cluster.admin.create_partitions("t", 2, &[]).await.unwrap();
    write_letters(&cluster.producer(), 1, "c").await;
    cluster.commit_all("running", &[end, 1]).await;
    cluster.broker.crash().await;
    let second = TopicPartition::new("t", 1);
    assert_eq!(cluster.admin.list_group_offsets("running").await.unwrap()[&second].offset, 1);
    cluster.shrink(ShrinkOptions { attempt: 2, ..options(1) }).await.unwrap();
    assert_eq!(cluster.values("t").await, "a b c");
}

#[tokio::test]
async fn a_batch_whose_response_was_lost_is_not_appended_again() {
    let cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 0, "ab").await;
    let known = cluster.admin.describe_producers(&first("t"), None).await.unwrap().remove(0);
    cluster.shrink(options(1)).await.unwrap();
    let topic_id =
        cluster.admin.list_topics().await.unwrap().iter().find(|it| it.name == "t").unwrap().id;
    let out_of_order = ErrorCode::OutOfOrderSequenceNumber.code();
    for (base_sequence, value, error) in [(0, "a", 0), (3, "d", out_of_order), (2, "c", 0)] {
        let (id, epoch) =
            (kalda_model::ProducerId(known.producer_id), kalda_model::ProducerEpoch(0));
        let producer = kalda_records::Producer { id, epoch, base_sequence };
        let mut batch = BatchBuilder::new(BatchOptions { producer, ..BatchOptions::default() });
        batch.append(1, None, Some(value.as_bytes()), &[]);
        let partition_data =
            vec![PartitionProduceData { index: 0, records: Some(batch.build().unwrap()) }];
        let topic_data = vec![TopicProduceData { name: "t".into(), topic_id, partition_data }];
        let request =
            ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data, ..Default::default() };
        let response =
            cluster.admin.random_connection().await.unwrap().call(&request).await.unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, error, "{value}");
    }
    assert_eq!(cluster.values("t").await, "a b c");
}

#[tokio::test]
async fn keys_go_where_producers_will_put_them_and_an_unknown_partitioner_is_refused() {
    let cluster = Cluster::with_topic(3).await;
    let (producer, keys) =
        (cluster.producer(), Vec::from_iter((0..30).map(|it| format!("key-{it}"))));
    for key in &keys {
        producer
            .send(Record::to("t").key(key.clone()).value(key.clone()))
            .await
            .unwrap()
            .await
            .unwrap();
    }
    let prepared = Shrink::prepare(&cluster.admin, options(2)).await.unwrap();
    assert_eq!(prepared.plan().partitioner, Partitioner::Murmur2);
    let stray = Record::to("t")
        .partition((partition_of_key(b"stray", 3) + 1) % 3)
        .key("stray")
        .value("stray");
    producer.send(stray).await.unwrap().await.unwrap();
    let refused = prepared.run(&drop).await.unwrap_err().to_string();
    assert!(refused.contains("t was not shrunk: the key at offset"), "{refused}");
    assert_eq!(cluster.admin.list_topics().await.unwrap().len(), 1);
    let refused = cluster.shrink(options(2)).await.unwrap_err().to_string();
    assert!(refused.contains("no known partitioner"), "{refused}");

    cluster
        .shrink(ShrinkOptions { partitioner: Some(Partitioner::Murmur2), ..options(2) })
        .await
        .unwrap();
    let mut wanted = Vec::from_iter(keys.iter().map(String::as_str).chain(["stray"]));
    wanted.retain(|key| partition_of_key(key.as_bytes(), 2) == 0);
    let values = cluster.values("t").await;
    let mut found = Vec::from_iter(values.split(' '));
    found.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(found, wanted);
}
