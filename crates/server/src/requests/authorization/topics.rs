//! Requests about topics and their records.

use kalda_extensions::settings::{ERASE_ORDERS, is_topic_state};
use kalda_extensions::tables::LOCATIONS;
use kalda_metadata::{Image, VIEW_FILTER, VIEW_SOURCE};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use kalda_protocol::messages::create_topics::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use kalda_protocol::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use kalda_protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse,
};
use kalda_protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse, TopicResponse,
};
use kalda_protocol::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponseTopic,
};
use kalda_protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseTopic,
};
use kalda_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderTopicResult,
};
use kalda_security::{CLUSTER_NAME, Operation, ResourceKind};

use super::{Authorize, Refused, take_refused};
use crate::cluster::security::Access;

const TOPIC: ResourceKind = ResourceKind::Topic;
const REFUSED: i16 = ErrorCode::TopicAuthorizationFailed.code();

/// Whether the client may do this with all topics or with this one.
pub(crate) fn cluster_or_topic(
    access: &Access<'_>,
    operation: Operation,
    topic: &str,
) -> Result<(), ErrorCode> {
    match access.shows(operation, ResourceKind::Cluster, CLUSTER_NAME) {
        true => {
            access.note_change(operation, topic);
            Ok(())
        }
        false => access.topic(operation, topic),
    }
}

/// Whether the client may decide what a view shows of `source`. That passes its records on to others.
pub(super) fn may_show(access: &Access<'_>, source: &str) -> Result<(), ErrorCode> {
    access.topic(Operation::Read, source)?;
    // The user of a restore has these two rights, and the first lets it create any ACL.
    let restores = access.shows(Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME)
        && access.shows(Operation::AlterConfigs, TOPIC, source);
    if restores { Ok(()) } else { access.topic(Operation::Alter, source) }
}

impl Authorize for MetadataRequest {
    /// A client without the right to see a topic gets the same response whether it exists or not.
    fn authorize(&mut self, access: &Access<'_>, image: &Image) -> Refused<MetadataResponse> {
        let Some(topics) = &mut self.topics else { return Refused::Nothing };
        let refused = take_refused(topics, |topic| {
            let by_id = image.topics.by_id(topic.topic_id).map(|topic| &*topic.name);
            let name = topic.name.as_deref().filter(|name| !name.is_empty()).or(by_id);
            name.map_or(Ok(()), |name| access.topic(Operation::Describe, name))
        });
        Refused::part(refused, |response: &mut MetadataResponse, refused| {
            response.topics.extend(refused.into_iter().map(|(topic, error)| {
                MetadataResponseTopic {
                    error_code: error.code(),
                    name: topic.name,
                    topic_id: topic.topic_id,
                    ..MetadataResponseTopic::default()
                }
            }));
        })
    }

    fn conceal(response: &mut MetadataResponse, access: &Access<'_>) {
        response.topics.retain(|topic| {
            let name = topic.name.as_deref();
            topic.error_code == REFUSED
                || name.is_none_or(|name| access.shows(Operation::Describe, TOPIC, name))
        });
        for topic in &mut response.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            access.limit(&mut topic.topic_authorized_operations, TOPIC, name);
        }
        let operations = &mut response.cluster_authorized_operations;
        access.limit(operations, ResourceKind::Cluster, CLUSTER_NAME);
    }
}

impl Authorize for DescribeTopicPartitionsRequest {
    fn authorize(
        &mut self,
        access: &Access<'_>,
        _: &Image,
    ) -> Refused<DescribeTopicPartitionsResponse> {
        // An empty list stands for all topics.
        let named = !self.topics.is_empty();
        let check = |topic: &kalda_protocol::messages::describe_topic_partitions::TopicRequest| {
            access.topic(Operation::Describe, &topic.name)
        };
        let refused = take_refused(&mut self.topics, check);
        let refused =
            refused.into_iter().map(|(topic, error)| DescribeTopicPartitionsResponseTopic {
                error_code: error.code(),
                name: Some(topic.name),
                ..DescribeTopicPartitionsResponseTopic::default()
            });
        let topics: Vec<_> = refused.collect();
        if named && self.topics.is_empty() {
            return Refused::All(DescribeTopicPartitionsResponse {
                topics,
                ..DescribeTopicPartitionsResponse::default()
            });
        }
        Refused::part(topics, |response: &mut DescribeTopicPartitionsResponse, refused| {
            response.topics.extend(refused);
        })
    }

    fn conceal(response: &mut DescribeTopicPartitionsResponse, access: &Access<'_>) {
        response.topics.retain(|topic| {
            let name = topic.name.as_deref();
            name.is_none_or(|name| access.shows(Operation::Describe, TOPIC, name))
        });
        for topic in &mut response.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            access.limit(&mut topic.topic_authorized_operations, TOPIC, name);
        }
    }
}

impl Authorize for CreateTopicsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<CreateTopicsResponse> {
        let refused = take_refused(&mut self.topics, |topic| {
            cluster_or_topic(access, Operation::Create, &topic.name)?;
            // Such a topic would be read-only, and in the way of the next mirror or shrink.
            let is_guarded =
                |name: &str| is_topic_state(name) && ![ERASE_ORDERS, LOCATIONS].contains(&name);
            if topic.configs.iter().any(|it| is_guarded(&it.name)) {
                access.cluster(Operation::Alter)?;
            }
            // The controller takes the last value of a setting, so each one counts.
            let sources = topic.configs.iter().filter(|it| it.name == VIEW_SOURCE);
            let is_alias = !topic.configs.iter().any(|it| it.name == VIEW_FILTER);
            sources.filter_map(|it| it.value.as_deref()).try_for_each(|source| {
                may_show(access, source)?;
                if is_alias { access.topic(Operation::Write, source) } else { Ok(()) }
            })
        });
        Refused::part(refused, |response: &mut CreateTopicsResponse, refused| {
            response.topics.extend(refused.into_iter().map(|(topic, error)| {
                CreatableTopicResult {
                    name: topic.name,
                    error_code: error.code(),
                    error_message: Some("Authorization failed.".to_owned()),
                    ..CreatableTopicResult::default()
                }
            }));
        })
    }

    fn conceal(response: &mut CreateTopicsResponse, access: &Access<'_>) {
        for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
            if !access.shows(Operation::DescribeConfigs, TOPIC, &topic.name) {
                topic.topic_config_error_code = REFUSED;
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
                topic.configs = None;
            }
        }
    }
}

impl Authorize for DeleteTopicsRequest {
    fn authorize(&mut self, access: &Access<'_>, image: &Image) -> Refused<DeleteTopicsResponse> {
        if let Some(step) = self.kalda_deleted.first() {
            // The ACLs of the name may be for a new topic. A user with Alter on the cluster can change any ACL.
            let allowed = match image.deletion(step.topic_id).filter(|_| step.name.is_none()) {
                Some(head) => cluster_or_topic(access, Operation::Delete, &head.name),
                None => access.cluster(Operation::Alter),
            };
            return Refused::unless(allowed, |error| {
                crate::cluster::quorum::ControllerRequest::refused(self, error, error.message())
            });
        }
        let check = |name: &str| {
            access.topic(Operation::Describe, name)?;
            // The client may see that the topic does not exist.
            match image.topics.by_name(name) {
                Some(_) => cluster_or_topic(access, Operation::Delete, name),
                None => Ok(()),
            }
        };
        let by_name = take_refused(&mut self.topic_names, |name| check(name));
        let by_id = take_refused(&mut self.topics, |topic| {
            let known = image.topics.by_id(topic.topic_id).map(|topic| &*topic.name);
            topic.name.as_deref().or(known).map_or(Ok(()), check)
        });
        let by_name =
            by_name.into_iter().map(|(name, error)| (Some(name), Default::default(), error));
        let by_id = by_id.into_iter().map(|(topic, error)| (topic.name, topic.topic_id, error));
        let refused = by_name.chain(by_id).map(|(name, topic_id, error)| DeletableTopicResult {
            name,
            topic_id,
            error_code: error.code(),
            error_message: Some(error.message().to_owned()),
        });
        Refused::part(refused.collect(), |response: &mut DeleteTopicsResponse, refused| {
            response.responses.extend(refused);
        })
    }
}

impl Authorize for CreatePartitionsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<CreatePartitionsResponse> {
        if let Some(step) = self.kalda_shrinks.first() {
            let allowed = access.cluster(Operation::Alter);
            let allowed = allowed.and_then(|()| access.topic(Operation::Alter, &step.name));
            let allowed = allowed.and_then(|()| access.topic(Operation::Delete, &step.name));
            return Refused::unless(allowed, |error| {
                crate::cluster::quorum::ControllerRequest::refused(self, error, error.message())
            });
        }
        let refused =
            take_refused(&mut self.topics, |topic| access.topic(Operation::Alter, &topic.name));
        Refused::part(refused, |response: &mut CreatePartitionsResponse, refused| {
            response.results.extend(refused.into_iter().map(|(topic, error)| {
                CreatePartitionsTopicResult {
                    name: topic.name,
                    error_code: error.code(),
                    error_message: Some(error.message().to_owned()),
                }
            }));
        })
    }
}

impl Authorize for DeleteRecordsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<DeleteRecordsResponse> {
        let refused =
            take_refused(&mut self.topics, |topic| access.topic(Operation::Delete, &topic.name));
        Refused::part(refused, |response: &mut DeleteRecordsResponse, refused| {
            response.topics.extend(refused.into_iter().map(|(topic, error)| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|partition| DeleteRecordsPartitionResult {
                    partition_index: partition.partition_index,
                    low_watermark: -1,
                    error_code: error.code(),
                });
                DeleteRecordsTopicResult { name: topic.name, partitions: partitions.collect() }
            }));
        })
    }
}

impl Authorize for ListOffsetsRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<ListOffsetsResponse> {
        let refused =
            take_refused(&mut self.topics, |topic| access.topic(Operation::Describe, &topic.name));
        Refused::part(refused, |response: &mut ListOffsetsResponse, refused| {
            response.topics.extend(refused.into_iter().map(|(topic, error)| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|partition| ListOffsetsPartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                    ..ListOffsetsPartitionResponse::default()
                });
                ListOffsetsTopicResponse { name: topic.name, partitions: partitions.collect() }
            }));
        })
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    /// Followers need the right of a node, consumers that of the topic.
    fn authorize(
        &mut self,
        access: &Access<'_>,
        _: &Image,
    ) -> Refused<OffsetForLeaderEpochResponse> {
        if access.shows(Operation::ClusterAction, ResourceKind::Cluster, CLUSTER_NAME) {
            return Refused::Nothing;
        }
        let refused =
            take_refused(&mut self.topics, |topic| access.topic(Operation::Describe, &topic.topic));
        Refused::part(refused, |response: &mut OffsetForLeaderEpochResponse, refused| {
            response.topics.extend(refused.into_iter().map(|(topic, error)| {
                let partitions = topic.partitions.iter();
                let partitions = partitions.map(|partition| EpochEndOffset {
                    partition: partition.partition,
                    error_code: error.code(),
                    ..EpochEndOffset::default()
                });
                OffsetForLeaderTopicResult { topic: topic.topic, partitions: partitions.collect() }
            }));
        })
    }
}

impl Authorize for DescribeProducersRequest {
    fn authorize(&mut self, access: &Access<'_>, _: &Image) -> Refused<DescribeProducersResponse> {
        // Kafka demands Read, although the response has no records. A viewer must find hanging transactions.
        if access.shows_all() {
            return Refused::Nothing;
        }
        let refused =
            take_refused(&mut self.topics, |topic| access.topic(Operation::Read, &topic.name));
        Refused::part(refused, |response: &mut DescribeProducersResponse, refused| {
            response.topics.extend(refused.into_iter().map(|(topic, error)| {
                let partitions = topic.partition_indexes.iter().map(|index| PartitionResponse {
                    partition_index: *index,
                    error_code: error.code(),
                    ..PartitionResponse::default()
                });
                TopicResponse { name: topic.name, partitions: partitions.collect() }
            }));
        })
    }
}
