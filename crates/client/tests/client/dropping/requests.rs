//! Single requests: on a connection to a broker, and over HTTP.

use kalda_client::config::ClientConfig;
use kalda_client::http::{
    self, get, get_large, get_with_headers, get_with_token, post_json, post_large, post_protobuf,
    post_with_headers, request_token,
};
use kalda_client::{Connection, Environment, HostPort, Properties, Result};
use kalda_protocol::messages::metadata::MetadataRequest;
use kalda_security::sasl::TokenRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::{LATENCY, at_each_wait, far_away};

#[tokio::test]
async fn requests_to_a_broker() {
    let broker = far_away().await;
    let servers = broker.bootstrap_servers();
    let properties = Properties::parse(&format!("bootstrap.servers={servers}"));
    let (config, _) = ClientConfig::from_properties(&properties).unwrap();
    let (host, port) = servers.split_once(':').unwrap();
    let peer = HostPort { host: host.to_owned(), port: port.parse().unwrap() };
    let net = Environment::default().net;
    let opened = at_each_wait(async || Connection::open(&*net, &peer, &config).await).await;
    let connection = opened.unwrap();
    at_each_wait(async || connection.versions_now().await).await.unwrap();
    let request = MetadataRequest::default();
    let metadata = at_each_wait(async || connection.call(&request).await).await.unwrap();
    assert_eq!(metadata.brokers.len(), 1);
    at_each_wait(async || connection.call_up_to(&request, 4).await).await.unwrap();
}

/// Responds to each request after a round trip.
async fn respond(listener: TcpListener) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        tokio::spawn(async move {
            // The client may have gone.
            let _read = stream.read(&mut [0; 4096]).await;
            sleep(2 * LATENCY).await;
            let _sent = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}").await;
        });
    }
}

#[tokio::test]
async fn requests_over_http() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let server = tokio::spawn(respond(listener));
    let net = &*Environment::default().net;
    let ended = |outcome: std::result::Result<_, kalda_client::http::HttpError>| {
        Result::Ok(outcome.unwrap())
    };
    let request = TokenRequest {
        url: url.clone(),
        authorization: String::new(),
        body: String::new(),
        tls: None,
    };
    let got = at_each_wait(async || ended(get(net, &url, None).await)).await;
    let large = at_each_wait(async || ended(get_large(net, &url, None, None).await)).await;
    let with_headers = async || ended(get_with_headers(net, &url, None, &[]).await);
    assert_eq!(at_each_wait(with_headers).await, large);
    let with_token = at_each_wait(async || ended(get_with_token(net, &url, None, "t").await)).await;
    let posted = async || ended(post_json(net, &url, None, "{}".to_owned()).await);
    let posted = at_each_wait(posted).await;
    let commit = async || ended(post_large(net, &url, None, None, "{}".to_owned()).await);
    assert_eq!(at_each_wait(commit).await, posted);
    let signed = async || ended(post_with_headers(net, &url, None, &[], "{}".to_owned()).await);
    assert_eq!(at_each_wait(signed).await, posted);
    let head = || hyper::Request::put("/");
    let put = async || ended(http::request(net, &url, None, head(), String::new()).await);
    assert_eq!(at_each_wait(put).await, posted);
    let token = at_each_wait(async || ended(request_token(net, &request).await)).await;
    assert_eq!([got, large, with_token, posted, token], [(); 5].map(|()| Ok("{}".to_owned())));
    let sent = async || {
        post_protobuf(net, &url, None, Vec::new()).await.unwrap();
        Result::Ok(())
    };
    at_each_wait(sent).await.unwrap();
    server.abort();
}
