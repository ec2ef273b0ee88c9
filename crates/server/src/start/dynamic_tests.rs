//! Walks every broker setting that is declared dynamic: it arrives where it is used, is refused, or is described as
//! one without effect.

use std::net::IpAddr;
use std::time::Duration;

use kalda_client::Client;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, NewTopic, ResourceType};
use kalda_metadata::config::{
    ConfigKey, ConfigType, Effect, OnlyAtStart, broker_keys, effect, is_store_key, only_at_start,
    throttle_keys,
};

use super::listener::ConnectionBounds;
use crate::requests::broker::Broker;
use crate::{BrokerConfig, Server};

/// Settings that other crates read from the metadata. The tests of those crates change each one at run time.
const OF_OTHER_CRATES: &[&str] = &[
    // kalda-controller
    "balance",
    "balance.bytes.per.second",
    "balance.hold.ms",
    "balance.moves.per.broker",
    "broker.decommissioned.list",
    "deleted.topic.retention.ms",
    "leader.deprioritized.list",
    "log.dir.slow.avoidance.enable",
    // kalda-coordinator
    "group.consumer.assignment.interval.ms",
    "group.share.assignment.interval.ms",
    "group.streams.assignment.interval.ms",
    // kalda-moves, where the mirror stores its progress in them
    "mirror.copied.rights",
    "mirror.source.history",
    "mirror.switched.groups",
    "mirror.switched.topics",
];

/// Without these, the other settings of a mirror do not matter. No server can listen on port 0.
const MIRROR: [(&str, &str); 3] = [
    ("mirror.source.bootstrap.servers", "127.0.0.1:0"),
    ("mirror.source.cluster.id", "other"),
    ("mirror.producer.ids", "0+1"),
];

/// Topics with one setting each, without which other settings do not matter.
const TOPICS: [[&str; 3]; 4] = [
    ["gzip", "compression.type", "gzip"],
    ["lz4", "compression.type", "lz4"],
    ["zstd", "compression.type", "zstd"],
    ["tiered", "remote.storage.enable", "true"],
];

/// Everything that the parts of a broker derive from its settings.
fn state(broker: &Broker) -> String {
    let (node, replicas) = (&broker.node, &broker.replicas);
    let quotas = &replicas.replication_quotas;
    let parts: [&dyn std::fmt::Debug; 10] = [
        &crate::requests::backup::BackupSettings::of(node),
        &crate::services::mirror::plan(node),
        &crate::coordinators::shares::dead_letters::dead_letter_prefix(node, &node.image()),
        &crate::replicas::keys::index::is_enabled(replicas, "gzip"),
        &node.dynamic(),
        &TOPICS.map(|[topic, ..]| super::publish::settings(node, &node.image(), topic)),
        &ConnectionBounds::of(broker, 0, IpAddr::from([127, 0, 0, 1])),
        &crate::replicas::producer_state::bytes_max(node),
        &[&quotas.leader, &quotas.follower, &quotas.directory_moves].map(|it| it.is_limited()),
        &node.directories[0].is_cordoned(),
    ];
    format!("{parts:?}")
}

/// The tier copies its rates into its quotas after the broker has published them.
async fn await_tier_quota(broker: &Broker, setting: &str) {
    let tier = broker.replicas.tier.as_ref().unwrap();
    let quota = match setting {
        "remote.log.manager.copy.max.bytes.per.second" => &tier.copy_quota,
        "remote.log.manager.fetch.max.bytes.per.second" => &tier.fetch_quota,
        _ => return,
    };
    let limited = async {
        while !quota.is_limited() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), limited).await.expect(setting);
}

fn other_value<'a>(key: &ConfigKey, url: &'a str) -> &'a str {
    let values: &[&str] = match (key.name, key.kind) {
        ("backup.url", _) => &[url],
        (name, _) if name.ends_with(".file") => &[url.trim_start_matches("file://")],
        ("mirror.source.bootstrap.servers", _) => &["localhost:0"],
        ("mirror.source.registry.url", _) => &["http://localhost:0"],
        ("mirror.producer.ids", _) => &["0+2"],
        ("mirror.skip", _) => &["acls"],
        ("log.cleaner.threads", _) => &["2"],
        ("cordoned.log.dirs", _) => &["*"],
        ("max.connections.per.ip.overrides", _) => &["127.0.0.1:77"],
        (_, ConfigType::Boolean) => &["true", "false"],
        _ => &["2000000", "2", "0.25", "gzip", "compact", "LogAppendTime", "required"],
    };
    let is_other = |it: &&str| key.validate(it).is_ok() && key.default != Some(it);
    values.iter().copied().find(is_other).expect(key.name)
}

#[tokio::test]
async fn no_dynamic_setting_is_accepted_without_an_effect() {
    let home = tempfile::tempdir().unwrap();
    let (data, store) = (home.path().join("data"), tempfile::tempdir().unwrap());
    let url = format!("file://{}", store.path().display());
    let [backups, path] = ["backups", "other"].map(|it| home.path().join(it).display().to_string());
    let [backups, other] = [&backups, &path].map(|it| format!("file://{it}"));
    let allowed = format!(
        "{other},{path}@{backups},{path}@127.0.0.1:0,127.0.0.1:0,localhost:0,http://localhost:0"
    );
    let settings = [
        ("allowed.locations", &*allowed),
        ("backup.url", &backups),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", data.to_str().unwrap()),
        ("remote.log.storage.system.enable", "true"),
        ("rsm.config.storage.url", &url),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let server = Server::start(BrokerConfig::load(None, [], &settings).unwrap().0).unwrap();
    let admin = Client::builder(&server.addresses()[0].to_string()).build().unwrap().admin();
    for [name, setting, value] in TOPICS {
        let configs = [(setting.to_owned(), value.to_owned())].into();
        admin.create_topic(&NewTopic { configs, ..NewTopic::new(name, 1) }, false).await.unwrap();
    }
    let mirror = MIRROR.map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        op: AlterOp::Set,
    });
    let all = broker_keys().iter().chain(throttle_keys());
    let mut without_effect = Vec::new();
    for key in all.filter(|it| it.is_dynamic() && effect(it.name) == Effect::Applied) {
        if OF_OTHER_CRATES.contains(&key.name) {
            continue;
        }
        let is_of_mirror = key.name.starts_with("mirror.");
        let id = if is_of_mirror || key.name == "min.insync.replicas" { "" } else { "1" };
        let resource = ConfigResource { kind: ResourceType::Broker, name: id.to_owned() };
        let alter = async |op, value: Option<&str>| {
            let change =
                ConfigChange { name: key.name.to_owned(), value: value.map(str::to_owned), op };
            admin.alter_configs(&resource, &[change]).await
        };
        if is_of_mirror {
            admin.alter_configs(&resource, &mirror).await.unwrap();
        }
        let before = state(server.broker());
        let altered = alter(AlterOp::Set, Some(other_value(key, &other))).await;
        match only_at_start(key.name) {
            Some(OnlyAtStart::Refused) => {
                assert!(altered.unwrap_err().to_string().contains("restart"))
            }
            Some(OnlyAtStart::Ignored) => assert!(altered.is_ok() && key.doc.contains("no effect")),
            // These need values that fit together: see `tests/broker/certificates.rs` and `listeners.rs`.
            None if is_store_key(key) || key.name.starts_with("listener") => {}
            None => {
                altered.expect(key.name);
                await_tier_quota(server.broker(), key.name).await;
                without_effect.extend((state(server.broker()) == before).then_some(key.name));
                alter(AlterOp::Delete, None).await.expect(key.name);
            }
        }
    }
    server.stop();
    server.wait().unwrap();
    assert_eq!(without_effect, [""; 0]);
}
