//! The OAuth tokens of the catalog of the tables: `kalda-catalog.USER.END.SIGNATURE`.
//!
//! The key of the signature comes from the user's credentials. So every broker that knows the user accepts the token, and a
//! new password ends it. A guess of the password from a token takes as much work as from a recorded SCRAM login. With
//! `delegation.token.secret.key`, it also needs that key.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use bytes::Bytes;
use kalda_security::sasl::Credentials as _;
use kalda_security::sasl::ScramMechanism::{Sha256, Sha512};
use kalda_security::sasl::scram::{ITERATIONS_DEFAULT, ScramCredential, is_token_hmac, token_hmac};
use kalda_security::{Groups, Principal};

use super::listener::Accounts;
use super::{ListenerSecurity, LoggedIn};
use crate::cluster::Cluster;

const PREFIX: &str = "kalda-catalog.";

/// Issues and checks the tokens for the users of a listener.
pub(crate) struct CatalogTokens {
    security: Arc<ListenerSecurity>,
    /// The hashed passwords of PLAIN, by user. They change only with a restart.
    hashed: RefCell<BTreeMap<String, Bytes>>,
}

impl CatalogTokens {
    /// A working day, for readers that do not renew their tokens.
    pub(crate) const LIFETIME_S: i64 = 12 * 3600;

    pub(crate) fn new(security: Arc<ListenerSecurity>) -> Self {
        Self { security, hashed: RefCell::default() }
    }

    /// The token in the header `Authorization`, if it is of this kind.
    pub(crate) fn find(header: &str) -> Option<&str> {
        header.strip_prefix("Bearer ").filter(|it| it.starts_with(PREFIX))
    }

    /// `None` if the user has no password.
    pub(crate) async fn issue(&self, user: &str, cluster: &Cluster) -> Option<String> {
        Some(sign(user, &self.key(user, cluster).await?, now_s(cluster)))
    }

    /// # Errors
    /// The reason, for the log only.
    pub(crate) async fn check(&self, token: &str, cluster: &Cluster) -> Result<LoggedIn, String> {
        let user =
            token.split('.').nth(1).and_then(|it| String::from_utf8(BASE64.decode(it).ok()?).ok());
        let user = user.ok_or("the token is malformed")?;
        if !self.key(&user, cluster).await.is_some_and(|key| is_valid(token, &key, now_s(cluster)))
        {
            return Err(format!("the token of {user} has expired, or is for another password"));
        }
        Ok(LoggedIn {
            principal: Principal::user(&user),
            groups: Groups::default(),
            lifetime: None,
        })
    }

    async fn key(&self, user: &str, cluster: &Cluster) -> Option<Vec<u8>> {
        let accounts = Accounts {
            security: Arc::clone(&self.security),
            tokens: Arc::clone(&cluster.tokens),
            image: cluster.node.image(),
            first: Vec::new(),
        };
        let scram = [Sha256, Sha512].into_iter().filter_map(|it| accounts.scram(user, it));
        let mut key = Vec::from_iter(scram.flat_map(|it| it.server_key));
        if let Some(password) = accounts.plain_password(user) {
            key.extend(self.hash(user, password).await?);
        }
        let shared = cluster.tokens.key().unwrap_or_default();
        (!key.is_empty()).then(|| [&key, shared.as_bytes()].concat())
    }

    async fn hash(&self, user: &str, password: &str) -> Option<Bytes> {
        if let Some(known) = self.hashed.borrow().get(user) {
            return Some(known.clone());
        }
        let (password, salt) = (password.to_owned(), format!("{PREFIX}{user}"));
        let hash =
            move || ScramCredential::from_password(Sha512, &password, salt, ITERATIONS_DEFAULT);
        let key = tokio::task::spawn_blocking(hash).await.ok()?.server_key;
        self.hashed.borrow_mut().insert(user.to_owned(), key.clone());
        Some(key)
    }
}

fn now_s(cluster: &Cluster) -> i64 {
    cluster.node.clock.wall_ms().0 / 1000
}

fn sign(user: &str, key: &[u8], now_s: i64) -> String {
    let claims = format!("{PREFIX}{}.{}", BASE64.encode(user), now_s + CatalogTokens::LIFETIME_S);
    format!("{claims}.{}", BASE64.encode(token_hmac(key, &claims)))
}

fn is_valid(token: &str, key: &[u8], now_s: i64) -> bool {
    let (claims, signature) = token.rsplit_once('.').unwrap_or_default();
    let end_s = claims.rsplit('.').next().and_then(|it| it.parse().ok());
    end_s > Some(now_s) && BASE64.decode(signature).is_ok_and(|it| is_token_hmac(key, claims, &it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_ends_with_its_time_or_its_key() {
        let (token, end_s) = (sign("anna", b"key", 0), CatalogTokens::LIFETIME_S);
        assert!(is_valid(&token, b"key", end_s - 1));
        assert!(!is_valid(&token, b"key", end_s) && !is_valid(&token, b"other", 0));
        assert!(!is_valid(&token.replace(&end_s.to_string(), "99999"), b"key", 0));
    }
}
