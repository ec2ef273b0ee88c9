//! Protobuf data as JSON text, in the order of the schema.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::special::{self, Special};
use super::syntax::Label;
use super::types::{Field, Kind, Message, Scalar, Types};
use super::{Protobuf, camel_case};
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
        Reader::new(&self.types, Some(style)).message(index, data, 0)
    }

    /// Like [`Style::Readable`], with the zeros that the data leaves out.
    pub(crate) fn show(&self, position: Option<&[u8]>, mut data: &[u8]) -> Option<String> {
        let index = self.message_of(position, &mut data)?;
        let readable = Reader::new(&self.types, Some(Style::Readable));
        Reader { has_zeros: true, ..readable }.message(index, data, 0)
    }
}

/// Like [`Style::Readable`], but all messages are objects, and maps are lists of them.
pub(super) fn plain(schema: &Types, index: usize, data: &[u8]) -> Option<String> {
    Reader::new(schema, None).message(index, data, 0)
}

/// A message as the text of a column. Only the standard style prints a `Struct` or an `Any` as its content.
pub(super) fn json_of(schema: &Types, index: usize, data: &[u8]) -> Option<String> {
    let is_google = schema.messages[index].name.starts_with("google.protobuf.");
    let style = Some(if is_google { Style::Standard } else { Style::Readable });
    Reader::new(schema, style).message(index, data, 0)
}

/// Reads the number and the value of a field.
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
    /// How many values may follow.
    left: usize,
}

impl<'a> Reader<'a> {
    fn new(schema: &'a Types, style: Option<Style>) -> Self {
        // The REST proxy prints the zeros.
        Self { schema, style, has_zeros: style == Some(Style::Standard), left: VALUES_MAX }
    }

    fn message(&mut self, index: usize, data: &[u8], depth: usize) -> Option<String> {
        let message = &self.schema.messages[index];
        let mut values = self.fields(message, data, depth)?;
        let is_standard = self.style == Some(Style::Standard);
        if self.has_zeros {
            self.left = self.left.checked_sub(message.fields.len())?;
            for (at, field) in message.fields.iter().enumerate() {
                if field.is_implicit || field.label == Label::Repeated {
                    let zero =
                        if field.is_implicit { Some(self.default(field.kind)?) } else { None };
                    values.entry(at).or_insert_with(|| Vec::from_iter(zero));
                }
            }
        }
        let number = |at: usize| {
            values.get(&at).and_then(|it| it.first()?.trim_matches('"').parse().ok()).unwrap_or(0)
        };
        match self.style.and_then(|style| Special::of(&message.name, style)) {
            Some(Special::Decimal) => {
                let digits =
                    json::decimal(bytes_of(data, 1)?, u32::try_from(number(2)).unwrap_or(0));
                // Java writes 100 as 1 with the scale -2.
                return match number(2) {
                    0.. => Some(digits),
                    scale => (!digits.starts_with('"')).then(|| format!("{digits}e{}", -scale)),
                };
            }
            Some(Special::Timestamp) => {
                return time::timestamp(number(0), number(1), self.style?);
            }
            Some(Special::Duration) => return Some(time::duration(number(0), number(1))),
            Some(Special::Value) if values.keys().all(|at| *at == 0) => {
                return Some("null".to_owned());
            }
            Some(Special::Value | Special::Wrapper) => {
                return values
                    .last_key_value()
                    .map(|(at, values)| self.joined(&message.fields[*at], values));
            }
            Some(Special::FieldMask) => {
                // Each value is a string of JSON.
                let paths =
                    values.values().flatten().map(|it| Some(camel_case(it.get(1..it.len() - 1)?)));
                return Some(format!("\"{}\"", paths.collect::<Option<Vec<_>>>()?.join(",")));
            }
            Some(Special::Any) => {
                if let Some(json) = self.any(data, depth) {
                    return Some(json);
                }
            }
            None => {}
        }
        let mut fields = Vec::new();
        for (at, values) in &values {
            let field = &message.fields[*at];
            let name = self.name(if is_standard { &field.json_name } else { &field.name })?;
            fields.push(format!("{name}:{}", self.joined(field, values)));
        }
        Some(format!("{{{}}}", fields.join(",")))
    }

    /// `None` if the schema lacks the message within, or the data is no such message.
    fn any(&mut self, data: &[u8], depth: usize) -> Option<String> {
        let (url, data) = (str::from_utf8(bytes_of(data, 1)?).ok()?, bytes_of(data, 2)?);
        // Each level has printed its bytes already.
        self.left = self.left.checked_sub(1 + data.len() / (OUTPUT_BYTES_MAX / VALUES_MAX))?;
        let (index, has_value) = special::packed(self.schema, url).filter(|_| depth < DEPTH_MAX)?;
        let (url, inner) = (json::text(url.as_bytes()), self.message(index, data, depth + 1)?);
        Some(match (has_value, &*inner) {
            (true, _) => format!("{{\"@type\":{url},\"value\":{inner}}}"),
            (false, "{}") => format!("{{\"@type\":{url}}}"),
            (false, _) => format!("{{\"@type\":{url},{}", inner.strip_prefix('{')?),
        })
    }

    /// A long name counts as several values, which limits the size of the JSON.
    fn name(&mut self, name: &str) -> Option<String> {
        self.left = self.left.checked_sub(name.len() / (OUTPUT_BYTES_MAX / VALUES_MAX))?;
        Some(json::text(name.as_bytes()))
    }

    fn joined(&self, field: &Field, values: &[String]) -> String {
        match (field.kind, field.label) {
            (Kind::Entry(_), _) if self.style.is_some() => format!("{{{}}}", values.join(",")),
            (_, Label::Repeated) => format!("[{}]", values.join(",")),
            _ => values.concat(),
        }
    }

    /// The values by the position of their field, because the parts of a field can be apart.
    fn fields(
        &mut self,
        message: &'a Message,
        mut data: &[u8],
        depth: usize,
    ) -> Option<BTreeMap<usize, Vec<String>>> {
        let mut values: BTreeMap<usize, Vec<String>> = BTreeMap::new();
        while !data.is_empty() {
            let (number, raw) = next_field(&mut data)?;
            // Unknown fields belong to a newer schema.
            let Some(&at) = message.by_number.get(&number) else { continue };
            let field = &message.fields[at];
            let of_field = values.entry(at).or_default();
            if field.label != Label::Repeated {
                of_field.clear();
            }
            self.value(&field.kind, raw, depth, of_field)?;
            if field.label != Label::Repeated {
                // Packed data can have any number of values. The last one counts.
                of_field.drain(..of_field.len().saturating_sub(1));
                if of_field.is_empty() {
                    values.remove(&at);
                }
            }
        }
        Some(values)
    }

    /// Adds a value, or several if they are packed.
    fn value(
        &mut self,
        kind: &Kind,
        raw: Raw<'_>,
        depth: usize,
        to: &mut Vec<String>,
    ) -> Option<()> {
        self.left = self.left.checked_sub(1)?;
        if depth > DEPTH_MAX {
            return None;
        }
        match (kind, raw) {
            (Kind::Entry(index), Raw::Bytes(data)) if self.style.is_some() => {
                to.push(self.entry(*index, data, depth + 1)?);
            }
            (Kind::Message(index) | Kind::Entry(index), Raw::Bytes(data)) => {
                to.push(self.message(*index, data, depth + 1)?);
            }
            (Kind::Scalar(Scalar::Bytes), Raw::Bytes(data)) => to.push(match self.style {
                Some(Style::Standard) => format!("\"{}\"", STANDARD.encode(data)),
                _ => json::bytes(data),
            }),
            (Kind::Scalar(Scalar::Text), Raw::Bytes(data)) => to.push(json::text(data)),
            (Kind::Unknown, Raw::Bytes(data)) => to.push(json::text(data)),
            (Kind::Unknown, Raw::Number(number)) => to.push(number.to_string()),
            (Kind::Enum(index), Raw::Number(number)) => {
                to.push(self.symbol(*index, number as i32)?)
            }
            (Kind::Scalar(scalar), Raw::Number(number)) => to.push(scalar.json(number, self.style)),
            (Kind::Scalar(_) | Kind::Enum(_), Raw::Bytes(mut packed)) => {
                while !packed.is_empty() {
                    let number = next_packed(*kind, &mut packed)?;
                    self.value(kind, Raw::Number(number), depth, to)?;
                }
            }
            (Kind::Message(_) | Kind::Entry(_), Raw::Number(_)) => return None,
        }
        Some(())
    }

    /// An entry of a map: a message with a key and a value. Each can be missing if it is the default.
    fn entry(&mut self, index: usize, data: &[u8], depth: usize) -> Option<String> {
        let mut values = self.fields(&self.schema.messages[index], data, depth)?;
        let fields = &self.schema.messages[index].fields;
        let mut next = |at: usize| match values.remove(&at) {
            Some(values) => Some(self.joined(&fields[at], &values)),
            None => self.default(fields[at].kind),
        };
        let key = next(0).filter(|key| !key.starts_with(['{', '[']))?;
        let key = if key.starts_with('"') { key } else { json::text(key.as_bytes()) };
        Some(format!("{key}:{}", next(1)?))
    }

    fn symbol(&mut self, index: usize, number: i32) -> Option<String> {
        match self.schema.enums[index].names.get(&number) {
            Some(name) => self.name(name),
            None => Some(number.to_string()),
        }
    }

    /// The value of a field that is missing in the data.
    fn default(&mut self, kind: Kind) -> Option<String> {
        Some(match kind {
            Kind::Scalar(Scalar::Text | Scalar::Bytes) => "\"\"".to_owned(),
            Kind::Scalar(scalar) => scalar.json(0, self.style),
            Kind::Enum(index) => self.symbol(index, 0)?,
            Kind::Message(_) | Kind::Entry(_) => "{}".to_owned(),
            Kind::Unknown => "null".to_owned(),
        })
    }
}

impl Scalar {
    fn json(self, number: u64, style: Option<Style>) -> String {
        // JavaScript has no integers of 64 bits.
        let quote = if style == Some(Style::Standard) { "\"" } else { "" };
        match self {
            Self::Double => json::float(f64::from_bits(number)),
            Self::Float => json::float(f32::from_bits(number as u32)),
            Self::Int32 | Self::SFixed32 => (number as i32).to_string(),
            Self::SInt32 => zigzag(number).to_string(),
            Self::Boolean => (number != 0).to_string(),
            Self::UInt32 | Self::Fixed32 | Self::Text | Self::Bytes => number.to_string(),
            Self::Int64 | Self::SFixed64 => format!("{quote}{}{quote}", number as i64),
            Self::SInt64 => format!("{quote}{}{quote}", zigzag(number)),
            Self::UInt64 | Self::Fixed64 => format!("{quote}{number}{quote}"),
        }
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
mod tests {
    use super::*;

    const SHOP: &str = r#"
        syntax = "proto3"; // comment
        package shop;
        import "google/protobuf/timestamp.proto";
        option java_package = "a;b";
        message Ignored { reserved 1 to 5, 9; }
        /* comment */
        message Order {
          option (shop.internal) = { a: "}" };
          enum State { OPEN = 0; PAID = 1 [deprecated = true]; }
          message Item { string sku = 1; repeated sint32 counts = 2 [packed = true]; }
          int64 id = 1;
          State state = 2;
          repeated Order.Item items = 3;
          map<string, double> rates = 4;
          oneof paid { google.protobuf.Timestamp at = 5; .shop.Order before = 6; }
          optional fixed32 code = 7;
        }
        service Orders { rpc Get(Order) returns (Order) { option idempotency_level = NO_SIDE_EFFECTS; } }"#;

    fn decode(data: &[u8]) -> Option<String> {
        Protobuf::parse(SHOP, &[]).unwrap().to_json(None, data, Style::Readable)
    }

    #[test]
    fn values_become_json_in_the_order_of_the_schema() {
        let mut order = vec![2, 2, 0x10, 1, 0x1a, 7, 0x0a, 1, b'a', 0x12, 2, 1, 4];
        order.extend([0x22, 12, 0x0a, 1, b'k', 0x11]);
        order.extend(1.5_f64.to_le_bytes());
        order.extend([0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]);
        order.extend([0x2a, 2, 0x08, 1, 0x3d, 1, 1, 0, 0, 0x78, 1]);
        assert_eq!(
            decode(&order).unwrap(),
            r#"{"id":-1,"state":"PAID","items":[{"sku":"a","counts":[-1,2]}],"rates":{"k":1.5},"at":"1970-01-01T00:00:01.000Z","code":257}"#
        );
        // The nested message Order.Item.
        assert_eq!(decode(&[4, 2, 0, 0x0a, 1, b'b']).unwrap(), r#"{"sku":"b"}"#);
        assert_eq!(decode(&order[..order.len() - 1]), None);
        assert_eq!(decode(&[2, 14]), None);
    }

    #[test]
    fn missing_parts_of_map_entries_are_defaults() {
        let schema = "syntax = \"proto3\"; message Shop { map<string, int32> errors = 1; map<int32, string> names = 2; \
                      map<bool, Shop> shops = 3; map<string, State> states = 4; } enum State { OPEN = 0; }";
        let schema = Protobuf::parse(schema, &[]).unwrap();
        let entries = [0, 0x0a, 2, 0x0a, 0, 0x12, 0, 0x1a, 0, 0x22, 0];
        assert_eq!(
            schema.to_json(None, &entries, Style::Readable).unwrap(),
            r#"{"errors":{"":0},"names":{"0":""},"shops":{"false":{}},"states":{"":"OPEN"}}"#
        );
    }

    #[test]
    fn types_of_registries_are_known_and_others_cost_only_their_field() {
        let schema = r#"import "google/type/date.proto"; import "other.proto"; message Row {
            google.type.Date day = 1; confluent.type.Decimal price = 2; other.Thing thing = 3; int32 id = 4;
            google.protobuf.FieldDescriptorProto.Type type = 5; }"#;
        let schema = Protobuf::parse(schema, &[]).unwrap();
        let mut row = vec![0, 0x0a, 5, 0x08, 0xea, 0x0f, 0x10, 12];
        row.extend([0x12, 6, 0x0a, 2, 0xfb, 0x2e, 0x18, 2]);
        row.extend([0x1a, 1, b'x', 0x20, 7, 0x28, 9]);
        assert_eq!(
            schema.to_json(None, &row, Style::Readable).unwrap(),
            r#"{"day":{"year":2026,"month":12},"price":-12.34,"thing":"x","id":7,"type":"TYPE_STRING"}"#
        );
    }

    #[test]
    fn a_single_field_has_the_last_of_packed_values() {
        let schema = Protobuf::parse("message Row { int32 a = 1; int32 b = 2; }", &[]).unwrap();
        let row = [0, 0x0a, 3, 7, 8, 9, 0x12, 0];
        assert_eq!(schema.to_json(None, &row, Style::Readable).unwrap(), r#"{"a":9}"#);
    }

    #[test]
    fn groups_of_old_schemas_are_messages() {
        let schema = "message Found { repeated group Result = 1 { required string url = 2; } optional int32 n = 3; }";
        let schema = Protobuf::parse(schema, &[]).unwrap();
        let mut found = vec![0, 0x0b, 0x12, 1, b'a', 0x0c, 0x0b, 0x12, 1, b'b', 0x0c, 0x18, 2];
        assert_eq!(
            schema.to_json(None, &found, Style::Readable).unwrap(),
            r#"{"result":[{"url":"a"},{"url":"b"}],"n":2}"#
        );
        found.truncate(found.len() - 3);
        assert_eq!(
            schema.to_json(None, &found, Style::Readable),
            None,
            "the second group has no end"
        );
    }

    proptest::proptest! {
        #[test]
        fn any_data_becomes_json_or_is_refused(data: Vec<u8>) {
            let json = decode(&[&[2, 2], &*data].concat());
            assert!(json.is_none_or(|json| serde_json::from_str::<serde_json::Value>(&json).is_ok()));
        }

        #[test]
        fn any_schema_is_read_or_refused(text in "(message |enum |[a-z]|[{}=;<>,]| 1|\"|map<|oneof |//|/\\*){0,40}") {
            let _parsed = Protobuf::parse(&text, &[]);
        }
    }

    #[test]
    fn data_cannot_exhaust_the_stack() {
        let mut nested = Vec::new();
        for _ in 0..1_000 {
            let mut outer = vec![0x32];
            let mut size = nested.len();
            while size > 127 {
                outer.push(size as u8 | 0x80);
                size >>= 7;
            }
            outer.push(size as u8);
            outer.extend(nested);
            nested = outer;
        }
        assert_eq!(decode(&[&[2, 2], &*nested].concat()), None);
    }
}
