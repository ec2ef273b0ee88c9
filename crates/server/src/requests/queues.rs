//! The calls for the jobs of a share group.

use std::time::Duration;

use kalda_coordinator::share::ShareKeyOf;
use kalda_extensions::calls::queue::{Query, Reply, Step};
use kalda_metadata::Level;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_security::Operation;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::broker::Broker;
use super::changes::offsets;
use super::dispatch::RequestContext;
use crate::coordinators::runtime::remote;
use crate::coordinators::shares::stores_marks;

/// How long a move of a group waits for the leader of one of its partitions.
const RELOAD_WAIT: Duration = Duration::from_secs(2);

/// A change needs the rights of AlterShareGroupOffsets.
pub(super) async fn serve(cx: &RequestContext, query: Query) -> Result<String, ErrorCode> {
    let Query { group, topic, partition, step } = query;
    let is_look = matches!(step, Step::List | Step::Count);
    if step != Step::Reload {
        // A reason may quote its job.
        cx.access().group(
            if is_look || step == Step::Explain { Operation::Describe } else { Operation::Read },
            &group,
        )?;
        cx.access().topic(if is_look { Operation::Describe } else { Operation::Read }, &topic)?;
    }
    let (coordinators, image) = (&cx.broker.coordinators, cx.broker.node.image());
    // Another broker may be the share coordinator, and would store no mark.
    if !stores_marks(&image) {
        return Ok(String::new());
    }
    let served = async {
        let topic_id = image.topics.by_name(&topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.id;
        let (key, partitions) = (
            ShareKeyOf { group: group.clone(), topic_id, partition },
            &coordinators.share_groups.partitions,
        );
        if step == Step::Reload {
            partitions.reload(&key);
            return Ok(Value::Null);
        }
        partitions.open(coordinators, &key).await?.serve(coordinators, &step).await
    };
    let reply: Reply<Value> = served.await.map_err(ErrorCode::code);
    let ranges = |ranges: &[(i64, i64)]| {
        ranges
            .iter()
            .map(|(first, last)| last.saturating_sub(*first).saturating_add(1))
            .fold(0, i64::saturating_add)
    };
    let done = match (&step, &reply) {
        (Step::Retry(some), Ok(_)) => Some(("retried", ranges(some), "failed ")),
        (Step::Drop(some), Ok(_)) => Some(("dropped", ranges(some), "failed ")),
        (Step::Cancel(_), Ok(cancelled)) => {
            cancelled["ended"].as_i64().map(|count| ("cancelled", count, ""))
        }
        _ => None,
    };
    if let Some((verb, count @ 1.., which)) = done {
        offsets::note_text(
            cx,
            &format!("{verb} {count} {which}job(s) of the queue {group} in {topic}-{partition}"),
        )
        .await;
    }
    Ok(json!(reply).to_string())
}

/// Makes the leader of a partition read the state of a group again. Workers without a session keep it open, and no
/// empty group tells of them. If the call fails, the leader notices the change at its next write.
pub(super) async fn reload(broker: &Broker, key: ShareKeyOf) {
    let image = broker.node.image();
    let Some(topic) = image.topics.by_id(key.topic_id) else { return };
    let Some(leader) = image.source_of(topic).partitions.get(&key.partition).map(|it| it.leader)
    else {
        return;
    };
    if leader == broker.node.id {
        return broker.coordinators.share_groups.partitions.reload(&key);
    }
    if image.brokers.get(&leader).is_some_and(|it| it.level() >= Level::RELEASE_0_3) {
        let query = Query {
            group: key.group,
            topic: topic.name.to_string(),
            partition: key.partition,
            step: Step::Reload,
        };
        let request = DescribeClusterRequest { kalda_query: query.text(), ..Default::default() };
        let _fenced_later =
            timeout(RELOAD_WAIT, remote::ask(&broker.cluster, leader, &request)).await;
    }
}
