//! Checks a value against a JSON Schema. `format` is an annotation, and asserts nothing.
//!
//! <https://json-schema.org/draft/2020-12/json-schema-validation>

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt::Display;

use kalda_json::{Array, Json, Object};
use smallvec::SmallVec;

use super::{JsonSchema, NOTHING, Node, TYPES, identity, is_multiple, names, order};
use crate::json;
use crate::limits::{self, Steps};

impl JsonSchema {
    pub(crate) fn validate(&self, value: Json<'_>) -> Result<(), String> {
        self.validate_at(self.root, value)
    }

    pub(super) fn validate_at(&self, index: usize, value: Json<'_>) -> Result<(), String> {
        match (Validator { schema: self, steps: Steps::default() }).check(index, value, 0) {
            Ok(_) => Ok(()),
            Err(Failure::Mismatch(why) | Failure::Limit(why)) => Err(why),
        }
    }
}

enum Failure {
    Mismatch(String),
    /// Ends the check. `not` must not turn it into a success.
    Limit(String),
}

impl From<String> for Failure {
    fn from(limit: String) -> Self {
        Self::Limit(limit)
    }
}

/// The positions of the properties or items that a schema has evaluated.
type Evaluated = Vec<usize>;

/// What the keywords of a subschema ask for. Most name only a type, so that a look at each keyword would cost more
/// than the check.
#[derive(Debug)]
pub(super) struct Demands {
    /// For each of [`TYPES`], whether it is allowed.
    types: [bool; 7],
    /// Whether it has a keyword such as `minimum` or `pattern`.
    has_bounds: bool,
    /// Whether other subschemas see the whole value.
    combines: bool,
}

impl Demands {
    pub(super) fn of(node: &Node) -> Self {
        let mut keywords = node.plain.as_object().into_iter().flat_map(|all| all.keys());
        Self {
            types: TYPES.map(|name| !node.has("type") || node.types().any(|it| it == name)),
            has_bounds: keywords.any(|it| !["type", "required", "default"].contains(&&**it)),
            combines: ["$ref", "allOf", "anyOf", "oneOf", "not", "if", "dependentSchemas"]
                .iter()
                .any(|it| node.has(it)),
        }
    }

    fn allows(&self, value: Json<'_>) -> bool {
        let [null, boolean, integer, number, string, array, object] = self.types;
        match value {
            Json::Null => null,
            Json::Bool(_) => boolean,
            Json::Number(it) => {
                number || (integer && (it.is_plain_integer() || it.decimal().is_integer()))
            }
            Json::String(_) => string,
            Json::Array(_) => array,
            Json::Object(_) => object,
        }
    }
}

struct Validator<'a> {
    schema: &'a JsonSchema,
    steps: Steps,
}

impl Validator<'_> {
    fn check(&mut self, index: usize, value: Json<'_>, depth: usize) -> Result<Evaluated, Failure> {
        let node = &self.schema.nodes[index];
        self.steps
            .add(1 + node.weight + value.as_number().map_or(0, |it| it.as_str().len() / 32))?;
        limits::check_depth(depth)?;
        require(index != NOTHING, || "the schema does not allow it".to_owned())?;
        let demands = &self.schema.demands[index];
        require(demands.allows(value), || {
            json::mismatch(&node.types().collect::<Vec<_>>().join(" or "), value)
        })?;
        if let Some(allowed) = &node.allowed {
            require(allowed.contains(&self.identity(value)?), || {
                json::mismatch("a value of the enum", value)
            })?;
        }
        let mut seen = match demands.combines {
            true => self.combinations(node, value, depth + 1)?,
            false => Vec::new(),
        };
        match value {
            Json::Number(_) | Json::String(_) if !demands.has_bounds => {}
            Json::Number(it) => number(node, it.as_str())?,
            Json::String(text) => {
                self.steps.add(text.len() / 256)?;
                count(node, ["minLength", "maxLength"], text.chars().count())?;
                if let Some(pattern) = node.plain["pattern"].as_str() {
                    let is_match =
                        self.schema.patterns()?.is_match(pattern, text, &mut self.steps)?;
                    require(is_match, || json::mismatch(json::shortened(pattern), value))?;
                }
            }
            Json::Array(items) => self.array(index, items, &mut seen, depth + 1)?,
            Json::Object(all) => self.object(index, all, &mut seen, depth + 1)?,
            Json::Null | Json::Bool(_) => {}
        }
        Ok(seen)
    }

    /// `None` if the value does not fit.
    fn attempt(
        &mut self,
        index: usize,
        value: Json<'_>,
        depth: usize,
    ) -> Result<Option<Evaluated>, Failure> {
        match self.check(index, value, depth) {
            Err(Failure::Mismatch(_)) => Ok(None),
            other => other.map(Some),
        }
    }

    fn part(
        &mut self,
        name: impl Display,
        index: usize,
        value: Json<'_>,
        depth: usize,
    ) -> Result<(), Failure> {
        match self.check(index, value, depth) {
            Err(Failure::Mismatch(why)) => Err(Failure::Mismatch(json::at(&name.to_string())(why))),
            other => other.map(drop),
        }
    }

    /// Applies the subschemas that see the whole value. The result is sorted.
    fn combinations(
        &mut self,
        node: &Node,
        value: Json<'_>,
        depth: usize,
    ) -> Result<Evaluated, Failure> {
        let mut seen = Vec::new();
        let dependent =
            node.map("dependentSchemas").iter().filter(|(name, _)| value.get(name).is_some());
        for index in
            node.list("$ref").iter().chain(node.list("allOf")).chain(dependent.map(|it| it.1))
        {
            seen.extend(self.check(*index, value, depth)?);
        }
        for (keyword, wanted) in [("anyOf", 1..=usize::MAX), ("oneOf", 1..=1), ("not", 0..=0)] {
            let mut fits = 0;
            for index in node.list(keyword) {
                if let Some(evaluated) = self.attempt(*index, value, depth)? {
                    fits += 1;
                    seen.extend(evaluated);
                }
            }
            require(node.one(keyword).is_none() || wanted.contains(&fits), || {
                format!("the value fits {fits} of the schemas in `{keyword}`")
            })?;
        }
        if let Some(condition) = node.one("if") {
            let evaluated = self.attempt(condition, value, depth)?;
            if let Some(index) = node.one(if evaluated.is_some() { "then" } else { "else" }) {
                seen.extend(self.check(index, value, depth)?);
            }
            seen.extend(evaluated.unwrap_or_default());
        }
        seen.sort_unstable();
        seen.dedup();
        Ok(seen)
    }

    fn array(
        &mut self,
        index: usize,
        items: Array<'_>,
        seen: &mut Evaluated,
        depth: usize,
    ) -> Result<(), Failure> {
        self.steps.add(items.items().len())?;
        let (node, has_bounds) = (&self.schema.nodes[index], self.schema.demands[index].has_bounds);
        if has_bounds {
            count(node, ["minItems", "maxItems"], items.items().len())?;
        }
        let is_unique = has_bounds && node.plain["uniqueItems"] == true;
        let [contains, unevaluated, each] =
            ["contains", "unevaluatedItems", "items"].map(|it| node.one(it));
        let prefix = node.list("prefixItems");
        let (before, mut contained, mut distinct) = (seen.len(), 0, BTreeSet::new());
        for (at, item) in items.items().enumerate() {
            let is_contained = match contains {
                Some(index) => self.attempt(index, item, depth)?.is_some(),
                None => false,
            };
            contained += usize::from(is_contained);
            let rest =
                unevaluated.filter(|_| !is_contained && seen[..before].binary_search(&at).is_err());
            let index = prefix.get(at).copied().or(each).or(rest);
            if let Some(index) = index {
                self.part(at, index, item, depth)?;
            }
            seen.extend((is_contained || index.is_some()).then_some(at));
            if is_unique {
                require(distinct.insert(self.identity(item)?), || {
                    format!("{at}: the item is not unique")
                })?;
            }
        }
        if contains.is_some() {
            require(contained > 0 || node.has("minContains"), || {
                "no item fits `contains`".to_owned()
            })?;
            count(node, ["minContains", "maxContains"], contained)?;
        }
        Ok(())
    }

    fn object(
        &mut self,
        index: usize,
        all: Object<'_>,
        seen: &mut Evaluated,
        depth: usize,
    ) -> Result<(), Failure> {
        self.steps.add(all.properties().len())?;
        let node = &self.schema.nodes[index];
        if self.schema.demands[index].has_bounds {
            count(node, ["minProperties", "maxProperties"], all.properties().len())?;
        }
        let dependent = node.dependencies().filter(|(name, _)| all.get(name).is_some());
        for name in dependent.map(|it| it.1).chain([&node.plain["required"]]).flat_map(names) {
            require(all.get(name).is_some(), || {
                json::at(name)("the property is missing".to_owned())
            })?;
        }
        let [of_names, unevaluated, additional] =
            ["propertyNames", "unevaluatedProperties", "additionalProperties"]
                .map(|it| node.one(it));
        let (named, patterns) = (node.map("properties"), node.map("patternProperties"));
        let (before, mut schemas) = (seen.len(), SmallVec::<[usize; 2]>::new());
        seen.reserve(all.properties().len());
        for (at, (name, value)) in all.properties().enumerate() {
            if let Some(index) = of_names {
                self.part(name, index, Json::String(name), depth)?;
            }
            schemas.extend(named.get(name).copied());
            for (pattern, index) in patterns {
                schemas.extend(
                    self.schema
                        .patterns()?
                        .is_match(pattern, name, &mut self.steps)?
                        .then_some(*index),
                );
            }
            if schemas.is_empty() {
                let rest = unevaluated.filter(|_| seen[..before].binary_search(&at).is_err());
                schemas.extend(additional.or(rest));
            }
            for index in schemas.drain(..) {
                self.part(name, index, value, depth)?;
                seen.push(at);
            }
        }
        Ok(())
    }

    fn identity(&mut self, value: Json<'_>) -> Result<String, String> {
        let text = identity(value);
        self.steps.add(text.len() / 4)?;
        Ok(text)
    }
}

fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(Failure::Mismatch(why())) }
}

fn number(node: &Node, value: &str) -> Result<(), Failure> {
    bound(node, "minimum", value, Ordering::is_ge)?;
    bound(node, "maximum", value, Ordering::is_le)?;
    bound(node, "exclusiveMinimum", value, Ordering::is_gt)?;
    bound(node, "exclusiveMaximum", value, Ordering::is_lt)?;
    let divisor = &node.plain["multipleOf"];
    require(divisor.is_null() || is_multiple(value, divisor), || {
        format!("{value} is no multiple of {divisor}")
    })
}

fn count(node: &Node, [least, most]: [&str; 2], count: usize) -> Result<(), Failure> {
    if !node.has(least) && !node.has(most) {
        return Ok(());
    }
    let count = &count.to_string();
    bound(node, least, count, Ordering::is_ge)?;
    bound(node, most, count, Ordering::is_le)
}

fn bound(
    node: &Node,
    keyword: &str,
    value: &str,
    holds: fn(Ordering) -> bool,
) -> Result<(), Failure> {
    let limit = &node.plain[keyword];
    require(order(value, limit).is_none_or(holds), || {
        format!("`{keyword}` is {limit}, found {value}")
    })
}
