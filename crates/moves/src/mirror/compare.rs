//! Turns a batch of the source into that of the target, and tells whether two batches are the same.

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::ProducerId;
use kalda_records::{BatchIter, BatchView, MalformedBatch, Producer, with_producer};

use super::ProducerIds;
use crate::restore::each_record;

/// How two batches at the same place relate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Likeness {
    Same,
    /// Compaction has removed records from one of them. The others are the same.
    Compacted,
    Different,
}

/// The whole batches of a fetch response, up to the first that cannot be used. That one is an error
/// only if it is the first, so that all before it are copied.
pub(super) fn batches(records: &Bytes, ids: Option<ProducerIds>) -> Result<Vec<Bytes>, String> {
    let mut whole = Vec::new();
    for batch in BatchIter::new(records) {
        let usable = match batch {
            Ok(view) => with_ids(&view, records, ids),
            Err(MalformedBatch::Incomplete { .. }) => break,
            Err(error) => Err(format!("a batch is damaged: {error}")),
        };
        match usable {
            Ok(batch) => whole.push(batch),
            Err(problem) if whole.is_empty() => return Err(problem),
            Err(_) => break,
        }
    }
    Ok(whole)
}

fn with_ids(view: &BatchView<'_>, all: &Bytes, ids: Option<ProducerIds>) -> Result<Bytes, String> {
    // A new checksum must not hide damage.
    if !view.is_intact() || view.last_offset_delta() < 0 {
        return Err(format!("the batch at offset {} is damaged", view.base_offset()));
    }
    let id = view.producer_id().own().0;
    match ids.filter(|_| id >= 0) {
        Some(ids) if id >= ids.count => {
            Err(format!("the producer id {id} is above the {} ids of the mirror", ids.count))
        }
        Some(ids) if ids.first > 0 => {
            let (epoch, base_sequence) = (view.producer_epoch(), view.base_sequence());
            let moved = view.producer_id().with_own(ProducerId(ids.first + id));
            let id =
                moved.ok_or_else(|| format!("the producer id {id} is too high in this cluster"))?;
            let producer = Producer { id, epoch, base_sequence };
            Ok(with_producer(view.bytes(), producer))
        }
        _ => Ok(all.slice_ref(view.bytes())),
    }
}

/// Compaction keeps the offsets and the producer of a batch, but may change all else in its header.
pub(super) fn likeness(one: &BatchView<'_>, other: &BatchView<'_>) -> Likeness {
    let identity = |it: &BatchView<'_>| {
        (it.base_offset(), it.next_offset(), it.producer_id(), it.producer_epoch(), it.is_control())
    };
    if identity(one) != identity(other) {
        return Likeness::Different;
    }
    if one.crc() == other.crc() {
        return Likeness::Same;
    }
    let (Ok(one), Ok(other)) = (contents(one), contents(other)) else { return Likeness::Different };
    if one == other {
        Likeness::Same
    } else if one.iter().all(|(offset, it)| other.get(offset).is_none_or(|same| same == it)) {
        Likeness::Compacted
    } else {
        Likeness::Different
    }
}

type Content = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

fn contents(view: &BatchView<'_>) -> Result<BTreeMap<i64, Content>, String> {
    let mut all = BTreeMap::new();
    each_record(view, |it| {
        all.insert(it.offset.0, (it.timestamp, it.key.map(Vec::from), it.value.map(Vec::from)));
        Ok(true)
    })?;
    Ok(all)
}
