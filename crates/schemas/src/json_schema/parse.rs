//! Turns a document of JSON Schema into nodes, and resolves its references. A reference leads into the
//! document or into an import, never to the network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use kalda_json::{Map, Tape, Value};
use kalda_model::CollectTree as _;

use super::{ANYTHING, Demands, JsonSchema, NOTHING, Node, TYPES, identity};
use crate::{Import, json, limits};

const SINGLE: &[&str] = &[
    "additionalProperties",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];
const LISTED: &[&str] = &["allOf", "anyOf", "oneOf", "prefixItems"];
const NAMED: &[&str] =
    &["$defs", "definitions", "dependentSchemas", "patternProperties", "properties"];

impl JsonSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, String> {
        let document = json::parse(text)?;
        let imported: Vec<_> =
            imports.iter().map(|it| json::parse(it.text)).collect::<Result<_, _>>()?;
        let mut parser =
            Parser { nodes: vec![Node::default(), Node::default()], ..Parser::default() };
        for (import, document) in imports.iter().zip(&imported) {
            limits::check_name(import.name)?;
            parser.document(import.name, document)?;
        }
        let root = parser.document("", &document)?;
        while let Some((index, reference, base)) = parser.open.pop() {
            let target = parser.resolve(reference, &base)?;
            parser.nodes[index].listed.push(("$ref", vec![target]));
        }
        let Parser { nodes, missing, flaw, .. } = parser;
        let demands = nodes.iter().map(Demands::of).collect();
        Ok(Self { document, nodes, demands, root, patterns: OnceLock::new(), missing, flaw })
    }
}

#[derive(Default)]
struct Parser<'a> {
    nodes: Vec<Node>,
    /// The nodes by the address of their JSON.
    known: BTreeMap<usize, usize>,
    /// Documents, and subschemas with an id or an anchor, by their URL.
    resources: BTreeMap<String, &'a Value>,
    /// References that are not resolved yet: the node, the reference, and the URL of the node.
    open: Vec<(usize, &'a str, String)>,
    /// Whether the draft is older than 2019-09, and so ignores keywords beside `$ref`.
    is_old: bool,
    missing: BTreeSet<String>,
    flaw: Option<String>,
}

impl<'a> Parser<'a> {
    fn document(&mut self, name: &str, document: &'a Value) -> Result<usize, String> {
        self.flaw = None;
        self.is_old = !document["$schema"].as_str().is_some_and(|it| it.contains("/draft/20"));
        let url = joined("", name);
        self.resources.insert(url.clone(), document);
        self.add(document, &url)
    }

    fn add(&mut self, schema: &'a Value, base: &str) -> Result<usize, String> {
        let keywords = match schema {
            Value::Object(keywords) => keywords,
            Value::Bool(flag) => return Ok(if *flag { ANYTHING } else { NOTHING }),
            other => {
                self.flaw.get_or_insert_with(|| json::expected("a schema", other));
                return Ok(ANYTHING);
            }
        };
        let index =
            *self.known.entry(std::ptr::from_ref(schema).addr()).or_insert(self.nodes.len());
        if index < self.nodes.len() {
            return Ok(index);
        }
        limits::check_parts(index)?;
        self.nodes.push(Node::default());
        let base = &self.identify(schema, base)?;
        let format = schema["format"].as_str().map(str::to_owned);
        let mut node = Node { plain: Map::default().into(), format, ..Node::default() };
        for (keyword, value) in keywords {
            let keyword = match (keyword.as_str(), schema["items"].is_array()) {
                ("items", true) => "prefixItems",
                ("additionalItems", true) => "items",
                (keyword, _) => keyword,
            };
            self.keyword(&mut node, keyword, value, base)?;
        }
        for (exclusive, bound) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")]
        {
            // Draft 4 has a flag.
            if schema[exclusive] == true {
                node.plain[exclusive] = node.plain[bound].clone();
            }
        }
        if let Some(reference) =
            ["$ref", "$dynamicRef", "$recursiveRef"].iter().find_map(|it| schema[it].as_str())
        {
            self.open.push((index, reference, base.clone()));
            if self.is_old {
                node = Node::default();
            }
        }
        if let Some(default) = keywords.get("default") {
            node.plain["default"] = true.into();
            node.default = Some(default.to_string());
        }
        self.nodes[index] = node;
        Ok(index)
    }

    /// Notes the id and the anchors of a schema. Returns the URL for its references.
    fn identify(&mut self, schema: &'a Value, base: &str) -> Result<String, String> {
        let id = schema["$id"].as_str().or(schema["id"].as_str()).unwrap_or_default();
        let (id, fragment) = id.split_once('#').unwrap_or((id, ""));
        let url = joined(base, id);
        limits::check_name(&url)?;
        self.resources.entry(url.clone()).or_insert(schema);
        let anchors =
            [Some(fragment), schema["$anchor"].as_str(), schema["$dynamicAnchor"].as_str()];
        for anchor in anchors.into_iter().flatten().filter(|it| !it.is_empty()) {
            self.resources.insert(format!("{url}#{anchor}"), schema);
        }
        Ok(url)
    }

    fn keyword(
        &mut self,
        node: &mut Node,
        keyword: &str,
        value: &'a Value,
        base: &str,
    ) -> Result<(), String> {
        let among = |all: &[&'static str]| all.iter().copied().find(|it| *it == keyword);
        if let Some(keyword) = among(SINGLE) {
            node.listed.push((keyword, vec![self.add(value, base)?]));
        } else if let (Some(keyword), Value::Array(all)) = (among(LISTED), value) {
            node.weight += all.len();
            node.listed.push((
                keyword,
                all.iter().map(|it| self.add(it, base)).collect::<Result<_, _>>()?,
            ));
        } else if let (Some(keyword), Value::Object(all)) =
            (among(NAMED).or(among(&["dependencies"])), value)
        {
            let mut named = BTreeMap::default();
            for (name, value) in all {
                node.weight += usize::from(keyword.starts_with("depend")) + name.len() / 64;
                if keyword == "dependencies" && value.is_array() {
                    node.weight += value.to_string().len() / 16;
                    node.plain["dependentRequired"][name] = value.clone();
                } else {
                    named.insert(name.clone(), self.add(value, base)?);
                }
            }
            node.named.push((
                if keyword == "dependencies" { "dependentSchemas" } else { keyword },
                named,
            ));
        } else if keyword == "const" || (keyword == "enum" && value.is_array()) {
            let values = if keyword == "const" {
                std::slice::from_ref(value)
            } else {
                json::elements(value)
            };
            let mut allowed: BTreeSet<_> =
                values.iter().map(|it| identity(Tape::from(it).root())).collect_tree();
            allowed.retain(|it| node.allowed.as_ref().is_none_or(|before| before.contains(it)));
            node.allowed = Some(allowed);
        } else if let Some(is_valid) = is_valid(keyword, value) {
            if is_valid {
                node.weight += value.to_string().len() / 16;
                node.plain[keyword] = value.clone();
            } else {
                self.flaw
                    .get_or_insert_with(|| json::expected(&format!("a valid `{keyword}`"), value));
            }
        }
        Ok(())
    }

    fn resolve(&mut self, reference: &str, base: &str) -> Result<usize, String> {
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = crate::percent::decode(fragment);
        let file = name.rsplit('/').next().unwrap_or(name);
        // Clients name an import by the text of the reference, whatever the id of the document is.
        for url in [joined(base, name), joined("", name), file.to_owned()] {
            let found = match fragment.is_empty() || fragment.starts_with('/') {
                true => self.resources.get(&url).and_then(|it| it.pointer(&fragment)),
                false => self.resources.get(&format!("{url}#{fragment}")).copied(),
            };
            if let Some(found) = found {
                return self.add(found, &url);
            }
        }
        if !name.contains("://json-schema.org/") {
            if !self.resources.contains_key(&joined(base, name)) {
                self.missing.insert(name.to_owned());
            }
            let reference = json::shortened(reference);
            self.flaw.get_or_insert_with(|| {
                format!("the $ref {reference} is neither in the schema nor in its references")
            });
        }
        Ok(ANYTHING)
    }
}

/// Whether a member of an object says something about data.
pub(crate) fn is_keyword(name: &str, value: &Value) -> bool {
    ["$ref", "const"].contains(&name) || SINGLE.contains(&name) || is_valid(name, value).is_some()
}

/// Checks a keyword without subschemas. `None` if it asserts nothing.
fn is_valid(keyword: &str, value: &Value) -> Option<bool> {
    let is_type = |it: &Value| it.as_str().is_some_and(|it| TYPES.contains(&it));
    Some(match keyword {
        "type" => is_type(value) || value.as_array().is_some_and(|all| all.iter().all(is_type)),
        "required" => value.as_array().is_some_and(|all| all.iter().all(Value::is_string)),
        "pattern" | "connect.type" => value.is_string(),
        "uniqueItems" => value.is_boolean(),
        "dependentRequired" => value.is_object(),
        "multipleOf" => value.as_number().is_some_and(|it| it.decimal().is_positive()),
        "exclusiveMinimum" | "exclusiveMaximum" => value.is_number() || value.is_boolean(),
        "minimum" | "maximum" | "minLength" | "maxLength" | "minItems" | "maxItems"
        | "minContains" | "maxContains" | "minProperties" | "maxProperties" => value.is_number(),
        _ if keyword == "enum" || LISTED.contains(&keyword) || NAMED.contains(&keyword) => false,
        _ => return None,
    })
}

/// Resolves a relative URL (RFC 3986, section 5.2).
fn joined(base: &str, relative: &str) -> String {
    if relative.is_empty() || relative.contains(':') {
        return if relative.is_empty() { base } else { relative }.to_owned();
    }
    let mut parts: Vec<_> = base.split('/').collect();
    let origin = if base.contains("://") { 3 } else { 0 };
    parts.truncate(if relative.starts_with('/') { origin } else { (parts.len() - 1).max(origin) });
    for part in relative.trim_start_matches('/').split('/') {
        match part {
            "." => {}
            ".." => parts.truncate(parts.len().saturating_sub(1).max(origin)),
            part => parts.push(part),
        }
    }
    parts.join("/")
}
