//! AlterPartitionReassignments (key 45, v0–1, KIP-455): starts or cancels the move of replicas to
//! other brokers.

use kalda_controller::Decision;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::requests::controlled::Controlled;

impl ControllerRequest for AlterPartitionReassignmentsRequest {
    fn decide(
        &self,
        with: &mut Deciding<'_>,
        _version: i16,
    ) -> Decision<AlterPartitionReassignmentsResponse> {
        let mut decision = with.controller.alter_partition_reassignments(self);
        with.controller.hold_reassigned(&mut decision.records, with.wall_ms);
        decision
    }

    fn refused(&self, error: ErrorCode, message: &str) -> AlterPartitionReassignmentsResponse {
        AlterPartitionReassignmentsResponse {
            error_code: error.code(),
            error_message: Some(message.to_owned()),
            ..AlterPartitionReassignmentsResponse::default()
        }
    }

    fn error_of(response: &AlterPartitionReassignmentsResponse) -> i16 {
        response.error_code
    }
}

impl Controlled for AlterPartitionReassignmentsRequest {}
