//! Runs every example as a process against a broker, and checks what it prints.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod documents;
mod orders;

use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use kalda_testing::Broker;
use rustix::process::{Pid, Signal, kill_process};

/// A running example.
struct Example {
    process: Process,
    output: BufReader<ChildStdout>,
}

/// Dropping it kills the process.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Most have ended.
        let _ended = self.0.kill();
        let _waited = self.0.wait();
    }
}

impl Process {
    /// Presses Ctrl-C.
    fn interrupt(&self) {
        kill_process(Pid::from_child(&self.0), Signal::INT).unwrap();
    }

    /// Waits for the end.
    fn has_succeeded(&mut self) -> bool {
        self.0.wait().unwrap().success()
    }
}

/// Cargo builds the examples before the tests of a package, and gives tests its output directory in the library path:
/// <https://doc.rust-lang.org/cargo/reference/environment-variables.html#dynamic-library-paths>
fn path_of(name: &str) -> PathBuf {
    let directories = std::env::var_os("LD_LIBRARY_PATH").unwrap_or_default();
    std::env::split_paths(&directories)
        .map(|directory| directory.join("examples").join(name))
        .find(|path| path.is_file())
        .unwrap_or_else(|| {
            panic!("the example {name} is not built: run `cargo test -p kalda-examples`")
        })
}

fn start(broker: &Broker, command: &str, environment: &[(&str, &str)]) -> Example {
    let mut words = command.split(' ');
    let mut child = Command::new(path_of(words.next().unwrap()))
        .args(words)
        .env("BOOTSTRAP_SERVERS", broker.bootstrap_servers())
        .envs(environment.iter().copied())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{command}: {error}"));
    let output = BufReader::new(child.stdout.take().unwrap());
    Example { process: Process(child), output }
}

impl Example {
    /// The next lines.
    fn lines(&mut self, count: usize) -> Vec<String> {
        let mut lines: Vec<String> =
            self.output.by_ref().lines().take(count).map(Result::unwrap).collect();
        assert_eq!(lines.len(), count, "it ended: {lines:?}");
        lines.sort();
        lines
    }

    fn read_until(&mut self, end: &str) {
        let mut seen = Vec::new();
        for line in self.output.by_ref().lines() {
            seen.push(line.unwrap());
            if seen.last().is_some_and(|line| line == end) {
                return;
            }
        }
        panic!("no {end:?} in {seen:?}");
    }

    /// Presses Ctrl-C. Returns the remaining output.
    fn interrupt(mut self) -> String {
        self.process.interrupt();
        self.finish()
    }

    fn finish(&mut self) -> String {
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        assert!(self.process.has_succeeded(), "{rest}");
        rest
    }
}

fn run(broker: &Broker, command: &str) -> Vec<String> {
    let output = start(broker, command, &[]).finish();
    output.lines().map(str::to_owned).collect()
}
