//! `redpanda start`, as programs for the image `redpandadata/redpanda` call it: the addresses are in options or in
//! `/etc/redpanda/redpanda.yaml`.

mod admin_port;

use std::collections::BTreeMap;

use kalda_server::HttpPort;
use kalda_tools::failure::{Failure, Outcome};

/// Where programs put the configuration.
const FILE: &str = "/etc/redpanda/redpanda.yaml";

/// What programs wait for in the log.
pub(super) const READY: &[&str] = &["Started Kafka API server", "Successfully started Redpanda!"];

/// An address of one of the APIs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Address {
    name: String,
    host: String,
    port: String,
    /// `none`, `sasl` or nothing.
    authentication: String,
    /// In a list of TLS settings: whether they apply.
    is_enabled: bool,
}

impl Address {
    /// Parses `NAME://HOST:PORT` or `HOST:PORT`.
    fn parse(text: &str, usual_port: u16) -> Self {
        let usual_port = usual_port.to_string();
        let (name, address) = text.split_once("://").unwrap_or(("default", text));
        let (host, port) = address.rsplit_once(':').unwrap_or((address, &usual_port));
        let own = |text: &str| text.to_owned();
        Self { name: own(name), host: own(host), port: own(port), ..Self::default() }
    }

    fn text(&self) -> String {
        format!("{}://{}:{}", self.name, self.host, self.port)
    }
}

/// The settings for the options after `redpanda start`. Also opens the admin port, if the file names one.
pub(super) fn prepare(options: &[String]) -> Outcome<BTreeMap<String, String>> {
    let file = match std::fs::read_to_string(FILE) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(Failure::Message(format!("{FILE}: {error}"))),
    };
    let mut settings = from(options, &file).map_err(Failure::Message)?;
    settings.extend(http(options, &file).map_err(Failure::Message)?);
    for Address { host, port, .. } in listed(&file, "admin") {
        if let Err(error) = admin_port::serve(&format!("{host}:{port}")) {
            tracing::warn!("{FILE}: cannot listen on the admin port {host}:{port}: {error}");
        }
    }
    Ok(settings)
}

/// The addresses of the schema registry and of the HTTP API. A port that requires protection stops the start.
fn http(options: &[String], file: &str) -> Result<BTreeMap<String, String>, String> {
    let mut settings = BTreeMap::new();
    for (port, option, key) in [
        (HttpPort::Registry, "--schema-registry-addr", "schema_registry_api"),
        (HttpPort::Api, "--pandaproxy-addr", "pandaproxy_api"),
    ] {
        let in_file = listed(file, key);
        if in_file.iter().any(|it| !["", "none"].contains(&&*it.authentication))
            || listed(file, &format!("{key}_tls")).iter().any(|it| it.is_enabled)
        {
            return Err(format!(
                "{FILE}: {key} has TLS or a login, which only works with the settings of Kafka: set KAFKA_LISTENER_SECURITY_PROTOCOL_MAP and start the image without `redpanda start`"
            ));
        }
        let given = value(options, option)
            .map(|list| list.split(',').map(|it| Address::parse(it, port.usual())));
        let all = given.map_or(in_file, Iterator::collect);
        let all: Vec<_> = all.iter().map(|it| format!("{}:{}", it.host, it.port)).collect();
        if !all.is_empty() {
            settings.insert(port.setting().to_owned(), all.join(","));
        }
    }
    Ok(settings)
}

fn from(options: &[String], file: &str) -> Result<BTreeMap<String, String>, String> {
    let addresses = |option: &str, key: &str| match value(options, option) {
        Some(list) => list.split(',').map(|it| Address::parse(it, 9092)).collect(),
        None => listed(file, key),
    };
    let bound: Vec<Address> = addresses("--kafka-addr", "kafka_api");
    let advertised = addresses("--advertise-kafka-addr", "advertised_kafka_api");
    if let Some(login) = bound.iter().find(|it| !["", "none"].contains(&&*it.authentication)) {
        return Err(format!(
            "{FILE}: the listener {} has authentication_method: {}, which only works with the settings of Kafka: set KAFKA_LISTENER_SECURITY_PROTOCOL_MAP and start the image without `redpanda start`",
            login.name, login.authentication
        ));
    }
    let Some(first) = bound.first() else { return Ok(BTreeMap::new()) };
    let list = |all: &[Address]| all.iter().map(Address::text).collect::<Vec<_>>().join(",");
    let protocols: Vec<_> = bound.iter().map(|it| format!("{}:PLAINTEXT", it.name)).collect();
    let mut settings = BTreeMap::from([
        ("listeners".to_owned(), list(&bound)),
        ("listener.security.protocol.map".to_owned(), protocols.join(",")),
        ("inter.broker.listener.name".to_owned(), first.name.clone()),
    ]);
    if !advertised.is_empty() {
        settings.insert("advertised.listeners".to_owned(), list(&advertised));
    }
    Ok(settings)
}

/// The value of an option, in the form `--option VALUE` or `--option=VALUE`.
fn value<'a>(options: &'a [String], name: &str) -> Option<&'a str> {
    options.iter().enumerate().find_map(|(at, option)| match option.strip_prefix(name)? {
        "" => options.get(at + 1).map(String::as_str),
        rest => rest.strip_prefix('='),
    })
}

/// The addresses below a key of the file: a list, or a single one. Reads only the part of YAML that programs write
/// there.
fn listed(file: &str, key: &str) -> Vec<Address> {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let is_text = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    let mut lines = file.lines().filter(is_text);
    let Some(start) = lines.by_ref().find(|line| line.trim() == format!("{key}:")) else {
        return Vec::new();
    };
    let mut found: Vec<Address> = Vec::new();
    // The dashes of a list may have the depth of its key.
    let is_inside = |line: &&str| {
        depth(line) > depth(start)
            || (depth(line) == depth(start) && line.trim_start().starts_with('-'))
    };
    for line in lines.take_while(is_inside) {
        let line = line.trim();
        let field = line.strip_prefix('-').map(str::trim);
        if field.is_some() || found.is_empty() {
            found.push(Address { name: "default".to_owned(), ..Address::default() });
        }
        let Some((name, value)) = field.unwrap_or(line).split_once(':') else { continue };
        let value = value.trim().trim_matches(['"', '\'']).to_owned();
        let Some(last) = found.last_mut() else { continue };
        match name.trim() {
            "name" => last.name = value,
            "address" => last.host = value,
            "port" => last.port = value,
            "authentication_method" => last.authentication = value,
            "enabled" => last.is_enabled = value != "false",
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
redpanda:
  admin:
    address: 0.0.0.0
    port: 9644
  kafka_api:
    - address: 0.0.0.0
      name: external
      port: 9092
      authentication_method: none

    # for the registry
    - address: \"0.0.0.0\"
      name: internal
      port: 9093
  advertised_kafka_api:
  - address: localhost
    name: external
    port: 49153
schema_registry:
  schema_registry_api:
    - address: 0.0.0.0
      port: 8081
";

    #[test]
    fn http_ports_open_unless_they_ask_for_protection() {
        let options = ["--pandaproxy-addr=in://0.0.0.0,out://0.0.0.0:18082".to_owned()];
        let settings = http(&options, TEXT).unwrap();
        assert_eq!(settings["http.listener"], "0.0.0.0:8082,0.0.0.0:18082");
        assert_eq!(settings["schema.registry.listener"], "0.0.0.0:8081");
        for more in
            ["      authentication_method: http_basic", "  pandaproxy_api_tls:\n  - enabled: true"]
        {
            assert!(http(&[], &format!("{TEXT}{more}")).unwrap_err().contains("TLS or a login"));
        }
    }

    #[test]
    fn addresses_come_from_options() {
        let line = "--smp 1 --kafka-addr=in://0.0.0.0:29092,out://0.0.0.0:9092 --advertise-kafka-addr in://kafka:29092,out://localhost:1";
        let options: Vec<_> = line.split(' ').map(str::to_owned).collect();
        let settings = from(&options, TEXT).unwrap();
        assert_eq!(settings["listeners"], "in://0.0.0.0:29092,out://0.0.0.0:9092");
        assert_eq!(settings["advertised.listeners"], "in://kafka:29092,out://localhost:1");
        assert_eq!(settings["listener.security.protocol.map"], "in:PLAINTEXT,out:PLAINTEXT");
        assert_eq!(from(&[], "").unwrap(), BTreeMap::new());
    }

    #[test]
    fn addresses_come_from_the_file() {
        let settings = from(&[], TEXT).unwrap();
        assert_eq!(settings["listeners"], "external://0.0.0.0:9092,internal://0.0.0.0:9093");
        assert_eq!(settings["advertised.listeners"], "external://localhost:49153");
        let login = TEXT.replace("method: none", "method: sasl");
        assert!(from(&[], &login).unwrap_err().contains("authentication_method: sasl"));
    }
}
