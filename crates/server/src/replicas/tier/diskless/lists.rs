//! Reads the lists at the ends of all objects, for a recovery.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_bucket::Object;
use kalda_model::CollectTree as _;
use kalda_records::BatchHeader;
use kalda_records::placeholder::ObjectId;
use kalda_storage::ObjectSet;
use kalda_tier::PartitionKey;
use kalda_tier::diskless::{self, LISTED_FROM, Listed};

use crate::node::in_order::in_order;
use crate::replicas::tier::recover::Sought;
use crate::replicas::tier::store::Pages;
use crate::replicas::tier::{Tier, TierError};

/// The number of objects that are read at a time.
const READS: usize = 64;
/// The first request for an object reads this much, which has the list of about 250 batches.
const TAIL_BYTES: u64 = 32 << 10;

/// What the objects say.
#[derive(Default)]
pub(in crate::replicas::tier) struct Lists {
    pub(in crate::replicas::tier) batches: BTreeMap<PartitionKey, Vec<Listed>>,
    /// The number of objects without an intact list.
    pub(in crate::replicas::tier) unlisted: u64,
    /// The store's time when an operator last kept a snapshot, and the objects from before.
    pub(in crate::replicas::tier) snapshot_ms: Option<i64>,
    pub(in crate::replicas::tier) older: Arc<ObjectSet>,
}

/// The batches of the `wanted` partitions.
pub(in crate::replicas::tier) async fn lists(
    tier: &Arc<Tier>,
    wanted: &[Sought],
) -> Result<Lists, TierError> {
    let below: BTreeMap<_, _> =
        wanted.iter().filter(|it| it.is_diskless).map(|it| (it.key(), it.below)).collect_tree();
    let (mut lists, keys) = (Lists::default(), &tier.diskless.keys);
    if below.is_empty() {
        return Ok(lists);
    }
    lists.snapshot_ms = snapshot_ms(tier).await?;
    let mut pages = Pages::of(keys.root().to_owned());
    while let Some(page) = pages.next(&tier.store).await? {
        let objects: Vec<_> =
            page.into_iter().filter_map(|it| Some((keys.object_at(&it.key)?, it))).collect();
        for (id, _) in objects.iter().filter(|it| Some(it.1.modified_ms) < lists.snapshot_ms) {
            Arc::make_mut(&mut lists.older).insert(*id);
        }
        for some in objects.chunks(READS) {
            tier.tasks.count(some.len());
            for read in
                in_order(some.to_vec(), |(id, object)| list(Arc::clone(tier), id, object)).await
            {
                let list = match read {
                    Err(TierError::Damaged(_)) => None,
                    read => read?,
                };
                lists.unlisted += u64::from(list.is_none());
                for listed in list.into_iter().flatten() {
                    let epoch =
                        BatchHeader::peek(&listed.placeholder).ok().map(|it| it.leader_epoch);
                    if epoch
                        .zip(below.get(&listed.partition))
                        .is_some_and(|(epoch, below)| epoch < *below)
                    {
                        lists.batches.entry(listed.partition).or_default().push(listed);
                    }
                }
            }
        }
    }
    Ok(lists)
}

/// The store's time when an operator last kept a snapshot.
pub(super) async fn snapshot_ms(tier: &Tier) -> Result<Option<i64>, TierError> {
    let kept = Pages::of(tier.settings.layout.kept_snapshot()).next(&tier.store).await?;
    Ok(kept.iter().flatten().map(|it| it.modified_ms).max())
}

async fn list(
    tier: Arc<Tier>,
    id: ObjectId,
    Object { key, size, .. }: Object,
) -> Result<Option<Vec<Listed>>, TierError> {
    if id.number < LISTED_FROM || size == 0 {
        return Ok(None);
    }
    let mut tail = tier.store.range(&key, size.saturating_sub(TAIL_BYTES)..size).await?;
    if let Some(len) = diskless::list_len(&tail).filter(|len| (TAIL_BYTES + 1..=size).contains(len))
    {
        tail = tier.store.range(&key, size - len..size).await?;
    }
    Ok(diskless::list(id, &tail))
}
