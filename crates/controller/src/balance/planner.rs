//! Finds the moves that give every broker its share. Pure and deterministic.
//!
//! The planner takes the broker that is farthest from its share, and trades with those on the other
//! side. The plan is the difference between the first and the last layout, so it has each partition once.

use std::collections::BTreeSet;

use kalda_model::CollectTree as _;

use super::layout::{Amounts, DISK, Freedom, Goal, Layout, Placed, REPLICA_BYTES, SHARED};

/// A goal is missed if a broker is farther than this from its share.
const MISSED: f64 = 0.08;
/// A move for one goal may take a broker this far from its share of another.
const KEPT: f64 = 0.06;
/// The planner then goes on until all are this near. The distance to [`MISSED`] absorbs changes of the load.
const REACHED: f64 = 0.04;
/// Smaller differences are worth no move, in the order of [`Amounts`].
const NEGLIGIBLE: Amounts = [8.0 * REPLICA_BYTES, 100_000.0, 2.0];
/// The goals take turns, because a move for one makes room for another.
const ROUNDS_MAX: usize = 12;
/// The planner gives a broker up after this many partners without a move, in its rack and in the others.
const REFUSALS_MAX: usize = 16;
/// A trade ends after this many partitions in a row that do not fit.
const MISSES_MAX: usize = 400;
/// Bounds the time of a plan. The next plan continues.
const LOOKS_MAX: usize = 10_000_000;

/// A partition that the plan changes.
#[derive(Clone, PartialEq, Debug)]
pub struct Change {
    /// Its index in the layout.
    pub partition: usize,
    /// Its replicas before the plan.
    pub before: Vec<usize>,
    /// The first goal that changed it.
    pub goal: Goal,
    /// The broker that gave it away for that goal, and the one that took it.
    pub between: [usize; 2],
    /// What these two had at that step, as a part of their shares.
    pub parts: [f64; 2],
}

/// Changes `layout` into a balanced one. Returns the changes, those of the most important goal first.
pub fn plan(layout: &mut Layout) -> Vec<Change> {
    let mut planner = Planner::new(layout);
    planner.spread_over_racks();
    let mut is_missed = [false; SHARED.len()];
    for _ in 0..ROUNDS_MAX {
        let before = (planner.steps, is_missed);
        for goal in 0..SHARED.len() {
            is_missed[goal] |= planner.is_missed(goal);
            // A more important goal that is at its limit would block all moves.
            if is_missed[goal..].contains(&true) {
                planner.level(Aim { goal, is_gentle: true });
            }
            if planner.is_missed(goal) {
                planner.level(Aim { goal, is_gentle: false });
            }
        }
        if (planner.steps, is_missed) == before {
            break;
        }
    }
    let mut changes = Vec::new();
    for change in planner.changes {
        let after = &mut layout.partitions[change.partition].replicas;
        match after[0] == change.before[0] && after.iter().all(|it| change.before.contains(it)) {
            true => after.clone_from(&change.before),
            false => changes.push(change),
        }
    }
    changes.sort_by_key(|change| change.goal);
    changes
}

/// The goal that a trade serves. It keeps the more important ones.
#[derive(Clone, Copy)]
struct Aim {
    goal: usize,
    /// Whether each step must also gain more than it costs all other goals.
    is_gentle: bool,
}

/// A broker gives another one its replica of a partition, or only the leadership if both have one.
#[derive(Clone, Copy)]
struct Step {
    partition: usize,
    from: usize,
    to: usize,
}

struct Planner<'a> {
    layout: &'a mut Layout,
    /// The brokers that take part.
    brokers: Vec<usize>,
    amounts: Vec<Amounts>,
    shares: Vec<Amounts>,
    /// The partitions that each broker has or had.
    hosted: Vec<Vec<usize>>,
    /// Where the next trade of each broker goes on in `hosted`.
    cursors: Vec<usize>,
    changes: Vec<Change>,
    is_changed: Vec<bool>,
    steps: usize,
    looks: usize,
}

impl<'a> Planner<'a> {
    fn new(layout: &'a mut Layout) -> Self {
        let hosts = &layout.brokers;
        let brokers: Vec<usize> = (0..hosts.len()).filter(|it| hosts[*it].takes_part).collect();
        let mut amounts = Vec::new();
        for mut usage in layout.usage() {
            usage.amounts[DISK] += usage.replicas as f64 * REPLICA_BYTES;
            amounts.push(usage.amounts);
        }
        let mut hosted = vec![Vec::new(); hosts.len()];
        for (index, partition) in layout.partitions.iter().enumerate() {
            if partition.freedom != Freedom::None {
                partition.replicas.iter().for_each(|it| hosted[*it].push(index));
            }
        }
        let (shares, changes) = (layout.shares(&amounts), Vec::new());
        let (cursors, is_changed) = (vec![0; hosts.len()], vec![false; layout.partitions.len()]);
        Self {
            layout,
            brokers,
            amounts,
            shares,
            hosted,
            cursors,
            changes,
            is_changed,
            steps: 0,
            looks: 0,
        }
    }

    /// By which part of its share a broker is above it.
    fn excess(&self, broker: usize, goal: usize) -> f64 {
        self.amounts[broker][goal] / self.shares[broker][goal] - 1.0
    }

    /// A limit for the excess, widened where the share is small.
    fn limit(&self, broker: usize, goal: usize, part: f64) -> f64 {
        part * (NEGLIGIBLE[goal] / MISSED / self.shares[broker][goal]).max(1.0)
    }

    fn is_within(&self, broker: usize, goal: usize, part: f64) -> bool {
        self.excess(broker, goal).abs() <= self.limit(broker, goal, part)
    }

    fn is_missed(&self, goal: usize) -> bool {
        !self.brokers.iter().all(|it| self.is_within(*it, goal, MISSED))
    }

    fn rack(&self, broker: usize) -> usize {
        self.layout.brokers[broker].rack
    }

    /// How many replicas of a partition are in the rack of a broker.
    fn in_rack_of(&self, partition: usize, broker: usize) -> usize {
        let replicas = self.layout.partitions[partition].replicas.iter();
        replicas.filter(|it| self.rack(**it) == self.rack(broker)).count()
    }

    fn spread_over_racks(&mut self) {
        const CANDIDATES: usize = 4;
        let racks: BTreeSet<usize> = self.brokers.iter().map(|it| self.rack(*it)).collect_tree();
        let one_of = |rack: &usize| self.brokers.iter().copied().find(|it| self.rack(*it) == *rack);
        let one_of_each: Vec<usize> = racks.iter().filter_map(one_of).collect();
        for partition in 0..self.layout.partitions.len() {
            for position in (0..self.layout.partitions[partition].replicas.len()).rev() {
                let Placed { replicas, freedom, .. } = &self.layout.partitions[partition];
                let from = replicas[position];
                let crowd = self.in_rack_of(partition, from);
                let is_emptier = |to: &usize| self.in_rack_of(partition, *to) + 1 < crowd;
                let may_move =
                    *freedom == Freedom::Replicas && self.layout.brokers[from].takes_part;
                if crowd < 2
                    || !may_move
                    || self.looks > LOOKS_MAX
                    || !one_of_each.iter().any(is_emptier)
                {
                    continue;
                }
                let (last, first) = self.brokers.split_at(self.steps % self.brokers.len());
                let targets = first.iter().chain(last).copied().filter(is_emptier);
                let steps = targets.filter(|to| !replicas.contains(to)).map(|to| Step {
                    partition,
                    from,
                    to,
                });
                let found =
                    steps.filter_map(|step| Some((step, self.moved_by(step)?))).take(CANDIDATES);
                let fill = |(step, _): &(Step, Amounts)| self.excess(step.to, DISK);
                match found.min_by(|one, other| fill(one).total_cmp(&fill(other))) {
                    Some((step, moved)) => self.take(step, moved, None),
                    None => self.looks += self.brokers.len(),
                }
            }
        }
    }

    /// Brings the brokers to their shares of one goal, the farthest first.
    fn level(&mut self, aim: Aim) {
        let goal = aim.goal;
        let mut farthest = self.brokers.clone();
        farthest
            .sort_by(|a, b| self.excess(*b, goal).abs().total_cmp(&self.excess(*a, goal).abs()));
        for broker in farthest {
            let is_far = |it: &Self| !it.is_within(broker, goal, REACHED) && it.looks < LOOKS_MAX;
            if goal != DISK && is_far(self) {
                self.change_leaders(broker, aim);
            }
            if is_far(self) {
                self.change_replicas(broker, aim);
            }
        }
    }

    /// Comes first, because a leadership moves without a copy.
    fn change_leaders(&mut self, broker: usize, aim: Aim) {
        for _ in 0..self.hosted[broker].len() {
            let partition = self.next_of(broker);
            let replicas = &self.layout.partitions[partition].replicas;
            let from = replicas[0];
            let may_lead = |to: &usize| {
                (from == broker || *to == broker) && self.layout.brokers[*to].takes_part
            };
            let by_excess = |a: &usize, b: &usize| {
                self.excess(*a, aim.goal).total_cmp(&self.excess(*b, aim.goal))
            };
            if let Some(to) = replicas[1..].iter().copied().filter(may_lead).min_by(by_excess)
                && self.layout.brokers[from].takes_part
                && self.try_step(Step { partition, from, to }, aim)
                && self.is_within(broker, aim.goal, REACHED)
            {
                return;
            }
        }
    }

    fn change_replicas(&mut self, broker: usize, aim: Aim) {
        let side = self.excess(broker, aim.goal).signum();
        let mut partners: Vec<(f64, usize)> =
            self.brokers.iter().map(|it| (side * self.excess(*it, aim.goal), *it)).collect();
        partners.sort_by(|a, b| a.0.total_cmp(&b.0));
        self.looks += partners.len() / 4;
        let mut refusals = [0; 2];
        for (_, partner) in partners {
            let refusals = &mut refusals[usize::from(self.rack(partner) == self.rack(broker))];
            if *refusals < REFUSALS_MAX {
                let steps = self.steps;
                self.trade([broker, partner], side, aim);
                *refusals += usize::from(self.steps == steps);
            }
        }
    }

    /// Moves partitions between two brokers until the first has its share, or the partner can do no more.
    /// `side` is 1 if the first one has too much, else -1.
    fn trade(&mut self, [broker, partner]: [usize; 2], side: f64, aim: Aim) {
        let goal = aim.goal;
        let (from, to) = if side > 0.0 { (broker, partner) } else { (partner, broker) };
        let is_opposite = side * self.excess(partner, goal) < REACHED;
        let mut misses = 0;
        while misses < self.hosted[from].len().min(MISSES_MAX)
            && side * self.excess(broker, goal) > self.limit(broker, goal, REACHED)
            && !(is_opposite && side * self.excess(partner, goal) > REACHED / 2.0)
            && self.are_apart(from, to, goal)
        {
            let partition = self.next_of(from);
            misses = if self.try_step(Step { partition, from, to }, aim) { 0 } else { misses + 1 };
        }
    }

    /// The partitions of a broker in turn. In the order of their topics, a new broker would get whole topics.
    fn next_of(&mut self, broker: usize) -> usize {
        const PRIME: usize = 1_000_000_007;
        self.looks += 1;
        self.cursors[broker] = (self.cursors[broker] + PRIME) % self.hosted[broker].len();
        self.hosted[broker][self.cursors[broker]]
    }

    fn are_apart(&self, from: usize, to: usize, goal: usize) -> bool {
        self.excess(from, goal) - self.excess(to, goal) > self.limit(from, goal, REACHED)
    }

    /// Takes a step if it is allowed and helps.
    fn try_step(&mut self, step: Step, aim: Aim) -> bool {
        let moved = self.moved_by(step).filter(|moved| self.helps(step, *moved, aim));
        moved.inspect(|moved| self.take(step, *moved, Some(aim.goal))).is_some()
    }

    /// What a step takes from one broker to the other. `None` if it is not allowed.
    fn moved_by(&self, Step { partition, from, to }: Step) -> Option<Amounts> {
        let placed = &self.layout.partitions[partition];
        let position = placed.replicas.iter().position(|it| *it == from)?;
        if placed.replicas.contains(&to) {
            return (position == 0).then(|| placed.of_leading());
        }
        let keeps_racks = self.rack(from) == self.rack(to)
            || self.in_rack_of(partition, to) < self.in_rack_of(partition, from);
        let has_room = placed.load.bytes < self.layout.brokers[to].room_bytes;
        (placed.freedom == Freedom::Replicas && keeps_racks && has_room)
            .then(|| placed.of_replica(position))
    }

    fn helps(&self, Step { from, to, .. }: Step, moved: Amounts, aim: Aim) -> bool {
        let part = |broker: usize, goal: usize| moved[goal] / self.shares[broker][goal];
        let narrows = |goal| part(from, goal) + part(to, goal);
        let gap = |goal| self.excess(from, goal) - self.excess(to, goal);
        let keeps = |goal: usize| {
            narrows(goal) <= gap(goal).max(0.0)
                || (self.excess(to, goal) + part(to, goal) <= self.limit(to, goal, KEPT)
                    && part(from, goal) - self.excess(from, goal) <= self.limit(from, goal, KEPT))
        };
        // By how much the squares of the two excesses shrink.
        let gain = |goal: usize| {
            let weight = (MISSED / self.limit(from, goal, MISSED)).powi(2);
            weight * narrows(goal) * (gap(goal) - narrows(goal) / 2.0)
        };
        // The two brokers must not just change places, and a large copy must not be made for a small gain.
        narrows(aim.goal) <= 1.5 * gap(aim.goal)
            && narrows(aim.goal) > 0.5 * narrows(DISK)
            && self.are_apart(from, to, aim.goal)
            && (0..aim.goal).all(keeps)
            && (!aim.is_gentle || (0..SHARED.len()).map(gain).sum::<f64>() > 0.0)
    }

    /// `goal` is `None` for the racks.
    fn take(&mut self, Step { partition, from, to }: Step, moved: Amounts, goal: Option<usize>) {
        let parts = [from, to].map(|it| 1.0 + self.excess(it, goal.unwrap_or(DISK)));
        let Placed { replicas, load, .. } = &mut self.layout.partitions[partition];
        let goal = goal.map_or(Goal::Racks, |goal| SHARED[goal]);
        if !std::mem::replace(&mut self.is_changed[partition], true) {
            self.changes.push(Change {
                partition,
                before: replicas.clone(),
                goal,
                between: [from, to],
                parts,
            });
        }
        match replicas.iter().position(|it| *it == to) {
            Some(position) => replicas.swap(0, position),
            None => {
                replicas.iter_mut().filter(|it| **it == from).for_each(|it| *it = to);
                self.layout.brokers[to].room_bytes -= load.bytes;
                self.hosted[to].push(partition);
            }
        }
        for (goal, amount) in moved.into_iter().enumerate() {
            self.amounts[from][goal] -= amount;
            self.amounts[to][goal] += amount;
        }
        self.steps += 1;
    }
}
