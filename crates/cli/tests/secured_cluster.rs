//! A protected cluster from `kalda secure`, whose nodes are processes with a loopback address each.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// Longer than any step takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

struct Cluster {
    dir: TempDir,
    nodes: Vec<Child>,
    /// More lines for the file of each node.
    settings: String,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // It may have ended.
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

/// An address of this process only, so that tests can use the same ports at the same time.
fn host(number: u8) -> String {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{}.{}.{number}", high.max(1), low)
}

fn kalda(args: &[&str]) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_kalda")).args(args).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

impl Cluster {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), nodes: Vec::new(), settings: String::new() }
    }

    fn path(&self, file: &str) -> String {
        self.dir.path().join(file).display().to_string()
    }

    /// Creates the files of a host, and starts it with the command that the tool prints.
    fn add(&mut self, host: &str) {
        let (dir, data) = (self.path(""), self.path(&format!("data-{host}")));
        let (_, printed) = kalda(&["secure", "--dir", &dir, "--hosts", host, "--data-dir", &data]);
        let file = self.path(&format!("{host}.properties"));
        listen_at(Path::new(&file), host, &self.settings);
        let line = printed.lines().find(|line| line.starts_with("2. ")).unwrap();
        let (_, commands) = line.split_once(": kalda ").unwrap();
        let start = match commands.split_once(" && kalda ") {
            Some((format, start)) => {
                let (is_formatted, text) = kalda(&format.split(' ').collect::<Vec<_>>());
                assert!(is_formatted, "{format}: {text}");
                start
            }
            None => commands,
        };
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command.args(start.split(' '));
        self.serve(command);
    }

    /// Starts a node, and waits until it serves.
    fn serve(&mut self, mut command: Command) {
        let mut node = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
        self.nodes.push(node);
        let serves = lines.find(|line| line.as_ref().unwrap().contains("Kafka Server started"));
        assert!(serves.is_some(), "{command:?} ended");
        // The node must be able to write its log.
        std::thread::spawn(move || lines.for_each(drop));
    }

    /// Runs a tool as the administrator. The words of `command` have no blanks.
    fn tool(&self, server: &str, command: &str) -> String {
        let (server, login) = (format!("{server}:9092"), self.path("client.properties"));
        let options = ["--bootstrap-server", &server, "--command-config", &login];
        let words: Vec<&str> = command.split(' ').collect();
        kalda(&[&words[..], &options].concat()).1
    }

    /// Repeats a command until its output is as expected.
    fn until(&self, server: &str, command: &str, is_expected: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let printed = self.tool(server, command);
            if is_expected(&printed) {
                return;
            }
            assert!(Instant::now() < deadline, "{command}: {printed}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Lets a node listen at its own address only.
fn listen_at(file: &Path, host: &str, settings: &str) {
    let text = std::fs::read_to_string(file).unwrap();
    let text = text.replace("://:", &format!("://{host}:"));
    std::fs::write(file, format!("{text}metrics.listener=https://{host}:9404\n{settings}"))
        .unwrap();
}

#[test]
fn a_new_host_joins_the_running_cluster_with_one_command() {
    let mut cluster = Cluster::new();
    let (first, second) = (host(1), host(2));
    cluster.add(&first);
    cluster.add(&second);
    cluster.until(&first, "metadata-quorum describe --status", |status| {
        let voters = status.lines().find(|line| line.starts_with("CurrentVoters:"));
        voters.is_some_and(|line| line.matches("\"id\"").count() == 2)
    });
}

#[test]
fn the_administrator_is_a_user_and_doctor_finds_a_node_with_other_settings() {
    let mut cluster = Cluster::new();
    let first = host(6);
    cluster.add(&first);
    cluster.settings = "log.retention.hours=1\n".to_owned();
    cluster.add(&host(7));
    let finding = "The brokers differ in log.retention.hours: 1 on 2; 168 on 1.";
    cluster.until(&first, "doctor", |printed| printed.contains(finding));
    assert!(cluster.tool(&first, "user list").contains("admin"));
    std::fs::write(cluster.path("new"), "another-password").unwrap();
    let alter = format!("user alter admin --password-file {}", cluster.path("new"));
    assert!(cluster.tool(&first, &alter).contains("Changed the password"));
    cluster.until(&first, "topic list", |printed| printed.contains("invalid credentials"));
}

#[test]
fn a_tiered_topic_waits_for_its_store_and_is_then_read_by_both_kinds_of_groups() {
    let mut cluster = Cluster::new();
    let (store, first) = (cluster.path("store"), host(3));
    cluster.settings = format!(
        "remote.log.storage.system.enable=true\nrsm.config.storage.url=file://{store}\n\
         rlmm.config.remote.log.metadata.topic.num.partitions=4\nlog.initial.task.delay.ms=0\n\
         remote.log.manager.task.interval.ms=100\nlog.retention.check.interval.ms=100\n"
    );
    cluster.add(&first);
    cluster.add(&host(4));
    let create = "topics --create --topic t --replication-factor 2 --config local.retention.ms=1 \
        --config remote.storage.enable=true";
    cluster.until(&first, create, |printed| printed.contains("Created"));
    let fill = "producer-perf-test --topic t --num-records 50 --record-size 9 --throughput -1";
    assert!(cluster.tool(&first, fill).contains("50 records sent"));
    cluster.until(&first, "doctor", |printed| printed.contains("cannot copy 1 tiered partition"));

    std::fs::create_dir(store).unwrap();
    let local_start = "get-offsets --topic t --time earliest-local";
    cluster.until(&first, local_start, |printed| printed.trim() == "t:0:50");
    cluster.until(&first, "doctor", |printed| !printed.contains("tiered"));
    cluster.tool(&first, "configs --alter --group q --add-config share.auto.offset.reset=earliest");
    for reader in ["console-consumer --from-beginning", "console-share-consumer --group q"] {
        let read = format!("{reader} --topic t --max-messages 50 --timeout-ms 60000");
        let printed = cluster.tool(&first, &read);
        assert!(printed.contains("Processed a total of 50 messages"), "{reader}: {printed}");
    }
}

/// Such a node has no account for connections to itself.
#[test]
fn a_single_node_makes_backups_writes_tables_and_finishes_erasures() {
    let (mut cluster, host) = (Cluster::new(), host(5));
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.current_dir(cluster.dir.path()).args(["start", "--secure"]);
    for setting in [&format!("listeners=CLIENT://{host}:9092"), "metrics.listener="] {
        command.args(["--override", setting]);
    }
    cluster.serve(command);
    // The certificate is for localhost.
    let login = std::fs::read_to_string(cluster.path("kalda-secure/client.properties")).unwrap();
    let login = login + "\nssl.endpoint.identification.algorithm=\n";
    std::fs::write(cluster.path("client.properties"), login).unwrap();

    cluster.tool(&host, "topics --create --topic t --config iceberg.mode=bytes");
    cluster.until(&host, "jobs", |printed| printed.contains("has all records"));
    let backups = cluster.path("backups");
    std::fs::create_dir(&backups).unwrap();
    cluster.tool(&host, &format!("backup --to file://{backups} --schedule 1h"));
    cluster.until(&host, "backup status", |printed| printed.contains("The newest is backup 1"));
    let fill = "producer-perf-test --topic t --num-records 1 --record-size 9 --throughput -1";
    assert!(cluster.tool(&host, fill).contains("1 records sent"));
    cluster.tool(&host, "topic erase t --partition 0 --offset 0 --timeout 0");
    cluster.until(&host, "jobs", |printed| printed.contains("--resume` prints the report"));
}
