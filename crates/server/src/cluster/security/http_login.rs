//! Checks the header `Authorization` against the accounts of a Kafka listener: `Basic` (RFC 7617) for
//! users of PLAIN and SCRAM, `Bearer` (RFC 6750) for OAUTHBEARER.
//!
//! Each request is checked against the current metadata, so a changed password counts at once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kalda_security::sasl::scram::{ITERATIONS_DEFAULT, ScramCredential, token_hmac};
use kalda_security::sasl::{Credentials as _, Mechanism, ScramMechanism};
use kalda_security::{Groups, Principal};
use tokio::sync::Semaphore;

use super::ListenerSecurity;
use super::listener::Accounts;
use crate::cluster::Cluster;

/// With more verified passwords, all are forgotten.
const VERIFIED_MAX: usize = 10_000;

/// A user whose header is right.
pub(crate) struct LoggedIn {
    pub(crate) principal: Principal,
    pub(crate) groups: Groups,
    /// How long a stream may go on: until the token expires, or for `connections.max.reauth.ms`.
    pub(crate) lifetime: Option<Duration>,
}

/// The logins of the HTTP ports.
pub(crate) struct HttpLogins {
    security: Arc<ListenerSecurity>,
    /// The credential that a password has matched, by a keyed hash of name and password. SCRAM's own hash
    /// takes milliseconds, which is too much for each request.
    verified: RefCell<BTreeMap<Bytes, ScramCredential>>,
    /// Wrong passwords occupy one core at most.
    hashing: Arc<Semaphore>,
}

impl HttpLogins {
    pub(crate) fn new(security: Arc<ListenerSecurity>) -> Self {
        Self { security, verified: RefCell::default(), hashing: Arc::new(Semaphore::new(1)) }
    }

    /// The values of `WWW-Authenticate`.
    pub(crate) fn challenges(&self) -> Vec<&'static str> {
        let challenge = |mechanism| match mechanism {
            Mechanism::OAuthBearer => "Bearer realm=\"kalda\"",
            Mechanism::Plain | Mechanism::Scram(_) => "Basic realm=\"kalda\", charset=\"UTF-8\"",
        };
        let mut all: Vec<_> =
            self.security.mechanisms.iter().map(|it| challenge(it.mechanism)).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// # Errors
    /// The reason, for the log only.
    pub(crate) async fn check(&self, header: &str, cluster: &Cluster) -> Result<LoggedIn, String> {
        let accounts = Accounts {
            security: Arc::clone(&self.security),
            tokens: Arc::clone(&cluster.tokens),
            image: cluster.node.image(),
            first: Vec::new(),
        };
        let (scheme, value) = header.split_once(' ').unwrap_or_default();
        let (user, groups, mechanism, left_ms) = if scheme.eq_ignore_ascii_case("bearer") {
            let now_ms = cluster.node.clock.wall_ms().0;
            let token = accounts.bearer(value.trim(), now_ms).map_err(|why| why.to_string())?;
            (
                token.subject,
                token.groups,
                Mechanism::OAuthBearer,
                Some(token.expires_at_ms - now_ms),
            )
        } else {
            let pair =
                STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"));
            let pair = pair.and_then(|pair| String::from_utf8(pair).ok()).unwrap_or_default();
            let (user, password) = pair.split_once(':').ok_or("the header is malformed")?;
            let mechanism = self.mechanism_of(&accounts, user, password).await;
            (
                user.to_owned(),
                Groups::default(),
                mechanism.ok_or_else(|| format!("wrong password for {user}"))?,
                None,
            )
        };
        let session_ms_max =
            self.security.enabled(mechanism.name()).and_then(|it| it.session_ms_max);
        let lifetime_ms = left_ms.into_iter().chain(session_ms_max).min();
        let lifetime = lifetime_ms.map(|ms| Duration::from_millis(ms.max(0).unsigned_abs()));
        Ok(LoggedIn { principal: Principal::user(&user), groups, lifetime })
    }

    /// The mechanism for which the user has this password.
    async fn mechanism_of(
        &self,
        accounts: &Accounts,
        user: &str,
        password: &str,
    ) -> Option<Mechanism> {
        if accounts.is_password(user, password) {
            return Some(Mechanism::Plain);
        }
        let enabled = self.security.mechanisms.iter().filter_map(|it| match it.mechanism {
            Mechanism::Scram(scram) => Some((scram, accounts.scram(user, scram))),
            Mechanism::Plain | Mechanism::OAuthBearer => None,
        });
        let key = token_hmac(&self.security.secret, &format!("{user}:{password}"));
        if let Some(verified) = self.verified.borrow().get(&key)
            && let Some((scram, _)) = enabled.clone().find(|(_, it)| it.as_ref() == Some(verified))
        {
            return Some(Mechanism::Scram(scram));
        }
        for (scram, stored) in enabled {
            let hashed = self.hash(scram, password, stored.as_ref()).await?;
            if stored.as_ref() == Some(&hashed) {
                let mut verified = self.verified.borrow_mut();
                if verified.len() >= VERIFIED_MAX {
                    verified.clear();
                }
                verified.insert(key, hashed);
                return Some(Mechanism::Scram(scram));
            }
        }
        None
    }

    /// Also hashes for an unknown user, so that the time does not tell who exists.
    async fn hash(
        &self,
        scram: ScramMechanism,
        password: &str,
        like: Option<&ScramCredential>,
    ) -> Option<ScramCredential> {
        let (salt, iterations) =
            like.map_or((Bytes::new(), ITERATIONS_DEFAULT), |it| (it.salt.clone(), it.iterations));
        let (password, turn) =
            (password.to_owned(), Arc::clone(&self.hashing).acquire_owned().await);
        let hash = move || {
            let _turn = turn;
            ScramCredential::from_password(scram, &password, salt, iterations)
        };
        tokio::task::spawn_blocking(hash).await.ok()
    }
}
