//! What a client does between connecting and its first request: TLS and SASL.

use std::sync::Arc;
use std::time::Duration;

use kalda_env::{Clock as _, OsRng, Rng as _, SystemClock};
use kalda_net::{Net, Stream};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use kalda_protocol::messages::sasl_handshake::SaslHandshakeRequest;
#[cfg(feature = "tls-pem")]
use kalda_security::ClientSecurity;
use kalda_security::TlsConfig;
use kalda_security::sasl::{ClientCredentials, ClientStep, Mechanism, Nonce, SaslClient};
use tokio::time::{Instant, timeout};

use super::{Connection, Tokens, disconnected, insecure};
use crate::bootstrap::HostPort;
use crate::{Error, Result};

/// Completes the TLS handshake, and checks the certificate of the server. Returns it too.
#[cfg(feature = "tls-pem")]
pub(super) async fn begin_tls(
    stream: Stream,
    peer: &HostPort,
    config: &Arc<TlsConfig>,
) -> Result<(Stream, Option<Vec<u8>>)> {
    let name = ClientSecurity::server_name(&peer.host);
    let name = name.map_err(|error| disconnected(peer, &error.to_string()))?;
    let begun = async {
        let stream = stream.into_tls_client(Arc::clone(config), name)?;
        stream.handshake().await?;
        let certificate = stream.peer_certificates().first().map(|own| own.to_vec());
        Ok((stream, certificate))
    };
    begun.await.map_err(|error: std::io::Error| {
        let reason = format!("the TLS handshake failed: {}", explain(&error));
        // Another error may come from a broker that stops.
        match is_tls_error(&error) {
            true => insecure(peer, &reason),
            false => disconnected(peer, &reason),
        }
    })
}

#[cfg(not(feature = "tls-pem"))]
pub(super) async fn begin_tls(
    _: Stream,
    _: &HostPort,
    config: &Arc<TlsConfig>,
) -> Result<(Stream, Option<Vec<u8>>)> {
    match **config {}
}

#[cfg(feature = "tls-pem")]
pub(super) use kalda_security::tls::valid_until_ms;

#[cfg(not(feature = "tls-pem"))]
pub(super) fn valid_until_ms(_certificate: &[u8]) -> Option<i64> {
    None
}

/// Whether the two sides of a TLS session reject each other.
pub(super) fn is_tls_error(error: &std::io::Error) -> bool {
    #[cfg(feature = "tls-pem")]
    return error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>());
    #[cfg(not(feature = "tls-pem"))]
    return error.kind() == std::io::ErrorKind::Unsupported;
}

/// The reason if the broker closes the connection during the TLS handshake: it uses no TLS at this
/// port, or it stops.
const CLOSED: &str =
    "the broker closed the connection; if it uses no TLS at this port, change security.protocol";

/// Whether the broker closed the connection during the TLS handshake.
pub(crate) fn is_closed_handshake(error: &Error) -> bool {
    matches!(error, Error::Disconnected { reason, .. } if reason.ends_with(CLOSED))
}

/// Names the likely cause of a failed handshake.
#[cfg(feature = "tls-pem")]
fn explain(error: &std::io::Error) -> String {
    use kalda_security::tls;
    use rustls::{AlertDescription, CertificateError, Error as Tls};

    let cause = tls::cause(error);
    // A Kalda node responds with the alert, others with Kafka's bytes or not at all.
    if tls::is_plaintext(error)
        || matches!(cause, Some(Tls::AlertReceived(AlertDescription::UnexpectedMessage)))
    {
        return "the broker does not use TLS at this port: check security.protocol".to_owned();
    }
    match cause {
        _ if error.kind() == std::io::ErrorKind::UnexpectedEof => CLOSED.to_owned(),
        Some(Tls::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            format!("{error}; the CA of the broker is missing in ssl.truststore.location")
        }
        _ => tls::explain(error),
    }
}

/// The credentials for a login now. A signed token comes from the last login, or else from its file or
/// its issuer.
#[cfg(feature = "tokens")]
pub(super) async fn ready(
    net: &dyn Net,
    peer: &HostPort,
    credentials: &ClientCredentials,
) -> Result<ClientCredentials> {
    use kalda_security::sasl::TokenPlace;
    let ClientCredentials::Tokens(source) = credentials else { return Ok(credentials.clone()) };
    let now_ms = SystemClock::new().wall_ms().0;
    if let Some(token) = source.held(now_ms) {
        return Ok(ClientCredentials::Bearer { token });
    }
    let text = match source.place() {
        TokenPlace::File(path) => std::fs::read_to_string(path).map_err(|error| {
            let reason = format!("the token in {} cannot be read: {error}", path.display());
            disconnected(peer, &reason)
        })?,
        TokenPlace::Issuer(request) => {
            crate::http::request_token(net, request).await.map_err(|error| {
                match error.is_refusal {
                    true => insecure(peer, &format!("no token from {error}")),
                    false => disconnected(peer, &format!("no token from {error}")),
                }
            })?
        }
    };
    let token = source.accept(&text, now_ms);
    let token = token.map_err(|error| insecure(peer, &error.to_string()))?;
    Ok(ClientCredentials::Bearer { token })
}

#[cfg(not(feature = "tokens"))]
pub(super) async fn ready(
    _: &dyn Net,
    _: &HostPort,
    credentials: &ClientCredentials,
) -> Result<ClientCredentials> {
    Ok(credentials.clone())
}

/// Logs in with a token of the application, as [`log_in`].
pub(super) async fn log_in_with(
    connection: &Connection,
    tokens: &Tokens,
) -> Result<Option<Instant>> {
    let now_ms = SystemClock::new().wall_ms().0;
    let provided = timeout(connection.request_timeout, tokens.credentials(now_ms)).await;
    let credentials = provided.unwrap_or_else(|_| Err("request.timeout.ms has passed".to_owned()));
    let credentials = credentials.map_err(|error| {
        disconnected(&connection.peer, &format!("the token provider failed: {error}"))
    })?;
    let outcome = log_in(connection, Mechanism::OAuthBearer, credentials).await;
    if outcome.as_ref().is_err_and(Error::is_authentication) {
        tokens.forget().await;
    }
    outcome
}

/// Logs in. Returns the moment at which the connection should be replaced, if the session ends.
pub(super) async fn log_in(
    connection: &Connection,
    mechanism: Mechanism,
    credentials: ClientCredentials,
) -> Result<Option<Instant>> {
    let handshake = SaslHandshakeRequest { mechanism: mechanism.name().to_owned() };
    let selected = connection.call(&handshake).await?;
    if selected.error_code == ErrorCode::UnsupportedSaslMechanism.code() {
        let enabled = selected.mechanisms.join(", ");
        let text = format!("the broker does not accept {mechanism}, but {enabled}");
        return Err(Error::from_code(selected.error_code, Some(text)).unwrap_or(Error::Closed));
    }
    if selected.error_code == ErrorCode::IllegalSaslState.code() {
        let reason = "the broker does not use SASL at this port: check security.protocol";
        return Err(insecure(&connection.peer, reason));
    }
    Error::check(selected.error_code, None)?;
    let mut nonce = Nonce::default();
    OsRng.fill(&mut nonce);
    let refused = |error: kalda_security::sasl::SaslFailure| Error::Api {
        code: ErrorCode::SaslAuthenticationFailed,
        message: error.to_string(),
    };
    let mut client = SaslClient::new(mechanism, credentials, nonce).map_err(refused)?;
    let mut message = client.first();
    loop {
        let request = SaslAuthenticateRequest { auth_bytes: message.into() };
        let response = connection.call(&request).await?;
        Error::check(response.error_code, response.error_message)?;
        let session_lifetime_ms = response.session_lifetime_ms;
        let hash = move || {
            let next = client.step(&response.auth_bytes);
            (client, next)
        };
        let next;
        (client, next) = match mechanism {
            // Hashing the password takes milliseconds.
            Mechanism::Scram(_) => {
                tokio::task::spawn_blocking(hash).await.map_err(|_| Error::Closed)?
            }
            _ => hash(),
        };
        match next.map_err(refused)? {
            ClientStep::Continue(next) => message = next,
            ClientStep::Done => {
                // Leaves time for the requests in flight.
                let lifetime_ms = u64::try_from(session_lifetime_ms).unwrap_or(0);
                let usable = Duration::from_millis(lifetime_ms / 20 * 17);
                return Ok((lifetime_ms > 0).then(|| Instant::now() + usable));
            }
        }
    }
}
