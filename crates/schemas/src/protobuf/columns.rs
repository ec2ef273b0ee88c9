//! Protobuf data as the values of columns.
//!
//! Data may repeat a field: <https://protobuf.dev/programming-guides/encoding/#last-one-wins>

use std::collections::BTreeMap;

use super::Protobuf;
use super::decode::{self, Raw};
use super::syntax::Label;
use super::types::{self, Kind, Message, Scalar};
use crate::columns::{Cell, Cells, Field, Room, Type};
use crate::limits::VALUES_MAX;
use crate::varint::from_zigzag;

/// The well-known messages whose columns are not their fields.
#[derive(PartialEq)]
enum Known {
    Timestamp,
    /// It stands for its only field.
    Wrapper,
    Json,
}

impl Protobuf {
    pub(crate) fn message_of(&self, position: Option<&[u8]>, data: &mut &[u8]) -> Option<usize> {
        let path = match position {
            Some(mut position) => decode::path(&mut position)?,
            None => decode::path(data)?,
        };
        self.message_at(&path)
    }

    pub(crate) fn message_name(&self, index: usize) -> Option<&str> {
        Some(&self.types.messages.get(index)?.name)
    }

    pub(crate) fn columns(&self, index: usize, room: &mut Room) -> Result<Type, String> {
        let message = self.types.messages.get(index).ok_or("the schema has no such message")?;
        let nested = match known(message) {
            Some(Known::Timestamp) => return room.column(Type::Timestamp),
            Some(Known::Wrapper) => return self.column(message.fields[0].kind, room),
            Some(Known::Json) => None,
            None => room.inside(index, |room| {
                let fields = message.fields.iter().map(|it| self.field(message, it, room));
                fields.collect::<Result<_, _>>().map(Type::Struct)
            })?,
        };
        nested.map_or_else(|| room.column(Type::Json), Ok)
    }

    pub(crate) fn read_cells(
        &self,
        index: usize,
        kind: &Type,
        data: &[u8],
        out: &mut Cells,
    ) -> Option<()> {
        let message = &self.types.messages[index];
        if *kind == Type::Json {
            return out.binary(decode::json_of(&self.types, index, data)?.as_bytes());
        }
        let all = raw_fields(message, data)?;
        let last = |at| all.iter().rfind(|it| it.0 == at).map(|it| it.1);
        match (known(message), kind) {
            (Some(Known::Timestamp), _) => {
                let number = |at| last(at).map_or(Some(0), |it| Some(it.number()? as i64));
                let micros = number(0)?.checked_mul(1_000_000)?.checked_add(number(1)? / 1000)?;
                out.push(Cell::Integer(micros))
            }
            (Some(_), _) => self.cell(message.fields[0].kind, kind, last(0), out),
            (None, Type::Struct(columns)) => {
                out.push(Cell::Struct)?;
                let mut rest = &all[..];
                for (at, (field, column)) in message.fields.iter().zip(columns).enumerate() {
                    let own = rest.split_off(..rest.partition_point(|it| it.0 == at))?;
                    self.field_cells(field, &column.kind, own, out)?;
                }
                Some(())
            }
            (None, _) => None,
        }
    }

    fn field(
        &self,
        message: &Message,
        field: &types::Field,
        room: &mut Room,
    ) -> Result<Field, String> {
        let kind = match (field.kind, field.label) {
            (Kind::Entry(index), _) => {
                let [key, value, ..] = &self.types.messages[index].fields[..] else {
                    return Err(format!("{} is no map", field.name));
                };
                Type::Map(
                    self.column(key.kind, room)?.into(),
                    self.column(value.kind, room)?.into(),
                )
            }
            (kind, Label::Repeated) => Type::List(self.column(kind, room)?.into()),
            (kind, _) => self.column(kind, room)?,
        };
        Ok(Field {
            number: Some((message.name.clone(), field.number)),
            ..Field::new(&field.name, kind)
        })
    }

    fn column(&self, kind: Kind, room: &mut Room) -> Result<Type, String> {
        use Scalar as S;
        room.column(match kind {
            Kind::Message(index) | Kind::Entry(index) => return self.columns(index, room),
            Kind::Enum(_) | Kind::Scalar(S::Text) => Type::Text,
            Kind::Unknown | Kind::Scalar(S::Bytes) => Type::Bytes,
            Kind::Scalar(S::Boolean) => Type::Boolean,
            Kind::Scalar(S::Float) => Type::Float,
            Kind::Scalar(S::Double) => Type::Double,
            Kind::Scalar(S::Int32 | S::SInt32 | S::SFixed32) => Type::Int,
            Kind::Scalar(S::Int64 | S::SInt64 | S::SFixed64 | S::UInt32 | S::Fixed32) => Type::Long,
            Kind::Scalar(S::UInt64 | S::Fixed64) => Type::Decimal(20, 0),
        })
    }

    fn field_cells(
        &self,
        field: &types::Field,
        kind: &Type,
        own: &[(usize, Raw<'_>)],
        out: &mut Cells,
    ) -> Option<()> {
        match (kind, field.kind) {
            (Type::Map(key, value), Kind::Entry(index)) => {
                let entry = &self.types.messages[index];
                out.push(Cell::Items(own.len()))?;
                let mut starts = Vec::with_capacity(own.len());
                for (_, raw) in own {
                    let all = raw_fields(entry, raw.bytes()?)?;
                    let (keys, values) = all.split_at(all.partition_point(|it| it.0 == 0));
                    starts.push(out.end());
                    self.single(entry.fields[0].kind, key, keys, out)?;
                    self.single(entry.fields[1].kind, value, values, out)?;
                }
                out.drop_repeated_keys(&starts);
                Some(())
            }
            (Type::List(element), _) => {
                out.push(Cell::Items(own.len()))?;
                own.iter().try_for_each(|(_, raw)| self.cell(field.kind, element, Some(*raw), out))
            }
            _ if own.is_empty() && !field.is_implicit => out.push(Cell::Null),
            _ => self.single(field.kind, kind, own, out),
        }
    }

    /// Of several values the last one counts, but messages are merged.
    fn single(
        &self,
        of: Kind,
        kind: &Type,
        own: &[(usize, Raw<'_>)],
        out: &mut Cells,
    ) -> Option<()> {
        if let (Kind::Message(index), [_, _, ..]) = (of, own) {
            let parts: Option<Vec<_>> = own.iter().map(|it| it.1.bytes()).collect();
            return self.read_cells(index, kind, &parts?.concat(), out);
        }
        self.cell(of, kind, own.last().map(|it| it.1), out)
    }

    /// A missing value is zero or empty.
    fn cell(&self, of: Kind, kind: &Type, raw: Option<Raw<'_>>, out: &mut Cells) -> Option<()> {
        use Scalar as S;
        let bytes = || raw.map_or(Some(&[][..]), Raw::bytes);
        let number = || raw.map_or(Some(0), Raw::number);
        out.push(match of {
            Kind::Message(index) | Kind::Entry(index) => {
                return self.read_cells(index, kind, bytes()?, out);
            }
            Kind::Enum(index) => {
                let number = number()? as i32;
                return match self.types.enums[index].names.get(&number) {
                    Some(name) => out.binary(name.as_bytes()),
                    None => out.binary(number.to_string().as_bytes()),
                };
            }
            Kind::Scalar(S::Text) => return out.text(bytes()?),
            Kind::Unknown | Kind::Scalar(S::Bytes) => return out.binary(bytes()?),
            Kind::Scalar(S::Boolean) => Cell::Integer((number()? != 0).into()),
            Kind::Scalar(S::Float) => Cell::Float(f32::from_bits(number()? as u32).into()),
            Kind::Scalar(S::Double) => Cell::Float(f64::from_bits(number()?)),
            Kind::Scalar(S::Int32 | S::SFixed32) => Cell::Integer((number()? as i32).into()),
            Kind::Scalar(S::SInt32) => Cell::Integer((from_zigzag(number()?) as i32).into()),
            Kind::Scalar(S::UInt32 | S::Fixed32) => Cell::Integer((number()? as u32).into()),
            Kind::Scalar(S::Int64 | S::SFixed64) => Cell::Integer(number()? as i64),
            Kind::Scalar(S::SInt64) => Cell::Integer(from_zigzag(number()?)),
            Kind::Scalar(S::UInt64 | S::Fixed64) => Cell::Decimal(number()?.into()),
        })
    }
}

fn known(message: &Message) -> Option<Known> {
    let is_wrapper = matches!(&message.fields[..], [only] if matches!(only.kind, Kind::Scalar(_)));
    match message.name.strip_prefix("google.protobuf.") {
        Some("Timestamp") => Some(Known::Timestamp),
        Some("Struct" | "Value" | "ListValue" | "Any") => Some(Known::Json),
        Some(name) if name.ends_with("Value") && is_wrapper => Some(Known::Wrapper),
        // Each decimal has its own scale.
        _ if message.name == "confluent.type.Decimal" || message.fields.is_empty() => {
            Some(Known::Json)
        }
        _ => None,
    }
}

/// The known values with the position of their field, in that order. Packed values are apart.
fn raw_fields<'a>(message: &Message, mut data: &'a [u8]) -> Option<Vec<(usize, Raw<'a>)>> {
    let mut all = Vec::new();
    while !data.is_empty() && all.len() <= VALUES_MAX {
        let (number, raw) = decode::next_field(&mut data)?;
        let Some(&at) = message.by_number.get(&number) else { continue };
        match (message.fields[at].kind, raw) {
            (Kind::Scalar(Scalar::Text | Scalar::Bytes), _) => all.push((at, raw)),
            (kind @ (Kind::Scalar(_) | Kind::Enum(_)), Raw::Bytes(mut packed)) => {
                while !packed.is_empty() && all.len() <= VALUES_MAX {
                    all.push((at, Raw::Number(decode::next_packed(kind, &mut packed)?)));
                }
            }
            _ => all.push((at, raw)),
        }
    }
    if all.len() > VALUES_MAX {
        return None;
    }
    if !message.oneofs.is_empty() {
        drop_replaced(message, &mut all);
    }
    all.sort_by_key(|it| it.0);
    Some(all)
}

/// A field of a `oneof` clears the others. `all` is in the order of the data.
fn drop_replaced(message: &Message, all: &mut Vec<(usize, Raw<'_>)>) {
    // For each `oneof`: its last field, and whether no other one lies between here and the end.
    let mut chosen = BTreeMap::new();
    all.reverse();
    all.retain(|(at, _)| {
        message.fields[*at].oneof.is_none_or(|oneof| {
            let (field, stays) = chosen.entry(oneof).or_insert((*at, true));
            *stays &= field == at;
            *stays
        })
    });
    all.reverse();
}

impl<'a> Raw<'a> {
    fn number(self) -> Option<u64> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    fn bytes(self) -> Option<&'a [u8]> {
        if let Self::Bytes(bytes) = self { Some(bytes) } else { None }
    }
}
