//! Random events on random clusters, with a check of all invariants after each step.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::PartitionRegistration;
use kalda_metadata::config::MinInsyncReplicas;
use kalda_model::{BrokerId, TopicId};
use kalda_protocol::messages::elect_leaders::ElectLeadersRequest;

use super::cluster::{Cluster, SESSION_MS, Shutdown, directory};
use super::reassignments::reassign;

const BROKERS: i32 = 5;
const TOPICS: [&str; 4] = ["plain", "unclean", "one", "two"];

/// A simple random number generator (xorshift), so that a seed always gives the same events.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 11).unwrap() % bound
    }

    fn broker(&mut self) -> i32 {
        i32::try_from(self.below(5)).unwrap() + 1
    }

    /// One to four different brokers.
    fn brokers(&mut self) -> Vec<i32> {
        let mut ids = Vec::new();
        for _ in 0..=self.below(4) {
            let id = self.broker();
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        ids
    }
}

type Partitions = BTreeMap<(TopicId, i32), std::sync::Arc<PartitionRegistration>>;

fn partitions(cluster: &Cluster) -> Partitions {
    let topics = cluster.image.topics.iter();
    let all = topics.flat_map(|topic| {
        topic.partitions.iter().map(|(index, one)| ((topic.id, *index), std::sync::Arc::clone(one)))
    });
    all.collect()
}

/// Whether a step may remove replicas from the ISR and the ELR together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trust {
    Kept,
    MayGo,
}

fn step(cluster: &mut Cluster, dice: &mut Dice) -> (String, Trust) {
    let name = TOPICS[dice.below(TOPICS.len())];
    let index = i32::try_from(dice.below(3)).unwrap();
    let id = dice.broker();
    match dice.below(14) {
        0 => {
            cluster.fence(id);
            (format!("fence {id}"), Trust::Kept)
        }
        1 => {
            let (shutdown, trust) = match dice.below(3) {
                0 => (Shutdown::Unclean, Trust::MayGo),
                _ => (Shutdown::Clean, Trust::Kept),
            };
            cluster.start(id, shutdown);
            (format!("start {id} {shutdown:?}"), trust)
        }
        2 => {
            cluster.sessions.end(BrokerId(id));
            let mut request = cluster.registration(id, Shutdown::Clean);
            request.log_dirs = vec![directory(id, u8::try_from(dice.below(8)).unwrap())];
            cluster.register(&request);
            cluster.heartbeat(id, |_| {});
            (format!("start {id} perhaps on another disk"), Trust::MayGo)
        }
        3 => {
            cluster.heartbeat(id, |request| request.want_shut_down = true);
            (format!("stop {id}"), Trust::Kept)
        }
        4..=7 => {
            alter(cluster, dice, name, index);
            (format!("alter {name}-{index}"), Trust::Kept)
        }
        8 => {
            let target = dice.brokers();
            let cancel = dice.below(3) == 0;
            reassign(cluster, name, index, (!cancel).then_some(&target[..]));
            (format!("reassign {name}-{index} to {target:?}, cancel {cancel}"), Trust::MayGo)
        }
        9 => {
            cluster.decide(|controller, sessions, _| controller.balance_leaders(sessions));
            ("balance".into(), Trust::Kept)
        }
        10 => {
            cluster.now_ms += SESSION_MS * i64::try_from(dice.below(3)).unwrap() / 2;
            cluster.decide(|controller, sessions, now_ms| {
                controller.fence_silent_brokers(sessions, now_ms)
            });
            ("time".into(), Trust::Kept)
        }
        11 => {
            let dirs = cluster.image.brokers[&BrokerId(id)].log_dirs.clone();
            cluster.heartbeat(id, |request| request.offline_log_dirs = dirs);
            (format!("the disk of {id} fails"), Trust::Kept)
        }
        12 => (fill(cluster, dice, id), Trust::Kept),
        _ => {
            let request = ElectLeadersRequest {
                election_type: i8::try_from(dice.below(6) / 5).unwrap(),
                topic_partitions: None,
                ..ElectLeadersRequest::default()
            };
            cluster.decide(|controller, _, _| controller.elect_leaders(&request));
            ("elect".into(), Trust::MayGo)
        }
    }
}

/// The disk of a broker fills up, or has space again.
fn fill(cluster: &mut Cluster, dice: &mut Dice, id: i32) -> String {
    let dirs = cluster.image.brokers[&BrokerId(id)].log_dirs.clone();
    let (is_short, is_full) = (dice.below(2) == 0, dice.below(3) == 0);
    cluster.heartbeat(id, |request| {
        request.kalda_short_log_dirs = if is_short { dirs.clone() } else { Vec::new() };
        request.kalda_full_log_dirs = if is_full { dirs } else { Vec::new() };
    });
    format!("the disk of {id} is short of space: {is_short}, full: {is_full}")
}

/// The leader of a partition requests a random ISR.
fn alter(cluster: &mut Cluster, dice: &mut Dice, name: &str, index: i32) {
    let partition = cluster.partition(name, index);
    if partition.leader == BrokerId::NONE {
        return;
    }
    let mut isr: Vec<i32> = partition.replicas.iter().map(|id| id.0).collect();
    isr.retain(|id| *id == partition.leader.0 || dice.below(3) > 0);
    let mut request = cluster.isr_request(name, index, &isr);
    if dice.below(10) == 0 {
        request.topics[0].partitions[0].partition_epoch -= 1;
    }
    cluster.alter(&request);
}

fn check(cluster: &Cluster, before: &Partitions, trust: Trust) -> Result<(), String> {
    for topic in cluster.image.topics.iter() {
        for (index, now) in &topic.partitions {
            let broken = check_members(now).and_then(|()| match is_settled(cluster) {
                true => check_state(cluster, now),
                false => Ok(()),
            });
            let broken = broken.err().or_else(|| {
                let may_go = trust == Trust::MayGo || &*topic.name == "unclean";
                let trust = if may_go { Trust::MayGo } else { Trust::Kept };
                let old = before.get(&(topic.id, *index))?;
                check_step(&topic.name, old, now, trust).err()
            });
            if let Some(broken) = broken {
                return Err(format!("{}-{index}: {broken}: {now:?}", topic.name));
            }
        }
    }
    let expiry = cluster.sessions.next_expiry_ms();
    if is_settled(cluster) && expiry.is_some_and(|at| at < cluster.now_ms - SESSION_MS * 2) {
        return Err("an expired session was not handled".into());
    }
    Ok(())
}

/// Whether all partitions match the state of their brokers.
fn is_settled(cluster: &Cluster) -> bool {
    cluster.sessions.unsettled.is_empty()
}

/// The invariants of a partition at all times.
fn check_members(now: &PartitionRegistration) -> Result<(), &'static str> {
    let set = |ids: &[BrokerId]| ids.iter().copied().collect::<BTreeSet<_>>();
    let (replicas, isr, elr) = (set(&now.replicas), set(&now.isr), set(&now.elr));
    if replicas.len() != now.replicas.len() || isr.len() != now.isr.len() {
        return Err("a replica is listed twice");
    }
    if !isr.is_subset(&replicas) || !elr.is_subset(&replicas) || !isr.is_disjoint(&elr) {
        return Err("ISR and ELR overlap or contain other brokers");
    }
    if now.directories.len() != now.replicas.len() {
        return Err("the number of directories is wrong");
    }
    let moving = set(&[&now.adding_replicas[..], &now.removing_replicas[..]].concat());
    if !moving.is_subset(&replicas) {
        return Err("a broker without a replica is being added or removed");
    }
    if now.leader != BrokerId::NONE && !isr.contains(&now.leader) {
        return Err("the leader is not in sync");
    }
    Ok(())
}

/// The invariants of a partition between changes of brokers.
fn check_state(cluster: &Cluster, now: &PartitionRegistration) -> Result<(), &'static str> {
    // An only replica stays the leader while its broker restarts.
    let is_there = |id| now.replicas == [id] || cluster.controller().is_active(id);
    if now.leader != BrokerId::NONE {
        if !is_there(now.leader) {
            return Err("the leader is fenced or stopping");
        }
        if !cluster.controller().has_online_replica(now, now.leader) {
            return Err("the leader cannot reach its log");
        }
    }
    if !now.isr.iter().all(|id| is_there(*id)) {
        return Err("a fenced broker is in sync");
    }
    Ok(())
}

/// The invariants of a change of a partition.
fn check_step(
    name: &str,
    old: &PartitionRegistration,
    now: &PartitionRegistration,
    trust: Trust,
) -> Result<(), &'static str> {
    let changes = now.partition_epoch.0 - old.partition_epoch.0;
    let elections = now.leader_epoch.0 - old.leader_epoch.0;
    if changes < 0 || elections < 0 || elections > changes {
        return Err("an epoch decreased, or the partition epoch did not increase");
    }
    if (changes == 0) != (old == now) || (old.leader != now.leader && elections == 0) {
        return Err("a change without a new epoch");
    }
    if trust == Trust::MayGo {
        return Ok(());
    }
    let set = match name {
        "one" => Some("1"),
        "two" => Some("2"),
        _ => None,
    };
    let is_enough = |one: &PartitionRegistration| {
        let min = MinInsyncReplicas::from_value(set).effective(one.replication_factor());
        one.isr.len() + one.elr.len() >= min
    };
    if is_enough(old) && !is_enough(now) {
        return Err("too few replicas in ISR and ELR");
    }
    // A new leader must come from the old ISR or ELR, unless its reassignment was completed by this
    // step.
    let has_arrived = old.is_reassigning() && !now.is_reassigning();
    let was_trusted = old.isr.contains(&now.leader) || old.elr.contains(&now.leader);
    let is_new = old.leader != now.leader && now.leader != BrokerId::NONE;
    // No other log could have more than that of an only replica, in the directory that it always had.
    let is_alone = old.replicas == [now.leader] && old.directories == now.directories;
    if is_new && !was_trusted && !has_arrived && !is_alone {
        return Err("a leader was elected that may lack records");
    }
    Ok(())
}

/// Lets a controller that changes only a few partitions in each decision go on, or perhaps fail.
fn proceed(cluster: &mut Cluster, dice: &mut Dice) -> &'static str {
    match dice.below(4) {
        0 => cluster.change_controller(),
        1 => return "",
        _ => {}
    }
    cluster.settle();
    "then the controller completes it"
}

fn walk(seed: u64, steps: usize) {
    let start = if seed % 4 < 2 { Cluster::with_heeding_brokers } else { Cluster::with_brokers };
    let mut cluster = start(BROKERS);
    let is_in_steps = seed.is_multiple_of(2);
    if is_in_steps {
        cluster.sessions.changes_per_decision = 2;
    }
    let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
    for name in TOPICS {
        let factor = dice.brokers().len();
        let mut brokers = || loop {
            let ids = dice.brokers();
            if ids.len() == factor {
                return ids;
            }
        };
        let assignments: Vec<_> = (0..3).map(|_| brokers()).collect();
        let assignments: Vec<&[i32]> = assignments.iter().map(Vec::as_slice).collect();
        cluster.create_at(name, &assignments);
    }
    cluster.set("unclean", "unclean.leader.election.enable", "true");
    cluster.set("one", "min.insync.replicas", "1");
    cluster.set("two", "min.insync.replicas", "2");
    let mut story = Vec::new();
    for _ in 0..steps {
        let before = partitions(&cluster);
        let (what, trust) = step(&mut cluster, &mut dice);
        story.push(what);
        if is_in_steps {
            story.push(proceed(&mut cluster, &mut dice).to_owned());
        }
        if let Err(broken) = check(&cluster, &before, trust) {
            let last = &story[story.len().saturating_sub(6)..];
            panic!("seed {seed}, step {}: {broken}\nbefore: {before:?}\n{last:#?}", story.len());
        }
    }
    assert_eq!(cluster.image, cluster.replayed_log(), "seed {seed}");
    // After all brokers have restarted, an unclean election must find a leader for every partition.
    for id in 1..=BROKERS {
        cluster.start(id, Shutdown::Clean);
    }
    let unclean = ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        ..ElectLeadersRequest::default()
    };
    cluster.decide(|controller, _, _| controller.elect_leaders(&unclean));
    for ((_, index), partition) in partitions(&cluster) {
        let has_disk = partition
            .replicas
            .iter()
            .any(|id| cluster.controller().has_online_replica(&partition, *id));
        assert!(
            partition.leader != BrokerId::NONE || !has_disk,
            "seed {seed}, {index}: {partition:?}"
        );
    }
}

#[test]
fn the_invariants_hold_after_random_events() {
    let seeds = std::env::var("KALDA_SEEDS").ok().and_then(|seeds| seeds.parse().ok());
    for seed in 1..=seeds.unwrap_or(kalda_env::seeded::affordable(300).into()) {
        walk(seed, 200);
    }
}
