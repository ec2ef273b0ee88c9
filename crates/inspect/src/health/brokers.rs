//! Whether a broker serves clients.
//!
//! The metadata alone does not tell: without an active controller, a dead broker is never fenced.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::BrokerEndpoint;
use kalda_model::{BrokerId, CollectTree as _};

use crate::calls::from_each;

/// The state of a registered broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BrokerState {
    /// It has responded.
    Up,
    /// The controller gets no heartbeats from it.
    Fenced,
    /// It is not fenced, but has not responded to this client.
    Unreachable,
}

impl BrokerState {
    pub(super) fn of(broker: &BrokerEndpoint, has_responded: bool) -> Self {
        match (broker.is_fenced, has_responded) {
            (true, _) => Self::Fenced,
            (false, true) => Self::Up,
            (false, false) => Self::Unreachable,
        }
    }

    /// Its name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Fenced => "fenced",
            Self::Unreachable => "unreachable",
        }
    }
}

/// Sends each broker a request that needs no right. `admin` must know the current brokers.
pub async fn probe(admin: &Admin, brokers: &[BrokerEndpoint]) -> BTreeMap<BrokerId, BrokerState> {
    let responded = from_each(brokers, |id| {
        let admin = admin.clone();
        async move { admin.query_kalda(id, "").await.is_ok() }
    });
    let responded = responded.await;
    let state =
        |it: &BrokerEndpoint| BrokerState::of(it, responded.get(&it.node.id) == Some(&true));
    brokers.iter().map(|broker| (broker.node.id, state(broker))).collect_tree()
}
