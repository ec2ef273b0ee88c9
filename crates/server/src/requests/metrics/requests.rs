//! The requests by API. The gate records each one when it ends.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use kalda_env::Clock;
use kalda_metrics::{Counter, Durations, Labels, Page, PerThread};
use kalda_protocol::{ApiKey, ErrorCode};
use parking_lot::Mutex;

use super::families::{
    CALLS, REQUEST_BYTES, REQUEST_ERRORS, REQUEST_SECONDS, REQUEST_STAGE_SECONDS, REQUESTS,
};
use super::{Ended, Traces};
use crate::cluster::security::Activities;
use crate::requests::dispatch::APIS;

/// Counts the requests of this node. Recording one takes no lock and allocates nothing.
#[derive(Debug)]
pub(crate) struct RequestMetrics {
    /// Measures the requests.
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) traces: Traces,
    /// The requests by client.
    pub(crate) activities: Activities,
    /// The index is the API key.
    by_api: Vec<OfApi>,
    /// Kalda's own calls by name. They are rare, so they can take a lock.
    calls: Mutex<BTreeMap<&'static str, u64>>,
}

#[derive(Debug)]
struct OfApi {
    threads: PerThread<OfThread>,
    /// The responses with errors: the index is the error code plus 1. Created for the first error.
    errors: OnceLock<Box<[Counter]>>,
}

#[derive(Debug, Default)]
struct OfThread {
    bytes: Counter,
    durations: Durations,
    thread_us: Counter,
    throttle_ms: Counter,
    send_us: Counter,
}

/// The largest error code that is counted by itself.
const ERROR_MAX: usize = 160;

impl RequestMetrics {
    /// For requests that this number of event loops serves.
    pub(crate) fn new(clock: Arc<dyn Clock>, traces: Traces, event_loops: usize) -> Arc<Self> {
        let last = APIS.iter().map(|api| api.key.value()).max().unwrap_or(0);
        let of_api = |_| OfApi { threads: PerThread::new(event_loops), errors: OnceLock::new() };
        let activities = Activities::new(event_loops);
        let by_api = (0..=last).map(of_api).collect();
        Arc::new(Self { clock, traces, activities, by_api, calls: Mutex::default() })
    }

    fn of(&self, api: i16) -> Option<&OfApi> {
        self.by_api.get(usize::try_from(api).ok()?)
    }

    /// Records a request that has ended.
    pub(crate) fn on_end(&self, ended: &Ended<'_>, bytes: usize) {
        self.traces.on_end(ended);
        let Ended { us, spent, .. } = *ended;
        let Some(of_api) = self.of(ended.api.value()) else { return };
        let of_thread = of_api.threads.here();
        of_thread.bytes.add(bytes as u64);
        of_thread.durations.record_us(unsigned(us));
        of_thread.thread_us.add(unsigned(spent.thread_us));
        if spent.throttle_ms > 0 {
            of_thread.throttle_ms.add(unsigned(spent.throttle_ms.into()));
        }
    }

    /// Records one of Kalda's own calls.
    pub(crate) fn on_call(&self, name: &'static str) {
        *self.calls.lock().entry(name).or_default() += 1;
    }

    /// Records an error in a response.
    pub(crate) fn on_error(&self, api: ApiKey, code: i16) {
        let Some(of_api) = self.of(api.value()) else { return };
        let create = || (0..=ERROR_MAX + 1).map(|_| Counter::default()).collect();
        let index = usize::try_from(code + 1).unwrap_or(0).min(ERROR_MAX + 1);
        of_api.errors.get_or_init(create)[index].add(1);
    }

    /// Records how long a client took to receive a response that did not fit into its socket.
    pub(crate) fn on_sent(&self, api: i16, us: i64) {
        if let Some(of_api) = self.of(api) {
            of_api.threads.here().send_us.add(unsigned(us));
        }
    }

    /// Writes the metrics of all APIs that were used.
    pub(crate) fn write(&self, page: &mut Page) {
        let used = |(key, of_api): (usize, &'_ OfApi)| {
            let api = ApiKey::from_i16(i16::try_from(key).ok()?)?;
            let count = of_api.threads.all().map(|it| it.durations.count()).sum::<u64>();
            (count > 0).then(|| (Labels::new([("api", api.name())]), count, key))
        };
        let used: Vec<_> = self.by_api.iter().enumerate().filter_map(used).collect();
        let sum = |key: &usize, value: fn(&OfThread) -> &Counter| {
            self.by_api[*key].threads.all().map(|it| value(it).get()).sum::<u64>()
        };
        page.family(&REQUESTS);
        for (labels, count, _) in &used {
            page.value(labels, *count);
        }
        page.family(&CALLS);
        for (name, count) in self.calls.lock().iter() {
            page.value(&Labels::new([("call", *name)]), *count);
        }
        page.family(&REQUEST_BYTES);
        for (labels, _, key) in &used {
            page.value(labels, sum(key, |it| &it.bytes));
        }
        page.family(&REQUEST_ERRORS);
        for (labels, _, key) in &used {
            for (index, errors) in self.by_api[*key].errors.get().into_iter().flatten().enumerate()
            {
                if errors.get() > 0 {
                    let code =
                        i16::try_from(index).ok().and_then(|it| ErrorCode::from_code(it - 1));
                    let name = code.map_or("UNKNOWN", ErrorCode::name);
                    page.value(&labels.with("error", name), errors.get());
                }
            }
        }
        page.family(&REQUEST_STAGE_SECONDS);
        for (labels, _, key) in &used {
            let all_us =
                self.by_api[*key].threads.all().map(|it| it.durations.sum_us()).sum::<u64>();
            let thread_us = sum(key, |it| &it.thread_us);
            let stages = [
                ("local", thread_us),
                ("wait", all_us.saturating_sub(thread_us)),
                ("throttle", sum(key, |it| &it.throttle_ms) * 1000),
                ("send", sum(key, |it| &it.send_us)),
            ];
            for (stage, us) in stages {
                page.value(&labels.with("stage", stage), us as f64 / 1e6);
            }
        }
        page.family(&REQUEST_SECONDS);
        for (labels, _, key) in &used {
            page.durations(labels, self.by_api[*key].threads.all().map(|it| &it.durations));
        }
    }
}

fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}
