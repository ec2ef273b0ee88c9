//! `stop`: stops the nodes on this machine, which it finds by their command lines, and waits until
//! they have ended.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kalda_client::Properties;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, test_kill_process};
use tokio::time::Instant;

use crate::call::Call;
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, CommandLine, Grammar, Parsed, Show, name_of};
use crate::output::print_line;

const GRAMMAR: Grammar = Grammar {
    about: "This tool stops the brokers and controllers that run on this machine.\n\nExample: kalda stop --dir kalda-data\n",
    options: &[
        (
            "dir",
            Arg::Text("directory"),
            "Only those with a log directory in this directory.",
            Show::Yes,
        ),
        ("node-id", Arg::Int("node id"), "Only the one with this node.id.", Show::Yes),
        (
            "process-role",
            Arg::Text("broker or controller"),
            "Only those with this role.",
            Show::Yes,
        ),
    ],
};

/// The time between two messages that the tool still waits.
const REPORT_EVERY: Duration = Duration::from_secs(5);
const PAUSE_MAX: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// A running node.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Running {
    pid: i32,
    properties: Properties,
}

/// The file names under which a node may run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Program {
    Kalda,
    /// The lock in its directory shows that it is a node.
    Any,
}

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let parsed = if call.args.is_empty() {
        Parsed::default()
    } else {
        let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
        parsed
    };
    let (role, node_id) = (parsed.value("process-role")?, parsed.number::<i32>("node-id")?);
    // Kafka's script ignores other words. But a user who names a directory does not mean all nodes.
    let word = call.args.first().map(String::as_str).filter(|it| Path::new(it).is_dir());
    let dir = parsed.value("dir")?.or(word);
    let mut chosen = running(if dir.is_some() { Program::Any } else { Program::Kalda });
    chosen.retain(|it| is_selected(&it.properties, role, node_id));
    if let Some(dir) = dir {
        let dir = fs::canonicalize(dir).map_err(|error| crate::input::unreadable(dir, &error))?;
        chosen.retain(|it| has_lock_in(it.pid, &dir));
    }
    if chosen.is_empty() {
        return Err(Failure::Message("No kafka server to stop".to_owned()));
    }
    let signal = signal()?;
    for process in &chosen {
        let pid = process.pid;
        let sent = Pid::from_raw(pid).map(|pid| kill_process(pid, signal));
        if let Some(Err(error)) = sent {
            return Err(Failure::Message(format!(
                "cannot send a signal to process {pid}: {error}"
            )));
        }
    }
    chosen.iter().try_for_each(|process| wait_for_end(process.pid))
}

/// A node keeps the lock file of each log directory open, wherever its settings have come from.
fn has_lock_in(pid: i32, dir: &Path) -> bool {
    let open = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    open.filter_map(|it| fs::read_link(it.path()).ok())
        .any(|it| it.starts_with(dir) && it.ends_with(".lock"))
}

/// The signal in the environment variable `SIGNAL`, as in Kafka's script.
fn signal() -> Outcome<Signal> {
    let name = std::env::var("SIGNAL").unwrap_or_default();
    match name.strip_prefix("SIG").unwrap_or(&name) {
        "" | "TERM" | "15" => Ok(Signal::TERM),
        "INT" | "2" => Ok(Signal::INT),
        "KILL" | "9" => Ok(Signal::KILL),
        "QUIT" | "3" => Ok(Signal::QUIT),
        "HUP" | "1" => Ok(Signal::HUP),
        _ => Err(Failure::Message(format!("SIGNAL={name} is not a supported signal"))),
    }
}

fn wait_for_end(pid: i32) -> Outcome {
    let Some(raw) = Pid::from_raw(pid) else { return Ok(()) };
    // The descriptor becomes readable at the end of the process. Linux has it from 5.3 on.
    let end = pidfd_open(raw, PidfdFlags::empty());
    let mut watched = Vec::from_iter(end.iter().map(|fd| PollFd::new(fd, PollFlags::IN)));
    let (began, mut report_at) = (Instant::now(), REPORT_EVERY);
    while test_kill_process(raw).is_ok() && !is_zombie(pid) {
        if began.elapsed() >= report_at {
            report_at += REPORT_EVERY;
            print_line(&format!("Waiting for process {pid} to stop..."))?;
        }
        let _interrupted = poll(&mut watched, Some(&PAUSE_MAX));
    }
    Ok(())
}

/// Whether a process has ended but its parent has not read its status yet.
fn is_zombie(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('Z'))
}

/// The process ids of the running nodes that this user can see.
pub(crate) fn running_pids() -> Vec<i32> {
    running(Program::Kalda).into_iter().map(|process| process.pid).collect()
}

/// The running nodes that this user can see.
fn running(program: Program) -> Vec<Running> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let own = std::process::id().cast_signed();
    pids.filter(|pid: &i32| *pid != own)
        .filter_map(|pid| {
            let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
            let words: Vec<String> = line
                .split(|byte| *byte == 0)
                .map(|word| String::from_utf8_lossy(word).into_owned())
                .collect();
            let args = start_args(&words, program)?;
            let directory = fs::read_link(format!("/proc/{pid}/cwd")).unwrap_or_default();
            Some(Running { pid, properties: settings(args, &directory) })
        })
        .collect()
}

/// The arguments after `kalda start` or a link's name. `None` for other processes, and for the
/// parent process of `--nodes`.
fn start_args(words: &[String], wanted: Program) -> Option<&[String]> {
    let (program, args) = words.split_first()?;
    let args = match program.rsplit('/').next()? {
        "kafka-server-start" | "kafka-server-start.sh" => Some(args),
        name if name == "kalda" || wanted == Program::Any => {
            args.split_first().filter(|(tool, _)| *tool == "start").map(|(_, rest)| rest)
        }
        _ => None,
    };
    args.filter(|args| !args.iter().any(|arg| name_of(arg) == Some("nodes")))
}

/// The node's settings: its configuration file in its current state, and its overrides.
fn settings(args: &[String], directory: &Path) -> Properties {
    let mut properties = Properties::default();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let pair = match name_of(arg) {
            Some("override") => match arg.split_once('=') {
                Some((_, inline)) => Some(inline),
                None => args.next().map(String::as_str),
            },
            Some(_) => None,
            None if arg.is_empty() => None,
            None => {
                if let Ok(text) = fs::read(directory.join(arg)) {
                    properties.extend(Properties::from_bytes(&text));
                }
                None
            }
        };
        if let Some((key, value)) = pair.and_then(|pair| pair.split_once('=')) {
            properties.set(key.trim(), value);
        }
    }
    properties
}

/// Whether a node matches the filters. The defaults are both roles and node id 1.
fn is_selected(properties: &Properties, role: Option<&str>, node_id: Option<i32>) -> bool {
    let roles = properties.get("process.roles").unwrap_or("broker,controller");
    let id = properties.get("node.id").or(properties.get("broker.id")).unwrap_or("1");
    role.is_none_or(|role| roles.split(',').any(|has| has.trim() == role))
        && node_id.is_none_or(|wanted| id.trim().parse() == Ok(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn only_start_commands_count_as_nodes() {
        assert!(start_args(&words("/usr/bin/kalda start"), Program::Kalda).is_some());
        assert!(
            start_args(&words("bin/kafka-server-start.sh server.properties"), Program::Kalda)
                .is_some()
        );
        assert!(start_args(&words("kalda stop"), Program::Kalda).is_none());
        assert!(start_args(&words("kalda start --nodes 3"), Program::Kalda).is_none());
        assert!(start_args(&words("grep kalda start"), Program::Kalda).is_none());
        assert!(start_args(&words("kalda"), Program::Kalda).is_none());
    }

    #[test]
    fn role_and_id_come_from_file_and_overrides() {
        let dir = std::env::temp_dir().join(format!("kalda-stop-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("s.properties"), "node.id=3\nprocess.roles=broker\n").unwrap();
        let args = words("-daemon s.properties --override node.id=4");
        let properties = settings(&args, &dir);
        fs::remove_dir_all(&dir).unwrap();
        assert!(is_selected(&properties, Some("broker"), Some(4)));
        assert!(!is_selected(&properties, Some("controller"), None));
        assert!(!is_selected(&properties, None, Some(3)));
        assert!(is_selected(&Properties::default(), Some("controller"), Some(1)));
    }
}
