//! The filter of a view: a query, and what the view shows in place of the other records.

use kalda_model::Offset;
use kalda_records::RecordView;
use kalda_schemas::{Catalog, Side};

use crate::query::Purpose;
use crate::term::{Term, Test};
use crate::{NoSchema, Query, words};

/// The longest filter, in bytes.
const LEN_MAX: usize = 4_000;
/// Shows a record that does not match as a tombstone. That reveals its key, so the author must ask for it.
const ELSE_TOMBSTONE: &str = "else=tombstone";

/// A parsed filter.
#[derive(Clone, Debug)]
pub struct Filter {
    query: Query,
    /// Whether it has [`ELSE_TOMBSTONE`].
    has_tombstones: bool,
    /// See [`Filter::starting_at`].
    pub(crate) start: Offset,
}

impl Filter {
    /// Parses the filter that a view has.
    ///
    /// # Errors
    /// There is no term, or one is invalid. The text says why.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::parse_for(text, Purpose::StoredView)
    }

    /// Parses a filter that a user gives to a view.
    ///
    /// # Errors
    /// The same, or a term was probably meant otherwise.
    pub fn parse_new(text: &str) -> Result<Self, String> {
        Self::parse_for(text, Purpose::NewView)
    }

    fn parse_for(text: &str, purpose: Purpose) -> Result<Self, String> {
        if text.len() > LEN_MAX {
            return Err(format!("it is longer than {LEN_MAX} bytes"));
        }
        let mut words = words(text)?;
        let has_tombstones = words.extract_if(.., |word| word.text == ELSE_TOMBSTONE).count() > 0;
        let query = Query::of_words(words, purpose)?;
        if query.is_empty() {
            return Err("it has no term".to_owned());
        }
        Ok(Self { query, has_tombstones, start: Offset::ZERO })
    }

    /// Whether a key's new value can be hidden, so that its old value looks current.
    #[must_use]
    pub fn hides_updates(&self) -> bool {
        let can_change =
            |term: &Term| term.side() == Some(Side::Value) || matches!(term.test, Test::Header(..));
        !self.has_tombstones && self.query.terms.iter().any(can_change)
    }

    /// Whether a view shows this record.
    ///
    /// # Errors
    /// That depends on a schema that the catalog lacks.
    pub fn matches(
        &self,
        record: &RecordView<'_>,
        catalog: &dyn Catalog,
    ) -> Result<bool, NoSchema> {
        self.query.matches(record, catalog)
    }

    /// What a view shows in place of a record that does not match.
    pub(crate) fn tombstone<'a>(
        &self,
        record: &RecordView<'a>,
        catalog: &dyn Catalog,
    ) -> Result<Option<RecordView<'a>>, NoSchema> {
        // The view has never shown a key that its terms exclude.
        let is_of_key = |term: &Term| term.side() == Some(Side::Key);
        let is_shown = self.has_tombstones
            && record.key.is_some()
            && self.query.matches_with(record, catalog, is_of_key)?;
        Ok(is_shown.then(|| RecordView::tombstone(record.offset, record.timestamp, record.key)))
    }
}

#[cfg(test)]
mod tests {
    use kalda_records::{BatchBuilder, BatchOptions, BatchView, NewHeader};
    use kalda_schemas::NoCatalog;

    use super::*;

    fn shows(filter: &str, value: Option<&[u8]>) -> bool {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let header = [NewHeader { key: "tenant", value: Some(b"a 1") }];
        batch.append(1_893_456_000_000, Some(b"eu-10"), value, &header);
        let batch = batch.build().unwrap();
        let record = BatchView::new(&batch).unwrap().records().next().unwrap().unwrap();
        Filter::parse(filter).unwrap().matches(&record, &NoCatalog).unwrap()
    }

    #[test]
    fn terms_compare_exactly() {
        let shows = |filter| shows(filter, Some(br#"{"total":12.5}"#));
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
            let is_shown =
                |value: &&str| shows(filter, Some(format!(r#"{{"n":{value}}}"#).as_bytes()));
            assert_eq!(values.into_iter().filter(is_shown).collect::<Vec<_>>(), wanted, "{filter}");
        }
    }

    #[test]
    fn json_terms_skip_a_schema_id_and_pass_no_tombstones() {
        assert!(shows("$.a=1", Some(b"\0\0\0\0\x07{\"a\":1}")));
        assert!(!shows("$.a=1", Some(b"a=1")));
        assert!(!shows("$.a=1", None) && !shows("-$.a=1", None) && !shows("-value~a", None));
        assert!(!shows("$.a=1 key=us", None));
    }

    #[test]
    fn a_stored_filter_keeps_terms_that_a_new_one_may_not_have() {
        let value = br#"{"a":"'x'","b":"","c^":1,"d":">5"}"#;
        for filter in
            ["$.a='x'", "$.b= key", "$.c^=1", "$.d=>5", "$", "-key==a", "-header:tenant~a"]
        {
            assert!(shows(filter, Some(value)), "{filter}");
            assert!(Filter::parse_new(filter).unwrap_err().contains("is unclear"), "{filter}");
        }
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
            let _either = (Filter::parse(&text), Filter::parse_new(&text), Query::parse(&text));
        }
    }
}
