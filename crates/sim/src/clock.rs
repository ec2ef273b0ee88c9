//! The clocks of a simulated machine. The wall clock can be wrong.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use kalda_env::Clock;
use kalda_model::WallMs;

/// The wall clock time at the beginning of the simulation.
pub(crate) const BEGIN_MS: i64 = 1_800_000_000_000;

/// The clock of a machine.
#[derive(Debug, Default)]
pub(crate) struct SimClock {
    /// The last reading, which is returned outside of simulated time.
    now_us: AtomicI64,
    skew_ms: Arc<AtomicI64>,
    /// The time that has passed between ticks.
    skipped_ms: Arc<AtomicI64>,
}

impl SimClock {
    pub(crate) fn new(skew_ms: Arc<AtomicI64>) -> Self {
        Self { skew_ms, ..Self::default() }
    }

    pub(crate) fn with_skipped_ms(self, skipped_ms: Arc<AtomicI64>) -> Self {
        Self { skipped_ms, ..self }
    }
}

impl Clock for SimClock {
    fn monotonic_us(&self) -> i64 {
        crate::panics::on_call();
        // There is no simulated time while the tasks of a killed process are dropped.
        if tokio::runtime::Handle::try_current().is_ok()
            && let Some(elapsed) = turmoil::sim_elapsed()
        {
            let now_us = i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX);
            let skipped_us = self.skipped_ms.load(Ordering::Relaxed) * 1000;
            self.now_us.fetch_max(now_us + skipped_us, Ordering::Relaxed);
        }
        self.now_us.load(Ordering::Relaxed)
    }

    fn wall_ms(&self) -> WallMs {
        WallMs(BEGIN_MS + self.monotonic_us() / 1000 + self.skew_ms.load(Ordering::Relaxed))
    }
}
