//! Writes the checkpoints of a log directory.

use std::sync::Arc;

use kalda_model::{CLUSTER_METADATA_TOPIC, Offset, TopicPartition};
use kalda_partitions::DataDirectory;
use kalda_storage::{Checkpoint, StorageError};

/// Writes the recovery points, high watermarks, log start offsets and cleaner points of one
/// directory.
pub(crate) fn write_checkpoints(directory: &DataDirectory) -> Result<(), StorageError> {
    write_checkpoint(directory, Checkpoint::RecoveryPoint)?;
    write_checkpoint(directory, Checkpoint::HighWatermark)?;
    write_checkpoint(directory, Checkpoint::LogStart)?;
    write_checkpoint(directory, Checkpoint::Cleaner)
}

/// Removes deleted partitions from the checkpoints. A new partition can have the name of a deleted one,
/// and after a crash it would begin at the log start offset of that one.
pub(crate) fn forget_deleted(directory: &DataDirectory) -> Result<(), StorageError> {
    if !directory.take_outdated_names() {
        return Ok(());
    }
    let written = write_checkpoints(directory);
    if written.is_err() {
        directory.note_outdated_names();
    }
    written
}

/// Writes one checkpoint of a directory. An offline directory keeps its old one: its partitions no
/// longer report offsets, and an empty checkpoint would lose them.
pub(crate) fn write_checkpoint(
    directory: &DataDirectory,
    which: Checkpoint,
) -> Result<(), StorageError> {
    // Locked so that older offsets do not overwrite newer ones.
    let mut high_watermarks = directory.checkpoints.lock();
    let mut offsets = directory.previous_checkpoint(which)?;
    let mut starts = Vec::new();
    for partition in directory.hosted() {
        let offset = partition.with_state(|log, state| match which {
            Checkpoint::RecoveryPoint => Some(log.recovery_point()),
            Checkpoint::HighWatermark => Some(state.high_watermark()),
            Checkpoint::Cleaner => {
                let cleaned = log.cleaner_offset();
                (cleaned > Offset::ZERO).then_some(cleaned)
            }
            Checkpoint::LogStart => {
                let first = log.segments().next().map(|first| first.base_offset);
                let start = log.log_start_offset();
                starts.push((Arc::clone(&partition), start));
                // The segments of a tiered log do not show its start (KAFKA-16146). Segments that were just
                // renamed can come back after a power failure.
                let is_hidden = log.config().tiering.is_some() || log.next_removal_ms().is_some();
                (Some(start) > first || is_hidden).then_some(start)
            }
        });
        let name = TopicPartition::new(Arc::clone(&partition.topic), partition.index);
        match offset.flatten() {
            Some(offset) => offsets.insert(name, offset),
            None => offsets.remove(&name),
        };
    }
    if let (Checkpoint::RecoveryPoint, Some(flushed)) = (which, directory.metadata_flushed()) {
        let name = TopicPartition::new(CLUSTER_METADATA_TOPIC, 0);
        offsets.insert(name, flushed);
    }
    if directory.storage.is_offline() {
        return Ok(());
    }
    if which == Checkpoint::HighWatermark && *high_watermarks == offsets {
        return Ok(());
    }
    directory.storage.store_checkpoint(which, &offsets)?;
    starts.iter().for_each(|(partition, start)| partition.on_start_saved(*start));
    if which == Checkpoint::HighWatermark {
        *high_watermarks = offsets;
    }
    Ok(())
}
