//! CreateDelegationToken, RenewDelegationToken and ExpireDelegationToken (KIP-48, KIP-373,
//! `DelegationTokenControlManager`).
//!
//! A token is a password that its owner gives to other programs. The cluster stores everything but
//! the password, which follows from the token's id and `delegation.token.secret.key`.

use kalda_model::WallMs;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use kalda_protocol::stored::metadata::{
    DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord,
};
use kalda_security::Principal;
use kalda_security::sasl::scram::{is_token_hmac, token_hmac};

use crate::{Controller, Decision};

/// The first `metadata.version` with these records (3.6-IV2).
const TOKENS_LEVEL: i16 = 14;
const SECRET_KEY: &str = "delegation.token.secret.key";
const EXPIRY: &str = "delegation.token.expiry.time.ms";

/// The time of expiry of a token that was removed.
const REMOVED: i64 = -1;

/// A client that uses a token.
#[derive(Clone, Copy, Debug)]
pub struct TokenCaller<'a> {
    /// The client. It must not have logged in with a token itself.
    pub principal: &'a Principal,
    /// The current time.
    pub now_ms: WallMs,
}

impl Controller<'_> {
    /// Handles CreateDelegationToken. The caller has checked whether the client may create a token
    /// for another owner.
    #[must_use]
    pub fn create_delegation_token(
        &self,
        request: &CreateDelegationTokenRequest,
        caller: TokenCaller<'_>,
    ) -> Decision<CreateDelegationTokenResponse> {
        let requester = caller.principal;
        let owner = token_owner(request).unwrap_or_else(|| requester.clone());
        let mut response = CreateDelegationTokenResponse {
            principal_type: owner.kind.to_string(),
            principal_name: owner.name.to_string(),
            token_requester_principal_type: requester.kind.to_string(),
            token_requester_principal_name: requester.name.to_string(),
            ..CreateDelegationTokenResponse::default()
        };
        let is_user = |kind: &str| kind == "User";
        let refusal = if self.token_key().is_none() {
            Some(ErrorCode::DelegationTokenAuthDisabled)
        } else if self.image.metadata_version() < TOKENS_LEVEL {
            Some(ErrorCode::UnsupportedVersion)
        } else if owner == Principal::node_itself()
            || !request.renewers.iter().all(|renewer| is_user(&renewer.principal_type))
        {
            Some(ErrorCode::InvalidPrincipalType)
        } else {
            None
        };
        let (Some(key), None) = (self.token_key(), refusal) else {
            response.error_code = refusal.unwrap_or(ErrorCode::DelegationTokenAuthDisabled).code();
            return Decision { records: Vec::new(), response };
        };
        let now = caller.now_ms.0;
        let max_timestamp = now.saturating_add(
            self.limited_ms("delegation.token.max.lifetime.ms", request.max_lifetime_ms),
        );
        let expiration = now.saturating_add(self.limited_ms(EXPIRY, 0)).min(max_timestamp);
        let token_id = self.random_id().to_string();
        let renewers = request.renewers.iter();
        let renewers =
            renewers.map(|it| format!("{}:{}", it.principal_type, it.principal_name)).collect();
        response.issue_timestamp_ms = now;
        response.expiry_timestamp_ms = expiration;
        response.max_timestamp_ms = max_timestamp;
        response.hmac = token_hmac(key.as_bytes(), &token_id);
        response.token_id.clone_from(&token_id);
        let record = DelegationTokenRecord {
            owner: owner.to_string(),
            requester: requester.to_string(),
            renewers,
            issue_timestamp: now,
            max_timestamp,
            expiration_timestamp: expiration,
            token_id,
        };
        Decision { records: vec![MetadataRecord::DelegationToken(record)], response }
    }

    /// Handles RenewDelegationToken: the token is valid for another `period_ms`, but not longer than
    /// its maximum. Returns the new time of expiry.
    #[must_use]
    pub fn renew_delegation_token(
        &self,
        hmac: &[u8],
        period_ms: i64,
        caller: TokenCaller<'_>,
    ) -> Decision<Result<i64, ErrorCode>> {
        self.change_token(hmac, caller, Some(self.limited_ms(EXPIRY, period_ms)))
    }

    /// Handles ExpireDelegationToken: the token ends after `period_ms`, or at once if it is negative.
    /// Returns the new time of expiry.
    #[must_use]
    pub fn expire_delegation_token(
        &self,
        hmac: &[u8],
        period_ms: i64,
        caller: TokenCaller<'_>,
    ) -> Decision<Result<i64, ErrorCode>> {
        self.change_token(hmac, caller, (period_ms >= 0).then_some(period_ms))
    }

    /// Removes the tokens that have expired.
    #[must_use]
    pub fn remove_expired_tokens(&self, now_ms: WallMs) -> Decision<()> {
        let expired = self.image.delegation_tokens().filter(|token| is_expired(token, now_ms));
        Decision { records: expired.map(removal).collect(), response: () }
    }

    /// `period_ms` is the rest of the token's life, or `None` to remove it.
    fn change_token(
        &self,
        hmac: &[u8],
        caller: TokenCaller<'_>,
        period_ms: Option<i64>,
    ) -> Decision<Result<i64, ErrorCode>> {
        let refuse = |error| Decision { records: Vec::new(), response: Err(error) };
        let Some(key) = self.token_key() else {
            return refuse(ErrorCode::DelegationTokenAuthDisabled);
        };
        let mut tokens = self.image.delegation_tokens();
        let is_named =
            |token: &&DelegationTokenRecord| is_token_hmac(key.as_bytes(), &token.token_id, hmac);
        let Some(token) = tokens.find(is_named) else {
            return refuse(ErrorCode::DelegationTokenNotFound);
        };
        if is_expired(token, caller.now_ms) {
            return refuse(ErrorCode::DelegationTokenExpired);
        }
        let name = caller.principal.to_string();
        if !is_token_of(token, &name) {
            return refuse(ErrorCode::DelegationTokenOwnerMismatch);
        }
        let now = caller.now_ms.0;
        match period_ms {
            None => Decision { records: vec![removal(token)], response: Ok(REMOVED) },
            Some(period_ms) => {
                let expiration_timestamp = now.saturating_add(period_ms).min(token.max_timestamp);
                let changed = DelegationTokenRecord { expiration_timestamp, ..token.clone() };
                let records = vec![MetadataRecord::DelegationToken(changed)];
                Decision { records, response: Ok(expiration_timestamp) }
            }
        }
    }

    fn token_key(&self) -> Option<&str> {
        self.static_config.get(SECRET_KEY).map(String::as_str).filter(|key| !key.is_empty())
    }

    /// The period that a client requests, at most that of the setting. 0 and less mean the latter.
    fn limited_ms(&self, setting: &str, asked_ms: i64) -> i64 {
        let max_ms = self.broker_number(setting);
        if asked_ms > 0 { asked_ms.min(max_ms) } else { max_ms }
    }
}

/// The owner that a request names; `None` for the client itself.
#[must_use]
pub fn token_owner(request: &CreateDelegationTokenRequest) -> Option<Principal> {
    let name = request.owner_principal_name.as_deref().filter(|name| !name.is_empty())?;
    let kind = request.owner_principal_type.as_deref().unwrap_or_default();
    Some(Principal { kind: kind.into(), name: name.into() })
}

/// Whether a client may see, renew and expire a token without a permission
/// (`TokenInformation.ownerOrRenewer`).
#[must_use]
pub fn is_token_of(token: &DelegationTokenRecord, principal: &str) -> bool {
    token.owner == principal
        || token.requester == principal
        || token.renewers.iter().any(|renewer| renewer == principal)
}

fn is_expired(token: &DelegationTokenRecord, now_ms: WallMs) -> bool {
    token.max_timestamp < now_ms.0 || token.expiration_timestamp < now_ms.0
}

pub(crate) fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    let token_id = token.token_id.clone();
    MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord { token_id })
}
