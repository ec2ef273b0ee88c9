//! The metadata file of a table, and the changes that Kalda makes to it.
//!
//! <https://iceberg.apache.org/spec/#table-metadata-fields>

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::schema::Schema;
use crate::{Result, damaged, pause};

/// The branch that readers see.
const MAIN: &str = "main";
/// The branch with the rows of a rebuild.
const STAGE: &str = "kalda-rebuild";
/// Iceberg's default for `history.expire.max-snapshot-age-ms`.
const BRANCH_AGE_MS: i64 = 5 * 86_400_000;

/// The property with the [`Origins`](crate::schema::Origins).
pub(crate) const ORIGINS: &str = "kalda.columns";

pub(crate) type Properties = BTreeMap<String, String>;

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct Metadata {
    format_version: i32,
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    last_column_id: i32,
    schemas: Vec<Value>,
    current_schema_id: i64,
    partition_specs: Vec<Value>,
    pub(crate) properties: Properties,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_snapshot_id: Option<i64>,
    pub(crate) snapshots: Vec<Snapshot>,
    snapshot_log: Vec<Value>,
    refs: Map<String, Value>,
    /// Whether the current snapshot is that of [`STAGE`], and commits go there.
    #[serde(skip)]
    pub(crate) is_staged: bool,
    /// What only other programs use.
    #[serde(flatten)]
    other: Map<String, Value>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    #[serde(default)]
    pub(crate) summary: Properties,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schema_id: Option<i64>,
    #[serde(flatten)]
    pub(crate) other: Map<String, Value>,
}

/// One commit.
#[derive(Debug, Default)]
pub(crate) struct Update {
    /// The columns, if they change.
    pub(crate) schema: Option<Schema>,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) properties: Properties,
    pub(crate) removed_properties: Vec<&'static str>,
    /// Whether readers get the snapshot in any case, and the branch of a rebuild goes.
    pub(crate) ends_stage: bool,
    pub(crate) expired: BTreeSet<i64>,
}

impl Metadata {
    /// A table without partitions and without a snapshot.
    pub(crate) fn new(
        uuid: String,
        location: String,
        schema: &Schema,
        properties: Properties,
    ) -> Self {
        let other = [
            ("default-spec-id", json!(0)),
            // The ids of partition fields begin at 1000.
            ("last-partition-id", json!(999)),
            ("default-sort-order-id", json!(0)),
            ("sort-orders", json!([{"order-id": 0, "fields": []}])),
        ];
        Self {
            format_version: 2,
            table_uuid: uuid,
            location,
            last_column_id: schema.last_id,
            schemas: vec![schema_json(schema, 0)],
            partition_specs: vec![json!({"spec-id": 0, "fields": []})],
            properties,
            other: other.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn schema(&self) -> Result<Schema> {
        let columns = Deserialize::deserialize(&self.current_schema()["fields"]);
        let origins = self.properties.get(ORIGINS).map(|it| serde_json::from_str(it));
        Ok(Schema {
            columns: columns.map_err(damaged("the schema"))?,
            last_id: self.last_column_id,
            origins: origins.transpose().map_err(damaged(ORIGINS))?.unwrap_or_default(),
        })
    }

    /// The schema after an update, with its id.
    pub(crate) fn schema_after(&self, changed: Option<&Schema>) -> Value {
        let Some(schema) = changed else { return self.current_schema().clone() };
        let last = self.schemas.iter().filter_map(|it| it["schema-id"].as_i64()).max();
        let mut new = self.current_schema().clone();
        new["fields"] = json!(schema.columns);
        new["schema-id"] = json!(last.map_or(0, |it| it + 1));
        new
    }

    /// The id of the partition spec without fields. It fails for a table that Kalda cannot write.
    pub(crate) fn own_spec(&self) -> Result<i64> {
        if self.format_version != 2 {
            return pause(format!(
                "it has format version {}, and Kalda writes 2",
                self.format_version
            ));
        }
        let plain = self.partition_specs.iter().find(|it| it["fields"] == json!([]));
        plain
            .and_then(|it| it["spec-id"].as_i64())
            .map_or_else(|| pause("it has only partitioned files"), Ok)
    }

    pub(crate) fn current(&self) -> Option<&Snapshot> {
        let id = if self.is_staged { self.head(STAGE) } else { self.current_snapshot_id };
        self.snapshots.iter().find(|it| Some(it.snapshot_id) == id)
    }

    pub(crate) fn has_stage(&self) -> bool {
        self.refs.contains_key(STAGE)
    }

    /// The snapshots that readers see, and that a rebuild has reached.
    pub(crate) fn own_heads(&self) -> impl Iterator<Item = i64> {
        self.current_snapshot_id.into_iter().chain(self.head(STAGE))
    }

    /// Leaves only what a reader of the current rows needs.
    pub(crate) fn drop_history(&mut self) {
        self.snapshots = Vec::from_iter(self.current().cloned());
        self.snapshot_log.clear();
    }

    /// Fails if the metadata contradicts itself about the current snapshot. The table would look empty, and its files unused.
    pub(crate) fn check_current(&self) -> Result<()> {
        // Java writes -1 for a table without a snapshot: https://iceberg.apache.org/spec/#assignment-of-snapshot-ids-and-current-snapshot-id
        let own = self.current_snapshot_id.filter(|id| *id != -1 && !self.is_staged);
        let mut named = own.into_iter().chain(self.head(if self.is_staged { STAGE } else { MAIN }));
        match named.find(|id| self.current().is_none_or(|it| it.snapshot_id != *id)) {
            Some(id) => Err(damaged("the metadata")(format!("it lacks its current snapshot {id}"))),
            None => Ok(()),
        }
    }

    /// The current snapshot, its parent, and so on, as far as they have not expired.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = &Snapshot> {
        self.line_from(self.current())
    }

    fn line_from<'a>(&'a self, head: Option<&'a Snapshot>) -> impl Iterator<Item = &'a Snapshot> {
        let parent = |of: &&Snapshot| {
            self.snapshots.iter().find(|it| Some(it.snapshot_id) == of.parent_snapshot_id)
        };
        std::iter::successors(head, parent).take(self.snapshots.len())
    }

    /// Whether the snapshots form one line to the current one, along which no row was removed.
    pub(crate) fn has_only_grown(&self) -> bool {
        let keeps_rows = |it: &&Snapshot| match it.summary.get("operation").map(String::as_str) {
            Some("append") => true,
            Some("replace") => it.summary.get("added-records") == it.summary.get("deleted-records"),
            _ => false,
        };
        self.ancestors().filter(keeps_rows).count() == self.snapshots.len()
    }

    /// The tags and branches of other programs, with their snapshots.
    pub(crate) fn other_refs(&self) -> impl Iterator<Item = (&str, i64)> {
        let others = self.refs.iter().filter(|(name, _)| is_foreign(name));
        others.filter_map(|(name, it)| Some((name.as_str(), it["snapshot-id"].as_i64()?)))
    }

    /// The snapshots that the branches of other programs retain at the time of the last commit:
    /// <https://iceberg.apache.org/spec/#snapshot-retention-policy>.
    pub(crate) fn retained_by_branches(&self) -> impl Iterator<Item = i64> {
        let branches =
            self.refs.iter().filter(|(name, of)| is_foreign(name) && of["type"] == "branch");
        branches.flat_map(move |(_, branch)| {
            let policy = |name: &str, default: i64| {
                let of_table =
                    || self.properties.get(&format!("history.expire.{name}"))?.parse().ok();
                branch[name].as_i64().or_else(of_table).unwrap_or(default)
            };
            let count = policy("min-snapshots-to-keep", 1);
            let since_ms =
                self.last_updated_ms.saturating_sub(policy("max-snapshot-age-ms", BRANCH_AGE_MS));
            let head = self.snapshots.iter().find(|one| branch["snapshot-id"] == one.snapshot_id);
            let line = self.line_from(head).zip(0..);
            line.take_while(move |(one, index)| *index < count || one.timestamp_ms >= since_ms)
                .map(|(one, _)| one.snapshot_id)
        })
    }

    /// The next version, for a table without another catalog.
    pub(crate) fn with(&self, update: &Update, now_ms: i64) -> Self {
        let mut next = self.clone();
        next.last_updated_ms = now_ms.max(self.last_updated_ms);
        if let Some(schema) = &update.schema {
            let new = self.schema_after(Some(schema));
            next.current_schema_id = new["schema-id"].as_i64().unwrap_or_default();
            next.last_column_id = schema.last_id;
            next.schemas.push(new);
        }
        if let Some(snapshot) = &update.snapshot {
            let id = snapshot.snapshot_id;
            next.last_sequence_number = snapshot.sequence_number;
            next.last_updated_ms = next.last_updated_ms.max(snapshot.timestamp_ms);
            let branch = self.branch_for(update);
            next.refs.insert(branch.to_owned(), self.branch_at(branch, id));
            if branch == MAIN {
                next.current_snapshot_id = Some(id);
                next.snapshot_log
                    .push(json!({"snapshot-id": id, "timestamp-ms": snapshot.timestamp_ms}));
            }
            next.snapshots.push(snapshot.clone());
        }
        next.properties.extend(update.properties.clone());
        next.properties.retain(|name, _| !update.removed_properties.contains(&name.as_str()));
        next.refs.retain(|name, _| name != STAGE || !update.ends_stage);
        next.snapshots.retain(|it| !update.expired.contains(&it.snapshot_id));
        // A query for a time must not find an earlier snapshot in place of an expired one.
        let is_expired =
            |it: &Value| it["snapshot-id"].as_i64().is_some_and(|id| update.expired.contains(&id));
        next.snapshot_log
            .drain(..next.snapshot_log.iter().rposition(is_expired).map_or(0, |at| at + 1));
        // It would name versions that are deleted.
        next.other.remove("metadata-log");
        next
    }

    /// The same change as a `CommitTableRequest`, which fails if anybody else has added a snapshot or a column.
    ///
    /// <https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml>
    pub(crate) fn request(&self, update: &Update) -> Value {
        let current = self.current_snapshot_id.filter(|id| *id != -1);
        let mut requirements = vec![
            json!({"type": "assert-table-uuid", "uuid": self.table_uuid}),
            json!({"type": "assert-ref-snapshot-id", "ref": MAIN, "snapshot-id": current}),
            json!({"type": "assert-current-schema-id", "current-schema-id": self.current_schema_id}),
            json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": self.last_column_id}),
        ];
        if self.is_staged || self.has_stage() {
            requirements.push(json!({"type": "assert-ref-snapshot-id", "ref": STAGE, "snapshot-id": self.head(STAGE)}));
        }
        let mut updates = Vec::new();
        if let Some(schema) = &update.schema {
            let new = self.schema_after(Some(schema));
            updates.push(
                json!({"action": "add-schema", "schema": new, "last-column-id": schema.last_id}),
            );
            updates.push(json!({"action": "set-current-schema", "schema-id": -1}));
        }
        if let Some(snapshot) = &update.snapshot {
            let name = self.branch_for(update);
            let mut branch = self.branch_at(name, snapshot.snapshot_id);
            (branch["action"], branch["ref-name"]) = ("set-snapshot-ref".into(), name.into());
            updates.extend([json!({"action": "add-snapshot", "snapshot": snapshot}), branch]);
        }
        if update.ends_stage && self.has_stage() {
            updates.push(json!({"action": "remove-snapshot-ref", "ref-name": STAGE}));
        }
        if !update.properties.is_empty() {
            updates.push(json!({"action": "set-properties", "updates": update.properties}));
        }
        if !update.removed_properties.is_empty() {
            updates.push(
                json!({"action": "remove-properties", "removals": update.removed_properties}),
            );
        }
        // Iceberg's Java library before 1.9 takes only one id in each update.
        updates.extend(
            update
                .expired
                .iter()
                .map(|id| json!({"action": "remove-snapshots", "snapshot-ids": [id]})),
        );
        json!({"requirements": requirements, "updates": updates})
    }

    fn current_schema(&self) -> &Value {
        self.schemas
            .iter()
            .find(|it| it["schema-id"] == self.current_schema_id)
            .unwrap_or(&Value::Null)
    }

    fn head(&self, branch: &str) -> Option<i64> {
        self.refs.get(branch)?["snapshot-id"].as_i64()
    }

    fn branch_for(&self, update: &Update) -> &'static str {
        if self.is_staged && !update.ends_stage { STAGE } else { MAIN }
    }

    fn branch_at(&self, name: &str, snapshot: i64) -> Value {
        let mut branch =
            self.refs.get(name).and_then(Value::as_object).cloned().unwrap_or_default();
        branch.extend([
            ("type".to_owned(), json!("branch")),
            ("snapshot-id".to_owned(), json!(snapshot)),
        ]);
        branch.into()
    }
}

fn is_foreign(branch: &str) -> bool {
    branch != MAIN && branch != STAGE
}

pub(crate) fn schema_json(schema: &Schema, id: i64) -> Value {
    json!({"type": "struct", "schema-id": id, "fields": schema.columns})
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_branch_retains_its_ancestors_by_number_and_by_age() {
        let snapshot = |id: i64| json!({"snapshot-id": id, "parent-snapshot-id": id - 1, "timestamp-ms": id, "manifest-list": ""});
        let retained = |policy: Value| {
            let metadata = json!({"last-updated-ms": 9, "snapshots": Vec::from_iter((1..=9).map(snapshot)), "refs": {"audit": policy}});
            Vec::from_iter(
                serde_json::from_value::<Metadata>(metadata).unwrap().retained_by_branches(),
            )
        };
        let branch = |count, age_ms| json!({"type": "branch", "snapshot-id": 5, "min-snapshots-to-keep": count, "max-snapshot-age-ms": age_ms});
        assert_eq!((retained(branch(3, 1)), retained(branch(1, 5))), (vec![5, 4, 3], vec![5, 4]));
        assert_eq!(retained(json!({"type": "branch", "snapshot-id": 2})), [2, 1]);
        assert_eq!(retained(json!({"type": "tag", "snapshot-id": 5})), [0; 0]);
    }
}
