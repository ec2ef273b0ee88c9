//! Search terms applied to a consumer, for the console and for the HTTP API.

use kalda_client::ConsumedRecord;
use kalda_filter::{NoSchema, Query, Record};
use kalda_schemas::{Catalog, Side};

use super::LeaderSearch;

const CONSUMER: &[(&str, &str)] = &[
    ("allow.auto.create.topics", "false"),
    ("fetch.max.bytes", "4194304"),
    ("max.partition.fetch.bytes", "1048576"),
    ("fetch.max.wait.ms", "100"),
    ("max.poll.records", "1000"),
];

/// Which records a user wants to see.
#[derive(Debug, Default)]
pub struct RecordFilter {
    query: Query,
    /// The same for the leaders.
    text: String,
}

impl RecordFilter {
    /// Parses search terms.
    ///
    /// # Errors
    /// A term is invalid. The text says why.
    pub fn parse(text: &str) -> Result<Self, String> {
        Ok(Self { query: Query::parse(text)?, text: LeaderSearch::request(text) })
    }

    /// Whether every record matches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.query.is_empty()
    }

    /// Calls `build` with the settings of a consumer that gets only batches in which a record may match.
    pub fn with_settings<T>(&self, build: impl FnOnce(&[(&str, &str)]) -> T) -> T {
        let own = [("kalda.search", if self.is_empty() { "" } else { &*self.text })];
        build(&[CONSUMER, &own].concat())
    }

    /// Whether the record matches, after [`Schemas::load`].
    pub(crate) fn matches(
        &self,
        record: &ConsumedRecord,
        catalog: &dyn Catalog,
    ) -> Result<bool, NoSchema> {
        self.query.matches(&Consumed(record), catalog)
    }
}

struct Consumed<'a>(&'a ConsumedRecord);

impl Record for Consumed<'_> {
    fn timestamp(&self) -> i64 {
        self.0.timestamp
    }

    fn data(&self, side: Side) -> Option<&[u8]> {
        if side == Side::Key { self.0.key.as_deref() } else { self.0.value.as_deref() }
    }

    fn header_pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.headers.iter().map(|(name, value)| (&name[..], value.as_deref().unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use kalda_model::{LeaderEpoch, Offset, TopicPartition};

    use super::*;
    use crate::schemas::Schemas;

    #[test]
    fn a_search_names_the_schema_that_it_lacks() {
        let record = ConsumedRecord {
            partition: TopicPartition::new("orders", 0),
            offset: Offset(7),
            timestamp: 5,
            timestamp_type: kalda_records::TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: Some("anna".into()),
            value: Some("\0\0\0\0\x07\x02".into()),
            headers: vec![("empty".into(), None)],
        };
        let (filter, schemas) = (|terms| RecordFilter::parse(terms).unwrap(), Schemas::default());
        let catalog = schemas.catalog("orders", None);
        assert_eq!(filter("key=anna header:empty time>=5").matches(&record, &catalog), Ok(true));
        assert!(
            filter("-$.a=1")
                .matches(&record, &catalog)
                .unwrap_err()
                .to_string()
                .ends_with("schema 7")
        );
        assert_eq!(filter("-$.a=1 key=bob").matches(&record, &catalog), Ok(false));
    }
}
