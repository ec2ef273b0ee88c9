//! Requests that only the active controller decides.

use std::sync::Arc;

use kalda_controller::{BrokerSessions, Controller, Decision};
use kalda_model::{BrokerEpoch, BrokerId, MonotonicMs, Offset, WallMs};
use kalda_protocol::{ErrorCode, Request};
use kalda_raft::quorum::Quorum;

use super::{Decided, Unavailable};
use crate::cluster::Cluster;
use crate::cluster::balancing::Balancing;
use crate::cluster::client_quotas::{ClientQuotas, Excess, Mutations};
use crate::cluster::security::Caller;
use crate::config::BrokerConfig;

/// The state and the settings for a decision.
pub(crate) struct Deciding<'a> {
    pub(crate) controller: Controller<'a>,
    pub(crate) sessions: &'a mut BrokerSessions,
    pub(crate) cluster_id: &'a str,
    pub(crate) config: &'a BrokerConfig,
    /// Whether this node has an authorizer. Without one, ACLs cannot change.
    pub(crate) has_authorizer: bool,
    pub(crate) quotas: &'a ClientQuotas,
    pub(crate) balancing: &'a Balancing,
    /// The client that sent the request. `None` for this node.
    pub(crate) caller: Option<Arc<Caller>>,
    /// The quorum, for `kraft.version`, which is not part of the metadata image.
    pub(crate) quorum: &'a Quorum,
    /// Output: the new `kraft.version`. The quorum writes it before the records of the decision.
    pub(crate) kraft_version_rises_to: Option<i16>,
    /// The offset of the decision's first record.
    pub(crate) next_offset: Offset,
    /// The last moment at which no other controller can have been active.
    pub(crate) confirmed_ms: MonotonicMs,
    /// Monotonic time.
    pub(crate) now_ms: MonotonicMs,
    pub(crate) wall_ms: WallMs,
}

impl Deciding<'_> {
    /// Measures the partitions that the request creates or deletes. Versions below `strict_from` do
    /// not know the error for too many.
    pub(crate) fn mutations(&self, version: i16, strict_from: i16) -> Mutations<'_> {
        let excess = if version >= strict_from { Excess::Refused } else { Excess::Delayed };
        self.quotas.mutations(self.caller.as_deref(), excess, self.now_ms)
    }
}

/// A request that only the active controller decides.
pub(crate) trait ControllerRequest:
    Request<Response: Send> + Clone + Send + Sync + 'static
{
    /// Decides the request. `with` has the newest state, which may include uncommitted records.
    fn decide(&self, with: &mut Deciding<'_>, version: i16) -> Decision<Self::Response>;

    /// The response for a request without a decision.
    fn refused(&self, error: ErrorCode, message: &str) -> Self::Response;

    /// The error of the whole response. If it is NOT_CONTROLLER, a node that sent the request for
    /// itself looks for the controller again.
    fn error_of(response: &Self::Response) -> i16;

    /// The id and epoch of the broker that sent the request, if the request has them. The
    /// controller checks this broker when the connection breaks.
    fn sender(&self) -> Option<(BrokerId, BrokerEpoch)> {
        None
    }
}

/// Decides the request in this process. `caller` is `None` for a request of this node. Returns `None` if this node is not the active controller.
pub(crate) async fn decide_here<R: ControllerRequest>(
    cluster: &Cluster,
    request: &R,
    version: i16,
    caller: Option<Arc<Caller>>,
) -> Option<Decided<R::Response>> {
    match cluster.controller.decide_request(request.clone(), version, caller).await {
        Ok(decided) => Some(decided),
        Err(Unavailable::NotActive) => None,
        Err(refused) => {
            let response = request.refused(refused.code(), &refused.to_string());
            Some(Decided { response, end: Offset::ZERO })
        }
    }
}
