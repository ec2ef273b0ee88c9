//! Three combined nodes of one cluster, Kalda's or Apache Kafka's, with the same settings: start,
//! kill, stop, wipe, restart.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::network::Network;
use crate::broker::{Broker, wrapped};
use crate::subjects::System;
use crate::wire::Connection;
use crate::{Bench, Outcome, apache};

/// The node ids.
pub(crate) const NODES: [i32; 3] = [1, 2, 3];
/// The heap of each Kafka node: three nodes and the page cache must fit into memory.
pub(super) const HEAP: &str = "768m";
/// Below the range of ephemeral ports, so that the port of a stopped node stays free.
const PORTS: std::ops::Range<u16> = 21_000..32_000;
/// The prefixes of the files that a wiped node keeps.
const KEPT: [&str; 4] = ["__cluster_metadata", "meta.properties", "bootstrap.checkpoint", ".lock"];
/// The settings of both systems.
const SETTINGS: [&str; 8] = [
    "process.roles=broker,controller",
    "controller.listener.names=CONTROLLER",
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
    // Deletes the segments of a load before the next one begins.
    "log.segment.delete.delay.ms=0",
];

/// The cluster. Dropping it kills its nodes.
pub(crate) struct Cluster {
    pub(crate) system: System,
    nodes: Vec<Node>,
    directory: TempDir,
    tls_address: Option<SocketAddr>,
    /// `None` if the nodes share the loopback interface.
    pub(super) network: Option<Network>,
}

struct Node {
    id: i32,
    address: SocketAddr,
    /// The settings that it is started with.
    settings: Vec<String>,
    broker: Broker,
}

impl Cluster {
    /// Starts all nodes on empty directories and waits until each knows all others.
    pub(crate) fn start(bench: &Bench, system: System) -> Outcome<Self> {
        Self::start_on(bench, system, &[])
    }

    /// Like [`Cluster::start`], with the first nodes in these directories.
    pub(crate) fn start_on(bench: &Bench, system: System, disks: &[&Path]) -> Outcome<Self> {
        Self::start_at(bench, system, &free_ports(2 * NODES.len())?, None, disks, &[])
    }

    /// Like [`Cluster::start`], with a second listener that has these settings of TLS. The brokers use it too.
    pub(crate) fn start_with_tls(bench: &Bench, system: System, tls: &[String]) -> Outcome<Self> {
        Self::start_at(bench, system, &free_ports(3 * NODES.len())?, None, &[], tls)
    }

    /// Like [`Cluster::start`], with each node in a network namespace.
    pub(super) fn start_apart(bench: &Bench, system: System) -> Outcome<Self> {
        let at = |port| NODES.map(|id| SocketAddr::new(Network::address(id), port));
        Self::start_at(
            bench,
            system,
            &[at(9092), at(9093)].concat(),
            Some(Network::create()?),
            &[],
            &[],
        )
    }

    /// `ports` has the addresses for clients, then those of the controllers, and then those with TLS, if any.
    fn start_at(
        bench: &Bench,
        system: System,
        ports: &[SocketAddr],
        network: Option<Network>,
        disks: &[&Path],
        tls: &[String],
    ) -> Outcome<Self> {
        let directory = tempfile::tempdir()?;
        let (clients, controllers) = ports.split_at(NODES.len());
        let secured = &controllers[NODES.len()..];
        let voters: Vec<String> =
            NODES.iter().zip(controllers).map(|(id, address)| format!("{id}@{address}")).collect();
        let mut nodes = Vec::new();
        for ((id, &address), controller) in NODES.into_iter().zip(clients).zip(controllers) {
            let own = directory.path().join(id.to_string());
            match disks.get(nodes.len()) {
                Some(disk) => std::os::unix::fs::symlink(disk, &own)?,
                None => fs::create_dir(&own)?,
            }
            let mut settings = SETTINGS.map(str::to_owned).to_vec();
            let mut listeners =
                format!("listeners=PLAINTEXT://{address},CONTROLLER://{controller}");
            if let Some(secured) = secured.get(nodes.len()) {
                listeners += &format!(",SSL://{secured}");
                settings.push("inter.broker.listener.name=SSL".to_owned());
                settings.push("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL".to_owned());
                settings.extend_from_slice(tls);
            }
            settings.extend([
                format!("node.id={id}"),
                listeners,
                format!("controller.quorum.voters={}", voters.join(",")),
                format!("log.dirs={}", own.join("data").display()),
            ]);
            let broker =
                spawn(bench, system, &own, address, &settings, network.as_ref().map(|_| id))?;
            nodes.push(Node { id, address, settings, broker });
        }
        for node in &mut nodes {
            node.broker.await_ready(|_, metadata| Ok(metadata.brokers.len() == NODES.len()))?;
        }
        Ok(Self { system, nodes, directory, network, tls_address: secured.first().copied() })
    }

    /// The address of a node for clients.
    pub(crate) fn address(&self, id: i32) -> Outcome<SocketAddr> {
        Ok(self.node(id)?.address)
    }

    /// The address of one node for clients with TLS.
    pub(crate) fn tls_address(&self) -> Outcome<SocketAddr> {
        Ok(self.tls_address.ok_or("the cluster has no listener with TLS")?)
    }

    /// The process of a node.
    pub(crate) fn broker(&self, id: i32) -> Outcome<&Broker> {
        Ok(&self.node(id)?.broker)
    }

    /// Connects to a node.
    pub(super) fn dial(&self, id: i32) -> Outcome<Connection> {
        Connection::open(self.address(id)?)
    }

    /// All other nodes with their addresses.
    pub(super) fn others(&self, id: i32) -> Vec<(i32, SocketAddr)> {
        self.nodes.iter().filter(|n| n.id != id).map(|n| (n.id, n.address)).collect()
    }

    /// Kills a node.
    pub(super) fn kill(&mut self, id: i32) -> Outcome<()> {
        self.node_mut(id)?.broker.kill()
    }

    /// Stops a node with SIGTERM.
    pub(crate) fn stop(&mut self, id: i32) -> Outcome<()> {
        self.node_mut(id)?.broker.stop_process()?;
        Ok(())
    }

    /// Removes all partitions of a stopped node and their checkpoints. Keeps its identity and its
    /// metadata log, because a voter must not forget its vote.
    pub(crate) fn wipe(&self, id: i32) -> Outcome<()> {
        for entry in fs::read_dir(self.own(id).join("data"))? {
            let (entry, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
            if KEPT.iter().any(|kept| entry.to_string_lossy().starts_with(kept)) {
                continue;
            }
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Starts a stopped node without waiting until it is ready.
    pub(crate) fn respawn(&mut self, bench: &Bench, id: i32) -> Outcome<()> {
        let (system, own) = (self.system, self.own(id));
        let apart = self.network.as_ref().map(|_| id);
        let node = self.node_mut(id)?;
        node.broker = spawn(bench, system, &own, node.address, &node.settings, apart)?;
        Ok(())
    }

    /// Waits until a started node responds and knows all others.
    pub(crate) fn await_ready(&mut self, id: i32) -> Outcome<()> {
        let node = self.node_mut(id)?;
        node.broker.await_ready(|_, metadata| Ok(metadata.brokers.len() == NODES.len()))?;
        Ok(())
    }

    /// The resident memory of all nodes in MiB.
    pub(super) fn resident_mib(&self) -> Outcome<f64> {
        self.nodes.iter().map(|node| node.broker.resident_mib()).sum()
    }

    /// Kills all nodes and keeps the directory for an investigation.
    pub(super) fn keep(self) -> PathBuf {
        self.directory.keep()
    }

    fn own(&self, id: i32) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    fn node(&self, id: i32) -> Outcome<&Node> {
        Ok(self.nodes.iter().find(|node| node.id == id).ok_or("there is no such node")?)
    }

    fn node_mut(&mut self, id: i32) -> Outcome<&mut Node> {
        Ok(self.nodes.iter_mut().find(|node| node.id == id).ok_or("there is no such node")?)
    }
}

/// `apart` is the id of the node, if it has a network namespace.
fn spawn(
    bench: &Bench,
    system: System,
    own: &Path,
    address: SocketAddr,
    settings: &[String],
    apart: Option<i32>,
) -> Outcome<Broker> {
    let namespace = apart.map(Network::namespace);
    let wrapper = &Vec::from_iter(namespace.iter().flat_map(|it| ["ip", "netns", "exec", it]));
    if system == System::Kafka {
        let jars = bench.jars.as_deref().ok_or("Apache Kafka was not fetched")?;
        let properties = settings.join("\n") + "\n";
        let node = apache::Node { address, properties: &properties, heap: HEAP, wrapper };
        return apache::start_node(jars, own, &node);
    }
    let mut command = wrapped(wrapper, &bench.kalda.binary);
    command.arg("start").env("CLUSTER_ID", apache::CLUSTER_ID);
    for setting in settings {
        command.args(["--override", setting]);
    }
    Broker::spawn(command, address, own)
}

/// Different free ports of this machine.
fn free_ports(count: usize) -> Outcome<Vec<SocketAddr>> {
    let free = |port: u16| TcpListener::bind(("127.0.0.1", port))?.local_addr();
    let begin = PORTS.start + (std::process::id() % 10_000) as u16;
    let found: Vec<SocketAddr> =
        (begin..PORTS.end).filter_map(|port| free(port).ok()).take(count).collect();
    if found.len() < count { Err("no ports are free".into()) } else { Ok(found) }
}
