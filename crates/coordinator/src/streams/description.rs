//! StreamsGroupTopologyDescriptionUpdate (v0, KIP-1331): a member sends the description of its topology,
//! for people who look at the group.
//!
//! It is part of the record of the topology, so that it stays when the coordinator changes and when the
//! application is stopped. In Kafka a plug-in class stores it.

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::streams_group_describe::{
    TopologyDescription, TopologyDescriptionNode,
};
use kalda_protocol::messages::streams_group_topology_description_update::{
    StreamsGroupTopologyDescriptionUpdateRequest as Request,
    StreamsGroupTopologyDescriptionUpdateResponse as Response,
};
use kalda_protocol::stored::group::StreamsGroupTopologyValue;

use super::StreamsGroup;
use super::draft::Draft;
use crate::decision::{Decision, Turn};
use crate::group_request::GroupRequest;
use crate::refusal::{Refusal, not_a_member};
use crate::request::{Asked, Growth, ShardResponse, fail};
use crate::shard::GroupShard;

/// The most memory for the names of one description. The record of the topology must be smaller than
/// `max.message.bytes`, so larger ones are not kept.
const NAME_BYTES_MAX: usize = 256 << 10;

impl GroupRequest for Request {
    type Response = Response;

    fn group_id(&self) -> &str {
        &self.group_id
    }

    fn growth_in(&self, shard: &GroupShard) -> Growth {
        shard.growth_by_addition(&self.group_id)
    }

    fn handle(self, shard: &mut GroupShard, asked: Asked<'_, Response>) -> Decision {
        let mut turn = Turn::new(asked.cx, &shard.settings, shard.last_replayed);
        let invalid = |text: &str| Err((ErrorCode::InvalidRequest, text.to_owned()));
        let response = match shard.streams.get_mut(&self.group_id) {
            _ if self.group_id.is_empty() => invalid("GroupId can't be empty."),
            _ if self.member_id.is_empty() => invalid("MemberId can't be empty."),
            Some(group) => group.describe_topology(self, &mut turn),
            None => {
                let text = format!("Streams group {} not found.", self.group_id);
                Err((ErrorCode::GroupIdNotFound, text))
            }
        };
        let response = match response {
            Ok(()) => Response::default(),
            Err((error, text)) => Response {
                error_code: error.code(),
                error_message: Some(text),
                ..Response::default()
            },
        };
        turn.respond(asked.to, response);
        turn.out
    }
}

impl ShardResponse for Response {
    fn refuse(&mut self, error: ErrorCode) {
        fail(&mut self.error_code, error);
    }
}

impl StreamsGroup {
    fn describe_topology(&mut self, request: Request, turn: &mut Turn<'_>) -> Result<(), Refusal> {
        if !self.state.members.contains_key(&request.member_id) {
            return Err(not_a_member(&request.member_id, &request.group_id));
        }
        let epoch = request.topology_epoch;
        let known = self.state.group.topology.as_ref();
        let Some(topology) = known.filter(|known| known.epoch == epoch) else {
            let current = known.map_or(0, |known| known.epoch);
            let text = format!(
                "Topology epoch {epoch} does not match the group's current topology epoch {current}."
            );
            return Err((ErrorCode::InvalidRequest, text));
        };
        self.has_large_description = size(&request.topology_description) > NAME_BYTES_MAX;
        if !self.has_large_description {
            let kalda_description = Some(request.topology_description);
            let topology = StreamsGroupTopologyValue { kalda_description, ..topology.clone() };
            let mut draft = Draft::new(&request.group_id, &self.state);
            draft.put_topology(topology);
            turn.out.records.extend(draft.into_records());
        }
        Ok(())
    }

    /// Whether this member should send the description. Only one member is asked.
    pub(super) fn wants_description(&self, member_id: &str) -> bool {
        let topology = self.state.group.topology.as_ref();
        topology.is_some_and(|topology| topology.kalda_description.is_none())
            && !self.has_large_description
            && self.state.members.keys().next().is_some_and(|first| first == member_id)
    }
}

fn size(description: &TopologyDescription) -> usize {
    let stores = description.global_stores.iter();
    let global = stores.flat_map(|store| [&store.source, &store.processor]);
    let nodes = description.subtopologies.iter().flat_map(|subtopology| &subtopology.nodes);
    let strings = |node: &TopologyDescriptionNode| -> usize {
        let lists = node.source_topics.iter().chain(&node.stores).chain(&node.successors);
        let all = lists.chain(&node.sink_topic).chain([&node.name]);
        all.map(|name| name.len() + size_of::<String>()).sum()
    };
    nodes.chain(global).map(strings).sum()
}
