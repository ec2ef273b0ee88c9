//! Copies batches from the leaders into packs, with the Fetch requests of any consumer. It keeps
//! markers and aborted records, and never decodes a record.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{BrokerId, ErrorCode, OffsetSpec, TopicPartition, Uuid};
use kalda_protocol::messages::fetch::PartitionData;
use kalda_records::{BatchIter, EndTxnMarker, MalformedBatch};
use tokio::task::JoinSet;

use super::SaveOptions;
use super::packs::Packs;
use crate::batches::{self, FetchLimits, Position};
use crate::error::{check, refuse, waiting_for};
use crate::leaders::{Leaders, Offsets};
use crate::manifest::{Manifest, PRODUCER_BLOCK, Partition, Piece};
use crate::patience::Patience;
use crate::{Error, Notes, Repository, Result};

const PARTITION_BYTES: i32 = 4 * 1024 * 1024;
const RESPONSE_BYTES: i32 = 8 * 1024 * 1024;
const PARTITIONS_PER_REQUEST: usize = 256;
/// How long a leader may take to find old records, for example in an object store.
const STORE_WAIT: Duration = Duration::from_secs(2);
/// How often the end of a compacted partition moves to the newest records.
const EXTENSIONS: u8 = 2;
/// How often a partition may turn out to be truncated.
const RESTARTS: u8 = 3;

pub(super) struct Copier {
    leaders: Arc<Leaders>,
    repository: Repository,
    manifest: Manifest,
    options: SaveOptions,
    packs: Packs,
    sent: u64,
    /// The number of complete partitions, by the index of their topic.
    complete: Vec<usize>,
}

/// A partition that is being copied.
struct Job {
    name: TopicPartition,
    topic_id: Uuid,
    /// The index of the topic in the manifest.
    topic: usize,
    /// The copy is complete at this offset.
    target: i64,
    is_from_start: bool,
    extensions: u8,
    restarts: u8,
    is_done: bool,
}

impl Copier {
    pub(super) fn new(
        leaders: &Arc<Leaders>,
        repository: &Repository,
        manifest: Manifest,
        options: SaveOptions,
    ) -> Self {
        let packs = Packs::new(repository, manifest.summary.number);
        let (leaders, repository) = (Arc::clone(leaders), repository.clone());
        let complete = vec![0; manifest.topics.len()];
        Self { leaders, repository, manifest, options, packs, sent: 0, complete }
    }

    /// Copies partitions up to these offsets.
    pub(super) async fn copy(&mut self, targets: &Offsets, notes: Notes<'_>) -> Result<()> {
        let mut jobs = self.jobs(targets);
        let mut patience = Patience::default();
        while let Some(first) = jobs.first() {
            let mut failure = waiting_for(format!("the records of {}", first.name));
            let (mut has_progress, mut is_stale) = (false, false);
            for (at, fetched) in self.fetch(&jobs).await {
                let handled = match fetched {
                    Ok(data) => self.on_fetched(&mut jobs[at], data, notes).await,
                    Err(error) => Err(error),
                };
                match handled {
                    Ok(is_further) => has_progress |= is_further,
                    Err(error) if error.is_retriable() => (failure, is_stale) = (error, true),
                    Err(error) => return Err(error),
                }
            }
            if has_progress {
                patience.on_progress();
            } else {
                patience.after(failure).await?;
            }
            if is_stale || !has_progress {
                self.leaders.refresh().await?;
            }
            jobs.retain(|job| !job.is_done && self.leaders.exists(job.topic_id));
        }
        Ok(())
    }

    /// Returns the manifest when all its records are durable.
    pub(super) async fn finish(mut self, notes: Notes<'_>) -> Result<Manifest> {
        self.packs.flush().await?;
        self.leaders.refresh().await?;
        let topics = self.manifest.topics.iter().zip(&self.complete);
        let topics = topics.filter(|(topic, _)| topic.source().is_none());
        for (topic, _) in topics.filter(|(topic, complete)| **complete < topic.partitions.len()) {
            if topic.id.parse().is_ok_and(|id| self.leaders.exists(id)) {
                return refuse(format!("the topic {} was not available; try again", topic.name));
            }
            notes(format!(
                "The topic {} was deleted during the backup, and lacks records.",
                topic.name
            ));
        }
        Ok(self.manifest)
    }

    fn jobs(&self, targets: &Offsets) -> Vec<Job> {
        let mut jobs = Vec::new();
        for (at, topic) in self.manifest.topics.iter().enumerate() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let name = TopicPartition::new(topic.name.as_str(), index);
                let Some(&target) = targets.get(&name) else { continue };
                jobs.push(Job {
                    name,
                    topic_id: topic.id.parse().unwrap_or_default(),
                    topic: at,
                    target,
                    is_from_start: partition.pieces.is_empty(),
                    extensions: if topic.is_compacted() { EXTENSIONS } else { 0 },
                    restarts: RESTARTS,
                    is_done: false,
                });
            }
        }
        // Compacted partitions come first, because they change behind their end.
        jobs.sort_by_key(|job| job.extensions == 0);
        jobs
    }

    fn partition(&mut self, job: &Job) -> &mut Partition {
        &mut self.manifest.topics[job.topic].partitions[job.name.partition as usize]
    }

    /// Sends one request to each leader. Returns the results by the index of their job.
    async fn fetch(&mut self, jobs: &[Job]) -> Vec<(usize, Result<PartitionData>)> {
        let mut requests: BTreeMap<BrokerId, (Vec<Position>, Vec<usize>)> = BTreeMap::new();
        for (at, job) in jobs.iter().enumerate() {
            let Some(leader) = self.leaders.of(job.topic_id, job.name.partition) else { continue };
            let (positions, asked) = requests.entry(leader).or_default();
            if asked.len() < PARTITIONS_PER_REQUEST {
                positions.push(position(job, self.partition(job)));
                asked.push(at);
            }
        }
        let mut fetches = JoinSet::new();
        for (leader, (positions, asked)) in requests {
            let admin = self.leaders.admin.clone();
            let has_more = positions.iter().any(|it| it.bytes_max == PARTITION_BYTES);
            let wait = if has_more { STORE_WAIT } else { Duration::ZERO };
            let limits = FetchLimits::uncommitted(wait, RESPONSE_BYTES);
            fetches.spawn(async move {
                (asked, batches::fetch(&admin, leader, &positions, limits).await)
            });
        }
        let mut results = Vec::new();
        for (asked, response) in fetches.join_all().await {
            match response {
                Err(error) => results.push((asked[0], Err(error))),
                Ok(mut all) => {
                    let of_job = |at: usize| Some((at, Ok(all.remove(&jobs[at].name)?)));
                    results.extend(asked.into_iter().filter_map(of_job));
                }
            }
        }
        results
    }

    /// Returns whether the job got further.
    async fn on_fetched(
        &mut self,
        job: &mut Job,
        data: PartitionData,
        notes: Notes<'_>,
    ) -> Result<bool> {
        if data.error_code == ErrorCode::OffsetOutOfRange.code()
            || data.diverging_epoch.end_offset >= 0
        {
            return self.on_lost_position(job, notes).await.map(|()| true);
        }
        check(data.error_code, None).map_err(Error::about(&job.name))?;
        let (records, time_ms) = (data.records.unwrap_or_default(), self.manifest.summary.time_ms);
        let (before, was_target) = (self.partition(job).end, job.target);
        let (mut piece, len, last_epoch) = inspect(&records, before, job)?;
        if len > 0 {
            self.packs.add(&records[..len], &mut piece)?;
            let partition = self.partition(job);
            (partition.end, partition.last_epoch) = (piece.end, last_epoch);
            partition.pieces.push(piece);
        } else if piece.first >= job.target {
            // Compaction has removed all that was left below the target.
            self.partition(job).end = before.max(job.target);
        }
        let end = self.partition(job).end;
        // Compaction may have removed a record because of a newer one beyond the target.
        if end >= job.target && job.extensions > 0 && data.high_watermark > end {
            (job.target, job.extensions) = (data.high_watermark, job.extensions - 1);
        }
        job.is_done = end >= job.target;
        if job.is_done {
            self.complete[job.topic] += 1;
            let partition = self.partition(job);
            partition.read_ms = time_ms;
            if job.is_from_start {
                partition.whole_bytes = partition.bytes();
            }
        }
        self.send_if_full().await?;
        Ok(job.is_done || end > before || job.target > was_target)
    }

    /// Retention has overtaken the copy, or an unclean election has truncated the log.
    async fn on_lost_position(&mut self, job: &mut Job, notes: Notes<'_>) -> Result<()> {
        let list = async |spec| {
            let listed = self.leaders.list([(job.name.clone(), spec)].into()).await?;
            listed.into_values().next().ok_or_else(|| waiting_for(&job.name))
        };
        let (start, end) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
        let partition = self.partition(job);
        if start <= partition.end {
            let Some(restarts) = job.restarts.checked_sub(1) else {
                return refuse(format!("{} is truncated again and again", job.name));
            };
            notes(format!(
                "{} is copied again: its log no longer continues what was saved.",
                job.name
            ));
            let certain = partition.certain.min(end);
            *partition = Partition { end: start, certain, ..Partition::default() };
            (job.restarts, job.target, job.is_from_start) = (restarts, end, true);
        }
        start_at(partition, start, &job.name, notes);
        Ok(())
    }

    async fn send_if_full(&mut self) -> Result<()> {
        if self.packs.unsent_bytes() < self.options.pack_bytes {
            return Ok(());
        }
        self.sent += 1;
        if !self.sent.is_multiple_of(self.options.packs_per_progress) {
            return self.packs.send().await;
        }
        self.packs.flush().await?;
        self.repository.save_progress(&self.manifest).await
    }
}

/// Drops what lies below the log start offset.
pub(super) fn start_at(
    partition: &mut Partition,
    start: i64,
    name: &TopicPartition,
    notes: Notes<'_>,
) {
    if partition.end < start {
        let (first, last) = (partition.end, start - 1);
        notes(format!(
            "The offsets {first} to {last} of {name} were deleted before a backup saved them."
        ));
        (partition.end, partition.last_epoch) = (start, None);
    }
    partition.start = start;
    partition.pieces.retain(|piece| piece.end > start);
}

/// A partition without new records is fetched too, so that the leader reports a truncation.
fn position(job: &Job, saved: &Partition) -> Position {
    Position {
        name: job.name.clone(),
        topic_id: job.topic_id,
        offset: saved.end,
        last_epoch: saved.last_epoch,
        bytes_max: if saved.end < job.target { PARTITION_BYTES } else { 1 },
    }
}

/// Describes the whole batches below the job's target. Returns also their size, and the leader
/// epoch of the last.
fn inspect(records: &[u8], position: i64, job: &Job) -> Result<(Piece, usize, Option<i32>)> {
    let (mut piece, mut len, mut last_epoch) = (Piece { first: -1, ..Piece::default() }, 0, None);
    for batch in BatchIter::new(records) {
        let at = piece.end.max(position);
        let view = match batch {
            Ok(view) if view.is_intact() && view.next_offset().0 > at => view,
            Err(MalformedBatch::Incomplete { .. }) => break,
            Err(MalformedBatch::Magic(0 | 1)) => {
                return refuse(format!(
                    "{} has a format from before Kafka 0.11 at offset {at}",
                    job.name
                ));
            }
            _ => {
                return refuse(format!(
                    "the leader of {} has a damaged batch at offset {at}",
                    job.name
                ));
            }
        };
        if len == 0 {
            (piece.first, piece.first_ms) = (view.base_offset().0, view.max_timestamp());
        }
        if view.base_offset().0 >= job.target {
            break;
        }
        (piece.end, len) = (view.next_offset().0, len + view.size());
        last_epoch = Some(view.leader_epoch().0).filter(|epoch| *epoch >= 0);
        piece.has_transactions |= view.is_transactional();
        if view.producer_id().0 >= 0 {
            piece.producers.insert(view.producer_id().own().0 / PRODUCER_BLOCK);
        }
        if EndTxnMarker::of(&view).is_some() {
            piece.marker_ms = Some(view.max_timestamp().min(piece.marker_ms.unwrap_or(i64::MAX)));
        }
    }
    Ok((piece, len, last_epoch))
}
