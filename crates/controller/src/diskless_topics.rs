//! Checks that a topic may be diskless, and keeps away brokers that would serve its placeholders.

use kalda_metadata::{ConfigMap, DISKLESS_ENABLE, Level};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_registration::BrokerRegistrationRequest;

use crate::registration::features;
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
        if old.is_some_and(is_on) || !is_on(new) {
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
                "{DISKLESS_ENABLE} needs an object store on every broker, and broker {} has none for it. Run Kalda there, with remote.log.storage.system.enable=true and rsm.config.storage.url.",
                broker.id
            )),
        }
    }

    /// Apache Kafka would send placeholders to consumers.
    pub(crate) fn check_knows_placeholders(
        &self,
        request: &BrokerRegistrationRequest,
    ) -> Result<(), Refusal> {
        if Level::of(&features(request)).is_kalda() {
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
