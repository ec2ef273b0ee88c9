//! The topics whose records need a registered schema. While there is none, a Produce request pays for
//! one flag.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_metadata::{Image, ResourceType};
use parking_lot::RwLock;

const SETTINGS: [[&str; 2]; 2] = [
    ["confluent.key.schema.validation", "confluent.key.subject.name.strategy"],
    ["confluent.value.schema.validation", "confluent.value.subject.name.strategy"],
];

/// For the key and for the value: the class that names its subject, if it is checked.
pub(crate) type Checks = [Option<String>; 2];

#[derive(Debug, Default)]
pub(crate) struct SchemaChecks {
    has_topics: AtomicBool,
    topics: RwLock<BTreeMap<String, Arc<Checks>>>,
}

impl SchemaChecks {
    /// Takes over the settings of new metadata.
    pub(crate) fn update(&self, before: &Image, after: &Image) {
        if Arc::ptr_eq(&before.configs, &after.configs) {
            return;
        }
        let mut topics = BTreeMap::new();
        for (topic, settings) in after.configs.iter().filter(|it| it.0.kind == ResourceType::Topic)
        {
            let checks = SETTINGS.map(|[switch, strategy]| {
                let is_on = settings.get(switch)?.trim().eq_ignore_ascii_case("true");
                is_on.then(|| settings.get(strategy).cloned().unwrap_or_default())
            });
            if checks.iter().any(Option::is_some) {
                topics.insert(topic.name.to_string(), Arc::new(checks));
            }
        }
        self.has_topics.store(!topics.is_empty(), Ordering::Release);
        *self.topics.write() = topics;
    }

    pub(crate) fn has_topics(&self) -> bool {
        self.has_topics.load(Ordering::Acquire)
    }

    pub(crate) fn of(&self, topic: &str) -> Option<Arc<Checks>> {
        self.topics.read().get(topic).cloned()
    }
}
