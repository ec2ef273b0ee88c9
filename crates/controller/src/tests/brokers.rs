//! Tests of brokers: registration, sessions, fencing, shutdown and removal.

use kalda_model::{BrokerEpoch, BrokerId, MonotonicMs, Uuid};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_registration::BrokerRegistrationRequest;
use kalda_protocol::messages::unregister_broker::UnregisterBrokerRequest;
use kalda_protocol::stored::metadata::MetadataRecord;

use super::cluster::{
    CLUSTER_ID, Cluster, CountingRng, SESSION_MS, Shutdown, directory, last_offset, topic,
};
use crate::{BrokerSessions, Controller, RECORDS_PER_BATCH_MAX};

fn refused(change: impl FnOnce(&mut BrokerRegistrationRequest)) -> (i16, String) {
    let mut cluster = Cluster::with_brokers(2);
    let mut request = cluster.registration(3, Shutdown::Clean);
    change(&mut request);
    let reason = cluster.controller().registration_refusal(
        &request,
        &cluster.sessions,
        CLUSTER_ID,
        cluster.now_ms,
    );
    let records = cluster.log.len();
    let response = cluster.register(&request);
    assert_eq!(cluster.log.len() == records, response.error_code != 0);
    (response.error_code, reason.unwrap_or_default())
}

#[test]
fn an_invalid_registration_is_refused_with_a_reason() {
    let code = |code: ErrorCode| code.code();
    assert_eq!(
        refused(|request| request.cluster_id = "another".into()),
        (
            code(ErrorCode::InconsistentClusterId),
            "Broker 3 belongs to cluster another, not to this one, a-cluster.".into()
        )
    );
    let invalid = code(ErrorCode::InvalidRegistration);
    assert_eq!(
        refused(|request| request.log_dirs.clear()),
        (invalid, "Broker 3 sent no log directory.".into())
    );
    assert_eq!(refused(|request| request.log_dirs = vec![directory(3, 0); 2]).0, invalid);
    assert_eq!(refused(|request| request.log_dirs.push(Uuid(2))).0, invalid);
    let (refusal, text) = refused(|request| request.log_dirs = vec![directory(2, 0)]);
    assert_eq!(refusal, invalid);
    assert!(text.ends_with("of broker 3 belongs to broker 2."), "{text}");
    assert_eq!(refused(|request| request.broker_id = -1).0, invalid);
    assert_eq!(
        refused(|request| {
            for feature in &mut request.features {
                if feature.name == "transaction.version" {
                    feature.max_supported_version = 1;
                }
            }
        }),
        (
            code(ErrorCode::UnsupportedVersion),
            "Broker 3 supports transaction.version from 0 to 1, but the cluster runs level 2."
                .into()
        )
    );
    let without = |name: &'static str| {
        refused(move |request| request.features.retain(|feature| feature.name != name)).0
    };
    assert_eq!(without("metadata.version"), code(ErrorCode::UnsupportedVersion));
    assert_eq!(without("group.version"), code(ErrorCode::UnsupportedVersion));
    assert_eq!(refused(|_| {}).0, 0);
}

#[test]
fn a_second_broker_with_the_same_id_can_register_when_the_session_of_the_first_ends() {
    let mut cluster = Cluster::with_brokers(1);
    let duplicate = ErrorCode::DuplicateBrokerRegistration.code();
    let request = cluster.registration(1, Shutdown::Clean);
    cluster.now_ms += SESSION_MS - 1;
    assert_eq!(cluster.register(&request).error_code, duplicate);
    cluster.now_ms += 1;
    assert_eq!(cluster.register(&request).error_code, 0);
    // A broker that is not unfenced yet, or was fenced because its process ended, is replaced at
    // once.
    let next = cluster.registration(1, Shutdown::Clean);
    assert_eq!(cluster.register(&next).error_code, 0);
    cluster.heartbeat(1, |_| {});
    let next = cluster.registration(1, Shutdown::Clean);
    assert_eq!(cluster.register(&next).error_code, duplicate);
    cluster.fence(1);
    assert_eq!(cluster.register(&next).error_code, 0);
}

#[test]
fn a_restarted_node_need_not_wait_for_its_own_session_but_for_that_of_another_process() {
    let cluster = Cluster::with_brokers(1);
    let rng = CountingRng::default();
    let controller = Controller { node: BrokerId(1), rng: &rng, ..cluster.controller() };
    let mut sessions = BrokerSessions::new(SESSION_MS);
    sessions.on_became_active(&cluster.image, cluster.now_ms);
    let mut register = |incarnation| {
        let request = BrokerRegistrationRequest {
            incarnation_id: Uuid(incarnation),
            ..Cluster::new().registration(1, Shutdown::Clean)
        };
        let next = cluster.image.end_offset;
        let now_ms = cluster.now_ms;
        let decision =
            controller.register_broker(&request, &mut sessions, CLUSTER_ID, next, now_ms);
        decision.response.error_code
    };
    assert_eq!(register(1), 0);
    assert_eq!(register(2), ErrorCode::DuplicateBrokerRegistration.code());
}

/// The connection may have broken unnoticed.
#[test]
fn a_broker_with_a_late_heartbeat_is_reported_at_each_interval() {
    let cluster = Cluster::with_brokers(2);
    let mut sessions = BrokerSessions::new(9000).with_heartbeats_every(2000);
    sessions.on_became_active(&cluster.image, MonotonicMs(0));
    let epoch = BrokerEpoch(cluster.epoch(2));
    sessions.on_heartbeat(BrokerId(2), epoch, 0, MonotonicMs(1000));
    assert_eq!(sessions.next_late_ms(), Some(MonotonicMs(2500)));
    assert_eq!(sessions.take_late(MonotonicMs(2499)), []);
    assert_eq!(sessions.take_late(MonotonicMs(2500)), [BrokerId(1)]);
    assert_eq!(sessions.take_late(MonotonicMs(3500)), [BrokerId(2)]);
    assert_eq!(sessions.take_late(MonotonicMs(5000)), [BrokerId(1)]);
    // A fenced broker is not reported. A broker that returns is.
    sessions.end(BrokerId(1));
    sessions.on_heartbeat(BrokerId(2), epoch, 0, MonotonicMs(5500));
    assert_eq!(sessions.next_late_ms(), Some(MonotonicMs(8000)));
    assert_eq!(BrokerSessions::new(9000).next_late_ms(), None, "no brokers");
}

#[test]
fn a_running_broker_can_update_its_registration_and_keeps_its_epoch() {
    let mut cluster = Cluster::with_brokers(1);
    let epoch = cluster.epoch(1);
    let mut request = cluster.registration(1, Shutdown::Clean);
    request.incarnation_id = cluster.image.brokers[&BrokerId(1)].incarnation_id;
    request.rack = Some("r".into());
    assert_eq!(cluster.register(&request).broker_epoch, epoch);
    let broker = &cluster.image.brokers[&BrokerId(1)];
    assert_eq!((broker.rack.as_deref(), broker.fenced), (Some("r"), false));
    // It has caught up only when it has applied the updated record.
    let response = cluster.heartbeat(1, |request| request.current_metadata_offset = epoch);
    assert!(!response.is_caught_up && !response.is_fenced);
    assert!(cluster.heartbeat(1, |_| {}).is_caught_up);
}

#[test]
fn the_broker_epoch_is_the_offset_of_the_registration_record() {
    for partitions in [1, 9_999, 10_000] {
        let mut cluster = Cluster::with_brokers(2);
        for nth in 0..partitions / 5_000 + 1 {
            let count = (partitions - nth * 5_000).min(5_000);
            if count > 0 {
                cluster.create(vec![topic(&format!("t{nth}"), count, 2)]);
            }
        }
        cluster.sessions.end(BrokerId(1));
        cluster.sessions.changes_per_decision = usize::MAX;
        let request = cluster.registration(1, Shutdown::Unclean);
        let next = cluster.image.end_offset;
        let decision = cluster.controller().register_broker(
            &request,
            &mut cluster.sessions.clone(),
            CLUSTER_ID,
            next,
            cluster.now_ms,
        );
        let count = decision.records.len();
        assert_eq!(count, usize::try_from(partitions).unwrap() + 1);
        assert_eq!(count > RECORDS_PER_BATCH_MAX, partitions == 10_000);
        let MetadataRecord::RegisterBroker(record) = decision.records.last().unwrap() else {
            panic!("the registration is the last record");
        };
        assert_eq!(record.broker_epoch, decision.response.broker_epoch);
        assert_eq!(record.broker_epoch, last_offset(next, count));
    }
}

#[test]
fn a_broker_is_unfenced_once_it_has_applied_its_registration() {
    let mut cluster = Cluster::with_brokers(1);
    let request = cluster.registration(2, Shutdown::Clean);
    let epoch = cluster.register(&request).broker_epoch;
    let behind = cluster.heartbeat(2, |request| request.current_metadata_offset = epoch - 1);
    assert!(!behind.is_caught_up && behind.is_fenced);
    let waiting = cluster.heartbeat(2, |request| request.want_fence = true);
    assert!(waiting.is_caught_up && waiting.is_fenced);
    assert!(!cluster.heartbeat(2, |_| {}).is_fenced);
    let stale = cluster.heartbeat(2, |request| request.broker_epoch -= 1);
    assert_eq!(stale.error_code, ErrorCode::StaleBrokerEpoch.code());
    assert!(cluster.heartbeat(2, |request| request.want_fence = true).is_fenced);
    assert!(cluster.image.brokers[&BrokerId(2)].fenced);
}

#[test]
fn a_broker_without_heartbeats_is_fenced_when_its_session_ends() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2, 3], &[2, 3, 1]]);
    cluster.now_ms += 5000;
    cluster.heartbeat(3, |_| {});
    let expiry = cluster.sessions.next_expiry_ms().unwrap();
    assert_eq!(expiry, cluster.now_ms - 5000 + SESSION_MS);
    cluster.now_ms = expiry - 1;
    cluster
        .decide(|controller, sessions, now_ms| controller.fence_silent_brokers(sessions, now_ms));
    assert_eq!(cluster.state("t", 0), "[1,2,3] [] 1");
    cluster.now_ms = expiry;
    cluster
        .decide(|controller, sessions, now_ms| controller.fence_silent_brokers(sessions, now_ms));
    assert_eq!(cluster.state("t", 0), "[3] [2] 3");
    assert_eq!(cluster.state("t", 1), "[3] [2] 3");
    assert_eq!(cluster.sessions.next_expiry_ms(), Some(expiry + 5000));
    assert_eq!(cluster.image, cluster.replayed_log());
}

#[test]
fn a_silent_broker_is_cut_off_only_if_most_others_send() {
    let mut cluster = Cluster::with_brokers(4);
    let own = BrokerId(1);
    let is_cut_off = |cluster: &Cluster, broker| {
        cluster.sessions.is_cut_off(&cluster.image, BrokerId(broker), own, cluster.now_ms)
    };
    assert!(!is_cut_off(&cluster, 2));
    cluster.now_ms += 1500;
    // The controller receives nothing: its own network may be broken.
    assert!(!is_cut_off(&cluster, 2));
    cluster.sessions.on_fetch(BrokerId(3), cluster.now_ms);
    assert!(!is_cut_off(&cluster, 2));
    cluster.heartbeat(4, |_| {});
    assert!(is_cut_off(&cluster, 2));
    assert!(!is_cut_off(&cluster, 3) && !is_cut_off(&cluster, 1));
    cluster.sessions.on_fetch(BrokerId(2), cluster.now_ms);
    assert!(!is_cut_off(&cluster, 2));
}

#[test]
fn a_controlled_shutdown_waits_until_all_brokers_know_the_new_leaders() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2, 3], &[1, 2, 3], &[2, 3, 1]]);
    let stop =
        |cluster: &mut Cluster| cluster.heartbeat(1, |request| request.want_shut_down = true);
    let first = stop(&mut cluster);
    assert!(!first.should_shut_down && !first.is_fenced);
    assert!(cluster.image.brokers[&BrokerId(1)].in_controlled_shutdown);
    assert_eq!(cluster.state("t", 0), "[2,3] [] 2");
    assert_eq!(cluster.state("t", 2), "[2,3] [] 2");
    let moved_at = cluster.image.end_offset.0 - 1;
    assert!(!stop(&mut cluster).should_shut_down);
    cluster.heartbeat(2, |_| {});
    assert!(!stop(&mut cluster).should_shut_down);
    cluster.heartbeat(3, |request| request.current_metadata_offset = moved_at);
    let last = stop(&mut cluster);
    assert!(last.should_shut_down && last.is_fenced);
    assert!(cluster.image.brokers[&BrokerId(1)].fenced);
    // It can restart at once and still has all its records.
    let request = cluster.registration(1, Shutdown::Clean);
    assert_eq!(cluster.register(&request).error_code, 0);
    assert!(!cluster.heartbeat(1, |_| {}).is_fenced);
    assert!(!cluster.image.brokers[&BrokerId(1)].in_controlled_shutdown);
}

#[test]
fn a_broker_in_controlled_shutdown_is_not_elected() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create_at("t", &[&[1, 2]]);
    cluster.heartbeat(1, |request| request.want_shut_down = true);
    assert_eq!(cluster.state("t", 0), "[2] [] 2");
    cluster.fence(2);
    assert_eq!(cluster.state("t", 0), "[] [2] -1");
}

#[test]
fn replicas_in_a_failed_log_directory_leave_the_isr() {
    let mut cluster = Cluster::with_brokers(3);
    let mut request = cluster.registration(4, Shutdown::Clean);
    request.log_dirs = vec![directory(4, 0), directory(4, 1)];
    cluster.register(&request);
    cluster.heartbeat(4, |_| {});
    cluster.create_at("t", &[&[4, 1, 2], &[4, 1, 2]]);
    cluster.create_at("alone", &[&[4]]);
    super::reassignments::assign(&mut cluster, 4, "alone", &[(0, directory(4, 0))]);
    super::reassignments::assign(
        &mut cluster,
        4,
        "t",
        &[(0, directory(4, 0)), (1, directory(4, 1))],
    );
    cluster.heartbeat(4, |request| request.offline_log_dirs = vec![directory(4, 0)]);
    assert_eq!(cluster.state("t", 0), "[1,2] [] 1");
    assert_eq!(cluster.state("t", 1), "[4,1,2] [] 4");
    assert_eq!(cluster.image.brokers[&BrokerId(4)].log_dirs, [directory(4, 1)]);
    // The broker can lead again, but not partitions in the failed directory.
    assert_eq!(cluster.state("alone", 0), "[] [4] -1");
    cluster.heartbeat(4, |request| request.want_fence = true);
    cluster.heartbeat(4, |_| {});
    assert_eq!(cluster.state("alone", 0), "[] [4] -1");
    // Reporting the same directory again changes nothing.
    let records = cluster.log.len();
    cluster.heartbeat(4, |request| request.offline_log_dirs = vec![directory(4, 0)]);
    assert_eq!(cluster.log.len(), records);
}

#[test]
fn replicas_in_a_removed_log_directory_leave_the_isr() {
    let mut cluster = Cluster::with_brokers(2);
    let mut request = cluster.registration(3, Shutdown::Clean);
    request.log_dirs = vec![directory(3, 0), directory(3, 1)];
    cluster.register(&request);
    cluster.heartbeat(3, |_| {});
    cluster.create_at("t", &[&[3, 1], &[3, 1]]);
    let both = [(0, directory(3, 0)), (1, directory(3, 1))];
    super::reassignments::assign(&mut cluster, 3, "t", &both);
    request.log_dirs.pop();
    assert_eq!(cluster.register(&request).error_code, 0);
    assert_eq!(cluster.state("t", 0), "[3,1] [] 3");
    assert_eq!(cluster.state("t", 1), "[1] [] 1");
}

#[test]
fn an_unregistered_broker_leaves_all_isrs_and_elrs() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2, 3], &[3, 2, 1]]);
    cluster.fence(1);
    cluster.set_isr("t", 0, &[2]);
    assert_eq!(cluster.state("t", 0), "[2] [3] 2");
    let unregister = |cluster: &mut Cluster, broker_id| {
        let request = UnregisterBrokerRequest { broker_id };
        cluster.decide(|controller, _, _| controller.unregister_broker(&request)).error_code
    };
    assert_eq!(unregister(&mut cluster, 3), 0);
    assert_eq!(cluster.state("t", 0), "[2] [] 2");
    assert_eq!(cluster.state("t", 1), "[2] [] 2");
    assert_eq!(unregister(&mut cluster, 3), ErrorCode::BrokerIdNotRegistered.code());
}

/// Restarts a single node with its own controller.
fn restart_alone(cluster: &mut Cluster, shutdown: Shutdown) {
    let mut sessions = BrokerSessions::new(SESSION_MS);
    sessions.on_became_active(&cluster.image, cluster.now_ms);
    cluster.sessions = sessions;
    cluster.sessions.end(BrokerId(1));
    cluster.start(1, shutdown);
}

#[test]
fn after_a_crash_a_single_broker_leads_again_with_a_new_leader_epoch() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("t", 3, 1)]);
    restart_alone(&mut cluster, Shutdown::Unclean);
    for index in 0..3 {
        assert_eq!(cluster.state("t", index), "[1] [] 1");
        // Lost offsets may be used again, and clients must notice.
        assert_eq!(cluster.partition("t", index).leader_epoch.0, 1);
    }
    // The same if it was fenced in the meantime.
    cluster.fence(1);
    assert_eq!(cluster.state("t", 0), "[] [1] -1");
    restart_alone(&mut cluster, Shutdown::Unclean);
    assert_eq!(cluster.state("t", 0), "[1] [] 1");
    assert_eq!(cluster.partition("t", 0).leader_epoch.0, 3);
}

#[test]
fn after_a_clean_shutdown_a_single_broker_keeps_its_partitions_unchanged() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("t", 3, 1)]);
    let before = cluster.partition("t", 0);
    restart_alone(&mut cluster, Shutdown::Clean);
    assert_eq!(cluster.partition("t", 0), before);
    // A controlled shutdown removes the leaders, and the restart restores them.
    cluster.heartbeat(1, |request| request.want_shut_down = true);
    assert_eq!(cluster.state("t", 0), "[] [1] -1");
    assert!(cluster.heartbeat(1, |request| request.want_shut_down = true).should_shut_down);
    restart_alone(&mut cluster, Shutdown::Clean);
    assert_eq!(cluster.state("t", 0), "[1] [] 1");
}

#[test]
fn without_elr_the_last_member_stays_in_the_isr_and_leads_again() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.replay(&[MetadataRecord::FeatureLevel(
        kalda_protocol::stored::metadata::FeatureLevelRecord {
            name: "eligible.leader.replicas.version".into(),
            feature_level: 0,
        },
    )]);
    cluster.create_at("one", &[&[1]]);
    cluster.create_at("two", &[&[1, 2]]);
    cluster.fence(2);
    cluster.fence(1);
    assert_eq!(cluster.state("one", 0), "[1] [] -1");
    assert_eq!(cluster.state("two", 0), "[1] [] -1");
    cluster.start(2, Shutdown::Clean);
    assert_eq!(cluster.state("two", 0), "[1] [] -1");
    cluster.start(1, Shutdown::Unclean);
    assert_eq!(cluster.state("one", 0), "[1] [] 1");
    assert_eq!(cluster.state("two", 0), "[1] [] 1");
}

#[test]
fn a_broker_that_stops_fetching_metadata_is_reported_before_its_heartbeat_is_late() {
    let cluster = Cluster::with_brokers(1);
    let mut sessions = crate::BrokerSessions::new(9000).with_heartbeats_every(2000);
    sessions.on_became_active(&cluster.image, MonotonicMs(0));
    assert_eq!(sessions.next_late_ms(), Some(MonotonicMs(2500)));
    sessions.on_fetch(BrokerId(1), MonotonicMs(100));
    assert_eq!(sessions.next_late_ms(), Some(MonotonicMs(1100)));
    // This controller was suspended, so it could not receive heartbeats.
    sessions.on_standstill(5000);
    assert_eq!(sessions.take_late(MonotonicMs(6099)), []);
    assert_eq!(sessions.take_late(MonotonicMs(6100)), [BrokerId(1)]);
    assert_eq!(sessions.next_late_ms(), Some(MonotonicMs(8600)), "not again at once");
    assert_eq!(sessions.silent(MonotonicMs(13_999)).count(), 0);
    assert_eq!(sessions.silent(MonotonicMs(14_000)).collect::<Vec<_>>(), [BrokerId(1)]);
}

#[test]
fn a_broker_of_release_0_1_cannot_register() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.own_features = vec![("kalda.version", 0, 1), ("kalda.table.columns", 0, 1)];
    let request = cluster.registration(2, Shutdown::Clean);
    assert_eq!(cluster.register(&request).error_code, ErrorCode::UnsupportedVersion.code());
    cluster.own_features.push(("kalda.protection", 0, 1));
    let request = cluster.registration(2, Shutdown::Clean);
    assert_eq!(cluster.register(&request).error_code, 0);
}
