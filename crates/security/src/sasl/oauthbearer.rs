//! OAUTHBEARER (RFC 7628): the client sends a signed token.
//!
//! Apache Kafka accepts unsigned tokens until a validator is configured, so every client may be every
//! user. Here [`Credentials::bearer`] refuses all tokens until there is a verifier.

use std::fmt;
use std::sync::Arc;

use super::{Credentials, Mechanism, SaslFailure, Step};
use crate::Principal;

/// The response to a wrong token. The client confirms it with one byte, and then gets the failure.
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

const SEPARATOR: char = '\x01';

/// The server's side.
pub(super) struct Server {
    credentials: Arc<dyn Credentials>,
    state: State,
}

enum State {
    ExpectsToken,
    /// The client got [`INVALID_TOKEN`]. The failure is complete when it confirms that.
    Refused(SaslFailure),
    Ended,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

impl Server {
    pub(super) fn new(credentials: Arc<dyn Credentials>) -> Self {
        Self { credentials, state: State::ExpectsToken }
    }

    pub(super) fn step(&mut self, message: &[u8], now_ms: i64) -> Result<Step, SaslFailure> {
        let refuse = |reason: &str| SaslFailure::hidden(Mechanism::OAuthBearer, reason);
        match std::mem::replace(&mut self.state, State::Ended) {
            State::ExpectsToken => {}
            State::Refused(failure) => return Err(failure),
            State::Ended => return Err(refuse("a message after the end of the exchange")),
        }
        let (authorization_id, token) =
            parse(message).ok_or_else(|| refuse("malformed client message"))?;
        match self.credentials.bearer(token, now_ms) {
            Ok(bearer) if authorization_id.is_none_or(|id| id == bearer.subject) => {
                Ok(Step::Done {
                    bytes: Vec::new(),
                    principal: Principal::user(&bearer.subject),
                    groups: bearer.groups,
                    lifetime_ms: Some(bearer.expires_at_ms - now_ms),
                    is_token: false,
                })
            }
            Ok(bearer) => {
                let text = "Authentication failed: Client requested an authorization id that is \
                            different from the token's principal name";
                Err(SaslFailure::open(text).of(&bearer.subject))
            }
            Err(invalid) => {
                let mut failure = SaslFailure::open(INVALID_TOKEN);
                failure.reason = invalid.to_string();
                self.state = State::Refused(failure);
                Ok(Step::Continue(INVALID_TOKEN.into()))
            }
        }
    }
}

/// Splits `n,[a=id],^Aauth=Bearer token^A[key=value^A…]^A` into id and token.
fn parse(message: &[u8]) -> Option<(Option<&str>, &str)> {
    let text = str::from_utf8(message).ok()?;
    let (id, pairs) = text.strip_prefix("n,")?.split_once(',')?;
    let id = if id.is_empty() { None } else { Some(id.strip_prefix("a=")?) };
    let pairs = pairs.strip_prefix(SEPARATOR)?.strip_suffix("\x01\x01")?;
    let auth = pairs.split(SEPARATOR).find_map(|pair| pair.strip_prefix("auth="))?;
    let (scheme, token) = auth.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((id, token.trim_start_matches(' ')))
}
