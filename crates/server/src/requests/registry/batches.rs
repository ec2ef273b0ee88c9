//! Checks the schema ids in a batch of a producer. The data behind an id is not checked.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use kalda_partitions::hosted::{AppendRefused, HostedPartition};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchView, Compression, RecordIter, compression};
use kalda_registry::{Registry, Strategy};
use kalda_schemas::{Framed, Side};

use super::copy;
use crate::requests::broker::Broker;
use crate::requests::schema_checks::Checks;

enum Fault {
    Invalid(String),
    /// A newer state may have the id.
    Unknown(String),
}

/// # Errors
/// `INVALID_RECORD`, or an error that producers retry while the registry cannot be read.
pub(crate) async fn check_batch(
    broker: &Arc<Broker>,
    partition: &HostedPartition,
    checks: &Checks,
    records: &[u8],
) -> Result<(), AppendRefused> {
    let refused =
        |error, message| AppendRefused { error, message: Some(message), records: Vec::new() };
    let bytes_max = partition.with_log(|log, _| {
        log.config().max_decompressed_bytes.min(log.config().payload_bytes_max)
    })?;
    let batch = BatchView::new(records)
        .ok()
        .filter(BatchView::is_intact)
        .ok_or(ErrorCode::CorruptMessage)?;
    let check =
        |it: copy::Snapshot| first_fault(&it.registry, &partition.topic, checks, &batch, bytes_max);
    let result = match copy::recent(broker).await.map(check) {
        None | Some(Err(Fault::Unknown(_))) => check(
            copy::update(broker)
                .await
                .map_err(|error| refused(ErrorCode::NotEnoughReplicas, error.message))?,
        ),
        Some(result) => result,
    };
    result.map_err(|(Fault::Invalid(why) | Fault::Unknown(why))| {
        refused(ErrorCode::InvalidRecord, why)
    })
}

fn first_fault(
    registry: &Registry,
    topic: &str,
    checks: &Checks,
    batch: &BatchView<'_>,
    bytes_max: usize,
) -> Result<(), Fault> {
    let payload = payload(batch, bytes_max).map_err(Fault::Invalid)?;
    let mut admitted = BTreeSet::new();
    for (index, record) in RecordIter::new(&payload, &batch.header()).enumerate() {
        let record = record.map_err(|error| Fault::Invalid(error.to_string()))?;
        for ((side, data), class) in
            [(Side::Key, record.key), (Side::Value, record.value)].into_iter().zip(checks)
        {
            // A tombstone has no schema.
            let (Some(data), Some(class)) = (data, class) else { continue };
            let (name, header) = (
                side.name(),
                record.headers().flatten().filter(|it| it.key == side.header()).last(),
            );
            let Some(Framed { id, .. }) = Framed::read(data, header.and_then(|it| it.value)) else {
                return Err(Fault::Invalid(format!(
                    "The {name} of record {index} has no schema id, which confluent.{name}.schema.validation requires."
                )));
            };
            if admitted.insert((side, id))
                && !registry.admits(id, topic, side, Strategy::of_class(class))
            {
                let subject = Strategy::of_class(class).subject(topic, side);
                // An unknown id may be the first bytes of other data, and operators see this text.
                let schema = if registry.has_id(id) {
                    format!("the schema {id}")
                } else {
                    "an unknown schema id".to_owned()
                };
                return Err(Fault::Unknown(format!(
                    "The {name} of record {index} has {schema}, which is no version of the subject {subject}."
                )));
            }
        }
    }
    Ok(())
}

/// The records of a batch without compression.
pub(super) fn payload<'a>(
    batch: &BatchView<'a>,
    bytes_max: usize,
) -> Result<Cow<'a, [u8]>, String> {
    Ok(match batch.compression().ok_or("unknown compression codec")? {
        Compression::None => batch.payload().into(),
        codec => compression::decompress(codec, batch.payload(), bytes_max)
            .map_err(|error| error.to_string())?
            .into(),
    })
}
