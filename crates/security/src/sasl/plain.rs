//! PLAIN (RFC 4616): the client sends `authorization id NUL user NUL password`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::server::OTHER_AUTHORIZATION_ID;
use super::{Credentials, SaslFailure, Step, is_same_secret};
use crate::jaas::JaasConfig;
use crate::{Groups, Principal};

/// The users of a PLAIN listener. The debug text contains no passwords.
#[derive(Clone, Default)]
pub struct PlainUsers(BTreeMap<String, String>);

impl PlainUsers {
    /// Whether this is the password of the user.
    #[must_use]
    pub fn is_password(&self, user: &str, password: &str) -> bool {
        let known = self.0.get(user);
        // An unknown user costs the same time as a wrong password.
        let is_same =
            is_same_secret(known.map_or("", String::as_str).as_bytes(), password.as_bytes());
        known.is_some() && is_same
    }
}

impl From<&JaasConfig> for PlainUsers {
    fn from(config: &JaasConfig) -> Self {
        let users = config.users().map(|(user, password)| (user.to_owned(), password.to_owned()));
        Self(users.collect())
    }
}

impl fmt::Debug for PlainUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The server's side.
pub(super) struct Server {
    credentials: Arc<dyn Credentials>,
    has_ended: bool,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("has_ended", &self.has_ended).finish_non_exhaustive()
    }
}

impl Server {
    pub(super) fn new(credentials: Arc<dyn Credentials>) -> Self {
        Self { credentials, has_ended: false }
    }

    pub(super) fn step(&mut self, message: &[u8]) -> Result<Step, SaslFailure> {
        if std::mem::replace(&mut self.has_ended, true) {
            return Err(SaslFailure::open("Authentication failed: unexpected SASL message"));
        }
        let parts: Vec<&[u8]> = message.splitn(4, |byte| *byte == 0).collect();
        let &[authorization_id, user, password] = &*parts else {
            return Err(SaslFailure::open(format!(
                "Invalid SASL/PLAIN response: expected 3 tokens, got {}",
                parts.len()
            )));
        };
        if user.is_empty() {
            return Err(SaslFailure::open("Authentication failed: username not specified"));
        }
        if password.is_empty() {
            return Err(SaslFailure::open("Authentication failed: password not specified"));
        }
        let wrong = || SaslFailure::open("Authentication failed: Invalid username or password");
        let (Ok(user), Ok(password)) = (str::from_utf8(user), str::from_utf8(password)) else {
            return Err(wrong());
        };
        if !self.credentials.is_password(user, password) {
            return Err(wrong().of(user));
        }
        if !authorization_id.is_empty() && authorization_id != user.as_bytes() {
            return Err(SaslFailure::open(OTHER_AUTHORIZATION_ID).of(user));
        }
        let principal = Principal::user(user);
        Ok(Step::Done {
            bytes: Vec::new(),
            principal,
            groups: Groups::default(),
            lifetime_ms: None,
            is_token: false,
        })
    }
}
