//! The columns of a table, and how they grow. A column is never dropped, renamed or narrowed.
//!
//! <https://iceberg.apache.org/spec/#schema-evolution>

use std::collections::BTreeMap;

use kalda_schemas::columns::{COLUMNS_MAX, Field, Type};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The beginning of the `doc` of a column that a number identifies.
const NUMBERED: &str = "Protobuf field ";
/// Kalda's own columns do not count for the limit.
const OWN_COLUMNS: usize = 8;

/// The columns, and the highest id that the table has given out.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Schema {
    pub(crate) columns: Vec<Column>,
    pub(crate) last_id: i32,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) id: i32,
    pub(crate) name: String,
    required: bool,
    #[serde(rename = "type")]
    pub(crate) kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    /// What other programs have added.
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Kind {
    Plain(String),
    Nested(Box<Nested>),
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "kebab-case")]
pub(crate) enum Nested {
    Struct { fields: Vec<Column> },
    List { element_id: i32, element: Kind, element_required: bool },
    Map { key_id: i32, key: Kind, value_id: i32, value: Kind, value_required: bool },
}

/// Finds the column of each field.
pub(crate) struct Matcher {
    by_name: BTreeMap<String, usize>,
    by_number: BTreeMap<(String, u64), usize>,
}

impl Schema {
    /// The schema that also has room for these fields.
    ///
    /// # Errors
    /// The text names the field that does not fit.
    pub(crate) fn with(&self, fields: &[Field]) -> Result<Self, String> {
        let mut grown = self.clone();
        add_fields(&mut grown.columns, fields, &mut grown.last_id)?;
        let count: usize = grown.columns.iter().map(|it| it.kind.count()).sum();
        match count <= COLUMNS_MAX + OWN_COLUMNS || grown == *self {
            true => Ok(grown),
            false => Err(format!("the table would have more than {COLUMNS_MAX} columns")),
        }
    }
}

impl Matcher {
    pub(crate) fn new(columns: &[Column]) -> Self {
        let mut matcher = Self { by_name: BTreeMap::new(), by_number: BTreeMap::new() };
        columns.iter().enumerate().for_each(|(at, column)| matcher.add(at, column));
        matcher
    }

    /// Most readers take names that differ only in case for the same.
    pub(crate) fn find(&self, field: &Field) -> Option<usize> {
        let numbered = field.number.as_ref().and_then(|it| self.by_number.get(it));
        let mut names = [&field.name].into_iter().chain(&field.aliases);
        numbered
            .or_else(|| names.find_map(|it| self.by_name.get(&column_name(it).to_lowercase())))
            .copied()
    }

    fn add(&mut self, at: usize, column: &Column) {
        self.by_name.insert(column.name.to_lowercase(), at);
        self.by_number.extend(column.number().map(|number| (number, at)));
    }
}

impl Column {
    fn number(&self) -> Option<(String, u64)> {
        let (number, message) = self.doc.as_ref()?.strip_prefix(NUMBERED)?.split_once(" of ")?;
        Some((message.to_owned(), number.parse().ok()?))
    }
}

impl Kind {
    fn count(&self) -> usize {
        let Self::Nested(nested) = self else { return 1 };
        match &**nested {
            Nested::Struct { fields } => fields.iter().map(|it| it.kind.count()).sum(),
            Nested::List { element, .. } => element.count(),
            Nested::Map { key, value, .. } => key.count() + value.count(),
        }
    }

    fn name(&self) -> &str {
        match self {
            Self::Plain(name) => name,
            Self::Nested(nested) => match **nested {
                Nested::Struct { .. } => "struct",
                Nested::List { .. } => "list",
                Nested::Map { .. } => "map",
            },
        }
    }
}

/// The digits and the scale in the name of a decimal type.
pub(crate) fn decimal(name: &str) -> Option<(u32, u32)> {
    let (digits, scale) = name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
    Some((digits.trim().parse().ok()?, scale.trim().parse().ok()?))
}

fn add_fields(
    columns: &mut Vec<Column>,
    fields: &[Field],
    last_id: &mut i32,
) -> Result<(), String> {
    let (mut matcher, mut used) = (Matcher::new(columns), BTreeMap::new());
    for field in fields {
        let name = &field.name;
        let at = matcher.find(field).unwrap_or(columns.len());
        if let Some(other) = used.insert(at, name) {
            return Err(format!("{name} and {other} would be the same column"));
        }
        let Some(column) = columns.get_mut(at) else {
            let (id, doc) = (
                next(last_id),
                field.number.as_ref().map(|it| format!("{NUMBERED}{} of {}", it.1, it.0)),
            );
            let (kind, other) = (new_kind(&field.kind, last_id).map_err(within(name))?, Map::new());
            columns.push(Column { id, name: column_name(name), required: false, kind, doc, other });
            matcher.add(at, &columns[at]);
            continue;
        };
        let numbers = column.number().zip(field.number.clone());
        if let Some(((_, old), (_, new))) =
            numbers.filter(|(old, new)| old.0 == new.0 && old.1 != new.1)
        {
            return Err(format!("{name} has the number {new}, but its column has {old}"));
        }
        widen(&mut column.kind, &field.kind, last_id).map_err(within(name))?;
    }
    Ok(())
}

fn widen(kind: &mut Kind, wanted: &Type, last_id: &mut i32) -> Result<(), String> {
    if let Kind::Nested(nested) = kind {
        match (&mut **nested, wanted) {
            (Nested::Struct { fields }, Type::Struct(new)) => {
                return add_fields(fields, new, last_id);
            }
            (Nested::List { element, .. }, Type::List(new)) => return widen(element, new, last_id),
            (Nested::Map { key, value, .. }, Type::Map(new_key, new)) => {
                // The keys of a map cannot change.
                let before = key.clone();
                widen(key, new_key, last_id)?;
                if *key == before {
                    return widen(value, new, last_id);
                }
                return Err(format!("its keys are {}, but were {}", key.name(), before.name()));
            }
            _ => {}
        }
    }
    let new = new_kind(wanted, &mut 0)?;
    let (has, gets) = (kind.name(), new.name());
    let digits = decimal(has).zip(decimal(gets)).filter(|(has, gets)| has.1 == gets.1);
    match (has, gets, digits) {
        (_, _, Some((has, gets))) if has.0 >= gets.0 => {}
        ("int", "long", _) | ("float", "double", _) | (_, _, Some(_)) => *kind = new,
        ("long", "int", _) | ("double", "float", _) => {}
        _ if has == gets => {}
        _ => return Err(format!("its type is {gets}, but its column has {has}")),
    }
    Ok(())
}

fn new_kind(kind: &Type, last_id: &mut i32) -> Result<Kind, String> {
    let plain = |name: &str| Ok(Kind::Plain(name.to_owned()));
    let nested = match kind {
        Type::Boolean => return plain("boolean"),
        Type::Int => return plain("int"),
        Type::Long => return plain("long"),
        Type::Float => return plain("float"),
        Type::Double => return plain("double"),
        Type::Text | Type::Json => return plain("string"),
        Type::Bytes => return plain("binary"),
        Type::Decimal(digits, scale) => return plain(&format!("decimal({digits}, {scale})")),
        Type::Date => return plain("date"),
        Type::Time => return plain("time"),
        Type::Timestamp => return plain("timestamptz"),
        Type::LocalTimestamp => return plain("timestamp"),
        Type::Struct(new) => {
            let mut fields = Vec::new();
            add_fields(&mut fields, new, last_id)?;
            Nested::Struct { fields }
        }
        Type::List(element) => Nested::List {
            element_id: next(last_id),
            element: new_kind(element, last_id)?,
            element_required: false,
        },
        Type::Map(key, value) => Nested::Map {
            key_id: next(last_id),
            value_id: next(last_id),
            key: new_kind(key, last_id)?,
            value: new_kind(value, last_id)?,
            value_required: false,
        },
    };
    Ok(Kind::Nested(nested.into()))
}

/// Readers take a dot for the way into a struct.
fn column_name(field: &str) -> String {
    field.replace('.', "_")
}

fn next(last_id: &mut i32) -> i32 {
    *last_id += 1;
    *last_id
}

fn within(name: &str) -> impl Fn(String) -> String {
    move |error| format!("{name}: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(name: &str, number: u64, kind: Type) -> Field {
        Field { number: Some(("M".to_owned(), number)), ..Field::new(name, kind) }
    }

    fn shown(schema: &Schema) -> String {
        let all =
            schema.columns.iter().map(|it| format!("{} {} {}", it.id, it.name, it.kind.name()));
        Vec::from_iter(all).join("; ")
    }

    #[test]
    fn columns_are_added_and_widened_and_keep_their_names() {
        let first = [numbered("n", 1, Type::Int), Field::new("sum", Type::Decimal(4, 2))];
        let total =
            Field { aliases: vec!["sum".into()], ..Field::new("total", Type::Decimal(20, 2)) };
        let second = [Field::new("new", Type::Text), total, numbered("count", 1, Type::Long)];
        let grown = Schema::default().with(&first).unwrap().with(&second).unwrap();
        assert_eq!(shown(&grown), "1 n long; 2 sum decimal(20, 2); 3 new string");
        assert_eq!(grown.with(&first).unwrap(), grown);
    }

    #[test]
    fn a_number_counts_only_within_its_message_and_no_name_has_a_dot() {
        let other = |name, number| Field {
            number: Some(("Other".to_owned(), number)),
            ..Field::new(name, Type::Text)
        };
        let first = Schema::default().with(&[numbered("id", 1, Type::Text)]).unwrap();
        let second = [other("reason", 1), other("id", 2), Field::new("a.b", Type::Int)];
        let grown = first.with(&second).unwrap().with(&second).unwrap();
        assert_eq!(shown(&grown), "1 id string; 2 reason string; 3 a_b int");
    }

    #[test]
    fn another_change_names_its_field() {
        let outer = |kind| [Field::new("a", Type::Struct(vec![numbered("b", 1, kind)]))];
        let schema = Schema::default().with(&outer(Type::Decimal(4, 2))).unwrap();
        let refusal = |fields: &[Field]| schema.with(fields).unwrap_err();
        assert_eq!(
            refusal(&outer(Type::Decimal(5, 3))),
            "a: b: its type is decimal(5, 3), but its column has decimal(4, 2)"
        );
        let renumbered = Field::new("a", Type::Struct(vec![numbered("b", 2, Type::Int)]));
        assert_eq!(refusal(&[renumbered]), "a: b has the number 2, but its column has 1");
        let twins = [Field::new("id", Type::Int), Field::new("ID", Type::Int)];
        assert_eq!(refusal(&twins), "ID and id would be the same column");
    }
}
