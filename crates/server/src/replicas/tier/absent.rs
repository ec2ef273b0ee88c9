//! Finds the replicas that had no log at the start, and asks the other brokers what they have of these partitions.
//! [`Absence`] decides how the new logs begin.

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigResource, DISKLESS_ENABLE, Image, PartitionRegistration, TopicImage};
use kalda_model::BrokerId;
use kalda_protocol::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsRequest, DescribeLogDirsResponse,
};
use kalda_tier::{Absence, Doubt, OtherLog, PartitionKey};
use parking_lot::Mutex;

use super::{TIER_ENABLE, Tier, is_on, recovery_of};

const UNCLEAN: &str = "unclean.leader.election.enable";

/// The replicas that had no log at the start. The lock is held last.
#[derive(Debug, Default)]
pub(super) struct Absent(Mutex<BTreeSet<PartitionKey>>);

/// The responses of the other brokers in one round. `None` if a broker is silent.
#[derive(Debug, Default)]
pub(super) struct OtherLogs(BTreeMap<BrokerId, Option<DescribeLogDirsResponse>>);

impl Tier {
    /// The start has found no log for this replica.
    pub(crate) fn on_absent(&self, image: &Image, topic: &TopicImage, index: i32) {
        let is_in_store =
            [TIER_ENABLE, DISKLESS_ENABLE].iter().any(|name| is_on(image, topic, name));
        if is_in_store && recovery_of(image, topic).is_none() {
            self.absent.0.lock().insert((topic.id, index));
        }
    }

    /// Whether a new log of this replica may therefore have to continue after the records in the store.
    pub(crate) fn is_absent(&self, topic: &TopicImage, index: i32) -> bool {
        let may_lead = |partition: &PartitionRegistration| {
            partition.leader == BrokerId::NONE || partition.isr.contains(&self.node.id)
        };
        self.absent.0.lock().contains(&(topic.id, index))
            && topic.partitions.get(&index).is_some_and(|partition| may_lead(partition))
    }

    /// The evidence for an absent replica.
    pub(super) async fn absence(
        &self,
        image: &Image,
        topic: &TopicImage,
        index: i32,
        logs: &mut OtherLogs,
    ) -> Absence {
        let partition = &topic.partitions[&index];
        let is_diskless = is_on(image, topic, DISKLESS_ENABLE);
        let mut absence =
            Absence { is_diskless, leads: partition.leader == self.node.id, ..Absence::default() };
        // Replicas that are being added have nothing to copy from yet.
        let is_other =
            |id: &&BrokerId| **id != self.node.id && !partition.adding_replicas.contains(id);
        for id in partition.replicas.iter().filter(is_other) {
            if is_diskless && !logs.0.contains_key(id) {
                logs.0.insert(*id, self.ask_for_logs(image, *id).await);
            }
            let response = logs.0.get(id).and_then(Option::as_ref).filter(|_| is_diskless);
            let log =
                response.map_or(OtherLog::Unknown, |response| log_in(response, &topic.name, index));
            absence.of_leader = absence.of_leader.or((*id == partition.leader).then_some(log));
            absence.others.push(log);
        }
        absence
    }

    /// Why the replica waits for an operator, unless the topic accepts the loss.
    pub(super) fn objection(&self, doubt: Doubt, topic: &TopicImage, index: i32) -> Option<String> {
        let image = self.node.image();
        let own = image.configs.of(&ConfigResource::topic(&topic.name)).map(AsRef::as_ref);
        let value = self.node.config_sources(&image).topic(topic_key(UNCLEAN)?, own).value;
        let is_accepted = value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
            && [BrokerId::NONE, self.node.id].contains(&topic.partitions[&index].leader);
        (!is_accepted).then(|| format!(
            "broker {} lacks the directory of {}-{index}, and {doubt}. To accept the loss, set {UNCLEAN}=true for the topic",
            self.node.id, topic.name
        ))
    }

    async fn ask_for_logs(
        &self,
        image: &Image,
        broker: BrokerId,
    ) -> Option<DescribeLogDirsResponse> {
        // A fenced broker may not have opened its logs.
        image.brokers.get(&broker).filter(|broker| !broker.fenced)?;
        let topics = image.topics_with(DISKLESS_ENABLE).map(|(topic, _)| DescribableLogDirTopic {
            topic: topic.name.to_string(),
            partitions: topic.partitions.keys().copied().collect(),
        });
        let request =
            DescribeLogDirsRequest { topics: Some(topics.collect()), ..Default::default() };
        let response = self.cluster.peers.call(&self.cluster, broker, &request).await.ok()?;
        (response.error_code == 0).then_some(response)
    }
}

fn log_in(response: &DescribeLogDirsResponse, topic: &str, index: i32) -> OtherLog {
    let topics = response.results.iter().flat_map(|directory| &directory.topics);
    let mut partitions =
        topics.filter(|listed| listed.name == topic).flat_map(|listed| &listed.partitions);
    match partitions.find(|listed| listed.partition_index == index && !listed.is_future_key) {
        Some(log) if log.partition_size > 0 => OtherLog::Records,
        Some(_) => OtherLog::Empty,
        None if response.results.iter().all(|directory| directory.error_code == 0) => {
            OtherLog::Absent
        }
        None => OtherLog::Unknown,
    }
}
