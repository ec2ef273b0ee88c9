//! The column of a value that several subschemas describe. Objects get the properties of all of them.

use std::collections::{BTreeMap, BTreeSet};

use super::columns::OTHERS;
use super::{JsonSchema, NOTHING, Node};
use crate::columns::{Field, NESTING_MAX, Room, Type};

/// A set of the types beside null.
type Types = u8;
pub(super) const BOOLEAN: Types = 1;
pub(super) const INTEGER: Types = 2;
pub(super) const NUMBER: Types = 4 | INTEGER;
pub(super) const STRING: Types = 8;
pub(super) const ARRAY: Types = 16;
pub(super) const OBJECT: Types = 32;
pub(super) const ANY: Types = Types::MAX;

impl JsonSchema {
    /// The column for the values of any of these subschemas.
    pub(super) fn merged_column(&self, indexes: &[usize], room: &mut Room) -> Result<Type, String> {
        let mut visited = BTreeMap::new();
        let types = indexes.iter().fold(0, |all, it| all | self.types(*it, 0, &mut visited));
        visited.retain(|index, _| {
            let own = self.nodes[*index].own_types();
            own != ANY && own & types != 0
        });
        let parts = Vec::from_iter(visited.keys().map(|it| &self.nodes[*it]));
        // A type contains itself if the same parts meet again.
        let identity = visited.keys().fold(0_usize, |all, it| all.wrapping_mul(1_000_003) ^ it);
        let has_format = |name| parts.iter().all(|it| it.format.as_deref() == Some(name));
        let plain = match types {
            BOOLEAN => Type::Boolean,
            INTEGER => Type::Long,
            NUMBER => Type::Double,
            STRING if has_format("date-time") => Type::Timestamp,
            STRING if has_format("date") => Type::Date,
            STRING => Type::Text,
            ARRAY if parts.iter().all(|it| it.has("items") && !it.has("prefixItems")) => {
                let items = Vec::from_iter(parts.iter().filter_map(|it| it.one("items")));
                match room.inside(identity, |room| self.merged_column(&items, room))? {
                    Some(element) => return Ok(Type::List(element.into())),
                    None => Type::Json,
                }
            }
            OBJECT if parts.iter().any(|it| !it.map("properties").is_empty()) => {
                match room.inside(identity, |room| self.merged_object(&parts, room))? {
                    Some(object) => return Ok(object),
                    None => Type::Json,
                }
            }
            _ if types & (ARRAY | OBJECT) == 0 => Type::Scalar,
            _ => Type::Json,
        };
        room.column(plain)
    }

    fn merged_object(&self, parts: &[&Node], room: &mut Room) -> Result<Type, String> {
        let mut properties = BTreeMap::<&str, Vec<usize>>::new();
        for (name, index) in parts.iter().flat_map(|it| it.map("properties")) {
            properties.entry(name).or_default().push(*index);
        }
        let is_open = properties.remove(OTHERS).is_some()
            || parts.iter().any(|it| {
                it.one("additionalProperties") != Some(NOTHING) || it.has("patternProperties")
            });
        let mut fields = Vec::new();
        for (name, indexes) in properties {
            fields.push(Field::new(name, self.merged_column(&indexes, room)?));
        }
        if is_open {
            fields.push(Field::new(OTHERS, room.column(Type::Json)?));
        }
        Ok(Type::Struct(fields))
    }

    /// The types that a subschema allows. `visited` gets it, and all that it combines.
    pub(super) fn types(
        &self,
        index: usize,
        depth: usize,
        visited: &mut BTreeMap<usize, Types>,
    ) -> Types {
        if visited.contains_key(&index) || depth > NESTING_MAX {
            return visited.get(&index).copied().unwrap_or(ANY);
        }
        visited.insert(index, ANY);
        let node = &self.nodes[index];
        let mut types = node.own_types();
        for part in [node.list("$ref"), node.list("allOf")].concat() {
            types &= self.types(part, depth + 1, visited);
        }
        for choice in [node.list("oneOf"), node.list("anyOf")].iter().filter(|it| !it.is_empty()) {
            types &= choice.iter().fold(0, |all, it| all | self.types(*it, depth + 1, visited));
        }
        visited.insert(index, types);
        types
    }
}

impl Node {
    pub(super) fn own_types(&self) -> Types {
        let named = self.types().map(|name| match name {
            "boolean" => BOOLEAN,
            "integer" => INTEGER,
            "number" => NUMBER,
            "string" => STRING,
            "array" => ARRAY,
            "object" => OBJECT,
            _ => 0,
        });
        let types =
            named.reduce(|all, it| all | it).or_else(|| self.allowed.as_ref().map(types_of));
        types.unwrap_or(if self.map("properties").is_empty() { ANY } else { OBJECT })
    }
}

/// Those of the values of an `enum`.
fn types_of(values: &BTreeSet<String>) -> Types {
    let of = |text: &String| match text.as_bytes().first() {
        Some(b'n') => 0,
        Some(b't' | b'f') => BOOLEAN,
        Some(b'"') => STRING,
        Some(b'[') => ARRAY,
        Some(b'{') => OBJECT,
        _ if kalda_json::Decimal::parse(text).is_some_and(|it| it.is_integer()) => INTEGER,
        _ => NUMBER,
    };
    values.iter().map(of).fold(0, |all, it| all | it)
}
