//! The input and output of the coordinators: each event comes with a [`Context`] and returns a
//! [`Decision`], which the server carries out.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kalda_extensions::events::Actor;
use kalda_extensions::events::Event;
use kalda_metadata::Image;
use kalda_model::{MonotonicMs, Offset, ProducerEpoch, ProducerId, WallMs};

use crate::rebalances::{Cause, Reason};
use crate::request::{Reply, ReplyTo, ShardResponse};
use crate::settings::GroupSettings;

/// Identifies a request that waits for its response. The caller must use each number only once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Token(pub u64);

/// A record of a coordinator's topic, in Kafka's format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoordinatorRecord {
    /// The record type and the entity that it describes.
    pub key: Bytes,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
}

/// The result of an event.
///
/// The caller appends `records` as one batch and replays each at its offset. It sends `responses`
/// once the high watermark is above these records and above `after`, and then writes the markers of
/// `endings`. If the append fails, it passes the whole decision to
/// [`Coordinator::on_append_failed`](crate::Coordinator::on_append_failed).
#[derive(Debug, Default)]
pub struct Decision {
    /// Records to append atomically, in this order.
    pub records: Vec<CoordinatorRecord>,
    /// The producer id and epoch, if the records belong to a transaction.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// Responses to this request and to earlier ones that waited for it.
    pub responses: Vec<Reply>,
    /// Transactions whose outcome is decided. Their partitions need markers.
    pub endings: Vec<TransactionEnding>,
    /// The offset of the last replayed record at the time of the decision. The responses may depend
    /// on it, so they wait until it is committed too.
    pub after: Option<Offset>,
    /// Why groups rebalance. The shard takes these before it returns the decision.
    pub(crate) causes: Vec<Cause>,
    /// What has happened to members without a rebalance. The shard takes these too.
    pub(crate) events: Vec<Event>,
}

/// The outcome of a transaction. The server writes a marker to each partition, and retries until
/// each has it or is deleted. Then it calls
/// [`TransactionShard::on_markers_written`](crate::TransactionShard::on_markers_written).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionEnding {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer id of the markers.
    pub producer_id: ProducerId,
    /// The producer epoch of the markers.
    pub producer_epoch: ProducerEpoch,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// The `transaction.version` of the transaction. From version 2 on, each transaction of a
    /// producer has its own epoch (KIP-890).
    pub transaction_version: i16,
    /// Whether the transaction commits or aborts.
    pub commit: bool,
    /// When that was decided. All markers get this timestamp, also from a later coordinator.
    pub decided_ms: kalda_model::WallMs,
    /// The partitions of the transaction.
    pub partitions: TopicPartitions,
}

/// Partitions by topic.
pub type TopicPartitions = BTreeMap<String, BTreeSet<i32>>;

impl Decision {
    /// The response to a request, unless a later decision has it.
    pub(crate) fn response<R: ShardResponse>(&self, to: ReplyTo<R>) -> Option<&R> {
        let (_, response) = self.responses.iter().find(|(token, _)| *token == to.token)?;
        (&**response as &dyn std::any::Any).downcast_ref()
    }

    /// Whether the decision has no records, responses or endings.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && self.responses.is_empty() && self.endings.is_empty()
    }
}

/// The environment of an event.
pub struct Context<'a> {
    /// Monotonic time in milliseconds, for timers. A wall clock that is set back would delay the
    /// end of sessions and retries.
    pub now_ms: MonotonicMs,
    /// Wall-clock time in milliseconds, for records.
    pub wall_ms: WallMs,
    /// The cluster metadata.
    pub image: &'a Image,
    /// Returns the random part of a new member id: a UUID as text.
    pub new_member_id: &'a dyn Fn() -> String,
}

/// The state of one event: its environment and the decision so far.
pub(crate) struct Turn<'a> {
    pub(crate) cx: &'a Context<'a>,
    pub(crate) settings: &'a GroupSettings,
    pub(crate) out: Decision,
}

impl<'a> Turn<'a> {
    pub(crate) fn new(
        cx: &'a Context<'a>,
        settings: &'a GroupSettings,
        after: Option<Offset>,
    ) -> Self {
        Self { cx, settings, out: Decision { after, ..Decision::default() } }
    }

    pub(crate) fn now_ms(&self) -> MonotonicMs {
        self.cx.now_ms
    }

    pub(crate) fn wall_ms(&self) -> WallMs {
        self.cx.wall_ms
    }

    /// The sender of the request starts or prolongs a rebalance.
    pub(crate) fn cause(&mut self, group: &str, reason: Reason) {
        self.cause_by(group, None, reason);
    }

    /// The same for another member.
    pub(crate) fn cause_by(&mut self, group: &str, member: Option<Actor>, reason: Reason) {
        self.out.causes.push(Cause { group: group.to_owned(), member, reason });
    }

    pub(crate) fn respond<R: ShardResponse>(&mut self, token: ReplyTo<R>, response: R) {
        self.out.responses.push(token.with(response));
    }
}
