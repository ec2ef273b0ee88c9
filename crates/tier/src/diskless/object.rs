//! The content of an object: batches as producers have sent them, each after its topic id and its
//! partition. A reader checks both, so a reference never yields records of another partition.

use std::ops::Range;

use bytes::Bytes;
use kalda_records::placeholder::{self, Keeps, ObjectId, Reference, Unrestorable};
use kalda_records::{BatchView, ValidBatch};

use crate::PartitionKey;

const OWNER_LEN: usize = 16 + 4;

/// An object that is being filled.
#[derive(Debug)]
pub struct ObjectWriter {
    id: ObjectId,
    keeps: Keeps,
    bytes: Vec<u8>,
}

impl ObjectWriter {
    /// An empty object for batches of about `len` bytes.
    #[must_use]
    pub fn new(id: ObjectId, keeps: Keeps, len: usize) -> Self {
        Self { id, keeps, bytes: Vec::with_capacity(len + len / 16) }
    }

    /// Adds a batch, and returns its placeholder.
    ///
    /// # Errors
    /// The batch cannot have one.
    pub fn add(
        &mut self,
        partition: PartitionKey,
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
        Ok((ValidBatch::own(placeholder).map_err(|why| failed(&why))?, reference))
    }

    /// The bytes to upload.
    #[must_use]
    pub fn finish(self) -> Bytes {
        self.bytes.into()
    }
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
