//! Who sent a request, and where it arrived.

use std::net::IpAddr;

use kalda_security::{Groups, Identity, Principal};

use super::{LastAllowed, OwnRow};

/// The client that sent a request.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) principal: Principal,
    pub(crate) groups: Groups,
    /// The client's address. For a forwarded request, the forwarding broker reported it.
    pub(crate) address: IpAddr,
    /// The client's name for itself. Other clients may use the same.
    pub(crate) client_id: Option<Box<str>>,
    /// Whether the client logged in with a delegation token.
    pub(crate) has_token: bool,
    /// What the authorizer allowed last.
    pub(crate) allowed: LastAllowed,
    /// Where its requests are counted.
    pub(crate) row: OwnRow,
}

impl Caller {
    pub(crate) fn identity(&self) -> Identity<'_> {
        Identity { principal: &self.principal, groups: self.groups.principals() }
    }
}

/// Where a request arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ListenerKind {
    /// At a client listener.
    Clients,
    /// At a controller listener.
    Controllers,
    /// In the Envelope of a broker.
    Envelopes,
}
