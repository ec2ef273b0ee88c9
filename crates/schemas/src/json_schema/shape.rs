//! Splits a subschema into parts that each say one thing, so that two schemas can be compared part by
//! part: `{"type": ["string", "null"], "enum": [...]}` is all of an enum and a choice between two types.

use super::{ANYTHING, JsonSchema, NOTHING, Node, TYPES};
use crate::limits::DEPTH_MAX;

/// The keywords that imply a type in a schema without one.
const IMPLIED: &[(&str, &[&str])] = &[
    ("string", &["minLength", "maxLength", "pattern"]),
    ("number", &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    (
        "array",
        &[
            "items",
            "prefixItems",
            "minItems",
            "maxItems",
            "uniqueItems",
            "contains",
            "unevaluatedItems",
        ],
    ),
    (
        "object",
        &[
            "properties",
            "required",
            "additionalProperties",
            "patternProperties",
            "minProperties",
            "maxProperties",
            "dependentRequired",
            "dependentSchemas",
            "unevaluatedProperties",
            "propertyNames",
        ],
    ),
];

/// A node, or a part of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Shape {
    pub(super) node: usize,
    pub(super) part: Part,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Part {
    /// All parts apply, with those of `allOf` and `$ref`.
    All,
    /// `anyOf`, `oneOf`, or `type` with a list.
    Choice(&'static str),
    /// The keywords of one type.
    Type(&'static str),
    Enum,
    Not,
    /// `if`, `then` and `else`.
    Condition,
}

impl Shape {
    pub(super) fn of(node: usize) -> Self {
        Self { node, part: Part::All }
    }
}

impl JsonSchema {
    /// Skips references, and combinations with one member.
    pub(super) fn simplified(&self, mut shape: Shape) -> Shape {
        // References can form a ring.
        for _ in 0..DEPTH_MAX {
            match self.members(shape, 2)[..] {
                [only] => shape = only,
                [] if shape.part == Part::All && shape.node != NOTHING => {
                    return Shape::of(ANYTHING);
                }
                _ => break,
            }
        }
        shape
    }

    /// The first `count` members of a combination.
    pub(super) fn members(&self, shape: Shape, count: usize) -> Vec<Shape> {
        let node = &self.nodes[shape.node];
        let own = |part| Shape { node: shape.node, part };
        let listed = |keyword| node.list(keyword).iter().copied().map(Shape::of);
        match shape.part {
            Part::All => parts(node)
                .map(own)
                .chain(listed("$ref"))
                .chain(listed("allOf"))
                .take(count)
                .collect(),
            Part::Choice("type") => {
                let named = TYPES
                    .into_iter()
                    .filter(|it| node.types().take(TYPES.len() * 2).any(|named| named == *it));
                named.map(Part::Type).map(own).collect()
            }
            Part::Choice(keyword) => listed(keyword).take(count).collect(),
            Part::Type(_) | Part::Enum | Part::Not | Part::Condition => Vec::new(),
        }
    }
}

fn parts(node: &Node) -> impl Iterator<Item = Part> {
    let choices =
        ["type", "anyOf", "oneOf"].into_iter().filter(|it| node.has(it)).map(Part::Choice);
    let implied = IMPLIED
        .iter()
        .filter(|(_, keywords)| !node.has("type") && keywords.iter().any(|it| node.has(it)));
    choices
        .chain(implied.map(|(name, _)| Part::Type(name)))
        .chain(node.allowed.as_ref().map(|_| Part::Enum))
        .chain(node.one("not").map(|_| Part::Not))
        .chain(node.one("if").map(|_| Part::Condition))
}
