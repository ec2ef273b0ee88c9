//! Checks that the settings of a tiered topic fit together (`LogConfig.validateTopicLogConfigValues`), and protects the
//! topic that lists the tiered segments.

use kalda_extensions::conflicts::TIER_WITH_COMPACTION;
use kalda_extensions::state::store::{RECOVERY, Recovery};
use kalda_metadata::config::{AS_TOTAL, ConfigSources, TIER_LIMITS, check_tier_limits, topic_key};
use kalda_metadata::{ConfigMap, DISKLESS_ENABLE};
use kalda_protocol::ErrorCode;

use crate::{Controller, Refusal};

pub(crate) const ENABLE: &str = "remote.storage.enable";
const SEGMENTS_TOPIC: &str = "__remote_log_metadata";
const UNLIMITED: i64 = -1;

impl Controller<'_> {
    /// Refuses a change after which the topic `name` would no longer list the tiered segments. `what` completes "cannot".
    pub(crate) fn check_lists_no_segments(&self, name: &str, what: &str) -> Result<(), Refusal> {
        let is_tiered = |(_, value): &(_, &str)| is_true(value);
        let tiered =
            (name == SEGMENTS_TOPIC).then(|| self.image.topics_with(ENABLE).find(is_tiered));
        let Some((topic, _)) = tiered.flatten() else { return Ok(()) };
        let text = format!(
            "{SEGMENTS_TOPIC} cannot {what} while topics are tiered, such as {}. It is the only list of their segments.",
            topic.name
        );
        Err(Refusal::new(ErrorCode::PolicyViolation, text))
    }

    /// Refuses `new` settings with which that topic could lose more records than with the `old` ones.
    pub(crate) fn check_segments_stay_listed(
        &self,
        name: &str,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        if name != SEGMENTS_TOPIC {
            return Ok(());
        }
        for (setting, safe) in [
            ("cleanup.policy", "delete"),
            ("remote.storage.enable", "false"),
            ("retention.bytes", "-1"),
            ("retention.ms", "-1"),
        ] {
            // Without its own value, the topic would follow later changes of the default.
            let (old, new) = (old.and_then(|old| old.get(setting)), new.get(setting));
            if new != old && new.is_none_or(|value| !value.trim().eq_ignore_ascii_case(safe)) {
                self.check_lists_no_segments(name, &format!("have another {setting} than {safe}"))?;
            }
        }
        Ok(())
    }

    /// What a new topic with these settings takes over from one in the object store.
    pub(crate) fn recovery_of_new(
        &self,
        settings: &ConfigMap,
    ) -> Result<Option<Recovery>, Refusal> {
        let Some(value) = settings.get(RECOVERY) else { return Ok(None) };
        let is_in_store = [ENABLE, DISKLESS_ENABLE]
            .iter()
            .any(|name| settings.get(*name).is_some_and(|it| is_true(it)));
        let is_free = |it: &Recovery| is_in_store && self.image.topics.by_id(it.topic_id).is_none();
        let text = format!(
            "{RECOVERY} needs a tiered or diskless topic with an id that the cluster does not have."
        );
        let recovery = Recovery::parse(value).filter(is_free);
        recovery.map(Some).ok_or_else(|| Refusal::new(ErrorCode::InvalidConfig, text))
    }

    /// Checks the `new` settings of a topic that has the settings `old`.
    pub(crate) fn check_tiering(
        &self,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        let (dynamic, static_config) = (&self.image.configs, self.static_config);
        let sources = ConfigSources { dynamic, broker: self.node, static_config };
        let text = |name: &str| {
            topic_key(name).and_then(|key| sources.topic(key, Some(new)).value).unwrap_or_default()
        };
        let was_enabled = old.and_then(|old| old.get(ENABLE)).is_some_and(|it| is_true(it));
        if !is_true(&text(ENABLE)) {
            if was_enabled && !is_true(&text("remote.log.delete.on.disable")) {
                return refuse(
                    "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable remote storage and delete all remote data, please set `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
                );
            }
            return Ok(());
        }
        let system = static_config.get("remote.log.storage.system.enable");
        if !was_enabled && !system.is_some_and(|it| is_true(it)) {
            return refuse(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
            );
        }
        // As in Kafka, also if the topic has both already.
        if text("cleanup.policy").contains("compact") {
            return refuse(TIER_WITH_COMPACTION);
        }
        let is_read_only = is_true(&text("remote.log.copy.disable"));
        TIER_LIMITS.iter().try_for_each(|names| {
            let [total, local, lag] = names.map(|name| text(name).trim().parse().unwrap_or(UNLIMITED));
            if is_read_only && ![AS_TOTAL, total].contains(&local) {
                return refuse(format!(
                    "When `remote.log.copy.disable` is set to true, the `{}` and `{}` must be set to the identical value because there will be no more logs copied to the remote storage.",
                    names[1], names[0]
                ));
            }
            check_tier_limits(names.map(str::to_owned), [total, local, lag]).or_else(|invalid| refuse(invalid.to_string()))
        })
    }
}

pub(crate) fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

pub(crate) fn refuse(text: impl Into<String>) -> Result<(), Refusal> {
    Err(Refusal::new(ErrorCode::InvalidConfig, text.into()))
}
