//! Avro data as the values of columns.
//!
//! <https://avro.apache.org/docs/1.12.0/specification/#logical-types>

use super::{Avro, Kind, split};
use crate::columns::{Cell, Cells, Field, Room, Type};
use crate::varint;

/// The most digits that a column of decimals has.
const DIGITS_MAX: u32 = 38;
const DAY_MICROS: i64 = 86_400_000_000;

/// How a value is read.
#[derive(Debug)]
pub(crate) enum Step {
    Null,
    Boolean,
    Int,
    /// Multiplied by the first number, and divided by the second.
    Long(i64, i64),
    /// With the microseconds of its unit. Readers fail at a time outside of a day.
    Time(i64),
    Float,
    Double,
    Text,
    /// With the size of a fixed type.
    Bytes(Option<usize>),
    /// The same with the most digits.
    Decimal(Option<usize>, u32),
    Uuid,
    Enum(Vec<String>),
    List(Box<Self>),
    Map(Box<Self>),
    /// A union with one type beside null.
    Nullable(Vec<Self>),
    /// Any other union: a struct with a field for each branch but null.
    Union(Vec<Self>),
    Record(Vec<Self>),
    /// With the index of the type.
    Json(usize),
}

type Built = Result<(Type, Step), String>;

impl Avro {
    pub(crate) fn columns(&self, room: &mut Room) -> Built {
        self.column(self.root, room)
    }

    pub(crate) fn read_cells(&self, step: &Step, mut data: &[u8], out: &mut Cells) -> Option<()> {
        self.cell(step, &mut data, out).filter(|()| data.is_empty())
    }

    fn column(&self, index: usize, room: &mut Room) -> Built {
        let nested = match &self.types[index].kind {
            Kind::Array(items) => room.inside(index, |room| {
                let (kind, step) = self.column(*items, room)?;
                Ok((Type::List(kind.into()), Step::List(step.into())))
            })?,
            Kind::Map(values) => room.inside(index, |room| {
                let (key, (kind, step)) = (room.column(Type::Text)?, self.column(*values, room)?);
                Ok((Type::Map(key.into(), kind.into()), Step::Map(step.into())))
            })?,
            Kind::Record(fields) if !fields.is_empty() => room.inside(index, |room| {
                let (mut columns, mut steps) = (Vec::new(), Vec::new());
                for field in fields {
                    let (kind, step) = self.column(field.index, room)?;
                    let aliases = field.notes.aliases.clone();
                    columns.push(Field { aliases, ..Field::new(&field.name, kind) });
                    steps.push(step);
                }
                Ok((Type::Struct(columns), Step::Record(steps)))
            })?,
            Kind::Union(branches) => self.union(branches, room)?,
            _ => None,
        };
        if let Some(nested) = nested {
            return Ok(nested);
        }
        let (kind, step) = self.plain(index);
        Ok((room.column(kind)?, step))
    }

    /// `None` if it has no branch with a value, or a union as a branch.
    fn union(&self, branches: &[usize], room: &mut Room) -> Result<Option<(Type, Step)>, String> {
        let (mut fields, mut steps) = (Vec::new(), Vec::new());
        for (index, branch) in branches.iter().map(|it| (*it, &self.types[*it])) {
            match branch.kind {
                Kind::Null => steps.push(Step::Null),
                Kind::Union(_) => return Ok(None),
                _ => {
                    let (kind, step) = self.column(index, room)?;
                    let name = split(branch.name()).1;
                    let is_taken = fields.iter().any(|it: &Field| it.name == name);
                    let name = if is_taken { &branch.name().replace('.', "_") } else { name };
                    fields.push(Field::new(name, kind));
                    steps.push(step);
                }
            }
        }
        Ok(match fields.len() {
            0 => None,
            1 => Some((fields.remove(0).kind, Step::Nullable(steps))),
            _ => Some((Type::Struct(fields), Step::Union(steps))),
        })
    }

    fn plain(&self, index: usize) -> (Type, Step) {
        let own = &self.types[index];
        let logical = own.notes.properties.get("logicalType").and_then(|it| it.as_str());
        let size = if let Kind::Fixed(size) = own.kind { Some(size) } else { None };
        let decimal = own.number("precision").zip(own.scale());
        let decimal =
            decimal.filter(|(digits, scale)| (1.max(*scale)..=DIGITS_MAX).contains(digits));
        let instant = |unit| match unit {
            "timestamp-millis" => Some(Step::Long(1000, 1)),
            "timestamp-micros" => Some(Step::Long(1, 1)),
            "timestamp-nanos" => Some(Step::Long(1, 1000)),
            _ => None,
        };
        match (&own.kind, logical.unwrap_or_default()) {
            (Kind::Null, _) => (Type::Text, Step::Null),
            (Kind::Boolean, _) => (Type::Boolean, Step::Boolean),
            (Kind::Int, "date") => (Type::Date, Step::Int),
            (Kind::Int, "time-millis") => (Type::Time, Step::Time(1000)),
            (Kind::Int, _) => (Type::Int, Step::Int),
            (Kind::Long, "time-micros") => (Type::Time, Step::Time(1)),
            (Kind::Long, unit) => {
                match (instant(unit), unit.strip_prefix("local-").and_then(instant)) {
                    (Some(step), _) => (Type::Timestamp, step),
                    (_, Some(step)) => (Type::LocalTimestamp, step),
                    _ => (Type::Long, Step::Long(1, 1)),
                }
            }
            (Kind::Float, _) => (Type::Float, Step::Float),
            (Kind::Double, _) => (Type::Double, Step::Double),
            (Kind::Text, _) => (Type::Text, Step::Text),
            (Kind::Fixed(16), "uuid") => (Type::Text, Step::Uuid),
            (Kind::Bytes | Kind::Fixed(_), _) => match decimal {
                Some((digits, scale)) => {
                    (Type::Decimal(digits, scale), Step::Decimal(size, digits))
                }
                None => (Type::Bytes, Step::Bytes(size)),
            },
            (Kind::Enum { symbols, .. }, _) => (Type::Text, Step::Enum(symbols.clone())),
            (Kind::Array(_) | Kind::Map(_) | Kind::Union(_) | Kind::Record(_), _) => {
                (Type::Json, Step::Json(index))
            }
        }
    }

    fn cell(&self, step: &Step, data: &mut &[u8], out: &mut Cells) -> Option<()> {
        let cell = match step {
            Step::Null => Cell::Null,
            Step::Boolean => Cell::Integer((*data.split_off_first().filter(|it| **it < 2)?).into()),
            Step::Int => Cell::Integer(i32::try_from(integer(data)?).ok()?.into()),
            Step::Time(unit) => Cell::Integer(
                integer(data)?.checked_mul(*unit).filter(|it| (0..DAY_MICROS).contains(it))?,
            ),
            Step::Long(factor, 1) => Cell::Integer(integer(data)?.checked_mul(*factor)?),
            Step::Long(_, divisor) => Cell::Integer(integer(data)?.div_euclid(*divisor)),
            Step::Float => Cell::Float(f32::from_le_bytes(array(data)?).into()),
            Step::Double => Cell::Float(f64::from_le_bytes(array(data)?)),
            Step::Text => return out.text(bytes(data, None)?),
            Step::Bytes(size) => return out.binary(bytes(data, *size)?),
            Step::Decimal(size, digits) => Cell::Decimal(decimal(bytes(data, *size)?, *digits)?),
            Step::Uuid => return out.text(crate::Guid(array(data)?).to_string().as_bytes()),
            Step::Enum(symbols) => return out.binary(symbols.get(size(data)?)?.as_bytes()),
            Step::List(step) => return blocks(data, out, |data, out| self.cell(step, data, out)),
            Step::Map(step) => {
                let mut starts = Vec::new();
                blocks(data, out, |data, out| {
                    starts.push(out.end());
                    out.text(bytes(data, None)?).and_then(|()| self.cell(step, data, out))
                })?;
                out.drop_repeated_keys(&starts);
                return Some(());
            }
            Step::Nullable(steps) => return self.cell(steps.get(size(data)?)?, data, out),
            Step::Union(steps) => return self.branch(steps, data, out),
            Step::Record(steps) => {
                out.push(Cell::Struct)?;
                return steps.iter().try_for_each(|step| self.cell(step, data, out));
            }
            Step::Json(index) => return out.binary(self.next_json(*index, data)?.as_bytes()),
        };
        out.push(cell)
    }

    fn branch(&self, steps: &[Step], data: &mut &[u8], out: &mut Cells) -> Option<()> {
        let chosen = size(data)?;
        if matches!(steps.get(chosen)?, Step::Null) {
            return out.push(Cell::Null);
        }
        out.push(Cell::Struct)?;
        let mut fields = steps.iter().enumerate().filter(|(_, it)| !matches!(it, Step::Null));
        fields.try_for_each(|(at, step)| match at == chosen {
            true => self.cell(step, data, out),
            false => out.push(Cell::Null),
        })
    }
}

/// The elements of an array or a map, which come in blocks.
fn blocks(
    data: &mut &[u8],
    out: &mut Cells,
    mut element: impl FnMut(&mut &[u8], &mut Cells) -> Option<()>,
) -> Option<()> {
    let (head, mut total) = (out.cells.len(), 0);
    out.push(Cell::Null)?;
    loop {
        let count = integer(data)?;
        if count == 0 {
            out.cells[head] = Cell::Items(total);
            out.items += total;
            return Some(());
        }
        if count < 0 {
            // The size of the block in bytes.
            integer(data)?;
        }
        for _ in 0..count.unsigned_abs() {
            element(data, out)?;
            total += 1;
        }
    }
}

fn integer(data: &mut &[u8]) -> Option<i64> {
    varint::read(data).map(varint::from_zigzag)
}

fn size(data: &mut &[u8]) -> Option<usize> {
    integer(data)?.try_into().ok()
}

fn array<const N: usize>(data: &mut &[u8]) -> Option<[u8; N]> {
    data.split_off(..N)?.try_into().ok()
}

fn bytes<'a>(data: &mut &'a [u8], fixed: Option<usize>) -> Option<&'a [u8]> {
    let size = fixed.or_else(|| size(data))?;
    data.split_off(..size)
}

/// `None` if the number has more digits than its type.
fn decimal(bytes: &[u8], digits: u32) -> Option<i128> {
    let sign = -i128::from(bytes.first().is_some_and(|byte| *byte >= 0x80));
    let shift = |number: i128, byte: &u8| number.checked_mul(256)?.checked_add((*byte).into());
    bytes.iter().try_fold(sign, shift).filter(|it| it.unsigned_abs() < 10_u128.pow(digits))
}
