//! JSON with a schema as the values of columns.

use kalda_json::{Map, Value};

use super::{JsonSchema, NOTHING, Node};
use crate::columns::{Cell, Cells, Field, NESTING_MAX, Room, Type};
use crate::json;

/// The column with the properties that the schema of an open object does not name.
const OTHERS: &str = "_other_properties";

impl JsonSchema {
    pub(crate) fn columns(&self, room: &mut Room) -> Result<Type, String> {
        self.column(self.root, room)
    }

    fn column(&self, index: usize, room: &mut Room) -> Result<Type, String> {
        let index = self.target(index);
        let node = &self.nodes[index];
        let types = Vec::from_iter(node.types().filter(|it| *it != "null"));
        let nested = match (&types[..], node.one("items")) {
            (["boolean"], _) => return room.column(Type::Boolean),
            (["integer"], _) => return room.column(Type::Long),
            (["number"] | ["integer", "number"] | ["number", "integer"], _) => {
                return room.column(Type::Double);
            }
            (["string"], _) => return room.column(Type::Text),
            (["array"], Some(items)) if !node.has("prefixItems") => {
                room.inside(index, |room| Ok(Type::List(self.column(items, room)?.into())))?
            }
            ([] | ["object"], _) if !node.map("properties").is_empty() => {
                room.inside(index, |room| self.object(node, room))?
            }
            _ => None,
        };
        nested.map_or_else(|| room.column(Type::Json), Ok)
    }

    fn object(&self, node: &Node, room: &mut Room) -> Result<Type, String> {
        let mut fields = Vec::new();
        for (name, index) in node.map("properties").iter().filter(|(name, _)| *name != OTHERS) {
            fields.push(Field::new(name, self.column(*index, room)?));
        }
        let is_closed = node.one("additionalProperties") == Some(NOTHING)
            && !node.has("patternProperties")
            && fields.len() == node.map("properties").len();
        if !is_closed {
            fields.push(Field::new(OTHERS, room.column(Type::Json)?));
        }
        Ok(Type::Struct(fields))
    }

    /// Follows references, and alternatives between one schema and null.
    fn target(&self, index: usize) -> usize {
        let is_null = |it: &usize| self.nodes[*it].types().eq(["null"]);
        let next = |index: &usize| {
            let node = Some(&self.nodes[*index])
                .filter(|it| it.types().next().is_none() && !it.has("properties"))?;
            let all = ["$ref", "oneOf", "anyOf", "allOf"].map(|it| node.list(it)).concat();
            let mut others = all.into_iter().filter(|it| !is_null(it));
            others.next().filter(|_| others.next().is_none())
        };
        std::iter::successors(Some(index), next).take(NESTING_MAX).last().unwrap_or(index)
    }
}

pub(crate) fn read_cells(root: &Type, data: &[u8], out: &mut Cells) -> Option<()> {
    cell(root, &json::parse(str::from_utf8(data).ok()?).ok()?, out)
}

fn cell(kind: &Type, value: &Value, out: &mut Cells) -> Option<()> {
    match (kind, value) {
        (_, Value::Null) => out.push(Cell::Null),
        (Type::Json, _) => out.binary(value.to_string().as_bytes()),
        (Type::Boolean, Value::Bool(flag)) => out.push(Cell::Integer((*flag).into())),
        (Type::Long, Value::Number(number)) => {
            out.push(Cell::Integer(number.decimal().scaled(0)?.try_into().ok()?))
        }
        (Type::Double, Value::Number(_)) => out.push(Cell::Float(json::to_float(value)?)),
        (Type::Text, Value::String(text)) => out.binary(text.as_bytes()),
        (Type::List(element), Value::Array(all)) => {
            out.push(Cell::Items(all.len()))?;
            all.iter().try_for_each(|it| cell(element, it, out))
        }
        (Type::Struct(fields), Value::Object(all)) => object(fields, all, out),
        _ => None,
    }
}

/// `None` also if a closed object has a property without a column, which would be lost.
fn object(fields: &[Field], all: &Map, out: &mut Cells) -> Option<()> {
    let is_open = fields.last().is_some_and(|it| it.name == OTHERS);
    let named = &fields[..fields.len() - usize::from(is_open)];
    out.push(Cell::Struct)?;
    for field in named {
        cell(&field.kind, all.get(&field.name).unwrap_or(&Value::Null), out)?;
    }
    let is_other = |name: &String| named.binary_search_by(|it| it.name.cmp(name)).is_err();
    let others = all.iter().filter(|(name, _)| is_other(name));
    let others = Map::from_iter(others.map(|(name, value)| (name.clone(), value.clone())));
    match (is_open, others.is_empty()) {
        (true, true) => out.push(Cell::Null),
        (true, false) => cell(&Type::Json, &Value::Object(others), out),
        (false, is_empty) => is_empty.then_some(()),
    }
}
