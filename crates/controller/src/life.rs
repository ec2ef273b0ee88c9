//! Creates the life of the cluster, and adds a term to it for each active controller.

use kalda_extensions::state::life::{Life, NOTE};
use kalda_metadata::Notes;
use kalda_metadata::ResourceType;
use kalda_model::Offset;
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord};

use crate::Controller;

impl Controller<'_> {
    /// The record of a controller that has become active when the metadata log ended at `end`. `None` if a later
    /// release has written the note in a form that this one cannot read: a new life would disown every store.
    #[must_use]
    pub fn begin_term(&self, end: Offset) -> Option<MetadataRecord> {
        let resource = Notes::General.resource();
        let mut life = match self.image.configs.value(&resource, NOTE) {
            Some(note) => Life::parse(note)?,
            None => Life::new(self.random_id().to_string(), !self.image.features.is_empty()),
        };
        let mut token = [0; 4];
        self.rng.fill(&mut token);
        life.begin_term(end.0, u32::from_be_bytes(token));
        Some(MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceType::Broker as i8,
            resource_name: resource.name.to_string(),
            name: NOTE.to_owned(),
            value: Some(life.text()),
        }))
    }
}
