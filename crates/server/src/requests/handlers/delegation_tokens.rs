//! CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken (keys 38–40, KIP-48), which the
//! controller decides, and DescribeDelegationToken (key 41). v3 adds the requester, who may create a
//! token for another owner (KIP-373).
//!
//! Clients that have not authenticated, or that logged in with a token, cannot use these requests.

use kalda_controller::{Decision, TokenCaller, is_token_of};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use kalda_protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
};
use kalda_protocol::messages::expire_delegation_token::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
};
use kalda_protocol::messages::renew_delegation_token::{
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use kalda_protocol::stored::metadata::DelegationTokenRecord;
use kalda_security::sasl::scram::token_hmac;
use kalda_security::{Operation, ResourceKind};

use crate::cluster::quorum::{ControllerRequest, Deciding};
use crate::cluster::security::Caller;
use crate::requests::controlled::{Controlled, OwnPart};
use crate::requests::dispatch::{Handle, RequestContext};

const NOT_ALLOWED: ErrorCode = ErrorCode::DelegationTokenRequestNotAllowed;
/// The timestamp of a missing token.
const NO_TIME: i64 = -1;

/// Whether the client may use the requests of this file. A delegation token has no groups, so with one a member
/// would escape what ACLs deny its group.
pub(crate) fn may_use_tokens(caller: &Caller) -> bool {
    !caller.has_token && caller.groups.is_empty() && !caller.principal.is_anonymous()
}

/// Refuses a client that may not use tokens, before the request is forwarded: the controller cannot
/// see how the client connected.
fn refusal<R: Controlled>(request: &R, cx: &RequestContext) -> OwnPart<R::Response> {
    if may_use_tokens(&cx.caller) {
        return OwnPart::None;
    }
    OwnPart::All(request.refused(NOT_ALLOWED, NOT_ALLOWED.message()))
}

/// Decides a request of a client that may use tokens.
fn decide<R: Controlled>(
    request: &R,
    with: &Deciding<'_>,
    decide: impl FnOnce(TokenCaller<'_>) -> Decision<R::Response>,
) -> Decision<R::Response> {
    match with.caller.as_deref().filter(|caller| may_use_tokens(caller)) {
        Some(caller) => decide(TokenCaller { principal: &caller.principal, now_ms: with.wall_ms }),
        None => {
            let response = request.refused(NOT_ALLOWED, NOT_ALLOWED.message());
            Decision { records: Vec::new(), response }
        }
    }
}

impl ControllerRequest for CreateDelegationTokenRequest {
    fn decide(
        &self,
        with: &mut Deciding<'_>,
        _version: i16,
    ) -> Decision<CreateDelegationTokenResponse> {
        decide(self, with, |caller| with.controller.create_delegation_token(self, caller))
    }

    fn refused(&self, error: ErrorCode, _: &str) -> CreateDelegationTokenResponse {
        CreateDelegationTokenResponse {
            error_code: error.code(),
            issue_timestamp_ms: NO_TIME,
            expiry_timestamp_ms: NO_TIME,
            max_timestamp_ms: NO_TIME,
            ..CreateDelegationTokenResponse::default()
        }
    }

    fn error_of(response: &CreateDelegationTokenResponse) -> i16 {
        response.error_code
    }
}

impl Controlled for CreateDelegationTokenRequest {
    async fn take_own_part(
        &mut self,
        cx: &RequestContext,
    ) -> OwnPart<CreateDelegationTokenResponse> {
        refusal(self, cx)
    }
}

/// The requests that change a token have the same response.
macro_rules! changes {
    ($($request:ident => $response:ident: $method:ident, $period:ident;)*) => {$(
        impl ControllerRequest for $request {
            fn decide(&self, with: &mut Deciding<'_>, _version: i16) -> Decision<$response> {
                decide(self, with, |caller| {
                    let decided = with.controller.$method(&self.hmac, self.$period, caller);
                    let response = match decided.response {
                        Ok(expiry_timestamp_ms) => {
                            $response { expiry_timestamp_ms, ..$response::default() }
                        }
                        Err(error) => self.refused(error, error.message()),
                    };
                    Decision { records: decided.records, response }
                })
            }

            fn refused(&self, error: ErrorCode, _: &str) -> $response {
                let expiry_timestamp_ms = NO_TIME;
                $response { error_code: error.code(), expiry_timestamp_ms, throttle_time_ms: 0 }
            }

            fn error_of(response: &$response) -> i16 {
                response.error_code
            }
        }

        impl Controlled for $request {
            async fn take_own_part(&mut self, cx: &RequestContext) -> OwnPart<$response> {
                refusal(self, cx)
            }
        }
    )*};
}

changes! {
    RenewDelegationTokenRequest => RenewDelegationTokenResponse:
        renew_delegation_token, renew_period_ms;
    ExpireDelegationTokenRequest => ExpireDelegationTokenResponse:
        expire_delegation_token, expiry_time_period_ms;
}

impl Handle for DescribeDelegationTokenRequest {
    async fn handle(self, cx: &RequestContext) -> DescribeDelegationTokenResponse {
        let refused = |error: ErrorCode| DescribeDelegationTokenResponse {
            error_code: error.code(),
            ..DescribeDelegationTokenResponse::default()
        };
        if !may_use_tokens(&cx.caller) {
            return refused(NOT_ALLOWED);
        }
        let Some(key) = cx.broker.cluster.tokens.key() else {
            return refused(ErrorCode::DelegationTokenAuthDisabled);
        };
        let owners = self.owners.map(|owners| {
            let names = owners.iter();
            let names = names.map(|it| format!("{}:{}", it.principal_type, it.principal_name));
            names.collect::<Vec<_>>()
        });
        let access = cx.access();
        let own = cx.caller.principal.to_string();
        let is_visible = |token: &&DelegationTokenRecord| {
            let may_see = |kind, operation, name: &str| access.shows(operation, kind, name);
            let is_asked = |owners: &Vec<String>| owners.iter().any(|it| is_token_of(token, it));
            owners.as_ref().is_none_or(is_asked)
                && (is_token_of(token, &own)
                    || may_see(ResourceKind::DelegationToken, Operation::Describe, &token.token_id)
                    || may_see(ResourceKind::User, Operation::DescribeTokens, &token.owner))
        };
        let image = cx.broker.node.image();
        let tokens = image.delegation_tokens().filter(is_visible);
        let tokens = tokens.map(|token| describe(token, key)).collect();
        DescribeDelegationTokenResponse { tokens, ..DescribeDelegationTokenResponse::default() }
    }
}

fn describe(token: &DelegationTokenRecord, key: &str) -> DescribedDelegationToken {
    let split = |principal: &str| {
        let (kind, name) = principal.split_once(':').unwrap_or(("User", principal));
        (kind.to_owned(), name.to_owned())
    };
    let (principal_type, principal_name) = split(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) = split(&token.requester);
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, principal_name) = split(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name }
    });
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: token_hmac(key.as_bytes(), &token.token_id),
        renewers: renewers.collect(),
    }
}
