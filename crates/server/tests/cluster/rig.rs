//! A cluster for tests in one process. The first node is controller and broker, the others are only
//! brokers.

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use kalda_env::{Disk, FsDisk};
use kalda_server::{BrokerConfig, Environment, Server};
use tempfile::TempDir;

use crate::client::Client;

/// Longer than any step takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A running cluster. Dropping it stops all nodes.
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    controller_port: u16,
    settings: Vec<(String, String)>,
    disk: Arc<dyn Disk>,
}

struct Node {
    home: TempDir,
    port: u16,
    server: Option<Server>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The controller stops last, because the other nodes need it for their shutdown.
        for node in self.nodes.iter_mut().rev() {
            if let Some(server) = node.server.take() {
                server.stop();
                let stopped = server.wait();
                assert!(stopped.is_ok() || std::thread::panicking(), "{stopped:?}");
            }
        }
    }
}

/// A free port. Ports from 32768 on are not used, because outgoing connections get those.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let own = u16::try_from(std::process::id() % 10_000).unwrap();
    loop {
        let port = 20_000 + (own + NEXT.fetch_add(1, Ordering::Relaxed)) % 12_000;
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}

impl Cluster {
    pub(crate) fn start(count: usize, settings: &[(&str, &str)]) -> Self {
        Self::start_at(free_port(), count, settings)
    }

    /// Starts a cluster whose controller listens on a given port.
    pub(crate) fn start_at(controller_port: u16, count: usize, settings: &[(&str, &str)]) -> Self {
        Self::start_on(Arc::new(FsDisk), controller_port, count, settings)
    }

    /// Starts a cluster whose nodes reach their files through `disk`.
    pub(crate) fn start_on(
        disk: Arc<dyn Disk>,
        controller_port: u16,
        count: usize,
        settings: &[(&str, &str)],
    ) -> Self {
        crate::node_log::init();
        let settings = settings.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        let mut cluster =
            Self { nodes: Vec::new(), controller_port, settings: settings.collect(), disk };
        (0..count).for_each(|_| cluster.add_node());
        cluster
    }

    /// Starts one more broker.
    pub(crate) fn add_node(&mut self) {
        let (index, home) = (self.nodes.len(), tempfile::tempdir().unwrap());
        self.nodes.push(Node { home, port: free_port(), server: None });
        self.format(index);
        self.start_node(index);
    }

    fn format(&self, index: usize) {
        let meta = format!("version=1\ncluster.id=cluster-under-test\nnode.id={}\n", index + 1);
        let directory = self.nodes[index].home.path().join("a");
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(directory.join("meta.properties"), meta).unwrap();
    }

    /// Replaces the disk of a stopped node with an empty one.
    pub(crate) fn replace_disk(&self, index: usize) {
        assert!(self.nodes[index].server.is_none());
        std::fs::remove_dir_all(self.nodes[index].home.path().join("a")).unwrap();
        self.format(index);
    }

    pub(crate) fn start_node(&mut self, index: usize) {
        let controller = format!("127.0.0.1:{}", self.controller_port);
        let node = &mut self.nodes[index];
        let client = format!("PLAINTEXT://127.0.0.1:{}", node.port);
        let is_controller = index == 0;
        let listeners = match is_controller {
            true => format!("{client},CONTROLLER://{controller}"),
            false => client.clone(),
        };
        let mut all = vec![
            ("node.id", (index + 1).to_string()),
            ("broker.rack", format!("rack-{}", index + 1)),
            ("process.roles", if is_controller { "broker,controller" } else { "broker" }.into()),
            ("listeners", listeners),
            ("advertised.listeners", client),
            ("controller.listener.names", "CONTROLLER".into()),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".into()),
            ("controller.quorum.voters", format!("1@{controller}")),
            // The controller must notice quickly that a broker is down.
            ("broker.session.timeout.ms", "1000".into()),
            ("broker.heartbeat.interval.ms", "100".into()),
            // The records of the tests have old timestamps.
            ("log.retention.ms", "-1".into()),
            ("log.dirs", "a".to_owned()),
        ];
        all.extend(self.settings.iter().map(|(key, value)| (&**key, value.clone())));
        for (_, names) in all.iter_mut().filter(|it| it.0 == "log.dirs") {
            let paths = names.split(',').map(|it| node.home.path().join(it).display().to_string());
            *names = Vec::from_iter(paths).join(",");
        }
        let all: Vec<_> = all.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        let (config, warnings) = BrokerConfig::load(None, [], &all).unwrap();
        assert_eq!(warnings, []);
        crate::await_release(&config);
        let environment = Environment { disk: Arc::clone(&self.disk), ..Environment::default() };
        let started = Server::start_in(config, environment);
        node.server = Some(started.unwrap_or_else(|error| panic!("node {}: {error}", index + 1)));
    }

    pub(crate) fn stop_node(&mut self, index: usize) {
        let server = self.nodes[index].server.take().unwrap();
        server.stop();
        server.wait().unwrap();
    }

    /// Whether a node has the directory of a partition.
    pub(crate) fn has_log(&self, index: usize, partition: &str) -> bool {
        self.nodes[index].home.path().join("a").join(partition).exists()
    }

    /// The directory that contains the log directories of a node.
    pub(crate) fn home(&self, index: usize) -> PathBuf {
        self.nodes[index].home.path().to_owned()
    }

    /// The first log file of a partition.
    pub(crate) fn log_file(&self, index: usize, partition: &str) -> PathBuf {
        let directory = self.nodes[index].home.path().join("a").join(partition);
        directory.join("00000000000000000000.log")
    }

    /// Waits until the losses on the disk of a node have exactly these first and last offsets.
    pub(crate) fn await_losses(&self, index: usize, expected: &[(i64, Option<i64>)]) {
        let path = self.nodes[index].home.path().join("a/.kalda_losses");
        let offsets = |it: &serde_json::Value| {
            (it["loss"]["firstOffset"].as_i64().unwrap(), it["loss"]["lastOffset"].as_i64())
        };
        await_some("the list of losses", || {
            let all: Vec<_> = serde_json::from_slice(&std::fs::read(&path).ok()?).unwrap();
            all.iter().map(offsets).eq(expected.iter().copied()).then_some(())
        });
    }

    /// The address of a node for clients.
    pub(crate) fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.nodes[index].port)
    }

    /// A client for a node, or `None` if the node is down.
    pub(crate) fn try_client(&self, index: usize) -> Option<Client> {
        Client::try_connect(SocketAddr::from(([127, 0, 0, 1], self.nodes[index].port))).ok()
    }

    pub(crate) fn client(&self, index: usize) -> Client {
        Client::connect(SocketAddr::from(([127, 0, 0, 1], self.nodes[index].port)))
    }
}

/// Calls `look` until it returns a value.
pub(crate) fn await_some<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(seen) = look() {
            return seen;
        }
        assert!(begun.elapsed() < PATIENCE, "waited too long: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
