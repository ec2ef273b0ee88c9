//! The logins of the console. Each has a Kafka client with the account of the user. Passwords and
//! tokens stay in memory, and end with the session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kalda_client::{Client, ClientBuilder, Error, Producer, Token};
use kalda_env::{OsRng, Rng};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::ClusterLogin;
use crate::sign_on::Grant;

/// The maximum number of sessions. The least recently used one is dropped.
const SESSIONS_MAX: usize = 100;
/// How long a session lasts without a request.
const IDLE_MAX: Duration = Duration::from_secs(8 * 3600);
const USER_LEN_MAX: usize = 1000;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// What a user of the console is allowed to use.
#[derive(Clone, Debug)]
pub(crate) struct Account {
    /// The name; `None` is the anonymous user.
    pub(crate) user: Option<String>,
    /// For admin calls and short requests.
    pub(crate) client: Client,
    builder: ClientBuilder,
}

impl Account {
    fn new(user: Option<&str>, builder: ClientBuilder) -> Result<Self, Error> {
        Ok(Self { user: user.map(str::to_owned), client: builder.clone().build()?, builder })
    }

    /// A client for reading, with connections of its own, so that short requests never wait for its fetches.
    pub(crate) fn reading(&self) -> Result<Client, Error> {
        let builder = self.builder.clone().set("isolation.level", "read_committed");
        builder.set("fetch.max.bytes", "4194304").set("max.poll.records", "1000").build()
    }

    pub(crate) fn producer(&self) -> Result<Producer, Error> {
        // The default would wait two minutes for a partition without a leader.
        self.builder.clone().set("delivery.timeout.ms", "10000").build()?.producer()
    }
}

#[derive(Debug)]
struct Session {
    account: Account,
    /// After a single sign-on.
    grant: Option<Arc<Grant>>,
    /// [`ClusterLogin::password_changes`] before the latest login.
    password_changes: u64,
    used: Instant,
}

impl Drop for Session {
    /// A live tail has a client of its own, which must not renew the token of a user who has left.
    fn drop(&mut self) {
        self.grant.iter().for_each(|grant| grant.end());
    }
}

/// All sessions of the console.
#[derive(Debug)]
pub(crate) struct Sessions {
    pub(crate) target: ClusterLogin,
    by_token: Mutex<BTreeMap<String, Session>>,
    anonymous: Mutex<Option<Account>>,
}

impl Sessions {
    pub(crate) fn new(target: ClusterLogin) -> Self {
        Self { target, by_token: Mutex::default(), anonymous: Mutex::default() }
    }

    /// Whether users must log in.
    pub(crate) fn needs_login(&self) -> bool {
        self.target.needs_login
    }

    /// The account of a session; without a login the anonymous one. `None` if a login is needed.
    pub(crate) fn account(&self, token: Option<&str>) -> Option<Account> {
        if !self.needs_login() {
            let mut anonymous = self.anonymous.lock();
            if anonymous.is_none() {
                *anonymous = Account::new(None, self.builder()).ok();
            }
            return anonymous.clone();
        }
        let now = Instant::now();
        let mut sessions = self.by_token.lock();
        sessions.retain(|_, session| now - session.used < IDLE_MAX);
        let session = sessions.get_mut(token?)?;
        session.used = now;
        Some(session.account.clone())
    }

    /// Logs in with the first mechanism that accepts the password. Returns the token of the session.
    ///
    /// # Errors
    /// No mechanism accepts it, or the node cannot be reached.
    pub(crate) async fn log_in(&self, user: &str, password: &str) -> Result<String, Error> {
        if user.len().max(password.len()) > USER_LEN_MAX {
            return Err(Error::InvalidArgument("the name or the password is too long".to_owned()));
        }
        let mut failure = Error::InvalidArgument("this cluster has no passwords".to_owned());
        let changes = self.password_changes();
        for mechanism in &self.target.mechanisms {
            let account = Account::new(Some(user), self.builder_for(mechanism, user, password))?;
            match account.client.admin().nodes().await {
                Ok(_) => return Ok(self.add(account, None, changes)),
                Err(error) => failure = error,
            }
            if !failure.is_authentication() {
                break;
            }
        }
        Err(failure)
    }

    /// Logs in with the tokens of a provider. The brokers check them, and the console does not.
    ///
    /// # Errors
    /// They refuse the token, or cannot be reached.
    pub(crate) async fn sign_on(&self, user: &str, grant: Grant) -> Result<String, Error> {
        let grant = Arc::new(grant);
        let own = Arc::clone(&grant);
        let builder = self.builder().token_provider(move || {
            let grant = Arc::clone(&own);
            async move { Ok(Token::new(grant.token().await.ok_or("the login has ended")?)) }
        });
        let account = Account::new(Some(user), builder)?;
        account.client.admin().nodes().await?;
        Ok(self.add(account, Some(grant), 0))
    }

    /// The tokens of a session that began with a single sign-on.
    pub(crate) fn grant(&self, token: Option<&str>) -> Option<Arc<Grant>> {
        self.by_token.lock().get(token?)?.grant.clone()
    }

    /// Renews the provider's token if it is due, and ends the session if it has no valid one.
    pub(crate) async fn renew(&self, token: Option<&str>) {
        if let Some((token, grant)) = token.zip(self.grant(token))
            && grant.token().await.is_none()
        {
            self.log_out(token);
        }
    }

    /// Logs in again if any password has changed, and ends the session if that fails.
    ///
    /// # Errors
    /// The node cannot be reached, so the session must not be used yet.
    pub(crate) async fn confirm(&self, token: &str) -> Result<(), Error> {
        let changes = self.password_changes();
        let builder = match self.by_token.lock().get(token) {
            Some(session) if session.grant.is_none() && session.password_changes != changes => {
                session.account.builder.clone()
            }
            _ => return Ok(()),
        };
        match builder.build()?.admin().nodes().await {
            Err(error) if error.is_authentication() => self.log_out(token),
            Err(error) => return Err(error),
            Ok(_) => {
                self.by_token
                    .lock()
                    .entry(token.to_owned())
                    .and_modify(|session| session.password_changes = changes);
            }
        }
        Ok(())
    }

    pub(crate) fn password_changes(&self) -> u64 {
        self.target.password_changes.load(Ordering::Acquire)
    }

    fn add(&self, account: Account, grant: Option<Arc<Grant>>, password_changes: u64) -> String {
        let token = secret();
        let mut sessions = self.by_token.lock();
        if sessions.len() >= SESSIONS_MAX {
            let oldest = sessions.iter().min_by_key(|(_, session)| session.used);
            if let Some(oldest) = oldest.map(|(token, _)| token.clone()) {
                sessions.remove(&oldest);
            }
        }
        sessions.insert(
            token.clone(),
            Session { account, grant, password_changes, used: Instant::now() },
        );
        token
    }

    pub(crate) fn log_out(&self, token: &str) {
        self.by_token.lock().remove(token);
    }

    fn builder(&self) -> ClientBuilder {
        Client::builder(&self.target.bootstrap)
            .client_id("kalda-console")
            .set("default.api.timeout.ms", "10000")
            .set("request.timeout.ms", "8000")
            .properties(self.target.properties.clone())
            .memory(Arc::clone(&self.target.memory))
    }

    fn builder_for(&self, mechanism: &str, user: &str, password: &str) -> ClientBuilder {
        let module = if mechanism == "PLAIN" { PLAIN } else { SCRAM };
        let (user, password) = (escaped(user), escaped(password));
        let jaas = format!("{module} required username=\"{user}\" password=\"{password}\";");
        self.builder().set("sasl.mechanism", mechanism).set("sasl.jaas.config", &jaas)
    }
}

/// 256 random bits as a text.
pub(crate) fn secret() -> String {
    let mut random = [0; 32];
    OsRng.fill(&mut random);
    hex::encode(random)
}

/// A value within quotation marks in `sasl.jaas.config`.
fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"")
}
