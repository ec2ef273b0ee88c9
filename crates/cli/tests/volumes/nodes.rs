//! Nodes whose volumes a test can empty, copy and put back.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::process::{Broker, Ended, free_port, pause};

pub(super) const BOTH: &str = "broker,controller";
pub(super) const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(90);

/// Node 1 has the files `1.properties` and `1.log`, and the volumes `1a`, `1b` and so on.
pub(super) struct Nodes {
    running: BTreeMap<usize, Broker>,
    home: TempDir,
    /// The ports of the brokers.
    ports: BTreeMap<usize, u16>,
    pub(super) cluster_id: &'static str,
}

/// The result of a tool.
#[derive(Debug)]
pub(super) struct Said {
    pub(super) is_ok: bool,
    pub(super) text: String,
}

impl Nodes {
    /// `volumes` has a letter for each log directory of a node.
    pub(super) fn new(roles: &[&str], volumes: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let ports_of = |role| {
            let ids = (1..).zip(roles).filter(|(_, own)| own.contains(role));
            ids.map(|(id, _)| (id, free_port())).collect::<BTreeMap<usize, _>>()
        };
        let (ports, voters) = (ports_of("broker"), ports_of("controller"));
        let named =
            Vec::from_iter(voters.iter().map(|(id, port)| format!("{id}@127.0.0.1:{port}")));
        for (id, roles) in (1..).zip(roles) {
            let listeners = [("PLAINTEXT", ports.get(&id)), ("CONTROLLER", voters.get(&id))];
            let listeners = listeners
                .into_iter()
                .filter_map(|(name, port)| Some(format!("{name}://127.0.0.1:{}", port?)));
            let dirs = volumes.chars().map(|it| format!("{}/{id}{it}", home.path().display()));
            let lines = [
                format!(
                    "node.id={id}\nprocess.roles={roles}\ncontroller.listener.names=CONTROLLER"
                ),
                format!("listeners={}", Vec::from_iter(listeners).join(",")),
                format!("controller.quorum.voters={}", named.join(",")),
                format!("log.dirs={}", Vec::from_iter(dirs).join(",")),
                "auto.create.topics.enable=false\nmetrics.listener=".to_owned(),
            ];
            fs::write(home.path().join(format!("{id}.properties")), lines.join("\n")).unwrap();
        }
        Self { running: BTreeMap::new(), home, ports, cluster_id: CLUSTER_ID }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(super) fn spawn(&self, id: usize) -> Broker {
        let mut command = self.command(&format!("start {id}.properties"));
        command.env("CLUSTER_ID", self.cluster_id);
        let address = ([127, 0, 0, 1], self.ports.get(&id).copied().unwrap_or(0)).into();
        Broker::run(command, address, &self.path(&format!("{id}.log")))
    }

    /// Starts nodes, and waits until their brokers serve.
    pub(super) fn start(&mut self, ids: &[usize]) {
        for id in ids {
            self.running.insert(*id, self.spawn(*id));
        }
        for id in ids.iter().filter(|id| self.ports.contains_key(id)) {
            self.running.get_mut(id).unwrap().wait_until_ready();
        }
    }

    pub(super) fn stop(&mut self, ids: &[usize]) {
        ids.iter().for_each(|id| drop(self.running.remove(id).unwrap().stop()));
    }

    pub(super) fn kill(&mut self, ids: &[usize]) {
        ids.iter().for_each(|id| drop(self.running.remove(id)));
    }

    pub(super) fn wait(&mut self, id: usize) -> Ended {
        self.running.remove(&id).unwrap().wait()
    }

    /// Moves a volume, in the place of whatever is there.
    pub(super) fn rename(&self, from: &str, to: &str) {
        let _nothing_there = fs::remove_dir_all(self.path(to));
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    /// Copies a volume of a running node.
    pub(super) fn snapshot(&self, id: usize, to: &str) {
        self.running[&id].signal(rustix::process::Signal::STOP);
        eventually("a copy", || {
            let paths = [self.path(&format!("{id}a")), self.path(to)];
            Command::new("cp").arg("-aT").args(paths).status().unwrap().success()
        });
        self.running[&id].signal(rustix::process::Signal::CONT);
    }

    /// The brokers that run.
    pub(super) fn servers(&self) -> String {
        let ports = self.running.keys().filter_map(|id| self.ports.get(id));
        Vec::from_iter(ports.map(|port| format!("127.0.0.1:{port}"))).join(",")
    }

    pub(super) fn kalda(&self, line: &str, input: &str) -> Said {
        let mut command = self.command(line);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        Said { is_ok: output.status.success(), text }
    }

    /// Runs a tool against the brokers.
    pub(super) fn try_tool(&self, line: &str) -> Said {
        self.kalda(&format!("{line} --bootstrap-server {}", self.servers()), "")
    }

    pub(super) fn tool(&self, line: &str) -> String {
        let said = self.try_tool(line);
        assert!(said.is_ok, "{line}: {}", said.text);
        said.text
    }

    /// Writes a record to the topic `t` for each key.
    pub(super) fn write(&self, keys: &str) {
        let input = String::from_iter(keys.chars().map(|key| format!("{key}\t={key}\n")));
        let line = "console-producer --topic t --property parse.key=true --bootstrap-server";
        let said = self.kalda(&format!("{line} {}", self.servers()), &input);
        assert!(said.is_ok, "{}", said.text);
    }

    /// The keys of all records in `t`, sorted.
    pub(super) fn read(&self) -> String {
        let text = self.try_tool("consume t -e").text;
        let mut keys = Vec::from_iter(text.lines().filter_map(|it| it.strip_prefix('=')));
        keys.sort_unstable();
        keys.concat()
    }

    /// Waits until the cluster is healthy and serves exactly these records.
    pub(super) fn expect(&self, keys: &str) {
        eventually("a healthy cluster", || self.try_tool("cluster health").is_ok);
        eventually(keys, || self.read() == keys);
    }

    pub(super) fn await_text(&self, file: &str, text: &str) {
        eventually(text, || fs::read_to_string(self.path(file)).is_ok_and(|it| it.contains(text)));
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.current_dir(self.home.path()).args(line.split(' '));
        command
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        let logs = (1..).map_while(|id| fs::read_to_string(self.path(&format!("{id}.log"))).ok());
        logs.filter(|_| std::thread::panicking()).for_each(|log| println!("{log}"));
    }
}

pub(crate) fn eventually(what: &str, is_done: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < PATIENCE, "waited too long for {what}");
        pause(Duration::from_millis(200));
    }
}
