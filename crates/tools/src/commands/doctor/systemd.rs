//! The service of systemd on this machine, if one is installed: its unit, and whether its user may
//! read the settings and write the log directories. Works also while the node does not run.

mod unit;
mod user;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::Finding;
use crate::commands::ReadLogDirs;
use unit::Unit;
use user::{Access, User};

/// Checks the installation below `root`. `None` if there is no unit.
pub(super) fn check(root: &Path, read: ReadLogDirs) -> Option<Vec<Finding>> {
    let unit = Unit::read(root)?;
    let mut findings: Vec<Finding> = failure().into_iter().chain(unit.limit()).collect();
    let program = unit.program();
    if !root.join(program.trim_start_matches('/')).is_file() {
        let problem = format!("The unit kalda.service starts {program}, which does not exist.");
        findings.push(Finding::new(problem, "sudo systemctl edit --full kalda"));
    }
    let name = unit.value("User").unwrap_or("root").to_owned();
    let Some(user) = User::find(root, &name) else {
        let problem = format!("The user {name} of the unit kalda.service does not exist.");
        findings.push(Finding::new(problem, format!("sudo useradd --system {name}")));
        return Some(findings);
    };
    if let Some(file) = unit.settings_file() {
        findings.extend(settings(root, &unit, &user, &file, read));
    }
    Some(findings)
}

/// The command that starts a node on this machine.
pub(super) fn start_command(root: &Path) -> &'static str {
    match Unit::read(root) {
        Some(_) => "sudo systemctl start kalda",
        None => "kalda start server.properties",
    }
}

/// Whether the service has ended with an error. systemd starts it again and again.
fn failure() -> Option<Finding> {
    let mut asked = Command::new("systemctl");
    asked.args(["show", "kalda.service", "--property=ActiveState,SubState"]);
    let state = String::from_utf8(asked.stderr(Stdio::null()).output().ok()?.stdout).ok()?;
    let has_failed =
        ["ActiveState=failed", "SubState=auto-restart"].iter().any(|it| state.contains(it));
    has_failed.then(|| {
        Finding::new("The service kalda does not start.", "sudo journalctl --unit kalda --lines 20")
    })
}

fn settings(root: &Path, unit: &Unit, user: &User, file: &Path, read: ReadLogDirs) -> Vec<Finding> {
    let (name, shown) = (&user.name, file.display());
    let place = under(root, file);
    if !place.exists() && place.parent().is_some_and(Path::is_dir) {
        let problem = format!("The service needs {shown}, which does not exist.");
        return vec![Finding::new(problem, "Install the package kalda again, or create the file")];
    }
    if !user.may(Access::Read, root, file) {
        let problem = format!("The user {name} of the service cannot read {shown}.");
        let fix = format!("sudo chgrp {name} {shown} && sudo chmod g+r {shown}");
        return vec![Finding::new(problem, fix)];
    }
    // Other users often may not read it, because it can contain passwords.
    let Ok(text) = fs::read(place) else { return Vec::new() };
    let log_dirs = match read(&text) {
        Ok(log_dirs) => log_dirs,
        // The service may have variables that this process lacks.
        Err(_) if String::from_utf8_lossy(&text).contains("${") => return Vec::new(),
        Err(error) => {
            return vec![Finding::new(format!("{shown}: {error}"), format!("sudo editor {shown}"))];
        }
    };
    log_dirs.iter().filter_map(|dir| directory(root, unit, user, dir)).collect()
}

/// The first problem of a log directory.
fn directory(root: &Path, unit: &Unit, user: &User, dir: &Path) -> Option<Finding> {
    let (name, shown) = (&user.name, dir.display());
    if !unit.lets_write(dir) {
        return Some(Finding::new(
            format!("systemd does not let the service write to {shown}."),
            format!(
                "sudo systemctl edit kalda, with the lines [Service] and ReadWritePaths={shown}"
            ),
        ));
    }
    let place = under(root, dir);
    let owned = format!("sudo chown -R {name}: {shown}");
    if !place.exists() {
        let created =
            unit.creates(dir) || dir.parent().is_some_and(|it| user.may(Access::Write, root, it));
        let problem = format!("The user {name} cannot create the log directory {shown}.");
        return (!created)
            .then(|| Finding::new(problem, format!("sudo mkdir -p {shown} && {owned}")));
    }
    if !user.may(Access::Write, root, dir) {
        let problem = format!("The user {name} of the service cannot write to {shown}.");
        return Some(Finding::new(problem, owned));
    }
    // A node that was started by hand as root leaves such files.
    let entries = fs::read_dir(place).ok()?.flatten();
    let is_foreign = |path: &PathBuf| {
        fs::metadata(path).is_ok_and(|it| it.uid() != user.id) && !path.ends_with("lost+found")
    };
    let foreign: Vec<PathBuf> = entries.map(|it| it.path()).filter(is_foreign).collect();
    let first = foreign.first()?.file_name()?.to_string_lossy();
    let problem =
        format!("{shown} has {} files of other users than {name}, such as {first}.", foreign.len());
    Some(Finding::new(problem, owned))
}

/// A path of the installation below `root`.
fn under(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

#[cfg(test)]
mod tests;
