//! Replicas whose directory is gone, although their log directory is there.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use kalda_metadata::{Image, TopicImage};
use kalda_model::{DirectoryId, Offset, TopicPartition};
use kalda_storage::directory::Partitions;

use super::losses::Recovered;
use crate::node::opened::OpenedDirectory;
use crate::replicas::Replicas;

/// Lists the losses of those that had records, as the checkpoint or the journal shows. Returns whether the journal has
/// any. Otherwise the broker stays eligible for its other partitions, and an empty leader gives way to a complete replica.
pub(super) fn report(
    replicas: &Replicas,
    image: &Image,
    home: &OpenedDirectory,
    found: &Partitions,
) -> bool {
    let id = replicas.node.id;
    let topic_if_absent = |name: &TopicPartition| {
        found.present.binary_search(name).err()?;
        let topic = image.topics.by_name(&name.topic)?;
        let is_own = topic.partitions.get(&name.partition)?.replicas.contains(&id);
        (is_own && !replicas.kept.has((topic.id, name.partition))).then_some(topic)
    };
    let (mut lacking, mut is_in_journal) = (BTreeMap::new(), false);
    for (name, end) in home.recovery_points.iter().filter(|(_, end)| **end > Offset::ZERO) {
        if let Some(topic) = topic_if_absent(name)
            && topic.partitions[&name.partition].directory_of(id) == home.directory.id
            && !has_left(replicas, name, found)
        {
            lacking.insert(name.clone(), (topic, Some(*end)));
        }
    }
    for key @ (topic_id, index) in home.journaled.logs() {
        let Some(topic) = image.topics.by_id(topic_id) else { continue };
        let name = TopicPartition::new(Arc::clone(&topic.name), index);
        if topic_if_absent(&name).is_some() {
            let (_, end) = lacking.entry(name).or_insert((topic, None));
            *end = home.journaled.end_of(key).max(*end);
            home.directory.journal.keep_old_files();
            is_in_journal = true;
        }
    }
    for (name, (topic, end)) in &lacking {
        tracing::error!("{name} had records in {}, and is not there", home.directory.shown_path());
        let start = home.log_starts.get(name).copied().unwrap_or(Offset::ZERO);
        Recovered { replicas, home, topic, index: name.partition }.on_absent(start, *end);
    }
    is_in_journal
}

/// A checkpoint can still name a replica that was deleted, set aside, or moved to another log directory.
fn has_left(replicas: &Replicas, name: &TopicPartition, found: &Partitions) -> bool {
    let (node, prefix) = (&replicas.node, format!("{name}."));
    let is_its = |path: &PathBuf| {
        path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(&prefix))
    };
    found.deleted.iter().chain(&found.set_aside).any(is_its)
        || node.directories.iter().any(|it| node.disk.exists(&it.storage.partition_dir(name)))
}

/// Makes an only replica without a log continue after its tiered records. It needs no sign that there are any,
/// because an interrupted start may have removed that sign.
pub(super) fn seek_in_store(replicas: &Replicas, image: &Image, topic: &TopicImage, index: i32) {
    let (node, partition) = (&replicas.node, &topic.partitions[&index]);
    let Some(tier) = replicas.tier.as_ref().filter(|_| partition.replicas.contains(&node.id))
    else {
        return;
    };
    let assigned = partition.directory_of(node.id);
    let is_online = node.directories.iter().any(|it| it.id == assigned && !it.storage.is_offline());
    if is_online || assigned < DirectoryId::LOST_DIRECTORY {
        tier.on_absent(image, topic, index);
    }
}
