//! The records in the directory of a replica, for `topic import --log-dir`. It reads the segments
//! themselves, because the cluster may not know the partition any more.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::vec::IntoIter;

use bytes::Bytes;
use kalda_client::Record;
use kalda_inspect::schema_ids::Origin;
use kalda_model::TopicPartition;
use kalda_records::{BatchView, ControlType, RecordIter};

use super::journaled::{Journaled, Part};
use super::line::{Entry, Shape};
use crate::connect::properties_file;
use crate::failure::{Failure, Outcome};
use crate::kafka::dump_log::segment::{Reader, payload};
use crate::set_aside::partition_of;

/// A transaction: the producer and its first offset, and the offset of its end.
type Aborted = Vec<(i64, i64, i64)>;

/// A replica that is being read.
pub(super) struct Replica {
    partition: TopicPartition,
    /// The id of the cluster of its log directory.
    cluster: Option<String>,
    segments: IntoIter<PathBuf>,
    current: Option<Reader<BufReader<File>>>,
    /// The number of batches to read from the segments, and those that follow them.
    stored_left: u64,
    journaled: IntoIter<Vec<u8>>,
    aborted: Aborted,
    batch: IntoIter<Entry>,
    pub(super) records: u64,
    pub(super) oldest_ms: Option<i64>,
}

impl Replica {
    /// Opens the directory, and finds the transactions that were not committed.
    pub(super) fn open(dir: &str, part: Part) -> Outcome<Self> {
        let path = Path::new(dir);
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let partition = partition_of(path).or_else(|| TopicPartition::from_directory_name(name));
        let partition = partition.ok_or_else(|| {
            Failure::usage(format!("--log-dir: {dir} is not the directory of a partition"))
        })?;
        let entries = std::fs::read_dir(path).map_err(|error| failed(path, &error))?;
        let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
        let mut segments: Vec<PathBuf> =
            paths.filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
        // Their names are their first offsets, with leading zeros.
        segments.sort();
        let journaled = Journaled::read(path, partition.partition, part);
        let mut journaled = journaled.map_err(|error| failed(path, &error))?;
        let mut scan = Scan::default();
        for segment in &segments {
            let mut reader = open(segment)?;
            while let Some(bytes) = reader.next_batch().map_err(|error| failed(segment, &error))? {
                let batch = BatchView::new(&bytes)
                    .map_err(|error| Failure::Message(format!("{partition}: {error}")))?;
                // A power failure tears the end that the journal has.
                if Some(segment) == segments.last()
                    && journaled.continues_at(scan.end)
                    && !batch.is_intact()
                {
                    break;
                }
                journaled.on_stored(&batch);
                scan.add(&batch, &partition)?;
            }
        }
        if part == Part::Quarantined {
            scan = Scan::default();
        }
        let (stored_left, journaled) = (scan.batches, journaled.finish(part));
        for batch in journaled.iter().flat_map(|bytes| BatchView::new(bytes)) {
            if batch.base_offset().0 != scan.end {
                scan.on_gap();
            }
            scan.add(&batch, &partition)?;
        }
        let meta = properties_file(&format!("{dir}/../meta.properties")).unwrap_or_default();
        Ok(Self {
            partition,
            cluster: meta.get("cluster.id").map(str::to_owned),
            segments: segments.into_iter(),
            current: None,
            stored_left,
            journaled: journaled.into_iter(),
            records: scan.records,
            oldest_ms: scan.oldest_ms,
            aborted: scan.finish(),
            batch: Vec::new().into_iter(),
        })
    }

    /// What a topic for these records needs.
    pub(super) fn shape(&self) -> Shape {
        let TopicPartition { topic, partition } = &self.partition;
        let (topic, partitions) = (topic.to_string(), partition + 1);
        let origin = Origin::of_cluster(self.cluster.clone());
        Shape { topic, partitions, configs: BTreeMap::new(), is_counted: false, origin }
    }

    /// The next record.
    pub(super) fn next(&mut self) -> Outcome<Option<Entry>> {
        loop {
            if let Some(entry) = self.batch.next() {
                return Ok(Some(entry));
            }
            if self.stored_left == 0 {
                let Some(bytes) = self.journaled.next() else { return Ok(None) };
                self.batch = self.entries(&bytes)?.into_iter();
                continue;
            }
            let Some(reader) = &mut self.current else {
                let Some(segment) = self.segments.next() else { return Ok(None) };
                self.current = Some(open(&segment)?);
                continue;
            };
            match reader.next_batch()? {
                Some(bytes) => {
                    self.stored_left -= 1;
                    self.batch = self.entries(&bytes)?.into_iter();
                }
                None => self.current = None,
            }
        }
    }

    fn entries(&self, bytes: &[u8]) -> Outcome<Vec<Entry>> {
        let damaged = |why: String| Failure::Message(format!("{}: {why}", self.partition));
        let batch = BatchView::new(bytes).map_err(|error| damaged(error.to_string()))?;
        let (producer, at) = (batch.producer_id().0, batch.base_offset().0);
        let is_aborted =
            |(of, from, to): &(i64, i64, i64)| *of == producer && (*from..*to).contains(&at);
        let is_hidden = batch.is_transactional() && self.aborted.iter().any(is_aborted);
        if batch.is_control() || is_hidden {
            return Ok(Vec::new());
        }
        let plain = payload(&batch)?;
        let mut entries = Vec::new();
        for record in RecordIter::new(&plain, &batch.header()) {
            let record = record.map_err(|error| damaged(error.to_string()))?;
            let copy = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
            let headers = record.headers().map_while(Result::ok);
            let headers = headers
                .map(|it| (String::from_utf8_lossy(it.key).into_owned(), copy(it.value)))
                .collect();
            let timestamp = Some(record.timestamp).filter(|timestamp| *timestamp >= 0);
            let (key, value) = (copy(record.key), copy(record.value));
            let partition = Some(self.partition.partition);
            let topic = String::new();
            let copied = Record { topic, partition, key, value, headers, timestamp };
            entries.push(Entry { offset: record.offset.0, record: copied });
        }
        Ok(entries)
    }
}

/// Finds the transactions whose records a reader of committed records does not see.
#[derive(Default)]
struct Scan {
    batches: u64,
    /// The offset behind the last batch.
    end: i64,
    records: u64,
    /// The lowest of the batches' latest timestamps.
    oldest_ms: Option<i64>,
    open: BTreeMap<i64, i64>,
    aborted: Aborted,
}

impl Scan {
    fn add(&mut self, batch: &BatchView<'_>, partition: &TopicPartition) -> Outcome {
        if batch.header().is_placeholder() {
            return Err(is_diskless(partition));
        }
        (self.batches, self.end) = (self.batches + 1, batch.next_offset().0);
        let (producer, at) = (batch.producer_id().0, batch.base_offset().0);
        if !batch.is_control() {
            self.records += u64::try_from(batch.count()).unwrap_or_default();
            let latest_ms = Some(batch.max_timestamp()).filter(|ms| *ms >= 0 && batch.count() > 0);
            self.oldest_ms = latest_ms.into_iter().chain(self.oldest_ms).min();
            if batch.is_transactional() {
                self.open.entry(producer).or_insert(at);
            }
            return Ok(());
        }
        let plain = payload(batch)?;
        let first = RecordIter::new(&plain, &batch.header()).next().and_then(Result::ok);
        let kind = first.and_then(|record| ControlType::from_key(record.key.unwrap_or_default()));
        let begun = self.open.remove(&producer);
        if let (Some(ControlType::Abort), Some(begun)) = (kind, begun) {
            self.aborted.push((producer, begun, at));
        }
        Ok(())
    }

    /// The missing batches may have aborted the open transactions.
    fn on_gap(&mut self) {
        let open = std::mem::take(&mut self.open).into_iter();
        self.aborted.extend(open.map(|(producer, at)| (producer, at, self.end)));
    }

    /// Transactions without an end were not committed.
    fn finish(mut self) -> Aborted {
        self.aborted.extend(self.open.iter().map(|(producer, at)| (*producer, *at, i64::MAX)));
        self.aborted
    }
}

/// Only brokers can turn a placeholder into its records.
fn is_diskless(partition: &TopicPartition) -> Failure {
    Failure::Message(format!(
        "{partition} is diskless: the directory has only placeholders, and the records are in the object store. Nothing was imported. Put the directory back into the log directory of its stopped broker, and read the topic there"
    ))
}

fn open(segment: &Path) -> Outcome<Reader<BufReader<File>>> {
    Reader::open(segment).map_err(|error| failed(segment, &error))
}

fn failed(path: &Path, error: &std::io::Error) -> Failure {
    Failure::Message(format!("{}: {error}", path.display()))
}
