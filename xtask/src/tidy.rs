//! `cargo xtask tidy`: checks of the whole workspace, which also run as a test.
//!
//! Each check has its own file. It gets the sources and returns complaints.

mod anchors;
mod apis;
mod dependencies;
mod directions;
mod features;
mod front_ends;
mod glossary;
mod paths;
mod rooms;
mod settings;
mod shape;
mod words;

use std::path::Path;

use crate::workspace::{self, Source};

/// The results of all checks.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// Errors, one line each.
    pub(crate) failures: Vec<String>,
    /// Warnings, one line each.
    pub(crate) warnings: Vec<String>,
}

/// Runs every check.
pub(crate) fn check(root: &Path) -> Result<Report, String> {
    let sources = workspace::sources(root).map_err(|error| format!("the workspace: {error}"))?;
    let packages = workspace::packages(root, "Cargo.toml")?;
    let fuzz = workspace::packages(root, "fuzz/Cargo.toml")?;
    let mut report = Report { warnings: shape::long_functions(&sources), ..Report::default() };
    let failures = &mut report.failures;
    failures.extend(directions::check(&packages));
    failures.extend(features::check(root)?);
    failures.extend(shape::check(&sources));
    failures.extend(paths::check(root, &sources));
    failures.extend(anchors::check(&sources));
    failures.extend(apis::check(&sources));
    failures.extend(rooms::check(&sources));
    failures.extend(front_ends::check(&sources));
    failures.extend(settings::check(&sources));
    let manifest = text_of(&sources, "Cargo.toml")?;
    let page = text_of(&sources, dependencies::PAGE)?;
    failures.extend(dependencies::check(manifest, &[packages, fuzz].concat(), page));
    failures.extend(words::check(&sources));
    failures.extend(glossary::check(text_of(&sources, glossary::PAGE)?));
    Ok(report)
}

/// `cargo xtask tidy`.
pub(crate) fn run(root: &Path) -> Result<(), String> {
    let report = check(root)?;
    for warning in &report.warnings {
        println!("warning: {warning}");
    }
    if report.failures.is_empty() {
        println!("tidy: {} warnings, no errors", report.warnings.len());
        return Ok(());
    }
    let count = report.failures.len();
    Err(format!("{}\ntidy: {count} errors", report.failures.join("\n")))
}

/// `cargo xtask apis`.
pub(crate) fn write_apis(root: &Path) -> Result<(), String> {
    let sources = workspace::sources(root).map_err(|error| format!("the workspace: {error}"))?;
    let page = apis::page(text_of(&sources, apis::DISPATCH)?)?;
    let path = root.join(apis::PAGE);
    std::fs::write(&path, page).map_err(|error| format!("{}: {error}", path.display()))
}

/// `cargo xtask settings`.
pub(crate) fn write_settings(root: &Path) -> Result<(), String> {
    let path = root.join(settings::PAGE);
    std::fs::write(&path, settings::page()).map_err(|error| format!("{}: {error}", path.display()))
}

fn text_of<'a>(sources: &'a [Source], path: &str) -> Result<&'a str, String> {
    let source = sources.iter().find(|source| source.path == path);
    source.map(|source| source.text.as_str()).ok_or_else(|| format!("{path} is missing"))
}
