//! A test of a value within JSON, such as `$.order.total>10`.

use serde_json::Value;

use crate::decimal;
use crate::json_path::JsonPath;

/// A path, and what a value there must be.
#[derive(Clone, Debug)]
pub struct JsonTerm {
    path: JsonPath,
    comparison: Comparison,
    wanted: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Comparison {
    Exists,
    Equals,
    Differs,
    Contains,
    Less,
    Greater,
    AtMost,
    AtLeast,
}

/// Longer operators come first.
const COMPARISONS: &[(&str, Comparison)] = &[
    ("!=", Comparison::Differs),
    ("==", Comparison::Equals),
    ("=", Comparison::Equals),
    ("~", Comparison::Contains),
    ("<=", Comparison::AtMost),
    (">=", Comparison::AtLeast),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

impl JsonTerm {
    /// Parses what follows the `$`.
    ///
    /// # Errors
    /// The path or the operator is invalid.
    pub fn parse(text: &str) -> Result<Self, String> {
        let operator = text.find(['=', '!', '~', '<', '>']).unwrap_or(text.len());
        let (path, rest) = text.split_at(operator);
        let path = JsonPath::parse(path)?;
        if rest.is_empty() {
            return Ok(Self { path, comparison: Comparison::Exists, wanted: String::new() });
        }
        let found = COMPARISONS.iter().find_map(|(sign, it)| Some((it, rest.strip_prefix(sign)?)));
        let (comparison, wanted) = found.ok_or_else(|| format!("{rest} has no operator"))?;
        Ok(Self { path, comparison: *comparison, wanted: wanted.to_owned() })
    }

    /// Whether a value at the path passes the test.
    #[must_use]
    pub fn matches(&self, json: &Value) -> bool {
        self.path.any(json, &|found| self.comparison.applies(found, &self.wanted))
    }
}

impl Comparison {
    fn applies(self, found: &Value, wanted: &str) -> bool {
        let text = match found {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let order = decimal::compare(&text, wanted).unwrap_or_else(|| text.as_str().cmp(wanted));
        match self {
            Self::Exists => true,
            Self::Equals => order.is_eq(),
            Self::Differs => order.is_ne(),
            Self::Contains => text.to_lowercase().contains(&wanted.to_lowercase()),
            Self::Less => order.is_lt(),
            Self::Greater => order.is_gt(),
            Self::AtMost => order.is_le(),
            Self::AtLeast => order.is_ge(),
        }
    }
}
