//! Shrinks at a broker in this process.

use kalda_client::ErrorCode;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::producer::partition_of_key;
use kalda_moves::shrink::{GroupPlan, KeyOrder, Shrink, ShrinkOptions, Shrunk, await_rebalances};
use kalda_operations::Partitioner;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use kalda_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kalda_records::{BatchBuilder, BatchOptions, BatchView};

use super::*;

const FIRST: i64 = 1_000_000_000;

pub(super) fn options(partitions: i32) -> ShrinkOptions {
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
async fn an_old_position_continues_at_the_end_or_starts_again() {
    let mut cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 0, "ab").await;
    cluster.shrink(options(1)).await.unwrap();
    let end = cluster.offset("t", OffsetSpec::Latest).await;
    assert_eq!(cluster.fetch_at(2).await, (0, Some(end)));
    assert_eq!(cluster.fetch_at(1).await, (0, Some(FIRST + 1)));
    for offset in [0, 3] {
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

/// Writes one batch. Each word is a key, a value and a time, such as `k:old:1`.
async fn write_batch(cluster: &Cluster, partition: i32, words: &str) {
    let producer = cluster.broker.client().set("linger.ms", "60000").build().unwrap();
    let producer = producer.producer().unwrap();
    for word in words.split(' ') {
        let [key, value, time] =
            Vec::from_iter(word.split(':').map(str::to_owned)).try_into().unwrap();
        let record = Record::to("t").partition(partition).key(key).value(value);
        drop(producer.send(Record { timestamp: time.parse().ok(), ..record }).await.unwrap());
    }
    producer.flush().await.unwrap();
}

impl Cluster {
    async fn with_table() -> Self {
        let cluster = Self::start(&[]).await;
        cluster.create("t", 2, &[("cleanup.policy", "compact")]).await;
        cluster
    }

    async fn obstacles(&self) -> String {
        Shrink::prepare(&self.admin, options(1)).await.unwrap().plan().obstacles.join("\n")
    }

    async fn set(&self, resource: &ConfigResource, name: &str, value: &str) {
        let change =
            ConfigChange { name: name.into(), value: Some(value.into()), op: AlterOp::Set };
        self.admin.alter_configs(resource, &[change]).await.unwrap();
    }
}

#[tokio::test]
async fn a_group_gets_records_again_rather_than_a_key_its_old_value() {
    let cluster = Cluster::with_table().await;
    write_batch(&cluster, 0, "x:a:1 k:b:2").await;
    write_batch(&cluster, 1, "k:c:3").await;
    cluster.commit_all("slow", &[1, 1]).await;
    let obstacles = cluster.obstacles().await;
    assert!(obstacles.contains("group slow has no exact offsets"), "{obstacles}");
    let shrunk =
        cluster.shrink(ShrinkOptions { allows_repeats: true, ..options(1) }).await.unwrap();
    assert_eq!((&*cluster.values("t").await, shrunk.groups[0].repeats), ("a b c", 1));
    assert_eq!(cluster.left_for("slow").await, "bc");
}

#[tokio::test]
async fn a_key_keeps_its_order_between_batches_that_overlap() {
    let cluster = Cluster::with_table().await;
    write_batch(&cluster, 0, "k:a:1 x:d:9").await;
    write_batch(&cluster, 1, "k:b:4 y:c:5").await;
    cluster.commit_all("early", &[1, 1]).await;
    cluster.shrink(options(1)).await.unwrap();
    assert_eq!(cluster.values("t").await, "a b c d");
    assert_eq!(cluster.left_for("early").await, "cd");
}

#[tokio::test]
async fn equal_or_backward_timestamps_of_a_key_need_consent() {
    for (one, other, example) in
        [("k:a:5", "k:b:5", "offset 0 of t-1"), ("x:x:9 k:a:1", "k:b:5", "offset 1 of t-0")]
    {
        let cluster = Cluster::with_table().await;
        write_batch(&cluster, 0, one).await;
        write_batch(&cluster, 1, other).await;
        let obstacles = cluster.obstacles().await;
        assert!(
            obstacles.contains(example) && obstacles.contains("--allow-reordering"),
            "{obstacles}"
        );
        let allowed =
            Shrink::prepare_with(&cluster.admin, options(1), KeyOrder::Any).await.unwrap();
        assert_eq!((allowed.plan().obstacles.len(), allowed.plan().notes.len()), (0, 1));
    }
}

#[tokio::test]
async fn a_limit_that_would_delete_records_is_named_with_the_value_that_keeps_them() {
    let cluster = Cluster::start(&[("log.retention.bytes", "1000000")]).await;
    cluster.create("t", 2, &[("retention.ms", "-1")]).await;
    let producer = cluster.producer();
    let write = async |partition| {
        let record = Record::to("t").partition(partition).value(vec![b'x'; 600_000]);
        producer.send(record).await.unwrap().await.unwrap();
    };
    write(0).await;
    let planned = Shrink::prepare(&cluster.admin, options(1)).await.unwrap();
    assert!(planned.plan().notes[0].contains("2000000 would keep as much"));
    write(1).await;
    let refused = planned.run(&drop).await.unwrap_err().to_string();
    assert!(refused.contains("t was not shrunk: a new partition has 12"), "{refused}");
    assert!(cluster.obstacles().await.contains("-c retention.bytes=2000000"));

    cluster.set(&ConfigResource::topic("t"), "retention.bytes", "2000000").await;
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    cluster.set(&brokers, "log.retention.total.bytes", "2 MB").await;
    let obstacles = cluster.obstacles().await;
    assert!(obstacles.contains("raise log.retention.total.bytes"), "{obstacles}");
    cluster.set(&brokers, "log.retention.total.bytes", "3 MB").await;
    assert_eq!(
        cluster.shrink(ShrinkOptions { attempt: 2, ..options(1) }).await.unwrap().records,
        2
    );
}

#[tokio::test]
async fn a_restore_to_a_time_before_a_shrink_lets_no_group_skip_a_record() {
    let (cluster, bucket) = (Cluster::with_topic(2).await, MemoryBucket::new());
    write_batch(&cluster, 0, "a:a:1 b:b:2").await;
    cluster.commit_all("g", &[1, 0]).await;
    let saved_ms = cluster.save(&bucket).await.unwrap().time_ms;
    let [quiet_ms, c_ms, d_ms] = [1, 2, 3].map(|it| saved_ms + it);
    write_batch(&cluster, 1, &format!("c:c:{c_ms}")).await;
    write_batch(&cluster, 0, &format!("d:d:{d_ms}")).await;
    // The cut of this group puts `d` before `c`.
    cluster.commit_all("other", &[3, 0]).await;
    cluster.shrink(ShrinkOptions { attempt: d_ms, ..options(1) }).await.unwrap();
    cluster.save(&bucket).await.unwrap();

    cluster.restore_as(&bucket, Point::Time(quiet_ms), "old").await.unwrap();
    assert_eq!(
        (&*cluster.values("old").await, cluster.committed("g", "old").await),
        ("a b", Some(1))
    );
    let restored = cluster.restore_as(&bucket, Point::Time(c_ms), "new").await.unwrap();
    assert!(restored.shortfalls.iter().any(|it| it.cause.contains("group g reads it again")));
    assert_eq!(
        (&*cluster.values("new").await, cluster.committed("g", "new").await),
        ("a b c", Some(FIRST))
    );
}

#[tokio::test]
async fn a_restore_to_a_time_names_a_shrunk_topic_that_has_lost_records_since() {
    #[derive(Clone, Copy, PartialEq, Debug)]
    enum Loss {
        None,
        BeforeShrink,
        AfterShrink,
    }
    let losses = [Loss::None, Loss::BeforeShrink, Loss::AfterShrink];
    for (loss, has_earlier) in losses.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let (cluster, bucket) = (Cluster::with_topic(2).await, MemoryBucket::new());
        write_batch(&cluster, 0, "a:a:1").await;
        if has_earlier {
            cluster.save(&bucket).await.unwrap();
        }
        write_batch(&cluster, 1, "b:b:2").await;
        let at_ms = cluster.now_ms().await;
        if loss == Loss::BeforeShrink {
            cluster.admin.delete_records(&first("t"), 1).await.unwrap();
        }
        cluster.shrink(ShrinkOptions { attempt: at_ms + 1, ..options(1) }).await.unwrap();
        if loss == Loss::AfterShrink {
            cluster.admin.delete_records(&first("t"), FIRST + 1).await.unwrap();
        }
        cluster.save(&bucket).await.unwrap();
        let restored = cluster.restore_as(&bucket, Point::Time(at_ms), "then").await.unwrap();
        let expected = match loss {
            Loss::None => ("a b", vec![]),
            _ => ("b", vec![("t".to_owned(), None)]),
        };
        let found = (&*cluster.values("then").await, reaches(&restored));
        assert_eq!(found, expected, "{loss:?}, with an earlier backup: {has_earlier}");
    }
}

#[tokio::test]
async fn a_restore_to_a_time_tells_an_emptied_partition_of_a_shrink_from_an_unused_one() {
    for (is_used, has_earlier) in [(true, true), (true, false), (false, true), (false, false)] {
        let (cluster, bucket) = (Cluster::with_topic(2).await, MemoryBucket::new());
        write_batch(&cluster, 0, "a:a:1").await;
        if has_earlier {
            cluster.save(&bucket).await.unwrap();
        }
        if is_used {
            write_batch(&cluster, 1, "b:b:2").await;
        }
        let at_ms = cluster.now_ms().await;
        if is_used {
            cluster.admin.delete_records(&TopicPartition::new("t", 1), 1).await.unwrap();
        }
        cluster.shrink(ShrinkOptions { attempt: at_ms + 1, ..options(1) }).await.unwrap();
        cluster.save(&bucket).await.unwrap();
        let restored = cluster.restore_as(&bucket, Point::Time(at_ms), "then").await.unwrap();
        let lacking = Vec::from_iter(is_used.then(|| ("t".to_owned(), None)));
        let found = (&*cluster.values("then").await, reaches(&restored));
        assert_eq!(found, ("a", lacking), "used: {is_used}, with an earlier backup: {has_earlier}");
    }
}

#[tokio::test]
async fn a_key_that_gets_out_of_order_after_the_plan_prevents_the_shrink() {
    let cluster = Cluster::with_table().await;
    write_batch(&cluster, 0, "k:new:5").await;
    let planned = Shrink::prepare(&cluster.admin, options(1)).await.unwrap();
    write_batch(&cluster, 1, "k:old:1").await;
    let refused = planned.run(&drop).await.unwrap_err().to_string();
    assert!(refused.contains("t was not shrunk: 1 key(s)"), "{refused}");
}

#[tokio::test]
async fn a_group_that_commits_without_members_must_reach_the_end() {
    let cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 1, "abc").await;
    cluster.commit_all("assigned", &[0, 1]).await;
    let planned = Shrink::prepare(&cluster.admin, options(1)).await.unwrap();
    cluster.commit_all("assigned", &[0, 2]).await;
    let refused = planned.run(&drop).await.unwrap_err().to_string();
    assert!(refused.contains("group assigned is running"), "{refused}");
}

#[tokio::test]
async fn deleted_records_do_not_come_back() {
    let cluster = Cluster::with_topic(2).await;
    write_batch(&cluster, 0, "a:a:1 b:b:2 c:c:3").await;
    // The shrink watches this group for some seconds.
    cluster.commit_all("stopped", &[1, 0]).await;
    let planned = Shrink::prepare(&cluster.admin, options(1)).await.unwrap();
    cluster.admin.delete_records(&first("t"), 1).await.unwrap();
    let delete = async {
        while cluster.admin.delete_records(&first("t"), 1).await.is_ok() {}
        cluster.admin.delete_records(&first("t"), 2).await.unwrap_err().code()
    };
    let (shrunk, refusal) = tokio::join!(planned.run(&drop), delete);
    assert_eq!((shrunk.unwrap().records, refusal), (2, Some(ErrorCode::PolicyViolation)));
    assert_eq!(cluster.left_for("stopped").await, "bc");
}

#[tokio::test]
async fn late_records_prevent_the_shrink_only_if_a_tombstone_may_be_gone() {
    let cluster = Cluster::start(CLEANER).await;
    let settings =
        [("cleanup.policy", "compact"), ("delete.retention.ms", "0"), SMALL_SEGMENTS, ALWAYS_DIRTY];
    cluster.create("t", 2, &settings).await;
    write(&cluster.producer(), "t", "k").await;
    let planned = Shrink::prepare(&cluster.admin, options(1)).await.unwrap();
    cluster.compact("t", "-", 2).await;
    let refused = planned.run(&drop).await.unwrap_err().to_string();
    assert!(refused.contains("raise delete.retention.ms"), "{refused}");
    let planned =
        Shrink::prepare(&cluster.admin, ShrinkOptions { attempt: 2, ..options(1) }).await.unwrap();
    write_batch(&cluster, 1, "x:b:2").await;
    planned.run(&drop).await.unwrap();
}

#[tokio::test]
async fn a_group_that_is_behind_does_not_count_as_stopped_while_a_consumer_fetches() {
    let cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 0, "abc").await;
    cluster.commit_all("slow", &[1, 0]).await;
    let mut consumer = cluster.broker.client().build().unwrap().consumer().unwrap();
    consumer.assign([first("t")]);
    consumer.seek(&first("t"), Seek::Offset(1)).unwrap();
    let reading = async { while consumer.poll(Duration::from_secs(1)).await.is_ok() {} };
    let (pause, timeout) = (Duration::from_secs(2), Duration::from_secs(60));
    let refused = tokio::select! {
        shrunk = cluster.shrink(ShrinkOptions { pause, timeout, ..options(1) }) => shrunk,
        () = reading => panic!("the consumer has failed"),
    };
    let refused = refused.unwrap_err().to_string();
    assert!(refused.contains("a consumer reads the topic, and group slow"), "{refused}");
}

#[tokio::test]
async fn running_groups_are_awaited_until_they_have_given_up_the_removed_partitions() {
    for protocol in ["classic", "consumer"] {
        let cluster = Cluster::with_topic(2).await;
        write_letters(&cluster.producer(), 1, "a").await;
        cluster.commit_all("g", &[0, 1]).await;
        let client = cluster.broker.client().set("group.id", "g").set("group.protocol", protocol);
        let mut consumer = client.build().unwrap().group_consumer(["t"]).unwrap();
        while consumer.assignment().len() < 2 {
            consumer.poll(Duration::from_millis(50)).await.unwrap();
        }
        let shrunk = cluster.shrink(options(1)).await.unwrap();
        let late =
            async |limit| await_rebalances(&cluster.admin, &options(1), &shrunk, limit).await;
        // Without a poll, the member cannot give up a partition.
        assert_eq!(late(Duration::ZERO).await, ["g"], "{protocol}");
        let reading = async { while consumer.poll(Duration::from_millis(50)).await.is_ok() {} };
        tokio::select! {
            late = late(Duration::from_secs(60)) => assert!(late.is_empty(), "{protocol}"),
            () = reading => panic!("the consumer has failed"),
        }
        let group = cluster.admin.describe_group("g").await.unwrap();
        assert_eq!(group.members[0].assignment, [first("t")], "{protocol}");
    }
}

#[tokio::test]
async fn a_running_group_without_members_does_not_count_as_rebalanced() {
    let cluster = Cluster::with_topic(2).await;
    cluster.commit_all("g", &[0, 0]).await;
    let groups = vec![GroupPlan { id: "g".into(), has_members: true, repeats: 0 }];
    let shrunk = Shrunk { groups, ..Shrunk::default() };
    let late =
        await_rebalances(&cluster.admin, &options(1), &shrunk, Duration::from_secs(60)).await;
    assert_eq!(late, ["g"]);
}

#[tokio::test]
async fn a_restore_to_a_time_has_the_records_after_a_shrink_whose_clock_was_ahead() {
    let (cluster, bucket) = (Cluster::with_topic(2).await, MemoryBucket::new());
    write_batch(&cluster, 1, "a:a:1").await;
    let saved_ms = cluster.save(&bucket).await.unwrap().time_ms;
    let attempt = saved_ms + 3_600_000;
    cluster.shrink(ShrinkOptions { attempt, ..options(1) }).await.unwrap();
    write_batch(&cluster, 0, "backdated:b:2").await;
    write_batch(&cluster, 0, &format!("c:c:{}", saved_ms + 1)).await;
    let at_ms = cluster.now_ms().await;
    cluster.save(&bucket).await.unwrap();
    cluster.restore_as(&bucket, Point::Time(at_ms), "then").await.unwrap();
    assert_eq!(cluster.values("then").await, "a b c");
}

#[tokio::test]
async fn the_copy_must_fit_above_the_free_space_that_a_broker_keeps() {
    let cluster = Cluster::with_topic(2).await;
    write_letters(&cluster.producer(), 0, "a").await;
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    cluster.set(&brokers, "log.dir.free.bytes.min", "1000000 GB").await;
    let obstacles = cluster.obstacles().await;
    assert!(obstacles.contains("has 0 above log.dir.free.bytes.min"), "{obstacles}");
}

#[tokio::test]
async fn a_restore_to_a_time_before_a_shrink_has_backdated_records_and_splits_no_transaction() {
    let (cluster, bucket) = (Cluster::with_topic(2).await, MemoryBucket::new());
    write_batch(&cluster, 0, "gone:gone:1 a:a:2").await;
    cluster.save(&bucket).await.unwrap();
    cluster.admin.delete_records(&first("t"), 1).await.unwrap();
    write_batch(&cluster, 1, "b:b:3").await;
    let shrink = async |partitions| {
        let at_ms = cluster.save(&MemoryBucket::new()).await.unwrap().time_ms;
        cluster.shrink(ShrinkOptions { attempt: at_ms + 1, ..options(partitions) }).await.unwrap();
        cluster.save(&bucket).await.unwrap();
        Point::Time(at_ms)
    };
    cluster.restore_as(&bucket, shrink(1).await, "backdated").await.unwrap();
    assert_eq!(cluster.values("backdated").await, "a b");

    cluster.admin.create_partitions("t", 2, &[]).await.unwrap();
    let open = cluster.transaction("open").await;
    write(&open, "t", "c").await;
    cluster.save(&bucket).await.unwrap();
    open.commit_transaction().await.unwrap();
    assert_eq!(cluster.values("t").await, "a b c");
    let refused = cluster.restore_as(&bucket, shrink(1).await, "split").await.unwrap_err();
    assert!(refused.to_string().contains("--backup 3 or --backup 4"), "{refused}");
}

#[tokio::test]
async fn expired_records_that_a_newer_one_keeps_must_have_been_read() {
    let cluster = Cluster::start(&[]).await;
    cluster.create("t", 2, &[("retention.ms", "3600000")]).await;
    write_batch(&cluster, 1, "a:old:1 b:old:2 c:new:now").await;
    cluster.commit_all("slow", &[0, 1]).await;
    cluster.commit_all("fast", &[0, 2]).await;
    let planned = Shrink::prepare(&cluster.admin, options(1)).await.unwrap();
    let (obstacles, notes) = (planned.plan().obstacles.concat(), planned.plan().notes.concat());
    assert!(obstacles.contains("slow has not read records of t-1"), "{obstacles}");
    assert!(!obstacles.contains("fast") && notes.contains("up to 2 records are older"), "{notes}");
}
