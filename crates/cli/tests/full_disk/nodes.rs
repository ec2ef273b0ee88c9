//! One node or three, each a process on a small disk of its own.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::full_disk::disk::SmallDisk;
use crate::full_disk::{TIMEOUT, client_of};
use crate::process::{Broker, Ended, check_logs, free_port};

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
pub(crate) const DISK_MIB: u64 = 160;
/// Small segments and short delays, so that a round takes seconds.
const SETTINGS: [(&str, &str); 12] = [
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ("controller.listener.names", "CONTROLLER"),
    ("process.roles", "broker,controller"),
    ("log.segment.bytes", "4194304"),
    ("log.initial.task.delay.ms", "0"),
    ("log.segment.delete.delay.ms", "1000"),
    ("log.retention.check.interval.ms", "1000"),
    ("leader.imbalance.check.interval.seconds", "5"),
    ("offsets.topic.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("log.dir.free.bytes.min", "16777216"),
    ("replica.lag.time.max.ms", "10000"),
];

struct Node {
    /// Dropped before the disk that it uses.
    broker: Option<Broker>,
    disk: SmallDisk,
    ports: [u16; 2],
    starts: u32,
}

pub(crate) struct Nodes {
    nodes: Vec<Node>,
    home: PathBuf,
}

impl Nodes {
    /// Starts nodes with the ids 1 to `count`.
    pub(crate) fn start(home: &Path, count: u8) -> Self {
        let node = |id: u8| Node {
            broker: None,
            disk: SmallDisk::mount(home.join(format!("node-{id}")), DISK_MIB),
            ports: [free_port(), free_port()],
            starts: 0,
        };
        let mut all = Self { nodes: (1..=count).map(node).collect(), home: home.to_owned() };
        (0..all.count()).for_each(|index| all.start_one(index));
        all.wait_until_ready();
        all
    }

    pub(crate) fn count(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn disk(&self, index: usize) -> &SmallDisk {
        &self.nodes[index].disk
    }

    pub(crate) fn bootstrap(&self) -> String {
        let addresses = self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.ports[0]));
        addresses.collect::<Vec<_>>().join(",")
    }

    pub(crate) fn start_one(&mut self, index: usize) {
        let voters =
            (1..).zip(&self.nodes).map(|(id, node)| format!("{id}@127.0.0.1:{}", node.ports[1]));
        let voters = voters.collect::<Vec<_>>().join(",");
        let factor = self.count().to_string();
        let insync = if self.count() > 1 { "2" } else { "1" };
        let node = &mut self.nodes[index];
        let [port, controller] = node.ports;
        let own = [
            ("node.id", (index + 1).to_string()),
            ("log.dirs", node.disk.path().display().to_string()),
            (
                "listeners",
                format!("PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"),
            ),
            ("controller.quorum.voters", voters),
            ("default.replication.factor", factor.clone()),
            ("offsets.topic.replication.factor", factor),
            ("min.insync.replicas", insync.to_owned()),
        ];
        let mut command = Command::new(binary());
        command.arg("start").env("CLUSTER_ID", CLUSTER_ID);
        let fixed = SETTINGS.map(|(key, value)| (key, value.to_owned()));
        for (key, value) in own.into_iter().chain(fixed) {
            command.arg("--override").arg(format!("{key}={value}"));
        }
        node.starts += 1;
        let output = self.home.join(format!("node-{}-start-{}.log", index + 1, node.starts));
        node.broker = Some(Broker::run(command, (Ipv4Addr::LOCALHOST, port).into(), &output));
    }

    pub(crate) fn wait_until_ready(&mut self) {
        self.nodes
            .iter_mut()
            .filter_map(|node| node.broker.as_mut())
            .for_each(Broker::wait_until_ready);
    }

    pub(crate) fn kill(&mut self, index: usize) {
        assert_fine(index, &self.take(index).kill());
    }

    pub(crate) fn stop(&mut self, index: usize) {
        let ended = self.take(index).stop();
        assert!(ended.status.success(), "node {}: {:?}", index + 1, ended.status);
        assert_fine(index, &ended);
    }

    fn take(&mut self, index: usize) -> Broker {
        self.nodes[index].broker.take().expect("it runs")
    }

    pub(crate) fn stop_all(&mut self) {
        (0..self.count()).for_each(|index| self.stop(index));
    }

    /// Restarts all nodes cleanly.
    pub(crate) fn restart_all(&mut self) {
        self.stop_all();
        (0..self.count()).for_each(|index| self.start_one(index));
        self.wait_until_ready();
        crate::full_disk::runtime().block_on(self.wait_until_whole());
    }

    /// Stops all nodes, and checks their files. Returns the number of batches.
    pub(crate) fn finish(&mut self) -> usize {
        self.stop_all();
        self.nodes.iter().map(|node| check_logs(node.disk.path())).sum()
    }

    /// Waits until every node has its reserve. Without it, nothing can be written when another program
    /// has used the last byte.
    pub(crate) async fn wait_for_reserves(&self) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.nodes.iter().all(|node| node.disk.path().join("kalda-reserve").exists()) {
            assert!(Instant::now() < deadline, "there is no space for a reserve");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until every partition has a leader and all replicas in sync.
    pub(crate) async fn wait_until_whole(&mut self) {
        self.wait_until_ready();
        let admin = client_of(&self.bootstrap(), &[]).admin();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let described = admin.describe_all_topics().await;
            let lacking = described.as_ref().map(|topics| {
                let all = topics.iter().flat_map(|topic| &topic.partitions);
                all.filter(|it| it.leader.is_none() || it.isr.len() < it.replicas.len()).count()
            });
            if matches!(lacking, Ok(0)) {
                return;
            }
            assert!(Instant::now() < deadline, "service does not return: {described:#?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// The log of a node shows no error. Only the test ends nodes.
fn assert_fine(index: usize, ended: &Ended) {
    assert_eq!(ended.errors(), Vec::<&str>::new(), "node {}", index + 1);
    assert!(!ended.output.contains("panicked"), "node {}: {}", index + 1, ended.output);
}

/// The binary that was built with this test, or that of `KALDA_BINARY`.
fn binary() -> std::ffi::OsString {
    std::env::var_os("KALDA_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_kalda").into())
}
