//! Tokens for OAUTHBEARER that the application supplies, for example from the identity service of a cloud.
//!
//! A login gets one here. A token is held for most of its life, so that the connections of a client share it.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use kalda_security::sasl::ClientCredentials;
use tokio::sync::Mutex;

/// What the application's function returns.
type Provided = std::result::Result<Token, Box<dyn std::error::Error + Send + Sync>>;
type Providing = Pin<Box<dyn Future<Output = Provided> + Send>>;

/// A token with which a client logs in. Its debug text does not contain the token.
/// [`ClientBuilder::token_provider`](crate::ClientBuilder::token_provider) has an example.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    text: String,
    expires_at_ms: Option<i64>,
    extensions: Vec<(String, String)>,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("expires_at_ms", &self.expires_at_ms).finish_non_exhaustive()
    }
}

impl Token {
    /// A token for one connection.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), expires_at_ms: None, extensions: Vec::new() }
    }

    /// Sets the end of the token's validity, in milliseconds since 1970. Connections use the same token
    /// until four fifths of the time until then have passed.
    #[must_use]
    pub fn expires_at_ms(mut self, expires_at_ms: i64) -> Self {
        self.expires_at_ms = Some(expires_at_ms);
        self
    }

    /// Adds a SASL extension (KIP-342), such as `logicalCluster` for Confluent Cloud.
    #[must_use]
    pub fn extension(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.extensions.push((name.into(), value.into()));
        self
    }

    /// The token and its extensions, as the message of a login contains them (RFC 7628).
    fn message(&self) -> std::result::Result<String, String> {
        let text = self.text.trim();
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the token is empty or has characters that no token has".to_owned());
        }
        let mut message = text.to_owned();
        for (name, value) in &self.extensions {
            let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
            let is_value = value.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t'));
            if !is_name || name == "auth" || !is_value {
                return Err(format!("the SASL extension {name:?} is invalid"));
            }
            message.push_str(&format!("\x01{name}={value}"));
        }
        Ok(message)
    }
}

/// The application's function, and the token that it returned last.
#[derive(Clone)]
pub(crate) struct Tokens(Arc<Source>);

struct Source {
    provide: Box<dyn Fn() -> Providing + Send + Sync>,
    held: Mutex<Option<Held>>,
}

struct Held {
    token: Token,
    renew_at_ms: i64,
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

impl PartialEq for Tokens {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Tokens {
    pub(crate) fn new<F>(provide: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Provided> + Send + 'static,
    {
        let provide = Box::new(move || -> Providing { Box::pin(provide()) });
        Self(Arc::new(Source { provide, held: Mutex::new(None) }))
    }

    /// The credentials for a login now. `now_ms` is the wall clock.
    pub(crate) async fn credentials(
        &self,
        now_ms: i64,
    ) -> std::result::Result<ClientCredentials, String> {
        let mut held = self.0.held.lock().await;
        if let Some(Held { token, .. }) = held.as_ref().filter(|held| now_ms < held.renew_at_ms) {
            return Ok(ClientCredentials::Bearer { token: token.message()? });
        }
        let token = (self.0.provide)().await.map_err(|error| error.to_string())?;
        let message = token.message()?;
        *held = token.expires_at_ms.map(|expires_at_ms| {
            let left_ms = expires_at_ms.saturating_sub(now_ms);
            Held { token, renew_at_ms: now_ms.saturating_add(left_ms / 5 * 4) }
        });
        Ok(ClientCredentials::Bearer { token: message })
    }

    /// The broker has refused the last token.
    pub(super) async fn forget(&self) {
        *self.0.held.lock().await = None;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn connections_share_a_token_for_most_of_its_life() {
        let calls = Arc::new(AtomicU32::new(0));
        let tokens = Tokens::new(move || {
            let number = calls.fetch_add(1, Ordering::Relaxed);
            async move { Ok(Token::new(format!("t{number}")).expires_at_ms(1000)) }
        });
        for (now_ms, expected) in [(0, "t0"), (799, "t0"), (800, "t1"), (1000, "t2"), (1001, "t3")]
        {
            let token = expected.to_owned();
            assert_eq!(tokens.credentials(now_ms).await, Ok(ClientCredentials::Bearer { token }));
        }
    }

    #[test]
    fn a_token_cannot_add_fields_to_the_message() {
        let extended = Token::new("abc\n").extension("logicalCluster", "lkc-1");
        assert_eq!(extended.message().as_deref(), Ok("abc\x01logicalCluster=lkc-1"));
        assert!(!format!("{extended:?}").contains("abc"));
        for invalid in [
            Token::new(""),
            Token::new("a\x01b=c"),
            Token::new("a").extension("auth", "b"),
            Token::new("a").extension("b", "c\x01"),
        ] {
            assert!(invalid.message().is_err());
        }
    }
}
