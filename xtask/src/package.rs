//! `cargo xtask package`: prepares the release of the client library and the crates that it needs.
//!
//! `.ci/release` calls it. The comparison with the last release needs cargo-semver-checks.

use std::path::Path;
use std::process::Command;

use crate::workspace;

/// The crates that users call. They require the exact version of each internal crate.
const STABLE: [&str; 4] = ["-p", "kalda-client", "-p", "kalda-testing"];

/// `cargo xtask package [REVISION]`.
pub(crate) fn run(root: &Path, options: &[String]) -> Result<(), String> {
    let packages = workspace::packages(root, "Cargo.toml")?;
    let published = packages.iter().filter(|package| package.is_published);
    let chosen: Vec<&str> = published.flat_map(|package| ["-p", package.name.as_str()]).collect();
    match options {
        [] => {}
        [revision] => {
            cargo(root, &["semver-checks", "--baseline-rev", revision], &STABLE)?;
        }
        _ => return Err("usage: cargo xtask package [REVISION]".to_owned()),
    }
    // Compiles each crate from what would be uploaded.
    cargo(root, &["package"], &chosen)
}

fn cargo(root: &Path, command: &[&str], packages: &[&str]) -> Result<(), String> {
    let status = Command::new("cargo").args(command).args(packages).current_dir(root).status();
    let status = status.map_err(|error| format!("cargo: {error}"))?;
    match status.success() {
        true => Ok(()),
        false => Err(format!("cargo {} ended with {status}", command[0])),
    }
}
