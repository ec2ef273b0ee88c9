//! Responses that take unusually long. The owner of the connection decides what that means.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kalda_protocol::ApiKey;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Connection;
use crate::bootstrap::HostPort;

/// Gets the address of a broker again and again while its response is late.
pub(super) struct OnLate(Box<dyn Fn(&HostPort) + Send + Sync>);

impl fmt::Debug for OnLate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnLate")
    }
}

/// While records are overdue, the owner hears of it at this interval, so that it finds a new leader soon.
pub(crate) const URGENT_INTERVAL: Duration = Duration::from_millis(150);
/// The times after which a request for records is overdue, and after which it is not urgent any more, because
/// the cluster would have replaced a dead leader by then.
pub(crate) const URGENT: Range<Duration> = Duration::from_millis(500)..Duration::from_secs(12);

/// After this time a response is late.
fn patience(api: ApiKey) -> Duration {
    match api {
        ApiKey::Produce => URGENT.start,
        // The broker waits for other members.
        ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup => Duration::from_secs(2),
        _ => Duration::from_secs(1),
    }
}

/// The time to the next report about a request that has `waited`, and that the broker may hold for `held`.
fn next_report(api: ApiKey, held: Duration, waited: Duration) -> Duration {
    let is_urgent = matches!(api, ApiKey::Produce | ApiKey::Fetch)
        && URGENT.contains(&waited.saturating_sub(held));
    match is_urgent {
        true => URGENT_INTERVAL,
        false if waited.is_zero() => patience(api),
        false => Duration::from_secs(2).min(patience(api) * 2),
    }
}

impl Connection {
    /// Reports all further responses that are late.
    pub(crate) fn report_lateness(&self, report: impl Fn(&HostPort) + Send + Sync + 'static) {
        self.on_late.get_or_init(|| OnLate(Box::new(report)));
    }

    /// The broker may have failed. If its next response is late, the connection closes.
    pub(crate) fn doubt(&self) {
        self.shared.state.lock().is_doubted = true;
        self.close_if_doubted_and_late();
    }

    /// Whether the broker may have failed since its last response.
    pub(crate) fn is_doubted(&self) -> bool {
        self.shared.state.lock().is_doubted
    }

    fn close_if_doubted_and_late(&self) {
        let state = self.shared.state.lock();
        let oldest = state.waiting.front().filter(|_| state.is_doubted);
        if oldest.is_some_and(|oldest| oldest.since.elapsed() >= patience(oldest.api)) {
            drop(state);
            self.shared.close("it does not respond, and the cluster has lost a broker".to_owned());
        }
    }

    /// Whether `request.timeout.ms` has passed for an earlier request whose caller has given up. Callers with a shorter
    /// deadline would otherwise never replace a dead connection.
    fn is_abandoned_request_overdue(&self) -> bool {
        let state = self.shared.state.lock();
        let oldest = state.waiting.front();
        oldest.is_some_and(|it| it.reply.is_closed() && it.since.elapsed() >= self.request_timeout)
    }

    /// Waits for a response. `None` after `request.timeout.ms`, an error if the connection has closed.
    pub(super) async fn await_reply(
        &self,
        api: ApiKey,
        held: Duration,
        mut reply: oneshot::Receiver<Bytes>,
    ) -> Option<Result<Bytes, oneshot::error::RecvError>> {
        let mut left = self.request_timeout;
        while let Some(OnLate(report)) = self.on_late.get() {
            let pause = next_report(api, held, self.request_timeout - left);
            if left <= pause {
                break;
            }
            if let Ok(reply) = timeout(pause, &mut reply).await {
                return Some(reply);
            }
            if self.is_abandoned_request_overdue() {
                return None;
            }
            left -= pause;
            self.close_if_doubted_and_late();
            report(&self.peer);
        }
        timeout(left, reply).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_frequent_only_while_records_are_overdue() {
        let ms = Duration::from_millis;
        for (api, held, waited, pause) in [
            (ApiKey::Produce, 0, 0, 500),
            (ApiKey::Produce, 0, 500, 150),
            (ApiKey::Produce, 0, 12_000, 1_000),
            (ApiKey::Fetch, 500, 0, 1_000),
            (ApiKey::Fetch, 500, 1_000, 150),
            (ApiKey::Fetch, 20_000, 1_000, 2_000),
            (ApiKey::Metadata, 0, 1_000, 2_000),
        ] {
            assert_eq!(next_report(api, ms(held), ms(waited)), ms(pause), "{api} after {waited}");
        }
    }
}
