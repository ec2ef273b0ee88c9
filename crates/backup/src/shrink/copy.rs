//! Merges the old partitions into the staging topic, in the order of their timestamps.

use std::cmp::Reverse;
use std::collections::btree_map::{BTreeMap, Entry};
use std::collections::{BTreeSet, BinaryHeap};

use bytes::Bytes;
use kalda_model::{LeaderEpoch, Offset};
use kalda_records::{BatchBuilder, BatchOptions, BatchView, TimestampType, stamp};

use super::route::{Checkpoint, Positions, Route};
use super::source::Source;
use crate::import::{Import, empty_batch, view};
use crate::restore::each_record;
use crate::{Error, Result};

pub(super) struct Merge {
    route: Route,
    sources: Vec<Source>,
    targets: Vec<Target>,
    /// One after each cut, and first one without records.
    pub(super) checkpoints: Vec<Checkpoint>,
    pub(super) counts: Counts,
}

/// The records that are copied.
#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) records: u64,
    /// Those whose key has decided their partition.
    pub(super) hashed: u64,
}

struct Target {
    import: Import,
    end: i64,
    /// The end of what the leader has acknowledged.
    flushed: i64,
}

impl Merge {
    /// Lets each new partition begin at `first_offset`.
    pub(super) async fn begin(
        route: Route,
        sources: Vec<Source>,
        imports: Vec<Import>,
        first_offset: i64,
    ) -> Result<Self> {
        let mut targets = Vec::new();
        for mut import in imports {
            import.push(empty_batch(first_offset - 1)).await?;
            import.flush(first_offset).await?;
            targets.push(Target { import, end: first_offset, flushed: first_offset });
        }
        let mut merge =
            Self { route, sources, targets, checkpoints: Vec::new(), counts: Counts::default() };
        merge.add_checkpoint();
        Ok(merge)
    }

    pub(super) fn last(&self) -> &Checkpoint {
        self.checkpoints.last().expect("there is a first one")
    }

    /// Copies the records below `cut`, or below the first open transaction of a partition.
    pub(super) async fn advance(&mut self, cut: &Positions) -> Result<()> {
        for family in 0..self.route.families() {
            let mut next = BinaryHeap::new();
            for at in self.route.sources(family) {
                next.extend(self.sources[at].peek(cut[at]).await?.map(|time| Reverse((time, at))));
            }
            while let Some(Reverse((_, at))) = next.pop() {
                for (target, batch) in self.take(at, cut[at]).map_err(Error::Refused)? {
                    self.targets[target].push(batch).await?;
                }
                next.extend(self.sources[at].peek(cut[at]).await?.map(|time| Reverse((time, at))));
            }
            for target in &mut self.targets {
                target.flush().await?;
            }
        }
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
            target.flush().await?;
        }
        self.add_checkpoint();
        Ok(())
    }

    /// Splits the records of the next batch below `cut` into a batch for each new partition.
    fn take(&mut self, at: usize, cut: i64) -> std::result::Result<Vec<(usize, Bytes)>, String> {
        let (route, source) = (self.route, &mut self.sources[at]);
        let bytes = source.batches.front().expect("a batch was peeked at").clone();
        let batch = view(&bytes);
        let mut parts: BTreeMap<usize, (BatchBuilder, i64)> = BTreeMap::new();
        let wanted = source.copied..cut;
        each_record(&batch, |mut record| {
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
            let (builder, next) = match parts.entry(target) {
                Entry::Occupied(part) => part.into_mut(),
                Entry::Vacant(part) => {
                    let end = self.targets[target].end;
                    part.insert((builder_like(&batch, end), end))
                }
            };
            source.read_end = record.offset.0 + 1;
            self.counts.records += 1;
            self.counts.hashed +=
                u64::from(route.families() < route.new_count && record.key.is_some());
            (record.offset, *next) = (Offset(*next), *next + 1);
            builder.append_record(&record);
            Ok(true)
        })?;
        source.copied = batch.next_offset().0.min(cut).max(source.copied);
        if batch.next_offset().0 <= cut {
            source.batches.pop_front();
        }
        let built = parts.into_iter().map(|(target, (builder, _))| Ok((target, builder.build()?)));
        built.collect::<std::io::Result<_>>().map_err(|error| error.to_string())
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
    async fn push(&mut self, batch: Bytes) -> Result<()> {
        self.end = view(&batch).next_offset().0;
        self.import.push(batch).await
    }

    async fn flush(&mut self) -> Result<()> {
        if self.flushed < self.end {
            self.import.flush(0).await?;
            self.flushed = self.end;
        }
        Ok(())
    }
}

/// The new batch has no producer: its sequence numbers belong to the old partition.
fn builder_like(old: &BatchView<'_>, base_offset: i64) -> BatchBuilder {
    let has_append_time = old.timestamp_type() == TimestampType::LogAppendTime;
    BatchBuilder::new(BatchOptions {
        compression: old.compression().unwrap_or(kalda_records::Compression::None),
        append_time: has_append_time.then(|| old.max_timestamp()),
        base_offset: Offset(base_offset),
        ..BatchOptions::default()
    })
}
