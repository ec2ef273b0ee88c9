//! The pauses of a client that waits for a change in a cluster. Kafka's protocol announces none.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// A pause is this part of the wait so far.
const PARTS: u32 = 8;

/// The pauses between requests that look for a change. They grow with the wait, so a quick change is seen at once, and a
/// slow one costs few requests.
#[derive(Clone, Copy, Debug)]
pub struct Polling(Instant);

impl Polling {
    /// Begins a wait.
    #[must_use]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// The time since the start.
    #[must_use]
    pub fn waited(self) -> Duration {
        self.0.elapsed()
    }

    /// Returns when the next request is due.
    pub async fn pause(self) {
        sleep_until(self.next()).await;
    }

    /// The end of a [`pause`](Self::pause) that begins now.
    #[must_use]
    pub fn next(self) -> Instant {
        Instant::now() + (self.waited() / PARTS).clamp(PAUSE_MIN, PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_is_seen_soon_and_a_long_wait_costs_few_requests() {
        for (change_ms, seen_ms_max, requests_max) in
            [(1, 6, 1), (100, 115, 20), (60_000, 60_251, 280)]
        {
            let (polling, mut requests) = (Polling::start(), 0);
            while polling.waited().as_millis() < change_ms {
                polling.pause().await;
                requests += 1;
            }
            assert!(polling.waited().as_millis() <= seen_ms_max, "{change_ms}");
            assert!(requests <= requests_max, "{change_ms}: {requests}");
        }
    }
}
