//! BrokerHeartbeat (key 63, v0–1): renews a broker's session, and reports the state that it wants.

use kalda_controller::Decision;
use kalda_model::{BrokerEpoch, BrokerId};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::requests::controlled::Controlled;

impl ControllerRequest for BrokerHeartbeatRequest {
    fn decide(&self, with: &mut Deciding<'_>, _version: i16) -> Decision<BrokerHeartbeatResponse> {
        let mut decision = with.controller.broker_heartbeat(self, with.sessions, with.now_ms);
        if !self.kalda_leases.is_empty() {
            // A later controller begins with full sessions, and none was active before `confirmed_ms`.
            let lease_end_ms =
                with.confirmed_ms + with.config.settings.controller.session_timeout_ms;
            decision.response.kalda_lease_ms = (lease_end_ms - with.now_ms).max(0);
            decision.response.kalda_metadata_end = with.controller.image.end_offset.0;
        }
        if let Some(report) = self.kalda_loads.last()
            && decision.response.error_code == ErrorCode::None.code()
        {
            with.balancing.incoming.lock().insert(BrokerId(self.broker_id), report.clone());
        }
        decision
    }

    fn refused(&self, error: ErrorCode, _message: &str) -> BrokerHeartbeatResponse {
        let error_code = error.code();
        BrokerHeartbeatResponse { error_code, ..BrokerHeartbeatResponse::default() }
    }

    fn error_of(response: &BrokerHeartbeatResponse) -> i16 {
        response.error_code
    }

    fn sender(&self) -> Option<(BrokerId, BrokerEpoch)> {
        Some((BrokerId(self.broker_id), BrokerEpoch(self.broker_epoch)))
    }
}

impl Controlled for BrokerHeartbeatRequest {}
