//! The npm packages: `kalda` with the library for tests, and one with the binary for each platform.
//! npm installs only the one that fits.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::kit::{Arch, Kit, Libc, at, output};

/// Builds the npm packages.
pub(super) fn build(kit: &Kit) -> Result<Vec<PathBuf>, String> {
    let source = kit.root.join("packaging/node");
    let mut packages = Vec::new();
    let mut optional = serde_json::Map::new();
    // The static binary runs with every C library.
    for (arch, binary) in kit.binaries(Libc::Static)? {
        let name = format!("@kalda/linux-{}", node_name(arch));
        let folder = kit.empty_folder(&format!("npm-{}", node_name(arch)))?;
        let description = "The program `kalda` for Linux. Install the package kalda instead.";
        let manifest = json!({
            "name": name, "version": kit.version, "description": description, "license": "Apache-2.0",
            "os": ["linux"], "cpu": [node_name(arch)], "files": ["bin"],
            "engines": { "node": ">=26" },
        });
        copy(&binary, &folder.join("bin/kalda"))?;
        packages.push(pack(kit, &folder, &manifest)?);
        optional.insert(name, Value::String(kit.version.clone()));
    }
    let folder = kit.empty_folder("npm")?;
    for file in ["README.md", "bin/kalda.js", "index.d.ts", "index.js", "program.js"] {
        copy(&source.join(file), &folder.join(file))?;
    }
    let manifest = source.join("package.json");
    let text = fs::read_to_string(&manifest).map_err(|error| at(&manifest, &error))?;
    let mut manifest: Value = serde_json::from_str(&text).map_err(|error| at(&manifest, &error))?;
    manifest["version"] = Value::String(kit.version.clone());
    manifest["optionalDependencies"] = Value::Object(optional);
    packages.push(pack(kit, &folder, &manifest)?);
    Ok(packages)
}

/// The architecture as `process.arch` names it.
fn node_name(arch: Arch) -> &'static str {
    match arch {
        Arch::X86_64 => "x64",
        Arch::Aarch64 => "arm64",
    }
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    let folder = to.parent().expect("a file is in a folder");
    fs::create_dir_all(folder).map_err(|error| at(folder, &error))?;
    fs::copy(from, to).map(drop).map_err(|error| at(from, &error))
}

/// npm gives all files of a package the same time.
fn pack(kit: &Kit, folder: &Path, manifest: &Value) -> Result<PathBuf, String> {
    let path = folder.join("package.json");
    fs::write(&path, format!("{manifest:#}\n")).map_err(|error| at(&path, &error))?;
    copy(&kit.root.join("LICENSE"), &folder.join("LICENSE"))?;
    let mut command = Command::new("npm");
    command.args(["pack", "--silent", "--pack-destination"]).arg(&kit.dist).current_dir(folder);
    Ok(kit.dist.join(output(&mut command)?.trim_end()))
}
