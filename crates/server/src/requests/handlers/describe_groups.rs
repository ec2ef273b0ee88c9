//! DescribeGroups (key 15, v0–6): the members and assignments of classic groups. v4 adds static
//! members, v6 an error for missing groups (KIP-1043).

use kalda_coordinator::DescribeGroup;
use kalda_metadata::Image;
use kalda_protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
};

use super::authorized_operations::{self, if_requested};
use super::group_caller::caller;
use super::repeats::keep_few;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for DescribeGroupsRequest {
    fn normalize(&mut self, _version: i16, _: &Image) {
        keep_few(&mut self.groups, Clone::clone);
    }

    async fn handle(self, cx: &RequestContext) -> DescribeGroupsResponse {
        let mut groups = Vec::with_capacity(self.groups.len());
        for id in self.groups {
            let request = DescribeGroup(id.clone());
            let asked = cx
                .broker
                .coordinators
                .groups
                .ask(&cx.broker.coordinators, &id, &caller(cx), request)
                .await;
            groups.push(asked.unwrap_or_else(|error| DescribedGroup {
                group_id: id,
                error_code: error.code(),
                ..DescribedGroup::default()
            }));
        }
        let is_requested = self.include_authorized_operations;
        for group in groups.iter_mut().filter(|group| group.error_code == 0) {
            group.authorized_operations = if_requested(is_requested, authorized_operations::GROUP);
        }
        DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() }
    }
}
