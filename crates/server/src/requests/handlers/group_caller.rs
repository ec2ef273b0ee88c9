//! The client of a group request, as the coordinator stores it.

use kalda_coordinator::Caller;

use crate::requests::dispatch::RequestContext;

/// Returns the client of a request, with its address in Java's format.
pub(crate) fn caller(cx: &RequestContext) -> Caller {
    Caller {
        user: std::sync::Arc::clone(&cx.caller.principal.name),
        client_id: cx.caller.client_id.as_deref().unwrap_or_default().to_owned(),
        client_host: format!("/{}", cx.caller.address),
        connected_ms: cx.peer.connected_ms,
        api_version: cx.version,
        topics: None,
    }
}
