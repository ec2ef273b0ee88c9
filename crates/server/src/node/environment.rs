//! The interfaces of a node to the operating system.

use std::sync::Arc;

use kalda_bucket::{Buckets, SystemBuckets};
use kalda_env::{Clock, Disk, FsDisk, OsRng, Rng, SystemClock, SystemThreads, Threads};
use kalda_net::{Net, SystemNet};

use super::aside::{EventLoops, SystemLoops};

/// The interfaces of a node to the operating system.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// The source of random numbers.
    pub rng: Arc<dyn Rng>,
    /// The disks.
    pub disk: Arc<dyn Disk>,
    /// The network.
    pub net: Arc<dyn Net>,
    /// Starts the threads for work beside the event loops.
    pub threads: Arc<dyn Threads>,
    /// Runs backups and the mirror beside the event loops of the clients.
    pub loops: Arc<dyn EventLoops>,
    /// The object stores.
    pub buckets: Arc<dyn Buckets>,
}

impl Default for Environment {
    /// The operating system's.
    fn default() -> Self {
        Self {
            clock: Arc::new(SystemClock::new()),
            rng: Arc::new(OsRng),
            disk: Arc::new(FsDisk),
            net: Arc::new(SystemNet),
            threads: Arc::new(SystemThreads),
            loops: Arc::new(SystemLoops),
            buckets: Arc::new(SystemBuckets),
        }
    }
}
