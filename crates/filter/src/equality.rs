//! The terms `key=` and `value=`. They ask the catalog for the versions of the keys only if these can change the result.

use std::sync::Arc;

use kalda_json::Json;
use kalda_schemas::{Absence, Catalog, Schema, Side, Versions};
use parking_lot::RwLock;

use crate::data::NoSchema;
use crate::named::{Named, Sought, payload};

/// The records of one search or fetch rarely have more schemas.
const KNOWN_MAX: usize = 32;

/// What a term compares with.
#[derive(Clone, Debug)]
pub(crate) struct Equality {
    pub(crate) named: Named,
    known: Arc<RwLock<Vec<Known>>>,
}

/// What the term means among some versions and the schema of a record.
#[derive(Debug)]
struct Known {
    versions: Option<Versions>,
    own: Option<Arc<Schema>>,
    sought: Sought,
}

/// The JSON of a key or a value.
#[derive(Clone, Copy)]
pub(crate) struct Found<'a> {
    pub(crate) json: Json<'a>,
    pub(crate) side: Side,
    pub(crate) schema: Option<&'a Arc<Schema>>,
    /// Empty for JSON Schema, and without a schema.
    pub(crate) type_name: &'a str,
}

impl Equality {
    pub(crate) fn new(text: &str) -> Self {
        Self { named: Named::of_text(text), known: Arc::default() }
    }

    pub(crate) fn holds(&self, found: Found<'_>, catalog: &dyn Catalog) -> Result<bool, NoSchema> {
        let is_plain_key = found.side == Side::Key && found.schema.is_none();
        let found =
            Found { json: if is_plain_key { payload(found.json) } else { found.json }, ..found };
        if self.named.equals(found.json) {
            return Ok(true);
        }
        let is_by_own_schema = || found.schema.is_some() && self.holds_among(None, found);
        if found.side == Side::Value {
            return Ok(is_by_own_schema());
        }
        let may_hold = match (found.type_name, self.named.is_structured()) {
            ("", _) => self.named.overlaps(found.json),
            (_, true) => true,
            (_, false) => is_by_own_schema(),
        };
        if !may_hold {
            return Ok(false);
        }
        let lack = NoSchema { id: None, absence: Absence::Unavailable };
        Ok(self.holds_among(Some(catalog.key_versions().ok_or(lack)?), found))
    }

    fn holds_among(&self, versions: Option<Versions>, found: Found<'_>) -> bool {
        let is_it = |known: &&Known| {
            known.versions.as_ref().map(Arc::as_ptr).map(<*const [_]>::addr)
                == versions.as_ref().map(Arc::as_ptr).map(<*const [_]>::addr)
                && known.own.as_ref().map(Arc::as_ptr) == found.schema.map(Arc::as_ptr)
        };
        if let Some(known) = self.known.read().iter().find(is_it) {
            return known.sought.is(found.type_name, found.json);
        }
        let sought = self.named.among_with(versions.as_deref().unwrap_or_default(), found.schema);
        let holds = sought.is(found.type_name, found.json);
        let mut known = self.known.write();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.push(Known { versions, own: found.schema.cloned(), sought });
        holds
    }
}
