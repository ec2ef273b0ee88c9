//! Responses that take unusually long. The owner of the connection decides what that means.

use std::fmt;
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

/// After this time a response is late.
fn patience(api: ApiKey) -> Duration {
    match api {
        // The broker waits for records or for other members.
        ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup => {
            Duration::from_secs(2)
        }
        _ => Duration::from_secs(1),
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

    fn close_if_doubted_and_late(&self) {
        let state = self.shared.state.lock();
        let oldest = state.waiting.front().filter(|_| state.is_doubted);
        if oldest.is_some_and(|oldest| oldest.since.elapsed() >= patience(oldest.api)) {
            drop(state);
            self.shared.close("it does not respond, and the cluster has lost a broker".to_owned());
        }
    }

    /// Waits for a response. `None` after `request.timeout.ms`, an error if the connection has closed.
    pub(super) async fn await_reply(
        &self,
        api: ApiKey,
        mut reply: oneshot::Receiver<Bytes>,
    ) -> Option<Result<Bytes, oneshot::error::RecvError>> {
        let mut left = self.request_timeout;
        while let Some(OnLate(report)) = self.on_late.get().filter(|_| left > patience(api)) {
            if let Ok(reply) = timeout(patience(api), &mut reply).await {
                return Some(reply);
            }
            left -= patience(api);
            self.close_if_doubted_and_late();
            report(&self.peer);
        }
        timeout(left, reply).await.ok()
    }
}
