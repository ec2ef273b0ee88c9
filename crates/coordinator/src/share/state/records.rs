//! Encodes and decodes the records of `__share_group_state`, in the format of Kafka 4.4.

use kalda_extensions::state::queue::{Marks, Outcomes};
use kalda_model::{Offset, WallMs};
use kalda_protocol::DecodeError;
use kalda_protocol::stored::share::{
    ShareKey, ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue,
};

use super::{Deliveries, ShareKeyOf, ShareState};
use crate::decision::CoordinatorRecord;
use crate::records::{ReplayError, decode_value, encode_value, record};
use crate::share::{InvalidStateBatch, StateBatch, encode_marks, exact_batches};

/// The version of all values.
const VERSION: i16 = 0;

/// The value of a record.
pub(super) enum Stored {
    Snapshot(ShareState),
    Update(Update),
    Deleted,
}

/// What changed since the snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Update {
    pub(super) snapshot_epoch: i32,
    pub(super) leader_epoch: i32,
    pub(super) start: Option<Offset>,
    pub(super) done: i32,
    pub(super) batches: Vec<StateBatch>,
    pub(super) marks: Option<Marks>,
    pub(super) outcomes: Outcomes,
}

/// Decodes a record. `None` for types that this version does not know.
pub(super) fn decode(
    record: &CoordinatorRecord,
) -> Result<Option<(ShareKeyOf, Stored)>, ReplayError> {
    let value = record.value.as_ref();
    match ShareKey::decode(record.key.clone()) {
        Ok(ShareKey::ShareSnapshot(key)) => {
            let value: Option<ShareSnapshotValue> = decode_value(&key.group_id, value)?;
            let stored = match value {
                None => Stored::Deleted,
                Some(value) => Stored::Snapshot(ShareState {
                    snapshot_epoch: value.snapshot_epoch,
                    state_epoch: value.state_epoch,
                    leader_epoch: value.leader_epoch,
                    deliveries: Deliveries {
                        start: offset(value.start_offset),
                        batches: batches(
                            &key.group_id,
                            exact_batches(value.state_batches, value.kalda_batches),
                        )?,
                        marks: Marks::decode(&value.kalda_marks).unwrap_or_default(),
                        outcomes: Outcomes::decode(&value.kalda_outcomes),
                    },
                    done: value.delivery_complete_count,
                    created_ms: value.create_timestamp,
                }),
            };
            Ok(Some((key_of(key.group_id, key.topic_id, key.partition), stored)))
        }
        Ok(ShareKey::ShareUpdate(key)) => {
            let value: Option<ShareUpdateValue> = decode_value(&key.group_id, value)?;
            let Some(value) = value else { return Ok(None) };
            let update = Update {
                snapshot_epoch: value.snapshot_epoch,
                leader_epoch: value.leader_epoch,
                start: offset(value.start_offset),
                done: value.delivery_complete_count,
                batches: batches(&key.group_id, value.state_batches)?,
                marks: Marks::decode(&value.kalda_marks),
                outcomes: Outcomes::decode(&value.kalda_outcomes),
            };
            let key = key_of(key.group_id, key.topic_id, key.partition);
            Ok(Some((key, Stored::Update(update))))
        }
        Err(DecodeError::UnknownRecordType { .. }) => Ok(None),
        Err(error) => Err(ReplayError::Key(error)),
    }
}

pub(super) fn snapshot(key: &ShareKeyOf, state: &ShareState, now_ms: WallMs) -> CoordinatorRecord {
    let Deliveries { start, marks, outcomes, .. } = &state.deliveries;
    let (state_batches, kalda_batches) = state.deliveries.batches_of_message();
    let value = ShareSnapshotValue {
        snapshot_epoch: state.snapshot_epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch,
        start_offset: start.map_or(-1, |start| start.0),
        delivery_complete_count: state.done,
        create_timestamp: state.created_ms,
        write_timestamp: now_ms.0,
        state_batches,
        kalda_batches,
        kalda_outcomes: outcomes.encode().into(),
        kalda_marks: encode_marks(Some(marks).filter(|marks| **marks != Marks::default())),
    };
    record(&snapshot_key(key), Some(encode_value(&value, VERSION)))
}

pub(super) fn update(key: &ShareKeyOf, update: &Update) -> CoordinatorRecord {
    let value = ShareUpdateValue {
        snapshot_epoch: update.snapshot_epoch,
        leader_epoch: update.leader_epoch,
        start_offset: update.start.map_or(-1, |start| start.0),
        delivery_complete_count: update.done,
        state_batches: update.batches.iter().map(|batch| (*batch).into()).collect(),
        kalda_marks: encode_marks(update.marks.as_ref()),
        kalda_outcomes: update.outcomes.encode().into(),
    };
    let ShareKeyOf { group, topic_id, partition } = key.clone();
    let key = ShareUpdateKey { group_id: group, topic_id, partition };
    record(&key, Some(encode_value(&value, VERSION)))
}

pub(super) fn tombstone(key: &ShareKeyOf) -> CoordinatorRecord {
    record(&snapshot_key(key), None)
}

fn snapshot_key(key: &ShareKeyOf) -> ShareSnapshotKey {
    let ShareKeyOf { group, topic_id, partition } = key.clone();
    ShareSnapshotKey { group_id: group, topic_id, partition }
}

fn key_of(group: String, topic_id: kalda_model::TopicId, partition: i32) -> ShareKeyOf {
    ShareKeyOf { group, topic_id, partition }
}

fn offset(stored: i64) -> Option<Offset> {
    (stored >= 0).then_some(Offset(stored))
}

fn batches<B>(group: &str, stored: Vec<B>) -> Result<Vec<StateBatch>, ReplayError>
where
    StateBatch: TryFrom<B, Error = InvalidStateBatch>,
{
    let batches: Result<Vec<StateBatch>, _> =
        stored.into_iter().map(StateBatch::try_from).collect();
    batches.map_err(|error| ReplayError::ShareState { group: group.to_owned(), error })
}
