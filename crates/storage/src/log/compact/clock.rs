//! How a follower checks its wall clock before compaction removes something for its age.
//!
//! A wrong clock would leave the follower in the ISR without records that the settings still keep. So the
//! timestamps of the records or the monotonic clock must agree. Neither is enough alone: producers may send
//! old timestamps, and the monotonic clock begins again with the process.

use kalda_model::{MonotonicMs, WallMs};
use kalda_records::BatchView;

use super::super::Log;
use crate::error::StorageError;

/// What a follower has observed in one log since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct FollowerClock {
    /// It is at least as late as the timestamp of a record plus the time since it came.
    now_ms_min: WallMs,
    /// When `now_ms_min` was computed.
    looked_ms: Option<MonotonicMs>,
    aging: Option<Horizons>,
    /// Those that were noted `delete.retention.ms` ago, or earlier.
    passed: Option<Horizons>,
}

/// The delete horizons that a log had at one moment.
#[derive(Clone, Copy, Debug)]
struct Horizons {
    noted_ms: MonotonicMs,
    /// Later batches can bring horizons of the leader.
    log_end: i64,
    /// Later compactions set later horizons.
    horizon_ms_max: WallMs,
}

impl FollowerClock {
    /// Called before each [`Log::plan_compaction_with`].
    ///
    /// # Errors
    /// The disk failed.
    pub fn observe(
        &mut self,
        log: &Log,
        wall_ms: WallMs,
        now_ms: MonotonicMs,
    ) -> Result<(), StorageError> {
        let elapsed_ms = self.looked_ms.replace(now_ms).map_or(0, |looked_ms| now_ms - looked_ms);
        self.now_ms_min += elapsed_ms;
        if let Some(newest) = log.segments.iter().rfind(|segment| segment.size > 0) {
            self.now_ms_min = self.now_ms_min.max(log.newest_ms(newest)?);
        }
        // A record from the future must not vouch for a later jump of the wall clock.
        self.now_ms_min = self.now_ms_min.min(wall_ms);
        let retention_ms = log.config.delete_retention_ms;
        self.passed = self.aging.take_if(|it| now_ms - it.noted_ms >= retention_ms).or(self.passed);
        self.aging.get_or_insert(Horizons {
            noted_ms: now_ms,
            log_end: log.log_end,
            horizon_ms_max: wall_ms + retention_ms,
        });
        Ok(())
    }

    /// The time for `min.compaction.lag.ms`.
    pub(super) fn now_ms_min(&self) -> WallMs {
        self.now_ms_min
    }

    /// Whether the delete horizon of a batch has passed, whatever the wall clock shows.
    pub(super) fn confirms(
        &self,
        batch: &BatchView<'_>,
        horizon_ms: WallMs,
        retention_ms: i64,
    ) -> bool {
        // A clock that was behind has set the horizon too early.
        let due_ms = horizon_ms.max(WallMs(batch.header().max_timestamp) + retention_ms);
        let covers =
            |it: Horizons| batch.last_offset().0 < it.log_end && horizon_ms <= it.horizon_ms_max;
        self.now_ms_min >= due_ms || self.passed.is_some_and(covers)
    }
}
