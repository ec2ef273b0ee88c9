//! Gives the logs of a staging topic the name of the topic that it has replaced.
//!
//! One rename moves each log. A broker that was down, or fails in between, renames when it starts.
//! See `docs/decisions/0045-a-shrink-renames-a-copy.md`.

use std::sync::Arc;

use kalda_env::{Disk, Rng};
use kalda_metadata::shrink::STAGING_PREFIX;
use kalda_metadata::{Image, TopicImage};
use kalda_model::{Offset, TopicPartition, Uuid};
use kalda_partitions::DataDirectory;
use kalda_partitions::hosted::HostedPartition;
use kalda_partitions::topic_settings::TopicSettings;
use kalda_storage::{Log, OpenOptions, StorageError};

use super::{OpenedLog, host, report_directory};
use crate::node::opened::OpenedDirectory;
use crate::requests::broker::Broker;

/// Renames the directories of shrinks that have ended. It runs before the logs are opened.
pub(in crate::start) fn rename_found(
    rng: &dyn Rng,
    image: &Image,
    directory: &DataDirectory,
) -> Result<(), StorageError> {
    let mut found = directory.storage.partitions()?.present;
    found.retain(|it| it.topic.starts_with(STAGING_PREFIX));
    for topic in image.topics.iter().filter(|_| !found.is_empty()) {
        let Some(shrunk) = &topic.shrunk else { continue };
        for from in found.iter().filter(|it| *it.topic == shrunk.staging) {
            let to = TopicPartition::new(Arc::clone(&topic.name), from.partition);
            directory.storage.rename_to_other_topic(from, &to, unique(rng))?;
        }
    }
    Ok(())
}

/// Drops the checkpoints of topics that a shrink has replaced. A copy that is still empty would seem to have lost
/// their records.
pub(in crate::start) fn forget_replaced(image: &Image, opened: &mut OpenedDirectory) {
    let is_current = |name: &TopicPartition, offset: &mut Offset| {
        let shrunk = image.topics.by_name(&name.topic).and_then(|it| it.shrunk.as_ref());
        shrunk.is_none_or(|it| offset.0 >= it.start_of(name.partition))
    };
    opened.recovery_points.retain(is_current);
    opened.high_watermarks.retain(is_current);
}

/// Serves a partition under its new name. Until that succeeds, the old one stays in the table, so
/// that no empty log takes its place.
pub(in crate::start) fn rename_hosted(
    broker: &Arc<Broker>,
    old: &Arc<HostedPartition>,
    topic: &TopicImage,
    settings: &Arc<TopicSettings>,
) {
    let directory = old.directory();
    if directory.storage.is_offline() {
        return;
    }
    let reopened = reopen(broker, old, topic, settings);
    broker.replicas.fetchers.on_partitions_changed(std::slice::from_ref(old));
    match reopened {
        Ok(Some(opened)) => {
            directory.remove(old);
            directory.note_outdated_names();
            let new = host(broker, &directory, topic, old.index, opened, Arc::clone(settings));
            new.queue_flush();
            broker.replicas.partitions.insert(Arc::clone(&new));
            report_directory(broker, &new, &topic.partitions[&old.index]);
            broker.replicas.fetchers.on_partitions_changed(&[new]);
        }
        Ok(None) => broker.replicas.pending_logs.add(topic.id, old.index),
        Err(error) => {
            directory.fail(&error);
            if error.is_passing() {
                broker.replicas.pending_logs.add(topic.id, old.index);
            }
        }
    }
}

fn reopen(
    broker: &Broker,
    old: &HostedPartition,
    topic: &TopicImage,
    settings: &TopicSettings,
) -> Result<Option<OpenedLog>, StorageError> {
    let Some(closed) = old.close_for_rename()? else { return Ok(None) };
    let directory = old.directory();
    let from = TopicPartition::new(Arc::clone(&old.topic), old.index);
    let to = TopicPartition::new(Arc::clone(&topic.name), old.index);
    directory.storage.rename_to_other_topic(&from, &to, unique(&*broker.node.rng))?;
    let options = OpenOptions {
        clean_shutdown: true,
        recovery_point: closed.end,
        log_start: closed.start,
        now_ms: broker.node.clock.wall_ms(),
        is_synced: false,
    };
    let files = broker.replicas.open_files.of_partition();
    let (disk, path) = (Arc::clone(&files) as Arc<dyn Disk>, directory.storage.partition_dir(&to));
    let (log, _) = Log::open(&disk, &path, Arc::clone(&settings.log), options)?;
    Ok(Some(OpenedLog { log, files, high_watermark: closed.high_watermark }))
}

fn unique(rng: &dyn Rng) -> Uuid {
    Uuid::from_bytes(kalda_env::random_uuid_bytes(rng))
}
