//! Removes the rows whose timestamps are older than `iceberg.retention.ms`.

use crate::commit::Change;
use crate::convert::TIMESTAMP;
use crate::metadata::Update;
use crate::upkeep::STEP_BYTES;
use crate::warehouse::Table;
use crate::{Result, pause};

/// How long the oldest row of a file may be overdue. Otherwise each look would copy the same file.
const GRACE_MS_MAX: i64 = 86_400_000;

impl Table<'_> {
    /// Returns whether it has seen all files.
    pub(crate) async fn remove_old_rows(&mut self, retention_ms: i64) -> Result<bool> {
        let schema = self.version.metadata.schema()?;
        let Some(id) = schema.columns.iter().find(|it| it.name == TIMESTAMP).map(|it| it.id) else {
            return pause(format!("it lacks the column {TIMESTAMP}"));
        };
        let limit = self.warehouse.now_ms().saturating_sub(retention_ms).saturating_mul(1000);
        let due = limit.saturating_sub((retention_ms / 10).min(GRACE_MS_MAX) * 1000);
        let (manifests, mut change, mut copied) = (self.manifests().await?, Change::default(), 0);
        let deletes = self.deletes(&manifests).await?;
        for manifest in manifests.iter().filter(|it| it.content == 0) {
            for file in self.entries(manifest).await?.into_iter().map(|it| it.data_file) {
                let oldest =
                    file.lower_bound(id).and_then(|it| it.try_into().ok()).map(i64::from_le_bytes);
                if copied >= STEP_BYTES || oldest >= Some(due) || file.has_only_nulls(id) {
                    continue;
                }
                // Manifests have no checksums, so no row goes for its file's bounds alone.
                let mut old = self.load_with(file, &deletes).await?;
                let hits = old.search(self, |_, row| row.timestamp.is_some_and(|it| it < limit))?;
                if !hits.is_empty() {
                    old.gone.extend(hits);
                    copied += old.file.file_size_in_bytes;
                    self.rewrite(&old, manifest, &deletes, &mut change).await?;
                }
            }
        }
        if !change.removed.is_empty() {
            self.commit(change, Update::default()).await?;
        }
        Ok(copied < STEP_BYTES)
    }
}
