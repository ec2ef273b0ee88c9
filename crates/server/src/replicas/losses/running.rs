//! The losses that a broker finds while it runs: unclean elections, and damage without an intact copy.

use std::ops::Range;

use kalda_extensions::calls::losses::Loss;
use kalda_metadata::{Changes, Image, PartitionRegistration, TopicChange, TopicImage};
use kalda_model::{BrokerId, Offset};
use kalda_partitions::HostedPartition;
use kalda_records::BatchView;
use kalda_storage::{ReadError, ReadOptions};

use super::{Entry, Kind};
use crate::replicas::Replicas;

/// Called when the replicas have their roles of `image`, and before it is published.
pub(crate) fn on_elections(replicas: &Replicas, image: &Image, changes: &Changes) {
    let before = replicas.node.image();
    for (id, change) in &changes.topics {
        let (TopicChange::Changed(indexes), Some(topic), Some(old)) =
            (change, image.topics.by_id(*id), before.topics.by_id(*id))
        else {
            continue;
        };
        for index in indexes {
            if let (Some(old), Some(new)) = (old.partitions.get(index), topic.partitions.get(index))
                && new.leader == replicas.node.id
                && new.leader_recovery_state != 0
                && !was_recovering(old, new.leader)
                && !is_back(old, new)
                && let Some(hosted) = replicas.partitions.find(*id, *index)
            {
                on_unclean_election(replicas, topic, &hosted);
            }
        }
    }
}

/// The state of an unclean election lasts until the ISR changes, also if its winner is elected again.
fn was_recovering(old: &PartitionRegistration, id: BrokerId) -> bool {
    old.leader_recovery_state != 0 && (old.isr.contains(&id) || old.elr.contains(&id))
}

/// An only replica whose volume was mounted late is elected uncleanly too, but has all its records.
fn is_back(old: &PartitionRegistration, new: &PartitionRegistration) -> bool {
    old.replicas == [new.leader] && old.directories == new.directories
}

fn on_unclean_election(replicas: &Replicas, topic: &TopicImage, hosted: &HostedPartition) {
    let epoch = topic.partitions[&hosted.index].leader_epoch;
    // Producers may have written in the new epoch already.
    let first = hosted.with_state(|log, _| {
        let own = log.epochs().entries().last().filter(|(it, _)| *it == epoch);
        own.map_or(log.log_end_offset(), |(_, start)| *start)
    });
    let Some(first) = first else { return };
    let cause = "it has won an unclean election".to_owned();
    let entry = entry(replicas, topic, hosted.index, first, cause);
    replicas.losses.add(hosted.directory().path(), entry);
}

/// The leader has found no intact copy of a damaged part, and no other replica can take over.
pub(crate) fn on_damage(replicas: &Replicas, hosted: &HostedPartition, part: &Range<Offset>) {
    let (image, directory) = (replicas.node.image(), hosted.directory());
    let topic = image.topics.by_id(hosted.topic_id);
    let Some(topic) = topic.filter(|it| it.partitions.contains_key(&hosted.index)) else { return };
    let cause = format!("segments in {} are damaged", directory.shown_path());
    let mut entry = entry(replicas, topic, hosted.index, part.start, cause);
    (entry.loss.last_offset, entry.kind) = (Some(part.end.0 - 1), Kind::Damaged);
    replicas.losses.add(directory.path(), entry);
}

/// Reports the batch at `offset` if it is damaged. Waits for the disk.
pub(super) fn check_batch(hosted: &HostedPartition, offset: Offset) {
    // The high watermark may lag after a start.
    let options = ReadOptions { max_bytes: 1, upper: Offset(i64::MAX), min_one_batch: true };
    let is_intact = |bytes: &[u8]| BatchView::new(bytes).is_ok_and(|it| it.is_intact());
    match hosted.with_log(|log, _| log.read(offset, options)) {
        Ok(Ok(Some(slice))) if slice.read_bytes().is_ok_and(|it| !is_intact(&it)) => {
            hosted.report_damage(offset, &"wrong checksum");
        }
        Ok(Err(ReadError::Storage(error))) => _ = hosted.on_storage_error(&error),
        _ => {}
    }
}

/// Whether the log has a batch at the offsets of a loss. Waits for the disk.
pub(super) fn has_records_of(hosted: &HostedPartition, entry: &Entry) -> bool {
    let upper = entry.last_offset().plus(1);
    let options = ReadOptions { max_bytes: 1, upper, min_one_batch: true };
    let read = hosted.with_log(|log, _| log.read(Offset(entry.loss.first_offset), options));
    matches!(read, Ok(Ok(Some(_))))
}

fn entry(
    replicas: &Replicas,
    topic: &TopicImage,
    index: i32,
    first: Offset,
    cause: String,
) -> Entry {
    let loss = Loss {
        topic: topic.name.to_string(),
        partition: index,
        first_offset: first.0,
        last_offset: None,
        cause,
        time_ms: replicas.node.clock.wall_ms().0,
        led_in_epoch: Some(topic.partitions[&index].leader_epoch.0),
    };
    Entry::new(topic, loss, Kind::Missing)
}
