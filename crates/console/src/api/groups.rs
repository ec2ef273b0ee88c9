//! Groups: the list with the total lag, and one with its members and offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::{GroupListing, ResourceKind};
use kalda_client::{ConsumedRecord, Error, TopicPartition};
use kalda_inspect::groups::{Group, Kind, Topics, survey, survey_one};
use kalda_inspect::queue::{self, Mark};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::cluster::PATIENCE;
use super::{Call, Failure};

/// The maximum number of groups in the list whose lag is computed.
const LAGS_MAX: usize = 10_000;
/// The most failed records on the page of a group.
const FAILED_MAX: usize = 200;
/// Of their keys and values, the page shows the beginning. Its links lead to the whole records.
const CONTENT_CHARS_MAX: usize = 300;
/// The list asks for the failed records of so many queues.
const QUEUES_MAX: usize = 50;

/// `GET /api/groups`: all groups, or those whose name has all words of `search`, or those that read
/// `topic`. Their lag is then that in the topic.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Failure> {
    let search = call.parameters.text("search").unwrap_or_default().to_lowercase();
    let topic = call.parameters.text("topic").filter(|topic| !topic.is_empty());
    let mut matches = 0;
    let is_wanted = |group: &GroupListing| {
        let id = group.group_id.to_lowercase();
        let is_match = search.split_whitespace().all(|word| id.contains(word));
        matches += usize::from(is_match);
        is_match && matches <= LAGS_MAX
    };
    let admin = call.admin().with_timeout(PATIENCE);
    let found = survey(&admin, is_wanted, topic.map_or(Topics::OfGroups, Topics::One)).await?;
    let mut queues = JoinSet::new();
    for group in found
        .groups
        .iter()
        .filter(|group| group.kind() == Kind::Share && group.gap.is_none())
        .take(QUEUES_MAX)
    {
        let (admin, id) = (admin.clone(), group.id().to_owned());
        queues.spawn_local(async move {
            Some((queue::failed(&admin, &id, Duration::ZERO).await.ok()?, id))
        });
    }
    let failed = queues
        .join_all()
        .await
        .into_iter()
        .flatten()
        .map(|(failed, id)| (id, failed.count() + failed.forgotten()));
    let failed = BTreeMap::from_iter(failed);
    let may_read =
        |group: &&Group| topic.is_none() || !group.positions.is_empty() || group.gap.is_some();
    let rows = found.groups.iter().filter(may_read).map(|group| {
        let known = group.positions.iter().filter_map(|it| Some((&it.partition, it.unread.as_ref().ok()?)));
        let worst = known.filter(|(_, unread)| unread.lag > 0).max_by_key(|(_, unread)| unread.lag);
        let mut row = summary(group);
        row["failed"] = json!(failed.get(group.id()));
row["type"] = json!(group.listing.group_type);
        row["members"] = json!(group.members.as_ref().map(Vec::len));
        row["worst"] = json!(worst.map(|(at, unread)| {
            json!({ "topic": &*at.topic, "partition": at.partition, "offset": unread.offsets.start })
        }));
        row
    });
    Ok(
        json!({ "groups": Vec::from_iter(rows), "gaps": found.gaps, "isLagComplete": matches <= LAGS_MAX }),
    )
}

/// What the list and the page of a group have in common.
fn summary(group: &Group) -> Value {
    let lag = group.lag();
    json!({
        "id": group.id(),
        "state": group.listing.state,
        "hasLag": group.kind() != Kind::Other,
        "lag": lag.exact(),
        "lagAtLeast": lag.at_least,
        "whyUnknown": group.why_unknown(),
    })
}

/// `GET /api/groups/{group}/failed`: the failed records of a share group.
pub(super) async fn failed(call: &Call<'_>, group: &str) -> Result<Value, Failure> {
    let mut failed = queue::failed(&call.admin().with_timeout(PATIENCE), group, PATIENCE).await?;
    let each = |(at, mark): (_, Mark)| {
        (mark.first..=mark.last)
            .map(move |offset| (at, Mark { first: offset, last: offset, ..mark }))
    };
    let (mut shown, mut contents) = (queue::Failed::default(), BTreeMap::new());
    for (at, mark) in failed.marks().flat_map(each).take(FAILED_MAX) {
        shown.partitions.entry(TopicPartition::clone(at)).or_default().set(mark);
    }
    let (schemas, _place) = (call.schemas(), call.take_scan()?);
    let keep = |record: ConsumedRecord, _| {
        let content = queue::content(&record, &schemas).map(|text| text.map(shortened));
        contents.insert((record.partition, record.offset.0), content);
        true
    };
    // A user who may not read a topic still sees its offsets.
    let why_unread =
        match timeout(PATIENCE, shown.read(&call.account.client, ("", &schemas), keep)).await {
            Ok(Ok(gaps)) => gaps.first().map(ToString::to_string),
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the brokers have not sent them in time".to_owned()),
        };
    let reasons = shown.reasons(&call.admin().with_timeout(PATIENCE), group).await;
    let records = failed.marks().flat_map(each).take(FAILED_MAX).map(|(at, mark)| {
        let content = contents
            .remove(&(at.clone(), mark.first))
            .map(|[key, value]| json!({ "key": key, "value": value }));
        json!({
            "topic": &*at.topic, "partition": at.partition, "offset": mark.first,
            "attempts": mark.deliveries, "failedAt": mark.at_ms, "content": content,
            "reason": reasons.get(at).and_then(|all| all.reason(mark.first)),
        })
    });
    let (records, gaps) = (Vec::from_iter(records), std::mem::take(&mut failed.gaps));
    Ok(
        json!({ "count": failed.count() + failed.forgotten(), "records": records, "gaps": gaps, "whyUnread": why_unread }),
    )
}

/// `GET /api/queues`: all share groups with the counts of their jobs.
pub(super) async fn queues(call: &Call<'_>) -> Result<Value, Failure> {
    Ok(json!(queue::summaries(&call.admin().with_timeout(PATIENCE), Duration::ZERO).await?))
}

fn shortened(text: String) -> String {
    match text.char_indices().nth(CONTENT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// `GET /api/groups/{group}`
pub(super) async fn describe(call: &Call<'_>, group: &str) -> Result<Value, Failure> {
    let admin = call.admin().with_timeout(PATIENCE);
    let found = survey_one(&admin, group).await?;
    let Some(own) = found.groups.first() else {
        if !found.gaps.is_empty() {
            return Err(Error::Timeout(format!(
                "the state of this group is unknown: {}",
                found.gaps.join("; ")
            ))
            .into());
        }
        return Err(Failure::missing("there is no such group, or you may not describe it"));
    };
    let owners = own.owners();
    let partitions = own.positions.iter().map(|position| {
        let (at, unread) = (&position.partition, position.unread.as_ref());
        json!({
            "topic": &*at.topic,
            "partition": at.partition,
            "offset": position.offset,
            "next": unread.ok().map(|unread| unread.offsets.start),
            "end": position.end(),
            "lag": position.lag(),
            "whyUnknown": unread.err().map(ToString::to_string),
            "member": owners.get(at).filter(|_| own.kind() != Kind::Share).map(|member| &member.member_id),
        })
    });
    let members = own.members.as_ref().ok_or_else(|| {
        Error::Timeout(format!(
            "the members of this group are unknown: {}",
            own.why_unknown().unwrap_or_default()
        ))
    })?;
    let members = members.iter().map(|member| {
        json!({
            "id": member.member_id,
            "instance": member.instance_id,
            "client": member.client_id,
            "host": member.host.trim_start_matches('/'),
            "partitions": member.assignment.len(),
        })
    });
    let mut page = summary(own);
    page["type"] = json!(match own.kind() {
        Kind::Consumer | Kind::Other => "consumer",
        Kind::Share => "share",
        Kind::Streams => "streams",
    });
    page["assignor"] = json!(own.assignor);
    page["coordinator"] = json!(own.coordinator.0);
    page["members"] = members.collect();
    page["partitions"] = partitions.collect();
    let allowed = admin.allowed_operations(ResourceKind::Group, group).await?;
    page["allowed"] = allowed.iter().map(|operation| operation.name()).collect();
    Ok(page)
}
