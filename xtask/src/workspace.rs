//! Access to the workspace: its root, its text files and its crates.
//!
//! Used by all commands. Read-only.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use serde_json::Value;

/// Directories that contain build results, downloads or data of a broker.
const NOT_SOURCE: &[&str] = &["target", ".git", "node_modules", "__pycache__"];
/// The same, by path from the root.
const NOT_SOURCE_PATHS: &[&str] =
    &["bin", "config", "dist", "kalda-data", "fuzz/corpus", "fuzz/artifacts"];

/// The root directory of the workspace.
pub(crate) fn root() -> PathBuf {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest.parent().expect("xtask is in the workspace").to_path_buf()
}

/// One text file.
pub(crate) struct Source {
    /// Its path from the root, with `/` as separator.
    pub(crate) path: String,
    /// Its contents.
    pub(crate) text: String,
}

impl Source {
    /// The file name.
    pub(crate) fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or(&self.path)
    }

    /// Whether it is a Rust file.
    pub(crate) fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }
}

/// All text files of the workspace, sorted by path.
pub(crate) fn sources(root: &Path) -> io::Result<Vec<Source>> {
    let mut found = Vec::new();
    collect(root, root, &mut found)?;
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

fn collect(root: &Path, dir: &Path, found: &mut Vec<Source>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        let relative = relative(root, &path);
        let name = entry.file_name();
        let is_skipped = NOT_SOURCE.iter().any(|skipped| name == *skipped)
            || NOT_SOURCE_PATHS.contains(&relative.as_str());
        if is_skipped {
            continue;
        }
        let kind = entry.file_type()?;
        if kind.is_dir() {
            collect(root, &path, found)?;
        } else if kind.is_file()
            && let Ok(text) = String::from_utf8(fs::read(&path)?)
        {
            found.push(Source { path: relative, text });
        }
    }
    Ok(())
}

fn relative(root: &Path, path: &Path) -> String {
    let relative = path.strip_prefix(root).unwrap_or(path);
    let parts: Vec<_> = relative.iter().map(|part| part.to_string_lossy()).collect();
    parts.join("/")
}

/// A crate and its dependencies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Package {
    /// Its name.
    pub(crate) name: String,
    /// Whether it may be published.
    pub(crate) is_published: bool,
    /// Its dependencies.
    pub(crate) dependencies: Vec<Dependency>,
}

/// A dependency in a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Dependency {
    /// The name of the crate.
    pub(crate) name: String,
    /// Whether it belongs to this workspace.
    pub(crate) is_own: bool,
    /// Whether only tests and benchmarks use it.
    pub(crate) is_dev: bool,
}

/// The packages of the workspace to which `manifest` (a path from the root) belongs.
pub(crate) fn packages(root: &Path, manifest: &str) -> Result<Vec<Package>, String> {
    let command = ["metadata", "--no-deps", "--offline", "--format-version=1", "--manifest-path"];
    let metadata: Value =
        serde_json::from_str(&cargo(root, &[&command[..], &[manifest]].concat())?)
            .map_err(|error| format!("cargo metadata printed invalid JSON: {error}"))?;
    let packages = metadata["packages"].as_array().map_or(&[][..], Vec::as_slice);
    Ok(packages.iter().map(package).collect())
}

/// The output of a command of cargo.
pub(crate) fn cargo(root: &Path, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    let failed = |why: String| format!("cargo {}: {why}", arguments[0]);
    let output =
        command.args(arguments).current_dir(root).output().map_err(|it| failed(it.to_string()))?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    String::from_utf8(output.stdout).map_err(|error| failed(error.to_string()))
}

fn package(value: &Value) -> Package {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let listed = value["dependencies"].as_array().map_or(&[][..], Vec::as_slice);
    let dependency = |value: &Value| Dependency {
        name: text(&value["name"]),
        is_own: value["path"].is_string(),
        is_dev: value["kind"] == "dev",
    };
    Package {
        name: text(&value["name"]),
        is_published: value["publish"].is_null(),
        dependencies: listed.iter().map(dependency).collect(),
    }
}
