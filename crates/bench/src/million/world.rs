//! The brokers of the simulated cluster, as the controller hears them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kalda_controller::{
    BrokerSessions, Controller, Decision, SUPPORTED_FEATURES, bootstrap_records,
};
use kalda_env::SeededRng;
use kalda_model::{BrokerId, MonotonicMs, Uuid};
use kalda_protocol::messages::alter_partition::{
    AlterPartitionRequest, BrokerState, RequestPartitionData, RequestTopicData,
};
use kalda_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use kalda_protocol::messages::broker_registration::{BrokerRegistrationRequest, Feature};
use kalda_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};

use super::voters::Voters;
use crate::Outcome;

pub(super) const BROKERS: i32 = 100;
pub(super) const RACKS: i32 = 5;
pub(super) const PER_TOPIC: usize = 100;
const TOPICS_PER_REQUEST: usize = 10;
/// No session expires.
const SESSION_MS: i64 = 1 << 40;

/// The work of the active controller.
#[derive(Default)]
pub(super) struct Work {
    pub(super) decisions: usize,
    pub(super) records: usize,
    pub(super) bytes: usize,
    pub(super) time: Duration,
    pub(super) longest: Duration,
}

pub(super) struct World {
    voters: Voters,
    sessions: BrokerSessions,
    rng: SeededRng,
    pub(super) work: Work,
}

impl World {
    /// A cluster with running brokers and no topics.
    pub(super) fn start() -> Outcome<Self> {
        let (voters, sessions) = (Voters::start()?, BrokerSessions::new(SESSION_MS));
        let mut world = Self { voters, sessions, rng: SeededRng::new(2), work: Work::default() };
        world.decide(|_, _, _| Decision { records: bootstrap_records(), response: () })?;
        (0..BROKERS).try_for_each(|id| world.start_broker(id))?;
        Ok(world)
    }

    pub(super) fn create(&mut self, partitions: usize) -> Outcome<()> {
        let topic = |number: &usize| CreatableTopic {
            name: format!("team.topic_{number}"),
            num_partitions: PER_TOPIC as i32,
            replication_factor: 3,
            ..CreatableTopic::default()
        };
        for numbers in Vec::from_iter(0..partitions / PER_TOPIC).chunks(TOPICS_PER_REQUEST) {
            let topics = numbers.iter().map(topic).collect();
            let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
            self.decide(|controller, _, _| controller.create_topics(&request))?;
        }
        Ok(())
    }

    /// Stops and starts each broker, and waits until it leads its partitions again.
    pub(super) fn restart_all(&mut self) -> Outcome<()> {
        for id in 0..BROKERS {
            while !self.heartbeat(id, true)? {
                self.settle()?;
                for other in (0..BROKERS).filter(|other| *other != id) {
                    self.heartbeat(other, false)?;
                }
            }
            self.start_broker(id)?;
            for request in self.isr_changes(BrokerId(id)) {
                self.decide(|controller, sessions, _| {
                    controller.alter_partition(&request, sessions, 3)
                })?;
            }
            let mut before = usize::MAX;
            while std::mem::replace(&mut before, self.work.records) != self.work.records {
                self.decide(|controller, sessions, _| controller.balance_leaders(sessions))?;
            }
        }
        Ok(())
    }

    pub(super) fn lose_rack(&mut self) -> Outcome<()> {
        for id in (0..BROKERS).filter(|id| id % RACKS == 0).map(BrokerId) {
            self.decide(|controller, sessions, _| controller.fence_broker(sessions, id))?;
        }
        self.settle()
    }

    pub(super) fn replace_controller(&mut self) -> Outcome<()> {
        self.voters.replace_leader()?;
        self.decide(|controller, sessions, now_ms| {
            *sessions = BrokerSessions::new(SESSION_MS);
            sessions.on_became_active(controller.image, now_ms);
            controller.elect_unclean_where_allowed()
        })?;
        self.settle()
    }

    /// Checks that the partitions exist, that all running replicas are in sync, and that the first of them leads.
    pub(super) fn check(&self, partitions: usize) -> Outcome<()> {
        let image = self.voters.image();
        let all = image.topics.iter().flat_map(|topic| topic.partitions.values());
        let whole = all.filter(|it| {
            let running = it.replicas.iter().filter(|id| image.brokers[id].is_active());
            let running = Vec::from_iter(running.copied());
            it.isr.len() == running.len()
                && it.isr.iter().all(|id| running.contains(id))
                && running.first() == Some(&it.leader)
        });
        match whole.count() {
            whole if whole == partitions => Ok(()),
            whole => Err(format!("{whole} of {partitions} partitions are led and in sync").into()),
        }
    }

    /// Times a decision up to its append, and commits it.
    fn decide<R>(
        &mut self,
        decide: impl FnOnce(&Controller<'_>, &mut BrokerSessions, MonotonicMs) -> Decision<R>,
    ) -> Outcome<R> {
        let (begun, static_config) = (Instant::now(), &BTreeMap::new());
        let (image, node) = (self.voters.image(), self.voters.leader);
        let controller = Controller { image, rng: &self.rng, node, static_config };
        let Decision { records, response } =
            decide(&controller, &mut self.sessions, self.voters.now_ms);
        if !records.is_empty() {
            self.work.bytes += self.voters.append(&records)?;
            self.work.decisions += 1;
            self.work.records += records.len();
        }
        self.work.time += begun.elapsed();
        self.work.longest = self.work.longest.max(begun.elapsed());
        self.voters.commit()?;
        Ok(response)
    }

    fn settle(&mut self) -> Outcome<()> {
        while self.sessions.next_expiry_ms() == Some(MonotonicMs(0)) {
            self.decide(|controller, sessions, now_ms| {
                controller.fence_silent_brokers(sessions, now_ms)
            })?;
        }
        Ok(())
    }

    fn epoch(&self, id: i32) -> i64 {
        self.voters.image().brokers.get(&BrokerId(id)).map_or(-1, |broker| broker.epoch.0)
    }

    fn start_broker(&mut self, id: i32) -> Outcome<()> {
        let feature = |(name, min, max): &(&str, i16, i16)| Feature {
            name: (*name).to_owned(),
            min_supported_version: *min,
            max_supported_version: *max,
        };
        let end = self.voters.end_offset();
        let request = BrokerRegistrationRequest {
            broker_id: id,
            incarnation_id: Uuid(end.0 as u128),
            features: SUPPORTED_FEATURES.iter().map(feature).collect(),
            rack: Some((id % RACKS).to_string()),
            log_dirs: vec![Uuid(1_000 + id as u128)],
            previous_broker_epoch: self.epoch(id),
            ..BrokerRegistrationRequest::default()
        };
        let response = self.decide(|controller, sessions, now_ms| {
            controller.register_broker(&request, sessions, "", end, now_ms)
        })?;
        if response.error_code != 0 {
            return Err(format!("broker {id} is refused with error {}", response.error_code).into());
        }
        self.heartbeat(id, false)?;
        self.settle()
    }

    /// Returns whether the broker may end its process.
    fn heartbeat(&mut self, id: i32, want_shut_down: bool) -> Outcome<bool> {
        let request = BrokerHeartbeatRequest {
            broker_id: id,
            broker_epoch: self.epoch(id),
            current_metadata_offset: self.voters.end_offset().0 - 1,
            want_shut_down,
            ..BrokerHeartbeatRequest::default()
        };
        let response = self.decide(|controller, sessions, now_ms| {
            controller.broker_heartbeat(&request, sessions, now_ms)
        })?;
        Ok(response.should_shut_down)
    }

    /// The request of each leader that takes `id` back into its ISRs.
    fn isr_changes(&self, id: BrokerId) -> Vec<AlterPartitionRequest> {
        let mut requests = BTreeMap::new();
        let member =
            |id: &BrokerId| BrokerState { broker_id: id.0, broker_epoch: self.epoch(id.0) };
        for topic in self.voters.image().topics.iter() {
            for (index, partition) in
                topic.partitions.iter().filter(|it| it.1.replicas.contains(&id))
            {
                let broker_id = partition.leader.0;
                let request = requests.entry(broker_id).or_insert_with(|| AlterPartitionRequest {
                    broker_id,
                    broker_epoch: self.epoch(broker_id),
                    topics: Vec::new(),
                });
                let change = RequestPartitionData {
                    partition_index: *index,
                    leader_epoch: partition.leader_epoch.0,
                    partition_epoch: partition.partition_epoch.0,
                    new_isr_with_epochs: partition.replicas.iter().map(member).collect(),
                    ..RequestPartitionData::default()
                };
                request
                    .topics
                    .push(RequestTopicData { topic_id: topic.id, partitions: vec![change] });
            }
        }
        requests.into_values().collect()
    }
}
