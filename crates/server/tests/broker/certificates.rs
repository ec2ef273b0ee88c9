//! TLS listeners: changed certificates are used without a restart, expired ones are refused, and a client
//! with TLS at a listener without it fails at once.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kalda_client::Client;
use kalda_security::tls::authority::{Authority, KeyAndCertificate, Validity};
use kalda_security::tls::client_config;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

use crate::broker::rig::Rig;

type TlsStream = StreamOwned<ClientConnection, TcpStream>;

fn validity() -> Validity {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    Validity { now_ms: now.as_millis() as u64, days: 2 }
}

/// An authority, and the text of a key store with a certificate from it.
fn issue(name: &str) -> (KeyAndCertificate, String) {
    let (authority, own) = Authority::create(name, validity()).unwrap();
    let node = authority.issue("node", &["localhost".to_owned()], validity()).unwrap();
    (own, node.key + &node.certificate)
}

/// Connects as a client that trusts only this authority. `None` if the handshake fails.
fn connect(address: SocketAddr, trusted: &KeyAndCertificate) -> Option<TlsStream> {
    connect_as(address, trusted, None)
}

/// As [`connect`], with a certificate.
fn connect_as(
    address: SocketAddr,
    trusted: &KeyAndCertificate,
    own: Option<&KeyAndCertificate>,
) -> Option<TlsStream> {
    let mut stream = tls_stream(address, trusted, own);
    is_served(&mut stream).then_some(stream)
}

fn tls_stream(
    address: SocketAddr,
    trusted: &KeyAndCertificate,
    own: Option<&KeyAndCertificate>,
) -> TlsStream {
    let setting = |name: &str| match name {
        "ssl.truststore.type" | "ssl.keystore.type" => Some("PEM".to_owned()),
        "ssl.truststore.certificates" => Some(trusted.certificate.clone()),
        "ssl.keystore.key" => own.map(|own| own.key.clone()),
        "ssl.keystore.certificate.chain" => own.map(|own| own.certificate.clone()),
        _ => None,
    };
    let config = client_config(&setting).unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let connection = ClientConnection::new(Arc::clone(&config), name).unwrap();
    StreamOwned::new(connection, TcpStream::connect(address).unwrap())
}

fn is_served(stream: &mut TlsStream) -> bool {
    let hello = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x07\xff\xff";
    let mut len = [0; 4];
    if stream.write_all(hello).is_err() || stream.read_exact(&mut len).is_err() {
        return false;
    }
    stream.read_exact(&mut vec![0; u32::from_be_bytes(len) as usize]).is_ok()
}

fn await_connection(address: SocketAddr, trusted: &KeyAndCertificate) -> TlsStream {
    let begun = Instant::now();
    loop {
        if let Some(stream) = connect(address, trusted) {
            return stream;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "the certificate is not used");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn changed_certificates_are_used_without_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let store = home.path().join("node.pem");
    let (old, old_store) = issue("old");
    let (new, new_store) = issue("new");
    std::fs::write(&store, &old_store).unwrap();
    let rig = Rig::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://localhost:0"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", store.to_str().unwrap()),
    ]);
    let address = rig.addresses()[1];
    let mut open = connect(address, &old).unwrap();
    assert!(connect(address, &new).is_none());
    std::fs::write(&store, &new_store).unwrap();
    await_connection(address, &new);
    assert!(connect(address, &old).is_none());
    assert!(is_served(&mut open), "an open connection continues");
}

/// As with `kafka-configs --add-config listener.name.….ssl.keystore.location=…`.
#[test]
fn a_listener_gets_another_key_store_while_the_node_runs() {
    let home = tempfile::tempdir().unwrap();
    let [(old, old_store), (new, new_store)] = ["old", "new"].map(|name| {
        let (authority, store) = issue(name);
        let path = home.path().join(format!("{name}.pem"));
        std::fs::write(&path, store).unwrap();
        (authority, path.to_str().unwrap().to_owned())
    });
    let rig = Rig::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://localhost:0"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &old_store),
    ]);
    let address = rig.addresses()[1];
    assert!(connect(address, &old).is_some());
    let mut admin = rig.client();
    let mut alter = |name: &str, value: &str| {
        const BROKER: i8 = 4;
        let (code, text) = admin.alter_resource(BROKER, "1", &[(name, value)]);
        (code, text.unwrap_or_default())
    };
    const LOCATION: &str = "listener.name.ssl.ssl.keystore.location";
    let (code, text) = alter("ssl.keystore.location", &new_store);
    assert!(code == 42 && text.contains("only per-listener"), "{code} {text}");
    let (code, text) = alter(LOCATION, &old_store.replace("old.pem", "nowhere.pem"));
    assert!(code == 42 && text.contains("/nowhere.pem cannot be read"), "{code} {text}");
    let (code, text) = alter(LOCATION, "/elsewhere/new.pem");
    assert!(code == 44 && text.ends_with("allowed.locations=/elsewhere/new.pem"), "{code} {text}");
    assert_eq!(alter(LOCATION, &new_store).0, 0);
    await_connection(address, &new);
    // The setting is part of the metadata.
    let rig = rig.restart();
    await_connection(rig.addresses()[1], &new);
}

#[test]
fn an_expired_certificate_is_refused_on_both_sides() {
    let long_ago = Validity { now_ms: validity().now_ms - 10 * 24 * 60 * 60 * 1000, days: 1 };
    let (authority, own) = Authority::create("authority", validity()).unwrap();
    let issue = |validity| authority.issue("node", &["localhost".to_owned()], validity).unwrap();
    let (valid, expired) = (issue(validity()), issue(long_ago));
    let start = |node: &KeyAndCertificate| {
        Rig::start(&[
            ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://localhost:0"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.key", &node.key),
            ("ssl.keystore.certificate.chain", &node.certificate),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.certificates", &own.certificate),
            ("ssl.client.auth", "required"),
        ])
    };
    let rig = start(&valid);
    let address = rig.addresses()[1];
    assert!(connect_as(address, &own, Some(&valid)).is_some());
    assert!(connect_as(address, &own, Some(&expired)).is_none());
    assert!(connect(address, &own).is_none(), "a client without a certificate");
    let rig = start(&expired);
    assert!(connect_as(rig.addresses()[1], &own, Some(&valid)).is_none());
}

/// The node responds with a TLS alert. A closed connection would look like a restart, so clients would try
/// again until their timeout.
#[tokio::test]
async fn a_client_with_tls_at_a_listener_without_it_fails_at_once() {
    let rig = Rig::start(&[]);
    let client = Client::builder(&rig.address().to_string())
        .set("security.protocol", "SSL")
        .set("ssl.truststore.type", "PEM")
        .set("ssl.truststore.certificates", &issue("any").0.certificate)
        .build()
        .unwrap();
    let error = client.admin().list_topics().await.unwrap_err();
    assert!(error.is_authentication(), "{error}");
    assert!(error.to_string().contains("does not use TLS at this port"), "{error}");
}

#[test]
fn the_console_has_the_certificate_of_a_listener() {
    let home = tempfile::tempdir().unwrap();
    let (authority, text) = issue("console");
    let store = home.path().join("node.pem");
    std::fs::write(&store, text).unwrap();
    let listener = format!("https://127.0.0.1:{}", crate::cluster::rig::free_port());
    let rig = Rig::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://localhost:0"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", store.to_str().unwrap()),
        ("metrics.listener", &listener),
    ]);
    let address = rig.server().metrics_address().unwrap();
    let request = b"POST /api/logout HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n";
    let (mut secure, mut response) = (tls_stream(address, &authority, None), Vec::new());
    secure.write_all(request).unwrap();
    let _closed = secure.read_to_end(&mut response);
    let response = String::from_utf8(response).unwrap();
    assert!(
        response.starts_with("HTTP/1.1 200") && response.contains("; Secure\r\n"),
        "{response}"
    );

    let (mut plain, mut response) = (TcpStream::connect(address).unwrap(), Vec::new());
    plain.write_all(request).unwrap();
    let _reset = plain.read_to_end(&mut response);
    assert!(!response.starts_with(b"HTTP"));
}

#[test]
fn https_without_a_certificate_stops_the_start() {
    let home = tempfile::tempdir().unwrap();
    let settings = [
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", home.path().to_str().unwrap()),
        ("metrics.listener", "https://127.0.0.1:1"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let (config, _) = kalda_server::BrokerConfig::load(None, [], &settings).unwrap();
    let error = kalda_server::Server::start(config).err().unwrap().to_string();
    assert!(error.contains("listener PLAINTEXT, which has no TLS"), "{error}");
}
