//! The wheels that contain the binary, one for each platform of Python.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::kit::{Kit, Libc, output};

/// Builds the wheels.
pub(super) fn build(kit: &Kit) -> Result<Vec<PathBuf>, String> {
    let mut wheels = Vec::new();
    for (libc, platform) in [(Libc::Glibc, "manylinux_2_28"), (Libc::Static, "musllinux_1_1")] {
        for (arch, binary) in kit.binaries(libc)? {
            wheels.push(wheel(kit, &format!("{platform}_{}", arch.name()), Some(&binary))?);
        }
    }
    // macOS and Windows get a command that names the container image.
    wheels.push(wheel(kit, "any", None)?);
    Ok(wheels)
}

fn wheel(kit: &Kit, platform: &str, binary: Option<&Path>) -> Result<PathBuf, String> {
    let mut command = Command::new("python3");
    command.arg(kit.root.join("packaging/python/wheel.py"));
    command.args([&kit.python_version(), platform]).arg(&kit.dist).args(binary);
    command.env("SOURCE_DATE_EPOCH", kit.commit_time.to_string());
    Ok(PathBuf::from(output(&mut command)?.trim_end()))
}
