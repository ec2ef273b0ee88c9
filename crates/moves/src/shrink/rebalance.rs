//! Waits after a shrink until no running group is assigned a removed partition.
//!
//! A partition that is added later begins at offset 0. A member that had kept its position in the removed partition with that
//! index would skip the first records, unless the position has a leader epoch.

use std::time::Duration;

use kalda_client::Admin;
use kalda_client::admin::GroupDescription;
use kalda_inspect::polling::Polling;
use tokio::time::{Instant, timeout_at};

use super::{ShrinkOptions, Shrunk};

/// A group that comes after a slow one still gets this time to respond.
const GROUP_WAIT_MIN: Duration = Duration::from_secs(1);

/// Returns the running groups of a shrink that are not known to have rebalanced within `limit`.
pub async fn await_rebalances(
    admin: &Admin,
    options: &ShrinkOptions,
    shrunk: &Shrunk,
    limit: Duration,
) -> Vec<String> {
    let (deadline, mut late) = (Instant::now() + limit, Vec::new());
    for group in shrunk.groups.iter().filter(|it| it.has_members) {
        let deadline = deadline.max(Instant::now() + GROUP_WAIT_MIN);
        if timeout_at(deadline, rebalances(admin, options, &group.id)).await != Ok(true) {
            late.push(group.id.clone());
        }
    }
    late
}

/// Returns false for a group without members: consumers that assign their own partitions never rebalance.
async fn rebalances(admin: &Admin, options: &ShrinkOptions, id: &str) -> bool {
    let wait = Polling::start();
    loop {
        match admin.describe_group(id).await {
            Ok(group) if group.members.is_empty() => return false,
            Ok(group) if has_rebalanced(&group, options) => return true,
            Err(error) if !error.is_retriable() => return false,
            _ => wait.pause().await,
        }
    }
}

fn has_rebalanced(group: &GroupDescription, options: &ShrinkOptions) -> bool {
    let assigned = group.members.iter().flat_map(|member| &member.assignment);
    let highest = assigned.filter(|it| *it.topic == *options.topic).map(|it| it.partition).max();
    // In the consumer protocol, partitions with the old topic id are not described.
    group.state == "Stable" && highest.map_or(group.epochs.is_none(), |it| it < options.partitions)
}
