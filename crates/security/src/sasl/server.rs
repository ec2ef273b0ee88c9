//! The server's side of all mechanisms, and the accounts that it needs.

use std::sync::Arc;

use super::jwt::{Bearer, InvalidToken};
use super::scram::ScramCredential;
use super::{Mechanism, Nonce, SaslFailure, ScramMechanism, oauthbearer, plain, scram};
use crate::{Groups, Principal};

/// The accounts of a listener. A method that a listener does not need keeps its default, which
/// knows no account.
pub trait Credentials: Send + Sync {
    /// Whether this is the password of a user of PLAIN. Must take the same time for every wrong
    /// password; [`PlainUsers`] does.
    fn is_password(&self, user: &str, password: &str) -> bool {
        let _ = (user, password);
        false
    }

    /// The SCRAM credential of a user.
    fn scram(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let _ = (user, mechanism);
        None
    }

    /// The delegation token with this id (KIP-48).
    fn token(&self, id: &str, mechanism: ScramMechanism) -> Option<TokenCredential> {
        let _ = (id, mechanism);
        None
    }

    /// Checks an OAUTHBEARER token, usually with a [`jwt::Verifier`].
    ///
    /// # Errors
    /// The token is not valid. The client learns nothing else.
    fn bearer(&self, token: &str, now_ms: i64) -> Result<Bearer, InvalidToken> {
        let _ = (token, now_ms);
        Err(InvalidToken::NoVerifier)
    }

    /// A secret of the cluster. It determines the salts that clients get for unknown SCRAM users, so
    /// that they look like known ones, and the same after a restart and at another broker.
    fn secret(&self) -> &[u8];
}

/// A delegation token as a credential for SCRAM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenCredential {
    /// See [`scram::token_password`].
    pub credential: ScramCredential,
    /// The principal that the client gets.
    pub owner: Principal,
    /// The end of the token's life, in milliseconds since 1970.
    pub expires_at_ms: i64,
}

/// The result of one message of the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Send these bytes; the exchange continues.
    Continue(Vec<u8>),
    /// Send these bytes; the client is authenticated.
    Done {
        /// The last bytes of the server, often none.
        bytes: Vec<u8>,
        /// Who the client is.
        principal: Principal,
        /// The groups that its signed token names.
        groups: Groups,
        /// The rest of the life of the client's token. The session ends with it (KIP-368).
        lifetime_ms: Option<i64>,
        /// Whether the client used a delegation token. Such a client cannot create tokens.
        is_token: bool,
    },
}

impl SaslFailure {
    /// A failure whose cause only the server's log gets.
    pub(crate) fn hidden(mechanism: Mechanism, reason: impl Into<String>) -> Self {
        let message = format!(
            "Authentication failed during authentication due to invalid credentials with SASL \
             mechanism {mechanism}"
        );
        Self { message, reason: reason.into(), user: None }
    }

    pub(crate) fn of(self, user: &str) -> Self {
        Self { user: Some(user.to_owned()), ..self }
    }
}

/// The server's side of one exchange.
#[derive(Debug)]
pub struct SaslServer(State);

#[derive(Debug)]
enum State {
    Plain(plain::Server),
    Scram(scram::Server),
    OAuthBearer(oauthbearer::Server),
}

impl SaslServer {
    /// Starts an exchange.
    #[must_use]
    pub fn new(mechanism: Mechanism, credentials: Arc<dyn Credentials>, nonce: Nonce) -> Self {
        Self(match mechanism {
            Mechanism::Plain => State::Plain(plain::Server::new(credentials)),
            Mechanism::Scram(scram) => State::Scram(scram::Server::new(scram, credentials, nonce)),
            Mechanism::OAuthBearer => State::OAuthBearer(oauthbearer::Server::new(credentials)),
        })
    }

    /// Handles the next message of the client. `now_ms` is the wall clock in milliseconds.
    ///
    /// # Errors
    /// The client is not authenticated. The exchange cannot continue.
    pub fn step(&mut self, client_bytes: &[u8], now_ms: i64) -> Result<Step, SaslFailure> {
        match &mut self.0 {
            State::Plain(server) => server.step(client_bytes),
            State::Scram(server) => server.step(client_bytes, now_ms),
            State::OAuthBearer(server) => server.step(client_bytes, now_ms),
        }
    }
}

pub(super) const OTHER_AUTHORIZATION_ID: &str =
    "Authentication failed: Client requested an authorization id that is different from username";
