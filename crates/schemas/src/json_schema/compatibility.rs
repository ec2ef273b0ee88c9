//! Whether a JSON Schema accepts all values of another one. The exact question is too hard, so this
//! compares the schemas part by part, as other registries do.
//!
//! <https://docs.confluent.io/platform/current/schema-registry/fundamentals/serdes-develop/serdes-json.html#json-schema-compatibility-rules>

use std::collections::{BTreeMap, BTreeSet};

use kalda_model::CollectTree as _;

use super::shape::{Part, Shape};
use super::twins::Twins;
use super::{ANYTHING, JsonSchema, NOTHING, Node, is_multiple, names, order};
use crate::comparison::{Change, Comparison, Incompatibility, Policy, Rules};
use crate::json::shortened;

/// The type, the keyword, and the codes for a new and for a tighter bound.
#[rustfmt::skip]
const BOUNDS: &[[&str; 4]] = &[
    ["string", "minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"],
    ["string", "maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"],
    ["string", "pattern", "PATTERN_ADDED", "PATTERN_CHANGED"],
    ["number", "minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"],
    ["number", "maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"],
    ["number", "exclusiveMinimum", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"],
    ["number", "exclusiveMaximum", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"],
    ["number", "multipleOf", "MULTIPLE_OF_ADDED", "MULTIPLE_OF_CHANGED"],
    ["array", "minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"],
    ["array", "maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"],
    ["array", "minContains", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"],
    ["array", "maxContains", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"],
    ["array", "uniqueItems", "UNIQUE_ITEMS_ADDED", "UNIQUE_ITEMS_ADDED"],
    ["object", "minProperties", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"],
    ["object", "maxProperties", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"],
];

pub(crate) fn compare(
    schemas: Change<&JsonSchema>,
    policy: Policy,
) -> Result<Vec<Incompatibility>, String> {
    let (twins, state) = (Twins::of(schemas), Comparison::new());
    let mut rules = Inclusion { schemas, twins, policy, is_negated: false, state };
    rules.nodes("", Change { writer: schemas.writer.root, reader: schemas.reader.root })?;
    Ok(rules.state.found)
}

/// A shape, and whether it is below a `not`, where the schemas have changed their roles.
type Key = (Shape, bool);

/// The members of one side.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Each {
    Written,
    Read,
}

struct Inclusion<'a> {
    schemas: Change<&'a JsonSchema>,
    twins: Twins,
    policy: Policy,
    is_negated: bool,
    state: Comparison<Key>,
}

impl Rules for Inclusion<'_> {
    type Key = Key;

    fn comparison(&mut self) -> &mut Comparison<Key> {
        &mut self.state
    }

    fn apply(&mut self, pair: Change<Key>) -> Result<(), String> {
        let shapes @ Change { writer, reader } =
            Change { writer: pair.writer.0, reader: pair.reader.0 };
        let nodes = Change {
            writer: &self.schemas.writer.nodes[writer.node],
            reader: &self.schemas.reader.nodes[reader.node],
        };
        self.state.steps.add(nodes.writer.weight + nodes.reader.weight)?;
        match (writer.part, reader.part) {
            _ if writer.node == NOTHING || reader.node == ANYTHING => {}
            _ if writer.part == reader.part && self.twins.are_same(self.unnegated(shapes)) => {}
            _ if writer.node == ANYTHING && self.takes_anything(shapes)? => {}
            _ if writer.node == ANYTHING || reader.node == NOTHING => {
                self.state.report("TYPE_NARROWED", format_args!("the reader allows fewer types"));
            }
            (Part::All | Part::Choice(_), _) | (_, Part::All | Part::Choice(_)) => {
                self.combination(shapes)?
            }
            (Part::Type("integer"), Part::Type("integer" | "number")) => {
                self.typed("number", nodes)?
            }
            (Part::Type(written), Part::Type(read)) if written == read => {
                self.typed(read, nodes)?
            }
            // Kafka Connect writes a decimal as a text or as a number.
            _ if [nodes.writer, nodes.reader]
                .iter()
                .all(|it| it.plain["connect.type"] == "bytes") => {}
            (Part::Type(written), Part::Type(read)) => {
                self.state
                    .report("TYPE_CHANGED", format_args!("{written} cannot be read as {read}"));
            }
            (Part::Enum, Part::Enum) => {
                for value in nodes.writer.allowed.iter().flatten() {
                    self.state.steps.add(1 + value.len() / 256)?;
                    if !nodes.reader.allowed.as_ref().is_some_and(|all| all.contains(value)) {
                        self.state.report(
                            "ENUM_ARRAY_NARROWED",
                            format_args!("the reader lacks {}", shortened(value)),
                        );
                    }
                }
            }
            (Part::Not, Part::Not) => {
                self.negate();
                self.keyword("not", Change { writer: nodes.reader, reader: nodes.writer })?;
                self.negate();
            }
            (Part::Condition, Part::Condition) => {
                self.keyword("then", nodes)?;
                self.keyword("else", nodes)?;
            }
            _ => self
                .state
                .report("TYPE_CHANGED", format_args!("the reader has another kind of schema")),
        }
        Ok(())
    }
}

impl Inclusion<'_> {
    fn key(&self, shapes: Change<Shape>) -> Change<Key> {
        Change {
            writer: (self.schemas.writer.simplified(shapes.writer), self.is_negated),
            reader: (self.schemas.reader.simplified(shapes.reader), self.is_negated),
        }
    }

    fn negate(&mut self) {
        std::mem::swap(&mut self.schemas.writer, &mut self.schemas.reader);
        self.is_negated = !self.is_negated;
    }

    fn nodes(&mut self, name: &str, nodes: Change<usize>) -> Result<(), String> {
        self.visit(
            name,
            self.key(Change { writer: Shape::of(nodes.writer), reader: Shape::of(nodes.reader) }),
        )
    }

    fn keyword(&mut self, keyword: &str, nodes: Change<&Node>) -> Result<(), String> {
        let [writer, reader] =
            [nodes.writer, nodes.reader].map(|it| it.one(keyword).unwrap_or(ANYTHING));
        self.nodes(keyword, Change { writer, reader })
    }

    /// The nodes in the roles that their schemas had at the beginning.
    fn unnegated(&self, shapes: Change<Shape>) -> Change<usize> {
        let (writer, reader) = (shapes.writer.node, shapes.reader.node);
        if self.is_negated {
            Change { writer: reader, reader: writer }
        } else {
            Change { writer, reader }
        }
    }

    /// The whole writer with each member of the reader.
    fn with_read_members(&self, shapes: Change<Shape>) -> Vec<Change<Key>> {
        let members = self.schemas.reader.members(shapes.reader, usize::MAX).into_iter();
        members.map(|reader| self.key(Change { reader, ..shapes })).collect()
    }

    /// Whether the reader is a combination that allows all values, such as `anyOf` with `{}`.
    fn takes_anything(&mut self, shapes: Change<Shape>) -> Result<bool, String> {
        let mut read = self.with_read_members(shapes).into_iter();
        match shapes.reader.part {
            Part::Choice("anyOf") => self.any_fits(&mut read),
            Part::All if shapes.reader.node != NOTHING => {
                read.try_fold(true, |all, it| Ok(all && self.any_fits(&mut [it].into_iter())?))
            }
            _ => Ok(false),
        }
    }

    /// Finds a member of the other side for each branch of the writer, or for each part of the
    /// reader. What has no partner must fit the other side as a whole.
    fn pair_up(
        &mut self,
        written: &[Change<Key>],
        read: &[Change<Key>],
        each: Each,
    ) -> Result<(), String> {
        let (own, others) = if each == Each::Written { (written, read) } else { (read, written) };
        let join = |own: Change<Key>, other: Change<Key>| match each {
            Each::Written => Change { reader: other.reader, ..own },
            Each::Read => Change { writer: other.writer, ..own },
        };
        let other_side = if each == Each::Written { Each::Read } else { Each::Written };
        self.state.steps.add(others.len())?;
        let positions: BTreeMap<_, _> = others
            .iter()
            .zip(0..)
            .map(|(it, at)| (self.fingerprint(*it, other_side), at))
            .collect_tree();
        let mut next = 0;
        for &member in own {
            // An unchanged member has a twin, and a changed one seldom moves.
            let twin = positions.get(&self.fingerprint(member, each)).copied();
            let likely = twin.into_iter().chain(next..others.len()).chain(0..next);
            let mut tried = 0;
            let mut pairs = likely.inspect(|at| tried = *at).map(|at| join(member, others[at]));
            match self.any_fits(&mut pairs)? {
                true => next = tried + 1,
                false => self.visit("", member)?,
            }
        }
        Ok(())
    }

    fn fingerprint(&self, pair: Change<Key>, side: Each) -> (Part, u64) {
        let shapes = Change { writer: pair.writer.0, reader: pair.reader.0 };
        let part = if side == Each::Written { shapes.writer.part } else { shapes.reader.part };
        let both = self.twins.fingerprints(self.unnegated(shapes));
        (part, if (side == Each::Written) != self.is_negated { both.writer } else { both.reader })
    }

    fn combination(&mut self, shapes: Change<Shape>) -> Result<(), String> {
        let written = self.schemas.writer.members(shapes.writer, usize::MAX).into_iter();
        let written: Vec<_> = written.map(|writer| self.key(Change { writer, ..shapes })).collect();
        let read = self.with_read_members(shapes);
        match (shapes.writer.part, shapes.reader.part) {
            (Part::All, Part::All) => return self.pair_up(&written, &read, Each::Read),
            (_, Part::All) => return read.into_iter().try_for_each(|it| self.visit("", it)),
            (Part::Choice("anyOf"), Part::Choice("oneOf")) => {
                // A value can fit several branches of the writer, so one choice of the reader must take all.
                let is_choice = |it: &Change<Key>| matches!(it.reader.0.part, Part::Choice(_));
                if !self.any_fits(&mut read.into_iter().filter(is_choice))? {
                    self.state
                        .report("COMBINED_TYPE_CHANGED", format_args!("anyOf is read as oneOf"));
                }
                return Ok(());
            }
            (Part::Choice(_), Part::Choice(_)) => {
                return self.pair_up(&written, &read, Each::Written);
            }
            (Part::Choice(_), _) => {
                return written.into_iter().try_for_each(|it| self.visit("", it));
            }
            _ => {}
        }
        // One branch of the reader is enough, and so is one part of the writer.
        let mut pairs = read.into_iter().chain(written);
        if self.any_fits(&mut pairs.clone())? {
            return Ok(());
        }
        let code = if shapes.writer.part == Part::All {
            "COMBINED_TYPE_SUBSCHEMAS_CHANGED"
        } else {
            "SUM_TYPE_NARROWED"
        };
        self.state.report(code, format_args!("the reader refuses some values of the writer"));
        // Parts of the same kind show the cause.
        pairs
            .find(|it| it.writer.0.part == it.reader.0.part)
            .map_or(Ok(()), |it| self.visit("", it))
    }

    fn typed(&mut self, name: &str, nodes: Change<&Node>) -> Result<(), String> {
        for [_, keyword, added, tightened] in BOUNDS.iter().filter(|it| it[0] == name) {
            let (written, read) = (&nodes.writer.plain[keyword], &nodes.reader.plain[keyword]);
            let number = written.as_number().map_or("", |it| it.as_str());
            let holds = match *keyword {
                _ if read.is_null() || *read == false || read == written => true,
                "multipleOf" => is_multiple(number, read),
                _ if tightened.ends_with("INCREASED") => {
                    order(number, read).is_some_and(|it| it.is_ge())
                }
                _ => order(number, read).is_some_and(|it| it.is_le()),
            };
            if !holds {
                let code = if written.is_null() { added } else { tightened };
                self.state.report(code, format_args!("the reader has {keyword} {read}"));
            }
        }
        match name {
            "array" => self.items(nodes),
            "object" => self.properties(nodes).and_then(|()| self.requirements(nodes)),
            _ => Ok(()),
        }
    }

    fn items(&mut self, nodes: Change<&Node>) -> Result<(), String> {
        let both = [nodes.writer, nodes.reader];
        // The last position stands for all that follow.
        for at in 0..=both[0].list("prefixItems").len().max(both[1].list("prefixItems").len()) {
            let [writer, reader] = both.map(|it| {
                let own = it.list("prefixItems").get(at).copied();
                own.or(it.one("items")).or(it.one("unevaluatedItems")).unwrap_or(ANYTHING)
            });
            self.nodes("items", Change { writer, reader })?;
        }
        self.keyword("contains", nodes)
    }

    fn properties(&mut self, nodes: Change<&Node>) -> Result<(), String> {
        let (written, read) = (nodes.writer.map("properties"), nodes.reader.map("properties"));
        let is_strict = self.policy == Policy::Strict;
        self.state.steps.add(written.len() + read.len())?;
        for name in written.keys().chain(read.keys().filter(|it| !written.contains_key(*it))) {
            let writer = self.property(self.schemas.writer, nodes.writer, name)?;
            let reader = self.property(self.schemas.reader, nodes.reader, name)?;
            let asserts = self.schemas.reader.simplified(Shape::of(reader)).node != ANYTHING;
            let (code, why) = if writer == ANYTHING && asserts && !written.contains_key(name) {
                ("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "the writer allows any value for")
            } else if reader == NOTHING && writer != NOTHING && !read.contains_key(name) {
                ("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the reader refuses")
            } else {
                self.nodes(name, Change { writer, reader })?;
                continue;
            };
            if is_strict {
                self.state.report(code, format_args!("{why} the property {}", shortened(name)));
            }
        }
        for (pattern, &reader) in nodes.reader.map("patternProperties") {
            self.state.steps.add(1)?;
            if let Some(&writer) = nodes.writer.map("patternProperties").get(pattern) {
                self.nodes(pattern, Change { writer, reader })?;
            }
        }
        let others = Change { writer: others(nodes.writer), reader: others(nodes.reader) };
        if is_strict || (others.writer != ANYTHING && others.reader != NOTHING) {
            self.nodes("additionalProperties", others)?;
        }
        Ok(())
    }

    /// The subschema that applies to a property.
    fn property(&mut self, schema: &JsonSchema, node: &Node, name: &str) -> Result<usize, String> {
        if let Some(index) = node.map("properties").get(name) {
            return Ok(*index);
        }
        for (pattern, index) in node.map("patternProperties") {
            if schema.patterns()?.is_match(pattern, name, &mut self.state.steps)? {
                return Ok(*index);
            }
        }
        Ok(others(node))
    }

    fn requirements(&mut self, nodes: Change<&Node>) -> Result<(), String> {
        let required: BTreeSet<_> = names(&nodes.writer.plain["required"]).collect_tree();
        for name in names(&nodes.reader.plain["required"]).filter(|it| !required.contains(it)) {
            let property = nodes.reader.map("properties").get(name);
            if !property.is_some_and(|it| self.schemas.reader.nodes[*it].has("default")) {
                self.state.report(
                    "REQUIRED_ATTRIBUTE_ADDED",
                    format_args!("only the reader requires {}", shortened(name)),
                );
            }
        }
        for (name, needed) in nodes.reader.dependencies() {
            let given: BTreeSet<_> =
                names(&nodes.writer.plain["dependentRequired"][name]).collect_tree();
            if names(needed).any(|it| !given.contains(it)) {
                self.state.report(
                    "DEPENDENCY_ARRAY_EXTENDED",
                    format_args!("the reader requires more beside {}", shortened(name)),
                );
            }
        }
        for (name, &reader) in nodes.reader.map("dependentSchemas") {
            let writer = nodes.writer.map("dependentSchemas").get(name).map_or(ANYTHING, |it| *it);
            self.nodes(name, Change { writer, reader })?;
        }
        Ok(())
    }
}

/// The subschema for properties that a node does not name.
fn others(node: &Node) -> usize {
    node.one("additionalProperties").or(node.one("unevaluatedProperties")).unwrap_or(ANYTHING)
}
