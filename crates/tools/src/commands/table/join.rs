//! Finds the rows that differ between two sides of any size, within a limit of memory.
//!
//! The hash of its key sends each row to one of many parts, which wait in a temporary file. Equal keys meet in one part.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::sync::LazyLock;

use bytes::Buf as _;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::Mutex;

use super::values::{are_equal, split};
use crate::spool;

/// What one side keeps in memory, and the size of the table's rows that are compared together.
pub(super) const BYTES_MAX: usize = 32 << 20;
const PARTS: usize = 256;
/// Rows that still share a part after so many divisions have the same key.
const DEPTH_MAX: usize = 3;
const THREADS_MAX: usize = 4;

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// The rows of the table, or those of the export.
pub(super) struct Side {
    bytes_max: usize,
    depth: usize,
    parts: Vec<Part>,
    /// The bytes that the parts have in memory.
    buffered: usize,
    file: Option<File>,
    written: u64,
}

#[derive(Clone, Default)]
struct Part {
    buffer: Vec<u8>,
    /// The position and the length of its blocks in the file.
    blocks: Vec<(u64, usize)>,
}

#[derive(Clone, Copy)]
struct Row<'a> {
    hash: u64,
    key: &'a [u8],
    /// The values of the other columns.
    rest: &'a [u8],
}

/// What is wrong with a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Fault {
    Values,
    OnlyInTable,
    OnlyInExport,
    RepeatedInTable,
    RepeatedInExport,
}

/// The number of a column outside of the key, and its values in the table and in the export.
pub(super) type Difference = (usize, Vec<u8>, Vec<u8>);

#[derive(Default, PartialEq, Debug)]
pub(super) struct Findings {
    pub(super) equal: u64,
    pub(super) counts: BTreeMap<Fault, u64>,
    /// In how many rows each column differs.
    pub(super) by_column: BTreeMap<usize, u64>,
    /// Those with the lowest keys.
    pub(super) first: BTreeMap<(Vec<u8>, Fault), Vec<Difference>>,
    limit: usize,
}

impl<'a> Row<'a> {
    fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.hash.to_be_bytes());
        out.extend_from_slice(&(self.key.len() as u32).to_be_bytes());
        out.extend_from_slice(&(self.rest.len() as u32).to_be_bytes());
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.rest);
    }

    fn read(from: &mut &'a [u8]) -> Option<Self> {
        let (hash, key, rest) =
            (from.try_get_u64().ok()?, from.get_u32() as usize, from.get_u32() as usize);
        Some(Self { hash, key: from.split_off(..key)?, rest: from.split_off(..rest)? })
    }
}

impl Side {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            depth: 0,
            parts: vec![Part::default(); PARTS],
            buffered: 0,
            file: None,
            written: 0,
        }
    }

    pub(super) fn add(&mut self, key: &[u8], rest: &[u8]) -> io::Result<()> {
        self.push(Row { hash: HASHER.hash_one(key), key, rest })
    }

    fn push(&mut self, row: Row<'_>) -> io::Result<()> {
        // A hash table uses the first and the last bits.
        let buffer = &mut self.parts[usize::from(row.hash.to_be_bytes()[1 + self.depth])].buffer;
        self.buffered -= buffer.len();
        row.write(buffer);
        self.buffered += buffer.len();
        if self.buffered < self.bytes_max {
            return Ok(());
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(spool::nameless_file(&spool::directory())?),
        };
        for Part { buffer, blocks } in self.parts.iter_mut().filter(|part| !part.buffer.is_empty())
        {
            file.write_all(buffer)?;
            blocks.push((self.written, buffer.len()));
            self.written += buffer.len() as u64;
            buffer.clear();
            buffer.shrink_to(2 * self.bytes_max / PARTS);
        }
        self.buffered = 0;
        Ok(())
    }

    fn read(
        &self,
        part: usize,
        mut visit: impl FnMut(Row<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut visit_all =
            |mut rows: &[u8]| std::iter::from_fn(|| Row::read(&mut rows)).try_for_each(&mut visit);
        let (Part { buffer, blocks }, mut block) = (&self.parts[part], Vec::new());
        for ((position, len), file) in blocks.iter().zip(self.file.iter().cycle()) {
            block.resize(*len, 0);
            file.read_exact_at(&mut block, *position)?;
            visit_all(&block)?;
        }
        visit_all(buffer)
    }

    fn divide(&self, part: usize) -> io::Result<Self> {
        let mut finer = Self { depth: self.depth + 1, ..Self::new(self.bytes_max) };
        self.read(part, |row| finer.push(row)).map(|()| finer)
    }
}

/// Keeps the details of at most `limit` keys.
pub(super) fn compare(table: &Side, export: &Side, limit: usize) -> io::Result<Findings> {
    let parts = Mutex::new(0..PARTS);
    let work = || {
        let mut own = Findings { limit, ..Findings::default() };
        std::iter::from_fn(|| parts.lock().next())
            .try_for_each(|part| own.compare(table, export, part))
            .map(|()| own)
    };
    let threads =
        std::thread::available_parallelism().map_or(1, |cores| cores.get().min(THREADS_MAX));
    std::thread::scope(|scope| {
        let others = Vec::from_iter((1..threads).map(|_| scope.spawn(work)));
        let mut all = work()?;
        for other in others {
            all.join(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(all)
    })
}

impl Findings {
    fn compare(&mut self, table: &Side, export: &Side, part: usize) -> io::Result<()> {
        let bytes: usize = table.parts[part].blocks.iter().map(|(_, len)| len).sum();
        if bytes > table.bytes_max && table.depth < DEPTH_MAX {
            let (table, export) = (table.divide(part)?, export.divide(part)?);
            return (0..PARTS).try_for_each(|part| self.compare(&table, &export, part));
        }
        // The first row of each key, and for each its position there and whether the export has the key.
        let (mut rows, mut known) = (Vec::new(), HashTable::<(usize, bool)>::new());
        fn at(rows: &[u8], position: usize) -> Row<'_> {
            Row::read(&mut &rows[position..]).expect("a row begins there")
        }
        table.read(part, |row| {
            match known.entry(
                row.hash,
                |own| at(&rows, own.0).key == row.key,
                |own| at(&rows, own.0).hash,
            ) {
                Entry::Occupied(_) => self.add(row.key, Fault::RepeatedInTable, Vec::new()),
                Entry::Vacant(new) => {
                    new.insert((rows.len(), false));
                    row.write(&mut rows);
                }
            }
            Ok(())
        })?;
        export.read(part, |row| {
            match known.find_mut(row.hash, |own| at(&rows, own.0).key == row.key) {
                None => self.add(row.key, Fault::OnlyInExport, Vec::new()),
                Some((_, true)) => self.add(row.key, Fault::RepeatedInExport, Vec::new()),
                Some((position, is_seen)) => {
                    *is_seen = true;
                    self.on_pair(at(&rows, *position), row);
                }
            }
            Ok(())
        })?;
        for (position, _) in known.iter().filter(|(_, is_seen)| !is_seen) {
            self.add(at(&rows, *position).key, Fault::OnlyInTable, Vec::new());
        }
        Ok(())
    }

    fn on_pair(&mut self, stored: Row<'_>, exported: Row<'_>) {
        let mut differences = Vec::new();
        if stored.rest != exported.rest {
            let pairs = split(stored.rest).zip(split(exported.rest)).enumerate();
            let unequal = pairs.filter(|(_, (own, other))| !are_equal(own, other));
            differences.extend(
                unequal.map(|(column, (own, other))| (column, own.to_vec(), other.to_vec())),
            );
        }
        for (column, ..) in &differences {
            *self.by_column.entry(*column).or_default() += 1;
        }
        match differences.is_empty() {
            true => self.equal += 1,
            false => self.add(stored.key, Fault::Values, differences),
        }
    }

    fn add(&mut self, key: &[u8], fault: Fault, differences: Vec<Difference>) {
        *self.counts.entry(fault).or_default() += 1;
        if self.first.len() < self.limit
            || self.first.keys().next_back().is_some_and(|last| (key, fault) < (&last.0, last.1))
        {
            self.first.insert((key.to_vec(), fault), differences);
            self.keep_first();
        }
    }

    fn join(&mut self, other: Self) {
        self.equal += other.equal;
        other
            .counts
            .into_iter()
            .for_each(|(fault, count)| *self.counts.entry(fault).or_default() += count);
        other
            .by_column
            .into_iter()
            .for_each(|(column, count)| *self.by_column.entry(column).or_default() += count);
        self.first.extend(other.first);
        self.keep_first();
    }

    fn keep_first(&mut self) {
        while self.first.len() > self.limit {
            self.first.pop_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::values::put_integer;
    use super::*;

    fn side(bytes_max: usize, rows: impl Iterator<Item = (i64, i64)>) -> Side {
        let mut side = Side::new(bytes_max);
        for (key, value) in rows {
            let [key, value] = [key, value].map(|number| {
                let mut bytes = Vec::new();
                put_integer(number, &mut bytes);
                bytes
            });
            side.add(&key, &value).unwrap();
        }
        side
    }

    #[test]
    fn the_findings_do_not_depend_on_the_memory() {
        let findings = |bytes_max| {
            let table = (-5..9_000).chain([7; 100]).map(|key| (key, 0));
            let export = (0..9_002).chain([8]).map(|key| (key, i64::from(key % 1_000 == 1)));
            compare(&side(bytes_max, table), &side(bytes_max, export), 7).unwrap()
        };
        let all = findings(BYTES_MAX);
        assert_eq!(
            (all.equal, Vec::from_iter(all.counts.values().copied())),
            (8_991, vec![9, 5, 2, 100, 1])
        );
        let faults = Vec::from_iter(all.first.keys().map(|(_, fault)| *fault));
        assert_eq!(faults[4..], [Fault::OnlyInTable, Fault::Values, Fault::RepeatedInTable]);
        assert_eq!(findings(1_500), all);
    }
}
