//! Creates and removes the replicas of this broker, and gives them their roles.

use std::path::Path;
use std::sync::Arc;

use kalda_env::Disk;
use kalda_metadata::{Image, PartitionRegistration, TopicImage};
use kalda_model::{BrokerId, DirectoryId, Offset, TopicPartition};
use kalda_partitions::DataDirectory;
use kalda_partitions::hosted::{HostedPartition, Hosting, Succession};
use kalda_partitions::open_files::PartitionFiles;
use kalda_partitions::topic_settings::TopicSettings;
use kalda_protocol::ErrorCode;
use kalda_storage::{Log, StorageError};

use super::step::{Hosted, Step};
use super::{NewLogs, delete_partition, deleted, shrunk};
use crate::node::Node;
use crate::node::checkpoints;
use crate::replicas::keys::orders_of;
use crate::replicas::space::refuses_log;
use crate::replicas::tier::{Beginning, continues_in_store, recovery_of};
use crate::requests::broker::Broker;

/// MIGRATING and UNASSIGNED: the controller does not know the directory.
const RESERVED_DIRECTORIES: [DirectoryId; 2] = [DirectoryId::ZERO, DirectoryId::ONE];

pub(crate) fn apply_partition(
    broker: &Arc<Broker>,
    image: &Image,
    (topic, index): (&TopicImage, i32),
    settings: &Arc<TopicSettings>,
    succession: Succession,
    new_logs: &mut NewLogs,
) {
    let registration = &topic.partitions[&index];
    let Some(hosted) = broker.replicas.partitions.find(topic.id, index) else {
        if registration.replicas.contains(&broker.node.id)
            && !broker.replicas.unloaded.contains(topic.id, index)
            && !deleted::take_back(broker, image, (topic, index), settings)
        {
            create_replica(broker, image, (topic, index), settings, new_logs);
        }
        return;
    };
    let facts = Hosted {
        is_replica: registration.replicas.contains(&broker.node.id),
        leads: registration.leader == broker.node.id,
        has_other_name: hosted.topic != topic.name,
        waits_for_disk: hosted.is_follower_at_disk(),
        hands_over: succession == Succession::Planned || hosted.is_in_handover(),
    };
    match facts.step() {
        Step::Rename => shrunk::rename_hosted(broker, &hosted, topic, settings),
        Step::Defer => broker.replicas.pending_logs.add(topic.id, index),
        Step::TakeRole => {
            if facts.leads {
                broker.replicas.tier.iter().for_each(|tier| tier.on_led(&hosted));
            }
            hosted.on_settings_if_new(settings);
            change_role(broker, &hosted, registration, succession);
            deleted::abort_open(broker, image, &hosted);
        }
        Step::HandOver => {
            change_role(broker, &hosted, registration, succession);
            remove_replica(broker, &hosted);
        }
        Step::Remove => remove_replica(broker, &hosted),
    }
}

fn remove_replica(broker: &Arc<Broker>, hosted: &Arc<HostedPartition>) {
    if hosted.is_in_handover() {
        return broker.replicas.pending_logs.add(hosted.topic_id, hosted.index);
    }
    broker.replicas.partitions.remove(hosted.topic_id, hosted.index);
    delete_partition(broker, hosted, ErrorCode::NotLeaderOrFollower);
}

fn create_replica(
    broker: &Arc<Broker>,
    image: &Image,
    (topic, index): (&TopicImage, i32),
    settings: &Arc<TopicSettings>,
    new_logs: &mut NewLogs,
) {
    let registration = &topic.partitions[&index];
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
