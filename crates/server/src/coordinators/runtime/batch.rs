//! The batch for the records of a decision.

use kalda_coordinator::CoordinatorRecord;
use kalda_model::{ProducerEpoch, ProducerId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchBuilder, BatchOptions, Producer, ValidBatch};

pub(super) fn batch(
    records: &[CoordinatorRecord],
    producer: Option<(ProducerId, ProducerEpoch)>,
    now_ms: WallMs,
) -> Result<ValidBatch<'static>, ErrorCode> {
    let mut options = BatchOptions::default();
    if let Some((id, epoch)) = producer {
        // Without sequence numbers: the coordinator ensures the order, not the producer.
        options.producer = Producer { id, epoch, ..Producer::NONE };
        options.is_transactional = true;
    }
    let mut batch = BatchBuilder::new(options);
    for record in records {
        batch.append(now_ms.0, Some(&record.key), record.value.as_deref(), &[]);
    }
    let bytes = batch.build().map_err(|_| ErrorCode::UnknownServerError)?;
    ValidBatch::own(bytes).map_err(|_| ErrorCode::UnknownServerError)
}
