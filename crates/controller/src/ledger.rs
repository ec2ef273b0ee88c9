//! Remembers each erasure that is ordered, for mirrors and restores. The oldest ones give way.

use kalda_extensions::state::erasure::Order;
use kalda_extensions::state::ledger::{self, BYTES_MAX, FORGOTTEN, WITHDRAWAL};
use kalda_metadata::ConfigResource;
use kalda_metadata::Notes;
use kalda_model::CollectTree as _;
use kalda_model::TopicId;
use kalda_protocol::messages::incremental_alter_configs::AlterConfigsResource;

use crate::Controller;
use crate::alter_configs::{Changes, sent_note};

impl Controller<'_> {
    /// The changes of the ledger for a topic whose setting goes from the orders `before` to `after`.
    pub(crate) fn ledger_changes(
        &self,
        (topic, topic_id): (&str, TopicId),
        [before, after]: [&str; 2],
    ) -> Changes {
        let (before, mut changes) = (Order::list(before), Changes::new());

        // The offset never goes back, so the sequence of a withdrawn order is not used again.
        let first = self.image.end_offset.0.max(self.image.last_erasure_sequence() + 1);
        let mut new = Order::list(after);
        new.retain(|order| {
            before.iter().all(|old| old.id != order.id)
                && self.image.remembered_erasure(order.id).is_none()
        });
        for (sequence, order) in (first..).zip(new) {
            let name = ledger::note_name(sequence, order.id, topic_id, topic);
            changes.insert(name, Some(order.to_string()));
        }
        let size = |(name, text): (&String, &String)| name.len() + text.len();
        let added = changes.iter().filter_map(|(name, text)| Some((name, text.as_ref()?)));
        let mut bytes: usize =
            self.image.notes(Notes::Erasures).iter().chain(added).map(size).sum();
        for note @ (name, text) in self.image.notes(Notes::Erasures) {
            let Some(oldest) = Order::parse(text).filter(|_| bytes > BYTES_MAX) else { break };
            bytes -= size(note);
            changes.insert(name.clone(), None);
            changes.insert(FORGOTTEN.to_owned(), Some(oldest.time_ms.to_string()));
        }
        changes
    }

    /// `None` unless a broker reports a withdrawn order.
    pub(crate) fn withdrawal_note(
        &self,
        asked: &AlterConfigsResource,
    ) -> Option<(Changes, ConfigResource)> {
        let resource = Notes::Erasures.resource();
        let id = sent_note(asked, Notes::Erasures, WITHDRAWAL)?.parse().ok()?;
        let removal = self.image.remembered_erasure(id).map(|(_, name)| (name.to_owned(), None));
        Some((removal.into_iter().collect_tree(), resource))
    }
}
