//! The gate: every request passes [`admit`] once, between its frame and its handler.
//!
//! Requests arrive in three ways: in the receive buffer that all connections share, in a
//! connection's own buffer, and inside the Envelope of a broker. What applies to all requests
//! belongs here, so that no path can miss it. The gate must not allocate: nearly every Produce
//! request passes it.
//!
//! [`charge`] counts what the request used, before its response is written.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use bytes::BytesMut;
use kalda_env::Clock;
use kalda_extensions::events::{Event, Kind, Subject, span};
use kalda_metrics::TraceParent;
use kalda_protocol::{ApiKey, ErrorCode, RequestHeader, RequestPrefix, ResponseHeader};
use kalda_security::quota::QuotaKind;

use crate::cluster::security::{Caller, ListenerKind};
use crate::requests::broker::Broker;
use crate::requests::connection::Peer;
use crate::requests::dispatch::{Api, Refusal, find};
use crate::requests::handlers::api_versions;
use crate::requests::metrics::{Ended, RequestMetrics};

/// The way on which a request reached this node.
#[derive(Clone, Copy)]
pub(crate) enum Origin<'a> {
    /// A connection of the client.
    Connection(&'a Peer),
    /// An Envelope of a broker, with the client's principal and address.
    Envelope(&'a Caller),
}

/// A request that may be served. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct Admitted {
    pub(crate) api: &'static Api,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) caller: Arc<Caller>,
    pub(crate) place: ListenerKind,
    /// The position of the request after its header.
    pub(crate) body_at: usize,
    /// The length of the request with its header.
    pub(crate) len: usize,
    /// The monotonic time at which the request was complete, in microseconds.
    begun_us: i64,
    spent: Cell<Spent>,
    /// The first error code in the response.
    error: Cell<i16>,
    /// The span of the client, if its records name one.
    pub(crate) parent: Cell<Option<TraceParent>>,
    /// Whether the next request of the connection may begin while this one waits.
    pub(crate) overlaps: Cell<bool>,
    is_postponed: bool,
    /// Whether the response was complete when the time was last measured.
    is_complete: Cell<bool>,
    metrics: Arc<RequestMetrics>,
}

/// The time that a request spent, apart from waits.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spent {
    /// For how long it occupied its thread, in microseconds.
    pub(crate) thread_us: i64,
    /// For how long the client must wait because of a quota.
    pub(crate) throttle_ms: i32,
}

/// Finds the API and the client of a request.
///
/// # Errors
/// This node does not serve the API or the version here, or the header is malformed. The connection
/// closes, as in Kafka.
pub(crate) fn admit(
    broker: &Broker,
    origin: Origin<'_>,
    frame: &[u8],
) -> Result<Admitted, Refusal> {
    let RequestPrefix { api_key, api_version: version, correlation_id } =
        RequestPrefix::peek(frame)?;
    let place = match origin {
        Origin::Connection(peer) if broker.is_controller_listener(peer) => {
            ListenerKind::Controllers
        }
        Origin::Connection(_) => ListenerKind::Clients,
        Origin::Envelope(_) => ListenerKind::Envelopes,
    };
    let unsupported = Refusal::Unsupported(api_key, version);
    let Some(api) = find(api_key, place) else { return Err(unsupported) };
    let (version, client_id, body_at) = if api.serves(version) {
        let (header, body) = RequestHeader::decode(frame)?;
        (version, header.client_id, frame.len() - body.len())
    } else if api.key == ApiKey::ApiVersions {
        // KIP-511: a client that is newer than this broker gets the versions in a v0 response. Only
        // the first eight bytes of its request are decoded.
        (api_versions::UNSUPPORTED, None, frame.len())
    } else {
        return Err(unsupported);
    };
    // A client that gets the versions in this way sends ApiVersions a second time before its login.
    if version != api_versions::UNSUPPORTED
        && let Origin::Connection(peer) = origin
        && let Some(login) = &peer.login
        && !login.admits(api.key, broker.node.clock.monotonic_ms())
    {
        let (api, protocol) = (api.key.name(), login.security().protocol);
        if login.is_done() {
            return Err(Refusal::LoginEnded(api));
        }
        return Err(Refusal::NotLoggedIn(api, login.security().listener.clone(), protocol));
    }
    let caller = match origin {
        Origin::Connection(peer) => peer.caller(client_id),
        Origin::Envelope(caller) => {
            Arc::new(Caller { client_id: client_id.map(Into::into), ..caller.clone() })
        }
    };
    let metrics = Arc::clone(&broker.clients.metrics);
    let begun_us = broker.node.clock.monotonic_us();
    Ok(Admitted {
        api,
        version,
        correlation_id,
        caller,
        place,
        body_at,
        len: frame.len(),
        begun_us,
        spent: Cell::default(),
        error: Cell::new(ErrorCode::None.code()),
        parent: Cell::new(None),
        overlaps: Cell::new(false),
        is_postponed: false,
        is_complete: Cell::new(false),
        metrics,
    })
}

/// What a request used.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// For how long it occupied its thread, in microseconds.
    pub(crate) thread_us: i64,
    /// The bytes that a quota limits.
    pub(crate) bytes: Option<(QuotaKind, usize)>,
}

/// Counts what a request of a client used. Returns `throttle_time_ms` for the response. As in Kafka
/// (KIP-219), the response is sent at once, and then the broker does not read from the connection
/// for that time.
#[inline]
pub(crate) fn charge(broker: &Broker, peer: &Peer, caller: &Caller, usage: Usage) -> i32 {
    if let Some((QuotaKind::ConsumerByteRate, bytes)) = usage.bytes {
        broker.clients.metrics.activities.on_sent(caller, bytes);
    }
    let quotas = &broker.cluster.quotas;
    let by_time = quotas.has(QuotaKind::RequestPercentage);
    let by_bytes = usage.bytes.filter(|(kind, _)| quotas.has(*kind));
    if !by_time && by_bytes.is_none() {
        return 0;
    }
    let now_ms = broker.node.clock.monotonic_ms();
    let percent = usage.thread_us as f64 / 10_000.0;
    let for_time = quotas.record(QuotaKind::RequestPercentage, caller, percent, now_ms);
    let for_bytes =
        by_bytes.map_or(0, |(kind, bytes)| quotas.record(kind, caller, bytes as f64, now_ms));
    let delay_ms = for_time.max(for_bytes);
    if delay_ms > 0 {
        let kind = by_bytes
            .filter(|_| for_bytes >= for_time)
            .map_or(QuotaKind::RequestPercentage, |(kind, _)| kind);
        on_throttled(broker, caller, kind, delay_ms);
    }
    peer.mute(delay_ms, now_ms);
    i32::try_from(delay_ms).unwrap_or(i32::MAX)
}

/// Notes that a quota delays a client.
#[cold]
pub(crate) fn on_throttled(broker: &Broker, caller: &Caller, kind: QuotaKind, delay_ms: i64) {
    let Some(limit) = broker.cluster.quotas.limit(kind, caller) else { return };
    let text = format!(
        "must wait {}, because it is above its quota {}={limit}",
        span(delay_ms),
        kind.name()
    );
    let event =
        Event::new(Kind::Throttled, Subject::Cluster, kind.name(), &text).by(caller.actor());
    broker.node.note(event.advising("If it needs more, raise the quota with `kalda configs`."));
}

/// Runs a future, and measures for how many microseconds it occupied its thread.
pub(crate) async fn measured<F: Future>(clock: &dyn Clock, future: F) -> (F::Output, i64) {
    let mut future = pin!(future);
    let mut thread_us = 0;
    let output = poll_fn(|context| {
        let begun_us = clock.monotonic_us();
        let polled = future.as_mut().poll(context);
        thread_us += clock.monotonic_us() - begun_us;
        polled
    });
    (output.await, thread_us)
}

impl Admitted {
    /// For how many microseconds the request has been served.
    #[inline]
    pub(crate) fn elapsed_us(&self) -> i64 {
        self.metrics.clock.monotonic_us() - self.begun_us
    }

    /// Sets the time that the request has spent.
    pub(crate) fn set_spent(&self, spent: Spent) {
        self.spent.set(spent);
    }

    /// The request ended when [`Admitted::set_spent`] was called: it waited for nothing. Saves
    /// reading the clock once more.
    pub(crate) fn on_complete(&self) {
        self.is_complete.set(true);
    }

    /// Counts an error code in the response.
    pub(crate) fn on_error(&self, code: i16) {
        if code != ErrorCode::None.code() {
            self.metrics.on_error(self.api.key, code);
            if self.error.get() == ErrorCode::None.code() {
                self.error.set(code);
            }
        }
    }

    /// Appends the header of the response.
    #[inline]
    pub(crate) fn write_response_header(&self, out: &mut BytesMut) {
        let header = ResponseHeader { correlation_id: self.correlation_id };
        header.encode(out, self.api.key, self.version);
    }

    /// Ends this attempt. The request passes the gate again later.
    pub(crate) fn postpone(mut self) {
        self.is_postponed = true;
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        if self.is_postponed {
            return;
        }
        let spent = self.spent.get();
        let us = if self.is_complete.get() { spent.thread_us } else { self.elapsed_us() };
        let ended = Ended {
            api: self.api.key,
            version: self.version,
            caller: &self.caller,
            us,
            spent,
            error: self.error.get(),
            parent: self.parent.get(),
        };
        self.metrics.on_end(&ended, self.len);
        // The broker that the client is connected to counts a forwarded request.
        if self.place != ListenerKind::Envelopes {
            self.metrics.activities.on_end(&self.caller, self.len, spent.throttle_ms);
        }
        tracing::trace!(
            api = self.api.key.name(),
            version = self.version,
            client_id = self.caller.client_id,
            principal = %self.caller.principal,
            address = %self.caller.address,
            us,
            "request"
        );
    }
}
