//! The topics of a restore that come from the object store, now or by an earlier `kalda store recover`.
//!
//! Such a topic has the id that it has in the backup. It gets the [later records](super::tail) of the backup, and its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, OffsetSpec, TopicPartition};
use kalda_extensions::calls::store::{StoredPartition, StoredTopic};
use kalda_extensions::settings::Purpose;
use kalda_extensions::state::life::Relation;
use kalda_extensions::state::store::{RECOVERY, RESTORING, Restoring};
use kalda_model::{CollectTree as _, Tree as _};

use super::fill::Filling;
use super::marks::Marks;
use super::point::{History, Snapshot};
use super::tail::Tail;
use super::{RestoreOptions, RestorePlan, Shortfall, closed};
use crate::error::{refuse, waiting_for};
use crate::leaders::{Leaders, Offsets};
use crate::retries::Retries;
use crate::store::{Given, Recovery};
use crate::{Notes, Repository, Result, owner, topic_settings};

const BESIDE: &str = "--topic with --rename restores the saved topic beside it";
const SPLIT: &str = "it is newer than the backup, so other topics and the groups may lack their part of its last transactions";

#[derive(Default)]
pub(super) struct Recovered {
    /// What this restore takes from the store.
    pub(super) recovery: Option<Recovery>,
    /// The topics that the backup continues.
    pub(super) topics: BTreeMap<String, Continued>,
    pub(super) shortfalls: Vec<Shortfall>,
    /// The partitions with other records than the backup has.
    diverged: BTreeSet<TopicPartition>,
}

pub(super) struct Continued {
    pub(super) histories: Vec<History>,
    /// `None` while producers can write to it.
    pub(super) closed: Option<Restoring>,
}

impl Recovered {
    /// Takes these topics from the names of the `plan`.
    pub(super) async fn plan(
        admin: &Admin,
        repository: &Repository,
        plan: &mut RestorePlan,
        options: &RestoreOptions<'_>,
        notes: Notes<'_>,
    ) -> Result<Self> {
        let mut own = Self::default();
        if options.recovers && (plan.snapshot.times.at_ms.is_some() || !options.renames.is_empty())
        {
            return refuse("--recover works neither with --at nor with --rename");
        }
        let ids = if options.recovers {
            let selects = |it: &StoredTopic| {
                options.selects(&it.name) && !options.excluded.is_some_and(|is| is(&it.id))
            };
            let broker = admin.nodes().await?.first().ok_or_else(|| waiting_for("a broker"))?.id;
            let saved = |stored: &StoredTopic| as_saved(&plan.snapshot, stored);
            let given = Given { settings: &options.settings, saved: &saved };
            let recovery = Recovery::of_selected(admin, broker, &selects, given, &drop, notes);
            own.recovery.insert(recovery.await?).ids.clone()
        } else {
            recovered_earlier(admin, &plan.snapshot, options).await?
        };
        if ids.is_empty() && !options.recovers {
            return Ok(own);
        }
        let settings = topic_settings::read(admin, &Vec::from_iter(ids.keys().cloned())).await?;
        if let Some((name, _)) =
            settings.iter().find(|it| !options.recovers && it.1.own.contains_key(RECOVERY))
        {
            return refuse(format!("the recovery of {name} has not ended: run its command again"));
        }
        for (name, id) in ids {
            let Some((saved, histories)) = plan.snapshot.topics.get(&name) else { continue };
            let closed =
                settings.get(&name).and_then(|it| Restoring::parse(it.own.get(RESTORING)?));
            if saved.id == id {
                plan.names.remove(&name);
                own.topics.insert(name, Continued { histories: histories.clone(), closed });
            } else if closed.is_none() && !plan.marks.has(&name) {
                // Otherwise an earlier attempt has created it from the backup.
                plan.names.retain(|it, _| *it != name && plan.views.get(it) != Some(&name));
                plan.views.retain(|view, _| plan.names.contains_key(view));
                let cause = format!(
                    "the store has another topic of this name, which gets no records, groups or views of the backup; {BESIDE}"
                );
                own.shortfalls.push(Shortfall::of(&name, None, cause));
            }
        }
        own.drop_lost_pieces(&repository.pack_sizes().await?);
        own.choose_sources(notes);
        Ok(own)
    }

    /// All topics that come from the store.
    pub(super) fn names(&self) -> BTreeSet<&String> {
        self.recovery.iter().flat_map(|it| it.ids.keys()).chain(self.topics.keys()).collect_tree()
    }

    /// Compares the logs of the topics `here` with the backup.
    pub(super) async fn survey(
        &mut self,
        leaders: &Arc<Leaders>,
        repository: &Repository,
        marks: &Marks,
        here: &[TopicDescription],
    ) -> Result<Vec<Tail>> {
        let here = Vec::from_iter(here.iter().filter(|it| self.topics.contains_key(&it.name)));
        let mut tails = Vec::new();
        let starts = leaders.offsets(&here, OffsetSpec::Earliest).await?;
        let ends = leaders.offsets(&here, OffsetSpec::Latest).await?;
        for topic in here {
            let Continued { histories, closed } = &self.topics[&topic.name];
            let is_new = matches!(closed, Some(Restoring::Store { .. }));
            for index in 0..topic.partitions.len().max(histories.len()) as i32 {
                let name = TopicPartition::new(topic.name.as_str(), index);
                let mut lacks = |cause: String| {
                    self.shortfalls.push(Shortfall::of(&topic.name, Some(index), cause))
                };
                let Some((&start, &end)) = starts.get(&name).zip(ends.get(&name)) else {
                    lacks(format!("the store lacks this partition; {BESIDE}"));
                    continue;
                };
                let history = histories.get(index as usize).cloned().unwrap_or_default();
                // No producer has written since an earlier attempt has compared the two.
                let begun = marks.offset(&name).filter(|_| closed.is_some());
                let is_filled = marks.end(&name).is_some();
                let mut tail = Tail {
                    name,
                    id: topic.id,
                    history,
                    log: start..end,
                    seam: begun.unwrap_or(end),
                    is_new,
                };
                if begun.is_none() && !is_filled && !tail.fits(leaders, repository).await? {
                    lacks(format!(
                        "it ends at offset {end} and has other records than the backup, which ends at {}, so it gets neither records nor groups; {BESIDE}",
                        tail.history.end_min
                    ));
                    tail.history = History::default();
                    self.diverged.insert(tail.name.clone());
                } else if !is_new {
                    tail.history.missing.iter().cloned().for_each(&mut lacks);
                    let has_transactions =
                        tail.history.pieces.last().is_some_and(|it| it.has_transactions);
                    if has_transactions && !is_filled && tail.seam > tail.history.end_min {
                        lacks(SPLIT.to_owned());
                    }
                }
                tails.push(tail);
            }
        }
        Ok(tails)
    }

    /// Appends what the logs lack. Returns the ends of those whose offsets mean the same as in the backup.
    pub(super) async fn fill(&mut self, filling: &Filling, marks: &Marks) -> Result<Offsets> {
        let (leaders, mut ends) = (&filling.leaders, Offsets::new());
        if self.topics.is_empty() {
            return Ok(ends);
        }
        let look = || async {
            let here = leaders.refresh().await?;
            let known = here.iter().filter(|it| self.topics.contains_key(&it.name)).count();
            if known == self.topics.len() {
                Ok(here)
            } else {
                Err(waiting_for("the recovered topics"))
            }
        };
        let here = Retries::default().repeat(look).await?;
        for tail in self.survey(leaders, &filling.repository, marks, &here).await? {
            let (name, mut end) = (&tail.name, tail.log.end);
            let topic = self.topics.get_mut(&*name.topic).expect("the survey has only these");
            let is_due = tail.is_new || tail.seam < tail.history.end_min;
            let fits = !self.diverged.contains(name);
            if is_due && marks.end(name).is_none() {
                if topic.closed.is_none() {
                    closed::close(&leaders.admin, &name.topic).await?;
                    topic.closed = Some(Restoring::Backup);
                }
                // The next attempt must find a diverged log again.
                let at = |offset| Offsets::of(fits.then(|| (name.clone(), offset)));
                marks.write(&leaders.admin, &at(tail.seam), filling.mark(false)).await?;
                let appended = tail.append(filling).await?;
                end = appended.end;
                self.shortfalls.extend(appended.skipped_below.map(|offset| {
                    let cause = format!("it begins within a saved batch, and lacks the records below offset {offset}; {BESIDE}");
                    Shortfall::of(&name.topic, Some(name.partition), cause)
                }));
                marks.write(&leaders.admin, &at(end), filling.mark(true)).await?;
            }
            ends.extend(fits.then_some((tail.name, end)));
        }
        Ok(ends)
    }

    /// The store may have what a lost pack had, so that refuses nothing.
    fn drop_lost_pieces(&mut self, sizes: &BTreeMap<String, u64>) {
        for history in self.topics.values_mut().flat_map(|it| &mut it.histories) {
            if let Some(at) = history.pieces.iter().position(|it| !it.is_in(sizes)) {
                history.end_min = history.pieces[at].first;
                history.missing = Some(format!(
                    "the backup has lost an object, and adds no records from offset {} on",
                    history.end_min
                ));
                history.pieces.truncate(at);
            }
        }
    }

    /// Decides for each partition in the store whether it begins there, and names what it will lack.
    fn choose_sources(&mut self, notes: Notes<'_>) {
        let Some(recovery) = &mut self.recovery else { return };
        let of_all = |cause: &String| Shortfall {
            topic: None,
            partition: None,
            reach_ms: None,
            cause: cause.clone(),
        };
        self.shortfalls.extend(recovery.problems.iter().map(of_all));
        for (new, _) in recovery.topics.iter().filter(|it| !recovery.begun.contains(&it.0.name)) {
            if let Some(topic) = self.topics.get_mut(&new.name) {
                topic.closed = Some(Restoring::Store { except: BTreeSet::new() });
            }
        }
        for stored @ StoredPartition { topic, partition, start, end, .. } in &recovery.partitions {
            let mut history = None;
            if let Some(Continued { histories, closed: Some(Restoring::Store { except }) }) =
                self.topics.get_mut(topic)
            {
                if let Some(saved) = histories.get_mut(*partition as usize) {
                    saved.start = saved.start.max(stored.deleted_below.min(saved.end_min));
                }
                history = histories.get(*partition as usize);
                let is_better = |it: &History| {
                    // An empty log can begin within a saved batch, which it could not append.
                    let is_emptied = start == end && (1..it.end_min).contains(end);
                    it.end_min >= *end
                        && (is_flawed(recovery, stored) || lacks_start(stored, it) || is_emptied)
                };
                if history.is_some_and(is_better) && !recovery.begun.contains(topic) {
                    except.insert(*partition);
                }
                let missing = history.and_then(|it| it.missing.as_ref());
                self.shortfalls
                    .extend(missing.map(|it| Shortfall::of(topic, Some(*partition), it)));
                if except.contains(partition) {
                    notes(format!(
                        "{topic}-{partition} comes from the backup, because the store lacks a part of it."
                    ));
                    continue;
                }
            }
            let later = history.map_or(0, |it| it.end_min - end).max(0);
            notes(format!(
                "{topic}-{partition} gets {} offsets from the store, and {later} later ones from the backup.",
                end - start
            ));
            let causes = lacks(recovery, stored, history).into_iter();
            self.shortfalls.extend(causes.map(|it| Shortfall::of(topic, Some(*partition), it)));
        }
        for (new, _) in &mut recovery.topics {
            let closed = self.topics.get(&new.name).and_then(|it| it.closed.as_ref());
            new.configs.extend(closed.map(|it| (RESTORING.to_owned(), it.to_string())));
        }
    }
}

/// Whether the store lacks something that later records cannot replace.
fn is_flawed(recovery: &Recovery, stored: &StoredPartition) -> bool {
    let is_inexact = stored.has_undecided || recovery.doubt_about(stored).is_some();
    stored.missing > 0 || is_inexact && recovery.is_diskless(&stored.topic)
}

/// Whether the store has lost its first records: the backup has them, and the cluster did not delete them.
fn lacks_start(stored: &StoredPartition, history: &History) -> bool {
    let wanted = history.start.max(stored.deleted_below);
    wanted < stored.start
        && history.pieces.iter().any(|it| it.first < stored.start && it.end > wanted)
}

/// What a partition lacks that begins in the store.
fn lacks(recovery: &Recovery, stored: &StoredPartition, history: Option<&History>) -> Vec<String> {
    let mut causes = Vec::new();
    if stored.missing > 0 {
        let remedy = history.map_or(String::new(), |_| format!("; {BESIDE}"));
        causes.push(format!("the store lacks {} of its offsets{remedy}", stored.missing));
    } else if history.is_some_and(|it| lacks_start(stored, it)) {
        causes.push(format!("the store lacks its records below offset {}; {BESIDE}", stored.start));
    }
    if history.is_none_or(|it| it.end_min < stored.end) {
        let undecided = stored
            .has_undecided
            .then_some("transactions without a marker in the store count as aborted");
        let doubt = stored.has_transactions.then_some(SPLIT).or(recovery.doubt_about(stored));
        causes.extend(undecided.into_iter().chain(doubt).map(str::to_owned));
    }
    causes
}

/// The description of a tiered topic from the backup, if that has the same topic.
fn as_saved(snapshot: &Snapshot, stored: &StoredTopic) -> Option<StoredTopic> {
    let (saved, histories) =
        snapshot.topics.get(&stored.name).filter(|(saved, _)| saved.id == stored.id)?;
    let mut settings = saved.effective.clone();
    settings.extend(saved.settings.clone());
    settings.retain(|name, _| Purpose::Recovery.includes(name));
    // It may have become tiered after the backup.
    settings.insert("remote.storage.enable".to_owned(), "true".to_owned());
    Some(StoredTopic {
        partitions: i32::try_from(histories.len()).ok()?,
        replicas: saved.replication_factor,
        settings: Some(settings),
        ..stored.clone()
    })
}

/// The ids of the topics that `kalda store recover` has brought into another life of the cluster. Scripts exclude them,
/// because earlier releases refuse a topic that exists.
async fn recovered_earlier(
    admin: &Admin,
    snapshot: &Snapshot,
    options: &RestoreOptions<'_>,
) -> Result<BTreeMap<String, String>> {
    let here = admin.describe_all_topics().await?.into_iter().filter(|it| !it.is_internal);
    let mut ids: BTreeMap<_, _> = here.map(|it| (it.name, it.id.to_string())).collect_tree();
    ids.retain(|name, id| {
        snapshot.topics.get(name).is_some_and(|it| it.0.id == *id)
            && (options.filter.is_none() || options.selects(name))
            && !options.renames.contains_key(name)
            && snapshot.times.at_ms.is_none()
    });
    let is_recovered = !ids.is_empty()
        && owner::life(admin).await?.is_some_and(|life| match &snapshot.stamp {
            Some(stamp) => life.relation_to(stamp) == Relation::Foreign,
            None => !life.is_inherited,
        });
    Ok(if is_recovered { ids } else { BTreeMap::new() })
}
