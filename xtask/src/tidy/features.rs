//! `cargo test --workspace` must reuse what `cargo build` has compiled. So both must give each crate the same features.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::workspace;

/// The features of each crate, by its name and version.
type Features<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Returns a complaint for each crate that the tests would compile again.
pub(crate) fn check(root: &Path) -> Result<Vec<String>, String> {
    let tree = |selection: &[&str]| {
        let common = ["tree", "--locked", "--prefix=none", "--format={p}|{f}|"];
        workspace::cargo(root, &[&common, selection].concat())
    };
    let of_build = tree(&["--edges=normal,build"])?;
    let of_tests = tree(&["--edges=normal,build,dev", "--workspace"])?;
    Ok(compare(&parse(&of_build), &parse(&of_tests)))
}

fn parse(tree: &str) -> Features<'_> {
    let mut all = Features::new();
    for line in tree.lines() {
        let mut parts = line.split('|');
        if let (Some(package), Some(features)) = (parts.next(), parts.next()) {
            all.entry(package).or_default().extend(features.split_terminator(','));
        }
    }
    all
}

fn compare(of_build: &Features<'_>, of_tests: &Features<'_>) -> Vec<String> {
    let mut complaints = Vec::new();
    for (package, built) in of_build {
        let Some(tested) = of_tests.get(package) else { continue };
        let added = Vec::from_iter(tested.difference(built));
        if !added.is_empty() {
            complaints.push(format!("crates/features/Cargo.toml: lacks {added:?} of {package}"));
        }
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_that_only_tests_enable_is_named() {
        let of_build = parse("tokio v1.0.0|rt|\nbytes v1.0.0||\n\ntokio v1.0.0|rt| (*)\n");
        let of_tests = parse("tokio v1.0.0|fs,rt|\nbytes v1.0.0||\nturmoil v0.7.0|default|\n");
        let expected = r#"crates/features/Cargo.toml: lacks ["fs"] of tokio v1.0.0"#;
        assert_eq!(compare(&of_build, &of_tests), [expected]);
    }
}
