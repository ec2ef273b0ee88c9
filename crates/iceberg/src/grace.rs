//! Keeps manifests for a while after their last snapshot has expired.
//!
//! Spark's `expire_snapshots` commits first, and then reads the manifests of the expired and the remaining snapshots.
//! Its job fails if one is gone. See `expireFiles` in
//! <https://github.com/apache/iceberg/blob/1412865eb39fd4651c27d668d7d62aba1b8c14de/spark/v3.5/spark/src/main/java/org/apache/iceberg/spark/actions/ExpireSnapshotsSparkAction.java>.

use std::collections::BTreeMap;

use kalda_model::CollectTree as _;

/// The unused manifests of one table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grace {
    /// How long each stays. By default, none does.
    pub(crate) period_ms: i64,
    /// Whether those stay too whose snapshots Kalda has expired itself.
    pub(crate) covers_own_expiry: bool,
    /// When a cleanup has first found each key unused.
    found_ms: BTreeMap<String, i64>,
}

impl Grace {
    /// Whether an earlier cleanup has found this key unused.
    pub(crate) fn knows(&self, key: &str) -> bool {
        self.found_ms.contains_key(key)
    }

    /// Takes all manifests that are unused now. Returns those that have stayed long enough.
    pub(crate) fn due<'a>(&mut self, unused: Vec<&'a String>, now_ms: i64) -> Vec<&'a String> {
        let found = |key: &&String| ((*key).clone(), *self.found_ms.get(*key).unwrap_or(&now_ms));
        self.found_ms = unused.iter().map(found).collect_tree();
        let is_due = |key: &&String| (now_ms - self.found_ms[*key]).max(0) >= self.period_ms;
        unused.into_iter().filter(is_due).collect()
    }
}
