//! Consumers that read from the replica in their rack (KIP-392).

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::{Client, Record, Seek, TopicPartition};

use crate::cluster::replicas::{await_leader, create_on};
use crate::cluster::rig::Cluster;

const SELECTOR: (&str, &str) =
    ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");

/// The leader sends no records to a consumer with a nearer replica. So the records come from the
/// follower, and after its end from the leader.
#[test]
fn a_consumer_reads_from_the_near_replica_and_without_it_from_the_leader() {
    let mut cluster = Cluster::start(2, &[SELECTOR]);
    create_on(&cluster, "t", &[1, 2], &[]);
    assert_eq!(await_leader(&cluster, 0, "t", 2), 0);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let builder = Client::builder(&cluster.address(0)).set("client.rack", "rack-2");
    let client = builder.build().unwrap();
    let partition = TopicPartition::new("t", 0);
    let (producer, mut consumer) =
        runtime.block_on(async { (client.producer().unwrap(), client.consumer().unwrap()) });
    consumer.assign([partition.clone()]);
    consumer.seek(&partition, Seek::Earliest).unwrap();
    let mut read = BTreeSet::new();
    for round in 0..2 {
        runtime.block_on(async {
            for _ in 0..10 {
                producer.send(Record::to("t").value("x")).await.unwrap().await.unwrap();
            }
            while read.len() < 10 * (round + 1) {
                let records = consumer.poll(Duration::from_secs(60)).await.unwrap();
                assert!(!records.is_empty(), "{} records in round {round}", read.len());
                read.extend(records.iter().map(|record| record.offset));
            }
        });
        if round == 0 {
            cluster.stop_node(1);
        }
    }
}
