//! The query of a search: terms that must all apply.
//!
//! `word` or `"two words"` is in the value, `key:word` in the key, `header:name=word` in a header,
//! and `$.path=value` compares a value within JSON. A `-` in front of a term excludes.

use std::borrow::Cow;

use kalda_client::ConsumedRecord;
use kalda_filter::{JsonTerm, Word, words};
use kalda_json::Value;
use regex::bytes::{Regex, RegexBuilder};

use crate::schemas::{Encoded, Schemas};

/// The largest query, in bytes.
const LEN_MAX: usize = 1_000;

/// A parsed query. It matches every record if it is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Query(Vec<Term>);

#[derive(Clone, Debug)]
struct Term {
    is_excluded: bool,
    test: Test,
}

#[derive(Clone, Debug)]
enum Test {
    Key(Regex),
    Value(Regex),
    /// The exact name, and a text in the value.
    Header(String, Regex),
    Json(JsonTerm),
}

impl Query {
    /// Parses a query.
    ///
    /// # Errors
    /// A term is invalid. The text says why.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.len() > LEN_MAX {
            return Err(format!("the query is longer than {LEN_MAX} bytes"));
        }
        words(text)?.iter().map(Term::parse).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn matches(&self, parts: Parts<'_>) -> bool {
        let mut searched = Searched { parts, json: None };
        self.0.iter().all(|term| term.is_excluded != term.test.matches(&mut searched))
    }
}

/// What a query looks at.
pub(super) struct Parts<'a> {
    pub(super) key: Option<Cow<'a, [u8]>>,
    pub(super) value: Option<Cow<'a, [u8]>>,
    /// Names and values.
    pub(super) headers: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Parts<'a> {
    /// A record as the user sees it: data with a schema is JSON.
    pub(super) fn of(record: &'a ConsumedRecord, schemas: &Schemas) -> Self {
        let shown = |data: Option<Encoded<'a>>| {
            let decoded = schemas.decode(data?);
            Some(decoded.map_or(Cow::Borrowed(data?.data), |it| it.json.into_bytes().into()))
        };
        let headers = record.headers.iter();
        Self {
            key: shown(Encoded::key(record)),
            value: shown(Encoded::value(record)),
            headers: headers
                .map(|(name, it)| (&name[..], it.as_deref().unwrap_or_default()))
                .collect(),
        }
    }
}

struct Searched<'a> {
    parts: Parts<'a>,
    /// The value. Parsed once, and only if a term needs it.
    json: Option<Option<Value>>,
}

impl Term {
    fn parse(whole: &Word) -> Result<Self, String> {
        let word = whole.text.as_str();
        let (is_excluded, word) = match word.strip_prefix('-') {
            Some(rest) if !rest.is_empty() => (true, rest),
            _ => (false, word),
        };
        let test = if let Some(text) = word.strip_prefix("key:") {
            Test::Key(containing(text)?)
        } else if let Some(header) = word.strip_prefix("header:") {
            let (name, text) = header.split_once('=').unwrap_or((header, ""));
            Test::Header(name.to_owned(), containing(text)?)
        } else if word.starts_with("$.") || word.starts_with("$[") {
            Test::Json(JsonTerm::parse(whole)?)
        } else {
            Test::Value(containing(word.strip_prefix("value:").unwrap_or(word))?)
        };
        Ok(Self { is_excluded, test })
    }
}

fn containing(text: &str) -> Result<Regex, String> {
    let mut builder = RegexBuilder::new(&regex::escape(text));
    builder.case_insensitive(true).build().map_err(|error| error.to_string())
}

impl Test {
    fn matches(&self, searched: &mut Searched<'_>) -> bool {
        let parts = &searched.parts;
        match self {
            Self::Key(text) => parts.key.as_ref().is_some_and(|key| text.is_match(key)),
            Self::Value(text) => parts.value.as_ref().is_some_and(|value| text.is_match(value)),
            Self::Header(name, text) => {
                let is_found =
                    |(key, value): &(&[u8], &[u8])| *key == name.as_bytes() && text.is_match(value);
                parts.headers.iter().any(is_found)
            }
            Self::Json(term) => {
                let parse = || kalda_json::parse(str::from_utf8(parts.value.as_ref()?).ok()?).ok();
                let json = searched.json.get_or_insert_with(parse).as_ref();
                json.is_some_and(|json| term.matches(json))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_model::{LeaderEpoch, Offset, TopicPartition};

    fn matches(query: &str) -> bool {
        let record = ConsumedRecord {
            partition: TopicPartition::new("orders", 0),
            offset: Offset(7),
            timestamp: 0,
            timestamp_type: kalda_records::TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: Some("Customer-17".into()),
            value: Some(
                r#"{"id":9007199254740993,"total":12.5,"state":"Paid out","items":[{"id":"a"},{"id":"b"}]}"#.into(),
            ),
            headers: vec![("trace".into(), Some("abc123".into())), ("empty".into(), None)],
        };
        Query::parse(query).unwrap().matches(Parts::of(&record, &Schemas::default()))
    }

    #[test]
    fn all_terms_must_apply() {
        assert!(matches("") && matches("paid key:customer-17 header:trace=ABC"));
        assert!(!matches("paid key:customer-18"));
        assert!(matches("\"paid out\"") && !matches("\"out paid\""));
        assert!(matches("-refunded") && !matches("-paid"));
        assert!(matches("header:empty") && !matches("header:missing"));
    }

    #[test]
    fn values_within_json_are_compared() {
        for query in ["$.total=12.50", "$.total>9", "$.items[*].id=b", "\"$.state=Paid out\""] {
            assert!(matches(query), "{query}");
        }
        for query in ["$.total<9", "$.items[0].id=b", "$.missing", "$.state!=\"Paid out\""] {
            assert!(!matches(query), "{query}");
        }
        assert!(matches("$.id=9007199254740993") && !matches("$.id=9007199254740992"));
        assert!(matches("$.id>9007199254740992") && !matches("$.id<9007199254740993"));
        assert!(!matches("$.state>1") && !matches("$.items>1") && !matches("$.total=\"12.5\""));
        assert!(matches("$.state~PAID") && matches("$.total") && matches("-$.missing"));
    }

    #[test]
    fn invalid_queries_are_explained() {
        assert!(Query::parse("\"open").unwrap_err().contains("quotation mark"));
        assert!(Query::parse("$.a[x]=1").unwrap_err().contains("not a path"));
        assert!(Query::parse(&"a".repeat(LEN_MAX + 1)).is_err());
    }
}
