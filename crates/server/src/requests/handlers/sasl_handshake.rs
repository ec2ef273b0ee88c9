//! SaslHandshake (key 17, v0–1, KIP-43): a client selects a SASL mechanism. After v0, the messages of
//! the exchange have no Kafka headers; after v1, they are SaslAuthenticate requests (KIP-152).

use kalda_extensions::events::short;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for SaslHandshakeRequest {
    async fn handle(self, cx: &RequestContext) -> SaslHandshakeResponse {
        let Some(login) = &cx.peer.login else {
            let protocol = cx.broker.cluster.listeners[cx.peer.listener].security.protocol;
            let text = format!(
                "uses SASL ({}), but this listener has none: set security.protocol={protocol} in the client",
                short(&self.mechanism)
            );
            cx.broker.node.note(cx.caller.refusal("sasl", &text));
            let error_code = ErrorCode::IllegalSaslState.code();
            return SaslHandshakeResponse { error_code, mechanisms: Vec::new() };
        };
        let enabled = &login.security().mechanisms;
        let mechanisms: Vec<String> =
            enabled.iter().map(|it| it.mechanism.name().to_owned()).collect();
        let error = match login.select(&self.mechanism, cx.version > 0, &cx.broker.cluster) {
            Ok(()) => ErrorCode::None,
            Err(error) => {
                let (mechanism, listener) = (short(&self.mechanism), &login.security().listener);
                let text = format!(
                    "cannot use the SASL mechanism {mechanism} at listener {listener}: {error}"
                );
                let remedy = format!("Its sasl.mechanism can be {}.", mechanisms.join(" or "));
                cx.broker.node.note(cx.caller.refusal("sasl.mechanism", &text).advising(&remedy));
                if error == ErrorCode::UnsupportedSaslMechanism {
                    cx.peer.close();
                }
                error
            }
        };
        SaslHandshakeResponse { error_code: error.code(), mechanisms }
    }
}
