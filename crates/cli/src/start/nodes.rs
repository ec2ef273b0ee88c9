//! `start --nodes N`: a cluster on one machine. Each node is a child process of this one, which
//! reports when all nodes serve requests and when one ends, and stops them when it ends.
//!
//! Only the nodes' own directories are kept: the same command starts the same cluster again. Of a
//! temporary cluster nothing is kept.

pub(super) mod http;
mod layout;
mod ports;
mod shared;
mod temporary;

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, BufRead as _, BufReader};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use kalda_server::HttpPort;
use kalda_tools::connect::block_on;
use kalda_tools::failure::Failure;
use kalda_tools::output::{complain, print_line};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;

use super::{DAEMON_LOG, StartArgs};
use layout::{Layout, Node};
use temporary::Temporary;

/// The environment variable for the nodes: they must end when this process ends, in any way.
pub(super) const WITH_PARENT: &str = "KALDA_WITH_PARENT";

/// How long a node may take to stop before it is killed and the next one gets the signal. A node
/// that waits for controllers that have already ended stops by itself.
const STOP_PATIENCE: Duration = Duration::from_secs(60);

/// The number of lines that a temporary node shows of its log if it fails. The log itself is removed.
const LINES_OF_FAILURE: usize = 20;

/// What happened to a node, or to the program that started the cluster.
enum Event {
    Serves(u16, http::Urls),
    Ended(u16, Ending, String),
    /// The standard input was closed.
    Abandoned,
}

/// How a node ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    Clean,
    Failed,
}

/// Runs the cluster until a signal stops it.
pub(super) fn run(args: &StartArgs, count: u16) -> Result<(), String> {
    let mut args = args.clone();
    // Dropped at the end, when no node uses it any more.
    let temporary = args.is_temporary.then(Temporary::create).transpose()?;
    if let Some(directory) = &temporary {
        let path = directory.path().display().to_string();
        let keys = ["log.dirs", "metadata.log.dir"].map(str::to_owned);
        args.overrides.extend(keys.map(|key| (key, path.clone())));
    }
    let args = &args;
    let layout = Layout::new(args, count)?;
    let (sender, events) = unbounded_channel();
    let (is_json, is_temporary) = (args.is_json, args.is_temporary);
    let mut cluster = Cluster { is_json, is_temporary, layout, running: BTreeMap::new(), events };
    if args.ends_with_stdin {
        let sender = sender.clone();
        let thread = std::thread::Builder::new().name("stdin".to_owned());
        let listening = thread.spawn(move || {
            // After an error, no program can write to it, either.
            let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
            let _ = sender.send(Event::Abandoned);
        });
        listening.map_err(|error| format!("cannot start a thread: {error}"))?;
    }
    cluster.start(args, &sender)?;
    let outcome = block_on(async { cluster.watch().await.map_err(Failure::Message) });
    outcome.map_err(|failure| match failure {
        Failure::Message(line) => line,
        other => format!("{other:?}"),
    })
}

struct Cluster {
    is_json: bool,
    is_temporary: bool,
    layout: Layout,
    /// The process ids by node id.
    running: BTreeMap<u16, Pid>,
    events: UnboundedReceiver<Event>,
}

impl Cluster {
    fn start(&mut self, args: &StartArgs, sender: &UnboundedSender<Event>) -> Result<(), String> {
        for node in &self.layout.nodes {
            let child = spawn(args, &self.layout, node)?;
            self.running.insert(node.id, Pid::from_child(&child));
            let (id, sender, log) = (node.id, sender.clone(), node.log.clone());
            let follow = move || follow(id, child, &log, &sender);
            let thread = std::thread::Builder::new().name(format!("node-{id}")).spawn(follow);
            thread.map_err(|error| format!("cannot start a thread: {error}"))?;
            let Node { id, .. } = node;
            let (address, dirs, log) = (&node.address, node.log_dirs(), node.log.display());
            self.report(
                json!({ "event": "started", "node": id, "address": address, "logDirs": dirs, "log": log.to_string() }),
                &format!("node {id}: {address}, data in {dirs}, log in {log}"),
            );
        }
        Ok(())
    }

    fn report(&self, event: serde_json::Value, line: &str) {
        let line = if self.is_json { event.to_string() } else { line.to_owned() };
        // The standard output may be closed. The nodes continue anyway.
        let _ = print_line(&line);
    }

    async fn watch(&mut self) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("cannot handle signals: {error}");
        let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
        let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
        let mut starting: Vec<u16> = self.running.keys().copied().collect();
        let mut urls = BTreeMap::new();
        let (mut is_reported, mut has_failed) = (false, false);
        loop {
            let event = tokio::select! {
                event = self.events.recv() => event,
                _ = interrupt.recv() => break,
                _ = terminate.recv() => break,
            };
            let Some(event) = event else { break };
            match event {
                Event::Serves(id, own) => {
                    starting.retain(|other| *other != id);
                    urls.insert(id, own);
                }
                Event::Ended(id, ending, why) => {
                    starting.retain(|other| *other != id);
                    has_failed |= ending == Ending::Failed;
                    if self.is_temporary && ending == Ending::Failed {
                        self.show_log(id);
                    }
                    self.on_end(id, &why);
                }
                Event::Abandoned => break,
            }
            if self.running.is_empty() {
                // All nodes may have been stopped by other means.
                return if has_failed { Err("no node is left".to_owned()) } else { Ok(()) };
            }
            if starting.is_empty() && !is_reported {
                is_reported = true;
                self.report_ready(&urls);
            }
        }
        if self.is_temporary {
            // No later start needs what a clean shutdown would write.
            self.signal_all(Signal::KILL);
        } else {
            self.report(
                json!({ "event": "stopping" }),
                "Stopping all nodes. Press Ctrl-C again to kill them.",
            );
            tokio::select! {
                () = self.stop_in_order() => {}
                _ = interrupt.recv() => self.signal_all(Signal::KILL),
                _ = terminate.recv() => self.signal_all(Signal::KILL),
            }
        }
        while !self.running.is_empty() {
            match self.events.recv().await {
                Some(Event::Ended(id, ..)) => drop(self.running.remove(&id)),
                Some(Event::Serves(..) | Event::Abandoned) => {}
                None => break,
            }
        }
        self.report(json!({ "event": "stopped" }), "All nodes have stopped.");
        Ok(())
    }

    fn on_end(&mut self, id: u16, why: &str) {
        self.running.remove(&id);
        let left = self.running.len();
        self.report(
            json!({ "event": "ended", "node": id, "reason": why, "left": left }),
            &format!("node {id} has ended: {why}; {left} are still running"),
        );
    }

    /// Prints the end of a node's log to the standard error.
    fn show_log(&self, id: u16) {
        let node = self.layout.nodes.iter().find(|node| node.id == id);
        let text = node.and_then(|node| std::fs::read_to_string(&node.log).ok());
        let lines: Vec<&str> = text.iter().flat_map(|text| text.lines()).collect();
        for line in &lines[lines.len().saturating_sub(LINES_OF_FAILURE)..] {
            complain!("{line}");
        }
    }

    fn report_ready(&self, urls: &BTreeMap<u16, http::Urls>) {
        let running = self.layout.nodes.iter().filter(|it| self.running.contains_key(&it.id));
        let servers: Vec<&str> = running.map(|node| &*node.address).collect();
        let (cluster, servers) = (&self.layout.cluster_id, servers.join(","));
        let end = match self.is_temporary {
            true => "Ctrl-C ends it and removes its data.",
            false => "Ctrl-C ends it; the same line starts it again.",
        };
        let mut event =
            json!({ "event": "ready", "clusterId": cluster, "bootstrapServers": servers });
        let mut text = format!("Cluster {cluster} serves: --bootstrap-server {servers}\n");
        for (port, field) in
            [(HttpPort::Registry, "schemaRegistryUrls"), (HttpPort::Api, "httpUrls")]
        {
            let all = urls.values().filter_map(|own| own.get(port.setting()));
            let all: Vec<&str> = all.map(String::as_str).collect();
            if !all.is_empty() {
                text += &format!("The {} is at {}\n", port.title(), all.join(","));
            }
            event[field] = all.into();
        }
        let consoles = Vec::from_iter(urls.values().filter_map(|own| own.get(http::CONSOLE)));
        text.extend(consoles.first().map(|url| format!("The console is at {url}/\n")));
        event["consoleUrls"] = json!(consoles);
        self.report(event, &(text + end));
    }

    /// Stops the nodes one by one, the last one first, so that each can move its leaderships. That
    /// needs a majority of the controllers. Without it, all remaining nodes stop together.
    async fn stop_in_order(&mut self) {
        while let Some((&id, &pid)) = self.running.last_key_value() {
            let controllers = &self.layout.controllers;
            let majority = controllers.len() / 2 + 1;
            let is_left = |other: &&u16| **other != id && self.running.contains_key(other);
            let left = controllers.iter().filter(is_left).count();
            if left < majority {
                self.signal_all(Signal::TERM);
            } else {
                send(pid, Signal::TERM);
            }
            let ended = timeout(STOP_PATIENCE, async {
                while self.running.contains_key(&id) {
                    match self.events.recv().await {
                        Some(Event::Ended(ended, ..)) => drop(self.running.remove(&ended)),
                        Some(Event::Serves(..) | Event::Abandoned) => {}
                        None => self.running.clear(),
                    }
                }
            });
            if ended.await.is_err() {
                complain!("node {id} does not stop and is killed");
                send(pid, Signal::KILL);
            }
        }
    }

    fn signal_all(&self, with: Signal) {
        for pid in self.running.values() {
            send(*pid, with);
        }
    }
}

fn send(pid: Pid, with: Signal) {
    // The process may have ended already.
    let _ = kill_process(pid, with);
}

fn spawn(args: &StartArgs, layout: &Layout, node: &Node) -> Result<Child, String> {
    for dir in &node.dirs {
        let made = std::fs::create_dir_all(dir);
        made.map_err(|error| {
            format!("log directory {} cannot be created: {error}", dir.display())
        })?;
    }
    let log = &node.log;
    let errors = OpenOptions::new().append(true).create(true).open(log);
    let errors = errors.map_err(|error| format!("{} cannot be written: {error}", log.display()))?;
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot find the path of this program: {error}"))?;
    let mut command = Command::new(program);
    command.arg("start").args(&args.file);
    for (key, value) in layout.settings(node, &args.overrides)? {
        command.arg("--override").arg(format!("{key}={value}"));
    }
    command.env("CLUSTER_ID", &layout.cluster_id);
    command.env(DAEMON_LOG, log).env(WITH_PARENT, "true");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(errors);
    command.spawn().map_err(|error| format!("cannot start a process: {error}"))
}

/// Waits until a node serves requests, then until it ends. Runs on its own thread.
fn follow(id: u16, mut child: Child, log: &std::path::Path, sender: &UnboundedSender<Event>) {
    let mut urls = http::Urls::new();
    let pipe = child.stdout.take().map(BufReader::new);
    for line in pipe.into_iter().flat_map(|pipe| pipe.lines().map_while(Result::ok)) {
        if line == super::daemon::READY {
            // The receiver may be gone.
            let _ = sender.send(Event::Serves(id, urls));
            break;
        }
        urls.extend(http::told(&line));
    }
    let (ending, why) = match child.wait() {
        Ok(status) if status.success() => (Ending::Clean, "it was stopped".to_owned()),
        Ok(status) => (Ending::Failed, failure_of(status, log)),
        Err(error) => (Ending::Failed, error.to_string()),
    };
    let _ = sender.send(Event::Ended(id, ending, why));
}

/// The exit status of a node, and the last error in its log.
fn failure_of(status: ExitStatus, log: &std::path::Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let last = text.lines().last().unwrap_or_default();
    let message = last.strip_prefix("kalda: ").or_else(|| Some(last.split_once(" ERROR ")?.1));
    match message {
        Some(message) => format!("{status}: {message}"),
        None => status.to_string(),
    }
}
