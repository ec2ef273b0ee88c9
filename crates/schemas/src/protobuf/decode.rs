//! Protobuf data as JSON text, in the order of the schema.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::special::{self, Special};
use super::syntax::Label;
use super::types::{Field, Kind, Message, Scalar, Types};
use super::{Protobuf, camel_case};
use crate::defaults::{Identity, Part};
use crate::json::Output;
use crate::limits::{DEPTH_MAX, OUTPUT_BYTES_MAX, VALUES_MAX};
use crate::varint::{from_zigzag as zigzag, read as varint};
use crate::{Style, json, time};

impl Protobuf {
    /// The data as JSON; `None` if it does not fit the schema. `position` is that of the message within
    /// the schema. Without it, the data begins with the position.
    pub(crate) fn to_json(
        &self,
        position: Option<&[u8]>,
        mut data: &[u8],
        style: Style,
    ) -> Option<String> {
        let index = self.message_of(position, &mut data)?;
        Reader::new(&self.types, Some(style)).read(index, data)
    }

    /// Like [`Style::Readable`], with the zeros that the data leaves out. `only` names the one field that is wanted.
    pub(crate) fn show(
        &self,
        position: Option<&[u8]>,
        mut data: &[u8],
        only: Option<&str>,
    ) -> Option<String> {
        let index = self.message_of(position, &mut data)?;
        let readable = Reader::new(&self.types, Some(Style::Readable));
        Reader { has_zeros: true, only, ..readable }.read(index, data)
    }

    pub(crate) fn parts(&self, index: usize) -> Vec<Part<'_>> {
        let messages = &self.types.messages;
        if Special::of(&messages[index].name, Style::Readable).is_some() {
            return Vec::new();
        }
        Vec::from_iter(messages[index].fields.iter().map(|field| {
            let mut reader = Reader::new(&self.types, Some(Style::Readable));
            let is_written = reader.field(field, 0..0, true, 0).is_some() && has_zero(field);
            let value = match field.kind {
                Kind::Entry(entry) => messages[entry].fields.get(1).map(|value| value.kind),
                kind => Some(kind),
            };
            Part {
                field: Some(&field.name),
                identity: Identity::Number(field.number),
                default: is_written.then(|| reader.out.finish()),
                inner: if let Some(Kind::Message(inner)) = value { Some(inner) } else { None },
                symbols: match value {
                    Some(Kind::Enum(index)) => Some(&self.types.enums[index].numbers),
                    _ => None,
                },
                has_items: field.label == Label::Repeated,
                is_branch: false,
            }
        }))
    }
}

/// Like [`Style::Readable`], but all messages are objects, and maps are lists of them.
pub(super) fn plain(schema: &Types, index: usize, data: &[u8]) -> Option<String> {
    Reader::new(schema, None).read(index, data)
}

/// A message as the text of a column. Only the standard style prints a `Struct` or an `Any` as its content.
pub(super) fn json_of(schema: &Types, index: usize, data: &[u8]) -> Option<String> {
    let is_google = schema.messages[index].name.starts_with("google.protobuf.");
    let style = Some(if is_google { Style::Standard } else { Style::Readable });
    Reader::new(schema, style).read(index, data)
}

/// Reads the number and the value of a field.
#[inline]
pub(super) fn next_field<'a>(data: &mut &'a [u8]) -> Option<(u64, Raw<'a>)> {
    let tag = varint(data)?;
    let raw = match tag & 7 {
        0 => Raw::Number(varint(data)?),
        1 => Raw::Number(little_endian(take(data, 8)?)),
        2 => {
            let size = varint(data)?.try_into().ok()?;
            Raw::Bytes(take(data, size)?)
        }
        3 => Raw::Bytes(group(data, tag >> 3)?),
        5 => Raw::Number(little_endian(take(data, 4)?)),
        _ => return None,
    };
    Some((tag >> 3, raw))
}

/// Reads one of several packed numbers.
pub(super) fn next_packed(kind: Kind, packed: &mut &[u8]) -> Option<u64> {
    match if let Kind::Scalar(scalar) = kind { scalar.width() } else { None } {
        Some(width) => take(packed, width).map(little_endian),
        None => varint(packed),
    }
}

/// Reads the position of a message.
pub(super) fn path(data: &mut &[u8]) -> Option<Vec<usize>> {
    let count = zigzag(varint(data)?);
    // A single 0 is the first message.
    let mut path = if count == 0 { vec![0] } else { Vec::new() };
    for _ in 0..count {
        path.push(usize::try_from(zigzag(varint(data)?)).ok()?);
        if path.len() > DEPTH_MAX {
            return None;
        }
    }
    Some(path)
}

/// A value as it is on the wire.
#[derive(Clone, Copy)]
pub(super) enum Raw<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

struct Reader<'a> {
    schema: &'a Types,
    style: Option<Style>,
    /// Whether it prints the zeros that the data leaves out.
    has_zeros: bool,
    /// The one field of the outermost message that it prints.
    only: Option<&'a str>,
    /// How many values may follow.
    left: usize,
    /// The values of the messages that are being printed, each with the position of its field.
    parts: Vec<(usize, Raw<'a>)>,
    out: Output,
}

impl<'a> Reader<'a> {
    fn new(schema: &'a Types, style: Option<Style>) -> Self {
        // The REST proxy prints the zeros.
        let (has_zeros, parts) = (style == Some(Style::Standard), Vec::with_capacity(24));
        Self {
            schema,
            style,
            has_zeros,
            only: None,
            left: VALUES_MAX,
            parts,
            out: Output::default(),
        }
    }

    fn read(mut self, index: usize, data: &'a [u8]) -> Option<String> {
        self.out = Output::for_data(data);
        self.message(index, data, 0).map(|()| self.out.finish())
    }

    fn message(&mut self, index: usize, data: &'a [u8], depth: usize) -> Option<()> {
        let message = &self.schema.messages[index];
        let special = self.style.and_then(|style| Special::of(&message.name, style));
        let only = self.only.take().filter(|_| special.is_none());
        let wanted =
            match only.map(|name| message.fields.iter().position(|field| field.name == name)) {
                Some(found) => found.map_or(0..0, |at| at..at + 1),
                None => 0..message.fields.len(),
            };
        let (start, mut parts) = (self.out.0.len(), self.split(message, &wanted, data)?);
        let (first, mut values) = (parts.start, Vec::new());
        if self.has_zeros {
            self.left = self.left.checked_sub(message.fields.len())?;
        }
        self.out.raw("{");
        let mut next = wanted.start;
        // Without the zeros, it visits only the fields that the data has.
        while let Some(at) = match self.has_zeros {
            true => (next < wanted.end).then_some(next),
            false => self.parts[parts.clone()].first().map(|(at, _)| *at),
        } {
            let (field, own, before) =
                (&message.fields[at], self.take_parts(&mut parts, at), self.out.0.len());
            next = at + 1;
            if own.is_empty() && !has_zero(field) {
                continue;
            }
            if before > start + 1 {
                self.out.raw(",");
            }
            self.name(if self.style == Some(Style::Standard) {
                &field.json_name
            } else {
                &field.name
            })?;
            self.out.raw(":");
            let value = self.out.0.len();
            if !self.field(field, own, self.has_zeros && has_zero(field), depth)? {
                self.out.0.truncate(before);
            } else if special.is_some() {
                values.push((at, self.out.since(value).to_owned()));
            }
        }
        self.out.raw("}");
        self.parts.truncate(first);
        match special {
            Some(Special::Any) => {
                let end = self.out.0.len();
                match self.any(data, depth) {
                    Some(()) => drop(self.out.0.drain(start..end)),
                    None => self.out.0.truncate(end),
                }
                self.parts.truncate(first);
            }
            Some(special) => {
                self.out.replace(start, &special_form(special, self.style?, data, &values)?)
            }
            None => {}
        }
        Some(())
    }

    /// `None` if the schema lacks the message within, or the data is no such message.
    fn any(&mut self, data: &'a [u8], depth: usize) -> Option<()> {
        let (url, data) = (str::from_utf8(bytes_of(data, 1)?).ok()?, bytes_of(data, 2)?);
        // Each level has printed its bytes already.
        self.left = self.left.checked_sub(1 + data.len() / (OUTPUT_BYTES_MAX / VALUES_MAX))?;
        let (index, has_value) = special::packed(self.schema, url).filter(|_| depth < DEPTH_MAX)?;
        let (url, start) = (json::text(url.as_bytes()), self.out.0.len());
        self.message(index, data, depth + 1)?;
        let json = match (has_value, self.out.since(start)) {
            (true, inner) => format!("{{\"@type\":{url},\"value\":{inner}}}"),
            (false, "{}") => format!("{{\"@type\":{url}}}"),
            (false, inner) => format!("{{\"@type\":{url},{}", inner.strip_prefix('{')?),
        };
        self.out.replace(start, &json);
        Some(())
    }

    /// A long name counts as several values, which limits the size of the JSON.
    fn name(&mut self, name: &str) -> Option<()> {
        self.left = self.left.checked_sub(name.len() / (OUTPUT_BYTES_MAX / VALUES_MAX))?;
        self.out.text(name.as_bytes());
        Some(())
    }

    /// Adds the values of the `wanted` fields to `parts`, in the order of its fields, because those of one field can be apart.
    fn split(
        &mut self,
        message: &Message,
        wanted: &Range<usize>,
        mut data: &'a [u8],
    ) -> Option<Range<usize>> {
        let first = self.parts.len();
        while !data.is_empty() {
            let (number, raw) = next_field(&mut data)?;
            // Unknown fields belong to a newer schema.
            let Some(at) = message.position(number).filter(|at| wanted.contains(at)) else {
                continue;
            };
            self.left = self.left.checked_sub(1)?;
            self.parts.push((at, raw));
        }
        self.parts[first..].sort_by_key(|(at, _)| *at);
        Some(first..self.parts.len())
    }

    /// Takes the values of a field from the beginning of `parts`.
    fn take_parts(&self, parts: &mut Range<usize>, at: usize) -> Range<usize> {
        let first = parts.start;
        parts.start += self.parts[parts.clone()].iter().take_while(|(own, _)| *own == at).count();
        first..parts.start
    }

    /// Returns whether the field has a value. If it is not repeated, the last one counts.
    fn field(
        &mut self,
        field: &Field,
        parts: Range<usize>,
        has_zero: bool,
        depth: usize,
    ) -> Option<bool> {
        let brackets = match (field.kind, field.label) {
            (Kind::Entry(_), _) if self.style.is_some() => Some(["{", "}"]),
            (_, Label::Repeated) => Some(["[", "]"]),
            _ => None,
        };
        brackets.inspect(|[open, _]| self.out.raw(open));
        let start = self.out.0.len();
        let next = |reader: &mut Self, raw| {
            match brackets {
                Some(_) if reader.out.0.len() > start => reader.out.raw(","),
                _ => reader.out.0.truncate(start),
            }
            reader.value(field.kind, raw, depth)
        };
        for at in parts {
            match (field.kind, self.parts[at].1) {
                (Kind::Scalar(Scalar::Text | Scalar::Bytes), raw) => next(self, raw)?,
                (Kind::Scalar(_) | Kind::Enum(_), Raw::Bytes(mut packed)) => {
                    while !packed.is_empty() {
                        self.left = self.left.checked_sub(1)?;
                        next(self, Raw::Number(next_packed(field.kind, &mut packed)?))?;
                    }
                }
                (_, raw) => next(self, raw)?,
            }
        }
        match brackets {
            Some([_, close]) => self.out.raw(close),
            None if self.out.0.len() > start => {}
            None if has_zero => self.default(field.kind)?,
            None => return Some(false),
        }
        Some(true)
    }

    fn value(&mut self, kind: Kind, raw: Raw<'a>, depth: usize) -> Option<()> {
        if depth > DEPTH_MAX {
            return None;
        }
        match (kind, raw) {
            (Kind::Entry(index), Raw::Bytes(data)) if self.style.is_some() => {
                self.entry(index, data, depth + 1)?
            }
            (Kind::Message(index) | Kind::Entry(index), Raw::Bytes(data)) => {
                self.message(index, data, depth + 1)?
            }
            (Kind::Scalar(Scalar::Bytes), Raw::Bytes(data)) => self.out.raw(&match self.style {
                Some(Style::Standard) => format!("\"{}\"", STANDARD.encode(data)),
                _ => json::bytes(data),
            }),
            (_, Raw::Bytes(data)) => self.out.text(data),
            (Kind::Unknown, Raw::Number(number)) => self.out.integer(number),
            (Kind::Enum(index), Raw::Number(number)) => self.symbol(index, number as i32)?,
            (Kind::Scalar(scalar), Raw::Number(number)) => self.number(scalar, number),
            (Kind::Message(_) | Kind::Entry(_), Raw::Number(_)) => return None,
        }
        Some(())
    }

    /// An entry of a map: a message with a key and a value. Each can be missing if it is the default.
    fn entry(&mut self, index: usize, data: &'a [u8], depth: usize) -> Option<()> {
        let message = &self.schema.messages[index];
        let (start, mut parts) = (self.out.0.len(), self.split(message, &(0..2), data)?);
        let (key, value) = (self.take_parts(&mut parts, 0), self.take_parts(&mut parts, 1));
        let first = key.start;
        self.field(&message.fields[0], key, true, depth)?;
        match self.out.0[start] {
            b'{' | b'[' => return None,
            b'"' => {}
            _ => self.out.replace(start, &json::text(&self.out.0[start..])),
        }
        self.out.raw(":");
        self.field(&message.fields[1], value, true, depth)?;
        self.parts.truncate(first);
        Some(())
    }

    fn symbol(&mut self, index: usize, number: i32) -> Option<()> {
        match self.schema.enums[index].names.get(&number) {
            Some(name) => self.name(name)?,
            None => self.out.integer(number),
        }
        Some(())
    }

    /// The value of a field that is missing in the data.
    fn default(&mut self, kind: Kind) -> Option<()> {
        match kind {
            Kind::Scalar(Scalar::Text | Scalar::Bytes) => self.out.raw("\"\""),
            Kind::Scalar(scalar) => self.number(scalar, 0),
            Kind::Enum(index) => self.symbol(index, 0)?,
            Kind::Message(_) | Kind::Entry(_) => self.out.raw("{}"),
            Kind::Unknown => self.out.raw("null"),
        }
        Some(())
    }

    fn number(&mut self, scalar: Scalar, bits: u64) {
        use Scalar::{Fixed64, Int64, SFixed64, SInt64, UInt64};
        // JavaScript has no integers of 64 bits.
        let is_long = matches!(scalar, Int64 | SFixed64 | SInt64 | UInt64 | Fixed64);
        let quote = if is_long && self.style == Some(Style::Standard) { "\"" } else { "" };
        self.out.raw(quote);
        match scalar {
            Scalar::Double => self.out.float(f64::from_bits(bits)),
            Scalar::Float => self.out.float(f32::from_bits(bits as u32)),
            Scalar::Boolean => self.out.raw(if bits == 0 { "false" } else { "true" }),
            Scalar::Int32 | Scalar::SFixed32 => self.out.integer(bits as i32),
            Int64 | SFixed64 => self.out.integer(bits as i64),
            Scalar::SInt32 | SInt64 => self.out.integer(zigzag(bits)),
            Scalar::UInt32 | Scalar::Fixed32 | UInt64 | Fixed64 | Scalar::Text | Scalar::Bytes => {
                self.out.integer(bits)
            }
        }
        self.out.raw(quote);
    }
}

/// Whether a field that the data leaves out has a value.
fn has_zero(field: &Field) -> bool {
    field.is_implicit || field.label == Label::Repeated
}

/// A well-known message, from its data and the JSON of its fields by their positions.
fn special_form(
    special: Special,
    style: Style,
    data: &[u8],
    values: &[(usize, String)],
) -> Option<String> {
    let number = |at: usize| {
        let value = values.iter().find(|(own, _)| *own == at);
        value.and_then(|(_, json)| json.trim_matches('"').parse().ok()).unwrap_or(0)
    };
    match special {
        Special::Decimal => {
            let digits = json::decimal(bytes_of(data, 1)?, u32::try_from(number(2)).unwrap_or(0));
            // Java writes 100 as 1 with the scale -2.
            match number(2) {
                0.. => Some(digits),
                scale => (!digits.starts_with('"')).then(|| format!("{digits}e{}", -scale)),
            }
        }
        Special::Timestamp => time::timestamp(number(0), number(1), style),
        Special::Duration => Some(time::duration(number(0), number(1))),
        Special::Value if values.iter().all(|(at, _)| *at == 0) => Some("null".to_owned()),
        Special::Value | Special::Wrapper => values.last().map(|(_, json)| json.clone()),
        Special::FieldMask => {
            let paths = json::parse(values.first().map_or("[]", |(_, json)| json)).ok()?;
            let paths = paths.as_array()?.iter().map(|path| path.as_str().map(camel_case));
            Some(json::text(paths.collect::<Option<Vec<_>>>()?.join(",").as_bytes()))
        }
        Special::Any => None,
    }
}

/// The bytes of a field in a message of numbers and bytes.
fn bytes_of(mut data: &[u8], number: u64) -> Option<&[u8]> {
    let mut found: &[u8] = &[];
    while !data.is_empty() {
        let tag = varint(&mut data)?;
        match tag & 7 {
            0 => drop(varint(&mut data)?),
            2 => {
                let size = varint(&mut data)?.try_into().ok()?;
                let bytes = take(&mut data, size)?;
                if tag >> 3 == number {
                    found = bytes;
                }
            }
            _ => return None,
        }
    }
    Some(found)
}

/// The content of a group, which ends with a tag of its own.
fn group<'a>(data: &mut &'a [u8], number: u64) -> Option<&'a [u8]> {
    let start = *data;
    let mut open = vec![number];
    while let Some(innermost) = open.last() {
        let end = start.len() - data.len();
        let tag = varint(data)?;
        match tag & 7 {
            0 => drop(varint(data)?),
            1 => drop(take(data, 8)?),
            2 => {
                let size = varint(data)?.try_into().ok()?;
                take(data, size)?;
            }
            3 if open.len() < DEPTH_MAX => open.push(tag >> 3),
            4 if tag >> 3 == *innermost => {
                open.pop();
                if open.is_empty() {
                    return Some(&start[..end]);
                }
            }
            5 => drop(take(data, 4)?),
            _ => return None,
        }
    }
    None
}

fn take<'a>(data: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    data.split_off(..count)
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests;
