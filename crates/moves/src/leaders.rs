//! The leaders of partitions, for requests that the client has no method for.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_client::admin::{ProducerState, TopicDescription};
use kalda_client::{Admin, BrokerId, Connection, OffsetSpec, TopicPartition, Uuid};
use kalda_model::CollectTree as _;
use kalda_protocol::messages::fetch::PartitionData;
use parking_lot::Mutex;

use crate::batches::{self, FetchLimits, Position};
use crate::error::waiting_for;
use crate::retries::Retries;
use crate::{Error, Result};

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

#[derive(Debug)]
pub(crate) struct Leaders {
    pub(crate) admin: Admin,
    known: Mutex<BTreeMap<(Uuid, i32), Option<i32>>>,
}

impl Leaders {
    pub(crate) fn new(admin: &Admin) -> Self {
        Self { admin: admin.clone(), known: Mutex::default() }
    }

    /// Reads the metadata of all topics.
    pub(crate) async fn refresh(&self) -> Result<Vec<TopicDescription>> {
        let topics = self.admin.describe_all_topics().await?;
        let leaders = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| ((topic.id, partition.index), partition.leader))
        });
        *self.known.lock() = leaders.collect_tree();
        Ok(topics)
    }

    pub(crate) fn of(&self, topic: Uuid, index: i32) -> Option<BrokerId> {
        self.known.lock().get(&(topic, index)).copied().flatten().map(BrokerId)
    }

    /// The leader, or an error that is worth another attempt.
    pub(crate) fn known(&self, name: &TopicPartition, topic: Uuid) -> Result<BrokerId> {
        self.of(topic, name.partition).ok_or_else(|| waiting_for(format!("a leader of {name}")))
    }

    /// Fetches from the leader of one partition.
    pub(crate) async fn fetch(&self, at: Position, limits: FetchLimits) -> Result<PartitionData> {
        let leader = self.known(&at.name, at.topic_id)?;
        let mut all =
            batches::fetch(&self.admin, leader, std::slice::from_ref(&at), limits).await?;
        all.remove(&at.name).ok_or_else(|| waiting_for(&at.name))
    }

    pub(crate) fn exists(&self, topic: Uuid) -> bool {
        self.known.lock().contains_key(&(topic, 0))
    }

    /// An offset of each partition. Leaves out topics that are deleted meanwhile.
    pub(crate) async fn offsets(
        &self,
        topics: &[&TopicDescription],
        spec: OffsetSpec,
    ) -> Result<Offsets> {
        let mut retries = Retries::default();
        loop {
            let existing = topics.iter().filter(|topic| self.exists(topic.id));
            let wanted = existing.flat_map(|topic| {
                let named = |index| (TopicPartition::new(topic.name.as_str(), index), spec);
                topic.partitions.iter().map(move |partition| named(partition.index))
            });
            match self.list(wanted.collect_tree()).await {
                Ok(offsets) => return Ok(offsets),
                Err(error) => retries.after(error).await?,
            }
            self.refresh().await?;
        }
    }

    pub(crate) async fn list(
        &self,
        wanted: BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Result<Offsets> {
        let mut offsets = Offsets::new();
        if wanted.is_empty() {
            return Ok(offsets);
        }
        for (partition, listed) in self.admin.list_offsets(&wanted).await? {
            let offset = listed.map_err(Error::about(&partition))?.offset;
            offsets.insert(partition, offset.map_or(0, |offset| offset.0));
        }
        Ok(offsets)
    }
}

/// The producers of each partition.
pub(crate) async fn producers(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>> {
    let described = kalda_inspect::producers::at_leaders(admin, partitions).await;
    described.map_err(|(partition, error)| Error::about(partition)(error))
}

/// A connection to a broker that runs. Each call may choose another one.
pub(crate) async fn any_broker(admin: &Admin) -> Result<Arc<Connection>> {
    Ok(admin.random_connection().await?)
}
