//! Three nodes, each a process in its own network namespace, and the operations on them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kalda_client::Client;
use kalda_client::admin::{Admin, TopicRef};
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, RequestPartitionData, RequestTopicData, ResponsePartitionData,
};
use rustix::process::Signal;

use crate::cluster::network::Network;
use crate::cluster::{TIMEOUT, client_of};
use crate::process::{Broker, Ended, pause};

pub(crate) const NODES: [u8; 3] = [1, 2, 3];
/// The node with a small disk that can be filled.
const SMALL: u8 = 3;
const PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9093;
const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
const NODE_PORT: u16 = 9094;
/// The nodes identify themselves to each other with certificates, and the authorizer is on.
const SETTINGS: [(&str, &str); 8] = [
    ("metrics.listener", ""),
    ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,NODE:SSL"),
    ("super.users", "User:ANONYMOUS;User:CN=kalda-node"),
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
];

/// The processes and their environment.
pub(crate) struct Cluster {
    home: PathBuf,
    /// Dropped before the network and the disks that they use.
    running: [Option<Broker>; 3],
    /// The number of starts of each node.
    starts: [u32; 3],
    network: Network,
    disk: SmallDisk,
}

impl Cluster {
    pub(crate) fn new(home: &Path) -> Self {
        for node in NODES {
            std::fs::create_dir_all(home.join(node.to_string()).join("data")).unwrap();
        }
        let disk = SmallDisk::mount(home.join(SMALL.to_string()).join("data"));
        let (running, starts) = ([None, None, None], [0; 3]);
        let cluster =
            Self { home: home.to_owned(), running, starts, network: Network::new(3), disk };
        let hosts = NODES.map(|node| cluster.network.address(node).to_string()).join(",");
        let mut secure = Command::new(binary());
        secure.args(["secure", "--hosts", &hosts, "--dir"]).arg(home.join("secure"));
        assert!(secure.output().unwrap().status.success());
        cluster
    }

    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    pub(crate) fn data(&self, node: u8) -> PathBuf {
        self.home.join(node.to_string()).join("data")
    }

    pub(crate) fn address(&self, node: u8) -> SocketAddr {
        (self.network.address(node), PORT).into()
    }

    pub(crate) fn bootstrap(&self) -> String {
        NODES.map(|node| self.address(node).to_string()).join(",")
    }

    fn command(&self, node: u8) -> Command {
        let at =
            |node, port| format!("{}:{port}", Ipv4Addr::to_string(&self.network.address(node)));
        let voters = NODES.map(|node| format!("{node}@{}", at(node, CONTROLLER_PORT))).join(",");
        let (client, controller) = (at(node, PORT), at(node, CONTROLLER_PORT));
        let listeners = format!(
            "PLAINTEXT://{client},CONTROLLER://{controller},NODE://{}",
            at(node, NODE_PORT)
        );
        let own = [
            ("node.id", node.to_string()),
            ("log.dirs", self.data(node).display().to_string()),
            ("advertised.listeners", listeners.clone()),
            ("listeners", listeners),
            ("controller.quorum.voters", voters),
        ];
        let mut command = self.network.within(node);
        let properties = format!("{}.properties", self.network.address(node));
        command.arg(binary()).arg("start").arg(self.home.join("secure").join(properties));
        command.env("CLUSTER_ID", CLUSTER_ID);
        for (key, value) in own {
            command.arg("--override").arg(format!("{key}={value}"));
        }
        for (key, value) in SETTINGS {
            command.arg("--override").arg(format!("{key}={value}"));
        }
        command
    }

    /// Starts a node. It may not be ready yet.
    pub(crate) fn start(&mut self, node: u8) {
        let index = usize::from(node) - 1;
        self.starts[index] += 1;
        let output = self.home.join(format!("node-{node}-instance-{}.log", self.starts[index]));
        let broker = Broker::run(self.command(node), self.address(node), &output);
        assert!(self.running[index].replace(broker).is_none(), "node {node} runs");
    }

    pub(crate) fn start_all(&mut self) {
        for node in NODES {
            self.start(node);
        }
    }

    /// Waits until all nodes accept requests.
    pub(crate) fn wait_until_ready(&mut self) {
        for broker in self.running.iter_mut().flatten() {
            broker.wait_until_ready();
        }
    }

    fn take(&mut self, node: u8) -> Broker {
        self.running[usize::from(node) - 1].take().expect("it runs")
    }

    pub(crate) fn kill(&mut self, node: u8) {
        assert_clean(node, &self.take(node).kill());
    }

    /// Kills all nodes at the same time, as a power failure does.
    pub(crate) fn kill_all(&mut self) {
        for broker in self.running.iter().flatten() {
            broker.signal(Signal::KILL);
        }
        for node in NODES {
            assert_clean(node, &self.take(node).wait());
        }
    }

    pub(crate) fn stop(&mut self, node: u8) {
        let ended = self.take(node).stop();
        assert!(ended.status.success(), "node {node}: {:?}", ended.status);
        assert_clean(node, &ended);
    }

    pub(crate) fn stop_all(&mut self) {
        for broker in self.running.iter().flatten() {
            broker.signal(Signal::TERM);
        }
        for node in NODES {
            let ended = self.take(node).wait();
            assert!(ended.status.success(), "node {node}: {:?}", ended.status);
            assert_clean(node, &ended);
        }
    }

    pub(crate) fn signal(&self, node: u8, signal: Signal) {
        self.running[usize::from(node) - 1].as_ref().expect("it runs").signal(signal);
    }

    pub(crate) fn disk(&self) -> &SmallDisk {
        &self.disk
    }

    /// Deletes all data of a stopped node.
    pub(crate) fn wipe(&self, node: u8) {
        assert!(self.running[usize::from(node) - 1].is_none());
        for entry in std::fs::read_dir(self.data(node)).unwrap() {
            let path = entry.unwrap().path();
            let is_dir = path.is_dir();
            if is_dir { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }
                .unwrap();
        }
    }

    /// The quorum, from the active controller. Waits until there is one.
    pub(crate) fn quorum(&self) -> ResponsePartitionData {
        let deadline = Instant::now() + TIMEOUT;
        let mut errors = String::new();
        loop {
            for node in NODES {
                match self.ask_quorum(node) {
                    Ok(partition) => return partition,
                    Err(error) => errors = format!("{errors}\nnode {node}: {error}"),
                }
            }
            assert!(Instant::now() < deadline, "no active controller: {errors}");
            errors.clear();
            pause(Duration::from_millis(50));
        }
    }

    fn ask_quorum(&self, node: u8) -> Result<ResponsePartitionData, String> {
        let partitions = vec![RequestPartitionData { partition_index: 0 }];
        let topics =
            vec![RequestTopicData { topic_name: "__cluster_metadata".to_owned(), partitions }];
        let client = crate::client::Client::try_connect(self.address(node));
        let result = client
            .and_then(|mut client| client.try_call(2, &DescribeQuorumRequest { topics }))
            .map_err(|error| error.to_string())?;
        let found = result.topics.first().and_then(|topic| topic.partitions.first());
        match found {
            Some(partition) if result.error_code == 0 && partition.error_code == 0 => {
                Ok(partition.clone())
            }
            _ => Err(format!("{result:?}")),
        }
    }

    /// Waits until every partition has a leader and all replicas in sync, and every voter has the
    /// committed records of the active controller.
    pub(crate) async fn wait_until_whole(&mut self) {
        self.wait_until_ready();
        let admin = client_of(&self.bootstrap(), &[]).admin();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let lacking = match lacking(&admin).await {
                Ok(lacking) => lacking,
                Err(error) => vec![error.to_string()],
            };
            if lacking.is_empty() {
                break;
            }
            assert!(Instant::now() < deadline, "after all faults are over: {lacking:#?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        loop {
            let quorum = self.quorum();
            let mut voters = quorum.current_voters.iter();
            if voters.all(|voter| voter.log_end_offset >= quorum.high_watermark) {
                return;
            }
            assert!(Instant::now() < deadline, "a voter does not follow: {quorum:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// The partitions with missing leaders or replicas.
async fn lacking(admin: &Admin) -> kalda_client::Result<Vec<String>> {
    let mut lacking = Vec::new();
    for topic in admin.list_topics().await? {
        let described = admin.describe_topic(&TopicRef::Name(topic.name.clone()), 1000).await?;
        for partition in described.partitions {
            if partition.leader.is_none() || partition.isr.len() < partition.replicas.len() {
                lacking.push(format!("{}: {partition:?}", topic.name));
            }
        }
    }
    let nodes = admin.nodes().await?;
    if nodes.len() < NODES.len() {
        lacking.push(format!("nodes: {nodes:?}"));
    }
    Ok(lacking)
}

/// The leader of a partition. Waits until there is one.
pub(crate) async fn leader(client: &Client, topic: &str, index: usize) -> u8 {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let described =
            client.admin().describe_topic(&TopicRef::Name(topic.to_owned()), 1000).await;
        if let Ok(topic) = &described
            && let Some(leader) = topic.partitions[index].leader
        {
            return u8::try_from(leader).unwrap();
        }
        assert!(Instant::now() < deadline, "{topic}-{index} has no leader: {described:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn assert_clean(node: u8, ended: &Ended) {
    assert_eq!(ended.errors(), Vec::<&str>::new(), "node {node}");
    assert!(!ended.output.contains("panicked"), "node {node}: {}", ended.output);
}

/// A file system in memory with a variable size. Unmounted when dropped.
pub(crate) struct SmallDisk(PathBuf);

const ROOMY: &str = "size=8g";

impl SmallDisk {
    fn mount(at: PathBuf) -> Self {
        mount(&["-t", "tmpfs", "-o", ROOMY, "tmpfs"], &at);
        Self(at)
    }

    /// Leaves almost no free space.
    pub(crate) fn fill_up(&self) {
        // Concurrent writes may make this size impossible.
        for _ in 0..100 {
            let used = rustix::fs::statvfs(&self.0).unwrap();
            let bytes = (used.f_blocks - used.f_bfree) * used.f_frsize;
            let size = format!("remount,size={bytes}");
            let made = Command::new("mount").args(["-o", &size]).arg(&self.0).output().unwrap();
            if made.status.success() {
                return;
            }
        }
        panic!("the disk cannot be made smaller");
    }

    pub(crate) fn free(&self) {
        mount(&["-o", &format!("remount,{ROOMY}")], &self.0);
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Keep the data of a failed test.
            let kept = self.0.with_file_name("kept");
            let _as_far_as_it_goes = Command::new("cp").arg("-a").args([&self.0, &kept]).status();
        }
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}

fn mount(options: &[&str], at: &Path) {
    let output = Command::new("mount").args(options).arg(at).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "this test needs a small file system: {errors}");
}

/// The binary that was built with this test, or that of `KALDA_BINARY`.
fn binary() -> std::ffi::OsString {
    std::env::var_os("KALDA_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_kalda").into())
}
