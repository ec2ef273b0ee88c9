//! The verdicts for states of a cluster.

use std::collections::BTreeMap;

use super::*;
use kalda_client::admin::{
    BrokerEndpoint, PartitionDescription, QuorumReplica, Reassignment, TopicDescription,
};
use kalda_client::{HostPort, Node};
use kalda_extensions::builds::Builds;
use kalda_model::{BrokerId, Uuid};

fn state() -> ClusterState {
    let broker = |id| BrokerEndpoint {
        node: Node {
            id: BrokerId(id),
            address: HostPort { host: "h".to_owned(), port: 9092 },
            rack: None,
        },
        is_fenced: false,
    };
    let voter = |id, end, at| QuorumReplica {
        id: BrokerId(id),
        directory: Uuid::ZERO,
        log_end_offset: end,
        last_fetch_ms: at,
        last_caught_up_ms: at,
    };
    let partition = |index| PartitionDescription {
        index,
        leader: Some(1),
        replicas: vec![1, 2],
        isr: vec![1, 2],
        ..PartitionDescription::default()
    };
    ClusterState {
        cluster_id: "c".to_owned(),
        brokers: vec![broker(1), broker(2)],
        quorum: Ok(QuorumDescription {
            leader: BrokerId(1),
            leader_epoch: 1,
            high_watermark: 9,
            voters: vec![
                voter(1, 10, Some(100_000)),
                voter(2, 9, Some(99_500)),
                voter(3, 10, Some(99_900)),
            ],
            observers: vec![],
            endpoints: BTreeMap::new(),
        }),
        outsiders: vec![],
        silent: vec![],
        disagreements: vec![],
        blocked: vec![],
        builds: Builds::new(),
        topics: vec![TopicDescription {
            name: "foo".to_owned(),
            id: Uuid::ONE,
            is_internal: false,
            partitions: vec![partition(0), partition(1)],
        }],
        moving: BTreeMap::new(),
        min_insync: BTreeMap::from([("foo".to_owned(), 1)]),
        alerts: vec![json!({ "rule": "StalledGroup", "text": "group a has stopped" })],
    }
}

#[test]
fn a_complete_cluster_is_healthy() {
    let state = state();
    let report = HealthReport::of(&state);
    assert_eq!(report.health, Health::Healthy, "{report:?}");
    assert_eq!(
        as_text(&report, &state),
        "Cluster:                     c
Health:                      healthy
Brokers:                     2 of 2 up
Controllers:                 1 (active), 2 (lag 1), 3 (lag 0)
Partitions:                  2 in 1 topics
  without a leader:          0
  under min.insync.replicas: 0
  under-replicated:          0
  being reassigned:          0
alert: group a has stopped"
    );
    assert_eq!(as_json(&report, &state)["health"], json!("healthy"));
}

#[test]
fn a_fenced_broker_means_degraded() {
    let mut state = state();
    state.brokers[1].is_fenced = true;
    state.min_insync.insert("foo".to_owned(), 2);
    state.topics[0].partitions[1].isr = vec![1];
    let report = HealthReport::of(&state);
    assert_eq!(report.health, Health::Degraded);
    assert_eq!(report.partitions.under_min_isr, [TopicPartition::new("foo", 1)]);
    assert_eq!(report.partitions.under_replicated, [TopicPartition::new("foo", 1)]);
    let text = as_text(&report, &state);
    assert!(text.contains("1 of 2 up; fenced: 2\n"), "{text}");
    assert!(text.contains("degraded: broker 2 is fenced\n"), "{text}");
}

#[test]
fn a_missing_leader_means_unavailable() {
    let mut state = state();
    state.topics[0].partitions[0].leader = None;
    assert_eq!(HealthReport::of(&state).health, Health::Unavailable);
    let mut state = self::state();
    state.quorum = Err("no leader".to_owned());
    state.alerts = vec![json!({ "rule": "UnreachableBroker", "subject": "2", "text": "a" })];
    let report = HealthReport::of(&state);
    assert_eq!(report.health.code(), 2);
    let text = as_text(&report, &state);
    assert!(text.contains("Controllers:                 no active controller\n"), "{text}");
    assert!(text.contains("1 of 2 up; unreachable: 2\n"), "{text}");
}

#[test]
fn a_leader_that_does_not_respond_means_unknown() {
    let mut state = state();
    state.alerts = vec![json!({ "rule": "UnreachableBroker", "subject": "1", "text": "a" })];
    let report = HealthReport::of(&state);
    assert_eq!((report.health, report.health.code()), (Health::Unknown, 2));
    let text = as_text(&report, &state);
    assert!(
        text.contains("unknown: partitions whose leader does not respond: foo-0, foo-1"),
        "{text}"
    );
}

#[test]
fn a_lagging_controller_means_degraded() {
    let mut state = state();
    let quorum = state.quorum.as_mut().unwrap();
    quorum.voters[1].last_caught_up_ms = Some(80_000);
    let report = HealthReport::of(&state);
    assert_eq!(report.health, Health::Degraded);
    assert_eq!(report.reasons[0].1, "controller 2 lags: it last caught up 20 s ago");
}

#[test]
fn a_cluster_that_needs_all_its_nodes_is_degraded() {
    type Change = fn(&mut ClusterState);
    let cases: [(Change, &str); 5] = [
        (|it| it.outsiders = vec![BrokerId(4)], "controller 4 runs, but is not a voter"),
        (|it| it.silent = vec![BrokerId(3)], "controller 3 has stopped fetching"),
        (|it| it.quorum.as_mut().unwrap().voters.truncate(2), "both of its two voters"),
        (|it| _ = it.min_insync.insert("foo".to_owned(), 2), "need all their replicas"),
        (|it| _ = it.min_insync.insert("foo".to_owned(), 5), "need all their replicas"),
    ];
    for (change, words) in cases {
        let mut state = state();
        change(&mut state);
        let report = HealthReport::of(&state);
        assert!(
            matches!(&report.reasons[..], [(Health::Degraded, why)] if why.contains(words)),
            "{report:?}"
        );
    }
}

#[test]
fn one_controller_and_one_replica_are_healthy() {
    let mut state = state();
    state.quorum.as_mut().unwrap().voters.truncate(1);
    state.min_insync.insert("foo".to_owned(), 2);
    for partition in &mut state.topics[0].partitions {
        (partition.replicas, partition.isr) = (vec![1], vec![1]);
    }
    assert_eq!(HealthReport::of(&state).health, Health::Healthy);
}

#[test]
fn replicas_being_added_are_not_missing() {
    let mut state = state();
    state.topics[0].partitions[0].replicas = vec![1, 2, 3];
    assert_eq!(
        HealthReport::of(&state).partitions.under_replicated,
        [TopicPartition::new("foo", 0)]
    );
    let moving = Reassignment { replicas: vec![1, 2, 3], adding: vec![3], removing: vec![1] };
    state.moving.insert(TopicPartition::new("foo", 0), moving);
    assert_eq!(HealthReport::of(&state).health, Health::Healthy);
}
