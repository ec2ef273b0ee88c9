//! ElectLeaders (key 43), and the controller's own elections: preferred leaders that are in sync
//! again, and unclean elections where the topic allows them.

use std::collections::BTreeSet;

use kalda_metadata::{PartitionRegistration, TopicImage};
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::elect_leaders::{
    ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use kalda_protocol::stored::metadata::MetadataRecord;

use crate::partition_change::{Election, in_order_of_leading};
use crate::partition_updates::{OneTopicRules, TopicRules};
use crate::{BrokerSessions, Controller, Decision, Refusal};

/// The largest number of elections in one run of the controller's own elections.
const ELECTIONS_PER_RUN: usize = 1000;

impl Controller<'_> {
    /// Handles ElectLeaders. Type 0 elects the preferred leader. Type 1 elects any live replica if
    /// there is no leader. A request without partitions means all partitions.
    #[must_use]
    pub fn elect_leaders(&self, request: &ElectLeadersRequest) -> Decision<ElectLeadersResponse> {
        if !request.kalda_raised.is_empty() {
            return self.raise_epochs(&request.kalda_raised);
        }
        let mut records = Vec::new();
        let mut response = ElectLeadersResponse::default();
        let election = match request.election_type {
            0 => Election::Preferred,
            1 => Election::Unclean,
            _ => {
                response.error_code = ErrorCode::InvalidRequest.code();
                return Decision { records, response };
            }
        };
        let rules = TopicRules::new(self);
        let Some(listed) = &request.topic_partitions else {
            for topic in self.image.topics.iter() {
                let indexes = topic.partitions.keys().copied();
                let mut of_topic =
                    self.elect_in(&topic.name, indexes, election, &rules, &mut records);
                let not_needed = ErrorCode::ElectionNotNeeded.code();
                of_topic.partition_result.retain(|result| result.error_code != not_needed);
                if !of_topic.partition_result.is_empty() {
                    response.replica_election_results.push(of_topic);
                }
            }
            return Decision { records, response };
        };
        let mut seen = BTreeSet::new();
        for asked in listed {
            let indexes = asked.partitions.iter().copied();
            let indexes = indexes.filter(|index| seen.insert((asked.topic.as_str(), *index)));
            response.replica_election_results.push(self.elect_in(
                &asked.topic,
                indexes,
                election,
                &rules,
                &mut records,
            ));
        }
        Decision { records, response }
    }

    /// Elects the preferred leaders that are in sync and have a good disk, at most a thousand per call.
    #[must_use]
    pub fn balance_leaders(&self, sessions: &mut BrokerSessions) -> Decision<()> {
        let (deprioritized, space) = (self.deprioritized(), &sessions.disk_space);
        let avoided = self.image.avoided_disks();
        let wants = |partition: &PartitionRegistration| {
            let preferred = in_order_of_leading(&partition.replicas, &deprioritized).next();
            let is_wanted = preferred != Some(partition.leader)
                && !preferred.is_some_and(|id| {
                    space.is_short(partition, id) || avoided.has_replica(partition, id)
                });
            is_wanted.then_some(Election::Preferred)
        };
        let records = self.change_some(
            &mut sessions.balanced,
            ELECTIONS_PER_RUN,
            wants,
            |topic, index, partition, rules, kind| self.elect(topic, index, partition, rules, kind),
        );
        Decision { records, response: () }
    }

    /// Elects leaders for partitions without one, if the topic allows the loss of records
    /// (`unclean.leader.election.enable`). At most a thousand per call.
    #[must_use]
    pub fn elect_unclean_where_allowed(&self) -> Decision<()> {
        let rules = TopicRules::new(self);
        let topics = self.image.topics.iter().map(|topic| (topic, rules.of(topic)));
        let elections =
            topics.filter(|(_, rules)| rules.unclean_allowed).flat_map(|(topic, rules)| {
                let unled = topic.partitions.iter().filter(|(_, it)| it.leader == BrokerId::NONE);
                unled.filter_map(move |(index, it)| {
                    self.elect(topic, *index, it, rules, Election::Unclean)
                })
            });
        Decision { records: elections.take(ELECTIONS_PER_RUN).collect(), response: () }
    }

    fn elect_in(
        &self,
        topic: &str,
        indexes: impl Iterator<Item = i32>,
        election: Election,
        rules: &TopicRules<'_>,
        records: &mut Vec<MetadataRecord>,
    ) -> ReplicaElectionResult {
        let found = self.image.topics.by_name(topic);
        let of_topic = found.map(|topic| rules.of(topic));
        let mut partition_result = Vec::new();
        for index in indexes {
            let decided = match (found, of_topic) {
                (Some(found), Some(of_topic)) => self.elect_one(found, index, of_topic, election),
                _ => {
                    let text = format!("No such topic as {topic}");
                    Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, text))
                }
            };
            let (code, error_message) = match decided {
                Ok(record) => {
                    records.push(record);
                    (ErrorCode::None, None)
                }
                Err(refusal) => (refusal.code, Some(refusal.message)),
            };
            partition_result.push(PartitionResult {
                partition_id: index,
                error_code: code.code(),
                error_message,
            });
        }
        ReplicaElectionResult { topic: topic.to_owned(), partition_result }
    }

    fn elect_one(
        &self,
        topic: &TopicImage,
        index: i32,
        rules: OneTopicRules,
        election: Election,
    ) -> Result<MetadataRecord, Refusal> {
        let partition = topic.partitions.get(&index).ok_or_else(|| {
            let text = format!("No such partition as {}-{index}", topic.name);
            Refusal::new(ErrorCode::UnknownTopicOrPartition, text)
        })?;
        let is_fine = match election {
            Election::Unclean => partition.leader != BrokerId::NONE,
            _ => has_preferred_leader(partition, &self.deprioritized()),
        };
        if is_fine {
            return Err(Refusal::plain(ErrorCode::ElectionNotNeeded));
        }
        self.elect(topic, index, partition, rules, election).ok_or_else(|| {
            Refusal::plain(match election {
                Election::Unclean => ErrorCode::EligibleLeadersNotAvailable,
                _ => ErrorCode::PreferredLeaderNotAvailable,
            })
        })
    }

    /// The record of an election; `None` if no replica can be elected.
    pub(crate) fn elect(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionRegistration,
        rules: OneTopicRules,
        election: Election,
    ) -> Option<MetadataRecord> {
        let record =
            self.change(topic, index, partition, rules, |change| change.election = election)?;
        match &record {
            MetadataRecord::PartitionChange(change) if change.leader >= 0 => Some(record),
            _ => None,
        }
    }
}

fn has_preferred_leader(partition: &PartitionRegistration, deprioritized: &[BrokerId]) -> bool {
    in_order_of_leading(&partition.replicas, deprioritized).next() == Some(partition.leader)
}
