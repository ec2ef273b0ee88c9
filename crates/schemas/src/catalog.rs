//! Where a reader of records finds the schemas that they name.

use std::sync::Arc;

use crate::{Schema, SchemaId, Side};

/// The schemas of one subject, the oldest first.
pub type Versions = Arc<[Arc<Schema>]>;

/// The schemas of one topic's records. It responds at once, from what it has loaded.
pub trait Catalog {
    /// The schema that a key or a value names with this id.
    ///
    /// # Errors
    /// The catalog lacks it.
    fn find(&self, id: SchemaId, side: Side) -> Result<Arc<Schema>, Absence>;

    /// The versions of the subject of the keys, the oldest first. `None` if the catalog may lack some.
    fn key_versions(&self) -> Option<Versions>;
}

/// Why a catalog lacks a schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Absence {
    /// The registry has no such id.
    Unregistered,
    /// The registry may have it.
    Unavailable,
}

/// For a reader that cannot ask the registry.
#[derive(Clone, Copy, Debug)]
pub struct NoCatalog;

impl Catalog for NoCatalog {
    fn find(&self, _: SchemaId, _: Side) -> Result<Arc<Schema>, Absence> {
        Err(Absence::Unavailable)
    }

    fn key_versions(&self) -> Option<Versions> {
        None
    }
}
