//! Reads the lists at the ends of all objects, for a recovery.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_bucket::Object;
use kalda_records::BatchHeader;
use kalda_records::placeholder::ObjectId;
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

/// The listed batches of each partition.
pub(in crate::replicas::tier) type Lists = BTreeMap<PartitionKey, Vec<Listed>>;

/// The batches of the `wanted` partitions, and the number of objects without an intact list.
pub(in crate::replicas::tier) async fn lists(
    tier: &Arc<Tier>,
    wanted: &[Sought],
) -> Result<(Lists, u64), TierError> {
    let below: BTreeMap<_, _> =
        wanted.iter().filter(|it| it.is_diskless).map(|it| (it.key(), it.below)).collect();
    let (mut lists, mut unlisted, keys) = (Lists::new(), 0, &tier.diskless.keys);
    let mut pages = Pages::of(keys.root().to_owned());
    while !below.is_empty()
        && let Some(page) = pages.next(&tier.store).await?
    {
        let objects: Vec<_> =
            page.into_iter().filter_map(|it| Some((keys.object_at(&it.key)?, it))).collect();
        for some in objects.chunks(READS) {
            tier.tasks.count(some.len());
            for read in
                in_order(some.to_vec(), |(id, object)| list(Arc::clone(tier), id, object)).await
            {
                let list = match read {
                    Err(TierError::Damaged(_)) => None,
                    read => read?,
                };
                unlisted += u64::from(list.is_none());
                for listed in list.into_iter().flatten() {
                    let epoch =
                        BatchHeader::peek(&listed.placeholder).ok().map(|it| it.leader_epoch);
                    if epoch
                        .zip(below.get(&listed.partition))
                        .is_some_and(|(epoch, below)| epoch < *below)
                    {
                        lists.entry(listed.partition).or_default().push(listed);
                    }
                }
            }
        }
    }
    Ok((lists, unlisted))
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
