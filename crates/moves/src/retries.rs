//! Waits out failures that may pass: an election, a restart, a store that throttles.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::{Error, Result};

/// How long work may make no progress.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(120);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// A pause is this part of the wait so far.
const PARTS: u32 = 4;
/// A shorter wait is not worth a warning.
const QUIET_TIME: Duration = Duration::from_secs(2);

/// When to look again whether something stands still: after the `pause`, or earlier when the quiet time ends.
pub(crate) fn next_look(pause: Duration, quiet_end: Instant) -> Instant {
    let now = Instant::now();
    if quiet_end > now { quiet_end.min(now + pause) } else { now + pause }
}

#[derive(Debug)]
pub(crate) struct Retries {
    limit: Duration,
    first_failure: Option<Instant>,
    /// What the caller waits for, until a warning has named it.
    unreported: Option<&'static str>,
}

impl Retries {
    pub(crate) fn new(limit: Duration) -> Self {
        Self { limit, first_failure: None, unreported: None }
    }

    /// Warns once if the wait for `subject` is long.
    pub(crate) fn reporting(subject: &'static str) -> Self {
        Self { unreported: Some(subject), ..Self::default() }
    }

    /// Returns when the caller should try again, or returns the error.
    pub(crate) async fn after(&mut self, error: impl Into<Error>) -> Result<()> {
        let (error, waited) =
            (error.into(), self.first_failure.get_or_insert_with(Instant::now).elapsed());
        if !error.is_retriable() || waited >= self.limit {
            return Err(error);
        }
        if let Some(subject) = self.unreported.take_if(|_| waited >= QUIET_TIME) {
            tracing::warn!("waiting up to {} s for {subject} ({error})", self.limit.as_secs());
        }
        sleep((waited / PARTS).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        Ok(())
    }

    pub(crate) fn on_progress(&mut self) {
        self.first_failure = None;
    }

    /// Repeats an attempt until it succeeds.
    pub(crate) async fn repeat<T, E: Into<Error>, F>(mut self, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = std::result::Result<T, E>>,
    {
        loop {
            let error: Error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error.into(),
            };
            self.after(error).await?;
        }
    }
}

impl Default for Retries {
    fn default() -> Self {
        Self::new(RETRY_TIME)
    }
}
