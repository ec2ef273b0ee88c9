//! Stores the holds of copiers, and removes those that have expired.

use kalda_extensions::state::hold::{NOTE, StoredHold};
use kalda_metadata::ConfigResource;
use kalda_metadata::Notes;
use kalda_model::WallMs;
use kalda_protocol::messages::incremental_alter_configs::AlterConfigsResource;

use crate::Controller;
use crate::alter_configs::{Changes, sent_note};

/// Bounds what one client can add to the metadata.
const HOLDS_PER_PRINCIPAL_MAX: usize = 200;

impl Controller<'_> {
    /// `None` unless this is a hold for which there is room. The request is then refused like any for broker -1.
    pub(crate) fn hold_note(
        &self,
        asked: &AlterConfigsResource,
    ) -> Option<(Changes, ConfigResource)> {
        let resource = Notes::General.resource();
        let new = StoredHold::parse(NOTE, sent_note(asked, Notes::General, NOTE)?)?;
        let (name, text, mut changes) = (new.name(), new.text(), Changes::new());
        let is_known = self.image.configs.value(&resource, &name).is_some();
        if new.hold.offsets.is_empty() {
            changes.extend(is_known.then_some((name, None)));
            return Some((changes, resource));
        }
        // A renewal does not read the other holds.
        if !is_known {
            let (valid, expired): (Vec<_>, Vec<_>) =
                self.image.holds().partition(|old| self.image.keeps(old, WallMs(new.renewed_ms)));
            let own = valid.iter().filter(|old| old.principal == new.principal).count();
            if own >= HOLDS_PER_PRINCIPAL_MAX && !new.principal.is_empty() {
                return None;
            }
            changes.extend(expired.iter().map(|old| (old.name(), None)));
        }
        i16::try_from(name.len().max(text.len())).ok()?;
        changes.insert(name, Some(text));
        Some((changes, resource))
    }
}
