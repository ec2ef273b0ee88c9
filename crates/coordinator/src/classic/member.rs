//! One member of a classic group. Owned by its group.

use std::sync::Arc;

use bytes::Bytes;
use kalda_extensions::events::Actor;
use kalda_model::MonotonicMs;
use kalda_protocol::messages::join_group::JoinGroupRequestProtocol;

use kalda_protocol::messages::join_group::JoinGroupResponse;
use kalda_protocol::messages::sync_group::SyncGroupResponse;

use crate::request::ReplyTo;

/// A JoinGroup request that waits for the end of the join phase.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitingJoin {
    pub(crate) token: ReplyTo<JoinGroupResponse>,
    /// The version of the response.
    pub(crate) api_version: i16,
}

/// A member and its state in the rebalance.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: String,
    /// `group.instance.id` of a static member.
    pub(crate) instance_id: Option<String>,
    /// Not logged, so a new coordinator knows it only after the next join.
    pub(crate) user: Arc<str>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// The assignors that it supports, in order of preference, each with its metadata.
    pub(crate) protocols: Vec<(String, Bytes)>,
    /// Its assignment from the last sync.
    pub(crate) assignment: Bytes,
    /// Whether its first join is not complete. The client may have disconnected without the
    /// coordinator noticing.
    pub(crate) is_new: bool,
    pub(crate) waiting_join: Option<WaitingJoin>,
    pub(crate) waiting_sync: Option<ReplyTo<SyncGroupResponse>>,
    /// When the member is removed, unless it sends a request before.
    pub(crate) session_deadline_ms: MonotonicMs,
}

impl Member {
    pub(crate) fn actor(&self) -> Actor {
        Actor::new(&self.user, &self.client_id, &self.client_host)
    }

    /// When the session expires. A member that waits for a response cannot send heartbeats, so its
    /// session does not expire. The exception is the first join, because the client may be gone.
    pub(crate) fn expires_at_ms(&self) -> Option<MonotonicMs> {
        let waits = self.waiting_join.is_some() || self.waiting_sync.is_some();
        (self.is_new || !waits).then_some(self.session_deadline_ms)
    }

    pub(crate) fn renew_session(&mut self, now_ms: MonotonicMs) {
        self.session_deadline_ms = now_ms + i64::from(self.session_timeout_ms);
    }

    pub(crate) fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|(name, _)| name == protocol)
    }

    /// Its metadata for the protocol; empty if it does not support it.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let offered = self.protocols.iter().find(|(name, _)| name == protocol);
        offered.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    /// Whether the member already has exactly these protocols and metadata.
    pub(crate) fn offers(&self, protocols: &[JoinGroupRequestProtocol]) -> bool {
        self.protocols.len() == protocols.len()
            && self
                .protocols
                .iter()
                .zip(protocols)
                .all(|((name, metadata), offer)| *name == offer.name && *metadata == offer.metadata)
    }

    /// Copies the metadata, because a slice would keep the connection's whole buffer.
    pub(crate) fn offer(&mut self, protocols: &[JoinGroupRequestProtocol]) {
        self.protocols = protocols
            .iter()
            .map(|protocol| (protocol.name.clone(), Bytes::copy_from_slice(&protocol.metadata)))
            .collect();
    }
}
