//! What a backup consists of. These types are stored as JSON: a new field needs a default.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::state::life::Stamp;
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

use crate::cluster_state::ClusterState;

/// Its records are the offsets of all groups.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The setting that makes a topic a view of another one.
pub(crate) const VIEW_SOURCE: &str = "view.source";
/// Producer ids are listed in blocks of this size.
pub(crate) const PRODUCER_BLOCK: i64 = 1000;

pub(crate) type Settings = BTreeMap<String, String>;

/// The figures of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// The backups at one place are numbered from 1.
    pub number: u64,
    /// The backup has all that was acknowledged before this time, in milliseconds since 1970.
    pub time_ms: i64,
    /// The number of topics.
    pub topics: usize,
    /// The stored size of its records, with those that it shares with other backups.
    pub bytes: u64,
    /// The part of that size that it has added.
    pub new_bytes: u64,
    /// The number of partitions that it could not read to their end.
    #[serde(default)]
    pub lacking: usize,
}

/// A whole backup. It names all its records, so it needs no other manifest.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) summary: Summary,
    pub(crate) topics: Vec<Topic>,
    pub(crate) state: ClusterState,
    /// Empty if an earlier release has written the manifest.
    #[serde(default)]
    pub(crate) cluster_id: String,
    /// The moment in the life of the cluster, if it has one.
    pub(crate) stamp: Option<Stamp>,
    /// The topics that the operator has left out, each with the last backup that has it.
    #[serde(default)]
    pub(crate) left_out: BTreeMap<String, Option<u64>>,
    /// Whether a coordinator was down, and may have written only some markers of a transaction.
    #[serde(default)]
    pub(crate) lacks_coordinator: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) replication_factor: usize,
    /// What is set on the topic.
    pub(crate) settings: Settings,
    /// The values in effect of the settings that decide which records stay.
    pub(crate) effective: Settings,
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Partition {
    /// The log start offset.
    pub(crate) start: i64,
    /// The high watermark before the time of the backup.
    pub(crate) certain: i64,
    /// The offset after the saved records.
    pub(crate) end: i64,
    /// The leader epoch of the last batch, with which the leader finds a truncation.
    pub(crate) last_epoch: Option<i32>,
    /// The checksum of the last batch, unless compaction has changed it. A cluster that has gone back repeats epochs.
    pub(crate) last_crc: Option<u32>,
    /// The time of the last backup that read the partition.
    pub(crate) read_ms: i64,
    /// The stored size when the partition was last read from its start.
    pub(crate) whole_bytes: u64,
    pub(crate) pieces: Vec<Piece>,
    /// When its oldest replica was created, if the brokers have told it.
    pub(crate) created_ms: Option<i64>,
    /// The time of the last backup that found that the log no longer had saved records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rewound_ms: Option<i64>,
    /// Set until the backup has read it to its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lack: Option<Lack>,
}

/// Why a backup has only a part of a partition.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lack {
    pub(crate) cause: String,
    /// The time up to which it has all records.
    pub(crate) reach_ms: Option<i64>,
}

/// Consecutive batches of one partition, as the leader sent them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(crate) pack: Pack,
    /// The position and the length in the pack.
    pub(crate) at: u64,
    pub(crate) len: u64,
    /// The first offset, and the offset after the last.
    pub(crate) first: i64,
    pub(crate) end: i64,
    /// The timestamp of the first batch.
    pub(crate) first_ms: i64,
    /// The lowest timestamp of a transaction marker.
    pub(crate) marker_ms: Option<i64>,
    pub(crate) has_transactions: bool,
    /// The producer ids, divided by [`PRODUCER_BLOCK`].
    pub(crate) producers: BTreeSet<i64>,
    /// The size of the batches, and their highest timestamp. Earlier releases store neither.
    pub(crate) plain_len: Option<u64>,
    pub(crate) newest_ms: Option<i64>,
    /// The highest timestamp of a transaction marker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_marker_ms: Option<i64>,
}

/// An object with pieces of any partitions: the backup that wrote it, and a random number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Pack(pub(crate) u64, pub(crate) u64);

impl Manifest {
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.pieces)
    }

    pub(crate) fn by_id(&self) -> BTreeMap<(&str, &str), &Topic> {
        self.topics.iter().map(|topic| (topic.identity(), topic)).collect_tree()
    }
}

impl Topic {
    /// The id and the name, because all ids are zero before Kafka 2.8.
    pub(crate) fn identity(&self) -> (&str, &str) {
        (&self.id, &self.name)
    }

    /// How long it keeps a record, if retention deletes any.
    pub(crate) fn retention_ms(&self) -> Option<i64> {
        self.retention("retention.ms")
    }

    /// How much a partition keeps, if that is limited.
    pub(crate) fn retention_bytes(&self) -> Option<i64> {
        self.retention("retention.bytes")
    }

    fn retention(&self, setting: &str) -> Option<i64> {
        self.effective.get("cleanup.policy").filter(|policy| policy.contains("delete"))?;
        self.number(setting).filter(|limit| *limit >= 0)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.effective.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }

    /// The source, if this is a view. A backup has no records of a view.
    pub(crate) fn source(&self) -> Option<&String> {
        self.settings.get(VIEW_SOURCE)
    }

    pub(crate) fn number(&self, setting: &str) -> Option<i64> {
        self.effective.get(setting)?.trim().parse().ok()
    }
}

impl Partition {
    /// The time up to which a backup of `time_ms` has all its records.
    pub(crate) fn reach_ms(&self, time_ms: i64) -> Option<i64> {
        self.lack.as_ref().map_or(Some(time_ms), |lack| lack.reach_ms)
    }

    /// Forgets the saved records, so that the log is read from `start` again.
    pub(crate) fn restart_at(&mut self, start: i64) {
        (self.start, self.end, self.last_epoch, self.last_crc) = (start, start, None, None);
        self.pieces.clear();
        self.lack.iter_mut().for_each(|lack| lack.reach_ms = None);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.len).sum()
    }
}

impl Pack {
    pub(crate) fn key(self) -> String {
        format!("records/{:010}/{:016x}", self.0, self.1)
    }
}

impl Piece {
    /// Whether a backup can have written it. Sums of such sizes and differences of such offsets do not overflow.
    pub(crate) fn is_possible(&self) -> bool {
        let sizes = [self.len, self.plain_len.unwrap_or(0)];
        self.first.min(self.end) >= 0 && sizes.iter().all(|size| u32::try_from(*size).is_ok())
    }

    /// Whether the store has its bytes. `sizes` are those of the packs, by key.
    pub(crate) fn is_in(&self, sizes: &BTreeMap<String, u64>) -> bool {
        sizes.get(&self.pack.key()).is_some_and(|size| self.at.saturating_add(self.len) <= *size)
    }

    /// The place for which it is sealed.
    pub(crate) fn place(&self) -> String {
        format!("{} at {}", self.pack.key(), self.at)
    }
}
