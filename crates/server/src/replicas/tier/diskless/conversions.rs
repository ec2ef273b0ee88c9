//! Keeps the conversions of a partition in the store, where a recovery reads them.
//!
//! Each has an object of its own, so replicas do not overwrite each other. One more object has the highest
//! end. In the store of release 0.1.0, that object is the only one.

use kalda_bucket::Object;
use kalda_model::{LeaderEpoch, Offset};
use kalda_tier::PartitionKey;
use kalda_tier::diskless::Conversion;

use super::lists::snapshot_ms;
use crate::replicas::tier::store::Pages;
use crate::replicas::tier::{Tier, TierError};

/// A conversion by release 0.1.0 has no leader epoch, so it covers all.
const ALL_EPOCHS: LeaderEpoch = LeaderEpoch(i32::MAX);

/// The conversions of a partition, each with the store's time.
#[derive(Default)]
pub(in crate::replicas::tier) struct Conversions(Vec<(Conversion, i64)>);

impl Conversions {
    pub(in crate::replicas::tier) async fn load(
        tier: &Tier,
        key: PartitionKey,
    ) -> Result<Self, TierError> {
        let (layout, highest) = (&tier.settings.layout, tier.settings.layout.converted_end(key));
        let Some(end) = tier.store.read_json(&highest).await?.map(Offset) else {
            return Ok(Self::default());
        };
        let read = |it: Object| Some((Conversion::at(&it.key)?, it.modified_ms));
        let mut all =
            Vec::from_iter(list(tier, layout.conversions(key)).await?.into_iter().filter_map(read));
        if all.iter().all(|(it, _)| it.end < end) {
            let found = list(tier, layout.converted_ends(key.0)).await?;
            let ms =
                found.iter().find(|it| it.key == highest).map_or(i64::MAX, |it| it.modified_ms);
            all.push((Conversion { leader_epoch: ALL_EPOCHS, end }, ms));
        }
        Ok(Self(all))
    }

    /// Their highest epoch that is lower than `below`.
    pub(in crate::replicas::tier) fn last_epoch(&self, below: LeaderEpoch) -> Option<LeaderEpoch> {
        self.0.iter().map(|(it, _)| it.leader_epoch).filter(|it| *it < below).max()
    }

    /// All, or those from the store's time `since_ms` on.
    pub(in crate::replicas::tier) fn since(&self, since_ms: Option<i64>) -> Vec<Conversion> {
        self.0.iter().filter(|(_, ms)| Some(*ms) >= since_ms).map(|(it, _)| *it).collect()
    }

    /// Limits a conversion by release 0.1.0 to the epochs before that of the `leader`, which may reuse its offsets.
    pub(in crate::replicas::tier) async fn limit(
        tier: &Tier,
        key: PartitionKey,
        leader: LeaderEpoch,
    ) -> Result<(), TierError> {
        let all = Self::load(tier, key).await?.0;
        let Some((old, ms)) = all.into_iter().find(|(it, _)| it.leader_epoch == ALL_EPOCHS) else {
            return Ok(());
        };
        // A snapshot may have undone it, and a new object would bring it back.
        if Some(ms) < snapshot_ms(tier).await? {
            return Ok(());
        }
        let leader_epoch = LeaderEpoch((leader.0 - 1).max(0));
        Self::add(tier, key, Conversion { leader_epoch, ..old }).await
    }

    pub(super) async fn add(
        tier: &Tier,
        key: PartitionKey,
        conversion: Conversion,
    ) -> Result<(), TierError> {
        let (layout, end) = (&tier.settings.layout, conversion.end.0);
        tier.may_write().await?;
        // First, or the highest end would count for all epochs.
        tier.store.put_json(&format!("{}/{conversion}", layout.conversions(key)), &true).await?;
        if tier.store.read_json(&layout.converted_end(key)).await? < Some(end) {
            tier.store.put_json(&layout.converted_end(key), &end).await?;
        }
        Ok(())
    }
}

async fn list(tier: &Tier, folder: String) -> Result<Vec<Object>, TierError> {
    let (mut pages, mut all) = (Pages::of(folder), Vec::new());
    while let Some(page) = pages.next(&tier.store).await? {
        all.extend(page);
    }
    Ok(all)
}
