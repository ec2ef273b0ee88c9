//! Rules for topics: a mapping in the file, and one broker setting for each prefix in the cluster.

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_extensions::settings::TOPIC_RULE;

use super::plan::{Action, Change};
use super::state::{Settings, State, Subject};
use crate::units;

/// The rule in a broker setting, if it has one.
pub(super) fn of_setting(name: &str, text: &str) -> Option<(Subject, Settings)> {
    let limits = text.split(';').filter_map(|limit| limit.split_once('='));
    let limits = limits.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()));
    Some((Subject::TopicRule(name.strip_prefix(TOPIC_RULE)?.to_owned()), limits.collect()))
}

/// A limit with plain numbers at both ends of its range.
pub(super) fn plain(name: &str, limit: &str) -> String {
    match limit.split_once("..").filter(|_| name != "names") {
        Some((from, to)) => {
            format!("{}..{}", units::plain(name, from.trim()), units::plain(name, to.trim()))
        }
        None => units::plain(name, limit),
    }
}

/// The new value of the setting, if the change is about a rule.
pub(super) fn setting(
    change: &Change,
    current: &State,
) -> Option<(ConfigResource, Vec<ConfigChange>)> {
    let Subject::TopicRule(prefix) = &change.subject else { return None };
    let mut limits = current.get(&change.subject).cloned().unwrap_or_default();
    limits.retain(|name, _| !change.edits.contains_key(name));
    limits.extend(
        change.edits.iter().filter_map(|(name, edit)| Some((name.clone(), edit.to.clone()?))),
    );
    let text =
        Vec::from_iter(limits.iter().map(|(name, limit)| format!("{name}={limit}"))).join("; ");
    let (op, value) = if change.action == Action::Delete {
        (AlterOp::Delete, None)
    } else {
        (AlterOp::Set, Some(text))
    };
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    Some((brokers, vec![ConfigChange { name: format!("{TOPIC_RULE}{prefix}"), value, op }]))
}
