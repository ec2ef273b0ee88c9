//! Operator errors and disk failures. Each time, one line of output says what is wrong and what to
//! do, and no acknowledged record is lost. If the broker cannot continue, it exits with code 1.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use tempfile::TempDir;

use crate::client::batch;
use crate::process::{Broker, Ended, check_logs, free_port, pause};

/// A directory for log directories and for the output of processes.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The value of `log.dirs` for these names.
    fn dirs(&self, names: &[&str]) -> String {
        let paths = names.iter().map(|name| self.path(name).display().to_string());
        paths.collect::<Vec<_>>().join(",")
    }

    fn start(&self, names: &[&str]) -> Broker {
        Broker::start(&self.dirs(names), &self.path("output"), &[])
    }

    /// Starts a broker that must fail.
    fn fail(&self, names: &[&str]) -> Ended {
        self.fail_with(names, &[])
    }

    fn fail_with(&self, names: &[&str], settings: &[(&str, &str)]) -> Ended {
        let start = |log| Broker::spawn(&self.dirs(names), &self.path(log), settings).wait();
        // A supervisor starts the broker again.
        let (first, second) = (start("failed"), start("failed-again"));
        assert_eq!(first.status, second.status, "{second:?}");
        first
    }

    /// Creates a topic with ten records in directory `a`, and stops cleanly.
    fn fill(&self) {
        let broker = self.start(&["a"]);
        let mut client = broker.client();
        client.create("t", 1, &[]);
        for n in 0..10 {
            client.produce_ok("t", 0, batch([format!("{n}")]));
        }
        drop(client);
        assert!(broker.stop().status.success());
    }

    /// Starts with `a` and checks the ten records.
    fn assert_whole(&self) {
        let broker = self.start(&["a"]);
        let read = broker.client().read_all("t", 0, 0);
        let values: Vec<_> = read.iter().map(|one| String::from_utf8_lossy(&one.value)).collect();
        assert_eq!(values, (0..10).map(|n| n.to_string()).collect::<Vec<_>>());
        assert!(broker.stop().status.success());
    }
}

/// Waits up to 30 s for a change in another process.
fn eventually(mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !is_done() {
        assert!(Instant::now() < deadline, "it takes too long");
        pause(Duration::from_millis(20));
    }
}

/// A small file system in memory. Unmounted when dropped.
struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts the file system. Panics if the machine does not allow it, so that the test does not
    /// pass without it.
    fn mount(at: PathBuf, size: &str) -> Self {
        fs::create_dir_all(&at).unwrap();
        mount(&["-t", "tmpfs", "-o", &format!("size={size},mode=0755"), "tmpfs"], &at);
        Self(at)
    }

    fn remount(&self, option: &str) {
        mount(&["-o", &format!("remount,{option}")], &self.0);
    }

    /// Leaves no free space.
    fn fill_up(&self) {
        use std::io::Write as _;
        let mut file = fs::File::create(self.0.join("ballast")).unwrap();
        while file.write_all(&[0; 4096]).is_ok() {}
    }

    fn free(&self) {
        fs::remove_file(self.0.join("ballast")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}

fn mount(options: &[&str], at: &Path) {
    let output = Command::new("mount").args(options).arg(at).output().unwrap();
    assert!(
        output.status.success(),
        "this test needs a small file system and may not mount one: {}. Run it as root, or with `unshare --map-root-user --mount cargo test … -- --ignored`",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_full_disk_rejects_writes_until_there_is_space_and_loses_nothing_acknowledged() {
    fill_the_disk(Fills::WithinSegment);
    fill_the_disk(Fills::AtRoll);
}

#[derive(PartialEq)]
enum Fills {
    WithinSegment,
    AtRoll,
}

fn fill_the_disk(fills: Fills) {
    let home = Home::new();
    let disk = SmallDisk::mount(home.path("a"), "8m");
    // Without a minimum of free space, so that a write fails.
    let unguarded = [("log.dir.free.bytes.min", "0")];
    let broker = Broker::start(&home.dirs(&["a"]), &home.path("output"), &unguarded);
    let mut client = broker.client();
    let segment_bytes = if fills == Fills::AtRoll { "1048576" } else { "1500000" };
    client.create("t", 2, &[("segment.bytes", segment_bytes), ("retention.ms", "-1")]);
    let mut acknowledged = [0_i64; 2];
    let refused = 'full: loop {
        for index in 0..2 {
            let value = format!("{:060000}", acknowledged[index as usize]);
            let result = client.produce("t", index, batch([value]));
            if result.error_code != 0 {
                break 'full result.error_code;
            }
            assert_eq!(result.base_offset, acknowledged[index as usize]);
            acknowledged[index as usize] += 1;
        }
    };
    assert_eq!(refused, ErrorCode::KafkaStorageError.code());
    assert!(acknowledged.iter().sum::<i64>() > 50, "{acknowledged:?}");
    let check = |client: &mut crate::client::Client| {
        for (index, acknowledged) in (0..2).zip(acknowledged) {
            let read = client.read_all("t", index, 0);
            assert!(read.len() as i64 >= acknowledged, "{} of {acknowledged}", read.len());
            for (record, n) in read.iter().take(acknowledged as usize).zip(0..) {
                assert_eq!(record.value, format!("{n:060000}").into_bytes());
            }
        }
    };
    check(&mut client);
    // Existing records can be read all the time. With more space, writes succeed again.
    disk.remount("size=32m");
    for index in 0..2 {
        if fills == Fills::AtRoll {
            // The flusher's next attempt writes the new segment.
            eventually(|| client.produce("t", index, batch(["b"])).error_code == 0);
        }
        client.produce_ok("t", index, batch(["on it goes"]));
    }
    client.create("new", 1, &[]);
    client.produce_ok("new", 0, batch(["a decision of the controller"]));
    drop(client);
    let ended = broker.stop();
    assert!(ended.status.success(), "{ended:?}");
    assert_eq!(ended.errors(), Vec::<&str>::new());
    assert_eq!(ended.output.matches("is short of disk space").count(), 1, "{ended:?}");
    let broker = home.start(&["a"]);
    check(&mut broker.client());
    assert!(broker.stop().status.success());
    assert!(check_logs(&home.path("a")) > 50);
}

/// The producer is faster than the regular looks at the free space. Two directories share the disk.
#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_fast_producer_leaves_the_minimum_of_free_space() {
    let home = Home::new();
    let _disk = SmallDisk::mount(home.path("disk"), "8m");
    let guarded = [("log.dir.free.bytes.min", "1048576")];
    let broker = Broker::start(&home.dirs(&["disk/a", "disk/b"]), &home.path("output"), &guarded);
    let mut client = broker.client();
    client.create("t", 2, &[("retention.ms", "-1")]);
    let errors = (0..).map(|n| client.produce("t", n % 2, batch([vec![b'x'; 100_000]])).error_code);
    let accepted = errors.take_while(|error| *error == 0).count();
    assert!((60..=74).contains(&accepted), "{accepted} records fill 7 MiB");
    client.create("new", 1, &[]);
    drop(client);
    let ended = broker.stop();
    assert!(ended.status.success(), "{ended:?}");
    assert!(!ended.output.contains("No space left on device"), "{ended:?}");
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_disk_that_is_full_before_the_first_start_is_reported() {
    let home = Home::new();
    let disk = SmallDisk::mount(home.path("a"), "1m");
    disk.fill_up();
    let path = home.path("a").display().to_string();
    home.fail(&["a"]).assert_failed_saying(&[&path, "full", "free space"]);
    disk.free();
    assert!(home.start(&["a"]).stop().status.success());
}

/// Another program fills the disk while the node is down. It must still be possible to delete a topic.
#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_node_starts_on_a_full_disk_and_a_deletion_frees_it() {
    let home = Home::new();
    let disk = SmallDisk::mount(home.path("a"), "96m");
    // Each check of the retention renews the reserve.
    let eager = [("log.retention.check.interval.ms", "1000"), ("log.dir.free.bytes.min", "20%")];
    let start = |output: &str| Broker::start(&home.dirs(&["a"]), &home.path(output), &eager);
    let broker = start("first");
    let mut client = broker.client();
    let kept = ("retention.ms", "-1");
    client.create("large", 1, &[("file.delete.delay.ms", "0"), kept]);
    client.create("t", 1, &[kept]);
    for _ in 0..30 {
        client.produce_ok("large", 0, batch([vec![b'x'; 900_000]]));
    }
    client.produce_ok("t", 0, batch(["before"]));
    let reserve = home.path("a/kalda-reserve");
    eventually(|| reserve.exists());
    drop(client);
    assert!(broker.stop().status.success());
    for _ in 0..2 {
        disk.fill_up();
        let broker = start("second");
        assert!(!reserve.exists());
        let mut client = broker.client();
        assert_eq!(client.read_all("t", 0, 0).len(), 1);
        let refused = client.produce("t", 0, batch(["too much"])).error_code;
        assert_eq!(refused, ErrorCode::KafkaStorageError.code());
        disk.free();
        eventually(|| reserve.exists());
        drop(client);
        assert!(broker.stop().status.success());
    }
    disk.fill_up();
    let broker = start("third");
    let mut client = broker.client();
    let large = DeleteTopicState { name: Some("large".into()), ..DeleteTopicState::default() };
    let delete = DeleteTopicsRequest { topics: vec![large], ..DeleteTopicsRequest::default() };
    assert_eq!(client.call(6, &delete).responses[0].error_code, 0);
    eventually(|| client.produce("t", 0, batch(["after"])).error_code == 0);
    drop(client);
    assert!(broker.stop().status.success());
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_disk_may_fill_up_while_a_new_broker_waits_for_its_controller() {
    for metadata in ["a", "b"] {
        let home = Home::new();
        let disk = SmallDisk::mount(home.path("a"), "128m");
        let (port, controller) = (free_port(), free_port());
        let run = |name: &str, own: &str| {
            let (file, dir) = (home.path(&format!("{name}.properties")), home.dirs(&[name]));
            let quorum = format!(
                "controller.quorum.voters=1@127.0.0.1:{controller}\ncontroller.listener.names=CONTROLLER"
            );
            fs::write(&file, format!("log.dirs={dir}\n{quorum}\n{own}")).unwrap();
            let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
            command.arg("start").arg(file).env("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw");
            Broker::run(command, ([127, 0, 0, 1], port).into(), &home.path(&format!("{name}.log")))
        };
        let own = format!(
            "listeners=PLAINTEXT://127.0.0.1:{port}\nmetadata.log.dir={}",
            home.dirs(&[metadata])
        );
        let mut broker = run("a", &format!("node.id=2\nprocess.roles=broker\n{own}"));
        eventually(|| fs::read_to_string(home.path("a.log")).unwrap().contains("waiting for"));
        disk.fill_up();
        let own = format!("listeners=CONTROLLER://127.0.0.1:{controller}");
        let _controller = run("c", &format!("node.id=1\nprocess.roles=controller\n{own}"));
        broker.wait_until_ready();
        let ended = broker.stop();
        assert!(ended.status.success() && ended.errors().is_empty(), "{ended:?}");
    }
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn one_full_disk_of_two_rejects_only_writes_to_its_own_partitions() {
    let home = Home::new();
    let disk = SmallDisk::mount(home.path("b"), "4m");
    let broker = home.start(&["a", "b"]);
    let mut client = broker.client();
    // The batches have old timestamps, and a slow run meets the check of the retention.
    client.create("t", 2, &[("retention.ms", "-1")]);
    let (mut on_full, mut on_free) = (None, 0);
    for _ in 0..100 {
        for index in 0..2 {
            let produced = client.produce("t", index, batch([vec![b'x'; 60_000]]));
            match produced.error_code {
                0 => on_free += 1,
                code if code == ErrorCode::KafkaStorageError.code() => on_full = Some(index),
                code => panic!("{code}"),
            }
        }
    }
    let full = on_full.unwrap();
    assert!(on_free > 100);
    assert!(client.read_all("t", full, 0).len() > 30, "existing records can still be read");
    assert_eq!(client.read_all("t", 1 - full, 0).len(), 100);
    client.create("more", 3, &[]);
    for index in 0..3 {
        client.produce_ok("more", index, batch(["x"]));
    }
    disk.remount("size=16m");
    client.produce_ok("t", full, batch(["there is room again"]));
    drop(client);
    let ended = broker.stop();
    assert!(ended.status.success(), "{ended:?}");
    assert_eq!(ended.errors(), Vec::<&str>::new());
}

/// More partitions and clients than the limit of open files allows.
#[test]
fn partitions_and_clients_beyond_the_limit_of_open_files() {
    let home = Home::new();
    let start = |output: &str| {
        let port = free_port();
        let mut command = Command::new("sh");
        let line = format!(
            "ulimit -n 256; exec {} start --override listeners=PLAINTEXT://127.0.0.1:{port} --override log.dirs={}",
            env!("CARGO_BIN_EXE_kalda"),
            home.dirs(&["a"])
        );
        command.args(["-c", &line]);
        let address = (std::net::Ipv4Addr::LOCALHOST, port).into();
        let mut broker = Broker::run(command, address, &home.path(output));
        broker.wait_until_ready();
        broker
    };
    let broker = start("output");
    let mut client = broker.client();
    let idle: Vec<_> = (0..300).map(|_| std::net::TcpStream::connect(broker.address)).collect();
    client.create("t", 400, &[]);
    for index in 0..400 {
        client.produce_ok("t", index, batch([format!("{index}")]));
    }
    assert!(idle.iter().all(Result::is_ok));
    drop((client, idle));
    let ended = broker.kill();
    assert_eq!(ended.output.matches(" WARN refused ").count(), 1, "exactly one line: {ended:?}");
    assert_eq!(ended.output.matches("Too many open files").count(), 0, "{ended:?}");
    // All partitions are recovered under the same limit.
    let broker = start("restarted");
    let mut client = broker.client();
    for index in 0..400 {
        client.produce_ok("t", index, batch(["again"]));
        assert_eq!(client.read_all("t", index, 0).len(), 2);
    }
    drop(client);
    let ended = broker.stop();
    assert!(ended.status.success(), "{ended:?}");
    assert_eq!(ended.output.matches("Too many open files").count(), 0, "{ended:?}");
}

#[test]
#[ignore = "needs root, to mount a small disk"]
fn a_directory_that_cannot_be_written_is_reported() {
    let home = Home::new();
    let disk = SmallDisk::mount(home.path("a"), "16m");
    home.fill();
    disk.remount("ro");
    let path = home.path("a").display().to_string();
    home.fail(&["a"]).assert_failed_saying(&[&path, "cannot be written", "log.dirs"]);
    disk.remount("rw");
    home.assert_whole();
    fs::write(home.path("file"), "no directory").unwrap();
    let path = home.path("file").display().to_string();
    home.fail(&["file"]).assert_failed_saying(&[&path, "log.dirs"]);
    home.fail(&["file/below"]).assert_failed_saying(&[&path, "log.dirs"]);
}

#[test]
fn a_second_process_on_the_same_directory_or_port_leaves_the_first_alone() {
    let home = Home::new();
    home.fill();
    let broker = home.start(&["a"]);
    let path = home.path("a").display().to_string();
    home.fail(&["a"]).assert_failed_saying(&[&path, "in use", "another process", "log.dirs"]);
    let port = broker.address.port();
    let ended = Broker::spawn_at(port, &home.dirs(&["b"]), &home.path("failed"), &[]).wait();
    ended.assert_failed_saying(&[&format!("port {port} is in use"), "listeners"]);
    assert!(!home.path("b").exists(), "it did not change any data");
    broker.client().produce_ok("t", 0, batch(["10"]));
    assert!(broker.stop().status.success());
    let listener = TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    let port = listener.local_addr().unwrap().port();
    let ended = Broker::spawn_at(port, &home.dirs(&["a"]), &home.path("failed"), &[]).wait();
    ended.assert_failed_saying(&[&format!("port {port} is in use")]);
}

#[test]
fn directories_of_other_nodes_are_errors() {
    let home = Home::new();
    home.fill();
    let path = home.path("a").display().to_string();
    let meta = home.path("a/meta.properties");
    let original = fs::read_to_string(&meta).unwrap();
    let other_node = home.fail_with(&["a"], &[("node.id", "7")]);
    other_node.assert_failed_saying(&[&path, "belongs to node 1", "node.id"]);
    for (garbage, says) in [("", "meta.properties"), ("\u{0}\u{1}garbage", "meta.properties")] {
        fs::write(&meta, garbage).unwrap();
        home.fail(&["a"]).assert_failed_saying(&[&path, says]);
    }
    fs::write(&meta, [0xff, 0xfe, 0x00]).unwrap();
    home.fail(&["a"]).assert_failed_saying(&[&path, "meta.properties", "not text"]);
    fs::write(&meta, &original).unwrap();
    let other = home.start(&["b"]);
    assert!(other.stop().status.success());
    let other = home.path("b").display().to_string();
    home.fail(&["a", "b"]).assert_failed_saying(&[&path, &other, "cluster", "log.dirs"]);
    home.assert_whole();
}

/// The log file of the only segment of `t-0`.
fn segment(home: &Home) -> PathBuf {
    home.path("a/t-0/00000000000000000000.log")
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn damaged_durable_records_are_quarantined_and_the_rest_can_be_read() {
    let home = Home::new();
    home.fill();
    // A kill after a clean stop: the recovery point is after all ten records.
    home.start(&["a"]).kill();
    let whole = fs::read(segment(&home)).unwrap();
    let one = whole.len() / 10;
    flip(&segment(&home), 6 * one + 65);
    let broker = home.start(&["a"]);
    let mut client = broker.client();
    assert_eq!(client.read_all("t", 0, 0).len(), 6);
    assert_eq!(client.produce_ok("t", 0, batch(["6 again"])), 6);
    drop(client);
    let ended = broker.stop();
    assert!(ended.status.success());
    assert!(
        ended.errors().iter().any(|line| line.contains("t-0") && line.contains("damaged")),
        "{ended:?}"
    );
    let aside = fs::read_dir(home.path("a/t-0")).unwrap().map(|entry| entry.unwrap().path());
    let aside: Vec<_> =
        aside.filter(|path| path.extension().is_some_and(|e| e == "quarantine")).collect();
    assert_eq!(aside.len(), 1);
    assert_eq!(fs::read(&aside[0]).unwrap().len(), 4 * one, "no bytes are deleted");
    assert_eq!(home.start(&["a"]).client().read_all("t", 0, 0).len(), 7);
}

#[test]
fn a_torn_tail_is_removed_without_an_error() {
    let home = Home::new();
    home.fill();
    let broker = home.start(&["a"]);
    broker.client().produce_ok("t", 0, batch(["10"]));
    broker.kill();
    let mut bytes = fs::read(segment(&home)).unwrap();
    let half = bytes[..bytes.len() / 20].to_vec();
    bytes.extend(half);
    fs::write(segment(&home), bytes).unwrap();
    let broker = home.start(&["a"]);
    assert_eq!(broker.client().read_all("t", 0, 0).len(), 11);
    assert_eq!(broker.client().produce_ok("t", 0, batch(["11"])), 11);
    let ended = broker.stop();
    assert_eq!(ended.errors(), Vec::<&str>::new());
    assert_eq!(home.start(&["a"]).client().read_all("t", 0, 0).len(), 12);
}

#[test]
fn a_damaged_metadata_log_stops_the_broker() {
    let home = Home::new();
    home.fill();
    home.start(&["a"]).kill();
    let log = home.path("a/__cluster_metadata-0/00000000000000000000.log");
    let whole = fs::read(&log).unwrap();
    flip(&log, 100);
    let path = home.path("a").display().to_string();
    home.fail(&["a"]).assert_failed_saying(&[&path, "__cluster_metadata-0", "damaged", "restore"]);
    // A second start fails too.
    home.fail(&["a"]).assert_failed_saying(&["__cluster_metadata-0", "damaged", "restore"]);
    assert!(home.path("a/t-0").exists(), "no topic was removed");
    fs::write(&log, whole).unwrap();
    for entry in fs::read_dir(home.path("a/__cluster_metadata-0")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "quarantine") {
            fs::remove_file(path).unwrap();
        }
    }
    home.assert_whole();
}

#[test]
fn an_invalid_configuration_prints_one_line() {
    let home = Home::new();
    for (key, value, word) in [
        ("num.partitions", "many", "num.partitions"),
        ("listeners", "SSL://:9093", "SSL"),
        ("advertised.listeners", "PLAINTEXT://0.0.0.0:1", "advertised.listeners"),
    ] {
        home.fail_with(&["a"], &[(key, value)]).assert_failed_saying(&[word]);
        assert!(!home.path("a").exists());
    }
}
