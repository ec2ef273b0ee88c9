//! Which version of a table is the current one, and how the next one replaces it.

mod rest;
mod server;
mod store;

use kalda_extensions::tables::Name;
use serde::{Deserialize, Serialize};

pub use rest::{Access, Login, RestCatalog};
pub use server::serve;

use crate::metadata::{Metadata, Properties, Update};
use crate::schema::Schema;
use crate::{Result, Warehouse};

/// One metadata file. As JSON, it is the `LoadTableResult` of a REST catalog.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Version {
    #[serde(rename = "metadata-location")]
    pub(crate) url: String,
    pub(crate) metadata: Metadata,
}

impl Warehouse {
    pub(crate) async fn load(&self, name: &Name) -> Result<Option<Version>> {
        match &self.catalog {
            Some(catalog) => catalog.load(name).await,
            None => store::load(self, name).await,
        }
    }

    /// Finishes what a failed commit may have left undone.
    pub(crate) async fn mend(&self, name: &Name, version: &Version) -> Result<()> {
        match &self.catalog {
            Some(_) => Ok(()),
            None => store::mend_hint(self, name, version).await,
        }
    }

    /// It is a conflict if the table exists.
    pub(crate) async fn create(
        &self,
        name: &Name,
        location: String,
        schema: &Schema,
        properties: Properties,
    ) -> Result<Version> {
        match &self.catalog {
            Some(catalog) => catalog.create(name, &location, schema, &properties).await,
            None => store::create(self, name, location, schema, properties).await,
        }
    }

    /// Replaces `base`, unless another writer has added a snapshot since. After an error, even after a conflict, the
    /// update may be in the table.
    pub(crate) async fn commit(
        &self,
        name: &Name,
        base: &Version,
        update: &Update,
    ) -> Result<Version> {
        match &self.catalog {
            Some(catalog) => catalog.commit(name, &base.metadata.request(update)).await,
            None => store::commit(self, name, base, update).await,
        }
    }
}

pub(crate) fn directory(name: &Name) -> String {
    format!("{}/{}", name.namespace(), name.table())
}
