//! The balancer with the controller's own decisions, and with brokers that only report and catch up.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::{BalanceNote, PartitionRegistration};
use kalda_model::{BrokerId, WallMs};
use kalda_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use kalda_protocol::messages::broker_heartbeat::{LoadReport, PartitionLoad};

use super::cluster::{Cluster, Shutdown, topic};
use crate::balance::{Balancer, Mode, Move};

const WALL: WallMs = WallMs(1_000);

struct World {
    cluster: Cluster,
    balancer: Balancer,
    random: u64,
    racks: i32,
    capacities: BTreeMap<BrokerId, i64>,
    /// The size, and the rates in and out, of each partition of a topic.
    loads: BTreeMap<String, [i64; 3]>,
    started: Vec<Move>,
}

impl World {
    fn new(seed: u64, racks: i32, brokers: i32, topics: usize) -> Self {
        let (cluster, balancer) = (Cluster::new(), Balancer::default());
        let (capacities, loads, started) = Default::default();
        let mut world = Self { cluster, balancer, random: seed, racks, capacities, loads, started };
        world.cluster.replay(&[BalanceNote::NewCluster.record(Some(String::new()))]);
        (1..=brokers).for_each(|id| world.start(id));
        for number in 0..topics {
            let (name, rate) = (format!("t{number}"), 2_000 << world.below(9));
            let wanted = topic(&name, 6 + world.below(24) as i32, 2 + world.below(2) as i16);
            world.cluster.create(vec![wanted]);
            let load = [(rate * 1_000) << world.below(4), rate, rate * world.below(4)];
            world.loads.insert(name, load);
        }
        world
    }

    /// Three brokers with topics, and an empty one.
    fn growing() -> Self {
        let mut world = Self::new(1, 1, 3, 4);
        world.start(4);
        world
    }

    fn below(&mut self, bound: u64) -> i64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((self.random >> 33) % bound) as i64
    }

    fn start(&mut self, id: i32) {
        let capacity = (2 + self.below(3)) << 40;
        self.capacities.entry(BrokerId(id)).or_insert(capacity);
        self.cluster.sessions.end(BrokerId(id));
        let mut request = self.cluster.registration(id, Shutdown::Clean);
        request.rack = Some((id % self.racks).to_string());
        assert_eq!(self.cluster.register(&request).error_code, 0);
        assert!(!self.cluster.heartbeat(id, |_| {}).is_fenced);
    }

    fn partitions(&self) -> impl Iterator<Item = (&str, i32, &PartitionRegistration)> {
        let topics = self.cluster.image.topics.iter();
        topics.flat_map(|topic| {
            topic.partitions.iter().map(|(index, it)| (&*topic.name, *index, &**it))
        })
    }

    /// An interval passes. The rates vary by a tenth.
    fn poll(&mut self) -> Vec<Move> {
        self.cluster.now_ms.0 += 60_000;
        let mut led = BTreeMap::<BrokerId, Vec<PartitionLoad>>::new();
        for topic in self.cluster.image.topics.clone().iter() {
            let [size_bytes, rate_in, rate_out] = self.loads[&*topic.name];
            for (index, partition) in &topic.partitions {
                let [produced_rate, consumed_rate] =
                    [rate_in, rate_out].map(|it| it * (90 + self.below(21)) / 100);
                let load = PartitionLoad {
                    topic_id: topic.id,
                    partition_index: *index,
                    size_bytes,
                    produced_rate,
                    consumed_rate,
                };
                led.entry(partition.leader).or_default().push(load);
            }
        }
        for (id, bytes) in &self.capacities {
            let partitions = led.remove(id).unwrap_or_default();
            let report = LoadReport { total_bytes: *bytes, usable_bytes: *bytes, partitions };
            self.balancer.on_report(*id, report, self.cluster.now_ms);
        }
        self.balancer.poll_moves(&self.cluster.controller(), self.cluster.now_ms, WALL)
    }

    fn decide(&mut self, moves: Vec<Move>) -> usize {
        let started = self.cluster.decide(|it, sessions, _| it.balance(moves, sessions, WALL));
        self.balancer.on_started(&started, self.cluster.now_ms);
        self.started.extend_from_slice(&started);
        started.len()
    }

    fn step(&mut self) -> usize {
        let moves = self.poll();
        self.decide(moves)
    }

    /// The replicas of all live brokers join their ISRs.
    fn catch_up(&mut self) {
        let behind = self.partitions().filter_map(|(name, index, it)| {
            let live = it.replicas.iter().filter(|id| self.cluster.controller().is_active(**id));
            let isr: Vec<i32> = live.map(|id| id.0).collect();
            (isr.len() > it.isr.len()).then(|| (name.to_owned(), index, isr))
        });
        for (name, index, isr) in behind.collect::<Vec<_>>() {
            self.cluster.alter(&self.cluster.isr_request(&name, index, &isr));
        }
    }

    /// Runs until nothing has moved for ten intervals.
    fn settle(&mut self) {
        let mut quiet = 0;
        for _ in 0..500 {
            self.catch_up();
            quiet = if self.step() == 0 { quiet + 1 } else { 0 };
            let mut copies = BTreeMap::<BrokerId, usize>::new();
            self.partitions()
                .flat_map(|(.., it)| &it.adding_replicas)
                .for_each(|id| *copies.entry(*id).or_default() += 1);
            assert!(copies.values().all(|count| *count <= 4), "{copies:?}");
            if quiet == 10 {
                return assert_eq!(self.balancer.obstacle, None);
            }
        }
        panic!("the cluster does not settle");
    }

    /// How far the farthest broker is from the mean: in the use of its disk, and in traffic.
    fn distances(&self) -> [f64; 2] {
        let mut has: BTreeMap<_, _> = self.capacities.keys().map(|id| (*id, [0; 2])).collect();
        for (name, _, partition) in self.partitions() {
            let [size, rate_in, rate_out] = self.loads[name];
            for id in &partition.replicas {
                let sent = rate_out + rate_in * (partition.replicas.len() as i64 - 1);
                let [disk, traffic] = has.get_mut(id).unwrap();
                *disk += size;
                *traffic += rate_in + if *id == partition.leader { sent } else { 0 };
            }
        }
        [0, 1].map(|at| {
            let weight = |id| [self.capacities[id] as f64, 1.0][at];
            let mean = has.values().map(|it| it[at] as f64).sum::<f64>()
                / has.keys().map(weight).sum::<f64>();
            has.iter()
                .map(|(id, it)| (it[at] as f64 / weight(id) / mean - 1.0).abs())
                .fold(0.0, f64::max)
        })
    }

    fn moving(&self) -> Vec<(String, i32)> {
        let moving = self.partitions().filter(|(.., it)| it.is_reassigning());
        moving.map(|(name, index, _)| (name.to_owned(), index)).collect()
    }

    fn reassign_by_hand(&mut self, name: &str, partition_index: i32, replicas: Option<Vec<i32>>) {
        let partitions = vec![ReassignablePartition { partition_index, replicas }];
        let topics = vec![ReassignableTopic { name: name.to_owned(), partitions }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        self.cluster.decide(|controller, _, _| {
            let mut decision = controller.alter_partition_reassignments(&request);
            controller.hold_reassigned(&mut decision.records, WALL);
            decision
        });
    }

    fn replicas_of(&self, topic: &str) -> Vec<Vec<BrokerId>> {
        self.partitions().filter(|it| it.0 == topic).map(|it| it.2.replicas.clone()).collect()
    }
}

#[test]
fn fifty_uneven_brokers_settle_in_spite_of_failures() {
    for seed in 1..=4 {
        let mut world = World::new(seed, 5, 40, 150);
        (41..=50).for_each(|id| world.start(id));
        for _ in 0..3 {
            for _ in 0..3 {
                world.catch_up();
                assert!(world.step() > 0);
            }
            let victim = 1 + world.below(40) as i32;
            world.cluster.fence(victim);
            assert_eq!(world.step(), 0, "no move begins while replicas are missing");
            world.start(victim);
            world.catch_up();
            world.cluster.decide(|controller, sessions, _| controller.balance_leaders(sessions));
        }
        world.settle();
        let distances = world.distances();
        assert!(distances.iter().all(|it| *it <= 0.1), "seed {seed}: {distances:?}");
        let moved: BTreeSet<_> = world.started.iter().map(|it| it.partition).collect();
        assert_eq!(moved.len(), world.started.len(), "seed {seed}: a partition moved twice");
        for (.., partition) in world.partitions() {
            let racks: BTreeSet<_> = partition.replicas.iter().map(|id| id.0 % 5).collect();
            assert_eq!(racks.len(), partition.replicas.len());
        }
        // The next controller does not know what has moved. It finds nothing to do either.
        (world.balancer, world.started) = Default::default();
        world.settle();
        assert_eq!(world.started, [], "seed {seed}");
    }
}

#[test]
fn replicas_spread_to_a_new_rack() {
    let mut world = World::new(1, 1, 4, 2);
    world.racks = 2;
    world.start(5);
    world.settle();
    assert!(world.partitions().all(|(.., it)| it.replicas.contains(&BrokerId(5))));
}

#[test]
fn an_older_cluster_only_gets_a_plan() {
    let mut world = World::growing();
    world.cluster.replay(&[BalanceNote::NewCluster.record(None)]);
    assert_eq!((world.cluster.controller().balance_mode(), world.step()), (Mode::Plan, 0));
    let [before, after] = world.balancer.plan.effects[&BrokerId(4)];
    assert!(before.replicas == 0 && after.replicas > 0);
    world.cluster.set_broker_default("balance", "on");
    assert!(world.step() > 0);
}

#[test]
fn the_next_controller_cancels_the_moves_to_a_dead_broker() {
    let mut world = World::growing();
    world.step();
    let gets = |world: &World| world.partitions().any(|it| it.2.replicas.contains(&BrokerId(4)));
    assert!(gets(&world));
    world.cluster.fence(4);
    world.balancer = Balancer::default();
    world.step();
    assert!(!gets(&world));
}

#[test]
fn a_move_is_not_cancelled_if_only_the_new_replica_is_in_sync() {
    let mut world = World::new(1, 1, 3, 0);
    world.cluster.create(vec![topic("t", 30, 3)]);
    world.loads.insert("t".to_owned(), [1 << 30, 0, 0]);
    world.start(4);
    world.step();
    let to_new = world
        .partitions()
        .find(|it| it.2.adding_replicas == [BrokerId(4)] && it.2.replicas.len() == 4);
    let (name, index, leader) = to_new.map(|it| (it.0.to_owned(), it.1, it.2.leader.0)).unwrap();
    world.cluster.set(&name, "unclean.leader.election.enable", "true");
    world.cluster.set_isr(&name, index, &[leader, 4]);
    world.cluster.fence(leader);
    world.cluster.set_broker_default("balance", "off");
    world.step();
    assert_eq!(world.moving(), [(name.clone(), index)]);
    assert_eq!(world.cluster.partition(&name, index).isr, [BrokerId(4)]);
}

#[test]
fn moves_for_an_older_state_are_refused() {
    let mut world = World::growing();
    let moves = world.poll();
    assert!(world.decide(moves.clone()) > 0);
    world.catch_up();
    world.decide(Vec::new());
    assert_eq!(world.decide(moves), 0);
}

#[test]
fn what_a_person_places_or_cancels_stays() {
    let mut world = World::growing();
    world.reassign_by_hand("t0", 0, Some(vec![4]));
    assert_eq!(world.step(), 0);
    world.catch_up();
    let placed = world.replicas_of("t0");
    world.step();
    let (name, index) = world.moving().remove(0);
    world.reassign_by_hand(&name, index, None);
    world.catch_up();
    let cancelled = world.replicas_of(&name);
    world.balancer = Balancer::default();
    world.settle();
    assert_eq!((world.replicas_of("t0"), world.replicas_of(&name)), (placed, cancelled));
    assert_eq!(world.balancer.plan.held.len(), 2);
    world.cluster.set_broker_default("balance.hold.ms", "0");
    world.settle();
    assert_eq!(world.cluster.image.balance_notes().count(), 1);
}

#[test]
fn a_drained_broker_gets_nothing() {
    let mut world = World::growing();
    world.cluster.set_broker_default("leader.deprioritized.list", "4");
    world.settle();
    assert!(world.partitions().all(|it| !it.2.replicas.contains(&BrokerId(4))));
}

#[test]
fn the_limits_of_moves_can_change_at_run_time() {
    let moves = |name, value| {
        let mut world = World::growing();
        world.cluster.set_broker_default(name, value);
        world.step()
    };
    let usual = moves("balance.moves.per.broker", "4");
    assert!(moves("balance.moves.per.broker", "1") < usual);
    assert!(moves("balance.bytes.per.second", "1024") < usual);
}
