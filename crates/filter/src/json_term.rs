//! A test of a value within JSON, such as `$.order.total>10`.
//!
//! The term decides the type: `7` is a number, and `"7"` is a text. Rights can depend on the difference.

use kalda_json::{Decimal, Json, Value};
use regex::bytes::Regex;

use crate::Word;
use crate::json_path::JsonPath;
use crate::term::in_any_case;

/// A path, and what a value there must be.
#[derive(Clone, Debug)]
pub(crate) struct JsonTerm {
    pub(crate) path: Box<JsonPath>,
    comparison: Comparison,
    wanted: Wanted,
}

#[derive(Clone, Debug)]
enum Wanted {
    Number(Decimal),
    Text(String),
    /// `true`, `false`, `null`, an array or an object.
    Json(Value),
    /// What follows `~` without quotation marks. It can also be a part of a number or of an array.
    Part(Regex),
    /// What follows `~` in quotation marks.
    PartOfText(Regex),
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
    /// Parses `text`, which is the end of the word from the path on.
    ///
    /// # Errors
    /// The path or the operator is invalid.
    pub(crate) fn parse(word: &Word, text: &str) -> Result<Self, String> {
        let operator = text.find(['=', '!', '~', '<', '>']).unwrap_or(text.len());
        let (path, rest) = text.split_at(operator);
        let path = Box::new(JsonPath::parse(path)?);
        if rest.is_empty() {
            let wanted = Wanted::Json(Value::Null);
            return Ok(Self { path, comparison: Comparison::Exists, wanted });
        }
        // Quotation marks around the whole term only keep its spaces.
        let quoted_at = word.quoted_at.and_then(|at| at.checked_sub(word.text.len() - rest.len()));
        let quoted_at = quoted_at.filter(|at| *at > 0);
        let bare = &rest[..quoted_at.unwrap_or(rest.len())];
        let found = COMPARISONS.iter().find(|(sign, _)| bare.starts_with(sign));
        let &(sign, comparison) = found.ok_or_else(|| format!("{rest} has no operator"))?;
        let wanted = match (&rest[sign.len()..], comparison, quoted_at) {
            (text, Comparison::Contains, Some(_)) => Wanted::PartOfText(in_any_case(text)?),
            (text, Comparison::Contains, None) => Wanted::Part(in_any_case(text)?),
            (text, _, Some(_)) => Wanted::Text(text.to_owned()),
            (text, _, None) => Wanted::of_bare(text),
        };
        Ok(Self { path, comparison, wanted })
    }

    /// Whether it compares the whole key or value with a number.
    pub(crate) fn is_of_number(&self) -> bool {
        self.path.is_root() && matches!(self.wanted, Wanted::Number(_))
    }

    /// Whether a value at the path passes the test. `None` if the text is no JSON.
    pub(crate) fn matches(&self, json: &str) -> Option<bool> {
        self.path.any(json, &|found| self.comparison.applies(found, &self.wanted))
    }

    /// False only if [`Self::matches`] is not true.
    pub(crate) fn may_match(&self, json: &[u8]) -> bool {
        self.path.may_pass(json, &|found| self.comparison.applies(found, &self.wanted))
    }
}

impl Wanted {
    fn of_bare(text: &str) -> Self {
        // No number of JSON begins like the postcode 01234.
        let is_padded = matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..]);
        match (Decimal::parse(text).filter(|_| !is_padded), kalda_json::parse(text)) {
            (Some(number), _) => Self::Number(number),
            (None, Ok(json)) if !json.is_string() => Self::Json(json),
            (None, _) => Self::Text(text.to_owned()),
        }
    }
}

impl Comparison {
    fn applies(self, found: Json<'_>, wanted: &Wanted) -> bool {
        let order = match (self, wanted, found) {
            (Self::Exists, ..) => return true,
            (_, Wanted::PartOfText(part) | Wanted::Part(part), Json::String(text)) => {
                return part.is_match(text.as_bytes());
            }
            (_, Wanted::Part(part), _) => return part.is_match(found.to_string().as_bytes()),
            (_, Wanted::Number(wanted), Json::Number(found)) => {
                wanted.order_of(found.as_str()).expect("the parser has checked the number")
            }
            (_, Wanted::Number(_), _) => return false,
            (_, Wanted::Text(wanted), Json::String(found)) => found.cmp(wanted),
            (_, Wanted::Json(wanted), _) if found == *wanted => {
                return self == Self::Equals;
            }
            _ => return self == Self::Differs,
        };
        match self {
            Self::Equals => order.is_eq(),
            Self::Differs => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::Greater => order.is_gt(),
            Self::AtMost => order.is_le(),
            Self::AtLeast => order.is_ge(),
            Self::Exists | Self::Contains => false,
        }
    }
}
