//! Commands that the documentation, `doctor` and error messages recommend, on a single node with
//! its defaults.

use std::io::{BufRead as _, BufReader};
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Output, Stdio};

use crate::process::Broker;

fn kalda(broker: &Broker, tool: &str, args: &str) -> Output {
    let server = broker.address.to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.arg(tool).args(args.split(' ')).args(["--bootstrap-server", &server]);
    command.stdin(Stdio::null()).output().expect("the binary runs")
}

/// The output of a tool, which must succeed.
fn succeeds(broker: &Broker, tool: &str, args: &str) -> String {
    let Output { status, stdout, stderr } = kalda(broker, tool, args);
    let text = String::from_utf8_lossy(&stdout).into_owned();
    let errors = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{tool} {args}: {status} {text} {errors}");
    text
}

/// The voters become records, although the node has no listener for controllers.
#[test]
fn all_features_can_be_upgraded() {
    let dir = tempfile::tempdir().unwrap();
    let (data, log) = (dir.path().join("data"), dir.path().join("log"));
    let data = data.display().to_string();
    let broker = Broker::start(&data, &log, &[]);
    let upgraded = succeeds(&broker, "features", "upgrade --release-version 4.4");
    assert!(upgraded.contains("kraft.version was upgraded to 1."), "{upgraded}");
    broker.stop();
    let broker = Broker::start(&data, &log, &[]);
    let status = succeeds(&broker, "metadata-quorum", "describe --status");
    assert!(status.contains("\"directoryId\""), "the voter is a record: {status}");
    succeeds(&broker, "cluster", "health");
    let busiest = succeeds(&broker, "top", "--views 1 --interval 1");
    assert!(busiest.starts_with("TOPIC"), "{busiest}");
    broker.stop();
}

#[test]
fn a_refused_upgrade_has_one_reason() {
    let dir = tempfile::tempdir().unwrap();
    let (data, log) = (dir.path().join("data"), dir.path().join("log"));
    let broker = Broker::start(&data.display().to_string(), &log, &[]);
    let arguments = "upgrade --feature share.version=99 --feature group.version=1";
    let refused = kalda(&broker, "features", arguments);
    let text = String::from_utf8(refused.stdout).unwrap();
    assert_eq!(refused.status.code(), Some(1), "{text}");
    assert_eq!(text.matches("Invalid update version 99").count(), 1, "{text}");
    assert!(text.starts_with("Could not upgrade group.version to 1.\n"), "{text}");
    broker.stop();
}

#[test]
fn the_only_broker_cannot_be_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (data, log) = (dir.path().join("data"), dir.path().join("log"));
    let broker = Broker::start(&data.display().to_string(), &log, &[]);
    let refused = kalda(&broker, "broker", "decommission 1");
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains("no other broker is up"), "{error}");
    succeeds(&broker, "topics", "--create --topic t");
    broker.stop();
}

/// Nothing is left, also if the program that started the cluster is killed: the pipe closes then.
#[test]
fn a_temporary_cluster_ends_with_its_standard_input() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(["start", "--temporary", "--until-stdin-closes", "--json"]);
    command.env("TMPDIR", dir.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let ready = lines.find(|line| line.as_ref().unwrap().contains("\"ready\"")).unwrap().unwrap();
    let (_, address) = ready.split_once("\"bootstrapServers\":\"").unwrap();
    let address = address.split('"').next().unwrap().parse().unwrap();
    crate::client::Client::connect(address).create("t", 1, &[]);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    drop(child.stdin.take());
    assert!(child.wait().unwrap().success());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn systemd_knows_when_the_node_serves_and_stops() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    let port = crate::process::free_port();
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
    let data = format!("log.dirs={}", dir.path().join("data").display());
    command.args(["start", "--override", &listeners, "--override", &data]);
    command.env("NOTIFY_SOCKET", &path);
    let address = (std::net::Ipv4Addr::LOCALHOST, port).into();
    let mut broker = Broker::run(command, address, &dir.path().join("log"));
    let hear = || {
        let mut buffer = [0; 200];
        let length = socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    // A slow machine may get messages about the start first.
    while !hear().starts_with("READY=1\n") {}
    broker.wait_until_ready();
    broker.signal(rustix::process::Signal::TERM);
    assert!(hear().starts_with("STOPPING=1\n"));
    assert!(broker.wait().status.success());
}

/// Starts the node of the images with these variables, and its data in `home`.
fn container(home: &std::path::Path, variables: &[(&str, &str)]) -> Broker {
    let address = ([127, 0, 0, 1], crate::process::free_port()).into();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(["container", "start"]).envs(variables.iter().copied());
    command.env("KAFKA_LOG_DIRS", home.join("data"));
    command.env("KAFKA_LISTENERS", format!("PLAINTEXT://{address}"));
    Broker::run(command, address, &home.join("log"))
}

#[test]
fn a_second_broker_of_zookeeper_begins_no_cluster_but_keeps_one() {
    let home = tempfile::tempdir().unwrap();
    let variables = [("KAFKA_BROKER_ID_COMMAND", "echo 2"), ("KAFKA_ZOOKEEPER_CONNECT", "z:2181")];
    let ended = container(home.path(), &variables).wait();
    assert!(!ended.status.success() && ended.output.contains("a cluster of its own"), "{ended:?}");
    for count in [1, 2] {
        let mut broker = container(home.path(), &variables[..count]);
        broker.wait_until_ready();
        let output = broker.stop().output;
        assert_eq!(output.contains("suggests several brokers"), count == 2, "{output}");
    }
}

#[test]
fn the_cluster_id_of_the_disk_can_win() {
    let home = tempfile::tempdir().unwrap();
    let (old, new) = ("4L6g3nShT-eMCtK--X86sw", "JEXY6aqzQY-32P5TStzaFg");
    for id in [old, new] {
        let variables = [("CLUSTER_ID", id), ("KALDA_KEEP_CLUSTER_ID", "true")];
        let mut broker = container(home.path(), &variables);
        broker.wait_until_ready();
        assert!(succeeds(&broker, "cluster", "cluster-id").contains(old));
        let output = broker.stop().output;
        assert!(output.contains(":9404 and KAFKA_CONSOLE_ACCESS=network"), "{output}");
    }
    let ended = container(home.path(), &[("CLUSTER_ID", new)]).wait();
    assert!(ended.output.contains(&format!("set CLUSTER_ID to {old}")), "{ended:?}");
}

#[test]
fn stop_with_a_directory_leaves_other_nodes_running() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    let [first, second] = ["a", "ab"].map(|name| {
        Broker::start(path(name).to_str().unwrap(), &path(&format!("{name}.log")), &[])
    });
    let mut stop = Command::new(env!("CARGO_BIN_EXE_kalda"));
    assert!(stop.args(["stop", "--dir", "a"]).current_dir(&home).status().unwrap().success());
    assert!(first.wait().status.success());
    second.client().create("t", 1, &[]);
}

#[test]
fn stop_finds_a_node_that_runs_under_another_file_name() {
    let home = tempfile::tempdir().unwrap();
    let (program, port) = (home.path().join("kalda-new"), crate::process::free_port());
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_kalda"), &program).unwrap();
    let run = |args: &[&str]| {
        let mut command = Command::new(&program);
        command.args(args).current_dir(&home);
        command
    };
    let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port}");
    let start = run(&[
        "start",
        "--override",
        &listeners,
        "--override",
        "log.dirs=a",
        "--override",
        "metrics.listener=",
    ]);
    let mut broker = Broker::run(start, ([127, 0, 0, 1], port).into(), &home.path().join("log"));
    broker.wait_until_ready();
    assert!(run(&["stop", "--dir", "a"]).status().unwrap().success());
    assert!(broker.wait().status.success());
}

#[test]
fn a_misspelt_value_that_decides_about_rights_stops_the_start() {
    let home = tempfile::tempdir().unwrap();
    let settings = [crate::nouns::OPEN_AUTHORIZER[0], ("allow.everyone.if.no.acl.found", "flase")];
    let data = home.path().join("data");
    let ended = Broker::spawn(data.to_str().unwrap(), &home.path().join("log"), &settings).wait();
    assert!(ended.output.contains("is true or false, not `flase`"), "{ended:?}");
}
