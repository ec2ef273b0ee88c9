//! ShareGroupDescribe (key 77, v1, KIP-932): the members, epochs and assignments of share groups.

use kalda_coordinator::share::DescribeShareGroup;
use kalda_metadata::Image;
use kalda_protocol::messages::share_group_describe::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};

use super::group_describe::describe;
use super::repeats::keep_few;
use crate::coordinators::shares::serves_share_groups;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for ShareGroupDescribeRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.group_ids, Clone::clone);
    }

    async fn handle(self, cx: &RequestContext) -> ShareGroupDescribeResponse {
        let is_served = serves_share_groups(&cx.broker.node);
        let has_operations = self.include_authorized_operations;
        let groups =
            describe(cx, self.group_ids, is_served, has_operations, DescribeShareGroup).await;
        ShareGroupDescribeResponse { groups, ..ShareGroupDescribeResponse::default() }
    }
}
