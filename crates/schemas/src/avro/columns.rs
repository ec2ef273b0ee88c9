//! Avro data as the values of columns.
//!
//! <https://avro.apache.org/docs/1.12.0/specification/#logical-types>

use super::{Avro, Kind, split};
use crate::columns::{Cell, Cells, Field, Room, Type};
use crate::connect::HAS_DEFAULT;
use crate::{time, varint};

/// The most digits that a column of decimals has.
const DIGITS_MAX: u32 = 38;
/// The most bytes and places of a decimal that becomes text. The work grows with the square of the bytes.
const NUMBER_SIZE_MAX: usize = 1000;
const DAY_MICROS: i64 = 86_400_000_000;
/// Debezium's timestamps from here on stand for infinity, in either direction.
const INFINITE: u64 = 9_223_372_036_825_200_000;
/// PostgreSQL's last date. Debezium's number for infinity is higher.
const DAYS_MAX: i64 = 2_145_042_905;
/// Its number for the opposite.
const MINUS_INFINITE_DAYS: i64 = -2_147_472_691;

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
    /// A decimal as text, with the size of a fixed type and the scale. Without a scale, the data begins with one.
    Number(Option<usize>, Option<usize>),
    /// Debezium's timestamp, with the microseconds of its unit. Readers have other numbers for infinity.
    Moment(i64),
    /// The same for its date.
    Day,
    /// Debezium's timestamp as text.
    Zoned,
    Uuid,
    Enum(Vec<String>),
    List(Box<Self>),
    Map(Box<Self>),
    /// A union with one type beside null.
    Nullable(Vec<Self>),
    /// Any other union: a struct with a field for each branch but null.
    Union(Vec<Self>),
    /// The same fields without the struct.
    Branches(Vec<Self>),
    /// One branch of a union, whose other values count as null. The numbers are indexes of types.
    Only {
        branches: Vec<usize>,
        chosen: usize,
        step: Box<Self>,
    },
    /// Each step reads the same value, for a field of its own.
    Each(Vec<Self>),
    Record(Vec<Self>),
    /// With the index of the type.
    Json(usize),
}

type Built = Result<(Type, Step), String>;

impl Avro {
    /// The position of the branch, if the schema is a union.
    pub(crate) fn message_of(&self, mut data: &[u8]) -> Option<usize> {
        let Kind::Union(branches) = &self.types[self.root].kind else { return Some(0) };
        size(&mut data).filter(|at| *at < branches.len())
    }

    pub(crate) fn message_name(&self, message: usize) -> Option<&str> {
        self.types[self.root_branch(message).unwrap_or(self.root)].full_name.as_deref()
    }

    pub(crate) fn columns(&self, message: usize, room: &mut Room) -> Built {
        let chosen = self.root_branch(message).filter(|_| !room.is_early());
        self.column(self.root, chosen, room)
    }

    pub(crate) fn read_cells(&self, step: &Step, mut data: &[u8], out: &mut Cells) -> Option<()> {
        self.cell(step, &mut data, out).filter(|()| data.is_empty())
    }

    /// Reads the fields of the record, with null in place of one.
    pub(crate) fn read_fields_but(
        &self,
        skipped: &str,
        step: &Step,
        mut data: &[u8],
        out: &mut Cells,
    ) -> Option<()> {
        let (Kind::Record(fields), Step::Record(steps)) = (&self.types[self.root].kind, step)
        else {
            return None;
        };
        for (field, step) in fields.iter().zip(steps) {
            if field.name == skipped && matches!(step, Step::Nullable(_)) {
                self.next_json(field.index, &mut data)?;
                out.push(Cell::Null)?;
            } else {
                self.cell(step, &mut data, out)?;
            }
        }
        data.is_empty().then_some(())
    }

    /// See [`Schema::filled_fields`](crate::Schema::filled_fields).
    pub(crate) fn filled_fields(&self, outer: &str) -> Vec<&str> {
        let is_filled = |field: &&super::Field| {
            !matches!(self.types[field.index].kind, Kind::Union(_))
                || field.default.as_ref().is_some_and(|default| !default.is_null())
                || field.notes.properties.get(HAS_DEFAULT).is_some()
        };
        self.fields_in(outer).filter(is_filled).map(|field| field.name.as_str()).collect()
    }

    /// The fields of the records in the field `outer`.
    fn fields_in(&self, outer: &str) -> impl Iterator<Item = &super::Field> {
        let fields = |index: usize| match &self.types[index].kind {
            Kind::Record(fields) => &fields[..],
            _ => &[],
        };
        let outer = fields(self.root).iter().filter(move |field| field.name == outer);
        outer.flat_map(|field| self.alternatives(field.index)).flat_map(fields)
    }

    fn root_branch(&self, message: usize) -> Option<usize> {
        let Kind::Union(branches) = &self.types[self.root].kind else { return None };
        branches.get(message).copied()
    }

    /// Adds a column for each branch of a field. So a branch keeps its column when the union gains another one.
    fn field(
        &self,
        field: &super::Field,
        columns: &mut Vec<Field>,
        room: &mut Room,
    ) -> Result<Step, String> {
        let all = self.alternatives(field.index);
        let is_split = all.len() > 1 && !room.is_early();
        let mut add = |index: usize, chosen: Option<usize>| {
            let (kind, step) = self.column(index, chosen, room)?;
            let (namespace, record) = match self.alternatives(chosen.unwrap_or(index))[..] {
                [only] if matches!(self.types[only].kind, Kind::Record(_)) => {
                    let (namespace, name) = split(self.types[only].name());
                    (Some(namespace.to_owned()), Some(name.to_owned()))
                }
                _ => (None, None),
            };
            let aliases = field.notes.aliases.clone();
            columns.push(Field { aliases, record, namespace, ..Field::new(&field.name, kind) });
            Ok::<_, String>(step)
        };
        match &self.types[field.index].kind {
            _ if !is_split => add(field.index, None),
            Kind::Union(branches) if branches.contains(&all[0]) => {
                let step =
                    |it: &usize| if all.contains(it) { add(*it, None) } else { Ok(Step::Null) };
                branches.iter().map(step).collect::<Result<_, _>>().map(Step::Branches)
            }
            _ => all
                .iter()
                .map(|it| add(field.index, Some(*it)))
                .collect::<Result<_, _>>()
                .map(Step::Each),
        }
    }

    /// The types beside null that a value can have, or the values in its arrays and maps.
    fn alternatives(&self, index: usize) -> Vec<usize> {
        match &self.types[index].kind {
            Kind::Array(inner) | Kind::Map(inner) => self.alternatives(*inner),
            Kind::Union(branches) => {
                let mut all = branches.clone();
                all.retain(|it| !matches!(self.types[*it].kind, Kind::Null));
                if let [only] = all[..] { self.alternatives(only) } else { all }
            }
            _ => vec![index],
        }
    }

    /// `chosen` is the only one of its alternatives that the column has.
    fn column(&self, index: usize, chosen: Option<usize>, room: &mut Room) -> Built {
        if let Some((kind, step)) = self.revised(index).filter(|_| !room.is_early()) {
            return Ok((room.column(kind)?, step));
        }
        let nested = match &self.types[index].kind {
            Kind::Array(items) => room.inside(index, |room| {
                let (kind, step) = self.column(*items, chosen, room)?;
                Ok((Type::List(kind.into()), Step::List(step.into())))
            })?,
            Kind::Map(values) => room.inside(index, |room| {
                let (key, (kind, step)) =
                    (room.column(Type::Text)?, self.column(*values, chosen, room)?);
                Ok((Type::Map(key.into(), kind.into()), Step::Map(step.into())))
            })?,
            Kind::Record(fields) if !fields.is_empty() => room.inside(index, |room| {
                let (mut columns, mut steps) = (Vec::new(), Vec::new());
                for field in fields {
                    steps.push(
                        room.field(&field.name, |room| self.field(field, &mut columns, room))?,
                    );
                }
                Ok((Type::Struct(columns), Step::Record(steps)))
            })?,
            Kind::Union(branches) => self.union(branches, chosen, room)?,
            _ => None,
        };
        if let Some(nested) = nested {
            return Ok(nested);
        }
        let (kind, step) = self.plain(index);
        Ok((room.column(kind)?, step))
    }

    /// `None` if it has no branch with a value, or a union as a branch.
    fn union(
        &self,
        branches: &[usize],
        chosen: Option<usize>,
        room: &mut Room,
    ) -> Result<Option<(Type, Step)>, String> {
        if let Some(chosen) = chosen.filter(|it| branches.contains(it)) {
            let (kind, step) = self.column(chosen, None, room)?;
            return Ok(Some((
                kind,
                Step::Only { branches: branches.to_vec(), chosen, step: step.into() },
            )));
        }
        let count =
            branches.iter().filter(|it| !matches!(self.types[**it].kind, Kind::Null)).count();
        let (mut fields, mut steps) = (Vec::new(), Vec::new());
        for (index, branch) in branches.iter().map(|it| (*it, &self.types[*it])) {
            match branch.kind {
                Kind::Null => steps.push(Step::Null),
                Kind::Union(_) => return Ok(None),
                _ => {
                    let name = split(branch.name()).1;
                    let is_taken = fields.iter().any(|it: &Field| it.name == name);
                    let name = if is_taken { &branch.name().replace('.', "_") } else { name };
                    let (kind, step) = match count {
                        1 => self.column(index, chosen, room)?,
                        _ => room.field(name, |room| self.column(index, None, room))?,
                    };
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

    /// The types that early columns lack.
    ///
    /// <https://debezium.io/documentation/reference/stable/connectors/postgresql.html#postgresql-temporal-types>
    fn revised(&self, index: usize) -> Option<(Type, Step)> {
        let own = &self.types[index];
        let name = own.notes.properties.get("connect.name").and_then(|it| it.as_str());
        let name = name.unwrap_or(own.name()).strip_prefix("io.debezium.").unwrap_or_default();
        Some(match (&own.kind, name) {
            (Kind::Int, "time.Date") => (Type::Date, Step::Day),
            (Kind::Int, "time.Time") => (Type::Long, Step::Long(1000, 1)),
            (Kind::Long, "time.NanoTime") => (Type::Long, Step::Long(1, 1000)),
            (Kind::Long, "time.Timestamp") => (Type::LocalTimestamp, Step::Moment(1000)),
            (Kind::Long, "time.MicroTimestamp") => (Type::LocalTimestamp, Step::Moment(1)),
            (Kind::Long, "time.NanoTimestamp") => (Type::LocalTimestamp, Step::Long(1, 1000)),
            (Kind::Text, "time.ZonedTimestamp") => (Type::Timestamp, Step::Zoned),
            (Kind::Record(fields), "data.VariableScaleDecimal")
                if fields.iter().map(|it| self.types[it.index].name()).eq(["int", "bytes"]) =>
            {
                (Type::Text, Step::Number(None, None))
            }
            _ => match self.plain(index) {
                // Spark refuses a whole table that has a column of the type `time`.
                (Type::Time, step) => (Type::Long, step),
                // Connect declares 64 digits if it does not know their number. Twenty before the point hold any `long`.
                (_, Step::Bytes(size)) => match own.scale()? {
                    scale @ ..=18 if own.number("precision") == Some(64) => {
                        (Type::Decimal(DIGITS_MAX, scale), Step::Decimal(size, DIGITS_MAX))
                    }
                    scale => (Type::Text, Step::Number(size, Some(scale as usize))),
                },
                _ => return None,
            },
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
            Step::Number(fixed, scale) => {
                let scale = scale.map_or_else(|| integer(data), |it| it.try_into().ok())?;
                return out.binary(number(bytes(data, *fixed)?, scale)?.as_bytes());
            }
            Step::Moment(unit) => Cell::Integer(match integer(data)?.saturating_mul(*unit) {
                micros if micros.unsigned_abs() >= INFINITE => micros.signum() * i64::MAX,
                micros => micros,
            }),
            Step::Day => Cell::Integer(match i32::try_from(integer(data)?).ok()?.into() {
                MINUS_INFINITE_DAYS => (-i32::MAX).into(),
                days if days > DAYS_MAX => i32::MAX.into(),
                days => days,
            }),
            Step::Zoned => Cell::Integer(match str::from_utf8(bytes(data, None)?).ok()? {
                "infinity" => i64::MAX,
                "-infinity" => -i64::MAX,
                text => time::parse_micros(text).or_else(|| far_micros(text))?,
            }),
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
            Step::Union(steps) => match size(data)? {
                chosen if matches!(steps.get(chosen)?, Step::Null) => Cell::Null,
                chosen => {
                    return out
                        .push(Cell::Struct)
                        .and_then(|()| self.branch(steps, chosen, data, out));
                }
            },
            Step::Branches(steps) => {
                return self.branch(steps, size(data).filter(|it| *it < steps.len())?, data, out);
            }
            Step::Only { branches, chosen, step } => match branches.get(size(data)?)? {
                found if found == chosen => return self.cell(step, data, out),
                other => self.next_json(*other, data).map(|_| Cell::Null)?,
            },
            Step::Each(steps) => {
                let whole = *data;
                return steps.iter().try_for_each(|step| {
                    *data = whole;
                    self.cell(step, data, out)
                });
            }
            Step::Record(steps) => {
                out.push(Cell::Struct)?;
                return steps.iter().try_for_each(|step| self.cell(step, data, out));
            }
            Step::Json(index) => return out.binary(self.next_json(*index, data)?.as_bytes()),
        };
        out.push(cell)
    }

    fn branch(
        &self,
        steps: &[Step],
        chosen: usize,
        data: &mut &[u8],
        out: &mut Cells,
    ) -> Option<()> {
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

/// A time whose year has a sign, as Java writes those before 0 and after 9999. The calendar repeats every 400 years.
fn far_micros(text: &str) -> Option<i64> {
    let (year, rest) = text.split_at(text.get(1..)?.find('-')? + 1);
    let year: i64 = year.parse().ok()?;
    let near = time::parse_micros(&format!("{:04}{rest}", year.rem_euclid(400)))?;
    year.div_euclid(400).checked_mul(146_097 * DAY_MICROS)?.checked_add(near)
}

/// `None` if the number has more digits than its type.
fn decimal(bytes: &[u8], digits: u32) -> Option<i128> {
    let sign = -i128::from(bytes.first().is_some_and(|byte| *byte >= 0x80));
    let shift = |number: i128, byte: &u8| number.checked_mul(256)?.checked_add((*byte).into());
    bytes.iter().try_fold(sign, shift).filter(|it| it.unsigned_abs() < 10_u128.pow(digits))
}

/// A decimal of any size as text.
fn number(bytes: &[u8], scale: i64) -> Option<String> {
    let places = usize::try_from(scale.unsigned_abs())
        .ok()
        .filter(|it| bytes.len().max(*it) <= NUMBER_SIZE_MAX)?;
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    // The lowest digit is the first.
    let mut digits = Vec::<u32>::new();
    let mut shift = |factor: u32, mut carry: u32| {
        for digit in &mut digits {
            carry += *digit * factor;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    };
    bytes.iter().for_each(|byte| shift(256, u32::from(if is_negative { !*byte } else { *byte })));
    shift(1, is_negative.into());
    (scale..0).for_each(|_| shift(10, 0));
    digits.resize(digits.len().max(if scale > 0 { places + 1 } else { 1 }), 0);
    let mut text =
        String::from_iter(digits.iter().rev().filter_map(|it| char::from_digit(*it, 10)));
    if scale > 0 {
        text.insert(text.len() - places, '.');
    }
    Some(if is_negative { format!("-{text}") } else { text })
}
