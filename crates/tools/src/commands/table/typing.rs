//! Gives a value of an export the type of its column in the table. Pure.

use kalda_iceberg::Type;
use kalda_inspect::schemas::{Slot, Takes};
use kalda_json::{Decimal, Json};

use super::spellings;
use super::values::{Tag, put, put_entries, put_float, put_integer, put_parts};
use crate::commands::produce::cells::Notation;

const OTHER_TYPE: &str = "has another type than the column";

/// Reads the values of one export.
pub(super) struct Reader {
    pub(super) notation: Notation,
    /// Why the last value that did not fit its type has not.
    pub(super) flaw: Option<String>,
}

impl Reader {
    pub(super) fn new(notation: Notation) -> Self {
        Self { notation, flaw: None }
    }

    /// A value that the type cannot have differs from every value of the table.
    pub(super) fn put(&mut self, kind: &Type, value: Json<'_>, out: &mut Vec<u8>) {
        if let Err(why) = self.put_fitting(kind, value, out) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            // Only `produce` has the option that the rest names.
            let why = why.split(". If the number is").next().unwrap_or_default();
            self.flaw = Some(format!("{:?} {why}", format!("{text:.60}")));
            put(Tag::Unfit, text.as_bytes(), out);
        }
    }

    fn put_fitting(
        &mut self,
        kind: &Type,
        value: Json<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        match (kind, value) {
            (_, Json::Null) => put(Tag::Null, &[], out),
            (Type::Text, Json::String(text)) => put(Tag::Bytes, text.as_bytes(), out),
            (Type::Text, _) => put(Tag::Json, value.to_string().as_bytes(), out),
            (Type::Bytes, Json::String(text)) => put(Tag::Bytes, &spellings::bytes(text), out),
            (_, Json::String("")) => put(Tag::Null, &[], out),
            (_, Json::String(text)) => self.put_text(kind, text, out)?,
            (_, Json::Number(number)) => self.put_text(kind, number.as_str(), out)?,
            (Type::Boolean | Type::Int | Type::Long, Json::Bool(flag)) => {
                put_integer(flag.into(), out)
            }
            (Type::List(element), Json::Array(all)) => {
                put_parts(out, |out| all.items().for_each(|item| self.put(element, item, out)))
            }
            (Type::Struct(fields), Json::Object(all)) => {
                if all.properties().any(|(name, _)| fields.iter().all(|field| field.name != name)) {
                    return Err("has a field that the column lacks".to_owned());
                }
                let values = fields
                    .iter()
                    .map(|field| (&field.kind, all.get(&field.name).unwrap_or(Json::Null)));
                put_parts(out, |out| values.for_each(|(kind, value)| self.put(kind, value, out)));
            }
            (Type::Map(key, kind), Json::Object(all)) => put_entries(out, |out| {
                for (name, value) in all.properties() {
                    put_parts(out, |out| {
                        self.put(key, Json::String(name), out);
                        self.put(kind, value, out);
                    });
                }
            }),
            _ => return Err(OTHER_TYPE.to_owned()),
        }
        Ok(())
    }

    fn put_text(&mut self, kind: &Type, text: &str, out: &mut Vec<u8>) -> Result<(), String> {
        let takes = match kind {
            Type::Text | Type::Scalar | Type::Json | Type::Bytes => {
                return Err(OTHER_TYPE.to_owned());
            }
            Type::Struct(_) | Type::List(_) | Type::Map(..) => {
                return self.put_nested(kind, text, out);
            }
            Type::Boolean => Takes::Boolean,
            Type::Int | Type::Long | Type::Time => Takes::Integer,
            Type::Float | Type::Double => Takes::Float,
            Type::Decimal(..) => Takes::Number,
            Type::Date => Takes::Date,
            Type::Timestamp => Takes::Timestamp,
            Type::LocalTimestamp => Takes::LocalTimestamp,
        };
        // The spellings of databases need none of the notation's patterns, unless a point can group digits.
        let is_number = matches!(takes, Takes::Float | Takes::Number);
        if !(is_number && self.notation.has_decimal_comma()) && put_plain(kind, text, out).is_some()
        {
            return Ok(());
        }
        let plain = self.notation.json(text, &Slot::of(takes))?.unwrap_or_default();
        put_plain(kind, plain.trim_matches('"'), out)
            .ok_or_else(|| "has more digits than the column".to_owned())
    }

    fn put_nested(&mut self, kind: &Type, text: &str, out: &mut Vec<u8>) -> Result<(), String> {
        if let Some(tape) = kalda_json::borrow(text).ok().filter(|tape| match tape.root() {
            Json::Array(_) => matches!(kind, Type::List(_)),
            Json::Object(_) => !matches!(kind, Type::List(_)),
            _ => false,
        }) {
            self.put(kind, tape.root(), out);
        } else if let (Type::List(element), Some(all)) = (kind, spellings::elements(text)) {
            let values = all.iter().map(|text| text.as_deref().map_or(Json::Null, Json::String));
            put_parts(out, |out| values.for_each(|value| self.put(element, value, out)));
        } else {
            return Err("is neither JSON nor an array".to_owned());
        }
        Ok(())
    }
}

/// Appends nothing unless the text has one of the spellings of databases.
fn put_plain(kind: &Type, text: &str, out: &mut Vec<u8>) -> Option<()> {
    match kind {
        Type::Float => put_float(text.parse::<f32>().ok()?.into(), out),
        Type::Double => put_float(text.parse().ok()?, out),
        Type::Decimal(_, scale) => {
            put(Tag::Decimal, &Decimal::parse(text)?.scaled(*scale)?.to_be_bytes(), out)
        }
        Type::Date => put_integer(spellings::day(text)?, out),
        Type::Timestamp | Type::LocalTimestamp => {
            put_integer(spellings::moment(text, *kind == Type::Timestamp)?, out)
        }
        // MySQL's `bit(1)`.
        Type::Boolean if text.starts_with("base64:") => {
            let [bit @ (0 | 1)] = spellings::bytes(text)[..] else { return None };
            put_integer(bit.into(), out);
        }
        Type::Boolean => put_integer(
            (["f", "t", "false", "true"].iter().position(|it| *it == text)? % 2) as i64,
            out,
        ),
        // A table has times of day and intervals as microseconds.
        _ => put_integer(text.parse().ok().or_else(|| spellings::duration(text))?, out),
    }
    Some(())
}
