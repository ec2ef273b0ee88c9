//! StreamsGroupDescribe (v0-1).

use kalda_metadata::Image;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::streams_group_describe::{
    Assignment as Described, DescribedGroup, Member, Subtopology, TopicInfo, Topology,
};

use super::assignor::STICKY;
use super::state::{StreamsMember, StreamsState};
use super::tasks::{Assignment, wire};
use super::{StreamsGroup, topology};
use crate::decision::Decision;
use crate::group_request::GroupRequest;
use crate::request::{Asked, ShardResponse, fail};
use crate::shard::GroupShard;

/// From this version on, the response has the description of the topology and the assignor.
const DESCRIPTION_SINCE: i16 = 1;
const NOT_STORED: i8 = 1;
const AVAILABLE: i8 = 3;

/// Describes a streams group.
#[derive(Clone, Debug)]
pub struct DescribeStreamsGroup {
    /// The group.
    pub group: String,
    /// Whether the client wants the description of the topology that a member has sent.
    pub with_topology_description: bool,
}

impl GroupRequest for DescribeStreamsGroup {
    type Response = DescribedGroup;

    fn group_id(&self) -> &str {
        &self.group
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, DescribedGroup>) -> Decision {
        let id = self.group;
        let described = match shard.streams.get(&id) {
            Some(group) => {
                let mut described = group.describe(&id, asked.cx.image);
                if asked.caller.api_version >= DESCRIPTION_SINCE {
                    described.assignor_name = Some(STICKY.to_owned());
                    if self.with_topology_description {
                        let topology = group.state.group.topology.as_ref();
                        described.topology_description =
                            topology.and_then(|topology| topology.kalda_description.clone());
                        let is_known = described.topology_description.is_some();
                        described.topology_description_status =
                            if is_known { AVAILABLE } else { NOT_STORED };
                    }
                }
                described
            }
            None => {
                let text = if shard.is_known(&id) { "is not a streams group" } else { "not found" };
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

impl StreamsGroup {
    fn describe(&self, id: &str, image: &Image) -> DescribedGroup {
        let state = &self.state;
        let members = state.members.iter().map(|(id, member)| describe_member(state, id, member));
        let mut members: Vec<Member> = members.collect();
        for member in &mut members {
            let Some(reported) = self.offsets.members.get(&member.member_id) else { continue };
            member.task_offsets = super::offsets::wire(&reported.restored);
            member.task_end_offsets = super::offsets::wire(&reported.ends);
        }
        DescribedGroup {
            group_id: id.to_owned(),
            group_state: state.name().to_owned(),
            group_epoch: state.epoch(),
            assignment_epoch: state.target_epoch,
            topology: describe_topology(state, image),
            members,
            ..DescribedGroup::default()
        }
    }
}

fn describe_member(state: &StreamsState, id: &str, member: &StreamsMember) -> Member {
    let StreamsMember { metadata, current } = member;
    let tasks = |tasks: &Assignment| Described {
        active_tasks: wire(&tasks.active),
        standby_tasks: wire(&tasks.standby),
        warmup_tasks: wire(&tasks.warmup),
    };
    Member {
        member_id: id.to_owned(),
        member_epoch: current.epoch,
        instance_id: metadata.instance_id.clone(),
        rack_id: metadata.rack_id.clone(),
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        topology_epoch: metadata.topology_epoch,
        process_id: metadata.process_id.clone(),
        user_endpoint: metadata.user_endpoint.clone(),
        client_tags: metadata.client_tags.clone(),
        assignment: tasks(&current.assigned),
        target_assignment: tasks(&state.target_of(id)),
        ..Member::default()
    }
}

/// The topology with the decided numbers of partitions.
fn describe_topology(state: &StreamsState, image: &Image) -> Option<Topology> {
    let topology = state.group.topology.as_ref()?;
    let configured = topology::configure(topology, image);
    let with_partitions = |topics: &[TopicInfo]| -> Vec<TopicInfo> {
        let decided = |topic: &TopicInfo| configured.partitions.get(&topic.name).copied();
        let topics = topics.iter();
        let topics = topics.map(|topic| TopicInfo {
            partitions: decided(topic).unwrap_or(topic.partitions),
            ..topic.clone()
        });
        topics.collect()
    };
    let subtopologies = topology.subtopologies.iter().map(|subtopology| Subtopology {
        subtopology_id: subtopology.subtopology_id.clone(),
        source_topics: subtopology.source_topics.clone(),
        repartition_sink_topics: subtopology.repartition_sink_topics.clone(),
        state_changelog_topics: with_partitions(&subtopology.state_changelog_topics),
        repartition_source_topics: with_partitions(&subtopology.repartition_source_topics),
    });
    Some(Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) })
}
