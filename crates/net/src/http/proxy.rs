//! Which proxy a request takes, and the tunnel through it. See `docs/proxies.md`.

use std::future::poll_fn;
use std::{fmt, io};

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use super::{AGENT, host, port};
use crate::Stream;

/// These mean something else at the proxy: this machine, its cloud's credentials, and its Kubernetes cluster.
const LOCAL: &str = "localhost, 0.0.0.0, 127.0.0.0/8, ::1, 169.254.0.0/16, fe80::/10, fd00:ec2::/32, \
                     metadata.google.internal, kubernetes.default, .svc, .cluster.local";
/// The variables that give other addresses to the same services.
const LOCAL_VARIABLES: &[&str] = &[
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT",
    "GCE_METADATA_HOST",
    "GCE_METADATA_IP",
    "GCE_METADATA_ROOT",
    "IDENTITY_ENDPOINT",
    "KUBERNETES_SERVICE_HOST",
];
const HEAD_BYTES_MAX: usize = 16 * 1024;

type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// An HTTP proxy. Its texts do not contain its password.
#[derive(Debug)]
pub struct Proxy(Intercept);

impl Proxy {
    /// The proxy that environment variables name for a URL.
    pub(crate) fn choose(url: &Uri, variables: Variables<'_>) -> Result<Option<Self>, String> {
        let scheme = url.scheme_str().unwrap_or_default();
        let name = format!("{}_PROXY", scheme.to_uppercase());
        let of_java = || {
            let port = java_property(&format!("{scheme}.proxyPort"), variables);
            let port = port.as_deref().unwrap_or(if scheme == "http" { "80" } else { "443" });
            Some(format!("{}:{port}", java_property(&format!("{scheme}.proxyHost"), variables)?))
        };
        let named = in_either_case(&name, variables).or_else(of_java);
        let Some(named) = named.filter(|_| !is_exempt(url, variables)) else { return Ok(None) };
        // The matcher ignores a value that it cannot read, and takes a password's second `@` for part of the host.
        match Matcher::builder().all(named.trim()).build_lossy().intercept(url) {
            Some(proxy) if super::is_plain(proxy.uri()) && has_plain_account(&named) => {
                Ok(Some(Self(proxy)))
            }
            _ => Err(format!(
                "{name} must be like http://user:password@host:port, with the password percent-encoded. To connect directly, add {} to NO_PROXY",
                host(url)
            )),
        }
    }

    pub(super) fn url(&self) -> &Uri {
        self.0.uri()
    }

    pub(super) fn login(&self) -> Option<&HeaderValue> {
        self.0.basic_auth()
    }

    /// RFC 9110, section 9.3.6. The tunnel of `hyper-util` would not tell why the proxy refuses.
    pub(super) async fn open_tunnel(&self, stream: &Stream, url: &Uri) -> io::Result<()> {
        let server = format!("{}:{}", url.host().unwrap_or_default(), port(url));
        let login = self.login().and_then(|it| it.to_str().ok());
        let login = login.map(|it| format!("Proxy-Authorization: {it}\r\n")).unwrap_or_default();
        let request = format!(
            "CONNECT {server} HTTP/1.1\r\nHost: {server}\r\nUser-Agent: {AGENT}\r\n{login}\r\n"
        );
        let mut unsent = request.as_bytes();
        while !unsent.is_empty() {
            poll_fn(|context| stream.poll_write_ready(context)).await?;
            match stream.try_write(unsent) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => unsent = &unsent[sent?..],
            }
        }
        // In TLS the client speaks first, so nothing follows the head.
        let (mut head, mut len) = (vec![0; HEAD_BYTES_MAX], 0);
        while !is_accepted(&head[..len])? {
            poll_fn(|context| stream.poll_read_ready(context)).await?;
            match stream.try_read(&mut head[len..]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) => return Err(io::Error::other("the response of the proxy is incomplete")),
                read => len += read?,
            }
        }
        Ok(())
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the proxy {}:{} (see NO_PROXY)", host(self.url()), port(self.url()))
    }
}

/// False while the head of the response is incomplete.
fn is_accepted(head: &[u8]) -> io::Result<bool> {
    let mut headers = [httparse::EMPTY_HEADER; 100];
    let mut response = httparse::Response::new(&mut headers);
    let is_complete = response.parse(head).map_err(io::Error::other)?.is_complete();
    match response.code.zip(response.reason) {
        Some((code @ 300.., reason)) => {
            Err(io::Error::other(format!("the proxy responds with {code} {reason}")))
        }
        _ => Ok(is_complete),
    }
}

fn has_plain_account(proxy: &str) -> bool {
    let account = proxy.split_once("://").map_or(proxy, |it| it.1).rsplit_once('@');
    account.is_none_or(|(account, _)| !account.contains(['@', '/', '?', '#']))
}

fn is_exempt(url: &Uri, variables: Variables<'_>) -> bool {
    let is_here = |place: String| {
        place == host(url) || place.parse::<Uri>().is_ok_and(|it| it.host() == url.host())
    };
    let lists =
        [in_either_case("NO_PROXY", variables), java_property("http.nonProxyHosts", variables)];
    // The matcher knows domains and networks. Go and Java also allow ports and stars.
    let own_port = format!(":{}", port(url));
    let entries = lists.iter().flatten().flat_map(|list| list.split([',', '|', ' '])).map(
        |entry| match entry.strip_suffix('*') {
            Some(beginning) if host(url).starts_with(beginning) => host(url),
            _ => entry
                .strip_suffix(&own_port)
                .unwrap_or(entry)
                .trim_start_matches(['*', '['])
                .trim_end_matches(']'),
        },
    );
    let matcher =
        Matcher::builder().all("any").no(Vec::from_iter(entries.chain([LOCAL])).join(","));
    matcher.build_lossy().intercept(url).is_none()
        || LOCAL_VARIABLES.iter().filter_map(|it| variables(it)).any(is_here)
}

fn in_either_case(name: &str, variables: Variables<'_>) -> Option<String> {
    [name, &name.to_lowercase()].into_iter().filter_map(variables).find(|it| !it.trim().is_empty())
}

/// A property in the options for Kafka's JVM. The last value counts.
fn java_property(name: &str, variables: Variables<'_>) -> Option<String> {
    let start = format!("-D{name}=");
    ["KAFKA_OPTS", "JAVA_TOOL_OPTIONS"].into_iter().filter_map(variables).find_map(|options| {
        let value = options.split_whitespace().rev().find_map(|it| it.strip_prefix(&start))?;
        Some(value.trim_matches(['"', '\'']).to_owned()).filter(|it| !it.is_empty())
    })
}
