//! Tests of coordinators whose partitions change their leaders. They run whole brokers, and the
//! controller moves the leadership.

mod groups;
mod leadership_check;
mod memory;
mod shares;
mod three_brokers;
mod transactions;
mod two_brokers;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use kalda_controller::Decision;
use kalda_coordinator::Caller;
use kalda_metadata::ConfigResource;
use kalda_model::{BrokerId, LeaderEpoch};
use kalda_partitions::HostedPartition;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest,
};
use kalda_protocol::stored::metadata::{ConfigRecord, MetadataRecord, PartitionChangeRecord};
use tempfile::TempDir;
use tokio::sync::Semaphore;
use tokio::task::LocalSet;

use super::{Gathered, Gathering, Hosted, LiveShard, Shards};
use crate::config::BrokerConfig;
use crate::coordinators::Coordinators;
use crate::requests::broker::Broker;
use crate::start::Server;

/// The timeout of a test. No test takes this long, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);
const NO_LEADER: i32 = -1;

/// A broker under test. It stops on drop.
struct Rig {
    server: Option<Server>,
    _home: TempDir,
    broker: Arc<Broker>,
}

impl Drop for Rig {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop();
            let stopped = server.wait();
            assert!(stopped.is_ok() || std::thread::panicking(), "{stopped:?}");
        }
    }
}

impl Rig {
    /// Starts a broker with one partition for each type of coordinator.
    fn start(settings: &[(&str, &str)]) -> Self {
        let mut all = vec![("listeners", "PLAINTEXT://127.0.0.1:0")];
        all.extend(settings);
        Self::start_node(&all)
    }

    /// Starts the brokers of a cluster. The first one is also the controller.
    fn start_cluster<const BROKERS: usize>(settings: &[(&str, &str)]) -> [Self; BROKERS] {
        let mut controller = None;
        std::array::from_fn(|at| {
            let id = (at + 1).to_string();
            let mut of_node = vec![("node.id", &*id), ("controller.listener.names", "CONTROLLER")];
            of_node.extend(settings);
            let Some(controller) = &controller else {
                of_node.extend([
                    ("process.roles", "broker,controller"),
                    ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
                ]);
                let first = Self::start_node(&of_node);
                let address = first.server.as_ref().unwrap().controller_address().unwrap();
                controller = Some(address.to_string());
                return first;
            };
            of_node.extend([
                ("process.roles", "broker"),
                ("listeners", "PLAINTEXT://127.0.0.1:0"),
                ("controller.quorum.bootstrap.servers", controller.as_str()),
            ]);
            Self::start_node(&of_node)
        })
    }

    fn start_node(settings: &[(&str, &str)]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut all = vec![
            ("log.dirs".to_owned(), home.path().join("a").display().to_string()),
            ("offsets.topic.num.partitions".to_owned(), "1".to_owned()),
            ("transaction.state.log.num.partitions".to_owned(), "1".to_owned()),
        ];
        all.extend(settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        let cluster = [("CLUSTER_ID".to_owned(), "two-of-a-kind".to_owned())];
        let (config, warnings) = BrokerConfig::load(None, cluster, &all).unwrap();
        assert_eq!(warnings, []);
        let server = Server::start(config).unwrap();
        let broker = Arc::clone(server.broker());
        Self { server: Some(server), _home: home, broker }
    }

    /// Creates a topic with one partition and the given leader.
    async fn create_topic_at(&self, name: &str, leader: BrokerId) {
        self.create_topic_on(name, &[leader.0]).await;
    }

    /// Creates a topic with one partition and the given replicas. The first one is the leader.
    async fn create_topic_on(&self, name: &str, replicas: &[i32]) {
        let assignment =
            CreatableReplicaAssignment { partition_index: 0, broker_ids: replicas.to_vec() };
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![assignment],
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let created = self
            .broker
            .cluster
            .controller_channel
            .call(&self.broker.cluster, &request)
            .await
            .unwrap();
        assert_eq!(created.topics[0].error_code, 0);
        self.await_topic(name).await;
    }

    async fn create_topic(&self, name: &str) {
        self.create_topic_at(name, self.broker.node.id).await;
    }

    /// Waits until this broker has the metadata of the topic.
    async fn await_topic(&self, name: &str) {
        let is_known = || self.broker.node.image().topics.by_name(name).is_some();
        self.broker.coordinators.groups.metadata_until(is_known).await;
    }

    fn hosted(&self, topic: &str) -> Arc<HostedPartition> {
        let id = self.broker.node.image().topics.by_name(topic).unwrap().id;
        self.broker.replicas.partitions.find(id, 0).unwrap()
    }

    fn epoch(&self, topic: &str) -> LeaderEpoch {
        self.broker.node.image().topics.by_name(topic).unwrap().partitions[&0].leader_epoch
    }

    /// Lets the controller change the first partition of a topic. Returns when this broker has
    /// applied it.
    async fn change(&self, topic: &str, change: PartitionChangeRecord) {
        let id = self.broker.node.image().topics.by_name(topic).unwrap().id;
        let before = self.broker.node.image().topics.by_name(topic).unwrap().partitions[&0].clone();
        let change = PartitionChangeRecord { partition_id: 0, topic_id: id, ..change };
        let records = vec![MetadataRecord::PartitionChange(change)];
        let decided =
            self.broker.cluster.controller.decide(move |_| Decision { records, response: () });
        assert!(decided.await.is_ok());
        let broker = &self.broker;
        let is_changed = || {
            let image = broker.node.image();
            let after = &image.topics.by_name(topic).unwrap().partitions[&0];
            after.partition_epoch > before.partition_epoch
        };
        broker.coordinators.transactions.metadata_until(is_changed).await;
    }

    /// Elects this broker or no leader for the first partition of a topic, in a new leader epoch.
    async fn elect(&self, topic: &str, leader: i32) {
        self.change(topic, PartitionChangeRecord { leader, ..Default::default() }).await;
    }

    /// As [`Rig::elect`], for a coordinator's topic. Returns when the coordinator is loading or
    /// closed.
    async fn move_to<C: Hosted>(&self, leader: i32) {
        self.elect(C::TOPIC.name, leader).await;
        let shards: &Shards<C> = C::shards(&self.broker.coordinators);
        let epoch = self.epoch(C::TOPIC.name);
        let live = || shards.live.lock().get(&0).map(|shard| shard.leader_epoch());
        let expected = (leader != NO_LEADER).then_some(epoch);
        shards.metadata_until(|| live() == expected).await;
    }

    /// Stops the broker.
    fn end(&mut self) {
        let server = self.server.take().unwrap();
        server.stop();
        server.wait().unwrap();
    }

    /// Removes the leader of a coordinator's partition, and elects this broker again.
    async fn move_away_and_back<C: Hosted>(&self) {
        self.move_to::<C>(NO_LEADER).await;
        self.move_to::<C>(self.broker.node.id.0).await;
    }

    fn live<C: Hosted>(&self) -> Arc<LiveShard<C>> {
        C::shards(&self.broker.coordinators).shard(&self.broker.coordinators, 0).unwrap()
    }
}

/// Runs a test in its own event loop.
fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        tokio::time::timeout(TIMEOUT, test).await.expect("the test comes to its end")
    })
}

fn caller(api_version: i16) -> Caller {
    Caller {
        connected_ms: Default::default(),
        user: "u".into(),
        client_id: "test".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        api_version,
        topics: None,
    }
}

fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}

/// Sets `min.insync.replicas` of a topic. Returns when this broker has the setting.
async fn set_min_isr(rig: &Rig, topic: &str, value: &str) {
    let record = ConfigRecord {
        resource_type: 2,
        resource_name: topic.to_owned(),
        name: "min.insync.replicas".to_owned(),
        value: Some(value.to_owned()),
    };
    let records = vec![MetadataRecord::Config(record)];
    let decided = rig.broker.cluster.controller.decide(move |_| Decision { records, response: () });
    assert!(decided.await.is_ok());
    let is_set = || {
        let image = rig.broker.node.image();
        let resource = ConfigResource::topic(topic);
        image.configs.value(&resource, "min.insync.replicas") == Some(value)
    };
    rig.broker.coordinators.groups.metadata_until(is_set).await;
}

/// An item for broker 7. The response to each item has all items of its request, and is sent when
/// [`MAY_RESPOND`] allows it.
#[derive(Debug)]
struct Item(u32);

static ITEMS: LazyLock<Gathering<Item>> = LazyLock::new(Gathering::default);
static MAY_RESPOND: Semaphore = Semaphore::const_new(0);

impl Gathered for Item {
    type Response = Vec<u32>;

    const IN_FLIGHT_MAX: usize = 2;

    fn gathering(_: &Coordinators) -> &Gathering<Self> {
        &ITEMS
    }

    fn excludes(&self, earlier: &Self) -> bool {
        self.0 % 10 == earlier.0 % 10
    }

    async fn ask(
        _: &Arc<Coordinators>,
        to: BrokerId,
        gathered: &[Self],
    ) -> Result<Vec<Vec<u32>>, ErrorCode> {
        MAY_RESPOND.acquire().await.unwrap().forget();
        assert_eq!(to, BrokerId(7));
        let all: Vec<u32> = gathered.iter().map(|item| item.0).collect();
        Ok(vec![all; gathered.len()])
    }
}

#[test]
fn items_for_one_broker_are_batched_while_enough_requests_are_in_flight() {
    let rig = Rig::start(&[("node.id", "7")]);
    run(async {
        let ask = |number| Gathering::send(&rig.broker.coordinators, BrokerId(7), Item(number));
        let mut in_flight = Vec::new();
        for numbers in [[1, 2], [3, 4]] {
            in_flight.extend(numbers.map(ask));
            while ITEMS.waiting(BrokerId(7)) != Some(0) {
                tokio::task::yield_now().await;
            }
        }
        for number in [5, 6, 16, 7] {
            in_flight.push(ask(number));
            tokio::task::yield_now().await;
        }
        assert_eq!(ITEMS.waiting(BrokerId(7)), Some(4));
        MAY_RESPOND.add_permits(4);
        let requests: [&[u32]; 8] =
            [&[1, 2], &[1, 2], &[3, 4], &[3, 4], &[5, 6, 7], &[5, 6, 7], &[16], &[5, 6, 7]];
        for (item, request) in in_flight.into_iter().zip(requests) {
            assert_eq!(item.response().await, Ok(request.to_vec()));
        }
        // The response fails at once if the broker does not exist.
        let lost = Gathering::send(&rig.broker.coordinators, BrokerId(8), Item(5));
        assert_eq!(lost.response().await, Err(ErrorCode::NetworkException));
        // The queues are removed.
        while [7, 8].iter().any(|id| ITEMS.waiting(BrokerId(*id)).is_some()) {
            tokio::task::yield_now().await;
        }
    });
}
