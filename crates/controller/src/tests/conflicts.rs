//! Gives a topic each pair of features, with the requests that clients and tools send.

use std::fmt::Write as _;

use kalda_extensions::conflicts::{Feature, Verdict, verdict};
use kalda_metadata::{BROKER_RELEASE, KALDA_OBJECT_STORE, KALDA_TABLES};
use kalda_model::{BrokerId, WallMs};
use kalda_protocol::messages::create_partitions::ShrinkStep;
use kalda_protocol::messages::create_topics::CreatableTopicConfig;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::cluster::{Cluster, Shutdown, topic};

/// A cluster with an object store, whose topic `t` has the feature.
fn cluster_with(feature: Feature) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.static_config.insert("remote.log.storage.system.enable".into(), "true".into());
    cluster.own_features = BROKER_RELEASE.into();
    cluster.own_features.extend([(KALDA_OBJECT_STORE, 0, 1), (KALDA_TABLES, 0, 1)]);
    let request = cluster.registration(1, Shutdown::Clean);
    cluster.register(&request);
    cluster.heartbeat(1, |_| {});
    assert!(cluster.image.brokers[&BrokerId(1)].has_object_store());
    cluster.create(vec![topic("s", 4, 1)]);
    let refusal = if feature == Feature::View {
        create_view(&mut cluster, "t", "s")
    } else {
        cluster.create(vec![topic("t", 4, 1)]);
        give(&mut cluster, feature)
    };
    assert_eq!(refusal, None, "{feature:?}");
    cluster
}

fn create_view(cluster: &mut Cluster, name: &str, source: &str) -> Option<String> {
    let mut view = topic(name, -1, 1);
    view.configs =
        vec![CreatableTopicConfig { name: "view.source".into(), value: Some(source.into()) }];
    cluster.create(vec![view]).remove(0).2
}

fn shrink(cluster: &mut Cluster, action: i8) -> Option<String> {
    let topic_id = cluster.image.topics.by_name("t").unwrap().id;
    let (name, staging) = ("t".into(), "__shrink-1".into());
    let step = ShrinkStep { name, topic_id, count: 2, staging, action, ..ShrinkStep::default() };
    cluster
        .decide(|controller, _, _| controller.shrink(&step, WallMs(0)))
        .results
        .remove(0)
        .error_message
}

/// Returns the refusal.
fn give(cluster: &mut Cluster, feature: Feature) -> Option<String> {
    let (name, value) = match feature {
        Feature::Compaction => ("cleanup.policy", "compact"),
        Feature::Tier => ("remote.storage.enable", "true"),
        Feature::Diskless => ("diskless.enable", "true"),
        Feature::View => ("view.source", "s"),
        Feature::Source => return create_view(cluster, "v", "t"),
        Feature::Erasure => ("erase.orders", "1:7:0::await:offset:0/1/0;"),
        Feature::Shrink => return shrink(cluster, ShrinkStep::BEGIN),
        Feature::Mirror => ("mirror.state", "following"),
        Feature::Table => ("iceberg.mode", "bytes"),
    };
    set(cluster, "t", name, value)
}

fn set(cluster: &mut Cluster, topic: &str, name: &str, value: &str) -> Option<String> {
    let configs =
        vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
    let resources =
        vec![AlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let mut response =
        cluster.decide(|controller, _, _| controller.incremental_alter_configs(&request));
    response.responses.remove(0).error_message
}

#[test]
fn each_pair_works_or_is_refused_as_the_table_says() {
    for has in Feature::ALL {
        for gets in Feature::ALL.into_iter().filter(|it| *it != has) {
            let mut cluster = cluster_with(has);
            let (before, pair) = (cluster.log.len(), format!("{has:?}, then {gets:?}"));
            let refusal = give(&mut cluster, gets);
            assert_eq!(refusal.is_some(), cluster.log.len() == before, "{pair}");
            let expected = verdict(has, gets);
            match expected {
                Verdict::Works | Verdict::EndsShrink => assert_eq!(refusal, None, "{pair}"),
                Verdict::OfSource => {
                    assert!(refusal.unwrap().ends_with("Set it on 's'."), "{pair}")
                }
                Verdict::Refused(text) => {
                    let text = text
                        .replace("{topic}", "t")
                        .replace("{source}", "s")
                        .replace("{view}", "v");
                    assert_eq!(refusal, Some(text), "{pair}");
                }
            }
            if has == Feature::Shrink {
                let is_ended = shrink(&mut cluster, ShrinkStep::CHECK).is_some();
                assert_eq!(is_ended, expected == Verdict::EndsShrink, "{pair}");
            }
        }
    }
}

#[test]
fn a_table_needs_a_free_name_and_a_store_on_every_broker() {
    let mut cluster = cluster_with(Feature::Table);
    assert!(set(&mut cluster, "s", "iceberg.table", "../t").unwrap().contains("sales.orders"));
    assert_eq!(set(&mut cluster, "s", "iceberg.table", "kalda.t"), None);
    assert!(set(&mut cluster, "s", "iceberg.mode", "text").unwrap().contains("table kalda.t."));
    cluster.own_features = BROKER_RELEASE.into();
    let request = cluster.registration(2, Shutdown::Clean);
    cluster.register(&request);
    assert!(
        set(&mut cluster, "t", "iceberg.table", "other").unwrap().contains("broker 2 has none")
    );
    assert_eq!(set(&mut cluster, "t", "iceberg.mode", "off"), None);
}

#[test]
fn latest_rows_need_a_filter_that_shows_when_a_value_stops_matching() {
    let (mut cluster, mut view) = (cluster_with(Feature::Table), topic("v", -1, 1));
    let settings = [("view.source", "s"), ("view.filter", "$.open=true")];
    view.configs.extend(settings.map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    }));
    cluster.create(vec![view]);
    let mut set = |name, value| set(&mut cluster, "v", name, value);
    assert!(set("iceberg.rows", "latest").unwrap().contains("Add else=tombstone"));
    assert_eq!(set("view.filter", "$.open=true else=tombstone"), None);
    assert_eq!(set("iceberg.rows", "latest"), None);
    for filter in ["-$.closed", "header:region=eu"] {
        assert!(set("view.filter", filter).unwrap().contains("Add else=tombstone"));
    }
    assert_eq!(set("view.filter", "key^=eu"), None);
}

#[test]
fn the_manual_prints_the_table() {
    let mut table = String::from("| The topic has, and gets |");
    Feature::ALL.iter().for_each(|gets| write!(table, " {gets:?} |").unwrap());
    write!(table, "\n|{}\n", "---|".repeat(Feature::ALL.len() + 1)).unwrap();
    for has in Feature::ALL {
        let cells = Feature::ALL.map(|gets| match verdict(has, gets) {
            _ if has == gets => "",
            Verdict::Works => "yes",
            Verdict::Refused(_) => "**no**",
            Verdict::OfSource => "on the source",
            Verdict::EndsShrink => "ends the shrink",
        });
        writeln!(table, "| {has:?} | {} |", cells.join(" | ")).unwrap();
    }
    let page = include_str!("../../../../docs/features-together.md");
    assert!(page.contains(&table), "docs/features-together.md needs this table:\n{table}");
}
