//! JSON as Avro data. The value of a union can name its branch, as in `{"string": "a"}`. Otherwise
//! the first branch that keeps the value gets it.

use std::str::FromStr;

use kalda_json::{Decimal, Json, Object, Tape};

use super::{Avro, Field, Kind, Type};
use crate::defaults::DEFAULT_BYTES_MAX;
use crate::limits::{self, OUTPUT_BYTES_MAX, Steps};
use crate::{Style, Takes, json, time, varint};

impl Avro {
    pub(crate) fn encode(
        &self,
        value: Json<'_>,
        style: Style,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let (start, mut steps) = (out.len(), Steps::default());
        let mut write = |is_lenient| {
            out.truncate(start);
            let (types, steps) = (&self.types, &mut steps);
            Writer { types, style, is_default: false, is_lenient, steps, out }
                .value(self.root, value, 0)
        };
        // Only as a second try, so that no value leaves the branch of a union that takes it as it is.
        write(false)
            .or_else(|error| if style == Style::Readable { write(true) } else { Err(error) })
    }

    /// The data of a field that a value leaves out, unless it is long.
    pub(super) fn default_of(&self, field: &Field, steps: &mut Steps) -> Option<Vec<u8>> {
        let (types, style, mut out) = (&self.types, Style::Standard, Vec::new());
        Writer { types, style, is_default: true, is_lenient: false, steps, out: &mut out }
            .value(field.index, Tape::from(field.default.as_ref()?).root(), 0)
            .ok()?;
        (out.len() <= DEFAULT_BYTES_MAX).then_some(out)
    }

    /// The position of the branch that takes a value as it is in the readable style.
    pub(super) fn branch_of(
        &self,
        branches: &[usize],
        json: &str,
        steps: &mut Steps,
    ) -> Option<usize> {
        steps.add(json.len() / 16).ok()?;
        let (types, out) = (&self.types, &mut Vec::new());
        let style = Style::Readable;
        let mut writer = Writer { types, style, is_default: false, is_lenient: false, steps, out };
        writer.union(branches, json::borrow(json).ok()?.root(), 0).ok()?
    }
}

struct Writer<'a> {
    types: &'a [Type],
    style: Style,
    /// Whether the value comes from the schema.
    is_default: bool,
    /// Whether an integer can be `"7"` or `7.0`, and a time or a date can be its text.
    is_lenient: bool,
    steps: &'a mut Steps,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn value(&mut self, index: usize, value: Json<'_>, depth: usize) -> Result<(), String> {
        self.steps.add(1 + value.as_str().map_or(0, |text| text.len() / 64))?;
        limits::check_depth(depth)?;
        limits::within(self.out.len(), OUTPUT_BYTES_MAX, "bytes")?;
        let it = &self.types[index];
        let is_lenient = self.is_lenient;
        let wrong = || match is_lenient.then(|| time_example(it)).flatten() {
            Some(example) => json::mismatch(&example, value),
            None => json::mismatch(it.name(), value),
        };
        match (&it.kind, value) {
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(flag)) => self.out.push(flag.into()),
            (Kind::Int, _) => self.integer(
                self.whole(it, value).filter(|it| i32::try_from(*it).is_ok()).ok_or_else(wrong)?,
            ),
            (Kind::Long, _) => self.integer(self.whole(it, value).ok_or_else(wrong)?),
            (Kind::Float, _) => {
                self.out.extend(self.float::<f32>(value).ok_or_else(wrong)?.to_le_bytes())
            }
            (Kind::Double, _) => {
                self.out.extend(self.float::<f64>(value).ok_or_else(wrong)?.to_le_bytes())
            }
            (Kind::Text, Json::String(text)) => self.sized(text.as_bytes()),
            (Kind::Bytes, _) => self.sized(&self.binary(it, value)?),
            (Kind::Fixed(size), _) => {
                self.steps.add(size / 16)?;
                match self.binary(it, value)? {
                    bytes if bytes.len() == *size => self.out.extend(bytes),
                    _ => return Err(json::mismatch(&format!("{size} bytes"), value)),
                }
            }
            (Kind::Enum { symbols, .. }, Json::String(symbol)) => {
                self.steps.add(symbols.len() / 32)?;
                self.integer(symbols.iter().position(|it| it == symbol).ok_or_else(wrong)? as i64);
            }
            (Kind::Array(items), Json::Array(all)) => {
                self.block(all.items().len());
                for (at, item) in all.items().enumerate() {
                    self.value(*items, item, depth + 1)
                        .map_err(|error| format!("{at}: {error}"))?;
                }
                self.integer(0);
            }
            (Kind::Map(values), Json::Object(all)) => {
                self.block(all.properties().len());
                for (key, item) in all.properties() {
                    self.steps.add(key.len() / 64)?;
                    self.sized(key.as_bytes());
                    self.value(*values, item, depth + 1).map_err(json::at(key))?;
                }
                self.integer(0);
            }
            (Kind::Record(fields), Json::Object(all)) => self.record(fields, all, depth + 1)?,
            (Kind::Union(branches), _) => _ = self.union(branches, value, depth + 1)?,
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn record(&mut self, fields: &[Field], all: Object<'_>, depth: usize) -> Result<(), String> {
        let (mut finder, mut used) = (all.finder(), 0);
        for field in fields {
            let written = match (finder.get(&field.name), &field.default) {
                (Some(value), _) => {
                    used += 1;
                    self.value(field.index, value, depth)
                }
                (None, Some(default)) => {
                    // Schemas write bytes in the standard way.
                    let before = (self.style, self.is_default);
                    (self.style, self.is_default) = (Style::Standard, true);
                    let written = self.value(field.index, Tape::from(default).root(), depth);
                    (self.style, self.is_default) = before;
                    written
                }
                (None, None) => Err("the field is missing, and has no default".to_owned()),
            };
            written.map_err(json::at(&field.name))?;
        }
        if self.is_default {
            return Ok(());
        }
        // A misspelt field would otherwise get its default without a word.
        for (name, _) in all.properties().take_while(|_| used < all.properties().len()) {
            self.steps.add(fields.len() / 32)?;
            if fields.iter().all(|field| field.name != name) {
                return Err(json::at(name)("the schema has no such field".to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the position of the branch, unless the value has named it.
    fn union(
        &mut self,
        branches: &[usize],
        value: Json<'_>,
        depth: usize,
    ) -> Result<Option<usize>, String> {
        self.steps.add(branches.len() / 8)?;
        let (types, start) = (self.types, self.out.len());
        let only = value
            .as_object()
            .map(Object::properties)
            .filter(|all| all.len() == 1)
            .and_then(|mut all| all.next());
        let named = only.and_then(|(name, inner)| {
            Some((branches.iter().position(|it| types[*it].name() == name)?, inner))
        });
        let Some((at, inner)) = named else { return self.bare(branches, value, depth).map(Some) };
        if self.style == Style::Standard && !self.is_default {
            let Err(cause) = self.branch(branches, at, inner, depth) else { return Ok(None) };
            return self.bare(branches, value, depth).map(Some).map_err(|_| cause);
        }
        // The object may also be a map, or a record with one field.
        let Ok(bare) = self.bare(branches, value, depth) else {
            return self.branch(branches, at, inner, depth).map(|()| None);
        };
        let data = self.out.split_off(start);
        // Its name counts only if the value within cannot reach its branch without it.
        let needs_name = !self.is_default && self.union(branches, inner, depth + 1) != Ok(Some(at));
        self.out.truncate(start);
        let is_named = needs_name && self.branch(branches, at, inner, depth).is_ok();
        // An attempt that has used up the steps decides nothing.
        self.steps.add(1)?;
        if is_named {
            return Ok(None);
        }
        self.out.extend(data);
        Ok(Some(bare))
    }

    /// Writes a value that does not name its branch.
    fn bare(&mut self, branches: &[usize], value: Json<'_>, depth: usize) -> Result<usize, String> {
        let kind = |at: usize| &self.types[branches[at]].kind;
        // An optional value has only one branch that can take it.
        if branches.len() == 2
            && let Some(null) = (0..2).find(|at| matches!(kind(*at), Kind::Null))
        {
            let at = if value.is_null() { null } else { 1 - null };
            return self.branch(branches, at, value, depth).map(|()| at);
        }
        let mut order: Vec<_> = (0..branches.len()).collect();
        if !self.is_default {
            let has_double = order.iter().any(|at| matches!(kind(*at), Kind::Double));
            order.sort_by_cached_key(|at| match (kind(*at), fit(kind(*at), value)) {
                (Kind::Float, Fit::Own) if has_double => Fit::Converted,
                (_, fit) => fit,
            });
        }
        let mut cause = None;
        for at in order {
            let is_null = matches!(self.types[branches[at]].kind, Kind::Null);
            match self.branch(branches, at, value, depth) {
                Ok(()) => return Ok(at),
                Err(error) if !is_null => _ = cause.get_or_insert(error),
                Err(_) => {}
            }
            self.steps.add(16)?;
        }
        Err(cause.unwrap_or_else(|| json::mismatch("a branch of the union", value)))
    }

    /// Writes nothing if the value does not fit.
    fn branch(
        &mut self,
        branches: &[usize],
        at: usize,
        value: Json<'_>,
        depth: usize,
    ) -> Result<(), String> {
        let start = self.out.len();
        self.integer(at as i64);
        self.value(branches[at], value, depth).inspect_err(|_| self.out.truncate(start))
    }

    #[inline]
    fn whole(&self, it: &Type, value: Json<'_>) -> Option<i64> {
        let plain = value.to::<i64>();
        if plain.is_some() || !self.is_lenient {
            return plain;
        }
        // A text with digits, such as "20260301", rarely counts the days since 1970.
        let is_day = value.as_str().is_some() && matches!(it.time_unit(), Some((Takes::Date, _)));
        let number = json::to_exact(value).filter(|_| !is_day).and_then(|it| it.scaled(0));
        number.or_else(|| in_units(it, value.as_str()?))?.try_into().ok()
    }

    fn float<T: FromStr + Into<f64> + Copy>(&self, value: Json<'_>) -> Option<T> {
        let text = value.as_str().filter(|_| self.is_default);
        text.map_or_else(|| json::to_float(value), json::parse_float)
    }

    fn binary(&self, it: &Type, value: Json<'_>) -> Result<Vec<u8>, String> {
        let bytes = match (value.as_str(), it.scale()) {
            (Some(text), Some(scale))
                if self.style == Style::Standard
                    && !self.is_default
                    && Decimal::parse(&text.replace(',', ".")).is_some() =>
            {
                return Err(format!(
                    "the string {:?} is ambiguous, because as the bytes of a decimal it means {}. Write the amount as a number",
                    json::shortened(text),
                    json::shortened(&json::decimal(text.as_bytes(), scale))
                ));
            }
            (Some(text), _) if self.style == Style::Standard => {
                text.chars().map(|it| u8::try_from(it).ok()).collect()
            }
            (Some(text), scale) if scale.is_none() || text.starts_with("0x") => {
                Some(json::to_bytes(text))
            }
            (_, Some(scale)) => Some(decimal(it, scale, value)?),
            (_, None) => None,
        };
        bytes.ok_or_else(|| json::mismatch("bytes", value))
    }

    fn block(&mut self, count: usize) {
        if count > 0 {
            self.integer(count as i64);
        }
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.integer(bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }

    #[inline]
    fn integer(&mut self, number: i64) {
        varint::write(varint::to_zigzag(number), self.out);
    }
}

/// How well a branch suits a value that it may accept, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Own,
    /// An integer becomes a floating-point number, or a text becomes bytes.
    Converted,
    RoundedToDouble,
    RoundedToFloat,
    /// Another spelling of an integer.
    Respelled,
    Refused,
}

fn fit(kind: &Kind, value: Json<'_>) -> Fit {
    let keeps = |printed: Option<String>| {
        printed.and_then(|it| Decimal::parse(&it)) == value.as_number().map(|it| it.decimal())
    };
    match (kind, value) {
        (Kind::Null, Json::Null) => Fit::Own,
        (Kind::Null, _) => Fit::Refused,
        (Kind::Int | Kind::Long, _) if value.to::<i128>().is_none() => Fit::Respelled,
        (Kind::Float, _) if !keeps(value.to::<f32>().map(|it| format!("{it:e}"))) => {
            Fit::RoundedToFloat
        }
        (Kind::Double, _) if !keeps(value.to::<f64>().map(|it| format!("{it:e}"))) => {
            Fit::RoundedToDouble
        }
        (Kind::Float | Kind::Double, Json::Number(it)) if !it.is_plain_integer() => Fit::Own,
        (Kind::Float | Kind::Double, _) | (Kind::Bytes | Kind::Fixed(_), Json::String(_)) => {
            Fit::Converted
        }
        _ => Fit::Own,
    }
}

/// A date or a time of RFC 3339 in the unit of its type. Never rounds.
fn in_units(it: &Type, text: &str) -> Option<i128> {
    let (takes, unit_nanos) = it.time_unit()?;
    let (before, after) = match takes {
        Takes::Date => ("", "T00:00:00Z"),
        Takes::TimeOfDay => ("1970-01-01T", "Z"),
        Takes::LocalTimestamp => ("", "Z"),
        _ => ("", ""),
    };
    let [seconds, nanos] =
        time::parse_timestamp(&format!("{before}{text}{after}"))?.map(i128::from);
    let nanos = seconds * 1_000_000_000 + nanos;
    (nanos % unit_nanos == 0).then(|| nanos / unit_nanos)
}

/// The logical type of a date or a time, with a text that it takes.
fn time_example(it: &Type) -> Option<String> {
    let example = match it.time_unit()?.0 {
        Takes::Date => "2026-03-01",
        Takes::TimeOfDay => "12:00:00",
        Takes::LocalTimestamp => "2026-03-01T12:00:00",
        _ => "2026-03-01T12:00:00Z",
    };
    Some(format!("a {} like {example}", it.notes.properties.get("logicalType")?.as_str()?))
}

/// Never rounds.
fn decimal(it: &Type, scale: u32, value: Json<'_>) -> Result<Vec<u8>, String> {
    let exact = json::to_exact(value).ok_or_else(|| json::mismatch("a decimal", value))?;
    let (number, precision) = (exact.scaled(scale), it.number("precision").unwrap_or(38));
    let number = number.filter(|it| it.unsigned_abs().checked_ilog10().unwrap_or(0) < precision);
    let limit = if precision > 38 { " with at most 38 digits" } else { "" };
    let wrong = || json::mismatch(&format!("a decimal({precision}, {scale}){limit}"), value);
    let number = number.ok_or_else(wrong)?;
    let bytes = json::twos_complement(number);
    let padding =
        if let Kind::Fixed(size) = it.kind { size.saturating_sub(bytes.len()) } else { 0 };
    Ok([vec![if number < 0 { 0xff } else { 0 }; padding], bytes].concat())
}
