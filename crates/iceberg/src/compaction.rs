//! Notices that compaction has passed the position of a table.
//!
//! Gaps in the offsets do not tell, because erasures, filters and aborted transactions leave them too. So the writer
//! asks the leaders.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::TopicRef;
use kalda_client::{BrokerId, Client};
use kalda_extensions::tables::Errors;
use kalda_inspect::calls::{ask, questions};

use crate::state::Offsets;
use crate::{Error, Result, Wish, pause};

/// Pauses the table if a leader has compacted beyond one of the `needed` offsets.
pub(crate) async fn check(client: &Client, wish: &Wish, needed: &Offsets) -> Result<()> {
    for (index, end) in ends(client, &wish.source, needed).await? {
        let (first, last) = (needed[&index], end - 1);
        if last < first {
            continue;
        }
        let lack = format!(
            "the offsets {first} to {last} of {}-{index} were compacted before the table got them",
            wish.source
        );
        if wish.settings.errors != Errors::Continue {
            return pause(format!("{lack}. {}", wish.remedy("to go on with what is left")));
        }
        tracing::warn!("the table {}: {lack}", wish.settings.name);
    }
    Ok(())
}

/// How far the leaders have compacted the partitions of `needed`.
pub(crate) async fn ends(client: &Client, source: &str, needed: &Offsets) -> Result<Offsets> {
    let (admin, mut all) = (client.admin(), Offsets::new());
    if needed.is_empty() {
        return Ok(all);
    }
    let topic = admin.describe_topic(&TopicRef::Name(source.to_owned()), i32::MAX).await?;
    let mut by_leader = BTreeMap::<_, BTreeSet<i32>>::new();
    for partition in topic.partitions.iter().filter(|it| needed.contains_key(&it.index)) {
        let leaderless =
            || Error::Unavailable(format!("{source}-{} has no leader", partition.index));
        by_leader
            .entry(partition.leader.ok_or_else(leaderless)?)
            .or_default()
            .insert(partition.index);
    }
    for (leader, led) in by_leader {
        // Apache Kafka returns nothing.
        let compacted =
            ask(&admin, BrokerId(leader), &questions::compacted(source)).await?.unwrap_or_default();
        all.extend(compacted.into_iter().filter(|it| led.contains(&it.0)));
    }
    Ok(all)
}
