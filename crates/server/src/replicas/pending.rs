//! Partitions whose logs could not be created or deleted yet.

use std::collections::BTreeMap;

use kalda_metadata::{Changes, TopicChange};
use kalda_model::TopicId;
use parking_lot::Mutex;

/// Partitions that could not be created for lack of resources, such as file descriptors or disk
/// space. Clients get KAFKA_STORAGE_ERROR and retry until a later attempt succeeds. Also former replicas
/// whose log a successor still copies, and followers that could not take a new role during a truncation.
#[derive(Debug, Default)]
pub(crate) struct PendingLogs(Mutex<BTreeMap<TopicId, TopicChange>>);

impl PendingLogs {
    pub(crate) fn add(&self, topic: TopicId, index: i32) {
        let more = BTreeMap::from([(topic, TopicChange::Changed([index].into()))]);
        let mut changes =
            Changes { topics: std::mem::take(&mut self.0.lock()), ..Changes::default() };
        changes.extend(Changes { topics: more, ..Changes::default() });
        *self.0.lock() = changes.topics;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Takes the changes that create or delete them.
    pub(crate) fn take(&self) -> Changes {
        Changes { topics: std::mem::take(&mut self.0.lock()), ..Changes::default() }
    }
}
