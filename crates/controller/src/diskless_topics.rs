//! Checks that a topic may be diskless, and keeps away brokers that would serve its placeholders.

use kalda_extensions::settings::ERASE_ORDERS;
use kalda_metadata::config::{ConfigSources, topic_key};
use kalda_metadata::{ConfigMap, DISKLESS_ENABLE, KALDA_VERSION};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_registration::BrokerRegistrationRequest;

use crate::tiered_topics::{is_true, refuse};
use crate::{Controller, Refusal};

impl Controller<'_> {
    /// Checks the `new` settings of the topic `name`, which has the settings `old`.
    pub(crate) fn check_diskless(
        &self,
        name: &str,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        let is_on =
            |settings: &ConfigMap| settings.get(DISKLESS_ENABLE).is_some_and(|it| is_true(it));
        let (dynamic, static_config) = (&self.image.configs, self.static_config);
        let sources = ConfigSources { dynamic, broker: self.node, static_config };
        let is_compacted = |settings| {
            let policy =
                topic_key("cleanup.policy").and_then(|key| sources.topic(key, settings).value);
            policy.is_some_and(|policy| policy.contains("compact"))
        };
        // Objects have the batches of many topics, and nothing rewrites them.
        if is_on(new) && new.contains_key(ERASE_ORDERS) {
            return refuse(match old.is_some_and(is_on) {
                true => format!(
                    "Records cannot be erased from a diskless topic. Run `kalda diskless convert --topic {name}` first."
                ),
                false => "A topic cannot become diskless during an erasure.".to_owned(),
            });
        }
        if old.is_some_and(is_on) {
            if is_compacted(Some(new)) && !is_compacted(old) {
                return refuse(format!(
                    "The brokers do not have the keys of this diskless topic, so they cannot compact it. Run `kalda diskless convert --topic {name}` first."
                ));
            }
            return Ok(());
        }
        if !is_on(new) {
            return Ok(());
        }
        if name.starts_with("__") || name == "_schemas" {
            return refuse(
                "Brokers read this topic from their own disks, so it cannot be diskless.",
            );
        }
        match self.image.brokers.values().find(|broker| !broker.has_object_store()) {
            None => Ok(()),
            Some(broker) => refuse(format!(
                "{DISKLESS_ENABLE} needs an object store on every broker, and broker {} has none for it. Run this release of Kalda there, with remote.log.storage.system.enable=true and rsm.config.storage.url.",
                broker.id
            )),
        }
    }

    /// Apache Kafka and earlier releases would send placeholders to consumers.
    pub(crate) fn check_knows_placeholders(
        &self,
        request: &BrokerRegistrationRequest,
    ) -> Result<(), Refusal> {
        if request.features.iter().any(|feature| feature.name == KALDA_VERSION) {
            return Ok(());
        }
        match self.image.topics_with(DISKLESS_ENABLE).find(|(_, value)| is_true(value)) {
            None => Ok(()),
            Some((topic, _)) => {
                let (id, name) = (request.broker_id, &topic.name);
                let text = format!(
                    "Broker {id} cannot read the diskless topic {name}. Run `kalda diskless convert --all` first."
                );
                Err(Refusal::new(ErrorCode::UnsupportedVersion, text))
            }
        }
    }
}
