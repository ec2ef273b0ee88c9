//! Removes the rows whose timestamps are older than `iceberg.retention.ms`, also after the topic is deleted.

use kalda_extensions::tables::{Name, Settings};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};

use crate::commit::Change;
use crate::grace::Grace;
use crate::head::TIMESTAMP;
use crate::metadata::{Properties, Update};
use crate::state::TOPIC_ID;
use crate::upkeep::STEP_BYTES;
use crate::warehouse::Table;
use crate::{Result, Warehouse, damaged, pause};

/// How long the oldest row of a file may be overdue. Otherwise each look would copy the same file.
const GRACE_MS_MAX: i64 = 86_400_000;

/// The property with the [`Retention`].
const RETENTION: &str = "kalda.retention";

/// What a table must know to go on removing old rows without its topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Retention {
    rows_ms: i64,
    snapshots_ms: i64,
}

/// What the cluster knows about the topic of a table that no broker writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Owner {
    /// It exists, and so its settings have turned the table off.
    Present,
    /// It was deleted with this retention.
    Deleted(Option<Retention>),
    /// The table has the retention of its last turn.
    Unknown,
}

impl Retention {
    /// `None` if the table has no retention limit.
    #[must_use]
    pub fn of(settings: &Settings) -> Option<Self> {
        Some(Self { rows_ms: settings.row_retention_ms?, snapshots_ms: settings.retention_ms })
    }

    pub(crate) fn as_properties(retention: Option<Self>) -> Properties {
        let text = retention.map(|retention| serde_json::json!(retention).to_string());
        text.map(|text| (RETENTION.to_owned(), text)).into_iter().collect_tree()
    }
}

impl Warehouse {
    /// Removes some old rows and snapshots of a table whose topic is deleted. `owner` takes the id of that topic.
    /// Returns the time until more may be due, if the table has a retention.
    ///
    /// # Errors
    /// The table cannot be changed. The step can be repeated.
    pub async fn retain(&self, name: &Name, owner: impl Fn(&str) -> Owner) -> Result<Option<i64>> {
        let Some(mut table) = self.open(name).await? else { return Ok(None) };
        match table.property(TOPIC_ID).map(owner) {
            None => return Ok(None),
            Some(Owner::Present) => table.note_retention(None).await?,
            Some(Owner::Deleted(retention)) => table.note_retention(retention).await?,
            Some(Owner::Unknown) => {}
        }
        table.retain().await
    }
}

impl Table<'_> {
    /// Follows the stored retention. Returns the same as [`Warehouse::retain`].
    pub(crate) async fn retain(&mut self) -> Result<Option<i64>> {
        let Some(text) = self.property(RETENTION) else { return Ok(None) };
        let Retention { rows_ms, snapshots_ms } =
            serde_json::from_str(text).map_err(damaged(RETENTION))?;
        let is_done = self.remove_old_rows(rows_ms).await?;
        let before_ms = self.warehouse.now_ms().saturating_sub(snapshots_ms);
        self.expire(before_ms, &mut Grace::default()).await?;
        Ok(Some(if is_done { rows_ms.min(snapshots_ms) } else { 0 }))
    }

    /// Stores the retention in the table, if it has another one.
    pub(crate) async fn note_retention(&mut self, retention: Option<Retention>) -> Result<()> {
        let properties = Retention::as_properties(retention);
        if self.property(RETENTION) == properties.get(RETENTION).map(String::as_str) {
            return Ok(());
        }
        let removed_properties = Vec::from_iter(retention.is_none().then_some(RETENTION));
        self.update(&Update { properties, removed_properties, ..Update::default() }).await
    }

    /// Returns whether it has seen all files.
    pub(crate) async fn remove_old_rows(&mut self, retention_ms: i64) -> Result<bool> {
        let has_others = self
            .on_other_branch(async |other| other.remove_from_branch(retention_ms).await)
            .await?
            == Some(false);
        Ok(self.remove_from_branch(retention_ms).await? && !has_others)
    }

    async fn remove_from_branch(&mut self, retention_ms: i64) -> Result<bool> {
        let schema = self.version.metadata.schema()?;
        let Some(id) = schema.columns.iter().find(|it| it.name == TIMESTAMP).map(|it| it.id) else {
            return pause(format!("it lacks the column {TIMESTAMP}"));
        };
        let limit = self.warehouse.now_ms().saturating_sub(retention_ms).saturating_mul(1000);
        let due = limit.saturating_sub((retention_ms / 10).min(GRACE_MS_MAX) * 1000);
        let (manifests, mut change, mut copied) =
            (self.read_deletes().await?, Change::default(), 0);
        for manifest in manifests.iter().filter(|it| it.content == 0) {
            for file in self.entries(manifest).await?.into_iter().map(|it| it.data_file) {
                let oldest =
                    file.lower_bound(id).and_then(|it| it.try_into().ok()).map(i64::from_le_bytes);
                if copied >= STEP_BYTES || oldest >= Some(due) || file.has_only_nulls(id) {
                    continue;
                }
                // Manifests have no checksums, so no row goes for its file's bounds alone.
                let mut old = self.load_rows(file).await?;
                let hits = old.search(self, |_, row| row.timestamp.is_some_and(|it| it < limit))?;
                if !hits.is_empty() {
                    old.gone.extend(hits);
                    copied += old.file.file_size_in_bytes;
                    self.rewrite(&old, manifest, &mut change).await?;
                }
            }
        }
        if !change.removed.is_empty() {
            self.commit(change, Update::default()).await?;
        }
        Ok(copied < STEP_BYTES)
    }
}
