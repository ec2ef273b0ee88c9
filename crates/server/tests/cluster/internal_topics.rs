//! Internal topics that were created on one broker grow when others join.

use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;

use crate::cluster::replicas::{await_leader, in_sync};
use crate::cluster::rig::{Cluster, await_some};

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";

fn min_insync(cluster: &Cluster, topic: &str) -> String {
    let resource = DescribeConfigsResource {
        resource_type: 2,
        resource_name: topic.to_owned(),
        configuration_keys: Some(vec!["min.insync.replicas".to_owned()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    cluster.client(0).call(4, &request).results.remove(0).configs.remove(0).value.unwrap()
}

#[test]
fn internal_topics_grow_as_brokers_join_unless_a_setting_names_their_replicas() {
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.replication.factor", "1"),
    ];
    let mut cluster = Cluster::start(1, &settings);
    for key_type in [0, 1] {
        let request =
            FindCoordinatorRequest { key: "k".to_owned(), key_type, ..Default::default() };
        await_some("a coordinator", || {
            (cluster.client(0).call(3, &request).error_code == 0).then_some(())
        });
    }
    assert_eq!(
        (in_sync(&cluster, 0, OFFSETS), min_insync(&cluster, OFFSETS)),
        (vec![1], "1".into())
    );
    for replicas in [2, 3] {
        cluster.add_node();
        await_leader(&cluster, 0, OFFSETS, replicas);
    }
    assert_eq!(min_insync(&cluster, OFFSETS), "2");
    assert_eq!(cluster.client(0).describe(TRANSACTIONS).partitions[0].replica_nodes, [1]);
}
