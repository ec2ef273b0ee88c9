//! Copies the partitions that one broker leads.
//!
//! The partitions with one leader in the source take a step together: a fetch there, and an import
//! here. The steps for different leaders run at the same time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::{Admin, BrokerId, ErrorCode, OffsetSpec, Uuid};
use kalda_model::{CollectTree as _, Tree as _};
use kalda_protocol::messages::fetch::PartitionData;
use kalda_protocol::messages::write_txn_markers::ImportPartition;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::compare::batches;
use super::cursor::{Cursor, Fetched};
use super::findings::{self, Finding, Kind};
use super::plan::Filter;
use super::requests::{self, Topics, Wait};
use super::{Clusters, Host, Led, MirrorPlan, Problem, ProducerIds, topics};
use crate::batches::Position;
use crate::error::{check, waiting_for};
use crate::{Error, Result};

/// How often the copier looks for new partitions, and repeats what has failed.
const TICK: Duration = Duration::from_millis(500);
/// The age at which the metadata of the source is read again, even if nothing fails.
const METADATA_AGE: Duration = Duration::from_secs(30);
/// The pause after the source has refused, so that a wrong password does not lock the user out.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);
/// The most losses that a broker remembers. All of them are in its log.
const LOSSES_MAX: usize = 100;
/// Kafka Streams deletes the records of such topics as soon as it has processed them, so they are no loss.
const REPARTITION: &str = "-repartition";

struct Job {
    led: Led,
    source_id: Uuid,
    cursor: Cursor,
    knows_end: bool,
    /// Why the last step failed. The job then waits for the next tick.
    problem: Option<String>,
    is_paused: bool,
    loss: Option<[i64; 2]>,
    /// The number of the last step that brought records. A full response serves others first.
    served: u64,
    /// The high watermark of the source at the last fetch.
    source_end: i64,
    /// A stored finding covers the gaps below this offset.
    gaps_end: i64,
    /// The offset of the stored doubt.
    doubt: Option<i64>,
}

#[derive(Clone)]
struct Link {
    source: Admin,
    target: Admin,
    host: Arc<dyn Host>,
    ids: ProducerIds,
}

struct Copier<'a> {
    host: &'a dyn Host,
    plan: &'a MirrorPlan,
    filter: &'a Filter,
    link: Link,
    /// The selected topics of the source, and when they must be read again.
    topics: Topics,
    read_by: Instant,
    /// All partitions, each with its last problem. Its job is in `idle` or in `steps`.
    led: BTreeMap<Led, Option<String>>,
    /// The partitions that the broker led at the last tick.
    wanted: BTreeSet<Led>,
    idle: Vec<Job>,
    steps: JoinSet<(BrokerId, Vec<Job>)>,
    busy: BTreeSet<BrokerId>,
    step_count: u64,
}

pub(super) async fn run(shared: &Arc<dyn Host>, plan: &MirrorPlan, filter: &Filter) -> Result<()> {
    let host = &**shared;
    let (source, target) = (plan.connect(host)?, host.client()?);
    let link = Link { source, target, host: Arc::clone(shared), ids: plan.producer_ids };
    let mut copier = Copier {
        host,
        plan,
        filter,
        link,
        topics: Topics::new(),
        read_by: Instant::now(),
        led: BTreeMap::new(),
        wanted: BTreeSet::new(),
        idle: Vec::new(),
        steps: JoinSet::new(),
        busy: BTreeSet::new(),
        step_count: 0,
    };
    let mut failure = None;
    loop {
        // A tick can wait long for a source that is down. The steps have met that already.
        if copier.led.values().any(Option::is_some) {
            copier.report(failure.as_ref());
        }
        let retries = host.retries();
        failure = copier.tick().await.err();
        copier.report(failure.as_ref());
        host.announce();
        let is_refused = failure.as_ref().is_some_and(|error| !error.is_retriable());
        let next = Instant::now() + if is_refused { REFUSED_PAUSE } else { TICK };
        let wanted = copier.wanted.clone();
        let is_due =
            || host.retries() != retries || !is_refused && BTreeSet::of(host.led()) != wanted;
        let mut due = host.until(&is_due);
        while Instant::now() < next {
            if failure.is_none() {
                copier.begin_steps();
            }
            tokio::select! {
                biased;
                () = &mut due => break,
                Some(ended) = copier.steps.join_next() => {
                    let (leader, jobs) = ended.expect("a step does not panic");
                    copier.on_step(leader, jobs);
                }
                () = sleep_until(next) => {}
            }
        }
        if is_refused {
            // The operator may have corrected the file.
            copier.link.source = plan.connect(host)?;
        }
    }
}

impl Copier<'_> {
    async fn tick(&mut self) -> Result<()> {
        self.wanted = self.host.led().into_iter().collect_tree();
        self.drop_unwanted();
        for led in &self.wanted {
            self.led.entry(led.clone()).or_insert_with_key(|led| {
                self.idle.push(Job::new(led.clone(), &Finding::at(self.host, &led.name.topic)));
                self.read_by = Instant::now();
                None
            });
        }
        for job in &mut self.idle {
            if let Err(error) = self.link.store_doubt(job).await {
                job.fail(error);
            }
        }
        if self.idle.iter().any(|job| job.is_paused) || self.read_by <= Instant::now() {
            self.read_by = Instant::now();
            self.link.target.nodes().await?;
            let clusters = Clusters { source: &self.link.source, target: &self.link.target };
            self.topics = topics::selected(clusters, self.plan, self.filter).await?;
            self.read_by = Instant::now() + METADATA_AGE;
        }
        self.idle.iter_mut().for_each(|job| job.is_paused = false);
        Ok(())
    }

    /// The job of a deleted topic must not share a fetch with that of its successor: one would get the other's records.
    fn drop_unwanted(&mut self) {
        for job in self.idle.extract_if(.., |job| !self.wanted.contains(&job.led)) {
            self.led.remove(&job.led);
        }
    }

    fn begin_steps(&mut self) {
        let mut by_leader: BTreeMap<BrokerId, Vec<Job>> = BTreeMap::new();
        for mut job in std::mem::take(&mut self.idle) {
            match self.leader(&mut job).filter(|leader| !self.busy.contains(leader)) {
                Some(leader) => by_leader.entry(leader).or_default().push(job),
                None => self.idle.push(job),
            }
        }
        for (leader, mut jobs) in by_leader {
            jobs.sort_by(|one, other| (one.served, &one.led).cmp(&(other.served, &other.led)));
            self.busy.insert(leader);
            self.step_count += 1;
            let (link, number) = (self.link.clone(), self.step_count);
            self.steps.spawn(async move {
                if let Err(error) = link.step(leader, number, &mut jobs).await {
                    for job in &mut jobs {
                        job.knows_end = false;
                        job.fail(&error);
                    }
                }
                (leader, jobs)
            });
        }
    }

    /// The leader in the source, if the job can take a step.
    fn leader(&mut self, job: &mut Job) -> Option<BrokerId> {
        if job.is_paused {
            return None;
        }
        let (name, origin) = (&job.led.name, &job.led.origin);
        let problem = match self.plan.check_origin(origin, self.topics.get(&*name.topic)) {
            Ok(topic) => {
                job.source_id = topic.id;
                let mut findings = Finding::at(self.host, &name.topic).into_iter();
                let differs =
                    findings.find(|it| (it.kind, it.partition) == (Kind::Differs, name.partition));
                match (
                    differs.and_then(|it| it.obstacle()),
                    requests::leader(topic, name.partition),
                ) {
                    (Some(obstacle), _) => obstacle,
                    (None, Some(leader)) => return Some(leader),
                    _ if name.partition as usize >= topic.partitions.len() => {
                        "the source has no such partition"
                    }
                    _ => "it has no leader in the source",
                }
            }
            Err(problem) => {
                if job.knows_end && job.source_id == Uuid::default() {
                    job.cursor.on_doubt();
                }
                problem
            }
        };
        job.fail(problem);
        self.led.insert(job.led.clone(), job.problem.clone());
        None
    }

    fn on_step(&mut self, leader: BrokerId, jobs: Vec<Job>) {
        self.busy.remove(&leader);
        for mut job in jobs {
            if let Some([first, last]) = job.loss.take() {
                let index = job.led.name.partition;
                let text = format!(
                    "the source deleted the offsets {first} to {last} of partition {index} before they were copied"
                );
                let loss = Problem::of(&job.led.name.topic, text);
                self.host.warn(&loss.text);
                let losses = &mut self.host.report().lock().losses;
                losses.insert(0, loss);
                losses.truncate(LOSSES_MAX);
            }
            if let Some(problem) = self.led.get_mut(&job.led) {
                problem.clone_from(&job.problem);
            }
            self.idle.push(job);
        }
        // A job without a problem is in a step at every tick.
        self.drop_unwanted();
    }

    fn report(&self, failure: Option<&Error>) {
        // The partitions of a topic often have the same problem.
        let mut all: BTreeMap<(&str, &str), Vec<String>> = BTreeMap::new();
        for (Led { name, .. }, problem) in self.led.iter().filter(|_| failure.is_none()) {
            if let Some(problem) = problem {
                all.entry((&name.topic, problem)).or_default().push(name.partition.to_string());
            }
        }
        let problems = all.into_iter().map(|((topic, problem), indexes)| {
            Problem::of(topic, format!("partition {}: {problem}", indexes.join(", ")))
        });
        let general = failure.map(|error| Problem::general(format!("nothing is copied: {error}")));
        let problems: Vec<_> = problems.chain(general).collect();
        let mut report = self.host.report().lock();
        let known: BTreeSet<_> = report.problems.iter().collect_tree();
        problems.iter().filter(|it| !known.contains(it)).for_each(|it| self.host.warn(&it.text));
        (report.problems, report.has_begun) = (problems, true);
    }
}

impl Job {
    fn new(led: Led, findings: &[Finding]) -> Self {
        let doubts = findings
            .iter()
            .filter(|it| (it.kind, it.partition) == (Kind::Doubt, led.name.partition));
        let doubt = doubts.map(|it| it.offset).max();
        let (source_id, cursor) = Default::default();
        let (problem, loss) = (None, None);
        Self {
            led,
            source_id,
            cursor,
            knows_end: false,
            problem,
            is_paused: false,
            loss,
            served: 0,
            source_end: 0,
            gaps_end: 0,
            doubt,
        }
    }

    fn fail(&mut self, problem: impl ToString) {
        self.cursor.on_failure();
        (self.problem, self.is_paused) = (Some(problem.to_string()), true);
    }

    fn position(&self, topic_id: Uuid) -> Position {
        requests::position(self.led.name.clone(), topic_id, self.cursor.position())
    }

    fn finding(&self, kind: Kind, offset: i64) -> Finding {
        Finding { kind, partition: self.led.name.partition, offset }
    }

    fn on_end(&mut self, end: i64) {
        self.cursor.on_end(end);
        if self.doubt == Some(end) {
            self.cursor.on_doubt();
        }
    }

    fn is_behind(&self) -> bool {
        self.cursor.position() < self.source_end
    }

    fn look(&self) -> ImportPartition {
        let look = requests::look(self.led.topic_id, self.led.name.partition);
        ImportPartition { is_mirrored: true, ..look }
    }
}

impl Link {
    async fn step(&self, leader: BrokerId, number: u64, jobs: &mut [Job]) -> Result<()> {
        let unknown = jobs.iter_mut().filter(|job| !job.knows_end);
        self.import(unknown.map(|job| (job.look(), job)).collect()).await;
        let ready: Vec<_> = jobs.iter_mut().filter(|job| !job.is_paused).collect();
        let positions: Vec<_> = ready.iter().map(|job| job.position(job.source_id)).collect();
        if positions.is_empty() {
            return Ok(());
        }
        let is_behind = ready.iter().any(|job| job.is_behind());
        let wait = if is_behind { Wait::ForStoredRecords } else { Wait::ForNewRecords };
        let asked = Instant::now();
        let mut fetched = requests::fetch(&self.source, leader, &positions, wait).await?;
        let is_expired = is_behind && asked.elapsed() >= wait.length() * 9 / 10;
        let (mut imports, mut lost) = (Vec::new(), Vec::new());
        for job in ready {
            match fetched.remove(&job.led.name) {
                // A leader that throttles leaves partitions out.
                None => {}
                Some(data) if data.error_code == ErrorCode::OffsetOutOfRange.code() => {
                    lost.push(job)
                }
                Some(data) => {
                    let is_stalled = is_expired
                        && job.is_behind()
                        && data.records.as_ref().is_none_or(Bytes::is_empty);
                    match self.on_fetched(job, data, number).await {
                        Ok(Some(import)) => imports.push((import, job)),
                        Ok(None) if is_stalled && job.is_behind() => {
                            job.problem = Some(format!(
                                "the source has records from offset {} on, and returns none within {} s; its tiered storage may be too slow",
                                job.cursor.position(),
                                wait.length().as_secs()
                            ));
                        }
                        Ok(None) => {}
                        Err(error) => job.fail(error),
                    }
                }
            }
        }
        self.import(imports).await;
        let names: Vec<_> = lost.iter().map(|job| job.led.name.clone()).collect();
        let starts = requests::offsets(&self.source, names, OffsetSpec::Earliest).await?;
        for job in lost {
            if starts.get(&job.led.name) > Some(&job.cursor.end()) && job.cursor.end() > 0 {
                self.store_loss(job).await?;
            }
            match starts.get(&job.led.name).map(|start| job.cursor.on_out_of_range(*start)) {
                Some(Ok(loss)) => job.loss = loss,
                Some(Err(problem)) => job.fail(problem),
                None => job.fail("the source does not tell where it starts"),
            }
        }
        for job in jobs {
            self.store_doubt(job).await?;
        }
        Ok(())
    }

    /// One finding stands for all losses of a topic.
    async fn store_loss(&self, job: &Job) -> Result<()> {
        let topic = &*job.led.name.topic;
        let is_known = Finding::at(&*self.host, topic).iter().any(|it| it.kind == Kind::Lost);
        if is_known || topic.ends_with(REPARTITION) {
            return Ok(());
        }
        findings::add(&self.target, topic, job.finding(Kind::Lost, job.cursor.end())).await
    }

    async fn store_doubt(&self, job: &mut Job) -> Result<()> {
        let (topic, doubt) = (&job.led.name.topic, job.cursor.doubt());
        if !job.knows_end || doubt == job.doubt {
            return Ok(());
        }
        if let Some(end) = doubt {
            findings::add(&self.target, topic, job.finding(Kind::Doubt, end)).await?;
        }
        let ended = job.doubt.map(|end| job.finding(Kind::Doubt, end));
        findings::remove(&self.target, topic, ended.as_slice()).await?;
        job.doubt = doubt;
        Ok(())
    }

    async fn on_fetched(
        &self,
        job: &mut Job,
        data: PartitionData,
        number: u64,
    ) -> Result<Option<ImportPartition>> {
        check(data.error_code, None).map_err(Error::about("the source"))?;
        let PartitionData { log_start_offset, high_watermark, records, .. } = data;
        let fetched =
            Fetched { records: records.unwrap_or_default(), log_start_offset, high_watermark };
        job.source_end = high_watermark;
        let has_records = !fetched.records.is_empty();
        let last = match has_records && job.cursor.compares() {
            true => self.last_batch(job).await?,
            false => None,
        };
        let append =
            job.cursor.on_fetched(&fetched, last.as_ref(), self.ids).map_err(Error::Refused)?;
        // A full response may have had no room for the batch that the cursor must compare.
        if has_records || !job.cursor.compares() || high_watermark <= job.cursor.position() + 1 {
            job.problem = None;
        }
        if append.as_ref().is_some_and(|it| it.has_gaps) && job.cursor.end() > job.gaps_end {
            // The finding comes before the records. If it fails, the cursor is ahead of the log.
            job.knows_end = false;
            let gap = job.finding(Kind::Gap, high_watermark);
            findings::add(&self.target, &job.led.name.topic, gap).await?;
            job.gaps_end = high_watermark;
        }
        if append.is_some() {
            job.served = number;
        }
        Ok(append.map(|it| ImportPartition {
            log_end_offset: it.after,
            records: it.records,
            log_start_offset: it.start,
            ..job.look()
        }))
    }

    /// The last batch of the target, unless retention has removed it.
    async fn last_batch(&self, job: &Job) -> Result<Option<Bytes>> {
        match requests::fetch_one(&self.target, self.host.id(), job.position(job.led.topic_id))
            .await
        {
            Err(Error::Cluster(error)) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                Ok(None)
            }
            records => {
                let first = batches(&records?, None).map_err(Error::Refused)?.into_iter().next();
                first.map(Some).ok_or_else(|| waiting_for("its last batch in this cluster"))
            }
        }
    }

    async fn import(&self, imports: Vec<(ImportPartition, &mut Job)>) {
        if imports.is_empty() {
            return;
        }
        let (imports, jobs): (Vec<_>, Vec<_>) = imports.into_iter().unzip();
        let results = self.host.import(imports).await;
        for (job, result) in jobs.into_iter().zip(results) {
            let checked = check(result.error_code, result.error_message);
            job.knows_end = checked.is_ok();
            match checked.map_err(Error::about("this cluster")) {
                Err(error) => job.fail(error),
                Ok(()) if result.is_appended => {}
                Ok(()) => job.on_end(result.log_end_offset),
            }
        }
    }
}
