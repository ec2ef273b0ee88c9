//! The version and the commit that each node runs.
//!
//! A node registers them as the name of a feature that is never finalized. So every broker knows them, also for separate
//! controllers and stopped nodes, and under a controller of Apache Kafka.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

/// The call that returns [`Builds`] as JSON.
pub const QUERY: &str = "builds";
const FEATURE_PREFIX: &str = "kalda.build.";

static COMMIT: OnceLock<&str> = OnceLock::new();

/// The build of each registered node by its id. Apache Kafka has none.
pub type Builds = BTreeMap<i32, Option<Build>>;

/// A build of Kalda.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Build {
    /// The number of the release.
    pub version: String,
    /// Empty if it was built without git.
    pub commit: String,
}

/// The binary calls this first. If the libraries knew the commit, each commit would compile them all again.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

impl Build {
    /// The build of this process.
    #[must_use]
    pub fn current() -> Self {
        let commit = COMMIT.get().copied().unwrap_or_default();
        Self { version: env!("CARGO_PKG_VERSION").to_owned(), commit: commit.to_owned() }
    }

    /// The name of its feature.
    #[must_use]
    pub fn feature(&self) -> String {
        format!("{FEATURE_PREFIX}{}+{}", self.version, self.commit)
    }

    /// `None` for any other feature.
    #[must_use]
    pub fn of_feature(name: &str) -> Option<Self> {
        let (version, commit) = name.strip_prefix(FEATURE_PREFIX)?.rsplit_once('+')?;
        Some(Self { version: version.to_owned(), commit: commit.to_owned() })
    }
}

impl fmt::Display for Build {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.commit {
            "" => out.write_str(&self.version),
            commit => write!(out, "{} ({commit})", self.version),
        }
    }
}

/// What to call the build of a node.
#[must_use]
pub fn name(build: Option<&Build>) -> String {
    build.map_or("Apache Kafka".to_owned(), Build::to_string)
}

/// One text for each build, with the nodes that run it.
#[must_use]
pub fn summary(builds: &Builds) -> Vec<String> {
    let mut nodes = BTreeMap::<_, Vec<String>>::new();
    for (id, build) in builds {
        nodes.entry(build.as_ref()).or_default().push(id.to_string());
    }
    nodes.into_iter().map(|(build, ids)| format!("{} on {}", name(build), ids.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_grouped_by_their_registered_builds() {
        let features = [
            "kalda.build.0.1.1+abc",
            "kalda.version",
            "kalda.build.0.1.1+abc",
            "kalda.build.0.2.0+",
        ];
        let builds = (1..).zip(features.map(Build::of_feature)).collect();
        assert_eq!(summary(&builds), ["Apache Kafka on 2", "0.1.1 (abc) on 1, 3", "0.2.0 on 4"]);
        assert_eq!(Build::of_feature(&Build::current().feature()), Some(Build::current()));
    }
}
