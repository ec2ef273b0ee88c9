//! A cluster in which nothing fails, but nodes pause, and disks get slow or hang, while segments roll, expire and are
//! compacted. No acknowledged record may be lost, even with `acks=1`, and producers must soon be as fast as before.

mod writers;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kalda_metadata::Image;
use kalda_model::{BrokerId, LeaderEpoch};

use crate::chance::Chance;
use crate::disk::Faults;
use crate::machine::Machine;
use crate::network::Cuts;
use crate::shape::Shape;
use crate::store::SimStore;
use crate::threads::Sickness;
use crate::trace::Trace;
use crate::watch::Watch;
use crate::workload::{self, Phase, Workload};
use crate::{ONE_AT_A_TIME, Run, align_task_ids, network_of, panics};
use writers::{ALONE, TOGETHER, Writers};

/// After this time, the cluster has worked around a sick disk.
const AVOIDED_MS: u64 = 5_000;

/// The delay of a slow disk. No record on healthy disks takes as long.
const SLOW_MS: u64 = 200;
const SLOW: Sickness = Sickness::Slow(Duration::from_millis(SLOW_MS));

const SETTINGS: [(&str, &str); 5] = [
    ("log.retention.check.interval.ms", "1000"),
    ("log.cleaner.backoff.ms", "1000"),
    // Only the troubles move leaders, and no follower is removed in time for its lag.
    ("balance.interval.ms", "3600000"),
    ("auto.leader.rebalance.enable", "false"),
    ("replica.lag.time.max.ms", "8000"),
];

struct Script<'a> {
    run: Run<'a>,
    writers: Rc<Writers>,
    chance: Arc<Chance>,
}

/// Runs each kind of trouble once, on the cluster of this seed.
///
/// # Panics
/// A record is lost, producers wait too long, or leaders move without a reason.
pub fn run_slowness(seed: u64, is_verbose: bool) {
    let _one_at_a_time = ONE_AT_A_TIME.lock();
    panics::watch();
    align_task_ids();
    let (trace, cuts, mut sim) = (Trace::new(is_verbose), Cuts::default(), network_of(seed));
    let settings = SETTINGS.map(|(key, value)| (key, value.to_owned())).into();
    let (shape, store) =
        (Shape { sync_ms: 2, settings, ..Shape::of(seed) }, SimStore::new(seed, &trace));
    trace.log(&shape.description());
    let machines: Vec<_> = shape
        .places
        .iter()
        .map(|it| Machine::new(&shape, it, seed, (&cuts, &store), &trace))
        .collect();
    machines.iter().for_each(|machine| machine.join(&mut sim));
    let workload = Workload::new(seed, &shape, &cuts, &trace);
    let writers =
        Rc::new(Writers { workload: Rc::clone(&workload), acknowledged: Default::default() });
    sim.client(workload::HOST, Rc::clone(&writers).run());
    let run = Run {
        sim,
        machines,
        trace,
        watch: Watch::new(false),
        workload: &workload,
        store: &store,
        erasures: 0,
    };
    let mut script = Script { run, writers, chance: Chance::of(seed, 9_100_000) };

    script.until("the topics exist", |_| workload.phase.get() == Phase::Faults);
    script.pause_leader();
    script.sicken_disk(if seed % 4 < 2 { Sickness::SyncsHang } else { Sickness::WritesHang });
    script.sicken_disk(SLOW);
    script.heal_controller_in_time();
    script.slow_all_disks();
    workload.phase.set(Phase::Healed);
    script.until("all records are read", |_| workload.phase.get() == Phase::Done);
    script.elect_with_slow_voters();
}

impl Script<'_> {
    /// turmoil cannot stop a process, so the pause holds all its messages back. The producers reach the leader a
    /// little longer than the nodes do, and a little earlier afterwards.
    fn pause_leader(&mut self) {
        let paused = self.next_victim();
        let (name, pause_ms) =
            (self.run.machines[paused].name.clone(), self.chance.between(3_500, 5_000));
        let others: Vec<_> =
            self.run.machines.iter().map(|it| it.name.clone()).filter(|it| *it != name).collect();
        self.run.trace.log(&format!("{name} pauses for {pause_ms} ms"));
        others.iter().for_each(|other| self.run.sim.hold(&*name, &**other));
        self.wait(300);
        self.run.sim.hold(&*name, workload::HOST);
        self.wait(pause_ms);
        let (image, id) = (self.image(), self.run.machines[paused].place.number);
        let partitions = &image.topics.by_name(TOGETHER.name).unwrap().partitions;
        assert!(
            partitions.values().all(|it| it.isr.iter().all(|member| member.0 != id)),
            "acks=all still waits for {name}"
        );
        self.run.sim.release(&*name, workload::HOST);
        self.wait(300);
        others.iter().for_each(|other| self.run.sim.release(&*name, &**other));
    }

    fn sicken_disk(&mut self, sickness: Sickness) {
        let sick = self.next_victim();
        self.set_sickness(sick, sickness);
        self.wait(AVOIDED_MS);
        let since_ms = self.run.now_ms();
        self.wait(2_000);
        for (partition, all) in self.writers.acknowledged.borrow().iter() {
            let recent = all.iter().filter(|it| it.acknowledged_ms >= since_ms);
            let longest_ms = recent.map(|it| it.acknowledged_ms - it.sent_ms.max(since_ms)).max();
            assert!(
                longest_ms.is_some_and(|ms| ms < SLOW_MS),
                "{partition:?} waits {longest_ms:?} ms beside {sickness:?}"
            );
        }
        assert_ne!(self.controller(), Some(sick), "a controller with a sick disk resigns");
        self.set_sickness(sick, Sickness::None);
    }

    /// A disk still counts as slow for some time after it has recovered. That alone is no reason for an election.
    fn heal_controller_in_time(&mut self) {
        self.until_healthy();
        let controller = self.controller().unwrap();
        let id = BrokerId(self.run.machines[controller].place.number);
        if !self.image().brokers.contains_key(&id) {
            return;
        }
        self.set_sickness(controller, Sickness::SyncsHang);
        self.until("the disk counts as slow", |this| this.image().slow_disks().count() > 0);
        let hiccup = [(Sickness::None, 2_000), (SLOW, 600)];
        for (sickness, ms) in hiccup.into_iter().cycle().take(5) {
            self.set_sickness(controller, sickness);
            self.wait(ms);
        }
        assert_eq!(self.controller(), Some(controller), "a controller that has recovered stays");
    }

    fn slow_all_disks(&mut self) {
        self.until_healthy();
        let before = (self.leader_epochs(), self.controller());
        for (sickness, ms) in [(SLOW, 5_000), (Sickness::SyncsHang, 4_000), (Sickness::None, 1_000)]
        {
            (0..self.run.machines.len()).for_each(|index| self.set_sickness(index, sickness));
            self.wait(ms);
        }
        assert_eq!(
            (self.leader_epochs(), self.controller()),
            before,
            "nothing moves when all disks are slow"
        );
    }

    /// A kill may lose `acks=1` records, so this comes after they are read.
    fn elect_with_slow_voters(&mut self) {
        let killed = self.controller().unwrap();
        self.run.machines[killed].kill(&mut self.run.sim);
        let slow = Sickness::SlowVotes(Duration::from_millis(2_500));
        (0..self.run.machines.len()).for_each(|index| self.set_sickness(index, slow));
        self.until("slow voters elect a controller", |this| {
            this.controller().is_some_and(|it| it != killed)
        });
    }

    /// A leader with `acks=1` producers. It is often the active controller too, if there is such a node.
    fn next_victim(&mut self) -> usize {
        self.until_healthy();
        let image = self.image();
        let partitions = image.topics.by_name(ALONE.name).unwrap().partitions.values();
        let index_of =
            |id: i32| self.run.machines.iter().position(|it| it.place.number == id).unwrap();
        let leaders: Vec<usize> = partitions.map(|it| index_of(it.leader.0)).collect();
        let controller =
            self.controller().filter(|it| leaders.contains(it) && self.chance.percent(50));
        controller.unwrap_or_else(|| leaders[self.chance.index(leaders.len())])
    }

    fn set_sickness(&self, index: usize, sickness: Sickness) {
        let machine = &self.run.machines[index];
        self.run.trace.log(&format!("{}: the sickness of its disk is {sickness:?}", machine.name));
        machine.machine_disk.set_faults(Faults { sickness, ..Faults::default() });
    }

    fn until_healthy(&mut self) {
        self.until("all replicas are in sync", |this| {
            let image = this.image();
            let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
            partitions.all(|it| it.isr.len() == 3) && image.slow_disks().count() == 0
        });
        self.wait(self.chance.between(2_500, 3_000));
    }

    /// The newest metadata on any node.
    fn image(&self) -> Arc<Image> {
        self.run
            .machines
            .iter()
            .filter_map(Machine::image)
            .max_by_key(|image| image.end_offset)
            .unwrap()
    }

    fn leader_epochs(&self) -> Vec<LeaderEpoch> {
        self.image()
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.values())
            .map(|it| it.leader_epoch)
            .collect()
    }

    fn controller(&self) -> Option<usize> {
        let epochs =
            self.run.machines.iter().map(|machine| machine.observer()?.active_controller());
        epochs.zip(0..).filter(|(epoch, _)| epoch.is_some()).max().map(|(_, index)| index)
    }

    fn wait(&mut self, ms: u64) {
        let end_ms = self.run.now_ms() + ms;
        self.until("the time has passed", |this| this.run.now_ms() >= end_ms);
    }

    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end_ms = self.run.now_ms() + 60_000;
        while !holds(self) {
            assert!(self.run.now_ms() < end_ms, "not within a minute: {what}");
            // The watch expects logs that are durable, and are neither compacted nor deleted.
            self.run.advance();
        }
    }
}
