//! Batches of idempotent producers that are sent to an alias.
//!
//! Under the producer's own id, the log of the source would take them for repetitions of the batches that
//! the producer sends to another name. See `docs/decisions/0042-views-are-empty-topics.md`.

use bytes::Bytes;
use kalda_metadata::{Image, TopicImage};
use kalda_model::{AliasTag, BrokerId, ProducerId};
use kalda_partitions::hosted::AppendRefused;
use kalda_protocol::ErrorCode;
use kalda_records::{BatchView, Producer, with_producer};

/// The id under which a partition's log knows a producer that writes to the topic `named`.
pub(super) fn producer_in_log(
    image: &Image,
    named: &TopicImage,
    index: i32,
    id: ProducerId,
) -> Result<ProducerId, AppendRefused> {
    let source = named.view.as_ref().and_then(|view| image.topics.by_name(&view.source));
    let Some(partition) = source.and_then(|source| source.partitions.get(&index)) else {
        return Ok(id);
    };
    // Any replica can become the leader that has to end the transaction.
    let knows = |id: &BrokerId| image.brokers.get(id).is_none_or(|it| it.level().is_kalda());
    if id.0 < 0 || !partition.replicas.iter().all(knows) {
        return Ok(id);
    }
    id.through(AliasTag::of(named.id)).ok_or_else(|| AppendRefused {
        message: Some(format!(
            "The producer id {id} is too high for an alias. Write to its source."
        )),
        ..ErrorCode::PolicyViolation.into()
    })
}

/// The batch with the id of [`producer_in_log`]; `None` if it stays as it is.
#[cold]
pub(super) fn batch_in_log(
    image: &Image,
    named: &TopicImage,
    index: i32,
    records: &[u8],
) -> Result<Option<Bytes>, AppendRefused> {
    // The append refuses anything else than one intact batch. A new checksum would hide the damage.
    let is_whole = |batch: &BatchView<'_>| batch.size() == records.len() && batch.is_intact();
    let idempotent = BatchView::new(records).ok().filter(|batch| batch.producer_id().0 >= 0);
    let Some(batch) = idempotent.filter(is_whole) else { return Ok(None) };
    let id = producer_in_log(image, named, index, batch.producer_id())?;
    let producer =
        Producer { id, epoch: batch.producer_epoch(), base_sequence: batch.base_sequence() };
    Ok((id != batch.producer_id()).then(|| with_producer(records, producer)))
}
