//! Translates the metadata into a layout for the planner, and its changes into moves.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kalda_model::{BrokerId, CollectTree as _, MonotonicMs, WallMs};

use super::Key;
use super::layout::{Freedom, Goal, Host, Layout, Load, Placed, Usage};
use super::loads::Loads;
use super::planner::{Change, plan};
use crate::Controller;

/// The moves that are left, and what all of them achieve.
#[derive(Debug, Default)]
pub struct BalancePlan {
    /// The moves that have not begun.
    pub moves: VecDeque<Move>,
    /// What each broker had when the plan was made, and what it has at the end.
    pub effects: BTreeMap<BrokerId, [Usage; 2]>,
    /// The topics that stay as a person has placed them.
    pub held: Vec<Arc<str>>,
}

/// New replicas or a new preferred leader for a partition.
#[derive(Clone, PartialEq, Debug)]
pub struct Move {
    /// The topic id and the index.
    pub partition: Key,
    /// The replicas for which it was planned.
    pub from: Vec<BrokerId>,
    /// The new replicas, the preferred leader first.
    pub to: Vec<BrokerId>,
    /// What it serves.
    pub goal: Goal,
    /// The size and the traffic of the partition.
    pub load: Load,
    pub(super) between: [BrokerId; 2],
    parts: [f64; 2],
}

impl Move {
    /// The brokers that must copy the partition.
    pub fn adding(&self) -> impl Iterator<Item = BrokerId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// Why the partition moves, for people.
    #[must_use]
    pub fn reason(&self) -> String {
        let ([giver, taker], [more, less]) =
            (self.between, self.parts.map(|part| (100.0 * part).max(0.0)));
        let what = match self.goal {
            Goal::Racks => {
                return format!("racks: another replica is in the rack of broker {giver}");
            }
            Goal::Disk => "disk",
            Goal::Traffic => "traffic",
            Goal::Leaders => "leaders",
        };
        format!(
            "{what}: broker {giver} has {more:.0} % of its share, broker {taker} has {less:.0} %"
        )
    }
}

impl Controller<'_> {
    /// Plans for the current metadata. The partitions in `resting` stay.
    pub(super) fn plan_balance(
        &self,
        loads: &Loads,
        resting: &BTreeMap<Key, MonotonicMs>,
        wall_ms: WallMs,
    ) -> BalancePlan {
        let ids: Vec<BrokerId> = self.image.brokers.keys().copied().collect();
        let mut layout = Layout { brokers: self.hosts(loads), partitions: Vec::new() };
        let (mut keys, mut held, rate_max) = (Vec::new(), Vec::new(), self.followed_rate_max());
        for topic in self.image.topics.iter() {
            let is_held = self.is_held(topic.id, wall_ms);
            held.extend(is_held.then(|| Arc::clone(&topic.name)));
            for (index, partition) in &topic.partitions {
                let key = (topic.id, *index);
                let replicas = partition.replicas.iter().map(|id| ids.binary_search(id).ok());
                let Some(replicas) = replicas.collect() else { continue };
                let load = loads.of(key);
                let freedom = match is_held || resting.contains_key(&key) {
                    true => Freedom::None,
                    false if load.rate_in > rate_max => Freedom::Leader,
                    false => Freedom::Replicas,
                };
                keys.push(key);
                layout.partitions.push(Placed { replicas, load, freedom });
            }
        }
        let before = layout.usage();
        let changes = plan(&mut layout);
        let named = |brokers: &[usize]| brokers.iter().map(|at| ids[*at]).collect();
        let moves =
            changes.into_iter().map(|Change { partition, before, goal, between, parts }| Move {
                partition: keys[partition],
                from: named(&before),
                to: named(&layout.partitions[partition].replicas),
                goal,
                load: layout.partitions[partition].load,
                between: between.map(|at| ids[at]),
                parts,
            });
        let effects = before.into_iter().zip(layout.usage()).map(<[Usage; 2]>::from);
        BalancePlan {
            moves: moves.collect(),
            effects: ids.iter().copied().zip(effects).collect_tree(),
            held,
        }
    }

    fn hosts(&self, loads: &Loads) -> Vec<Host> {
        let (members, mut racks) = (self.balanced_brokers(), BTreeMap::new());
        let reports = self.image.brokers.keys().filter_map(|id| loads.of_broker(*id));
        // A file system that reports no size counts as the largest.
        let largest = reports.map(|it| it.total_bytes).max().unwrap_or(1).max(1);
        let capacity = |total_bytes: i64| if total_bytes > 0 { total_bytes } else { largest };
        let hosts = self.image.brokers.values().map(|broker| {
            let (report, next) = (loads.of_broker(broker.id), racks.len());
            Host {
                rack: *racks.entry(&broker.rack).or_insert(next),
                capacity_bytes: report.map_or(1, |it| capacity(it.total_bytes)) as f64,
                // The other half is for what producers add meanwhile.
                room_bytes: report.map_or(0, |it| it.usable_bytes / 2) as f64,
                takes_part: members.contains(&broker.id),
            }
        });
        hosts.collect()
    }
}
