//! Runs a shard with a log in memory and a manual clock. It carries out decisions like the server:
//! append, replay, respond.

use std::cell::Cell;
use std::collections::BTreeSet;

use kalda_extensions::events::Event;
use kalda_metadata::{Delta, Image};
use kalda_model::{LeaderEpoch, MonotonicMs, Offset, ProducerEpoch, ProducerId, Uuid, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::MetadataRecord;
use kalda_protocol::stored::metadata::{PartitionRecord, TopicRecord};

use crate::dormant::Dormant;
use crate::{
    Asked, Caller, Context, Coordinator, CoordinatorRecord, Decision, GroupSettings, GroupShard,
    Reply, ReplyTo, ShardRequest, Token,
};

/// An entry of the log.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Plain(CoordinatorRecord),
    Transactional(ProducerId, CoordinatorRecord),
    Marker(ProducerId, bool),
}

impl Entry {
    /// By the last letter of the group id, which follows the type and the length in each key. A marker is in all passes.
    fn pass(&self) -> Option<u8> {
        let (Self::Plain(record) | Self::Transactional(_, record)) = self else { return None };
        Some(record.key.get(3 + usize::from(record.key[3]))? % 2)
    }
}

pub(super) struct Harness {
    pub(super) settings: GroupSettings,
    pub(super) shard: GroupShard,
    pub(super) log: Vec<Entry>,
    pub(super) now_ms: i64,
    /// How far the wall clock is ahead of the monotonic clock.
    pub(super) wall_ahead_ms: i64,
    /// The topics: the number that their id is made of, their name, and the number of partitions.
    pub(super) topics: Vec<(u8, String, i32)>,
    pub(super) image: Image,
    /// The error of the next append.
    pub(super) fail_next: Option<ErrorCode>,
    member_ids: Cell<u32>,
    /// Requests without a response.
    pub(super) waiting: BTreeSet<Token>,
    /// The events that no script has shown yet.
    pub(super) events: Vec<Event>,
}

/// A request of any type, with its token and client.
pub(super) type AnyRequest = Box<dyn FnOnce(&mut Harness, Token, &Caller) -> Decision>;

pub(super) fn any<R: ShardRequest<GroupShard>>(request: R) -> AnyRequest {
    Box::new(|harness, token, caller| harness.request(token, caller, request))
}

/// Settings with which each change leads to a new assignment at once.
pub(super) fn eager() -> GroupSettings {
    let mut settings = GroupSettings::default();
    settings.consumer_assignment_interval_ms.default = 0;
    settings.share.assignment_interval_ms.default = 0;
    settings.streams.assignment_interval_ms.default = 0;
    settings
}

impl Harness {
    pub(super) fn new(settings: GroupSettings, topics: &[(&str, i32)]) -> Self {
        let shard = GroupShard::new(settings.clone());
        let topics = (1..).zip(topics).map(|(id, (name, count))| (id, (*name).to_owned(), *count));
        let topics: Vec<_> = topics.collect();
        let mut harness = Self {
            settings,
            shard,
            log: Vec::new(),
            now_ms: 0,
            wall_ahead_ms: 0,
            image: image(&topics, 1),
            topics,
            fail_next: None,
            member_ids: Cell::new(0),
            waiting: BTreeSet::new(),
            events: Vec::new(),
        };
        harness.event(|shard, cx| shard.on_loaded(cx));
        harness
    }

    /// Replaces the topics of the metadata.
    pub(super) fn set_topics(&mut self, topics: Vec<(u8, String, i32)>) {
        self.image = image(&topics, self.image.end_offset.0 + 1);
        self.topics = topics;
    }

    /// Creates a topic, or changes its number of partitions.
    pub(super) fn put_topic(&mut self, name: &str, partitions: i32) {
        let mut topics = self.topics.clone();
        match topics.iter_mut().find(|(_, known, _)| known == name) {
            Some(known) => known.2 = partitions,
            None => {
                let id = topics.iter().map(|(id, ..)| *id).max().unwrap_or(0) + 1;
                topics.push((id, name.to_owned(), partitions));
            }
        }
        self.set_topics(topics);
    }

    /// Deletes a topic and informs the coordinator.
    pub(super) fn delete_topic(&mut self, name: &str) -> Decision {
        let id = self
            .topics
            .iter()
            .find(|(_, known, _)| known == name)
            .map_or(Uuid::ZERO, |(id, ..)| Uuid::from_bytes([*id; 16]));
        let topics = self.topics.iter().filter(|(_, known, _)| known != name).cloned().collect();
        self.set_topics(topics);
        let decision =
            self.event(|shard, cx| shard.on_topics_deleted(cx, &[(name.to_owned(), id)], &[id]));
        self.append(&decision, None);
        decision
    }

    /// Runs an event. If an append is set to fail, it also handles the failure.
    pub(super) fn event(
        &mut self,
        event: impl FnOnce(&mut GroupShard, &Context<'_>) -> Decision,
    ) -> Decision {
        let ids = &self.member_ids;
        let new_member_id = || {
            ids.set(ids.get() + 1);
            ids.get().to_string()
        };
        let cx = context(self.now_ms, self.wall_ahead_ms, &self.image, &new_member_id);
        let decision = event(&mut self.shard, &cx);
        match self.fail_next.take_if(|_| !decision.records.is_empty()) {
            Some(error) => self.shard.on_append_failed(decision, error, &cx),
            None => decision,
        }
    }

    pub(super) fn request<R: ShardRequest<GroupShard>>(
        &mut self,
        token: Token,
        caller: &Caller,
        request: R,
    ) -> Decision {
        assert!(self.waiting.insert(token), "each token is used once");
        let to = ReplyTo::new(token);
        let decision = self.event(|shard, cx| request.decide(shard, Asked { to, caller, cx }));
        self.append(&decision, decision.producer.map(|(id, _)| id));
        decision
    }

    /// Advances the time to `now_ms` and fires each timer when it is due.
    pub(super) fn pass_until(&mut self, now_ms: i64, mut observe: impl FnMut(i64, Decision)) {
        let mut fired = 0;
        while let Some(at_ms) =
            self.shard.next_timer_ms().filter(|at_ms| *at_ms <= MonotonicMs(now_ms))
        {
            fired = if at_ms > MonotonicMs(self.now_ms) { 0 } else { fired + 1 };
            assert!(fired < 100, "a timer must not fire again and again");
            self.now_ms = self.now_ms.max(at_ms.0);
            let decision = self.event(GroupShard::on_timer);
            self.append(&decision, None);
            observe(self.now_ms, decision);
        }
        self.now_ms = now_ms;
    }

    pub(super) fn append(&mut self, decision: &Decision, producer: Option<ProducerId>) {
        for record in &decision.records {
            self.append_entry(match producer {
                Some(producer) => Entry::Transactional(producer, record.clone()),
                None => Entry::Plain(record.clone()),
            });
        }
        self.shard.settle();
        self.shard.assert_measured();
        self.events.extend(self.shard.take_events());
        self.on_responses(&decision.responses);
    }

    pub(super) fn append_entry(&mut self, entry: Entry) {
        replay(&mut self.shard, self.log.len(), &entry);
        self.log.push(entry);
    }

    pub(super) fn on_responses(&mut self, responses: &[Reply]) {
        for (token, _) in responses {
            assert!(self.waiting.remove(token), "{token:?} gets exactly one response");
        }
    }

    /// A shard that has loaded the log, as on another broker. It takes every second group in a second pass, as a broker
    /// that is short of memory does.
    pub(super) fn reloaded(&self) -> GroupShard {
        let mut shard = GroupShard::new(self.settings.clone());
        for pass in 0..2 {
            for (index, entry) in self.log.iter().enumerate() {
                if entry.pass().is_none_or(|own| own == pass) {
                    replay(&mut shard, index, entry);
                    // After compaction, a batch can end anywhere.
                    if index % 7 == self.log.len() % 7 {
                        shard.settle();
                    }
                }
            }
        }
        let _empty =
            shard.on_loaded(&context(self.now_ms, self.wall_ahead_ms, &self.image, &|| {
                panic!("loading adds no members")
            }));
        shard.settle();
        shard
    }

    /// The loaded state must equal the live state.
    pub(super) fn assert_reload_equals_live(&self) {
        let mut reloaded = self.reloaded();
        // A join phase keeps a group awake, and is not logged.
        self.shard.groups.keys().for_each(|id| reloaded.wake(id));
        assert_eq!(self.shard.offsets, reloaded.offsets);
        // A simple group without offsets has no record.
        let dormant = |shard: &GroupShard| {
            let logged = shard.all_dormant().filter(|(_, dormant)| *dormant != Dormant::Simple);
            Vec::from_iter(logged.map(|(id, dormant)| (id.to_owned(), dormant)))
        };
        assert_eq!(dormant(&self.shard), dormant(&reloaded));
        let live: Vec<_> = self.shard.logged_groups().collect();
        let loaded: Vec<_> = reloaded.logged_groups().collect();
        assert_eq!(live, loaded);
        let consumers = |shard: &GroupShard| {
            let states = shard.consumers.iter();
            states.map(|(id, group)| (id.clone(), group.logged_state())).collect::<Vec<_>>()
        };
        assert_eq!(consumers(&self.shard), consumers(&reloaded));
        let shares = |shard: &GroupShard| {
            let states = shard.shares.iter();
            states.map(|(id, group)| (id.clone(), group.state.clone())).collect::<Vec<_>>()
        };
        assert_eq!(shares(&self.shard), shares(&reloaded));
        let streams = |shard: &GroupShard| {
            let states = shard.streams.iter();
            states.map(|(id, group)| (id.clone(), group.state.clone())).collect::<Vec<_>>()
        };
        assert_eq!(streams(&self.shard), streams(&reloaded));
    }
}

fn context<'a>(
    now_ms: i64,
    wall_ahead_ms: i64,
    image: &'a Image,
    new_member_id: &'a dyn Fn() -> String,
) -> Context<'a> {
    Context {
        now_ms: MonotonicMs(now_ms),
        wall_ms: WallMs(now_ms + wall_ahead_ms),
        image,
        new_member_id,
    }
}

fn replay(shard: &mut GroupShard, index: usize, entry: &Entry) {
    let offset = Offset(index as i64);
    match entry {
        Entry::Plain(record) => shard.replay(offset, record).unwrap(),
        Entry::Transactional(producer, record) => {
            shard.replay_transactional(*producer, offset, record).unwrap();
        }
        Entry::Marker(producer, commit) => {
            shard.replay_marker(*producer, ProducerEpoch(0), *commit, offset);
        }
    }
}

fn image(topics: &[(u8, String, i32)], end_offset: i64) -> Image {
    let mut delta = Delta::new(&Image::default());
    for (id, name, partitions) in topics {
        let topic_id = Uuid::from_bytes([*id; 16]);
        let topic = TopicRecord { name: name.clone(), topic_id };
        delta.replay(&MetadataRecord::Topic(topic)).unwrap();
        for partition_id in 0..*partitions {
            let partition =
                PartitionRecord { partition_id, topic_id, ..PartitionRecord::default() };
            delta.replay(&MetadataRecord::Partition(partition)).unwrap();
        }
    }
    delta.finish(Offset(end_offset), LeaderEpoch(1)).0
}
