//! JSON as Protobuf data. The bytes are those of Google's libraries, with fields in the order of their
//! numbers and without implicit zeros, so that a key goes to the same partition.
//!
//! <https://protobuf.dev/programming-guides/encoding/>

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use kalda_json::{Map, Number, Value};

use super::Protobuf;
use super::special::{self, Special};
use super::syntax::Label;
use super::types::{Field, Kind, Message, Scalar, Types};
use crate::limits::{self, Steps};
use crate::{Style, json, time, varint};

impl Protobuf {
    pub(crate) fn encode(
        &self,
        position: &[usize],
        value: &Value,
        style: Style,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let index = self.message_at(position).ok_or("the schema has no message")?;
        // The first message has the empty position.
        let written = if position == [0] { &[] } else { position };
        for number in [&written.len()].into_iter().chain(written) {
            varint::write(varint::to_zigzag(*number as i64), out);
        }
        Writer { types: &self.types, style: Some(style), steps: Steps::default(), out }
            .message(index, value, 0)
    }
}

/// Encodes what [`super::decode::plain`] returns.
pub(super) fn plain(
    types: &Types,
    index: usize,
    value: &serde_json::Value,
) -> Result<Vec<u8>, String> {
    let (value, mut out) = (&json::parse(&value.to_string())?, Vec::new());
    Writer { types, style: None, steps: Steps::default(), out: &mut out }
        .message(index, value, 0)?;
    Ok(out)
}

struct Writer<'a> {
    types: &'a Types,
    style: Option<Style>,
    steps: Steps,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn special(&self, kind: Kind) -> Option<Special> {
        let Kind::Message(index) = kind else { return None };
        Special::of(&self.types.messages[index].name, self.style?)
    }

    fn message(&mut self, index: usize, value: &Value, depth: usize) -> Result<(), String> {
        limits::check_depth(depth)?;
        let message = &*self.types.messages[index];
        let wrong = || json::expected(&message.name, value);
        // What is no object of the message's fields can only be the standard form.
        let has_fields = |all: &Map| all.iter().all(|(name, _)| message.named(name).is_some());
        let standard = || {
            Special::of(&message.name, Style::Standard)
                .filter(|_| !value.as_object().is_some_and(has_fields))
        };
        let special = self.special(Kind::Message(index)).or_else(standard);
        if let (Some(Special::Any), Some(url)) = (special, value["@type"].as_str()) {
            return self.any(message, url, value, depth);
        }
        if self.style == Some(Style::Readable)
            && value.is_object()
            && matches!(special, Some(Special::Wrapper | Special::Value))
        {
            // The objects within are standard too, whatever their keys are.
            self.style = Some(Style::Standard);
            let written = self.message(index, value, depth);
            self.style = Some(Style::Readable);
            return written;
        }
        let mut set = |number, value: &Value| {
            self.field(message.numbered(number).ok_or_else(wrong)?, value, depth)
        };
        let time = match (special, value) {
            (Some(Special::Wrapper), _) => return set(1, value),
            (Some(Special::Value), Value::Null) => return set(1, &0_i64.into()),
            (Some(Special::Value), Value::Number(_)) => return set(2, value),
            (Some(Special::Value), Value::String(_)) => return set(3, value),
            (Some(Special::Value), Value::Bool(_)) => return set(4, value),
            (Some(Special::Value), Value::Object(_)) => return set(5, value),
            (Some(Special::Value), Value::Array(_)) => return set(6, value),
            (_, Value::Object(all)) => return self.fields(message, all, depth),
            (Some(Special::FieldMask), Value::String(paths)) => {
                let paths =
                    paths.split_terminator(',').map(|it| special::snake_case(it).as_str().into());
                return set(1, &Value::Array(paths.collect()));
            }
            (Some(Special::Decimal), _) => {
                let (digits, scale) = json::to_decimal(value)?;
                set(1, &json::parse(&json::bytes(&json::twos_complement(digits)))?)?;
                return set(3, &i64::from(scale).into());
            }
            (Some(Special::Timestamp), Value::String(text)) => time::parse_timestamp(text),
            (Some(Special::Duration), Value::String(text)) => time::parse_duration(text),
            _ => None,
        };
        (1..).zip(time.ok_or_else(wrong)?).try_for_each(|(number, part)| set(number, &part.into()))
    }

    fn any(&mut self, any: &Message, url: &str, value: &Value, depth: usize) -> Result<(), String> {
        let unknown = || format!("@type: the schema lacks the message {}", json::shortened(url));
        let (index, has_value) = special::packed(self.types, url).ok_or_else(unknown)?;
        let [url_field, data_field] = &any.fields[..] else { return Err(unknown()) };
        self.single(url_field, &value["@type"], depth)?;
        let (before, start) = (self.out.len(), self.tag(data_field, 2));
        if has_value {
            self.message(index, &value["value"], depth + 1)?;
        } else {
            let all = value.as_object().into_iter().flatten().filter(|(name, _)| *name != "@type");
            limits::check_depth(depth + 1)?;
            self.fields(&self.types.messages[index], all, depth + 1)?;
        }
        match self.out.len() == start {
            true => self.out.truncate(before),
            false => self.insert_size(start),
        }
        Ok(())
    }

    fn fields<'v>(
        &mut self,
        message: &Message,
        all: impl IntoIterator<Item = (&'v String, &'v Value)>,
        depth: usize,
    ) -> Result<(), String> {
        self.steps.add(1 + message.fields.len() / 32)?;
        let (mut given, mut oneofs) = (BTreeMap::new(), BTreeSet::new());
        for (name, value) in all {
            let refused = |why: &str| json::at(name)(why.to_owned());
            let field =
                message.named(name).ok_or_else(|| refused("the schema has no such field"))?;
            if value.is_null() && self.special(field.kind) != Some(Special::Value) {
                continue;
            }
            if given.insert(field.number, (field, value)).is_some()
                || field.oneof.is_some_and(|it| !oneofs.insert(it))
            {
                return Err(refused("the field or its oneof has a value already"));
            }
        }
        if let Some(missing) = message
            .fields
            .iter()
            .find(|it| it.label == Label::Required && !given.contains_key(&it.number))
        {
            return Err(format!("{}: the field is required", missing.name));
        }
        given.into_values().try_for_each(|(field, value)| {
            self.field(field, value, depth).map_err(json::at(&field.name))
        })
    }

    fn field(&mut self, field: &Field, value: &Value, depth: usize) -> Result<(), String> {
        match (field.label, field.kind, value) {
            (_, Kind::Entry(index), Value::Object(all)) => {
                let parts = &self.types.messages[index].fields;
                for (key, value) in all {
                    let start = self.tag(field, 2);
                    self.single(&parts[0], &key.as_str().into(), depth)?;
                    self.single(&parts[1], value, depth).map_err(json::at(key))?;
                    self.insert_size(start);
                }
            }
            (Label::Repeated, kind, Value::Array(all)) if field.is_packed && !all.is_empty() => {
                let start = self.tag(field, 2);
                all.iter().try_for_each(|it| self.bare(kind, it, depth))?;
                self.insert_size(start);
            }
            (Label::Repeated, _, Value::Array(all)) => {
                for (at, value) in all.iter().enumerate() {
                    self.single(field, value, depth).map_err(|error| format!("{at}: {error}"))?;
                }
            }
            (Label::Repeated, ..) => return Err(json::expected("several values", value)),
            _ => {
                let (before, start) = (self.out.len(), self.single(field, value, depth)?);
                if field.is_implicit && self.out[start..].iter().all(|byte| *byte == 0) {
                    self.out.truncate(before);
                }
            }
        }
        Ok(())
    }

    /// Returns where the tag ends.
    fn single(&mut self, field: &Field, value: &Value, depth: usize) -> Result<usize, String> {
        let wire_type = match field.kind {
            Kind::Message(_) if field.is_group => 3,
            Kind::Scalar(Scalar::Text | Scalar::Bytes)
            | Kind::Message(_)
            | Kind::Entry(_)
            | Kind::Unknown => 2,
            Kind::Scalar(it) if it.width() == Some(8) => 1,
            Kind::Scalar(it) if it.width() == Some(4) => 5,
            Kind::Scalar(_) | Kind::Enum(_) => 0,
        };
        let start = self.tag(field, wire_type);
        self.bare(field.kind, value, depth)?;
        match wire_type {
            2 => self.insert_size(start),
            3 => _ = self.tag(field, 4),
            _ => {}
        }
        Ok(start)
    }

    /// A value without tag and size.
    fn bare(&mut self, kind: Kind, value: &Value, depth: usize) -> Result<(), String> {
        let types = self.types;
        let wrong = || json::expected(types.name(kind), value);
        match (kind, value) {
            (Kind::Message(index) | Kind::Entry(index), _) => {
                self.message(index, value, depth + 1)?
            }
            (Kind::Scalar(Scalar::Text), Value::String(text)) => self.out.extend(text.as_bytes()),
            (Kind::Scalar(Scalar::Bytes), Value::String(text))
                if self.style == Some(Style::Standard) =>
            {
                let text = text.trim_end_matches('=').replace('-', "+").replace('_', "/");
                self.out.extend(
                    STANDARD_NO_PAD.decode(text).map_err(|_| json::expected("Base64", value))?,
                );
            }
            (Kind::Scalar(Scalar::Bytes), Value::String(text)) => {
                self.out.extend(json::to_bytes(text))
            }
            (Kind::Enum(index), Value::String(name)) => {
                varint::write(
                    *types.enums[index].numbers.get(name).ok_or_else(wrong)? as u64,
                    self.out,
                );
            }
            (Kind::Enum(_), _) => {
                varint::write(bits(Scalar::Int32, value).ok_or_else(wrong)?, self.out)
            }
            (Kind::Scalar(scalar), _) => {
                match (bits(scalar, value).ok_or_else(wrong)?, scalar.width()) {
                    (bits, Some(width)) => self.out.extend(&bits.to_le_bytes()[..width]),
                    (bits, None) => varint::write(bits, self.out),
                }
            }
            (Kind::Unknown, _) => return Err(wrong()),
        }
        Ok(())
    }

    fn tag(&mut self, field: &Field, wire_type: u64) -> usize {
        varint::write(field.number << 3 | wire_type, self.out);
        self.out.len()
    }

    fn insert_size(&mut self, start: usize) {
        let size = self.out.len() - start;
        varint::write(size as u64, self.out);
        self.out[start..].rotate_left(size);
    }
}

/// Numbers can be texts: the keys of maps are, and so are those of 64 bits.
fn bits(scalar: Scalar, value: &Value) -> Option<u64> {
    let integer = || value.to::<i128>().or_else(|| json::to_exact(value)?.scaled(0));
    let text = || value.as_str().or(value.as_number().map(Number::as_str));
    Some(match scalar {
        Scalar::Double => json::parse_float::<f64>(text()?)?.to_bits(),
        Scalar::Float => json::parse_float::<f32>(text()?)?.to_bits().into(),
        Scalar::Int32 | Scalar::SFixed32 => i32::try_from(integer()?).ok()? as u64,
        Scalar::Int64 | Scalar::SFixed64 => i64::try_from(integer()?).ok()? as u64,
        Scalar::UInt32 | Scalar::Fixed32 => u32::try_from(integer()?).ok()?.into(),
        Scalar::UInt64 | Scalar::Fixed64 => integer()?.try_into().ok()?,
        Scalar::SInt32 => varint::to_zigzag(i32::try_from(integer()?).ok()?.into()),
        Scalar::SInt64 => varint::to_zigzag(integer()?.try_into().ok()?),
        Scalar::Boolean => value.as_bool().or_else(|| value.as_str()?.parse().ok())?.into(),
        Scalar::Text | Scalar::Bytes => return None,
    })
}
