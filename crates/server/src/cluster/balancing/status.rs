//! The state of the balancer as JSON, for `kalda balance` and the console.

use std::collections::BTreeSet;

use kalda_controller::Controller;
use kalda_controller::balance::{Balancer, Mode, Move, Usage};
use kalda_metadata::{BalanceNote, Image};
use kalda_model::{BrokerId, TopicId};
use serde_json::{Value, json};

use super::Balancing;

/// The most moves and topics that are listed.
const LISTED_MAX: usize = 1000;

/// A plan as tools get it.
#[derive(Clone, Debug)]
pub(super) struct Shown {
    status: Value,
    /// The brokers for which it was made.
    members: BTreeSet<BrokerId>,
}

impl Balancing {
    /// The last plan, with the mode and the moves of the newest metadata.
    pub(crate) fn describe(&self, controller: &Controller<'_>) -> String {
        let image = controller.image;
        let shown = self.shown.lock().clone().filter(|_| image.brokers.len() > 1);
        let Shown { mut status, members } =
            shown.unwrap_or_else(|| of_plan(&Balancer::default(), image));
        let taking_part = controller.balanced_brokers();
        // "Nothing to move" must not read as "balanced" while a broker is still starting, or has just started.
        if status["waiting"].is_null() && members != taking_part {
            status["waiting"] =
                json!("the brokers have changed since its last plan (balance.interval.ms)");
        }
        status["leftOut"] =
            image.brokers.keys().filter(|id| !taking_part.contains(id)).map(|id| id.0).collect();
        status["mode"] = json!(match controller.balance_mode() {
            Mode::Off => "off",
            Mode::Plan => "plan",
            Mode::On => "on",
        });
        let moving = image.balance_notes().filter_map(|(note, reason)| {
            let BalanceNote::Moving(topic, index) = note else { return None };
            let partition = image.topics.by_id(topic)?.partitions.get(&index)?;
            let without = |others: &[BrokerId]| -> Vec<i32> {
                partition.replicas.iter().filter(|id| !others.contains(id)).map(|id| id.0).collect()
            };
            let (from, to) = (without(&partition.adding_replicas), without(&partition.removing_replicas));
            Some(json!({ "topic": name(image, topic), "partition": index, "from": from, "to": to, "reason": reason }))
        });
        status["moving"] = moving.collect();
        status.to_string()
    }
}

pub(super) fn of_plan(Balancer { plan, obstacle, members, .. }: &Balancer, image: &Image) -> Shown {
    let copied = |it: &Move| (it.load.bytes * it.adding().count() as f64) as u64;
    let planned = plan.moves.iter().take(LISTED_MAX).map(|it| {
        let (topic, from, to) = (name(image, it.partition.0), numbers(&it.from), numbers(&it.to));
        json!({ "topic": topic, "partition": it.partition.1, "from": from, "to": to, "reason": it.reason() })
    });
    let brokers = plan.effects.iter().map(|(id, [before, after])| {
        json!({ "id": id.0, "before": usage(before), "after": usage(after) })
    });
    let unplanned = match image.brokers.len() {
        ..2 => Some("the cluster has one broker"),
        2.. => {
            plan.effects.is_empty().then_some("the next plan is not due yet (balance.interval.ms)")
        }
    };
    let status = json!({
        "waiting": obstacle.as_deref().or(unplanned),
        "brokers": brokers.collect::<Value>(),
        "planned": planned.collect::<Value>(),
        "plannedCount": plan.moves.len(),
        "plannedBytes": plan.moves.iter().map(copied).fold(0, u64::saturating_add),
        "held": plan.held.iter().take(LISTED_MAX).map(|name| &**name).collect::<Value>(),
    });
    Shown { status, members: members.clone() }
}

fn usage(usage: &Usage) -> Value {
    let [bytes, rate, leaders] = usage.amounts.map(|it| it.round() as u64);
    json!({ "replicas": usage.replicas, "leaders": leaders, "bytes": bytes, "bytesPerSecond": rate })
}

pub(super) fn name(image: &Image, topic: TopicId) -> String {
    image.topics.by_id(topic).map_or_else(|| topic.to_string(), |it| it.name.to_string())
}

pub(super) fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}
