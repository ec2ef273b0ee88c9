//! Writes that must not replace an object, also in a store without conditional writes.
//!
//! Some stores ignore `If-None-Match`, and some respond with 501. There a writer announces itself with an object,
//! and gives up if it then sees that of another. Of two writers, at least one sees the other.

use bytes::Bytes;
use kalda_bucket::BucketError;

use super::{DESCRIPTOR, Repository};
use crate::error::refuse;
use crate::{Error, Notes, Result};

const WRITERS: &str = "writers";
/// A writer whose announcement is older has died. It repeats each of its few requests for two minutes at most.
const ABANDONED_MS: i64 = 15 * 60_000;

impl Repository {
    /// Finds out whether the store refuses to overwrite the descriptor, which must exist.
    pub(crate) async fn probed(&self, notes: Notes<'_>) -> Result<Self> {
        // The same JSON in other bytes, because a client takes equal bytes for those of its own earlier attempt.
        let found = self.read(DESCRIPTOR).await?;
        let other: Bytes = match found.strip_suffix(b"\n") {
            Some(json) => found.slice_ref(json),
            None => [&found[..], b"\n"].concat().into(),
        };
        let probe = self.retries().repeat(|| self.bucket.create(DESCRIPTOR, other.clone())).await;
        let is_conditional = match probe {
            Ok(()) => false,
            Err(Error::Store(BucketError::Exists(_))) => true,
            Err(Error::Store(BucketError::Unconditional(_))) => false,
            Err(error) => return Err(error),
        };
        if !is_conditional {
            notes("This store does not support If-None-Match. If two backups end at the same time, both may fail.".to_owned());
        }
        Ok(Self { is_conditional, ..self.clone() })
    }

    /// Returns false if another object has this key.
    pub(crate) async fn create(&self, key: &str, content: Bytes) -> Result<bool> {
        if self.is_conditional {
            match self.retries().repeat(|| self.bucket.create(key, content.clone())).await {
                // The response to an earlier attempt may have been lost.
                Err(Error::Store(BucketError::Exists(_))) => {
                    return Ok(self.read(key).await? == content);
                }
                Err(Error::Store(BucketError::Unconditional(_))) => {}
                created => return created.map(|()| true),
            }
        }
        match self.find(key).await? {
            Some(found) => Ok(found == content),
            None => self.put(key, content).await.map(|()| true),
        }
    }

    /// Runs `write` unless another process is finishing the backup with this number.
    pub(super) async fn alone(
        &self,
        number: u64,
        write: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        if self.is_conditional {
            return write.await;
        }
        let rivals = format!("{WRITERS}/{number:010}-");
        let own = format!("{rivals}{:016x}", self.rng.below(u64::MAX));
        self.put(&own, Bytes::new()).await?;
        let attempt = async {
            let all = self.retries().repeat(|| self.bucket.list(WRITERS)).await?;
            let Some(now_ms) = all.iter().find(|it| it.key == own).map(|it| it.modified_ms) else {
                return refuse(
                    "this store supports no If-None-Match and lists new objects late: use another one",
                );
            };
            for other in all.iter().filter(|it| it.key != own) {
                if now_ms - other.modified_ms > ABANDONED_MS {
                    self.delete(&other.key).await?;
                } else if other.key.starts_with(&rivals) {
                    return refuse(format!(
                        "another process is writing backup {number}; try again"
                    ));
                }
            }
            write.await
        };
        let written = attempt.await;
        // If it stays, it delays only a backup with the same number.
        let _left = self.delete(&own).await;
        written
    }
}
