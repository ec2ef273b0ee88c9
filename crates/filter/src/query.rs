//! Terms that must all apply. A term that cannot be evaluated does not apply, and neither does its negation.

use std::cell::LazyCell;

use kalda_schemas::{Catalog, Side};

use crate::data::{Data, NoSchema, Record, rules_out};
use crate::term::{Term, Test};
use crate::words::joined;
use crate::{Word, mistakes, words};

/// The longest search, in bytes.
const SEARCH_LEN_MAX: usize = 1_000;
/// A view does not parse a larger value, because a term for all of it builds a tree of many times its size.
const VIEW_JSON_BYTES_MAX: usize = 8 << 20;

/// Parsed terms. Without any, every record matches.
#[derive(Clone, Debug, Default)]
pub struct Query {
    pub(crate) terms: Vec<Term>,
    purpose: Purpose,
}

/// It decides which terms are refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Purpose {
    /// It may have words without an operator.
    #[default]
    Search,
    NewView,
    /// The controller has accepted it, so it may have terms that look like mistakes.
    StoredView,
}

impl Query {
    /// Parses the terms of a search.
    ///
    /// # Errors
    /// A term is invalid, or was probably meant otherwise. The text has the right spelling.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > SEARCH_LEN_MAX {
            return Err(format!("the query is longer than {SEARCH_LEN_MAX} bytes"));
        }
        Self::of_words(words(text)?, Purpose::Search)
    }

    pub(crate) fn of_words(words: Vec<Word>, purpose: Purpose) -> Result<Self, String> {
        let words = joined(words);
        if purpose != Purpose::StoredView {
            mistakes::check(&words, purpose)?;
        }
        let terms = words.iter().map(|word| Term::parse(word, purpose));
        Ok(Self { terms: terms.collect::<Result<_, _>>()?, purpose })
    }

    /// Whether it has no term.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// Whether all terms apply to the record.
    ///
    /// # Errors
    /// No term excludes the record, and one needs a schema that the catalog lacks.
    pub fn matches(&self, record: &impl Record, catalog: &dyn Catalog) -> Result<bool, NoSchema> {
        self.matches_with(record, catalog, |_| true)
    }

    /// The same with only some of the terms.
    pub(crate) fn matches_with(
        &self,
        record: &impl Record,
        catalog: &dyn Catalog,
        counts: impl Fn(&Term) -> bool,
    ) -> Result<bool, NoSchema> {
        let is_ruled_out = |term: &Term| match &term.test {
            Test::Json(side, json) if !term.is_excluded => {
                rules_out(record, *side, json, catalog) == Some(true)
            }
            _ => false,
        };
        if self.terms.iter().any(|term| counts(term) && is_ruled_out(term)) {
            return Ok(false);
        }
        let bytes_max =
            if self.purpose == Purpose::Search { usize::MAX } else { VIEW_JSON_BYTES_MAX };
        // Decoded once, and only if a term needs it.
        let read = |side| LazyCell::new(move || Data::of(record, side, catalog, bytes_max));
        let (key, value) = (read(Side::Key), read(Side::Value));
        let mut result = Ok(true);
        for term in self.terms.iter().filter(|term| counts(term)) {
            let data = term.side().map(|side| if side == Side::Key { &*key } else { &*value });
            let applies = match (&term.test, data.and_then(Option::as_ref)) {
                (Test::Since(first_ms), _) => Ok(Some(record.timestamp() >= *first_ms)),
                (Test::Header(name, text), _) => {
                    let mut all = record.header_pairs();
                    Ok(Some(all.any(|(key, value)| key == name.as_bytes() && text.matches(value))))
                }
                (Test::Text(_, text), Some(data)) => text.applies_to(data, catalog),
                (Test::Json(_, json), Some(data)) => {
                    data.test_json(json.is_of_number(), |text| json.matches(text))
                }
                (Test::Text(Side::Key, _), None) => Ok(Some(false)),
                // A tombstone does not say what it deletes, so its key may be that of a hidden record.
                (Test::Text(Side::Value, _) | Test::Json(..), None) => Ok(None),
            };
            match applies {
                Ok(applies) if applies == Some(!term.is_excluded) => {}
                Ok(_) => return Ok(false),
                Err(lack) => result = Err(lack),
            }
        }
        result
    }
}
