//! When the log directories of a broker will be full.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::events::span;

/// The text of the call, which returns a [`Forecast`] for each log directory.
pub const QUERY: &str = "forecast";
/// A forecast needs the growth of this time.
pub const KNOWN_MS_MIN: i64 = 30 * 60_000;
/// How far it looks ahead.
pub const HORIZON_MS: i64 = 30 * 86_400_000;
/// A disk that will be full within this time is a problem.
pub const WARNING_MS: i64 = 7 * 86_400_000;

/// The future of one log directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Forecast {
    /// Its absolute path.
    pub path: String,
    /// The time whose growth the forecast continues.
    pub known_ms: i64,
    /// When it will refuse producers. `None` if that is unknown, or beyond the horizon.
    pub full_in_ms: Option<i64>,
    /// The topics that will add the most until then, with their bytes. The client may describe them.
    pub topics: Vec<(String, u64)>,
    /// What other files will add.
    pub other_bytes: u64,
}

impl Forecast {
    /// Whether the broker has watched the directory for long enough.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.known_ms >= KNOWN_MS_MIN
    }

    /// Whether an operator should act.
    #[must_use]
    pub fn is_warning(&self) -> bool {
        self.full_in_ms.is_some_and(|ms| ms <= WARNING_MS)
    }
}

/// What follows the name of the disk in a sentence.
impl fmt::Display for Forecast {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = span(self.known_ms);
        match self.full_in_ms {
            _ if !self.is_known() => {
                write!(to, "has no forecast until its broker has run for {}", span(KNOWN_MS_MIN))
            }
            None => write!(
                to,
                "lasts more than {}, if it grows as in the last {known}",
                span(HORIZON_MS)
            ),
            Some(ms) => {
                write!(to, "will be full in about {}, if it grows as in the last {known}", span(ms))
            }
        }
    }
}
