//! One Fetch request to one leader, and its response by partition.
//!
//! Used by the consumer. With many partitions the requests belong to a [`Session`].

use std::collections::BTreeMap;

use bytes::Bytes;
use kalda_model::{BrokerId, LeaderEpoch, TopicPartition, Uuid};
use kalda_protocol::messages::fetch::{
    AbortedTransaction, FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};

use super::session::{Session, is_of_session};
use crate::cluster::Cluster;
use crate::config::{ConsumerConfig, IsolationLevel};
use crate::metadata::Leader;
use crate::{Error, Result};

/// The data of one partition from a Fetch response.
#[derive(Clone, Debug)]
pub(super) struct FetchedPartition {
    pub(super) high_watermark: i64,
    pub(super) aborted: Vec<AbortedTransaction>,
    pub(super) records: Bytes,
    /// The replica to read from instead of this one.
    pub(super) preferred: Option<BrokerId>,
}

/// The results by partition.
pub(super) type Results = Vec<(TopicPartition, Result<FetchedPartition>)>;

/// What a fetch asks of one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requested {
    pub(super) offset: i64,
    /// The id with which the position was checked. The metadata can change before the response arrives.
    pub(super) topic: Uuid,
    pub(super) epoch: LeaderEpoch,
}

/// The partitions to fetch from one leader.
#[derive(Clone, Debug, Default)]
pub(super) struct Fetch {
    partitions: BTreeMap<TopicPartition, Requested>,
}

impl Fetch {
    pub(super) fn add(&mut self, partition: &TopicPartition, requested: Requested) {
        self.partitions.insert(partition.clone(), requested);
    }

    pub(super) fn requested(&self, partition: &TopicPartition) -> Option<Requested> {
        self.partitions.get(partition).copied()
    }

    /// Sends the request and waits for the response.
    pub(super) async fn send(
        &self,
        cluster: &Cluster,
        config: &ConsumerConfig,
        node: BrokerId,
        session: &mut Session,
    ) -> Result<Results> {
        let connection = cluster.node(node).await?;
        loop {
            let mut request = self.request(config);
            // From version 13 on a request names topics by id, which topics of old clusters may lack.
            let has_ids = request.topics.iter().all(|topic| !topic.topic_id.is_zero());
            let cap = if has_ids { i16::MAX } else { 12 };
            let version = connection.version::<FetchRequest>(cap)?;
            session.reduce(&mut request);
            let pending = connection.start(&request, version)?.held_for(request.max_wait_ms);
            let response = pending.response(&connection).await?;
            if request.session_id != 0 && is_of_session(response.error_code) {
                // The broker has restarted or dropped the session. A complete request starts another.
                *session = Session::default();
                continue;
            }
            Error::check(response.error_code, None)?;
            session.on_response(response.session_id);
            return Ok(results(cluster, response));
        }
    }

    fn request(&self, config: &ConsumerConfig) -> FetchRequest {
        let mut topics: BTreeMap<(&str, Uuid), Vec<FetchPartition>> = BTreeMap::new();
        for (partition, requested) in &self.partitions {
            topics.entry((&partition.topic, requested.topic)).or_default().push(FetchPartition {
                partition: partition.partition,
                current_leader_epoch: requested.epoch.0,
                fetch_offset: requested.offset,
                partition_max_bytes: config.max_partition_fetch_bytes,
                ..Default::default()
            });
        }
        FetchRequest {
            max_wait_ms: config.fetch_max_wait_ms,
            min_bytes: config.fetch_min_bytes,
            max_bytes: config.fetch_max_bytes,
            isolation_level: i8::from(config.isolation_level == IsolationLevel::ReadCommitted),
            topics: topics
                .into_iter()
                .map(|((name, topic_id), partitions)| FetchTopic {
                    topic: name.to_owned(),
                    topic_id,
                    partitions,
                })
                .collect(),
            rack_id: config.client_rack.clone(),
            kalda_search: config.search.clone(),
            ..Default::default()
        }
    }
}

fn results(cluster: &Cluster, response: FetchResponse) -> Results {
    let mut results = Results::new();
    for topic in response.responses {
        let name = if topic.topic_id.is_zero() {
            Some(topic.topic)
        } else {
            cluster.with_metadata(|metadata| metadata.topic_name(topic.topic_id).map(str::to_owned))
        };
        let Some(name) = name else { continue };
        for data in topic.partitions {
            let partition = TopicPartition::new(name.as_str(), data.partition_index);
            let result = on_partition(cluster, &partition, data);
            results.push((partition, result));
        }
    }
    results
}

fn on_partition(
    cluster: &Cluster,
    partition: &TopicPartition,
    data: PartitionData,
) -> Result<FetchedPartition> {
    if data.current_leader.leader_id >= 0 {
        let leader = Leader {
            id: BrokerId(data.current_leader.leader_id),
            epoch: LeaderEpoch(data.current_leader.leader_epoch),
        };
        cluster.with_metadata(|metadata| {
            metadata.update_leader(&partition.topic, partition.partition, leader);
        });
    }
    Error::check(data.error_code, None)?;
    Ok(FetchedPartition {
        high_watermark: data.high_watermark,
        aborted: data.aborted_transactions.unwrap_or_default(),
        records: data.records.unwrap_or_default(),
        preferred: Some(BrokerId(data.preferred_read_replica)).filter(|id| id.0 >= 0),
    })
}
