//! Proposes a JSON Schema for some values. It requires nothing and forbids no property, because a sample cannot show that.

use std::collections::{BTreeMap, BTreeSet};

use kalda_json::Json;
use kalda_model::CollectTree as _;
use serde_json::json;

use crate::columns::NESTING_MAX;
use crate::{Format, Schema, json, time};

/// An object with more names is taken for a map, whose keys are data.
const PROPERTIES_MAX: usize = 500;
/// So many names that only one object has show that they are data, unless most names are repeated.
const SINGLE_NAMES_MIN: usize = 8;

/// What some JSON values have in common.
#[derive(Debug, Default)]
pub struct Sample {
    types: BTreeSet<&'static str>,
    /// Those of its strings.
    formats: BTreeSet<Option<&'static str>>,
    items: Option<Box<Self>>,
    properties: BTreeMap<String, Self>,
    /// The number of its values. Those of an earlier sample do not count.
    count: usize,
}

impl Sample {
    /// What an earlier sample had. `None` unless `schema` is the result of [`Sample::schema`].
    #[must_use]
    pub fn of_schema(schema: &serde_json::Value) -> Option<Self> {
        let mut sample = Self::of_nullable(schema);
        sample.types.insert("object");
        (sample.schema() == *schema).then_some(sample)
    }

    /// Adds a value. Returns whether it is a JSON object; no other counts.
    pub fn add(&mut self, data: &[u8]) -> bool {
        let tape = kalda_json::utf8(data).and_then(|it| json::borrow(it).ok());
        let object = tape.filter(|it| it.root().as_object().is_some());
        object.inspect(|it| self.add_value(it.root(), 0)).is_some()
    }

    /// A schema that all values fit.
    #[must_use]
    pub fn schema(&self) -> serde_json::Value {
        let mut inner_max = PROPERTIES_MAX;
        loop {
            let mut schema = self.nullable(PROPERTIES_MAX, inner_max);
            schema["type"] = "object".into();
            let parsed = Schema::parse(Format::Json, &schema.to_string(), &[]);
            if inner_max == 0 || parsed.is_ok_and(|it| it.columns(0).is_ok()) {
                return schema;
            }
            // The widest objects are taken for maps, until a table can have all columns.
            inner_max /= 2;
        }
    }

    fn of_nullable(schema: &serde_json::Value) -> Self {
        let has =
            |kind: &&str| schema["type"].as_array().is_some_and(|all| all.contains(&json!(kind)));
        let types = ["array", "boolean", "integer", "number", "object", "string"];
        let format = ["date", "date-time"].into_iter().find(|it| schema["format"] == *it);
        let properties = schema["properties"].as_object().into_iter().flatten();
        Self {
            types: types.into_iter().filter(has).collect_tree(),
            formats: has(&"string").then_some(format).into_iter().collect_tree(),
            items: schema.get("items").map(|it| Self::of_nullable(it).into()),
            properties: properties
                .map(|(name, it)| (name.clone(), Self::of_nullable(it)))
                .collect_tree(),
            count: 0,
        }
    }

    /// Whether the names of its objects are data, such as the ids of users. No erasure reaches the name of a column.
    fn is_map(&self) -> bool {
        let singles = self.properties.values().filter(|property| property.count == 1).count();
        self.properties.keys().any(|name| is_address(name))
            || singles.min(self.count) >= SINGLE_NAMES_MIN && 2 * singles > self.properties.len()
    }

    fn add_value(&mut self, value: Json<'_>, depth: usize) {
        self.count += 1;
        let kind = match value {
            _ if depth > NESTING_MAX => return,
            Json::Null => return,
            Json::Bool(_) => "boolean",
            Json::Number(_) if value.to::<i64>().is_some() => "integer",
            Json::Number(number) => {
                // A double would round a longer integer. Beside strings, it keeps its digits.
                self.types.extend(number.is_plain_integer().then_some("string"));
                "number"
            }
            Json::String(text) => {
                let instant = time::parse_timestamp(text).map(|_| "date-time");
                self.formats.insert(instant.or_else(|| time::parse_date(text).map(|_| "date")));
                "string"
            }
            Json::Array(all) => {
                all.items()
                    .for_each(|it| self.items.get_or_insert_default().add_value(it, depth + 1));
                "array"
            }
            Json::Object(all) => {
                for (name, value) in
                    all.properties().filter(|(name, _)| depth > 0 || !is_address(name))
                {
                    if self.properties.len() <= PROPERTIES_MAX {
                        self.properties
                            .entry(name.to_owned())
                            .or_default()
                            .add_value(value, depth + 1);
                    }
                }
                "object"
            }
        };
        self.types.insert(kind);
    }

    fn inner(&self, properties_max: usize) -> serde_json::Value {
        self.nullable(if self.is_map() { 0 } else { properties_max }, properties_max)
    }

    /// The arguments limit the properties of this object, and those of each object within it.
    fn nullable(&self, own_max: usize, inner_max: usize) -> serde_json::Value {
        if self.types.is_empty() {
            return json!({});
        }
        let types =
            self.types.iter().filter(|it| **it != "integer" || !self.types.contains("number"));
        let mut schema = json!({"type": Vec::from_iter(types.chain(&["null"]))});
        if let [Some(format)] = Vec::from_iter(&self.formats)[..] {
            schema["format"] = (*format).into();
        }
        if let Some(items) = &self.items {
            schema["items"] = items.inner(inner_max);
        }
        if (1..=own_max).contains(&self.properties.len()) {
            schema["properties"] = self
                .properties
                .iter()
                .map(|(name, it)| (name.clone(), it.inner(inner_max)))
                .collect();
        }
        schema
    }
}

fn is_address(name: &str) -> bool {
    name.split_once('@').is_some_and(|(user, domain)| !user.is_empty() && domain.contains('.'))
}
