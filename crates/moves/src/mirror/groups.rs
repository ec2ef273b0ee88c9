//! Compares the offsets of groups in both clusters, and commits those of the source in the target.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_client::admin::{GroupListing, ShareOffset};
use kalda_client::{Admin, CommittedOffset, CommittedOffsets, ErrorCode, TopicPartition};
use kalda_extensions::state::queue::Progress;
use kalda_model::CollectTree as _;
use tokio::task::JoinSet;

use super::topics::TargetTopics;
use super::{Clusters, Problem};
use crate::leaders::Offsets;
use crate::manifest::OFFSETS_TOPIC;
use crate::{Error, Notes, Result, coordinators};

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
    /// Its offsets in the target.
    here: CommittedOffsets,
    /// What a share group has done in the source beyond its offsets.
    progress: Progresses,
}

type Progresses = BTreeMap<TopicPartition, Progress>;

/// The offsets that the broker with the duty has seen in the source, by group.
#[derive(Default)]
pub(super) struct Seen(BTreeMap<String, SeenGroup>);

struct SeenGroup {
    listing: GroupListing,
    last: CommittedOffsets,
    /// The mirror has committed no higher offset.
    highest: Offsets,
}

/// Offsets that the source has deleted, and that no consumer has moved in the target.
pub(super) struct Deleted {
    pub(super) listing: GroupListing,
    pub(super) partitions: Vec<TopicPartition>,
}

/// All groups of the source whose offsets are still copied.
pub(super) async fn list(source: &Admin, switched: &BTreeSet<String>) -> Result<Vec<GroupListing>> {
    let mut all = coordinators::groups(source).await?;
    all.retain(|it| !switched.contains(&it.group_id));
    Ok(all)
}

/// Warns if [`list`] cannot tell whether it has all groups.
pub(super) async fn note_unchecked(source: &Admin, notes: Notes<'_>) -> Result<()> {
    if coordinators::are_hidden(source).await? {
        notes(format!(
            "The login may not describe {OFFSETS_TOPIC} in the source. If a coordinator is down there, its groups are left out \
             without an error. Give the login Describe on that topic."
        ));
    }
    Ok(())
}

/// As [`list`], but only the groups whose coordinator is up. A missing coordinator must not stop the other copies.
pub(super) async fn list_available(
    source: &Admin,
    switched: &BTreeSet<String>,
) -> Result<Vec<GroupListing>> {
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
        let (mut offsets, all) = committed(clusters.source, &listing, ShareStart::Next).await?;
        offsets
            .retain(|name, it| ends.get(name).map(|end| it.offset = it.offset.min(*end)).is_some());
        // The leader epochs of the source mean nothing in the target.
        offsets.values_mut().for_each(|it| it.leader_epoch = None);
        let cut = |(name, progress): (TopicPartition, Progress)| {
            ends.get(&name).map(|end| (name, progress.until(*end)))
        };
        let progress: Progresses = all.into_iter().filter_map(cut).collect_tree();
        let (mut missing, mut here) = (offsets.clone(), CommittedOffsets::new());
        if !missing.is_empty() {
            let progress_here;
            (here, progress_here) =
                committed(clusters.target, &listing, ShareStart::Stored).await?;
            let lacks_progress =
                |name: &TopicPartition| match (progress.get(name), progress_here.get(name)) {
                    (Some(wanted), Some(found)) => wanted != found,
                    // Apache Kafka stores only the offset. The group may repeat records, but must lose none.
                    (Some(wanted), None) => {
                        wanted.marks.failed().next().is_some() || wanted.marks.forgotten > 0
                    }
                    (None, _) => false,
                };
            missing.retain(|name, wanted| {
                here.get(name)
                    .is_none_or(|it| (it.offset, &it.metadata) != (wanted.offset, &wanted.metadata))
                    || lacks_progress(name)
            });
        }
        Ok(Self { listing, offsets, missing, here, progress })
    }

    pub(super) async fn commit(&self, target: &Admin) -> std::result::Result<(), Problem> {
        let id = &self.listing.group_id;
        let committed = if is_share(&self.listing) {
            let encoded =
                |name| self.progress.get(name).map(Progress::encode).unwrap_or_default().into();
            let starts = self
                .missing
                .iter()
                .map(|(name, start)| (name.clone(), (start.offset, encoded(name))));
            target.alter_share_group_progress(id, &starts.collect_tree()).await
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

impl Seen {
    pub(super) fn add(&mut self, group: &Group) {
        let seen = self.0.entry(group.listing.group_id.clone()).or_insert_with(|| {
            let (last, highest) = Default::default();
            SeenGroup { listing: group.listing.clone(), last, highest }
        });
        for (name, wanted) in &group.offsets {
            // Another broker may have copied it. Only consumers commit a leader epoch.
            let copied = group.here.get(name).filter(|it| it.leader_epoch.is_none());
            let highest =
                seen.highest.entry(name.clone()).or_insert(copied.map_or(0, |it| it.offset));
            *highest = wanted.offset.max(*highest);
            seen.last.insert(name.clone(), wanted.clone());
        }
    }

    /// Fails if a commit would undo the work of consumers in the target. The group must have been added.
    pub(super) fn check(&self, group: &Group) -> std::result::Result<(), Problem> {
        let id = &group.listing.group_id;
        let is_ahead =
            |name| group.here.get(name).map(|it| &it.offset) > self.0[id].highest.get(name);
        match group.missing.keys().any(is_ahead) {
            true => Err(problem(
                id,
                "it has come further here than in the source; keep that with `kalda mirror switch --force --group`, or delete the group here",
            )),
            false => Ok(()),
        }
    }

    /// Forgets the offsets that the sorted `groups` lack. Returns those that the source confirms as deleted.
    pub(super) async fn take_deleted(
        &mut self,
        clusters: Clusters<'_>,
        groups: &[Group],
    ) -> Vec<Deleted> {
        let mut deleted = Vec::new();
        for (id, seen) in &mut self.0 {
            let now =
                groups.binary_search_by(|it| it.listing.group_id.cmp(id)).map(|at| &groups[at]);
            let stays = |name: &TopicPartition| now.is_ok_and(|it| it.offsets.contains_key(name));
            let mut gone = seen.last.clone();
            gone.retain(|name, _| !stays(name));
            if gone.is_empty() {
                continue;
            }
            let read = |admin| committed(admin, &seen.listing, ShareStart::Stored);
            let (Ok((there, _)), Ok((here, _))) =
                (read(clusters.source).await, read(clusters.target).await)
            else {
                continue;
            };
            seen.last.retain(|name, _| stays(name));
            gone.retain(|name, last| !there.contains_key(name) && here.get(name) == Some(last));
            if !gone.is_empty() && !is_share(&seen.listing) {
                deleted.push(Deleted {
                    listing: seen.listing.clone(),
                    partitions: gone.into_keys().collect(),
                });
            }
        }
        self.0.retain(|_, seen| !seen.last.is_empty());
        deleted
    }
}

/// Names the groups with offsets in mirrored topics that only the target has. They may be its own, so they stay.
pub(super) async fn note_own(clusters: Clusters<'_>, here: &TargetTopics, notes: Notes<'_>) {
    let listed = list(clusters.target, &here.progress.switched_groups).await.unwrap_or_default();
    let all = here.unswitched().flat_map(super::requests::partitions).map(|it| (it, i64::MAX));
    let back = Clusters { source: clusters.target, target: clusters.source };
    let mut own = compare(back, listed, &all.collect_tree()).await.0;
    own.retain(|group| group.offsets.keys().any(|name| !group.here.contains_key(name)));
    if !own.is_empty() {
        let names = Vec::from_iter(own.into_iter().map(|it| it.listing.group_id)).join(", ");
        notes(format!(
            "These groups have offsets here that the source lacks, and keep them: {names}."
        ));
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

/// Which offset of a share group counts.
#[derive(Clone, Copy)]
enum ShareStart {
    /// Where the group would continue, even if it has acknowledged nothing.
    Next,
    /// What acknowledgements or a reset have stored. A member that has only polled has done no work to keep.
    Stored,
}

async fn committed(
    admin: &Admin,
    listing: &GroupListing,
    which: ShareStart,
) -> Result<(CommittedOffsets, Progresses)> {
    let read = async {
        let (id, mut progresses) = (&listing.group_id, Progresses::new());
        if !is_share(listing) {
            return Ok((admin.list_group_offsets(id).await?, progresses));
        }
        let mut offsets = CommittedOffsets::new();
        if matches!(which, ShareStart::Stored) {
            let stored = admin.list_share_group_offsets(id).await?.into_iter();
            offsets.extend(stored.filter_map(|found| {
                Some((found.partition, CommittedOffset::at(found.start_offset?)))
            }));
        }
        for (ShareOffset { partition, start_offset, lag, .. }, progress) in
            admin.list_share_group_progress(id).await?
        {
            let progress = Progress::decode(&progress);
            if let (ShareStart::Next, Some(start)) = (which, start_offset) {
                // Apache Kafka stores a start offset only with a later acknowledgement. A group without lag has
                // finished all records up to any end that was read before.
                let start = if lag == Some(0) && progress.is_none() { i64::MAX } else { start };
                offsets.insert(partition.clone(), CommittedOffset::at(start));
            }
            progresses.extend(progress.map(|progress| (partition, progress)));
        }
        Ok::<_, kalda_client::Error>((offsets, progresses))
    };
    match read.await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Default::default()),
        read => Ok(read?),
    }
}
