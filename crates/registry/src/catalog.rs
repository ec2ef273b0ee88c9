//! The schemas that the records of a topic name, for the filters of views.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_schemas::{Absence, Catalog, Schema, SchemaId, Side, Versions};

use crate::{Certainty, Registry};

/// The maximum number of parsed schemas in memory.
const PARSED_MAX: usize = 100;

/// The catalog of a topic. It parses each schema once.
#[derive(Debug)]
pub struct TopicSchemas<'a> {
    registry: &'a Registry,
    age: Age,
    topic: &'a str,
    parsed: RefCell<BTreeMap<(SchemaId, Side), Arc<Schema>>>,
    key_versions: OnceCell<Versions>,
}

/// How a state of the registry relates to the records that are read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Age {
    /// It has all schemas that were registered before the records were written.
    Current,
    /// It may lack some, so it cannot say that an id is unregistered.
    Earlier,
}

impl<'a> TopicSchemas<'a> {
    /// Begins without a parsed schema.
    #[must_use]
    pub fn new(registry: &'a Registry, age: Age, topic: &'a str) -> Self {
        Self { registry, age, topic, parsed: RefCell::default(), key_versions: OnceCell::new() }
    }
}

impl Catalog for TopicSchemas<'_> {
    fn find(&self, id: SchemaId, side: Side) -> Result<Arc<Schema>, Absence> {
        let mut parsed = self.parsed.borrow_mut();
        if let Some(schema) = parsed.get(&(id, side)) {
            return Ok(Arc::clone(schema));
        }
        let found = self.registry.named_by(id, &format!("{}-{}", self.topic, side.name()));
        let version = match (found, self.age) {
            (Some((version, _)), Age::Current) | (Some((version, Certainty::Exact)), _) => version,
            (None, Age::Current) => return Err(Absence::Unregistered),
            (_, Age::Earlier) => return Err(Absence::Unavailable),
        };
        let imports = self.registry.imports(&version.key.subject, &version.content);
        let schema = imports.and_then(|it| version.content.parse(&it));
        let schema = Arc::new(schema.map_err(|_| Absence::Unavailable)?);
        if parsed.len() >= PARSED_MAX {
            parsed.clear();
        }
        parsed.insert((id, side), Arc::clone(&schema));
        Ok(schema)
    }

    fn key_versions(&self) -> Option<Versions> {
        let parse_all = || {
            let versions = self.registry.versions(&format!("{}-key", self.topic));
            let parsed = versions.filter_map(|version| {
                let imports = self.registry.imports(&version.key.subject, &version.content);
                version.content.parse(&imports.ok()?).ok()
            });
            parsed.map(Arc::new).collect()
        };
        (self.age == Age::Current).then(|| Arc::clone(self.key_versions.get_or_init(parse_all)))
    }
}
