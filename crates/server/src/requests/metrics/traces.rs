//! What happens to a request that was slow or is part of the sample: a line in the log that shows
//! where its time went, and a span for an OpenTelemetry collector.

use std::sync::Arc;
use std::time::Duration;

use kalda_client::http;
use kalda_env::{Clock, LogLimit, Rng};
use kalda_metrics::{Counter, Span, TraceParent, encode_spans};
use kalda_protocol::{ApiKey, ErrorCode};
use kalda_security::sasl::issuer_tls;
use parking_lot::Mutex;

use crate::cluster::security::Caller;
use crate::config::settings::TraceSettings;
use crate::requests::broker::Broker;
use crate::requests::gate::Spent;

/// The maximum number of spans that wait for the collector. Further ones are dropped.
const SPANS_MAX: usize = 4_096;
/// How often the spans are sent.
const SEND_EVERY: Duration = Duration::from_secs(5);
/// How often spans are sent before they are dropped.
const ATTEMPTS_MAX: u32 = 12;
/// The longest time that a collector can ask for between two attempts.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A request that has ended.
pub(crate) struct Ended<'a> {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) caller: &'a Caller,
    pub(crate) us: i64,
    pub(crate) spent: Spent,
    /// The first error code in the response.
    pub(crate) error: i16,
    /// The span of the client.
    pub(crate) parent: Option<TraceParent>,
}

impl Ended<'_> {
    /// How long the request took, without waits that are normal.
    fn unwanted_us(&self) -> i64 {
        match self.api {
            ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup => {
                self.spent.thread_us
            }
            _ => self.us,
        }
    }

    fn error(&self) -> Option<&'static str> {
        let error = ErrorCode::from_code(self.error).unwrap_or(ErrorCode::UnknownServerError);
        (error != ErrorCode::None).then(|| error.name())
    }
}

/// Logs and traces requests.
#[derive(Debug)]
pub(crate) struct Traces {
    settings: TraceSettings,
    clock: Arc<dyn Clock>,
    rng: Arc<dyn Rng>,
    slow: LogLimit,
    requests: Counter,
    spans: Mutex<Vec<Span>>,
}

impl Traces {
    pub(crate) fn new(settings: TraceSettings, clock: Arc<dyn Clock>, rng: Arc<dyn Rng>) -> Self {
        let (slow, requests, spans) = (LogLimit::default(), Counter::default(), Mutex::default());
        Self { settings, clock, rng, slow, requests, spans }
    }

    /// Whether the headers of records are worth a look.
    pub(crate) fn are_sent(&self) -> bool {
        self.settings.collector.is_some()
    }

    /// Called for every request. Most of them need no more than two comparisons.
    pub(crate) fn on_end(&self, ended: &Ended<'_>) {
        let is_slow = self.settings.slow_us.is_some_and(|slow_us| ended.us >= slow_us)
            && self.settings.slow_us <= Some(ended.unwanted_us());
        let is_sampled = self.settings.every > 0 && {
            self.requests.add(1);
            self.requests.get().is_multiple_of(self.settings.every)
        };
        if is_slow {
            self.log(ended);
        }
        if self.are_sent() && (is_slow || is_sampled) {
            self.add_span(ended);
        }
    }

    /// Keeps spans for the next attempt, before those that have ended since. Drops the newest if there are
    /// too many.
    fn keep(&self, mut spans: Vec<Span>) {
        let mut newer = self.spans.lock();
        spans.append(&mut newer);
        spans.truncate(SPANS_MAX);
        *newer = spans;
    }

    fn log(&self, ended: &Ended<'_>) {
        let Some(left_out) = self.slow.due(self.clock.monotonic_ms()) else { return };
        let Ended { api, version, caller, us, spent, .. } = ended;
        let waited_us = (us - spent.thread_us).max(0);
        let throttled = match spent.throttle_ms {
            0 => String::new(),
            ms => format!("; its quota then delays the client for {ms} ms"),
        };
        tracing::warn!(
            "slow request: {} v{version} of client {:?} ({} at {}) took {} ms: {} ms on the event loop, {} ms waiting for disks, replicas or other nodes{throttled}{}{}",
            api.name(),
            caller.client_id.as_deref().unwrap_or_default(),
            caller.principal,
            caller.address,
            us / 1000,
            spent.thread_us / 1000,
            waited_us / 1000,
            ended.error().map(|error| format!("; it failed with {error}")).unwrap_or_default(),
            if left_out > 0 { format!("; {left_out} more before it") } else { String::new() },
        );
    }

    fn add_span(&self, ended: &Ended<'_>) {
        let mut spans = self.spans.lock();
        if spans.len() >= SPANS_MAX {
            return;
        }
        let mut random = [0; 24];
        self.rng.fill(&mut random);
        let (trace, span) = random.split_at(16);
        let own_trace = u128::from_be_bytes(trace.try_into().unwrap_or([1; 16]));
        let span = u64::from_be_bytes(span.try_into().unwrap_or([1; 8])).max(1);
        let ended_ns = u64::try_from(self.clock.wall_ms().0).unwrap_or(0) * 1_000_000;
        let client_id = ended.caller.client_id.as_deref().unwrap_or_default().to_owned();
        spans.push(Span {
            place: TraceParent {
                trace: ended.parent.map_or(own_trace.max(1), |parent| parent.trace),
                span,
            },
            parent: ended.parent.map_or(0, |parent| parent.span),
            name: ended.api.name(),
            begun_ns: ended_ns.saturating_sub(u64::try_from(ended.us).unwrap_or(0) * 1000),
            ended_ns,
            texts: vec![
                ("messaging.system", "kafka".to_owned()),
                ("messaging.client.id", client_id),
                ("client.address", ended.caller.address.to_string()),
            ],
            numbers: vec![
                ("kafka.api.version", ended.version.into()),
                ("kalda.event_loop_us", ended.spent.thread_us),
                ("kalda.wait_us", (ended.us - ended.spent.thread_us).max(0)),
                ("kalda.throttle_ms", ended.spent.throttle_ms.into()),
            ],
            error: ended.error(),
        });
    }
}

/// Sends spans to the collector until the broker stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let traces = &broker.clients.metrics.traces;
    let Some(collector) = &traces.settings.collector else { return };
    let tls = match issuer_tls(collector, None) {
        Ok(tls) => tls,
        Err(error) => return tracing::warn!("traces.endpoint: {error}"),
    };
    let node = broker.node.id.to_string();
    let service = [("service.name", "kalda"), ("service.instance.id", node.as_str())];
    let failed = LogLimit::default();
    let (mut is_stopping, mut pause, mut attempts) = (false, SEND_EVERY, 0);
    while !is_stopping {
        tokio::select! {
            biased;
            () = broker.node.stopping() => is_stopping = true,
            () = tokio::time::sleep(pause) => {}
        }
        let spans = std::mem::take(&mut *traces.spans.lock());
        if spans.is_empty() {
            continue;
        }
        let body = encode_spans(&service, &spans);
        let sent = http::post_protobuf(&*broker.node.net, collector, tls.as_ref(), body).await;
        let Err(error) = sent else {
            (pause, attempts) = (SEND_EVERY, 0);
            continue;
        };
        attempts += 1;
        if failed.due(broker.node.clock.monotonic_ms()).is_some() {
            tracing::warn!("traces.endpoint: cannot send to {error}");
        }
        // A collector that restarts gets the spans later.
        if !error.is_refusal && attempts < ATTEMPTS_MAX {
            pause = error.retry_after().unwrap_or_default().clamp(SEND_EVERY, PAUSE_MAX);
            traces.keep(spans);
        } else {
            attempts = 0;
        }
    }
}
