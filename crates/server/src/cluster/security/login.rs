//! The login of a client on a listener with SASL (KIP-43, KIP-152, KIP-368).
//!
//! Before the login, a client can only send ApiVersions once, SaslHandshake and SaslAuthenticate.
//! After SaslHandshake v0, the messages of the exchange have no Kafka headers.

use std::sync::Arc;

use kalda_extensions::events::short;
use kalda_metadata::Image;
use kalda_model::{MonotonicMs, Offset};
use kalda_protocol::stored::metadata::{MetadataRecord, UserScramCredentialRecord};
use kalda_protocol::{ApiKey, ErrorCode};
use kalda_security::sasl::scram::token_of;
use kalda_security::sasl::{Mechanism, Nonce, SaslServer, Step};
use kalda_security::{Groups, Principal};
use parking_lot::Mutex;

use super::listener::Accounts;
use super::{Caller, ListenerSecurity};
use crate::cluster::Cluster;
use crate::node::Node;

/// A client may log in again only after this time, so that it cannot keep the broker busy with it.
const PAUSE_MS: i64 = 1000;

const LOGIN_REMEDY: &str =
    "Check sasl.mechanism and the credentials in the client. `kalda user list` shows the users.";

/// The login of one connection.
#[derive(Debug)]
pub(crate) struct Login {
    security: Arc<ListenerSecurity>,
    state: Mutex<State>,
}

#[derive(Debug)]
enum State {
    /// The client has not selected a mechanism.
    Begun {
        has_versions: bool,
    },
    Exchange(Exchange),
    Done(Session),
    /// The login failed. The connection closes after the response.
    Failed,
}

#[derive(Debug)]
struct Exchange {
    mechanism: Mechanism,
    server: SaslServer,
    has_headers: bool,
    /// Whether the SCRAM users come from the metadata, and not from `storage format`.
    has_metadata: bool,
    /// The session that the client renews.
    before: Option<Session>,
}

#[derive(Clone, Debug)]
struct Session {
    principal: Principal,
    mechanism: Mechanism,
    begun_ms: MonotonicMs,
    ends_ms: Option<MonotonicMs>,
    is_token: bool,
}

impl Session {
    /// Whether the session began with a SCRAM password that this metadata does not have.
    fn is_revoked(&self, image: &Image) -> bool {
        let Mechanism::Scram(scram) = self.mechanism else { return false };
        !self.is_token && image.scram_credential(&self.principal.name, scram.code()).is_none()
    }
}

/// The response to one message of an exchange.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) error: ErrorCode,
    pub(crate) message: Option<String>,
    pub(crate) bytes: Vec<u8>,
    /// 0 if the session has no end.
    pub(crate) session_lifetime_ms: i64,
    /// After the last message: the principal, its groups, and whether it used a delegation token.
    pub(crate) logged_in: Option<(Principal, Groups, bool)>,
}

impl Reply {
    fn challenge(bytes: Vec<u8>) -> Self {
        let error = ErrorCode::None;
        Self { error, message: None, bytes, session_lifetime_ms: 0, logged_in: None }
    }

    fn refused(error: ErrorCode, message: &str) -> Self {
        let message = Some(message.to_owned());
        Self { error, message, bytes: Vec::new(), session_lifetime_ms: 0, logged_in: None }
    }
}

impl Login {
    pub(crate) fn new(security: Arc<ListenerSecurity>) -> Self {
        Self { security, state: Mutex::new(State::Begun { has_versions: false }) }
    }

    pub(crate) fn security(&self) -> &ListenerSecurity {
        &self.security
    }

    /// Whether the client is logged in, perhaps with a session that has ended.
    pub(crate) fn is_done(&self) -> bool {
        matches!(&*self.state.lock(), State::Done(_))
    }

    /// Whether the user was removed after the login.
    pub(crate) fn is_revoked(&self, image: &Image) -> bool {
        matches!(&*self.state.lock(), State::Done(session) if session.is_revoked(image))
    }

    /// Whether the next message of the client has no header.
    pub(crate) fn expects_raw_bytes(&self) -> bool {
        matches!(&*self.state.lock(), State::Exchange(exchange) if !exchange.has_headers)
    }

    /// Whether the client may send this request now.
    pub(crate) fn admits(&self, api: ApiKey, now_ms: MonotonicMs) -> bool {
        let is_login = matches!(api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        match &mut *self.state.lock() {
            State::Begun { has_versions } if api == ApiKey::ApiVersions => {
                !std::mem::replace(has_versions, true)
            }
            State::Begun { .. } | State::Exchange(_) => is_login,
            State::Done(session) => is_login || session.ends_ms.is_none_or(|end| now_ms < end),
            State::Failed => false,
        }
    }

    /// Selects the mechanism. `has_headers` is false after SaslHandshake v0.
    pub(crate) fn select(
        &self,
        mechanism: &str,
        has_headers: bool,
        cluster: &Cluster,
    ) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        let before = match &*state {
            State::Begun { .. } => None,
            State::Done(session) => {
                let is_due = cluster.node.clock.monotonic_ms() - session.begun_ms >= PAUSE_MS;
                let can_renew = session.ends_ms.is_some() && is_due;
                // As in Kafka, a session keeps its mechanism.
                if !can_renew || session.mechanism.name() != mechanism {
                    return Err(ErrorCode::IllegalSaslState);
                }
                Some(session.clone())
            }
            State::Exchange(_) | State::Failed => {
                *state = State::Failed;
                return Err(ErrorCode::IllegalSaslState);
            }
        };
        let Some(enabled) = self.security.enabled(mechanism) else {
            *state = State::Failed;
            return Err(ErrorCode::UnsupportedSaslMechanism);
        };
        let image = cluster.node.image();
        let has_metadata = image.end_offset != Offset::ZERO;
        let first = if has_metadata { Vec::new() } else { first_users(&cluster.node) };
        let accounts = Accounts {
            security: Arc::clone(&self.security),
            tokens: Arc::clone(&cluster.tokens),
            image,
            first,
        };
        let mut nonce = Nonce::default();
        cluster.node.rng.fill(&mut nonce);
        let mechanism = enabled.mechanism;
        let server = SaslServer::new(mechanism, Arc::new(accounts), nonce);
        *state = State::Exchange(Exchange { mechanism, server, has_headers, has_metadata, before });
        Ok(())
    }

    /// Handles a message of the exchange. After SASL_AUTHENTICATION_FAILED the connection must close.
    pub(crate) async fn step(&self, bytes: &[u8], caller: &Caller, cluster: &Cluster) -> Reply {
        self.hash_token(bytes, cluster).await;
        let reply = self.step_now(bytes, caller, &cluster.node);
        if reply.error == ErrorCode::SaslAuthenticationFailed {
            // Slows down clients that try passwords.
            tokio::time::sleep(self.security.failure_delay).await;
        }
        reply
    }

    /// Hashes a delegation token on another thread before its first use.
    async fn hash_token(&self, bytes: &[u8], cluster: &Cluster) {
        let mechanism = match &*self.state.lock() {
            State::Exchange(Exchange { mechanism: Mechanism::Scram(scram), .. }) => *scram,
            _ => return,
        };
        let Some(id) = token_of(bytes) else { return };
        let (tokens, image) = (Arc::clone(&cluster.tokens), cluster.node.image());
        let secret = self.security.secret;
        let hash = move || drop(tokens.credential(&image, &id, mechanism, &secret));
        // If the thread fails, the next step hashes it.
        let _hashed = tokio::task::spawn_blocking(hash).await;
    }

    fn step_now(&self, bytes: &[u8], caller: &Caller, node: &Node) -> Reply {
        let mut state = self.state.lock();
        let exchange = match &mut *state {
            State::Exchange(exchange) => exchange,
            State::Done(_) => {
                return Reply::refused(
                    ErrorCode::IllegalSaslState,
                    "SaslAuthenticate request received after successful authentication",
                );
            }
            State::Begun { .. } | State::Failed => {
                let text = "SaslAuthenticate request received before SaslHandshake";
                return Reply::refused(ErrorCode::IllegalSaslState, text);
            }
        };
        let (bytes, principal, groups, lifetime_ms, is_token) = match exchange
            .server
            .step(bytes, node.clock.wall_ms().0)
        {
            Ok(Step::Continue(bytes)) => return Reply::challenge(bytes),
            Ok(Step::Done { bytes, principal, groups, lifetime_ms, is_token }) => {
                (bytes, principal, groups, lifetime_ms, is_token)
            }
            Err(failure) => {
                let user =
                    failure.user.map(|user| format!(" as {}", short(&user))).unwrap_or_default();
                let (listener, mechanism) = (&self.security.listener, exchange.mechanism.name());
                let text = format!(
                    "cannot log in to listener {listener}{user} with {mechanism}: {}",
                    failure.reason
                );
                node.note(caller.refusal(&format!("login{user}"), &text).advising(LOGIN_REMEDY));
                *state = State::Failed;
                return Reply::refused(ErrorCode::SaslAuthenticationFailed, &failure.message);
            }
        };
        if let Some(before) = &exchange.before
            && before.principal != principal
        {
            let text = format!(
                "Cannot change principals during re-authentication from {}.{}: {}",
                before.principal.kind, before.principal.name, principal.name
            );
            *state = State::Failed;
            return Reply::refused(ErrorCode::SaslAuthenticationFailed, &text);
        }
        let mechanism = exchange.mechanism;
        let enabled = self.security.enabled(mechanism.name());
        let session_ms_max = enabled.and_then(|enabled| enabled.session_ms_max);
        // A token can have expired within the allowed difference between the clocks.
        let lifetime_ms = session_ms_max.into_iter().chain(lifetime_ms).min().map(|ms| ms.max(0));
        let begun_ms = node.clock.monotonic_ms();
        let ends_ms = lifetime_ms.map(|ms| begun_ms + ms);
        let session_lifetime_ms = lifetime_ms.unwrap_or(0);
        let logged_in = Some((principal.clone(), groups, is_token));
        let session = Session { principal, mechanism, begun_ms, ends_ms, is_token };
        // The exchange knows the users of the moment when it began.
        if exchange.has_metadata && session.is_revoked(&node.image()) {
            *state = State::Failed;
            return Reply::refused(ErrorCode::SaslAuthenticationFailed, "The user was removed");
        }
        *state = State::Done(session);
        Reply { error: ErrorCode::None, message: None, bytes, session_lifetime_ms, logged_in }
    }
}

/// The users that `storage format` wrote. A damaged file has none; the quorum reports it.
fn first_users(node: &Node) -> Vec<UserScramCredentialRecord> {
    let records = kalda_raft::read_bootstrap(&*node.disk, &node.config.metadata_log_dir);
    let records = records.ok().flatten().unwrap_or_default().into_iter();
    let users = records.filter_map(|record| match record {
        MetadataRecord::UserScramCredential(user) => Some(user),
        _ => None,
    });
    users.collect()
}
