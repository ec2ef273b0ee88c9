//! JSON Schema, from draft 4 to 2020-12. The keywords of all drafts are understood together.
//! Subschemas refer to each other by index, because references can form cycles.
//!
//! <https://json-schema.org/specification>

mod columns;
mod compatibility;
mod infer;
mod merged;
mod parse;
mod patterns;
mod shape;
mod slot;
mod twins;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use kalda_json::{Decimal, Json, Value};

use crate::defaults::Part;
use crate::{Defaults, Form, json};
pub(crate) use columns::read_cells;
pub(crate) use compatibility::compare;
pub use infer::Sample;
pub(crate) use parse::is_keyword;
use patterns::Patterns;
use validate::Demands;

/// The indexes of the schemas `true` and `false`.
const ANYTHING: usize = 0;
const NOTHING: usize = 1;

const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

#[derive(Debug)]
pub(crate) struct JsonSchema {
    document: Value,
    nodes: Vec<Node>,
    /// One for each node.
    demands: Vec<Demands>,
    root: usize,
    /// Compiled when they are first needed.
    patterns: OnceLock<Result<Patterns, String>>,
    /// The other documents that a `$ref` names, and that no import supplies.
    missing: BTreeSet<String>,
    flaw: Option<String>,
}

/// A subschema, in the keywords of 2020-12.
#[derive(Debug, Default)]
struct Node {
    /// The keywords without subschemas.
    plain: Value,
    /// The keywords with one subschema or a list of them.
    listed: Vec<(&'static str, Vec<usize>)>,
    /// The keywords with named subschemas.
    named: Vec<(&'static str, BTreeMap<String, usize>)>,
    /// The values of `enum` or `const`, as [`identity`] writes them.
    allowed: Option<BTreeSet<String>>,
    /// The value of `format`, which asserts nothing.
    format: Option<String>,
    /// The JSON of `default`.
    default: Option<String>,
    /// The steps that a look at its keywords costs.
    weight: usize,
}

impl JsonSchema {
    pub(crate) fn title(&self) -> Option<&str> {
        self.document["title"].as_str()
    }

    pub(crate) fn root(&self) -> usize {
        self.root
    }

    pub(crate) fn parts(&self, index: usize) -> Vec<Part<'_>> {
        let node = &self.nodes[index];
        let of = |index: &usize| Part { inner: Some(*index), ..Part::default() };
        let listed = |keywords: &'static [&str]| keywords.iter().flat_map(|name| node.list(name));
        let fields = node.map("properties").iter();
        let fields = fields.map(|(name, index)| Part { field: Some(name), ..of(index) });
        let items = listed(&["items", "additionalProperties"]);
        [Part { default: node.default.clone(), ..Part::default() }]
            .into_iter()
            .chain(fields)
            .chain(items.map(|index| Part { has_items: true, ..of(index) }))
            .chain(listed(&["$ref", "allOf"]).map(of))
            .chain(listed(&["anyOf", "oneOf"]).map(|index| Part { is_branch: true, ..of(index) }))
            .collect()
    }

    pub(crate) fn needs(self) -> Vec<String> {
        self.missing.into_iter().collect()
    }

    pub(crate) fn flaw(&self) -> Option<String> {
        self.flaw.clone().or_else(|| self.patterns().err())
    }

    pub(crate) fn print(&self, form: Form) -> String {
        let mut document = self.document.clone();
        if form == Form::Normal {
            document.sort_all_objects();
        }
        document.to_string()
    }

    fn patterns(&self) -> Result<&Patterns, String> {
        self.patterns.get_or_init(|| Patterns::compile(&self.nodes)).as_ref().map_err(String::clone)
    }
}

impl Node {
    fn list(&self, keyword: &str) -> &[usize] {
        self.listed.iter().find(|(known, _)| *known == keyword).map_or(&[], |(_, all)| all)
    }

    fn one(&self, keyword: &str) -> Option<usize> {
        self.list(keyword).first().copied()
    }

    fn map(&self, keyword: &str) -> &BTreeMap<String, usize> {
        static NONE: BTreeMap<String, usize> = BTreeMap::new();
        self.named.iter().find(|(known, _)| *known == keyword).map_or(&NONE, |(_, all)| all)
    }

    fn has(&self, keyword: &str) -> bool {
        self.plain.get(keyword).is_some()
            || self.one(keyword).is_some()
            || self.named.iter().any(|(known, _)| *known == keyword)
    }

    fn types(&self) -> impl Iterator<Item = &str> {
        let types = &self.plain["type"];
        types.as_str().into_iter().chain(names(types))
    }

    /// Each property with those that it requires.
    fn dependencies(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.plain["dependentRequired"].as_object().into_iter().flatten()
    }
}

fn names(list: &Value) -> impl Iterator<Item = &str> {
    json::elements(list).iter().filter_map(Value::as_str)
}

/// A text that equal values share: `1.0` is `1`, and the order of properties does not count.
fn identity(value: Json<'_>) -> String {
    String::from_utf8_lossy_owned(Defaults::NONE.standard(value))
}

/// Decides by the decimal digits, because 0.07 is no multiple of 0.01 in binary.
fn is_multiple(number: &str, divisor: &Value) -> bool {
    let exact = || Decimal::parse(number)?.is_multiple_of(&divisor.as_number()?.decimal());
    exact() == Some(true)
}

/// How a number compares with a limit, with all their digits.
fn order(number: &str, limit: &Value) -> Option<std::cmp::Ordering> {
    limit.as_number()?.decimal().order_of(number)
}
