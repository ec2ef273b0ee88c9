//! Topics of a cluster: creation with chosen leaders, metadata, waiting; and the id of the active
//! controller.

use std::time::{Duration, Instant};

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kalda_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, RequestPartitionData, RequestTopicData,
};
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponsePartition, MetadataResponseTopic,
};

use super::nodes::{Cluster, NODES};
use crate::Outcome;
use crate::load::topics::LIST_OFFSETS;
use crate::wire::Connection;

const CREATE_TOPICS: i16 = 5;
const METADATA: i16 = 9;
const DESCRIBE_QUORUM: i16 = 2;
const TIMEOUT: Duration = Duration::from_secs(300);
/// The interval between metadata requests.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A longer interval for ten thousand partitions.
const POLL_MANY_INTERVAL: Duration = Duration::from_millis(50);

/// A topic with three replicas whose partitions are led by these nodes in turn. The order of the
/// other two replicas alternates.
pub(super) fn led_by(name: &str, leaders: &[i32], configs: &[(&str, &str)]) -> CreatableTopic {
    let assignment = |(index, leader): (usize, &i32)| {
        let mut broker_ids: Vec<i32> = NODES.into_iter().filter(|id| id != leader).collect();
        if index % 2 == 1 {
            broker_ids.reverse();
        }
        broker_ids.insert(0, *leader);
        CreatableReplicaAssignment { partition_index: index as i32, broker_ids }
    };
    CreatableTopic {
        assignments: leaders.iter().enumerate().map(assignment).collect(),
        configs: configs.iter().map(config).collect(),
        ..sized(name, -1, -1)
    }
}

/// A topic whose replicas the controller places.
pub(super) fn sized(name: &str, num_partitions: i32, replication_factor: i16) -> CreatableTopic {
    let name = name.to_owned();
    CreatableTopic { name, num_partitions, replication_factor, ..CreatableTopic::default() }
}

fn config((name, value): &(&str, &str)) -> CreatableTopicConfig {
    CreatableTopicConfig { name: (*name).to_owned(), value: Some((*value).to_owned()) }
}

/// Creates a topic without waiting until it is served. TOPIC_ALREADY_EXISTS counts as success: a
/// node that loses its controller before the response sends the request again.
pub(super) fn create(
    connection: &mut Connection,
    topic: CreatableTopic,
    timeout: Duration,
) -> Outcome<()> {
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: i32::try_from(timeout.as_millis())?,
        ..CreateTopicsRequest::default()
    };
    let response = connection.call(&request, CREATE_TOPICS)?;
    let good = [ErrorCode::None.code(), ErrorCode::TopicAlreadyExists.code()];
    match response.topics.iter().find(|topic| !good.contains(&topic.error_code)) {
        Some(topic) => {
            Err(format!("{}: {} {:?}", topic.name, topic.error_code, topic.error_message).into())
        }
        None => Ok(()),
    }
}

/// Creates a topic and waits until it is in sync and served.
pub(super) fn create_served(cluster: &Cluster, topic: CreatableTopic) -> Outcome<()> {
    let (name, partitions) = (topic.name.clone(), topic.assignments.len());
    create(&mut cluster.dial(NODES[0])?, topic, TIMEOUT)?;
    await_in_sync(cluster, NODES[0], &[&name], partitions, NODES.len())?;
    await_served(cluster, &[&name], partitions)
}

/// A node's metadata of these topics.
pub(super) fn metadata_of(
    connection: &mut Connection,
    names: &[&str],
) -> Outcome<Vec<MetadataResponseTopic>> {
    let topic = |name: &&str| MetadataRequestTopic {
        name: Some((*name).to_owned()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some(names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    Ok(connection.call(&request, METADATA)?.topics)
}

/// Waits until a node knows this many partitions of these topics with a leader and exactly this
/// many in-sync replicas.
pub(super) fn await_in_sync(
    cluster: &Cluster,
    at: i32,
    names: &[&str],
    partitions: usize,
    in_sync: usize,
) -> Outcome<()> {
    let what = format!("have {in_sync} in sync");
    let is_good =
        |one: &MetadataResponsePartition| one.leader_id >= 0 && one.isr_nodes.len() == in_sync;
    await_partitions((cluster, at), names, partitions, &what, is_good, POLL_INTERVAL)
}

/// Waits until every node knows a leader for each partition, and the leaders serve them.
pub(super) fn await_served(cluster: &Cluster, names: &[&str], partitions: usize) -> Outcome<()> {
    let started = Instant::now();
    let pause = if partitions > 1_000 { POLL_MANY_INTERVAL } else { POLL_INTERVAL };
    for id in NODES {
        let mut connection = cluster.dial(id)?;
        loop {
            let topics = metadata_of(&mut connection, names)?;
            let all = topics.iter().flat_map(|topic| &topic.partitions);
            let led = all.filter(|one| one.error_code == 0 && one.leader_id >= 0).count();
            if led == partitions && serves_its_partitions(&mut connection, id, &topics)? {
                break;
            }
            if started.elapsed() > TIMEOUT {
                return Err(format!(
                    "node {id} knows leaders for {led} of {partitions} partitions"
                )
                .into());
            }
            std::thread::sleep(pause);
        }
    }
    Ok(())
}

/// Whether a node serves each partition that it leads.
fn serves_its_partitions(
    connection: &mut Connection,
    id: i32,
    topics: &[MetadataResponseTopic],
) -> Outcome<bool> {
    let of = |topic: &MetadataResponseTopic| ListOffsetsTopic {
        name: topic.name.clone().unwrap_or_default(),
        partitions: (topic.partitions.iter().filter(|one| one.leader_id == id))
            .map(|one| ListOffsetsPartition {
                partition_index: one.partition_index,
                timestamp: -1,
                ..ListOffsetsPartition::default()
            })
            .collect(),
    };
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: topics.iter().map(of).collect(),
        ..ListOffsetsRequest::default()
    };
    let response = connection.call(&request, LIST_OFFSETS)?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.all(|partition| partition.error_code == 0))
}

/// Waits until a node knows a leader among `leaders` for each partition.
pub(super) fn await_led_by(
    cluster: &Cluster,
    at: i32,
    names: &[&str],
    partitions: usize,
    leaders: &[i32],
) -> Outcome<()> {
    let what = format!("are led by {leaders:?}");
    let is_good = |one: &MetadataResponsePartition| leaders.contains(&one.leader_id);
    let pause = if partitions > 1_000 { POLL_MANY_INTERVAL } else { POLL_INTERVAL };
    await_partitions((cluster, at), names, partitions, &what, is_good, pause)
}

/// Waits until `is_good` accepts this many partitions, as node `at` knows them.
fn await_partitions(
    (cluster, at): (&Cluster, i32),
    names: &[&str],
    partitions: usize,
    what: &str,
    is_good: impl Fn(&MetadataResponsePartition) -> bool,
    pause: Duration,
) -> Outcome<()> {
    let started = Instant::now();
    let mut connection = cluster.dial(at)?;
    loop {
        let topics = metadata_of(&mut connection, names)?;
        let all = topics.iter().flat_map(|topic| &topic.partitions);
        let good = all.filter(|one| is_good(one)).count();
        if good == partitions {
            return Ok(());
        }
        if started.elapsed() > TIMEOUT {
            return Err(format!("{good} of {partitions} partitions {what} at node {at}").into());
        }
        std::thread::sleep(pause);
    }
}

/// The active controller, as one node knows it.
pub(super) fn active_controller(cluster: &Cluster, from: i32) -> Outcome<i32> {
    describe_quorum(&mut cluster.dial(from)?)
}

/// Asks the active controller for the state of the quorum. Returns its id.
pub(super) fn describe_quorum(connection: &mut Connection) -> Outcome<i32> {
    let request = DescribeQuorumRequest {
        topics: vec![RequestTopicData {
            topic_name: "__cluster_metadata".to_owned(),
            partitions: vec![RequestPartitionData { partition_index: 0 }],
        }],
    };
    let response = connection.call(&request, DESCRIBE_QUORUM)?;
    let partition = response.topics.iter().flat_map(|topic| &topic.partitions).next();
    match partition {
        Some(partition) if partition.error_code == 0 => Ok(partition.leader_id),
        _ => Err(format!("the quorum is not described: {response:?}").into()),
    }
}
