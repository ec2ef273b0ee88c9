//! `-daemon`: starts the broker in a background process. The calling process ends when the broker
//! serves requests, waits for other nodes, or fails.

use std::fs::OpenOptions;
use std::io::{BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use rustix::process::Signal;

use super::log_file::LogFile;
use super::{DAEMON_LOG, StartArgs, load};
use crate::logging;

/// The line that the background process writes to the pipe when it serves requests.
pub(super) const READY: &str = "serving";

/// The interval and the number of checks of the background process. A node that waits for others
/// logs that soon. A node with a long recovery is left to continue.
const LOOK_EVERY: Duration = Duration::from_millis(50);
const LOOKS: u32 = 200;

/// Starts the same command in the background. Returns when it serves requests or waits for other
/// nodes, because the same script may start those next.
pub(super) fn spawn(args: &StartArgs) -> Result<(), String> {
    let (config, _) = load(args)?;
    let log = log_file(&config.log_dirs[0])?;
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot find the path of this program: {error}"))?;
    let mut command = Command::new(program);
    command.arg("start").args(&args.file);
    for (key, value) in &args.overrides {
        command.arg("--override").arg(format!("{key}={value}"));
    }
    command.env(DAEMON_LOG, &log).stdin(Stdio::null()).stdout(Stdio::piped());
    let errors = OpenOptions::new().append(true).create(true).open(&log);
    command
        .stderr(errors.map_err(|error| format!("{} cannot be written: {error}", log.display()))?);
    let begin = std::fs::metadata(&log).map_or(0, |log| log.len());
    let mut child = command.spawn().map_err(|error| format!("cannot start a process: {error}"))?;
    let pipe = child.stdout.take().ok_or("the background process has no output")?;
    let (sender, said) = channel();
    let listen = move || sender.send(BufReader::new(pipe).lines().next());
    let listening = std::thread::Builder::new().spawn(listen);
    listening.map_err(|error| format!("cannot start a thread: {error}"))?;
    let (process, shown) = (child.id(), log.display());
    for _ in 0..LOOKS {
        match said.recv_timeout(LOOK_EVERY) {
            Ok(Some(Ok(line))) if line == READY => {
                println!("kalda runs in the background as process {process}, logging to {shown}");
                return Ok(());
            }
            Ok(_) | Err(RecvTimeoutError::Disconnected) => return Err(failure_of(child, &log)),
            Err(RecvTimeoutError::Timeout) => {}
        }
        if let Some(waiting) = waiting_for(&log, begin) {
            println!(
                "kalda starts in the background as process {process}, logging to {shown}. It is {waiting}"
            );
            return Ok(());
        }
    }
    println!("kalda is still starting in the background as process {process}: see {shown}");
    Ok(())
}

/// What a starting process waits for, according to its log.
fn waiting_for(log: &Path, begin: u64) -> Option<String> {
    let mut file = std::fs::File::open(log).ok()?;
    // The process empties a file that has reached its limit.
    if file.metadata().ok()?.len() >= begin {
        file.seek(SeekFrom::Start(begin)).ok()?;
    }
    let mut text = String::new();
    file.read_to_string(&mut text).ok()?;
    let (_, waiting) = text.rsplit_once("INFO waiting for ")?;
    let line = waiting.lines().next()?;
    let message = line.rsplit_once(" (").map_or(line, |(message, _)| message);
    Some(format!("waiting for {message}"))
}

fn failure_of(mut child: Child, log: &Path) -> String {
    let status = child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let last = text.lines().last().unwrap_or("it logged nothing").trim_start_matches("kalda: ");
    format!("the background process ended ({status}): {last}")
}

/// In the background process: leaves the caller's session and logs to the file. In any other
/// process, logs go to the standard output. Returns whether this is the background process.
pub(super) fn detach() -> Result<bool, String> {
    let Some(path) = std::env::var_os(DAEMON_LOG).map(PathBuf::from) else {
        logging::of_broker(std::io::stdout);
        return Ok(false);
    };
    if std::env::var_os(super::nodes::WITH_PARENT).is_some() {
        let result = rustix::process::set_parent_process_death_signal(Some(Signal::TERM));
        result
            .map_err(|error| format!("cannot set the signal for the end of its parent: {error}"))?;
    }
    // It fails only if the process already leads a session, which is fine too.
    let _session = rustix::process::setsid();
    let log = LogFile::open(&path);
    let log = log.map_err(|error| format!("{} cannot be written: {error}", path.display()))?;
    logging::of_broker(std::sync::Mutex::new(log));
    Ok(true)
}

/// Notifies the calling process, which then ends.
pub(super) fn report_ready() {
    // The calling process may have ended already.
    let _ = writeln!(std::io::stdout(), "{READY}");
}

fn log_file(dir: &Path) -> Result<PathBuf, String> {
    let made = std::fs::create_dir_all(dir);
    made.map_err(|error| format!("log directory {} cannot be created: {error}", dir.display()))?;
    Ok(dir.join("kalda.log"))
}
