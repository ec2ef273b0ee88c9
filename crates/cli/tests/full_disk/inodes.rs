//! Disks that run out of inodes, and disks that report no size.

use std::fs::{self, File};
use std::process::Command;

use kalda_protocol::ErrorCode;

use super::disk::SmallDisk;
use crate::client::batch;
use crate::process::{Broker, free_port};
use crate::volumes::eventually;

const INODES: u64 = 1000;
const EAGER: [(&str, &str); 4] = [
    ("log.initial.task.delay.ms", "0"),
    ("log.retention.check.interval.ms", "200"),
    ("log.retention.ms", "-1"),
    ("metrics.listener", ""),
];

/// A single node on its own disk.
struct Node {
    /// Dropped before the disk that it uses.
    broker: Option<Broker>,
    disk: SmallDisk,
    home: tempfile::TempDir,
    port: u16,
}

impl Node {
    fn start(options: &str, settings: &[(&str, &str)]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let disk = SmallDisk::in_memory(home.path().join("disk"), options);
        let mut node = Self { broker: None, disk, home, port: free_port() };
        node.start_again(settings);
        node
    }

    fn start_again(&mut self, settings: &[(&str, &str)]) {
        let (dir, output) = (self.disk.path().display().to_string(), self.home.path().join("log"));
        let broker = Broker::spawn_at(self.port, &dir, &output, &[&EAGER, settings].concat());
        self.broker.insert(broker).wait_until_ready();
    }

    fn client(&self) -> crate::client::Client {
        self.broker.as_ref().unwrap().client()
    }

    /// Whether a tool succeeds, and what it prints.
    fn tool(&self, line: &str) -> (bool, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        command
            .args(line.split(' '))
            .args(["--bootstrap-server", &format!("127.0.0.1:{}", self.port)]);
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.success(), text)
    }

    fn run(&self, line: &str) {
        let (is_ok, text) = self.tool(line);
        assert!(is_ok, "{line}: {text}");
    }

    fn free_inodes(&self) -> u64 {
        rustix::fs::statvfs(self.disk.path()).unwrap().f_favail
    }

    /// Another program leaves only this many inodes.
    fn take_inodes(&self, left: u64) {
        let mut paths = (0..).map(|number| self.disk.path().join(format!("ballast-{number}")));
        while self.free_inodes() > left {
            let _the_broker_was_faster = File::create(paths.find(|it| !it.exists()).unwrap());
        }
    }

    fn await_reserve(&self) {
        eventually("the reserve", || self.disk.path().join("kalda-reserve").exists());
    }

    fn has_logged(&self, text: &str) -> bool {
        fs::read_to_string(self.home.path().join("log")).unwrap().contains(text)
    }

    fn produces(&self, topic: &str) -> bool {
        self.client().produce(topic, 0, batch(["v"])).error_code == 0
    }
}

fn with_few_inodes() -> Node {
    let node = Node::start(&format!("size=200m,nr_inodes={INODES}"), &[]);
    node.client().create("t", 1, &[]);
    assert!(node.produces("t"));
    node.await_reserve();
    node
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn deleted_topics_give_way_for_inodes() {
    let node = with_few_inodes();
    // Together they take three times the inodes.
    for number in 0..50 {
        node.client().create(&format!("ci-{number}"), 20, &[]);
        eventually("its logs", || {
            node.client().produce(&format!("ci-{number}"), 19, batch(["v"])).error_code == 0
        });
        node.run(&format!("topics --delete --topic ci-{number}"));
        assert!(node.produces("t"), "{} free inodes", node.free_inodes());
    }
    assert!(node.has_logged("the deleted topic ci-0 gives up its inodes"));
    eventually("a healthy cluster", || !node.tool("doctor").1.contains("inodes"));
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn the_tools_name_the_inodes_and_new_partitions_stop_before_producers() {
    let node = with_few_inodes();
    node.take_inodes(150);
    let (is_ok, text) = node.tool("doctor");
    assert!(!is_ok && text.contains("of 1000 inodes left, and keeps no deleted topics"), "{text}");
    node.run("cluster health");

    node.client().create("large", 100, &[]);
    eventually("a degraded cluster", || {
        node.tool("cluster health").1.contains("takes no new partitions")
    });
    assert!(node.produces("t"));

    node.take_inodes(30);
    eventually("a refusal", || !node.produces("t"));
    let (is_ok, text) = node.tool("cluster health");
    assert!(!is_ok && text.contains("inodes left, and takes no records from producers"), "{text}");
    assert!(
        node.has_logged("free inodes: it takes no records")
            && !node.has_logged("MiB of free space")
    );
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn a_node_starts_without_inodes_and_a_deletion_frees_some() {
    for is_killed in [false, true] {
        let mut node = with_few_inodes();
        let mut client = node.client();
        client.create("large", 100, &[]);
        for index in 0..100 {
            client.produce_ok("large", index, batch(["v"]));
        }
        let broker = node.broker.take().unwrap();
        drop(if is_killed { broker.kill() } else { broker.stop() });
        node.take_inodes(0);
        node.start_again(&[]);
        assert!(node.has_logged("has no inodes left"));
        let mut client = node.client();
        assert!((0..100).all(|index| client.read_all("large", index, 0).len() == 1));
        let refused = client.produce("t", 0, batch(["too much"])).error_code;
        assert_eq!(refused, ErrorCode::KafkaStorageError.code());
        node.run("topics --delete --topic large");
        eventually("producers", || node.produces("t"));
        assert_eq!(client.read_all("t", 0, 0).len(), 2);
    }
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn without_a_minimum_only_a_failed_write_stops_anything() {
    let options = format!("size=200m,nr_inodes={INODES}");
    let node = Node::start(&options, &[("log.dir.free.bytes.min", "0")]);
    node.await_reserve();
    node.take_inodes(20);
    node.client().create("t", 1, &[]);
    assert!(node.produces("t"));
}

/// An earlier release has reserved no inodes.
#[test]
#[ignore = "needs root, to mount small disks"]
fn a_node_starts_on_the_deleted_topics_that_have_taken_all_inodes() {
    let mut node = with_few_inodes();
    node.client().create("old", 150, &[]);
    node.run("topics --delete --topic old");
    eventually("the deletion", || !node.disk.path().join("old-149").exists());
    drop(node.broker.take().unwrap().kill());
    for file in fs::read_dir(node.disk.path()).unwrap().flatten() {
        if file.file_name().to_str().unwrap().starts_with("kalda-reserve-") {
            fs::remove_file(file.path()).unwrap();
        }
    }
    node.take_inodes(0);
    node.start_again(&[]);
    eventually("producers", || node.produces("t"));
    assert_eq!(node.client().read_all("t", 0, 0).len(), 2);
}

#[test]
#[ignore = "needs root, to mount small disks"]
fn a_disk_that_reports_no_size_and_no_inodes_is_not_full() {
    let settings = [("log.dir.free.bytes.min", "1GB"), ("log.retention.total.bytes", "80%")];
    let node = Node::start("size=0,nr_inodes=0", &settings);
    node.await_reserve();
    let mut client = node.client();
    client.create("t", 1, &[]);
    client.produce_ok("t", 0, batch(["v"]));
    node.run("topics --delete --topic t");
    node.run("topic undelete t");
    eventually("the record", || node.tool("consume t -e").1.trim() == "v");
    let (_, text) = node.tool("doctor");
    assert!(!text.contains("MiB left") && !text.contains("inodes"), "{text}");
}
