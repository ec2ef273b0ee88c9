//! Files, stores and servers belong to the operator of a node, and the keys of its users do too.

use std::fs;

use kalda_moves::query::Query;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_configs::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};
use kalda_protocol::messages::describe_cluster::DescribeClusterRequest;
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};

use crate::broker::rig::Rig;
use crate::broker::security::{allow_on, bob, secured};
use crate::client::Client;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SERVERS: &str = "mirror.source.bootstrap.servers";
const LOGIN: &str = "mirror.source.config.file";

/// The old AlterConfigs request, which replaces all settings.
fn replace(client: &mut Client, resource_type: i8, name: &str, settings: &[(&str, &str)]) -> i16 {
    let config = |(name, value): &(&str, &str)| AlterableConfig {
        name: (*name).into(),
        value: Some((*value).into()),
    };
    let configs = settings.iter().map(config).collect();
    let resources =
        vec![AlterConfigsResource { resource_type, resource_name: name.into(), configs }];
    client.call(2, &AlterConfigsRequest { resources, validate_only: false }).responses[0].error_code
}

fn value(client: &mut Client, resource_type: i8, name: &str, setting: &str) -> Option<String> {
    let configuration_keys = Some(vec![setting.to_owned()]);
    let resources = vec![DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys,
    }];
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    client.call(4, &request).results.remove(0).configs.pop()?.value
}

fn query(rig: &Rig, query: Query) -> String {
    rig.client()
        .call(2, &DescribeClusterRequest { kalda_query: query.text(), ..Default::default() })
        .kalda_result
}

#[test]
fn a_setting_names_only_what_the_operator_allows() {
    let rig = Rig::start(&[("allowed.locations", "/keys/old@old.invalid:1,open.invalid:1")]);
    let (mut client, refused) = (rig.client(), ErrorCode::PolicyViolation.code());
    let segment = rig.path("a/t-0/00000000000000000000.log").display().to_string();
    assert_eq!(
        client.alter_resource(BROKER, "", &[(SERVERS, "old.invalid:1"), (LOGIN, "/keys/old")]).0,
        0
    );
    for (setting, entry) in [
        ((SERVERS, "open.invalid:1"), "/keys/old@open.invalid:1".to_owned()),
        (
            ("mirror.source.registry.url", "http://open.invalid:1"),
            "/keys/old@http://open.invalid:1".to_owned(),
        ),
        ((LOGIN, segment.as_str()), format!("{segment}@old.invalid:1")),
        (("backup.url", "file:///nowhere"), "file:///nowhere".to_owned()),
        (("backup.key.file", "/keys/other"), "/keys/other".to_owned()),
        (("backup.store.config.file", "/keys/other"), "/keys/other".to_owned()),
    ] {
        let (code, text) = client.alter_resource(BROKER, "", &[setting]);
        let line = format!("allowed.locations=/keys/old@old.invalid:1,open.invalid:1,{entry}");
        assert!(code == refused && text.as_ref().unwrap().ends_with(&line), "{text:?}");
        assert_eq!(replace(&mut client, BROKER, "", &[setting]), refused);
    }
    assert_eq!(client.alter_resource(BROKER, "1", &[("backup.url", "file:///nowhere")]).0, refused);
    assert_eq!(client.alter_resource(BROKER, "1", &[(SERVERS, "open.invalid:1")]).0, refused);
}

#[test]
fn a_stored_setting_is_not_used_when_the_operator_no_longer_allows_it() {
    let (rig, store) = (Rig::start(&[]), tempfile::tempdir().unwrap());
    let (url, file) =
        (format!("file://{}", store.path().display()), rig.path("a/kalda-allowed-locations"));
    fs::write(&file, format!("\u{feff}{url}\r\n\rold.invalid:1\r/more")).unwrap();
    let mirror = [
        (SERVERS, "old.invalid:1"),
        ("mirror.source.cluster.id", "x"),
        ("mirror.producer.ids", "0+1"),
    ];
    assert_eq!(
        rig.client().alter_resource(BROKER, "", &[&mirror[..], &[("backup.url", &url)]].concat()).0,
        0
    );
    fs::remove_file(file).unwrap();
    let rig = rig.restart();
    let begun = std::time::Instant::now();
    for (asked, entry) in [(Query::Facts, url.as_str()), (Query::Mirror, "old.invalid:1")] {
        while !query(&rig, asked).contains(&format!("allowed.locations={entry}")) {
            assert!(begun.elapsed().as_secs() < 60, "{}", query(&rig, asked));
        }
    }
}

#[test]
fn the_keys_of_users_need_an_authorizer_or_the_consent_of_the_operator() {
    let rigs = [Rig::start(&[]), Rig::start(&[("scram.key.export.enable", "true")]), secured()];
    assert_eq!(rigs.map(|rig| query(&rig, Query::Credentials)), ["", "[]", "[]"]);
}

#[test]
fn a_user_without_alter_neither_ends_nor_fakes_backups_and_mirrors() {
    let (rig, [create, alter_configs]) = (secured(), [5, 11]);
    let (mut admin, mut bob) = (rig.client(), bob(&rig));
    admin.create("t", 1, &[("mirror.state", "following")]);
    assert_eq!(
        admin.alter_resource(BROKER, "", &[("backup.keep", "7"), ("mirror.topics", "t")]).0,
        0
    );
    allow_on(&rig, BROKER, "kafka-cluster", alter_configs);
    allow_on(&rig, TOPIC, "t", alter_configs);
    allow_on(&rig, TOPIC, "new", create);
    assert_eq!(replace(&mut bob, BROKER, "", &[("log.retention.ms", "9")]), 0);
    assert_eq!(replace(&mut bob, TOPIC, "t", &[("retention.ms", "9")]), 0);
    for (kind, name, setting) in
        [(BROKER, "", "backup.keep"), (BROKER, "", "mirror.topics"), (TOPIC, "t", "mirror.state")]
    {
        assert!(value(&mut admin, kind, name, setting).is_some(), "{setting}");
    }
    let faked = bob.try_create("new", 1, &[("mirror.state", "following")]).unwrap();
    assert_eq!(faked.error_code, ErrorCode::ClusterAuthorizationFailed.code());
}
