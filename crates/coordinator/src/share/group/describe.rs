//! ShareGroupDescribe (v1).

use kalda_metadata::Image;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::share_group_describe::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};

use super::ShareGroup;
use super::assignor::SIMPLE;
use crate::decision::Decision;
use crate::group_request::GroupRequest;
use crate::members::{Partitions, by_topic};
use crate::request::{Asked, ShardResponse, fail};
use crate::shard::GroupShard;

/// Describes a share group.
#[derive(Clone, Debug)]
pub struct DescribeShareGroup(pub String);

impl GroupRequest for DescribeShareGroup {
    type Response = DescribedGroup;

    fn group_id(&self) -> &str {
        &self.0
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, DescribedGroup>) -> Decision {
        let Self(id) = self;
        let described = match shard.shares.get(&id) {
            Some(group) => group.describe(&id, asked.cx.image),
            None => {
                let text = if shard.is_known(&id) { "is not a share group" } else { "not found" };
                DescribedGroup {
                    error_code: ErrorCode::GroupIdNotFound.code(),
                    error_message: Some(format!("Group {id} {text}.")),
                    group_id: id,
                    ..DescribedGroup::default()
                }
            }
        };
        shard.reply(asked.to, described, asked.cx)
    }
}

impl ShardResponse for DescribedGroup {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
    }
}

impl ShareGroup {
    fn describe(&self, id: &str, image: &Image) -> DescribedGroup {
        let members = self.state.members.iter().map(|(id, member)| Member {
            member_id: id.clone(),
            rack_id: member.metadata.rack_id.clone(),
            member_epoch: member.current.epoch,
            client_id: member.metadata.client_id.clone(),
            client_host: member.metadata.client_host.clone(),
            subscribed_topic_names: member.metadata.subscribed_topic_names.clone(),
            assignment: named(&member.current.assigned, image),
        });
        DescribedGroup {
            group_id: id.to_owned(),
            group_state: self.state.name().to_owned(),
            group_epoch: self.state.group.epoch,
            assignment_epoch: self.state.target_epoch,
            assignor_name: SIMPLE.to_owned(),
            members: members.collect(),
            ..DescribedGroup::default()
        }
    }
}

/// Adds the topic names. Deleted topics are skipped.
fn named(partitions: &Partitions, image: &Image) -> Assignment {
    let topics = by_topic(partitions).filter_map(|(topic_id, partitions)| {
        let topic_name = image.topics.by_id(topic_id)?.name.to_string();
        Some(TopicPartitions { topic_id, topic_name, partitions })
    });
    Assignment { topic_partitions: topics.collect() }
}
