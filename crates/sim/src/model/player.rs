//! Runs the steps of a script one after the other, and checks all promises after each.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{Admin, Client, ClientBuilder, Producer};
use tokio::time::sleep;

use super::backups::{Backup, Moment};
use super::promises::{Id, Promises};
use super::readers::Follower;
use super::script::{Feature, Object, Step, Verb};
use super::world::{Cluster, Order, World};
use super::{Checked, Coverage};
use crate::chance::Chance;
use crate::disk::Snapshot;

/// How a step has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Ended<T = ()> {
    Done(T),
    /// Nothing may have changed.
    Refused(String),
    /// It needs something that the script has not made.
    Skipped,
}

/// The clients and the operator.
pub(super) struct Player {
    pub(super) world: Rc<World>,
    pub(super) promises: RefCell<Promises>,
    /// The number of steps that have begun.
    pub(super) steps: Cell<usize>,
    /// The index of the cluster that the clients use.
    pub(super) here: Cell<usize>,
    /// The id of the next record.
    pub(super) next_id: Cell<Id>,
    /// The idempotent and the transactional producer, which stay connected until they fail.
    pub(super) producers: RefCell<[Option<Rc<Producer>>; 2]>,
    pub(super) followers: RefCell<BTreeMap<String, Follower>>,
    pub(super) backups: RefCell<Vec<Backup>>,
    pub(super) moment: RefCell<Option<Moment>>,
    /// The disks of an earlier time.
    pub(super) snapshots: RefCell<Vec<Rc<Snapshot>>>,
    pub(super) history: RefCell<History>,
    clients: Cell<u64>,
}

/// What has happened to the cluster, as far as promises depend on it.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) is_mirrored: bool,
    /// The target of a mirror may then know offsets of groups that the source has lost.
    pub(super) has_lost_disks: bool,
    pub(super) is_scheduled: bool,
    /// Whether its store may have objects that it does not know.
    pub(super) has_claimed: bool,
    /// The lives of the topics that have been diskless.
    pub(super) diskless: BTreeSet<u64>,
    /// For each table, the index of its cluster, its topic or view, and the step that has given the topic its id.
    pub(super) tables: BTreeMap<String, (usize, String, usize)>,
    /// The records that were restored under another name.
    pub(super) copied: BTreeSet<Id>,
    /// The topics with an erasure by offset, and the step that had given each its id.
    pub(super) erased_by_offset: BTreeSet<(String, usize)>,
}

impl Player {
    pub(super) fn new(world: Rc<World>) -> Self {
        let (promises, steps, here, next_id, producers, followers) = Default::default();
        let (backups, moment, snapshots, history, clients) = Default::default();
        Self {
            world,
            promises,
            steps,
            here,
            next_id,
            producers,
            followers,
            backups,
            moment,
            snapshots,
            history,
            clients,
        }
    }

    pub(super) async fn play(self: Rc<Self>, steps: &[Step]) -> Checked<Coverage> {
        self.world.order([Order::Join]).await;
        self.heal().await?;
        let (mut coverage, mut worked) = (Coverage::default(), Vec::<(Feature, char)>::new());
        for step in steps {
            self.steps.set(self.steps.get() + 1);
            self.log(format_args!("== {step}"));
            let ended =
                if self.applies(step) { Box::pin(self.run(step)).await? } else { Ended::Skipped };
            self.log(format_args!("{ended:?}"));
            let (row, topic) = (step.verb.row(), step.name.chars().next().unwrap_or('*'));
            let (done, refused) = coverage.verbs.entry(row.word).or_default();
            match ended {
                Ended::Skipped => continue,
                Ended::Refused(_) => *refused += 1,
                Ended::Done(()) => {
                    *done += 1;
                    let met = worked
                        .iter()
                        .filter(|(_, other)| [*other, topic].contains(&'*') || *other == topic);
                    coverage.pairs.extend(
                        met.map(|(other, _)| (row.feature.min(*other), row.feature.max(*other))),
                    );
                    worked.push((row.feature, topic));
                }
            }
            // Without a pause, the next step meets background work that is under way.
            let chance = self.chance(step);
            sleep(Duration::from_millis(chance.between(50, [100, 1200][chance.index(2)]))).await;
            self.check(chance.index(4)).await?;
        }
        self.log(format_args!("== the end"));
        self.heal().await?;
        sleep(Duration::from_secs(2)).await;
        for rack in 1..=self.cluster().machines.len() {
            self.check(rack).await?;
        }
        self.restore_newest().await?;
        Ok(coverage)
    }

    fn applies(&self, step: &Step) -> bool {
        let promises = self.promises.borrow();
        let exists = promises.of(&step.name).is_some();
        match step.verb {
            Verb::Create => !exists,
            Verb::View => !exists && promises.of(super::promises::split(&step.name).0).is_some(),
            Verb::Restore | Verb::RestoreBeside | Verb::RestoreMark => true,
            verb => exists || verb.row().object == Object::Cluster,
        }
    }

    async fn run(self: &Rc<Self>, step: &Step) -> Checked<Ended> {
        match step.verb {
            Verb::Create | Verb::View => self.create(step).await,
            Verb::Write | Verb::Scatter => self.write(step).await,
            Verb::Commit | Verb::Abort => self.transact(step).await,
            Verb::Pipeline | Verb::PipelineCommit => self.pipeline(step).await,
            Verb::Read => self.read(step).await,
            Verb::Wait => {
                self.troubled(step, sleep(Duration::from_secs(step.number))).await?;
                Ok(Ended::Done(()))
            }
            Verb::Consume => self.consume(step).await,
            Verb::Share => self.share(step).await,
            Verb::Follow => Ok(self.follow(step)),
            Verb::Delete => self.delete(step).await,
            Verb::Undelete => self.undelete(step).await,
            Verb::Grow => self.grow(step).await,
            Verb::Tune | Verb::Compact | Verb::Limit | Verb::Tier | Verb::Diskless => {
                self.configure(step).await
            }
            Verb::TuneBrokers => self.tune_brokers(step).await,
            Verb::Convert => self.convert(step).await,
            Verb::Purge => self.purge(step).await,
            Verb::Trim => self.trim(step).await,
            Verb::EraseKey | Verb::EraseRecord => self.erase(step).await,
            Verb::Shrink => self.shrink(step).await,
            Verb::Backup | Verb::Schedule => self.back_up(step).await,
            Verb::Prune => self.prune(step).await,
            Verb::Restore | Verb::RestoreBeside => self.restore(step).await,
            Verb::Mark => Ok(self.mark().await),
            Verb::RestoreMark => self.restore_mark(step).await,
            Verb::Mirror => self.mirror(step).await,
            Verb::SpoilMirror => self.spoil_mirror(step).await,
            Verb::Switch => self.switch(step).await,
            Verb::Table => self.table(step).await,
            Verb::Move => self.move_replicas(step).await,
            Verb::Voter => self.change_voters(step).await,
            Verb::Outage | Verb::OutageAndEmptyDisk => self.outage(step).await,
            Verb::Stop => self.stop(step).await,
            Verb::FlipBit => self.flip_bit(step).await,
            Verb::RemoveFile => self.remove_file(step).await,
            Verb::Snapshot => Ok(self.snapshot()),
            Verb::EmptyDisk | Verb::OldDisk => self.replace_disk(step).await,
            Verb::Unmount | Verb::OldDisks => self.start_on_wrong_disks(step).await,
            Verb::LoseDisks => self.lose_disks(step).await,
        }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.world.clusters[self.here.get()]
    }

    /// The settings of a new client.
    pub(super) fn builder(&self, cluster: &Cluster) -> ClientBuilder {
        let builder =
            cluster.workload.builder("player", self.clients.replace(self.clients.get() + 1));
        builder.set("fetch.min.bytes", "1")
    }

    /// A new client of the cluster that is in use.
    pub(super) fn client(&self, settings: &[(&str, &str)]) -> Client {
        let builder = settings
            .iter()
            .fold(self.builder(self.cluster()), |it, (name, value)| it.set(name, value));
        builder.build().expect("the settings hold")
    }

    pub(super) fn admin(&self) -> Admin {
        self.admin_of(self.cluster())
    }

    pub(super) fn admin_of(&self, cluster: &Cluster) -> Admin {
        self.builder(cluster).build().expect("the settings hold").admin()
    }

    /// Random numbers that do not depend on the other steps, so that a reduced script keeps them.
    pub(super) fn chance(&self, step: &Step) -> Arc<Chance> {
        let text = Step::new(step.verb, &step.name, step.number).to_string();
        Chance::of(self.world.seed, kalda_records::crc32c(text.as_bytes()).into())
    }

    pub(super) fn log(&self, text: std::fmt::Arguments<'_>) {
        self.world.trace.log(&text.to_string());
    }
}

impl<T> Ended<T> {
    /// Calls `apply` after a success.
    pub(super) fn then(self, apply: impl FnOnce(T)) -> Ended {
        match self {
            Self::Done(result) => {
                apply(result);
                Ended::Done(())
            }
            Self::Refused(why) => Ended::Refused(why),
            Self::Skipped => Ended::Skipped,
        }
    }
}
