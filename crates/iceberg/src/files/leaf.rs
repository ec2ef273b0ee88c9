//! The values of one Parquet column, with their levels.
//!
//! <https://parquet.apache.org/docs/file-format/nestedencoding/>

use bytes::Bytes;
use kalda_schemas::columns::{Cell, Cells};
use parquet::basic::Type as Physical;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::schema::types::ColumnDescriptor;

use crate::{Result, pause};

/// The memory of a value's two levels.
const LEVELS_BYTES: usize = 4;
/// What a text needs beside its bytes, until it is encoded.
const TEXT_BYTES: usize = size_of::<ByteArray>() + size_of::<usize>();

/// How many of the optional and of the repeated types around a value are there.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Levels {
    pub(super) definition: i16,
    pub(super) repetition: i16,
}

#[derive(Debug)]
pub(super) struct Leaf {
    highest: Levels,
    definitions: Vec<i16>,
    /// Empty outside of lists and maps.
    repetitions: Vec<i16>,
    values: Values,
}

#[derive(Debug)]
enum Values {
    Flags(Vec<bool>),
    Ints(Vec<i32>),
    Longs(Vec<i64>),
    Floats(Vec<f32>),
    Doubles(Vec<f64>),
    /// All bytes, the end of each value, and the size of a decimal.
    Bytes(Vec<u8>, Vec<usize>, usize),
}

impl Leaf {
    pub(super) fn new(column: &ColumnDescriptor) -> Result<Self> {
        let values = match column.physical_type() {
            Physical::BOOLEAN => Values::Flags(Vec::new()),
            Physical::INT32 => Values::Ints(Vec::new()),
            Physical::INT64 => Values::Longs(Vec::new()),
            Physical::FLOAT => Values::Floats(Vec::new()),
            Physical::DOUBLE => Values::Doubles(Vec::new()),
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => {
                Values::Bytes(Vec::new(), Vec::new(), column.type_length().clamp(0, 16) as usize)
            }
            Physical::INT96 => return pause(format!("{} has the old type INT96", column.path())),
        };
        let highest =
            Levels { definition: column.max_def_level(), repetition: column.max_rep_level() };
        Ok(Self { highest, definitions: Vec::new(), repetitions: Vec::new(), values })
    }

    /// Adds a place without a value. Returns the memory that this takes, as the next two do.
    #[inline]
    pub(super) fn skip(&mut self, at: Levels) -> usize {
        self.definitions.push(at.definition);
        if self.highest.repetition > 0 {
            self.repetitions.push(at.repetition);
        }
        LEVELS_BYTES
    }

    /// `bytes` begins with those of the cell, and loses them.
    #[inline(always)]
    pub(super) fn add(&mut self, repetition: i16, cell: Cell, bytes: &mut &[u8]) -> usize {
        let levels = self.skip(Levels { repetition, ..self.highest });
        match (&mut self.values, cell) {
            (Values::Flags(all), Cell::Integer(it)) => all.push(it != 0),
            (Values::Ints(all), Cell::Integer(it)) => all.push(it as i32),
            (Values::Ints(all), Cell::Decimal(it)) => all.push(it as i32),
            (Values::Longs(all), Cell::Integer(it)) => all.push(it),
            (Values::Longs(all), Cell::Decimal(it)) => all.push(it as i64),
            (Values::Floats(all), Cell::Float(it)) => all.push(it as f32),
            (Values::Doubles(all), Cell::Float(it)) => all.push(it),
            (Values::Bytes(all, ends, width), Cell::Decimal(it)) => {
                return levels + append(all, ends, &it.to_be_bytes()[16 - *width..]);
            }
            (Values::Bytes(all, ends, _), Cell::Bytes(len)) => {
                return levels
                    + append(all, ends, bytes.split_off(..len).expect("a cell has its bytes"));
            }
            _ => unreachable!("the schema has a column for the type of each cell"),
        }
        levels + size_of::<i64>()
    }

    /// Moves the values of another leaf of the same column here.
    pub(super) fn append(&mut self, other: &mut Self) {
        self.definitions.append(&mut other.definitions);
        self.repetitions.append(&mut other.repetitions);
        match (&mut self.values, &mut other.values) {
            (Values::Flags(all), Values::Flags(new)) => all.append(new),
            (Values::Ints(all), Values::Ints(new)) => all.append(new),
            (Values::Longs(all), Values::Longs(new)) => all.append(new),
            (Values::Floats(all), Values::Floats(new)) => all.append(new),
            (Values::Doubles(all), Values::Doubles(new)) => all.append(new),
            (Values::Bytes(all, ends, _), Values::Bytes(new, new_ends, _)) => {
                ends.extend(new_ends.drain(..).map(|end| all.len() + end));
                all.append(new);
            }
            _ => unreachable!("both leaves have the same column"),
        }
    }

    /// Reads the next rows of a file, and adds those whose place in `kept` is true.
    pub(super) fn copy(&mut self, from: &mut ColumnReader, kept: &[bool]) -> Result<usize> {
        use ColumnReader as From;
        let Self { highest, definitions, repetitions, values } = self;
        let (before, mut size) = (definitions.len(), 0);
        let mut copy = Copy { highest: *highest, definitions, repetitions, kept };
        match (from, values) {
            (From::BoolColumnReader(from), Values::Flags(to)) => copy.rows(from, |it| to.push(it)),
            (From::Int32ColumnReader(from), Values::Ints(to)) => copy.rows(from, |it| to.push(it)),
            (From::Int64ColumnReader(from), Values::Longs(to)) => copy.rows(from, |it| to.push(it)),
            (From::FloatColumnReader(from), Values::Floats(to)) => {
                copy.rows(from, |it| to.push(it))
            }
            (From::DoubleColumnReader(from), Values::Doubles(to)) => {
                copy.rows(from, |it| to.push(it))
            }
            (From::ByteArrayColumnReader(from), Values::Bytes(to, ends, _)) => {
                copy.rows(from, |it| size += append(to, ends, it.data()))
            }
            (From::FixedLenByteArrayColumnReader(from), Values::Bytes(to, ends, _)) => {
                copy.rows(from, |it| size += append(to, ends, it.data()))
            }
            _ => unreachable!("both files have the same schema"),
        }?;
        Ok(size + (self.definitions.len() - before) * (LEVELS_BYTES + size_of::<i64>()))
    }

    /// The value of each row, in a column outside of lists.
    pub(super) fn cells(&self) -> impl Iterator<Item = (Option<i64>, Option<&[u8]>)> {
        let mut next = 0;
        self.definitions.iter().map(move |level| {
            let at = next;
            next += usize::from(*level == self.highest.definition);
            match &self.values {
                _ if at == next => (None, None),
                Values::Ints(all) => (Some(all[at].into()), None),
                Values::Longs(all) => (Some(all[at]), None),
                Values::Bytes(all, ends, _) => {
                    (None, Some(&all[at.checked_sub(1).map_or(0, |it| ends[it])..ends[at]]))
                }
                Values::Flags(all) => (Some(all[at].into()), None),
                Values::Floats(_) | Values::Doubles(_) => (None, None),
            }
        })
    }

    /// The levels of a place. `None` after the last one.
    pub(super) fn levels(&self, place: usize) -> Option<Levels> {
        let repetition = self.repetitions.get(place).copied().unwrap_or(0);
        Some(Levels { definition: *self.definitions.get(place)?, repetition })
    }

    /// Whether a place with these levels has a value.
    pub(super) fn is_filled(&self, levels: Levels) -> bool {
        levels.definition == self.highest.definition
    }

    /// Appends the value with this number to a row.
    pub(super) fn push(&self, at: usize, is_decimal: bool, row: &mut Cells) {
        let integer = |number: i64| {
            if is_decimal { Cell::Decimal(number.into()) } else { Cell::Integer(number) }
        };
        row.cells.push(match &self.values {
            Values::Flags(all) => integer(all[at].into()),
            Values::Ints(all) => integer(all[at].into()),
            Values::Longs(all) => integer(all[at]),
            Values::Floats(all) => Cell::Float(all[at].into()),
            Values::Doubles(all) => Cell::Float(all[at]),
            Values::Bytes(all, ends, _) => match &all
                [at.checked_sub(1).map_or(0, |it| ends[it])..ends[at]]
            {
                [first, rest @ ..] if is_decimal => {
                    let digits = rest.iter().fold(first.cast_signed().into(), |all: i128, byte| {
                        all << 8 | i128::from(*byte)
                    });
                    Cell::Decimal(digits)
                }
                bytes => return row.push_bytes(Some(bytes)),
            },
        });
    }

    /// Encodes all values, and removes them.
    pub(super) fn write(&mut self, to: &mut ColumnWriter<'_>) -> Result<()> {
        use ColumnWriter as To;
        let levels = BatchLevels {
            definitions: (self.highest.definition > 0).then_some(&self.definitions[..]),
            repetitions: (self.highest.repetition > 0).then_some(&self.repetitions[..]),
        };
        match (to, &mut self.values) {
            (To::BoolColumnWriter(to), Values::Flags(all)) => levels.write(to, all),
            (To::Int32ColumnWriter(to), Values::Ints(all)) => levels.write(to, all),
            (To::Int64ColumnWriter(to), Values::Longs(all)) => levels.write(to, all),
            (To::FloatColumnWriter(to), Values::Floats(all)) => levels.write(to, all),
            (To::DoubleColumnWriter(to), Values::Doubles(all)) => levels.write(to, all),
            (To::ByteArrayColumnWriter(to), Values::Bytes(all, ends, _)) => {
                levels.write(to, &mut split(all, ends))
            }
            (To::FixedLenByteArrayColumnWriter(to), Values::Bytes(all, ends, _)) => {
                levels.write(to, &mut split(all, ends))
            }
            _ => unreachable!("a leaf has the type of its column"),
        }?;
        recycle(&mut self.definitions);
        recycle(&mut self.repetitions);
        Ok(())
    }
}

/// The levels of a leaf while it is encoded.
struct BatchLevels<'a> {
    definitions: Option<&'a [i16]>,
    repetitions: Option<&'a [i16]>,
}

impl BatchLevels<'_> {
    fn write<T: DataType>(
        &self,
        to: &mut ColumnWriterImpl<'_, T>,
        values: &mut Vec<T::T>,
    ) -> Result<()> {
        to.write_batch(values, self.definitions, self.repetitions)?;
        recycle(values);
        Ok(())
    }
}

/// The levels of a leaf while it gets rows from a file.
struct Copy<'a> {
    highest: Levels,
    definitions: &'a mut Vec<i16>,
    repetitions: &'a mut Vec<i16>,
    kept: &'a [bool],
}

impl Copy<'_> {
    fn rows<T: DataType>(
        &mut self,
        from: &mut ColumnReaderImpl<T>,
        mut add: impl FnMut(T::T),
    ) -> Result<()> {
        let (mut definitions, mut repetitions, mut values) = (Vec::new(), Vec::new(), Vec::new());
        let (rows, _, places) = from.read_records(
            self.kept.len(),
            Some(&mut definitions),
            Some(&mut repetitions),
            &mut values,
        )?;
        if rows != self.kept.len() {
            return pause("a column has fewer rows than its file");
        }
        let (mut values, mut kept, mut is_kept) = (values.into_iter(), self.kept.iter(), false);
        for at in 0..places {
            let level = |all: &[i16]| all.get(at).copied().unwrap_or(0);
            if level(&repetitions) == 0 {
                is_kept = kept.next() == Some(&true);
            }
            let value = (level(&definitions) == self.highest.definition).then(|| values.next());
            if is_kept {
                self.definitions.push(level(&definitions));
                self.repetitions.extend(repetitions.get(at));
                value.flatten().into_iter().for_each(&mut add);
            }
        }
        Ok(())
    }
}

fn append(all: &mut Vec<u8>, ends: &mut Vec<usize>, value: &[u8]) -> usize {
    all.extend_from_slice(value);
    ends.push(all.len());
    value.len() + TEXT_BYTES
}

/// Empties a buffer. The next row group needs about as much, and growing again costs copies and page faults.
fn recycle<T>(all: &mut Vec<T>) {
    all.shrink_to(2 * all.len());
    all.clear();
}

fn split<T: From<ByteArray>>(all: &mut Vec<u8>, ends: &mut Vec<usize>) -> Vec<T> {
    let next = Vec::with_capacity(all.len() + all.len() / 8);
    let (all, mut start) = (Bytes::from(std::mem::replace(all, next)), 0);
    let value = |end: &usize| ByteArray::from(all.slice(std::mem::replace(&mut start, *end)..*end));
    let values = ends.iter().map(value).map(T::from).collect();
    recycle(ends);
    values
}
