//! A segment in the tier, and its records in `__remote_log_metadata`.

use std::ops::Range;

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, Offset, Uuid, WallMs};
use kalda_protocol::stored::remote_log::{
    RemoteLogRecord, RemoteLogSegmentId, RemoteLogSegmentMetadataRecord,
    RemoteLogSegmentMetadataUpdateRecord, SegmentLeaderEpoch, TopicIdPartition,
};
use kalda_storage::{OFFSET_MAX, SegmentCopy};

/// The state of a segment (`RemoteLogSegmentState`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// A leader uploads it, or has stopped doing so.
    CopyStarted = 0,
    /// It is complete. Only this state can be read.
    CopyFinished = 1,
    /// Its objects may be gone.
    DeleteStarted = 2,
    /// Its objects are gone.
    DeleteFinished = 3,
}

impl State {
    pub(crate) fn from_id(id: i8) -> Option<Self> {
        let all =
            [Self::CopyStarted, Self::CopyFinished, Self::DeleteStarted, Self::DeleteFinished];
        all.get(usize::try_from(id).ok()?).copied()
    }

    /// Whether `next` may follow (`RemoteLogSegmentState.isValidTransition`).
    pub(crate) fn allows(self, next: Self) -> bool {
        matches!(
            (self, next),
            (Self::CopyStarted, Self::CopyFinished | Self::DeleteStarted)
                | (Self::CopyFinished, Self::DeleteStarted)
                | (Self::DeleteStarted, Self::DeleteFinished)
        )
    }
}

/// One attempt to copy a segment. A broker keeps millions of them, so it has 64 bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Segment {
    /// The id of the attempt, which is part of the names of its objects.
    pub id: Uuid,
    /// The base offset.
    pub start: Offset,
    /// The offset after the segment.
    pub end: Offset,
    /// The timestamp of its newest record.
    pub newest_ms: WallMs,
    /// The size of its log file in bytes.
    pub size: u32,
    /// Its state.
    pub state: State,
    /// Whether its transaction index may have entries.
    pub has_aborted: bool,
    first_epoch: LeaderEpoch,
    /// When its deletion began, in seconds since 1970.
    pub(crate) delete_started_s: u32,
    rare: Option<Box<Rare>>,
}

/// What few segments have.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Rare {
    later_epochs: Vec<(LeaderEpoch, Offset)>,
    custom: Option<Bytes>,
}

/// The broker that writes a record, and when.
#[derive(Clone, Copy, Debug)]
pub struct Author {
    /// The broker.
    pub broker: BrokerId,
    /// The wall clock.
    pub now_ms: WallMs,
}

impl Segment {
    /// A new attempt. `None` if the log knows no leader epoch for the segment, or it is above 2 GiB.
    #[must_use]
    pub fn of_copy(id: Uuid, copy: &SegmentCopy) -> Option<Self> {
        let first = copy.epochs.partition_point(|(_, start)| *start <= copy.offsets.start);
        let (&(first_epoch, _), later) = copy.epochs[first.saturating_sub(1)..].split_first()?;
        Some(Self {
            id,
            start: copy.offsets.start,
            end: copy.offsets.end,
            newest_ms: copy.newest_ms,
            size: i32::try_from(copy.size).ok()?.cast_unsigned(),
            state: State::CopyStarted,
            has_aborted: !copy.aborted.is_empty(),
            first_epoch,
            delete_started_s: 0,
            rare: rare(later.to_vec(), None),
        })
    }

    /// `None` if the record describes no possible segment.
    pub(crate) fn of_record(record: &RemoteLogSegmentMetadataRecord) -> Option<Self> {
        let epochs = record.segment_leader_epochs.iter();
        let mut epochs: Vec<_> =
            epochs.map(|it| (LeaderEpoch(it.leader_epoch), Offset(it.offset))).collect();
        epochs.sort_unstable();
        let (&mut (first_epoch, _), later) = epochs.split_first_mut()?;
        if !(0..=record.end_offset).contains(&record.start_offset)
            || record.end_offset >= OFFSET_MAX
        {
            return None;
        }
        let (start, end) = (Offset(record.start_offset), Offset(record.end_offset + 1));
        // An epoch outside of the segment would make it stand for records that it does not have.
        let mut lowest = start;
        for (_, offset) in &mut *later {
            lowest = (*offset).clamp(lowest, end);
            *offset = lowest;
        }
        Some(Self {
            id: record.remote_log_segment_id.id,
            start,
            end,
            newest_ms: WallMs(record.max_timestamp_ms),
            size: u32::try_from(record.segment_size_in_bytes).ok()?,
            state: State::from_id(record.remote_log_segment_state)?,
            has_aborted: !record.txn_index_empty,
            first_epoch,
            delete_started_s: 0,
            rare: rare(later.to_vec(), record.custom_metadata.as_ref()),
        })
    }

    /// The leader epochs with their offsets, oldest first. Kafka also lists epochs without records.
    pub fn epochs(&self) -> impl DoubleEndedIterator<Item = (LeaderEpoch, Range<Offset>)> {
        let later = self.rare.as_ref().map_or(&[][..], |rare| &rare.later_epochs);
        (0..=later.len()).map(move |index| {
            let (epoch, start) = match index.checked_sub(1) {
                None => (self.first_epoch, self.start),
                Some(index) => later[index],
            };
            (epoch, start..later.get(index).map_or(self.end, |(_, next)| *next))
        })
    }

    /// The leader epoch of its last record.
    #[must_use]
    pub fn last_epoch(&self) -> LeaderEpoch {
        let last = self.epochs().rfind(|(_, offsets)| !offsets.is_empty());
        last.map_or(self.first_epoch, |(epoch, _)| epoch)
    }

    /// Whether its deletion began at least `delay_ms` ago.
    #[must_use]
    pub fn has_waited(&self, delay_ms: i64, now_ms: WallMs) -> bool {
        self.state == State::DeleteStarted
            && now_ms.0 - i64::from(self.delete_started_s) * 1000 >= delay_ms
    }

    /// What the writer of its objects has noted about them.
    #[must_use]
    pub fn custom(&self) -> Option<&Bytes> {
        self.rare.as_ref()?.custom.as_ref()
    }

    /// Replaces the note about its objects.
    pub fn set_custom(&mut self, custom: Option<&Bytes>) {
        let later = self.rare.take().map(|rare| rare.later_epochs);
        self.rare = rare(later.unwrap_or_default(), custom);
    }

    /// The record that begins the attempt.
    #[must_use]
    pub fn started(&self, partition: &TopicIdPartition, author: Author) -> RemoteLogRecord {
        let epochs = self.epochs().map(|(epoch, offsets)| SegmentLeaderEpoch {
            leader_epoch: epoch.0,
            offset: offsets.start.0,
        });
        RemoteLogRecord::Segment(RemoteLogSegmentMetadataRecord {
            remote_log_segment_id: self.id_in(partition),
            start_offset: self.start.0,
            end_offset: self.end.0 - 1,
            broker_id: author.broker.0,
            max_timestamp_ms: self.newest_ms.0,
            event_timestamp_ms: author.now_ms.0,
            segment_leader_epochs: epochs.collect(),
            segment_size_in_bytes: self.size.cast_signed(),
            custom_metadata: None,
            remote_log_segment_state: State::CopyStarted as i8,
            txn_index_empty: !self.has_aborted,
        })
    }

    /// The record that gives it a new state.
    #[must_use]
    pub fn update(
        &self,
        partition: &TopicIdPartition,
        state: State,
        author: Author,
    ) -> RemoteLogRecord {
        RemoteLogRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: self.id_in(partition),
            broker_id: author.broker.0,
            event_timestamp_ms: author.now_ms.0,
            custom_metadata: self.custom().cloned(),
            remote_log_segment_state: state as i8,
        })
    }

    fn id_in(&self, partition: &TopicIdPartition) -> RemoteLogSegmentId {
        RemoteLogSegmentId { topic_id_partition: partition.clone(), id: self.id }
    }
}

fn rare(later_epochs: Vec<(LeaderEpoch, Offset)>, custom: Option<&Bytes>) -> Option<Box<Rare>> {
    // A copy, so that the segment does not keep a whole Fetch response in memory.
    let custom = custom.map(|bytes| Bytes::copy_from_slice(bytes));
    (!later_epochs.is_empty() || custom.is_some()).then(|| Box::new(Rare { later_epochs, custom }))
}

const _: () = assert!(size_of::<Segment>() <= 64);
