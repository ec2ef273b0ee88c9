//! Changes of the metadata quorum's voters at run time (KIP-853): a voter is added, the leader is
//! removed, a voter returns with another address, and one joins automatically (KIP-1186). Static
//! voters become dynamic.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::SystemTime;

use kalda_env::FsDisk;
use kalda_model::{BrokerId, Uuid, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::add_raft_voter::{AddRaftVoterRequest, Listener};
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, ReplicaState, RequestPartitionData,
    RequestTopicData,
};
use kalda_protocol::messages::remove_raft_voter::RemoveRaftVoterRequest;
use kalda_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use kalda_raft::quorum::{ReplicaKey, Voter, VoterEndpoint, VoterSet};
use kalda_server::{BrokerConfig, Server};
use tempfile::TempDir;

use crate::client::Client;
use crate::cluster::rig::{await_some, free_port};

/// A node that is both controller and broker.
struct Node {
    id: i32,
    home: TempDir,
    directory: Uuid,
    port: u16,
    controller_port: u16,
    server: Option<Server>,
}

/// The nodes, and how many of them are formatted as voters.
struct Nodes(Vec<Node>, usize);

impl Node {
    fn new(id: i32) -> Self {
        let home = tempfile::tempdir().unwrap();
        let directory = Uuid::from_bytes([u8::try_from(id).unwrap(); 16]);
        let meta = format!(
            "version=1\ncluster.id=voters-under-test\nnode.id={id}\ndirectory.id={directory}\n"
        );
        std::fs::write(home.path().join("meta.properties"), meta).unwrap();
        Self { id, home, directory, port: free_port(), controller_port: free_port(), server: None }
    }

    fn endpoint(&self) -> VoterEndpoint {
        VoterEndpoint {
            listener: "CONTROLLER".to_owned(),
            host: "127.0.0.1".to_owned(),
            port: self.controller_port,
        }
    }

    fn start(&mut self, bootstrap: &str, more: &[(&str, &str)]) {
        let (client, controller) = (self.port, self.controller_port);
        let listeners =
            format!("PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}");
        let mut all = vec![
            ("node.id", self.id.to_string()),
            ("process.roles", "broker,controller".into()),
            ("advertised.listeners", listeners.clone()),
            ("listeners", listeners),
            ("controller.listener.names", "CONTROLLER".into()),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".into()),
            ("controller.quorum.bootstrap.servers", bootstrap.to_owned()),
            ("log.dirs", self.home.path().display().to_string()),
        ];
        all.extend(more.iter().map(|(key, value)| (*key, (*value).to_owned())));
        let all: Vec<_> = all.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        let (config, _) = BrokerConfig::load(None, [], &all).unwrap();
        self.server = Some(Server::start(config).unwrap());
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.stop_all();
    }
}

impl Nodes {
    fn formatted(voter_count: usize, ids: RangeInclusive<i32>) -> Self {
        crate::node_log::init();
        let nodes: Vec<_> = ids.map(Node::new).collect();
        let voters = VoterSet::new(nodes[..voter_count].iter().map(|node| Voter {
            key: ReplicaKey { id: BrokerId(node.id), directory: Some(node.directory) },
            endpoints: vec![node.endpoint()],
            kraft_versions: (0, 1),
        }));
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        for node in &nodes[..voter_count] {
            let now_ms = i64::try_from(now.as_millis()).unwrap();
            kalda_raft::format(&FsDisk, node.home.path(), &voters, WallMs(now_ms)).unwrap();
        }
        Self(nodes, voter_count)
    }

    fn bootstrap(&self) -> String {
        let address = |node: &Node| format!("127.0.0.1:{}", node.controller_port);
        self.0[..self.1].iter().map(address).collect::<Vec<_>>().join(",")
    }

    /// Starts the nodes at the same time, because none of them is ready before a majority runs.
    fn start(&mut self, ids: &[i32], joining: Option<i32>) {
        let bootstrap = self.bootstrap();
        std::thread::scope(|scope| {
            for node in self.0.iter_mut().filter(|node| ids.contains(&node.id)) {
                let joins = (joining == Some(node.id)).to_string();
                let bootstrap = &bootstrap;
                scope.spawn(move || {
                    node.start(bootstrap, &[("controller.quorum.auto.join.enable", &joins)]);
                });
            }
        });
    }

    /// Starts the nodes with static voters. Their metadata logs contain no voters.
    fn start_static(&mut self) {
        let voter = |node: &Node| format!("{}@127.0.0.1:{}", node.id, node.controller_port);
        let voters = self.0.iter().map(voter).collect::<Vec<_>>().join(",");
        std::thread::scope(|scope| {
            for node in &mut self.0 {
                let voters = &voters;
                scope.spawn(move || node.start("", &[("controller.quorum.voters", voters)]));
            }
        });
    }

    fn raise_kraft_version(&self, at: i32, level: i16) -> ErrorCode {
        let update = FeatureUpdateKey {
            feature: "kraft.version".to_owned(),
            max_version_level: level,
            upgrade_type: 1,
            ..FeatureUpdateKey::default()
        };
        let feature_updates = vec![update];
        let request = UpdateFeaturesRequest { feature_updates, ..UpdateFeaturesRequest::default() };
        let response = self.client(at).unwrap().call(2, &request);
        ErrorCode::from_code(response.error_code).unwrap()
    }

    /// Stops all nodes at the same time. One by one, the last ones would wait for a majority.
    fn stop_all(&mut self) {
        let servers: Vec<_> = self.0.iter_mut().filter_map(|node| node.server.take()).collect();
        servers.iter().for_each(Server::stop);
        for server in servers {
            let _ended = server.wait();
        }
    }

    fn node(&mut self, id: i32) -> &mut Node {
        self.0.iter_mut().find(|node| node.id == id).unwrap()
    }

    /// A client for a node.
    fn client(&self, id: i32) -> Option<Client> {
        let node = self.0.iter().find(|node| node.id == id)?;
        Client::try_connect(SocketAddr::from(([127, 0, 0, 1], node.port))).ok()
    }

    fn describe(&self, at: i32) -> Option<DescribeQuorumResponse> {
        let partitions = vec![RequestPartitionData { partition_index: 0 }];
        let topic = RequestTopicData { topic_name: "__cluster_metadata".to_owned(), partitions };
        let request = DescribeQuorumRequest { topics: vec![topic] };
        let described = self.client(at)?.try_call(2, &request).ok()?;
        let partition = described.topics.first()?.partitions.first()?;
        (partition.error_code == 0 && partition.leader_id > 0).then_some(described)
    }

    /// Waits until a node knows a leader that has these voters. Returns the leader's id.
    fn await_voters(&self, at: i32, expected: &[i32]) -> i32 {
        await_some(&format!("the voters {expected:?}"), || {
            let described = self.describe(at)?;
            let partition = &described.topics[0].partitions[0];
            let is_voted = ids(&partition.current_voters) == expected;
            (is_voted && expected.contains(&partition.leader_id)).then_some(partition.leader_id)
        })
    }

    fn add(&self, at: i32, voter: &Node, port: u16) -> ErrorCode {
        let request = AddRaftVoterRequest {
            cluster_id: Some("voters-under-test".to_owned()),
            timeout_ms: 30_000,
            voter_id: voter.id,
            voter_directory_id: voter.directory,
            listeners: vec![Listener {
                name: "CONTROLLER".to_owned(),
                host: "127.0.0.1".to_owned(),
                port,
            }],
            ack_when_committed: true,
        };
        let response = self.client(at).unwrap().call(0, &request);
        ErrorCode::from_code(response.error_code).unwrap()
    }

    fn remove(&self, at: i32, id: i32) -> ErrorCode {
        let directory = Uuid::from_bytes([u8::try_from(id).unwrap(); 16]);
        let request = RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: id,
            voter_directory_id: directory,
        };
        let response = self.client(at).unwrap().call(0, &request);
        ErrorCode::from_code(response.error_code).unwrap()
    }
}

fn ids(replicas: &[ReplicaState]) -> Vec<i32> {
    let mut ids: Vec<_> = replicas.iter().map(|replica| replica.replica_id).collect();
    ids.sort_unstable();
    ids
}

#[test]
fn voters_can_be_added_removed_and_moved() {
    let mut nodes = Nodes::formatted(3, 1..=4);
    nodes.start(&[1, 2, 3], None);
    nodes.await_voters(1, &[1, 2, 3]);
    let made = nodes.client(1).unwrap().try_create("before", 1, &[]).unwrap();
    assert_eq!(made.error_code, 0, "{:?}", made.error_message);

    // The leader must connect to the new voter, and nothing listens on this port.
    assert_eq!(nodes.add(1, &nodes.0[3], free_port()), ErrorCode::RequestTimedOut);
    // The new node has not caught up yet. The request waits for that.
    nodes.start(&[4], None);
    assert_eq!(nodes.add(1, &nodes.0[3], nodes.0[3].controller_port), ErrorCode::None);
    let leader = nodes.await_voters(4, &[1, 2, 3, 4]);
    assert_eq!(nodes.add(2, &nodes.0[3], nodes.0[3].controller_port), ErrorCode::DuplicateVoter);

    // The removed leader resigns.
    let others: Vec<_> = (1..=4).filter(|id| *id != leader).collect();
    assert_eq!(nodes.remove(others[0], leader), ErrorCode::None);
    nodes.await_voters(others[0], &others);
    await_some("a leader that may change voters", || {
        let refused = nodes.remove(others[0], leader);
        // A new leader cannot change the voters before it has committed the first record of its
        // epoch.
        (refused != ErrorCode::RequestTimedOut)
            .then(|| assert_eq!(refused, ErrorCode::VoterNotFound))
    });

    // All nodes restart, one with another port, and the removed one joins automatically.
    nodes.stop_all();
    let moved = others[1];
    let port = free_port();
    nodes.node(moved).controller_port = port;
    nodes.start(&[1, 2, 3, 4], Some(leader));
    await_some("the address of the voter that moved", || {
        let described = nodes.describe(others[0])?;
        let node = described.nodes.iter().find(|node| node.node_id == moved)?;
        node.listeners.iter().any(|listener| listener.port == port).then_some(())
    });
    nodes.await_voters(others[0], &[1, 2, 3, 4]);
    let mut client = nodes.client(moved).unwrap();
    await_some("a controller that decides", || {
        let made = client.try_create("after", 1, &[]).ok()?;
        (made.error_code == 0).then_some(())
    });
    assert_eq!(client.describe("before").error_code, 0);
}

/// Tools that are given the address of one controller find all of them with it.
#[test]
fn controllers_that_do_not_vote_are_listed() {
    let mut nodes = Nodes::formatted(1, 1..=2);
    nodes.start(&[1, 2], None);
    let request = DescribeClusterRequest { endpoint_type: 2, ..DescribeClusterRequest::default() };
    let address = SocketAddr::from(([127, 0, 0, 1], nodes.0[0].controller_port));
    let mut client = Client::try_connect(address).unwrap();
    await_some("both controllers", || {
        let described = client.call(1, &request);
        let ids: Vec<_> = described.brokers.iter().map(|node| node.broker_id).collect();
        (ids == [1, 2]).then_some(())
    });
}

#[test]
fn static_voters_can_become_dynamic() {
    let mut nodes = Nodes::formatted(0, 1..=3);
    nodes.start_static();
    nodes.await_voters(1, &[1, 2, 3]);
    assert_eq!(nodes.remove(1, 3), ErrorCode::UnsupportedVersion, "a setting cannot be changed");
    await_some("the leader to get the directory ids of all voters", || {
        let refused = nodes.raise_kraft_version(2, 1);
        (refused != ErrorCode::InvalidUpdateVersion).then(|| assert_eq!(refused, ErrorCode::None))
    });
    let described = nodes.describe(1).unwrap();
    for voter in &described.topics[0].partitions[0].current_voters {
        let node = nodes.0.iter().find(|node| node.id == voter.replica_id).unwrap();
        assert_eq!(voter.replica_directory_id, node.directory, "voter {}", node.id);
    }
    assert_eq!(nodes.raise_kraft_version(1, 1), ErrorCode::None, "the same level can be set again");
    assert_eq!(nodes.raise_kraft_version(1, 2), ErrorCode::InvalidUpdateVersion);

    // Without the setting, the voters are in the metadata log.
    nodes.stop_all();
    nodes.1 = 3;
    nodes.start(&[1, 2, 3], None);
    let leader = nodes.await_voters(1, &[1, 2, 3]);
    let removed = (1..=3).find(|id| *id != leader).unwrap();
    let others: Vec<_> = (1..=3).filter(|id| *id != removed).collect();
    await_some("a leader that may change voters", || {
        let refused = nodes.remove(leader, removed);
        (refused != ErrorCode::RequestTimedOut).then(|| assert_eq!(refused, ErrorCode::None))
    });
    nodes.await_voters(leader, &others);
    let again = nodes.0.iter().find(|node| node.id == removed).unwrap();
    assert_eq!(nodes.add(leader, again, again.controller_port), ErrorCode::None);
    nodes.await_voters(leader, &[1, 2, 3]);
}

#[test]
fn five_controllers_continue_without_two_of_them() {
    let mut nodes = Nodes::formatted(5, 1..=5);
    let mut left = vec![1, 2, 3, 4, 5];
    nodes.start(&left, None);
    for round in 0..3 {
        let leader = nodes.await_voters(left[0], &[1, 2, 3, 4, 5]);
        assert!(left.contains(&leader), "the leader {leader} has stopped");
        let name = format!("made-by-{}", left.len());
        await_some("a controller that decides", || {
            let made = nodes.client(left[0])?.try_create(&name, 1, &[]).ok()?;
            (made.error_code == 0).then_some(())
        });
        if round < 2 {
            let server = nodes.node(leader).server.take().unwrap();
            server.stop();
            server.wait().unwrap();
            left.retain(|id| *id != leader);
            // The new leader must be a running node.
            await_some("another leader", || {
                let described = nodes.describe(left[0])?;
                left.contains(&described.topics[0].partitions[0].leader_id).then_some(())
            });
        }
    }
}
