//! What only the log of a diskless partition knows: which batches the leader has accepted, their offsets and append times,
//! the transaction markers, and the log start. The leader copies that to the store in parts, without keys and values.

use std::fmt;

use bytes::Bytes;
use kalda_model::{Offset, ProducerEpoch, ProducerId};
use kalda_records::placeholder::{ObjectId, Reference};
use kalda_records::{BatchBuilder, BatchOptions, BatchView, EndTxnMarker, NO_SEQUENCE, Producer};
use serde::{Deserialize, Serialize};

use super::object::OFFSET_MAX;

/// The end of a part's key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct PartName {
    /// Each generation describes the log from its start, and replaces the earlier ones when it is complete.
    pub generation: u32,
    /// Counts the parts of a generation.
    pub number: u32,
}

/// The committed batches between two offsets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct IndexPart {
    /// The tenure of the store's mark.
    pub tenure: String,
    /// The log start offset.
    pub log_start: i64,
    /// The first offset, which is 0 in the first part of a generation.
    pub from: i64,
    /// The offset after the last.
    pub to: i64,
    /// The leader epoch of the last batch.
    pub last_epoch: Option<i32>,
    /// Whether it reaches the end that the log had when its generation began.
    pub is_complete: bool,
    entries: Vec<Entry>,
}

/// The parts of one generation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Index {
    /// The log start offset.
    pub start: Offset,
    pub(super) end: Offset,
    pub(super) entries: Vec<Entry>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) content: Content,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Content {
    Batch { at: Address, append_ms: Option<i64> },
    Marker(Marker),
}

/// The three numbers of an object, and a position in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct Address(i32, i64, i64, u32);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Marker {
    producer_id: i64,
    producer_epoch: i16,
    committed: bool,
    coordinator_epoch: i32,
    time_ms: i64,
}

impl PartName {
    /// `None` for a key that Kalda has not written.
    #[must_use]
    pub fn at(key: &str) -> Option<Self> {
        let (generation, number) = key.rsplit('/').next()?.split_once('-')?;
        Some(Self { generation: generation.parse().ok()?, number: number.parse().ok()? })
    }
}

impl fmt::Display for PartName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.generation, self.number)
    }
}

impl IndexPart {
    /// The first part of a generation, without a batch.
    #[must_use]
    pub fn first(tenure: String) -> Self {
        Self { tenure, ..Self::default() }
    }

    /// The part after this one, without a batch.
    #[must_use]
    pub fn following(&self) -> Self {
        Self { tenure: self.tenure.clone(), from: self.to, entries: Vec::new(), ..*self }
    }

    /// Adds the next batch of the log. Records on the disk leave a gap.
    pub fn add(&mut self, batch: &BatchView<'_>) {
        let (offset, leader_epoch) = (batch.base_offset().0, batch.leader_epoch().0);
        (self.to, self.last_epoch) = (batch.next_offset().0, Some(leader_epoch));
        let append_ms = batch.header().append_time();
        let content = match batch.is_control() {
            true => Marker::of(batch).map(Content::Marker),
            false => {
                Reference::of(batch).map(|it| Content::Batch { at: Address::of(it), append_ms })
            }
        };
        self.entries.extend(content.map(|content| Entry { offset, leader_epoch, content }));
    }

    /// Whether it has about a megabyte.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.entries.len() >= 10_000
    }
}

impl Index {
    /// Joins parts up to the first that is lost, which may have had an abort marker. `None` unless they are complete.
    #[must_use]
    pub fn of(parts: Vec<IndexPart>) -> Option<Self> {
        let (mut index, mut is_complete) = (Self::default(), false);
        for part in parts {
            if part.from > index.end.0 || part.to.max(part.log_start) >= OFFSET_MAX {
                break;
            }
            // The parts of two leaders can overlap.
            let new = index.end.0..part.to;
            index.entries.extend(part.entries.into_iter().filter(|it| new.contains(&it.offset)));
            index.start = index.start.max(Offset(part.log_start));
            index.end = index.end.max(Offset(part.to));
            is_complete |= part.is_complete;
        }
        is_complete.then_some(index)
    }
}

impl Address {
    pub(super) fn of(reference: Reference) -> Self {
        let ObjectId { broker, epoch, number } = reference.object;
        Self(broker, epoch, number, reference.position)
    }
}

impl Marker {
    fn of(batch: &BatchView<'_>) -> Option<Self> {
        let EndTxnMarker { committed, coordinator_epoch } = EndTxnMarker::of(batch)?;
        let (producer_id, producer_epoch) = (batch.producer_id().0, batch.producer_epoch().0);
        let time_ms = batch.max_timestamp();
        Some(Self { producer_id, producer_epoch, committed, coordinator_epoch, time_ms })
    }

    pub(super) fn batch(self) -> Bytes {
        let (id, epoch) = (ProducerId(self.producer_id), ProducerEpoch(self.producer_epoch));
        let mut batch = BatchBuilder::new(BatchOptions {
            producer: Producer { id, epoch, base_sequence: NO_SEQUENCE },
            is_transactional: true,
            is_control: true,
            ..BatchOptions::default()
        });
        let marker =
            EndTxnMarker { committed: self.committed, coordinator_epoch: self.coordinator_epoch };
        batch.append(self.time_ms, Some(&marker.key()), Some(&marker.value()), &[]);
        batch.build().expect("nothing is compressed")
    }
}
