//! What a schema takes in one place. With it, a caller turns plain text, such as a cell or a key, into the right JSON.

use std::collections::BTreeSet;

use crate::{Parsed, Schema};

/// A kind of value, with its JSON in the readable style. The later kinds fit more texts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Takes {
    /// A number without a fraction.
    Integer,
    /// Any number.
    Number,
    /// Any number, or `"NaN"`, `"Infinity"` or `"-Infinity"`.
    Float,
    /// `true` or `false`.
    Boolean,
    /// `"2026-03-01"`.
    Date,
    /// `"12:00:00"`.
    TimeOfDay,
    /// `"2026-03-01T12:00:00Z"`.
    Timestamp,
    /// `"2026-03-01T12:00:00"`.
    LocalTimestamp,
    /// An object or an array.
    Nested,
    /// A string that is never empty, such as the value of an enum.
    Symbol,
    /// Any string.
    Text,
}

/// A field, or a whole key or value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Slot {
    /// A union has several kinds.
    pub takes: BTreeSet<Takes>,
    /// Whether the schema names null as one of its values.
    pub is_nullable: bool,
    /// Whether the field can be left out.
    pub is_optional: bool,
}

impl Slot {
    /// One that needs a value of this kind.
    #[must_use]
    pub fn of(takes: Takes) -> Self {
        Self { takes: [takes].into(), ..Self::default() }
    }

    /// One that takes the values of both.
    pub(crate) fn or(mut self, other: Self) -> Self {
        self.takes.extend(other.takes);
        self.is_nullable |= other.is_nullable;
        self.is_optional |= other.is_optional;
        self
    }
}

impl Schema {
    /// The names of the fields that the schema declares for its data.
    #[must_use]
    pub fn fields(&self, position: &[usize]) -> BTreeSet<&str> {
        match &self.0 {
            Parsed::Avro(schema) => schema.fields(),
            Parsed::Json(schema) => schema.fields(),
            Parsed::Protobuf(schema) => schema.fields(position),
        }
    }

    /// What the data takes as a whole, or in one of its fields. `None` if it cannot have that field. `position` is
    /// that of [`encode_at`](Self::encode_at).
    #[must_use]
    pub fn slot(&self, position: &[usize], field: Option<&str>) -> Option<Slot> {
        match &self.0 {
            Parsed::Avro(schema) => schema.slot(field),
            Parsed::Json(schema) => schema.slot(field),
            Parsed::Protobuf(schema) => schema.slot(position, field),
        }
    }
}
