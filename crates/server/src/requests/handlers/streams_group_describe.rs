//! StreamsGroupDescribe (key 89, v0–1, KIP-1071): the members, tasks and topologies of streams groups. v1
//! adds the description of the topology (KIP-1331).

use kalda_coordinator::streams::DescribeStreamsGroup;
use kalda_metadata::Image;
use kalda_protocol::messages::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};

use super::group_describe::describe;
use super::repeats::keep_few;
use crate::coordinators::groups::serves_streams_groups;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for StreamsGroupDescribeRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.group_ids, Clone::clone);
    }

    async fn handle(self, cx: &RequestContext) -> StreamsGroupDescribeResponse {
        let is_served = serves_streams_groups(&cx.broker.node);
        let has_operations = self.include_authorized_operations;
        let with_topology_description = self.include_topology_description;
        let request = |group| DescribeStreamsGroup { group, with_topology_description };
        let groups = describe(cx, self.group_ids, is_served, has_operations, request).await;
        StreamsGroupDescribeResponse { groups, ..StreamsGroupDescribeResponse::default() }
    }
}
