//! The leader's side of an import, and offsets beyond 32 bits.

use kalda_client::admin::TopicRef;
use kalda_client::{BrokerId, ErrorCode, Offset};
use kalda_model::{ProducerEpoch, ProducerId};
use kalda_protocol::messages::write_txn_markers::{
    ImportPartition, ImportResult, WritableTxnMarker, WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
};
use kalda_records::{BatchBuilder, BatchOptions};

use super::*;

pub(crate) async fn import(
    cluster: &Cluster,
    topic: &str,
    end: i64,
    batches: &[Bytes],
) -> ImportResult {
    let topic_id =
        cluster.admin.describe_topic(&TopicRef::Name(topic.into()), 100).await.unwrap().id;
    let import = ImportPartition {
        topic_id,
        log_end_offset: end,
        records: batches.concat().into(),
        ..Default::default()
    };
    let request = WriteTxnMarkersRequest { kalda_imports: vec![import], ..Default::default() };
    let connection = cluster.admin.connection(BrokerId(1)).await.unwrap();
    connection.call(&request).await.unwrap().kalda_imports.remove(0)
}

fn batch(offset: i64, producer_id: i64) -> Bytes {
    let producer = kalda_records::Producer {
        id: ProducerId(producer_id),
        epoch: ProducerEpoch(0),
        base_sequence: 0,
    };
    let mut batch = BatchBuilder::new(BatchOptions {
        base_offset: Offset(offset),
        producer,
        ..Default::default()
    });
    batch.append(1, None, Some(b"v"), &[]);
    batch.build().unwrap()
}

#[tokio::test]
async fn a_repeated_or_invalid_import_appends_nothing_and_an_acknowledged_one_survives_a_crash() {
    let mut cluster = Cluster::start(&[("log.retention.ms", "-1")]).await;
    cluster.create("t", 1, &[]).await;
    cluster.commit("g", "t", 0).await;
    for is_first in [true, false] {
        let result = import(&cluster, "t", 0, &[batch(5, -1), batch(9, -1)]).await;
        assert_eq!(
            (result.error_code, result.is_appended, result.log_end_offset),
            (0, is_first, 10)
        );
    }
    for (topic, batches, error) in [
        ("t", [batch(10, -1), batch(10, -1)], ErrorCode::InvalidRecord),
        ("t", [batch(10, -1), batch(1 << 40, -1)], ErrorCode::InvalidRecord),
        ("t", [batch(10, -1), batch(11, 77)], ErrorCode::UnknownProducerId),
        ("__consumer_offsets", [batch(10, -1), batch(11, -1)], ErrorCode::InvalidTopicException),
    ] {
        assert_eq!(import(&cluster, topic, 10, &batches).await.error_code, error.code());
    }
    cluster.broker.crash().await;
    assert_eq!(cluster.read("t").await.iter().map(|it| it.0).collect::<Vec<_>>(), [5, 9]);
}

#[tokio::test]
async fn a_log_that_starts_beyond_32_bits_is_restored_there() {
    let (mut cluster, bucket) =
        (Cluster::start(&[("log.retention.ms", "-1")]).await, MemoryBucket::new());
    cluster.create("t", 1, &[]).await;
    let batches: Vec<_> = (1..=5).map(|step| batch(step * 2_000_000_000, -1)).collect();
    assert!(import(&cluster, "t", 0, &batches).await.is_appended);
    cluster.admin.delete_records(&first("t"), 8_000_000_000).await.unwrap();
    cluster.save(&bucket).await.unwrap();
    cluster.restore_as(&bucket, Point::Newest, "copy").await.unwrap();
    cluster.broker.crash().await;
    assert_eq!(cluster.offset("copy", OffsetSpec::Earliest).await, 8_000_000_000);
    let offsets: Vec<_> = cluster.read("copy").await.iter().map(|it| it.0).collect();
    assert_eq!(offsets, [8_000_000_000, 10_000_000_000]);
}

#[tokio::test]
async fn a_marker_from_another_broker_has_the_time_of_its_decision() {
    let cluster = Cluster::start(&[]).await;
    cluster.create("t", 1, &[]).await;
    let topics = vec![WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![0] }];
    let marker = WritableTxnMarker { topics, kalda_decided_ms: 1234, ..Default::default() };
    let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
    cluster.admin.connection(BrokerId(1)).await.unwrap().call(&request).await.unwrap();
    let producers = cluster.admin.describe_producers(&first("t"), None).await.unwrap();
    assert_eq!(producers[0].last_timestamp, 1234);
}
