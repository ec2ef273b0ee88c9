//! Deletes the objects that no replica refers to. The live broker with the lowest id does it, and only
//! while every registered broker reports. Two that both do it harm nothing.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kalda_bucket::Object;
use kalda_metadata::{DISKLESS_ENABLE, Image};
use kalda_model::BrokerId;
use kalda_protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use kalda_storage::ObjectSet;
use kalda_tier::diskless::{Report, Round, Sweeper};

use crate::node::in_order::in_order;
use crate::replicas::Replicas;
use crate::replicas::tier::{Tier, TierError};

/// The number of deletions at a time.
const DELETES: usize = 16;

/// What this broker refers to. `None` while it does not know that of each of its replicas.
pub(crate) async fn report(replicas: &Arc<Replicas>) -> Option<Report> {
    let (tier, replicas) = (replicas.tier.as_ref()?, Arc::clone(replicas));
    // First, so that the logs have all placeholders of these objects.
    let settled = tier.settled();
    let look = move || {
        let (image, mut objects) = (replicas.node.image(), ObjectSet::default());
        for topic in image.topics.iter() {
            let own =
                topic.partitions.iter().filter(|it| it.1.replicas.contains(&replicas.node.id));
            for (index, _) in own {
                let hosted = replicas.partitions.find(topic.id, *index)?;
                hosted.with_log(|log, _| log.add_objects(&mut objects)).ok()?.then_some(())?;
            }
        }
        Some(Report { settled, assignment: assignment(&image), objects })
    };
    tier.aside(look).await.ok()?
}

fn assignment(image: &Image) -> u64 {
    let mut bytes = Vec::new();
    for (topic, _) in image.topics_with(DISKLESS_ENABLE) {
        bytes.extend(topic.id.to_bytes());
        bytes.extend(topic.partitions.values().flat_map(|it| it.partition_epoch.0.to_be_bytes()));
    }
    (bytes.len() as u64) << 32 | u64::from(kalda_records::crc32c(&bytes))
}

/// Runs until the broker stops.
pub(super) async fn run(replicas: &Arc<Replicas>, tier: &Arc<Tier>) {
    let interval_ms = tier.node.config.settings.housekeeping.retention_interval_ms;
    let rounds = async {
        let (mut sweeper, mut has_failed) = (Sweeper::default(), false);
        loop {
            tokio::time::sleep(Duration::from_millis(interval_ms.unsigned_abs())).await;
            let image = tier.node.image();
            if image.brokers.values().find(|it| !it.fenced).map(|it| it.id) != Some(tier.node.id) {
                sweeper = Sweeper::default();
                continue;
            }
            if !ask_all(replicas, &image).await.is_some_and(|round| sweeper.on_round(round)) {
                continue;
            }
            let swept = sweep(tier, &mut sweeper).await;
            // The store has its own warning.
            if let (Err(error), false, true) = (&swept, has_failed, tier.store.is_up()) {
                tracing::warn!("unused objects of diskless topics stay in the store: {error}");
            }
            has_failed = swept.is_err();
        }
    };
    tokio::select! {
        biased;
        () = tier.node.stopping() => {}
        () = rounds => {}
    }
}

async fn ask_all(replicas: &Arc<Replicas>, image: &Image) -> Option<Round> {
    if image.brokers.values().any(|broker| broker.fenced || !broker.has_object_store()) {
        return None;
    }
    let mut reports = Vec::new();
    for broker in image.brokers.keys() {
        reports.push(ask(replicas, *broker).await?);
    }
    Round::of(&reports, assignment(image), image.end_offset.0)
}

async fn ask(replicas: &Arc<Replicas>, broker: BrokerId) -> Option<Report> {
    if broker == replicas.node.id {
        return report(replicas).await;
    }
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), kalda_asks_references: true };
    let cluster = &replicas.cluster;
    let response = cluster.peers.call(cluster, broker, &request).await.ok()?;
    Report::decode(broker.0, &response.kalda_references)
}

async fn sweep(tier: &Arc<Tier>, sweeper: &mut Sweeper) -> Result<(), TierError> {
    let keys = &tier.diskless.keys;
    for named in list(tier, &keys.shelves()).await? {
        tokio::task::yield_now().await;
        let Some(shelf) = keys.shelf_at(&named.key).filter(|it| sweeper.is_due(*it)) else {
            continue;
        };
        let mut unused = list(tier, &keys.folder(shelf)).await?;
        unused.retain(|it| keys.object_at(shelf, &it.key).is_some_and(|id| sweeper.is_unused(id)));
        for some in unused.chunks(DELETES) {
            let deleted = in_order(some.to_vec(), |it| delete(Arc::clone(tier), it.key)).await;
            deleted.into_iter().collect::<Result<(), _>>()?;
            tier.diskless.counts.deletes.fetch_add(some.len() as u64, Relaxed);
        }
        if sweeper.is_over(shelf) {
            delete(Arc::clone(tier), named.key).await?;
        }
        sweeper.on_swept(shelf);
    }
    sweeper.on_finished();
    Ok(())
}

async fn list(tier: &Tier, folder: &str) -> Result<Vec<Object>, TierError> {
    tier.store.request(async |bucket| bucket.list(folder).await).await
}

async fn delete(tier: Arc<Tier>, key: String) -> Result<(), TierError> {
    tier.store.request(async |bucket| bucket.delete(&key).await).await
}
