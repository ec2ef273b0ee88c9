//! Sorted runs of entries in scratch files. A lookup reads one small block of each run, and runs of similar size are
//! merged, so there are few.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use super::entry::{Entry, Hash};

/// The entries that a lookup reads together. Each block takes four bytes of memory.
const BLOCK_LEN: usize = 16;
/// The entries that a merge reads or writes together.
const CHUNK_LEN: usize = 128 * BLOCK_LEN;
/// The entries that are sorted in memory.
const PENDING_MAX: usize = 1 << 20;
/// A run of this length needs no file.
const IN_MEMORY_MAX: usize = 1024;
/// A run is merged with the later ones unless it is so many times as long as they are.
const GROWTH: usize = 4;
/// Each run has an open file.
const RUNS_MAX: usize = 256;

/// Creates a file without a name that will get at most so many bytes.
pub(crate) type Scratch = dyn Fn(u64) -> io::Result<File> + Send + Sync;

#[derive(Default)]
pub(super) struct Runs {
    /// The oldest first.
    runs: Vec<Run>,
    /// No lookup finds these before [`Self::settle`].
    pub(super) pending: Vec<Entry>,
}

struct Run {
    content: Content,
    len: usize,
    /// The start of the first hash of each block.
    fences: Vec<u32>,
}

enum Content {
    Memory(Vec<Entry>),
    File(File),
}

/// Reads a run from its beginning.
struct Cursor<'a> {
    run: &'a Run,
    /// The place of the next chunk.
    next: usize,
    chunk: std::vec::IntoIter<Entry>,
}

impl Runs {
    /// Flushes the pending entries if they are many. After an error, all entries are still there.
    pub(super) async fn spill(&mut self, scratch: &Scratch) -> io::Result<()> {
        match self.pending.len() >= PENDING_MAX {
            true if self.runs.len() >= RUNS_MAX => self.settle(scratch, |_| true).await,
            true => self.flush(scratch),
            false => Ok(()),
        }
    }

    /// Makes all entries visible. A merge keeps only those that are live.
    pub(super) async fn settle(
        &mut self,
        scratch: &Scratch,
        is_live: impl Fn(&Entry) -> bool,
    ) -> io::Result<()> {
        self.flush(scratch)?;
        let (mut later, mut first) = (0, None);
        for (at, run) in self.runs.iter().enumerate().rev() {
            first = (later > 0 && run.len < later * GROWTH).then_some(at).or(first);
            later += run.len;
        }
        if let Some(first) = first {
            let merged = merge(&self.runs[first..], scratch, is_live).await?;
            self.runs.truncate(first);
            self.runs.push(merged);
        }
        Ok(())
    }

    /// Calls `visit` for each entry with one of the `wanted` hashes, which are sorted.
    pub(super) fn find<T>(
        &self,
        wanted: &[(Hash, T)],
        mut visit: impl FnMut(&T, &Entry),
    ) -> io::Result<()> {
        for run in &self.runs {
            let (mut loaded, mut entries) = (0..0, Vec::new());
            for (hash, label) in wanted {
                let range = run.range_of(hash);
                if range != loaded {
                    (entries, loaded) = (run.read(range.clone())?, range);
                }
                let first = entries.partition_point(|entry| entry.start() < hash.start());
                let near =
                    entries[first..].iter().take_while(|entry| entry.start() == hash.start());
                near.filter(|entry| entry.hash() == *hash).for_each(|entry| visit(label, entry));
            }
        }
        Ok(())
    }

    /// The live entries that share their hash with another one, grouped by that hash.
    pub(super) async fn repeated(
        &self,
        is_live: impl Fn(&Entry) -> bool,
    ) -> io::Result<Vec<Vec<Entry>>> {
        let (mut all, mut near) = (Vec::new(), Vec::<Entry>::new());
        let mut close = |near: &mut Vec<Entry>| {
            if near.len() > 1 {
                near.retain(&is_live);
                near.sort_unstable_by_key(Entry::hash);
                let groups = near.chunk_by(|one, next| one.hash() == next.hash());
                all.extend(groups.filter(|group| group.len() > 1).map(<[Entry]>::to_vec));
            }
            near.clear();
        };
        let add = |entry: Entry| {
            if near.last().is_some_and(|last| last.start() != entry.start()) {
                close(&mut near);
            }
            near.push(entry);
            Ok(())
        };
        in_order(&self.runs, add).await?;
        close(&mut near);
        Ok(all)
    }

    /// Frees the memory of the pending entries.
    pub(super) fn flush(&mut self, scratch: &Scratch) -> io::Result<()> {
        if !self.pending.is_empty() {
            self.pending.sort_unstable_by_key(Entry::start);
            let mut run = Run::with_room(self.pending.len(), scratch)?;
            self.pending.chunks(CHUNK_LEN).try_for_each(|chunk| run.append(chunk))?;
            self.runs.push(run);
            self.pending = Vec::new();
        }
        Ok(())
    }
}

async fn merge(
    runs: &[Run],
    scratch: &Scratch,
    is_live: impl Fn(&Entry) -> bool,
) -> io::Result<Run> {
    let mut merged = Run::with_room(runs.iter().map(|run| run.len).sum(), scratch)?;
    let mut chunk = Vec::new();
    let add = |entry: Entry| {
        chunk.extend(Some(entry).filter(&is_live));
        if chunk.len() == CHUNK_LEN {
            merged.append(&chunk)?;
            chunk.clear();
        }
        Ok(())
    };
    in_order(runs, add).await?;
    merged.append(&chunk).map(|()| merged)
}

/// Calls `visit` for all entries, ordered by the start of their hashes.
async fn in_order(runs: &[Run], mut visit: impl FnMut(Entry) -> io::Result<()>) -> io::Result<()> {
    let (mut cursors, mut heads, mut count) = (Vec::new(), BinaryHeap::new(), 0_usize);
    for run in runs {
        let mut cursor = Cursor { run, next: 0, chunk: Default::default() };
        heads.extend(cursor.peek()?.map(|start| Reverse((start, cursors.len()))));
        cursors.push(cursor);
    }
    while let Some(mut head) = heads.peek_mut() {
        let cursor = &mut cursors[head.0.1];
        cursor.chunk.next().map_or(Ok(()), &mut visit)?;
        match cursor.peek()? {
            Some(start) => head.0.0 = start,
            None => _ = PeekMut::pop(head),
        }
        count += 1;
        if count.is_multiple_of(CHUNK_LEN) {
            // The requests of other tables must not time out meanwhile.
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

impl Run {
    fn with_room(len: usize, scratch: &Scratch) -> io::Result<Self> {
        let content = match len <= IN_MEMORY_MAX {
            true => Content::Memory(Vec::new()),
            false => Content::File(scratch((len * Entry::SIZE) as u64)?),
        };
        Ok(Self { content, len: 0, fences: Vec::new() })
    }

    /// All but the last chunk consist of whole blocks.
    fn append(&mut self, chunk: &[Entry]) -> io::Result<()> {
        match &mut self.content {
            Content::Memory(all) => all.extend(chunk),
            Content::File(file) => {
                let mut bytes = Vec::with_capacity(chunk.len() * Entry::SIZE);
                chunk.iter().for_each(|entry| bytes.extend(entry.0));
                file.write_all_at(&bytes, (self.len * Entry::SIZE) as u64)?;
            }
        }
        self.fences.extend(chunk.iter().step_by(BLOCK_LEN).map(Entry::start));
        self.len += chunk.len();
        Ok(())
    }

    fn read(&self, range: Range<usize>) -> io::Result<Vec<Entry>> {
        match &self.content {
            Content::Memory(all) => Ok(all[range].to_vec()),
            Content::File(file) => {
                let mut all = vec![[0; Entry::SIZE]; range.len()];
                file.read_exact_at(all.as_flattened_mut(), (range.start * Entry::SIZE) as u64)?;
                Ok(all.into_iter().map(Entry).collect())
            }
        }
    }

    /// The entries that may have this hash.
    fn range_of(&self, hash: &Hash) -> Range<usize> {
        let before = self.fences.partition_point(|fence| *fence < hash.start());
        let equal = self.fences[before..].iter().take_while(|fence| **fence == hash.start());
        before.saturating_sub(1) * BLOCK_LEN..((before + equal.count()) * BLOCK_LEN).min(self.len)
    }
}

impl Cursor<'_> {
    /// The start of the next hash.
    fn peek(&mut self) -> io::Result<Option<u32>> {
        if self.chunk.as_slice().is_empty() && self.next < self.run.len {
            let range = self.next..(self.next + CHUNK_LEN).min(self.run.len);
            self.next = range.end;
            self.chunk = self.run.read(range)?.into_iter();
        }
        Ok(self.chunk.as_slice().first().map(Entry::start))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use kalda_env::{Rng as _, SeededRng};

    use super::*;
    use crate::index::entry::Place;

    /// Many hashes have the same start, so they span blocks.
    fn hash(key: u64) -> Hash {
        Hash::new((key % 97) << 57 | (key / 97), 0)
    }

    #[tokio::test]
    async fn few_runs_have_each_live_entry() {
        let (rng, mut runs, mut live) = (SeededRng::new(1), Runs::default(), BTreeMap::new());
        let scratch = |_| tempfile::tempfile();
        for file in 0..60 {
            for row in 0..rng.below(if file % 20 == 0 { 6000 } else { 300 }) as u32 {
                let (key, place) = (rng.below(9000), Place { file, row });
                runs.pending.push(Entry::new(
                    hash(key),
                    place,
                    crate::latest::Age {
                        place: (key as i32, -1),
                        timestamp: None,
                        position: None,
                        is_tombstone: false,
                    },
                ));
                live.insert(key, place);
            }
            let is_live = |entry: &Entry| live[&(entry.age().place.0 as u64)] == entry.place();
            runs.settle(&scratch, is_live).await.unwrap();
            let keys = BTreeSet::from_iter((0..200).map(|_| rng.below(10_000)));
            let mut wanted = Vec::from_iter(keys.iter().map(|key| (hash(*key), *key)));
            wanted.sort_unstable();
            let mut found = Vec::new();
            let visit = |key: &u64, entry: &Entry| {
                assert_eq!(entry.age().place.0 as u64, *key);
                found.extend(is_live(entry).then_some(*key));
            };
            runs.find(&wanted, visit).unwrap();
            found.sort_unstable();
            assert_eq!(
                found,
                Vec::from_iter(keys.into_iter().filter(|key| live.contains_key(key)))
            );
            assert!(runs.runs.len() <= 5);
        }
        assert!(runs.runs.iter().map(|run| run.len).sum::<usize>() < live.len() * 2);
    }
}
