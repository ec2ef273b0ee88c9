//! Time: a monotonic clock for intervals and a wall clock for timestamps.

use std::fmt::Debug;
use std::sync::atomic::{AtomicI64, Ordering};

use kalda_model::{MonotonicMs, WallMs};
use nix::sys::time::TimeSpec;
use nix::time::{ClockId, clock_gettime};

/// A source of time. Calls are cheap.
pub trait Clock: Send + Sync + Debug {
    /// Microseconds since a fixed moment. Never goes back.
    fn monotonic_us(&self) -> i64;

    /// Milliseconds since 1970-01-01 UTC, for record timestamps. May jump.
    fn wall_ms(&self) -> WallMs;

    /// [`Clock::monotonic_us`] in milliseconds.
    fn monotonic_ms(&self) -> MonotonicMs {
        MonotonicMs(self.monotonic_us() / 1000)
    }
}

/// The system's clocks. Every request reads them several times, so they avoid the checked arithmetic
/// of [`std::time`], which costs more than the clock itself.
#[derive(Debug)]
pub struct SystemClock {
    start: TimeSpec,
}

impl SystemClock {
    /// A clock whose monotonic time is zero now.
    #[must_use]
    pub fn new() -> Self {
        Self { start: read(ClockId::CLOCK_MONOTONIC) }
    }
}

#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the clock")]
#[inline]
fn read(clock: ClockId) -> TimeSpec {
    clock_gettime(clock).expect("every system has this clock")
}

/// The CPU time of this process in seconds, all threads.
#[must_use]
pub fn cpu_seconds() -> f64 {
    let spent = read(ClockId::CLOCK_PROCESS_CPUTIME_ID);
    spent.tv_sec() as f64 + spent.tv_nsec() as f64 / 1e9
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn monotonic_us(&self) -> i64 {
        let now = read(ClockId::CLOCK_MONOTONIC);
        let seconds = now.tv_sec() - self.start.tv_sec();
        seconds * 1_000_000 + (now.tv_nsec() - self.start.tv_nsec()) / 1000
    }

    fn wall_ms(&self) -> WallMs {
        let now = read(ClockId::CLOCK_REALTIME);
        WallMs(now.tv_sec() * 1000 + now.tv_nsec() / 1_000_000)
    }
}

/// A clock for tests, which shows the same time until it is moved.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicI64,
}

impl ManualClock {
    /// A clock at `now_ms`, for both the monotonic and the wall time.
    #[must_use]
    pub fn at(now_ms: i64) -> Self {
        Self { now_ms: AtomicI64::new(now_ms) }
    }

    /// Moves both times forward.
    pub fn advance(&self, by_ms: i64) {
        self.now_ms.fetch_add(by_ms, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn monotonic_us(&self) -> i64 {
        self.wall_ms().0 * 1000
    }

    fn wall_ms(&self) -> WallMs {
        WallMs(self.now_ms.load(Ordering::Relaxed))
    }
}
