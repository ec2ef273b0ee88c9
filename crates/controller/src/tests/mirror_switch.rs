//! The steps of a mirror's switch, in order and late.

use kalda_extensions::state::mirror::{FOLLOWING, ORIGIN, STATE, SWITCHED, SWITCHING};
use kalda_metadata::ConfigResource;
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::cluster::{Cluster, topic, with_setting};

const SOURCE: &str = "source/1";

fn cluster_with(settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::with_brokers(1);
    let new = settings.iter().fold(topic("t", 1, 1), |it, (name, to)| with_setting(it, name, to));
    assert_eq!(cluster.create(vec![new]).remove(0).2, None);
    cluster
}

/// Returns the refusal.
fn set(cluster: &mut Cluster, settings: &[(&str, &str)]) -> Option<String> {
    let configs = settings.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    });
    let (resource_name, configs) = ("t".into(), configs.collect());
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name, configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let mut response =
        cluster.decide(|controller, _, _| controller.incremental_alter_configs(&request));
    response.responses.remove(0).error_message
}

fn state(cluster: &Cluster) -> Option<&str> {
    cluster.image.configs.value(&ConfigResource::topic("t"), STATE)
}

#[test]
fn a_step_follows_only_the_state_before_it() {
    let refused = [(FOLLOWING, SWITCHED), (SWITCHED, FOLLOWING), (SWITCHED, SWITCHING)];
    for from in [FOLLOWING, SWITCHING, SWITCHED] {
        for to in [FOLLOWING, SWITCHING, SWITCHED] {
            let mut cluster = cluster_with(&[(STATE, from), (ORIGIN, SOURCE)]);
            let refusal = set(&mut cluster, &[(STATE, to), (ORIGIN, SOURCE)]);
            let is_refused = refused.contains(&(from, to));
            assert_eq!(refusal.is_some(), is_refused, "{from} to {to}");
            assert_eq!(state(&cluster), Some(if is_refused { from } else { to }));
        }
    }
}

#[test]
fn a_step_after_the_end_of_its_mirror_changes_nothing() {
    let of_next_mirror = [(STATE, SWITCHING), (ORIGIN, "source/2")];
    for settings in [&[][..], &of_next_mirror[..1], &of_next_mirror] {
        for to in [FOLLOWING, SWITCHING, SWITCHED] {
            let mut cluster = cluster_with(settings);
            let before = cluster.log.len();
            let refusal = set(&mut cluster, &[(STATE, to), (ORIGIN, SOURCE)]);
            assert_eq!(refusal.unwrap(), "The topic 't' is not a copy of source/1.");
            assert_eq!(cluster.log.len(), before);
        }
    }
}

#[test]
fn a_fence_closes_a_plain_topic_and_a_switched_one() {
    for settings in [&[][..], &[(STATE, SWITCHED), (ORIGIN, SOURCE)]] {
        let mut cluster = cluster_with(settings);
        assert_eq!(set(&mut cluster, &[(STATE, SWITCHING)]), None);
        assert_eq!(state(&cluster), Some(SWITCHING));
    }
}
