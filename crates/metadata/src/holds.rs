//! Finds the holds of copiers in the metadata.

use kalda_extensions::state::hold::StoredHold;
use kalda_model::BrokerId;

use crate::{ConfigResource, Image};

impl Image {
    /// All holds, with those that have expired.
    pub fn holds(&self) -> impl Iterator<Item = StoredHold> {
        let notes = self.configs.of(&ConfigResource::broker(BrokerId::NONE));
        let notes = notes.into_iter().flat_map(|notes| notes.iter());
        notes.filter_map(|(name, text)| StoredHold::parse(name, text))
    }
}
