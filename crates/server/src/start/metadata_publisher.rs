//! Applies each metadata image to this broker: creates, deletes and reconfigures logs, and then
//! makes the image visible to the whole node (`BrokerMetadataPublisher`).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kalda_env::Disk;
use kalda_metadata::Notes;
use kalda_metadata::{
    Changes, Image, PartitionRegistration, ResourceType, TopicChange, TopicImage,
};
use kalda_model::{BrokerId, DirectoryId, Offset, TopicPartition};
use kalda_partitions::DataDirectory;
use kalda_partitions::hosted::{HostedPartition, Hosting, Succession};
use kalda_partitions::open_files::PartitionFiles;
use kalda_partitions::topic_settings::TopicSettings;
use kalda_partitions::verdict::Doubts;
use kalda_protocol::ErrorCode;
use kalda_storage::{Log, StorageError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use crate::cluster::cordoned;
use crate::cluster::publication::Publication;
use crate::coordinators::runtime;
use crate::node::Node;
use crate::node::checkpoints;
use crate::node::opened::OpenedDirectories;
use crate::node::start_error::StartError;
use crate::replicas::cleaner::Cleaner;
use crate::replicas::keys::orders_of;
use crate::replicas::replica_fetcher::Fetchers;
use crate::replicas::space::refuses_log;
use crate::replicas::tier::{Beginning, continues_in_store, recovery_of};
use crate::replicas::{handovers, log_ends, losses};
use crate::requests::broker::Broker;
use crate::start;
use crate::start::deleted::KeptLogs;

/// MIGRATING and UNASSIGNED: the controller does not know the directory.
const RESERVED_DIRECTORIES: [DirectoryId; 2] = [DirectoryId::ZERO, DirectoryId::ONE];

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
    let kept = start::deleted::keep_all(broker, image, changes).await;
    if !changes.topics.is_empty() || !changes.configs.is_empty() || changes.brokers_changed {
        let (owner, image, changes) = (Arc::clone(broker), image.clone(), changes.clone());
        let work = move || apply_to_logs(&owner, &image, &changes, &kept);
        broker.node.on_disk("kalda-publish", work).await;
    }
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
    for topic in start::deleted::renamed(&before, image, changes) {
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

pub(crate) fn apply_partition(
    broker: &Arc<Broker>,
    image: &Image,
    (topic, index): (&TopicImage, i32),
    settings: &Arc<TopicSettings>,
    succession: Succession,
    new_logs: &mut NewLogs,
) {
    let registration = &topic.partitions[&index];
    let is_replica = registration.replicas.contains(&broker.node.id);
    match broker.replicas.partitions.find(topic.id, index) {
        Some(hosted) if is_replica && hosted.topic != topic.name => {
            return start::shrunk::rename_hosted(broker, &hosted, topic, settings);
        }
        // The metadata for all other partitions would wait for that disk too.
        Some(hosted) if registration.leader != broker.node.id && hosted.is_follower_at_disk() => {
            return broker.replicas.pending_logs.add(topic.id, index);
        }
        Some(hosted) if is_replica => {
            if registration.leader == broker.node.id {
                broker.replicas.tier.iter().for_each(|tier| tier.on_led(&hosted));
            }
            hosted.on_settings_if_new(settings);
            change_role(broker, &hosted, registration, succession);
            return start::deleted::abort_open(broker, image, &hosted);
        }
        // A reassignment has removed the replica from this broker.
        Some(hosted) => {
            if succession == Succession::Planned || hosted.is_in_handover() {
                change_role(broker, &hosted, registration, succession);
            }
            if hosted.is_in_handover() {
                return broker.replicas.pending_logs.add(topic.id, index);
            }
            broker.replicas.partitions.remove(topic.id, index);
            return delete_partition(broker, &hosted, ErrorCode::NotLeaderOrFollower);
        }
        None if !is_replica || broker.replicas.unloaded.contains(topic.id, index) => return,
        None if start::deleted::take_back(broker, image, (topic, index), settings) => return,
        None => {}
    }
    let mut beginning = None;
    let is_given_up = continues_in_store(image, topic, registration)
        && lacks_directory(&broker.node, registration)
        && home_of(broker, registration, settings, None).is_some();
    let is_absent = broker.replicas.tier.as_ref().is_some_and(|it| it.is_absent(topic, index));
    if recovery_of(image, topic).is_some() || is_given_up || is_absent {
        // An empty log would give new records the offsets of the tiered ones.
        beginning =
            broker.replicas.tier.as_ref().and_then(|it| it.take_beginning((topic.id, index)));
        if beginning.is_none() {
            return broker.replicas.pending_logs.add(topic.id, index);
        }
    }
    let wish = broker.replicas.wished_directories.take(&topic.name, index);
    let Some(directory) = home_of(broker, registration, settings, wish) else { return };
    // On a disk that hangs, the metadata for all other partitions would wait too.
    if broker.cluster.disk_watch.hangs(directory)
        || refuses_log(&broker.node, directory, &topic.name)
    {
        return broker.replicas.pending_logs.add(topic.id, index);
    }
    match make(broker, directory, topic, index, settings, beginning) {
        Ok(hosted) => {
            new_logs.add(&hosted);
            broker.replicas.partitions.insert(Arc::clone(&hosted));
            report_directory(broker, &hosted, registration);
            broker.replicas.fetchers.on_partitions_changed(&[hosted]);
        }
        Err(error) => {
            directory.fail(&error);
            if error.is_passing() {
                broker.replicas.pending_logs.add(topic.id, index);
            }
        }
    }
}

fn change_role(
    broker: &Broker,
    hosted: &Arc<HostedPartition>,
    registration: &PartitionRegistration,
    succession: Succession,
) {
    hosted.on_succession(registration, succession, broker.node.clock.monotonic_ms());
    if succession == Succession::Planned && hosted.is_in_handover() {
        broker.replicas.handovers.add(hosted);
    }
    // The fetch of a successor goes on. A message would cancel it.
    if !hosted.is_taking_over() {
        broker.replicas.fetchers.on_partitions_changed(std::slice::from_ref(hosted));
    }
}

/// The log directory for a new replica: the one that the controller has assigned. If it has not
/// assigned one, the one that an operator chose, or any. A replica in a failed directory is not created in another one. If the assigned
/// directory is gone, for example after a disk was replaced, the replica is created again once
/// another broker leads and this broker is in neither the ISR nor the ELR. Before that, an empty
/// log could be taken for the complete one.
fn home_of<'a>(
    broker: &'a Broker,
    registration: &PartitionRegistration,
    settings: &TopicSettings,
    wish: Option<DirectoryId>,
) -> Option<&'a Arc<DataDirectory>> {
    let with_id = |id| broker.node.directories.iter().find(|directory| directory.id == id);
    let assigned = registration.directory_of(broker.node.id);
    if RESERVED_DIRECTORIES.contains(&assigned) {
        let wished = wish.and_then(with_id).filter(|directory| !directory.storage.is_offline());
        return wished.or_else(|| emptiest(&broker.node.directories));
    }
    if let Some(known) = with_id(assigned) {
        return Some(known).filter(|directory| !directory.storage.is_offline());
    }
    // The id of a directory that failed before it was read is unknown. It may be the assigned one.
    let are_all_known =
        !broker.node.directories.iter().any(|directory| directory.storage.is_offline());
    // Without a replica to copy from, the operator must accept the loss.
    let is_given_up = settings.replication.unclean_leader_election
        && registration.leader == BrokerId::NONE
        && (registration.replicas.len() == 1
            || is_lost_everywhere(&broker.node, registration, settings));
    if are_all_known && (is_given_up || can_be_copied_again(&broker.node, registration)) {
        emptiest(&broker.node.directories)
    } else {
        None
    }
}

/// Whether all other brokers of a partition run without its log directory, and no object store has its records.
fn is_lost_everywhere(
    node: &Node,
    registration: &PartitionRegistration,
    settings: &TopicSettings,
) -> bool {
    let image = node.image();
    let runs_without = |id: &BrokerId| {
        let directory = registration.directory_of(*id);
        directory > DirectoryId::LOST_DIRECTORY
            && image.brokers.get(id).is_some_and(|it| it.is_active() && !it.has_online(directory))
    };
    settings.log.tiering.is_none()
        && !settings.is_diskless
        && registration.replicas.iter().all(|id| *id == node.id || runs_without(id))
}

/// Whether another broker leads, and no node relies on the replica of this broker.
fn can_be_copied_again(node: &Node, registration: &PartitionRegistration) -> bool {
    let is_led = ![BrokerId::NONE, node.id].contains(&registration.leader);
    let is_trusted = registration.isr.contains(&node.id) || registration.elr.contains(&node.id);
    is_led && !is_trusted
}

/// Reports the replica's directory to the controller, if the metadata has another one.
pub(crate) fn report_directory(
    broker: &Broker,
    hosted: &HostedPartition,
    registration: &PartitionRegistration,
) {
    let directory = hosted.directory().id;
    if registration.directory_of(broker.node.id) != directory {
        broker.replicas.directory_assignments.add(hosted.topic_id, hosted.index, directory);
    }
}

/// The directory with the fewest partitions, as in Kafka. A directory that is cordoned or short of space
/// is used only if there is no other.
fn emptiest(directories: &[Arc<DataDirectory>]) -> Option<&Arc<DataDirectory>> {
    let online = directories.iter().filter(|directory| !directory.storage.is_offline());
    online.min_by_key(|directory| {
        let room = (directory.is_full(), directory.last_room());
        (directory.is_cordoned(), room, directory.partition_count())
    })
}

/// Whether the metadata has this broker's replica in a log directory that the broker does not know.
pub(crate) fn lacks_directory(node: &Node, registration: &PartitionRegistration) -> bool {
    let assigned = registration.directory_of(node.id);
    assigned > DirectoryId::LOST_DIRECTORY
        && !node.directories.iter().any(|directory| directory.id == assigned)
}

fn make(
    broker: &Arc<Broker>,
    directory: &Arc<DataDirectory>,
    topic: &TopicImage,
    index: i32,
    settings: &Arc<TopicSettings>,
    beginning: Option<Beginning>,
) -> Result<Arc<HostedPartition>, StorageError> {
    let partition = TopicPartition::new(Arc::clone(&topic.name), index);
    let path = directory.storage.partition_dir(&partition);
    if directory.storage.has_records(&partition)? {
        // The log could not be opened at the start.
        if !can_be_copied_again(&broker.node, &topic.partitions[&index]) {
            return Err(StorageError::Poisoned { path });
        }
        let unique = kalda_model::Uuid::from_bytes(kalda_env::random_uuid_bytes(&*broker.node.rng));
        let kept = directory.storage.rename_stray(&partition, unique)?;
        tracing::warn!("{partition} is copied again. The old log is kept in {}", kept.display());
    }
    checkpoints::forget_deleted(directory)?;
    directory.journal.forget((topic.id, index))?;
    let now_ms = broker.node.clock.wall_ms();
    let files = broker.replicas.open_files.of_partition();
    let disk = Arc::clone(&files) as Arc<dyn Disk>;
    let create =
        |path: &Path| Log::create(&disk, path, Arc::clone(&settings.log), Some(topic.id), now_ms);
    let log = match beginning {
        None => create(&path)?,
        // A crash must not leave a part of the beginning, which would count as the whole.
        Some(beginning) => {
            broker.replicas.losses.on_restored(&beginning.summary);
            let unique =
                kalda_model::Uuid::from_bytes(kalda_env::random_uuid_bytes(&*broker.node.rng));
            let draft = directory.storage.draft_dir(&partition, unique);
            let options = beginning.write(create(&draft)?, now_ms)?;
            directory.storage.put_in_place(&draft, &partition)?;
            directory.note_removal();
            Log::open(&disk, &path, Arc::clone(&settings.log), options)?.0
        }
    };
    let opened = OpenedLog { log, files, high_watermark: Offset::ZERO };
    Ok(host(broker, directory, topic, index, opened, Arc::clone(settings)))
}

/// An open log, with the high watermark from the checkpoint of the previous run.
pub(crate) struct OpenedLog {
    pub(crate) log: Log,
    pub(crate) files: Arc<PartitionFiles>,
    pub(crate) high_watermark: Offset,
}

/// Starts serving an open log.
pub(crate) fn host(
    broker: &Arc<Broker>,
    directory: &Arc<DataDirectory>,
    topic: &TopicImage,
    index: i32,
    opened: OpenedLog,
    settings: Arc<TopicSettings>,
) -> Arc<HostedPartition> {
    let is_incomplete = opened.log.is_incomplete();
    let hosting = Hosting {
        topic: Arc::clone(&topic.name),
        index,
        topic_id: topic.id,
        directory: Arc::clone(directory),
        local: broker.node.id,
        log: opened.log,
        files: opened.files,
        high_watermark: opened.high_watermark,
        settings,
        isr_changes: Arc::clone(&broker.replicas.isr_changes),
        damages: Arc::clone(&broker.replicas.damages),
        leases: Arc::clone(&broker.cluster.leases),
        producer_budget: Arc::clone(&broker.replicas.producer_budget),
        now_ms: broker.node.clock.monotonic_ms(),
    };
    let hosted = HostedPartition::new(hosting, &topic.partitions[&index]);
    broker.replicas.keys.on_orders(&hosted, &orders_of(&broker.node.image(), &topic.name));
    if is_incomplete {
        hosted.report_incomplete();
    }
    directory.add(&hosted);
    broker.replicas.fetchers.on_partitions_changed(&[Arc::clone(&hosted)]);
    hosted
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
