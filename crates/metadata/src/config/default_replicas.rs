//! The number of replicas of a new topic if neither its creator nor the operator has named one.

use crate::Image;

/// The name of the broker setting.
pub const DEFAULT_REPLICATION_FACTOR: &str = "default.replication.factor";

/// With this many replicas, a partition takes writes while one broker is down, and loses none with a second.
pub const DEFAULT_REPLICAS: i16 = 3;

impl Image {
    /// [`DEFAULT_REPLICAS`], or the number of brokers if there are fewer. A broker that is down counts, so that a
    /// topic does not lack a replica for ever because it was created during a restart.
    #[must_use]
    pub fn default_replicas(&self) -> usize {
        let brokers = self.brokers.values().filter(|broker| broker.has_uncordoned_dirs());
        brokers.count().clamp(1, DEFAULT_REPLICAS.unsigned_abs().into())
    }
}
