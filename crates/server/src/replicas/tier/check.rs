//! Compares the store with the cluster, for `kalda store check`.
//!
//! It lists the store a page at a time. Besides the catalogs, it needs 32 bytes for each tiered segment and a few bits for
//! each object of diskless topics.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kalda_bucket::{BucketError, Object};
use kalda_extensions::calls::store::{Finding, Kind};
use kalda_metadata::TopicImage;
use kalda_model::Uuid;
use kalda_protocol::stored::remote_log::TopicIdPartition;
use kalda_storage::ObjectSet;
use kalda_tier::{
    Access, Aim, METADATA_TOPIC, Named, PartitionKey, Segment, SegmentEvidence, State, Survey,
    TopicState,
};

use super::catalogs::MetadataPartition;
use super::store::Pages;
use super::{Tier, TierError, diskless, is_tiered, recover, recovery_of};
use crate::node::in_order::in_order;
use crate::replicas::Replicas;
use crate::replicas::keys::orders_of;

/// The number of keys that a finding names.
const EXAMPLES: usize = 10;
/// The number of objects of which a byte is read.
const SAMPLES: usize = 100;
const DELETES: usize = 16;

/// What happens to objects that nothing names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Orphans {
    Keep,
    Remove,
}

struct Check<'a> {
    tier: &'a Arc<Tier>,
    /// Empty without `__remote_log_metadata`.
    metadata_partitions: BTreeMap<i32, Arc<MetadataPartition>>,
    /// The metadata partitions that were read again since the page was listed.
    current: BTreeSet<i32>,
    /// The segments that were complete before the listing, by id, with a bit for each object that it has shown.
    expected: Vec<(Uuid, u8)>,
    /// Whether a partition is known to have no gap.
    whole: BTreeMap<PartitionKey, bool>,
    survey: Survey,
    listed: ObjectSet,
    /// The oldest object of some partitions, because a rule of the bucket takes those first.
    samples: BTreeMap<PartitionKey, (i64, String)>,
    counts: BTreeMap<Kind, (u64, u64, Vec<String>)>,
    problems: Vec<String>,
}

pub(super) async fn run(
    replicas: &Arc<Replicas>,
    tier: &Arc<Tier>,
    orphans: Orphans,
) -> Result<Vec<Finding>, TierError> {
    if orphans == Orphans::Remove {
        tier.confirm(Aim::Look).await?;
        for finding in compare(replicas, tier, Orphans::Keep).await? {
            if let Finding::Objects { kind: Kind::Lost, count, examples, .. } = finding {
                return Err(TierError::Unavailable(format!(
                    "nothing was removed, because {count} objects are lost, such as {}. An orphan may have the only copy of their records. To give these up, delete the records first",
                    examples[0]
                )));
            }
        }
    }
    compare(replicas, tier, orphans).await
}

async fn compare(
    replicas: &Arc<Replicas>,
    tier: &Arc<Tier>,
    orphans: Orphans,
) -> Result<Vec<Finding>, TierError> {
    let access = tier.look(Aim::Look).await?;
    let mut check = Check::begin(replicas, tier).await?;
    if let Some(problem) = check.problems.first().filter(|_| orphans == Orphans::Remove) {
        return Err(TierError::Unavailable(format!("nothing was removed, because {problem}")));
    }
    let mut pages = Pages::of_place(&tier.settings.layout);
    loop {
        match pages.next(&tier.store).await {
            Ok(Some(page)) => check.on_page(page, orphans).await?,
            Ok(None) => break check.find_lost(replicas).await?,
            Err(error @ BucketError::Refused(_)) => {
                break check.problems.push(format!("the objects cannot be listed: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
    }
    let is_clean = check.problems.is_empty() && !check.counts.contains_key(&Kind::Unlisted);
    if check.survey.has_undone && orphans == Orphans::Remove && is_clean {
        tier.store.delete_key(&tier.settings.layout.undone()).await?;
    }
    check.read_samples().await;
    if !matches!(access, Access::Refused(_)) {
        check.problems.extend(probe(tier).await.err());
    }
    let counts = check
        .counts
        .into_iter()
        .map(|(kind, (count, bytes, examples))| Finding::Objects { kind, count, bytes, examples });
    Ok(counts.chain(check.problems.into_iter().map(Finding::Problem)).collect())
}

impl<'a> Check<'a> {
    async fn begin(replicas: &Arc<Replicas>, tier: &'a Arc<Tier>) -> Result<Self, TierError> {
        let (image, begun_ms) = (tier.node.image(), tier.node.clock.wall_ms().0);
        let (mut metadata_partitions, mut expected) = (BTreeMap::new(), Vec::new());
        for index in
            image.topics.by_name(METADATA_TOPIC).into_iter().flat_map(|it| it.partitions.keys())
        {
            let metadata = tier.try_current_catalog(*index).await?;
            let catalog = metadata.catalog.lock();
            let segments = catalog.partitions().flat_map(|key| catalog.of(key).segments());
            expected
                .extend(segments.filter(|it| it.state == State::CopyFinished).map(|it| (it.id, 0)));
            drop(catalog);
            metadata_partitions.insert(*index, metadata);
        }
        expected.sort_unstable();
        let (round, inventory) = diskless::survey(replicas, tier).await?;
        let mut problems: Vec<_> =
            inventory.lost().take(EXAMPLES).map(ToString::to_string).collect();
        if !round.is_complete && diskless::is_used(&image, &inventory) {
            problems
                .push("a broker has not said which objects of diskless topics it needs".to_owned());
        }
        // The listing reports a store that refuses it.
        let awaits_recovery = !matches!(recover::unrecovered(tier).await, Ok(None));
        let has_undone = tier
            .store
            .read_json(&tier.settings.layout.undone())
            .await
            .is_ok_and(|it| it == Some(true));
        let (delete_delay_ms, was_claimed) =
            (tier.settings.delete_delay_ms, tier.ownership.was_claimed());
        let survey = Survey {
            round,
            inventory,
            begun_ms,
            delete_delay_ms,
            awaits_recovery,
            was_claimed,
            has_undone,
        };
        let (current, whole, listed, samples, counts) = Default::default();
        Ok(Self {
            tier,
            metadata_partitions,
            current,
            expected,
            whole,
            survey,
            listed,
            samples,
            counts,
            problems,
        })
    }

    async fn on_page(&mut self, page: Vec<Object>, orphans: Orphans) -> Result<(), TierError> {
        let (tier, mut removed) = (self.tier, Vec::new());
        tier.tasks.count(page.len());
        self.current.clear();
        for object in page {
            let (layout, keys) = (&tier.settings.layout, &tier.diskless.keys);
            let kind = if let Some(id) = keys.object_at(&object.key) {
                if self.survey.round.objects.contains(id) {
                    self.listed.insert(id);
                    self.sample((Uuid::ZERO, id.broker), &object);
                }
                self.survey.of_batches(id, object.modified_ms)
            } else if let Some(named) = layout.named(&object.key) {
                self.of_segment(&named, &object).await?
            } else if object.key.starts_with(&layout.own(""))
                || keys.shelf_at(&object.key).is_some()
            {
                continue;
            } else {
                Kind::Foreign
            };
            match (kind, orphans) {
                (Kind::Orphan, Orphans::Remove) => removed.push(object),
                _ => self.count(kind, object.key, object.size),
            }
        }
        if !removed.is_empty() {
            tier.confirm(Aim::Write).await?;
            tracing::warn!(
                "an operator removes {} orphans from the object store, such as {}",
                removed.len(),
                removed[0].key
            );
        }
        for some in removed.chunks(DELETES) {
            let delete = |key: String| {
                let tier = Arc::clone(tier);
                async move { tier.store.delete_key(&key).await }
            };
            in_order(some.iter().map(|it| it.key.clone()), delete)
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
            some.iter().for_each(|it| self.count(Kind::Removed, it.key.clone(), it.size));
        }
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn of_segment(&mut self, named: &Named, object: &Object) -> Result<Kind, TierError> {
        let (tier, key) = (self.tier, (named.partition.id, named.partition.partition));
        let index = tier.catalog_index(key);
        let state = |metadata_partitions: &BTreeMap<i32, Arc<MetadataPartition>>| {
            Some(
                metadata_partitions
                    .get(&index)?
                    .catalog
                    .lock()
                    .of(key)
                    .at(named.start, named.id)?
                    .state,
            )
        };
        // The record of an upload is written before its objects.
        let has_catalogs = tier.node.image().topics.by_name(METADATA_TOPIC).is_some();
        if state(&self.metadata_partitions).is_none() && has_catalogs && self.current.insert(index)
        {
            self.metadata_partitions.insert(index, tier.try_current_catalog(index).await?);
        }
        if let Ok(at) = self.expected.binary_search_by_key(&named.id, |it| it.0) {
            let place = named.objects.required().iter().position(|it| *it == object.key);
            self.expected[at].1 |= place.map_or(0, |place| 1 << place);
        }
        let has_had_partition =
            self.metadata_partitions.get(&index).is_some_and(|it| it.catalog.lock().has_had(key));
        let image = tier.node.image();
        let (state, known) = (state(&self.metadata_partitions), image.topics.by_id(key.0));
        let topic = match known {
            None if image.is_kept(key.0) => TopicState::Kept,
            None => TopicState::Unknown,
            Some(topic)
                if recovery_of(&image, topic).is_some()
                    || !orders_of(&image, &topic.name).is_empty() =>
            {
                TopicState::Rewritten
            }
            Some(topic) if is_tiered(&image, topic) => TopicState::Tiered,
            Some(_) => TopicState::Local,
        };
        if state == Some(State::CopyFinished) && known.is_some() {
            self.sample(key, object);
        }
        Ok(match (SegmentEvidence { state, has_had_partition, topic }.kind(), known) {
            (None, Some(topic)) => self.of_unnamed(topic, named).await,
            (kind, _) => kind.unwrap_or(Kind::Unlisted),
        })
    }

    async fn of_unnamed(&mut self, topic: &TopicImage, named: &Named) -> Kind {
        let key = (topic.id, named.partition.partition);
        if let Entry::Vacant(unknown) = self.whole.entry(key) {
            let lacking = self.tier.lacking(topic, key.1).await.ok();
            unknown.insert(lacking.is_some_and(|gaps| gaps.is_empty()));
        }
        let is_covered = |metadata: &Arc<MetadataPartition>| {
            let catalog = metadata.catalog.lock();
            let segments = catalog.of(key);
            segments.lacks(named.start..named.start.plus(1)).is_empty()
                || segments.has_deleted(named.start)
        };
        let metadata = self.metadata_partitions.get(&self.tier.catalog_index(key));
        self.survey.of_unnamed(self.whole[&key], metadata.is_some_and(is_covered))
    }

    /// What was needed before the listing and still is, and was not in it.
    async fn find_lost(&mut self, replicas: &Arc<Replicas>) -> Result<(), TierError> {
        let tier = self.tier;
        for index in self.metadata_partitions.keys().copied().collect::<Vec<_>>() {
            let metadata = tier.try_current_catalog(index).await?;
            let keys: Vec<_> = metadata.catalog.lock().partitions().collect();
            for key in keys {
                let image = tier.node.image();
                let Some(name) =
                    image.topics.by_id(key.0).map(|it| image.stored_name(it).to_owned())
                else {
                    continue;
                };
                let name = TopicIdPartition { name, id: key.0, partition: key.1 };
                let segments: Vec<_> =
                    metadata.catalog.lock().of(key).segments().cloned().collect();
                for segment in segments.iter().filter(|it| it.state == State::CopyFinished) {
                    self.find_lost_of(&name, segment).await?;
                }
                tokio::task::yield_now().await;
            }
        }
        let mut unlisted = self.survey.round.objects.clone();
        unlisted.subtract(&self.listed);
        if !unlisted.is_empty() {
            let (later, _) = diskless::survey(replicas, tier).await?;
            for id in unlisted.iter().filter(|id| later.objects.contains(*id) || !later.is_complete)
            {
                self.count(Kind::Lost, tier.diskless.keys.object(id), 0);
            }
        }
        Ok(())
    }

    async fn find_lost_of(
        &mut self,
        name: &TopicIdPartition,
        segment: &Segment,
    ) -> Result<(), TierError> {
        let Ok(at) = self.expected.binary_search_by_key(&segment.id, |it| it.0) else {
            return Ok(());
        };
        let (layout, seen) = (&self.tier.settings.layout, self.expected[at].1);
        let required = layout.objects(name, segment).required().into_iter().enumerate();
        for (_, key) in required.filter(|(place, _)| seen & 1 << place == 0) {
            // Its record may name another prefix.
            if layout.named(&key).is_none() {
                match self.tier.store.request(async |bucket| bucket.size(&key).await).await {
                    Ok(_) => continue,
                    Err(TierError::Damaged(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            self.count(Kind::Lost, key, 0);
        }
        Ok(())
    }

    fn sample(&mut self, key: PartitionKey, object: &Object) {
        let is_older = self
            .samples
            .get(&key)
            .map_or(self.samples.len() < SAMPLES, |it| object.modified_ms < it.0);
        if is_older && object.size > 0 {
            self.samples.insert(key, (object.modified_ms, object.key.clone()));
        }
    }

    async fn read_samples(&mut self) {
        for (_, key) in self.samples.values() {
            if let Err(TierError::Unavailable(why)) = self.tier.store.range(key, 0..1).await {
                return self.problems.push(format!("{key} cannot be read: {why}"));
            }
        }
    }

    fn count(&mut self, kind: Kind, key: String, size: u64) {
        let (count, bytes, examples) = self.counts.entry(kind).or_default();
        (*count, *bytes) = (*count + 1, *bytes + size);
        examples.extend((examples.len() < EXAMPLES).then_some(key));
    }
}

/// Tries each kind of request on an object of its own. Returns what the bucket forbids.
async fn probe(tier: &Tier) -> Result<(), String> {
    let (store, key) =
        (&tier.store, tier.settings.layout.own(&format!("probe-{}", tier.random_id())));
    let content = Bytes::from_static(b"kalda store check");
    let forbids = |what: &str, error: BucketError| format!("objects cannot be {what}: {error}");
    store
        .raw(async |it| it.put(&key, content.clone()).await)
        .await
        .map_err(|it| forbids("written", it))?;
    let read = store.raw(async |it| it.read_range(&key, 0..5).await).await;
    let again = store.raw(async |it| it.create(&key, Bytes::new()).await).await;
    store.raw(async |it| it.delete(&key).await).await.map_err(|it| forbids("deleted", it))?;
    read.map_err(|it| forbids("read", it))?;
    match again {
        Err(BucketError::Exists(_)) => Ok(()),
        Ok(()) => Err(
            "the store ignores If-None-Match, so two new clusters can claim it at the same time"
                .to_owned(),
        ),
        Err(error) => Err(forbids("written with a condition", error)),
    }
}
