//! Settings that Kafka has removed, and their replacements.

/// The name, or a prefix that ends with `*`, and what to do instead.
const RETIRED: &[(&str, &str)] = &[
    ("advertised.host.name", "use `advertised.listeners`, such as PLAINTEXT://HOST:9092"),
    ("advertised.port", "use `advertised.listeners`, such as PLAINTEXT://HOST:9092"),
    ("broker.id.generation.enable", "set `node.id` on every node"),
    ("control.plane.listener.name", "use `controller.listener.names`"),
    ("controlled.shutdown.max.retries", "a broker that stops always moves its leaderships first"),
    (
        "controlled.shutdown.retry.backoff.ms",
        "a broker that stops always moves its leaderships first",
    ),
    ("delegation.token.master.key", "use `delegation.token.secret.key`"),
    ("group.coordinator.new.enable", "there is one group coordinator"),
    ("host.name", "use `listeners`, such as PLAINTEXT://HOST:9092"),
    (
        "inter.broker.protocol.version",
        "the level of the cluster is `metadata.version`, which `kalda feature` shows and changes",
    ),
    ("leader.imbalance.per.broker.percentage", "every imbalance is corrected"),
    ("log.message.downconversion.enable", "message formats 0 and 1 were removed in Kafka 4.0"),
    ("log.message.format.version", "message formats 0 and 1 were removed in Kafka 4.0"),
    (
        "log.message.timestamp.difference.max.ms",
        "use `log.message.timestamp.before.max.ms` and `log.message.timestamp.after.max.ms`",
    ),
    ("offsets.commit.required.acks", "commits wait for all in-sync replicas"),
    ("password.encoder.*", "there is no ZooKeeper that could store passwords"),
    ("port", "use `listeners`, such as PLAINTEXT://:9092"),
    ("reserved.broker.max.id", "set `node.id` on every node"),
    ("zookeeper.*", "there is no ZooKeeper: use `controller.quorum.bootstrap.servers`"),
];

/// Former settings that limited clients. Without a limit in their place, a broker with them must
/// not start.
const RETIRED_QUOTAS: [&str; 2] = ["quota.consumer.default", "quota.producer.default"];

/// What to use instead of a setting; `None` if Kafka never had it.
pub(super) fn replacement(name: &str) -> Option<&'static str> {
    let is_meant = |pattern: &str| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name,
    };
    RETIRED.iter().find(|(pattern, _)| is_meant(pattern)).map(|(_, now)| *now)
}

/// The error for a setting that requires protection which Kalda does not have. For Kafka's own settings, the
/// error is in their definition ([`kalda_metadata::config::Effect::Refused`]). These here belong to Kafka's
/// plugins.
pub(super) fn unprotected(name: &str, value: &str, has_authorizer: bool) -> Option<&'static str> {
    const NO_ACLS: &str = "without authorizer.class.name, every client can do everything. Set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer, or remove this setting.";
    if value.trim().is_empty() {
        return None;
    }
    match name {
        "super.users" if !has_authorizer => Some(NO_ACLS),
        "allow.everyone.if.no.acl.found"
            if !has_authorizer && !value.trim().eq_ignore_ascii_case("true") =>
        {
            Some(NO_ACLS)
        }
        name if RETIRED_QUOTAS.contains(&name) => Some(
            "Kafka removed this setting. Remove it, and set a default quota in the cluster: `kafka-configs.sh --alter --entity-type clients --entity-default --add-config producer_byte_rate=N`.",
        ),
        _ => None,
    }
}
