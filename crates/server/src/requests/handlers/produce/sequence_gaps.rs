//! Gives a batch the error of its predecessor, if that batch was refused for a passing reason.
//!
//! A producer has up to five batches in flight. If a partition refuses one and then recovers, the next is out of order.
//! librdkafka reacts with a new epoch, and sends the unconfirmed batches of all partitions again as new ones. See
//! `rd_kafka_handle_idempotent_Produce_error` in <https://github.com/confluentinc/librdkafka/blob/master/src/rdkafka_request.c>.

use std::collections::BTreeMap;

use kalda_model::{ProducerEpoch, ProducerId, Uuid};
use kalda_partitions::hosted::AppendRefused;
use kalda_protocol::ErrorCode;
use kalda_protocol::produce::ProducePartitionView;
use kalda_records::{BatchView, NO_SEQUENCE, sequence_plus};

/// Most gaps get no successor, so a connection forgets all from time to time.
const GAPS_MAX: usize = 4096;

/// The errors that one connection has got, by the batch that would follow.
#[derive(Debug, Default)]
pub(crate) struct SequenceGaps(BTreeMap<Successor, ErrorCode>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    topic: Uuid,
    partition: i32,
    producer: ProducerId,
    epoch: ProducerEpoch,
    sequence: i32,
}

impl SequenceGaps {
    /// The error to send. A gap excuses its successor once, so a producer that does not fill the gap learns of it.
    pub(super) fn on_refused(
        &mut self,
        topic: Uuid,
        data: &ProducePartitionView<'_>,
        mut refused: AppendRefused,
    ) -> AppendRefused {
        let batch = data.records.and_then(|it| BatchView::new(it).ok());
        let Some(batch) = batch.filter(|it| it.base_sequence() > NO_SEQUENCE && it.count() > 0)
        else {
            return refused;
        };
        let this = Successor {
            topic,
            partition: data.index,
            producer: batch.producer_id(),
            epoch: batch.producer_epoch(),
            sequence: batch.base_sequence(),
        };
        if let Some(earlier) = self.0.remove(&this)
            && refused.error == ErrorCode::OutOfOrderSequenceNumber
        {
            refused = earlier.into();
        }
        if refused.error.is_retriable() {
            if self.0.len() >= GAPS_MAX {
                self.0.clear();
            }
            let sequence = sequence_plus(this.sequence, batch.count());
            self.0.insert(Successor { sequence, ..this }, refused.error);
        }
        refused
    }
}
