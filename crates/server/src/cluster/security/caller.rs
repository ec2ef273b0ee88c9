//! Who sent a request, and where it arrived.

use std::net::IpAddr;

use kalda_extensions::events::{Actor, Event, Kind, Subject};
use kalda_extensions::state::change::Author;
use kalda_model::WallMs;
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
    /// The client in an event.
    pub(crate) fn actor(&self) -> Actor {
        let client_id = self.client_id.as_deref().unwrap_or_default();
        Actor::new(&self.principal.name, client_id, &self.address.to_string())
    }

    /// The event for a connection that cannot be used. The client has not shown who it is.
    pub(crate) fn refusal(&self, cause: &str, text: &str) -> Event {
        let event = Event::new(Kind::ConnectionRefused, Subject::Cluster, cause, text);
        event.by(Actor { user: String::new(), ..self.actor() })
    }

    pub(crate) fn identity(&self) -> Identity<'_> {
        Identity { principal: &self.principal, groups: self.groups.principals() }
    }
}

/// The author of a change in the history. `caller` is `None` for this node.
pub(crate) fn author(caller: Option<&Caller>, now_ms: WallMs) -> Author {
    let user = caller.map_or_else(Principal::node_itself, |caller| caller.principal.clone());
    let address = caller.map(|caller| caller.address.to_canonical().to_string());
    Author::new(&user.to_string(), address.unwrap_or_default(), now_ms.0)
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
