//! End-to-end tests of consumer groups: the tools and the broker are processes.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::process::{Broker, pause};

/// The first rebalance starts without a delay.
const SETTINGS: [(&str, &str); 1] = [("group.initial.rebalance.delay.ms", "0")];
/// Longer than any step takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The output of a tool.
#[derive(Debug)]
struct Said {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

fn command(broker: &Broker, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(line.split_whitespace());
    command.arg("--bootstrap-server").arg(broker.address.to_string());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn run_with(broker: &Broker, line: &str, input: &str) -> Said {
    let mut child = command(broker, line).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    Said {
        code: output.status.code(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

fn run(broker: &Broker, line: &str) -> Said {
    run_with(broker, line, "")
}

/// The output of a tool that must succeed.
fn output(broker: &Broker, line: &str) -> String {
    let output = run(broker, line);
    assert_eq!(output.code, Some(0), "{line}: {output:?}");
    output.stdout
}

/// The cells of a table, without its header.
fn rows(table: &str) -> Vec<Vec<&str>> {
    let lines = table.lines().filter(|line| !line.is_empty());
    lines.skip(1).map(|line| line.split_whitespace().collect()).collect()
}

fn broker(dir: &Path) -> Broker {
    let logs = dir.join("logs");
    Broker::start(logs.to_str().unwrap(), &dir.join("broker.out"), &SETTINGS)
}

/// Starts a consumer that runs until it is stopped and prints to a file.
fn member(broker: &Broker, output: &Path) -> Child {
    let line = "console-consumer --topic shared --group g --consumer-property session.timeout.ms=6000 --consumer-property heartbeat.interval.ms=500";
    let file = std::fs::File::create(output).unwrap();
    command(broker, line).stdout(file).spawn().unwrap()
}

/// Waits until the members have these numbers of partitions, in any order.
fn await_shares(broker: &Broker, shares: &[&str]) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let output = run(broker, "consumer-groups --describe --group g --members");
        let table = rows(&output.stdout);
        let mut found: Vec<&str> = table.iter().filter_map(|row| row.last().copied()).collect();
        found.sort_unstable();
        if found == shares {
            return;
        }
        assert!(Instant::now() < deadline, "{shares:?} is not reached: {output:?}");
        pause(Duration::from_millis(50));
    }
}

#[test]
fn a_group_continues_at_its_committed_or_reset_offsets() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker(dir.path());
    output(&broker, "topics --create --topic t");
    run_with(&broker, "console-producer --topic t", "one\ntwo\nthree\n");
    let first = "console-consumer --topic t --group g --from-beginning --max-messages 2";
    assert_eq!(output(&broker, first), "one\ntwo\n");
    let described = output(&broker, "consumer-groups --describe --group g");
    assert_eq!(rows(&described), [["g", "t", "0", "2", "3", "1", "-", "-", "-"]]);
    let next = "console-consumer --topic t --group g --max-messages 1";
    assert_eq!(output(&broker, next), "three\n");

    let dry = run(&broker, "consumer-groups --reset-offsets --group g --topic t --to-earliest");
    assert_eq!((dry.code, rows(&dry.stdout)), (Some(0), vec![vec!["g", "t", "0", "0"]]));
    assert!(dry.stderr.starts_with("WARN: No action will be performed"), "{dry:?}");
    let described = output(&broker, "consumer-groups --describe --group g");
    assert_eq!(rows(&described)[0][3], "3");
    let shifted = "consumer-groups --reset-offsets --group g --all-topics --shift-by -2 --execute";
    output(&broker, shifted);
    assert_eq!(output(&broker, next), "two\n");

    assert_eq!(output(&broker, "consumer-groups --list"), "g\n");
    output(&broker, "consumer-groups --delete --group g");
    let gone = run(&broker, "consumer-groups --describe --group g");
    assert_eq!(gone.code, Some(1));
    assert_eq!(
        gone.stdout,
        "\nError: Executing consumer group command failed due to org.apache.kafka.common.errors.GroupIdNotFoundException: Group g not found.\n"
    );
}

#[test]
fn members_divide_partitions_and_take_over_those_of_a_dead_member() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker(dir.path());
    output(&broker, "topics --create --topic shared --partitions 3");
    let (one_said, two_said) = (dir.path().join("one"), dir.path().join("two"));
    let mut one = member(&broker, &one_said);
    await_shares(&broker, &["3"]);
    let mut two = member(&broker, &two_said);
    await_shares(&broker, &["1", "2"]);

    let busy = "consumer-groups --reset-offsets --group g --topic shared --to-latest --execute";
    let refused = run(&broker, busy);
    assert_eq!(refused.code, Some(1));
    assert!(refused.stdout.contains("but the current state is Stable."), "{refused:?}");

    // The killed member does not leave the group. The coordinator removes it when its session
    // expires.
    one.kill().unwrap();
    one.wait().unwrap();
    await_shares(&broker, &["3"]);
    run_with(&broker, "console-producer --topic shared", "after\n");
    let deadline = Instant::now() + TIMEOUT;
    while !std::fs::read_to_string(&two_said).unwrap().contains("after\n") {
        assert!(Instant::now() < deadline, "the survivor reads everything");
        pause(Duration::from_millis(50));
    }

    // The other member gets SIGTERM. It commits and leaves immediately.
    let pid = rustix::process::Pid::from_child(&two);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    two.wait().unwrap();
    let state = output(&broker, "consumer-groups --describe --group g --state");
    assert!(state.contains(" Empty "), "{state}");
    let described = output(&broker, "consumer-groups --describe --group g");
    let lags: Vec<&str> = rows(&described).iter().map(|row| row[5]).collect();
    assert_eq!(lags, ["0", "0", "0"]);
}

#[test]
fn a_member_continues_after_a_restart_of_its_coordinator() {
    let dir = tempfile::tempdir().unwrap();
    let logs = dir.path().join("logs");
    let logs = logs.to_str().unwrap();
    let first = Broker::start(logs, &dir.path().join("first.out"), &SETTINGS);
    output(&first, "topics --create --topic shared --partitions 2");
    let printed = dir.path().join("printed");
    let mut one = member(&first, &printed);
    await_shares(&first, &["2"]);
    let port = first.address.port();
    first.kill();
    let mut second = Broker::spawn_at(port, logs, &dir.path().join("second.out"), &SETTINGS);
    second.wait_until_ready();
    await_shares(&second, &["2"]);
    let deadline = Instant::now() + TIMEOUT;
    let mut count = 0;
    while !std::fs::read_to_string(&printed).unwrap().contains("still here") {
        assert!(Instant::now() < deadline, "the member continues");
        run_with(&second, "console-producer --topic shared", &format!("{count} still here\n"));
        count += 1;
        pause(Duration::from_millis(200));
    }
    one.kill().unwrap();
    one.wait().unwrap();
}

/// The tools with which users measure and test clusters. Their output has Kafka's format.
#[test]
fn performance_and_verifiable_tools_print_what_they_did() {
    let dir = tempfile::tempdir().unwrap();
    let broker = broker(dir.path());
    output(&broker, "topics --create --topic t --partitions 2");
    let produced = output(
        &broker,
        "producer-perf-test --topic t --num-records 900 --record-size 100 --throughput -1 --producer-props acks=1 linger.ms=1",
    );
    assert!(produced.starts_with("900 records sent, "), "{produced}");
    assert!(produced.ends_with(" ms 99.9th.\n"), "{produced}");
    let in_transactions = "producer-perf-test --topic t --num-records 100 --payload-monotonic --throughput 1000 --transactional-id perf";
    assert!(output(&broker, in_transactions).starts_with("100 records sent, "));
    let consumed = output(&broker, "consumer-perf-test --topic t --num-records 1000 --group p");
    assert_eq!(consumed.lines().nth(1).unwrap().split(", ").count(), 10, "{consumed}");
    let latency = "e2e-latency --topic l --num-records 3 --producer-acks all --record-size 10";
    let latency = output(&broker, latency);
    assert!(
        latency.contains("\nAvg latency: ") && latency.contains("\nPercentiles: 50th = "),
        "{latency}"
    );

    let sent = output(&broker, "verifiable-producer --topic v --max-messages 20 --value-prefix 7");
    assert_eq!(sent.matches("\"name\":\"producer_send_success\"").count(), 20, "{sent}");
    assert!(
        sent.contains("\"value\":\"7.19\"") && sent.contains("\"sent\":20,\"acked\":20"),
        "{sent}"
    );
    let read = output(&broker, "verifiable-consumer --topic v --group-id v --max-messages 20");
    let events = [
        "startup_complete",
        "partitions_assigned",
        "records_consumed",
        "offsets_committed",
        "shutdown_complete",
    ];
    for event in events {
        assert!(read.contains(&format!("\"name\":\"{event}\"")), "{event} is missing in {read}");
    }
    let shared = "verifiable-share-consumer --topic v --group-id s --max-messages 20 --offset-reset-strategy earliest";
    assert!(output(&broker, shared).contains("\"name\":\"offsets_acknowledged\",\"count\":20"));
    let rates =
        "share-consumer-perf-test --topic v --group r --num-records 1 --timeout 1 --hide-header";
    assert!(output(&broker, rates).starts_with("WARNING: Exiting before consuming"));
}
