//! Transactions whose coordinator moves, or whose partitions do.

use kalda_coordinator::{
    AddPartitions, DescribeTransaction, EndTransaction, InitProducer, NeedsProducerId,
    ShardRequest, TopicPartitions, TransactionShard,
};
use kalda_model::{ProducerEpoch, ProducerId, WallMs};
use kalda_partitions::hosted::{Appending, ProduceWaits};
use kalda_protocol::messages::end_txn::EndTxnRequest;
use kalda_protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use kalda_records::{BatchBuilder, BatchOptions, Producer, ValidBatch};
use kalda_replication::Acks;

use super::*;
use crate::coordinators::transactions::{Marker, MarkersToWrite, add_partitions, write_markers};

pub(super) const STATE_TOPIC: &str = "__transaction_state";

async fn ask<R: ShardRequest<TransactionShard>>(
    rig: &Rig,
    request: R,
) -> Result<R::Response, ErrorCode> {
    rig.broker
        .coordinators
        .transactions
        .ask(&rig.broker.coordinators, "a", &caller(5), request)
        .await
}

/// Initializes a new producer with the transactional id.
pub(super) async fn init(rig: &Rig) -> Result<Producer, ErrorCode> {
    let request = InitProducerIdRequest {
        transactional_id: Some("a".to_owned()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    };
    let with_spare = |spare| InitProducer { request: request.clone(), spare };
    let mut response = ask(rig, with_spare(None)).await?;
    if response == Err(NeedsProducerId) {
        let spare = rig.broker.coordinators.producer_ids.next(&rig.broker.coordinators).await?;
        response = ask(rig, with_spare(Some(spare))).await?;
    }
    let InitProducerIdResponse { error_code, producer_id, producer_epoch, .. } = response.unwrap();
    match code(error_code) {
        ErrorCode::None => Ok(Producer {
            id: ProducerId(producer_id),
            epoch: ProducerEpoch(producer_epoch),
            base_sequence: 0,
        }),
        error => Err(error),
    }
}

/// Adds the first partition of `topic` to the producer's transaction.
pub(super) async fn add(rig: &Rig, producer: Producer, topic: &str) -> ErrorCode {
    let add = AddPartitions {
        transactional_id: "a".to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        partitions: TopicPartitions::from([(topic.to_owned(), [0].into())]),
        verify_only: false,
        client_version: 2,
    };
    add_partitions(&rig.broker.coordinators, &caller(12), add).await[0].2
}

/// Writes a record in the producer's transaction.
pub(super) async fn produce(rig: &Rig, producer: Producer, topic: &str) {
    assert_eq!(try_produce(rig, producer, topic).await, ErrorCode::None);
}

/// As [`produce`], but returns the error of the coordinator.
pub(super) async fn try_produce(rig: &Rig, producer: Producer, topic: &str) -> ErrorCode {
    let hosted = rig.hosted(topic);
    let guard = hosted.begin_verification(producer.id, producer.epoch, true).unwrap();
    let added = add(rig, producer, topic).await;
    if added != ErrorCode::None {
        return added;
    }
    let options = BatchOptions { producer, is_transactional: true, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    builder.append(1, None, Some(b"x"), &[]);
    let waits = ProduceWaits::default();
    let appending = Appending {
        acks: Acks::All,
        now_ms: WallMs(1),
        is_zstd_allowed: true,
        waits: &waits,
        slot: 0,
        guard,
    };
    let batch = ValidBatch::own(builder.build().unwrap()).unwrap();
    hosted.append_valid(batch, &appending).unwrap();
    waits.into_pending().unwrap().done().await;
    ErrorCode::None
}

pub(super) async fn end(rig: &Rig, producer: Producer, committed: bool) -> ErrorCode {
    let request = EndTxnRequest {
        transactional_id: "a".to_owned(),
        producer_id: producer.id.0,
        producer_epoch: producer.epoch.0,
        committed,
    };
    let request = EndTransaction { request, spare: None, client_version: 2 };
    ask(rig, request).await.map_or_else(|error| error, |ended| code(ended.unwrap().error_code))
}

pub(super) async fn state(rig: &Rig) -> Result<String, ErrorCode> {
    Ok(ask(rig, DescribeTransaction("a".to_owned())).await?.transaction_state)
}

/// Waits until the transaction has the expected state.
pub(super) async fn until(rig: &Rig, expected: &str) {
    while state(rig).await.as_deref() != Ok(expected) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The last stable offset and the log end offset.
pub(super) fn stable_and_end(rig: &Rig, topic: &str) -> (i64, i64) {
    let hosted = rig.hosted(topic);
    let offsets = hosted.with_log(|log, partition| {
        (log.last_stable_offset(partition.high_watermark()).0, log.log_end_offset().0)
    });
    offsets.unwrap()
}

pub(super) async fn begun(rig: &Rig) -> Producer {
    let found =
        rig.broker.coordinators.transactions.coordinator_of(&rig.broker.coordinators, "a").await;
    assert_eq!(found, Ok(rig.broker.node.id));
    rig.create_topic("t").await;
    let producer = init(rig).await.unwrap();
    produce(rig, producer, "t").await;
    producer
}

/// Redpanda 6018: the next coordinator knows an open transaction.
#[test]
fn an_open_transaction_continues_with_the_next_coordinator() {
    let rig = Rig::start(&[]);
    run(async {
        let producer = begun(&rig).await;
        rig.move_to::<TransactionShard>(NO_LEADER).await;
        assert_eq!(state(&rig).await, Err(ErrorCode::NotCoordinator));
        assert_eq!(add(&rig, producer, "t").await, ErrorCode::CoordinatorNotAvailable);
        assert_eq!(end(&rig, producer, true).await, ErrorCode::NotCoordinator);
        rig.move_to::<TransactionShard>(rig.broker.node.id.0).await;
        assert_eq!(state(&rig).await.as_deref(), Ok("Ongoing"));
        assert_eq!(stable_and_end(&rig, "t"), (0, 1));
        assert_eq!(end(&rig, producer, true).await, ErrorCode::None);
        until(&rig, "CompleteCommit").await;
        assert_eq!(stable_and_end(&rig, "t"), (2, 2));
    });
}

/// KAFKA-16352: the decided end of a transaction waits for a partition without a leader. It
/// completes when there is a leader again, even if the coordinator has changed.
#[test]
fn a_decided_end_reaches_a_partition_after_its_leader_returns() {
    let rig = Rig::start(&[]);
    run(async {
        let producer = begun(&rig).await;
        rig.elect("t", NO_LEADER).await;
        assert_eq!(end(&rig, producer, true).await, ErrorCode::None);
        assert_eq!(state(&rig).await.as_deref(), Ok("PrepareCommit"));
        rig.move_away_and_back::<TransactionShard>().await;
        assert_eq!(state(&rig).await.as_deref(), Ok("PrepareCommit"));
        assert_eq!(stable_and_end(&rig, "t").1, 1);
        rig.elect("t", rig.broker.node.id.0).await;
        until(&rig, "CompleteCommit").await;
        // Only one marker, although two coordinators tried to write it.
        assert_eq!(stable_and_end(&rig, "t"), (2, 2));
        let epoch = rig.epoch(STATE_TOPIC).0;
        let hosted = rig.hosted("t");
        let of_marker = hosted.with_log(|log, _| {
            log.producers().entry(producer.id).map(|entry| entry.coordinator_epoch)
        });
        assert_eq!(of_marker, Ok(Some(epoch)), "the marker is of the second coordinator");
    });
}

#[test]
fn a_marker_of_an_older_coordinator_is_refused() {
    let rig = Rig::start(&[]);
    run(async {
        let producer = begun(&rig).await;
        rig.move_away_and_back::<TransactionShard>().await;
        assert_eq!(end(&rig, producer, false).await, ErrorCode::None);
        until(&rig, "CompleteAbort").await;
        let written = stable_and_end(&rig, "t");
        let marker = Marker {
            producer_id: producer.id,
            producer_epoch: ProducerEpoch(producer.epoch.0 + 5),
            end: kalda_records::EndTxnMarker {
                committed: true,
                coordinator_epoch: rig.epoch(STATE_TOPIC).0 - 1,
            },
            transaction_version: 2,
            decided_ms: None,
        };
        let partitions = TopicPartitions::from([("t".to_owned(), [0].into())]);
        let refused =
            write_markers(&rig.broker.coordinators, &[MarkersToWrite { marker, partitions }]).await;
        let fenced = ErrorCode::TransactionCoordinatorFenced;
        assert_eq!(refused, [vec![("t".to_owned(), 0, fenced)]]);
        assert_eq!(stable_and_end(&rig, "t"), written);
    });
}

/// A decision in the log is executed after its commit, even if the producer got a timeout before
/// that.
#[test]
fn a_decision_with_a_late_commit_is_executed() {
    let rig = Rig::start(&[("request.timeout.ms", "1500")]);
    run(async {
        let producer = begun(&rig).await;
        let us = rig.broker.node.id.0;
        // The ISR has a broker that does not exist, so nothing is committed.
        let behind = PartitionChangeRecord {
            replicas: Some(vec![us, us + 1]),
            isr: Some(vec![us, us + 1]),
            ..PartitionChangeRecord::default()
        };
        rig.change(STATE_TOPIC, behind).await;
        assert_eq!(end(&rig, producer, true).await, ErrorCode::CoordinatorNotAvailable);
        assert_eq!(stable_and_end(&rig, "t"), (0, 1), "no marker before that");
        let alone =
            PartitionChangeRecord { isr: Some(vec![us]), ..PartitionChangeRecord::default() };
        rig.change(STATE_TOPIC, alone).await;
        until(&rig, "CompleteCommit").await;
        assert_eq!(stable_and_end(&rig, "t"), (2, 2));
    });
}

#[test]
fn with_too_few_replicas_every_request_fails() {
    let rig = Rig::start(&[]);
    run(async {
        let producer = begun(&rig).await;
        let us = rig.broker.node.id.0;
        set_min_isr(&rig, STATE_TOPIC, "2").await;
        let two = PartitionChangeRecord {
            replicas: Some(vec![us, us + 1]),
            ..PartitionChangeRecord::default()
        };
        rig.change(STATE_TOPIC, two).await;
        rig.create_topic("u").await;
        let refused = ErrorCode::CoordinatorNotAvailable;
        assert_eq!(add(&rig, producer, "u").await, refused);
        assert_eq!(end(&rig, producer, true).await, refused);
        assert_eq!(state(&rig).await.as_deref(), Ok("Ongoing"));
        set_min_isr(&rig, STATE_TOPIC, "1").await;
        assert_eq!(end(&rig, producer, true).await, ErrorCode::None);
        until(&rig, "CompleteCommit").await;
    });
}
