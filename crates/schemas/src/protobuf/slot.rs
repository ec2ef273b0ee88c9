//! What the fields of Protobuf take.

use std::collections::BTreeSet;

use kalda_model::CollectTree as _;

use super::Protobuf;
use super::special::Special;
use super::syntax::Label;
use super::types::{Kind, Scalar};
use crate::{Slot, Style, Takes};

impl Protobuf {
    pub(crate) fn fields(&self, position: &[usize]) -> BTreeSet<&str> {
        let message = self.message_at(position).map(|it| &self.types.messages[it]);
        message.into_iter().flat_map(|it| &it.fields).map(|it| &*it.name).collect_tree()
    }

    pub(crate) fn slot(&self, position: &[usize], field: Option<&str>) -> Option<Slot> {
        let message = &self.types.messages[self.message_at(position)?];
        let Some(name) = field else { return Some(Slot::of(Takes::Nested)) };
        let field = message.named(name)?;
        let takes =
            if field.label == Label::Repeated { Takes::Nested } else { self.takes(field.kind) };
        let is_optional = field.label != Label::Required;
        Some(Slot {
            is_nullable: is_optional && !field.is_implicit,
            is_optional,
            ..Slot::of(takes)
        })
    }

    fn takes(&self, kind: Kind) -> Takes {
        let message = match kind {
            Kind::Scalar(Scalar::Text | Scalar::Bytes) => return Takes::Text,
            Kind::Scalar(Scalar::Boolean) => return Takes::Boolean,
            Kind::Scalar(Scalar::Float | Scalar::Double) => return Takes::Float,
            Kind::Scalar(_) => return Takes::Integer,
            Kind::Enum(_) => return Takes::Symbol,
            Kind::Entry(_) | Kind::Unknown => return Takes::Nested,
            Kind::Message(index) => &self.types.messages[index],
        };
        let special = |style| Special::of(&message.name, style);
        let first = message.numbered(1).map(|it| it.kind);
        match (special(Style::Readable).or_else(|| special(Style::Standard)), first) {
            (Some(Special::Timestamp), _) => Takes::Timestamp,
            (Some(Special::Decimal), _) => Takes::Number,
            (Some(Special::Duration | Special::FieldMask), _) => Takes::Symbol,
            (Some(Special::Value), _) => Takes::Text,
            (Some(Special::Wrapper), Some(inner @ Kind::Scalar(_))) => self.takes(inner),
            _ => Takes::Nested,
        }
    }
}
