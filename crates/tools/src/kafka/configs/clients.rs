//! Configs of users, client ids and IP addresses: quotas, and the SCRAM credentials of users.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::ToSocketAddrs as _;

use kalda_client::Admin;
use kalda_client::admin::{QuotaEntity, QuotaMatch, QuotaPart, Quotas, ScramChange};
use kalda_model::CollectTree as _;
use kalda_security::quota::QuotaKind;
use kalda_security::sasl::scram::{ITERATIONS_DEFAULT, ITERATIONS_MIN};
use kalda_security::sasl::{Mechanism, ScramMechanism};
use serde_json::json;

use super::split_configs;
use crate::connect::properties_file;
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{print_line, stdout};

/// Part, `--entity-type`, short option with a name, short option for the default. The order is
/// Kafka's for the short options.
const PARTS: [(QuotaPart, &str, &str, &str); 3] = [
    (QuotaPart::ClientId, "clients", "client", "client-defaults"),
    (QuotaPart::User, "users", "user", "user-defaults"),
    (QuotaPart::Ip, "ips", "ip", "ip-defaults"),
];

/// The clients that a call is about, in the order of the options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Clients(Vec<(QuotaPart, QuotaMatch)>);

/// What `--alter` changes.
#[derive(Debug)]
pub(super) enum Changes {
    Quotas(Vec<(String, Option<f64>)>),
    Credentials(Vec<ScramChange>),
}

impl Clients {
    /// The clients in the options, or `None` if the call is about topics, brokers or others.
    pub(super) fn of(parsed: &Parsed) -> Outcome<Option<Self>> {
        let mut parts = Vec::new();
        for (part, _, option, _) in PARTS {
            if let Some(name) = parsed.value(option)? {
                parts.push((part, named(name)));
            }
        }
        let defaults = PARTS.into_iter().filter(|(.., option)| parsed.has(option));
        parts.extend(defaults.map(|(part, ..)| (part, QuotaMatch::Default)));
        let generic = ["entity-type", "entity-name", "entity-default"];
        if !parts.is_empty() && generic.iter().any(|option| parsed.has(option)) {
            return Err(Failure::usage(
                "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
            ));
        }
        let mut names = parsed.in_order(&["entity-name", "entity-default"]);
        for kind in parsed.values("entity-type") {
            let known = PARTS.into_iter().find(|(_, plural, ..)| *plural == kind);
            match known {
                Some((part, ..)) => {
                    let name = names.next();
                    parts.push((
                        part,
                        name.map_or(QuotaMatch::Any, |name| named(name.unwrap_or_default())),
                    ));
                }
                None if parts.is_empty() => return Ok(None),
                None => return Err(not_together()),
            }
        }
        match &*parts {
            [] => Ok(None),
            [_] | [(QuotaPart::User, _), (QuotaPart::ClientId, _)] => Ok(Some(Self(parts))),
            [(QuotaPart::ClientId, _), (QuotaPart::User, _)] => Ok(Some(Self(parts))),
            _ => Err(not_together()),
        }
    }

    fn is_user(&self) -> bool {
        matches!(&*self.0, [(QuotaPart::User, _)])
    }

    /// The first type in the options, for messages.
    fn first(&self) -> (&'static str, &'static str, &QuotaMatch) {
        let (part, name) = &self.0[0];
        let known = PARTS.iter().find(|(known, ..)| known == part);
        let (_, plural, singular, _) = known.expect("the table has every part");
        (plural, singular, name)
    }

    /// Reads and checks `--add-config`, `--add-config-file` and `--delete-config`.
    pub(super) fn changes(&self, parsed: &Parsed) -> Outcome<Changes> {
        if self.0.iter().any(|(_, name)| *name == QuotaMatch::Any) {
            return Err(Failure::usage(
                "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips",
            ));
        }
        for (part, name) in &self.0 {
            if let (QuotaPart::Ip, QuotaMatch::Name(name)) = (part, name)
                && (name.as_str(), 0).to_socket_addrs().is_err()
            {
                return Err(Failure::usage(format!(
                    "The entity name for ips must be a valid IP or resolvable host, but it is: {name}"
                )));
            }
        }
        let mut pairs: Vec<(String, Option<String>)> = Vec::new();
        if let Some(path) = parsed.value("add-config-file")? {
            let file = properties_file(path)?;
            pairs.extend(file.iter().map(|(key, value)| (key.to_owned(), Some(value.to_owned()))));
        }
        if let Some(text) = parsed.value("add-config")? {
            let added = split_configs(text)?;
            pairs.extend(added.into_iter().map(|(key, value)| (key, Some(value))));
        }
        let deleted = parsed.value("delete-config")?.unwrap_or_default().split(',').map(str::trim);
        pairs.extend(deleted.filter(|key| !key.is_empty()).map(|key| (key.to_owned(), None)));
        if pairs.is_empty() {
            return Err(Failure::usage(
                "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
            ));
        }
        self.check_keys(&pairs)?;
        if pairs.iter().any(|(key, _)| scram(key).is_some()) {
            return self.credentials(pairs).map(Changes::Credentials);
        }
        let quotas = pairs.into_iter().map(|(key, value)| {
            let Some(text) = value else { return Ok((key, None)) };
            let unreadable = || {
                Failure::usage(format!("Cannot parse quota configuration value for {key}: {text}"))
            };
            let value = text.trim().parse().map_err(|_| unreadable())?;
            Ok((key, Some(value)))
        });
        quotas.collect::<Outcome<_>>().map(Changes::Quotas)
    }

    fn check_keys(&self, pairs: &[(String, Option<String>)]) -> Outcome {
        let (plural, ..) = self.first();
        let is_address = plural == "ips";
        let is_known = |key: &str| match QuotaKind::from_name(key) {
            Some(kind) => is_address == (kind == QuotaKind::ConnectionCreationRate),
            None => self.is_user() && scram(key).is_some(),
        };
        let (what, plural) = match plural {
            "ips" => ("connection quota", plural),
            _ if self.is_user() => ("quota and SCRAM credential", plural),
            _ => ("quota", "clients"),
        };
        for (is_added, verb) in [(true, "added"), (false, "deleted")] {
            let keys = pairs.iter().filter(|(_, value)| value.is_some() == is_added);
            let unknown: Vec<&str> =
                keys.map(|(key, _)| key.as_str()).filter(|key| !is_known(key)).collect();
            if !unknown.is_empty() {
                return Err(Failure::usage(format!(
                    "Only {what} configs can be {verb} for '{plural}' using --bootstrap-server. Unexpected config names: {}",
                    unknown.join(",")
                )));
            }
        }
        Ok(())
    }

    fn credentials(&self, pairs: Vec<(String, Option<String>)>) -> Outcome<Vec<ScramChange>> {
        if self.0[0].1 == QuotaMatch::Default {
            return Err(Failure::usage(
                "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.",
            ));
        }
        let changes = pairs.into_iter().map(|(key, value)| {
            let mechanism = scram(&key).ok_or_else(|| {
                Failure::usage(
                    "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.",
                )
            })?;
            value.map_or(Ok(ScramChange::Remove(mechanism)), |value| credential(mechanism, &value))
        });
        changes.collect()
    }

    /// Applies the changes, and prints Kafka's line.
    pub(super) async fn alter(&self, admin: &Admin, changes: Changes) -> Outcome {
        let (plural, singular, first) = self.first();
        match (changes, first) {
            (Changes::Credentials(changes), QuotaMatch::Name(user)) => {
                // Apache Kafka refuses a request with two mechanisms of one user.
                for change in changes {
                    admin.alter_scram_credentials(user, &[change]).await?;
                }
            }
            (Changes::Credentials(_), _) => {}
            (Changes::Quotas(changes), _) => {
                self.check_deleted(admin, &changes).await?;
                admin.alter_client_quotas(&self.entity(), &changes).await?;
            }
        }
        Ok(print_line(&match first {
            QuotaMatch::Name(name) => format!("Completed updating config for {singular} {name}."),
            _ => format!("Completed updating default config for {plural} in the cluster."),
        })?)
    }

    fn entity(&self) -> QuotaEntity {
        let part = |(part, name): &(QuotaPart, QuotaMatch)| match name {
            QuotaMatch::Name(name) => (*part, Some(name.clone())),
            QuotaMatch::Default | QuotaMatch::Any => (*part, None),
        };
        self.0.iter().map(part).collect_tree()
    }

    /// Refuses to delete a quota that is not set, as Kafka does.
    async fn check_deleted(&self, admin: &Admin, changes: &[(String, Option<f64>)]) -> Outcome {
        let mut deleted = changes.iter().filter(|(_, value)| value.is_none()).peekable();
        if deleted.peek().is_none() {
            return Ok(());
        }
        let described = admin.describe_client_quotas(&self.0).await?;
        let is_set = |key: &String| described.iter().any(|(_, quotas)| quotas.contains_key(key));
        let absent = deleted.map(|(key, _)| key).filter(|key| !is_set(key));
        let absent: Vec<&str> = absent.map(String::as_str).collect();
        if absent.is_empty() {
            return Ok(());
        }
        Err(Failure::usage(format!("Invalid config(s): {}", absent.join(","))))
    }

    /// Prints quotas, and for users also their SCRAM credentials.
    pub(super) async fn describe(&self, admin: &Admin, format: Format) -> Outcome {
        let quotas = admin.describe_client_quotas(&self.0).await?;
        let users = match &self.0[0].1 {
            QuotaMatch::Name(name) if self.is_user() => {
                admin.describe_scram_credentials(Some(name)).await?
            }
            QuotaMatch::Any if self.is_user() => admin.describe_scram_credentials(None).await?,
            _ => Vec::new(),
        };
        if let Format::Data(encoding) = format {
            let quotas = quotas.iter().map(|(entity, quotas)| {
                let entity: BTreeMap<&str, &Option<String>> =
                    entity.iter().map(|(part, name)| (part.name(), name)).collect_tree();
                json!({ "entity": entity, "quotas": quotas })
            });
            let users = users.iter().map(|user| {
                let credentials: BTreeMap<String, i32> = user
                    .credentials
                    .iter()
                    .map(|(mechanism, iterations)| (mechanism.to_string(), *iterations))
                    .collect_tree();
                json!({ "entity": { "user": user.name }, "scramIterations": credentials })
            });
            return encoding.print(&quotas.chain(users).collect());
        }
        let mut output = stdout();
        for (entity, quotas) in &quotas {
            writeln!(output, "{}", line(entity, quotas))?;
        }
        for user in users {
            let infos = user.credentials.iter();
            let infos = infos.map(|(mechanism, count)| format!("{mechanism}=iterations={count}"));
            let (name, infos) = (&user.name, infos.collect::<Vec<_>>().join(", "));
            writeln!(output, "SCRAM credential configs for user-principal '{name}' are {infos}")?;
        }
        Ok(output.flush()?)
    }
}

fn named(name: &str) -> QuotaMatch {
    match name {
        "" => QuotaMatch::Default,
        name => QuotaMatch::Name(name.to_owned()),
    }
}

fn not_together() -> Failure {
    Failure::usage("Only 'users' and 'clients' entity types may be specified together")
}

fn scram(key: &str) -> Option<ScramMechanism> {
    match key.parse() {
        Ok(Mechanism::Scram(mechanism)) => Some(mechanism),
        _ => None,
    }
}

/// Reads `iterations=8192,password=…`. The password may contain commas.
fn credential(mechanism: ScramMechanism, text: &str) -> Outcome<ScramChange> {
    // A properties file may have the brackets of the command line.
    let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').unwrap_or((rest, "")),
        None => ("-1", text),
    };
    let (Ok(iterations), Some(password)) = (iterations.parse(), rest.strip_prefix("password="))
    else {
        // The text may contain a password.
        return Err(Failure::usage(format!(
            "Invalid credential property {mechanism}: expected [iterations=8192,password=...]"
        )));
    };
    let iterations = if iterations == -1 { ITERATIONS_DEFAULT } else { iterations };
    if iterations < ITERATIONS_MIN {
        return Err(Failure::usage(format!(
            "Iterations {iterations} is less than the minimum {ITERATIONS_MIN} required for {mechanism}"
        )));
    }
    Ok(ScramChange::Set { mechanism, iterations, password: password.to_owned() })
}

fn line(entity: &QuotaEntity, quotas: &Quotas) -> String {
    let parts = entity.iter().map(|(part, name)| {
        let part = if *part == QuotaPart::User { "user-principal" } else { part.name() };
        match name {
            Some(name) => format!("{part} '{name}'"),
            None => format!("the default {part}"),
        }
    });
    let quotas = quotas.iter().map(|(key, value)| format!("{key}={}", java_double(*value)));
    let (parts, quotas): (Vec<String>, Vec<String>) = (parts.collect(), quotas.collect());
    format!("Quota configs for {} are {}", parts.join(", "), quotas.join(", "))
}

/// The text of Java's `Double.toString`: `1048576.0`, but `1.048576E7`.
fn java_double(value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}");
    }
    let text = format!("{value:e}");
    match text.split_once('e') {
        Some((digits, power)) if digits.contains('.') => format!("{digits}E{power}"),
        Some((digits, power)) => format!("{digits}.0E{power}"),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Call;
    use crate::options::CommandLine;

    fn parse(line: &str) -> Parsed {
        let args = line.split_whitespace().map(str::to_owned).collect();
        let asked = super::super::GRAMMAR.parse(&Call { name: String::new(), args });
        let Ok(CommandLine::Run(parsed)) = asked else { panic!("{line} parses") };
        parsed
    }

    fn error<T: std::fmt::Debug>(outcome: Outcome<T>) -> String {
        match outcome {
            Err(Failure::Usage { message, .. }) => message,
            other => panic!("{other:?}"),
        }
    }

    fn changes(line: &str) -> Outcome<Changes> {
        let parsed = parse(line);
        Clients::of(&parsed)?.expect("clients").changes(&parsed)
    }

    #[test]
    fn both_forms_of_an_entity_are_read() {
        let name = |name: &str| QuotaMatch::Name(name.to_owned());
        let (user, client, ip) = (QuotaPart::User, QuotaPart::ClientId, QuotaPart::Ip);
        for (line, parts) in [
            ("--user alice", vec![(user, name("alice"))]),
            ("--user alice --client c", vec![(client, name("c")), (user, name("alice"))]),
            ("--user-defaults", vec![(user, QuotaMatch::Default)]),
            ("--ip-defaults", vec![(ip, QuotaMatch::Default)]),
            ("--entity-type users", vec![(user, QuotaMatch::Any)]),
            (
                "--entity-type users --entity-default --entity-type clients --entity-name c",
                vec![(user, QuotaMatch::Default), (client, name("c"))],
            ),
            (
                "--entity-type users --entity-name alice --entity-type clients",
                vec![(user, name("alice")), (client, QuotaMatch::Any)],
            ),
        ] {
            assert_eq!(Clients::of(&parse(line)).unwrap(), Some(Clients(parts)), "{line}");
        }
        assert_eq!(Clients::of(&parse("--entity-type topics --entity-name t")).unwrap(), None);
        let together = "--entity-type users --entity-type ips";
        assert!(error(Clients::of(&parse(together))).starts_with("Only 'users' and 'clients'"));
        let mixed = "--user alice --entity-type clients";
        assert!(error(Clients::of(&parse(mixed))).contains("should not be used in conjunction"));
    }

    #[test]
    fn credentials_may_have_iterations() {
        let line = "--user a --add-config SCRAM-SHA-256=[iterations=8192,password=x,y],SCRAM-SHA-512=[password=p]";
        let Ok(Changes::Credentials(changes)) = changes(line) else { panic!("credentials") };
        let set = |mechanism, iterations, password: &str| ScramChange::Set {
            mechanism,
            iterations,
            password: password.to_owned(),
        };
        let expected =
            [set(ScramMechanism::Sha256, 8192, "x,y"), set(ScramMechanism::Sha512, 4096, "p")];
        assert_eq!(changes, expected);
    }

    #[test]
    fn invalid_changes_have_kafkas_texts() {
        for (line, expected) in [
            ("--user a --add-config x=1", "Unexpected config names: x"),
            (
                "--client a --add-config SCRAM-SHA-256=[password=x]",
                "Only quota configs can be added",
            ),
            ("--ip 1.2.3.4 --add-config producer_byte_rate=1", "Only connection quota configs"),
            (
                "--user-defaults --add-config SCRAM-SHA-256=[password=x]",
                "--user-defaults is not allowed",
            ),
            (
                "--user a --add-config SCRAM-SHA-256=[iterations=1,password=x]",
                "Iterations 1 is less",
            ),
            ("--user a --add-config SCRAM-SHA-256=[pasword=hidden]", "expected [iterations=8192"),
            (
                "--user a --add-config producer_byte_rate=x",
                "Cannot parse quota configuration value",
            ),
            ("--entity-type users --add-config producer_byte_rate=1", "An entity-name or default"),
            ("--user a", "At least one of --add-config"),
            (
                "--user a --add-config producer_byte_rate=1 --delete-config SCRAM-SHA-256",
                "Cannot alter both quota and SCRAM credential configs simultaneously",
            ),
        ] {
            let text = error(changes(line));
            assert!(text.contains(expected) && !text.contains("hidden"), "{line}: {text}");
        }
    }

    #[test]
    fn quotas_are_printed_like_kafka_prints_them() {
        let entity = [(QuotaPart::ClientId, None), (QuotaPart::User, Some("alice".to_owned()))];
        let quotas = [("producer_byte_rate".to_owned(), 1_048_576.0)];
        assert_eq!(
            line(&entity.into(), &quotas.into()),
            "Quota configs for user-principal 'alice', the default client-id are producer_byte_rate=1048576.0"
        );
        let texts = [10_485_760.0, 1e7, 12.5, 0.0005].map(java_double);
        assert_eq!(texts, ["1.048576E7", "1.0E7", "12.5", "5.0E-4"]);
    }
}
