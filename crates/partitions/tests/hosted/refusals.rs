//! Refused batches of producers whose sequences the log cannot check.

use kalda_model::{ProducerEpoch, ProducerId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::ErrorCode::{KafkaStorageError, NotEnoughReplicas, NotLeaderOrFollower};
use kalda_records::{BatchOptions, Producer};
use kalda_replication::Acks;

use crate::replica::{NOW_MS, ONE, Replica, led_by};

const WAIT: Result<(), ErrorCode> = Err(NotEnoughReplicas);

/// A leader, and one producer whose batches have one record.
struct Leader(Replica);

impl Leader {
    fn new() -> Self {
        Self(Replica::new(ONE, &led_by(ONE, 0, &[ONE])))
    }

    fn send(&self, sequence: i32) -> Result<(), ErrorCode> {
        let appended =
            self.0.append(options(7, sequence), b"v", Acks::Leader, None, WallMs(NOW_MS));
        let error = appended.err().map(|refused| refused.error);
        error.inspect(|error| self.refuse(7, sequence, *error)).map_or(Ok(()), Err)
    }

    /// The server refuses a batch before it reaches the partition.
    fn refuse(&self, producer: i64, sequence: i32, error: ErrorCode) {
        self.0.refuse(options(producer, sequence), error);
    }

    fn send_all<const N: usize>(&self, sequences: [i32; N]) -> [Result<(), ErrorCode>; N] {
        sequences.map(|sequence| self.send(sequence))
    }
}

fn options(id: i64, base_sequence: i32) -> BatchOptions {
    let producer = Producer { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence };
    BatchOptions { producer, ..BatchOptions::default() }
}

#[test]
fn no_batch_overtakes_a_refused_first_one_in_any_round() {
    // A producer has another first sequence if the partition has forgotten it, or was restored.
    for first in [0, 40, i32::MAX] {
        let leader = Leader::new();
        leader.0.store(b"of another producer");
        let batches = [0, 1, 2].map(|later| kalda_records::sequence_plus(first, later));
        for _round in 0..3 {
            leader.refuse(7, batches[0], KafkaStorageError);
            assert_eq!(leader.send_all([batches[1], batches[2]]), [WAIT; 2], "{first}");
        }
        assert_eq!(leader.send_all(batches), [Ok(()); 3], "{first}");
    }
}

#[test]
fn a_new_leader_waits_for_the_batch_that_the_former_one_has_refused() {
    assert_eq!(Leader::new().send_all([1, 2, 0, 1, 2]), [WAIT, WAIT, Ok(()), Ok(()), Ok(())]);
    assert_eq!(Leader::new().send_all([41, 40, 40, 41]), [WAIT, WAIT, Ok(()), Ok(())]);
}

#[test]
fn a_forgotten_producer_continues_after_one_retry() {
    assert_eq!(Leader::new().send_all([40, 41, 40, 41]), [WAIT, WAIT, Ok(()), Ok(())]);
}

#[test]
fn a_producer_that_gives_up_its_first_batch_continues() {
    let leader = Leader::new();
    leader.refuse(7, 0, NotLeaderOrFollower);
    assert_eq!(leader.send_all([1, 1, 1, 2]), [WAIT, WAIT, Ok(()), Ok(())]);
}

#[test]
fn refused_producers_count_for_the_limit_until_they_expire() {
    let leader = Leader::new();
    leader.0.producer_budget.set_bytes_max(1000);
    (100..10_000).for_each(|producer| leader.refuse(producer, 0, KafkaStorageError));
    assert_eq!(leader.send(0), WAIT);
    leader.0.producer_budget.set_bytes_max(1100);
    assert!(!leader.0.producer_budget.is_exceeded(), "the limit has bounded them");
    leader.0.producer_budget.set_bytes_max(1000);
    for is_kept in [true, false] {
        leader.0.hosted.expire_producers(WallMs(NOW_MS));
        assert_eq!(leader.0.producer_budget.is_exceeded(), is_kept);
    }
    assert_eq!(leader.send(0), Ok(()));
}
