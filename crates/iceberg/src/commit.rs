//! Adds a snapshot to a table.
//!
//! Each commit writes the *open* manifest again, which lists the small files and the latest large ones. A hundred large
//! files move to a manifest of their own. So a snapshot has few manifests, and a commit writes a bounded amount.

use std::collections::BTreeSet;

use serde_json::Map;

use crate::files::{FILE_BYTES_MAX, Finished};
use crate::manifests::{self, ADDED, DELETED, DataFile, Entry, Manifest};
use crate::metadata::{Snapshot, Update};
use crate::warehouse::Table;
use crate::{Error, Result};

const OPEN: &str = "open.avro";
/// The number of large files in a manifest of their own.
const SEALED_FILES: usize = 100;
/// Smaller files are merged.
pub(crate) const SMALL_BYTES: u64 = FILE_BYTES_MAX as u64 / 4;

/// What a commit does to the files.
#[derive(Debug, Default)]
pub(crate) struct Change {
    pub(crate) added: Vec<DataFile>,
    /// The paths of data files, and those of the manifests that list them.
    pub(crate) removed: BTreeSet<String>,
}

impl Table<'_> {
    /// Writes a data file. Its name tells its columns, because only equal files are merged.
    pub(crate) async fn store(&self, file: Finished) -> Result<DataFile> {
        let columns = file.footer.file_metadata().schema_descr().columns().iter();
        let columns = columns.map(|it| {
            format!("{} {:?} {};", it.path(), it.physical_type(), it.type_precision().max(0))
        });
        let hash = kalda_records::erase::key_hash(String::from_iter(columns).as_bytes());
        let key = self.new_key("data", &format!("{hash:08x}.parquet"))?;
        let described = DataFile::new(self.warehouse.url_of(&key), &file);
        self.warehouse.bucket.put(&key, file.content).await?;
        Ok(described)
    }

    pub(crate) fn is_open(&self, manifest: &Manifest) -> bool {
        self.own_end(&manifest.manifest_path) == Some(OPEN)
    }

    /// Commits `update` with a snapshot, also for an empty change. Then every other writer's commit fails.
    pub(crate) async fn commit(&mut self, change: Change, mut update: Update) -> Result<()> {
        let (metadata, parent) = (&self.version.metadata, self.version.metadata.current());
        let (schema, spec) = (metadata.schema_after(update.schema.as_ref()), metadata.own_spec()?);
        let list_key = self.new_key("manifests", "list.avro")?;
        let mut snapshot = Snapshot {
            snapshot_id: self.warehouse.random_id(),
            parent_snapshot_id: parent.map(|it| it.snapshot_id),
            sequence_number: metadata.last_sequence_number.saturating_add(1),
            timestamp_ms: self.warehouse.now_ms().max(metadata.last_updated_ms),
            manifest_list: self.warehouse.url_of(&list_key),
            summary: Default::default(),
            schema_id: schema["schema-id"].as_i64(),
            other: Map::new(),
        };
        let (mut all, mut open) = self.rearrange(change, snapshot.snapshot_id).await?;
        let changed = |status| {
            open.iter().filter(move |it| it.status == status).map(|it| it.data_file.record_count)
        };
        let [added, deleted] = [ADDED, DELETED]
            .map(|it| (changed(it).count() as u64, changed(it).fold(0, u64::saturating_add)));
        let is_large =
            |it: &mut Entry| it.status != DELETED && it.data_file.file_size_in_bytes >= SMALL_BYTES;
        let mut large = Vec::from_iter(open.extract_if(.., is_large));
        open.extend(large.drain(large.len() / SEALED_FILES * SEALED_FILES..));
        let written =
            large.chunks(SEALED_FILES).map(|it| ("sealed.avro", it)).chain([(OPEN, &open[..])]);
        for (end, entries) in written.filter(|it| !it.1.is_empty()) {
            let key = self.new_key("manifests", end)?;
            let url = self.warehouse.url_of(&key);
            let (manifest, file) =
                Manifest::write(url, (&schema, spec), &snapshot, entries).map_err(Error::Paused)?;
            self.warehouse.bucket.put(&key, file.into()).await?;
            all.insert(0, manifest);
        }
        snapshot.summary =
            summary(added, deleted, &all).map(|(name, value)| (name.to_owned(), value)).collect();
        let list = manifests::write_list(&snapshot, &all).map_err(Error::Paused)?;
        self.warehouse.bucket.put(&list_key, list.into()).await?;
        update.snapshot = Some(snapshot);
        self.update(&update).await
    }

    pub(crate) async fn update(&mut self, update: &Update) -> Result<()> {
        self.version = self.warehouse.commit(&self.name, &self.version, update).await?;
        Ok(())
    }

    /// Returns the manifests that stay as they are, and the entries for new ones.
    async fn rearrange(
        &self,
        change: Change,
        snapshot_id: i64,
    ) -> Result<(Vec<Manifest>, Vec<Entry>)> {
        let (mut kept, mut entries) = (Vec::new(), Vec::new());
        for manifest in self.manifests().await? {
            if self.is_open(&manifest) || change.removed.contains(&manifest.manifest_path) {
                entries.extend(self.entries(&manifest).await?);
            } else if manifest.live().0 > 0 {
                kept.push(manifest);
            }
        }
        let snapshot_id = Some(snapshot_id);
        for entry in
            entries.iter_mut().filter(|it| change.removed.contains(&it.data_file.file_path))
        {
            (entry.status, entry.snapshot_id) = (DELETED, snapshot_id);
        }
        // New entries inherit the sequence number of their manifest.
        let new = |data_file| Entry {
            status: ADDED,
            snapshot_id,
            sequence_number: None,
            file_sequence_number: None,
            data_file,
        };
        entries.extend(change.added.into_iter().map(new));
        Ok((kept, entries))
    }
}

/// `added` and `deleted` are numbers of files and of rows.
///
/// <https://iceberg.apache.org/spec/#optional-snapshot-summary-fields>
fn summary(
    added: (u64, u64),
    deleted: (u64, u64),
    all: &[Manifest],
) -> impl Iterator<Item = (&'static str, String)> {
    let total = |content| {
        let live = all.iter().filter(|it| it.content == content).map(Manifest::live);
        live.fold((0_u64, 0_u64), |sum, it| {
            (sum.0.saturating_add(it.0), sum.1.saturating_add(it.1))
        })
    };
    // Readers of changes pass over a `replace`, because it has the same rows.
    let operation = match deleted {
        (0, _) => "append",
        (_, rows) if rows == added.1 => "replace",
        _ => "overwrite",
    };
    let figures = [
        ("added-data-files", added.0),
        ("added-records", added.1),
        ("deleted-data-files", deleted.0),
        ("deleted-records", deleted.1),
        ("total-data-files", total(0).0),
        ("total-records", total(0).1),
        ("total-delete-files", total(1).0),
    ];
    figures
        .map(|(name, count)| (name, count.to_string()))
        .into_iter()
        .chain([("operation", operation.to_owned())])
}
