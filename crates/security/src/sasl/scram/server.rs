//! The server's side of SCRAM.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use super::credential::{ITERATIONS_MIN, ScramCredential, xor};
use super::message::{ClientFinal, ClientFirst, Malformed, ServerFirst};
use crate::sasl::server::OTHER_AUTHORIZATION_ID;
use crate::sasl::{
    Credentials, Mechanism, Nonce, SaslFailure, ScramMechanism, Step, is_same_secret,
};
use crate::{Groups, Principal};

/// The state of one exchange.
pub(in crate::sasl) struct Server {
    mechanism: ScramMechanism,
    credentials: Arc<dyn Credentials>,
    state: State,
}

enum State {
    ExpectsFirst(Nonce),
    ExpectsFinal(Box<Challenge>),
    Ended,
}

/// What the server remembers between the two messages of the client.
struct Challenge {
    account: Account,
    gs2_header: String,
    /// The client's nonce, then the server's.
    nonce: String,
    /// How much of `nonce` is the client's.
    client_nonce_len: usize,
    /// The first message of the client without its header, and the first message of the server.
    messages: String,
}

impl Challenge {
    /// Whether the last message of the client repeats the nonce. librdkafka before 2.6.1 puts its own
    /// nonce in front a second time. Anything else could be a recorded login (CVE-2024-56128).
    fn has_nonce(&self, repeated: &str) -> bool {
        let (client_nonce, _) = self.nonce.split_at(self.client_nonce_len);
        repeated == self.nonce || repeated.strip_prefix(client_nonce) == Some(&self.nonce)
    }
}

struct Account {
    user: String,
    principal: Principal,
    credential: ScramCredential,
    /// Whether the credential was made up, because the user does not exist.
    is_unknown: bool,
    /// The end of the life of a delegation token.
    expires_at_ms: Option<i64>,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

impl Server {
    pub(in crate::sasl) fn new(
        mechanism: ScramMechanism,
        credentials: Arc<dyn Credentials>,
        nonce: Nonce,
    ) -> Self {
        Self { mechanism, credentials, state: State::ExpectsFirst(nonce) }
    }

    pub(in crate::sasl) fn step(
        &mut self,
        message: &[u8],
        now_ms: i64,
    ) -> Result<Step, SaslFailure> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::ExpectsFirst(nonce) => self.on_first(message, nonce, now_ms),
            State::ExpectsFinal(challenge) => {
                let user = challenge.account.user.clone();
                self.on_final(message, *challenge, now_ms).map_err(|failure| failure.of(&user))
            }
            State::Ended => Err(self.refuse("a message after the end of the exchange")),
        }
    }

    fn on_first(&mut self, message: &[u8], nonce: Nonce, now: i64) -> Result<Step, SaslFailure> {
        let first = ClientFirst::parse(message).map_err(|malformed| self.malformed(malformed))?;
        if first.authorization_id.as_ref().is_some_and(|id| *id != first.user) {
            return Err(SaslFailure::open(OTHER_AUTHORIZATION_ID).of(&first.user));
        }
        let account = self.account(&first.user, first.is_token, now);
        let credential = &account.credential;
        if credential.iterations < ITERATIONS_MIN {
            return Err(self.refuse("the credential has too few iterations").of(&first.user));
        }
        let client_nonce_len = first.nonce.len();
        let nonce = format!("{}{}", first.nonce, URL_SAFE_NO_PAD.encode(nonce));
        let salt = credential.salt.to_vec();
        let iterations = credential.iterations;
        let response = ServerFirst { nonce: &nonce, salt, iterations }.to_string();
        let messages = format!("{},{response}", first.bare);
        let gs2_header = first.gs2_header.to_owned();
        let challenge = Challenge { account, gs2_header, nonce, client_nonce_len, messages };
        self.state = State::ExpectsFinal(Box::new(challenge));
        Ok(Step::Continue(response.into_bytes()))
    }

    fn on_final(&self, message: &[u8], sent: Challenge, now: i64) -> Result<Step, SaslFailure> {
        let last = ClientFinal::parse(message).map_err(|malformed| self.malformed(malformed))?;
        if !sent.has_nonce(last.nonce) {
            return Err(self.refuse("the client changed the nonce"));
        }
        // Java sends the short header even if its first message contained an authorization id.
        if last.channel_binding != sent.gs2_header.as_bytes() && last.channel_binding != b"n,," {
            return Err(self.refuse("the client changed the channel binding"));
        }
        let Account { user: _, principal, credential, is_unknown, expires_at_ms } = sent.account;
        let signed = [sent.messages.as_bytes(), b",", last.without_proof.as_bytes()];
        let signature = self.mechanism.hmac(&credential.stored_key, &signed);
        let client_key = xor(&last.proof, signature.as_ref())
            .ok_or_else(|| self.refuse("the proof has a wrong length"))?;
        let stored_key = self.mechanism.hash(&client_key);
        if !is_same_secret(stored_key.as_ref(), &credential.stored_key) {
            let reason =
                if is_unknown { "the user does not exist" } else { "the password is wrong" };
            return Err(self.refuse(reason));
        }
        let lifetime_ms = expires_at_ms.map(|end| end - now);
        if lifetime_ms.is_some_and(|rest| rest <= 0) {
            return Err(self.refuse("the delegation token expired"));
        }
        let proof = self.mechanism.hmac(&credential.server_key, &signed);
        let bytes = format!("v={}", STANDARD.encode(proof)).into_bytes();
        Ok(Step::Done {
            bytes,
            principal,
            groups: Groups::default(),
            lifetime_ms,
            is_token: lifetime_ms.is_some(),
        })
    }

    /// The account of a user or a delegation token. Unknown ones get a credential too, and fail only
    /// at their second message, so that clients cannot find out which users exist.
    fn account(&self, user: &str, is_token: bool, now: i64) -> Account {
        let mut account = Account {
            user: user.to_owned(),
            principal: Principal::user(user),
            credential: ScramCredential::unknown(self.mechanism, self.credentials.secret(), user),
            is_unknown: true,
            expires_at_ms: None,
        };
        if is_token {
            let token = self.credentials.token(user, self.mechanism);
            if let Some(token) = token.filter(|token| token.expires_at_ms > now) {
                account.is_unknown = false;
                account.principal = token.owner;
                account.credential = token.credential;
                account.expires_at_ms = Some(token.expires_at_ms);
            }
        } else if let Some(credential) = self.credentials.scram(user, self.mechanism) {
            account.is_unknown = false;
            account.credential = credential;
        }
        account
    }

    fn refuse(&self, reason: &str) -> SaslFailure {
        SaslFailure::hidden(Mechanism::Scram(self.mechanism), reason)
    }

    fn malformed(&self, malformed: Malformed) -> SaslFailure {
        self.refuse(&format!("malformed {}", malformed.0))
    }
}
