//! The columns of a table, and how they grow. Only a rebuild drops or renames a column.
//!
//! <https://iceberg.apache.org/spec/#schema-evolution>

mod matching;

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::Tree as _;
use kalda_schemas::columns::{COLUMNS_MAX, Field, Paths, Type};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The beginning of the `doc` of a column that a number identifies.
const NUMBERED: &str = "Protobuf field ";
/// Kalda's own columns do not count for the limit.
const OWN_COLUMNS: usize = 13;
/// Spark does not read a column with such a name: <https://iceberg.apache.org/spec/#reserved-field-ids>.
const RESERVED: [&str; 7] = [
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_partition",
    "_row_id",
    "_last_updated_sequence_number",
];

/// The columns, and the highest id that the table has given out.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Schema {
    pub(crate) columns: Vec<Column>,
    pub(crate) last_id: i32,
    pub(crate) origins: Origins,
}

/// What the columns do not say about the fields whose values they have. It is a property of the table.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Origins {
    /// The highest id of an early column; see [`kalda_schemas::columns`]. Until it is set, new columns are early too.
    pub(crate) last_early_id: Option<i32>,
    /// The names that the field of a column has had, the newest last, unless that is only the column's own.
    names: BTreeMap<i32, Vec<String>>,
    /// The Avro record with which a column began.
    records: BTreeMap<i32, String>,
    /// The namespace that this record had last. It tells two branches of a union with the same name apart.
    #[serde(default)]
    namespaces: BTreeMap<i32, String>,
    /// The columns whose strings are JSON.
    json: BTreeSet<i32>,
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

impl Schema {
    /// The schema that also has room for these fields, and the fields with the names of their columns.
    ///
    /// # Errors
    /// There would be too many columns.
    pub(crate) fn with(&self, mut fields: Vec<Field>) -> Result<(Self, Vec<Field>), String> {
        let mut grown = self.clone();
        let mut columns = std::mem::take(&mut grown.columns);
        grown.add_fields(&mut columns, &mut fields, &RESERVED);
        let count: usize = columns.iter().map(|it| it.kind.count()).sum();
        match count <= COLUMNS_MAX + OWN_COLUMNS || grown.last_id == self.last_id {
            true => Ok((Self { columns, ..grown }, fields)),
            false => Err(format!("the table would have more than {COLUMNS_MAX} columns")),
        }
    }

    /// Whether it has the schema and the payload of Connect's records as two columns.
    pub(crate) fn has_wrapper(&self) -> bool {
        let column = |name| self.columns.iter().find(|column| column.name == name);
        let inner = column("schema").map_or(&[][..], |column| column.kind.columns());
        column("payload").is_some() && inner.iter().any(|column| column.name == "type")
    }

    /// For a table whose rows have values only in the `used` columns. A column such as `n_string` replaces an unused `n`.
    pub(crate) fn with_field_names(mut self, used: &BTreeSet<String>) -> Self {
        for Column { id, name, .. } in self.columns.clone() {
            let field = self.origins.names.get(&id).and_then(|names| names.last()).cloned();
            let Some(field) = field.filter(|field| used.contains(&name) && !used.contains(field))
            else {
                continue;
            };
            let at = |name: &str| self.columns.iter().position(|column| column.name == name);
            if let Some((old, new)) = at(&field).zip(at(&name)) {
                self.columns[new].name = field;
                self.columns.swap(old, new);
                self.columns.remove(new);
                self.origins.names.remove(&id);
            }
        }
        self
    }

    /// Those of the `fields` that have an early column.
    pub(crate) fn early_paths(&self, fields: &[Field]) -> Paths {
        self.origins.early_paths(&self.columns, fields)
    }

    fn add_fields(&mut self, columns: &mut Vec<Column>, fields: &mut [Field], reserved: &[&str]) {
        let found = self.origins.assign(columns, fields);
        // Most readers take names that differ only in case for the same.
        let mut taken = BTreeSet::of(columns.iter().map(|it| folded(&it.name)));
        taken.extend(reserved.iter().map(|it| (*it).to_owned()));
        let wanted = BTreeSet::of(fields.iter().map(|it| folded(&it.name)));
        for (field, at) in fields.iter_mut().zip(found) {
            let at = at.unwrap_or_else(|| {
                let (id, kind) = (self.next_id(), self.new_kind(&field.kind));
                let name = free_name(field, &taken, &wanted);
                taken.insert(folded(&name));
                let doc = field.number.as_ref().map(|it| format!("{NUMBERED}{} of {}", it.1, it.0));
                if name != field.name {
                    self.origins.names.insert(id, vec![field.name.clone()]);
                }
                self.origins.json.extend((*innermost(&field.kind) == Type::Json).then_some(id));
                columns.push(Column { id, name, required: false, kind, doc, other: Map::new() });
                columns.len() - 1
            });
            self.origins.on_assigned(&columns[at], field);
            self.widen(&mut columns[at].kind, &mut field.kind);
            field.name.clone_from(&columns[at].name);
        }
    }

    /// The type fits the column.
    fn widen(&mut self, kind: &mut Kind, wanted: &mut Type) {
        match kind {
            Kind::Plain(name) => *name = wider(name, wanted).expect("the type fits"),
            Kind::Nested(nested) => match (&mut **nested, wanted) {
                (Nested::Struct { fields }, Type::Struct(new)) => self.add_fields(fields, new, &[]),
                (Nested::List { element: inner, .. }, Type::List(new))
                | (Nested::Map { value: inner, .. }, Type::Map(_, new)) => self.widen(inner, new),
                _ => unreachable!("the type fits"),
            },
        }
    }

    /// Its structs have no fields yet.
    fn new_kind(&mut self, kind: &Type) -> Kind {
        let nested = match kind {
            Type::Struct(_) => Nested::Struct { fields: Vec::new() },
            Type::List(element) => Nested::List {
                element_id: self.next_id(),
                element: self.new_kind(element),
                element_required: false,
            },
            Type::Map(key, value) => Nested::Map {
                key_id: self.next_id(),
                value_id: self.next_id(),
                key: self.new_kind(key),
                value: self.new_kind(value),
                value_required: false,
            },
            plain => return Kind::Plain(type_name(plain)),
        };
        Kind::Nested(nested.into())
    }

    fn next_id(&mut self) -> i32 {
        self.last_id += 1;
        self.last_id
    }
}

impl Column {
    pub(crate) fn as_field(&self) -> Field {
        Field::new(&self.name, self.kind.as_type())
    }

    fn number(&self) -> Option<(String, u64)> {
        let (number, message) = self.doc.as_ref()?.strip_prefix(NUMBERED)?.split_once(" of ")?;
        Some((message.to_owned(), number.parse().ok()?))
    }
}

impl Kind {
    /// The type of its values. Those that only other programs add count as bytes.
    pub(crate) fn as_type(&self) -> Type {
        let nested = match self {
            Self::Nested(nested) => nested,
            Self::Plain(name) => {
                let numbers = [Type::Boolean, Type::Int, Type::Long, Type::Float, Type::Double];
                let others =
                    [Type::Text, Type::Date, Type::Time, Type::Timestamp, Type::LocalTimestamp];
                let plain = numbers.into_iter().chain(others).find(|kind| type_name(kind) == *name);
                let exact = decimal(name).map(|(digits, scale)| Type::Decimal(digits, scale));
                return plain.or(exact).unwrap_or(Type::Bytes);
            }
        };
        match &**nested {
            Nested::Struct { fields } => {
                Type::Struct(fields.iter().map(Column::as_field).collect())
            }
            Nested::List { element, .. } => Type::List(element.as_type().into()),
            Nested::Map { key, value, .. } => {
                Type::Map(key.as_type().into(), value.as_type().into())
            }
        }
    }

    fn count(&self) -> usize {
        let Self::Nested(nested) = self else { return 1 };
        match &**nested {
            Nested::Struct { fields } => fields.iter().map(|it| it.kind.count()).sum(),
            Nested::List { element, .. } => element.count(),
            Nested::Map { key, value, .. } => key.count() + value.count(),
        }
    }

    /// The columns of its struct, which may lie in lists and maps.
    fn columns(&self) -> &[Column] {
        let Self::Nested(nested) = self else { return &[] };
        match &**nested {
            Nested::Struct { fields } => fields,
            Nested::List { element: inner, .. } | Nested::Map { value: inner, .. } => {
                inner.columns()
            }
        }
    }
}

/// The digits and the scale in the name of a decimal type.
pub(crate) fn decimal(name: &str) -> Option<(u32, u32)> {
    let (digits, scale) = name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
    Some((digits.trim().parse().ok()?, scale.trim().parse().ok()?))
}

/// The type for the values of both, if Iceberg lets a column of the type `has` get it.
fn wider(has: &str, wanted: &Type) -> Option<String> {
    match (has, wanted, decimal(has)) {
        (_, Type::Struct(_) | Type::List(_) | Type::Map(..), _) => None,
        (_, Type::Decimal(digits, scale), Some(old)) if old.1 == *scale => {
            Some(if old.0 >= *digits { has.to_owned() } else { type_name(wanted) })
        }
        ("int", Type::Long, _) | ("float", Type::Double, _) => Some(type_name(wanted)),
        ("long", Type::Int, _) | ("double", Type::Float, _) => Some(has.to_owned()),
        _ => Some(type_name(wanted)).filter(|it| it == has),
    }
}

pub(crate) fn type_name(kind: &Type) -> String {
    let name = match kind {
        Type::Boolean => "boolean",
        Type::Int => "int",
        Type::Long => "long",
        Type::Float => "float",
        Type::Double => "double",
        Type::Text | Type::Scalar | Type::Json => "string",
        Type::Bytes => "binary",
        Type::Decimal(digits, scale) => return format!("decimal({digits}, {scale})"),
        Type::Date => "date",
        Type::Time => "time",
        Type::Timestamp => "timestamptz",
        Type::LocalTimestamp => "timestamp",
        Type::Struct(_) => "struct",
        Type::List(_) => "list",
        Type::Map(..) => "map",
    };
    name.to_owned()
}

/// The type of the values within lists and maps.
fn innermost(kind: &Type) -> &Type {
    match kind {
        Type::List(inner) | Type::Map(_, inner) => innermost(inner),
        other => other,
    }
}

/// The name of the field, or else one like `n_double` that no other field has `wanted`.
fn free_name(field: &Field, taken: &BTreeSet<String>, wanted: &BTreeSet<String>) -> String {
    // Readers take a dot for the way into a struct, and a zero for the end of the name.
    let own = field.name.replace(['.', '\0'], "_");
    if !own.is_empty() && !taken.contains(&folded(&own)) {
        return own;
    }
    let word = field.record.clone().unwrap_or_else(|| match innermost(&field.kind) {
        Type::Json => "json".to_owned(),
        Type::Decimal(..) => "decimal".to_owned(),
        other => type_name(other),
    });
    let numbered = (2..).map(|number| format!("{own}_{word}_{number}"));
    let is_free = |it: &String| !taken.contains(&folded(it)) && !wanted.contains(&folded(it));
    [format!("{own}_{word}")].into_iter().chain(numbered).find(is_free).expect("it has no end")
}

fn folded(name: &str) -> String {
    name.replace(['.', '\0'], "_").to_lowercase()
}
