//! Decides which objects may go. The inventory is kept in the store, where no accident of a disk reaches it.
//!
//! That no log refers to an object proves nothing: the log may be lost. So an object becomes unused only if the inventory
//! knows it, and every log still continues from where the inventory last saw it. It then waits, and a later round must
//! confirm it. An object that the inventory never knew stays until an operator removes it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kalda_model::{TopicId, WallMs};
use kalda_records::placeholder::ObjectId;
use kalda_storage::{ObjectSet, Shelf};
use serde::{Deserialize, Serialize};

use super::report::{LogState, Round, Writer, as_text};

/// The number of groups in which objects wait. They wait up to this part of the delay longer.
const GROUPS: i64 = 24;

/// The objects of one cluster, and the logs that refer to them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The tenure of the store's mark for which this counts.
    pub tenure: String,
    /// The objects that a log has referred to, or whose writer has reported them.
    #[serde(with = "as_text")]
    known: ObjectSet,
    /// Those that no reporting process has written. They may have records of topics that wait for their recovery.
    #[serde(with = "as_text")]
    inherited: ObjectSet,
    /// The unused objects, oldest first.
    waiting: Vec<Waiting>,
    /// The last report of each broker.
    writers: BTreeMap<i32, Writer>,
    /// The shelves whose names are in the store.
    shelves: BTreeSet<(i32, i64, i64)>,
    ends: Vec<End>,
    /// The topics with records in these objects. Those without placeholders have the time from which their last ones wait.
    topics: BTreeMap<String, Option<i64>>,
    /// Topics without placeholders whose records may be in objects of other topics, up to this broker epoch.
    shared: BTreeMap<String, i64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Waiting {
    since_ms: i64,
    #[serde(with = "as_text")]
    objects: ObjectSet,
}

/// A high watermark that a partition has had.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct End {
    /// The name of the topic.
    pub topic: String,
    topic_id: String,
    /// The index.
    pub partition: i32,
    /// The high watermark.
    pub end: i64,
    /// The leader epoch of the record before it. A log that was filled again has another one there.
    epoch: Option<i32>,
    /// Whether no replica has that record any more.
    is_lost: bool,
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, end, .. } = self;
        write!(
            f,
            "{topic}-{partition} has had records up to offset {end}, and no replica has them now. No object of diskless topics is deleted until its directory is back, the topic is deleted, or `kalda store claim` accepts the loss"
        )
    }
}

impl Inventory {
    /// An empty one.
    #[must_use]
    pub fn new(tenure: String) -> Self {
        Self { tenure, ..Self::default() }
    }

    /// Whether rounds can change nothing while no topic is diskless.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shelves.is_empty() && self.ends.is_empty() && self.topics.is_empty()
    }

    /// The topics about which brokers must report.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str)
    }

    /// The topics that had placeholders, or could get some, in the last complete round.
    #[must_use]
    pub fn topics_in_use(&self) -> BTreeSet<String> {
        self.topics
            .iter()
            .filter(|(_, since)| since.is_none())
            .map(|(topic, _)| topic.clone())
            .collect()
    }

    /// Whether objects that other topics still need may have records of this former diskless topic.
    #[must_use]
    pub fn may_share(&self, topic: &str) -> bool {
        self.shared.contains_key(topic)
    }

    /// The topics whose partitions had placeholders in the `earlier` inventory, and have none now.
    #[must_use]
    pub fn topics_ended_since(&self, earlier: &Self) -> BTreeSet<TopicId> {
        let [now, earlier] = [self, earlier].map(|inventory| {
            BTreeSet::from_iter(inventory.ends.iter().filter_map(|end| end.topic_id.parse().ok()))
        });
        &earlier - &now
    }

    /// Those of the `due` objects that no topic can need which waits for its recovery. `None` if that is all of them.
    #[must_use]
    pub fn without_inherited(&self, due: &ObjectSet) -> Option<ObjectSet> {
        let mut own = due.clone();
        own.subtract(&self.inherited);
        (own != *due).then_some(own)
    }

    /// The partitions that have lost records. While there is one, no object goes.
    pub fn lost(&self) -> impl Iterator<Item = &End> {
        self.ends.iter().filter(|end| end.is_lost)
    }

    /// Whether the object will be deleted when no log needs it.
    #[must_use]
    pub fn has(&self, id: ObjectId) -> bool {
        self.known.contains(id) || self.waiting.iter().any(|it| it.objects.contains(id))
    }

    /// The number of unused objects.
    #[must_use]
    pub fn waiting(&self) -> u64 {
        self.waiting.iter().map(|it| it.objects.len()).sum()
    }

    /// The first object that no round has reported, of each process that has ended since the last round.
    #[must_use]
    pub fn unreported(&self, round: &Round) -> Vec<ObjectId> {
        let ended = round.writers.iter().filter_map(|now| {
            self.writers
                .get(&now.broker)
                .filter(|it| (it.epoch, it.first) != (now.epoch, now.first))
        });
        ended
            .map(|it| ObjectId { broker: it.broker, epoch: it.epoch, number: it.settled })
            .collect()
    }

    /// The store has this object of such a process.
    pub fn on_listed(&mut self, id: ObjectId) {
        self.known.insert(id);
    }

    /// Takes in a round. `has_topic` says whether the metadata has a topic id. Returns the objects to delete now.
    pub fn on_round(
        &mut self,
        round: &Round,
        has_topic: impl Fn(&str) -> bool,
        (now_ms, delay_ms): (WallMs, i64),
    ) -> ObjectSet {
        self.ends.retain(|end| has_topic(&end.topic_id));
        self.follow_ends(round);
        let mut used = round.objects.clone();
        used.extend(&round.set_aside);
        self.learn(round);
        for waiting in &mut self.waiting {
            waiting.objects.subtract(&used);
        }
        let mut due = ObjectSet::default();
        if round.is_complete && self.lost().next().is_none() {
            let is_due = |it: &&Waiting| delay_ms == 0 || now_ms - WallMs(it.since_ms) >= delay_ms;
            self.waiting.iter().filter(is_due).for_each(|it| due.extend(&it.objects));
            let step_ms = (delay_ms / GROUPS).max(1);
            self.release(round, &used, (now_ms.0 + step_ms - 1) / step_ms * step_ms);
        }
        self.on_deleted(&ObjectSet::default());
        due
    }

    /// These objects are gone.
    pub fn on_deleted(&mut self, objects: &ObjectSet) {
        self.inherited.subtract(objects);
        self.waiting.iter_mut().for_each(|it| it.objects.subtract(objects));
        self.waiting.retain(|it| !it.objects.is_empty());
        let oldest_ms = self.waiting.iter().map(|it| it.since_ms).min();
        self.topics.retain(|_, since| since.is_none_or(|ms| oldest_ms.is_some_and(|it| it <= ms)));
    }

    /// Removes a shelf that has no object of the inventory, and gets none. The caller deletes its name.
    pub fn take_empty_shelf(&mut self, round: &Round) -> Option<Shelf> {
        let all = self
            .shelves
            .iter()
            .map(|&(broker, epoch, number)| Shelf(ObjectId { broker, epoch, number }));
        let shelf = all.filter(|_| round.is_complete).find(|shelf| {
            !self.known.has_shelf(*shelf)
                && !self.waiting.iter().any(|it| it.objects.has_shelf(*shelf))
                && shelf.objects().all(|id| round.is_settled(id))
        })?;
        self.shelves.remove(&(shelf.0.broker, shelf.0.epoch, shelf.0.number));
        Some(shelf)
    }

    fn learn(&mut self, round: &Round) {
        let mut new = round.objects.clone();
        new.subtract(&self.known);
        new.iter().filter(|id| !round.is_of_running(*id)).for_each(|id| self.inherited.insert(id));
        self.known.extend(&new);
        for writer in &round.writers {
            let is_same = |it: &Writer| (it.epoch, it.first) == (writer.epoch, writer.first);
            let before = self.writers.insert(writer.broker, *writer).filter(is_same);
            let Writer { broker, epoch, first, settled } = *writer;
            let numbers = before.map_or(first, |it| it.settled.max(first))..settled;
            numbers.for_each(|number| self.known.insert(ObjectId { broker, epoch, number }));
        }
        self.shelves.extend(self.known.shelves().map(|Shelf(it)| (it.broker, it.epoch, it.number)));
        self.topics.extend(round.topics().into_iter().map(|topic| (topic.clone(), None)));
    }

    fn release(&mut self, round: &Round, used: &ObjectSet, since_ms: i64) {
        let mut objects = self.known.clone();
        objects.subtract(used);
        self.known.subtract(&objects);
        match self.waiting.last_mut().filter(|last| last.since_ms >= since_ms) {
            Some(last) => last.objects.extend(&objects),
            None => self.waiting.push(Waiting { since_ms, objects }),
        }
        let since_ms = self.waiting.last().map(|last| last.since_ms);
        let marked = round.topics();
        for (topic, since) in self.topics.iter_mut().filter(|(topic, _)| !marked.contains(topic)) {
            if since.is_none() {
                *since = since_ms;
                self.shared.insert(topic.clone(), round.metadata_end);
            }
        }
        let oldest = used.shelves().map(|Shelf(it)| it.epoch).min();
        self.shared.retain(|_, before| oldest.is_some_and(|epoch| epoch < *before));
    }

    fn follow_ends(&mut self, round: &Round) {
        let mut partitions = BTreeMap::<(&str, i32), (Option<End>, Vec<&LogState>)>::new();
        let before = std::mem::take(&mut self.ends);
        for end in &before {
            partitions.entry((&end.topic_id, end.partition)).or_default().0 = Some(end.clone());
        }
        for log in &round.logs {
            partitions.entry((&log.topic_id, log.partition)).or_default().1.push(log);
        }
        let next = partitions.into_values().map(|(end, logs)| next_end(end, &logs, round));
        self.ends = next.flatten().collect();
    }
}

/// What to remember of a partition with these replicas.
fn next_end(before: Option<End>, logs: &[&LogState], round: &Round) -> Option<End> {
    let mut before = before;
    if let Some(end) = &mut before {
        if !logs.iter().any(|log| end.is_in(log)) {
            end.is_lost |= round.is_complete;
            return before;
        }
        end.is_lost = false;
    }
    if !logs.iter().any(|log| log.has_placeholders) {
        return before.filter(|_| !round.is_complete);
    }
    let is_beyond = |log: &&&LogState| log.high_watermark > before.as_ref().map_or(0, |it| it.end);
    let Some(log) = logs.iter().filter(is_beyond).max_by_key(|log| log.high_watermark) else {
        return before;
    };
    Some(End {
        topic: log.topic.clone(),
        topic_id: log.topic_id.clone(),
        partition: log.partition,
        end: log.high_watermark,
        epoch: log.epoch_before(log.high_watermark),
        is_lost: false,
    })
}

impl End {
    /// A log forgets the epochs of expired records. That is no proof for a record that was lost before.
    fn is_in(&self, log: &LogState) -> bool {
        let epoch = log.epoch_before(self.end);
        let is_unknown = !self.is_lost && (epoch.is_none() || self.epoch.is_none());
        log.end >= self.end && (epoch == self.epoch || is_unknown)
    }
}
