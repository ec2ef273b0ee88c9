//! What a replica forgets with time, and what it does when producers take too much memory.
//!
//! A follower does not trust its wall clock: it would stay in the ISR without what it has deleted. No producer
//! is forgotten before `producer.id.expiration.ms`, because its next retry would become a duplicate. At the
//! limit, the leader refuses new producers instead.

use kalda_model::{MonotonicMs, Offset, ProducerId, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchFacts, NO_SEQUENCE};
use kalda_replication::Partition;
use kalda_storage::{Compaction, Log, Pressure};

use super::{AppendRefused, HostedPartition, State};
use crate::Room;

#[derive(Debug, Default)]
pub(super) struct ProducerExpiry {
    /// The log end offset at the last expiry, and since when it is known.
    idle: Option<(Offset, MonotonicMs)>,
}

/// The offset below which retention may remove segments. A follower waits for its leader's log start
/// offset, except for segments that it leaves to the tier.
#[must_use]
pub fn retention_end(log: &Log, partition: &Partition) -> Offset {
    match partition.is_leader() || log.config().tiering.is_some_and(|it| it.is_copying) {
        true => partition.high_watermark(),
        false => partition.high_watermark().min(log.log_start_offset()),
    }
}

impl HostedPartition {
    /// The next compaction below `limit`, if one is worth it.
    pub fn plan_compaction(
        &self,
        limit: Offset,
        now_ms: WallMs,
    ) -> Result<Option<Compaction>, ErrorCode> {
        let pressure = match self.directory().room() {
            Room::Enough => Pressure::None,
            Room::Tight => Pressure::Tight,
            Room::Short | Room::Full | Room::Exhausted => Pressure::Short,
        };
        let mut state = self.serving()?;
        let State { log, partition, follower_clock, .. } = &mut *state;
        if !log.config().cleanup_policy.compact {
            return Ok(None);
        }
        // A leader observes too, because it may follow later.
        let (clock, high_watermark) =
            (follower_clock.get_or_insert_default(), partition.high_watermark().min(limit));
        let observed = clock.observe(log, now_ms, self.directory().now_ms());
        let clock = (!partition.is_leader()).then_some(**clock);
        let planned = observed
            .and_then(|()| log.plan_compaction_with(clock, pressure, high_watermark, now_ms));
        planned.map_err(|error| self.on_error(&mut state, &error))
    }

    /// Removes the producers that have not written for `producer.id.expiration.ms`.
    pub fn expire_producers(&self, mut now_ms: WallMs) {
        let monotonic_ms = self.directory().now_ms();
        let Ok(mut state) = self.serving() else { return };
        if !state.partition.is_leader() {
            // It is at least as late as the newest record plus the time since it came.
            let end = state.log.log_end_offset();
            let idle = state.producer_expiry.idle.filter(|(known, _)| *known == end);
            let (_, since_ms) =
                *state.producer_expiry.idle.insert(idle.unwrap_or((end, monotonic_ms)));
            let newest = state.log.producers().iter().map(|(_, it)| it.last_timestamp).max();
            now_ms =
                now_ms.min(WallMs(newest.unwrap_or(0).saturating_add(monotonic_ms - since_ms)));
        }
        state.log.expire_producers(now_ms);
        state.refusals.expire();
        state.verifications.expire(monotonic_ms);
    }
}

impl State {
    #[inline]
    pub(super) fn count_producers(&mut self) {
        let bytes = self.log.producers().size_bytes() + self.refusals.size_bytes();
        self.producer_share.set(if self.gone.is_none() { bytes } else { 0 });
    }

    /// Whether the partition may keep state of this producer.
    #[inline]
    pub(super) fn has_room_for(&self, id: ProducerId) -> bool {
        !self.producer_share.is_used_up() || self.log.producers().entry(id).is_some()
    }

    /// Batches without a sequence pass: those of plain producers, and the offsets in a transaction.
    #[inline]
    pub(super) fn check_producer_limit(&self, batch: &BatchFacts) -> Result<(), AppendRefused> {
        if self.has_room_for(batch.producer_id)
            || batch.producer_id.0 < 0
            || batch.base_sequence == NO_SEQUENCE
        {
            return Ok(());
        }
        let text = "The partition takes no new producer ids: the broker has reached producer.state.max.bytes.";
        // Every client repeats a batch after this error, and knows that nothing was written.
        Err(AppendRefused { message: Some(text.to_owned()), ..ErrorCode::NotEnoughReplicas.into() })
    }
}
