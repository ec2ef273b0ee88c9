//! Tests of the catalog and its decisions, of objects, and of the cache. The numbers are bugs of Kafka.

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, Offset, Uuid, WallMs};
use kalda_protocol::stored::remote_log::{
    RemoteLogRecord, RemoteLogSegmentId, RemoteLogSegmentMetadataRecord, SegmentLeaderEpoch,
    TopicIdPartition,
};

use super::*;

mod cache;
mod damage;
mod decisions;
mod objects;

const KEY: PartitionKey = (Uuid(7), 0);
const AUTHOR: Author = Author { broker: BrokerId(1), now_ms: WallMs(5) };

fn name() -> TopicIdPartition {
    TopicIdPartition { name: "t".to_owned(), id: KEY.0, partition: KEY.1 }
}

/// A segment with ten bytes for each offset. Its end is also its timestamp.
fn segment(id: u128, offsets: std::ops::Range<i64>, epochs: &[(i32, i64)]) -> Segment {
    let epochs =
        epochs.iter().map(|&(leader_epoch, offset)| SegmentLeaderEpoch { leader_epoch, offset });
    let record = RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: RemoteLogSegmentId { topic_id_partition: name(), id: Uuid(id) },
        start_offset: offsets.start,
        end_offset: offsets.end - 1,
        max_timestamp_ms: offsets.end,
        segment_leader_epochs: epochs.collect(),
        segment_size_in_bytes: i32::try_from(10 * (offsets.end - offsets.start)).unwrap(),
        ..RemoteLogSegmentMetadataRecord::default()
    };
    Segment::of_record(&record).unwrap()
}

/// Replays a record through its bytes.
fn replay(catalog: &mut Catalog, record: &RemoteLogRecord) {
    catalog.replay(RemoteLogRecord::decode_value(record.encode_value().unwrap()).unwrap());
}

fn start(catalog: &mut Catalog, segment: &Segment) {
    replay(catalog, &segment.started(&name(), AUTHOR));
}

fn update(catalog: &mut Catalog, segment: &Segment, state: State) {
    replay(catalog, &segment.update(&name(), state, AUTHOR));
}

fn finished(segments: &[Segment]) -> Catalog {
    let mut catalog = Catalog::default();
    for segment in segments {
        start(&mut catalog, segment);
        update(&mut catalog, segment, State::CopyFinished);
    }
    catalog
}

fn history(epochs: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
    epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect()
}

/// The text with each of its numbers replaced by each extreme one.
pub(crate) fn with_extremes(text: &str) -> impl Iterator<Item = String> {
    let is_digit = |it: char| it.is_ascii_digit();
    let starts =
        text.match_indices(is_digit).filter(move |(at, _)| !text[..*at].ends_with(is_digit));
    starts.flat_map(move |(at, _)| {
        let (before, after) = (&text[..at], text[at..].trim_start_matches(is_digit));
        let extremes =
            [0, -1, i32::MAX.into(), i64::MIN.into(), (i64::MAX - 1).into(), u64::MAX.into()];
        extremes.map(|number: i128| format!("{before}{number}{after}"))
    })
}
