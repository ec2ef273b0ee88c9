//! Connections against a scripted broker: negotiation, order, malformed responses, and drop.

use kalda_net::SystemNet;
use kalda_protocol::RequestPrefix;
use kalda_protocol::messages::api_versions::ApiVersion;
use kalda_protocol::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker,
};
use kalda_protocol::messages::sasl_authenticate::SaslAuthenticateResponse;
use kalda_protocol::messages::sasl_handshake::SaslHandshakeResponse;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::cluster::{AutoCreate, Cluster};
use crate::config::Properties;
use crate::interceptor::Interceptors;
use crate::{Client, Environment, Record};

/// The broker's end of a connection; each test scripts the responses.
struct Broker(TcpStream);

impl Broker {
    /// The header prefix of the next request; `None` when the client has closed the connection.
    async fn request(&mut self) -> Option<RequestPrefix> {
        Some(RequestPrefix::peek(&self.frame().await?).unwrap())
    }

    async fn frame(&mut self) -> Option<Vec<u8>> {
        let length = self.0.read_u32().await.ok()?;
        let mut frame = vec![0; length as usize];
        self.0.read_exact(&mut frame).await.ok()?;
        Some(frame)
    }

    async fn respond<M: Message>(&mut self, id: i32, key: ApiKey, version: i16, message: &M) {
        let mut frame = BytesMut::new();
        ResponseHeader { correlation_id: id }.encode(&mut frame, key, version);
        message.encode(&mut frame, version).unwrap();
        self.0.write_u32(frame.len() as u32).await.unwrap();
        self.0.write_all(&frame).await.unwrap();
    }

    /// Accepts a client and responds to its ApiVersions request.
    async fn accept(listener: &TcpListener) -> Self {
        let mut broker = Self(listener.accept().await.unwrap().0);
        let request = broker.request().await.unwrap();
        assert_eq!((request.api_key, request.api_version), (18, 5));
        broker.respond(request.correlation_id, ApiKey::ApiVersions, 5, &offer(0)).await;
        broker
    }
}

fn offer(error_code: i16) -> ApiVersionsResponse {
    let api =
        |key: ApiKey, max_version| ApiVersion { api_key: key.value(), min_version: 0, max_version };
    ApiVersionsResponse {
        error_code,
        api_keys: vec![
            api(ApiKey::Metadata, 9),
            api(ApiKey::ApiVersions, 2),
            api(ApiKey::SaslHandshake, 1),
            api(ApiKey::SaslAuthenticate, 2),
        ],
        ..Default::default()
    }
}

async fn listen() -> (TcpListener, HostPort) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, HostPort { host: "127.0.0.1".to_owned(), port })
}

fn config(servers: &str) -> ClientConfig {
    let mut properties = Properties::default();
    properties.set("bootstrap.servers", servers);
    properties.set("reconnect.backoff.ms", "1");
    ClientConfig::from_properties(&properties).unwrap().0
}

fn metadata(node_id: i32) -> MetadataResponse {
    let host = "127.0.0.1".to_owned();
    let broker = MetadataResponseBroker { node_id, host, port: 1, rack: None };
    MetadataResponse { brokers: vec![broker], ..Default::default() }
}

#[tokio::test]
async fn negotiation_falls_back_to_the_version_of_an_old_broker() {
    let (listener, address) = listen().await;
    let config = config("127.0.0.1:1");
    let serving = async {
        let mut broker = Broker(listener.accept().await.unwrap().0);
        let first = broker.request().await.unwrap();
        assert_eq!(first.api_version, 5);
        // A broker responds to an unknown version with version 0 (KIP-511).
        let refusal = offer(ErrorCode::UnsupportedVersion.code());
        broker.respond(first.correlation_id, ApiKey::ApiVersions, 0, &refusal).await;
        let second = broker.request().await.unwrap();
        assert_eq!(second.api_version, 2);
        broker.respond(second.correlation_id, ApiKey::ApiVersions, 2, &offer(0)).await;
    };
    let (connection, ()) = tokio::join!(Connection::open(&SystemNet, &address, &config), serving);
    assert_eq!(connection.unwrap().version::<MetadataRequest>(i16::MAX), Ok(9));
}

#[tokio::test]
async fn pipelined_requests_get_their_own_responses() {
    let (listener, address) = listen().await;
    let config = config("127.0.0.1:1");
    let (connection, mut broker) =
        tokio::join!(Connection::open(&SystemNet, &address, &config), Broker::accept(&listener));
    let connection = connection.unwrap();
    let request = MetadataRequest::default();
    let first = connection.start(&request, 9).unwrap();
    let second = connection.start(&request, 9).unwrap();
    for node_id in [5, 6] {
        let received = broker.request().await.unwrap();
        broker.respond(received.correlation_id, ApiKey::Metadata, 9, &metadata(node_id)).await;
    }
    assert_eq!(second.response(&connection).await.unwrap().brokers[0].node_id, 6);
    assert_eq!(first.response(&connection).await.unwrap().brokers[0].node_id, 5);
}

#[tokio::test]
async fn an_unexpected_correlation_id_closes_the_connection() {
    let (listener, address) = listen().await;
    let config = config("127.0.0.1:1");
    let (connection, mut broker) =
        tokio::join!(Connection::open(&SystemNet, &address, &config), Broker::accept(&listener));
    let connection = connection.unwrap();
    let pending = connection.start(&MetadataRequest::default(), 9).unwrap();
    broker.request().await.unwrap();
    broker.respond(4711, ApiKey::Metadata, 9, &metadata(1)).await;
    let error = pending.response(&connection).await.unwrap_err();
    assert!(matches!(error, Error::Disconnected { .. }), "{error}");
    assert!(!connection.is_open());
    assert!(connection.start(&MetadataRequest::default(), 9).is_err());
}

#[tokio::test]
async fn an_implausible_length_closes_the_connection_without_allocating() {
    let (listener, address) = listen().await;
    let config = config("127.0.0.1:1");
    let serving = async {
        let mut broker = Broker(listener.accept().await.unwrap().0);
        broker.request().await.unwrap();
        // A web server's response to a Kafka request.
        broker.0.write_all(b"HTTP/1.1 400 Bad Request\r\n").await.unwrap();
        broker
    };
    let (connection, _broker) =
        tokio::join!(Connection::open(&SystemNet, &address, &config), serving);
    let error = connection.unwrap_err();
    assert!(error.to_string().contains("is this a Kafka port?"), "{error}");
}

#[tokio::test]
async fn a_dropped_connection_is_closed() {
    let (listener, address) = listen().await;
    let config = config("127.0.0.1:1");
    let (connection, mut broker) =
        tokio::join!(Connection::open(&SystemNet, &address, &config), Broker::accept(&listener));
    drop(connection.unwrap());
    assert!(broker.request().await.is_none());
}

#[tokio::test]
async fn every_bootstrap_server_is_tried() {
    let (listener, address) = listen().await;
    // No process listens on port 1.
    let cluster = Cluster::new(
        config(&format!("127.0.0.1:1,{address}")),
        Environment::default(),
        Interceptors::default(),
        None,
    );
    let serving = async {
        let mut broker = Broker::accept(&listener).await;
        let received = broker.request().await.unwrap();
        broker.respond(received.correlation_id, ApiKey::Metadata, 9, &metadata(7)).await;
        broker
    };
    let (response, _broker) =
        tokio::join!(cluster.refresh(Some(Vec::new()), AutoCreate::Forbidden), serving);
    assert_eq!(response.unwrap().brokers[0].node_id, 7);
    assert!(cluster.with_metadata(|metadata| metadata.nodes.contains_key(&7)));
}

/// A frozen process still accepts connections.
#[tokio::test]
async fn a_broker_that_does_not_respond_is_skipped() {
    let ((_frozen, silent), (listener, alive)) = (listen().await, listen().await);
    let mut properties = Properties::default();
    properties.set("bootstrap.servers", format!("{silent},{alive}"));
    let (config, _) = ClientConfig::from_properties(&properties).unwrap();
    let cluster = Cluster::new(config, Environment::default(), Interceptors::default(), None);
    let (connection, _broker) = tokio::join!(cluster.any(), Broker::accept(&listener));
    assert_eq!(connection.unwrap().peer, alive);
}

#[tokio::test]
async fn a_tls_alert_names_the_setting_to_check() {
    let (listener, address) = listen().await;
    let config = config("127.0.0.1:1");
    let serving = async {
        let mut broker = Broker(listener.accept().await.unwrap().0);
        broker.request().await.unwrap();
        // Unexpected message.
        broker.0.write_all(&[21, 3, 3, 0, 2, 2, 10]).await.unwrap();
        broker
    };
    let (connection, _broker) =
        tokio::join!(Connection::open(&SystemNet, &address, &config), serving);
    let error = connection.unwrap_err();
    assert!(matches!(&error, Error::Insecure { reason, .. } if reason.contains("uses TLS")));
    assert!(error.is_authentication() && !error.is_retriable());
}

/// Accepts a login. Returns the message of the client.
async fn accept_login(listener: &TcpListener) -> Vec<u8> {
    let mut broker = Broker::accept(listener).await;
    let id = broker.request().await.unwrap().correlation_id;
    broker.respond(id, ApiKey::SaslHandshake, 1, &SaslHandshakeResponse::default()).await;
    let frame = broker.frame().await.unwrap();
    let id = RequestPrefix::peek(&frame).unwrap().correlation_id;
    broker.respond(id, ApiKey::SaslAuthenticate, 2, &SaslAuthenticateResponse::default()).await;
    assert_eq!(broker.request().await.unwrap().api_key, ApiKey::Metadata.value());
    frame
}

#[tokio::test]
async fn all_connections_log_in_with_the_tokens_of_the_application() {
    let (listener, address) = listen().await;
    let client = Client::builder(&address.to_string())
        .set("security.protocol", "SASL_PLAINTEXT")
        .token_provider(|| async { Ok(Token::new("abc").extension("logicalCluster", "lkc-1")) })
        .build()
        .unwrap();
    let (admin, producer) = (client.admin(), client.producer().unwrap());
    let frames = [
        tokio::select! {
            frame = accept_login(&listener) => frame,
            _ = admin.list_topics() => panic!("the broker does not respond"),
        },
        tokio::select! {
            frame = accept_login(&listener) => frame,
            _ = producer.send(Record::to("t")) => panic!("the broker does not respond"),
        },
    ];
    for frame in frames {
        let message = b"n,,\x01auth=Bearer abc\x01logicalCluster=lkc-1\x01\x01";
        assert!(frame.windows(message.len()).any(|part| part == message), "{frame:?}");
    }
}

#[test]
fn a_token_provider_needs_a_login() {
    let builder =
        || Client::builder("127.0.0.1:1").token_provider(|| async { Ok(Token::new("a")) });
    let error = builder().build().unwrap_err();
    assert!(error.to_string().contains("security.protocol=SASL_SSL"), "{error}");
    let other = builder().set("security.protocol", "SASL_SSL").set("sasl.mechanism", "PLAIN");
    assert!(other.build().unwrap_err().to_string().contains("sasl.mechanism"));
}

/// Closes new connections at their first request, as a broker does that expects a login.
async fn close_at_first_request(listener: &TcpListener) {
    let mut broker = Broker::accept(listener).await;
    broker.request().await.unwrap();
}

#[tokio::test]
async fn a_broker_that_serves_no_connection_ends_the_retries() {
    let (listener, address) = listen().await;
    let cluster = Cluster::new(
        config(&address.to_string()),
        Environment::default(),
        Interceptors::default(),
        None,
    );
    for _ in 0..3 {
        let (response, ()) = tokio::join!(
            cluster.refresh(Some(Vec::new()), AutoCreate::Forbidden),
            close_at_first_request(&listener)
        );
        // It can also be a broker that stops.
        let error = response.unwrap_err();
        assert!(error.is_retriable() && error.to_string().contains("check security.protocol"));
    }
    let refreshed = cluster.refresh(Some(Vec::new()), AutoCreate::Forbidden).await;
    let error = refreshed.unwrap_err();
    assert!(error.is_authentication() && !error.is_retriable(), "{error}");
}

#[tokio::test]
async fn a_broker_that_restarts_is_retried() {
    let (listener, address) = listen().await;
    let cluster = Cluster::new(
        config(&address.to_string()),
        Environment::default(),
        Interceptors::default(),
        None,
    );
    for _ in 0..4 {
        let refresh = || cluster.refresh(Some(Vec::new()), AutoCreate::Forbidden);
        let (response, ()) = tokio::join!(refresh(), close_at_first_request(&listener));
        assert!(response.unwrap_err().is_retriable());
        let serving = async {
            let mut broker = Broker::accept(&listener).await;
            let received = broker.request().await.unwrap();
            let metadata = MetadataResponse {
                brokers: vec![MetadataResponseBroker {
                    node_id: 7,
                    host: address.host.clone(),
                    port: i32::from(address.port),
                    rack: None,
                }],
                ..Default::default()
            };
            broker.respond(received.correlation_id, ApiKey::Metadata, 9, &metadata).await;
            broker
        };
        let (response, broker) = tokio::join!(refresh(), serving);
        response.unwrap();
        let connection = cluster.any().await.unwrap();
        drop(broker);
        // Returns when the client has noticed the end of the connection.
        connection.call(&MetadataRequest::default()).await.unwrap_err();
    }
}

/// Two brokers. The client knows both, and has sent the first one a request without a response.
async fn with_late_request() -> (Late, Broker, Broker, MetadataResponse) {
    let ((first, one), (second, two)) = (listen().await, listen().await);
    let cluster = Cluster::new(
        config(&one.to_string()),
        Environment::default(),
        Interceptors::default(),
        None,
    );
    let broker = |(node_id, HostPort { host, port })| MetadataResponseBroker {
        node_id,
        host,
        port: port.into(),
        rack: None,
    };
    let both =
        MetadataResponse { brokers: [(1, one), (2, two)].map(broker).into(), ..Default::default() };
    cluster.with_metadata(|metadata| metadata.update(both.clone()));
    let late = tokio::spawn(async move {
        cluster.node(crate::BrokerId(1)).await?.call(&MetadataRequest::default()).await
    });
    (late, Broker::accept(&first).await, Broker::accept(&second).await, both)
}

type Late = tokio::task::JoinHandle<Result<MetadataResponse>>;

async fn respond_with(broker: &mut Broker, metadata: &MetadataResponse) {
    let request = broker.request().await.unwrap();
    broker.respond(request.correlation_id, ApiKey::Metadata, 9, metadata).await;
}

#[tokio::test]
async fn a_silent_broker_is_left_when_the_cluster_has_lost_it() {
    let (late, _silent, mut other, mut metadata) = with_late_request().await;
    metadata.brokers.remove(0);
    respond_with(&mut other, &metadata).await;
    let error = late.await.unwrap().unwrap_err();
    assert!(error.is_retriable() && error.to_string().contains("has lost a broker"), "{error}");
}

#[tokio::test]
async fn a_slow_broker_keeps_its_connection() {
    let (late, mut slow, mut other, metadata) = with_late_request().await;
    respond_with(&mut other, &metadata).await;
    respond_with(&mut other, &metadata).await;
    respond_with(&mut slow, &metadata).await;
    late.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_dead_connection_closes_although_each_caller_gives_up_early() {
    let (listener, address) = listen().await;
    let mut config = config("127.0.0.1:1");
    config.request_timeout_ms = 3_000;
    let (connection, _silent) =
        tokio::join!(Connection::open(&SystemNet, &address, &config), Broker::accept(&listener));
    let (connection, request) = (connection.unwrap(), MetadataRequest::default());
    connection.report_lateness(|_| {});
    for _ in 0..4 {
        let outcome = timeout(Duration::from_millis(1_500), connection.call(&request)).await;
        assert!(!matches!(outcome, Ok(Ok(_))));
    }
    assert!(!connection.is_open());
}
