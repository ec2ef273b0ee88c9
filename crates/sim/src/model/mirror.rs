//! The mirror. After a switch, all promises of the source hold in the target, and the clients move there.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::{Admin, ErrorCode, TopicPartition};
use kalda_moves::Error;
use kalda_moves::mirror::{self, Clusters, MirrorPlan, Scope, StartOptions, SwitchOptions};
use tokio::time::sleep;

use super::checks::{settings, topics};
use super::commands::{soon, unless};
use super::player::{Ended, History, Player};
use super::promises::{ALIAS, Due, FILTERED, QUEUE, Settings, split};
use super::script::Step;
use super::topics::new_topic;
use super::world::Order;
use super::{Checked, broken};

/// How often the operator deletes the topics that have stopped, and tries the switch again.
const ATTEMPTS_MAX: usize = 8;

impl Player {
    pub(super) async fn mirror(&self, step: &Step) -> Checked<Ended> {
        if self.world.joined.get() > 1 {
            return Ok(Ended::Skipped);
        }
        self.world.order([Order::Join]).await;
        self.heal().await?;
        let (servers, exclude) =
            (self.cluster().shape.open_bootstrap(), Some(format!(".*{ALIAS}|.*{FILTERED}")));
        let options = StartOptions {
            plan: MirrorPlan { servers, exclude, ..MirrorPlan::default() },
            is_dry_run: false,
        };
        let start = async |source: &Admin| {
            mirror::start(Clusters { source, target: &self.target() }, options.clone(), &drop).await
        };
        Ok(self.command(step, start).await?.then(|_| self.history.borrow_mut().is_mirrored = true))
    }

    pub(super) async fn spoil_mirror(&self, step: &Step) -> Checked<Ended> {
        if !self.history.borrow().is_mirrored {
            return Ok(Ended::Skipped);
        }
        sleep(Duration::from_secs(3)).await;
        let deleted = self.target().delete_records(&TopicPartition::new(&*step.name, 0), -1).await;
        Ok(deleted.map_or_else(|error| Ended::Refused(error.to_string()), |_| Ended::Done(())))
    }

    pub(super) async fn switch(&self, step: &Step) -> Checked<Ended> {
        if !self.history.borrow().is_mirrored {
            return Ok(Ended::Skipped);
        }
        let (quiet, timeout) = (Duration::from_millis(700), Duration::from_secs(12));
        let options = SwitchOptions { scope: Scope::All, quiet, timeout, is_fenced: true };
        let has_begun = std::cell::Cell::new(false);
        let switch = async |source: &Admin| {
            let target = self.target();
            // An earlier attempt may have been killed after it had ended the mirror.
            if MirrorPlan::read(&target).await?.is_none()
                && has_begun.get()
                && step.trouble.is_some()
            {
                return Ok(());
            }
            has_begun.set(true);
            match mirror::switch(&target, Some(source), &options, &drop).await {
                Err(Error::Cluster(kalda_client::Error::Timeout(why))) => Err(Error::Refused(why)),
                switched => switched.map(drop),
            }
        };
        let mut step = step.clone();
        for attempt in 1.. {
            self.create_views_in_target().await;
            let Ended::Refused(why) = self.command(&step, &switch).await? else { break };
            self.log(format_args!("the switch is refused: {why}"));
            if attempt == ATTEMPTS_MAX {
                return broken("a mirror that cannot be switched", why);
            }
            (step.trouble, step.company) = (None, None);
            self.heal().await?;
            soon("a target that cannot be mended", async || self.delete_stopped_topics(&why).await)
                .await?;
        }
        self.move_to_target().await;
        Ok(Ended::Done(()))
    }

    /// The target compacts a topic until the mirror has copied the new setting. A stopped topic never gets it.
    pub(super) async fn await_end_of_compaction(&self, name: &str) -> Checked {
        if self.history.borrow().is_mirrored {
            self.heal().await?;
            for _ in 0..30 {
                if !settings(&self.target(), name).await.is_ok_and(|it| it.is_compacted) {
                    break;
                }
                sleep(Duration::from_millis(500)).await;
            }
        }
        Ok(())
    }

    fn target(&self) -> Admin {
        self.admin_of(&self.world.clusters[1])
    }

    /// A mirror copies no view. This fails while the target lacks the source of one, and the switch then names it.
    async fn create_views_in_target(&self) {
        let (target, names) = (self.target(), self.promises.borrow().names());
        for name in names.iter().filter(|name| !split(name).1.is_empty()) {
            for _ in 0..40 {
                if unless(
                    ErrorCode::TopicAlreadyExists,
                    target.create_topic(&new_topic(name, 0), false).await,
                )
                .is_ok()
                {
                    break;
                }
                sleep(Duration::from_millis(500)).await;
            }
        }
    }

    /// The mirror copies a topic again when the operator deletes it in the target.
    async fn delete_stopped_topics(&self, refusal: &str) -> Result<(), Error> {
        let target = self.target();
        let problems = mirror::status(&target).await?.survey.problems;
        self.log(format_args!("the mirror has the problems {problems:?}"));
        mirror::accept(&target).await?;
        let mut stopped = BTreeSet::from_iter(problems.into_iter().filter_map(|it| it.topic));
        let names = self.promises.borrow().names().into_iter();
        stopped.extend(names.filter(|it| refusal.contains(&format!("erased records in {it}. "))));
        for name in
            topics(&target).await?.into_keys().rev().filter(|it| stopped.contains(split(it).0))
        {
            unless(ErrorCode::UnknownTopicOrPartition, target.delete_topic(&*name).await)?;
        }
        sleep(Duration::from_secs(6)).await;
        Ok(())
    }

    async fn move_to_target(&self) {
        self.stop_followers("").await;
        self.here.set(1);
        drop((self.producers.take(), self.moment.take(), self.snapshots.take()));
        let source = self.history.replace_with(|old| History {
            copied: std::mem::take(&mut old.copied),
            ..History::default()
        });
        for topic in self.promises.borrow_mut().topics.values_mut() {
            topic.settings = Settings { is_tiered: false, is_diskless: false, ..topic.settings };
            topic.records.values_mut().for_each(|record| record.is_diskless = false);
            topic.allow(&[Due::Erased, Due::ErasedInBackups]);
            topic.repeat(|group| group == QUEUE);
            if source.has_lost_disks {
                topic.forget_positions();
            }
        }
    }
}
