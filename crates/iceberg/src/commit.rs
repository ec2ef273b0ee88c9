//! Adds a snapshot to a table.
//!
//! Each commit writes the *open* manifest again, which lists the small files and the latest large ones. A hundred large
//! files move to a manifest of their own. So a snapshot has few manifests, and a commit writes a bounded amount.

use std::collections::BTreeSet;

use kalda_model::Tree as _;
use serde_json::Map;

use crate::files::{FILE_BYTES_MAX, Finished};
use crate::manifests::{self, ADDED, DELETED, DataFile, EXISTING, Entry, Manifest};
use crate::metadata::{Properties, Snapshot, Update};
use crate::warehouse::Table;
use crate::{Error, Result};

const OPEN: &str = "open.avro";
/// The manifest with all of Kalda's delete files.
const DELETES: &str = "deletes.avro";
const OPERATION: &str = "operation";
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
    /// Whether readers find the same rows afterwards.
    pub(crate) is_merge: bool,
}

impl Table<'_> {
    /// Writes a data file. Its name tells its columns, because only equal files are merged.
    pub(crate) async fn store(&self, file: Finished) -> Result<DataFile> {
        let columns = file.footer.file_metadata().schema_descr().columns().iter();
        let columns = columns.map(|it| {
            let id = it.get_basic_info().has_id().then(|| it.get_basic_info().id());
            format!("{id:?} {} {:?} {};", it.path(), it.physical_type(), it.type_precision().max(0))
        });
        let hash = kalda_records::erase::key_hash(String::from_iter(columns).as_bytes());
        self.put(file, &format!("{hash:08x}.parquet")).await
    }

    /// Whether each commit writes it again.
    pub(crate) fn is_open(&self, manifest: &Manifest) -> bool {
        matches!(self.own_end(&manifest.manifest_path), Some(OPEN | DELETES))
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
            manifest_list: self.url_of(&list_key),
            summary: Default::default(),
            schema_id: schema["schema-id"].as_i64(),
            other: Map::new(),
        };
        let Change { added, removed, is_merge } = change;
        let (mut all, mut open) = self.rearrange(added, &removed, snapshot.snapshot_id).await?;
        snapshot.summary = summary(&all, &open);
        if is_merge {
            // Readers of changes pass over it.
            snapshot.summary.insert(OPERATION.to_owned(), "replace".to_owned());
        }
        let deletes = Vec::from_iter(open.extract_if(.., |it| it.data_file.content != 0));
        let is_large =
            |it: &mut Entry| it.status != DELETED && it.data_file.file_size_in_bytes >= SMALL_BYTES;
        let mut large = Vec::from_iter(open.extract_if(.., is_large));
        open.extend(large.drain(large.len() / SEALED_FILES * SEALED_FILES..));
        let written = large
            .chunks(SEALED_FILES)
            .map(|it| ("sealed.avro", it))
            .chain([(DELETES, &deletes[..]), (OPEN, &open[..])]);
        for (end, entries) in written.filter(|it| !it.1.is_empty()) {
            let key = self.new_key("manifests", end)?;
            let url = self.url_of(&key);
            let (manifest, file) =
                Manifest::write(url, (&schema, spec), &snapshot, entries).map_err(Error::Paused)?;
            self.warehouse.bucket.put(&key, file.into()).await?;
            all.insert(0, manifest);
        }
        let list = manifests::write_list(&snapshot, &all).map_err(Error::Paused)?;
        self.warehouse.bucket.put(&list_key, list.into()).await?;
        let (parent_id, id) = (snapshot.parent_snapshot_id, snapshot.snapshot_id);
        update.snapshot = Some(snapshot);
        self.update(&update).await?;
        self.deletes.on_commit(parent_id, id, &removed);
        Ok(())
    }

    pub(crate) async fn update(&mut self, update: &Update) -> Result<()> {
        let is_staged = self.version.metadata.is_staged && !update.ends_stage;
        self.version = self.warehouse.commit(&self.name, &self.version, update).await?;
        self.version.metadata.is_staged = is_staged;
        Ok(())
    }

    /// Returns the manifests that stay as they are, and the entries for new ones.
    async fn rearrange(
        &self,
        added: Vec<DataFile>,
        removed: &BTreeSet<String>,
        snapshot_id: i64,
    ) -> Result<(Vec<Manifest>, Vec<Entry>)> {
        let (mut kept, mut entries) = (Vec::new(), Vec::new());
        for manifest in self.manifests().await? {
            if self.is_open(&manifest) || removed.contains(&manifest.manifest_path) {
                entries.extend(self.entries(&manifest).await?);
            } else if manifest.live().0 > 0 {
                kept.push(manifest);
            }
        }
        let snapshot_id = Some(snapshot_id);
        for entry in entries.iter_mut().filter(|it| removed.contains(&it.data_file.file_path)) {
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
        entries.extend(added.into_iter().map(new));
        Ok((kept, entries))
    }
}

/// For a snapshot with the `kept` manifests, and new ones for the `entries`.
///
/// <https://iceberg.apache.org/spec/#optional-snapshot-summary-fields>
fn summary(kept: &[Manifest], entries: &[Entry]) -> Properties {
    let mut figures = Vec::new();
    for (content, files, rows, gone) in [
        (0, "data-files", "records", "deleted"),
        (1, "delete-files", "position-deletes", "removed"),
    ] {
        let with = |status| {
            let all = entries
                .iter()
                .filter(move |it| (it.data_file.content, it.status) == (content, status));
            all.map(|it| (1, it.data_file.record_count))
        };
        let old = kept.iter().filter(|it| it.content == content).map(Manifest::live);
        let total = old.chain(with(EXISTING)).chain(with(ADDED));
        for (word, (file_count, row_count)) in
            [("added", sum(with(ADDED))), (gone, sum(with(DELETED))), ("total", sum(total))]
        {
            if content == 0 || file_count > 0 || word == "total" {
                figures.extend([
                    (format!("{word}-{files}"), file_count),
                    (format!("{word}-{rows}"), row_count),
                ]);
            }
        }
    }
    let mut all =
        Properties::of(figures.into_iter().map(|(name, count)| (name, count.to_string())));
    // A manifest list does not tell the kinds of other programs' deletions apart.
    match kept.iter().any(|it| it.content != 0) {
        true => all.remove("total-position-deletes"),
        false => all.insert("total-equality-deletes".to_owned(), "0".to_owned()),
    };
    let removes =
        |it: &Entry| it.status == DELETED || (it.status == ADDED && it.data_file.content != 0);
    let operation = if entries.iter().any(removes) { "overwrite" } else { "append" };
    all.insert(OPERATION.to_owned(), operation.to_owned());
    all
}

/// Of files and of rows.
fn sum(counts: impl Iterator<Item = (u64, u64)>) -> (u64, u64) {
    counts.fold((0, 0), |sum, it| (it.0.saturating_add(sum.0), it.1.saturating_add(sum.1)))
}
