//! Logs in at another broker as this node, which may then act for a user. It ends with the bare
//! stream, so the Kafka client that gets it never holds the credentials of the node.

use std::future::poll_fn;
use std::io::{self, Error, ErrorKind};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kalda_net::Stream;
use kalda_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use kalda_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use kalda_protocol::{Message, Request, RequestHeader, ResponseHeader};
use kalda_security::ClientSecurity;
use kalda_security::sasl::{
    ClientCredentials, ClientStep, Mechanism, Nonce, SaslClient, TokenPlace,
};

use crate::cluster::Cluster;
use crate::cluster::peer::PeerListener;
use crate::cluster::security::ActingFor;

/// Of both requests. Every broker with KRaft has it.
const VERSION: i16 = 1;
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Secures a new connection to the broker `host`, and logs in as this node.
pub(crate) async fn as_broker(
    cluster: &Cluster,
    mut stream: Stream,
    host: &str,
) -> io::Result<Stream> {
    let security = cluster.peer_security.of(PeerListener::Brokers);
    stream.set_nodelay()?;
    if let Some(tls) = &security.tls {
        let name = ClientSecurity::server_name(host).map_err(Error::other)?;
        stream = stream.into_tls_client(Arc::clone(tls), name)?;
        stream.handshake().await?;
    }
    if let Some((mechanism, credentials)) = &security.login {
        log_in(cluster, &stream, *mechanism, current(cluster, credentials).await?).await?;
    }
    Ok(stream)
}

/// Opens a connection on which this node [acts for](ActingFor) a user.
pub(crate) async fn connect(
    cluster: &Cluster,
    host: &str,
    port: u16,
    user: &ActingFor,
) -> io::Result<Stream> {
    let security = cluster.peer_security.of(PeerListener::Brokers);
    let stream = as_broker(cluster, cluster.node.net.connect(host, port).await?, host).await?;
    // If both are anonymous and no rule looks at addresses, there is nothing to tell.
    let is_same =
        security.tls.is_none() && security.login.is_none() && user.principal.is_anonymous();
    if !is_same || cluster.access_control.is_needed() {
        authenticate(&stream, user.message()).await.map_err(|error| {
            Error::other(format!("the broker does not let this node act for HTTP users: {error}"))
        })?;
    }
    Ok(stream)
}

/// A signed token comes from an earlier login, or else from its file or its issuer.
async fn current(
    cluster: &Cluster,
    credentials: &ClientCredentials,
) -> io::Result<ClientCredentials> {
    let ClientCredentials::Tokens(source) = credentials else { return Ok(credentials.clone()) };
    let now_ms = cluster.node.clock.wall_ms().0;
    if let Some(token) = source.held(now_ms) {
        return Ok(ClientCredentials::Bearer { token });
    }
    let text = match source.place() {
        TokenPlace::File(path) => std::fs::read_to_string(path)?,
        TokenPlace::Issuer(request) => {
            kalda_client::http::request_token(&*cluster.node.net, request)
                .await
                .map_err(Error::other)?
        }
    };
    Ok(ClientCredentials::Bearer { token: source.accept(&text, now_ms).map_err(Error::other)? })
}

async fn log_in(
    cluster: &Cluster,
    stream: &Stream,
    mechanism: Mechanism,
    credentials: ClientCredentials,
) -> io::Result<()> {
    let handshake = SaslHandshakeRequest { mechanism: mechanism.name().to_owned() };
    check(call(stream, &handshake).await?.error_code, None)?;
    let mut nonce = Nonce::default();
    cluster.node.rng.fill(&mut nonce);
    let mut client = SaslClient::new(mechanism, credentials, nonce).map_err(Error::other)?;
    let mut message = client.first();
    loop {
        let challenge = authenticate(stream, message).await?;
        // Hashing the password takes milliseconds.
        let next;
        (next, client) =
            tokio::task::spawn_blocking(move || (client.step(&challenge), client)).await?;
        match next.map_err(Error::other)? {
            ClientStep::Continue(next) => message = next,
            ClientStep::Done => return Ok(()),
        }
    }
}

async fn authenticate(stream: &Stream, message: Vec<u8>) -> io::Result<Bytes> {
    let response = call(stream, &SaslAuthenticateRequest { auth_bytes: message.into() }).await?;
    check(response.error_code, response.error_message)?;
    Ok(response.auth_bytes)
}

fn check(code: i16, message: Option<String>) -> io::Result<()> {
    kalda_client::Error::from_code(code, message).map_or(Ok(()), |error| Err(Error::other(error)))
}

async fn call<R: Request>(stream: &Stream, request: &R) -> io::Result<R::Response> {
    let header = RequestHeader {
        api_key: R::KEY,
        api_version: VERSION,
        correlation_id: 0,
        client_id: Some("kalda-http"),
    };
    let mut frame = BytesMut::new();
    header
        .encode(&mut frame)
        .and_then(|()| request.encode(&mut frame, VERSION))
        .map_err(Error::other)?;
    write(stream, &[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat()).await?;
    let mut len = [0; 4];
    read(stream, &mut len).await?;
    let len = u32::from_be_bytes(len) as usize;
    if len > RESPONSE_BYTES_MAX {
        return Err(Error::other("the response is not one of Kafka"));
    }
    let mut frame = vec![0; len];
    read(stream, &mut frame).await?;
    let mut frame = Bytes::from(frame);
    ResponseHeader::decode(&mut frame, R::KEY, VERSION).map_err(Error::other)?;
    R::Response::decode(&mut frame, VERSION).map_err(Error::other)
}

async fn write(stream: &Stream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        poll_fn(|context| stream.poll_write_ready(context)).await?;
        bytes = &bytes[progress(stream.try_write(bytes))?..];
    }
    Ok(())
}

async fn read(stream: &Stream, room: &mut [u8]) -> io::Result<()> {
    let mut len = 0;
    while len < room.len() {
        poll_fn(|context| stream.poll_read_ready(context)).await?;
        len += progress(stream.try_read(&mut room[len..]))?;
    }
    Ok(())
}

fn progress(outcome: io::Result<usize>) -> io::Result<usize> {
    match outcome {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(0),
        other => other,
    }
}
