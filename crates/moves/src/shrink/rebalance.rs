//! Waits after a shrink until no group member has a removed partition.
//!
//! A partition that is added later begins at offset 0. A member that had kept its position in the removed partition with that
//! index would skip the first records, unless the position has a leader epoch.

use std::time::Duration;

use kalda_client::{Admin, ErrorCode};
use tokio::time::{Instant, sleep, timeout_at};

use super::{LOOK_PAUSE, ShrinkOptions, Shrunk};

/// A group that comes after a slow one still gets this time to respond.
const GROUP_WAIT_MIN: Duration = Duration::from_secs(1);

/// Returns the running groups of a shrink that have not rebalanced within `limit`.
pub async fn await_rebalances(
    admin: &Admin,
    options: &ShrinkOptions,
    shrunk: &Shrunk,
    limit: Duration,
) -> Vec<String> {
    let (deadline, mut late) = (Instant::now() + limit, Vec::new());
    for group in shrunk.groups.iter().filter(|it| it.has_members) {
        let rebalanced = async {
            while !has_rebalanced(admin, options, &group.id).await {
                sleep(LOOK_PAUSE).await;
            }
        };
        if timeout_at(deadline.max(Instant::now() + GROUP_WAIT_MIN), rebalanced).await.is_err() {
            late.push(group.id.clone());
        }
    }
    late
}

async fn has_rebalanced(admin: &Admin, options: &ShrinkOptions, id: &str) -> bool {
    let group = match admin.describe_group(id).await {
        Ok(group) => group,
        Err(error) => return error.code() == Some(ErrorCode::GroupIdNotFound),
    };
    let assigned = group.members.iter().flat_map(|member| &member.assignment);
    let highest = assigned.filter(|it| *it.topic == *options.topic).map(|it| it.partition).max();
    // In the consumer protocol, partitions with the old topic id are not described.
    let is_current = highest.map_or(group.epochs.is_none(), |it| it < options.partitions);
    group.members.is_empty() || (group.state == "Stable" && is_current)
}
