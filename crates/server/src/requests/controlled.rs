//! Requests that only the active controller decides. Any node accepts them.
//!
//! Each such API implements [`Controlled`] with its decision and its error response. This module
//! decides the request if this node is the active controller, and else forwards it in an Envelope.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use kalda_metadata::Image;
use kalda_model::Offset;
use kalda_protocol::messages::envelope::EnvelopeRequest;
use kalda_protocol::stored::principal::DefaultPrincipalData;
use kalda_protocol::{
    EncodeError, ErrorCode, Message as _, Request, RequestHeader, ResponseHeader,
};
use kalda_security::{Groups, Principal};
use tokio::time::timeout;

use crate::cluster::peer::{Link, PeerError, ask_active};
use crate::cluster::quorum::{ControllerRequest, decide_here};
use crate::cluster::security::Caller;
use crate::cluster::security::{LastAllowed, OwnRow};
use crate::requests::authorization::Authorize;
use crate::requests::broker::Broker;
use crate::requests::dispatch::{Handle, RequestContext};

/// How long a broker waits for the metadata that a forwarded request has changed.
const PUBLISHED_WAIT: Duration = Duration::from_secs(1);

/// The part of a request that concerns only the receiving node, with its response.
pub(crate) enum OwnPart<R> {
    None,
    Some(R),
    All(R),
}

/// The part of a [`ControllerRequest`] that the node of the client does.
pub(crate) trait Controlled: ControllerRequest + Authorize {
    /// Corrects the response to a repeated request. If the first attempt succeeded and only its
    /// response was lost, returns what that response was. `before` is the metadata of this broker
    /// before the first attempt.
    async fn settle(
        &self,
        response: Self::Response,
        _before: &Image,
        _broker: &Broker,
    ) -> Self::Response {
        response
    }

    /// Removes the part of the request that concerns only this node, and executes it.
    async fn take_own_part(&mut self, _cx: &RequestContext) -> OwnPart<Self::Response> {
        OwnPart::None
    }

    /// Adds the response for [`OwnPart::Some`] to the controller's response.
    fn add_own_part(_response: &mut Self::Response, _own: Self::Response) {}
}

impl<R: Controlled> Handle for R {
    async fn handle(mut self, cx: &RequestContext) -> R::Response {
        match self.take_own_part(cx).await {
            OwnPart::None => decide_or_forward(self, cx).await,
            OwnPart::All(response) => response,
            OwnPart::Some(own) => {
                let mut response = decide_or_forward(self, cx).await;
                R::add_own_part(&mut response, own);
                response
            }
        }
    }
}

async fn decide_or_forward<R: Controlled>(request: R, cx: &RequestContext) -> R::Response {
    let broker = &cx.broker;
    if broker.is_controller_listener(&cx.peer) {
        let caller = Some(Arc::clone(&cx.caller));
        let controller = &broker.cluster.controller;
        let decided = controller.decide_request(request.clone(), cx.version, caller).await;
        return match decided {
            Ok(decided) => {
                if R::error_of(&decided.response) == ErrorCode::None.code()
                    && let Some(sender) = request.sender()
                {
                    cx.peer.set_broker(sender);
                }
                decided.response
            }
            Err(refused) => request.refused(refused.code(), &refused.to_string()),
        };
    }
    match forward(&request, cx).await {
        Ok(response) => response,
        Err(error) => {
            let text = error.to_string();
            request.refused(ErrorCode::RequestTimedOut, &text)
        }
    }
}

/// Forwards a client's request to the active controller. This node applies the decision before it
/// responds, so the client's next request sees the result.
async fn forward<R: Controlled>(
    request: &R,
    cx: &RequestContext,
) -> Result<R::Response, PeerError> {
    let broker = &cx.broker;
    let before = broker.node.image();
    let envelope = envelope(request, cx)?;
    let here = async || {
        let caller = Some(Arc::clone(&cx.caller));
        let decided = decide_here(&broker.cluster, request, cx.version, caller).await?;
        broker.node.published(decided.end).await;
        Some(decided.response)
    };
    let there = async |link: Link| {
        let enveloped = link.call(&envelope).await?;
        if enveloped.error_code == ErrorCode::NotController.code() {
            return Ok(None);
        }
        // The result is valid even if the metadata is late.
        let published = broker.node.published(Offset(enveloped.kalda_metadata_end));
        let _is_late = timeout(PUBLISHED_WAIT, published).await;
        let error = ErrorCode::from_code(enveloped.error_code);
        let error = error.unwrap_or(ErrorCode::UnknownServerError);
        let response = match enveloped.response_data {
            Some(bytes) if error == ErrorCode::None => open(bytes, R::KEY, cx.version)?,
            _ => request.refused(error, error.message()),
        };
        Ok(Some(response))
    };
    let outcome = ask_active(&broker.cluster, here, there).await?;
    if outcome.is_repeated {
        return Ok(request.settle(outcome.response, &before, broker).await);
    }
    Ok(outcome.response)
}

/// Wraps the encoded request with the principal and the address of the client.
fn envelope<R: Request>(request: &R, cx: &RequestContext) -> Result<EnvelopeRequest, PeerError> {
    let encode_error =
        |error: EncodeError| PeerError::Client(kalda_client::Error::Protocol(error.to_string()));
    let header = RequestHeader {
        api_key: R::KEY,
        api_version: cx.version,
        correlation_id: 0,
        client_id: cx.caller.client_id.as_deref(),
    };
    let mut data = BytesMut::new();
    header.encode(&mut data).map_err(encode_error)?;
    request.encode(&mut data, cx.version).map_err(encode_error)?;
    let client_host_address = match cx.caller.address {
        IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
        IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
    };
    let caller = &cx.caller;
    let principal = encode_principal(caller).map_err(encode_error)?;
    Ok(EnvelopeRequest {
        request_data: data.freeze(),
        request_principal: Some(principal),
        client_host_address,
    })
}

/// Encodes a principal as Kafka's `DefaultKafkaPrincipalBuilder` does: the version comes first.
fn encode_principal(
    Caller { principal, groups, has_token, .. }: &Caller,
) -> Result<Bytes, EncodeError> {
    let principal = DefaultPrincipalData {
        r#type: principal.kind.to_string(),
        name: principal.name.to_string(),
        token_authenticated: *has_token,
        groups: groups.names(),
    };
    let mut bytes = BytesMut::from(&[0, 0][..]);
    principal.encode(&mut bytes, 0)?;
    Ok(bytes.freeze())
}

/// Reads the client of a forwarded request. Returns `None` if the principal or the address is
/// malformed.
pub(crate) fn forwarded_caller(envelope: &EnvelopeRequest) -> Option<Caller> {
    let mut principal = envelope.request_principal.clone()?;
    let version = principal.try_get_i16().ok()?;
    let read = DefaultPrincipalData::decode(&mut principal, version).ok()?;
    let address = &envelope.client_host_address[..];
    let address = <[u8; 4]>::try_from(address)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from))
        .ok()?;
    let principal = Principal { kind: read.r#type.into(), name: read.name.into() };
    Some(Caller {
        principal,
        groups: Groups::named(read.groups.iter().map(String::as_str)),
        address,
        client_id: None,
        has_token: read.token_authenticated,
        allowed: LastAllowed::default(),
        row: OwnRow::default(),
    })
}

fn open<M: kalda_protocol::Message>(
    mut bytes: Bytes,
    key: kalda_protocol::ApiKey,
    version: i16,
) -> Result<M, PeerError> {
    let decoded = ResponseHeader::decode(&mut bytes, key, version)
        .and_then(|_| M::decode(&mut bytes, version));
    decoded.map_err(|error| PeerError::Client(kalda_client::Error::Protocol(error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes of `DefaultKafkaPrincipalBuilder.serialize` for `User:alice`.
    const ALICE: &[u8] = b"\0\0\x05User\x06alice\0\0";

    #[test]
    fn a_forwarded_request_keeps_its_client() {
        let envelope = |principal: &'static [u8], address: &'static [u8]| EnvelopeRequest {
            request_data: Bytes::new(),
            request_principal: Some(Bytes::from_static(principal)),
            client_host_address: Bytes::from_static(address),
        };
        let caller = forwarded_caller(&envelope(ALICE, &[10, 0, 0, 1])).unwrap();
        assert_eq!(caller.principal, Principal::user("alice"));
        assert_eq!(caller.address, IpAddr::from([10, 0, 0, 1]));
        assert_eq!(encode_principal(&caller).unwrap()[..], *ALICE);
        let member = Caller { groups: Groups::named(["a", "b"]), ..caller };
        let forwarded = EnvelopeRequest {
            request_principal: encode_principal(&member).ok(),
            ..envelope(ALICE, &[10, 0, 0, 1])
        };
        assert_eq!(forwarded_caller(&forwarded).unwrap().groups, member.groups);
        assert!(forwarded_caller(&envelope(ALICE, &[10, 0, 0])).is_none());
        assert!(forwarded_caller(&envelope(b"\0\x01\x05User", &[10, 0, 0, 1])).is_none());
        assert!(forwarded_caller(&envelope(b"", &[10, 0, 0, 1])).is_none());
    }
}
