//! Copies batches from the leaders into packs, with the Fetch requests of any consumer. It keeps
//! markers and aborted records, and never decodes a record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_bucket::BucketError;
use kalda_client::{BrokerId, ErrorCode, OffsetSpec, TopicPartition, Uuid};
use kalda_protocol::messages::fetch::PartitionData;
use kalda_records::{BatchIter, EndTxnMarker, MalformedBatch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::SaveOptions;
use super::continuity::{is_dense, original_crc};
use super::gaps::Pass;
use super::packs::Packs;
use super::readable::{NO_LEADER, Readable};
use crate::batches::{self, FetchLimits, Position};
use crate::error::{check, waiting_for};
use crate::leaders::{Leaders, Offsets};
use crate::manifest::{Manifest, PRODUCER_BLOCK, Pack, Partition, Piece};
use crate::retries::Retries;
use crate::{Error, Notes, Repository, Result};

const PARTITION_BYTES: i32 = 4 * 1024 * 1024;
const RESPONSE_BYTES: i32 = 8 * 1024 * 1024;
const PARTITIONS_PER_REQUEST: usize = 256;
/// How long a leader may take to find old records, for example in an object store.
const STORE_WAIT: Duration = Duration::from_secs(2);
/// How often a partition may change so that it must be read again.
const RESTARTS: u8 = 3;
const COMPACTED: &str = "compaction removes its records before the backup has them (raise min.compaction.lag.ms and delete.retention.ms above the duration of a backup)";
const DELETED: &str = "its records are deleted before the backup has them (raise its retention)";

pub(super) struct Copier {
    leaders: Arc<Leaders>,
    repository: Repository,
    pub(super) manifest: Manifest,
    /// Whether the cluster has removed records that the backup may need for its time. Their partitions count as lacking.
    pub(super) is_overtaken: bool,
    /// When the backup began to copy.
    began: Instant,
    /// The partitions with pieces of an earlier run, until this one has read them to the end. No time can tell
    /// that, because the clock of the cluster may have been set back.
    inherited: BTreeSet<TopicPartition>,
    options: SaveOptions,
    packs: Packs,
    sent: u64,
    /// How long it waits for the last partitions before it gives them up.
    retry_time: Duration,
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
    pass: Pass,
    /// How the cluster has removed records that the backup may need for its time.
    overtaken: Option<&'static str>,
    restarts: u8,
    is_done: bool,
    /// Why the last attempt got no further.
    failure: Option<Error>,
}

/// The whole batches of a response that are below the target.
#[derive(Default)]
struct Fetched {
    piece: Piece,
    len: usize,
    count: i64,
    last_epoch: Option<i32>,
    last_crc: Option<u32>,
    /// Whether an offset among them has no record.
    has_gap: bool,
}

impl Copier {
    pub(super) fn new(
        readable: &Readable,
        repository: &Repository,
        manifest: Manifest,
        options: SaveOptions,
    ) -> Self {
        let packs = Packs::new(repository, manifest.summary.number);
        let (leaders, repository) = (Arc::clone(&readable.leaders), repository.clone());
        Self {
            leaders,
            repository,
            is_overtaken: false,
            began: Instant::now(),
            inherited: with_pieces(&manifest),
            manifest,
            options,
            packs,
            sent: 0,
            retry_time: readable.retry_time,
        }
    }

    /// Copies partitions up to these offsets. Gives up those that their leaders do not send.
    pub(super) async fn copy(&mut self, targets: &Offsets, notes: Notes<'_>) -> Result<()> {
        let mut jobs = self.jobs(targets);
        let mut retries = Retries::new(self.retry_time);
        while !jobs.is_empty() {
            let (mut has_progress, mut is_stale) = (false, false);
            for (at, fetched) in self.fetch(&jobs).await {
                let handled = match fetched {
                    Ok(data) => self.on_fetched(&mut jobs[at], data, notes).await,
                    Err(error) => Err(error),
                };
                match handled {
                    Ok(is_further) => has_progress |= is_further,
                    Err(error @ Error::Cluster(_)) if error.is_retriable() => {
                        (jobs[at].failure, is_stale) = (Some(error), true);
                    }
                    Err(error) => return Err(error),
                }
            }
            if has_progress {
                retries.on_progress();
            } else if retries.after(waiting_for("records")).await.is_ok() {
                // A request has room for few partitions, so those that fail must not stay in front.
                let step = PARTITIONS_PER_REQUEST.min(jobs.len() - 1);
                jobs.rotate_left(step);
            } else {
                for job in &mut jobs {
                    let cause = self.cause(job);
                    self.give_up(job, cause);
                }
            }
            if is_stale || !has_progress {
                self.leaders.refresh().await?;
            }
            jobs.retain(|job| !job.is_done && self.leaders.exists(job.topic_id));
        }
        Ok(())
    }

    /// Moves the pieces out of older packs that are mostly unused, so that these can go. `sizes` are those of the packs.
    pub(super) async fn repack(&mut self, sizes: &BTreeMap<String, u64>) -> Result<()> {
        let mut sparse: BTreeMap<Pack, u64> = BTreeMap::new();
        self.manifest.pieces().for_each(|it| *sparse.entry(it.pack).or_default() += it.len);
        let number = self.manifest.summary.number;
        sparse.retain(|pack, used| {
            pack.0 < number && sizes.get(&pack.key()).is_some_and(|size| 2 * *used < *size)
        });
        let partitions = self.manifest.topics.iter_mut().flat_map(|it| &mut it.partitions);
        for piece in partitions.flat_map(|it| &mut it.pieces) {
            if !sparse.contains_key(&piece.pack) {
                continue;
            }
            match self.repository.piece(piece).await {
                // A verification reports it.
                Err(
                    Error::Damaged { .. }
                    | Error::Store(BucketError::Missing(_) | BucketError::Short(_)),
                ) => {}
                read => self.packs.add(&read?, piece)?,
            }
            if self.packs.unsent_bytes() >= self.options.pack_bytes {
                self.packs.send().await?;
            }
        }
        Ok(())
    }

    /// Returns the manifest when all its records are durable, and the partitions that it lacks.
    pub(super) async fn finish(
        mut self,
        given_up: &BTreeMap<TopicPartition, String>,
        notes: Notes<'_>,
    ) -> Result<(Manifest, BTreeMap<TopicPartition, String>)> {
        self.packs.flush().await?;
        self.leaders.refresh().await?;
        let mut lacks = BTreeMap::new();
        for topic in &mut self.manifest.topics {
            let exists = topic.id.parse().is_ok_and(|id| self.leaders.exists(id));
            if !exists && topic.partitions.iter().any(|it| it.lack.is_some()) {
                notes(format!(
                    "The topic {} was deleted during the backup, and lacks records.",
                    topic.name
                ));
            }
            for (index, partition) in (0..).zip(&mut topic.partitions) {
                let Some(lack) = &mut partition.lack else { continue };
                let name = TopicPartition::new(topic.name.as_str(), index);
                if exists {
                    lack.cause = given_up.get(&name).unwrap_or(&lack.cause).clone();
                    lacks.insert(name, lack.cause.clone());
                } else {
                    lack.cause = "its topic was deleted during the backup".to_owned();
                }
            }
        }
        Ok((self.manifest, lacks))
    }

    /// Why a job gets no further.
    fn cause(&mut self, job: &Job) -> String {
        let offset = self.partition(job).end;
        match &job.failure {
            _ if self.leaders.of(job.topic_id, job.name.partition).is_none() => {
                NO_LEADER.to_owned()
            }
            Some(Error::Cluster(it)) if it.code() == Some(ErrorCode::CorruptMessage) => format!(
                "its leader cannot read offset {offset}, because a batch is damaged or an object is lost (see the broker's log)"
            ),
            Some(error) => format!("its leader does not send offset {offset} ({error})"),
            None => format!("its leader does not send offset {offset}"),
        }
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
                    pass: Pass::default(),
                    overtaken: None,
                    restarts: RESTARTS,
                    is_done: false,
                    failure: None,
                });
                self.repository.meter().on_due(offsets(partition.end, target));
            }
        }
        // Compacted partitions come first, because they change behind their end.
        jobs.sort_by_key(|job| !self.manifest.topics[job.topic].is_compacted());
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
        let (records, before) = (data.records.unwrap_or_default(), self.partition(job).end);
        let Fetched { mut piece, len, count, last_epoch, last_crc, has_gap } =
            match inspect(&records, before, job) {
                Ok(fetched) => fetched,
                Err(cause) => {
                    self.give_up(job, cause);
                    return Ok(true);
                }
            };
        if has_gap && !self.on_gap(job, data.high_watermark) {
            self.read_again(job, Pass::default());
            return Ok(true);
        }
        job.pass.on_records(count);
        if len > 0 {
            self.packs.add(&records[..len], &mut piece)?;
            let partition = self.partition(job);
            (partition.end, partition.last_epoch, partition.last_crc) =
                (piece.end, last_epoch, last_crc);
            partition.pieces.push(piece);
        } else if piece.first >= job.target {
            // Compaction has removed all that was left below the target.
            self.partition(job).end = before.max(job.target);
        }
        let end = self.partition(job).end;
        self.repository.meter().on_done(offsets(before, end));
        if end >= job.target {
            self.on_target(job);
        }
        self.send_if_full().await?;
        Ok(job.is_done || end > before)
    }

    /// Returns false if the gap may have had a tombstone for a key that was saved before this pass.
    fn on_gap(&self, job: &mut Job, high_watermark: i64) -> bool {
        let topic = &self.manifest.topics[job.topic];
        let saved = &topic.partitions[job.name.partition as usize];
        if high_watermark > saved.certain {
            job.overtaken = Some(COMPACTED);
        }
        if !topic.is_compacted() {
            return job.is_from_start;
        }
        // A tombstone's time counts from the start of a compaction. Half of it is left for that to end.
        let safe_ms = topic.number("delete.retention.ms").unwrap_or(0) / 2;
        let is_late = self.began.elapsed() >= Duration::from_millis(safe_ms.unsigned_abs());
        if is_late {
            job.pass.on_late_gap();
        }
        job.is_from_start || !self.inherited.contains(&job.name) && !is_late
    }

    fn on_target(&mut self, job: &mut Job) {
        if let Some(pass) = job.pass.repetition() {
            self.read_again(job, pass);
            match job.restarts.checked_sub(1) {
                Some(restarts) => job.restarts = restarts,
                None => self.give_up(job, COMPACTED.to_owned()),
            }
            return;
        }
        let time_ms = self.manifest.summary.time_ms;
        self.inherited.remove(&job.name);
        let partition = self.partition(job);
        (partition.read_ms, job.is_done) = (time_ms, true);
        if job.is_from_start {
            partition.whole_bytes = partition.bytes();
        }
        match job.overtaken {
            None => partition.lack = None,
            Some(cause) => self.give_up(job, cause.to_owned()),
        }
        self.is_overtaken |= job.overtaken.is_some();
    }

    fn read_again(&mut self, job: &mut Job, pass: Pass) {
        let Partition { start, end, .. } = *self.partition(job);
        self.partition(job).restart_at(start);
        self.repository.meter().on_due(offsets(start, end));
        (job.is_from_start, job.pass) = (true, pass);
    }

    /// Retention has overtaken the copy, or an unclean election has truncated the log.
    async fn on_lost_position(&mut self, job: &mut Job, notes: Notes<'_>) -> Result<()> {
        let list = async |spec| {
            let listed = self.leaders.list([(job.name.clone(), spec)].into()).await?;
            listed.into_values().next().ok_or_else(|| waiting_for(&job.name))
        };
        let (start, end) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
        let time_ms = self.manifest.summary.time_ms;
        let partition = self.partition(job);
        if start <= partition.end {
            let Some(restarts) = job.restarts.checked_sub(1) else {
                self.give_up(job, "it is truncated again and again".to_owned());
                return Ok(());
            };
            notes(format!(
                "{} is copied again: its log no longer continues what was saved.",
                job.name
            ));
            partition.restart_at(start);
            (partition.certain, partition.rewound_ms) = (partition.certain.min(end), Some(time_ms));
            (job.restarts, job.target, job.is_from_start) = (restarts, end, true);
            job.pass = Pass::default();
        } else {
            // A group may not have read them at the time of the backup. Kafka Streams deletes records soon after.
            job.overtaken = Some(DELETED);
        }
        start_at(partition, start, &job.name, notes);
        Ok(())
    }

    fn give_up(&mut self, job: &mut Job, cause: String) {
        job.is_done = true;
        self.partition(job).lack.get_or_insert_default().cause = cause;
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

fn with_pieces(manifest: &Manifest) -> BTreeSet<TopicPartition> {
    let mut names = BTreeSet::new();
    for topic in &manifest.topics {
        let saved = (0..).zip(&topic.partitions).filter(|(_, it)| !it.pieces.is_empty());
        names.extend(saved.map(|(index, _)| TopicPartition::new(topic.name.as_str(), index)));
    }
    names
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
        (partition.end, partition.last_epoch, partition.last_crc) = (start, None, None);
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

fn offsets(from: i64, to: i64) -> u64 {
    u64::try_from(to - from).unwrap_or(0)
}

/// Describes the whole batches below the job's target, or says why they cannot be saved.
fn inspect(records: &[u8], position: i64, job: &Job) -> std::result::Result<Fetched, String> {
    let mut found =
        Fetched { piece: Piece { first: -1, ..Piece::default() }, ..Fetched::default() };
    for batch in BatchIter::new(records) {
        let (at, piece) = (found.piece.end.max(position), &mut found.piece);
        let view = match batch {
            // The checksum does not cover the base offset, and no leader would import these two batches.
            Ok(view) if found.len > 0 && view.base_offset().0 < at => {
                return Err(format!(
                    "its leader has two batches with the offset {}",
                    view.base_offset()
                ));
            }
            Ok(view) if view.is_intact() && view.next_offset().0 > at => view,
            Err(MalformedBatch::Incomplete { .. }) => break,
            // The next request begins with this batch.
            _ if found.len > 0 => break,
            _ => return Err(format!("its leader has a damaged batch at offset {at}")),
        };
        if found.len == 0 {
            (piece.first, piece.first_ms) = (view.base_offset().0, view.max_timestamp());
        }
        found.has_gap |= view.base_offset().0.min(job.target) > at;
        if view.base_offset().0 >= job.target {
            break;
        }
        found.has_gap |= !is_dense(&view);
        found.count += i64::from(view.count());
        (piece.end, found.len) = (view.next_offset().0, found.len + view.size());
        found.last_epoch = Some(view.leader_epoch().0).filter(|epoch| *epoch >= 0);
        found.last_crc = original_crc(&view);
        piece.plain_len = Some(found.len as u64);
        piece.newest_ms = piece.newest_ms.max(Some(view.max_timestamp()));
        piece.has_transactions |= view.is_transactional();
        if view.producer_id().0 >= 0 {
            piece.producers.insert(view.producer_id().own().0 / PRODUCER_BLOCK);
        }
        if EndTxnMarker::of(&view).is_some() {
            piece.marker_ms = Some(view.max_timestamp().min(piece.marker_ms.unwrap_or(i64::MAX)));
            piece.last_marker_ms = piece.last_marker_ms.max(Some(view.max_timestamp()));
        }
    }
    Ok(found)
}
