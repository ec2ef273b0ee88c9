//! Brokers without the settings of the object store.

use kalda_metadata::{BROKER_RELEASE, ConfigMap, KALDA_OBJECT_STORE};
use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_registration::Feature;

use super::cluster::{Cluster, Shutdown, topic, with_setting};

const TIERED: &str = "remote.storage.enable";

/// Restarts broker 1 with Kalda, before the controller has fenced it.
fn restart_with(cluster: &mut Cluster, features: &[&str]) {
    cluster.sessions.end(BrokerId(1));
    cluster.own_features = BROKER_RELEASE.into();
    let mut request = cluster.registration(1, Shutdown::Clean);
    request.features.extend(features.iter().map(|name| Feature {
        name: (*name).to_owned(),
        min_supported_version: 0,
        max_supported_version: 1,
    }));
    assert_eq!(cluster.register(&request).error_code, 0);
    cluster.heartbeat(1, |_| {});
    cluster.settle();
}

#[test]
fn a_broker_leads_topics_in_the_store_only_with_its_settings() {
    for setting in [TIERED, "diskless.enable"] {
        let mut cluster = Cluster::with_brokers(2);
        cluster.create_at("plain", &[&[1]]);
        cluster.create_at("sole", &[&[1]]);
        cluster.create_at("pair", &[&[1, 2]]);
        cluster.set("sole", setting, "true");
        cluster.set("pair", setting, "true");
        let leaders =
            |it: &Cluster| ["plain", "sole", "pair"].map(|name| it.partition(name, 0).leader.0);
        restart_with(&mut cluster, &[]);
        assert_eq!(leaders(&cluster), [1, -1, 2]);
        let joins = cluster.isr_request("pair", 0, &[1, 2]);
        assert_eq!(cluster.alter(&joins).error_code, ErrorCode::IneligibleReplica.code());
        restart_with(&mut cluster, &[KALDA_OBJECT_STORE]);
        assert_eq!(leaders(&cluster), [1, 1, 2]);
        cluster.set_isr("pair", 0, &[1, 2]);
    }
}

#[test]
fn no_topic_becomes_tiered_under_a_leader_without_the_store() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.static_config.insert("remote.log.storage.system.enable".into(), "true".into());
    restart_with(&mut cluster, &[]);
    let tiered = |name, replicas| with_setting(topic(name, 2, replicas), TIERED, "true");
    assert_eq!(cluster.create(vec![tiered("sole", 1)])[0].1, ErrorCode::InvalidConfig.code());
    cluster.create(vec![tiered("pair", 2), topic("plain", 1, 2)]);
    assert_eq!([0, 1].map(|index| cluster.state("pair", index)), ["[2] [] 2"; 2]);
    let settings = ConfigMap::from([(TIERED.into(), "true".into())]);
    let is_allowed = |name| cluster.controller().check_replicas_have_store(name, &settings).is_ok();
    assert_eq!(["pair", "plain"].map(is_allowed), [true, false]);
}
