//! JSON as Protobuf data. The bytes are those of Google's libraries, with fields in the order of their
//! numbers and without implicit zeros, so that a key goes to the same partition.
//!
//! <https://protobuf.dev/programming-guides/encoding/>

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use kalda_json::{Json, Object, Tape, Value};
use smallvec::SmallVec;

use super::Protobuf;
use super::special::{self, Special};
use super::syntax::Label;
use super::types::{Field, Kind, Message, Scalar, Types};
use crate::limits::{self, Steps};
use crate::{Style, json, time, varint};

/// Most messages have no more fields, and so need no allocation.
const USUAL_FIELDS: usize = 12;

impl Protobuf {
    pub(crate) fn encode(
        &self,
        position: &[usize],
        value: Json<'_>,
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
    let (text, mut out) = (value.to_string(), Vec::new());
    Writer { types, style: None, steps: Steps::default(), out: &mut out }.message(
        index,
        json::borrow(&text)?.root(),
        0,
    )?;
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

    fn message(&mut self, index: usize, value: Json<'_>, depth: usize) -> Result<(), String> {
        limits::check_depth(depth)?;
        let message = &*self.types.messages[index];
        let wrong = || json::mismatch(&message.name, value);
        // What is no object of the message's fields can only be the standard form.
        let has_fields =
            |all: Object<'_>| all.properties().all(|(name, _)| message.named(name).is_some());
        let standard = || {
            Special::of(&message.name, Style::Standard)
                .filter(|_| !value.as_object().is_some_and(has_fields))
        };
        let special = self.special(Kind::Message(index)).or_else(standard);
        if special == Some(Special::Any)
            && let Some(Json::String(url)) = value.get("@type")
        {
            return self.any(message, url, value, depth);
        }
        if self.style == Some(Style::Readable)
            && value.as_object().is_some()
            && matches!(special, Some(Special::Wrapper | Special::Value))
        {
            // The objects within are standard too, whatever their keys are.
            self.style = Some(Style::Standard);
            let written = self.message(index, value, depth);
            self.style = Some(Style::Readable);
            return written;
        }
        let mut set = |number, value: Json<'_>| {
            self.field(message.numbered(number).ok_or_else(wrong)?, value, depth)
        };
        let time = match (special, value) {
            (Some(Special::Wrapper), _) => return set(1, value),
            (Some(Special::Value), Json::Null) => {
                return set(1, Tape::from(&Value::from(0)).root());
            }
            (Some(Special::Value), Json::Number(_)) => return set(2, value),
            (Some(Special::Value), Json::String(_)) => return set(3, value),
            (Some(Special::Value), Json::Bool(_)) => return set(4, value),
            (Some(Special::Value), Json::Object(_)) => return set(5, value),
            (Some(Special::Value), Json::Array(_)) => return set(6, value),
            (_, Json::Object(all)) => return self.fields(message, all.properties(), depth),
            (Some(Special::FieldMask), Json::String(paths)) => {
                let paths = paths.split_terminator(',').map(special::snake_case);
                return set(1, Tape::from(&paths.map(Value::String).collect()).root());
            }
            (Some(Special::Decimal), _) => {
                let (digits, scale) = json::to_decimal(value)?;
                set(1, json::borrow(&json::bytes(&json::twos_complement(digits)))?.root())?;
                return set(3, Tape::from(&Value::from(i64::from(scale))).root());
            }
            (Some(Special::Timestamp), Json::String(text)) => time::parse_timestamp(text),
            (Some(Special::Duration), Json::String(text)) => time::parse_duration(text),
            _ => None,
        };
        (1..)
            .zip(time.ok_or_else(wrong)?)
            .try_for_each(|(number, part)| set(number, Tape::from(&Value::from(part)).root()))
    }

    fn any(
        &mut self,
        any: &Message,
        url: &str,
        value: Json<'_>,
        depth: usize,
    ) -> Result<(), String> {
        let unknown = || format!("@type: the schema lacks the message {}", json::shortened(url));
        let (index, has_value) = special::packed(self.types, url).ok_or_else(unknown)?;
        let [url_field, data_field] = &any.fields[..] else { return Err(unknown()) };
        self.single(url_field, Json::String(url), depth)?;
        let (before, start) = (self.out.len(), self.tag(data_field, 2));
        if has_value {
            self.message(index, value.get("value").unwrap_or(Json::Null), depth + 1)?;
        } else {
            let all = value
                .as_object()
                .into_iter()
                .flat_map(Object::properties)
                .filter(|(name, _)| *name != "@type");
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
        all: impl Iterator<Item = (&'v str, Json<'v>)>,
        depth: usize,
    ) -> Result<(), String> {
        self.steps.add(1 + message.fields.len() / 32)?;
        let twice =
            |name: &str| json::at(name)("the field or its oneof has a value already".to_owned());
        let (mut given, mut oneofs) = (SmallVec::<[_; USUAL_FIELDS]>::new(), BTreeSet::new());
        for (at, (name, value)) in all.enumerate() {
            // Most data has the order of its schema.
            let field = message
                .fields
                .get(at)
                .filter(|field| field.name == name)
                .or_else(|| message.named(name));
            let field =
                field.ok_or_else(|| json::at(name)("the schema has no such field".to_owned()))?;
            if value.is_null() && self.special(field.kind) != Some(Special::Value) {
                continue;
            }
            if field.oneof.is_some_and(|it| !oneofs.insert(it)) {
                return Err(twice(name));
            }
            given.push((field, name, value));
        }
        given.sort_by_key(|(field, ..)| field.number);
        if let Some([_, (_, name, _)]) =
            given.array_windows().find(|[one, next]| one.0.number == next.0.number)
        {
            return Err(twice(name));
        }
        let is_given = |field: &Field| {
            given.binary_search_by_key(&field.number, |(own, ..)| own.number).is_ok()
        };
        if let Some(missing) =
            message.fields.iter().find(|it| it.label == Label::Required && !is_given(it))
        {
            return Err(format!("{}: the field is required", missing.name));
        }
        given.iter().try_for_each(|&(field, _, value)| {
            self.field(field, value, depth).map_err(json::at(&field.name))
        })
    }

    fn field(&mut self, field: &Field, value: Json<'_>, depth: usize) -> Result<(), String> {
        match (field.label, field.kind, value) {
            (_, Kind::Entry(index), Json::Object(all)) => {
                let parts = &self.types.messages[index].fields;
                for (key, value) in all.properties() {
                    let start = self.tag(field, 2);
                    self.single(&parts[0], Json::String(key), depth)?;
                    self.single(&parts[1], value, depth).map_err(json::at(key))?;
                    self.insert_size(start);
                }
            }
            (Label::Repeated, kind, Json::Array(all))
                if field.is_packed && all.items().len() > 0 =>
            {
                let start = self.tag(field, 2);
                all.items().try_for_each(|it| self.bare(kind, it, depth))?;
                self.insert_size(start);
            }
            (Label::Repeated, _, Json::Array(all)) => {
                for (at, value) in all.items().enumerate() {
                    self.single(field, value, depth).map_err(|error| format!("{at}: {error}"))?;
                }
            }
            (Label::Repeated, ..) => return Err(json::mismatch("several values", value)),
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
    #[inline]
    fn single(&mut self, field: &Field, value: Json<'_>, depth: usize) -> Result<usize, String> {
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
        Ok(start - usize::from(wire_type == 2))
    }

    /// A value without tag and size.
    fn bare(&mut self, kind: Kind, value: Json<'_>, depth: usize) -> Result<(), String> {
        let types = self.types;
        let wrong = || json::mismatch(types.name(kind), value);
        match (kind, value) {
            (Kind::Message(index) | Kind::Entry(index), _) => {
                self.message(index, value, depth + 1)?
            }
            (Kind::Scalar(Scalar::Text), Json::String(text)) => {
                self.out.extend_from_slice(text.as_bytes())
            }
            (Kind::Scalar(Scalar::Bytes), Json::String(text))
                if self.style == Some(Style::Standard) =>
            {
                let text = text.trim_end_matches('=').replace('-', "+").replace('_', "/");
                self.out.extend(
                    STANDARD_NO_PAD.decode(text).map_err(|_| json::mismatch("Base64", value))?,
                );
            }
            (Kind::Scalar(Scalar::Bytes), Json::String(text)) => {
                self.out.extend(json::to_bytes(text))
            }
            (Kind::Enum(index), Json::String(name)) => {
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

    /// Returns where the value begins.
    #[inline]
    fn tag(&mut self, field: &Field, wire_type: u64) -> usize {
        varint::write(field.number << 3 | wire_type, self.out);
        // The first byte of the size is the only one for most values, which then need not move.
        if wire_type == 2 {
            self.out.push(0);
        }
        self.out.len()
    }

    fn insert_size(&mut self, start: usize) {
        let size = self.out.len() - start;
        self.out[start - 1] = size as u8;
        if size >= 0x80 {
            self.out[start - 1] |= 0x80;
            varint::write(size as u64 >> 7, self.out);
            self.out[start..].rotate_left(size);
        }
    }
}

/// Numbers can be texts: the keys of maps are, and so are those of 64 bits.
#[inline]
fn bits(scalar: Scalar, value: Json<'_>) -> Option<u64> {
    let integer = || value.to::<i64>().map(i128::from).or_else(|| json::to_exact(value)?.scaled(0));
    let number = value.as_number();
    let text = || value.as_str().or(number.as_ref().map(|it| it.as_str()));
    Some(match scalar {
        Scalar::Double => json::parse_float::<f64>(text()?)?.to_bits(),
        Scalar::Float => json::parse_float::<f32>(text()?)?.to_bits().into(),
        Scalar::Int32 | Scalar::SFixed32 => i32::try_from(integer()?).ok()? as u64,
        Scalar::Int64 | Scalar::SFixed64 => i64::try_from(integer()?).ok()? as u64,
        Scalar::UInt32 | Scalar::Fixed32 => u32::try_from(integer()?).ok()?.into(),
        Scalar::UInt64 | Scalar::Fixed64 => integer()?.try_into().ok()?,
        Scalar::SInt32 => varint::to_zigzag(i32::try_from(integer()?).ok()?.into()),
        Scalar::SInt64 => varint::to_zigzag(integer()?.try_into().ok()?),
        Scalar::Boolean => match value {
            Json::Bool(flag) => flag.into(),
            _ => value.as_str()?.parse::<bool>().ok()?.into(),
        },
        Scalar::Text | Scalar::Bytes => return None,
    })
}
