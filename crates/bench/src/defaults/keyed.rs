//! The Java clients of the parts with default settings: one process, which `Keyed.java` describes.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use tempfile::TempDir;

use super::device;
use crate::figures::SATURATED;
use crate::{Outcome, apache, downloads};

/// A system has kept up if it reaches this part of a fixed rate.
const KEPT_UP: f64 = 0.9;
/// It must also keep the median latency below this. Otherwise most records have waited in a backlog.
const BACKLOG_MS: f64 = 500.0;
/// The size of a record's value.
pub(super) const VALUE_BYTES: f64 = 1000.0;

/// The process. Dropping it kills it.
pub(super) struct Clients {
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    _source: TempDir,
}

/// A topic of a running system.
pub(super) struct Target<'a> {
    /// The system's name in the report.
    pub(super) name: &'static str,
    pub(super) address: SocketAddr,
    pub(super) replicas: u32,
    /// A setting of the topic, or nothing.
    pub(super) setting: &'static str,
    /// A path on its disk.
    pub(super) directory: &'a Path,
    /// The CPU time of all its nodes so far.
    pub(super) cpu_seconds: Box<dyn Fn() -> Outcome<f64> + 'a>,
}

/// The records of one run, and how many are due each second; 0 for as many as possible.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) records: u32,
    pub(super) rate: u32,
}

impl Load {
    /// The p50 and the p99 of producers or of a reader, if they have kept up with this load.
    fn unless_saturated(self, records_per_s: f64, [p50, p99]: [f64; 2]) -> [f64; 2] {
        let has_kept_up = records_per_s >= KEPT_UP * f64::from(self.rate) && p50 < BACKLOG_MS;
        if has_kept_up { [p50, p99] } else { [SATURATED; 2] }
    }
}

/// The figures of one run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) records_per_s: f64,
    /// The p50 and the p99 in ms, until a record is acknowledged and until it is read.
    pub(super) acknowledged_ms: [f64; 2],
    pub(super) read_ms: [f64; 2],
    /// For each record.
    pub(super) cpu_us: f64,
    pub(super) disk_writes_per_s: f64,
    /// The bytes that the disk has got for each byte of a replica's values.
    pub(super) amplification: f64,
    /// The part of the time in which the host of a virtual machine took a processor away.
    pub(super) stolen: f64,
}

impl Clients {
    pub(super) fn start() -> Outcome<Self> {
        let source = tempfile::tempdir()?;
        let file = source.path().join("Keyed.java");
        std::fs::write(&file, include_str!("Keyed.java"))?;
        let mut command = Command::new("java");
        command.args(["-Xmx1g", "-Dslf4j.internal.verbosity=ERROR", "-cp"]);
        let name = format!("kafka-tools-{}", apache::VERSION);
        command
            .arg(downloads::class_path(&name, "org.apache.kafka", "kafka-tools", apache::VERSION)?)
            .arg(file);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = process.stdin.take().ok_or("java has no input")?;
        let output = BufReader::new(process.stdout.take().ok_or("java has no output")?).lines();
        Ok(Self { process, input, output, _source: source })
    }

    /// Creates the topic, and connects the clients.
    pub(super) fn open(&mut self, target: &Target<'_>, partitions: u32) -> Outcome<()> {
        let Target { replicas, setting, .. } = target;
        self.call("open", target, partitions, &format!("{partitions} {replicas} {setting}"))
            .map(drop)
    }

    /// Deletes the topic.
    pub(super) fn close(&mut self, target: &Target<'_>, partitions: u32) -> Outcome<()> {
        self.call("close", target, partitions, "").map(drop)
    }

    pub(super) fn run(&mut self, target: &Target<'_>, partitions: u32, load: Load) -> Outcome<Run> {
        self.call("run", target, partitions, &format!("{} {}", load.records, load.rate))?;
        let before = ((target.cpu_seconds)()?, device::written(target.directory)?);
        let stolen_before = crate::figures::stolen_seconds()?;
        let figures = self.line()?;
        let stolen = crate::figures::stolen_seconds()? - stolen_before;
        let (cpu_seconds, written) = ((target.cpu_seconds)()?, device::written(target.directory)?);
        let figures: Vec<f64> = figures.split(' ').map(str::parse).collect::<Result<_, _>>()?;
        let [seconds, p50, p99, read_p50, read_p99] = figures[..] else {
            return Err(format!("the clients have printed {figures:?}").into());
        };
        let records = f64::from(load.records);
        let payload = records * VALUE_BYTES * f64::from(target.replicas);
        let records_per_s = records / seconds;
        Ok(Run {
            records_per_s,
            stolen: stolen / seconds,
            acknowledged_ms: load.unless_saturated(records_per_s, [p50, p99]),
            read_ms: load.unless_saturated(records_per_s, [read_p50, read_p99]),
            cpu_us: (cpu_seconds - before.0) / records * 1e6,
            disk_writes_per_s: (written.writes - before.1.writes) / seconds,
            amplification: (written.bytes - before.1.bytes) / payload,
        })
    }

    fn call(
        &mut self,
        command: &str,
        target: &Target<'_>,
        partitions: u32,
        rest: &str,
    ) -> Outcome<String> {
        let kind = if target.setting.is_empty() { "default" } else { "other" };
        writeln!(self.input, "{command} {} {kind}-{partitions} {rest}", target.address)?;
        self.line()
    }

    fn line(&mut self) -> Outcome<String> {
        Ok(self.output.next().ok_or("the Java clients have ended")??)
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::{Load, SATURATED};

    #[test]
    fn a_backlog_has_no_latency_even_if_the_system_catches_up_at_the_end() {
        let load = Load { records: 60_000, rate: 1_000 };
        let is_saturated = |rate, ms| load.unless_saturated(rate, ms).contains(&SATURATED);
        assert!(is_saturated(990.0, [6_151.0, 25_398.0]));
        assert!(is_saturated(800.0, [20.0, 90.0]));
        assert!(!is_saturated(990.0, [28.0, 7_561.0]), "one stall is no backlog");
    }
}
