//! Tells `--keep` that a restore reads these backups. The restore may run in another cluster, so it uses an object.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::sleep;

use super::Repository;
use crate::Result;

/// Beside the manifests, so that one listing also tells the time on the store's clock.
const PREFIX: &str = "backups/restoring-";
const RENEWAL: Duration = Duration::from_secs(300);
/// A restore whose object is older was killed.
const ABANDONED_MS: i64 = 3_600_000;

impl Repository {
    /// Lets [`Repository::prune`] remove nothing until `restore` has ended.
    ///
    /// # Errors
    /// There are no backups, or `restore` fails.
    pub async fn while_restoring<T>(&self, restore: impl Future<Output = Result<T>>) -> Result<T> {
        self.cluster_id().await?;
        let key = format!("{PREFIX}{:016x}", self.rng.below(u64::MAX));
        // A restore must also work with credentials that can only read.
        let announce = || async { drop(self.bucket.put(&key, Bytes::new()).await) };
        announce().await;
        let renewals = async {
            loop {
                sleep(RENEWAL).await;
                announce().await;
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = restore => outcome,
            never = renewals => never,
        };
        let _expires = self.bucket.delete(&key).await;
        outcome
    }

    /// Whether a restore ran when the newest backup was written. Removes what killed ones have left.
    pub(crate) async fn is_being_restored(&self) -> Result<bool> {
        let objects = self.retries().repeat(|| self.bucket.list("backups")).await?;
        let now_ms = objects.iter().map(|object| object.modified_ms).max().unwrap_or(0);
        for object in objects.iter().filter(|object| object.key.starts_with(PREFIX)) {
            if now_ms - object.modified_ms <= ABANDONED_MS {
                return Ok(true);
            }
            self.delete(&object.key).await?;
        }
        Ok(false)
    }
}
