//! The groups: three that read a little and stop, and those that stay connected.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kalda_client::{Client, CommittedOffset, CommittedOffsets, Error, TopicPartition};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::checks::seen;
use super::commands::PATIENCE;
use super::player::{Ended, Player};
use super::promises::{Due, Id, Progress, Record, Seen, split};
use super::script::Step;
use super::writers::Kind;
use super::{Checked, broken};

pub(super) const GROUPS: [&str; 3] = ["classic", "modern", "transactional"];
pub(super) const POLL: Duration = Duration::from_millis(200);
const CLASSIC: &[(&str, &str)] =
    &[("session.timeout.ms", "6000"), ("heartbeat.interval.ms", "1000")];
const MODERN: &[(&str, &str)] = &[("group.protocol", "consumer")];

/// A member that reads one name, and commits by itself.
pub(super) struct Follower {
    read: Rc<RefCell<BTreeSet<Id>>>,
    is_stopped: Rc<Cell<bool>>,
    task: JoinHandle<()>,
}

impl Player {
    pub(super) async fn consume(&self, step: &Step) -> Checked<Ended> {
        let (group, name) = (GROUPS[step.number as usize], &*step.name);
        let chance = self.chance(step);
        // Some members get ahead in one partition, and do nothing in the others.
        let partitions = self.promises.borrow_mut().topic(name).partitions as usize;
        let only = chance.percent(40).then(|| chance.index(partitions) as i32);
        let is_wanted = |partition: i32| only.is_none_or(|only| only == partition);
        let unread = self.unread(group, name).into_iter().filter(|it| is_wanted(*it)).count();
        let wanted =
            if only.is_some() { unread } else { unread.min(chance.between(1, 12) as usize) };
        let protocol = if group == "modern" { MODERN } else { CLASSIC };
        let own = [
            ("group.id", group),
            ("enable.auto.commit", "false"),
            ("auto.offset.reset", "earliest"),
        ];
        let (client, read) = (self.client(&[&own, protocol].concat()), RefCell::new(Vec::new()));
        let session = async {
            let mut consumer = client.group_consumer(name)?;
            while read.borrow().len() < wanted {
                let (records, room) = (consumer.poll(POLL).await?, wanted - read.borrow().len());
                read.borrow_mut()
                    .extend(records.iter().map(seen).filter(|it| is_wanted(it.place.0)).take(room));
            }
            let offsets = next_offsets(name, &read.borrow());
            if group == "transactional" && !offsets.is_empty() {
                let producer = self.producer(Kind::Transactional).await?;
                producer.begin_transaction()?;
                producer.send_offsets(&offsets, &consumer.group_metadata()).await?;
                producer.commit_transaction().await?;
            } else if !offsets.is_empty() {
                consumer.commit_offsets(&offsets).await?;
            }
            let _is_committed = timeout(POLL * 5, consumer.close()).await;
            Ok::<_, Error>(())
        };
        let outcome = self.troubled(step, timeout(PATIENCE, Box::pin(session))).await?;
        if let Ok(Ok(())) = outcome {
            return self
                .on_delivered((group, name), &read.take(), Progress::Committed)
                .map(Ended::Done);
        }
        self.on_delivered((group, name), &read.take(), Progress::Unsure)?;
        self.heal().await?;
        self.settle_transaction().await?;
        Ok(Ended::Refused(format!("{outcome:?}")))
    }

    /// The partition of each record that a group has not read.
    fn unread(&self, group: &'static str, name: &str) -> Vec<i32> {
        self.unread_records(group, name)
            .iter()
            .map(|(_, record)| record.place.map_or(-1, |at| at.0))
            .collect()
    }

    pub(super) fn unread_records(&self, group: &'static str, name: &str) -> Vec<(Id, Record)> {
        let mut promises = self.promises.borrow_mut();
        let (topic, ending) = (&*promises.topic(name), split(name).1);
        let is_read =
            |id: &Id| topic.groups.get(&(group, ending)).is_some_and(|it| it.contains_key(id));
        let unread = topic.readable(ending).filter(|(id, _)| !is_read(id));
        unread.map(|(id, record)| (id, record.clone())).collect()
    }

    pub(super) fn on_delivered(
        &self,
        (group, name): (&'static str, &str),
        read: &[Seen],
        now: Progress,
    ) -> Checked {
        let mut promises = self.promises.borrow_mut();
        let topic = promises.topic(name);
        read.iter().try_for_each(|seen| topic.admit(name, seen))?;
        let progress = topic.groups.entry((group, split(name).1)).or_default();
        let is_repeated = |it: &&Seen| {
            progress.get(&it.id) == Some(&Progress::Committed)
                && topic.records[&it.id].due == Due::Readable
        };
        if let Some(again) = read.iter().find(is_repeated) {
            return broken(
                "a group repeats",
                format!("{group} has got {again:?} from {name} again"),
            );
        }
        progress.extend(read.iter().map(|seen| (seen.id, now)));
        Ok(())
    }

    pub(super) fn follow(&self, step: &Step) -> Ended {
        if self.followers.borrow().contains_key(&step.name) {
            return Ended::Skipped;
        }
        let (group, rack) = (format!("live-{}", self.steps.get()), self.rack(step.number as usize));
        let own = [
            ("group.id", &*group),
            ("client.rack", &*rack),
            ("auto.offset.reset", "earliest"),
            ("auto.commit.interval.ms", "300"),
            ("metadata.max.age.ms", "2000"),
        ];
        let client = self.client(&[&own, [CLASSIC, MODERN][step.number as usize % 2]].concat());
        let (read, is_stopped) = (Rc::default(), Rc::default());
        let task = tokio::task::spawn_local(keep_reading(
            client,
            step.name.clone(),
            Rc::clone(&read),
            Rc::clone(&is_stopped),
        ));
        self.followers.borrow_mut().insert(step.name.clone(), Follower { read, is_stopped, task });
        Ended::Done(())
    }

    /// Waits until each follower has all records.
    pub(super) async fn check_followers(&self) -> Checked {
        let lacking = || {
            let (promises, followers) = (self.promises.borrow(), self.followers.borrow());
            followers.iter().find_map(|(name, follower)| {
                let mut readable = promises.of(name)?.readable(split(name).1);
                readable
                    .find(|(id, _)| !follower.read.borrow().contains(id))
                    .map(|it| format!("{name}: {it:?}"))
            })
        };
        let catch_up = async || {
            for _ in 0..40 {
                if lacking().is_some() {
                    sleep(POLL).await;
                }
            }
            lacking().map_or(Ok(()), Err)
        };
        self.insist("a live reader skips", catch_up).await?;
        let promises = self.promises.borrow();
        for (name, follower) in self.followers.borrow().iter() {
            let records = &promises.of(name).expect("a deletion stops its follower").records;
            let is_wrong = |id: &&Id| records.get(id).is_none_or(|it| it.due == Due::Aborted);
            if let Some(id) = follower.read.borrow().iter().find(is_wrong) {
                return broken("a live reader has a wrong record", format!("{name}: {id}"));
            }
        }
        Ok(())
    }

    /// Stops the followers of the names that begin so.
    pub(super) async fn stop_followers(&self, prefix: &str) {
        let (stopped, others): (BTreeMap<_, _>, _) =
            self.followers.take().into_iter().partition(|(name, _)| name.starts_with(prefix));
        self.followers.replace(others);
        for (_, follower) in stopped {
            follower.is_stopped.set(true);
            follower.task.await.expect("a follower does not panic");
        }
    }
}

async fn keep_reading(
    client: Client,
    name: String,
    read: Rc<RefCell<BTreeSet<Id>>>,
    is_stopped: Rc<Cell<bool>>,
) {
    while !is_stopped.get() {
        let mut consumer = client.group_consumer(&name).expect("the settings hold");
        while let Ok(records) = consumer.poll(POLL).await {
            read.borrow_mut().extend(records.iter().map(|it| seen(it).id));
            if is_stopped.get() {
                return drop(timeout(POLL * 10, consumer.close()).await);
            }
        }
        sleep(POLL).await;
    }
}

fn next_offsets(name: &str, read: &[Seen]) -> CommittedOffsets {
    let mut next = BTreeMap::new();
    for (partition, offset) in read.iter().map(|seen| seen.place) {
        next.entry(partition).and_modify(|it| *it = offset.max(*it)).or_insert(offset);
    }
    next.into_iter()
        .map(|(index, last)| (TopicPartition::new(name, index), CommittedOffset::at(last + 1)))
        .collect()
}
