//! The clock, randomness and network that a client uses.
//!
//! The builder takes it and passes it down, so that a simulator can replace all three.

use std::sync::Arc;

use kalda_env::{Clock, OsRng, Rng, SystemClock};
use kalda_net::{Net, SystemNet};

/// The clock, randomness and network of a client.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The clock for record timestamps.
    pub clock: Arc<dyn Clock>,
    /// Randomness for jitter and for the partitions of records without a key.
    pub rng: Arc<dyn Rng>,
    /// The network.
    pub net: Arc<dyn Net>,
}

impl Default for Environment {
    /// The system's clock, randomness and network.
    fn default() -> Self {
        Self { clock: Arc::new(SystemClock::new()), rng: Arc::new(OsRng), net: Arc::new(SystemNet) }
    }
}
