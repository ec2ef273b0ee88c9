//! The clients that send metrics, and the rules for their requests (`ClientMetricsManager`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kalda_metadata::client_metrics::{
    ALL_METRICS, CLIENT_PROPERTIES, INTERVAL_MS_DEFAULT, Subscription,
};
use kalda_metrics::Labels;
use kalda_model::{MonotonicMs, Uuid};
use kalda_protocol::ErrorCode;
use kalda_records::{Compression, crc32c};
use parking_lot::Mutex;

use super::received::{OWN_LABELS, Received};

/// The maximum number of clients. Above it, the one that has been silent for longest is forgotten.
const INSTANCES_MAX: usize = 16_384;
/// A client is forgotten when it has been silent for this time and three intervals.
const SILENT_MS_MIN: i64 = 60_000;

/// The [`CLIENT_PROPERTIES`] of a client.
pub(crate) type Client = [String; CLIENT_PROPERTIES.len()];

/// The state of all clients.
#[derive(Debug, Default)]
pub(super) struct Instances {
    by_id: BTreeMap<Uuid, Instance>,
    /// The same clients by their `silent_since_ms`.
    by_silence: BTreeSet<(MonotonicMs, Uuid)>,
    subscriptions: Vec<Subscription>,
    /// Grows when the subscriptions change.
    version: u64,
}

#[derive(Debug)]
struct Instance {
    client: Client,
    wanted: Wanted,
    /// The version of the subscriptions in `wanted`.
    version: u64,
    get_ms: Option<MonotonicMs>,
    push_ms: Option<MonotonicMs>,
    /// The client said that it sends nothing more.
    is_terminating: bool,
    /// The error of the last request.
    error: ErrorCode,
    silent_since_ms: MonotonicMs,
    received: Arc<Mutex<Received>>,
}

/// What a client shall send.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Wanted {
    /// The same on all brokers with the same subscriptions, so that a client can continue at
    /// another one.
    pub(crate) subscription_id: i32,
    /// Prefixes, or `*` for all.
    pub(crate) metrics: Vec<String>,
    pub(crate) interval_ms: i32,
}

/// A PushTelemetry request without its metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Push {
    pub(crate) id: Uuid,
    pub(crate) subscription_id: i32,
    pub(crate) is_terminating: bool,
    /// `None` if it is unknown.
    pub(crate) compression: Option<Compression>,
}

impl Instances {
    pub(super) fn set_subscriptions(&mut self, subscriptions: Vec<Subscription>) {
        self.subscriptions = subscriptions;
        self.version += 1;
    }

    /// Handles GetTelemetrySubscriptions. A client may ask once in each interval, and after it was
    /// told to ask again.
    pub(super) fn on_get(
        &mut self,
        id: Uuid,
        client: Client,
        now_ms: MonotonicMs,
    ) -> Result<Wanted, ErrorCode> {
        let instance = self.instance(id, client, now_ms);
        let is_due = instance.is_interval_over(now_ms);
        let must_ask = [ErrorCode::UnknownSubscriptionId, ErrorCode::UnsupportedCompressionType]
            .contains(&instance.error);
        if !is_due && !must_ask {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        if is_due {
            instance.get_ms = Some(now_ms);
        }
        instance.error = ErrorCode::None;
        Ok(instance.wanted.clone())
    }

    /// Checks PushTelemetry. Returns the place for its metrics.
    pub(super) fn on_push(
        &mut self,
        push: &Push,
        client: Client,
        is_too_large: bool,
        now_ms: MonotonicMs,
    ) -> Result<Arc<Mutex<Received>>, ErrorCode> {
        if [Uuid::ZERO, Uuid::ONE].contains(&push.id) {
            return Err(ErrorCode::InvalidRequest);
        }
        let instance = self.instance(push.id, client, now_ms);
        let was_terminating = std::mem::replace(&mut instance.is_terminating, push.is_terminating);
        // Clients vary the first interval, so the first push after a question may come at any time.
        let is_due = instance.get_ms > instance.push_ms || instance.is_interval_over(now_ms);
        if is_due && !was_terminating {
            instance.push_ms = Some(now_ms);
        }
        let error = if was_terminating {
            ErrorCode::InvalidRequest
        } else if !is_due && !push.is_terminating {
            ErrorCode::ThrottlingQuotaExceeded
        } else if push.subscription_id != instance.wanted.subscription_id {
            ErrorCode::UnknownSubscriptionId
        } else if push.compression.is_none() {
            ErrorCode::UnsupportedCompressionType
        } else if is_too_large {
            ErrorCode::TelemetryTooLarge
        } else {
            ErrorCode::None
        };
        instance.error = error;
        if error == ErrorCode::None { Ok(Arc::clone(&instance.received)) } else { Err(error) }
    }

    /// Sets the error of the last push, which was found after the checks.
    pub(super) fn on_error(&mut self, id: Uuid, error: ErrorCode) {
        if let Some(instance) = self.by_id.get_mut(&id) {
            instance.error = error;
        }
    }

    pub(super) fn on_disconnected(&mut self, id: Uuid) {
        if let Some(instance) = self.by_id.get_mut(&id) {
            (instance.get_ms, instance.push_ms) = (None, None);
            instance.is_terminating = false;
        }
    }

    /// The metrics of all clients that are not silent for too long.
    pub(super) fn current(&mut self, now_ms: MonotonicMs) -> Vec<Arc<Mutex<Received>>> {
        let forgotten = self.by_id.extract_if(.., |_, instance| {
            let silent_ms = now_ms - instance.silent_since_ms;
            silent_ms > SILENT_MS_MIN.max(3 * i64::from(instance.wanted.interval_ms))
        });
        for (id, instance) in forgotten {
            self.by_silence.remove(&(instance.silent_since_ms, id));
        }
        self.by_id.values().map(|instance| Arc::clone(&instance.received)).collect()
    }

    /// The client with this id, with the current subscriptions.
    fn instance(&mut self, id: Uuid, client: Client, now_ms: MonotonicMs) -> &mut Instance {
        assert_eq!(self.by_id.len(), self.by_silence.len());
        if !self.by_id.contains_key(&id)
            && self.by_id.len() >= INSTANCES_MAX
            && let Some((_, silent)) = self.by_silence.pop_first()
        {
            self.by_id.remove(&silent);
        }
        let (subscriptions, version) = (&self.subscriptions, self.version);
        let instance = self.by_id.entry(id).or_insert_with(|| {
            let [instance_id, client_id, name, ..] = &client;
            let values = [client_id, instance_id, name].map(String::as_str);
            let labels = Labels::new(OWN_LABELS.into_iter().zip(values));
            Instance {
                wanted: wanted(subscriptions, &client),
                client,
                version,
                get_ms: None,
                push_ms: None,
                is_terminating: false,
                error: ErrorCode::None,
                silent_since_ms: now_ms,
                received: Arc::new(Mutex::new(Received::new(labels))),
            }
        });
        if instance.version != version {
            instance.version = version;
            instance.wanted = wanted(subscriptions, &instance.client);
            (instance.get_ms, instance.push_ms) = (None, None);
        }
        self.by_silence.remove(&(instance.silent_since_ms, id));
        self.by_silence.insert((now_ms, id));
        instance.silent_since_ms = now_ms;
        instance
    }
}

impl Instance {
    fn is_interval_over(&self, now_ms: MonotonicMs) -> bool {
        let last = self.get_ms.max(self.push_ms);
        last.is_none_or(|last| now_ms - last >= i64::from(self.wanted.interval_ms))
    }
}

/// Combines the subscriptions that match a client.
fn wanted(subscriptions: &[Subscription], client: &Client) -> Wanted {
    let matching = || subscriptions.iter().filter(|it| it.matches(client));
    let mut metrics: Vec<String> = matching().flat_map(|it| it.metrics.clone()).collect();
    if metrics.iter().any(|prefix| prefix == ALL_METRICS) {
        metrics = vec![ALL_METRICS.to_owned()];
    }
    metrics.sort_unstable();
    metrics.dedup();
    let interval_ms = matching().map(|it| it.interval_ms).min().unwrap_or(INTERVAL_MS_DEFAULT);
    let interval_ms = interval_ms.min(INTERVAL_MS_DEFAULT);
    let identity = format!("{}|{interval_ms}|{}", metrics.join(","), client[0]);
    Wanted { subscription_id: crc32c(identity.as_bytes()).cast_signed(), metrics, interval_ms }
}

#[cfg(test)]
mod tests;
