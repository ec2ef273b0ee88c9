//! Backups and restores. Each backup keeps the promises of its time, and a restore makes them those of a topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::Admin;
use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_moves::{Keep, Point, Repository, RestoreOptions, Restored, SaveOptions};
use tokio::time::sleep;

use super::checks::{settings, topics};
use super::commands::soon;
use super::player::{Ended, Player};
use super::promises::{COPY, Due, Id, Promises, Topic};
use super::script::{Step, Verb};
use super::topics::set;
use super::{Checked, broken};

/// Several packs, so that an interrupted backup is continued.
pub(super) const SMALL: SaveOptions =
    SaveOptions { is_full: false, pack_bytes: 1000, packs_per_progress: 2 };

#[derive(Clone)]
pub(super) struct Backup {
    /// The index of its cluster.
    pub(super) place: usize,
    pub(super) number: u64,
    /// `None` if it lacks partitions, or if no step has asked for it.
    pub(super) promises: Option<Promises>,
}

/// A time that the operator has noted.
#[derive(Clone)]
pub(super) struct Moment {
    time_ms: i64,
    promises: Promises,
}

impl Player {
    pub(super) fn repository(&self, place: usize, admin: &Admin) -> Repository {
        let bucket = self.world.store.at(&self.world.clusters[place].backup_url);
        Repository::new(Arc::new(bucket), None).with_rng(Arc::clone(&admin.environment().rng))
    }

    pub(super) async fn back_up(&self, step: &Step) -> Checked<Ended> {
        self.list_backups(None).await?;
        let (first, url) = (self.next_id.get(), &*self.cluster().backup_url);
        let tool = async |admin: &Admin| {
            let repository = self.repository(self.here.get(), admin);
            if step.verb == Verb::Backup {
                return Ok(kalda_moves::save(admin, &repository, SMALL, &drop).await?.number);
            }
            let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
            set(admin, &brokers, &[("backup.url", Some(url))]).await?;
            self.history.borrow_mut().is_scheduled = true;
            loop {
                match repository.newest().await?.filter(|it| it.lacking == 0) {
                    Some(newest) => return Ok(newest.number),
                    None => sleep(Duration::from_millis(200)).await,
                }
            }
        };
        let ended = self.command(step, tool).await?;
        let listed = self.list_backups(Some(first)).await?;
        if let Ended::Done(number) = ended
            && !listed.contains(&number)
        {
            return broken("a backup is missing", format!("{number} is not among {listed:?}"));
        }
        Ok(ended.then(drop))
    }

    /// Learns of new and removed backups. The new ones were made since the record `first`, if it is known.
    pub(super) async fn list_backups(&self, first: Option<Id>) -> Checked<BTreeSet<u64>> {
        let place = self.here.get();
        let list = async || {
            let repository = self.repository(place, &self.admin());
            match repository.newest().await? {
                Some(_) => repository.list().await,
                None => Ok(Vec::new()),
            }
        };
        let listed = soon("backups that cannot be listed", list).await?;
        let numbers = BTreeSet::from_iter(listed.iter().map(|it| it.number));
        let mut backups = self.backups.borrow_mut();
        backups.retain(|it| it.place != place || numbers.contains(&it.number));
        for summary in listed {
            if !backups.iter().any(|it| (it.place, it.number) == (place, summary.number)) {
                let promises = first
                    .filter(|_| summary.lacking == 0)
                    .map(|first| self.promises.borrow().saved(first));
                backups.push(Backup { place, number: summary.number, promises });
            }
        }
        Ok(numbers)
    }

    /// Keeps one backup, and the last one with the records of each topic.
    pub(super) async fn prune(&self, step: &Step) -> Checked<Ended> {
        let place = self.here.get();
        if self.list_backups(None).await?.is_empty() {
            return Ok(Ended::Skipped);
        }
        let before =
            Vec::from_iter(self.backups.borrow().iter().filter(|it| it.place == place).cloned());
        let prune =
            async |admin: &Admin| self.repository(place, admin).prune(Some(Keep::Count(1))).await;
        let ended = self.command(step, prune).await?.then(drop);
        let left = self.list_backups(None).await?;
        for (index, removed) in
            before.iter().enumerate().filter(|(_, it)| !left.contains(&it.number))
        {
            for (name, topic) in removed.promises.iter().flat_map(|it| &it.topics) {
                let replaces = |later: &Topic| {
                    later.life == topic.life
                        || topic.readable("").all(|(id, _)| later.records.contains_key(&id))
                };
                let may_have = |later: &Backup| {
                    later
                        .promises
                        .as_ref()
                        .is_none_or(|it| it.topics.get(name).is_some_and(replaces))
                };
                if topic.readable("").next().is_some() && !before[index + 1..].iter().any(may_have)
                {
                    return broken(
                        "the last backup of a topic is removed",
                        format!("{} had {name}", removed.number),
                    );
                }
            }
        }
        Ok(ended)
    }

    /// Changes a topic in all backups of this cluster.
    pub(super) fn change_saved(&self, name: &str, change: impl Fn(&mut Topic)) {
        self.change_saved_in(|backup| backup.place == self.here.get(), name, change);
    }

    /// The same for the backups in all places.
    pub(super) fn change_all_saved(&self, name: &str, change: impl Fn(&mut Topic)) {
        self.change_saved_in(|_| true, name, change);
    }

    fn change_saved_in(
        &self,
        is_chosen: impl Fn(&Backup) -> bool,
        name: &str,
        change: impl Fn(&mut Topic),
    ) {
        let (mut backups, mut moment) = (self.backups.borrow_mut(), self.moment.borrow_mut());
        let own = backups
            .iter_mut()
            .filter(|backup| is_chosen(backup))
            .filter_map(|it| it.promises.as_mut());
        let all = own.chain(moment.as_mut().map(|it| &mut it.promises));
        all.filter_map(|it| it.topics.get_mut(name)).for_each(change);
    }

    pub(super) async fn restore(&self, step: &Step) -> Checked<Ended> {
        let of = |it: &Backup| {
            Some((it.place, it.number, it.promises.as_ref()?.topics.get(&step.name)?.clone()))
        };
        let all = Vec::from_iter(self.backups.borrow().iter().rev().filter_map(of));
        let Some((place, number, saved)) =
            all.into_iter().take(step.number as usize + 1).next_back()
        else {
            return Ok(Ended::Skipped);
        };
        let target = if step.verb == Verb::Restore { &*step.name } else { COPY };
        let ended = self.restore_topic(step, (place, Point::Backup(number)), target).await?;
        // A restore cannot tell which record an offset meant under a later id of the topic, and must say so.
        let is_later = |(name, id_step): &(String, usize)| {
            (*name == step.name || name == target) && *id_step != saved.id_step
        };
        let is_unsure = self.history.borrow().erased_by_offset.iter().any(is_later);
        let is_due = |cause: &str| is_unsure && cause.starts_with("an erased record may return");
        if let Ended::Done(Restored { shortfalls, .. }) = &ended
            && !shortfalls.iter().all(|shortfall| is_due(&shortfall.cause))
        {
            return broken("a whole backup falls short", format!("{shortfalls:?}"));
        }
        Ok(ended.then(|_| self.on_restored((&step.name, target), saved)))
    }

    /// Each backup that was reported is a promise, so the last one is tried.
    pub(super) async fn restore_newest(&self) -> Checked {
        let newest = self.backups.borrow().iter().rev().find_map(|it| it.promises.clone());
        for name in newest.iter().flat_map(|it| it.topics.keys()) {
            let step = Step::new(Verb::RestoreBeside, name, 0);
            self.log(format_args!("== {step}"));
            // A member that was killed stays in its group for a while.
            let restore = async || match self.restore(&step).await {
                Ok(Ended::Refused(why)) => Err(why),
                ended => Ok(ended),
            };
            soon("a backup that cannot be restored", restore).await??;
            self.check(0).await?;
        }
        Ok(())
    }

    pub(super) async fn mark(&self) -> Ended {
        sleep(Duration::from_millis(20)).await;
        let promises = self.promises.borrow().saved(self.next_id.get());
        let time_ms = self.world.trace.wall_ms();
        *self.moment.borrow_mut() = Some(Moment { time_ms, promises });
        Ended::Done(())
    }

    pub(super) async fn restore_mark(&self, step: &Step) -> Checked<Ended> {
        let moment = self.moment.borrow().clone().filter(|_| !self.world.has_wrong_times.get());
        let Some((time_ms, mut saved)) =
            moment.and_then(|mut it| Some((it.time_ms, it.promises.topics.remove(&step.name)?)))
        else {
            return Ok(Ended::Skipped);
        };
        self.back_up(&Step::new(Verb::Backup, "", 0)).await?;
        let restored =
            match self.restore_topic(step, (self.here.get(), Point::Time(time_ms)), COPY).await? {
                Ended::Done(restored) => restored,
                other => return Ok(other.then(drop)),
            };
        let look = async || {
            let admin = self.admin();
            let partitions = topics(&admin).await?.remove(COPY);
            let partitions = partitions
                .ok_or_else(|| kalda_client::Error::Application(format!("{restored:?}")))?;
            Ok::<_, kalda_client::Error>((partitions, settings(&admin, COPY).await?))
        };
        if restored.topics.is_empty() && !restored.shortfalls.is_empty() {
            return Ok(Ended::Refused(format!("{:?}", restored.shortfalls)));
        }
        // Settings are those of the earlier backup, and a shrink between the two decides the partitions.
        let found = self.insist("a restored topic is missing", look).await?;
        if found.0 != saved.partitions || saved.has_moved {
            saved.forget_places();
        }
        (saved.partitions, saved.settings) = found;
        saved.allow(&[Due::Deleted]);
        saved.repeat(|_| true);
        saved.loosen();
        self.on_restored((&step.name, COPY), saved);
        if restored.shortfalls.is_empty() {
            return Ok(Ended::Done(()));
        }
        self.delete(&Step::new(Verb::Delete, COPY, 0)).await?;
        Ok(Ended::Refused(format!("{:?}", restored.shortfalls)))
    }

    /// Clears the way as the manual says, and restores the topic of the step as `target`.
    async fn restore_topic(
        &self,
        step: &Step,
        (place, point): (usize, Point),
        target: &str,
    ) -> Checked<Ended<Restored>> {
        self.stop_followers("").await;
        if let Ended::Refused(why) = self.delete(&Step::new(Verb::Delete, target, 0)).await? {
            return Ok(Ended::Refused(why));
        }
        sleep(Duration::from_millis(100)).await;
        let (name, renames) =
            (&*step.name, (step.name != target).then(|| (step.name.clone(), target.to_owned())));
        let options = RestoreOptions {
            point,
            filter: Some(&|it| it == name),
            renames: renames.into_iter().collect(),
            keeps_retention: true,
            ..RestoreOptions::default()
        };
        self.run_restore(step, place, &options).await
    }

    /// An attempt that was killed may have ended its work. The next one then finds the topics in its way.
    pub(super) async fn run_restore(
        &self,
        step: &Step,
        place: usize,
        options: &RestoreOptions<'_>,
    ) -> Checked<Ended<Restored>> {
        let planned = std::cell::RefCell::new(None);
        let restore = async |admin: &Admin| {
            let repository = self.repository(place, admin);
            let dry = RestoreOptions {
                is_dry_run: true,
                renames: options.renames.clone(),
                settings: options.settings.clone(),
                skipped: options.skipped.clone(),
                ..*options
            };
            if planned.borrow().is_none() {
                let plan = kalda_moves::restore(admin, &repository, &dry, &drop).await?;
                *planned.borrow_mut() = Some(plan);
            }
            kalda_moves::restore(admin, &repository, options, &drop).await
        };
        let ended = self.command(step, restore).await?;
        let (Ended::Refused(_), Some(plan)) = (&ended, planned.take()) else { return Ok(ended) };
        let found = self
            .insist("topics that cannot be listed", async || topics(&self.admin()).await)
            .await?;
        Ok(if plan.topics.iter().any(|it| found.contains_key(it)) {
            Ended::Done(plan)
        } else {
            ended
        })
    }

    fn on_restored(&self, (name, target): (&str, &str), mut saved: Topic) {
        saved.views.clear();
        saved.id_step = self.steps.get();
        saved.groups.retain(|(_, ending), _| ending.is_empty());
        let mut history = self.history.borrow_mut();
        if name != target {
            saved.life += 1000 * self.steps.get() as u64;
            history.copied.extend(saved.records.keys());
        }
        history
            .diskless
            .extend(saved.settings.is_diskless.then_some(1000 + self.steps.get() as u64));
        self.promises.borrow_mut().topics.insert(target.to_owned(), saved);
    }
}
