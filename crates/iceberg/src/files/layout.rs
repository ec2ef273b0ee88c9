//! The Parquet types of the columns. Columns of types that only other programs add are left out, and read as null.
//!
//! <https://iceberg.apache.org/spec/#parquet>

use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{PrimitiveTypeBuilder, Type, TypePtr};

use crate::schema::{Column, Kind, Nested, decimal};

pub(super) fn message(columns: &[Column]) -> Result<TypePtr> {
    Type::group_type_builder("table").with_fields(fields(columns)?).build().map(Arc::new)
}

/// The number of Parquet columns.
pub(super) fn leaves(kind: &Kind) -> usize {
    match kind {
        Kind::Plain(name) => usize::from(primitive("", name).is_some()),
        Kind::Nested(nested) => match &**nested {
            Nested::Struct { fields } => fields.iter().map(|it| leaves(&it.kind)).sum(),
            Nested::List { element, .. } => leaves(element),
            Nested::Map { key, value, .. } => match (leaves(key), leaves(value)) {
                (0, _) | (_, 0) => 0,
                (keys, values) => keys + values,
            },
        },
    }
}

fn fields(columns: &[Column]) -> Result<Vec<TypePtr>> {
    let written = columns.iter().filter(|it| leaves(&it.kind) > 0);
    written.map(|it| field(&it.name, it.id, &it.kind, Repetition::OPTIONAL)).collect()
}

fn field(name: &str, id: i32, kind: &Kind, repetition: Repetition) -> Result<TypePtr> {
    let repeated = |name, fields| {
        let group = Type::group_type_builder(name).with_repetition(Repetition::REPEATED);
        group.with_fields(fields).build().map(|it| vec![Arc::new(it)])
    };
    let (logical, inner) = match kind {
        Kind::Plain(plain) => {
            let builder = primitive(name, plain).expect("it has a leaf");
            return builder.with_id(Some(id)).with_repetition(repetition).build().map(Arc::new);
        }
        Kind::Nested(nested) => match &**nested {
            Nested::Struct { fields: columns } => (None, fields(columns)?),
            Nested::List { element_id, element, .. } => {
                let element = field("element", *element_id, element, Repetition::OPTIONAL)?;
                (Some(LogicalType::List), repeated("list", vec![element])?)
            }
            Nested::Map { key_id, key, value_id, value, .. } => {
                let key = field("key", *key_id, key, Repetition::REQUIRED)?;
                let value = field("value", *value_id, value, Repetition::OPTIONAL)?;
                (Some(LogicalType::Map), repeated("key_value", vec![key, value])?)
            }
        },
    };
    let group = Type::group_type_builder(name).with_id(Some(id)).with_repetition(repetition);
    group.with_logical_type(logical).with_fields(inner).build().map(Arc::new)
}

fn primitive<'a>(name: &'a str, kind: &str) -> Option<PrimitiveTypeBuilder<'a>> {
    let of =
        |physical, logical| Type::primitive_type_builder(name, physical).with_logical_type(logical);
    let timestamp = |is_utc| Some(LogicalType::timestamp(is_utc, TimeUnit::MICROS));
    Some(match kind {
        "boolean" => of(Physical::BOOLEAN, None),
        "int" => of(Physical::INT32, None),
        "long" => of(Physical::INT64, None),
        "float" => of(Physical::FLOAT, None),
        "double" => of(Physical::DOUBLE, None),
        "string" => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        "binary" => of(Physical::BYTE_ARRAY, None),
        "date" => of(Physical::INT32, Some(LogicalType::Date)),
        "time" => of(Physical::INT64, Some(LogicalType::time(false, TimeUnit::MICROS))),
        "timestamp" => of(Physical::INT64, timestamp(false)),
        "timestamptz" => of(Physical::INT64, timestamp(true)),
        other => {
            let (digits, scale) = decimal(other).filter(|it| (1..=38).contains(&it.0))?;
            // With a bit for the sign.
            let width = (10_u128.pow(digits).ilog2() + 2).div_ceil(8) as i32;
            let (digits, scale) = (digits as i32, scale as i32);
            let logical = Some(LogicalType::decimal(scale, digits));
            let builder = match digits {
                ..=9 => of(Physical::INT32, logical),
                10..=18 => of(Physical::INT64, logical),
                _ => of(Physical::FIXED_LEN_BYTE_ARRAY, logical).with_length(width),
            };
            builder.with_precision(digits).with_scale(scale)
        }
    })
}
