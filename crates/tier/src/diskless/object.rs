//! The content of an object: batches as producers have sent them, each after its topic id and its
//! partition. A reader checks both, so a reference never yields records of another partition.
//!
//! A list of the batches follows, for a recovery without the disks. An entry has the same topic id and partition, the
//! first offset that the log has a placeholder for, and the placeholder of the batch. The last eight bytes are the
//! size of the list and its CRC-32C.

use std::ops::Range;

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset, TopicId};
use kalda_records::placeholder::{self, Keeps, ObjectId, Reference, Unrestorable};
use kalda_records::{BatchView, ValidBatch, crc32c, stamp};

use crate::PartitionKey;

const OWNER_LEN: usize = 16 + 4;
const FOOTER_LEN: usize = 4 + 4;
/// No log reaches this offset, and sums below it do not overflow.
pub(super) const OFFSET_MAX: i64 = 1 << 62;
/// Objects from this number on have a list. Earlier releases count from 0, and their objects end with bytes of a client.
pub const LISTED_FROM: i64 = 1 << 32;

/// What the leader knows about a batch before its upload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Expected {
    /// The partition.
    pub partition: PartitionKey,
    /// Below this offset, the log has no placeholder.
    pub start: Offset,
    /// The offset that the batch gets, unless an earlier batch is refused or a marker comes between.
    pub offset: Offset,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
}

/// An entry of the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listed {
    /// [`Expected::partition`].
    pub partition: PartitionKey,
    /// [`Expected::start`].
    pub start: Offset,
    /// An intact placeholder, with the expected offset and the leader epoch.
    pub placeholder: Bytes,
    /// The reference in it.
    pub reference: Reference,
}

/// An object that is being filled.
#[derive(Debug)]
pub struct ObjectWriter {
    id: ObjectId,
    keeps: Keeps,
    bytes: Vec<u8>,
    list: Vec<u8>,
}

impl ObjectWriter {
    /// An empty object for batches of about `len` bytes.
    #[must_use]
    pub fn new(id: ObjectId, keeps: Keeps, len: usize) -> Self {
        Self { id, keeps, bytes: Vec::with_capacity(len + len / 16), list: Vec::new() }
    }

    /// Adds a batch, and returns its placeholder.
    ///
    /// # Errors
    /// The batch cannot have one.
    pub fn add(
        &mut self,
        Expected { partition, start, offset, leader_epoch }: Expected,
        batch: &[u8],
    ) -> Result<(ValidBatch<'static>, Reference), Unrestorable> {
        let failed = |why: &dyn ToString| Unrestorable(why.to_string());
        let view = BatchView::new(batch).map_err(|why| failed(&why))?;
        let reference = Reference {
            object: self.id,
            position: self.bytes.len().try_into().map_err(|why| failed(&why))?,
            len: (OWNER_LEN + batch.len()).try_into().map_err(|why| failed(&why))?,
        };
        let placeholder = placeholder::placeholder(&view, &reference, self.keeps)?;
        self.bytes.extend(owner(partition));
        self.bytes.extend_from_slice(batch);
        self.list.extend(owner(partition).into_iter().chain(start.0.to_be_bytes()));
        let at = self.list.len();
        self.list.extend_from_slice(&placeholder);
        stamp(&mut self.list[at..], offset, leader_epoch);
        Ok((ValidBatch::own(placeholder).map_err(|why| failed(&why))?, reference))
    }

    /// The bytes to upload.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        self.bytes.extend_from_slice(&self.list);
        self.bytes.extend((self.list.len() as u32).to_be_bytes());
        self.bytes.extend(crc32c(&self.list).to_be_bytes());
        self.bytes.into()
    }
}

/// How many bytes at the end of an object [`list`] needs. `tail` is any end of the object.
#[must_use]
pub fn list_len(tail: &[u8]) -> Option<u64> {
    let [len @ .., _, _, _, _] = *tail.last_chunk::<FOOTER_LEN>()?;
    Some(u64::from(u32::from_be_bytes(len)) + FOOTER_LEN as u64)
}

/// The list in the last bytes of the object `id`. `None` if it is damaged.
#[must_use]
pub fn list(id: ObjectId, tail: &[u8]) -> Option<Vec<Listed>> {
    let first = tail.len().checked_sub(list_len(tail)?.try_into().ok()?)?;
    let (mut rest, footer) = tail[first..].split_last_chunk::<FOOTER_LEN>()?;
    if footer[4..] != crc32c(rest).to_be_bytes() {
        return None;
    }
    let mut all = Vec::new();
    while !rest.is_empty() {
        let (topic, after) = rest.split_first_chunk()?;
        let (index, after) = after.split_first_chunk()?;
        let (start, after) = after.split_first_chunk()?;
        let view = BatchView::new(after).ok().filter(BatchView::is_intact)?;
        if !(0..OFFSET_MAX).contains(&view.base_offset().0) || view.last_offset_delta() < 0 {
            return None;
        }
        all.push(Listed {
            partition: (TopicId::from_bytes(*topic), i32::from_be_bytes(*index)),
            start: Offset(i64::from_be_bytes(*start)),
            placeholder: Bytes::copy_from_slice(view.bytes()),
            reference: Reference::of(&view).filter(|it| it.object == id)?,
        });
        rest = &after[view.size()..];
    }
    Some(all)
}

/// The size of the batch that a reference names.
#[must_use]
pub fn stored_len(reference: &Reference) -> u64 {
    u64::from(reference.len).saturating_sub(OWNER_LEN as u64)
}

/// Adds to `out` the batch for a placeholder of `partition`. `stored` are the bytes at its reference.
///
/// # Errors
/// These are other bytes than the leader has written.
pub fn restore(
    partition: PartitionKey,
    placeholder: &BatchView<'_>,
    stored: &[u8],
    out: &mut Vec<u8>,
) -> Result<(), Unrestorable> {
    let batch = stored.strip_prefix(&owner(partition));
    let batch =
        batch.ok_or_else(|| Unrestorable("it has a batch of another partition".to_owned()))?;
    placeholder::restore(placeholder, batch, out)
}

/// The requests for these references. Neighbours share one.
pub fn joined(references: impl IntoIterator<Item = Reference>) -> Vec<(ObjectId, Range<u64>)> {
    let mut requests: Vec<(ObjectId, Range<u64>)> = Vec::new();
    for reference in references {
        let range = reference.range();
        match requests.last_mut() {
            Some((id, last)) if *id == reference.object && last.end == range.start => {
                last.end = range.end;
            }
            _ => requests.push((reference.object, range)),
        }
    }
    requests
}

fn owner((topic, index): PartitionKey) -> [u8; OWNER_LEN] {
    let mut owner = [0; OWNER_LEN];
    owner[..16].copy_from_slice(&topic.to_bytes());
    owner[16..].copy_from_slice(&index.to_be_bytes());
    owner
}
