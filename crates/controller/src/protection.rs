//! Protected topics (`deletion.protection`). Nobody deletes them, or changes a setting so that they lose records
//! sooner. Their leaders refuse DeleteRecords.

use kalda_extensions::settings::DELETION_PROTECTION;
use kalda_metadata::config::{ConfigSources, topic_key};
use kalda_metadata::{ConfigMap, ConfigResource, ConfigsImage, Level, ResourceType};
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;

use crate::alter_configs::Changes;
use crate::tiered_topics::{is_true, refuse};
use crate::{Controller, Refusal};

/// The settings of a topic that decide how long it keeps its records.
const OF_RETENTION: [&str; 5] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "min.compaction.lag.ms",
    "delete.retention.ms",
];

/// The values of [`OF_RETENTION`] that are in effect.
struct Retention([String; 5]);

impl Controller<'_> {
    /// Refuses the deletion of a protected topic.
    pub(crate) fn check_is_unprotected(&self, topic: &str) -> Result<(), Refusal> {
        match self.image.is_protected(topic) {
            true => Err(refusal(topic, "cannot be deleted")),
            false => Ok(()),
        }
    }

    /// Checks the `new` settings of a topic. The protection must be lifted by a request of its own, so that no single
    /// mistake costs records.
    pub(crate) fn check_protection(
        &self,
        topic: &str,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        if self.image.is_protected(topic) {
            let is_tiered = |settings: &ConfigMap| {
                settings.get("remote.storage.enable").is_some_and(|value| is_true(value))
            };
            if old.is_some_and(is_tiered) && !is_tiered(new) {
                return Err(refusal(topic, "its tiered records cannot be deleted"));
            }
            let sources = self.sources();
            return Retention::of(&sources, old).check(topic, &Retention::of(&sources, Some(new)));
        }
        let is_wanted = new.get(DELETION_PROTECTION).is_some_and(|value| is_true(value));
        match self.image.node_below(Level::RELEASE_0_2, self.node).filter(|_| is_wanted) {
            Some(id) => refuse(format!(
                "{DELETION_PROTECTION} needs Kalda on all nodes, also on node {id}. If it is gone, unregister it."
            )),
            None => Ok(()),
        }
    }

    /// Checks new broker settings, from which protected topics may take their retention.
    pub(crate) fn check_defaults_of_protected(
        &self,
        resource: &ConfigResource,
        changes: &Changes,
    ) -> Result<(), Refusal> {
        let keys = OF_RETENTION.into_iter().filter_map(topic_key);
        let mut defaults = keys.flat_map(|key| key.synonyms);
        if resource.kind != ResourceType::Broker
            || !defaults.any(|(name, _)| changes.contains_key(*name))
        {
            return Ok(());
        }
        let mut dynamic = ConfigsImage::clone(&self.image.configs);
        for (name, value) in changes {
            dynamic.set(resource, name, value.as_deref());
        }
        let broker = resource.name.parse().map_or(self.node, BrokerId);
        let before = ConfigSources { broker, ..self.sources() };
        let after = ConfigSources { broker, dynamic: &dynamic, ..self.sources() };
        let all = self.image.topics.iter().filter(|topic| topic.view.is_none());
        all.filter(|topic| self.image.is_protected(&topic.name)).try_for_each(|topic| {
            let own = self.settings_of(&topic.name);
            Retention::of(&before, Some(&own))
                .check(&topic.name, &Retention::of(&after, Some(&own)))
        })
    }
}

impl Retention {
    fn of(sources: &ConfigSources<'_>, settings: Option<&ConfigMap>) -> Self {
        Self(OF_RETENTION.map(|name| {
            let key = topic_key(name).expect("the key is in the table");
            sources.topic(key, settings).value.unwrap_or_default()
        }))
    }

    /// Refuses a `new` retention that deletes a record which this one keeps.
    fn check(&self, topic: &str, new: &Self) -> Result<(), Refusal> {
        let (old_limits, new_limits) = (self.limits(), new.limits());
        if new.has_policy("compact") && !self.has_policy("compact") {
            return Err(refusal(topic, "cannot become compacted"));
        }
        if old_limits.iter().zip(new_limits).any(|(old, new)| new < *old) {
            return Err(refusal(topic, "its retention cannot be shortened"));
        }
        Ok(())
    }

    /// A negative number is no limit, and each applies only with its policy.
    fn limits(&self) -> [u64; 4] {
        let [_, ms, bytes, lag_ms, tombstone_ms] = &self.0;
        let all =
            [(ms, "delete"), (bytes, "delete"), (lag_ms, "compact"), (tombstone_ms, "compact")];
        all.map(|(limit, policy)| {
            limit.trim().parse().ok().filter(|_| self.has_policy(policy)).unwrap_or(u64::MAX)
        })
    }

    fn has_policy(&self, policy: &str) -> bool {
        self.0[0].contains(policy)
    }
}

fn refusal(topic: &str, consequence: &str) -> Refusal {
    let text = format!(
        "{topic} is protected, and {consequence}. Lift the protection first: kalda topic alter {topic} --unset {DELETION_PROTECTION}"
    );
    Refusal::new(ErrorCode::PolicyViolation, text)
}
