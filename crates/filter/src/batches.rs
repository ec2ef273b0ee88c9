//! Applies a filter to the batches of a fetch. The result is what compaction could have left.

use kalda_model::Offset;
use kalda_records::{
    BatchBuilder, BatchIter, BatchOptions, BatchView, EndTxnMarker, Rebuilder, RecordStream,
    emptied,
};
use kalda_schemas::Catalog;

use crate::{Filter, NoSchema};

/// After this many decompressed bytes, the rest is left for the next fetch.
const PLAIN_BYTES_MAX: usize = 16 << 20;

/// A batch is damaged, so its records can neither be shown nor skipped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Undecodable;

/// A batch that the filter cannot test yet. Neither it nor a later one is shown or skipped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    /// The first offset of the batch.
    pub batch: Offset,
    /// The record that names the schema.
    pub record: Offset,
    /// What the filter waits for.
    pub schema: NoSchema,
}

/// What moves a consumer past the last records of a fetch, if they do not match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// The header of the last batch, as after compaction. librdkafka takes a response without records for a
    /// batch that was too large, and fails after ten of them (`rd_kafka_msgset_reader_run` in
    /// <https://github.com/confluentinc/librdkafka/blob/master/src/rdkafka_msgset_reader.c>).
    Header,
    /// A transaction marker without a producer, at the last offset. librdkafka also commits past it. But
    /// some clients would give it to their application.
    Marker,
    /// Nothing, for clients that fail on both. The caller must remember [`Shown::read_end`] for them.
    Nothing,
}

/// What a filter has passed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Shown {
    /// Whole batches.
    pub batches: Vec<u8>,
    /// The offsets of their records, without those of markers.
    pub offsets: Vec<Offset>,
    /// The offset after the last batch that [`Filter::apply`] has tested.
    pub read_end: Option<Offset>,
    /// Set if the filter has stopped because it lacks a schema.
    pub wait: Option<Wait>,
    /// The offset after the last batch that is shown.
    end: Option<Offset>,
}

impl Filter {
    /// Leaves out the records of a batch that are deleted or that the reader has passed. A consumer with a position
    /// below the start of the log would not skip them. And no batch may end below the offset of the fetch: Sarama
    /// skips an offset for it (`parseRecords` in <https://github.com/IBM/sarama/blob/main/consumer.go>).
    #[must_use]
    pub fn starting_at(mut self, start: Offset) -> Self {
        self.start = start;
        self
    }

    /// The matching records and the markers of the first batches, and an ending after which the consumer
    /// continues.
    ///
    /// # Errors
    /// The first batch is damaged, or has a compressed record of more than `record_bytes_max`.
    pub fn apply(
        &self,
        mut batches: &[u8],
        catalog: &dyn Catalog,
        record_bytes_max: usize,
        ending: Ending,
    ) -> Result<Shown, Undecodable> {
        let (mut shown, mut last, mut plain_bytes) = (Shown::default(), None, 0);
        while !batches.is_empty() && plain_bytes < PLAIN_BYTES_MAX {
            let added = BatchView::new(batches).map_err(|_| Undecodable).and_then(|batch| {
                Ok((batch, self.add(&batch, catalog, record_bytes_max, ending, &mut shown)?))
            });
            let (batch, len) = match added {
                Err(error) if last.is_none() => return Err(error),
                Err(_) => break,
                Ok(_) if shown.wait.is_some() => break,
                Ok(added) => added,
            };
            last = Some(batch);
            plain_bytes += len;
            batches = &batches[batch.size()..];
        }
        shown.read_end = last.map(|last| last.next_offset());
        if let Some(last) = last.filter(|last| shown.end != Some(last.next_offset())) {
            shown.batches.extend(match ending {
                Ending::Header => emptied(&last),
                Ending::Nothing => Default::default(),
                Ending::Marker => marker_at_end_of(&last).build().map_err(|_| Undecodable)?,
            });
        }
        Ok(shown)
    }

    /// Adds the matching records of all batches to `shown`. For share groups, which cannot leave a rest
    /// for the next fetch.
    ///
    /// # Errors
    /// A batch is damaged. The records of the others are added.
    pub fn apply_to_all(
        &self,
        batches: &[u8],
        catalog: &dyn Catalog,
        record_bytes_max: usize,
        shown: &mut Shown,
    ) -> Result<(), Undecodable> {
        let mut result = Ok(());
        for batch in BatchIter::new(batches) {
            if shown.wait.is_some() {
                break;
            }
            let added = self.add(
                &batch.map_err(|_| Undecodable)?,
                catalog,
                record_bytes_max,
                Ending::Header,
                shown,
            );
            result = result.and(added.map(drop));
        }
        result
    }

    /// Adds what is shown of a batch. Returns the size of its records.
    fn add(
        &self,
        batch: &BatchView<'_>,
        catalog: &dyn Catalog,
        record_bytes_max: usize,
        ending: Ending,
        shown: &mut Shown,
    ) -> Result<usize, Undecodable> {
        // A new checksum would hide the damage.
        if !batch.is_intact() {
            return Err(Undecodable);
        }
        if batch.is_control() {
            shown.add(batch.bytes(), batch.next_offset());
            return Ok(0);
        }
        if batch.count() == 0 {
            return Ok(0);
        }
        let mut records = RecordStream::new(batch, record_bytes_max).map_err(|_| Undecodable)?;
        let mut rest = Rebuilder::new(BatchOptions::like(batch));
        let (mut next, mut offsets) = (batch.base_offset(), Vec::new());
        let (mut matched, mut plain_bytes) = (0, 0);
        while let Some(record) = records.read().map_err(|_| Undecodable)? {
            if !(next..batch.next_offset()).contains(&record.offset) {
                return Err(Undecodable);
            }
            next = record.offset.plus(1);
            plain_bytes += record.size() + size_of::<Offset>();
            if record.offset < self.start {
                continue;
            }
            let kept = self.matches(&record, catalog).and_then(|is_match| {
                matched += i32::from(is_match);
                if is_match { Ok(Some(record)) } else { self.tombstone(&record, catalog) }
            });
            match kept {
                Ok(Some(kept)) => {
                    rest.append(&kept).map_err(|_| Undecodable)?;
                    offsets.push(record.offset);
                }
                Ok(None) => {}
                Err(schema) => {
                    let (batch, record) = (batch.base_offset(), record.offset);
                    shown.wait = Some(Wait { batch, record, schema });
                    return Ok(plain_bytes);
                }
            }
        }
        if matched == batch.count() {
            shown.add(batch.bytes(), batch.next_offset());
        } else if let Some(last_match) = offsets.last() {
            let mut end = last_match.plus(1);
            if ending != Ending::Marker {
                rest.builder().set_last_offset_delta(batch.last_offset_delta());
                end = batch.next_offset();
            }
            shown.add(&rest.build().map_err(|_| Undecodable)?, end);
        }
        shown.offsets.append(&mut offsets);
        Ok(plain_bytes)
    }
}

impl Shown {
    fn add(&mut self, batch: &[u8], end: Offset) {
        self.batches.extend_from_slice(batch);
        self.end = Some(end);
    }
}

fn marker_at_end_of(batch: &BatchView<'_>) -> BatchBuilder {
    let mut builder = BatchBuilder::new(BatchOptions {
        is_transactional: true,
        is_control: true,
        base_offset: batch.last_offset(),
        leader_epoch: batch.leader_epoch(),
        ..BatchOptions::default()
    });
    let marker = EndTxnMarker { committed: true, coordinator_epoch: 0 };
    builder.append(batch.max_timestamp(), Some(&marker.key()), Some(&marker.value()), &[]);
    builder
}

#[cfg(test)]
mod tests {
    use kalda_records::{BATCH_OVERHEAD, NewHeader, RecordView, crc32c};
    use kalda_schemas::NoCatalog;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;
    use kalda_records::Compression;

    fn batch(base: i64, compression: Compression, keys: &[&str]) -> Vec<u8> {
        let options = BatchOptions { base_offset: Offset(base), compression, ..Default::default() };
        let mut batch = BatchBuilder::new(options);
        keys.iter().for_each(|key| batch.append(1, Some(key.as_bytes()), Some(b"v"), &[]));
        batch.build().unwrap().to_vec()
    }

    fn apply(batches: &[Vec<u8>]) -> Result<Vec<(i64, i64, i32)>, Undecodable> {
        ended(batches, Ending::Header)
    }

    fn ended(batches: &[Vec<u8>], ending: Ending) -> Result<Vec<(i64, i64, i32)>, Undecodable> {
        let shown =
            Filter::parse("key=a").unwrap().apply(&batches.concat(), &NoCatalog, 99, ending)?;
        let shown = BatchIter::new(&shown.batches)
            .map(Result::unwrap)
            .inspect(|it| assert!(it.is_intact()));
        Ok(shown.map(|it| (it.base_offset().0, it.next_offset().0, it.count())).collect())
    }

    #[test]
    fn batches_keep_their_offsets_and_the_last_one_its_header() {
        let all = [
            batch(0, Compression::None, &["b"]),
            batch(1, Compression::Zstd, &["b", "a", "b"]),
            batch(4, Compression::Gzip, &["a"]),
            batch(5, Compression::None, &["b"]),
            batch(6, Compression::Lz4, &["b", "b"]),
        ];
        assert_eq!(apply(&all), Ok(vec![(1, 4, 1), (4, 5, 1), (6, 8, 0)]));
        assert_eq!(apply(&all[..3]), Ok(vec![(1, 4, 1), (4, 5, 1)]));
        assert_eq!(ended(&all, Ending::Nothing), Ok(vec![(1, 4, 1), (4, 5, 1)]));
        assert_eq!(ended(&all, Ending::Marker), Ok(vec![(1, 3, 1), (4, 5, 1), (7, 8, 1)]));
        assert_eq!(ended(&all[..3], Ending::Marker), Ok(vec![(1, 3, 1), (4, 5, 1)]));
        assert_eq!(ended(&all[..2], Ending::Marker), Ok(vec![(1, 3, 1), (3, 4, 1)]));
    }

    #[test]
    fn a_value_that_stops_matching_deletes_its_key_on_request() {
        let filter = Filter::parse("-key=hidden $.region=eu else=tombstone").unwrap();
        for keys in [&["a"][..], &["a", "hidden"]] {
            let batch = batch(0, Compression::None, keys);
            let shown = filter.apply(&batch, &NoCatalog, 99, Ending::Header).unwrap();
            let records = BatchView::new(&shown.batches).unwrap().records().map(Result::unwrap);
            assert_eq!(Vec::from_iter(records), [RecordView::tombstone(Offset(0), 1, Some(b"a"))]);
        }
    }

    #[test]
    fn records_below_the_start_of_the_log_are_not_shown() {
        let batch = batch(0, Compression::None, &["a", "b", "a"]);
        for (start, offsets) in [(0, vec![0, 2]), (1, vec![2]), (3, vec![])] {
            let filter = Filter::parse("key=a").unwrap().starting_at(Offset(start));
            let shown = filter.apply(&batch, &NoCatalog, 99, Ending::Header).unwrap();
            let records = BatchView::new(&shown.batches).unwrap().records();
            assert_eq!(Vec::from_iter(records.map(|it| it.unwrap().offset.0)), offsets);
        }
    }

    #[test]
    fn no_batch_ends_below_the_offset_of_the_fetch() {
        let (filter, batch) =
            (Filter::parse("key=a").unwrap(), batch(0, Compression::None, &["a", "b"]));
        for (offset, bases) in [(0, vec![0, 1]), (1, vec![1])] {
            let filter = filter.clone().starting_at(Offset(offset));
            let shown = filter.apply(&batch, &NoCatalog, 99, Ending::Marker).unwrap();
            let sent = BatchIter::new(&shown.batches).map(|it| it.unwrap().base_offset().0);
            assert_eq!(Vec::from_iter(sent), bases);
        }
    }

    #[test]
    fn a_share_group_gets_the_records_around_a_damaged_batch() {
        let mut damaged = batch(2, Compression::None, &["a"]);
        *damaged.last_mut().unwrap() ^= 1;
        let all =
            [batch(0, Compression::Lz4, &["b", "a"]), damaged, batch(3, Compression::None, &["a"])];
        let (filter, mut shown) = (Filter::parse("key=a").unwrap(), Shown::default());
        let result = filter.apply_to_all(&all.concat(), &NoCatalog, 99, &mut shown);
        assert_eq!((result, shown.offsets), (Err(Undecodable), vec![Offset(1), Offset(3)]));
    }

    #[test]
    fn what_cannot_be_tested_is_neither_shown_nor_skipped() {
        let mut damaged = batch(1, Compression::None, &["a", "b"]);
        *damaged.last_mut().unwrap() ^= 1;
        for bad in [damaged, batch(1, Compression::Gzip, &[&"b".repeat(500)])] {
            assert_eq!(apply(std::slice::from_ref(&bad)), Err(Undecodable));
            assert_eq!(apply(&[batch(0, Compression::None, &["b"]), bad]), Ok(vec![(0, 1, 0)]));
        }
    }

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::with_cases(500) })]

        /// The checksum is right, so the changed bytes are read.
        #[test]
        fn a_view_shows_the_records_that_match_one_by_one(
            text in r"-?(key=a|key\^=|header:h=1|time>=5|\$\.n[=<>~][1a]|\$\.\*\[0\])",
            records in prop::collection::vec((any::<i64>(), "[ab]", r#"\{"n":(1|2|"a"|\[1\])\}"#), 1..5),
            changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3),
        ) {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            for (time, key, value) in &records {
                let header = [NewHeader { key: "h", value: Some(&value.as_bytes()[5..6]) }];
                batch.append(*time, Some(key.as_bytes()), Some(value.as_bytes()), &header);
            }
            let mut batch = batch.build().unwrap().to_vec();
            changes.iter().for_each(|(at, byte)| *at.get_mut(&mut batch[BATCH_OVERHEAD..]) = *byte);
            let crc = crc32c(&batch[21..]);
            batch[17..21].copy_from_slice(&crc.to_be_bytes());
            let filter = Filter::parse(&text).unwrap();
            let Ok(shown) = filter.apply(&batch, &NoCatalog, 99, Ending::Header) else {
                prop_assert!(!changes.is_empty());
                return Ok(());
            };
            if shown.wait.is_some() {
                prop_assert!(!changes.is_empty() && shown.batches.is_empty());
                return Ok(());
            }
            let records = |bytes| BatchView::new(bytes).unwrap().records().map(Result::unwrap);
            let matching = records(&batch).filter(|it| filter.matches(it, &NoCatalog) == Ok(true));
            prop_assert_eq!(Vec::from_iter(records(&shown.batches)), Vec::from_iter(matching));
        }
    }
}
