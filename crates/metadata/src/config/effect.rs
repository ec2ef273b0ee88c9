//! The effect of a setting in Kalda: applied, accepted without effect, or refused.
//!
//! Settings that are not listed here are applied. `cargo xtask settings` writes
//! `docs/configuration.md` from these tables. `cargo xtask tidy` compares them with the code that
//! reads settings.

/// The effect of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// The setting works as in Kafka.
    Applied,
    /// All valid values are accepted and have no effect, for this reason.
    Without(&'static str),
    /// Only the values in `allowed` are accepted, because the others need a feature that Kalda
    /// lacks.
    Refused {
        /// The values that do not need the feature. One can end with `*`. An empty value is always
        /// allowed.
        allowed: &'static [&'static str],
        /// The missing feature, and what the user can do.
        reason: &'static str,
    },
}

impl Effect {
    /// Why this value stops the start. `None` if it is accepted.
    #[must_use]
    pub fn refusal(self, value: &str) -> Option<&'static str> {
        let Self::Refused { allowed, reason } = self else { return None };
        let value = value.trim().to_ascii_lowercase();
        let is_allowed = |pattern: &&str| is_like(&pattern.to_ascii_lowercase(), &value);
        (!value.is_empty() && !allowed.iter().any(is_allowed)).then_some(reason)
    }
}

/// Whether the text is the pattern, or begins with it if it ends with `*`.
fn is_like(pattern: &str, text: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => text.starts_with(prefix),
        None => pattern == text,
    }
}

/// The effect of the broker, topic or group setting `name`.
#[must_use]
pub fn effect(name: &str) -> Effect {
    if let Some((_, allowed, reason)) = REFUSED.iter().find(|(refused, ..)| *refused == name) {
        return Effect::Refused { allowed, reason };
    }
    let is_listed = |pattern: &&str| is_like(pattern, name);
    match WITHOUT.iter().find(|(_, names)| names.iter().any(is_listed)) {
        Some((reason, _)) => Effect::Without(reason),
        None => Effect::Applied,
    }
}

/// Kafka's own classes, whose work Kalda does itself.
const OWN: &[&str] = &["org.apache.kafka.*"];
const NO_LOGIN: &str = "Kalda runs no Java classes, so this one would not supply the account. Remove the setting, and set sasl.jaas.config.";
const NO_CHECK: &str = "Kalda runs no Java classes, so this one would not check who logs in. Remove the setting to let Kalda check it.";

/// Refused settings: name, allowed values, reason.
const REFUSED: &[(&str, &[&str], &str)] = &[
    (
        "alter.config.policy.class.name",
        &[],
        "Kalda runs no Java classes, so this policy would not be enforced. Remove the setting, and write the policy as topic-rules in a file for `kalda apply`.",
    ),
    (
        "authorizer.class.name",
        &["org.apache.kafka.metadata.authorizer.StandardAuthorizer"],
        "Kalda runs no Java classes, so these rules would not be enforced. Set org.apache.kafka.metadata.authorizer.StandardAuthorizer, or remove the setting.",
    ),
    (
        "client.quota.callback.class",
        &[],
        "Kalda runs no Java classes, so these quotas would not be enforced. Remove the setting to start without them.",
    ),
    (
        "create.topic.policy.class.name",
        &[],
        "Kalda runs no Java classes, so this policy would not be enforced. Remove the setting, and write the policy as topic-rules in a file for `kalda apply`.",
    ),
    (
        "principal.builder.class",
        &[
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder",
        ],
        "Kalda runs no Java classes, so principals would not be built by this one. Remove the setting.",
    ),
    ("sasl.client.callback.handler.class", OWN, NO_LOGIN),
    (
        "sasl.login.callback.handler.class",
        &[OWN[0], "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"],
        NO_LOGIN,
    ),
    ("sasl.login.class", OWN, NO_LOGIN),
    ("sasl.oauthbearer.jwt.retriever.class", OWN, NO_LOGIN),
    ("sasl.oauthbearer.jwt.validator.class", OWN, NO_CHECK),
    (
        "sasl.server.callback.handler.class",
        &[OWN[0], "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler"],
        NO_CHECK,
    ),
    (
        "security.providers",
        OWN,
        "Kalda runs no Java classes, so this cryptography would not be used. Remove the setting to use that of Kalda.",
    ),
    (
        "ssl.engine.factory.class",
        OWN,
        "Kalda runs no Java classes, so this one would not secure connections. Remove the setting to let Kalda do it.",
    ),
    (
        "ssl.trustmanager.algorithm",
        &["PKIX", "SunPKIX", "SunX509", "X.509", "X509", "IbmPKIX", "IbmX509"],
        "Kalda runs no Java classes, so certificates would not be checked in this way. Remove the setting to let Kalda check them.",
    ),
    (
        "transaction.two.phase.commit.enable",
        &["false"],
        "Kalda has no two-phase commit for transactions yet. Remove the setting.",
    ),
];

/// Settings without effect: the reason, and the names. A name can end with `*`.
const WITHOUT: &[(&str, &[&str])] = &[
    (
        "They select among the TLS libraries of Java.",
        &["ssl.keymanager.algorithm", "ssl.provider", "ssl.secure.random.implementation"],
    ),
    (
        "They belong to Kerberos, which Kalda does not have. A listener with GSSAPI stops the start.",
        &["sasl.kerberos.*"],
    ),
    (
        "Kalda requests a signed token with a client id and a secret, and another one after four fifths of its life.",
        &["sasl.login.*", "sasl.oauthbearer.assertion.*", "sasl.oauthbearer.scope.claim.name"],
    ),
    (
        "Kalda uses changed certificates whatever names they contain, and warns if clients will refuse them.",
        &["ssl.allow.dn.changes", "ssl.allow.san.changes"],
    ),
    (
        "They belong to Java classes. Kalda has one assignor for streams groups, and keeps the descriptions of topologies itself.",
        &[
            "group.streams.assignor.*",
            "group.streams.topology.description.plugin.class",
            "streams.assignor*",
        ],
    ),
    (
        "They belong to Java classes.",
        &[
            "group.share.assignor.*",
            "group.share.dlq.manager.class.name",
            "group.share.initialize.retry.interval.ms",
            "group.share.persister.class.name",
            "share.assignor*",
        ],
    ),
    (
        "Kalda does not compress the states of share groups, and writes them without a delay.",
        &["share.coordinator.append.linger.ms", "share.coordinator.state.topic.compression.codec"],
    ),
    (
        "Tiered storage copies four segments and reads six blocks at a time, and tries failed work again in its next round. It keeps no indexes on disk.",
        &[
            "remote.log.index.file.cache.*",
            "remote.log.manager.copier.thread.pool.size",
            "remote.log.manager.expiration.thread.pool.size",
            "remote.log.manager.follower.thread.pool.size",
            "remote.log.manager.task.retry.*",
            "remote.log.manager.thread.pool.size",
            "remote.log.reader.*",
        ],
    ),
    (
        "Tiered storage is part of Kalda. It reaches its metadata through inter.broker.listener.name.",
        &[
            "remote.log.metadata.manager.class.path",
            "remote.log.metadata.manager.listener.name",
            "remote.log.storage.manager.class.path",
        ],
    ),
    (
        "They size thread pools, buffers and queues of the Java broker. Kalda has no such parts.",
        &[
            "background.threads",
            "controller.performance.*",
            "delete.records.purgatory.purge.interval.requests",
            "share.coordinator.cached.buffer.max.bytes",
            "share.coordinator.load.buffer.size",
            "share.coordinator.threads",
            "share.fetch.purgatory.purge.interval.requests",
            "fetch.purgatory.purge.interval.requests",
            "consumer.assignor.offload.enable",
            "group.consumer.assignor.offload.enable",
            "group.coordinator.background.threads",
            "group.coordinator.cached.buffer.max.bytes",
            "group.coordinator.threads",
            "log.cleaner.io.buffer.load.factor",
            "log.cleaner.io.buffer.size",
            "num.network.threads",
            "num.replica.alter.log.dirs.threads",
            "offsets.load.buffer.size",
            "producer.purgatory.purge.interval.requests",
            "queued.max.requests",
            "server.max.startup.time.ms",
            "transaction.state.log.load.buffer.size",
        ],
    ),
    (
        "The operating system sizes socket buffers by itself, which suits fast and slow networks alike.",
        &[
            "replica.socket.receive.buffer.bytes",
            "socket.receive.buffer.bytes",
            "socket.send.buffer.bytes",
        ],
    ),
    (
        "Kalda appends what has gathered while the disk was busy, and never waits for more.",
        &["controller.quorum.append.linger.ms", "group.coordinator.append.linger.ms"],
    ),
    (
        "Kalda serves its metrics at metrics.listener, and runs no Java reporters.",
        &[
            "kafka.metrics.*",
            "metric.reporters",
            "metrics.num.samples",
            "metrics.recording.level",
            "metrics.sample.window.ms",
        ],
    ),
    (
        "They are for Kafka's tests of the metadata log. Small segments follow from a small metadata.max.retention.bytes.",
        &["internal.metadata.*"],
    ),
    (
        "Nodes fetch the metadata log and its snapshots in pieces of at most 1 MiB.",
        &["controller.quorum.fetch.max.bytes", "controller.quorum.fetch.snapshot.max.bytes"],
    ),
    (
        "Kalda opens the listeners of controllers first, and those of clients when it can serve them.",
        &["early.start.listeners"],
    ),
    (
        "The coordinators write their records uncompressed, and read every codec.",
        &["offsets.topic.compression.codec"],
    ),
    (
        "Kalda acts when the time has come, and needs no interval to look for it.",
        &[
            "add.partitions.to.txn.retry.backoff.ms",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        ],
    ),
    (
        "A broker keeps trying to report a failed log directory, and serves its other directories meanwhile.",
        &["log.dir.failure.timeout.ms"],
    ),
    (
        "A node waits socket.connection.setup.timeout.ms for every attempt to connect to another node.",
        &["socket.connection.setup.timeout.max.ms"],
    ),
    (
        "One interval, log.flush.offset.checkpoint.interval.ms, holds for both checkpoints.",
        &["log.flush.start.offset.checkpoint.interval.ms"],
    ),
    (
        "There are no unstable APIs or features in Kalda.",
        &["unstable.api.versions.enable", "unstable.feature.versions.enable"],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{broker_key, group_key, topic_key};

    #[test]
    fn a_setting_is_refused_only_if_it_needs_a_missing_feature() {
        let authorizer = broker_key("authorizer.class.name").unwrap();
        assert!(authorizer.validate("").is_ok());
        let standard = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        assert!(authorizer.validate(standard).is_ok());
        let refusal = authorizer.validate("com.example.Authorizer").unwrap_err();
        assert!(refusal.reason.starts_with("Kalda runs no Java classes"));
        let two_phase = broker_key("transaction.two.phase.commit.enable").unwrap();
        assert!(two_phase.validate("false").is_ok() && two_phase.validate("true").is_err());
        for class in [
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "com.example.DirectoryHandler",
        ] {
            let handler = broker_key("sasl.server.callback.handler.class").unwrap();
            assert_eq!(handler.validate(class).is_ok(), class.starts_with("org.apache.kafka."));
        }
        let builder = broker_key("principal.builder.class").unwrap();
        assert!(builder.validate(builder.default.unwrap()).is_ok());
    }

    #[test]
    fn every_listed_name_is_a_setting() {
        let is_known = |name: &str| {
            broker_key(name).is_some() || topic_key(name).is_some() || group_key(name).is_some()
        };
        for (refused, ..) in REFUSED {
            assert!(is_known(refused), "{refused}");
        }
        for pattern in WITHOUT.iter().flat_map(|(_, names)| *names) {
            let is_prefix = pattern.ends_with('*');
            assert!(is_prefix || is_known(pattern), "{pattern}");
        }
        assert_eq!(effect("num.partitions"), Effect::Applied);
        assert_eq!(effect("ssl.keystore.type"), Effect::Applied);
        assert!(matches!(effect("ssl.provider"), Effect::Without(_)));
    }
}
