//! Manifests, which list data files, and the lists of manifests.
//!
//! <https://iceberg.apache.org/spec/#manifests>

mod container;
mod statistics;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::metadata::Snapshot;

/// The values of [`Entry::status`].
pub(crate) const EXISTING: i32 = 0;
pub(crate) const ADDED: i32 = 1;
pub(crate) const DELETED: i32 = 2;

/// An item of a manifest list. The aliases are the names that earlier Java libraries write.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) manifest_path: String,
    manifest_length: usize,
    pub(crate) partition_spec_id: i64,
    /// 0 for data files, and 1 for files that delete rows.
    pub(crate) content: i32,
    sequence_number: i64,
    min_sequence_number: i64,
    added_snapshot_id: i64,
    #[serde(alias = "added_data_files_count")]
    added_files_count: u64,
    #[serde(alias = "existing_data_files_count")]
    existing_files_count: u64,
    #[serde(alias = "deleted_data_files_count")]
    pub(crate) deleted_files_count: u64,
    added_rows_count: u64,
    existing_rows_count: u64,
    deleted_rows_count: u64,
    #[serde(default)]
    partitions: Value,
}

/// An item of a manifest.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) status: i32,
    pub(crate) snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) sequence_number: Option<i64>,
    #[serde(default)]
    pub(crate) file_sequence_number: Option<i64>,
    pub(crate) data_file: DataFile,
}

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DataFile {
    /// 0 for rows, and 1 for the positions of deleted rows.
    pub(crate) content: i32,
    pub(crate) file_path: String,
    file_format: String,
    partition: Value,
    pub(crate) record_count: u64,
    pub(crate) file_size_in_bytes: u64,
    /// `inspect.entries()` of pyiceberg fails if this or the next is null.
    #[serde(default = "no_figures")]
    column_sizes: Option<Vec<Pair<u64>>>,
    #[serde(default = "no_figures")]
    nan_value_counts: Option<Vec<Pair<u64>>>,
    #[serde(default)]
    value_counts: Option<Vec<Pair<u64>>>,
    #[serde(default)]
    null_value_counts: Option<Vec<Pair<u64>>>,
    /// With the bytes in the readable style of [`kalda_schemas`].
    #[serde(default)]
    lower_bounds: Option<Vec<Pair<String>>>,
    #[serde(default)]
    upper_bounds: Option<Vec<Pair<String>>>,
}

/// A figure about the column with the id `key`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Pair<T> {
    key: i32,
    value: T,
}

fn no_figures() -> Option<Vec<Pair<u64>>> {
    Some(Vec::new())
}

impl Manifest {
    /// The numbers of its live files and of their rows.
    pub(crate) fn live(&self) -> (u64, u64) {
        let files = self.added_files_count.saturating_add(self.existing_files_count);
        (files, self.added_rows_count.saturating_add(self.existing_rows_count))
    }

    /// The files of this manifest that its snapshots have, as entries for a later manifest.
    pub(crate) fn entries(&self, file: &[u8]) -> Result<Vec<Entry>, String> {
        let mut entries: Vec<Entry> = container::read(file)?;
        entries.retain(|it| it.status != DELETED);
        // A file that ends after a block looks whole.
        if entries.len() as u64 != self.live().0 {
            return Err(format!("it has {} files instead of {}", entries.len(), self.live().0));
        }
        for entry in &mut entries {
            entry.status = EXISTING;
            entry.snapshot_id.get_or_insert(self.added_snapshot_id);
            entry.sequence_number.get_or_insert(self.sequence_number);
            entry.file_sequence_number.get_or_insert(self.sequence_number);
        }
        Ok(entries)
    }

    /// A manifest for `snapshot`, and its file.
    pub(crate) fn write(
        path: String,
        (schema, spec): (&Value, i64),
        snapshot: &Snapshot,
        entries: &[Entry],
    ) -> Result<(Self, Vec<u8>), String> {
        let content = i32::from(entries.iter().any(|it| it.data_file.content != 0));
        let header = [
            ("schema", schema.to_string()),
            ("schema-id", schema["schema-id"].to_string()),
            ("partition-spec", "[]".to_owned()),
            ("partition-spec-id", spec.to_string()),
            ("format-version", "2".to_owned()),
            ("content", if content == 0 { "data" } else { "deletes" }.to_owned()),
        ];
        let file = container::write(&entry_schema(), &header, entries)?;
        let with = |status| entries.iter().filter(move |it| it.status == status);
        let files = |status| with(status).count() as u64;
        let rows =
            |status| with(status).map(|it| it.data_file.record_count).fold(0, u64::saturating_add);
        let oldest = with(EXISTING).filter_map(|it| it.sequence_number).min();
        let manifest = Self {
            manifest_path: path,
            manifest_length: file.len(),
            partition_spec_id: spec,
            content,
            sequence_number: snapshot.sequence_number,
            min_sequence_number: oldest.unwrap_or(snapshot.sequence_number),
            added_snapshot_id: snapshot.snapshot_id,
            added_files_count: files(ADDED),
            existing_files_count: files(EXISTING),
            deleted_files_count: files(DELETED),
            added_rows_count: rows(ADDED),
            existing_rows_count: rows(EXISTING),
            deleted_rows_count: rows(DELETED),
            partitions: json!([]),
        };
        Ok((manifest, file))
    }
}

pub(crate) fn read_list(file: &[u8]) -> Result<Vec<Manifest>, String> {
    container::read(file)
}

pub(crate) fn write_list(snapshot: &Snapshot, manifests: &[Manifest]) -> Result<Vec<u8>, String> {
    let header = [
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", json!(snapshot.parent_snapshot_id).to_string()),
        ("sequence-number", snapshot.sequence_number.to_string()),
        ("format-version", "2".to_owned()),
    ];
    container::write(&list_schema(), &header, manifests)
}

fn list_schema() -> String {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(
            507,
            "partitions",
            json!({"type": "array", "element-id": 508, "items": record("r508", &summary)}),
        ),
    ];
    record("manifest_file", &fields).to_string()
}

fn entry_schema() -> String {
    let map = |key: i32, values: &str| {
        let pair = [required(key, "key", "int"), required(key + 1, "value", values)];
        json!({"type": "array", "logicalType": "map", "items": record(&format!("k{key}_v{}", key + 1), &pair)})
    };
    let data_file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &[])),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        optional(108, "column_sizes", map(117, "long")),
        optional(109, "value_counts", map(119, "long")),
        optional(110, "null_value_counts", map(121, "long")),
        optional(137, "nan_value_counts", map(138, "long")),
        optional(125, "lower_bounds", map(126, "bytes")),
        optional(128, "upper_bounds", map(129, "bytes")),
    ];
    let fields = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &data_file)),
    ];
    record("manifest_entry", &fields).to_string()
}

fn record(name: &str, fields: &[Value]) -> Value {
    json!({"type": "record", "name": name, "fields": fields})
}

fn required(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

fn optional(id: i32, name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}
