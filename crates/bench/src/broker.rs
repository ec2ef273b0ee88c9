//! Brokers as processes: start, measure through `/proc`, stop.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use kalda_protocol::messages::api_versions::ApiVersionsRequest;
use kalda_protocol::messages::metadata::{MetadataRequest, MetadataResponse};

use super::Outcome;
use super::wire::Connection;

const METADATA: i16 = 9;
const READY_WITHIN: Duration = Duration::from_secs(120);
/// The interval between checks whether a broker is ready.
const POLL_INTERVAL: Duration = Duration::from_micros(500);

/// The binary to measure.
pub(crate) struct Kalda {
    /// `target/dist/kalda`.
    pub(crate) binary: PathBuf,
}

impl Kalda {
    /// `kalda start` on a free port, as a child of `wrapper` if that is not empty.
    pub(crate) fn command(&self, address: SocketAddr, data: &Path, wrapper: &[&str]) -> Command {
        let listeners = format!("listeners=PLAINTEXT://{address}");
        let log_dirs = format!("log.dirs={}", data.display());
        let mut command = wrapped(wrapper, &self.binary);
        command.args(["start", "--override", &listeners, "--override", &log_dirs]);
        command
    }

    /// Starts the broker with additional settings (`key=value`).
    pub(crate) fn start_with(&self, directory: &Path, settings: &[&str]) -> Outcome<Broker> {
        let address = free_address()?;
        let mut command = self.command(address, &directory.join("data"), &[]);
        for setting in settings {
            command.args(["--override", setting]);
        }
        Broker::spawn(command, address, directory)
    }
}

/// A running broker. Dropping it kills the process.
pub(crate) struct Broker {
    /// The address that it listens on.
    pub(crate) address: SocketAddr,
    process: Child,
    output: PathBuf,
    started: Instant,
}

impl Broker {
    /// Starts a process that will listen on an address. Its output goes to a file in `directory`.
    pub(crate) fn spawn(
        mut command: Command,
        address: SocketAddr,
        directory: &Path,
    ) -> Outcome<Self> {
        let output = directory.join("broker.log");
        let log = File::options().create(true).append(true).open(&output)?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).current_dir(directory);
        let started = Instant::now();
        let process = command.spawn().map_err(|error| format!("{command:?}: {error}"))?;
        Ok(Self { address, process, output, started })
    }

    /// Waits until the broker responds to ApiVersions and Metadata and `is_ready` accepts the
    /// metadata. Returns the time since the start.
    pub(crate) fn await_ready(
        &mut self,
        mut is_ready: impl FnMut(&mut Connection, &MetadataResponse) -> Outcome<bool>,
    ) -> Outcome<Duration> {
        // Until it is ready, it refuses connections or returns errors.
        self.await_until(|address| {
            probe(address).map_or(Ok(false), |(mut connection, metadata)| {
                is_ready(&mut connection, &metadata)
            })
        })
    }

    /// Waits until a server of another protocol accepts connections.
    pub(crate) fn await_listening(&mut self) -> Outcome<Duration> {
        self.await_until(|address| Ok(TcpStream::connect(address).is_ok()))
    }

    /// The id of the process.
    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    fn await_until(
        &mut self,
        mut is_ready: impl FnMut(SocketAddr) -> Outcome<bool>,
    ) -> Outcome<Duration> {
        loop {
            if let Some(status) = self.process.try_wait()? {
                let output = fs::read_to_string(&self.output)?;
                return Err(format!("the broker ended with {status}\n{output}").into());
            }
            if is_ready(self.address)? {
                return Ok(self.started.elapsed());
            }
            if self.started.elapsed() > READY_WITHIN {
                return Err(format!("the broker was not ready after {READY_WITHIN:?}").into());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends the process a signal, such as `STOP`.
    pub(crate) fn signal(&self, name: &str) -> Outcome<()> {
        let pid = self.process.id().to_string();
        let status = Command::new("kill").args([&format!("-{name}"), &pid]).status()?;
        if status.success() { Ok(()) } else { Err(format!("kill ended with {status}").into()) }
    }

    /// Kills the process.
    pub(crate) fn kill(&mut self) -> Outcome<()> {
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    /// Stops the process with SIGTERM. Returns how long that took.
    pub(crate) fn stop(mut self) -> Outcome<Duration> {
        self.stop_process()
    }

    /// Like [`Broker::stop`], for a broker that will be started again.
    pub(crate) fn stop_process(&mut self) -> Outcome<Duration> {
        let started = Instant::now();
        self.signal("TERM")?;
        let status = self.process.wait()?;
        // After SIGTERM, Java exits with status 143.
        if !is_good_end(status) {
            return Err(format!("the broker ended with {status}").into());
        }
        Ok(started.elapsed())
    }

    /// The resident memory (`VmRSS`) in MiB.
    pub(crate) fn resident_mib(&self) -> Outcome<f64> {
        self.status_mib("VmRSS:")
    }

    /// The most resident memory since the start (`VmHWM`) in MiB.
    pub(crate) fn peak_mib(&self) -> Outcome<f64> {
        self.status_mib("VmHWM:")
    }

    fn status_mib(&self, field: &str) -> Outcome<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        let kib =
            line.and_then(|line| line.split_whitespace().next()).ok_or("no size in status")?;
        Ok(kib.parse::<f64>()? / 1024.0)
    }

    /// The bytes that it has read from files so far, also from the page cache.
    pub(crate) fn read_bytes(&self) -> Outcome<f64> {
        let figures = fs::read_to_string(format!("/proc/{}/io", self.process.id()))?;
        let bytes = figures.lines().find_map(|line| line.strip_prefix("rchar: "));
        Ok(bytes.ok_or("no count of read bytes")?.parse()?)
    }

    /// The user and system time of all its threads so far, in seconds.
    pub(crate) fn cpu_seconds(&self) -> Outcome<f64> {
        crate::figures::cpu_seconds(&self.process)
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The command for `program`, as an argument of `wrapper` if that is not empty.
pub(crate) fn wrapped(wrapper: &[&str], program: &Path) -> Command {
    let Some((outer, arguments)) = wrapper.split_first() else { return Command::new(program) };
    let mut command = Command::new(outer);
    command.args(arguments).arg(program);
    command
}

fn is_good_end(status: ExitStatus) -> bool {
    status.success() || status.code() == Some(143)
}

fn probe(address: SocketAddr) -> Outcome<(Connection, MetadataResponse)> {
    let mut connection = Connection::open(address)?;
    let versions = connection.call(&ApiVersionsRequest::default(), 0)?;
    if versions.error_code != 0 {
        return Err("ApiVersions returned an error".into());
    }
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let metadata = connection.call(&all, METADATA)?;
    Ok((connection, metadata))
}

/// A free port of this machine.
pub(crate) fn free_address() -> Outcome<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}
