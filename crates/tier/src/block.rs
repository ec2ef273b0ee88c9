//! The batches of one block, checked once when they arrive from the store.
//!
//! A damaged batch is an error for its offsets only. It is never skipped silently.

use std::ops::Range;

use kalda_model::Offset;
use kalda_records::{BatchView, MalformedBatch};
use kalda_storage::{Placed, ReadOptions};

/// The size from which a stretch gets no more batches. A read looks at the headers of two stretches.
const STRETCH_BYTES: usize = 16 << 10;

/// Where the intact batches of a block are. The bytes are kept elsewhere.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Block {
    stretches: Vec<Stretch>,
    /// Whether damaged bytes follow the last stretch.
    ends_damaged: bool,
    /// The number of bytes that belong to the block.
    pub len: usize,
    /// The size of the next batch, if the bytes end within it.
    pub cut_batch_len: Option<usize>,
    /// Whether a batch belongs to a transaction.
    pub has_transactions: bool,
}

/// Intact batches that follow each other.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Stretch {
    bytes: Range<usize>,
    offsets: Range<Offset>,
    follows_damage: bool,
}

/// The result of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Selected {
    /// Whole batches.
    Batches {
        /// Their place in the block.
        bytes: Range<usize>,
        /// From the base offset of the first to the end of the last.
        offsets: Range<Offset>,
    },
    /// The limits allow no batch.
    Nothing,
    /// All batches of the block are before the offset.
    Beyond,
    /// The offset may be in a damaged batch.
    Damaged,
}

impl Block {
    /// Checks the batches in `bytes`, which must be within `offsets`. `room` is the distance to the next
    /// known batch: an incomplete batch that fits is left for the next block.
    #[must_use]
    pub fn check(bytes: &[u8], offsets: &Range<Offset>, room: usize) -> Self {
        let mut block = Self::default();
        let mut next = offsets.start;
        // The next batch must confirm the base offset of this one, which no checksum covers.
        let mut unconfirmed: Option<Stretch> = None;
        while block.len < bytes.len() {
            let batch = match BatchView::new(&bytes[block.len..]) {
                Ok(batch) => batch,
                Err(error) => {
                    block.add(unconfirmed.take());
                    match error {
                        MalformedBatch::Incomplete { needed } if block.len + needed <= room => {
                            block.cut_batch_len = Some(needed);
                        }
                        _ => (block.ends_damaged, block.len) = (true, bytes.len()),
                    }
                    break;
                }
            };
            let place = block.len..block.len + batch.size();
            block.len = place.end;
            if !batch.is_intact() || !is_within(&batch, offsets) {
                block.add(unconfirmed.take());
                block.ends_damaged = true;
            } else if batch.base_offset() < next {
                next = unconfirmed.take().map_or(next, |_| block.end().unwrap_or(offsets.start));
                block.ends_damaged = true;
            } else {
                block.add(unconfirmed.take());
                block.has_transactions |= batch.is_transactional();
                next = batch.next_offset();
                let follows_damage = std::mem::take(&mut block.ends_damaged);
                let offsets = batch.base_offset()..next;
                unconfirmed = Some(Stretch { bytes: place, offsets, follows_damage });
            }
        }
        block.add(unconfirmed);
        block
    }

    /// The base offset of the first intact batch.
    #[must_use]
    pub fn start(&self) -> Option<Offset> {
        self.stretches.first().map(|stretch| stretch.offsets.start)
    }

    /// The offset after the last intact batch.
    #[must_use]
    pub fn end(&self) -> Option<Offset> {
        self.stretches.last().map(|stretch| stretch.offsets.end)
    }

    /// Finds the batches from `from` on. `headers` reads the headers in a part of the block.
    ///
    /// # Errors
    /// That of `headers`.
    pub fn select<E>(
        &self,
        from: Offset,
        options: ReadOptions,
        headers: impl Fn(Range<usize>) -> Result<Vec<Placed>, E>,
    ) -> Result<Selected, E> {
        let index = self.stretches.partition_point(|stretch| stretch.offsets.end <= from);
        let Some(first) = self.stretches.get(index) else {
            return Ok(if self.ends_damaged { Selected::Damaged } else { Selected::Beyond });
        };
        if first.follows_damage && from < first.offsets.start {
            return Ok(Selected::Damaged);
        }
        let batches = |stretch: &Stretch| {
            let base = stretch.bytes.start;
            Ok(headers(stretch.bytes.clone())?.into_iter().map(
                move |Placed { position, header }| {
                    let start = base + position as usize;
                    (start..start + header.size, header.base_offset..header.last_offset().plus(1))
                },
            ))
        };
        let Some((mut bytes, mut offsets)) = batches(first)?.find(|(_, it)| it.end > from) else {
            return Ok(Selected::Damaged);
        };
        if offsets.end > options.upper || bytes.len() > options.max_bytes && !options.min_one_batch
        {
            return Ok(Selected::Nothing);
        }
        let limit = bytes.start.saturating_add(options.max_bytes);
        let fits = |bytes: &Range<usize>, offsets: &Range<Offset>| {
            bytes.end <= limit && offsets.end <= options.upper
        };
        let later = self.stretches[index + 1..].iter().take_while(|it| !it.follows_damage);
        for stretch in std::iter::once(first).chain(later) {
            if fits(&stretch.bytes, &stretch.offsets) {
                (bytes.end, offsets.end) = (stretch.bytes.end, stretch.offsets.end);
                continue;
            }
            let last = batches(stretch)?.take_while(|(bytes, offsets)| fits(bytes, offsets)).last();
            if let Some((last, its_offsets)) = last.filter(|(last, _)| last.end > bytes.end) {
                (bytes.end, offsets.end) = (last.end, its_offsets.end);
            }
            break;
        }
        Ok(Selected::Batches { bytes, offsets })
    }

    fn add(&mut self, batch: Option<Stretch>) {
        let Some(batch) = batch else { return };
        match self.stretches.last_mut() {
            Some(last) if !batch.follows_damage && last.bytes.len() < STRETCH_BYTES => {
                (last.bytes.end, last.offsets.end) = (batch.bytes.end, batch.offsets.end);
            }
            _ => self.stretches.push(batch),
        }
    }
}

/// Whether a batch has offsets, and all of them are among these.
pub(crate) fn is_within(batch: &BatchView<'_>, offsets: &Range<Offset>) -> bool {
    offsets.start <= batch.base_offset()
        && (batch.base_offset()..offsets.end).contains(&batch.last_offset())
}
