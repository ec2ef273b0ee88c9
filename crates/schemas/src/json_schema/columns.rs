//! JSON with a schema as the values of columns.

use kalda_json::{Decimal, Json, Object};

use super::{JsonSchema, NOTHING, Node};
use crate::columns::{Cell, Cells, Field, NESTING_MAX, Room, Type};
use crate::{json, limits, time};

/// The column with the properties that the schema of an open object does not name.
pub(super) const OTHERS: &str = "_other_properties";

impl JsonSchema {
    pub(crate) fn columns(&self, room: &mut Room) -> Result<Type, String> {
        self.column(self.root, room)
    }

    fn column(&self, index: usize, room: &mut Room) -> Result<Type, String> {
        if !room.is_early() {
            return self.merged_column(&[index], room);
        }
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
            fields.push(Field::new(name, room.field(name, |room| self.column(*index, room))?));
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

/// The error names the field, but quotes no data: it outlasts an erasure of the record.
pub(crate) fn read_cells(root: &Type, data: &[u8], out: &mut Cells) -> Result<(), String> {
    let text = kalda_json::utf8(data).ok_or("the value is no text in UTF-8")?;
    cell(root, json::borrow(text)?.root(), out)
}

fn cell(kind: &Type, value: Json<'_>, out: &mut Cells) -> Result<(), String> {
    let wrong = || format!("expected {}", expectation(kind));
    let pushed = match (kind, value) {
        (_, Json::Null) => out.push(Cell::Null),
        (Type::Text | Type::Scalar, Json::String(text)) => out.binary(text.as_bytes()),
        (Type::Json | Type::Scalar, _) => out.written(|bytes| value.write(bytes)),
        (Type::Boolean, Json::Bool(flag)) => out.push(Cell::Integer(flag.into())),
        (Type::Long, Json::Number(number)) => {
            let whole = value.to().or_else(|| number.decimal().scaled(0)?.try_into().ok());
            out.push(Cell::Integer(whole.ok_or_else(wrong)?))
        }
        (Type::Double, _) => {
            let double = json::to_float(value).ok_or_else(wrong)?;
            out.is_rounded |=
                value.as_number().is_some_and(|number| is_rounded(number.as_str(), double));
            out.push(Cell::Float(double))
        }
        (Type::Timestamp, Json::String("infinity")) => out.push(Cell::Integer(i64::MAX)),
        (Type::Timestamp, Json::String("-infinity")) => out.push(Cell::Integer(-i64::MAX)),
        (Type::Date, Json::String(text)) => {
            out.push(Cell::Integer(time::parse_date(text).ok_or_else(wrong)?))
        }
        (Type::Timestamp, Json::String(text)) => {
            out.push(Cell::Integer(time::parse_micros(text).ok_or_else(wrong)?))
        }
        (Type::List(element), Json::Array(all)) => {
            out.push(Cell::Items(all.items().len())).ok_or_else(limits::undecodable)?;
            return all.items().try_for_each(|it| cell(element, it, out));
        }
        (Type::Struct(fields), Json::Object(all)) => return object(fields, all, out),
        _ => return Err(wrong()),
    };
    pushed.ok_or_else(limits::undecodable)
}

/// Whether the double prints as another number. It keeps any 15 digits, unless the number is tiny.
fn is_rounded(number: &str, double: f64) -> bool {
    let may_differ = number.len() > 15 || !double.is_normal();
    may_differ && Decimal::parse(&format!("{double:e}")) != Decimal::parse(number)
}

fn expectation(kind: &Type) -> &'static str {
    match kind {
        Type::Boolean => "a boolean",
        Type::Long => "an integer of 64 bits",
        Type::Double => "a number",
        Type::Date => "a date like 2026-03-01",
        Type::Timestamp => "a time like 2026-03-01T12:00:00Z",
        Type::List(_) => "an array",
        Type::Struct(_) => "an object",
        _ => "a string",
    }
}

/// Also fails if a closed object has a property without a column, which would be lost.
fn object(fields: &[Field], all: Object<'_>, out: &mut Cells) -> Result<(), String> {
    let is_open = fields.last().is_some_and(|it| it.name == OTHERS);
    let named = &fields[..fields.len() - usize::from(is_open)];
    out.push(Cell::Struct).ok_or_else(limits::undecodable)?;
    let (mut finder, mut used) = (all.finder(), 0);
    for field in named {
        let value = finder.get(&field.name).inspect(|_| used += 1);
        cell(&field.kind, value.unwrap_or(Json::Null), out).map_err(json::at(&field.name))?;
    }
    match (is_open, used == all.properties().len()) {
        (true, true) => cell(&Type::Json, Json::Null, out),
        (true, false) => {
            let is_other = |name: &str| named.binary_search_by(|it| (*it.name).cmp(name)).is_err();
            out.written(|bytes| all.write_only(is_other, bytes)).ok_or_else(limits::undecodable)
        }
        (false, true) => Ok(()),
        (false, false) => Err("it has a property that the schema forbids".to_owned()),
    }
}
