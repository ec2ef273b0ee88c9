//! The rows that readers of a table see, for a tool that has access to the store.

use std::sync::Arc;

use kalda_bucket::Bucket;
use kalda_client::Environment;
use kalda_extensions::tables::Name;
use kalda_schemas::columns::{Cell, Cells, Field};
use serde::{Deserialize, Serialize};

use crate::catalog::Version;
use crate::head::{KEY, KEY_JSON, TOMBSTONE};
use crate::manifests::DataFile;
use crate::schema::Column;
use crate::state::TOPIC_ID;
use crate::warehouse::Table;
use crate::{Result, Warehouse, damaged, pause};

/// One version of a table. A broker loads it, because only brokers know the catalog.
#[derive(Debug, Serialize, Deserialize)]
pub struct Contents {
    /// That of the table.
    pub name: String,
    /// The URL of the store.
    pub store: String,
    version: Version,
}

impl Warehouse {
    /// `None` unless the table exists, and belongs to this topic.
    ///
    /// # Errors
    /// The table cannot be loaded.
    pub async fn contents(&self, name: &Name, topic_id: &str) -> Result<Option<Contents>> {
        let table =
            self.open(name).await?.filter(|table| table.property(TOPIC_ID) == Some(topic_id));
        Ok(table.map(|Table { mut version, .. }| {
            version.metadata.drop_history();
            Contents { name: name.to_string(), store: self.url.clone(), version }
        }))
    }
}

impl Contents {
    /// The column with the bytes of each record's key.
    pub const KEY: &str = KEY;
    /// The column with that key as JSON.
    pub const KEY_JSON: &str = KEY_JSON;

    /// All columns.
    ///
    /// # Errors
    /// The schema is damaged.
    pub fn fields(&self) -> Result<Vec<Field>> {
        Ok(self.version.metadata.schema()?.columns.iter().map(Column::as_field).collect())
    }

    /// The JSON of one row's key, which is empty if no key is JSON. `None` if the table has no files.
    ///
    /// # Errors
    /// A file cannot be read.
    pub async fn some_key(&self, bucket: Arc<dyn Bucket>) -> Result<Option<Vec<u8>>> {
        let warehouse = self.warehouse(bucket);
        let (table, files) = self.files(&warehouse).await?;
        let Some(file) = files.into_iter().min_by_key(|file| file.file_size_in_bytes) else {
            return Ok(None);
        };
        let (schema, mut key) = (table.version.metadata.schema()?, None);
        let stored = table.load(&file).await?;
        stored.rows_of_group(0, &schema, |row| {
            key = key.take().or_else(|| row.key_json.map(Vec::from))
        })?;
        Ok(Some(key.unwrap_or_default()))
    }

    /// Calls `visit` for each row that is no tombstone, with its values of the named columns. Has one file in memory.
    ///
    /// # Errors
    /// A file cannot be read, or the table lacks a column.
    pub async fn rows(
        &self,
        bucket: Arc<dyn Bucket>,
        names: &[&str],
        mut visit: impl FnMut(&[Cell], &[u8]),
    ) -> Result<()> {
        let warehouse = self.warehouse(bucket);
        let ((table, files), schema) =
            (self.files(&warehouse).await?, self.version.metadata.schema()?);
        let column = |name: &&str| match schema.columns.iter().find(|column| column.name == *name) {
            Some(column) => Ok(column),
            None => pause(format!("it lacks the column {name}")),
        };
        let columns = [TOMBSTONE].iter().chain(names).map(column).collect::<Result<Vec<_>>>()?;
        for file in files {
            let (loaded, mut number) = (table.load_rows(file).await?, 0);
            let on_row = |row: &Cells| {
                if row.cells[0] != Cell::Integer(1) && !loaded.gone.contains(number) {
                    visit(&row.cells[1..], &row.bytes);
                }
                number += 1;
            };
            loaded.stored.assemble(&columns, on_row).map_err(damaged(&loaded.file.file_path))?;
        }
        Ok(())
    }

    fn warehouse(&self, bucket: Arc<dyn Bucket>) -> Warehouse {
        Warehouse::new(bucket, &self.store, None, Environment::default())
    }

    async fn files<'a>(&self, warehouse: &'a Warehouse) -> Result<(Table<'a>, Vec<DataFile>)> {
        let name =
            Name::parse(&self.name).ok_or_else(|| damaged("the table")("its name is invalid"))?;
        let (mut table, mut files) = (warehouse.table(name, self.version.clone()), Vec::new());
        let manifests = table.read_deletes().await?;
        table.deletes.check_are_own()?;
        for manifest in manifests.iter().filter(|manifest| manifest.content == 0) {
            files.extend(
                table.entries(manifest).await?.into_iter().map(|it| it.data_file.without_figures()),
            );
        }
        Ok((table, files))
    }
}
