//! The content of a file: what the process sees, what is durable, and what a power cut leaves.

use std::collections::BTreeMap;

use super::View;
use crate::chance::Chance;

/// The size of a sector, which is written atomically.
const BLOCK: usize = 512;

#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) now: Vec<u8>,
    pub(super) durable: Vec<u8>,
    /// The changes since the last sync.
    pub(super) changes: Vec<Change>,
    /// The time of the last write, in milliseconds since 1970.
    pub(super) modified_ms: i64,
}

#[derive(Debug)]
pub(super) enum Change {
    Write(usize, Vec<u8>),
    Len(usize),
}

impl Content {
    pub(super) fn of(&self, view: View) -> &[u8] {
        match view {
            View::Now => &self.now,
            View::Durable => &self.durable,
        }
    }

    /// What a snapshot of the disk has of the file.
    pub(super) fn synced(&self) -> Self {
        let (now, durable) = (self.durable.clone(), self.durable.clone());
        Self { now, durable, changes: Vec::new(), modified_ms: self.modified_ms }
    }

    pub(super) fn write(&mut self, bytes: &[u8], position: usize) {
        write(&mut self.now, bytes, position);
        self.changes.push(Change::Write(position, bytes.to_vec()));
    }

    pub(super) fn set_len(&mut self, len: usize) {
        set_len(&mut self.now, len);
        self.changes.push(Change::Len(len));
    }

    pub(super) fn sync(&mut self) {
        for change in std::mem::take(&mut self.changes) {
            match change {
                Change::Write(position, bytes) => write(&mut self.durable, &bytes, position),
                Change::Len(len) => set_len(&mut self.durable, len),
            }
        }
    }

    /// Keeps the synced content and a part of the later changes.
    pub(super) fn cut_power(&mut self, chance: &Chance, is_ordered: bool) {
        let changes = std::mem::take(&mut self.changes);
        match is_ordered {
            true => self.keep_first(changes, chance),
            false => self.keep_sectors(&changes, chance),
        }
        self.now = self.durable.clone();
    }

    /// Keeps the first changes and some sectors of the next one.
    fn keep_first(&mut self, changes: Vec<Change>, chance: &Chance) {
        let whole = chance.index(changes.len() + 1);
        for (number, change) in changes.into_iter().enumerate() {
            match change {
                Change::Write(position, bytes) if number < whole => {
                    write(&mut self.durable, &bytes, position);
                }
                Change::Len(len) if number < whole => set_len(&mut self.durable, len),
                Change::Write(position, bytes) if number == whole => {
                    for (at, block) in blocks(position, &bytes) {
                        if chance.percent(50) {
                            write(&mut self.durable, block, at);
                        }
                    }
                }
                Change::Write(..) | Change::Len(_) => {}
            }
        }
    }

    /// Keeps a random number of the writes to each sector. Sectors are written from memory, so a
    /// write never survives without the earlier ones to its sector. Truncations are lost.
    fn keep_sectors(&mut self, changes: &[Change], chance: &Chance) {
        let pieces = || {
            let writes = changes.iter().filter_map(|change| match change {
                Change::Write(position, bytes) => Some((*position, &bytes[..])),
                Change::Len(_) => None,
            });
            writes.flat_map(|(position, bytes)| blocks(position, bytes))
        };
        let mut left = BTreeMap::<usize, usize>::new();
        for (at, _) in pieces() {
            *left.entry(at / BLOCK).or_default() += 1;
        }
        for count in left.values_mut() {
            *count = chance.index(*count + 1);
        }
        for (at, block) in pieces() {
            let left = left.get_mut(&(at / BLOCK)).expect("each piece was counted");
            if *left > 0 {
                *left -= 1;
                write(&mut self.durable, block, at);
            }
        }
    }
}

/// Without optimisation, `Vec::resize` writes each byte on its own.
fn set_len(content: &mut Vec<u8>, len: usize) {
    content.truncate(len);
    content.append(&mut vec![0; len - content.len()]);
}

fn write(content: &mut Vec<u8>, bytes: &[u8], position: usize) {
    let end = position + bytes.len();
    if content.len() < end {
        set_len(content, end);
    }
    content[position..end].copy_from_slice(bytes);
}

/// Splits bytes at sector boundaries.
fn blocks(mut position: usize, mut bytes: &[u8]) -> Vec<(usize, &[u8])> {
    let mut cut = Vec::new();
    while !bytes.is_empty() {
        let len = bytes.len().min(BLOCK - position % BLOCK);
        cut.push((position, &bytes[..len]));
        position += len;
        bytes = &bytes[len..];
    }
    cut
}
