//! The filter of a view: terms that must all apply.
//!
//! Unlike a search, it compares exactly, because rights may depend on it: `tenant-1` is not `Tenant-10`.

use kalda_json::Value;
use kalda_model::Offset;
use kalda_records::RecordView;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::{JsonTerm, Word, words};

/// The longest filter, in bytes.
const LEN_MAX: usize = 4_000;
/// A larger value is not parsed, and matches no JSON term. Its tree would need many times its size.
const JSON_BYTES_MAX: usize = 8 << 20;
/// What Confluent's serializers put before JSON: a zero, and the id of the schema.
const SCHEMA_ID_LEN: usize = 5;
/// Shows a record that does not match as a tombstone. That reveals its key, so the author must ask for it.
const ELSE_TOMBSTONE: &str = "else=tombstone";

/// A parsed filter.
#[derive(Clone, Debug)]
pub struct Filter {
    terms: Vec<Term>,
    /// Whether it has [`ELSE_TOMBSTONE`].
    has_tombstones: bool,
    /// See [`Filter::starting_at`].
    pub(crate) log_start: Offset,
}

/// What JSON terms do with a record without a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tombstones {
    /// They treat it like any value that is not JSON.
    Tested,
    /// They let it pass, so that a table that was read from the view loses the key.
    Passed,
}

#[derive(Clone, Debug)]
struct Term {
    is_excluded: bool,
    test: Test,
}

#[derive(Clone, Debug)]
enum Test {
    Key(Text),
    Header(String, Text),
    /// The first timestamp that matches.
    Since(i64),
    Json(JsonTerm),
}

#[derive(Clone, Debug)]
enum Text {
    Any,
    Equals(String),
    Begins(String),
}

impl Filter {
    /// Parses the terms.
    ///
    /// # Errors
    /// There is none, or one is invalid. The text says why.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > LEN_MAX {
            return Err(format!("it is longer than {LEN_MAX} bytes"));
        }
        let mut words = words(text)?;
        let has_tombstones = words.extract_if(.., |word| word.text == ELSE_TOMBSTONE).count() > 0;
        let terms = words.into_iter().map(|word| Term::parse(&word));
        let terms = terms.collect::<Result<Vec<_>, _>>()?;
        if terms.is_empty() {
            Err("it has no term".to_owned())
        } else {
            Ok(Self { terms, has_tombstones, log_start: Offset::ZERO })
        }
    }

    /// Whether a key's new value can be hidden, so that its old value looks current.
    #[must_use]
    pub fn hides_updates(&self) -> bool {
        !self.has_tombstones && self.terms.iter().any(|it| matches!(it.test, Test::Json(_)))
    }

    /// What a view shows in place of a record that does not match.
    pub(crate) fn tombstone<'a>(&self, record: &RecordView<'a>) -> Option<RecordView<'a>> {
        let key = record.key.filter(|_| self.has_tombstones)?;
        // The view has never shown a key that its terms exclude.
        let excludes = |term: &Term| matches!(&term.test, Test::Key(text) if text.matches(key) == term.is_excluded);
        (!self.terms.iter().any(excludes))
            .then(|| RecordView::tombstone(record.offset, record.timestamp, record.key))
    }

    /// Whether a view shows this record.
    #[must_use]
    pub fn matches(&self, record: &RecordView<'_>, tombstones: Tombstones) -> bool {
        // Parsed once, and only if a term needs it.
        let mut json: Option<Option<Value>> = None;
        self.terms.iter().all(|term| {
            let applies = match &term.test {
                Test::Key(text) => record.key.is_some_and(|key| text.matches(key)),
                Test::Header(name, text) => record.headers().map_while(Result::ok).any(|header| {
                    header.key == name.as_bytes() && text.matches(header.value.unwrap_or_default())
                }),
                Test::Since(first_ms) => record.timestamp >= *first_ms,
                Test::Json(_) if record.value.is_none() && tombstones == Tombstones::Passed => {
                    return true;
                }
                Test::Json(test) => {
                    let json = json.get_or_insert_with(|| parse_json(record.value?));
                    json.as_ref().is_some_and(|json| test.matches(json))
                }
            };
            applies != term.is_excluded
        })
    }
}

fn parse_json(value: &[u8]) -> Option<Value> {
    let text = if value.starts_with(&[0]) { value.get(SCHEMA_ID_LEN..)? } else { value };
    (text.len() <= JSON_BYTES_MAX).then(|| kalda_json::parse(str::from_utf8(text).ok()?).ok())?
}

impl Term {
    fn parse(whole: &Word) -> Result<Self, String> {
        let word = whole.text.as_str();
        let (is_excluded, term) = word.strip_prefix('-').map_or((false, word), |rest| (true, rest));
        let unknown = || {
            format!(
                "{word} is not a term. There are key=TEXT, key^=TEXT, header:NAME, header:NAME=TEXT, time>=TIME, time<TIME and $.path=VALUE"
            )
        };
        let test = if let Some(rest) = term.strip_prefix("key") {
            Test::Key(Text::parse(rest).ok_or_else(unknown)?)
        } else if let Some(header) = term.strip_prefix("header:") {
            let name = header.split_once('=').map_or(header, |it| it.0.trim_end_matches('^'));
            // `header:a!=b` would test a header with the name `a!`.
            let text = Text::parse(&header[name.len()..]).filter(|_| !name.ends_with('!'));
            Test::Header(name.to_owned(), text.ok_or_else(unknown)?)
        } else if let Some(time) = term.strip_prefix("time>=") {
            Test::Since(milliseconds(time)?)
        } else if let Some(time) = term.strip_prefix("time<") {
            return Ok(Self { is_excluded: !is_excluded, test: Test::Since(milliseconds(time)?) });
        } else if term.starts_with('$') {
            Test::Json(JsonTerm::parse(whole)?)
        } else {
            return Err(unknown());
        };
        Ok(Self { is_excluded, test })
    }
}

fn milliseconds(text: &str) -> Result<i64, String> {
    let whole = if text.len() == "2030-01-31".len() { &format!("{text}T00:00:00Z") } else { text };
    let time = OffsetDateTime::parse(whole, &Rfc3339).ok();
    let ms = time.map(|time| time.unix_timestamp() * 1000 + i64::from(time.millisecond()));
    ms.or_else(|| text.parse().ok()).ok_or_else(|| {
        format!("{text} is not a time. Write 2030-01-31, 2030-01-31T12:00:00Z or milliseconds")
    })
}

impl Text {
    fn parse(text: &str) -> Option<Self> {
        let equals = text.strip_prefix('=').map(|rest| Self::Equals(rest.to_owned()));
        let begins = text.strip_prefix("^=").map(|rest| Self::Begins(rest.to_owned()));
        equals.or(begins).or(text.is_empty().then_some(Self::Any))
    }

    fn matches(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Any => true,
            Self::Equals(text) => bytes == text.as_bytes(),
            Self::Begins(text) => bytes.starts_with(text.as_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use kalda_records::{BatchBuilder, BatchOptions, BatchView, NewHeader};

    use super::*;

    fn shows(filter: &str, value: Option<&[u8]>, tombstones: Tombstones) -> bool {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let header = [NewHeader { key: "tenant", value: Some(b"a 1") }];
        batch.append(1_893_456_000_000, Some(b"eu-10"), value, &header);
        let batch = batch.build().unwrap();
        let record = BatchView::new(&batch).unwrap().records().next().unwrap().unwrap();
        Filter::parse(filter).unwrap().matches(&record, tombstones)
    }

    #[test]
    fn terms_compare_exactly() {
        let shows = |filter| shows(filter, Some(br#"{"total":12.5}"#), Tombstones::Tested);
        for filter in [
            "key key=eu-10 key^=eu- -key=eu-1",
            "header:tenant \"header:tenant=a 1\" header:tenant^=a",
            "time>=2030-01-01 time<2030-01-01T00:00:00.001Z time>=1893456000000",
            "$.total>12 $.total>=12.5 $.total<=12.5 -$.total>=13 $.total=12.50 -$.other",
        ] {
            assert!(shows(filter), "{filter}");
        }
        for filter in
            ["key=eu-1", "key=EU-10", "header:tenant=a", "time<2030-01-01", "key $.total>13"]
        {
            assert!(!shows(filter), "{filter}");
        }
    }

    #[test]
    fn a_json_term_matches_only_its_own_type_and_all_digits() {
        const LONG: &str = "12345678901234567890123";
        let values = [
            "null",
            "true",
            "{}",
            "[100]",
            r#""free""#,
            r#""""#,
            r#""007""#,
            r#""7e0""#,
            r#""7""#,
            r#""true""#,
            r#""=7""#,
            "7",
            "7.0",
            "100",
            "99.999999999999999999",
            LONG,
            "1e400",
        ];
        for (filter, wanted) in [
            ("$.n>=100", &["100", LONG, "1e400"][..]),
            ("$.n<100", &["7", "7.0", "99.999999999999999999"]),
            ("$.n=7", &["7", "7.0"]),
            (r#""$.n=7""#, &["7", "7.0"]),
            ("$.n!=7", &["100", "99.999999999999999999", LONG, "1e400"]),
            (r#"$.n="007""#, &[r#""007""#]),
            ("$.n=007", &[r#""007""#]),
            (r#"$.n="7""#, &[r#""7""#]),
            (r#"$.n="=7""#, &[r#""=7""#]),
            (r#"$.n="""#, &[r#""""#]),
            ("$.n=true", &["true"]),
            (r#"$.n="true""#, &[r#""true""#]),
            ("$.n=null", &["null"]),
            ("$.n>a", &[r#""free""#, r#""true""#]),
            (r#"$.n~"00""#, &[r#""007""#]),
            ("$.n=12345678901234567890123", &[LONG]),
            ("$.n=12345678901234567890124", &[]),
        ] {
            let is_shown = |value: &&str| {
                shows(filter, Some(format!(r#"{{"n":{value}}}"#).as_bytes()), Tombstones::Tested)
            };
            assert_eq!(values.into_iter().filter(is_shown).collect::<Vec<_>>(), wanted, "{filter}");
        }
    }

    #[test]
    fn json_terms_skip_a_schema_id_and_may_pass_tombstones() {
        assert!(shows("$.a=1", Some(b"\0\0\0\0\x07{\"a\":1}"), Tombstones::Passed));
        assert!(!shows("$.a=1", Some(b"a=1"), Tombstones::Passed));
        assert!(
            shows("$.a=1", None, Tombstones::Passed) && !shows("$.a=1", None, Tombstones::Tested)
        );
        assert!(!shows("$.a=1 key=us", None, Tombstones::Passed));
    }

    #[test]
    fn a_term_that_could_show_too_much_is_refused() {
        for filter in
            ["", " ", "paid", "key:eu", "key!=a", "header:a!=b", "time>5", "time<soon", "\"key"]
        {
            assert!(Filter::parse(filter).is_err(), "{filter}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_a_filter_or_an_error(text in "(-|key|header:|time|[<>=^$.\\[\" ]|\\PC){0,12}") {
            let _either = Filter::parse(&text);
        }
    }
}
