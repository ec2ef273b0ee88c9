//! Finds the commit for `kalda --version`. Without git there is none, unless `KALDA_COMMIT` names it.

use std::path::Path;
use std::process::Command;

const DIGITS: usize = 8;

fn main() {
    println!("cargo::rerun-if-env-changed=KALDA_COMMIT");
    let commit = std::env::var("KALDA_COMMIT").ok().or_else(checked_out).unwrap_or_default();
    println!("cargo::rustc-env=KALDA_BUILD_COMMIT={}", commit.get(..DIGITS).unwrap_or(&commit));
}

fn checked_out() -> Option<String> {
    // An unpacked archive can lie inside another project's repository.
    rev_parse(&["--show-prefix"]).filter(|prefix| prefix == "crates/cli/")?;
    for file in ["HEAD", "logs/HEAD"] {
        // For a missing file, cargo would compile again each time.
        if let Some(path) = rev_parse(&["--git-path", file]).filter(|it| Path::new(it).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    rev_parse(&["HEAD"])
}

fn rev_parse(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
