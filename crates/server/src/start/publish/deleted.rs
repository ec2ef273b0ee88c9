//! Closes and keeps the logs of a deleted topic, and serves them again when it is back.
//! See `docs/decisions/0062-a-deleted-topic-is-a-note.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kalda_env::Disk;
use kalda_metadata::shrink::STAGING_PREFIX;
use kalda_metadata::{Changes, Image, TopicChange, TopicImage};
use kalda_model::{
    CollectTree as _, DirectoryId, LeaderEpoch, Offset, TopicId, TopicPartition, Tree as _, Uuid,
};
use kalda_partitions::hosted::{Closed, HostedPartition};
use kalda_partitions::{Claim, DiskPlan, TopicSettings};
use kalda_protocol::ErrorCode;
use kalda_storage::checkpoint::read_partition_metadata;
use kalda_storage::{Log, OpenOptions, PARTITION_METADATA, StorageError};
use tokio::time::sleep;

use super::{OpenedLog, host, report_directory};
use crate::node::checkpoints;
use crate::node::in_order::in_order;
use crate::node::opened::OpenedDirectory;
use crate::node::pauses::Pauses;
use crate::replicas::housekeeping::remove_directory;
use crate::replicas::kept::Kept;
use crate::replicas::space;
use crate::requests::broker::Broker;
use crate::start::hosting::open_stray;

/// The first and the longest pause between two looks at logs that are being flushed.
const FLUSH_PAUSE: Duration = Duration::from_millis(2);
const FLUSH_PAUSE_MAX: Duration = Duration::from_millis(200);

/// Each log takes several syncs, so this many threads keep the logs of a large topic.
const THREADS_MAX: usize = 16;

/// Partitions, by topic id and index.
pub(in crate::start) type KeptLogs = BTreeSet<(TopicId, i32)>;

/// The topics whose deletion this broker has missed, because they are back under other names. Their logs must leave
/// their old names to new topics, and come back as on the other brokers.
pub(in crate::start) fn renamed(
    before: &Image,
    image: &Image,
    changes: &Changes,
) -> Vec<Arc<TopicImage>> {
    let old = changes.topics.keys().filter_map(|id| {
        let (old, new) = (before.topics.by_id(*id)?, image.topics.by_id(*id)?);
        (old.name != new.name && !old.name.starts_with(STAGING_PREFIX)).then(|| Arc::clone(old))
    });
    old.collect()
}

/// Keeps the logs of the topics that the `changes` delete or rename. The caller deletes those that it does not return.
pub(in crate::start) async fn keep_all(
    broker: &Arc<Broker>,
    image: &Image,
    changes: &Changes,
) -> KeptLogs {
    let is_kept = |(id, change): &(&TopicId, &TopicChange)| {
        matches!(change, TopicChange::Removed(_)) && image.is_kept(**id)
    };
    let renamed = renamed(&broker.node.image(), image, changes).into_iter().map(|topic| topic.id);
    let topics = changes.topics.iter().filter(is_kept).map(|(id, _)| *id).chain(renamed);
    let all = Vec::from_iter(topics.flat_map(|id| broker.replicas.partitions.of_topic(id)));
    await_flushes(broker, all.clone()).await;
    let kept = in_order(all.chunks(all.len().div_ceil(THREADS_MAX).max(1)), |some| {
        let (broker, image, mut some) = (Arc::clone(broker), image.clone(), some.to_vec());
        async move {
            let owner = Arc::clone(&broker);
            let work = move || {
                some.retain(|partition| keep(&owner, &image, partition));
                some
            };
            broker.node.on_disk("kalda-publish", work).await
        }
    });
    kept.await
        .iter()
        .flatten()
        .map(|partition| (partition.topic_id, partition.index))
        .collect_tree()
}

/// Ends the service of the logs, and waits until they can be closed. The metadata of all other partitions waits too,
/// because a new topic may need the name. A deadline would cost a slow disk the records that an undelete promises.
async fn await_flushes(broker: &Broker, mut flushing: Vec<Arc<HostedPartition>>) {
    let mut pauses = Pauses::new(FLUSH_PAUSE, FLUSH_PAUSE_MAX);
    while !flushing.is_empty() {
        let retire = move || {
            flushing
                .iter()
                .for_each(|partition| partition.retire(ErrorCode::UnknownTopicOrPartition));
            flushing.retain(|it| it.is_flushing() && !it.directory().storage.is_offline());
            flushing
        };
        flushing = broker.node.on_disk("kalda-publish", retire).await;
        if !flushing.is_empty() {
            sleep(pauses.next()).await;
        }
    }
}

/// Returns whether the log is kept.
fn keep(broker: &Broker, image: &Image, partition: &Arc<HostedPartition>) -> bool {
    let directory = partition.directory();
    if directory.storage.is_offline()
        || !directory.room().allows(Claim::Delay)
        || !broker.replicas.kept.make_room(&broker.node, (partition.topic_id, partition.index))
    {
        return false;
    }
    let name = TopicPartition::new(Arc::clone(&partition.topic), partition.index);
    let warn = |error: &StorageError| tracing::warn!("the deleted {name} is not kept: {error}");
    let Ok(Some(closed)) = partition.close_for_rename().inspect_err(warn) else { return false };
    partition.retire(ErrorCode::UnknownTopicOrPartition);
    directory.remove(partition);
    directory.note_outdated_names();
    let kept = broker.replicas.kept.add((image, partition.topic_id), &directory, &name, closed);
    kept.inspect_err(warn).is_ok()
}

/// Finds the kept logs of a directory, and keeps or removes those whose topics were deleted while the broker was down.
/// It runs before the logs are opened.
pub(in crate::start) fn on_start(
    broker: &Broker,
    image: &Image,
    one: &OpenedDirectory,
) -> Result<(), StorageError> {
    let purged = BTreeMap::of(image.purged_topics().map(|(id, purged)| (id, purged.name)));
    let names = image.deletions().map(|(_, head)| head.name).chain(purged.values().cloned());
    let names = BTreeSet::of(names);
    if names.is_empty() {
        return Ok(());
    }
    let (directory, kept) = (&one.directory, &broker.replicas.kept);
    let found = directory.storage.partitions()?;
    found.deleted.into_iter().for_each(|path| kept.add_found(image, directory, path));
    // A topic that is back can have been deleted under any of its names.
    let has_no_topic = |name: &TopicPartition| image.topics.by_name(&name.topic).is_none();
    for name in
        found.present.iter().filter(|name| names.contains(&*name.topic) || has_no_topic(name))
    {
        let file =
            broker.node.disk.read(&directory.storage.partition_dir(name).join(PARTITION_METADATA));
        let id =
            file.ok().and_then(|bytes| read_partition_metadata(str::from_utf8(&bytes).ok()?).ok());
        if id.is_some_and(|id| purged.contains_key(&id) && image.is_gone(id)) {
            let unique = Uuid::from_bytes(kalda_env::random_uuid_bytes(&*broker.node.rng));
            let path = directory.storage.rename_for_delete(name, unique)?;
            directory.add_deleted(path, broker.node.clock.monotonic_ms());
            continue;
        }
        let is_served =
            |id: &TopicId| image.topics.by_id(*id).is_some_and(|topic| topic.name == name.topic);
        let Some(id) = id.filter(|id| image.deletion(*id).is_some() && !is_served(id)) else {
            continue;
        };
        if kept.has((id, name.partition)) {
            continue;
        }
        let Some((mut log, report)) = open_stray(&broker.node, one, name)? else { continue };
        let is_whole =
            report.missing.is_none() && report.gaps.is_empty() && report.quarantined.is_empty();
        if is_whole && !log.is_incomplete() && log.close_clean().is_ok() {
            let high_watermark = one.high_watermarks.get(name).copied().unwrap_or(Offset::ZERO);
            let closed = Closed::of(&log, high_watermark.min(log.log_end_offset()));
            drop(log);
            if let Err(error) = kept.add((image, id), directory, name, closed) {
                tracing::warn!("the deleted {name} is not kept: {error}");
            }
        }
    }
    directory.note_outdated_names();
    kept.on_notes(image, broker.node.id);
    // The recovery of the other logs may need files.
    if space::plan(&broker.node, directory).is_some_and(DiskPlan::refuses_logs) {
        kept.give_inodes(directory);
        kept.remove_doomed(&broker.node, remove_directory);
    }
    Ok(())
}

/// Serves the kept log of a partition that is back. Returns false if the broker must make a new log instead.
pub(in crate::start) fn take_back(
    broker: &Arc<Broker>,
    image: &Image,
    (topic, index): (&TopicImage, i32),
    settings: &Arc<TopicSettings>,
) -> bool {
    let (key, own, registration) = ((topic.id, index), broker.node.id, &topic.partitions[&index]);
    if !image.was_complete(key, own) {
        return false;
    }
    if let Some(kept) = broker.replicas.kept.take(key) {
        match reopen(broker, &kept, (topic, index), settings) {
            Ok(opened) => {
                let hosted =
                    host(broker, &kept.directory, topic, index, opened, Arc::clone(settings));
                hosted.queue_flush();
                abort_open(broker, image, &hosted);
                broker.replicas.partitions.insert(Arc::clone(&hosted));
                report_directory(broker, &hosted, registration);
                broker.replicas.fetchers.on_partitions_changed(&[hosted]);
                return true;
            }
            Err(error) if error.is_passing() && broker.node.disk.exists(&kept.path) => {
                broker.replicas.kept.put_back(key, kept);
                broker.replicas.pending_logs.add(topic.id, index);
                return true;
            }
            Err(error) => {
                tracing::error!("the kept log of {}-{index} is not served: {error}", topic.name)
            }
        }
    }
    // An empty log must not count as the complete one. The controller elects another leader, as for a failed directory.
    let is_trusted = registration.isr.contains(&own) || registration.elr.contains(&own);
    let is_lacking = is_trusted && registration.directory_of(own) != DirectoryId::LOST_DIRECTORY;
    if is_lacking {
        broker.replicas.directory_assignments.add(topic.id, index, DirectoryId::LOST_DIRECTORY);
    }
    is_lacking
}

/// Ends the transactions that were open when the topic was deleted. Each new leader does so, until the notes end.
pub(in crate::start) fn abort_open(broker: &Broker, image: &Image, hosted: &Arc<HostedPartition>) {
    if let Some(old) = image.deleted_partition((hosted.topic_id, hosted.index)) {
        hosted.abort_until(LeaderEpoch(old.leader_epoch), broker.node.clock.wall_ms());
    }
}

fn reopen(
    broker: &Broker,
    Kept { directory, path, offsets, .. }: &Kept,
    (topic, index): (&TopicImage, i32),
    settings: &TopicSettings,
) -> Result<OpenedLog, StorageError> {
    let name = TopicPartition::new(Arc::clone(&topic.name), index);
    // The checkpoints may have the offsets of another topic with this name.
    checkpoints::forget_deleted(directory)?;
    directory.journal.forget((topic.id, index))?;
    let options = OpenOptions {
        clean_shutdown: true,
        recovery_point: Offset(offsets.end),
        log_start: Offset(offsets.start),
        now_ms: broker.node.clock.wall_ms(),
        is_synced: false,
    };
    let files = broker.replicas.open_files.of_partition();
    let (disk, home) =
        (Arc::clone(&files) as Arc<dyn Disk>, directory.storage.partition_dir(&name));
    directory.storage.put_in_place(path, &name)?;
    let opened =
        Log::open(&disk, &home, Arc::clone(&settings.log), options).and_then(|(log, report)| {
            let is_whole = log.log_end_offset().0 == offsets.end
                && report.gaps.is_empty()
                && log.belongs_to(topic.id);
            let source = std::io::Error::new(
                std::io::ErrorKind::InvalidData,
                "it lacks records that it had",
            );
            if is_whole { Ok(log) } else { Err(StorageError::Disk { path: home.clone(), source }) }
        });
    // A later start must not take it for a log that was served.
    let log = opened.inspect_err(|_| drop(broker.node.disk.rename(&home, path)))?;
    Ok(OpenedLog { log, files, high_watermark: Offset(offsets.high_watermark) })
}
