//! `docs/configuration.md` lists every setting and its effect in Kalda. `cargo xtask settings`
//! writes the page. The check compares it with the tables, and the tables with the code that reads
//! settings. Code must name a setting as one literal. A setting that is read into
//! `server/src/config/settings.rs` and not used causes a warning of the compiler.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use kalda_metadata::config::{
    ConfigKey, Effect, broker_keys, client_metrics_keys, effect, group_keys, throttle_keys,
    topic_key, topic_keys,
};

use crate::workspace::Source;

/// The page.
pub(crate) const PAGE: &str = "docs/configuration.md";
/// The crates that read settings.
const READERS: [&str; 10] = [
    "inspect",
    "moves",
    "server",
    "partitions",
    "controller",
    "coordinator",
    "metadata",
    "storage",
    "raft",
    "security",
];
/// The tables, which do not count as readers.
const TABLES: [&str; 3] = [
    "crates/metadata/src/config/keys/",
    "crates/metadata/src/config/effect.rs",
    "crates/server/src/config/retired.rs",
];
const LINE_LEN: usize = 118;

const NODES: &str = "Brokers and controllers";
const OTHER: &str = "Other settings";
/// The headings for the settings of nodes, each with the prefixes of its names. The empty prefix
/// matches the rest, so a new setting needs no entry.
#[rustfmt::skip]
const SUBJECTS: &[(&str, &str)] = &[
    ("Nodes and the quorum", "node. process. broker. controller. controlled. memory. metadata. initial."),
    ("Listeners and requests", "listener advertised. inter. connection socket. max. queued. request. fetch. num.io."),
    ("Logs and topics", "log. cordoned. compression. message. auto.create. default. delete. num.partitions num.recovery."),
    ("Replication", "replica alter.log. follower. leader. min.insync. num.replica. unclean."),
    ("Balancing", "balance auto.leader. leader.imbalance."),
    ("Consumer groups", "group. offset"),
    ("Share groups", "group.share. share. errors."),
    ("Streams groups", "group.streams."),
    ("Transactions and producers", "transaction add.partitions. producer."),
    ("Security", "ssl. sasl. security. scram. delegation. audit. allowed. org.apache.kafka.sasl."),
    ("Tiered and diskless topics", "remote. diskless. store. log.local. log.remote."),
    ("Backups and the mirror", "backup. mirror."),
    ("HTTP API and schema registry", "http. schema."),
    ("Console and monitoring", "console. alerts. metrics. telemetry. traces. server.log. slow."),
    (OTHER, ""),
];

const HEAD: &str = "\
# Configuration

Kalda reads Kafka's settings: `kalda start server.properties` takes the file that Kafka takes. This page lists all
settings of Kafka 4.4 and what each does in Kalda, and the settings that only Kalda has. It is written by
`cargo xtask settings`.

## Where settings come from

The last one that sets a value wins:

1. The default, listed below.
2. The file. Java defines properties files as ISO-8859-1: write other characters as `\\uXXXX`. `config.include`
   names a second file, whose settings count where the first has none.
3. Environment variables, as in the container image `apache/kafka`: `KAFKA_LOG_DIRS` sets `log.dirs`. `__` stands for
   an underscore and `___` for a dash. `KAFKA_CFG_LOG_DIRS` works too. If only `KAFKA_ADVERTISED_LISTENERS` is set, the
   broker listens on the same ports of all addresses. `KAFKA_SSL_KEYSTORE_FILENAME`, `KAFKA_SSL_TRUSTSTORE_FILENAME` and
   the variables `KAFKA_SSL_…_CREDENTIALS` for passwords name files in `/etc/kafka/secrets`, or in the directory
   `KALDA_SECRETS_DIR`. `_FILE` after a variable reads its value from a file:
   `KAFKA_SSL_KEY_PASSWORD_FILE=/run/secrets/key`.
4. `--override key=value` on the command line.
5. What `kalda broker alter` sets at run time.

`config.providers` works with Kafka's own three sources: `EnvVarConfigProvider`, `FileConfigProvider` and
`DirectoryConfigProvider`. With `config.providers=env` and `config.providers.env.class`, `log.dirs=${env:DATA_DIR}`
takes the directory from the environment. In a pod, Strimzi's `KubernetesSecretConfigProvider` and
`KubernetesConfigMapConfigProvider` read `${secrets:NAMESPACE/NAME:KEY}` with the service account of the pod. Blanks
around a value never belong to it.

Kafka also reads some options of the JVM, and Kalda finds them in the same variables, such as `KAFKA_OPTS`:

| Option | Meaning |
|---|---|
| `-Djava.security.auth.login.config=FILE` | [accounts](security.md#accounts-in-a-jaas-file) of listeners without `sasl.jaas.config` |
| `-Djavax.net.ssl.trustStore=FILE`, `-Djavax.net.ssl.trustStorePassword=…` | the trust store where no setting names one |
| `-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=…` | the setting of this name |

## What a node refuses

A node does not start with these settings, and refuses them at run time:

- **A misspelt setting that protects the cluster or keeps its records**, such as `authorizer.class`, `log.retention.hour`, `backup.keyfile`, or
  a topic's `retention.ms`. Any other unknown setting causes a warning that names the most similar one. A setting that Kafka
  removed causes a warning that names its replacement.
- **What Kafka refuses**, such as `log.retention.hours=0`, or a `replica.lag.time.max.ms` below `replica.fetch.wait.max.ms`.
  The message names the settings.

Kalda accepts a few things that Kafka refuses, because they do no harm here: missing roles and voters, `log.cleaner.threads=0`, a
`queued.max.request.bytes` below `socket.request.max.bytes`, any `early.start.listeners`, any local retention without tiered storage,
and a number of threads that changes by more than a factor of two.

## Changes at run time

A setting that Kafka changes without a restart takes effect at once, with these exceptions:

- **Logins and TLS.** Only key stores and trust stores can change. A broker refuses `ssl.client.auth`,
  `sasl.enabled.mechanisms`, `super.users` and the like: set them in its file, and restart it.
- **`num.io.threads` and `config.providers`** are accepted, because tools for Kafka set them, and have no effect.
- **`listeners`** of one broker opens and closes listeners for clients, and a restart keeps that. A closed listener drops
  its connections. A listener cannot change its address or its protocol, and those of the nodes and the console stay.
  Clients are given the address that a new listener is bound to, and it cannot have OAUTHBEARER. If the broker has TLS
  or logins, a new listener without SASL must be in the `listener.security.protocol.map` of the broker's file.

## What differs without a configuration

| Setting | Without a value |
|---|---|
| `node.id` | 1 |
| `process.roles` | `broker,controller`: a cluster of one |
| `log.dirs` | `kalda-data` in the working directory |
| `listeners` | `localhost:9092`. With a file, with `advertised.listeners` or in a container, port 9092 of all addresses, as in Kafka. |
| `default.replication.factor` | 3, or the number of brokers if there are fewer. The first 100 topics with fewer get the others when brokers join |
| `min.insync.replicas` | 2 for a topic with three or more replicas, and otherwise 1 |
| `advertised.listeners` | A client gets back the address that it connected to. |
| `log.flush.interval.messages`, `log.flush.interval.ms` | Every batch is synced to disk before it is acknowledged. |
| `offsets.topic.replication.factor` and the like | 3, or the number of brokers if there are fewer. The topics [grow as brokers join](operations.md#add-a-broker). |

`kalda start` logs to the standard output, `kalda start -daemon` to `kalda.log` in the first log directory. The
environment variable `KALDA_LOG` sets the level: `error`, `warn`, `info`, `debug` or `trace`.
";

/// Returns complaints about the page and the tables.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let mut complaints = Vec::new();
    let written = sources.iter().find(|source| source.path == PAGE);
    if written.is_none_or(|written| written.text != page()) {
        complaints.push(format!("{PAGE}: differs from the settings; run `cargo xtask settings`"));
    }
    let readers: Vec<&Source> = sources.iter().filter(|source| reads_settings(source)).collect();
    let reader = |name: &str| {
        let quoted = format!("\"{name}\"");
        readers.iter().find(|source| product(&source.text).contains(&quoted))
    };
    // DescribeConfigs lists these only for topics that have them.
    let unlisted =
        ["key.index.enable", "retention.min.ms"].into_iter().filter_map(topic_key).copied();
    let own: Vec<ConfigKey> =
        topic_keys().iter().chain(group_keys()).copied().chain(unlisted).collect();
    for key in broker_keys().iter().chain(&own) {
        // A broker setting can be the default of a topic or group setting.
        let is_default_of =
            |other: &&ConfigKey| other.synonyms.iter().any(|(name, _)| *name == key.name);
        let read = reader(key.name)
            .or_else(|| own.iter().filter(is_default_of).find_map(|other| reader(other.name)));
        match (effect(key.name), read) {
            (Effect::Applied, None) => {
                complaints.push(format!("{}: no code reads it; see {}", key.name, TABLES[1]));
            }
            (Effect::Without(_), Some(source)) => complaints.push(format!(
                "{}: {} reads it, but {} says that it has no effect",
                key.name, source.path, TABLES[1]
            )),
            _ => {}
        }
    }
    complaints
}

fn reads_settings(source: &Source) -> bool {
    let is_reader =
        READERS.iter().any(|name| source.path.starts_with(&format!("crates/{name}/src/")))
            || source.path == "crates/client/src/config/providers.rs";
    let is_table = TABLES.iter().any(|table| source.path.starts_with(table));
    let is_test = source.path.contains("/tests") || source.path.ends_with("tests.rs");
    source.is_rust() && is_reader && !is_table && !is_test
}

/// The code before the tests.
fn product(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text)
}

/// The page for the current tables.
pub(crate) fn page() -> String {
    let kinds = [
        (NODES, [broker_keys(), throttle_keys()].concat()),
        ("Topics", topic_keys().to_vec()),
        ("Groups", group_keys().to_vec()),
        ("Client metrics", client_metrics_keys().to_vec()),
    ];
    let all = || kinds.iter().flat_map(|(_, keys)| keys);
    let mut page = HEAD.to_owned();

    page.push_str("\n## Settings that are refused\n\nThey ask for something that Kalda does not have. A broker does not start with them. Classes of Apache Kafka itself are\naccepted where Kalda does their work.\n\n");
    let mut refused = BTreeMap::new();
    let mut without: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for key in all() {
        match effect(key.name) {
            Effect::Refused { reason, .. } => drop(refused.insert(key.name, reason)),
            Effect::Without(reason) => without.entry(reason).or_default().push(key.name),
            Effect::Applied => {}
        }
    }
    for (name, reason) in refused {
        item(&mut page, &format!("`{name}`: {reason}"));
    }
    page.push_str("\n## Settings without effect\n\nThey are accepted, so that files for Kafka work, and change nothing.\n");
    for (reason, mut names) in without {
        names.sort_unstable();
        names.dedup();
        let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
        let _ = write!(page, "\n{}\n\n", wrapped(reason, 0));
        item(&mut page, &names.join(", "));
    }
    page.push_str("\n## Settings that apply\n\nThe default is in parentheses.\n");
    for (title, keys) in &kinds {
        let applied: Vec<_> =
            keys.iter().filter(|key| effect(key.name) == Effect::Applied).collect();
        let _ = write!(page, "\n### {title}\n");
        if *title != NODES {
            list(&mut page, applied);
            continue;
        }
        for (subject, _) in SUBJECTS {
            let _ = write!(page, "\n#### {subject}\n");
            list(&mut page, applied.iter().copied().filter(|key| subject_of(key.name) == *subject));
        }
    }
    page
}

/// The subject with the longest prefix of this name.
fn subject_of(name: &str) -> &'static str {
    let prefixes = SUBJECTS
        .iter()
        .flat_map(|(subject, prefixes)| prefixes.split(' ').map(move |prefix| (*subject, prefix)));
    let matching = prefixes.filter(|(_, prefix)| name.starts_with(prefix));
    matching.max_by_key(|(_, prefix)| prefix.len()).map_or(OTHER, |(subject, _)| subject)
}

fn list<'a>(page: &mut String, keys: impl IntoIterator<Item = &'a ConfigKey>) {
    page.push('\n');
    for key in keys {
        let default = key.default.map_or("none".to_owned(), |default| match default {
            "" => "empty".to_owned(),
            default => format!("`{default}`"),
        });
        item(page, &format!("`{}` ({default}): {}", key.name, key.doc));
    }
}

fn item(page: &mut String, text: &str) {
    let _ = writeln!(page, "- {}", wrapped(text, 2));
}

/// Wraps lines between words.
fn wrapped(text: &str, indent: usize) -> String {
    let mut out = String::new();
    let mut length = indent;
    for word in text.split(' ') {
        if length > indent && length + 1 + word.len() > LINE_LEN {
            let _ = write!(out, "\n{:indent$}", "");
            length = indent;
        } else if length > indent {
            out.push(' ');
            length += 1;
        }
        out.push_str(word);
        length += word.len();
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(text: &str) -> Vec<Source> {
        let path = "crates/server/src/x.rs".to_owned();
        vec![Source { path, text: text.to_owned() }]
    }

    #[test]
    fn the_tables_must_match_the_code_that_reads_settings() {
        let complaints = check(&reader("\"background.threads\""));
        let about = |name: &str| complaints.iter().any(|line| line.starts_with(name));
        assert!(about("background.threads: crates/server/src/x.rs reads it"));
        assert!(about("num.partitions: no code reads it"));
        assert!(!about("metric.reporters"));
        let complaints = check(&reader("\"retention.ms\""));
        assert!(!complaints.iter().any(|line| line.starts_with("log.retention.hours")));
    }

    #[test]
    fn the_longest_prefix_decides_the_subject() {
        assert_eq!(subject_of("group.max.size"), "Consumer groups");
        assert_eq!(subject_of("group.share.max.size"), "Share groups");
        assert_eq!(subject_of("brand.new"), OTHER);
    }

    #[test]
    fn lines_are_wrapped_between_words() {
        let text = wrapped(&"word ".repeat(30), 2);
        assert!(text.lines().all(|line| line.len() <= LINE_LEN) && text.contains("\n  word"));
    }
}
