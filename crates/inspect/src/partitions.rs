//! The state of a partition, for Kalda's commands, the console and the broker's metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::Admin;
use kalda_client::admin::{PartitionDescription, Reassignment, TopicDescription};
use kalda_model::{BrokerId, CollectTree as _, TopicPartition};

/// The reassignments in progress.
pub type Moves = BTreeMap<TopicPartition, Reassignment>;

/// How long [`moves`] waits for the controller.
const MOVES_WAIT: Duration = Duration::from_secs(2);

/// The numbers of a partition's replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replicas {
    /// All replicas.
    pub all: usize,
    /// Those that a reassignment adds.
    pub adding: usize,
    /// The size of the ISR.
    pub in_sync: usize,
}

impl Replicas {
    /// From the description of a partition of `topic`.
    #[must_use]
    pub fn of(topic: &str, partition: &PartitionDescription, moves: &Moves) -> Self {
        let name = (!moves.is_empty()).then(|| TopicPartition::new(topic, partition.index));
        let adding = name.and_then(|name| moves.get(&name)).map_or(0, |moving| moving.adding.len());
        Self { all: partition.replicas.len(), adding, in_sync: partition.isr.len() }
    }

    /// Whether a replica is missing in the ISR. As in Kafka, one that is being added is not missing.
    #[must_use]
    pub fn is_under_replicated(self) -> bool {
        self.in_sync < self.assigned()
    }

    /// Whether the leader refuses writes with `acks=all`. A topic may have fewer replicas than `min_insync`.
    #[must_use]
    pub fn is_under_min_isr(self, min_insync: usize) -> bool {
        self.in_sync < min_insync.min(self.all)
    }

    /// Whether writes with `acks=all` need each of several replicas.
    #[must_use]
    pub fn is_at_min_isr(self, min_insync: usize) -> bool {
        !self.is_under_replicated()
            && self.assigned() > 1
            && self.in_sync == min_insync.min(self.all)
    }

    fn assigned(self) -> usize {
        self.all.saturating_sub(self.adding)
    }
}

/// The partitions that need attention. Each list begins with those of the users' topics.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Troubles {
    /// The number of all partitions.
    pub total: usize,
    /// Those without a leader.
    pub leaderless: Vec<TopicPartition>,
    /// Those whose leader does not respond. Their ISR may be out of date.
    pub unknown: Vec<TopicPartition>,
    /// See [`Replicas::is_under_min_isr`].
    pub under_min_isr: Vec<TopicPartition>,
    /// See [`Replicas::is_under_replicated`].
    pub under_replicated: Vec<TopicPartition>,
    /// See [`Replicas::is_at_min_isr`].
    pub at_min_isr: Vec<TopicPartition>,
}

impl Troubles {
    /// Judges all partitions. `silent` are the brokers that do not respond.
    #[must_use]
    pub fn of(
        topics: &[TopicDescription],
        moves: &Moves,
        min_insync: &BTreeMap<String, usize>,
        silent: &[BrokerId],
    ) -> Self {
        let mut found = Self::default();
        let mut topics = Vec::from_iter(topics);
        topics.sort_by_key(|topic| is_named_last(&topic.name));
        for topic in topics {
            let min_insync = min_insync.get(&topic.name).copied().unwrap_or(1);
            found.total += topic.partitions.len();
            for partition in &topic.partitions {
                let replicas = Replicas::of(&topic.name, partition, moves);
                let is_silent = partition.leader.is_some_and(|id| silent.contains(&BrokerId(id)));
                for (list, belongs) in [
                    (&mut found.leaderless, partition.leader.is_none()),
                    (&mut found.unknown, is_silent),
                    (&mut found.under_min_isr, replicas.is_under_min_isr(min_insync)),
                    (&mut found.under_replicated, replicas.is_under_replicated()),
                    (&mut found.at_min_isr, replicas.is_at_min_isr(min_insync)),
                ] {
                    list.extend(
                        belongs.then(|| TopicPartition::new(&*topic.name, partition.index)),
                    );
                }
            }
        }
        found
    }
}

/// Whether a topic belongs to the brokers. Its many partitions would hide those that users know.
#[must_use]
pub fn is_named_last(topic: &str) -> bool {
    topic.starts_with('_')
}

/// `min.insync.replicas` of the topics whose settings the user may read.
///
/// # Errors
/// The cluster does not respond.
pub async fn min_insync(
    admin: &Admin,
    topics: &[TopicDescription],
) -> kalda_client::Result<BTreeMap<String, usize>> {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let values = admin.topic_config(&names, "min.insync.replicas").await?.into_iter();
    Ok(values.filter_map(|(topic, value)| Some((topic, value.parse().ok()?))).collect_tree())
}

/// The reassignments that [`Replicas::of`] needs for these topics. If the controller does not tell, a replica that
/// is being added counts as missing.
pub async fn moves(admin: &Admin, topics: &[TopicDescription]) -> Moves {
    let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
    if partitions.all(|partition| partition.isr.len() == partition.replicas.len()) {
        return Moves::new();
    }
    admin.with_own_connections().with_timeout(MOVES_WAIT).reassignments().await.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_of_users_are_named_first() {
        let topic = |name: &str| TopicDescription {
            name: name.to_owned(),
            id: kalda_model::Uuid::ONE,
            is_internal: false,
            partitions: vec![PartitionDescription {
                leader: Some(1),
                replicas: vec![1, 2],
                isr: vec![1],
                ..PartitionDescription::default()
            }],
        };
        let topics = [topic("__consumer_offsets"), topic("orders")];
        let found = Troubles::of(&topics, &Moves::new(), &BTreeMap::new(), &[BrokerId(1)]);
        assert_eq!(found.under_replicated[0], TopicPartition::new("orders", 0));
        assert_eq!((found.unknown.len(), found.under_min_isr.len()), (2, 0));
    }
}
