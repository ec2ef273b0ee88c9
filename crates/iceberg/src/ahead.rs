//! Decodes the values of a poll on all cores, before the converter adds their rows in order.

use std::collections::VecDeque;
use std::ops::Range;

use kalda_client::{ConsumedRecord, Offset};
use kalda_schemas::columns::{Cell, Cells};

use crate::cores;

/// With more jobs than threads, a thread that starts late holds up no other.
const JOBS_PER_THREAD: usize = 4;
/// A few bytes can decode to many cells. Above this total, the converter decodes one value at a time.
const BYTES_MAX: usize = 16 << 20;

/// Decoded values, in the order of their records.
#[derive(Default)]
pub(crate) struct Ahead(VecDeque<Block>);

#[derive(Default)]
struct Block {
    all: Cells,
    values: VecDeque<Decoded>,
}

/// One value of a block.
struct Decoded {
    place: (i32, Offset),
    cells: Range<usize>,
    bytes: Range<usize>,
    items: usize,
    is_rounded: bool,
}

impl Ahead {
    /// Leaves out the records for which `decode` returns `None`.
    pub(crate) fn of(
        records: &[ConsumedRecord],
        decode: impl Fn(&ConsumedRecord, &mut Cells) -> Option<()> + Sync,
    ) -> Self {
        let values = records.iter().filter_map(|record| record.value.as_deref());
        let threads = cores::threads_for(values.map(<[u8]>::len).sum());
        if threads == 1 {
            return Self::default();
        }
        let jobs = threads * JOBS_PER_THREAD;
        let block = |records: &[ConsumedRecord]| {
            let (mut block, mut one) = (Block::default(), Cells::default());
            for record in records {
                one.clear();
                let decoded = decode(record, &mut one);
                if size(&block.all) + size(&one) > BYTES_MAX / jobs {
                    break;
                }
                if decoded.is_some() {
                    block.push(record, &one);
                }
            }
            block
        };
        Self(cores::spread(threads, records.chunks(records.len().div_ceil(jobs)), block).into())
    }

    /// Appends the value of the record to the `row`. Returns false if it is not the next one here.
    pub(crate) fn take(&mut self, record: &ConsumedRecord, row: &mut Cells) -> bool {
        while self.0.pop_front_if(|block| block.values.is_empty()).is_some() {}
        let Some(Block { all, values }) = self.0.front_mut() else { return false };
        let Some(value) = values.pop_front_if(|value| value.place == place(record)) else {
            return false;
        };
        row.cells.extend_from_slice(&all.cells[value.cells]);
        row.bytes.extend_from_slice(&all.bytes[value.bytes]);
        row.items += value.items;
        row.is_rounded |= value.is_rounded;
        true
    }
}

impl Block {
    fn push(&mut self, record: &ConsumedRecord, value: &Cells) {
        let (cells, bytes) = (self.all.cells.len(), self.all.bytes.len());
        self.all.cells.extend_from_slice(&value.cells);
        self.all.bytes.extend_from_slice(&value.bytes);
        self.values.push_back(Decoded {
            place: place(record),
            cells: cells..self.all.cells.len(),
            bytes: bytes..self.all.bytes.len(),
            items: value.items,
            is_rounded: value.is_rounded,
        });
    }
}

fn place(record: &ConsumedRecord) -> (i32, Offset) {
    (record.partition.partition, record.offset)
}

fn size(cells: &Cells) -> usize {
    cells.cells.len() * size_of::<Cell>() + cells.bytes.len()
}
