//! What brokers tell the one that deletes objects.

use std::collections::BTreeSet;

use kalda_model::TopicId;
use kalda_records::placeholder::ObjectId;
use kalda_storage::{Log, ObjectSet};
use serde::{Deserialize, Serialize};

/// The number of leader epochs in the state of a log.
const EPOCHS_MAX: usize = 64;
/// More objects than a broker writes while a report is in use.
const AHEAD_MAX: i64 = 1 << 24;

/// What one broker knows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ObjectReport {
    /// The objects of its process.
    pub writer: Writer,
    /// A digest of the partition epochs of diskless topics. If all brokers have the same, no replica has
    /// moved from one that was not asked yet to one that was.
    pub assignment: u64,
    /// The objects that its replicas refer to.
    #[serde(with = "as_text")]
    pub objects: ObjectSet,
    /// Those that its set-aside directories and the logs of its deleted topics refer to.
    #[serde(with = "as_text")]
    pub set_aside: ObjectSet,
    /// Its replicas that have placeholders, and those that it was asked about.
    pub logs: Vec<LogState>,
}

/// The objects of one process that get no more placeholders.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Writer {
    /// The broker.
    pub broker: i32,
    /// Its broker epoch.
    pub epoch: i64,
    /// The number of the first one.
    pub first: i64,
    /// The number after the last one.
    pub settled: i64,
}

/// How far a replica reaches.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogState {
    /// The name of the topic.
    pub topic: String,
    /// Its id.
    pub topic_id: String,
    /// The index.
    pub partition: i32,
    /// Whether it may have placeholders.
    pub has_placeholders: bool,
    /// The high watermark.
    pub high_watermark: i64,
    /// The log end offset.
    pub end: i64,
    /// Its last leader epochs with their first offsets.
    pub epochs: Vec<(i32, i64)>,
}

impl Writer {
    /// Whether the object has a number of this process. Another life may have had the same broker epoch.
    fn may_write(&self, id: ObjectId) -> bool {
        (self.broker, self.epoch) == (id.broker, id.epoch)
            && (self.first..self.settled.saturating_add(AHEAD_MAX)).contains(&id.number)
    }
}

impl LogState {
    /// The state of a log without its names.
    #[must_use]
    pub fn of(log: &Log, (topic_id, partition): (TopicId, i32)) -> Self {
        let epochs = log.epochs().entries();
        let last = epochs[epochs.len().saturating_sub(EPOCHS_MAX)..].iter();
        Self {
            topic_id: topic_id.to_string(),
            partition,
            has_placeholders: log.has_placeholders(),
            end: log.log_end_offset().0,
            epochs: last.map(|(epoch, start)| (epoch.0, start.0)).collect(),
            ..Self::default()
        }
    }

    /// The leader epoch of the record before `end`, if it is known.
    pub(super) fn epoch_before(&self, end: i64) -> Option<i32> {
        self.epochs.iter().rfind(|(_, start)| *start < end).map(|(epoch, _)| *epoch)
    }
}

/// The reports of the brokers at one time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Round {
    /// Whether every registered broker has reported, with the same assignment.
    pub is_complete: bool,
    /// The objects that replicas refer to.
    pub objects: ObjectSet,
    /// Those that set-aside directories and the logs of deleted topics refer to.
    pub set_aside: ObjectSet,
    /// The topics with `diskless.enable=true`, which may get placeholders at any time.
    pub diskless: BTreeSet<String>,
    pub(super) writers: Vec<Writer>,
    pub(super) logs: Vec<LogState>,
    /// The end of the metadata that listed the brokers. A broker epoch is an offset in it.
    pub(super) metadata_end: i64,
}

impl Round {
    /// `reports` has an entry for each registered broker.
    #[must_use]
    pub fn of(reports: Vec<Option<ObjectReport>>, assignment: u64, metadata_end: i64) -> Self {
        let agrees =
            |it: &Option<ObjectReport>| it.as_ref().is_some_and(|it| it.assignment == assignment);
        let mut round =
            Self { is_complete: reports.iter().all(agrees), metadata_end, ..Self::default() };
        for report in reports.into_iter().flatten() {
            round.objects.extend(&report.objects);
            round.set_aside.extend(&report.set_aside);
            round.writers.push(report.writer);
            round.logs.extend(report.logs);
        }
        round
    }

    /// The topics that have or get placeholders.
    pub(super) fn topics(&self) -> BTreeSet<&String> {
        let marked = self.logs.iter().filter(|log| log.has_placeholders).map(|log| &log.topic);
        marked.chain(&self.diskless).collect()
    }

    /// Whether a running process has written this object, or may yet.
    #[must_use]
    pub fn is_of_running(&self, id: ObjectId) -> bool {
        self.writers.iter().any(|it| it.may_write(id))
    }

    /// Whether the writer of this object has registered after the round, or belongs to another life.
    #[must_use]
    pub fn is_of_later(&self, id: ObjectId) -> bool {
        id.epoch >= self.metadata_end
    }

    /// Whether no running process will write this object any more.
    pub(super) fn is_settled(&self, id: ObjectId) -> bool {
        !self.writers.iter().any(|it| it.may_write(id) && id.number >= it.settled)
    }
}

/// A set of objects in JSON.
pub(super) mod as_text {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD as BASE64;
    use kalda_storage::ObjectSet;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(in crate::diskless) fn serialize<S: Serializer>(
        set: &ObjectSet,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        set.encode(&mut bytes);
        to.serialize_str(&BASE64.encode(bytes))
    }

    pub(in crate::diskless) fn deserialize<'a, D: Deserializer<'a>>(
        from: D,
    ) -> Result<ObjectSet, D::Error> {
        let bytes = BASE64.decode(String::deserialize(from)?).map_err(D::Error::custom)?;
        ObjectSet::decode(&bytes).ok_or_else(|| D::Error::custom("a set of objects is cut"))
    }
}
