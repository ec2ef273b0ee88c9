//! Injects faults into machines, disks, clocks and the network, until the time for faults is over.

use std::collections::BTreeSet;
use std::sync::Arc;

use turmoil::Sim;

use crate::Options;
use crate::chance::Chance;
use crate::disk::Faults;
use crate::journal::Journaled;
use crate::machine::Machine;
use crate::network::Cuts;
use crate::oracle::Counts;
use crate::shape::Shape;
use crate::trace::Trace;

/// After this time without faults all replicas are in sync.
const IN_SYNC_MS: u64 = 3_000;
/// After this time a replaced disk has all records again.
const CAUGHT_UP_MS: u64 = 25_000;

/// The kinds of faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Kill,
    PowerCut,
    Blackout,
    Terminate,
    Disconnect,
    Heal,
    Delay,
    SlowDisk,
    BadDisk,
    EmptyDisk,
    ClockJump,
}

/// All faults with their weights.
const FAULTS: [(Fault, usize); 11] = [
    (Fault::Kill, 3),
    (Fault::PowerCut, 3),
    (Fault::Blackout, 1),
    (Fault::Terminate, 2),
    (Fault::Disconnect, 3),
    (Fault::Heal, 3),
    (Fault::Delay, 2),
    (Fault::SlowDisk, 1),
    (Fault::BadDisk, 1),
    (Fault::EmptyDisk, 1),
    (Fault::ClockJump, 1),
];
/// How much more frequent a favoured fault is.
const FAVOUR: usize = 8;

/// The random distribution of faults for a seed. Each seed favours one kind in turn, and often a
/// second one at random. So every rare fault is frequent in some seeds, and is combined with
/// others.
#[derive(Debug)]
struct Distribution {
    weighted: Vec<Fault>,
    /// The kind that this seed favours in turn. `None` for every twelfth seed.
    favourite: Option<Fault>,
}

impl Distribution {
    fn of(seed: u64) -> Self {
        let chance = Chance::of(seed, 4_500_000);
        let mut weighted = Vec::new();
        for (fault, weight) in FAULTS {
            weighted.extend(std::iter::repeat_n(fault, weight));
        }
        let turn = (seed % (FAULTS.len() as u64 + 1)) as usize;
        let other = chance.percent(60).then(|| chance.index(FAULTS.len()));
        for index in [Some(turn), other].into_iter().flatten() {
            let Some((favoured, weight)) = FAULTS.get(index) else { continue };
            // Frequent faults get a smaller bonus, to leave room for the others.
            weighted.extend(std::iter::repeat_n(*favoured, FAVOUR / weight + weight));
        }
        Self { weighted, favourite: FAULTS.get(turn).map(|(fault, _)| *fault) }
    }

    fn draw(&self, chance: &Chance) -> Fault {
        self.weighted[chance.index(self.weighted.len())]
    }
}

/// Injects the faults of a seed.
pub(crate) struct FaultInjector {
    chance: Arc<Chance>,
    /// All hosts of the network; the last one runs the clients.
    hosts: Vec<String>,
    cuts: Cuts,
    trace: Trace,
    distribution: Distribution,
    /// Links that hold messages back and deliver them later.
    held: BTreeSet<(String, String)>,
    /// When to start which machine again.
    starts: Vec<(u64, usize)>,
    next_ms: u64,
    /// The longest time between two faults.
    pause_ms_max: u64,
    /// Until then a replaced disk catches up.
    calm_until_ms: u64,
    /// Since when all nodes have served and all links have worked.
    healthy_since_ms: u64,
    /// When to stop all other faults in order to replace a disk. That requires a healthy cluster,
    /// which rarely happens at random.
    empties_disk_at_ms: Option<u64>,
    flips_bits: bool,
    /// The machine with flipped bits. Only one disk has them.
    flipped: Option<usize>,
    pub(crate) counts: Counts,
}

impl FaultInjector {
    pub(crate) fn new(
        options: Options,
        shape: &Shape,
        cuts: &Cuts,
        trace: &Trace,
        now_ms: u64,
    ) -> Self {
        let chance = Chance::of(options.seed, 4_000_000);
        let distribution = Distribution::of(options.seed);
        let early_ms = chance.between(0, options.seconds * 1000 / 4);
        let is_favoured = distribution.favourite == Some(Fault::EmptyDisk);
        Self {
            chance,
            empties_disk_at_ms: is_favoured.then_some(now_ms + early_ms),
            hosts: shape.hosts(),
            cuts: Arc::clone(cuts),
            trace: trace.clone(),
            distribution,
            held: BTreeSet::new(),
            starts: Vec::new(),
            next_ms: now_ms + 1000,
            pause_ms_max: 4000,
            calm_until_ms: 0,
            healthy_since_ms: now_ms,
            flips_bits: options.flips_bits,
            flipped: None,
            counts: Counts::default(),
        }
    }

    /// The same faults for a short piece of work: they begin at once, and come faster. No disk is replaced.
    pub(crate) fn for_one_step(mut self, now_ms: u64) -> Self {
        self.distribution.weighted.retain(|fault| *fault != Fault::EmptyDisk);
        let pause_ms_max = [300, 1000, 3000][self.chance.index(3)];
        let next_ms = now_ms + self.chance.between(0, pause_ms_max / 2);
        Self { next_ms, pause_ms_max, empties_disk_at_ms: None, ..self }
    }

    /// Injects the faults that are due.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, machines: &[Machine], now_ms: u64) {
        for machine in machines.iter().filter(|it| it.machine_disk.faults().power_for == Some(0)) {
            self.counts.power_cuts_in_steps += 1;
            self.cut_power(sim, machine);
        }
        let due: Vec<_> = self.starts.extract_if(.., |(at, _)| *at <= now_ms).collect();
        for (_, index) in due {
            if !machines[index].is_up() {
                self.start(sim, machines, index);
                // Sometimes the power fails again, during the replay of the journal.
                if now_ms >= self.calm_until_ms && self.chance.percent(15) {
                    self.cut_power_soon(&machines[index]);
                }
            }
        }
        for (index, machine) in machines.iter().enumerate() {
            // An operator restarts a machine whatever the reason for its end.
            if !machine.is_up() && !self.starts.iter().any(|(_, known)| *known == index) {
                self.starts.push((now_ms + self.chance.between(100, 5000), index));
            }
        }
        if !self.is_healthy(machines) {
            self.healthy_since_ms = now_ms;
        }
        if now_ms >= self.next_ms {
            self.next_ms = now_ms + self.chance.between(100, self.pause_ms_max);
            let index = self.chance.index(machines.len());
            if self.empties_disk_at_ms.is_some_and(|at| at <= now_ms) {
                self.end_link_and_disk_faults(sim, machines);
                self.replace_disk(sim, machines, index, now_ms);
            } else {
                self.inject(sim, machines, index, now_ms);
            }
        }
    }

    fn inject(&mut self, sim: &mut Sim<'_>, machines: &[Machine], index: usize, now_ms: u64) {
        let machine = &machines[index];
        match self.distribution.draw(&self.chance) {
            Fault::Kill if machine.is_up() => {
                self.trace.log(&format!("kill {}", machine.name));
                self.counts.kills += 1;
                machine.kill(sim);
            }
            Fault::PowerCut if machine.is_up() && self.chance.percent(50) => {
                self.cut_power_soon(machine);
            }
            Fault::PowerCut if machine.is_up() => self.cut_power(sim, machine),
            Fault::Blackout => {
                self.counts.blackouts += 1;
                for machine in machines.iter().filter(|machine| machine.is_up()) {
                    self.cut_power(sim, machine);
                }
            }
            Fault::Terminate if machine.is_serving() => {
                self.trace.log(&format!("terminate {}", machine.name));
                self.counts.terminations += 1;
                machine.terminate();
            }
            Fault::Disconnect => self.disconnect(sim, index),
            Fault::Heal => self.heal(sim),
            Fault::Delay => self.delay(sim, index),
            Fault::SlowDisk => {
                self.counts.slow_disks += 1;
                let sync_ms_max = [0, 20, 200, 1500][self.chance.index(4)];
                self.trace.log(&format!("{}: a sync takes up to {sync_ms_max} ms", machine.name));
                machine
                    .machine_disk
                    .set_faults(Faults { sync_ms_max, ..machine.machine_disk.faults() });
            }
            Fault::ClockJump => {
                self.counts.clock_jumps += 1;
                let skew_ms = self.chance.between(0, 240_000) as i64 - 120_000;
                self.trace.log(&format!("{}: its clock is {skew_ms} ms off", machine.name));
                machine.set_skew_ms(skew_ms);
            }
            Fault::BadDisk if machine.is_serving() => self.spoil_disk(machine),
            Fault::EmptyDisk => self.replace_disk(sim, machines, index, now_ms),
            // There is no process that the fault could affect.
            Fault::Kill | Fault::PowerCut | Fault::Terminate | Fault::BadDisk => {}
        }
    }

    fn spoil_disk(&mut self, machine: &Machine) {
        let is_full = self.chance.percent(50);
        let what = if is_full { "full" } else { "broken" };
        self.counts.full_disks += u64::from(is_full);
        self.counts.broken_disks += u64::from(!is_full);
        self.trace.log(&format!("{}: its disk is {what}", machine.name));
        let faults = machine.machine_disk.faults();
        machine.machine_disk.set_faults(Faults { is_full, is_broken: !is_full, ..faults });
    }

    /// Whether all nodes serve and all links work.
    fn is_healthy(&self, machines: &[Machine]) -> bool {
        let is_connected = self.cuts.lock().is_empty() && self.held.is_empty();
        let has_power = |it: &Machine| it.machine_disk.faults().power_for.is_none();
        machines.iter().all(|it| it.is_serving() && has_power(it)) && is_connected
    }

    /// Replaces the disk of a machine with an empty one while the other replicas are in sync, and
    /// injects no further faults until it has caught up. Kafka does not guarantee more.
    fn replace_disk(&mut self, sim: &mut Sim<'_>, machines: &[Machine], index: usize, now_ms: u64) {
        if !self.is_healthy(machines) || now_ms < self.healthy_since_ms + IN_SYNC_MS {
            return;
        }
        let machine = &machines[index];
        self.counts.empty_disks += 1;
        self.empties_disk_at_ms = None;
        self.trace.log(&format!("{} gets an empty disk", machine.name));
        machine.machine_disk.wipe();
        self.cut_power(sim, machine);
        self.next_ms = now_ms + CAUGHT_UP_MS;
        self.calm_until_ms = self.next_ms;
    }

    /// Ends all network and disk faults. Stopped machines are restarted later.
    fn end_link_and_disk_faults(&mut self, sim: &mut Sim<'_>, machines: &[Machine]) {
        if !self.cuts.lock().is_empty() || !self.held.is_empty() {
            self.heal(sim);
        }
        for machine in machines {
            machine.machine_disk.set_faults(Faults::default());
        }
    }

    /// Lets the power fail between two steps of a flush, a checkpoint, a truncation or a recovery.
    fn cut_power_soon(&self, machine: &Machine) {
        let steps = self.chance.between(1, 150);
        self.trace.log(&format!("{} has power for {steps} writes and syncs", machine.name));
        let faults = machine.machine_disk.faults();
        machine.machine_disk.set_faults(Faults { power_for: Some(steps), ..faults });
    }

    fn cut_power(&mut self, sim: &mut Sim<'_>, machine: &Machine) {
        let machine_disk = &machine.machine_disk;
        machine_disk.set_faults(Faults { power_for: None, ..machine_disk.faults() });
        self.counts.power_cuts_with_journal += u64::from(!Journaled::of(machine_disk).is_empty());
        self.trace.log(&format!("cut the power of {}", machine.name));
        self.counts.power_cuts += 1;
        machine.cut_power(sim, &self.chance);
        // The messages held back on its links are lost.
        self.held.retain(|(a, b)| *a != machine.name && *b != machine.name);
        self.link(sim);
    }

    fn start(&mut self, sim: &mut Sim<'_>, machines: &[Machine], index: usize) {
        let machine = &machines[index];
        if let Some(line) = machine.ended() {
            self.trace.record("ended", line.as_bytes());
        }
        // The operator has repaired the disk before the restart.
        machine.machine_disk.set_faults(Faults {
            is_broken: false,
            is_full: false,
            ..machine.machine_disk.faults()
        });
        if self.flips_bits && self.chance.percent(20) && self.flipped.is_none_or(|one| one == index)
        {
            // Only one of the disks, and only while its machine is off: the records were written
            // long ago.
            let is_record = |name: &str| name.ends_with(".log") && !name.contains("__");
            if let Some(place) = machine.machine_disk.flip_a_bit(&self.chance, is_record) {
                self.flipped = Some(index);
                self.counts.flipped_bits += 1;
                self.trace.log(&format!("{}: a bit of {place} is flipped", machine.name));
            }
        }
        machine.start(sim);
    }

    /// Cuts links between the nodes, and sometimes links to the clients.
    fn disconnect(&mut self, sim: &mut Sim<'_>, index: usize) {
        self.counts.partitions += 1;
        self.release(sim);
        let mut cuts = self.cuts.lock();
        cuts.clear();
        let nodes = self.hosts.len() - 1;
        let hosts = &self.hosts[..nodes + usize::from(self.chance.percent(25))];
        let shape = self.chance.index(4);
        for (from, a) in hosts.iter().enumerate() {
            for (to, b) in hosts.iter().enumerate() {
                let is_cut = match shape {
                    // One node is isolated.
                    0 => from == index || to == index,
                    // One node is disconnected in one direction.
                    1 => from == index,
                    2 => to == index,
                    // Any link in any direction.
                    _ => self.chance.percent(30),
                };
                if is_cut && from != to {
                    cuts.insert((a.clone(), b.clone()));
                }
            }
        }
        self.counts.one_way += u64::from(shape == 1 || shape == 2);
        let links: Vec<String> = cuts.iter().map(|(from, to)| format!("{from}>{to}")).collect();
        drop(cuts);
        self.trace.log(&format!("cut {}", links.join(" ")));
        self.link(sim);
    }

    /// Holds messages back on the links of one machine or on random links. They are delivered
    /// together when the network heals.
    fn delay(&mut self, sim: &mut Sim<'_>, index: usize) {
        self.counts.holds += 1;
        let is_any = self.chance.percent(50);
        let mut links = Vec::new();
        for (number, a) in self.hosts.iter().enumerate() {
            for (other, b) in self.hosts.iter().enumerate().skip(number + 1) {
                let link = (a.clone(), b.clone());
                let is_meant = if is_any {
                    self.chance.percent(30)
                } else {
                    (number == index || other == index) && self.chance.percent(80)
                };
                let cuts = self.cuts.lock();
                let is_cut = cuts.contains(&link) || cuts.contains(&(b.clone(), a.clone()));
                if is_meant && !is_cut && self.held.insert(link) {
                    links.push(format!("{a}-{b}"));
                    sim.hold(&**a, &**b);
                }
            }
        }
        self.trace.log(&format!("hold {}", links.join(" ")));
    }

    /// Delivers the messages that were held back.
    fn release(&mut self, sim: &mut Sim<'_>) {
        for (a, b) in std::mem::take(&mut self.held) {
            sim.release(a, b);
        }
    }

    fn heal(&mut self, sim: &mut Sim<'_>) {
        self.release(sim);
        self.cuts.lock().clear();
        self.trace.log("heal the network");
        self.link(sim);
    }

    /// Applies the cut links to turmoil's network.
    fn link(&self, sim: &mut Sim<'_>) {
        let cuts = self.cuts.lock();
        for (number, a) in self.hosts.iter().enumerate() {
            for b in self.hosts.iter().skip(number + 1) {
                if self.held.contains(&(a.clone(), b.clone())) {
                    continue;
                }
                sim.repair(&**a, &**b);
                for (from, to) in [(a, b), (b, a)] {
                    if cuts.contains(&(from.clone(), to.clone())) {
                        sim.partition_oneway(&**from, &**to);
                    }
                }
            }
        }
    }

    /// Ends all faults.
    pub(crate) fn end(&mut self, sim: &mut Sim<'_>, machines: &[Machine]) {
        self.heal(sim);
        for machine in machines {
            machine.machine_disk.set_faults(Faults::default());
            machine.set_skew_ms(0);
        }
        self.start_ended(sim, machines);
    }

    /// Starts all machines that are stopped.
    pub(crate) fn start_ended(&mut self, sim: &mut Sim<'_>, machines: &[Machine]) {
        for index in 0..machines.len() {
            if !machines[index].is_up() {
                self.start(sim, machines, index);
            }
        }
    }
}
