//! The consumer sessions of this node. A session belongs to the principal that created it, serves one
//! request at a time, and ends when it is idle.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::Principal;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use super::session::Session;
use crate::call::Call;
use crate::failure::{Failure, code};

/// The owner, the group and the name.
type Key = (Principal, String, String);

struct Entry {
    session: Arc<Mutex<Session>>,
    expiry: AbortHandle,
}

#[derive(Clone, Default)]
pub(crate) struct Sessions(Rc<RefCell<BTreeMap<Key, Entry>>>);

impl Sessions {
    #[expect(clippy::arc_with_non_send_sync, reason = "tokio has owned guards only for Arc")]
    pub(super) fn add(&self, call: &Call<'_>, name: &str, session: Session) -> Result<(), Failure> {
        let (key, settings) = (key(call, name), call.api.settings);
        let mut all = self.0.borrow_mut();
        if all.contains_key(&key) {
            let why = "Consumer with specified consumer ID already exists in the specified consumer group.";
            return Err(Failure::new(code::SESSION_EXISTS, why));
        }
        if all.len() >= settings.sessions_max {
            return Err(Failure::new(code::TOO_MANY, "http.max.consumers is reached."));
        }
        let session = Arc::new(Mutex::new(session));
        let expire =
            self.clone().expire(key.clone(), Arc::clone(&session), settings.session_idle_max);
        all.insert(key, Entry { session, expiry: tokio::task::spawn_local(expire).abort_handle() });
        Ok(())
    }

    /// The session of the path, after its earlier requests.
    pub(super) async fn lock(&self, call: &Call<'_>) -> Result<OwnedMutexGuard<Session>, Failure> {
        let key = key(call, call.name("instance"));
        let find = || self.0.borrow().get(&key).map(|entry| Arc::clone(&entry.session));
        let session = find().ok_or_else(missing)?;
        let mut locked = Arc::clone(&session).lock_owned().await;
        // An earlier request may have deleted it.
        find().filter(|now| Arc::ptr_eq(now, &session)).ok_or_else(missing)?;
        // Its clients have the address of the first request, and ACLs can name hosts.
        locked.check_address(call)?;
        locked.used = Instant::now();
        Ok(locked)
    }

    pub(super) async fn remove(&self, call: &Call<'_>) -> Result<(), Failure> {
        let mut session = self.lock(call).await?;
        if let Some(entry) = self.0.borrow_mut().remove(&key(call, call.name("instance"))) {
            entry.expiry.abort();
        }
        session.leave().await
    }

    async fn expire(self, key: Key, session: Arc<Mutex<Session>>, idle_max: Duration) {
        let mut idle = loop {
            let locked = session.lock().await;
            let due = locked.used + idle_max;
            if Instant::now() >= due {
                break locked;
            }
            drop(locked);
            sleep_until(due).await;
        };
        self.0.borrow_mut().remove(&key);
        if let Err(Failure { message, .. }) = idle.leave().await {
            tracing::warn!("an idle HTTP consumer of group {:?} did not commit: {message}", key.1);
        }
    }
}

fn key(call: &Call<'_>, name: &str) -> Key {
    (call.sender.user.principal.clone(), call.name("group").to_owned(), name.to_owned())
}

fn missing() -> Failure {
    Failure::new(code::NO_SESSION, "Consumer instance not found.")
}
