//! ListPartitionReassignments (key 46, v0, KIP-455): the reassignments in progress.

use kalda_controller::Decision;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::requests::controlled::Controlled;

impl ControllerRequest for ListPartitionReassignmentsRequest {
    fn decide(
        &self,
        with: &mut Deciding<'_>,
        _version: i16,
    ) -> Decision<ListPartitionReassignmentsResponse> {
        let mut response = with.controller.list_partition_reassignments(self);
        if self.kalda_wants_balance {
            response.kalda_balance = with.balancing.describe(&with.controller);
        }
        Decision { records: Vec::new(), response }
    }

    fn refused(&self, error: ErrorCode, message: &str) -> ListPartitionReassignmentsResponse {
        ListPartitionReassignmentsResponse {
            error_code: error.code(),
            error_message: Some(message.to_owned()),
            ..ListPartitionReassignmentsResponse::default()
        }
    }

    fn error_of(response: &ListPartitionReassignmentsResponse) -> i16 {
        response.error_code
    }
}

impl Controlled for ListPartitionReassignmentsRequest {}
