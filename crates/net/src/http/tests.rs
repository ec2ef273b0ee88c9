//! The choice of a proxy, which connects to nothing, and requests to one server on loopback.

use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;
use crate::{Listener, Pending, Stream, SystemNet};

type Pairs<'a> = &'a [(&'a str, &'a str)];

const BOTH: Pairs<'_> =
    &[("HTTPS_PROXY", "http://u:p%40@secure:1"), ("http_proxy", "u:p%40@plain:2")];
const EMPTY: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

fn choose(url: &Uri, variables: Pairs<'_>) -> Result<Option<Proxy>, String> {
    Proxy::choose(url, &|name| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
}

fn route(url: &str, variables: Pairs<'_>) -> String {
    let proxy = choose(&url.parse().unwrap(), variables).unwrap();
    proxy.map_or("direct".to_owned(), |it| it.url().authority().unwrap().to_string())
}

/// Every name leads to one server.
#[derive(Debug)]
struct OneServer(SocketAddr, Pairs<'static>);

impl Net for OneServer {
    fn connect<'a>(&'a self, _: &'a str, _: u16) -> Pending<'a, Stream> {
        SystemNet.connect_to(self.0)
    }

    fn proxy(&self, url: &Uri) -> Result<Option<Proxy>, String> {
        choose(url, self.1)
    }

    fn bind(&self, _: &str, _: u16, _: i32) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Gets URLs from a server that accepts one connection. Returns what it has read, and the errors.
async fn get(urls: &[&str], variables: Pairs<'static>, response: &'static str) -> (String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let net = OneServer(listener.local_addr().unwrap(), variables);
    let served = tokio::spawn(async move {
        let (mut stream, mut heads) =
            (BufReader::new(listener.accept().await.unwrap().0), String::new());
        drop(listener);
        while let Ok(len @ 1..) = stream.read_line(&mut heads).await {
            if len == 2 {
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        }
        heads
    });
    let time = Duration::from_secs(60);
    let limits = Limits { connect: time, silence: time, response_bytes: 0 };
    let client = Client::new(Box::new(|| Err(io::Error::other("TLS begins"))), limits);
    let mut errors = String::new();
    for url in urls {
        let sent = client.send(&net, Request::get(*url).body(Whole::default()).unwrap()).await;
        errors.extend(sent.err().map(|it| it.to_string()));
    }
    drop(client);
    (served.await.unwrap(), errors)
}

#[test]
fn the_scheme_chooses_the_variable() {
    assert_eq!(
        [route("https://a.test", BOTH), route("http://a.test", BOTH)],
        ["secure:1", "plain:2"]
    );
    assert_eq!(route("http://a.test", &[BOTH[0], ("HTTP_PROXY", "")]), "direct");
    let java = (
        "KAFKA_OPTS",
        "-Dhttps.proxyHost=j -Dhttps.proxyPort=3 -Dhttp.nonProxyHosts='*.b.test|10.*'",
    );
    assert_eq!(route("https://a.test", &[java, BOTH[0]]), "secure:1");
    let routes =
        ["https://a.test", "https://a.b.test", "https://10.0.0.1"].map(|it| route(it, &[java]));
    assert_eq!(routes, ["j:3", "direct", "direct"]);
}

#[test]
fn no_proxy_has_domains_networks_and_ports() {
    for (list, host, is_direct) in [
        ("x, a.test", "s3.a.test", true),
        ("a.test", "ba.test", false),
        ("a.test:443", "a.test", true),
        ("a.test:9000", "a.test", false),
        ("10.0.0.0/8,", "10.1.2.3:9000", true),
        ("10.0.0.0/8,", "192.0.2.1", false),
        ("[fd01::1]", "[fd01::1]", true),
        ("*", "192.0.2.1", true),
    ] {
        let route = route(&format!("https://{host}"), &[BOTH[0], ("no_proxy", list)]);
        assert_eq!(route == "direct", is_direct, "{list} {host}");
    }
}

#[test]
fn credentials_and_kubernetes_never_take_a_proxy() {
    let all = [
        BOTH[1],
        ("KUBERNETES_SERVICE_HOST", "fd02::1"),
        ("IDENTITY_ENDPOINT", "http://192.0.2.1:8081/msi"),
    ];
    let hosts = "localhost:1 [::1] 169.254.169.254 169.254.170.23 [fd00:ec2::23] metadata.google.internal \
                 kubernetes.default.svc minio.a.svc.cluster.local [fd02::1] 192.0.2.1:8081";
    for host in hosts.split(' ') {
        assert_eq!(route(&format!("http://{host}/"), &all), "direct", "{host}");
    }
}

#[test]
fn a_proxy_that_cannot_be_used_is_not_bypassed() {
    for value in [
        "socks5://p:1",
        "https://p",
        "http://u:secret @p",
        "http://u:secret@x@p",
        "http://secret:1/x@p",
    ] {
        let error =
            choose(&"https://a.test".parse().unwrap(), &[("https_proxy", value)]).unwrap_err();
        assert!(error.starts_with("HTTPS_PROXY") && !error.contains("secret"), "{error}");
    }
}

#[tokio::test]
async fn requests_share_a_connection_but_no_account() {
    let (heads, errors) =
        get(&["http://u:p%2Fw@a.test?q", "ftp://a.test", "http://a.test/b"], &[], EMPTY).await;
    let common = format!("HTTP/1.1\r\nhost: a.test\r\nuser-agent: {AGENT}\r\n");
    assert_eq!(
        heads,
        format!("GET /?q {common}authorization: Basic dTpwL3c=\r\n\r\nGET /b {common}\r\n")
    );
    assert_eq!(errors, "the URL must begin with http:// or https://");
}

#[tokio::test]
async fn a_proxy_reads_plain_requests_and_tunnels_the_others() {
    let (head, _) = get(&["http://a:b@a.test/x"], BOTH, EMPTY).await;
    assert!(
        head.starts_with("GET http://a.test/x ")
            && head.contains("proxy-authorization: Basic dTpwQA=="),
        "{head}"
    );
    for (response, cause) in [
        (EMPTY, "TLS begins"),
        ("HTTP/1.0 403 Filtered\r\n\r\n", "the proxy responds with 403 Filtered"),
    ] {
        let (head, error) = get(&["https://a:b@a.test/x"], BOTH, response).await;
        assert!(
            head.starts_with("CONNECT a.test:443 ") && head.ends_with("Basic dTpwQA==\r\n\r\n"),
            "{head}"
        );
        assert_eq!(
            error,
            format!(
                "cannot connect to https://a.test through the proxy secure:1 (see NO_PROXY): {cause}"
            )
        );
    }
}
