//! States how far queues need their topics, so that retention and compaction spare their jobs. Also looks after the
//! share partitions whose groups have no session. See `docs/decisions/0067-a-queue-runs-each-job-once.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::share::{ReadShareSummary, ShareKeyOf};
use kalda_extensions::state::hold::{
    DURATION_MS_MAX, Hold, NOTE, PARTITIONS_MAX, QUEUE_PREFIX, RELEASED, StoredHold,
};
use kalda_extensions::state::queue::HELD_BY;
use kalda_metadata::{Image, Notes, TopicImage};
use kalda_model::TopicId;

use super::{GroupRules, persister};
use crate::cluster::notes::Change;
use crate::coordinators::Coordinators;
use crate::node::in_order::in_order;

/// The longest time between two rounds.
const ROUND_MS_MAX: i64 = 60_000;

/// A hold that has not changed is renewed after this time. Without that, the queue would hold all records.
const RENEWAL_MS: i64 = DURATION_MS_MAX / 3;

/// The numbers of a broker's parts begin at its id times this.
const PARTS_PER_BROKER: usize = 1_000;

/// The first needed offset of each partition.
type Needed = Vec<(TopicId, i32, i64)>;

/// Runs until the broker stops.
pub(crate) async fn run(coordinators: Arc<Coordinators>) {
    let retention_ms = coordinators.node.config.settings.housekeeping.retention_interval_ms;
    let pause = Duration::from_millis(retention_ms.clamp(100, ROUND_MS_MAX).unsigned_abs());
    let rounds = async {
        loop {
            tokio::time::sleep(pause).await;
            sweep(&coordinators).await;
            state(&coordinators, needed(&coordinators).await, retention_ms).await;
        }
    };
    tokio::select! {
        biased;
        () = coordinators.node.stopping() => {}
        () = rounds => {}
    }
}

/// Ends the expired locks of workers without a session, and closes their idle partitions.
async fn sweep(coordinators: &Arc<Coordinators>) {
    let (shares, image) = (&coordinators.share_groups, coordinators.node.image());
    shares.pacing.prune(|group| GroupRules::of(coordinators, &image, group).rate.is_some());
    let in_use = shares.sessions.groups();
    for partition in
        shares.partitions.all().iter().filter(|it| !in_use.contains(it.key().group.as_str()))
    {
        partition.look_after(coordinators).await;
    }
}

/// What each queue needs of the partitions that this broker leads.
async fn needed(coordinators: &Arc<Coordinators>) -> BTreeMap<String, Needed> {
    let (image, mut all) = (coordinators.node.image(), BTreeMap::<String, Needed>::new());
    for (topic, _) in image.topics_with(HELD_BY) {
        let led = Vec::from_iter(
            topic
                .partitions
                .iter()
                .filter(|(_, it)| it.leader == coordinators.node.id)
                .map(|(index, _)| *index),
        );
        for queue in image.queues_of(topic).filter(|_| !led.is_empty()) {
            let key =
                |partition| ShareKeyOf { group: queue.to_owned(), topic_id: topic.id, partition };
            let offsets =
                in_order(&led, |index| needed_from(Arc::clone(coordinators), key(*index))).await;
            let of_topic =
                led.iter().zip(offsets).map(|(index, offset)| (topic.id, *index, offset));
            all.entry(queue.to_owned()).or_default().extend(of_topic);
        }
    }
    all
}

/// Whatever is unknown is needed.
async fn needed_from(coordinators: Arc<Coordinators>, key: ShareKeyOf) -> i64 {
    let summary = async |key| {
        let state = persister::ask(&coordinators, ReadShareSummary { key }).await;
        state.map(|state| state.filter(|state| state.deliveries.start.is_some()))
    };
    match summary(key.clone()).await {
        Ok(Some(state)) => {
            let (shares, hosted) = (
                &coordinators.share_groups,
                coordinators.replicas.partitions.find(key.topic_id, key.partition),
            );
            let end = hosted.and_then(|it| it.with_log(|_, state| state.high_watermark().0).ok());
            // Without this, a scheduled job would count as lag until a worker comes.
            if end > Some(state.due.first)
                && !shares.sessions.has_group(&key.group)
                && let Ok(partition) = shares.partitions.open(&coordinators, &key).await
            {
                partition.look_after(&coordinators).await;
            }
            state.due.needed_from
        }
        // The queue has not read a new partition yet, or it does not read this topic at all.
        Ok(None) if summary(ShareKeyOf { partition: 0, ..key }).await == Ok(None) => RELEASED,
        Ok(None) | Err(_) => 0,
    }
}

/// Replaces the holds of this broker. One that has only moved forward waits for the next check of the retention.
async fn state(coordinators: &Coordinators, needed: BTreeMap<String, Needed>, retention_ms: i64) {
    let (image, now_ms) = (coordinators.node.image(), coordinators.node.clock.wall_ms().0);
    let first_part = coordinators.node.id.0.unsigned_abs() as usize * PARTS_PER_BROKER;
    let is_own = |it: &StoredHold| {
        it.queue().is_some() && (first_part..first_part + PARTS_PER_BROKER).contains(&it.hold.part)
    };
    let mut stored = BTreeMap::from_iter(
        image.holds().filter(is_own).map(|it| ((it.hold.copier.clone(), it.hold.part), it)),
    );
    let mut changed = Vec::new();
    for (queue, needed) in &needed {
        for (part, some) in (first_part..).zip(needed.chunks(PARTITIONS_MAX)) {
            let mut hold = Hold {
                copier: format!("{QUEUE_PREFIX}{queue}"),
                part,
                duration_ms: DURATION_MS_MAX,
                offsets: BTreeMap::new(),
            };
            for (topic, index, offset) in some {
                hold.offsets.entry(topic.to_string()).or_default().insert(*index, *offset);
            }
            let patience_ms = |old: &Hold| {
                if *old == hold {
                    RENEWAL_MS
                } else if covers(old, &hold) {
                    retention_ms
                } else {
                    0
                }
            };
            let old = stored.remove(&(hold.copier.clone(), part));
            if !old
                .is_some_and(|old| (0..patience_ms(&old.hold)).contains(&(now_ms - old.renewed_ms)))
            {
                changed.push(hold);
            }
        }
    }
    changed.extend(stored.into_values().map(|old| Hold { offsets: BTreeMap::new(), ..old.hold }));
    for hold in changed {
        let text = StoredHold { principal: String::new(), renewed_ms: now_ms, hold }.text();
        if let Err((_, why)) =
            coordinators.cluster.note(&Notes::General.resource(), NOTE, Change::Set, text).await
        {
            return tracing::debug!("the holds of queues are stated later: {why}");
        }
    }
}

/// Whether `old` holds all that `new` does.
fn covers(old: &Hold, new: &Hold) -> bool {
    new.offsets.iter().all(|(topic, offsets)| {
        offsets.iter().all(|(index, offset)| {
            old.offsets.get(topic).and_then(|old| old.get(index)).is_some_and(|old| old <= offset)
        })
    })
}

/// Tells the queues of a partition that an operator has deleted its first records.
pub(crate) async fn on_removed(
    coordinators: &Arc<Coordinators>,
    image: &Image,
    topic: &TopicImage,
    partition: i32,
) {
    for queue in image.queues_of(topic) {
        let key = ShareKeyOf { group: queue.to_owned(), topic_id: topic.id, partition };
        let told = async {
            coordinators
                .share_groups
                .partitions
                .open(coordinators, &key)
                .await?
                .on_removed(coordinators)
                .await
        };
        if let Err(error) = told.await {
            tracing::debug!(%error, "the queue {queue} may count the deleted jobs of {}-{partition} as failed", topic.name);
        }
    }
}
