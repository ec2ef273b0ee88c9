//! Deletes the objects that the inventory finds unused. The live broker with the lowest id does it. Two that both do it
//! harm nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kalda_bucket::BucketError;
use kalda_extensions::calls::erase::ErasurePlace;
use kalda_extensions::settings::ERASE_ORDERS;
use kalda_metadata::{BrokerRegistration, DISKLESS_ENABLE, Image};
use kalda_model::{BrokerId, CollectTree as _};
use kalda_protocol::messages::describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest};
use kalda_records::placeholder::ObjectId;
use kalda_storage::{ObjectSet, Shelf, Tally};
use kalda_tier::diskless::{Inventory, LogState, ObjectReport, Round};
use kalda_tier::{Access, Aim};

use crate::node::in_order::in_order;
use crate::replicas::Replicas;
use crate::replicas::keys::orders_of;
use crate::replicas::tier::{Tier, TierError, is_on, recover, topics_in_store};

/// The number of deletions at a time.
const DELETES: usize = 16;
/// The longest pause between two rounds while an erasure waits for them.
const HASTE: Duration = Duration::from_secs(1);

/// What this broker refers to, with the logs of the `wanted` topics. `None` while it does not know that of each replica.
pub(crate) async fn report(
    replicas: &Arc<Replicas>,
    wanted: &[DescribableLogDirTopic],
) -> Option<ObjectReport> {
    let (tier, replicas) = (replicas.tier.as_ref()?, Arc::clone(replicas));
    let wanted: BTreeSet<String> = wanted.iter().map(|it| it.topic.clone()).collect_tree();
    // First, so that the logs have all placeholders of these objects.
    let writer = tier.writer();
    let look = move || {
        let image = replicas.node.image();
        let mut report =
            ObjectReport { writer, assignment: assignment(&image), ..ObjectReport::default() };
        for topic in image.topics.iter() {
            let own =
                topic.partitions.iter().filter(|it| it.1.replicas.contains(&replicas.node.id));
            for (index, _) in own {
                let hosted = replicas.partitions.find(topic.id, *index)?;
                let is_known = hosted.with_log(|log, state| {
                    if log.has_placeholders() || wanted.contains(&*topic.name) {
                        let (name, high_watermark) =
                            (topic.name.to_string(), state.high_watermark().0);
                        report.logs.push(LogState {
                            topic: name,
                            high_watermark,
                            ..LogState::of(log, (topic.id, *index))
                        });
                    }
                    log.add_objects(&mut report.objects)
                });
                is_known.ok()?.then_some(())?;
            }
        }
        Some(ObjectReport { set_aside: of_closed(&replicas, &image)?, ..report })
    };
    tier.aside(look).await.ok()?
}

/// The objects of the logs that an operator may bring back: set-aside directories, and those of deleted topics. A closed
/// log does not change, so it is read once.
fn of_closed(replicas: &Replicas, image: &Image) -> Option<ObjectSet> {
    // A topic that is deleted a second time has the same path, and a later end.
    let kept = replicas.kept.paths(image)?.into_iter();
    let mut logs = Vec::from_iter(kept.map(|(path, offsets)| (path, offsets.end)));
    for directory in &replicas.node.directories {
        if !directory.storage.is_offline() {
            let set_aside = directory.storage.partitions().ok()?.set_aside;
            logs.extend(set_aside.into_iter().map(|path| (path, 0)));
        } else if image.kept_topics().next().is_some() {
            return None;
        }
    }
    let cache = &replicas.tier.as_ref()?.diskless.closed;
    let (mut before, mut now) = (std::mem::take(&mut *cache.lock()), BTreeMap::new());
    let mut all = ObjectSet::default();
    for log in logs {
        let read = || Tally::objects_in(&*replicas.node.disk, &log.0).ok();
        let objects = before.remove(&log).or_else(read)?;
        all.extend(&objects);
        now.insert(log, objects);
    }
    *cache.lock() = now;
    Some(all)
}

fn assignment(image: &Image) -> u64 {
    let mut bytes = Vec::new();
    for (topic, _) in image.topics_with(DISKLESS_ENABLE) {
        bytes.extend(topic.id.to_bytes());
        bytes.extend(topic.partitions.values().flat_map(|it| it.partition_epoch.0.to_be_bytes()));
    }
    (bytes.len() as u64) << 32 | u64::from(kalda_records::crc32c(&bytes))
}

/// Runs until the broker stops.
pub(super) async fn run(replicas: &Arc<Replicas>, tier: &Arc<Tier>) {
    let interval_ms = tier.node.config.settings.housekeeping.retention_interval_ms;
    let interval = Duration::from_millis(interval_ms.unsigned_abs());
    let rounds = async {
        let (mut known, mut published) = (None::<Inventory>, tier.node.subscribe());
        let mut asked = Vec::new();
        loop {
            tokio::time::sleep(interval.min(HASTE)).await;
            let awaited = published.wait_for(|_| {
                let image = tier.node.image();
                // The inventory must know a new process before that can end.
                running(&image) != asked || is_urgent(&image, known.as_ref())
            });
            let _due = tokio::time::timeout(interval.saturating_sub(HASTE), awaited).await;
            let image = tier.node.image();
            asked = running(&image);
            let error = match tier.is_first(&image) && tier.ownership.is_own() {
                true => sweep(replicas, tier, &mut known).await.err(),
                false => {
                    known = None;
                    None
                }
            };
            *tier.diskless.in_use.lock() = known.as_ref().map(Inventory::topics_in_use);
            let lost = known.iter().flat_map(Inventory::lost).next();
            let problem = lost.map(|it| (Some(it.topic.clone()), it.to_string()));
            let problem = problem.or(error.map(|it| {
                (None, format!("unused objects of diskless topics stay in the store: {it}"))
            }));
            let before =
                std::mem::replace(&mut *tier.diskless.sweep_problem.lock(), problem.clone());
            // The store has its own warning.
            if let (Some((_, why)), None, true) = (problem, before, tier.store.is_up()) {
                tracing::error!("{why}");
            }
            tier.diskless
                .counts
                .waiting
                .store(known.as_ref().map_or(0, Inventory::waiting), Relaxed);
            tier.node.announce();
        }
    };
    tokio::select! {
        biased;
        () = tier.node.stopping() => {}
        () = rounds => {}
    }
}

/// Whether a topic is diskless, or objects of one are left.
pub(in crate::replicas::tier) fn is_used(image: &Image, inventory: &Inventory) -> bool {
    !inventory.is_empty() || image.topics_with(DISKLESS_ENABLE).next().is_some()
}

/// What the brokers need now, and the inventory in the store.
pub(in crate::replicas::tier) async fn survey(
    replicas: &Arc<Replicas>,
    tier: &Tier,
) -> Result<(Round, Inventory), TierError> {
    let inventory = load(tier).await?;
    Ok((ask_all(replicas, &tier.node.image(), &inventory).await, inventory))
}

impl Tier {
    /// Adds to the `places` of an erasure what objects of diskless topics may still have of a topic with this name.
    pub(crate) async fn report_objects(&self, topic: &str, places: &mut Vec<ErasurePlace>) {
        let inventory = match load(self).await {
            Ok(inventory) => inventory,
            Err(error) => return places.push(ErasurePlace::obstacle(error.to_string())),
        };
        if inventory.topics().any(|it| it == topic) {
            return places.push(ErasurePlace::obstacle(
                "objects from its time as a diskless topic wait for their deletion",
            ));
        }
        let copies = [
            (
                inventory.may_share(topic),
                "objects that it shared with other diskless topics, until their records expire",
            ),
            (self.ownership.was_claimed(), kalda_extensions::calls::erase::BEFORE_CLAIM),
        ];
        if let Some(first) = places.first_mut() {
            first.unreached =
                Vec::from_iter(copies.into_iter().filter(|it| it.0).map(|it| it.1)).join("; ");
        }
    }
}

/// The names of the topics with `diskless.enable=true`.
fn diskless_topics(image: &Image) -> BTreeSet<String> {
    let all = image
        .topics_with(DISKLESS_ENABLE)
        .filter(|(topic, _)| is_on(image, topic, DISKLESS_ENABLE));
    all.map(|(topic, _)| topic.name.to_string()).collect_tree()
}

/// Whether a round is due at once: an erasure waits for it, or must later know that a topic was diskless.
fn is_urgent(image: &Image, known: Option<&Inventory>) -> bool {
    let mut new = diskless_topics(image);
    known.iter().flat_map(|it| it.topics()).for_each(|topic| _ = new.remove(topic));
    !new.is_empty() || known.map_or_else(|| has_erasure(image), |it| is_erased(image, it))
}

fn has_erasure(image: &Image) -> bool {
    image.topics_with(ERASE_ORDERS).next().is_some()
}

fn is_erased(image: &Image, inventory: &Inventory) -> bool {
    inventory.topics().any(|topic| !orders_of(image, topic).is_empty())
}

async fn load(tier: &Tier) -> Result<Inventory, TierError> {
    let Access::Own(tenure) = tier.ownership.access() else { return Ok(Inventory::default()) };
    let found = match tier.store.read_json::<Inventory>(tier.diskless.keys.inventory()).await {
        Err(TierError::Damaged(why)) => {
            tracing::warn!("{why}. The objects that only it has named become orphans");
            None
        }
        Err(_) if lacks_only_listing(tier).await => None,
        found => found?,
    };
    Ok(found.filter(|it| it.tenure == tenure).unwrap_or_else(|| Inventory::new(tenure)))
}

/// S3 refuses every missing object to a login that may not list the bucket. Such a login is enough for tiered topics.
async fn lacks_only_listing(tier: &Tier) -> bool {
    let folder = tier.diskless.keys.shelves();
    !is_used(&tier.node.image(), &Inventory::default())
        && tier.store.is_up()
        && matches!(
            tier.store.raw(async |it| it.list(&folder).await).await,
            Err(BucketError::Refused(_))
        )
}

async fn ask_all(replicas: &Arc<Replicas>, image: &Image, inventory: &Inventory) -> Round {
    let wanted =
        |topic: &str| DescribableLogDirTopic { topic: topic.to_owned(), partitions: Vec::new() };
    let topics: Vec<_> = inventory.topics().map(wanted).collect();
    let mut reports = Vec::new();
    for broker in image.brokers.values() {
        reports.push(ask(replicas, broker, &topics).await);
    }
    let mut round = Round::of(reports, assignment(image), image.end_offset.0);
    round.diskless = diskless_topics(image);
    round
}

async fn ask(
    replicas: &Arc<Replicas>,
    broker: &BrokerRegistration,
    topics: &[DescribableLogDirTopic],
) -> Option<ObjectReport> {
    if broker.fenced || !broker.has_object_store() {
        return None;
    } else if broker.id == replicas.node.id {
        return report(replicas, topics).await;
    }
    let request =
        DescribeLogDirsRequest { topics: Some(topics.to_vec()), kalda_asks_references: true };
    let cluster = &replicas.cluster;
    let response = cluster.peers.call(cluster, broker.id, &request).await.ok()?;
    serde_json::from_slice(&response.kalda_references).ok()
}

/// One round. `known` is the inventory as the store has it.
async fn sweep(
    replicas: &Arc<Replicas>,
    tier: &Arc<Tier>,
    known: &mut Option<Inventory>,
) -> Result<(), TierError> {
    let is_current = |it: &Inventory| tier.ownership.access() == Access::Own(it.tenure.clone());
    let stored = match known.take().filter(is_current) {
        Some(stored) => known.insert(stored),
        None => known.insert(load(tier).await?),
    };
    let image = tier.node.image();
    if !is_used(&image, stored) {
        return Ok(());
    }
    let (round, mut next) = (ask_all(replicas, &image, stored).await, stored.clone());
    for first in stored.unreported(&round) {
        list_from(tier, first, &mut next).await?;
    }
    // A broker with newer metadata may have reported a new topic.
    let image = tier.node.image();
    let has_topic = |id: &str| id.parse().is_ok_and(|id| image.topics.by_id(id).is_some());
    let delay_ms = if is_erased(&image, stored) { 0 } else { tier.settings.delete_delay_ms };
    let mut due = next.on_round(&round, has_topic, (tier.node.clock.wall_ms(), delay_ms));
    let held = hold_for_recovery(tier, &next, &mut due).await;
    let empty = next.take_empty_shelf(&round);
    if next == *stored && due.is_empty() {
        return held;
    }
    // The mark must not be older than the inventory, or a snapshot could take a new topic for a deleted one.
    tier.confirm(Aim::Renew).await?;
    if !is_current(&next) {
        return Ok(());
    }
    if let Some(more @ 1..) = next.waiting().checked_sub(stored.waiting()).filter(|_| delay_ms > 0)
    {
        tracing::info!(
            "{more} more objects of diskless topics are unused, and go in {delay_ms} ms (store.delete.delay.ms)"
        );
    }
    let deleted = delete(tier, &due, &mut next).await;
    for shelf in empty.into_iter().chain(std::iter::from_fn(|| next.take_empty_shelf(&round))) {
        // A name that stays does no harm, and the inventory must be written.
        let _stays = tier.store.delete_key(&tier.diskless.keys.shelf(shelf)).await;
    }
    // A recovery must not bring back a deleted or converted topic whose objects wait.
    let in_store = topics_in_store(&image);
    for id in next.topics_ended_since(stored) {
        if !in_store.contains_key(&id) {
            let deleted = tier.store.delete_key(&tier.settings.layout.description(id)).await;
            // The topic may be diskless again, and then needs a new one.
            tier.described.lock().remove(&id);
            deleted?;
            if !image.is_kept(id) {
                super::index::forget(tier, id).await?;
            }
        }
    }
    tier.store.put_json(tier.diskless.keys.inventory(), &next).await?;
    *stored = next;
    deleted.and(held)
}

/// Takes from `due` the objects that a topic may need which is not recovered yet. Returns why they stay.
async fn hold_for_recovery(
    tier: &Tier,
    inventory: &Inventory,
    due: &mut ObjectSet,
) -> Result<(), TierError> {
    let Some(own) = inventory.without_inherited(due) else { return Ok(()) };
    let why = match recover::unrecovered(tier).await {
        Ok(None) => return Ok(()),
        Ok(Some((name, key))) => TierError::Unavailable(format!(
            "they may have records of {name}. Run `kalda store recover`, or delete the object {key} to give that topic up"
        )),
        Err(error) => error,
    };
    *due = own;
    Err(why)
}

/// The topics that still have placeholders, also after their setting is gone.
pub(in crate::replicas::tier) async fn topics_in_use(
    tier: &Tier,
) -> Result<BTreeSet<String>, TierError> {
    let known = tier.diskless.in_use.lock().clone();
    match known {
        Some(topics) => Ok(topics),
        None => Ok(load(tier).await?.topics_in_use()),
    }
}

/// Finds the last objects of a process. Their numbers have no gap as large as a shelf.
async fn list_from(
    tier: &Tier,
    first: ObjectId,
    inventory: &mut Inventory,
) -> Result<(), TierError> {
    let (keys, mut shelf) = (&tier.diskless.keys, Shelf::of(first));
    loop {
        let listed =
            tier.store.request(async |bucket| bucket.list(&keys.folder(shelf)).await).await?;
        let Some(last) =
            shelf.objects().last().filter(|_| !listed.is_empty() || shelf == Shelf::of(first))
        else {
            return Ok(());
        };
        listed
            .iter()
            .filter_map(|it| keys.object_at(&it.key))
            .filter(|id| *id >= first)
            .for_each(|id| inventory.on_listed(id));
        shelf = Shelf::of(ObjectId { number: last.number + 1, ..last });
    }
}

/// The brokers that can report, with their epochs.
fn running(image: &Image) -> Vec<(BrokerId, i64)> {
    image.brokers.values().filter(|it| !it.fenced).map(|it| (it.id, it.epoch.0)).collect()
}

async fn delete(
    tier: &Arc<Tier>,
    due: &ObjectSet,
    inventory: &mut Inventory,
) -> Result<(), TierError> {
    let (mut left, mut gone, mut result) = (due.iter().peekable(), ObjectSet::default(), Ok(()));
    while left.peek().is_some() && result.is_ok() {
        let one = |id| {
            let tier = Arc::clone(tier);
            async move { tier.store.delete_key(&tier.diskless.keys.object(id)).await.map(|()| id) }
        };
        for deleted in in_order(left.by_ref().take(DELETES), one).await {
            result = result.and(deleted.map(|id| gone.insert(id)));
        }
    }
    if !gone.is_empty() {
        tracing::info!(
            "deleted {} unused objects of diskless topics from the object store",
            gone.len()
        );
    }
    tier.diskless.counts.deletes.fetch_add(gone.len(), Relaxed);
    inventory.on_deleted(&gone);
    result
}
