//! Downloads and builds other systems once, each in its own directory below `target/bench`, with
//! the regular clients of their registries.
//!
//! Versions are pinned. Nothing is installed outside of `target/`.

use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Outcome;

/// Maven's goals: it checks its own release and that of Java, and copies the jars.
pub(crate) const GOALS: [&str; 2] = [
    "enforcer:enforce",
    "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies",
];
/// The part of a project with the releases that it needs.
pub(crate) const REQUIRED: &str = "<build><plugins><plugin>\
    <artifactId>maven-enforcer-plugin</artifactId><version>3.8.0</version><configuration><rules>\
    <requireMavenVersion><version>3.10</version></requireMavenVersion>\
    <requireJavaVersion><version>25</version></requireJavaVersion>\
    </rules></configuration></plugin></plugins></build>";

/// The directory with this name, after `make` has filled it. If `make` was interrupted, it runs
/// again in the same directory, so it must accept leftovers.
pub(crate) fn once(name: &str, make: impl FnOnce(&Path) -> Outcome<()>) -> Outcome<PathBuf> {
    let directory = directory(name)?;
    if !is_complete(name)? {
        println!("  fetching and building {name}");
        fs::create_dir_all(&directory)?;
        make(&directory)?;
        fs::write(directory.join("complete"), "")?;
    }
    Ok(directory)
}

/// Whether [`once`] has completed for this name.
fn is_complete(name: &str) -> Outcome<bool> {
    Ok(directory(name)?.join("complete").exists())
}

fn directory(name: &str) -> Outcome<PathBuf> {
    Ok(std::env::current_dir()?.join("target/bench").join(name))
}

/// The class path of a Maven artifact and its runtime dependencies. The jars are stored below the
/// directory.
pub(crate) fn class_path(
    name: &str,
    group: &str,
    artifact: &str,
    version: &str,
) -> Outcome<String> {
    let directory = once(name, |directory| {
        let pom = format!(
            "<project><modelVersion>4.0.0</modelVersion><groupId>kalda</groupId>\
             <artifactId>bench</artifactId><version>1</version><packaging>pom</packaging>\
             <dependencies><dependency><groupId>{group}</groupId>\
             <artifactId>{artifact}</artifactId><version>{version}</version></dependency>\
             </dependencies>{REQUIRED}</project>\n"
        );
        fs::write(directory.join("pom.xml"), pom)?;
        let jars = directory.join("jars");
        let mut command = Command::new("mvn");
        command.args(["-q", "-B", "-DincludeScope=runtime"]).args(GOALS);
        command.arg(format!("-DoutputDirectory={}", jars.display())).current_dir(directory);
        succeed(&mut command).map(drop)
    })?;
    Ok(format!("{}/jars/*", directory.display()))
}

/// Runs a command to its end. Returns its output; the error of a failed command contains its last
/// lines.
pub(crate) fn succeed(command: &mut Command) -> Outcome<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    // Some programs, such as Maven, print errors to standard output.
    let last = [last_lines(&output.stdout), last_lines(&output.stderr)].concat();
    Err(format!("{program} ended with {}: {}", output.status, last.join(" | ")).into())
}

fn last_lines(printed: &[u8]) -> Vec<String> {
    let printed = String::from_utf8_lossy(printed);
    let lines: Vec<&str> = printed.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(ERROR_LINES)..].iter().map(ToString::to_string).collect()
}

/// The number of lines of each output in the error of a failed command.
const ERROR_LINES: usize = 4;

/// The directory with the program of these Go files, and with those of the `packages`.
pub(crate) fn go_programs(
    name: &str,
    files: &[(&str, &str)],
    packages: &[&str],
) -> Outcome<PathBuf> {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(files);
    once(&format!("{name}-{hash:x}"), |directory| {
        files.iter().try_for_each(|(name, text)| fs::write(directory.join(name), text))?;
        let build = ["build", "-buildvcs=false", "-o", ".", "."];
        succeed(Command::new("go").args(build).args(packages).current_dir(directory)).map(drop)
    })
}
