//! Reads a stored file, which another program may have written, and copies its rows column by column.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use parquet::file::reader::{FileReader, SerializedFileReader};

use super::NewFile;
use super::leaf::Leaf;
use super::positions::{PATH_ID, POSITION_ID, RowsByFile};
use crate::head::{KEY, KEY_JSON, OFFSET, PARTITION, POSITION, TIMESTAMP, TOMBSTONE, VALUE};
use crate::schema::Schema;
use crate::{Result, pause};

/// How many rows are decoded together.
const BATCH_ROWS: usize = 1024;

/// Which record a row is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Row<'a> {
    /// Its partition and offset. Only a row of another program has none.
    pub place: Option<(i32, i64)>,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its key as JSON, if that has a schema.
    pub key_json: Option<&'a [u8]>,
    /// Whether it deletes its key.
    pub is_tombstone: bool,
    /// In microseconds.
    pub timestamp: Option<i64>,
    /// Where the log of a database has its change.
    pub position: Option<i64>,
    /// Its value, if the table has it as bytes and the reader has asked for it.
    pub value: Option<&'a [u8]>,
}

impl Row<'_> {
    /// -1 for a row of another program.
    pub(crate) fn partition(&self) -> i32 {
        self.place.map_or(-1, |(partition, _)| partition)
    }
}

/// A file in memory.
pub(crate) struct Stored(SerializedFileReader<Bytes>);

impl Stored {
    pub(crate) fn open(content: Bytes) -> Result<Self> {
        guarded(|| Ok(Self(SerializedFileReader::new(content)?)))
    }

    /// An empty file with the same columns.
    pub(crate) fn successor(&self) -> Result<NewFile> {
        NewFile::of(self.0.metadata().file_metadata().schema_descr().root_schema_ptr())
    }

    /// Calls `visit` for each row, in order.
    pub(crate) fn rows(&self, schema: &Schema, visit: impl FnMut(Row<'_>)) -> Result<()> {
        guarded(|| self.visit_rows(0..self.groups(), schema, None, visit))
    }

    /// The number of its row groups.
    pub(super) fn groups(&self) -> usize {
        self.0.num_row_groups()
    }

    pub(super) fn rows_in(&self, group: usize) -> i64 {
        self.0.metadata().row_group(group).num_rows()
    }

    /// The number of the first row of each row group.
    pub(crate) fn first_rows(&self) -> impl Iterator<Item = u32> {
        let counts = self.0.metadata().row_groups().iter().map(|group| group.num_rows() as u32);
        counts.scan(0, |next: &mut u32, count| {
            Some(std::mem::replace(next, next.wrapping_add(count)))
        })
    }

    /// Like [`Self::rows`], for one row group.
    pub(crate) fn rows_of_group(
        &self,
        group: usize,
        schema: &Schema,
        visit: impl FnMut(Row<'_>),
    ) -> Result<()> {
        guarded(|| self.visit_rows(group..group + 1, schema, None, visit))
    }

    /// Like [`Self::rows`], with the values, which are most of a file.
    pub(crate) fn rows_with_values(
        &self,
        schema: &Schema,
        visit: impl FnMut(Row<'_>),
    ) -> Result<()> {
        guarded(|| self.visit_rows(0..self.groups(), schema, Some(VALUE), visit))
    }

    /// Adds the rows for whose number `is_kept` is true.
    pub(crate) fn copy(&self, to: &mut NewFile, is_kept: impl Fn(usize) -> bool) -> Result<()> {
        guarded(|| self.copy_rows(to, is_kept))
    }

    pub(crate) fn has_columns_of(&self, other: &NewFile) -> bool {
        self.0.metadata().file_metadata().schema() == other.writer.schema_descr().root_schema()
    }

    /// The rows that it deletes, if it is a file of [`positions`](super::positions).
    pub(crate) fn positions(&self) -> Result<RowsByFile> {
        let [Some(path), Some(position)] = [PATH_ID, POSITION_ID].map(|id| self.position(id))
        else {
            return pause("it has no positions");
        };
        let mut all = RowsByFile::new();
        for group in 0..self.groups() {
            let (paths, rows) =
                guarded(|| Ok((self.read(group, path)?, self.read(group, position)?)))?;
            let pairs = paths.cells().zip(rows.cells());
            let pairs = pairs.map(|(path, row)| path.1.zip(u32::try_from(row.0?).ok()));
            let Some(pairs) = pairs.collect::<Option<Vec<_>>>() else {
                return pause("it has a wrong position");
            };
            for of_one in pairs.chunk_by(|first, second| first.0 == second.0) {
                let rows = all.entry(String::from_utf8_lossy(of_one[0].0).into()).or_default();
                rows.extend(of_one.iter().map(|(_, row)| *row as usize));
            }
        }
        Ok(all)
    }

    pub(super) fn position(&self, id: i32) -> Option<usize> {
        let all = self.0.metadata().file_metadata().schema_descr().columns();
        all.iter().position(|it| it.get_basic_info().has_id() && it.get_basic_info().id() == id)
    }

    pub(super) fn read(&self, group: usize, column: usize) -> Result<Leaf> {
        let group = self.0.get_row_group(group)?;
        let mut leaf = Leaf::new(group.metadata().column(column).column_descr())?;
        let mut from = group.get_column_reader(column)?;
        for rows in batches(group.metadata().num_rows()) {
            leaf.copy(&mut from, &[true; BATCH_ROWS][..rows])?;
        }
        Ok(leaf)
    }

    fn visit_rows(
        &self,
        groups: Range<usize>,
        schema: &Schema,
        value: Option<&str>,
        mut visit: impl FnMut(Row<'_>),
    ) -> Result<()> {
        let position =
            |name: &str| self.position(schema.columns.iter().find(|it| it.name == name)?.id);
        let [Some(partition), Some(offset), Some(key)] = [PARTITION, OFFSET, KEY].map(position)
        else {
            return pause(format!("it lacks one of the columns {PARTITION}, {OFFSET} and {KEY}"));
        };
        for group in groups {
            let read = |at: usize| self.read(group, at);
            let (partitions, offsets, keys) = (read(partition)?, read(offset)?, read(key)?);
            let optional = |name: Option<&str>| name.and_then(position).map(read).transpose();
            let others = [
                optional(value)?,
                optional(Some(KEY_JSON))?,
                optional(Some(TIMESTAMP))?,
                optional(Some(TOMBSTONE))?,
                optional(Some(POSITION))?,
            ];
            let [mut values, mut texts, mut times, mut flags, mut positions] =
                others.each_ref().map(|it| it.iter().flat_map(Leaf::cells));
            for ((partition, offset), key) in
                partitions.cells().zip(offsets.cells()).zip(keys.cells())
            {
                visit(Row {
                    place: partition.0.map(|it| it as i32).zip(offset.0),
                    key: key.1,
                    is_tombstone: flags.next().and_then(|it| it.0) == Some(1),
                    key_json: texts.next().and_then(|it| it.1),
                    timestamp: times.next().and_then(|it| it.0),
                    position: positions.next().and_then(|it| it.0),
                    value: values.next().and_then(|it| it.1),
                });
            }
        }
        Ok(())
    }

    fn copy_rows(&self, to: &mut NewFile, is_kept: impl Fn(usize) -> bool) -> Result<()> {
        if !self.has_columns_of(to) {
            return pause("the files have different columns");
        }
        let mut next = 0;
        for group in 0..self.0.num_row_groups() {
            let group = self.0.get_row_group(group)?;
            let readers = (0..to.leaves.len()).map(|at| group.get_column_reader(at));
            let mut readers = readers.collect::<Result<Vec<_>, _>>()?;
            for rows in batches(group.metadata().num_rows()) {
                let (kept, mut added) = (Vec::from_iter((next..next + rows).map(&is_kept)), 0);
                for (leaf, from) in to.leaves.iter_mut().zip(&mut readers) {
                    added += leaf.copy(from, &kept)?;
                }
                to.on_added(added)?;
                next += rows;
            }
        }
        Ok(())
    }
}

/// The crate `parquet` panics at some damaged pages. That must pause only this table.
pub(super) fn guarded<T>(read: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| pause("it is damaged"))
}

fn batches(rows: i64) -> impl Iterator<Item = usize> {
    let rows = usize::try_from(rows).unwrap_or(0);
    (0..rows).step_by(BATCH_ROWS).map(move |first| BATCH_ROWS.min(rows - first))
}
