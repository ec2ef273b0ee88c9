//! Runs `xtask tidy`. For this test cargo also builds the binary, which the gate then uses.

use std::process::Command;

#[test]
fn the_workspace_is_tidy() {
    let done = Command::new(env!("CARGO_BIN_EXE_xtask")).arg("tidy").output().expect("xtask runs");
    assert!(
        done.status.success(),
        "{}",
        String::from_utf8_lossy(&[done.stdout, done.stderr].concat())
    );
}
