//! Names that are no setting, and the settings that they probably mean.
//!
//! Kafka ignores such names. That is harmless for most, but a misspelt authorizer lets everybody in, and a misspelt
//! retention deletes records after a week. Kalda refuses those.

use kalda_metadata::config::{broker_keys, listener_key, topic_key};

use super::BrokerConfig;
use super::listeners::parse_protocol_map;
use super::static_config::{ConfigError, OF_AUTHORIZER, Warning};

/// How many letters of a setting may be wrong, and how many of a listener's name.
const DISTANCE_MAX: usize = 4;
const LISTENER_DISTANCE_MAX: usize = 2;

/// The prefixes of the settings that protect a cluster or keep its records.
const VITAL: [&str; 29] = [
    "allow.everyone.",
    "alter.config.policy.",
    "audit.log.",
    "authorizer.",
    "backup.",
    "config.include",
    "connections.max.reauth.",
    "console.access",
    "console.oidc.",
    "create.topic.policy.",
    "default.replication.factor",
    "delete.topic.",
    "deleted.topic.",
    "http.security.",
    "listener.security.",
    "listeners",
    "log.cleanup.policy",
    "log.dir",
    "log.local.retention.",
    "log.retention.",
    "metadata.log.dir",
    "metrics.bearer.",
    "min.insync.replicas",
    "offsets.retention.minutes",
    "principal.builder.",
    "sasl.",
    "security.",
    "ssl.",
    "super.users",
];

/// A name without effect.
#[derive(Debug)]
pub(crate) struct Misspelt {
    text: String,
    is_vital: bool,
}

impl Misspelt {
    /// For a name that is no setting. `variable` is the environment variable that has given it.
    pub(crate) fn setting(name: &str, variable: Option<&str>) -> Self {
        let given = variable.unwrap_or(name);
        if let Some(rest) = name.strip_prefix("listeners.name.") {
            let text = format!("`{given}` is not a setting; did you mean `listener.name.{rest}`?");
            return Self { text, is_vital: true };
        }
        let Some(meant) = meant_by(name) else {
            let text = format!("`{given}` is not a setting and has no effect");
            return Self { text, is_vital: false };
        };
        let shown = variable.map_or_else(|| meant.to_owned(), |_| variable_of(meant));
        let text = format!("`{given}` is not a setting; did you mean `{shown}`?");
        Self { text, is_vital: is_vital(meant) }
    }

    /// The settings `listener.name.….…` in which the name of the listener or of the setting is wrong.
    pub(super) fn of_listeners(config: &BrokerConfig) -> impl Iterator<Item = (Self, &str)> {
        let map = config.values.get("listener.security.protocol.map");
        let mut listeners: Vec<String> =
            map.map(|map| parse_protocol_map(map)).unwrap_or_default().into_keys().collect();
        listeners.extend(config.listeners.iter().map(|listener| listener.name.clone()));
        listeners.extend(config.quorum.listener_names.iter().cloned());
        listeners.push(config.inter_broker_listener.clone());
        listeners.iter_mut().for_each(|name| name.make_ascii_lowercase());
        let settings = config.listener_values.iter();
        settings
            .filter_map(move |(name, value)| Some((Self::of_listener(name, &listeners)?, &**value)))
    }

    fn of_listener(name: &str, listeners: &[String]) -> Option<Self> {
        let (listener, setting) = name.split_once('.')?;
        let given = format!("listener.name.{name}");
        let distance =
            |known: &&String| strsim::damerau_levenshtein(known, &listener.to_ascii_lowercase());
        let nearest = listeners.iter().min_by_key(distance);
        let Some(known) = nearest.filter(|known| distance(known) <= LISTENER_DISTANCE_MAX) else {
            let text = format!("`{given}` has no effect, because no listener has this name");
            return Some(Self { text, is_vital: false });
        };
        let key = listener_key(&given).map(|key| key.name);
        let meant =
            key.or_else(|| meant_by(setting)).or_else(|| meant_by(setting.split_once('.')?.1))?;
        let right = match key {
            Some(_) if known == listener => return None,
            Some(_) => format!("listener.name.{known}.{setting}"),
            None => meant.to_owned(),
        };
        let text = format!("`{given}` has no effect; did you mean `{right}`?");
        Some(Self { text, is_vital: is_vital(meant) })
    }

    /// Refuses a name that probably means a vital setting, unless it has no value.
    pub(crate) fn judge(self, value: &str) -> Result<Warning, ConfigError> {
        match self.is_vital && !value.is_empty() {
            true => Err(ConfigError(format!("{} Correct it, or remove it.", self.text))),
            false => Ok(Warning(self.text)),
        }
    }
}

/// The setting whose name is similar, has one more part, or is the broker's default for the topic setting `name`.
fn meant_by(name: &str) -> Option<&'static str> {
    if let Some((default, _)) = topic_key(name).and_then(|key| key.synonyms.first()) {
        return Some(default);
    }
    let name = name.to_ascii_lowercase().replace(['_', '-'], ".");
    let known = || broker_keys().iter().map(|key| key.name).chain(OF_AUTHORIZER);
    // In a short name, four wrong letters make another word.
    let distance_max = DISTANCE_MAX.min(name.len() / 4);
    let distances = known().map(|known| (strsim::damerau_levenshtein(known, &name), known));
    let similar = distances.min().filter(|(distance, _)| *distance <= distance_max);
    let is_longer = |known: &&str| known.rsplit_once('.').is_some_and(|(start, _)| start == name);
    similar.map(|(_, known)| known).or_else(|| known().find(is_longer))
}

fn is_vital(setting: &str) -> bool {
    VITAL.iter().any(|prefix| setting.starts_with(prefix))
}

/// The environment variable for a setting.
fn variable_of(setting: &str) -> String {
    let end = setting.replace('_', "__").replace('-', "___").replace('.', "_");
    format!("KAFKA_{}", end.to_ascii_uppercase())
}
