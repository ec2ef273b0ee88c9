//! Signed tokens (RFC 7519) and the keys that verify them (RFC 7517).
//!
//! The rules are those of Kafka 4.4: a signature by a known key, the expected issuer and audience, a
//! subject, and times. Unsigned tokens and shared secrets (`HS256`) are never accepted.

mod claim;
mod keys;
#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

pub use claim::Claim;
pub use keys::{InvalidKeySet, KeySet};

use crate::Groups;

/// The default of `sasl.oauthbearer.clock.skew.seconds`, in milliseconds.
pub const CLOCK_SKEW_MS_DEFAULT: i64 = 30_000;

/// The settings for the groups of a user.
pub(super) const GROUPS_CLAIM: &str = "sasl.oauthbearer.groups.claim.name";
pub(super) const GROUPS_DELIMITER: &str = "sasl.oauthbearer.groups.claim.delimiter";

/// A longer key id costs more memory and log than any issuer needs.
const KEY_ID_LEN_MAX: usize = 1000;

/// What a valid token says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bearer {
    /// The user name.
    pub subject: String,
    /// The groups of the user.
    pub groups: Groups,
    /// The end of the token's life, in milliseconds since 1970.
    pub expires_at_ms: i64,
}

/// Why a token is not valid. For the server's log only; the texts contain no part of the token
/// except the key id.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidToken {
    /// The listener has no verifier.
    #[error("no keys are configured that could verify a token")]
    NoVerifier,
    /// Not three base64 parts with JSON.
    #[error("the token is malformed")]
    Malformed,
    /// `none`, a shared secret, or an algorithm that does not fit the key.
    #[error("the token's algorithm is not accepted")]
    Algorithm,
    /// The key set may be outdated. Load it again, but not for each such token.
    #[error("the token was signed with the unknown key {0}")]
    UnknownKey(String),
    /// The signature was not made with the key.
    #[error("the token's signature is wrong")]
    Signature,
    /// The token is too old, or not valid yet.
    #[error("the token is expired or not valid yet")]
    Time,
    /// The claim is missing or has another value.
    #[error("the token's claim {0} is missing or wrong")]
    Claim(String),
}

/// What a token must contain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rules {
    /// `sasl.oauthbearer.expected.issuer`. `None` accepts every issuer.
    pub issuer: Option<String>,
    /// `sasl.oauthbearer.expected.audience`: the token must name one of them. Empty accepts every
    /// audience.
    pub audiences: Vec<String>,
    /// The claims with the user name, each with a prefix for it. The first that the token has counts.
    pub subject_claims: Vec<(Claim, String)>,
    /// The claim with the groups, and what separates them if it is one text.
    pub groups_claim: Option<(Claim, String)>,
    /// Whether the token must say when it was issued.
    pub needs_issue_time: bool,
    /// Whether the token must call itself `Bearer`, as the access tokens of Keycloak do.
    pub needs_bearer_type: bool,
    /// `sasl.oauthbearer.clock.skew.seconds`, in milliseconds.
    pub clock_skew_ms: i64,
}

/// A setting of OAUTHBEARER is missing or wrong.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidRules {
    /// Without it, tokens for other services would be accepted (CVE-2026-110952).
    #[error("{0} must be set. To accept tokens without this check, set {1}=true.")]
    Missing(&'static str, &'static str),
    /// Not a number of seconds.
    #[error("{0} is not a valid number")]
    Number(&'static str),
    /// More of JSONPath than [`Claim::parse`] knows.
    #[error("{0} must be the name of a claim, or a path such as $.realm_access.roles")]
    Path(&'static str),
}

impl Rules {
    /// Reads the settings `sasl.oauthbearer.*` of a listener.
    ///
    /// # Errors
    /// The expected issuer or audience is missing, and not declared unnecessary.
    pub fn from_settings(setting: impl Fn(&str) -> Option<String>) -> Result<Self, InvalidRules> {
        let required = |name, allow| match setting(name).filter(|value| !value.trim().is_empty()) {
            Some(value) => Ok(Some(value)),
            None if setting(allow).is_some_and(|value| value.eq_ignore_ascii_case("true")) => {
                Ok(None)
            }
            None => Err(InvalidRules::Missing(name, allow)),
        };
        let issuer = required(
            "sasl.oauthbearer.expected.issuer",
            "sasl.oauthbearer.allow.unverified.issuer",
        )?;
        let audiences = required(
            "sasl.oauthbearer.expected.audience",
            "sasl.oauthbearer.allow.unverified.audience",
        )?;
        let audiences = audiences.iter().flat_map(|list| list.split(','));
        let skew = "sasl.oauthbearer.clock.skew.seconds";
        let clock_skew_ms = match setting(skew) {
            Some(seconds) => {
                let seconds = seconds.trim().parse::<u32>().ok();
                i64::from(seconds.ok_or(InvalidRules::Number(skew))?) * 1000
            }
            None => CLOCK_SKEW_MS_DEFAULT,
        };
        let groups = setting(GROUPS_CLAIM)
            .map(|path| Claim::parse(&path).ok_or(InvalidRules::Path(GROUPS_CLAIM)));
        let delimiter = setting(GROUPS_DELIMITER).unwrap_or_else(|| ",".to_owned());
        let subject =
            setting("sasl.oauthbearer.sub.claim.name").unwrap_or_else(|| "sub".to_owned());
        Ok(Self {
            issuer,
            audiences: audiences.map(|name| name.trim().to_owned()).collect(),
            subject_claims: vec![(Claim::named(&subject), String::new())],
            groups_claim: groups.transpose()?.map(|claim| (claim, delimiter)),
            needs_issue_time: true,
            needs_bearer_type: false,
            clock_skew_ms,
        })
    }

    /// Verifies a token in its compact form. `now_ms` is the wall clock in milliseconds.
    ///
    /// # Errors
    /// The token must not be accepted.
    pub fn verify(&self, keys: &KeySet, token: &str, now_ms: i64) -> Result<Bearer, InvalidToken> {
        let (signed, signature) = token.rsplit_once('.').ok_or(InvalidToken::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(InvalidToken::Malformed)?;
        let header = json(header)?;
        let algorithm = header["alg"].as_str().ok_or(InvalidToken::Malformed)?;
        let key_id = header["kid"].as_str();
        // An extension that the token declares critical would be ignored here (RFC 7515).
        if !header["crit"].is_null() || key_id.is_some_and(|id| id.len() > KEY_ID_LEN_MAX) {
            return Err(InvalidToken::Malformed);
        }
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| InvalidToken::Malformed)?;
        keys.verify(key_id, algorithm, signed.as_bytes(), &signature)?;
        self.check_claims(&json(claims)?, now_ms)
    }

    fn check_claims(&self, claims: &Value, now_ms: i64) -> Result<Bearer, InvalidToken> {
        let wrong = |claim: &str| InvalidToken::Claim(claim.to_owned());
        if self.issuer.is_some() && claims["iss"].as_str() != self.issuer.as_deref() {
            return Err(wrong("iss"));
        }
        let is_expected =
            |name: &Value| self.audiences.iter().any(|known| name.as_str() == Some(known));
        let has_audience = match &claims["aud"] {
            Value::Array(names) => names.iter().any(is_expected),
            name => is_expected(name),
        };
        if !self.audiences.is_empty() && !has_audience {
            return Err(wrong("aud"));
        }
        let expires_at_ms = time_ms(&claims["exp"]).ok_or_else(|| wrong("exp"))?;
        if self.needs_issue_time && time_ms(&claims["iat"]).is_none() {
            return Err(wrong("iat"));
        }
        if self.needs_bearer_type && claims.get("typ").unwrap_or(&claims["token_type"]) != "Bearer"
        {
            return Err(wrong("typ"));
        }
        let is_early =
            time_ms(&claims["nbf"]).is_some_and(|from| from - self.clock_skew_ms > now_ms);
        if is_early || expires_at_ms.saturating_add(self.clock_skew_ms) <= now_ms {
            return Err(InvalidToken::Time);
        }
        let subject =
            self.subject(claims).ok_or_else(|| wrong(&self.subject_claims[0].0.to_string()))?;
        Ok(Bearer { subject, groups: self.groups(claims)?, expires_at_ms })
    }

    /// The user name in the claims of a token.
    #[must_use]
    pub fn subject(&self, claims: &Value) -> Option<String> {
        self.subject_claims.iter().find_map(|(claim, prefix)| {
            let name = claim.of(claims).as_str().map(str::trim).filter(|name| !name.is_empty())?;
            Some(format!("{prefix}{name}"))
        })
    }

    /// The groups in the claims of a token.
    ///
    /// # Errors
    /// They cannot be read. Such a token is refused, because an ACL may deny one of them something.
    pub fn groups(&self, claims: &Value) -> Result<Groups, InvalidToken> {
        let Some((claim, delimiter)) = &self.groups_claim else { return Ok(Groups::default()) };
        let names = match claim.or_nested(claims) {
            // Entra sends a pointer instead of more than 200 groups:
            // <https://learn.microsoft.com/en-us/entra/identity-platform/access-token-claims-reference#groups-overage-claim>
            Value::Null if !claim.of(&claims["_claim_names"]).is_null() => None,
            Value::Null => Some(Vec::new()),
            Value::String(text) => Some(text.split(&**delimiter).collect()),
            Value::Array(items) => items.iter().map(Value::as_str).collect(),
            _ => None,
        };
        names.map(Groups::named).ok_or_else(|| InvalidToken::Claim(claim.to_string()))
    }
}

/// What a token says, without any check. `None` if it is no JSON Web Token.
#[must_use]
pub fn unverified_claims(token: &str) -> Option<Value> {
    json(token.split('.').nth(1)?).ok()
}

/// The end of a token's life, as the token says. For clients, which do not verify tokens.
#[must_use]
pub fn claimed_expiry_ms(token: &str) -> Option<i64> {
    time_ms(&unverified_claims(token)?["exp"])
}

fn json(part: &str) -> Result<Value, InvalidToken> {
    let bytes = URL_SAFE_NO_PAD.decode(part).map_err(|_| InvalidToken::Malformed)?;
    serde_json::from_slice(&bytes).map_err(|_| InvalidToken::Malformed)
}

/// A `NumericDate`: seconds, perhaps with a fraction.
fn time_ms(claim: &Value) -> Option<i64> {
    claim.as_f64().map(|seconds| (seconds * 1000.0) as i64)
}
