//! What the writer remembers about a table between two turns. A new writer does without it.

use std::collections::BTreeMap;

use kalda_extensions::tables::Settings;
use kalda_model::CollectTree as _;

use crate::Result;
use crate::grace::Grace;
use crate::state::{BadRows, Offsets, Positions};
use crate::upkeep::SNAPSHOTS_MAX;
use crate::warehouse::Table;

/// The longest time between two looks for snapshots and files to remove.
pub(crate) const EXPIRY_MS_MAX: i64 = 3_600_000;

/// Where the last turn has left a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reached {
    /// `None` before the first good turn.
    pub(crate) next: Option<Offsets>,
    /// The partitions that had records beyond their last stable offset.
    pub(crate) unstable: BTreeMap<i32, OpenTransaction>,
    pub(crate) bad_rows: BadRows,
    /// Whether readers still see the rows from before a rebuild.
    pub(crate) is_rebuilding: bool,
    /// When old snapshots were last removed, if the last turn has succeeded.
    pub(crate) expired_ms: Option<i64>,
    pub(crate) grace: Grace,
    /// Whether the removal of old rows has more to do.
    pub(crate) has_old_rows: bool,
    /// The same for the rewriting of files with deleted rows.
    pub(crate) has_deleted_rows: bool,
    /// When the retention of an earlier topic's table is due.
    pub(crate) retention_due_ms: i64,
    /// When files were last compared with their checksums, and the last of them.
    pub(crate) scrubbed_ms: Option<i64>,
    pub(crate) scrubbed: String,
}

/// What a table waits behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// The index of the partition.
    pub partition: i32,
    /// Its first offset there.
    pub offset: i64,
    /// The time of the first turn that has stopped there.
    pub first_ms: i64,
    /// The time of the last one.
    pub last_ms: i64,
}

impl Reached {
    pub(crate) fn is_expiry_due(
        &self,
        table: &Table<'_>,
        settings: &Settings,
        now_ms: i64,
    ) -> bool {
        let is_crowded = table.may_delete()
            && table.version.metadata.snapshots.len() > SNAPSHOTS_MAX + SNAPSHOTS_MAX / 10;
        let pause_ms = settings
            .row_retention_ms
            .unwrap_or(i64::MAX)
            .min(settings.retention_ms)
            .clamp(1, EXPIRY_MS_MAX);
        // Tables that began together must not all be due in the same minute.
        let shift_ms = kalda_records::erase::key_hash(settings.name.to_string().as_bytes());
        let period = |ms: i64| (ms + i64::from(shift_ms)) / pause_ms;
        is_crowded || self.expired_ms.is_none_or(|it| period(it) < period(now_ms))
    }

    pub(crate) async fn expire(
        &mut self,
        table: &mut Table<'_>,
        settings: &Settings,
        now_ms: i64,
    ) -> Result<()> {
        // Manifests have the bounds of removed rows, whose bytes must go with their snapshots.
        self.grace.covers_own_expiry = settings.row_retention_ms.is_none();
        table.expire(now_ms.saturating_sub(settings.retention_ms), &mut self.grace).await?;
        // The first cleanup grants none, or manifests would pile up while writers change often. With half of the time
        // between two cleanups, each deletes what the previous one has found.
        self.grace.period_ms = settings.retention_ms.min(EXPIRY_MS_MAX) / 2;
        self.expired_ms = Some(now_ms);
        Ok(())
    }

    pub(crate) fn on_turn(&mut self, positions: &Positions, unstable: Offsets, now_ms: i64) {
        self.next =
            Some(positions.iter().map(|(index, at)| (*index, at.next.unwrap_or(0))).collect_tree());
        let open = |(partition, offset): (i32, i64)| {
            let known = self.unstable.get(&partition).filter(|known| known.offset == offset);
            let first_ms = known.map_or(now_ms, |known| known.first_ms);
            (partition, OpenTransaction { partition, offset, first_ms, last_ms: now_ms })
        };
        self.unstable = unstable.into_iter().map(open).collect_tree();
    }
}
