//! What happens to nodes and disks, and what the runbooks of `docs/recovery.md` do about it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::admin::{FeatureUpdate, NewTopic, VoterEndpoint};
use kalda_client::{Admin, OffsetSpec, Record, TopicPartition};
use kalda_extensions::calls::store::{Finding, Task};
use kalda_moves::store::{self, Recovery, RecoveryOptions};
use kalda_moves::{Error, Keep, Point, RestoreOptions, Selection};
use tokio::time::{sleep, timeout};

use super::backups::SMALL;
use super::checks::{offsets, topics};
use super::commands::{PATIENCE, is_refusal, soon};
use super::outages::ELECTION;
use super::player::{Ended, Player};
use super::promises::{Due, Promises, Topic};
use super::script::{Step, Trouble, Verb};
use super::world::Order;
use super::{Checked, broken};
use crate::disk::Snapshot;

/// A few rounds of the work that deletes objects.
const ROUNDS: Duration = Duration::from_secs(3);

impl Player {
    pub(super) async fn stop(&self, step: &Step) -> Checked<Ended> {
        self.heal().await?;
        let nodes = self.cluster().machines.len();
        self.world.order([Order::Kill(self.here.get(), (step.number as usize - 1) % nodes)]).await;
        if nodes == 1 {
            self.heal().await?;
        }
        Ok(Ended::Done(()))
    }

    pub(super) async fn change_voters(&self, step: &Step) -> Checked<Ended> {
        if self.cluster().machines.len() == 1 {
            return Ok(Ended::Skipped);
        }
        let count = async || self.admin().describe_quorum().await.map(|it| it.voters.len());
        if self.insist("a quorum that cannot be described", count).await? < 3 {
            return self.command(step, async |admin| self.add_voters(admin).await).await;
        }
        let id = self.broker(step.number as usize - 1);
        let remove = async |admin: &Admin| {
            let dynamic = [("kraft.version".to_owned(), 1)].into();
            admin
                .update_features(&dynamic, FeatureUpdate::Upgrade)
                .await?
                .into_values()
                .collect::<Result<(), _>>()?;
            match admin.describe_quorum().await?.voters.iter().find(|it| it.id == id) {
                Some(voter) => Ok(admin.remove_voter(id, voter.directory).await?),
                None => Ok(()),
            }
        };
        if step.trouble.is_none() && step.company.is_none() {
            // A majority of the voters runs. So the quorum makes the change or refuses it, without the other node.
            let attempt = async {
                loop {
                    match remove(&self.admin()).await {
                        Err(error) if is_refusal(&error) => {
                            break Ended::Refused(error.to_string());
                        }
                        Err(_) => sleep(Duration::from_millis(250)).await,
                        Ok(()) => break Ended::Done(()),
                    }
                }
            };
            let ended = timeout(ELECTION, attempt).await;
            return ended.or_else(|_| broken("a change of the voters that stops the quorum", id));
        }
        self.command(step, remove).await
    }

    /// Makes each observer a voter, in the place of its earlier disk.
    async fn add_voters(&self, admin: &Admin) -> Result<(), Error> {
        loop {
            let quorum = admin.describe_quorum().await?;
            let is_live = |it: &&kalda_client::admin::QuorumReplica| {
                it.log_end_offset + 5 >= quorum.high_watermark
            };
            if quorum.voters.iter().filter(is_live).count() == self.cluster().machines.len() {
                return Ok(());
            }
            if let Some(new) = quorum.observers.iter().find(is_live) {
                if let Some(old) = quorum.voters.iter().find(|it| it.id == new.id) {
                    admin.remove_voter(old.id, old.directory).await?;
                }
                let endpoint = VoterEndpoint {
                    listener: "CONTROLLER".to_owned(),
                    host: format!("n{}", new.id.0),
                    port: 9093,
                };
                admin.add_voter(new.id, new.directory, &[endpoint]).await?;
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    pub(super) fn snapshot(&self) -> Ended {
        *self.snapshots.borrow_mut() = self.disks();
        Ended::Done(())
    }

    fn disks(&self) -> Vec<Rc<Snapshot>> {
        self.cluster().machines.iter().map(|it| Rc::new(it.machine_disk.snapshot())).collect()
    }

    /// One disk at a time, while the other replicas and voters have everything.
    pub(super) async fn replace_disk(&self, step: &Step) -> Checked<Ended> {
        let (here, node) = (self.here.get(), step.number as usize - 1);
        let old = self.snapshots.borrow().get(node).cloned();
        let disk = if step.verb == Verb::OldDisk { old } else { Some(Rc::default()) };
        let Some(disk) = disk.filter(|_| self.cluster().machines.len() > 1) else {
            return Ok(Ended::Skipped);
        };
        self.mend_nodes().await?;
        self.world.order([Order::CutPower(here, node), Order::Replace(here, node, disk)]).await;
        self.mend_nodes().await.map(Ended::Done)
    }

    /// The node mends the file, or does not start. Then the operator replaces its disk.
    pub(super) async fn flip_bit(&self, step: &Step) -> Checked<Ended> {
        let (here, node) = (self.here.get(), step.number as usize - 1);
        if self.cluster().machines.len() == 1 {
            return Ok(Ended::Skipped);
        }
        self.mend_nodes().await?;
        let machine = &self.cluster().machines[node];
        self.world.order([Order::CutPower(here, node)]).await;
        // Kafka's text files and transaction indexes have no checksum.
        let kinds = [
            ".index",
            ".timeindex",
            ".snapshot",
            ".keys",
            "kalda-journal",
            "__cluster_metadata-0/0",
        ];
        let chance = self.chance(step);
        let kind = kinds[chance.index(kinds.len())];
        let flipped = machine.machine_disk.flip_a_bit(&chance, |name| name.contains(kind));
        self.log(format_args!("a bit of {flipped:?} is flipped"));
        let lives = machine.lives();
        self.world.order([Order::Heal]).await;
        let has_failed = || machine.lives() > lives + 1;
        soon("a node that does not start", async || {
            (machine.is_steady() || has_failed()).then_some(()).ok_or("it hangs")
        })
        .await?;
        if has_failed() {
            self.world
                .order([
                    Order::Watch,
                    Order::CutPower(here, node),
                    Order::Replace(here, node, Rc::default()),
                ])
                .await;
        }
        self.mend_nodes().await.map(Ended::Done)
    }

    /// Waits until every replica and every voter has everything.
    pub(super) async fn mend_nodes(&self) -> Checked {
        self.heal().await?;
        sleep(ROUNDS).await;
        soon("voters that cannot be added", async || self.add_voters(&self.admin()).await).await
    }

    /// The operator notices it only after clients and a backup have used the cluster. Nothing of the real one is lost.
    pub(super) async fn start_on_wrong_disks(&self, step: &Step) -> Checked<Ended> {
        let wrong = if step.verb == Verb::OldDisks {
            self.snapshots.borrow().clone()
        } else {
            self.empty_disks()
        };
        if wrong.is_empty() || self.history.borrow().is_mirrored {
            return Ok(Ended::Skipped);
        }
        self.heal().await?;
        let real = self.replace_disks(wrong).await?;
        let carry_on = async {
            let (client, configs) =
                (self.client(&[]), [("diskless.enable".to_owned(), "true".to_owned())].into());
            client
                .admin()
                .create_topic(&NewTopic { configs, ..NewTopic::new("stray", 1) }, false)
                .await?;
            client.producer()?.send(Record::to("stray").value("a record")).await?.await
        };
        let (written, _) = tokio::join!(timeout(ROUNDS, carry_on), self.back_up_by_habit());
        self.log(format_args!("a record on the wrong disks: {written:?}"));
        sleep(ROUNDS).await;
        self.replace_disks(real).await?;
        self.moment.take();
        self.take_over().await.map(Ended::Done)
    }

    pub(super) async fn lose_disks(&self, step: &Step) -> Checked<Ended> {
        self.heal().await?;
        sleep(ROUNDS).await;
        let (ids, stored) = self
            .insist("a tier that cannot be listed", async || self.stored_topics().await)
            .await?;
        let has_backups = !self.list_backups(None).await?.is_empty();
        self.replace_disks(self.empty_disks()).await?;
        drop((self.promises.take(), self.moment.take(), self.snapshots.take()));
        self.history.borrow_mut().is_scheduled = false;
        self.history.borrow_mut().has_lost_disks = true;
        if has_backups && self.back_up_by_habit().await {
            return broken("an empty cluster adds to the backups", "");
        }
        sleep(ROUNDS).await;
        self.recover(step, &ids, stored).await?;
        self.restore_the_rest(step).await?;
        self.take_over().await.map(Ended::Done)
    }

    /// The ids of the topics that use the store, and what a recovery of them promises.
    async fn stored_topics(&self) -> kalda_client::Result<(Vec<String>, Promises)> {
        let (admin, mut stored) = (self.admin(), self.promises.borrow().clone());
        stored.topics.retain(|_, it| it.settings.is_tiered || it.settings.is_diskless);
        for (name, topic) in &mut stored.topics {
            let all =
                Vec::from_iter((0..topic.partitions).map(|it| TopicPartition::new(&**name, it)));
            let tiered = offsets(&admin, &all, OffsetSpec::LatestTiered).await?.into_iter();
            *topic = std::mem::take(topic)
                .recovered(&tiered.map(|(at, last)| (at.partition, last)).collect());
        }
        let described = admin.describe_all_topics().await?.into_iter();
        Ok((
            described
                .filter(|it| stored.topics.contains_key(&it.name))
                .map(|it| it.id.to_string())
                .collect(),
            stored,
        ))
    }

    async fn recover(&self, step: &Step, ids: &[String], mut stored: Promises) -> Checked {
        let selection = Selection::new(Some(&ids.join(",")), None).expect("ids are patterns");
        let options = RecoveryOptions { selection, settings: BTreeMap::new() };
        let recover = async |admin: &Admin| {
            Recovery::plan(admin, self.broker(0), &options, &drop, &drop)
                .await?
                .perform(admin)
                .await
        };
        if let Ended::Refused(why) = self.command(step, recover).await? {
            return broken("a recovery is refused", why);
        }
        if step.trouble == Some(Trouble::LostObject) {
            // The object was the only copy of its records.
            stored.topics.values_mut().for_each(|it| it.allow(&[Due::Readable]));
        }
        sleep(Duration::from_millis(300)).await;
        let found = self
            .insist("topics that cannot be listed", async || topics(&self.admin()).await)
            .await?;
        // A topic without a record in the store need not come back.
        stored
            .topics
            .retain(|name, it| found.contains_key(name) || it.readable("").next().is_some());
        *self.promises.borrow_mut() = stored;
        soon("a store that cannot be claimed", async || self.claim().await).await?;
        if step.trouble == Some(Trouble::LostObject) {
            // The object is back, and the recovered topic does not list it yet.
            let repair = async || self.run_in_store(Task::Repair).await;
            soon("a store that cannot be repaired", repair).await?;
        }
        Ok(())
    }

    async fn restore_the_rest(&self, step: &Step) -> Checked {
        let place = self.here.get();
        let own =
            Vec::from_iter(self.backups.borrow().iter().filter(|it| it.place == place).cloned());
        let Some((number, saved)) =
            own.into_iter().rev().find_map(|it| Some((it.number, it.promises?)))
        else {
            return Ok(());
        };
        let recovered = self.promises.borrow().names();
        if saved.names().iter().all(|name| recovered.contains(name)) {
            return Ok(());
        }
        let excluded = |name: &str| recovered.iter().any(|it| it == name);
        let options = RestoreOptions {
            point: Point::Backup(number),
            excluded: Some(&excluded),
            keeps_retention: true,
            ..RestoreOptions::default()
        };
        if let Ended::Refused(why) = self.run_restore(step, place, &options).await? {
            return broken("a backup that cannot be restored", why);
        }
        let mut promises = self.promises.borrow_mut();
        for (name, topic) in saved.topics {
            self.history
                .borrow_mut()
                .diskless
                .extend(topic.settings.is_diskless.then_some(1000 + topic.life));
            // A recovered topic gets its views and its groups.
            // Those of an earlier topic of the name are left out.
            let (views, id_step) = (topic.views.clone(), topic.id_step);
            match promises.topics.entry(name) {
                Entry::Vacant(place) => {
                    place.insert(Topic { id_step: self.steps.get(), ..topic });
                }
                Entry::Occupied(mut own) if own.get().id_step == id_step => {
                    own.get_mut().views = views;
                    own.get_mut().groups = topic.groups;
                    // It also gets the later records of the backup. An erasure reaches only scheduled backups.
                    for (id, record) in &mut own.get_mut().records {
                        let is_saved = topic.records.get(id).is_some_and(|it| {
                            matches!(it.due, Due::Readable | Due::Unsure | Due::Optional)
                        });
                        if record.due == Due::Erased && is_saved {
                            record.due = Due::Optional;
                        }
                    }
                }
                Entry::Occupied(_) => {}
            }
        }
        Ok(())
    }

    fn empty_disks(&self) -> Vec<Rc<Snapshot>> {
        vec![Rc::default(); self.cluster().machines.len()]
    }

    /// Starts all nodes on other disks, and returns those that they had. The runbooks keep clients away.
    async fn replace_disks(&self, disks: Vec<Rc<Snapshot>>) -> Checked<Vec<Rc<Snapshot>>> {
        self.stop_followers("").await;
        self.producers.take();
        let here = self.here.get();
        self.world.order((0..disks.len()).map(|node| Order::CutPower(here, node))).await;
        let old = self.disks();
        self.world
            .order(
                disks.into_iter().enumerate().map(|(node, disk)| Order::Replace(here, node, disk)),
            )
            .await;
        self.history.borrow_mut().has_claimed = true;
        self.heal().await.map(|()| old)
    }

    /// The nightly job: a backup, after which it keeps only one. Returns whether the backup was made.
    async fn back_up_by_habit(&self) -> bool {
        let admin = self.admin();
        let repository = self.repository(self.here.get(), &admin);
        let saved =
            timeout(PATIENCE, Box::pin(kalda_moves::save(&admin, &repository, SMALL, &drop))).await;
        self.log(format_args!("a backup by habit: {saved:?}"));
        matches!(saved, Ok(Ok(_))) && repository.prune(Some(Keep::Count(1))).await.is_ok()
    }

    /// Gives the store and the place of the backups to the cluster as it is now.
    async fn take_over(&self) -> Checked {
        let take_over = async || {
            self.claim().await?;
            let admin = self.admin();
            let repository = self.repository(self.here.get(), &admin);
            if kalda_moves::needed_take_over(&admin, &repository).await.is_some() {
                kalda_moves::take_over(&admin, &repository).await?;
            }
            Ok::<_, Error>(())
        };
        soon("a place that cannot be taken over", take_over).await?;
        self.list_backups(None).await.map(drop)
    }

    pub(super) async fn run_in_store(&self, task: Task) -> Result<Vec<Finding>, Error> {
        let admin = self.admin();
        admin.nodes().await?;
        store::run(&admin, self.broker(0), task, &drop).await
    }

    async fn claim(&self) -> Result<(), Error> {
        let admin = self.admin();
        if store::status(&admin).await?.iter().all(|it| it.problem.is_none()) {
            return Ok(());
        }
        store::claim(&admin, self.broker(0))
            .await?
            .into_iter()
            .find_map(|it| it.problem)
            .map_or(Ok(()), |it| Err(Error::Refused(it)))
    }
}
