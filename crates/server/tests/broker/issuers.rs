//! OAUTHBEARER with an issuer that this test plays: the broker gets the signing keys from it, and the
//! client its token.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use kalda_client::{Client, Error};

use crate::broker::rig::Rig;

const KEYS: &str = r#"{"keys":[{"kty":"EC","crv":"P-256","kid":"one","use":"sig","x":"B5Gw9yXYFQa_g1XIDu58jncMIs3WEW_9kTkYR4kBlm8","y":"MH0htMVCjVFdS5ev1nWpGcwOSZlouzPG2g8nBPvrYqE"}]}"#;
/// Signed with the key above for alice, until the year 2100.
const TOKEN: &str = "eyJhbGciOiJFUzI1NiIsImtpZCI6Im9uZSJ9.eyJpc3MiOiJpc3N1ZXIiLCJhdWQiOiJrYWxkYSIsInN1YiI6ImFsaWNlIiwiaWF0IjoxNzAwMDAwMDAwLCJleHAiOjQxMDI0NDQ4MDB9.N7Z2Htja06j_Z13G4CTYsibMV20_Mjipcubfc8cQ5oFzvlHq14h-Ok5lcrdWzvv8EZWgZwDcvxM3fUaHnPPCGg";

/// Responds to requests until the test ends.
struct Issuer {
    url: String,
    /// The first line of each request.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Issuer {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&requests);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let mut request = [0; 4096];
                let len = stream.read(&mut request).unwrap();
                let request = String::from_utf8_lossy(&request[..len]).into_owned();
                // alice:secret
                let is_known = request.contains("Basic YWxpY2U6c2VjcmV0");
                let (status, body) = match request.split(' ').nth(1).unwrap() {
                    "/keys" => ("200 OK", KEYS.to_owned()),
                    "/token" if is_known => {
                        ("200 OK", format!(r#"{{"access_token":"{TOKEN}","expires_in":3600}}"#))
                    }
                    _ => ("401 Unauthorized", r#"{"error":"invalid_client"}"#.to_owned()),
                };
                seen.lock().unwrap().push(request.lines().next().unwrap().to_owned());
                let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
                let _closed = stream.write_all((head + &body).as_bytes());
            }
        });
        Self { url, requests }
    }
}

fn client(rig: &Rig, issuer: &Issuer, secret: &str) -> Client {
    let token_url = format!("{}/token", issuer.url);
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";
    Client::builder(&rig.addresses()[1].to_string())
        .set("security.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism", "OAUTHBEARER")
        .set("sasl.jaas.config", module)
        .set("sasl.oauthbearer.token.endpoint.url", &token_url)
        .set("sasl.oauthbearer.client.credentials.client.id", "alice")
        .set("sasl.oauthbearer.client.credentials.client.secret", secret)
        .set("org.apache.kafka.sasl.oauthbearer.allowed.urls", &token_url)
        .build()
        .unwrap()
}

#[tokio::test]
async fn keys_and_tokens_come_from_the_issuer() {
    let issuer = Issuer::start();
    let keys_url = format!("{}/keys", issuer.url);
    let rig = Rig::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,USERS://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &keys_url),
        ("org.apache.kafka.sasl.oauthbearer.allowed.urls", &keys_url),
        ("sasl.oauthbearer.expected.issuer", "issuer"),
        ("sasl.oauthbearer.expected.audience", "kalda"),
        ("connection.failed.authentication.delay.ms", "0"),
    ]);
    let alice = client(&rig, &issuer, "secret");
    assert_eq!(alice.admin().list_topics().await.unwrap(), []);
    assert_eq!(*issuer.requests.lock().unwrap(), ["GET /keys HTTP/1.1", "POST /token HTTP/1.1"]);
    let refused = client(&rig, &issuer, "wrong").admin().list_topics().await.unwrap_err();
    assert!(matches!(refused, Error::Insecure { .. }), "{refused}");
    assert!(refused.to_string().contains("401 Unauthorized invalid_client"), "{refused}");
}
