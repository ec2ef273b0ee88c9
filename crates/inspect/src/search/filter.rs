//! Search terms applied to a consumer, for the console and for the HTTP API.

use kalda_client::ConsumedRecord;

use super::query::{Parts, Query};
use crate::schemas::{Encoded, Schemas};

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
    /// The same as text, for the leaders.
    text: String,
}

impl RecordFilter {
    /// Parses search terms.
    ///
    /// # Errors
    /// A term is invalid. The text says why.
    pub fn parse(text: &str) -> Result<Self, String> {
        Ok(Self { query: Query::parse(text)?, text: text.to_owned() })
    }

    /// Whether every record matches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.query.is_empty()
    }

    /// Calls `build` with the settings of a consumer that gets only batches in which a record may match.
    pub fn with_settings<T>(&self, build: impl FnOnce(&[(&str, &str)]) -> T) -> T {
        let own = [("kalda.search", &*self.text)];
        build(&[CONSUMER, &own].concat())
    }

    /// Loads the schemas of the records, and removes the records that do not match.
    pub async fn retain(&self, records: &mut Vec<ConsumedRecord>, schemas: &Schemas) {
        let data = records.iter().flat_map(|record| [Encoded::key(record), Encoded::value(record)]);
        schemas.load(data.flatten()).await;
        if !self.is_empty() {
            records.retain(|record| self.query.matches(Parts::of(record, schemas)));
        }
    }
}
