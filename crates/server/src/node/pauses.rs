//! The pauses between the attempts of a task that tries until it succeeds.

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};

/// Each pause is twice the last one. There is no jitter, so that a simulation repeats itself.
pub(crate) struct Pauses(ExponentialBackoff);

impl Pauses {
    pub(crate) fn new(first: Duration, longest: Duration) -> Self {
        let doubling = ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest);
        Self(doubling.without_max_times().build())
    }

    pub(crate) fn next(&mut self) -> Duration {
        self.0.next().expect("the number of pauses has no limit")
    }
}
