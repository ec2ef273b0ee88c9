//! Tells a client at which offsets of a topic a key is not, for the partitions that this broker leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_protocol::ErrorCode;
use serde_json::json;

use crate::requests::dispatch::RequestContext;

/// The most ranges in a response. The client reads what a longer list would have left out.
const RANGES_MAX: usize = 100_000;

/// `hash` is that of the key. The result is empty if there is nothing to say.
pub(crate) async fn select(
    cx: &RequestContext,
    hash: u32,
    topic: &str,
) -> Result<String, ErrorCode> {
    let replicas = Arc::clone(&cx.broker.replicas);
    let Some(topic_id) = cx.broker.node.image().topics.by_name(topic).map(|it| it.id) else {
        return Ok(String::new());
    };
    let look_up = move || {
        let (hosted, mut all) = (replicas.partitions.of_topic(topic_id), BTreeMap::new());
        for one in &hosted {
            let indexes = one.with_state(|log, state| {
                state.is_leader().then(|| (log.key_indexes(), state.high_watermark().0))
            });
            let Some((indexes, committed)) = indexes.flatten() else { continue };
            let absence = indexes.look_up(hash);
            replicas.keys.on_searched(one);
            if absence.found_damage {
                replicas.keys.on_damaged(one);
            }
            // The next leader may have other records above the high watermark.
            let ranges = absence.offsets.iter().map(|it| (it.start, it.end.min(committed)));
            let ranges = ranges.filter(|(start, end)| start < end).take(RANGES_MAX / hosted.len());
            all.insert(one.index, ranges.collect::<Vec<_>>());
        }
        json!(all).to_string()
    };
    super::aside(&cx.broker, look_up).await
}
