//! The state of an erasure in all places of this broker that may have a copy of its records.

use std::sync::Arc;

use kalda_extensions::calls::erase::{ErasurePlace, Kind};
use kalda_extensions::state::erasure::{ErasureTarget, Order};
use kalda_metadata::{Image, TopicImage};
use kalda_model::{LeaderEpoch, Offset};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_storage::Log;

use super::leftovers::Leftovers;
use crate::replicas::Replicas;
use crate::replicas::keys::orders_of;
use crate::requests::broker::Broker;

pub(super) async fn of(
    broker: &Broker,
    image: &Image,
    topic: &TopicImage,
    id: u64,
) -> Result<Vec<ErasurePlace>, ErrorCode> {
    let Some(order) = orders_of(image, &topic.name).into_iter().find(|it| it.id == id) else {
        return Ok(vec![ErasurePlace::obstacle("its metadata lacks the order")]);
    };
    let mut places = Vec::new();
    for index in order.bounds.keys() {
        let known = topic.partitions.get(index);
        match broker.replicas.partitions.find(topic.id, *index) {
            Some(hosted) => {
                let is_in_sync = known.is_some_and(|it| it.isr.contains(&broker.node.id));
                if !is_in_sync && may_diverge(&hosted, &order).await {
                    places.push(ErasurePlace::obstacle(format!(
                        "partition {index} is not in sync yet"
                    )));
                }
                places.extend(of_partition(&broker.replicas, &hosted, id).await);
            }
            None if known.is_some_and(|it| it.replicas.contains(&broker.node.id)) => {
                places.push(ErasurePlace::obstacle(format!(
                    "the log of partition {index} is not open"
                )));
            }
            None => {}
        }
    }
    let (replicas, name, topic_id) = (Arc::clone(&broker.replicas), topic.name.clone(), topic.id);
    let staging = topic.shrunk.as_ref().map(|it| it.staging.clone());
    let look = move || {
        Leftovers { replicas: &replicas, topic: &name, topic_id, staging, order: &order }
            .obstacles()
    };
    places.extend(super::aside(broker, look).await?.into_iter().map(ErasurePlace::obstacle));
    if let Some(tier) = &broker.replicas.tier {
        tier.report_objects(&topic.name, &mut places).await;
        places.extend(tier.earlier_segments(image, &topic.name).await.map(ErasurePlace::obstacle));
    }
    places.extend(crate::requests::backup::erasure_status(broker, &topic.name, id).await);
    places.extend(crate::requests::tables::erasure_status(broker, topic, id).await);
    Ok(places)
}

/// Whether a log has records of an earlier leader beyond the order's bound. A producer may have sent one of
/// them again, to the next leader. The replica removes them when it compares its log.
async fn may_diverge(hosted: &HostedPartition, order: &Order) -> bool {
    let bound = order.bounds[&hosted.index];
    let has_more = |log: &Log| {
        let is_earlier = |epoch: LeaderEpoch| epoch.0 < bound.epoch;
        log.log_end_offset().0 > bound.end
            && log.epochs().epoch_at(Offset(bound.end)).is_some_and(is_earlier)
    };
    order.target != ErasureTarget::Offset
        && hosted.with_state_async(|log, _| has_more(log)).await == Some(true)
}

async fn of_partition(
    replicas: &Replicas,
    hosted: &Arc<HostedPartition>,
    id: u64,
) -> Vec<ErasurePlace> {
    let Ok(open) = hosted.erasures() else {
        return vec![ErasurePlace::obstacle("its disk is busy")];
    };
    let Some(erasure) = open.into_iter().find(|it| it.id == id) else {
        return vec![ErasurePlace::obstacle(format!("partition {} lacks the order", hosted.index))];
    };
    let is_tiered = hosted.is_tiered() || hosted.deletes_tier() && replicas.tier.is_some();
    let progress = format!("it is at offset {} of {}", erasure.left.start, erasure.left.end);
    let mut places = vec![ErasurePlace {
        kind: Kind::Replica,
        partition: Some(hosted.index),
        is_tiered,
        is_earlier: false,
        count: erasure.erased.count,
        offsets: erasure.erased.offsets.clone(),
        done_ms: erasure.done_ms.map(|ms| ms.0),
        waits_for: erasure.problem.clone().unwrap_or(progress),
        unreached: String::new(),
        has_schema_keys: erasure.selection.has_met_mark(),
    }];
    match &replicas.tier {
        _ if !is_tiered => {}
        None => places.push(ErasurePlace::obstacle("it lacks remote.log.storage.system.enable")),
        Some(tier) if erasure.done_ms.is_some() => {
            places.extend(tier.erasure_status(hosted, &erasure).await);
        }
        Some(_) if hosted.with_state_async(|_, state| state.is_leader()).await == Some(true) => {
            let (kind, partition) = (Kind::Tier, Some(hosted.index));
            places.push(ErasurePlace {
                kind,
                partition,
                ..ErasurePlace::obstacle("the leader's log comes first")
            });
        }
        Some(_) => {}
    }
    places
}
