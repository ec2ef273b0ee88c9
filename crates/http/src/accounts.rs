//! The Kafka clients of each user. Requests of one user share connections, producers and schemas.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{Client, ClientBuilder, Error};
use kalda_inspect::schemas::Schemas;
use tokio::time::{Instant, sleep_until};

use crate::jobs::Takers;
use crate::writing::Producers;
use crate::{Node, User};

/// The most accounts that are kept between requests. The least recently used one is dropped.
const ACCOUNTS_MAX: usize = 256;
/// How long an account is kept without a request.
const IDLE_MAX: Duration = Duration::from_secs(300);

const CLIENT: &[(&str, &str)] = &[
    ("client.id", "kalda-http"),
    ("default.api.timeout.ms", "15000"),
    ("enable.metrics.push", "false"),
];

/// What the requests of a user share.
pub(crate) struct Account {
    /// For short requests.
    pub(crate) client: Client,
    pub(crate) schemas: Arc<Schemas>,
    pub(crate) producers: Producers,
    pub(crate) takers: Takers,
    builder: ClientBuilder,
    used: Cell<Instant>,
}

impl Account {
    /// A client with connections of its own, so that short requests never wait for its fetches.
    pub(crate) fn another(&self, settings: &[(&str, &str)]) -> Result<Client, Error> {
        with(self.builder.clone(), settings).build()
    }
}

type ByUser = RefCell<BTreeMap<User, Rc<Account>>>;

/// The accounts of recent users.
#[derive(Default)]
pub(crate) struct Accounts(Rc<ByUser>);

impl Accounts {
    pub(crate) fn of(&self, user: &User, node: &dyn Node) -> Result<Rc<Account>, Error> {
        let mut all = self.0.borrow_mut();
        if let Some(account) = all.get(user) {
            account.used.set(Instant::now());
            return Ok(Rc::clone(account));
        }
        let builder = with(node.client(user), CLIENT);
        let client = builder.clone().build()?;
        let account = Rc::new(Account {
            schemas: Schemas::of_cluster(client.clone()).into(),
            producers: Producers::default(),
            takers: Takers::default(),
            used: Cell::new(Instant::now()),
            client,
            builder,
        });
        if all.is_empty() {
            tokio::task::spawn_local(drop_idle(Rc::downgrade(&self.0)));
        } else if all.len() >= ACCOUNTS_MAX {
            let oldest = all.values().map(|account| account.used.get()).min();
            all.retain(|_, account| Some(account.used.get()) != oldest);
        }
        all.insert(user.clone(), Rc::clone(&account));
        Ok(account)
    }
}

/// Ends with the last account, so that an idle node has no timer.
async fn drop_idle(accounts: Weak<ByUser>) {
    let oldest_kept = || {
        let accounts = accounts.upgrade()?;
        let mut all = accounts.borrow_mut();
        all.retain(|_, account| account.used.get().elapsed() < IDLE_MAX);
        all.values().map(|account| account.used.get()).min()
    };
    while let Some(used) = oldest_kept() {
        sleep_until(used + IDLE_MAX).await;
    }
}

fn with(builder: ClientBuilder, settings: &[(&str, &str)]) -> ClientBuilder {
    settings.iter().fold(builder, |builder, (key, value)| builder.set(key, value))
}
