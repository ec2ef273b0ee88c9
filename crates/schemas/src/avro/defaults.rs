//! The defaults of fields, and whether each is a value of its type. A reader with a wrong one fails at each
//! record that lacks the field.
//!
//! <https://avro.apache.org/docs/1.12.0/specification/#schema-record>, and `Schema.isValidDefault` of
//! Java's library 1.12, which accepts any branch of a union and ignores unknown fields of a record.

use kalda_json::Value;

use super::{Avro, Field, Kind, Type};
use crate::defaults::{Identity, Part};
use crate::json;
use crate::limits::{self, Steps};

impl Avro {
    pub(crate) fn parts(&self, index: usize, steps: &mut Steps) -> Vec<Part<'_>> {
        let of = |index: &usize| Part { inner: Some(*index), ..Part::default() };
        match &self.types[index].kind {
            Kind::Record(fields) => Vec::from_iter(fields.iter().map(|field| {
                let data = self.default_of(field, steps);
                let default = data.and_then(|data| self.next_json(field.index, &mut &data[..]));
                let identity = Identity::Aliases(field.notes.aliases.clone());
                Part { field: Some(&field.name), identity, default, ..of(&field.index) }
            })),
            Kind::Array(items) | Kind::Map(items) => vec![Part { has_items: true, ..of(items) }],
            Kind::Union(branches) => {
                let is_record = |at: &&usize| matches!(self.types[**at].kind, Kind::Record(_));
                let records = Vec::from_iter(branches.iter().filter(is_record));
                // One of several records can be shown within its name.
                let named = records.iter().filter(|_| records.len() > 1);
                let named = named.map(|at| Part { field: Some(self.types[**at].name()), ..of(at) });
                branches.iter().map(|at| Part { is_branch: true, ..of(at) }).chain(named).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// The first wrong default in the types from `first_own` on.
pub(super) fn first_flaw(types: &[Type], first_own: usize) -> Option<String> {
    let mut checker = Checker { types, steps: Steps::default() };
    let mut fields = types[first_own..].iter().flat_map(|it| match &it.kind {
        Kind::Record(fields) => fields.as_slice(),
        _ => &[],
    });
    fields.find_map(|Field { name, index, default, .. }| {
        let (it, default) = (&types[*index], default.as_ref()?);
        let fits = match (&it.kind, default) {
            // Java's parser converts these, so that a default can be NaN.
            (Kind::Float | Kind::Double, Value::String(text)) => Ok(text.parse::<f64>().is_ok()),
            _ => checker.fits(*index, default, 0),
        };
        let why = match fits {
            Ok(true) => return None,
            Ok(false) => json::expected(&format!("a value of its type, {}", it.name()), default),
            Err(limit) => limit,
        };
        Some(format!(
            "the default of the field {} is invalid: {why}. Correct it, or set validateNewSchemas to false",
            json::shortened(name)
        ))
    })
}

struct Checker<'a> {
    types: &'a [Type],
    steps: Steps,
}

impl Checker<'_> {
    fn fits(&mut self, index: usize, value: &Value, depth: usize) -> Result<bool, String> {
        self.steps.add(1 + value.as_str().map_or(0, |text| text.len() / 64))?;
        limits::check_depth(depth)?;
        let is_bytes = |text: &str| text.chars().all(|it| u8::try_from(it).is_ok());
        Ok(match (&self.types[index].kind, value) {
            (Kind::Null, Value::Null)
            | (Kind::Boolean, Value::Bool(_))
            | (Kind::Float | Kind::Double, Value::Number(_))
            | (Kind::Text, Value::String(_)) => true,
            (Kind::Int, _) => value.to::<i32>().is_some(),
            (Kind::Long, _) => value.to::<i64>().is_some(),
            (Kind::Bytes, Value::String(text)) => is_bytes(text),
            (Kind::Fixed(size), Value::String(text)) => {
                is_bytes(text) && text.chars().count() == *size
            }
            (Kind::Enum { symbols, .. }, Value::String(symbol)) => {
                self.steps.add(symbols.len() / 32)?;
                symbols.contains(symbol)
            }
            (Kind::Array(items), Value::Array(all)) => {
                self.all_fit(all.iter().map(|it| (*items, Some(it))), depth)?
            }
            (Kind::Map(values), Value::Object(all)) => {
                self.all_fit(all.values().map(|it| (*values, Some(it))), depth)?
            }
            (Kind::Record(fields), Value::Object(all)) => {
                let given =
                    fields.iter().map(|it| (it.index, all.get(&it.name).or(it.default.as_ref())));
                self.all_fit(given, depth)?
            }
            (Kind::Union(branches), _) => {
                let mut results = branches.iter().map(|it| self.fits(*it, value, depth + 1));
                results.find(|it| *it != Ok(false)).unwrap_or(Ok(false))?
            }
            _ => false,
        })
    }

    /// Each part has its type, and its value unless that is missing.
    fn all_fit<'v>(
        &mut self,
        parts: impl Iterator<Item = (usize, Option<&'v Value>)>,
        depth: usize,
    ) -> Result<bool, String> {
        for (index, value) in parts {
            if !value.map_or(Ok(false), |it| self.fits(index, it, depth + 1))? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
