//! What a mirror can miss, and how it tells that.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use kalda_client::admin::ResourceType;
use kalda_moves::erase;

use super::*;
use crate::erasures::{erase_key, sweep_key};

const COMPACTED: &[(&str, &str)] =
    &[("cleanup.policy", "compact"), ("delete.retention.ms", "0"), SMALL_SEGMENTS, ALWAYS_DIRTY];

/// Writes the key `z` until compaction has removed all other records from offset 1 on.
async fn compact(cluster: &Cluster, topic: &str) {
    let producer = cluster.producer();
    until(async || {
        write(&producer, topic, "z").await;
        cluster
            .read(topic)
            .await
            .iter()
            .all(|it| it.0 == 0 || it.0 > 2 && it.2.as_deref() == Some(b"z"))
    })
    .await;
}

#[tokio::test]
async fn a_missed_tombstone_pauses_its_partition_and_a_harmless_gap_does_not() {
    let source = Cluster::start(&[CLEANER, &[("log.cleaner.hold.max.ms", "0")]].concat()).await;
    let mut pair = Pair { source, target: Cluster::start(&[]).await };
    let producer = pair.source.producer();
    for topic in ["harmless", "t"] {
        pair.source.create(topic, 1, COMPACTED).await;
        write(&producer, topic, "anna").await;
    }
    pair.start().await.unwrap();
    pair.reaches("harmless", 1).await;
    pair.reaches("t", 1).await;
    pair.target.broker.stop().await;
    producer.send(Record::to("t").key("anna")).await.unwrap().await.unwrap();
    compact(&pair.source, "harmless").await;
    compact(&pair.source, "t").await;
    for _ in 0..2 {
        pair.target.broker.restart().await;
        pair.reports("has missed a tombstone").await;
    }
    pair.switch(Scope::Topics(vec!["harmless".into()]), 60).await.unwrap();
    assert!(pair.switch(Scope::All, 0).await.unwrap_err().to_string().contains("tombstone"));
    assert!(pair.force().await.losses.concat().contains("t-0 may have keys"));
}

/// The mirror has copied `anna` in the compacted topic `t`, and holds it in both clusters.
async fn held() -> Pair {
    let pair =
        Pair { source: Cluster::start(CLEANER).await, target: Cluster::start(CLEANER).await };
    pair.source.create("t", 1, COMPACTED).await;
    write(&pair.source.producer(), "t", "anna").await;
    pair.start_with(MirrorPlan { exclude: Some("own.*".into()), ..MirrorPlan::default() })
        .await
        .unwrap();
    pair.reaches("t", 1).await;
    pair.compares("u").await;
    pair.compares("v").await;
    pair
}

/// The second compaction shows that a whole round of the cleaner has passed.
async fn await_cleaner(cluster: &Cluster) {
    for own in ["own-1", "own-2"] {
        cluster.create(own, 1, COMPACTED).await;
        write(&cluster.producer(), own, "z z z z z z").await;
        until(async || cluster.read(own).await.len() < 6).await;
    }
}

#[tokio::test]
async fn compaction_in_the_source_waits_for_the_mirror_until_the_switch() {
    let mut pair = held().await;
    pair.target.broker.stop().await;
    write(&pair.source.producer(), "t", "z z z z z z z").await;
    await_cleaner(&pair.source).await;
    assert_eq!(pair.source.read("t").await.len(), 8);
    pair.target.broker.restart().await;
    pair.compares("w").await;
    pair.compares("x").await;
    pair.switch(Scope::All, 60).await.unwrap();
    for cluster in [&pair.source, &pair.target] {
        write(&cluster.producer(), "t", "z z z z z z z").await;
        until(async || cluster.read("t").await.len() < 7).await;
    }
}

#[tokio::test]
async fn the_target_compacts_no_record_from_after_the_source_has_switched_that_off() {
    let pair = held().await;
    // The rule keeps the new setting from the target.
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    pair.target.alter(&brokers, "topic.rule.t", Some("cleanup.policy=compact")).await;
    pair.source.alter(&ConfigResource::topic("t"), "cleanup.policy", Some("delete")).await;
    for end in 2..=8 {
        write(&pair.source.producer(), "t", "z").await;
        pair.reaches("t", end).await;
    }
    await_cleaner(&pair.target).await;
    assert_eq!(pair.target.read("t").await.len(), 8);
}

#[tokio::test]
async fn a_contradiction_outlasts_a_restart_and_the_batch_that_has_shown_it() {
    let mut pair = Pair::new("a").await;
    pair.source.broker.save();
    write(&pair.source.producer(), "t", "b").await;
    pair.start().await.unwrap();
    pair.reaches("t", 2).await;
    pair.source.broker.crash_to_saved().await;
    write(&pair.source.producer(), "t", "x y").await;
    pair.reports("other records before offset 2").await;
    pair.target.broker.stop().await;
    pair.source.admin.delete_records(&first("t"), 2).await.unwrap();
    pair.target.broker.restart().await;
    pair.reports("other records before offset 2").await;
    assert_eq!(pair.target.values("t").await, "a b");
}

#[tokio::test]
async fn expired_and_stranded_records_are_problems_until_they_are_accepted() {
    let mut pair = Pair::new("a").await;
    pair.start().await.unwrap();
    pair.reaches("t", 1).await;
    pair.target.broker.stop().await;
    write(&pair.source.producer(), "t", "b c").await;
    pair.source.admin.delete_records(&first("t"), 2).await.unwrap();
    for _ in 0..2 {
        pair.target.broker.restart().await;
        pair.reports("first at offset 1 of partition 0").await;
    }
    let switched = pair.switch(Scope::Topics(vec!["t".into()]), 60).await.unwrap();
    assert!(switched.losses.concat().contains("first at offset 1"));
    write(&pair.source.producer(), "t", "d e").await;
    pair.reports("2 offset(s) from after the switch").await;
    assert!(pair.differences().await.concat().contains("2 offset(s)"));
    assert_eq!(mirror::accept(&pair.target.admin).await.unwrap().len(), 2);
    pair.reports("problems: []").await;
    write(&pair.source.producer(), "t", "f").await;
    assert!(pair.switch(Scope::All, 60).await.unwrap().losses.concat().contains("1 offset(s)"));
}

#[tokio::test]
async fn a_forced_switch_names_a_split_transaction() {
    let pair = Pair::new("a").await;
    pair.source.create("u", 1, &[]).await;
    let producer = pair.source.transaction("both").await;
    write(&producer, "t", "credit").await;
    write(&producer, "u", "debit").await;
    pair.start().await.unwrap();
    pair.reaches("t", 2).await;
    pair.start_with(MirrorPlan { exclude: Some("t".into()), ..MirrorPlan::default() })
        .await
        .unwrap();
    pair.reports("no longer selects it").await;
    producer.commit_transaction().await.unwrap();
    pair.reaches("u", 2).await;
    let losses = pair.force().await.losses.concat();
    assert!(
        losses.contains("offset 1 of t-0 is aborted there, and may be committed in u-0"),
        "{losses}"
    );
}

#[tokio::test]
async fn a_mirror_erases_what_the_source_has_erased_while_it_was_down() {
    let mut pair = Pair::new("cleo anna bob").await;
    erase_key(&pair.source, b"cleo").await;
    pair.start().await.unwrap();
    pair.reaches("t", 3).await;
    let followers =
        async |source: &Admin| erase::mirrors(source, "t").await.unwrap().unwrap().followers;
    until(async || followers(&pair.source.admin).await.len() == 1).await;
    let before = followers(&pair.source.admin).await[0].sequence;

    pair.target.broker.stop().await;
    erase_key(&pair.source, b"anna").await;
    write(&pair.source.producer(), "t", "anna").await;
    pair.target.broker.restart().await;
    until(async || followers(&pair.source.admin).await[0].sequence > before).await;
    pair.reaches("t", 4).await;
    assert_eq!(pair.target.values("t").await, "bob anna");
    pair.switch(Scope::All, 60).await.unwrap();
    assert_eq!(followers(&pair.source.admin).await, []);
}

#[tokio::test]
async fn a_topic_is_not_switched_with_records_that_only_the_source_has_erased() {
    let mut pair = Pair::new("anna bob").await;
    pair.start().await.unwrap();
    pair.reaches("t", 2).await;
    pair.target.broker.stop().await;
    erase::withdraw(&pair.source.admin, "t", sweep_key(&pair.source, b"anna").await).await.unwrap();
    pair.target.broker.restart().await;
    let refused = pair.switch(Scope::All, 60).await.unwrap_err().to_string();
    assert!(refused.contains("has erased records in t"), "{refused}");
    erase_key(&pair.target, b"anna").await;
    pair.switch(Scope::All, 60).await.unwrap();
}

/// Kafka Streams deletes the records of a repartition topic as soon as it has read them.
async fn with_a_deleted_marker() -> Pair {
    let mut pair = Pair::new("a").await;
    let overtaken = pair.source.transaction("overtaken").await;
    write(&overtaken, "t", "b").await;
    pair.start().await.unwrap();
    pair.reaches("t", 2).await;
    pair.target.broker.stop().await;
    let open = pair.source.transaction("open").await;
    write(&open, "t", "c").await;
    overtaken.commit_transaction().await.unwrap();
    reaches(&pair.source, "t", 4).await;
    write(&open, "t", "d").await;
    pair.source.admin.delete_records(&first("t"), 4).await.unwrap();
    pair.target.broker.restart().await;
    pair.reaches("t", 5).await;
    until(async || pair.target.offset("t", OffsetSpec::Earliest).await == 4).await;

    let refused = pair.switch(Scope::All, 0).await.unwrap_err().to_string();
    assert!(refused.contains("t-0 has an open transaction"), "{refused}");
    open.commit_transaction().await.unwrap();
    pair.reaches("t", 6).await;
    pair
}

#[tokio::test]
async fn a_switch_ends_a_transaction_whose_marker_the_source_has_deleted() {
    let pair = with_a_deleted_marker().await;
    let switched = pair.switch(Scope::All, 10).await.unwrap();
    assert!(switched.losses.concat().contains("before they were copied"), "{switched:?}");
    write(&pair.target.producer(), "t", "e").await;
    assert_eq!(pair.target.values("t").await, "d e");
    let producers = pair.target.admin.describe_producers(&first("t"), None).await.unwrap();
    assert!(producers.iter().all(|it| it.current_txn_start_offset < 0), "{producers:?}");
}

/// Starts a switch, and drops it once `is_far_enough`. It advances by one request at a time.
async fn interrupt_switch(pair: &Pair, is_far_enough: impl AsyncFn() -> bool) {
    let mut switch = pin!(pair.switch(Scope::All, 60));
    while !is_far_enough().await {
        let polled = poll_fn(|context| Poll::Ready(switch.as_mut().poll(context))).await;
        assert!(polled.is_pending(), "{polled:?}");
    }
}

#[tokio::test]
async fn a_switch_continues_after_it_has_aborted_a_transaction() {
    let pair = with_a_deleted_marker().await;
    interrupt_switch(&pair, async || pair.target.offset("t", OffsetSpec::Latest).await == 7).await;
    pair.switch(Scope::All, 10).await.unwrap();
    write(&pair.target.producer(), "t", "e").await;
    assert_eq!(pair.target.values("t").await, "d e");
}

#[tokio::test]
async fn a_switch_continues_after_it_has_ended_the_mirror() {
    let pair = with_a_deleted_marker().await;
    let target = &pair.target.admin;
    interrupt_switch(&pair, async || MirrorPlan::read(target).await.unwrap().is_none()).await;
    assert!(mirror::is_switch_ending(target).await.unwrap());
    let switched = pair.switch(Scope::All, 10).await.unwrap();
    assert!(switched.losses.concat().contains("before they were copied"), "{switched:?}");
    assert_eq!(overtaken::state(&pair.target).await, None);
    assert!(!mirror::is_switch_ending(target).await.unwrap());
}

#[tokio::test]
async fn a_continued_switch_aborts_no_transaction_that_began_in_the_target() {
    let pair = with_a_deleted_marker().await;
    let is_open = async || overtaken::state(&pair.target).await.as_deref() == Some("switched");
    interrupt_switch(&pair, is_open).await;
    let own = pair.target.transaction("own").await;
    write(&own, "t", "e").await;
    pair.switch(Scope::All, 10).await.unwrap();
    own.commit_transaction().await.unwrap();
    pair.reaches("t", 9).await;
    assert_eq!(pair.target.values("t").await, "d e");
}

/// Its first records are deleted too, but its producer can still commit the others.
#[tokio::test]
async fn a_switch_waits_for_a_transaction_that_began_below_the_log_start() {
    let pair = Pair::new("a").await;
    let open = pair.source.transaction("open").await;
    write(&open, "t", "b").await;
    write(&open, "t", "c").await;
    pair.start().await.unwrap();
    pair.reaches("t", 3).await;
    pair.source.admin.delete_records(&first("t"), 2).await.unwrap();
    until(async || pair.target.offset("t", OffsetSpec::Earliest).await == 2).await;

    let refused = pair.switch(Scope::All, 0).await.unwrap_err().to_string();
    assert!(refused.contains("t-0 has an open transaction"), "{refused}");
    open.commit_transaction().await.unwrap();
    pair.switch(Scope::All, 60).await.unwrap();
    assert_eq!(pair.target.values("t").await, "c");
}
