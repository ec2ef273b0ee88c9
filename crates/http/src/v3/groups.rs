//! Consumer groups, their members and their lag in v3.

use std::collections::BTreeMap;

use kalda_client::admin::{GroupDescription, GroupMember};
use kalda_client::{Error, TopicPartition};
use kalda_inspect::groups::survey_one;
use serde_json::Value;

use super::topics::place;
use super::{Resource, list_or_one, missing};
use crate::call::{Call, Reply};
use crate::failure::{Failure, code};
use crate::json::ok;

const GROUP: &str = "KafkaConsumerGroup";
const CONSUMER: &str = "KafkaConsumer";
const LAG: &str = "KafkaConsumerLag";
const BY_PARTITION: &[(&str, &str)] = &[("topic", "topic_name"), ("partition", "partition_id")];

/// A partition that the group reads.
struct Lag<'a> {
    at: TopicPartition,
    /// Without a commit, the first offset.
    committed: i64,
    end: i64,
    records: i64,
    owner: Option<&'a GroupMember>,
}

pub(crate) async fn groups(call: Call<'_>) -> Reply {
    let mut listed = match call.named("group") {
        Some(group) => Vec::from_iter(call.admin().find_group(group).await?),
        None => call.admin().list_groups().await?,
    };
    listed.retain(|it| it.is_of_consumers());
    if listed.is_empty() && call.named("group").is_some() {
        // Tells a missing group from a missing right.
        describe(&call, call.name("group")).await?;
    }
    let mut data = Vec::new();
    for listing in listed {
        let (resource, group) = match describe(&call, &listing.group_id).await {
            Err(failure) if failure.status().is_client_error() && call.named("group").is_none() => {
                continue;
            }
            described => described?,
        };
        let is_mixed =
            group.epochs.is_some() && group.members.iter().any(|it| it.is_upgraded == Some(false));
        let fields = vec![
            ("consumer_group_id", group.group_id.into()),
            ("is_simple", listing.protocol_type.is_empty().into()),
            ("partition_assignor", group.assignor.into()),
            ("state", group.state.replace("Rebalance", "_Rebalance").to_uppercase().into()),
            ("type", if group.epochs.is_some() { "CONSUMER" } else { "CLASSIC" }.into()),
            ("is_mixed_consumer_group", is_mixed.into()),
            ("coordinator", Resource::cluster(&call).child("broker", &group.coordinator.id).link()),
            ("consumers", resource.link_to("consumers")),
            ("lag_summary", resource.link_to("lag-summary")),
        ];
        data.push(resource.object(GROUP, fields));
    }
    list_or_one(&call, GROUP, &[("group", "consumer_group_id")], data)
}

pub(crate) async fn consumers(call: Call<'_>) -> Reply {
    let (resource, group) = describe(&call, call.name("group")).await?;
    let data = group.members.iter().map(|member| {
        let consumer = resource.child("consumer", &member.member_id);
        let mut fields = member_fields(&group, Some(member));
        fields.push(("assignments", consumer.link_to("assignments")));
        consumer.object(CONSUMER, fields)
    });
    list_or_one(&call, CONSUMER, &[("consumer", "consumer_id")], data.collect())
}

pub(crate) async fn assignments(call: Call<'_>) -> Reply {
    const KIND: &str = "KafkaConsumerAssignment";
    let (resource, group) = describe(&call, call.name("group")).await?;
    let member = group.members.iter().find(|it| it.member_id == call.name("consumer"));
    let member = member.ok_or_else(|| missing(CONSUMER))?;
    let consumer = resource.child("consumer", &member.member_id);
    let data = member.assignment.iter().map(|TopicPartition { topic, partition }| {
        let mut fields = place(topic, *partition);
        fields.extend([
            ("consumer_group_id", group.group_id.as_str().into()),
            ("consumer_id", member.member_id.as_str().into()),
            ("partition", Resource::cluster(&call).partition(topic, *partition).link()),
            ("lag", resource.child("lag", topic).child("partition", partition).link()),
        ]);
        consumer.child("assignment", topic).child("partition", partition).object(KIND, fields)
    });
    list_or_one(&call, KIND, BY_PARTITION, data.collect())
}

pub(crate) async fn lags(call: Call<'_>) -> Reply {
    let (resource, group) = describe(&call, call.name("group")).await?;
    let data = measure(&call, &group).await?.into_iter().map(|lag| {
        let mut fields = member_fields(&group, lag.owner);
        fields.extend(place(&lag.at.topic, lag.at.partition));
        fields.extend([
            ("current_offset", lag.committed.into()),
            ("log_end_offset", lag.end.into()),
            ("lag", lag.records.into()),
        ]);
        resource
            .child("lag", &lag.at.topic)
            .child("partition", &lag.at.partition)
            .object(LAG, fields)
    });
    list_or_one(&call, LAG, BY_PARTITION, data.collect())
}

pub(crate) async fn lag_summary(call: Call<'_>) -> Reply {
    let (resource, group) = describe(&call, call.name("group")).await?;
    let lags = measure(&call, &group).await?;
    let max = lags.iter().max_by_key(|lag| lag.records);
    let max = max.ok_or_else(|| Failure::new(code::NOT_FOUND, "The group has no offsets."))?;
    let member_id = max.owner.map_or("", |it| &it.member_id);
    let fields = vec![
        ("consumer_group_id", group.group_id.as_str().into()),
        ("max_lag_consumer_id", member_id.into()),
        ("max_lag_instance_id", max.owner.and_then(|it| it.instance_id.clone()).into()),
        ("max_lag_client_id", max.owner.map_or("", |it| &it.client_id).into()),
        ("max_lag_topic_name", (*max.at.topic).into()),
        ("max_lag_partition_id", max.at.partition.into()),
        ("max_lag", max.records.into()),
        ("total_lag", lags.iter().map(|lag| lag.records).fold(0, i64::saturating_add).into()),
        ("max_lag_consumer", resource.child("consumer", &member_id).link()),
        (
            "max_lag_partition",
            Resource::cluster(&call).partition(&max.at.topic, max.at.partition).link(),
        ),
    ];
    ok(&resource.part("lag-summary").object("KafkaConsumerGroupLagSummary", fields))
}

async fn describe(call: &Call<'_>, id: &str) -> Result<(Resource, GroupDescription), Failure> {
    let group = call.admin().describe_group(id).await?;
    Ok((Resource::cluster(call).child("consumer-group", &id), group))
}

async fn measure<'a>(
    call: &Call<'_>,
    group: &'a GroupDescription,
) -> Result<Vec<Lag<'a>>, Failure> {
    let found = survey_one(&call.admin(), &group.group_id).await?;
    // The format of the response has no value for an unknown lag.
    let unknown = |why: String| Failure::from(Error::Timeout(format!("The lag is unknown: {why}")));
    let Some(own) = found.groups.first() else {
        return if found.gaps.is_empty() {
            Ok(Vec::new())
        } else {
            Err(unknown(found.gaps.join("; ")))
        };
    };
    if let Some(error) = &own.gap {
        return Err(error.clone().into());
    }
    if let Some(why) = own.why_unknown() {
        return Err(unknown(why));
    }
    let owners = group.members.iter().flat_map(|it| it.assignment.iter().map(move |at| (at, it)));
    let owners: BTreeMap<_, _> = owners.collect();
    let lags = own.positions.iter().filter_map(|position| {
        let (at, unread) = (position.partition.clone(), position.unread.as_ref().ok()?);
        let committed = position.offset.unwrap_or(unread.offsets.start);
        Some(Lag {
            owner: owners.get(&at).copied(),
            at,
            committed,
            end: unread.offsets.end,
            records: unread.lag,
        })
    });
    Ok(lags.collect())
}

fn member_fields(
    group: &GroupDescription,
    member: Option<&GroupMember>,
) -> Vec<(&'static str, Value)> {
    vec![
        ("consumer_group_id", group.group_id.as_str().into()),
        ("consumer_id", member.map_or("", |it| &it.member_id).into()),
        ("instance_id", member.and_then(|it| it.instance_id.clone()).into()),
        ("client_id", member.map_or("", |it| &it.client_id).into()),
    ]
}
