//! The quotas of clients: measures what each user, client id and address uses, and says how long a
//! client above its limit must wait.
//!
//! The gate calls it for every request, and the acceptors for every connection. Without a quota of
//! a kind, a call reads only an atomic.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU8, Ordering};

use kalda_metadata::Image;
use kalda_model::MonotonicMs;
use kalda_protocol::ErrorCode;
use kalda_security::quota::{Limit, Meter, QuotaKind, Quotas, RateMeter, TokenBucket, Window};
use parking_lot::Mutex;

use crate::cluster::security::Caller;
use crate::config::settings::QuotaSettings;

/// The number of meters at which unused ones are removed for the first time.
const METERS_KEPT: usize = 1000;

/// The quotas of all clients of this node.
#[derive(Debug)]
pub(crate) struct ClientQuotas {
    /// A bit for each [`QuotaKind`] that has a limit.
    limited: AtomicU8,
    /// `quota.window.…`.
    window: Window,
    /// `controller.quota.window.…`.
    mutation_window: Window,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    quotas: Quotas,
    rates: BTreeMap<(QuotaKind, Meter), RateMeter>,
    addresses: BTreeMap<IpAddr, RateMeter>,
    mutations: BTreeMap<Meter, TokenBucket>,
    /// The number of meters at which unused ones are removed.
    prune_at: usize,
}

impl ClientQuotas {
    pub(crate) fn new(settings: &QuotaSettings) -> Self {
        let state = State { prune_at: METERS_KEPT, ..State::default() };
        Self {
            limited: AtomicU8::new(0),
            window: settings.clients,
            mutation_window: settings.mutations,
            state: Mutex::new(state),
        }
    }

    /// Takes over the quotas of new metadata.
    pub(crate) fn update(&self, before: &Image, after: &Image) {
        if before.shares_security_with(after) {
            return;
        }
        let mut quotas = Quotas::default();
        after.client_quotas().for_each(|record| quotas.replay(record));
        let limited = QuotaKind::ALL.into_iter().filter(|kind| quotas.has(*kind));
        let limited = limited.fold(0, |bits, kind| bits | bit(kind));
        self.state.lock().quotas = quotas;
        self.limited.store(limited, Ordering::Release);
    }

    /// Whether any client has a limit of this kind.
    pub(crate) fn has(&self, kind: QuotaKind) -> bool {
        self.limited.load(Ordering::Acquire) & bit(kind) != 0
    }

    /// Counts an amount. Returns for how many milliseconds the client must wait.
    pub(crate) fn record(
        &self,
        kind: QuotaKind,
        caller: &Caller,
        amount: f64,
        now_ms: MonotonicMs,
    ) -> i64 {
        if !self.has(kind) {
            return 0;
        }
        let mut state = self.state.lock();
        let Some(Limit { value, meter }) = state.limit(kind, caller) else { return 0 };
        state.prune(now_ms);
        let rate = state.rates.entry((kind, meter)).or_insert_with(|| RateMeter::new(self.window));
        rate.record(amount, value, now_ms.0).min(kind.delay_max_ms())
    }

    /// The quota of a client.
    pub(crate) fn limit(&self, kind: QuotaKind, caller: &Caller) -> Option<f64> {
        self.has(kind).then(|| self.state.lock().limit(kind, caller))?.map(|limit| limit.value)
    }

    /// The most bytes that one Fetch should return to a client; `None` without a limit.
    pub(crate) fn fetch_bytes_max(&self, caller: &Caller) -> Option<usize> {
        Some(self.window.amount_max(self.limit(QuotaKind::ConsumerByteRate, caller)?) as usize)
    }

    /// Counts a new connection from an address. Returns for how many milliseconds the address must
    /// wait.
    pub(crate) fn connect(&self, address: IpAddr, now_ms: MonotonicMs) -> i64 {
        const KIND: QuotaKind = QuotaKind::ConnectionCreationRate;
        if !self.has(KIND) {
            return 0;
        }
        let address = address.to_canonical();
        let mut state = self.state.lock();
        let limit = state.quotas.address_limit(KIND, &address.to_string());
        let Some(limit) = limit else { return 0 };
        state.prune(now_ms);
        let rate = state.addresses.entry(address).or_insert_with(|| RateMeter::new(self.window));
        let delay_ms = rate.record(1.0, limit, now_ms.0);
        if delay_ms > 0 {
            // As in Kafka, a refused connection does not delay the next one.
            rate.add(-1.0, now_ms.0);
        }
        delay_ms.min(KIND.delay_max_ms())
    }

    /// Measures the partitions that one request creates or deletes (KIP-599). `caller` is `None` for
    /// a request of this node, which has no limit.
    pub(crate) fn mutations<'a>(
        &'a self,
        caller: Option<&'a Caller>,
        excess: Excess,
        now_ms: MonotonicMs,
    ) -> Mutations<'a> {
        let caller = caller.filter(|_| self.has(QuotaKind::ControllerMutationRate));
        Mutations { quotas: self, caller, excess, now_ms, delay_ms: 0 }
    }
}

/// What happens with changes of the cluster above the limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Excess {
    /// They are refused.
    Refused,
    /// They are executed, because the client does not know the error. Then the client must wait.
    Delayed,
}

/// The changes of one request.
#[derive(Debug)]
pub(crate) struct Mutations<'a> {
    quotas: &'a ClientQuotas,
    caller: Option<&'a Caller>,
    excess: Excess,
    now_ms: MonotonicMs,
    delay_ms: i64,
}

impl Mutations<'_> {
    /// Counts the creation or the deletion of partitions.
    ///
    /// # Errors
    /// The client is above its limit.
    pub(crate) fn admit(&mut self, partitions: usize) -> Result<(), ErrorCode> {
        let Some(caller) = self.caller.filter(|_| partitions > 0) else { return Ok(()) };
        let mut state = self.quotas.state.lock();
        let limit = state.limit(QuotaKind::ControllerMutationRate, caller);
        let Some(Limit { value, meter }) = limit else { return Ok(()) };
        state.prune(self.now_ms);
        let (window, now_ms, tokens) =
            (self.quotas.mutation_window, self.now_ms.0, partitions as f64);
        let bucket = state.mutations.entry(meter);
        let bucket = bucket.or_insert_with(|| TokenBucket::new(window, value, now_ms));
        let (delay_ms, outcome) = match self.excess {
            Excess::Delayed => (bucket.take(tokens, value, now_ms), Ok(())),
            Excess::Refused => match bucket.try_take(tokens, value, now_ms) {
                Ok(()) => (0, Ok(())),
                Err(delay_ms) => (delay_ms, Err(ErrorCode::ThrottlingQuotaExceeded)),
            },
        };
        self.delay_ms = self.delay_ms.max(delay_ms);
        outcome
    }

    /// For how many milliseconds the client must wait.
    pub(crate) fn throttle_time_ms(&self) -> i32 {
        i32::try_from(self.delay_ms).unwrap_or(i32::MAX)
    }
}

impl State {
    fn limit(&self, kind: QuotaKind, caller: &Caller) -> Option<Limit> {
        let client_id = caller.client_id.as_deref().unwrap_or_default();
        self.quotas.limit(kind, &caller.principal.name, client_id)
    }

    /// Removes unused meters from time to time, because clients choose their ids.
    fn prune(&mut self, now_ms: MonotonicMs) {
        if self.rates.len() + self.addresses.len() + self.mutations.len() < self.prune_at {
            return;
        }
        self.rates.retain(|_, rate| !rate.is_idle(now_ms.0));
        self.addresses.retain(|_, rate| !rate.is_idle(now_ms.0));
        self.mutations.retain(|_, bucket| !bucket.is_idle(now_ms.0));
        let left = self.rates.len() + self.addresses.len() + self.mutations.len();
        self.prune_at = METERS_KEPT.max(left * 2);
    }
}

const fn bit(kind: QuotaKind) -> u8 {
    1 << kind as u8
}
