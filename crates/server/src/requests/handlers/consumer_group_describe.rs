//! ConsumerGroupDescribe (key 69, v0–1, KIP-848): the members, epochs and assignments of consumer
//! groups. v1 shows which members still use the classic protocol.

use kalda_coordinator::DescribeConsumerGroup;
use kalda_metadata::Image;
use kalda_protocol::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};

use super::group_describe::describe;
use super::repeats::keep_few;
use crate::coordinators::groups::serves_consumer_protocol;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for ConsumerGroupDescribeRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.group_ids, Clone::clone);
    }

    async fn handle(self, cx: &RequestContext) -> ConsumerGroupDescribeResponse {
        let is_served = serves_consumer_protocol(&cx.broker.node);
        let has_operations = self.include_authorized_operations;
        let groups =
            describe(cx, self.group_ids, is_served, has_operations, DescribeConsumerGroup).await;
        ConsumerGroupDescribeResponse { groups, ..ConsumerGroupDescribeResponse::default() }
    }
}
