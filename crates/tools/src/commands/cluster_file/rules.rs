//! Rules for topics: a mapping in the file, and one broker setting for each prefix in the cluster.

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_extensions::settings::TOPIC_RULE;
use kalda_model::CollectTree as _;

use super::plan::{Action, Change};
use super::state::{REPLICAS, Settings, State, Subject};
use kalda_operations::units;

/// The rule in a broker setting, if it has one.
pub(super) fn of_setting(name: &str, text: &str) -> Option<(Subject, Settings)> {
    let limits = text.split(';').filter_map(|limit| limit.split_once('='));
    let limits = limits.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()));
    Some((Subject::TopicRule(name.strip_prefix(TOPIC_RULE)?.to_owned()), limits.collect_tree()))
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

/// The rule that forbids a topic to go from `old` to `new` replicas. The controller cannot be asked, because a
/// reassignment has no trial. Like the controller, it lets a topic move toward the range.
pub(super) fn against_replicas(
    current: &State,
    topic: &str,
    [old, new]: [usize; 2],
) -> Option<String> {
    let suffixes = (0..topic.len()).filter_map(|at| Some(format!("*{}", topic.get(at..)?)));
    let prefixes = (0..=topic.len()).rev().filter_map(|at| topic.get(..at).map(str::to_owned));
    let (name, text) = suffixes.chain(prefixes).find_map(|name| {
        let rule = current.get(&Subject::TopicRule(name.clone()))?;
        Some((name, rule.get(REPLICAS)?))
    })?;
    let (kind, part) = name.strip_prefix('*').map_or(("prefix", &*name), |it| ("suffix", it));
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let (from, to) =
        (from.trim().parse().unwrap_or(0_usize), to.trim().parse().unwrap_or(usize::MAX));
    let distance = |count: usize| from.saturating_sub(count).max(count.saturating_sub(to));
    (distance(new) > 0 && distance(new) >= distance(old)).then(|| {
        format!("{topic} would have {REPLICAS}={new}: the rule for the {kind} '{part}' has {REPLICAS}={text}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_limits_the_replicas() {
        let rules = [
            ("topic.rule.", "replicas=3..4"),
            ("topic.rule.a", "replicas=1"),
            ("topic.rule.b", "names=b"),
            ("topic.rule.*z", "replicas=3"),
        ];
        let state =
            State::from_iter(rules.iter().filter_map(|(name, text)| of_setting(name, text)));
        for (topic, counts, is_refused) in [
            ("b", [3, 2], true),
            ("b", [4, 5], true),
            ("b", [1, 2], false),
            ("b", [3, 4], false),
            ("ab", [1, 3], true),
            ("az", [1, 3], false),
            ("ab", [3, 1], false),
        ] {
            assert_eq!(
                against_replicas(&state, topic, counts).is_some(),
                is_refused,
                "{topic} {counts:?}"
            );
        }
    }
}
