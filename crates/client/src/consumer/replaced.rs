//! Decides whether a topic was deleted and created again, which voids the positions in it.
//!
//! Topic ids have no order. A broker that is cut off from the controller reports an earlier id, and a reset would then
//! skip records. That broker still lists the others, while they have fenced it and no longer list it. So the consumer
//! asks all listed brokers before it gives up a position.

use std::sync::Arc;

use kalda_model::{BrokerId, Uuid};
use kalda_net::task::boxed;
use kalda_protocol::ErrorCode;

use super::Consumer;
use super::jobs::Event;
use crate::Result;
use crate::cluster::{AutoCreate, Cluster};

/// A topic whose id in the metadata is not that of the consumer's positions.
pub(super) struct Replacement {
    pub(super) name: Arc<str>,
    pub(super) known: Uuid,
    pub(super) reported: Uuid,
}

impl Consumer {
    pub(super) fn start_confirming(&mut self, replacement: Replacement) {
        if std::mem::replace(&mut self.is_confirming, true) {
            return;
        }
        let cluster = Arc::clone(&self.cluster);
        self.jobs.spawn(boxed(async move {
            let outcome = confirm(&cluster, &replacement).await;
            Event::Confirmed(replacement, outcome)
        }));
    }

    pub(super) fn on_replaced(&mut self, replacement: &Replacement) {
        let mut void = Vec::new();
        for (partition, assigned) in &self.assigned {
            // The application still gets the records that have arrived.
            let is_buffered = || self.buffered.iter().any(|it| it.partition == *partition);
            if partition.topic == replacement.name
                && !self.is_resting(partition)
                && !is_buffered()
                && assigned.valid_in.is_some_and(|(id, _)| id == replacement.known)
                && let Some(offset) = assigned.position.offset()
            {
                void.push((partition.clone(), offset));
            }
        }
        for (partition, offset) in void {
            self.on_truncated(&partition, offset, None);
            self.replaced.insert(partition);
        }
    }
}

/// Succeeds if most brokers report the new id, and none the known one. Otherwise the error is retriable.
async fn confirm(cluster: &Cluster, replacement: &Replacement) -> Result<()> {
    let brokers = cluster.with_metadata(|it| Vec::from_iter(it.nodes.keys().copied()));
    let mut agreeing = 0;
    for broker in &brokers {
        match topic_id_at(cluster, BrokerId(*broker), &replacement.name).await {
            // The cache has that id again now.
            Ok(Some(id)) if id == replacement.known => {
                return Err(ErrorCode::InconsistentTopicId.into());
            }
            Ok(id) => agreeing += usize::from(id == Some(replacement.reported)),
            Err(error) if error.is_retriable() => {}
            Err(error) => return Err(error),
        }
    }
    if 2 * agreeing > brokers.len() { Ok(()) } else { Err(ErrorCode::InconsistentTopicId.into()) }
}

async fn topic_id_at(cluster: &Cluster, broker: BrokerId, name: &str) -> Result<Option<Uuid>> {
    let (connection, topics) = (cluster.node(broker).await?, Some(vec![name.to_owned()]));
    let response = cluster.refresh_at(connection, topics, AutoCreate::Forbidden).await?;
    Ok(response.topics.first().map(|it| it.topic_id))
}
