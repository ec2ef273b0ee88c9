//! Decides which replicas of a volume that was away become stray directories, and which stray directories become
//! replicas again. Nothing is deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_metadata::{Image, PartitionRegistration, TopicImage};
use kalda_model::{DirectoryId, TopicPartition};
use kalda_partitions::verdict::DirectoryHistory;
use kalda_storage::{StorageError, journal};

use crate::node::Node;
use crate::node::opened::OpenedDirectory;
use crate::replicas::Replicas;

/// Why the broker must not use its replica `name` in the directory `one`, if so.
pub(super) fn why_superseded(
    node: &Node,
    image: &Image,
    one: &OpenedDirectory,
    topic: &TopicImage,
    name: &TopicPartition,
) -> Option<&'static str> {
    let partition = topic.partitions.get(&name.partition)?;
    let assigned = partition.directory_of(node.id);
    let is_elsewhere = assigned > DirectoryId::LOST_DIRECTORY && assigned != one.directory.id;
    if one.history == DirectoryHistory::Current && !is_elsewhere {
        return None;
    }
    let home = node.directories.iter().find(|it| it.id == assigned && !it.storage.is_offline());
    let has_twin =
        is_elsewhere && home.is_some_and(|it| node.disk.exists(&it.storage.partition_dir(name)));
    let is_trusted = partition.isr.contains(&node.id) || partition.elr.contains(&node.id);
    if is_trusted && has_twin && one.history == DirectoryHistory::Returned {
        return Some("was copied again while this log directory was missing");
    }
    // An empty log would take its place, and lead.
    let is_needed =
        partition.replicas.len() == 1 || is_trusted && (home.is_some() || !is_elsewhere);
    if is_needed && !has_twin {
        return None;
    }
    if one.history == DirectoryHistory::Abandoned {
        return Some("has served another history of the cluster");
    }
    let has_missed_erasure =
        image.last_erasure(topic.id).is_some_and(|at| one.history_file.offset <= at.0);
    has_missed_erasure.then_some(
        "has missed an erasure, and may have erased records until you remove it with `kalda storage leftovers`",
    )
}

/// Whether the other replicas may have compacted without knowing how far behind the one of this broker is.
pub(super) fn was_unaccounted(node: &Node, partition: &PartitionRegistration) -> bool {
    // It may have been removed and added again while this broker was down.
    partition.adding_replicas.contains(&node.id)
        // The start that knew better may have failed to open it.
        || partition.directory_of(node.id) == DirectoryId::LOST_DIRECTORY
}

/// Gives their names back to the stray directories of replicas that this broker should have in `one`, and lacks.
pub(super) fn take_back<'a>(
    replicas: &Replicas,
    image: &'a Image,
    one: &OpenedDirectory,
) -> Result<Vec<(&'a TopicImage, TopicPartition)>, StorageError> {
    let (node, storage) = (&replicas.node, &one.directory.storage);
    let mut taken = Vec::new();
    for stray in storage.strays()? {
        let Some(topic) = image.topics.by_id(stray.topic_id) else { continue };
        let Some(partition) = topic.partitions.get(&stray.index) else { continue };
        let name = TopicPartition::new(Arc::clone(&topic.name), stray.index);
        let assigned = partition.directory_of(node.id);
        let is_lacking = partition.replicas.contains(&node.id)
            && (assigned == one.directory.id || assigned < DirectoryId::LOST_DIRECTORY)
            && replicas.partitions.find(topic.id, stray.index).is_none()
            && !node.disk.exists(&storage.partition_dir(&name));
        // Nothing tells whether it was set aside before an erasure or after it.
        let is_fit =
            one.history != DirectoryHistory::Abandoned && image.last_erasure(topic.id).is_none();
        if is_lacking && is_fit {
            storage.put_in_place(&stray.path, &name)?;
            tracing::warn!("the topic of {} is back: it is {name} again", stray.path.display());
            taken.push((&**topic, name));
        }
    }
    let found = storage.partitions()?;
    if let Some(first) = found.set_aside.first() {
        tracing::warn!(
            "{} directories are leftovers of moves or of unknown topics and are not used, such as {}. `kalda storage leftovers -c server.properties` lists, keeps or removes them",
            found.set_aside.len(),
            first.display()
        );
    }
    Ok(taken)
}

/// `one` for a log that the previous run did not have open. Its checkpoints may be those of another topic of that name.
pub(super) fn without_state(one: &OpenedDirectory) -> OpenedDirectory {
    OpenedDirectory {
        directory: Arc::clone(&one.directory),
        clean_epoch: None,
        recovery_points: BTreeMap::new(),
        log_starts: BTreeMap::new(),
        high_watermarks: BTreeMap::new(),
        cleaner_offsets: BTreeMap::new(),
        journaled: journal::Found::default(),
        history_file: one.history_file.clone(),
        history: match one.history {
            DirectoryHistory::OldCopy => one.history,
            _ => DirectoryHistory::Doubted,
        },
        ..*one
    }
}
