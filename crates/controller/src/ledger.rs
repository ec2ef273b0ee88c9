//! Remembers each erasure that is ordered, for mirrors and restores. The oldest ones give way.

use kalda_extensions::state::erasure::Order;
use kalda_extensions::state::ledger::{self, BYTES_MAX, FORGOTTEN, WITHDRAWAL};
use kalda_extensions::state::past::Past;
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
        (topic, topic_id, past): (&str, TopicId, &Past),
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
        let earlier_ids = past.ids_before(topic_id).join(",");
        for (sequence, order) in (first..).zip(new) {
            let name = ledger::note_name(sequence, order.id, topic_id, topic);
            if !earlier_ids.is_empty() {
                changes.insert(format!("{name} {earlier_ids}"), Some(order.to_string()));
            }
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
        let id: u64 = sent_note(asked, Notes::Erasures, WITHDRAWAL)?.parse().ok()?;
        let names = self.image.notes(Notes::Erasures).keys();
        let own = names.filter(|name| ledger::note_ids(name).is_some_and(|(_, order)| order == id));
        Some((own.map(|name| (name.clone(), None)).collect_tree(), resource))
    }
}
