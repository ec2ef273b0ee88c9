//! The form in which both sides of a comparison have their values: a tag, a length, and so many bytes. Pure.

use bytes::Buf as _;
use kalda_iceberg::{Cell, Type};
use serde_json::{Value, json};

use super::spellings;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tag {
    Null,
    /// Its bytes sort as the numbers do.
    Integer,
    Float,
    Decimal,
    Bytes,
    /// The values of a struct, a list, or an entry of a map follow.
    Parts,
    /// JSON other than a string, which an export has for a column of text.
    Json,
    /// The text of an export that the column's type cannot have.
    Unfit,
}

const TAGS: [Tag; 8] = [
    Tag::Null,
    Tag::Integer,
    Tag::Float,
    Tag::Decimal,
    Tag::Bytes,
    Tag::Parts,
    Tag::Json,
    Tag::Unfit,
];
const HEAD_BYTES: usize = 5;

/// The values of a stored row that are still to be read.
pub(super) struct Stored<'a> {
    pub(super) cells: &'a [Cell],
    pub(super) bytes: &'a [u8],
}

#[inline]
pub(super) fn put(tag: Tag, bytes: &[u8], out: &mut Vec<u8>) {
    let [first, second, third, last] = (bytes.len() as u32).to_be_bytes();
    out.extend_from_slice(&[tag as u8, first, second, third, last]);
    out.extend_from_slice(bytes);
}

pub(super) fn put_integer(number: i64, out: &mut Vec<u8>) {
    put(Tag::Integer, &(number ^ i64::MIN).to_be_bytes(), out);
}

pub(super) fn put_float(number: f64, out: &mut Vec<u8>) {
    // The sum turns a negative zero into the other one.
    put(Tag::Float, &if number.is_nan() { f64::NAN } else { number + 0.0 }.to_be_bytes(), out);
}

/// The value has the parts that `write` appends.
pub(super) fn put_parts(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    put(Tag::Parts, &[], out);
    let start = out.len();
    write(out);
    let len = (out.len() - start) as u32;
    out[start - 4..start].copy_from_slice(&len.to_be_bytes());
}

/// The same for the entries of a map, which have no order.
pub(super) fn put_entries(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let mut unsorted = Vec::new();
    write(&mut unsorted);
    let mut all = Vec::from_iter(split(&unsorted));
    all.sort_unstable();
    put(Tag::Parts, &all.concat(), out);
}

/// Each of several values, with its head.
pub(super) fn split(mut all: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = all.get(1..)?.get_u32() as usize;
        all.split_off(..HEAD_BYTES + len)
    })
}

fn open(value: &[u8]) -> (Tag, &[u8]) {
    (TAGS[usize::from(value[0])], &value[HEAD_BYTES..])
}

impl<'a> Stored<'a> {
    /// Appends its next value.
    pub(super) fn put(&mut self, kind: &Type, out: &mut Vec<u8>) {
        match (*self.cells.split_off_first().expect("each column has a cell"), kind) {
            (Cell::Integer(number), _) => put_integer(number, out),
            (Cell::Float(number), _) => put_float(number, out),
            (Cell::Decimal(digits), _) => put(Tag::Decimal, &digits.to_be_bytes(), out),
            (Cell::Bytes(len), _) => {
                put(Tag::Bytes, self.bytes.split_off(..len).expect("a cell has its bytes"), out)
            }
            (Cell::Struct, Type::Struct(fields)) => {
                put_parts(out, |out| fields.iter().for_each(|field| self.put(&field.kind, out)))
            }
            (Cell::Items(count), Type::List(element)) => {
                put_parts(out, |out| (0..count).for_each(|_| self.put(element, out)))
            }
            (Cell::Items(count), Type::Map(key, value)) => put_entries(out, |out| {
                (0..count).for_each(|_| {
                    put_parts(out, |out| {
                        [key, value].into_iter().for_each(|kind| self.put(kind, out))
                    })
                });
            }),
            _ => put(Tag::Null, &[], out),
        }
    }

    /// Takes its next value, which is a text or null.
    pub(super) fn text(&mut self) -> Option<&'a [u8]> {
        let Cell::Bytes(len) = self.cells.split_off_first()? else { return None };
        self.bytes.split_off(..*len)
    }
}

/// Whether a value of the table and one of the export mean the same. JSON has many spellings.
pub(super) fn are_equal(stored: &[u8], exported: &[u8]) -> bool {
    let parse = |text| kalda_json::parse(kalda_json::utf8(text)?).ok();
    let is_same_json = |own, other| parse(own).is_some_and(|own| Some(own) == parse(other));
    match (open(stored), open(exported)) {
        _ if stored == exported => true,
        ((Tag::Bytes, own), (Tag::Json, other)) => is_same_json(own, other),
        ((Tag::Bytes, own @ [b'{' | b'[', ..]), (Tag::Bytes, other)) => is_same_json(own, other),
        // Debezium drops the last zeros of a `numeric` without a scale, which the table has as text.
        ((Tag::Bytes, own), (Tag::Bytes, other @ [.., b'0'])) => {
            let is_stripped = !(own.contains(&b'.') && own.ends_with(b"0"));
            is_stripped
                && other.contains(&b'.')
                && other.starts_with(own)
                && is_same_json(own, other)
        }
        ((Tag::Parts, own), (Tag::Parts, other)) => {
            split(own).count() == split(other).count()
                && split(own).zip(split(other)).all(|(own, other)| are_equal(own, other))
        }
        _ => false,
    }
}

/// A value as a person reads it.
pub(super) fn show(kind: &Type, value: &[u8]) -> Value {
    let (tag, mut bytes) = open(value);
    match (tag, kind) {
        (Tag::Null, _) => Value::Null,
        (Tag::Integer, _) => match (bytes.get_i64() ^ i64::MIN, kind) {
            (number, Type::Boolean) => json!(number != 0),
            (days, Type::Date) => json!(spellings::show_day(days)),
            (micros, Type::Timestamp | Type::LocalTimestamp) => {
                json!(spellings::show_moment(micros, *kind == Type::Timestamp))
            }
            (number, _) => json!(number),
        },
        (Tag::Float, _) => match bytes.get_f64() {
            number if number.is_finite() => json!(number),
            number => json!(number.to_string()),
        },
        (Tag::Decimal, &Type::Decimal(_, scale)) => {
            let (digits, scale) = (bytes.get_i128(), scale as usize);
            let text = format!("{:01$}", digits.unsigned_abs(), scale + 1);
            let (whole, part) = text.split_at(text.len() - scale);
            json!(
                [if digits < 0 { "-" } else { "" }, whole, if scale == 0 { "" } else { "." }, part]
                    .concat()
            )
        }
        (Tag::Bytes, Type::Bytes) => json!(format!("\\x{}", hex::encode(bytes))),
        (Tag::Parts, Type::Struct(fields)) => fields
            .iter()
            .zip(split(bytes))
            .map(|(field, value)| (&field.name, show(&field.kind, value)))
            .collect(),
        (Tag::Parts, Type::List(element)) => {
            split(bytes).map(|value| show(element, value)).collect()
        }
        (Tag::Parts, Type::Map(key, value)) => {
            let entry = |entry| {
                Value::from_iter(
                    [key, value]
                        .into_iter()
                        .zip(split(open(entry).1))
                        .map(|(kind, part)| show(kind, part)),
                )
            };
            split(bytes).map(entry).collect()
        }
        _ => json!(String::from_utf8_lossy(bytes)),
    }
}
