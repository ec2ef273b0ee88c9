//! Gives a topic fewer partitions.
//!
//! The tool copies the records into a staging topic while clients run. Then the producers wait, the
//! groups read to the end, and the controller gives the staging topic the name of the original. Until
//! that decision, any failure leaves the original. See `docs/decisions/0045-a-shrink-renames-a-copy.md`.

mod copy;
mod keys;
mod lease;
mod order;
mod plan;
mod rebalance;
mod room;
mod route;
mod source;
mod topic;

use std::time::Duration;

use kalda_client::OffsetSpec::{Earliest, Latest};
use kalda_client::{Admin, CommittedOffset, TopicPartition, Uuid};
use kalda_inspect::polling::Polling;
use kalda_model::CollectTree as _;
use kalda_operations::Partitioner;
use tokio::time::{Instant, timeout, timeout_at};

use crate::error::{refuse, waiting_for};
use crate::hold::Hold;
use crate::import::Import;
use crate::retries::{Retries, next_look};
use crate::{Error, Notes, Result};
use copy::{Counts, Merge, Watch};
use keys::{Disorder, KEYS_MAX, Keys};
use lease::{Lease, State};
use plan::Prepared;
use room::Room;
use route::{Positions, Route};
use source::Grain;
use topic::{Group, Topic};

pub use plan::{GroupPlan, ShrinkPlan};
pub use rebalance::await_rebalances;

/// How long the logs and the groups must stand still. Consumers without a group reach the end meanwhile.
const QUIET: Duration = Duration::from_secs(1);
const LOOK_PAUSE: Duration = Duration::from_millis(200);
/// How often a shrink says what it waits for.
const NOTE_PAUSE: Duration = Duration::from_secs(5);
/// How often the producers wait before a shrink gives up.
const PAUSES_MAX: usize = 3;
/// The most time that requests may add to a pause.
const PAUSE_OVERRUN: Duration = Duration::from_secs(20);

/// What a shrink does.
#[derive(Clone, Debug)]
pub struct ShrinkOptions {
    /// The name of the topic.
    pub topic: String,
    /// The new number of partitions.
    pub partitions: i32,
    /// `None` to find it out.
    pub partitioner: Option<Partitioner>,
    /// Whether groups without members may get records again.
    pub allows_repeats: bool,
    /// Whether producers may run. Records that they have assigned to a removed partition then fail.
    pub allows_producers: bool,
    /// How long groups may take to catch up while the producers write.
    pub timeout: Duration,
    /// How long producers wait for groups and transactions.
    pub pause: Duration,
    /// Differs from that of every earlier shrink of this topic.
    pub attempt: i64,
}

/// What a shrink does if no merge keeps the order of every key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyOrder {
    /// It does not take place.
    Kept,
    /// It takes the merge that is best.
    Any,
}

/// What a shrink has done.
#[derive(Clone, Debug, Default)]
pub struct Shrunk {
    /// The number of copied records.
    pub records: u64,
    /// How long the producers waited.
    pub paused: Duration,
    /// The groups whose offsets were moved.
    pub groups: Vec<GroupPlan>,
}

/// A shrink that is planned, and has changed nothing yet.
pub struct Shrink {
    options: ShrinkOptions,
    topic: Topic,
    lease: Lease,
    prepared: Prepared,
}

/// A shrink with a staging topic.
struct Work<'a> {
    options: &'a ShrinkOptions,
    topic: &'a Topic,
    lease: &'a Lease,
    route: Route,
    first_offset: i64,
    notes: Notes<'a>,
}

/// The clients of the topic at one time.
#[derive(PartialEq)]
struct Look {
    groups: Vec<Group>,
    obstacles: Vec<String>,
}

impl Shrink {
    /// Makes the plan. It reads the whole topic.
    ///
    /// # Errors
    /// The topic cannot be shrunk at all, or the cluster fails.
    pub async fn prepare(admin: &Admin, options: ShrinkOptions) -> Result<Self> {
        Self::prepare_with(admin, options, KeyOrder::Kept).await
    }

    /// Like [`Shrink::prepare`], with a choice about the order of keys.
    ///
    /// # Errors
    /// The topic cannot be shrunk at all, or the cluster fails.
    pub async fn prepare_with(
        admin: &Admin,
        options: ShrinkOptions,
        key_order: KeyOrder,
    ) -> Result<Self> {
        let topic = Topic::find(admin, &options.topic).await?;
        let lease = Lease::new(&topic, &options);
        let prepared = plan::prepare(&topic, &lease, &options, key_order).await.map_err(
            |error| match error {
                Error::Refused(text) => {
                    Error::Refused(format!("{} cannot be shrunk: {text}", options.topic))
                }
                other => other,
            },
        )?;
        Ok(Self { options, topic, lease, prepared })
    }

    /// What [`Shrink::run`] will do.
    #[must_use]
    pub fn plan(&self) -> &ShrinkPlan {
        &self.prepared.plan
    }

    /// Shrinks the topic. Call [`await_rebalances`] before the topic gets more partitions again.
    ///
    /// # Errors
    /// The plan has obstacles, one comes up, or the cluster fails. The text says in which state the
    /// topic is.
    pub async fn run(self, notes: Notes<'_>) -> Result<Shrunk> {
        let Self { options, topic, mut lease, prepared } = self;
        let name = &options.topic;
        if !prepared.plan.obstacles.is_empty() {
            return refuse(format!("{name} was not shrunk, {}", because(&prepared.plan.obstacles)));
        }
        let (route, first_offset) = (prepared.route, prepared.plan.first_offset);
        let mut shrunk = Shrunk::default();
        let hold = Hold::new(topic.admin(), lease.staging().to_owned(), Hold::SHORT);
        let outcome = async {
            let staging_id = lease.begin(&topic).await?;
            let work = Work {
                options: &options,
                topic: &topic,
                lease: &lease,
                route,
                first_offset,
                notes,
            };
            tokio::select! {
                biased;
                done = work.run(prepared, staging_id, &mut shrunk) => done,
                lost = lease.keep() => Err(lost),
            }
        };
        if let Err(error) = hold.during(&topic.needs(), Box::pin(outcome)).await {
            match lease.cancel().await {
                Ok(State::Replaced) => {}
                Ok(State::Original) => return refuse(format!("{name} was not shrunk: {error}")),
                Err(_) => {
                    return refuse(format!(
                        "the controller does not tell whether {name} was shrunk; it has either its old or its new partitions: {error}"
                    ));
                }
            }
        }
        if let Err(error) = await_served(&topic, &shrunk).await {
            notes(format!("{name} is shrunk, but not all of it is served yet: {error}"));
        }
        Ok(shrunk)
    }
}

impl Work<'_> {
    async fn run(
        &self,
        mut prepared: Prepared,
        staging_id: Uuid,
        shrunk: &mut Shrunk,
    ) -> Result<()> {
        self.topic.leave_offset_zero(&self.topic.offsets(Latest).await?).await?;
        let import = |index| Import::new(&self.topic.leaders, self.staged(index), staging_id);
        let imports = (0..self.route.new_count).map(import).collect();
        // Records may have been deleted since the plan. From now on, only retention deletes any.
        prepared.starts = self.topic.offsets(Earliest).await?;
        let sources = self.topic.sources(&prepared.starts, prepared.order.grain);
        let mut merge = Merge::begin(self.route, sources, imports, self.first_offset).await?;
        self.copy_planned(&mut merge, &prepared).await?;
        let (planned, mut obstacles) = (merge.counts, Vec::new());
        for _ in 0..PAUSES_MAX {
            self.catch_up(&mut merge).await?;
            let began = Instant::now();
            let pausing = self.pause(&mut merge, planned, shrunk);
            let paused = timeout(self.options.pause + PAUSE_OVERRUN, pausing).await;
            shrunk.paused += began.elapsed();
            obstacles =
                paused.map_err(|_| waiting_for("the cluster while the producers waited"))??;
            if obstacles.is_empty() {
                return Ok(());
            }
            self.lease.next_phase().await?;
            (self.notes)(format!("The producers continue for now, {}", because(&obstacles)));
        }
        refuse(format!("the producers have waited {PAUSES_MAX} times, {}", because(&obstacles)))
    }

    /// Copies the records of the plan.
    async fn copy_planned(&self, merge: &mut Merge, prepared: &Prepared) -> Result<()> {
        let Prepared { order, starts, ends, .. } = prepared;
        if prepared.key_order == KeyOrder::Kept {
            let keys = Keys::new(self.route.old_count, 0, KEYS_MAX);
            merge.watch = Some(Watch { keys, prefixes: Vec::new() });
        }
        for cut in order.cuts.iter().chain([ends]) {
            merge.advance(cut).await?;
        }
        // The copy can have a value whose tombstone was gone before the copy reached it.
        let took = merge.looked.elapsed();
        if self.topic.tombstone_life.is_some_and(|life| life <= took) {
            let mut left = 0;
            for (source, end) in self.topic.sources(starts, Grain::Batches).into_iter().zip(ends) {
                left += source.count(*end).await?;
            }
            if left < merge.counts.records {
                return refuse(missed_tombstones(took));
            }
        }
        Ok(())
    }

    /// Copies the records up to `ends`, which were requested at `asked`.
    async fn copy_new(&self, merge: &mut Merge, ends: &Positions, asked: Instant) -> Result<()> {
        let from = merge.last().copied.clone();
        merge.advance(ends).await?;
        let took = std::mem::replace(&mut merge.looked, asked).elapsed();
        match merge.has_gap_from(&from)
            && self.topic.tombstone_life.is_some_and(|life| life <= took)
        {
            true => refuse(missed_tombstones(took)),
            false => Ok(()),
        }
    }

    /// Waits until the running groups have read what is copied, and the copy is close to the end.
    async fn catch_up(&self, merge: &mut Merge) -> Result<()> {
        let (wait, read_ends) = (Polling::start(), merge.last().read_ends.clone());
        let mut noted = Instant::now();
        loop {
            let (round, ends) = (Instant::now(), self.topic.offsets(Latest).await?);
            self.copy_new(merge, &ends, round).await?;
            let slow = (round.elapsed() > self.options.pause / 4)
                .then_some("the copy is behind the producers");
            let mut obstacles = Vec::from_iter(slow.map(str::to_owned));
            let (groups, _) = self.topic.groups(&ends).await?;
            obstacles.extend(groups.iter().filter_map(|it| self.lag_of(it, &read_ends)));
            let may_run = |it: &Group| {
                it.first_unread(&read_ends).is_some() && !self.topic.is_known_as_stopped(&it.id)
            };
            if obstacles.is_empty() {
                if !groups.iter().any(may_run) {
                    return Ok(());
                }
                wait.pause().await;
                continue;
            }
            if wait.waited() >= self.options.timeout {
                return refuse(format!("the time is over, {}", because(&obstacles)));
            }
            if noted.elapsed() >= NOTE_PAUSE {
                (self.notes)(format!("Waiting, {}", because(&obstacles)));
                noted = Instant::now();
            }
            wait.pause().await;
        }
    }

    /// Lets the producers wait, and replaces the topic. Returns what has prevented that.
    async fn pause(
        &self,
        merge: &mut Merge,
        planned: Counts,
        shrunk: &mut Shrunk,
    ) -> Result<Vec<String>> {
        let began = Instant::now();
        self.lease.next_phase().await?;
        self.topic.final_ends(self.lease.staging()).await?;
        let (mut last, mut since, mut is_fetched) = (None, Instant::now(), false);
        let wait = Polling::start();
        loop {
            let (asked, producers) = (Instant::now(), self.topic.producers().await?);
            // Only markers can still be appended, and none once all transactions have ended.
            let ends = self.topic.final_ends(self.lease.staging()).await?;
            self.copy_new(merge, &ends, asked).await?;
            if merge.counts.hashed > planned.hashed {
                return refuse(plan::misplaced_keys(&self.route));
            }
            if merge.counts.records > planned.records && !self.options.allows_producers {
                return refuse(plan::PRODUCERS_RUN);
            }
            let mut look = self.look(merge, &ends).await?;
            look.obstacles.extend(producers.open);
            let consumers = Retries::default().repeat(|| self.topic.consumers()).await?;
            is_fetched |= consumers.is_fetched;
            look.obstacles.extend(self.slow_committer(merge, &look.groups).filter(|_| is_fetched));
            let stopped = Vec::from_iter(look.groups.iter().filter(|it| !it.has_members));
            let state = Some((ends, consumers.sent_bytes, format!("{stopped:?}")));
            if state != last {
                (last, since) = (state, asked);
            } else if look.obstacles.is_empty() && asked >= since + QUIET {
                self.check_copy(merge, planned).await?;
                merge.finish(&producers.by_partition).await?;
                shrunk.records = merge.counts.records;
                shrunk.groups = self.stage_offsets(merge, look.groups).await?;
                return self.lease.replace(self.first_offset, merge).await.map(|()| Vec::new());
            }
            if began.elapsed() >= self.options.pause.max(2 * QUIET) {
                if look.obstacles.is_empty() {
                    look.obstacles.push("a consumer that is no member of a group still reads or commits; let it reach the end, or stop it".to_owned());
                }
                return Ok(look.obstacles);
            }
            // A fetch is no event.
            let due = next_look(LOOK_PAUSE, since + QUIET);
            let _due = timeout_at(due, wait.pause()).await;
        }
    }

    /// Producers and compaction may have changed the records since the plan, and an operator the limit.
    async fn check_copy(&self, merge: &Merge, planned: Counts) -> Result<()> {
        let mut disorder = Disorder::default();
        if let Some(watch) = &merge.watch {
            if watch.keys.rest().is_some() && merge.counts.records > planned.records {
                return refuse(
                    "the topic has too many keys to check the order of the records that arrived after the plan; stop the producers, or use --allow-reordering",
                );
            }
            order::add_disorder(self.topic, &watch.keys, &mut disorder);
        }
        let mut obstacles = Room::in_partitions(self.topic, &merge.bytes()).await?.obstacles;
        obstacles.extend(order::obstacle(self.topic, &disorder));
        obstacles.into_iter().next().map_or(Ok(()), refuse)
    }

    async fn look(&self, merge: &Merge, ends: &Positions) -> Result<Look> {
        let (groups, mut obstacles) = self.topic.groups(ends).await?;
        if merge.last().copied != *ends {
            obstacles.push("the last records are not copied".to_owned());
        }
        for group in &groups {
            obstacles.extend(match group.has_members {
                true => self.lag_of(group, &merge.last().read_ends),
                false => self.outcome(merge, group).0.obstacle(self.options),
            });
        }
        Ok(Look { groups, obstacles })
    }

    /// A fetch does not name its group. Unless a running group explains it, it may come from one that looks stopped.
    fn slow_committer(&self, merge: &Merge, groups: &[Group]) -> Option<String> {
        if self.options.allows_repeats || groups.iter().any(|group| group.has_members) {
            return None;
        }
        let behind =
            groups.iter().find(|group| group.first_unread(&merge.last().read_ends).is_some())?;
        Some(format!(
            "a consumer reads the topic, and group {} has not committed the end; if it is of that group, let it commit or stop it, otherwise use --allow-repeats",
            behind.id
        ))
    }

    /// The members of a group have their positions in memory. Only the end can be translated there.
    fn lag_of(&self, group: &Group, read_ends: &Positions) -> Option<String> {
        let behind = group.first_unread(read_ends)?;
        group.has_members.then(|| {
            let (id, name) = (&group.id, self.topic.partition(behind));
            format!("group {id} is running, and has not committed the end of {name}; let it catch up, or stop it")
        })
    }

    fn outcome(&self, merge: &Merge, group: &Group) -> (GroupPlan, Positions) {
        let it = self.route.continuation(&merge.checkpoints, &group.positions);
        let (id, has_members) = (group.id.clone(), group.has_members);
        (GroupPlan { id, has_members, repeats: it.repeats }, it.offsets)
    }

    /// Commits the new offsets under the name of the staging topic. The coordinators move them after
    /// the replacement. They need none for a group that has read all records.
    async fn stage_offsets(&self, merge: &Merge, groups: Vec<Group>) -> Result<Vec<GroupPlan>> {
        let mut planned = Vec::new();
        for group in groups {
            let (plan, offsets) = self.outcome(merge, &group);
            if offsets != merge.last().new_ends {
                let staged = |(index, offset)| (self.staged(index), CommittedOffset::at(offset));
                let offsets = offsets.into_iter().enumerate().map(staged).collect_tree();
                let committed = self.topic.admin().alter_group_offsets(&group.id, &offsets).await;
                committed.map_err(Error::about(format!("group {}", group.id)))?;
            }
            planned.push(plan);
        }
        Ok(planned)
    }

    fn staged(&self, index: usize) -> TopicPartition {
        TopicPartition::new(self.lease.staging(), index as i32)
    }
}

/// Waits until all leaders serve the new topic, and all coordinators have moved the offsets.
async fn await_served(old: &Topic, shrunk: &Shrunk) -> Result<()> {
    let find = || async {
        let new = Topic::find(old.admin(), &old.described.name).await?;
        if new.described.id == old.described.id {
            Err(waiting_for("the metadata"))
        } else {
            Ok(new)
        }
    };
    Retries::default().repeat(find).await?.offsets(Latest).await?;
    for group in &shrunk.groups {
        old.admin().list_group_offsets(&group.id).await?;
    }
    Ok(())
}

fn missed_tombstones(took: Duration) -> String {
    format!(
        "compaction can have removed tombstones before the copy reached them, and deleted keys could come back; raise delete.retention.ms well above the {} ms that the copy took",
        took.as_millis()
    )
}

fn because(obstacles: &[String]) -> String {
    format!("because of this:\n  {}", obstacles.join("\n  "))
}
