//! What the types of Avro take.

use std::collections::BTreeSet;

use kalda_model::CollectTree as _;

use super::{Avro, Kind, Type};
use crate::{Slot, Takes};

impl Avro {
    pub(crate) fn fields(&self) -> BTreeSet<&str> {
        let records = match &self.types[self.root].kind {
            Kind::Union(branches) => branches,
            _ => std::slice::from_ref(&self.root),
        };
        let fields = records.iter().flat_map(|it| match &self.types[*it].kind {
            Kind::Record(fields) => &fields[..],
            _ => &[],
        });
        fields.map(|it| &*it.name).collect_tree()
    }

    pub(crate) fn slot(&self, field: Option<&str>) -> Option<Slot> {
        match field {
            Some(name) => self.field_slot(self.root, name),
            None => Some(self.type_slot(self.root)),
        }
    }

    fn field_slot(&self, index: usize, name: &str) -> Option<Slot> {
        match &self.types[index].kind {
            Kind::Record(fields) => {
                let field = fields.iter().find(|it| it.name == name)?;
                Some(Slot { is_optional: field.default.is_some(), ..self.type_slot(field.index) })
            }
            Kind::Map(values) => Some(Slot { is_optional: true, ..self.type_slot(*values) }),
            Kind::Union(branches) => {
                branches.iter().filter_map(|it| self.field_slot(*it, name)).reduce(Slot::or)
            }
            _ => None,
        }
    }

    fn type_slot(&self, index: usize) -> Slot {
        let it = &self.types[index];
        Slot::of(match &it.kind {
            Kind::Null => return Slot { is_nullable: true, ..Slot::default() },
            Kind::Union(branches) => {
                return branches
                    .iter()
                    .map(|it| self.type_slot(*it))
                    .fold(Slot::default(), Slot::or);
            }
            Kind::Boolean => Takes::Boolean,
            Kind::Int | Kind::Long => it.time_unit().map_or(Takes::Integer, |(takes, _)| takes),
            Kind::Float | Kind::Double => Takes::Float,
            Kind::Bytes | Kind::Fixed(_) if it.scale().is_some() => Takes::Number,
            Kind::Bytes | Kind::Fixed(_) | Kind::Text => Takes::Text,
            Kind::Enum { .. } => Takes::Symbol,
            Kind::Array(_) | Kind::Map(_) | Kind::Record(_) => Takes::Nested,
        })
    }
}

impl Type {
    /// The kind of a date or a time, and the nanoseconds of its unit.
    pub(super) fn time_unit(&self) -> Option<(Takes, i128)> {
        let name = self.notes.properties.get("logicalType")?.as_str()?;
        let (kind, unit) = name.rsplit_once('-').unwrap_or((name, ""));
        let takes = match (kind, unit) {
            ("date", "") => return Some((Takes::Date, 86_400_000_000_000)),
            ("time", _) => Takes::TimeOfDay,
            ("timestamp", _) => Takes::Timestamp,
            ("local-timestamp", _) => Takes::LocalTimestamp,
            _ => return None,
        };
        match unit {
            "millis" => Some((takes, 1_000_000)),
            "micros" => Some((takes, 1_000)),
            "nanos" => Some((takes, 1)),
            _ => None,
        }
    }
}
