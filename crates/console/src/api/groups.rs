//! Groups: the list with the total lag, and one with its members and offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::{
    GroupDescription, GroupListing, GroupMember, ResourceKind, ShareGroupDescription,
    StreamsGroupDescription,
};
use kalda_client::{Admin, Error, OffsetSpec};
use kalda_model::TopicPartition;
use kalda_protocol::ErrorCode;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{Call, Failure};

/// The maximum number of groups in the list whose lag is computed.
const LAGS_MAX: usize = 10_000;
/// How long the list waits for the numbers of members, and how many groups it describes at a time.
const MEMBERS_TIME: Duration = Duration::from_secs(2);
const MEMBERS_AT_ONCE: usize = 32;

/// `GET /api/groups`: all groups, or those whose name has all words of `search`, or those with offsets in
/// `topic`. Their lag is then that in the topic.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let admin = call.admin();
    let search = call.parameters.text("search").unwrap_or_default().to_lowercase();
    let topic = call.parameters.text("topic");
    let mut groups = admin.list_groups().await?;
    groups.retain(|it| {
        search.split_whitespace().all(|word| it.group_id.to_lowercase().contains(word))
    });
    let lags = lags(&admin, &groups[..groups.len().min(LAGS_MAX)], topic).await?;
    let is_lag_complete = groups.len() <= LAGS_MAX;
    groups.retain(|it| {
        topic.is_none() || lags.get(&it.group_id).is_some_and(|lags| !lags.is_empty())
    });
    let members = member_counts(&admin, &groups).await;
    let rows = groups.iter().map(|group| {
        let lags = lags.get(&group.group_id);
        let behind = lags.into_iter().flatten().filter(|it| it.lag > 0);
        json!({
            "id": group.group_id,
            "members": members.get(&group.group_id),
            "state": group.state,
            "type": group.group_type,
            "isOfConsumers": group.is_of_consumers(),
            "lag": kalda_inspect::lag::total(lags.into_iter().flatten().map(|it| it.lag)),
            "worst": behind.max_by_key(|it| it.lag).map(|it| {
                json!({ "topic": &*it.at.topic, "partition": it.at.partition, "offset": it.offset })
            }),
        })
    });
    // The page must not take the rest for groups without a lag.
    Ok(json!({ "groups": rows.collect::<Vec<_>>(), "isLagComplete": is_lag_complete }))
}

/// Leaves out the groups that the user may not describe, and those whose coordinator is too slow.
async fn member_counts(admin: &Admin, groups: &[GroupListing]) -> BTreeMap<String, usize> {
    let (empty, active): (Vec<_>, Vec<_>) = groups.iter().partition(|it| it.state == "Empty");
    let mut counts = BTreeMap::from_iter(empty.iter().map(|it| (it.group_id.clone(), 0)));
    let count = async {
        let (mut waiting, mut running) = (active.into_iter(), JoinSet::new());
        loop {
            for group in waiting.by_ref().take(MEMBERS_AT_ONCE - running.len()) {
                running.spawn(member_count(admin.clone(), group.clone()));
            }
            let Some(counted) = running.join_next().await else { break };
            counts.extend(counted.ok().flatten());
        }
    };
    let _incomplete = tokio::time::timeout(MEMBERS_TIME, count).await;
    counts
}

async fn member_count(admin: Admin, group: GroupListing) -> Option<(String, usize)> {
    let id = group.group_id;
    let count = match &*group.group_type.to_lowercase() {
        "consumer" => admin.describe_group(&id).await.ok()?.members.len(),
        "share" => admin.describe_share_group(&id).await.ok()?.members.len(),
        "streams" => admin.describe_streams_group(&id).await.ok()?.group.members.len(),
        _ => admin.describe_classic_group(&id).await.ok()?.members.len(),
    };
    Some((id, count))
}

/// Where a group is in a partition.
struct Position {
    at: TopicPartition,
    offset: i64,
    lag: i64,
}

/// The positions of each group. Groups that the user may not read are left out.
async fn lags(
    admin: &Admin,
    groups: &[GroupListing],
    topic: Option<&str>,
) -> Result<BTreeMap<String, Vec<Position>>, Failure> {
    let is_wanted = |at: &TopicPartition| topic.is_none_or(|topic| &*at.topic == topic);
    let is = |group: &GroupListing, kind: &str| group.group_type.eq_ignore_ascii_case(kind);
    let committing = groups.iter().filter(|it| it.is_of_consumers() || is(it, "streams"));
    let ids: Vec<String> = committing.map(|group| group.group_id.clone()).collect();
    let committed = admin.list_offsets_of_groups(&ids).await;
    let read = committed.values().flatten().flat_map(|offsets| offsets.keys());
    let ends = ends(admin, read.filter(|at| is_wanted(at)).cloned()).await?;
    let mut all = BTreeMap::new();
    for (id, offsets) in committed {
        let Ok(offsets) = offsets else { continue };
        let positions = offsets.into_iter().filter_map(|(at, offset)| {
            Some(Position { lag: (ends.get(&at)? - offset).max(0), at, offset })
        });
        all.insert(id, positions.collect());
    }
    // A share group knows its lag.
    for group in groups.iter().filter(|it| is(it, "share")) {
        let Ok(offsets) = admin.list_share_group_offsets(&group.group_id).await else { continue };
        let positions =
            offsets.into_iter().filter(|it| is_wanted(&it.partition)).filter_map(|it| {
                Some(Position { offset: it.start_offset?, lag: it.lag?, at: it.partition })
            });
        all.insert(group.group_id.clone(), positions.collect());
    }
    Ok(all)
}

/// The ends of partitions. Those of deleted topics are left out.
pub(super) async fn ends(
    admin: &Admin,
    partitions: impl Iterator<Item = TopicPartition>,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let specs: BTreeMap<_, _> = partitions.map(|at| (at, OffsetSpec::Latest)).collect();
    if specs.is_empty() {
        return Ok(BTreeMap::new());
    }
    let listed = admin.list_offsets(&specs).await?;
    let end = |(at, listed): (_, kalda_client::Result<kalda_client::ListedOffset>)| {
        Some((at, listed.ok()?.offset?.0))
    };
    Ok(listed.into_iter().filter_map(end).collect())
}

/// `POST /api/groups/{group}/delete`, for a group of any kind.
pub(super) async fn delete(call: &Call<'_>, group: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    match call.admin().delete_group(group).await {
        Err(Error::Api { code: ErrorCode::NonEmptyGroup, .. }) => {
            Err(Failure::conflict("the group has members; stop them first".to_owned()))
        }
        deleted => Ok(deleted.map(|()| json!({}))?),
    }
}

/// `GET /api/groups/{group}`
pub(super) async fn describe(call: &Call<'_>, group: &str) -> Result<Value, Failure> {
    let admin = call.admin();
    let mut described = describe_any(&admin, group).await?;
    let allowed = admin.allowed_operations(ResourceKind::Group, group).await?;
    described["allowed"] = allowed.iter().map(|operation| operation.name()).collect();
    Ok(described)
}

async fn describe_any(admin: &Admin, group: &str) -> Result<Value, Failure> {
    let mut group_type = "consumer";
    let described = match admin.describe_group(group).await {
        Ok(described) => Some(described),
        Err(Error::Api { code: ErrorCode::GroupIdNotFound, .. }) => {
            match admin.describe_share_group(group).await {
                Ok(shared) => return describe_shared(admin, &shared).await,
                // Committed offsets can exist without members.
                Err(_) => admin.describe_streams_group(group).await.ok().map(|described| {
                    group_type = "streams";
                    as_consumers(described)
                }),
            }
        }
        Err(error) => return Err(error.into()),
    };
    let offsets = admin.list_group_offsets(group).await?;
    let members = described.iter().flat_map(|group| &group.members);
    let owners: BTreeMap<&TopicPartition, &str> = members
        .clone()
        .flat_map(|member| member.assignment.iter().map(|at| (at, member.member_id.as_str())))
        .collect();
    let all: BTreeSet<&TopicPartition> = offsets.keys().chain(owners.keys().copied()).collect();
    let ends = ends(admin, all.iter().copied().cloned()).await?;
    let partitions = all.iter().map(|at| {
        let (offset, end) = (offsets.get(*at).map(|it| it.offset), ends.get(*at).copied());
        json!({
            "topic": at.topic.to_string(),
            "partition": at.partition,
            "offset": offset,
            "end": end,
            "lag": offset.zip(end).map(|(offset, end)| (end - offset).max(0)),
            "member": owners.get(*at),
        })
    });
    let partitions: Vec<Value> = partitions.collect();
    let members = members.map(|member| {
        json!({
            "id": member.member_id,
            "instance": member.instance_id,
            "client": member.client_id,
            "host": member.host.trim_start_matches('/'),
            "partitions": member.assignment.len(),
        })
    });
    Ok(json!({
        "id": group,
        "type": group_type,
        "state": described.as_ref().map_or("Dead", |group| group.state.as_str()),
        "assignor": described.as_ref().map(|group| group.assignor.as_str()),
        "coordinator": described.as_ref().map(|group| group.coordinator.id.0),
        "members": members.collect::<Vec<_>>(),
        "partitions": partitions,
    }))
}

/// A streams group: its members have the partitions of their tasks.
fn as_consumers(described: StreamsGroupDescription) -> GroupDescription {
    let members = described.group.members.iter().map(|member| GroupMember {
        member_id: member.member_id.clone(),
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        host: member.client_host.clone(),
        assignment: described.partitions_of(member).into_iter().collect(),
        epoch: Some(member.member_epoch),
        target_assignment: Vec::new(),
        is_upgraded: None,
    });
    GroupDescription {
        members: members.collect(),
        group_id: described.group.group_id,
        state: described.group.group_state,
        assignor: described.group.assignor_name.unwrap_or_default(),
        coordinator: described.coordinator,
        epochs: None,
    }
}

/// A share group: its members take records from the same partitions.
async fn describe_shared(admin: &Admin, group: &ShareGroupDescription) -> Result<Value, Failure> {
    let partitions = admin.list_share_group_offsets(&group.group_id).await?;
    let partitions = partitions.iter().map(|it| {
        json!({
            "topic": it.partition.topic.to_string(),
            "partition": it.partition.partition,
            "offset": it.start_offset,
            "lag": it.lag,
        })
    });
    let members = group.members.iter().map(|member| {
        json!({
            "id": member.member_id,
            "client": member.client_id,
            "host": member.host.trim_start_matches('/'),
            "partitions": member.assignment.len(),
        })
    });
    Ok(json!({
        "id": group.group_id,
        "type": "share",
        "state": group.state,
        "coordinator": group.coordinator.id.0,
        "members": members.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
    }))
}
