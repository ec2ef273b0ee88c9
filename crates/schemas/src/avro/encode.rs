//! JSON as Avro data. The value of a union can name its branch, as in `{"string": "a"}`. Otherwise
//! the first branch that keeps the value gets it.

use serde_json::{Map, Value};

use super::{Avro, Field, Kind, Type};
use crate::limits::{self, OUTPUT_BYTES_MAX, Steps};
use crate::{Style, json, varint};

impl Avro {
    pub(crate) fn encode(
        &self,
        value: &Value,
        style: Style,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        Writer { types: &self.types, style, steps: Steps::default(), out }
            .value(self.root, value, 0)
    }
}

struct Writer<'a> {
    types: &'a [Type],
    style: Style,
    steps: Steps,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn value(&mut self, index: usize, value: &Value, depth: usize) -> Result<(), String> {
        self.steps.add(1 + value.as_str().map_or(0, |text| text.len() / 64))?;
        limits::check_depth(depth)?;
        limits::within(self.out.len(), OUTPUT_BYTES_MAX, "bytes")?;
        let it = &self.types[index];
        let wrong = || json::expected(it.name(), value);
        match (&it.kind, value) {
            (Kind::Null, Value::Null) => {}
            (Kind::Boolean, Value::Bool(flag)) => self.out.push((*flag).into()),
            (Kind::Int, _) => self
                .integer(value.as_i64().filter(|it| i32::try_from(*it).is_ok()).ok_or_else(wrong)?),
            (Kind::Long, _) => self.integer(value.as_i64().ok_or_else(wrong)?),
            (Kind::Float, _) => self.out.extend(
                json::to_float(value).and_then(json::narrow).ok_or_else(wrong)?.to_le_bytes(),
            ),
            (Kind::Double, _) => {
                self.out.extend(json::to_float(value).ok_or_else(wrong)?.to_le_bytes())
            }
            (Kind::Text, Value::String(text)) => self.sized(text.as_bytes()),
            (Kind::Bytes, _) => self.sized(&self.binary(it, value)?),
            (Kind::Fixed(size), _) => {
                self.steps.add(size / 16)?;
                match self.binary(it, value)? {
                    bytes if bytes.len() == *size => self.out.extend(bytes),
                    _ => return Err(json::expected(&format!("{size} bytes"), value)),
                }
            }
            (Kind::Enum { symbols, .. }, Value::String(symbol)) => {
                self.steps.add(symbols.len() / 32)?;
                self.integer(symbols.iter().position(|it| it == symbol).ok_or_else(wrong)? as i64);
            }
            (Kind::Array(items), Value::Array(all)) => {
                self.block(all.len());
                for (at, item) in all.iter().enumerate() {
                    self.value(*items, item, depth + 1)
                        .map_err(|error| format!("{at}: {error}"))?;
                }
                self.integer(0);
            }
            (Kind::Map(values), Value::Object(all)) => {
                self.block(all.len());
                for (key, item) in all {
                    self.steps.add(key.len() / 64)?;
                    self.sized(key.as_bytes());
                    self.value(*values, item, depth + 1).map_err(json::at(key))?;
                }
                self.integer(0);
            }
            (Kind::Record(fields), Value::Object(all)) => self.record(fields, all, depth + 1)?,
            (Kind::Union(branches), _) => self.union(branches, value, depth + 1)?,
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn record(
        &mut self,
        fields: &[Field],
        all: &Map<String, Value>,
        depth: usize,
    ) -> Result<(), String> {
        let mut used = 0;
        for field in fields {
            let written = match (all.get(&field.name), &field.default) {
                (Some(value), _) => {
                    used += 1;
                    self.value(field.index, value, depth)
                }
                (None, Some(default)) => {
                    // Schemas write bytes in the standard way.
                    let style = std::mem::replace(&mut self.style, Style::Standard);
                    let written = self.value(field.index, default, depth);
                    self.style = style;
                    written
                }
                (None, None) => Err("the field is missing, and has no default".to_owned()),
            };
            written.map_err(json::at(&field.name))?;
        }
        // A misspelt field would otherwise get its default without a word.
        for name in all.keys().take_while(|_| used < all.len()) {
            self.steps.add(fields.len() / 32)?;
            if fields.iter().all(|field| field.name != *name) {
                return Err(json::at(name)("the schema has no such field".to_owned()));
            }
        }
        Ok(())
    }

    fn union(&mut self, branches: &[usize], value: &Value, depth: usize) -> Result<(), String> {
        self.steps.add(branches.len() / 8)?;
        let types = self.types;
        let only = value.as_object().filter(|all| all.len() == 1).and_then(|all| all.iter().next());
        let named = only.and_then(|(name, inner)| {
            Some((branches.iter().position(|it| types[*it].name() == name)?, inner))
        });
        let has_double = || branches.iter().any(|it| matches!(types[*it].kind, Kind::Double));
        let may_lose = |at: &usize| match types[branches[*at]].kind {
            Kind::Float => !value.is_f64() || has_double(),
            Kind::Double => !value.is_f64(),
            Kind::Bytes | Kind::Fixed(_) => value.is_string(),
            Kind::Null => !value.is_null(),
            _ => false,
        };
        let all = 0..branches.len();
        let bare = all.clone().filter(|at| !may_lose(at)).chain(all.filter(may_lose));
        let (first, last) =
            if self.style == Style::Standard { (named, None) } else { (None, named) };
        let (start, mut cause) = (self.out.len(), None);
        for (at, value) in first.into_iter().chain(bare.map(|at| (at, value))).chain(last) {
            self.integer(at as i64);
            let Err(error) = self.value(branches[at], value, depth) else { return Ok(()) };
            self.steps.add(16)?;
            self.out.truncate(start);
            if !matches!(types[branches[at]].kind, Kind::Null) {
                cause.get_or_insert(error);
            }
        }
        Err(cause.unwrap_or_else(|| json::expected("a branch of the union", value)))
    }

    fn binary(&self, it: &Type, value: &Value) -> Result<Vec<u8>, String> {
        let bytes = match (value.as_str(), it.scale()) {
            (Some(text), _) if self.style == Style::Standard => {
                text.chars().map(|it| u8::try_from(it).ok()).collect()
            }
            (Some(text), scale) if scale.is_none() || text.starts_with("0x") => {
                Some(json::to_bytes(text))
            }
            (_, Some(scale)) => Some(decimal(it, scale, value)?),
            (_, None) => None,
        };
        bytes.ok_or_else(|| json::expected("bytes", value))
    }

    fn block(&mut self, count: usize) {
        if count > 0 {
            self.integer(count as i64);
        }
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.integer(bytes.len() as i64);
        self.out.extend(bytes);
    }

    fn integer(&mut self, number: i64) {
        varint::write(varint::to_zigzag(number), self.out);
    }
}

/// Never rounds.
fn decimal(it: &Type, scale: u32, value: &Value) -> Result<Vec<u8>, String> {
    let (digits, places) = json::to_decimal(value)?;
    let factor = 10_i128.checked_pow(scale.abs_diff(places));
    let number = factor.and_then(|factor| match places <= scale {
        true => digits.checked_mul(factor),
        false => (digits % factor == 0).then_some(digits / factor),
    });
    let precision = it.number("precision").unwrap_or(38);
    let number = number.filter(|it| it.unsigned_abs().checked_ilog10().unwrap_or(0) < precision);
    let number =
        number.ok_or_else(|| json::expected(&format!("a decimal({precision}, {scale})"), value))?;
    let bytes = json::twos_complement(number);
    let padding =
        if let Kind::Fixed(size) = it.kind { size.saturating_sub(bytes.len()) } else { 0 };
    Ok([vec![if number < 0 { 0xff } else { 0 }; padding], bytes].concat())
}
