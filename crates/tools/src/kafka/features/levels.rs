//! The features and levels of each Kafka release, and their dependencies. Pure.

use crate::failure::{Failure, Outcome};

/// The feature for the version of the metadata records.
pub const METADATA_VERSION: &str = "metadata.version";

/// A `metadata.version`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Release {
    /// The name, such as `4.1-IV1`.
    pub name: &'static str,
    /// The level, such as 27.
    pub level: i16,
}

const fn release(level: i16, name: &'static str) -> Release {
    Release { name, level }
}

const RELEASES: &[Release] = &[
    release(7, "3.3-IV3"),
    release(8, "3.4-IV0"),
    release(9, "3.5-IV0"),
    release(10, "3.5-IV1"),
    release(11, "3.5-IV2"),
    release(12, "3.6-IV0"),
    release(13, "3.6-IV1"),
    release(14, "3.6-IV2"),
    release(15, "3.7-IV0"),
    release(16, "3.7-IV1"),
    release(17, "3.7-IV2"),
    release(18, "3.7-IV3"),
    release(19, "3.7-IV4"),
    release(20, "3.8-IV0"),
    release(21, "3.9-IV0"),
    release(22, "4.0-IV0"),
    release(23, "4.0-IV1"),
    release(24, "4.0-IV2"),
    release(25, "4.0-IV3"),
    release(26, "4.1-IV0"),
    release(27, "4.1-IV1"),
    release(28, "4.2-IV0"),
    release(29, "4.2-IV1"),
    release(30, "4.3-IV0"),
    release(31, "4.4-IV0"),
    release(32, "4.4-IV1"),
    release(OF_NEW_CLUSTERS, "4.4-IV2"),
];

/// The default for new clusters, as in Kafka 4.4.
const OF_NEW_CLUSTERS: i16 = 33;

/// A level of a feature, the `metadata.version` from which it is the default, if any, and the one
/// that it requires.
struct Level {
    level: i16,
    default_from: Option<i16>,
    needs: Option<i16>,
}

const fn level(level: i16, default_from: Option<i16>, needs: Option<i16>) -> Level {
    Level { level, default_from, needs }
}

/// In Kafka's order. Level 0 means disabled.
const FEATURES: &[(&str, &[Level])] = &[
    ("kraft.version", &[level(1, Some(21), None)]),
    ("transaction.version", &[level(1, None, None), level(2, Some(24), None)]),
    ("group.version", &[level(1, Some(22), None)]),
    ("eligible.leader.replicas.version", &[level(1, Some(26), Some(23))]),
    ("share.version", &[level(1, Some(28), None), level(2, Some(31), None)]),
    ("streams.version", &[level(1, Some(29), None)]),
];

impl Release {
    /// The default release of a new cluster.
    pub fn of_new_clusters() -> Self {
        Self::of_level(OF_NEW_CLUSTERS).expect("it is in the table")
    }

    /// Finds a release by its name. `4.1` and `4.1.2` mean the newest version of 4.1.
    pub fn named(name: &str) -> Option<Self> {
        let exact = RELEASES.iter().find(|release| release.name == name);
        if exact.is_some() || name.contains('-') {
            return exact.copied();
        }
        let mut parts = name.split('.');
        let (major, minor) = (parts.next()?, parts.next()?);
        let prefix = format!("{major}.{minor}-");
        RELEASES.iter().rev().find(|release| release.name.starts_with(&prefix)).copied()
    }

    /// The error for a name without a release.
    pub fn unknown(name: &str) -> Failure {
        let names: Vec<&str> = RELEASES.iter().map(|release| release.name).collect();
        Failure::usage(format!(
            "Unknown metadata.version '{name}'. Supported metadata.version are: {}",
            names.join(", ")
        ))
    }

    /// Finds a release by its level.
    pub fn of_level(level: i16) -> Option<Self> {
        RELEASES.iter().find(|release| release.level == level).copied()
    }

    /// The default levels of the other features in a new cluster of this release; 0 means disabled.
    pub fn features(self) -> impl Iterator<Item = (&'static str, i16)> {
        FEATURES.iter().map(move |(name, levels)| {
            let has = |it: &&Level| it.default_from.is_some_and(|from| self.level >= from);
            (*name, levels.iter().rev().find(has).map_or(0, |it| it.level))
        })
    }
}

/// The output of `version-mapping`.
pub fn version_mapping(name: Option<&str>) -> Outcome<String> {
    let name = name.unwrap_or(Release::of_new_clusters().name);
    let release = Release::named(name).ok_or_else(|| Release::unknown(name))?;
    let mut lines = vec![format!("{METADATA_VERSION}={} ({name})", release.level)];
    lines.extend(release.features().map(|(name, level)| format!("{name}={level}")));
    Ok(lines.join("\n"))
}

/// Parses `feature=level`.
pub fn parse_level(text: &str) -> Result<(&str, i16), String> {
    let wrong = |why: &str| format!("Can't parse feature=level string {text}: {why}");
    let (name, level) = text.split_once('=').ok_or_else(|| wrong("equals sign not found."))?;
    let (name, level) = (name.trim(), level.trim());
    let number = level.parse().map_err(|_| wrong(&format!("unable to parse {level} as a short.")));
    Ok((name, number?))
}

/// The output of `feature-dependencies` for one feature.
pub fn dependencies(text: &str) -> Outcome<String> {
    let (name, level) = parse_level(text).map_err(Failure::usage)?;
    if name == METADATA_VERSION {
        let release = Release::of_level(level)
            .ok_or_else(|| Failure::usage(format!("Unknown {METADATA_VERSION} {level}")))?;
        return Ok(format!("{name}={level} ({}) has no dependencies.", release.name));
    }
    let (_, levels) = FEATURES
        .iter()
        .find(|(feature, _)| *feature == name)
        .ok_or_else(|| Failure::usage(format!("Unknown feature: {name}")))?;
    let known = levels.iter().find(|it| it.level == level);
    if known.is_none() && level != 0 {
        return Err(Failure::usage(format!("No feature:{name} with feature level {level}")));
    }
    Ok(match known.and_then(|it| it.needs).and_then(Release::of_level) {
        None => format!("{name}={level} has no dependencies."),
        Some(needed) => format!(
            "{name}={level} requires:\n    {METADATA_VERSION}={} ({})",
            needed.level, needed.name
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapping(name: &str) -> String {
        version_mapping(Some(name)).unwrap().replace('\n', " ")
    }

    #[test]
    fn releases_match_kafka() {
        assert_eq!(
            mapping("3.9-IV0"),
            "metadata.version=21 (3.9-IV0) kraft.version=1 transaction.version=0 group.version=0 eligible.leader.replicas.version=0 share.version=0 streams.version=0"
        );
        assert_eq!(
            mapping("4.1"),
            "metadata.version=27 (4.1) kraft.version=1 transaction.version=2 group.version=1 eligible.leader.replicas.version=1 share.version=0 streams.version=0"
        );
        assert!(mapping("4.0-IV2").contains("transaction.version=2"));
        assert!(mapping("4.0-IV1").contains("transaction.version=0"));
        assert!(mapping("3.6.1").starts_with("metadata.version=14 (3.6.1)"));
        assert!(version_mapping(Some("3.0")).is_err());
    }

    #[test]
    fn dependencies_match_kafka() {
        for (feature, text) in [
            ("metadata.version=27", "metadata.version=27 (4.1-IV1) has no dependencies."),
            ("group.version=1", "group.version=1 has no dependencies."),
            ("transaction.version=0", "transaction.version=0 has no dependencies."),
            (
                "eligible.leader.replicas.version=1",
                "eligible.leader.replicas.version=1 requires:\n    metadata.version=23 (4.0-IV1)",
            ),
        ] {
            assert_eq!(dependencies(feature).unwrap(), text);
        }
        for (feature, error) in [
            ("metadata.version=99", "Unknown metadata.version 99"),
            ("nope=1", "Unknown feature: nope"),
            ("group.version=9", "No feature:group.version with feature level 9"),
            (
                "group.version",
                "Can't parse feature=level string group.version: equals sign not found.",
            ),
            (
                "group.version=x",
                "Can't parse feature=level string group.version=x: unable to parse x as a short.",
            ),
        ] {
            let Err(Failure::Usage { message, .. }) = dependencies(feature) else {
                panic!("{feature}")
            };
            assert_eq!(message, error);
        }
    }
}
