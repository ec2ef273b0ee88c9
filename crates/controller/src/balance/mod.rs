//! The balancer: gives every broker its share of disk, traffic and leaders (decision 34).
//!
//! [`Balancer`] gets the reports of the brokers, plans, and says which moves may begin.
//! [`Controller::balance`] makes reassignments of them. Only that second step runs on the controller's loop.

mod decisions;
mod layout;
mod loads;
mod planner;
mod survey;

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::BalanceNote;
use kalda_model::{BrokerId, MonotonicMs, TopicId, WallMs};
use kalda_protocol::messages::broker_heartbeat::LoadReport;

pub use layout::{Amounts, Freedom, Goal, Host, Layout, Load, Placed, Usage};
pub use planner::{Change, plan};
pub use survey::{BalancePlan, Move};

use crate::Controller;
use loads::Loads;

/// A topic id and the index of a partition.
pub type Key = (TopicId, i32);

/// A partition that has moved stays for a day, so that it does not follow the daily load.
const REST_MS: i64 = 24 * 3_600_000;
/// The most moves that begin in one decision.
const STARTS_MAX: usize = 100;

/// The setting `balance`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// No plan is made.
    Off,
    /// The plan is only shown.
    Plan,
    /// The plan is carried out.
    On,
}

/// The state of the balancer on the active controller. A new controller begins with an empty one.
#[derive(Debug, Default)]
pub struct Balancer {
    /// The current plan.
    pub plan: BalancePlan,
    /// Why no move can begin, for people.
    pub obstacle: Option<String>,
    loads: Loads,
    sampled_ms: Option<MonotonicMs>,
    /// The brokers for which the plan was made.
    pub members: BTreeSet<BrokerId>,
    /// Whether a move of the plan has begun. Such a plan is completed, not replaced.
    is_under_way: bool,
    /// When partitions were moved among these brokers.
    resting: BTreeMap<Key, MonotonicMs>,
}

/// The moves of one broker that are in progress.
#[derive(Clone, Copy, Default)]
struct Busy {
    moves: i64,
    /// What producers add to the partitions that it copies.
    rate_in: f64,
}

impl Balancer {
    /// A broker has reported its load.
    pub fn on_report(&mut self, id: BrokerId, report: LoadReport, now_ms: MonotonicMs) {
        self.loads.on_report(id, report, now_ms);
    }

    /// Plans if that is due, and returns the moves that may begin. It visits all partitions.
    pub fn poll_moves(
        &mut self,
        controller: &Controller<'_>,
        now_ms: MonotonicMs,
        wall_ms: WallMs,
    ) -> Vec<Move> {
        let (mode, interval_ms) =
            (controller.balance_mode(), controller.broker_number("balance.interval.ms"));
        if mode == Mode::Off {
            *self = Self::default();
            return Vec::new();
        }
        let is_due = self.sampled_ms.is_none_or(|at_ms| now_ms - at_ms >= interval_ms);
        if is_due {
            self.loads.sample(interval_ms, now_ms);
            self.sampled_ms = Some(now_ms);
        }
        self.obstacle = self.find_obstacle(controller);
        if self.obstacle.is_some() {
            // The cluster may be another one afterwards.
            self.plan = BalancePlan::default();
            return Vec::new();
        }
        let members = controller.balanced_brokers();
        if members != self.members {
            (self.members, self.plan, self.resting) =
                (members, BalancePlan::default(), BTreeMap::new());
        }
        let busy = self.busy_brokers(controller);
        self.is_under_way &= mode == Mode::On && !self.plan.moves.is_empty();
        if is_due && !self.is_under_way && busy.is_empty() {
            self.resting.retain(|_, at_ms| now_ms - *at_ms < REST_MS);
            self.plan = controller.plan_balance(&self.loads, &self.resting, wall_ms);
        }
        if mode == Mode::On { self.take_moves(controller, busy) } else { Vec::new() }
    }

    /// The controller has started these moves.
    pub fn on_started(&mut self, moves: &[Move], now_ms: MonotonicMs) {
        self.is_under_way |= !moves.is_empty();
        self.resting.extend(moves.iter().map(|started| (started.partition, now_ms)));
    }

    fn find_obstacle(&self, controller: &Controller<'_>) -> Option<String> {
        let image = controller.image;
        for topic in image.topics.iter() {
            for (index, partition) in &topic.partitions {
                let is_missing =
                    |id| !partition.isr.contains(id) && !partition.adding_replicas.contains(id);
                if partition.leader == BrokerId::NONE || partition.replicas.iter().any(is_missing) {
                    return Some(format!("{}-{index} is under-replicated", topic.name));
                }
                if partition.is_reassigning()
                    && image.balance_note(BalanceNote::Moving(topic.id, *index)).is_none()
                {
                    return Some(format!(
                        "{}-{index} is being reassigned by a command",
                        topic.name
                    ));
                }
            }
        }
        let mut active = image.brokers.values().filter(|broker| broker.is_active());
        let silent = active.find(|broker| self.loads.of_broker(broker.id).is_none())?;
        Some(format!(
            "broker {} has not reported its load: it has just started, or runs Apache Kafka or an earlier release",
            silent.id
        ))
    }

    fn busy_brokers(&self, controller: &Controller<'_>) -> BTreeMap<BrokerId, Busy> {
        let mut busy = BTreeMap::new();
        for (note, _) in controller.image.balance_notes() {
            if let BalanceNote::Moving(topic, index) = note
                && let Some((_, partition)) = controller.partition((topic, index))
            {
                let load = self.loads.of((topic, index));
                partition
                    .adding_replicas
                    .iter()
                    .for_each(|id| occupy(&mut busy, [partition.leader, *id], load));
            }
        }
        busy
    }

    fn take_moves(
        &mut self,
        controller: &Controller<'_>,
        mut busy: BTreeMap<BrokerId, Busy>,
    ) -> Vec<Move> {
        let (most, rate_max) =
            (controller.broker_number("balance.moves.per.broker"), controller.followed_rate_max());
        let mut taken = Vec::new();
        self.plan.moves.retain(|planned| {
            let may_copy = |id: BrokerId| {
                let [leader, own] =
                    [planned.from[0], id].map(|id| busy.get(&id).copied().unwrap_or_default());
                leader.moves.max(own.moves) < most
                    && (own.moves == 0 || own.rate_in + planned.load.rate_in <= rate_max)
            };
            let waits = taken.len() == STARTS_MAX || !planned.adding().all(may_copy);
            if !waits {
                planned
                    .adding()
                    .for_each(|id| occupy(&mut busy, [planned.from[0], id], planned.load));
                taken.push(planned.clone());
            }
            waits
        });
        taken
    }
}

fn occupy(busy: &mut BTreeMap<BrokerId, Busy>, [leader, follower]: [BrokerId; 2], load: Load) {
    busy.entry(leader).or_default().moves += 1;
    let follower = busy.entry(follower).or_default();
    follower.moves += 1;
    follower.rate_in += load.rate_in;
}
