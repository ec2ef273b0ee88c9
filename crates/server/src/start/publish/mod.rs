//! Applies each metadata image to this broker: creates, deletes and reconfigures logs, and then
//! makes the image visible to the whole node (`BrokerMetadataPublisher`).

pub(super) mod deleted;
mod explain;
mod replica;
pub(super) mod shrunk;
mod step;

use std::sync::Arc;
use std::time::Duration;

use kalda_metadata::Notes;
use kalda_metadata::{Changes, Image, ResourceType, TopicChange, TopicImage};
use kalda_model::{BrokerId, Offset, TopicPartition};
use kalda_partitions::hosted::HostedPartition;
use kalda_partitions::topic_settings::TopicSettings;
use kalda_partitions::verdict::Doubts;
use kalda_protocol::ErrorCode;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::cluster::cordoned;
use crate::cluster::publication::Publication;
use crate::coordinators::runtime;
use crate::node::Node;
use crate::node::opened::OpenedDirectories;
use crate::node::start_error::StartError;
use crate::replicas::cleaner::Cleaner;
use crate::replicas::keys::orders_of;
use crate::replicas::replica_fetcher::Fetchers;
use crate::replicas::{handovers, log_ends, losses};
use crate::requests::broker::Broker;
use crate::start;
use deleted::KeptLogs;
pub(crate) use replica::{OpenedLog, apply_partition, host, lacks_directory, report_directory};

/// The pause before another attempt to create partitions.
const MAKE_AGAIN: Duration = Duration::from_millis(200);

/// Logs that were created and whose flush is not queued yet. Flushing makes a new directory durable. If many
/// logs are queued at once, one sync of the file system covers them all. Dropping the list queues them.
#[derive(Default)]
pub(crate) struct NewLogs(Vec<Arc<HostedPartition>>);

impl NewLogs {
    const LEN_MAX: usize = 512;

    fn add(&mut self, hosted: &Arc<HostedPartition>) {
        self.0.push(Arc::clone(hosted));
        if self.0.len() >= Self::LEN_MAX {
            drop(std::mem::take(self));
        }
    }
}

impl Drop for NewLogs {
    fn drop(&mut self) {
        self.0.iter().for_each(HostedPartition::queue_flush);
    }
}

/// Applies the metadata until the node ends. Before [`Publication::Host`], it only makes the image
/// visible.
pub(crate) async fn run(
    broker: Arc<Broker>,
    mut publications: mpsc::UnboundedReceiver<Publication>,
) {
    let mut is_hosting = false;
    let mut make_at = Instant::now();
    loop {
        let publication = tokio::select! {
            biased;
            () = sleep_until(make_at), if !broker.replicas.pending_logs.is_empty() => {
                let changes = broker.replicas.pending_logs.take();
                apply(&broker, &broker.node.image(), &changes, broker.node.published_end()).await;
                make_at = Instant::now() + MAKE_AGAIN;
                continue;
            }
            publication = publications.recv() => publication,
        };
        let Some(publication) = publication else { return };
        match publication {
            Publication::Image { mut image, mut changes, mut end } => {
                // If several images are waiting, only the newest matters.
                let mut then = None;
                while let Ok(next) = publications.try_recv() {
                    match next {
                        Publication::Image { image: newer, changes: more, end: upto } => {
                            (image, end) = (newer, upto);
                            changes.extend(more);
                        }
                        host @ Publication::Host { .. } => {
                            then = Some(host);
                            break;
                        }
                    }
                }
                if is_hosting {
                    apply(&broker, &image, &changes, end).await;
                } else {
                    broker.publish(image, end);
                }
                broker.cluster.history.on_changes(&changes);
                if let Some(Publication::Host { opened, hosted }) = then {
                    is_hosting |= host_all(&broker, opened, hosted).await;
                }
            }
            Publication::Host { opened, hosted } => {
                is_hosting |= host_all(&broker, opened, hosted).await;
            }
        }
    }
}

/// Opens the logs on another thread, because it takes time and the quorum must continue.
async fn host_all(
    broker: &Arc<Broker>,
    opened: OpenedDirectories,
    hosted: oneshot::Sender<Result<Doubts, StartError>>,
) -> bool {
    broker.replicas.replication_quotas.on_settings(&broker.replicas.node, &broker.node.image());
    cordoned::on_settings(&broker.cluster, &broker.node.image());
    Fetchers::on_settings(&broker.replicas);
    let for_thread = Arc::clone(broker);
    let (sender, outcome) = oneshot::channel();
    let host = move || {
        // The caller may have stopped waiting.
        let _stopped = sender.send(start::host_partitions(&for_thread, opened));
    };
    let outcome = match broker.node.threads.run("kalda-host", Box::new(host)) {
        Err(error) => Err(StartError(format!("cannot start a thread: {error}"))),
        Ok(_worker) => outcome.await.unwrap_or_else(|_| {
            Err(StartError("opening the logs failed; see the log lines above".to_owned()))
        }),
    };
    let is_hosting = outcome.is_ok();
    let _closed = hosted.send(outcome);
    is_hosting
}

/// Applies `changes`, which lead to `image`, to this broker, and then publishes the image.
async fn apply(broker: &Arc<Broker>, image: &Image, changes: &Changes, end: Offset) {
    let before = broker.node.image();
    let kept = deleted::keep_all(broker, image, changes).await;
    if !changes.topics.is_empty() || !changes.configs.is_empty() || changes.brokers_changed {
        let (owner, image, changes) = (Arc::clone(broker), image.clone(), changes.clone());
        let work = move || apply_to_logs(&owner, &image, &changes, &kept);
        broker.node.on_disk("kalda-publish", work).await;
    }
    explain::note(&broker.node, &before, image, changes);
    let dynamic = broker.node.dynamic();
    broker.publish(image.clone(), end);
    if dynamic != broker.node.dynamic() {
        Cleaner::start(&broker.replicas);
        Fetchers::on_settings(&broker.replicas);
        broker.replicas.tier.iter().for_each(|tier| tier.on_settings());
    }
    let has_resumed = |id: &BrokerId| before.is_suspended(*id) && !image.is_suspended(*id);
    if before.avoided_disks() != image.avoided_disks() || image.brokers.keys().any(has_resumed) {
        broker.replicas.isr_changes.on_brokers_changed();
    }
    if changes.brokers_changed {
        broker.replicas.isr_changes.on_brokers_changed();
        // A broker in controlled shutdown can stop as soon as the controller knows that all brokers
        // have seen the new leaders.
        if image.brokers.values().any(|one| one.in_controlled_shutdown && one.id != broker.node.id)
        {
            broker.cluster.lifecycle.hurry();
        }
    }
    let mut deleted = Vec::new();
    for (id, change) in &changes.topics {
        if let TopicChange::Removed(topic) = change {
            broker.replicas.partitions.remove_topic(*id);
            deleted.push((topic.name.to_string(), *id));
        }
    }
    let has_notes = changes.configs.contains(&Notes::Deletions.resource());
    let mut gone =
        Vec::from_iter(deleted.iter().map(|(_, id)| *id).filter(|id| image.is_gone(*id)));
    for id in
        changes.deletions.iter().copied().filter(|id| before.is_kept(*id) && image.is_gone(*id))
    {
        broker.replicas.tier.iter().for_each(|tier| tier.on_topic_purged(&before, id));
        gone.push(id);
    }
    broker.replicas.tier.iter().for_each(|tier| tier.on_published());
    runtime::on_metadata(&broker.coordinators, changes);
    if has_notes || !deleted.is_empty() {
        broker.coordinators.groups.on_topics_deleted(&broker.coordinators, deleted, gone.clone());
        broker.coordinators.shares.on_topics_deleted(&broker.coordinators, gone);
    }
    broker.coordinators.groups.on_topics_changed(&broker.coordinators, &before, changes);
}

/// Creates, deletes and reconfigures logs, and gives them their roles. All of that can wait for a disk.
fn apply_to_logs(broker: &Arc<Broker>, image: &Image, changes: &Changes, kept: &KeptLogs) {
    // A topic can be deleted and created again in the same changes. The old directories must be
    // renamed first.
    for change in changes.topics.values() {
        if let TopicChange::Removed(topic) = change {
            delete_topic(broker, image, topic, kept);
        }
    }
    let before = broker.node.image();
    for topic in deleted::renamed(&before, image, changes) {
        delete_topic(broker, image, &topic, kept);
        broker.replicas.partitions.remove_topic(topic.id);
    }
    let mut new_logs = NewLogs::default();
    for (id, change) in &changes.topics {
        let TopicChange::Changed(indexes) = change else { continue };
        let Some(topic) = image.topics.by_id(*id) else { continue };
        let settings = settings(&broker.node, image, &topic.name);
        broker.replicas.tier.iter().for_each(|tier| tier.on_partitions_changed(topic));
        for index in indexes {
            let succession = handovers::succession(&before, image, topic, *index);
            apply_partition(broker, image, (topic, *index), &settings, succession, &mut new_logs);
            if broker.node.is_stopping() {
                return;
            }
        }
    }
    drop(new_logs);
    let is_replica = |(id, index)| {
        let partition = image.topics.by_id(id).and_then(|topic| topic.partitions.get(&index));
        partition.is_some_and(|it| it.replicas.contains(&broker.node.id))
    };
    broker.node.directories.iter().for_each(|it| it.journal.retain_unopened(is_replica));
    // A new deletion dooms no log.
    if changes.deletions.iter().any(|id| !image.is_kept(*id)) {
        broker.replicas.kept.on_notes(image, broker.node.id);
    }
    if changes.configs.contains(&Notes::Deletions.resource()) {
        broker.replicas.housekeeper.wake();
    }
    apply_settings(broker, image, changes);
    losses::on_elections(&broker.replicas, image, changes);
    log_ends::on_changes(&broker.replicas, image, changes);
}

fn apply_settings(broker: &Arc<Broker>, image: &Image, changes: &Changes) {
    let mut of_brokers =
        changes.configs.iter().filter(|it| it.kind == ResourceType::Broker).peekable();
    if of_brokers.peek().is_some() {
        broker.replicas.replication_quotas.on_settings(&broker.replicas.node, image);
    }
    let topics: Vec<_> = if of_brokers.any(|it| Notes::of(it).is_none()) {
        cordoned::on_settings(&broker.cluster, image);
        image.topics.iter().collect()
    } else {
        let names = changes.configs.iter().filter(|changed| changed.kind == ResourceType::Topic);
        names.filter_map(|changed| image.topics.by_name(&changed.name)).collect()
    };
    for topic in topics {
        let settings = settings(&broker.node, image, &topic.name);
        let orders = orders_of(image, &topic.name);
        broker.replicas.tier.iter().for_each(|tier| tier.on_topic_changed(image, topic));
        for partition in broker.replicas.partitions.of_topic(topic.id) {
            broker.replicas.tier.iter().for_each(|it| it.on_topic_settings(&partition, &settings));
            partition.on_settings(Arc::clone(&settings));
            broker.replicas.keys.on_orders(&partition, &orders);
        }
    }
}

/// The settings of a topic in `image`.
pub(crate) fn settings(node: &Node, image: &Image, topic: &str) -> Arc<TopicSettings> {
    let mut wide = node.config.settings.broker_wide;
    wide.producer_id_expiration_ms = crate::replicas::producer_state::expiration_ms(node, image);
    TopicSettings::resolve(image, node.config_sources(image), topic, wide)
}

/// Removes a topic's partitions from service.
fn delete_topic(broker: &Arc<Broker>, image: &Image, topic: &TopicImage, kept: &KeptLogs) {
    let is_kept = !image.is_gone(topic.id);
    for partition in broker.replicas.partitions.of_topic(topic.id) {
        if !is_kept {
            broker.replicas.tier.iter().for_each(|tier| tier.on_topic_deleted(&partition));
        } else if kept.contains(&(topic.id, partition.index)) {
            broker.replicas.fetchers.on_partitions_changed(&[partition]);
            continue;
        }
        delete_partition(broker, &partition, ErrorCode::UnknownTopicOrPartition);
    }
    broker.replicas.unloaded.on_deleted(&broker.node, topic);
}

/// Removes a partition from service: all its requests fail with `error`. The directory is renamed
/// at once, so that the name is free, and the housekeeping thread removes it after a delay for
/// running reads.
fn delete_partition(broker: &Arc<Broker>, partition: &Arc<HostedPartition>, error: ErrorCode) {
    partition.retire(error);
    broker.replicas.fetchers.on_partitions_changed(std::slice::from_ref(partition));
    partition.on_deleted();
    let unique = kalda_model::Uuid::from_bytes(kalda_env::random_uuid_bytes(&*broker.node.rng));
    let name = TopicPartition::new(Arc::clone(&partition.topic), partition.index);
    let directory = partition.directory();
    directory.remove(partition);
    directory.note_outdated_names();
    match directory.storage.rename_for_delete(&name, unique) {
        Ok(path) => {
            let delay_ms = partition.file_delete_delay_ms();
            directory.add_deleted(path, broker.node.clock.monotonic_ms() + delay_ms);
        }
        Err(error) => directory.fail(&error),
    }
}
