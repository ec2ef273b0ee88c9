//! SaslAuthenticate (key 36, v0–2, KIP-152): a message of a SASL exchange. From v1 on, the response has
//! the time after which the client must log in again (KIP-368).
//! After its login, a node can name a user that it [acts for](ActingFor).

use kalda_protocol::ErrorCode;
use kalda_protocol::messages::sasl_authenticate::{
    SaslAuthenticateRequest, SaslAuthenticateResponse,
};

use crate::cluster::security::ActingFor;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for SaslAuthenticateRequest {
    async fn handle(self, cx: &RequestContext) -> SaslAuthenticateResponse {
        if let Some(user) = ActingFor::parse(&self.auth_bytes).filter(|_| cx.peer.is_logged_in()) {
            return SaslAuthenticateResponse {
                error_code: act_for(user, cx).code(),
                ..Default::default()
            };
        }
        let Some(login) = &cx.peer.login else {
            return SaslAuthenticateResponse {
                error_code: ErrorCode::IllegalSaslState.code(),
                error_message: Some("This listener has no SASL.".to_owned()),
                ..SaslAuthenticateResponse::default()
            };
        };
        let reply = login.step(&self.auth_bytes, &cx.caller, &cx.broker.cluster).await;
        cx.peer.on_login(&reply);
        SaslAuthenticateResponse {
            error_code: reply.error.code(),
            error_message: reply.message,
            auth_bytes: reply.bytes.into(),
            session_lifetime_ms: reply.session_lifetime_ms,
        }
    }
}

fn act_for(user: ActingFor, cx: &RequestContext) -> ErrorCode {
    let listener = &cx.broker.cluster.listeners[cx.peer.listener].listener;
    if listener.name != cx.broker.node.config.inter_broker_listener {
        return ErrorCode::IllegalSaslState;
    }
    if !cx.access().allows_acting_for(&user.principal) {
        return ErrorCode::ClusterAuthorizationFailed;
    }
    cx.peer.act_for(user);
    ErrorCode::None
}
