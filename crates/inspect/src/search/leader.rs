//! The part of a search that the leader of a partition runs: it leaves out batches without a match, so
//! that they do not travel to the console. The console looks at each record of the others.

use kalda_filter::Query;
use kalda_records::{BatchView, HEADERS_MAX, RecordStream, RecordView, emptied};
use kalda_schemas::NoCatalog;

/// Precedes the terms in a fetch, and names their language. A leader that has another language sends all batches.
const LANGUAGE: &str = "$..2 ";

/// A search on a leader.
#[derive(Debug)]
pub struct LeaderSearch(Query);

impl LeaderSearch {
    /// What a client sends for these terms.
    #[must_use]
    pub fn request(terms: &str) -> String {
        format!("{LANGUAGE}{terms}")
    }

    /// Reads a [`request`](Self::request). `None` if every record matches, or if the client has another language.
    #[must_use]
    pub fn parse(request: &str) -> Option<Self> {
        let query = Query::parse(request.strip_prefix(LANGUAGE)?).ok();
        query.filter(|query| !query.is_empty()).map(Self)
    }

    /// The batches in which a record may match, and the headers of the others, from which consumers
    /// learn their positions.
    #[must_use]
    pub fn reduce(&self, mut batches: &[u8], record_bytes_max: usize) -> Vec<u8> {
        let mut reduced = Vec::new();
        while let Ok(batch) = BatchView::new(batches) {
            match self.may_match(&batch, record_bytes_max) {
                true => reduced.extend_from_slice(batch.bytes()),
                false => reduced.extend_from_slice(&emptied(&batch)),
            }
            batches = &batches[batch.size()..];
        }
        reduced
    }

    fn may_match(&self, batch: &BatchView<'_>, record_bytes_max: usize) -> bool {
        // A new checksum would hide the damage.
        if batch.is_control() || !batch.is_intact() {
            return true;
        }
        // A consumer reports the records that cannot be read.
        let Ok(mut records) = RecordStream::new(batch, record_bytes_max) else { return true };
        loop {
            match records.read() {
                Ok(Some(record)) if !self.may_match_record(&record) => {}
                other => return !matches!(other, Ok(None)),
            }
        }
    }

    fn may_match_record(&self, record: &RecordView<'_>) -> bool {
        // Only the client knows its registry.
        record.header_count() > HEADERS_MAX || self.0.matches(record, &NoCatalog) != Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_records::{BatchBuilder, BatchOptions, Compression};

    fn search(terms: &str) -> Option<LeaderSearch> {
        LeaderSearch::parse(&LeaderSearch::request(terms))
    }

    fn batch(base_offset: i64, compression: Compression, values: [&[u8]; 2]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression,
            base_offset: kalda_model::Offset(base_offset),
            ..BatchOptions::default()
        });
        values.into_iter().for_each(|value| builder.append(1, None, Some(value), &[]));
        builder.build().unwrap().to_vec()
    }

    #[test]
    fn a_batch_with_a_schema_id_in_a_header_is_kept() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let header = kalda_records::NewHeader { key: "__value_schema_id", value: Some(&[1; 17]) };
        builder.append(1, None, Some(b"\x02"), &[header]);
        let batch = builder.build().unwrap().to_vec();
        assert_eq!(search("paid").unwrap().reduce(&batch, usize::MAX), batch);
    }

    #[test]
    fn a_damaged_batch_reaches_the_consumer() {
        let mut damaged = batch(0, Compression::None, [b"open", b"paid"]);
        let last_letter = damaged.len() - 2;
        damaged[last_letter] ^= 1;
        assert_eq!(search("paid").unwrap().reduce(&damaged, usize::MAX), damaged);
    }

    #[test]
    fn batches_without_a_match_lose_their_records() {
        let found = batch(2, Compression::Zstd, [b"open", b"PAID"]);
        let with_schema = batch(4, Compression::None, [b"open", b"\0\0\0\0\x01"]);
        let all =
            [batch(0, Compression::None, [b"open", b"open"]), found.clone(), with_schema.clone()];
        let reduced = search("paid").unwrap().reduce(&all.concat(), usize::MAX);
        let first = BatchView::new(&reduced).unwrap();
        assert!(first.is_intact());
        assert_eq!((first.count(), first.next_offset().0), (0, 2));
        assert_eq!(&reduced[first.size()..], [found, with_schema].concat());
        assert!(search(" ").is_none() && search("$.[").is_none());
        assert!(LeaderSearch::parse("header:trace=ABC").is_none(), "another language");
    }
}
