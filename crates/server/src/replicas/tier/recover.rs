//! Finds topics and their records in the store alone, from the keys, the manifests, and the lists of diskless objects.
//!
//! A recovered topic has its old id and the setting `store.recovery`. Each replica lists the tiered segments in
//! `__remote_log_metadata`, and creates its log after the last one, with the placeholders that follow. No record is copied.
//! A replica whose disk or directory is lost, and that has no leader to copy from, begins in the same way.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::calls::store::{Finding, StoredTopic, Wanted};
use kalda_extensions::state::store::{RECOVERY, RESTORING, Recovery, Restoring};
use kalda_metadata::{ConfigResource, DISKLESS_ENABLE, Image, PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicId, WallMs};
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_tier::{
    Absence, Aim, Description, Layout, METADATA_TOPIC, Manifest, Named, PartitionKey,
    PartitionTier, Segment, Source, State, without_undone,
};
use parking_lot::Mutex;

use super::absent::OtherLogs;
use super::diskless::{self, Conversions, Lists};
use super::recovered::Beginning;
use super::store::{Pages, unreadable};
use super::work::Job;
use super::{TIER_ENABLE, Tier, TierError, describe, is_on};
use crate::node::in_order::in_order;

/// No message tells a follower that its leader has a log by now.
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// The number of manifests that are read at a time.
const READS: usize = 32;
/// The number of partitions that one task inspects.
const PARTITIONS_MAX: usize = 100_000;
/// The number of segments whose records are written together.
const SEGMENTS_PER_WRITE: usize = 200;

/// The replicas that wait for the end of their segments. Only [`Absent`](super::absent::Absent) is locked under this lock.
#[derive(Debug, Default)]
pub(super) struct Awaited(Mutex<BTreeMap<PartitionKey, Option<Beginning>>>);

/// A partition whose records are looked for.
pub(super) struct Sought {
    pub(super) name: TopicIdPartition,
    pub(super) is_diskless: bool,
    /// Only earlier leader epochs count: the other replicas may already write new objects.
    pub(super) below: LeaderEpoch,
}

/// The recovery that a topic is in.
pub(crate) fn recovery_of(image: &Image, topic: &TopicImage) -> Option<Recovery> {
    let value = image.configs.value(&ConfigResource::topic(&topic.name), RECOVERY)?;
    Recovery::parse(value).filter(|it| it.topic_id == topic.id)
}

/// Whether a new log of this partition can get its records only from the store.
pub(crate) fn continues_in_store(
    image: &Image,
    topic: &TopicImage,
    partition: &PartitionRegistration,
) -> bool {
    partition.replicas.len() == 1
        && partition.leader == BrokerId::NONE
        && [TIER_ENABLE, DISKLESS_ENABLE].iter().any(|it| is_on(image, topic, it))
}

/// The first leader epoch of the log that continues after the records in the store.
fn first_new_epoch(
    tier: &Tier,
    image: &Image,
    topic: &TopicImage,
    index: i32,
) -> Option<LeaderEpoch> {
    if tier.is_absent(topic, index) {
        // No other replica writes objects meanwhile.
        return Some(LeaderEpoch(topic.partitions[&index].leader_epoch.0 + 1));
    }
    let lost = topic.partitions.get(&index).filter(|it| continues_in_store(image, topic, it));
    lost.map(|it| it.leader_epoch).or_else(|| Some(recovery_of(image, topic)?.leader_epoch))
}

impl Tier {
    /// How a new replica of a recovered partition begins. After `None`, the caller asks again.
    pub(crate) fn take_beginning(&self, key: PartitionKey) -> Option<Beginning> {
        let mut awaited = self.awaited.0.lock();
        if !awaited.contains_key(&key) {
            self.due_with_image();
        }
        let found = awaited.entry(key).or_default().take()?;
        awaited.remove(&key);
        Some(found)
    }

    fn on_found(&self, key: PartitionKey, beginning: Beginning) {
        self.awaited.0.lock().entry(key).and_modify(|found| *found = Some(beginning));
        self.due.notify_one();
    }
}

/// Starts the search for the records of the replicas that wait.
pub(super) fn start(tier: &Arc<Tier>) {
    let (image, mut wanted) = (tier.node.image(), Vec::new());
    tier.awaited.0.lock().retain(|key, found| {
        let topic = image.topics.by_id(key.0);
        let Some((topic, below)) =
            topic.and_then(|it| Some((it, first_new_epoch(tier, &image, it, key.1)?)))
        else {
            return false;
        };
        let name = TopicIdPartition {
            name: image.stored_name(topic).to_owned(),
            id: key.0,
            partition: key.1,
        };
        let is_diskless = is_on(&image, topic, DISKLESS_ENABLE);
        wanted.extend(found.is_none().then_some(Sought { name, is_diskless, below }));
        true
    });
    if wanted.is_empty() {
        return tier.ledger.forget_error(Job::Recover);
    }
    tier.spawn(
        Job::Recover,
        || "the recovery of topics".to_owned(),
        async move |tier| {
            let (mut logs, mut from_store, mut is_waiting) =
                (OtherLogs::default(), Vec::new(), false);
            for sought in wanted {
                let Some(topic) = image.topics.by_id(sought.name.id) else { continue };
                let absence = match tier.is_absent(topic, sought.name.partition) {
                    true => {
                        Some(tier.absence(&image, topic, sought.name.partition, &mut logs).await)
                    }
                    false => None,
                };
                match absence.as_ref().map_or(Some(Source::Store), Absence::source) {
                    Some(Source::Store) => from_store.push((sought, absence)),
                    Some(Source::Replica) => tier.on_found(sought.key(), Beginning::default()),
                    None => is_waiting = true,
                }
            }
            continue_after_store(&tier, &image, from_store).await?;
            if is_waiting {
                tokio::time::sleep(ASK_AGAIN).await;
                tier.due.notify_one();
            }
            Ok(())
        },
    );
}

async fn continue_after_store(
    tier: &Arc<Tier>,
    image: &Image,
    wanted: Vec<(Sought, Option<Absence>)>,
) -> Result<(), TierError> {
    if wanted.is_empty() {
        return Ok(());
    }
    tier.confirm(Aim::Write).await?;
    let (wanted, absences): (Vec<_>, Vec<_>) = wanted.into_iter().unzip();
    let (mut lists, mut result) = (diskless::lists(tier, &wanted).await?, Ok(()));
    for (sought, absence) in wanted.iter().zip(absences) {
        let Some(topic) = image.topics.by_id(sought.name.id) else { continue };
        let beginning = sought.begin(tier, &mut lists, image).await?;
        let doubt = absence.and_then(|absence| absence.doubt(&beginning.summary, lists.unlisted));
        match doubt.and_then(|doubt| tier.objection(doubt, topic, sought.name.partition)) {
            Some(why) => result = Err(TierError::Unavailable(why)),
            None => tier.on_found(sought.key(), beginning),
        }
    }
    result
}

impl Sought {
    /// Lists its tiered segments, and returns the log that follows them.
    async fn begin(
        &self,
        tier: &Arc<Tier>,
        lists: &mut Lists,
        image: &Image,
    ) -> Result<Beginning, TierError> {
        let topic = image.topics.by_id(self.name.id);
        if self.is_diskless && topic.is_some_and(|it| recovery_of(image, it).is_some()) {
            // The leader would do it only after producers have written.
            Conversions::limit(tier, self.key(), self.below).await?;
        }
        let restoring = image.configs.value(&ConfigResource::topic(&self.name.name), RESTORING);
        let is_continued = match restoring.and_then(Restoring::parse) {
            Some(Restoring::Store { except }) if except.contains(&self.name.partition) => {
                return Ok(Beginning::default());
            }
            other => matches!(other, Some(Restoring::Store { .. })),
        };
        let (found, mut beginning) = self.find(tier, lists).await?;
        if found.segments().len() > 0 {
            register(tier, &self.name, found.segments()).await?;
        }
        beginning.is_continued = is_continued;
        Ok(beginning)
    }

    pub(super) fn key(&self) -> PartitionKey {
        (self.name.id, self.name.partition)
    }

    /// Its tiered segments, and the log that follows them.
    async fn find(
        &self,
        tier: &Arc<Tier>,
        listed: &mut Lists,
    ) -> Result<(PartitionTier, Beginning), TierError> {
        let is_wanted = |it: &Segment| it.last_epoch() < self.below;
        let is_known = tier.node.image().topics.by_id(self.name.id).is_some();
        let found = if tier.settings.layout == Layout::Files && is_known {
            // This layout has no manifests, so only the catalog knows the segments.
            let metadata = tier.try_current_catalog(tier.catalog_index(self.key())).await?;
            let catalog = metadata.catalog.lock();
            let copied = catalog
                .of(self.key())
                .segments()
                .filter(|it| it.state == State::CopyFinished && is_wanted(it));
            PartitionTier::of_found(copied.map(|it| (it.clone(), it.newest_ms)).collect())
        } else {
            find(tier, &self.name, is_wanted).await?
        };
        let beginning = Beginning::after(tier, self, &found, listed).await?;
        Ok((found, beginning))
    }
}

/// What a recovery of these topics would bring back.
pub(super) async fn inspect(
    tier: &Arc<Tier>,
    topics: Vec<Wanted>,
) -> Result<Vec<Finding>, TierError> {
    let refused = |why: &dyn ToString| TierError::Unavailable(why.to_string());
    let (image, mut wanted) = (tier.node.image(), Vec::new());
    for Wanted { name, id, partitions, is_diskless } in topics {
        kalda_model::validate_topic_name(&name).map_err(|why| refused(&why))?;
        let id: TopicId = id.parse().map_err(|why| refused(&why))?;
        if wanted.len() + partitions.max(0) as usize > PARTITIONS_MAX {
            return Err(refused(&format!("one step has room for {PARTITIONS_MAX} partitions")));
        }
        if image.is_kept(id) {
            return Err(refused(&format!(
                "this cluster keeps the deleted topic {name}: run `kalda topic undelete {name}`"
            )));
        }
        let known = image.topics.by_id(id);
        let below = known
            .and_then(|it| recovery_of(&image, it))
            .map_or(LeaderEpoch(i32::MAX), |it| it.leader_epoch);
        for partition in 0..partitions {
            if known.is_none() && image.topics.by_name(METADATA_TOPIC).is_some() {
                let metadata =
                    tier.try_current_catalog(tier.catalog_index((id, partition))).await?;
                if metadata.catalog.lock().of((id, partition)).segments().len() > 0 {
                    return Err(refused(&format!(
                        "this cluster is deleting the objects of {name}"
                    )));
                }
            }
            wanted.push(Sought {
                name: TopicIdPartition { name: name.clone(), id, partition },
                is_diskless,
                below,
            });
        }
    }
    let mut listed = diskless::lists(tier, &wanted).await?;
    let (mut findings, unlisted, mut may_revive) = (Vec::new(), listed.unlisted, false);
    if unlisted > 0 {
        findings.push(Finding::Problem(format!(
            "{unlisted} objects of diskless topics are damaged or from an earlier release, so their records are left out"
        )));
    }
    for sought in wanted {
        let (found, beginning) = sought.find(tier, &mut listed).await?;
        tier.tasks.count(found.segments().len());
        may_revive |= !beginning.is_after_snapshot;
        findings.push(Finding::Partition(beginning.summary));
    }
    if may_revive && tier.store.read_json(&tier.settings.layout.undone()).await? == Some(true) {
        let why = "the cluster has gone back to a snapshot, and the records that it gave up may come back among the others";
        findings.push(Finding::Problem(why.to_owned()));
    }
    Ok(findings)
}

/// The name and the key of a diskless topic of this cluster id that the store describes, and the cluster does not have.
pub(super) async fn unrecovered(tier: &Tier) -> Result<Option<(String, String)>, TierError> {
    let (layout, image) = (&tier.settings.layout, tier.node.image());
    let mut pages = Pages::of(layout.own("topics"));
    while let Some(page) = pages.next(&tier.store).await? {
        let ids = page.iter().filter_map(|it| layout.described_at(&it.key));
        for id in ids.filter(|id| image.topics.by_id(*id).is_none()) {
            let key = layout.description(id);
            let found = tier.store.read_json::<Description>(&key).await?;
            if let Some(found) =
                found.filter(|it| *it.cluster_id == *tier.node.cluster_id && it.is_diskless())
            {
                return Ok(Some((found.name, key)));
            }
        }
    }
    Ok(None)
}

/// The topics in the store.
pub(super) async fn list(tier: &Arc<Tier>) -> Result<Vec<Finding>, TierError> {
    let layout = &tier.settings.layout;
    if *layout == Layout::Files {
        return Err(no_manifests());
    }
    let (mut pages, mut topics) =
        (Pages::of_place(layout), BTreeMap::<TopicId, StoredTopic>::new());
    // With the prefix `prod`, the topic `t` of the prefix `prod2` looks like a topic `2t`.
    let mut neighbours = Vec::new();
    while let Some(page) = pages.next(&tier.store).await? {
        tier.tasks.count(page.len());
        for object in page {
            neighbours.extend(layout.neighbour_at(&object.key).map(str::to_owned));
            if let Some(Named { partition, .. }) = layout.named(&object.key) {
                let topic = topics.entry(partition.id).or_default();
                topic.name = partition.name;
                topic.partitions = topic.partitions.max(partition.partition.saturating_add(1));
            } else if let Some(id) = layout.described_at(&object.key) {
                topics.entry(id).or_default();
            }
        }
    }
    let (defaults, mut findings) =
        (describe::default_retention(tier, &tier.node.image()), Vec::new());
    for (id, mut topic) in topics {
        topic.id = id.to_string();
        match tier.store.read_json::<Description>(&layout.description(id)).await {
            Ok(Some(Description {
                name,
                cluster_id,
                partitions,
                replicas,
                mut settings,
                inherited,
            })) => {
                settings.extend(
                    inherited.into_iter().filter(|(name, value)| defaults.get(name) != Some(value)),
                );
                (topic.name, topic.replicas, topic.settings) = (name, replicas, Some(settings));
                (topic.cluster_id, topic.partitions) =
                    (cluster_id, topic.partitions.max(partitions));
            }
            Ok(None) if neighbours.iter().any(|it| topic.name.starts_with(it)) => continue,
            Ok(None) => {}
            Err(TierError::Damaged(why)) => findings.push(Finding::Problem(why)),
            Err(error) => return Err(error),
        }
        findings.extend((topic.partitions > 0).then_some(Finding::Topic(topic)));
    }
    Ok(findings)
}

/// The wanted segments of a partition whose objects are all there.
pub(super) async fn find(
    tier: &Arc<Tier>,
    name: &TopicIdPartition,
    is_wanted: impl Fn(&Segment) -> bool,
) -> Result<PartitionTier, TierError> {
    let layout = &tier.settings.layout;
    let (mut pages, mut seen) =
        (Pages::of(layout.folder(name).ok_or_else(no_manifests)?), BTreeMap::new());
    let mut found = Vec::new();
    while let Some(page) = pages.next(&tier.store).await? {
        let mut complete = Vec::new();
        for named in page.iter().filter_map(|it| layout.named(&it.key)) {
            let count: &mut usize = seen.entry(named.id).or_default();
            *count += 1;
            complete.extend((*count == named.objects.required().len()).then_some(named));
        }
        for some in complete.chunks(READS) {
            for read in
                in_order(some.to_vec(), |named| read_manifest(Arc::clone(tier), named)).await
            {
                match read {
                    Ok(segment) => found.extend(Some(segment).filter(|it| is_wanted(&it.0))),
                    // It becomes a gap.
                    Err(TierError::Damaged(why)) => tracing::warn!("{why}"),
                    Err(error) => return Err(error),
                }
            }
        }
    }
    if tier.store.read_json(&layout.undone()).await? == Some(true) {
        found = without_undone(found);
    }
    Ok(PartitionTier::of_found(found))
}

async fn read_manifest(tier: Arc<Tier>, named: Named) -> Result<(Segment, WallMs), TierError> {
    let key = named.objects.manifest().ok_or_else(no_manifests)?;
    let text = tier.store.request(async |bucket| bucket.read(&key).await).await?;
    Manifest::segment(&text, &named).map_err(|why| unreadable(&named.objects, &why))
}

/// Writes the records of the segments that the catalog lacks.
pub(super) async fn register(
    tier: &Tier,
    name: &TopicIdPartition,
    segments: impl Iterator<Item = &Segment>,
) -> Result<(), TierError> {
    let key = (name.id, name.partition);
    let metadata = tier.try_current_catalog(tier.catalog_index(key)).await?;
    for some in segments.collect::<Vec<_>>().chunks(SEGMENTS_PER_WRITE) {
        let is_listed = |it: &Segment| {
            metadata
                .catalog
                .lock()
                .of(key)
                .at(it.start, it.id)
                .is_some_and(|it| it.state != State::CopyStarted)
        };
        let both = |it: &&Segment| {
            [it.started(name, tier.author()), it.update(name, State::CopyFinished, tier.author())]
        };
        let records: Vec<_> = some.iter().filter(|it| !is_listed(it)).flat_map(both).collect();
        if !records.is_empty() {
            tier.write(&metadata, &records).await?;
        }
    }
    Ok(())
}

pub(super) fn count(ranges: &[Range<Offset>]) -> i64 {
    ranges.iter().map(|it| it.end.0 - it.start.0).sum()
}

fn no_manifests() -> TierError {
    TierError::Unavailable(
        "LocalTieredStorage keeps no manifests, so its objects do not say what they have"
            .to_owned(),
    )
}
