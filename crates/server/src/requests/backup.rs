//! Responds to the queries of backups, mirrors and shrinks.

mod erasures;
mod schedule;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kalda_metadata::{Image, shrink};
use kalda_model::CollectTree as _;
use kalda_moves::query::{Creations, Credential, Facts, Leadership, Query};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::allocate_producer_ids::AllocateProducerIdsRequest;
use kalda_storage::PARTITION_METADATA;
use serde_json::json;

use crate::config::settings::InternalTopic;
use crate::node::locations;
use crate::replicas::keys::orders_of;
use crate::requests::dispatch::RequestContext;
pub(crate) use schedule::{BackupSettings, Scheduled, erasure_status, has_duty};

pub(crate) async fn select(cx: &RequestContext, query: Query) -> Result<String, ErrorCode> {
    let (broker, image) = (&cx.broker, cx.broker.node.image());
    let result = match query {
        Query::Facts => {
            let shows = |topic: &str| broker.cluster.access_control.shows_topic(&cx.caller, topic);
            let (shown, hidden): (Vec<_>, Vec<_>) =
                image.topics.iter().partition(|it| shows(&it.name));
            let is_of_user = |name: &str| {
                InternalTopic::named(name).is_none() && name != kalda_tier::METADATA_TOPIC
            };
            let erasures = shown.iter().filter_map(|topic| {
                let open = orders_of(&image, &topic.name).iter().map(|it| it.time_ms).max();
                Some((
                    topic.name.to_string(),
                    open.or(image.last_erasure(topic.id).map(|it| it.0))?,
                ))
            });
            json!(Facts {
                now_ms: broker.node.clock.wall_ms().0,
                hidden_topics: hidden.len(),
                hidden_user_topics: Some(hidden.iter().filter(|it| is_of_user(&it.name)).count()),
                erasures: erasures.collect_tree(),
                is_open_by_default: broker.cluster.access_control.is_open_by_default(),
                schedule: broker.backups.state_of_settings(&broker.node),
                next_producer_id: image.next_producer_id,
                coordinators: [InternalTopic::OFFSETS.name, InternalTopic::TRANSACTIONS.name]
                    .map(|topic| (topic.to_owned(), leaders(&image, topic)))
                    .into(),
            })
        }
        Query::Schedule => {
            json!((broker.backups.state_of_settings(&broker.node), image.end_offset.0))
        }
        Query::RetryBackup => {
            broker.backups.retry_if_failed();
            json!(true)
        }
        Query::RetryMirror => {
            broker.mirror_retries.fetch_add(1, Ordering::Relaxed);
            broker.node.announce();
            json!(true)
        }
        Query::Mirror => json!(*broker.mirror.lock()),
        Query::Paused => {
            let paused = image.topics.iter().filter_map(|it| shrink::paused_for(&image, it));
            json!(paused.collect::<Vec<_>>())
        }
        Query::Credentials => {
            // With the keys, passwords can be guessed. Without an authorizer, every client has Alter.
            if !cx.access().is_limited() && !broker.node.config.settings.clients.exports_scram_keys
            {
                return Ok(String::new());
            }
            json!(credentials(&image))
        }
        Query::Reserve { first, count } => json!(reserve(cx, first, count).await?),
        Query::RefusedLocations => {
            let node = Arc::clone(&broker.node);
            json!(super::keys::aside(broker, move || locations::refused_in_use(&node)).await?)
        }
        Query::Creations => json!(creations(cx).await?),
    };
    Ok(result.to_string())
}

fn leaders(image: &Image, topic: &str) -> Vec<Leadership> {
    let partitions = image.topics.by_name(topic).into_iter().flat_map(|it| &it.partitions);
    let leaders = partitions.map(|(index, it)| Leadership {
        partition: *index,
        leader: it.leader.0,
        epoch: it.leader_epoch.0,
    });
    leaders.collect()
}

pub(crate) fn credentials(image: &Image) -> Vec<Credential> {
    let all = image.scram_credentials().map(|it| Credential {
        name: it.name.clone(),
        mechanism: it.mechanism,
        iterations: it.iterations,
        salt: Credential::encode(&it.salt),
        stored_key: Credential::encode(&it.stored_key),
        server_key: Credential::encode(&it.server_key),
    });
    all.collect()
}

/// The metadata has no such time. A replica writes its topic id into a file once, when it is created.
async fn creations(cx: &RequestContext) -> Result<Creations, ErrorCode> {
    let (broker, disk) = (&cx.broker, Arc::clone(&cx.broker.node.disk));
    let mut replicas = broker.replicas.partitions.all();
    replicas.retain(|it| broker.cluster.access_control.shows_topic(&cx.caller, &it.topic));
    let look = move || {
        let created = replicas.iter().filter_map(|it| {
            let file = it.with_state(|log, _| log.dir().join(PARTITION_METADATA))?;
            Some((it.topic_id.to_string(), it.index, disk.modified_ms(&file)?))
        });
        created.collect()
    };
    super::keys::aside(broker, look).await
}

/// Returns the first reserved id, or `None` if the wanted ones are in use.
async fn reserve(
    cx: &RequestContext,
    first: Option<i64>,
    count: i64,
) -> Result<Option<i64>, ErrorCode> {
    let (node, cluster) = (&cx.broker.node, &cx.broker.cluster);
    let request = AllocateProducerIdsRequest {
        broker_id: node.id.0,
        broker_epoch: node.epoch().0,
        kalda_count: count,
        kalda_first: first.unwrap_or(-1),
    };
    let response = cluster.controller_channel.call(cluster, &request).await;
    let response = response.map_err(|error| error.code().unwrap_or(ErrorCode::RequestTimedOut))?;
    match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None if response.kalda_count == count => Ok(Some(response.producer_id_start)),
        // The controller runs Apache Kafka or an earlier release, and has sent an ordinary block.
        ErrorCode::None => Err(ErrorCode::UnsupportedVersion),
        ErrorCode::DuplicateResource => Ok(None),
        error => Err(error),
    }
}
