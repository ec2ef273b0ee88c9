//! `features`: shows the features of the cluster and changes their levels, as `kafka-features` does.

pub mod levels;

use std::collections::BTreeMap;

use kalda_client::admin::{FeatureUpdate, Features};
use kalda_client::{Admin, Error};
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use serde_json::{Value, json};

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{
    Arg, BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG, Chosen, Commands, Format, Grammar,
    Parsed, Show,
};
use crate::output::{complain, print_line};
pub use levels::{METADATA_VERSION, Release, dependencies, parse_level, version_mapping};

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kafka-features (--bootstrap-server HOST:PORT | --bootstrap-controller HOST:PORT) {describe,upgrade,downgrade,disable,version-mapping,feature-dependencies}",
        options: &[
            BOOTSTRAP_SERVER,
            BOOTSTRAP_CONTROLLER,
            COMMAND_CONFIG,
            ("dry-run", Arg::None, "Only check the change.", Show::Yes),
            (
                "feature",
                Arg::Text("feature=level"),
                "A feature and its level, such as transaction.version=2; disable takes the name alone. May be repeated.",
                Show::Yes,
            ),
            Format::OPTION,
            Format::JSON,
            ("node-id", Arg::Text("id"), "describe: the node that responds.", Show::Yes),
            ("metadata", Arg::Text("release"), "The old name of --release-version.", Show::Old),
            (
                "release-version",
                Arg::Text("release"),
                "Set all features to the levels of this release, such as 4.1 or 4.1-IV1.",
                Show::Yes,
            ),
            ("unsafe", Arg::None, "downgrade, disable: even if metadata is lost.", Show::Yes),
        ],
    },
    names: &[
        "describe",
        "upgrade",
        "downgrade",
        "disable",
        "version-mapping",
        "feature-dependencies",
    ],
    shorts: &[],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let Some(Chosen { command, parsed, .. }) = TOOL.parse(call)? else { return Ok(()) };
    match command {
        // These commands do not connect to a server, although Kafka's tool requires the option.
        "version-mapping" => return Ok(print_line(&version_mapping(release(&parsed)?)?)?),
        "feature-dependencies" => {
            TOOL.require(&call.name, &parsed, &["feature"])?;
            return print_dependencies(&parsed);
        }
        _ => TOOL.check_servers(&call.name, &parsed)?,
    }
    let admin = admin_client(&parsed, "adminclient-1")?.admin();
    match command {
        "describe" => describe(&admin, &parsed),
        "upgrade" => {
            let levels = wanted(&parsed, FeatureUpdate::Upgrade)?;
            update(
                &admin,
                &parsed,
                Change { verb: "upgrade", levels, update: FeatureUpdate::Upgrade },
            )
        }
        "downgrade" => {
            let update_type = downgrade(&parsed);
            let levels = wanted(&parsed, update_type)?;
            update(&admin, &parsed, Change { verb: "downgrade", levels, update: update_type })
        }
        _ => {
            let mut levels = BTreeMap::new();
            for feature in parsed.values("feature") {
                once(levels.insert(feature.to_owned(), 0), feature)?;
            }
            update(&admin, &parsed, Change { verb: "disable", levels, update: downgrade(&parsed) })
        }
    }
}

/// Says how to turn on a feature, if the cluster refuses a request because it is off.
pub fn advise(feature: &str, error: &Error, parsed: &Parsed) -> Outcome {
    if error.code() == Some(ErrorCode::UnsupportedVersion) {
        let mut options = String::new();
        for name in ["bootstrap-server", "command-config"] {
            let value = parsed.value(name)?;
            options.extend(value.map(|value| format!(" --{name} {value}")));
        }
        let release = Release::of_new_clusters().name;
        complain!(
            "The cluster may be older than its brokers, without {feature}. When all brokers have the same release: kalda feature upgrade --release {release}{options}"
        );
    }
    Ok(())
}

pub(crate) fn downgrade(parsed: &Parsed) -> FeatureUpdate {
    match parsed.has("unsafe") {
        true => FeatureUpdate::UnsafeDowngrade,
        false => FeatureUpdate::SafeDowngrade,
    }
}

fn release(parsed: &Parsed) -> Outcome<Option<&str>> {
    parsed.value("release-version")
}

fn once(before: Option<i16>, feature: &str) -> Outcome {
    match before {
        None => Ok(()),
        Some(_) => Err(Failure::usage(format!("Feature {feature} was specified more than once."))),
    }
}

/// The levels that `--release-version`, `--metadata` or `--feature` select.
pub(crate) fn wanted(parsed: &Parsed, update: FeatureUpdate) -> Outcome<BTreeMap<String, i16>> {
    if let Some(name) = release(parsed)? {
        if parsed.has("metadata") || parsed.has("feature") {
            return Err(Failure::usage(
                "Can not specify `release-version` with other feature flags.",
            ));
        }
        let release = Release::named(name).ok_or_else(|| Release::unknown(name))?;
        let mut levels = BTreeMap::from([(METADATA_VERSION.to_owned(), release.level)]);
        // A feature cannot be upgraded to level 0.
        let rest =
            release.features().filter(|(_, level)| update != FeatureUpdate::Upgrade || *level > 0);
        levels.extend(rest.map(|(name, level)| (name.to_owned(), level)));
        return Ok(levels);
    }
    let mut levels = BTreeMap::new();
    if let Some(name) = parsed.value("metadata")? {
        print_line(" `metadata` flag is deprecated and may be removed in a future release.")?;
        let release = Release::named(name).ok_or_else(|| Release::unknown(name))?;
        levels.insert(METADATA_VERSION.to_owned(), release.level);
    }
    for feature in parsed.values("feature") {
        let (name, level) = parse_level(feature).map_err(Failure::usage)?;
        once(levels.insert(name.to_owned(), level), name)?;
    }
    Ok(levels)
}

fn describe(admin: &Admin, parsed: &Parsed) -> Outcome {
    let format = Format::of(parsed)?;
    let node = parsed.number("node-id")?;
    if let Some(node) = node.filter(|node| *node < 0) {
        return Err(Failure::usage(format!("Invalid node id {node}: must be non-negative.")));
    }
    let features = block_on(async { Ok(admin.describe_features(node.map(BrokerId)).await?) })?;
    match format {
        Format::Data(encoding) => encoding.print(&to_json(&features)),
        Format::Text => {
            for line in lines(&features) {
                print_line(&line)?;
            }
            Ok(())
        }
    }
}

/// A level in Kafka's format. Metadata versions have names.
pub(crate) fn shown(feature: &str, level: i16) -> String {
    if feature != METADATA_VERSION {
        return level.to_string();
    }
    Release::of_level(level).map_or_else(|| format!("UNKNOWN {level}"), |it| it.name.to_owned())
}

fn lines(features: &Features) -> Vec<String> {
    let epoch = features.epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
    let line = |it: &kalda_client::admin::Feature| {
        format!(
            "Feature: {:<40}  SupportedMinVersion: {:<15}  SupportedMaxVersion: {:<15}  FinalizedVersionLevel: {:<15}  Epoch: {epoch}",
            it.name,
            shown(&it.name, it.min),
            shown(&it.name, it.max),
            shown(&it.name, it.finalized),
        )
    };
    features.features.iter().map(line).collect()
}

pub(crate) fn to_json(features: &Features) -> Value {
    let all: Vec<Value> = features
        .features
        .iter()
        .map(|it| {
            json!({
                "feature": it.name,
                "supportedMin": it.min,
                "supportedMax": it.max,
                "finalized": it.finalized,
            })
        })
        .collect();
    json!({ "epoch": features.epoch, "features": all })
}

/// A requested change.
pub(crate) struct Change {
    pub(crate) verb: &'static str,
    pub(crate) levels: BTreeMap<String, i16>,
    pub(crate) update: FeatureUpdate,
}

pub(crate) fn update(admin: &Admin, parsed: &Parsed, change: Change) -> Outcome {
    if change.levels.is_empty() {
        let verb = change.verb;
        return Err(Failure::usage(format!("You must specify at least one feature to {verb}")));
    }
    let is_dry = parsed.has("dry-run");
    let outcomes = block_on(async {
        Ok(match is_dry {
            true => admin.check_feature_update(&change.levels, change.update).await?,
            false => admin.update_features(&change.levels, change.update).await?,
        })
    })?;
    let reasons: Vec<String> =
        outcomes.values().filter_map(|it| Some(it.as_ref().err()?.to_string())).collect();
    let failed = reasons.len();
    // One update that is refused fails the others, too. Its reason stands below them.
    let common =
        reasons.first().filter(|first| failed > 1 && reasons.iter().all(|it| it == *first));
    for (feature, outcome) in &outcomes {
        let level = change.levels.get(feature).copied().unwrap_or_default();
        let line = outcome_line(change.verb, is_dry, (feature, level), outcome);
        let line = common.and_then(|reason| line.strip_suffix(reason)).unwrap_or(&line);
        print_line(line.trim_end())?;
    }
    if let Some(reason) = common {
        print_line(reason)?;
    }
    if failed > 0 {
        complain!("{failed} out of {} operation(s) failed.", change.levels.len());
        return Err(Failure::Reported(Blame::Refused));
    }
    Ok(())
}

fn outcome_line(
    verb: &str,
    is_dry: bool,
    (feature, level): (&str, i16),
    outcome: &kalda_client::Result<()>,
) -> String {
    let is_disable = verb == "disable";
    match outcome {
        Ok(()) => {
            let did = if is_dry { "can be" } else { "was" };
            let what =
                if is_disable { "disabled.".to_owned() } else { format!("{verb}d to {level}.") };
            format!("{feature} {did} {what}")
        }
        Err(error) => {
            let not = if is_dry { "Can not" } else { "Could not" };
            let to = if is_disable { String::new() } else { format!(" to {level}") };
            format!("{not} {verb} {feature}{to}. {error}")
        }
    }
}

fn print_dependencies(parsed: &Parsed) -> Outcome {
    for feature in parsed.values("feature") {
        print_line(&dependencies(feature)?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kalda_client::admin::Feature;

    #[test]
    fn output_matches_kafka() {
        let feature = |name: &str, min, max, finalized| Feature {
            name: name.to_owned(),
            min,
            max,
            finalized,
        };
        let features = Features {
            features: vec![feature("group.version", 0, 1, 1), feature(METADATA_VERSION, 7, 99, 27)],
            epoch: Some(42),
        };
        assert_eq!(
            lines(&features),
            [
                "Feature: group.version                             SupportedMinVersion: 0                SupportedMaxVersion: 1                FinalizedVersionLevel: 1                Epoch: 42",
                "Feature: metadata.version                          SupportedMinVersion: 3.3-IV3          SupportedMaxVersion: UNKNOWN 99       FinalizedVersionLevel: 4.1-IV1          Epoch: 42",
            ]
        );
    }

    #[test]
    fn outcomes_match_kafka() {
        let line = |verb, is_dry| outcome_line(verb, is_dry, ("x", 2), &Ok(()));
        assert_eq!(line("upgrade", false), "x was upgraded to 2.");
        assert_eq!(line("downgrade", true), "x can be downgraded to 2.");
        assert_eq!(line("disable", false), "x was disabled.");
        let error = Err(ErrorCode::FeatureUpdateFailed.into());
        let line = outcome_line("upgrade", false, ("x", 2), &error);
        assert!(line.starts_with("Could not upgrade x to 2. "));
        assert!(outcome_line("disable", true, ("x", 0), &error).starts_with("Can not disable x. "));
    }
}
