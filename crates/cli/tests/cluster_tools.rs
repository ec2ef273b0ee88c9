//! Runs the cluster tools against three nodes in processes of their own.

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::volumes::eventually;

/// Free ports for three nodes, below the range of outgoing connections.
fn free_ports() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let own = u16::try_from(std::process::id() % 1000).expect("below 1000");
    loop {
        let next = NEXT.fetch_add(1, Ordering::Relaxed);
        let base = 20_000 + (own * 12 + next * 8) % 12_000;
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        if (base..base + 8).all(is_free) {
            return base;
        }
    }
}

fn kalda(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(args).stdin(Stdio::null()).output().expect("the binary runs")
}

/// The output of a tool. The tool must succeed.
fn output(args: &[&str]) -> String {
    let output = kalda(args);
    let text = String::from_utf8(output.stdout).expect("text");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{args:?}: {} {text} {errors}", output.status);
    text
}

/// Three nodes, started with one command.
struct Cluster {
    command: Child,
    events: std::io::Lines<BufReader<ChildStdout>>,
    servers: String,
    base: u16,
    dir: TempDir,
}

impl Cluster {
    fn start() -> Self {
        let (dir, base) = (tempfile::tempdir().expect("a directory"), free_ports());
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.args(["start", "--nodes", "3", "--json", "--base-port", &base.to_string()]);
        command.arg("--override").arg(format!("log.dirs={}", dir.path().display()));
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut command = command.spawn().expect("the binary runs");
        let events = BufReader::new(command.stdout.take().expect("a pipe")).lines();
        let mut cluster = Self { command, events, servers: String::new(), base, dir };
        let ready = cluster.await_event("ready");
        cluster.servers = ready["bootstrapServers"].as_str().expect("servers").to_owned();
        cluster
    }

    fn await_event(&mut self, wanted: &str) -> Value {
        loop {
            let line = self.events.next().expect("the command goes on").expect("a line");
            let event: Value = serde_json::from_str(&line).expect("JSON");
            if event["event"] == wanted {
                return event;
            }
        }
    }

    /// Runs a tool against these brokers.
    fn run(&self, tool: &str, args: &[&str]) -> String {
        let mut line: Vec<&str> = tool.split(' ').collect();
        line.extend(["--bootstrap-server", &self.servers]);
        line.extend(args);
        output(&line)
    }

    fn code(&self, tool: &str, args: &[&str]) -> (Option<i32>, String) {
        let mut line: Vec<&str> = tool.split(' ').collect();
        line.extend(["--bootstrap-server", &self.servers]);
        line.extend(args);
        let output = kalda(&line);
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Sends SIGTERM to one node.
    fn end_node(&self, id: i32) {
        self.signal_node(id, Signal::TERM);
    }

    /// Sends a signal to one node, a child process of the command.
    fn signal_node(&self, id: i32, signal: Signal) {
        let parent = self.command.id();
        let wanted = format!("node.id={id}");
        let pids = std::fs::read_dir("/proc").expect("proc").flatten();
        let is_it = |pid: &i32| {
            let file =
                |name: &str| std::fs::read(format!("/proc/{pid}/{name}")).unwrap_or_default();
            let status = String::from_utf8_lossy(&file("status")).into_owned();
            let is_child = status.lines().any(|line| line == format!("PPid:\t{parent}"));
            is_child
                && file("cmdline").split(|byte| *byte == 0).any(|word| word == wanted.as_bytes())
        };
        let mut pids = pids.filter_map(|it| it.file_name().to_str()?.parse().ok());
        let pid = pids.find(is_it).and_then(Pid::from_raw).expect("the node's process");
        kill_process(pid, signal).expect("it runs");
    }

    fn active_controller(&self) -> i32 {
        let status = self.run("metadata-quorum", &["describe", "--status"]);
        let id = status.lines().find_map(|line| line.strip_prefix("LeaderId:"));
        id.and_then(|id| id.trim().parse().ok()).expect("the id of the leader")
    }

    /// Freezes a node until its partition has another leader, which a probe must have brought about.
    fn freeze_until_fenced(&self, id: i32) {
        let others = [id % 3 + 1, (id + 1) % 3 + 1];
        let replicas = format!("{id}:{}:{}", others[0], others[1]);
        self.run("topics", &["--create", "--topic", "t", "--replica-assignment", &replicas]);
        let others = others.map(|id| format!("localhost:{}", i32::from(self.base) + 2 * (id - 1)));
        let (others, leads) = (others.join(","), format!("Leader: {id}\t"));
        let described = || output(&["topics", "--describe", "--bootstrap-server", &others]);
        // Each broker learns of the topic at its own time.
        for server in others.split(',') {
            let describe = ["topics", "--describe", "--bootstrap-server", server];
            eventually("the new topic", || output(&describe).contains(&leads));
        }
        self.signal_node(id, Signal::STOP);
        while described().contains(&leads) {}
        self.signal_node(id, Signal::CONT);
        // The reason depends on whether the new controller has itself seen the old one fall silent.
        let reasons =
            ["accepts connections but does not respond", "has failed as the active controller"];
        let logs = self.logs();
        let is_logged = |why: &&str| logs.contains(&format!("broker {id} is fenced: it {why}"));
        assert!(reasons.iter().any(is_logged), "{logs}");
    }

    /// What all nodes have logged.
    fn logs(&self) -> String {
        let mut logs = String::new();
        let mut dirs = vec![self.dir.path().to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in std::fs::read_dir(dir).expect("a directory").flatten() {
                let path = entry.path();
                if path.is_dir() {
                    dirs.push(path);
                } else if path.file_name().is_some_and(|name| name == "kalda.log") {
                    logs += &std::fs::read_to_string(path).expect("a log");
                }
            }
        }
        logs
    }

    fn stop(mut self) {
        let pid = Pid::from_child(&self.command);
        kill_process(pid, Signal::TERM).expect("it runs");
        self.await_event("stopped");
        assert!(self.command.wait().expect("the process is a child").success());
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // A failed test leaves the command running. The second signal ends it immediately.
        let pid = Pid::from_child(&self.command);
        if self.command.try_wait().is_ok_and(|ended| ended.is_none()) {
            let _ = kill_process(pid, Signal::TERM);
            let _ = kill_process(pid, Signal::INT);
            let _ = self.command.wait();
        }
    }
}

fn write(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    std::fs::write(&path, text).expect("a file");
    path.display().to_string()
}

#[test]
fn brokers_and_controllers_describe_quorum_features_and_endpoints() {
    let cluster = Cluster::start();
    let status = cluster.run("metadata-quorum describe", &["--status"]);
    assert!(status.starts_with("ClusterId:              "), "{status}");
    assert_eq!(status.lines().count(), 8, "{status}");
    let controller = format!("localhost:{}", cluster.base + 3);
    let table = output(&[
        "metadata-quorum",
        "--bootstrap-controller",
        &controller,
        "describe",
        "--replication",
    ]);
    let statuses: Vec<&str> = table.lines().filter_map(|line| line.split('\t').nth(6)).collect();
    assert_eq!(statuses, ["Status  ", "Leader  ", "Follower", "Follower"], "{table}");
    let endpoints = output(&["cluster", "list-endpoints", "-C", &controller]);
    assert_eq!(endpoints.lines().filter(|line| line.contains("controller")).count(), 3);
    let id = cluster.run("cluster cluster-id", &[]);
    assert_eq!(id, output(&["cluster", "cluster-id", "-C", &controller]));

    let features = ["--feature", "transaction.version=1"];
    let line = cluster.run("features downgrade", &[&features[..], &["--dry-run"]].concat());
    assert_eq!(line, "transaction.version can be downgraded to 1.\n");
    let line = cluster.run("features downgrade", &features);
    assert_eq!(line, "transaction.version was downgraded to 1.\n");
    let described = output(&["features", "--bootstrap-controller", &controller, "describe"]);
    let line = described.lines().find(|line| line.contains("transaction.version"));
    assert!(line.is_some_and(|line| line.contains("FinalizedVersionLevel: 1 ")), "{described}");
    let (code, output) = cluster.code("features upgrade", &["--feature", "nope=1"]);
    assert_eq!(code, Some(1));
    assert!(output.starts_with("Could not upgrade nope to 1. "), "{output}");
    cluster.stop();
}

#[test]
fn own_commands_move_partitions_and_elect_leaders() {
    let cluster = Cluster::start();
    cluster.run("topics", &["--create", "--topic", "t", "--replica-assignment", "1:2,2:3"]);
    let list = |name: &str| cluster.run("partition list --json", &[name]);
    let moved = cluster.run("partition move t:0 --to 3,1 --throttle 10MB", &[]);
    assert!(
        moved.contains("10000000 B/s") && moved.ends_with("The move is complete.\n"),
        "{moved}"
    );
    assert!(!cluster.run("topic describe t", &[]).contains("throttled"));
    assert!(list("t:0").contains(r#""leader":1,"replicas":[3,1]"#), "{}", list("t:0"));
    assert_eq!(cluster.run("partition elect t", &[]), "Elected the leader of t-0.\n");
    cluster.run("partition move t --across 1,2,3 -r 3", &[]);
    assert_eq!(cluster.run("partition sizes t", &[]).lines().count(), 1 + 6);
    assert_eq!(cluster.run("partition list --moving --json", &[]), "[]\n");
    assert!(cluster.run("partition cancel t", &[]).starts_with("None of the specified"));
    assert_eq!(cluster.code("partition move t --to 1,9", &[]).0, Some(1));
    // What an interrupted move leaves.
    cluster.run("topic alter t -c leader.replication.throttled.replicas=0:1", &[]);
    cluster.run("partition move t --to 1,2,3", &[]);
    assert!(!cluster.run("topic describe t", &[]).contains("throttled"));
    cluster.stop();
}

#[test]
fn partitions_are_moved_and_leaders_elected() {
    let cluster = Cluster::start();
    cluster.run("topics", &["--create", "--topic", "t", "--replica-assignment", "1:2,2:3"]);
    let line = format!("kalda topics --bootstrap-server {} --describe --topic ", cluster.servers);
    assert_eq!(output(&["completions", "candidates", "--line", &line]), "t\n");
    let line = format!("kalda consume -b {} -t ", cluster.servers);
    assert_eq!(output(&["completions", "candidates", "--line", &line]), "t\n");
    let plan = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,1]},{"topic":"t","partition":1,"replicas":[3,1]}]}"#;
    let file = write(cluster.dir.path(), "plan.json", plan);
    let file = ["--reassignment-json-file", &file];
    let execute = ["--execute", "--throttle", "10000000"];
    let started = cluster.run("reassign-partitions", &[&execute, &file[..]].concat());
    assert!(started.ends_with("Successfully started partition reassignments for t-0,t-1\n"));
    assert!(started.contains(r#""replicas":[1,2]"#), "the way back is printed: {started}");
    let done = "Reassignment of partition t-1 is completed.";
    let verified =
        cluster.run("reassign-partitions", &[&["--verify", "--wait"], &file[..]].concat());
    assert!(verified.contains(done), "{verified}");
    assert!(verified.ends_with("Clearing topic-level throttles on topic t\n"), "{verified}");
    let listed = cluster.run("reassign-partitions", &["--list"]);
    assert_eq!(listed, "No partition reassignments found.\n");

    let records = ["--num-records", "100", "--record-size", "10", "--throughput", "-1"];
    cluster.run("producer-perf-test", &[&["--topic", "t"], &records[..]].concat());
    let all = ["--topics-include", "t", "--time", "-2", "--report-interval-ms", "-1", "--exit"];
    let compared = cluster.run("replica-verification", &all);
    assert!(compared.contains(": max lag is 0 for partition t-"), "{compared}");

    let one = ["--topic", "t", "--partition", "0", "--election-type", "preferred"];
    let elected = cluster.run("leader-election", &one);
    assert_eq!(elected, "Successfully completed leader election (PREFERRED) for partitions t-0\n");
    let again = cluster.run("leader-election", &one);
    assert_eq!(again, "Valid replica already elected for partitions t-0\n");
    cluster.stop();
}

#[test]
fn a_broker_is_drained_and_goes() {
    let cluster = Cluster::start();
    let create = ["--create", "--topic", "t", "--partitions", "9", "--replication-factor", "2"];
    cluster.run("topics", &create);
    let healthy = cluster.run("cluster health", &[]);
    assert!(healthy.contains("Health:                      healthy\n"), "{healthy}");
    assert!(healthy.contains("3 of 3 up\n"), "{healthy}");

    let drained = cluster.run("broker drain 3", &[]);
    assert!(drained.contains("Broker 3 leads no partitions."), "{drained}");
    let described = cluster.run("topics", &["--describe", "--topic", "t"]);
    assert!(!described.contains("Leader: 3\t"), "{described}");
    assert!(described.contains("3\tIsr"), "it keeps its replicas: {described}");

    for other in ["2", "1"] {
        cluster.run(&format!("broker drain {other}"), &[]);
    }
    for id in ["1", "2", "3"] {
        cluster.run(&format!("broker undrain {id}"), &[]);
    }
    let described = cluster.run("topics", &["--describe", "--topic", "t"]);
    for id in 1..=3 {
        let led = described.matches(&format!("Leader: {id}\t")).count();
        assert_eq!(led, 3, "all lead as much as before: {described}");
    }

    let gone = cluster.run("broker decommission 3", &[]);
    assert!(
        gone.contains("is no longer registered; its process continues as a controller"),
        "{gone}"
    );
    assert!(gone.contains("metadata-quorum --bootstrap-server "), "{gone}");
    let described = cluster.run("topics", &["--describe", "--topic", "t"]);
    let replicas: Vec<&str> =
        described.lines().skip(1).filter_map(|line| line.split('\t').nth(4)).collect();
    assert_eq!(replicas.len(), 9);
    assert!(replicas.iter().all(|text| !text.contains('3')), "{described}");
    let (code, _) = cluster.code("broker decommission 2", &[]);
    assert_eq!(code, Some(1), "one broker cannot hold two replicas");
    cluster.stop();
}

#[test]
fn a_frozen_node_is_fenced_before_its_session_expires() {
    let cluster = Cluster::start();
    let follower = cluster.active_controller() % 3 + 1;
    cluster.freeze_until_fenced(follower);
    cluster.stop();
}

#[test]
fn a_frozen_controller_is_fenced_before_its_session_expires() {
    let cluster = Cluster::start();
    cluster.freeze_until_fenced(cluster.active_controller());
    cluster.stop();
}

#[test]
fn a_frozen_node_follows_a_topic_that_has_left_its_name_to_another() {
    let mut cluster = Cluster::start();
    let frozen = cluster.active_controller() % 3 + 1;
    let others = [frozen % 3 + 1, (frozen + 1) % 3 + 1];
    let replicas = format!("{frozen}:{}:{}", others[0], others[1]);
    let servers = others.map(|id| format!("localhost:{}", i32::from(cluster.base) + 2 * (id - 1)));
    cluster.servers = servers.join(",");
    let lines = cluster.dir.path().join("lines");
    let create = |topic: &str, value: &str| {
        cluster.run("topics", &["--create", "--topic", topic, "--replica-assignment", &replicas]);
        std::fs::write(&lines, value).expect("a file");
        cluster.run("produce", &["-t", topic, "-l", lines.to_str().expect("text")]);
    };
    let is_led_by_frozen = |topic: &str| {
        let (_, described) = cluster.code("topics", &["--describe", "--topic", topic]);
        described.contains(&format!("Leader: {frozen}\t"))
    };
    // The order in which a broker applies changes follows the random ids of the topics.
    let topics = ["a", "b", "c", "d"];
    topics.iter().for_each(|topic| create(topic, "old\n"));
    cluster.signal_node(frozen, Signal::STOP);
    while is_led_by_frozen("a") {}
    for topic in topics {
        cluster.run("topic delete", &[topic]);
        create(topic, "new\n");
        cluster.run("topic undelete", &[topic, "--as", &format!("{topic}-old")]);
    }
    cluster.signal_node(frozen, Signal::CONT);
    for topic in topics {
        for (topic, value) in [(topic.to_owned(), "new\n"), (format!("{topic}-old"), "old\n")] {
            eventually("the election of the thawed node", || {
                cluster.code(
                    "leader-election",
                    &["--election-type", "preferred", "--all-topic-partitions"],
                );
                is_led_by_frozen(&topic)
            });
            assert_eq!(cluster.run("consume", &["-t", &topic, "-e", "-q"]), value);
        }
    }
    assert!(!cluster.logs().contains("-stray"), "{}", cluster.logs());
    cluster.stop();
}

#[test]
fn a_node_in_the_background_reports_what_it_waits_for() {
    let (dir, base) = (tempfile::tempdir().expect("a directory"), free_ports());
    let text = format!(
        "node.id=1\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://localhost:{base},CONTROLLER://localhost:{}\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:{},2@localhost:{},3@localhost:{}\nlog.dirs={}\n",
        base + 1,
        base + 1,
        base + 2,
        base + 3,
        dir.path().join("data").display()
    );
    let config = write(dir.path(), "server.properties", &text);
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(["start", "-daemon", &config]).env("CLUSTER_ID", "MkU3OEVBNTcwNTJENDM2Qg");
    let output = command.stdin(Stdio::null()).output().expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let pid = text.split("process ").nth(1).and_then(|rest| rest.split(',').next());
    let pid = pid.and_then(|pid| Pid::from_raw(pid.parse().ok()?)).expect("its process");
    kill_process(pid, Signal::KILL).expect("it runs");
    assert!(output.status.success(), "{text}");
    assert!(text.contains("It is waiting for a majority of the controllers"), "{text}");
    assert!(text.contains("kalda.log"), "{text}");
}

#[test]
fn health_sets_the_exit_code() {
    let mut cluster = Cluster::start();
    let topic = ["--create", "--topic", "t", "--replica-assignment", "1:2:3,3:1:2"];
    cluster.run("topics", &topic);
    let (code, _) = cluster.code("cluster health", &[]);
    assert_eq!(code, Some(0));
    // One node ends. The command reports it and continues.
    cluster.end_node(3);
    let ended = cluster.await_event("ended");
    assert_eq!((&ended["node"], &ended["left"]), (&3.into(), &2.into()));
    let (code, parsed) = cluster.code("cluster health", &["--json"]);
    let parsed: Value = serde_json::from_str(&parsed).expect("JSON");
    assert_eq!((code, &parsed["health"]), (Some(1), &"degraded".into()), "{parsed}");
    cluster.stop();
    let unreachable = kalda(&["cluster", "health", "-b", &format!("localhost:{}", free_ports())]);
    assert_eq!(unreachable.status.code(), Some(2));
}

/// A node of a quorum with dynamic voters.
struct Node {
    child: Child,
    address: String,
}

impl Node {
    fn config(dir: &Path, id: u16, base: u16) -> String {
        let port = |id: u16| base + 2 * (id - 1);
        let text = format!(
            "node.id={id}\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://localhost:{},CONTROLLER://localhost:{}\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:{},localhost:{}\nlog.dirs={}\n",
            port(id),
            port(id) + 1,
            port(1) + 1,
            port(2) + 1,
            dir.join(id.to_string()).display()
        );
        write(dir, &format!("{id}.properties"), &text)
    }

    fn start(config: &str, base: u16, id: u16) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.args(["start", config]).stdin(Stdio::null()).stdout(Stdio::piped());
        let child = command.spawn().expect("the binary runs");
        Self { child, address: format!("localhost:{}", base + 2 * (id - 1)) }
    }

    fn await_ready(&mut self) {
        let output = self.child.stdout.take().expect("a pipe");
        let mut lines = BufReader::new(output).lines();
        let is_ready = lines.any(|line| line.expect("a line").contains("Kafka Server started"));
        assert!(is_ready, "it ended");
        // Read the rest, because a full pipe would block the node.
        std::thread::spawn(move || lines.count());
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn formatted_controllers_form_a_quorum_that_can_change() {
    let (dir, base) = (tempfile::tempdir().expect("a directory"), free_ports());
    let uuid = || output(&["storage", "random-uuid"]).trim().to_owned();
    let (cluster, ids) = (uuid(), [uuid(), uuid()]);
    let configs: Vec<String> = (1..=3).map(|id| Node::config(dir.path(), id, base)).collect();
    let controllers =
        format!("1@localhost:{}:{},2@localhost:{}:{}", base + 1, ids[0], base + 3, ids[1]);
    for config in &configs[..2] {
        let line = ["storage", "format", "-c", config, "-t", &cluster, "-I", &controllers];
        assert!(output(&line).starts_with("Formatting dynamic metadata voter directory "));
        let again = kalda(&line);
        assert!(String::from_utf8_lossy(&again.stderr).contains("is already formatted."));
        assert!(output(&["storage", "info", "-c", config]).contains(&cluster));
    }
    let third = ["storage", "format", "-c", &configs[2], "-t", &cluster, "-N"];
    assert!(output(&third).starts_with("Formatting metadata directory "));
    let mut nodes: Vec<Node> =
        (1..=3).zip(&configs).map(|(id, config)| Node::start(config, base, id)).collect();
    nodes.iter_mut().for_each(Node::await_ready);
    let address = nodes[0].address.clone();
    let servers = ["--bootstrap-server", &address];
    let voters = || {
        let line = [&["metadata-quorum", "describe", "--json"], &servers[..]].concat();
        let parsed: Value = serde_json::from_str(&output(&line)).expect("JSON");
        let replicas = parsed["replicas"].as_array().expect("a list").clone();
        let votes = |it: &&Value| it["status"] != "Observer";
        let mut ids: Vec<i64> =
            replicas.iter().filter(votes).filter_map(|it| it["id"].as_i64()).collect();
        ids.sort_unstable();
        ids
    };
    assert_eq!(voters(), [1, 2]);
    let check = |tool: &[&str]| {
        let output = kalda(&[tool, &servers[..]].concat());
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (code, text) = check(&["cluster", "health"]);
    assert!(code == Some(1) && text.contains("controller 3 runs, but is not a voter"), "{text}");
    let (_, text) = check(&["doctor"]);
    assert!(text.contains("Controller 3 runs") && text.contains("add-controller"), "{text}");
    let add = ["metadata-quorum", "--command-config", &configs[2], "add-controller"];
    assert!(
        output(&[&add, &servers[..], &["--dry-run"]].concat()).starts_with("DRY RUN of adding ")
    );
    let added = output(&[&add, &servers[..]].concat());
    assert!(added.starts_with("Added controller 3 with directory id "), "{added}");
    assert_eq!(voters(), [1, 2, 3]);
    let remove = ["metadata-quorum", "remove-controller", "-i", "2", "-d", &ids[1]];
    let remove = [&remove, &servers[..]].concat();
    let dry_run = [&remove[..], &["--dry-run"]].concat();
    drop(nodes.pop());
    for line in [&dry_run, &remove] {
        let refused = kalda(line);
        let why = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(!refused.status.success() && why.contains("Silent voters: 3."), "{why}");
    }
    assert_eq!(voters(), [1, 2, 3]);
    nodes.push(Node::start(&configs[2], base, 3));
    nodes[2].await_ready();
    assert!(output(&dry_run).starts_with("DRY RUN of removing "));
    output(&remove);
    assert_eq!(voters(), [1, 3]);
    // A node that has lost its disk, or is new.
    let config = Node::config(dir.path(), 4, base);
    let lost = kalda(&["start", &config]);
    let why = String::from_utf8_lossy(&lost.stderr).into_owned();
    assert!(!lost.status.success(), "{why}");
    assert!(why.contains(&format!("kalda storage format -c {config} -t {cluster} -N")), "{why}");
}
