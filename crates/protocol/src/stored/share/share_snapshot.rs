//! ShareSnapshot (record type 0, value versions 0, flexible from 0): the whole state of a share
//! partition.

use kalda_model::Uuid;

use crate::Message;

/// The key of a ShareSnapshot record.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(record_type = 0, versions = 0..=0)]
pub struct ShareSnapshotKey {
    pub group_id: String,
    pub topic_id: Uuid,
    pub partition: i32,
}

/// The whole state of a share partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct ShareSnapshotValue {
    pub snapshot_epoch: i32,
    pub state_epoch: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    #[tag(0)]
    #[default(-1)]
    pub delivery_complete_count: i32,
    pub create_timestamp: i64,
    pub write_timestamp: i64,
    pub state_batches: Vec<StateBatch>,
    /// The failed records, and those that wait for an attempt.
    #[tag(10000)]
    pub kalda_marks: bytes::Bytes,
    /// If records wait: all batches, in which those count as finished. `state_batches` may then lack the later ones.
    #[tag(10001)]
    pub kalda_batches: Vec<StateBatch>,
    /// Why records have failed.
    #[tag(10002)]
    pub kalda_outcomes: bytes::Bytes,
}

/// One of [`ShareSnapshotValue::state_batches`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct StateBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery_state: i8,
    pub delivery_count: i16,
}
