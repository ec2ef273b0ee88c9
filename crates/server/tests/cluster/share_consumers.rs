//! The library's share consumer follows the leader of a partition.

use std::time::Duration;

use kalda_client::{Client, ShareConsumer};
use kalda_protocol::ErrorCode;
use tokio::runtime::Runtime;

use crate::client::batch;
use crate::cluster::replicas::{await_leader, create_on, produce};
use crate::cluster::rig::Cluster;
use crate::tier_rig::until;

const GROUP: i8 = 32;
/// The coordinators stay on the first node. A new one would send the assignment again, with a refresh of the leaders.
const SETTINGS: [(&str, &str); 4] = [
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("auto.leader.rebalance.enable", "false"),
];

struct Reader {
    client: Client,
    consumer: ShareConsumer,
    runtime: Runtime,
}

impl Reader {
    /// Has read and accepted the first record of `t`, whose leader is the second node.
    fn start(cluster: &Cluster, replicas: &[i32]) -> Self {
        for internal in ["__consumer_offsets", "__share_group_state"] {
            create_on(cluster, internal, &[1], &[]);
        }
        create_on(cluster, "t", replicas, &[("min.insync.replicas", "1")]);
        assert_eq!(await_leader(cluster, 0, "t", replicas.len()), 1);
        let reset = [("share.auto.offset.reset", "earliest")];
        assert_eq!(cluster.client(0).alter_resource(GROUP, "g", &reset), (0, None));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let client = Client::builder(&cluster.address(0)).set("group.id", "g").build().unwrap();
        let consumer = runtime.block_on(async { client.share_consumer(["t"]).unwrap() });
        let mut reader = Self { client, consumer, runtime };
        write(cluster, 1);
        assert_eq!(reader.poll(Duration::from_secs(60)), [0]);
        reader.runtime.block_on(reader.consumer.commit()).unwrap();
        reader
    }

    fn poll(&mut self, wait: Duration) -> Vec<i64> {
        let records = self.runtime.block_on(self.consumer.poll(wait)).unwrap();
        records.iter().map(|it| it.record.offset.0).collect()
    }
}

fn write(cluster: &Cluster, node: usize) {
    until("the leader", || {
        produce(&mut cluster.client(node), "t", -1, batch(["x"])).0 == ErrorCode::None
    });
}

#[test]
fn a_share_consumer_leaves_a_leader_that_is_down() {
    let mut cluster = Cluster::start(2, &SETTINGS);
    let mut reader = Reader::start(&cluster, &[2, 1]);
    cluster.stop_node(1);
    write(&cluster, 0);
    assert_eq!(reader.poll(Duration::from_secs(60)), [1]);
}

#[test]
fn only_the_first_commit_fails_when_a_leader_is_down() {
    let mut cluster = Cluster::start(2, &SETTINGS);
    let mut reader = Reader::start(&cluster, &[2, 1]);
    write(&cluster, 1);
    assert_eq!(reader.poll(Duration::from_secs(60)), [1]);
    cluster.stop_node(1);
    // The client notices the closed connection before it has sent the acknowledgement.
    reader.runtime.block_on(reader.client.admin().nodes()).unwrap();
    reader.runtime.block_on(reader.consumer.commit()).unwrap_err();
    assert_eq!(reader.poll(Duration::from_secs(60)), [1]);
    reader.runtime.block_on(reader.consumer.commit()).unwrap();
}

#[test]
fn a_share_consumer_continues_when_a_partition_has_a_leader_again() {
    let mut cluster = Cluster::start(2, &SETTINGS);
    let mut reader = Reader::start(&cluster, &[2]);
    cluster.stop_node(1);
    assert!(reader.poll(Duration::from_secs(1)).is_empty());
    cluster.start_node(1);
    write(&cluster, 1);
    assert_eq!(reader.poll(Duration::from_secs(60)), [1]);
}
