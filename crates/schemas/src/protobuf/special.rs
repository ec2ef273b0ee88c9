//! Well-known messages whose JSON is not an object of their fields.
//!
//! <https://protobuf.dev/programming-guides/json/>

use super::types::{Kind, Types};
use crate::Style;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Special {
    Timestamp,
    Duration,
    Decimal,
    /// A message that stands for its only field: wrappers, `Struct` and `ListValue`.
    Wrapper,
    /// Any JSON.
    Value,
    /// Paths with commas between them.
    FieldMask,
    /// A message of any type, which it names in `@type`.
    Any,
}

impl Special {
    #[inline]
    pub(super) fn of(message: &str, style: Style) -> Option<Self> {
        Some(match (message.strip_prefix("google.protobuf."), style) {
            (None, Style::Readable) if message == "confluent.type.Decimal" => Self::Decimal,
            (Some("Timestamp"), _) => Self::Timestamp,
            (None | Some("EnumValue"), _) | (_, Style::Readable) => return None,
            (Some("Duration"), _) => Self::Duration,
            (Some("Value"), _) => Self::Value,
            (Some("FieldMask"), _) => Self::FieldMask,
            (Some("Any"), _) => Self::Any,
            (Some(name), _) if name == "Struct" || name.ends_with("Value") => Self::Wrapper,
            _ => return None,
        })
    }
}

/// The message that the URL of an `Any` names, and whether the JSON of the `Any` has it as `value`.
pub(super) fn packed(types: &Types, url: &str) -> Option<(usize, bool)> {
    let Some(&Kind::Message(index)) = types.names.get(url.rsplit_once('/')?.1) else { return None };
    Some((index, Special::of(&types.messages[index].name, Style::Standard).is_some()))
}

/// `orderId` becomes `order_id`.
pub(super) fn snake_case(path: &str) -> String {
    let parts = |it: char| {
        it.is_ascii_uppercase().then_some('_').into_iter().chain([it.to_ascii_lowercase()])
    };
    path.chars().flat_map(parts).collect()
}
