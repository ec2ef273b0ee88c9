//! Compares the offsets of groups in both clusters, and commits those of the source in the target.

use std::collections::BTreeSet;
use std::sync::Arc;

use kalda_client::admin::{GroupListing, ShareOffset};
use kalda_client::{Admin, CommittedOffset, CommittedOffsets, ErrorCode};
use tokio::task::JoinSet;

use super::{Clusters, Problem};
use crate::leaders::Offsets;
use crate::{Error, Result};

/// The most groups that are read at the same time.
const GROUPS_MAX: usize = 16;

/// A group of the source.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) listing: GroupListing,
    /// Its offsets in the source, for the partitions in question.
    pub(super) offsets: CommittedOffsets,
    /// Those of them that the target lacks.
    pub(super) missing: CommittedOffsets,
}

/// The groups of the source whose offsets are still copied.
pub(super) async fn list(source: &Admin, switched: &BTreeSet<String>) -> Result<Vec<GroupListing>> {
    let mut all = source.list_groups().await.map_err(Error::about("the groups of the source"))?;
    all.retain(|it| !switched.contains(&it.group_id));
    Ok(all)
}

/// Returns the groups with offsets in the partitions of `ends`, by name. No offset is above its end.
pub(super) async fn compare(
    clusters: Clusters<'_>,
    listed: Vec<GroupListing>,
    ends: &Offsets,
) -> (Vec<Group>, Vec<Problem>) {
    let (ends, mut waiting, mut running) =
        (Arc::new(ends.clone()), listed.into_iter(), JoinSet::new());
    let (mut groups, mut problems) = (Vec::new(), Vec::new());
    loop {
        while running.len() < GROUPS_MAX
            && let Some(listing) = waiting.next()
        {
            let (source, target) = (clusters.source.clone(), clusters.target.clone());
            let ends = Arc::clone(&ends);
            running.spawn(async move {
                let (id, clusters) =
                    (listing.group_id.clone(), Clusters { source: &source, target: &target });
                Group::read(clusters, listing, &ends).await.map_err(|error| problem(&id, error))
            });
        }
        match running.join_next().await.map(|it| it.expect("a request does not panic")) {
            Some(Ok(group)) => groups.extend((!group.offsets.is_empty()).then_some(group)),
            Some(Err(problem)) => problems.push(problem),
            None => break,
        }
    }
    groups.sort_by(|one, other| one.listing.group_id.cmp(&other.listing.group_id));
    (groups, problems)
}

pub(super) fn problem(group: &str, text: impl std::fmt::Display) -> Problem {
    Problem::general(format!("group {group}: {text}"))
}

impl Group {
    async fn read(clusters: Clusters<'_>, listing: GroupListing, ends: &Offsets) -> Result<Self> {
        let mut offsets = committed(clusters.source, &listing, finished).await?;
        offsets
            .retain(|name, it| ends.get(name).map(|end| it.offset = it.offset.min(*end)).is_some());
        let mut missing = offsets.clone();
        if !missing.is_empty() {
            let here = committed(clusters.target, &listing, stored_start).await?;
            missing.retain(|name, wanted| here.get(name) != Some(wanted));
        }
        Ok(Self { listing, offsets, missing })
    }

    pub(super) async fn commit(&self, target: &Admin) -> std::result::Result<(), Problem> {
        let id = &self.listing.group_id;
        let committed = if is_share(&self.listing) {
            let starts = self.missing.iter().map(|(name, it)| (name.clone(), it.offset)).collect();
            target.alter_share_group_offsets(id, &starts).await
        } else {
            target.alter_group_offsets(id, &self.missing).await
        };
        committed.map_err(|error| match error.code() {
            Some(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup) => {
                problem(id, "it has members in this cluster; stop them, or switch it with --force")
            }
            _ => problem(id, error),
        })
    }
}

pub(super) async fn has_members(source: &Admin, listing: &GroupListing) -> Result<bool> {
    // Kafka lists the state from 2.6 on.
    if listing.state.is_empty() {
        return Ok(!source.describe_group(&listing.group_id).await?.members.is_empty());
    }
    Ok(!["Empty", "Dead"].contains(&listing.state.as_str()))
}

fn is_share(listing: &GroupListing) -> bool {
    listing.group_type.eq_ignore_ascii_case("share")
}

/// `start` tells where a share group continues.
async fn committed(
    admin: &Admin,
    listing: &GroupListing,
    start: fn(&ShareOffset) -> Option<i64>,
) -> Result<CommittedOffsets> {
    let read = if is_share(listing) {
        admin.list_share_group_offsets(&listing.group_id).await.map(|all| {
            let starts = all.into_iter().filter_map(|it| Some((start(&it)?, it.partition)));
            starts.map(|(at, name)| (name, CommittedOffset::at(at))).collect()
        })
    } else {
        admin.list_group_offsets(&listing.group_id).await
    };
    let mut offsets = match read {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => CommittedOffsets::new(),
        read => read?,
    };
    // The leader epochs of the source mean nothing in the target.
    offsets.values_mut().for_each(|it| it.leader_epoch = None);
    Ok(offsets)
}

fn stored_start(offset: &ShareOffset) -> Option<i64> {
    offset.start_offset.filter(|start| *start >= 0)
}

/// Apache Kafka stores a start offset only with a later acknowledgement. A group without lag has
/// finished all records up to any end that was read before.
fn finished(offset: &ShareOffset) -> Option<i64> {
    stored_start(offset).map(|start| if offset.lag == Some(0) { i64::MAX } else { start })
}
