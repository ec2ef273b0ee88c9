//! Merges the old partitions into the staging topic, in the order of their timestamps.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset};
use kalda_records::{BatchBuilder, BatchOptions, Compression, RecordView, TimestampType, stamp};
use tokio::time::Instant;

use super::keys::Keys;
use super::route::{Checkpoint, Positions, Prefix, Route};
use super::source::{Grain, Source};
use crate::import::{Import, empty_batch, view};
use crate::restore::each_record;
use crate::{Error, Result};

/// The size up to which single records are put into one batch again: `batch.size` of Java's producer.
const BATCH_BYTES: usize = 16 * 1024;
/// The batches of finished partitions that wait to share requests.
const PENDING_BYTES_MAX: usize = 8 * 1024 * 1024;

pub(super) struct Merge {
    route: Route,
    sources: Vec<Source>,
    targets: Vec<Target>,
    /// One after each cut, and first one without records.
    pub(super) checkpoints: Vec<Checkpoint>,
    pub(super) counts: Counts,
    pub(super) watch: Option<Watch>,
    /// When the ends of the last cut were requested, or when the merge began.
    pub(super) looked: Instant,
}

/// Sees each record in the order of the copy.
pub(super) struct Watch {
    pub(super) keys: Keys,
    pub(super) prefixes: Vec<Prefix>,
}

/// The records that are copied.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) records: u64,
    /// Those whose key has decided their partition.
    pub(super) hashed: u64,
}

/// The codec and the append time of a batch.
type Format = (Compression, Option<i64>);

#[derive(Default)]
struct Target {
    /// `None` in a trial.
    import: Option<Import>,
    /// The batch that takes the next records.
    open: Option<(BatchBuilder, Format)>,
    /// The batches that the import does not have yet.
    closed: Vec<Bytes>,
    bytes: u64,
    end: i64,
}

impl Merge {
    /// Lets each new partition begin at `first_offset`.
    pub(super) async fn begin(
        route: Route,
        sources: Vec<Source>,
        mut imports: Vec<Import>,
        first_offset: i64,
    ) -> Result<Self> {
        for import in &mut imports {
            import.push(empty_batch(first_offset - 1)).await?;
        }
        Import::flush_all(imports.iter_mut().collect(), first_offset).await?;
        let target =
            |import| Target { import: Some(import), end: first_offset, ..Target::default() };
        let targets = imports.into_iter().map(target).collect();
        Ok(Self::new(route, sources, targets))
    }

    /// A merge that writes nothing.
    pub(super) fn for_trial(route: Route, sources: Vec<Source>) -> Self {
        Self::new(route, sources, (0..route.new_count).map(|_| Target::default()).collect())
    }

    fn new(route: Route, sources: Vec<Source>, targets: Vec<Target>) -> Self {
        let (checkpoints, counts, watch) = Default::default();
        let looked = Instant::now();
        let mut merge = Self { route, sources, targets, checkpoints, counts, watch, looked };
        merge.add_checkpoint();
        merge
    }

    /// The size of each new partition.
    pub(super) fn bytes(&self) -> Vec<u64> {
        self.targets.iter().map(|it| it.bytes).collect()
    }

    /// Whether an offset from these on had no record, in a partition of which something is copied.
    pub(super) fn has_gap_from(&self, from: &Positions) -> bool {
        self.sources
            .iter()
            .zip(from)
            .any(|(source, from)| source.gap_end > *from && source.read_end > 0)
    }

    pub(super) fn last(&self) -> &Checkpoint {
        self.checkpoints.last().expect("there is a first one")
    }

    /// [`Source::written_end`] of each old partition.
    pub(super) fn written_ends(&self) -> Positions {
        self.sources.iter().map(Source::written_end).collect()
    }

    /// Copies the records below `cut`, or below the first open transaction of a partition.
    pub(super) async fn advance(&mut self, cut: &Positions) -> Result<()> {
        for family in 0..self.route.families() {
            let mut next = BinaryHeap::new();
            for at in self.route.sources(family) {
                next.extend(self.sources[at].peek(cut[at]).await?.map(|time| Reverse((time, at))));
            }
            while let Some(Reverse((_, at))) = next.pop() {
                for target in self.take(at, cut[at]).map_err(Error::Refused)? {
                    self.targets[target].send().await?;
                }
                next.extend(self.sources[at].peek(cut[at]).await?.map(|time| Reverse((time, at))));
            }
            for target in &mut self.targets {
                target.close().map_err(Error::Refused)?;
                target.send().await?;
            }
            self.flush_from(PENDING_BYTES_MAX).await?;
        }
        self.flush_from(0).await?;
        if self.sources.iter().zip(&self.last().copied).any(|(it, copied)| it.copied != *copied) {
            self.add_checkpoint();
        }
        Ok(())
    }

    /// Gives each new partition the last sequence numbers of the producers that the old one with its
    /// index knows. Then it ends the copy with an empty batch.
    pub(super) async fn finish(&mut self, producers: &[BTreeSet<i64>]) -> Result<()> {
        for ((target, source), known) in self.targets.iter_mut().zip(&self.sources).zip(producers) {
            for batch in known.iter().filter_map(|id| source.producers.get(id)).flatten() {
                let mut moved = batch.to_vec();
                stamp(&mut moved, Offset(target.end), LeaderEpoch::UNKNOWN);
                target.push(moved.into()).await?;
            }
            target.push(empty_batch(target.end)).await?;
        }
        self.flush_from(0).await?;
        self.add_checkpoint();
        Ok(())
    }

    /// Lets the leaders commit the closed batches, if these have so many bytes.
    async fn flush_from(&mut self, bytes_min: usize) -> Result<()> {
        let imports = self.targets.iter_mut().filter_map(|target| target.import.as_mut());
        let imports = Vec::from_iter(imports.filter(|import| import.pending_bytes() > 0));
        match imports.iter().map(|import| import.pending_bytes()).sum::<usize>() >= bytes_min {
            true => Import::flush_all(imports, 0).await,
            false => Ok(()),
        }
    }

    /// Appends the records of the next batch below `cut` to their new partitions, and returns these.
    fn take(&mut self, at: usize, cut: i64) -> std::result::Result<BTreeSet<usize>, String> {
        let (route, source) = (self.route, &mut self.sources[at]);
        let bytes = source.batches.front().expect("a batch was peeked at").clone();
        let batch = view(&bytes);
        let has_append_time = batch.timestamp_type() == TimestampType::LogAppendTime;
        let format = (source.codec(&batch), has_append_time.then(|| batch.max_timestamp()));
        let (wanted, mut targets) = (source.copied..cut, BTreeSet::new());
        each_record(&batch, |record| {
            if !wanted.contains(&record.offset.0) {
                return Ok(true);
            }
            let Some(target) = route.target(at, record.key) else {
                return Err(format!(
                    "the key at offset {} of {} is not where {} puts it; name the hash of the producers with --partitioner",
                    record.offset,
                    source.name,
                    route.partitioner.name()
                ));
            };
            if let Some(Watch { keys, prefixes }) = &mut self.watch {
                keys.on_record([at, target], &record);
                prefixes.iter_mut().for_each(|it| it.on_record(at, record.offset.0));
            }
            source.read_end = record.offset.0 + 1;
            self.counts.records += 1;
            self.counts.hashed +=
                u64::from(route.families() < route.new_count && record.key.is_some());
            targets.insert(target);
            self.targets[target].append(record, format, source.grain).map(|()| true)
        })?;
        source.copied = batch.next_offset().0.min(cut).max(source.copied);
        if batch.next_offset().0 <= cut {
            source.batches.pop_front();
        }
        if source.grain == Grain::Batches {
            targets.iter().try_for_each(|it| self.targets[*it].close())?;
        }
        Ok(targets)
    }

    fn add_checkpoint(&mut self) {
        self.checkpoints.push(Checkpoint {
            read_ends: self.sources.iter().map(|it| it.read_end).collect(),
            copied: self.sources.iter().map(|it| it.copied).collect(),
            new_ends: self.targets.iter().map(|it| it.end).collect(),
        });
    }
}

impl Target {
    fn append(
        &mut self,
        mut record: RecordView<'_>,
        format: Format,
        grain: Grain,
    ) -> std::result::Result<(), String> {
        let size = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        if self.open.as_ref().is_some_and(|(builder, open)| {
            *open != format
                || grain == Grain::Records && builder.size_uncompressed() + size > BATCH_BYTES
        }) {
            self.close()?;
        }
        let ((compression, append_time), base_offset) = (format, Offset(self.end));
        // The new batch has no producer: its sequence numbers belong to the old partition.
        let options = BatchOptions { compression, append_time, base_offset, ..Default::default() };
        let (builder, _) = self.open.get_or_insert_with(|| (BatchBuilder::new(options), format));
        record.offset = base_offset;
        builder.append_record(&record);
        self.end += 1;
        Ok(())
    }

    fn close(&mut self) -> std::result::Result<(), String> {
        let built = self.open.take().map(|(builder, _)| builder.build()).transpose();
        self.closed.extend(built.map_err(|error| error.to_string())?);
        Ok(())
    }

    /// No batch may be open.
    async fn push(&mut self, batch: Bytes) -> Result<()> {
        self.end = view(&batch).next_offset().0;
        self.closed.push(batch);
        self.send().await
    }

    async fn send(&mut self) -> Result<()> {
        for batch in std::mem::take(&mut self.closed) {
            self.bytes += batch.len() as u64;
            if let Some(import) = &mut self.import {
                import.push(batch).await?;
            }
        }
        Ok(())
    }
}
