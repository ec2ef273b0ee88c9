//! Slow disks and silent brokers: which replica leads, and which are in sync.

use kalda_model::BrokerId;
use kalda_protocol::messages::broker_heartbeat::SyncTimes;

use super::cluster::{Cluster, directory};

/// Two rounds of heartbeats, half a second apart.
fn report(cluster: &mut Cluster, times_ms: [i64; 3]) {
    report_once(cluster, times_ms);
    cluster.now_ms += 500;
    report_once(cluster, times_ms);
}

/// Heartbeats of brokers 3, 2 and 1, whose syncs take these times.
fn report_once(cluster: &mut Cluster, times_ms: [i64; 3]) {
    for (id, ms) in [1, 2, 3].into_iter().zip(times_ms).rev() {
        let times = SyncTimes {
            directory: directory(id, 0),
            path: "/data".to_owned(),
            sustained_ms: ms,
            peak_ms: ms,
        };
        cluster.heartbeat(id, |request| request.kalda_sync_times = vec![times.clone()]);
    }
}

fn three() -> Cluster {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2, 3], &[2, 3, 1]]);
    cluster
}

fn sidelined(cluster: &Cluster) -> Vec<BrokerId> {
    cluster.controller().image.avoided_disks().sidelined(&cluster.partition("t", 0), 1)
}

#[test]
fn a_slow_disk_hands_over_and_leaves_the_isrs_that_can_do_without_it() {
    let mut cluster = three();
    cluster.create_at("two", &[&[1, 2]]);
    cluster.create_at("strict", &[&[1, 2, 3]]);
    cluster.set("strict", "min.insync.replicas", "3");
    report(&mut cluster, [100, 1, 2]);
    cluster.change_controller();
    cluster.decide(|controller, sessions, _| controller.balance_leaders(sessions));
    assert_eq!([cluster.state("t", 0), cluster.state("t", 1)], ["[2,3] [] 2"; 2]);
    assert_eq!(cluster.state("two", 0), "[1,2] [] 2");
    assert_eq!(cluster.state("strict", 0), "[1,2,3] [] 2");

    assert_eq!(sidelined(&cluster), [BrokerId(1)]);
    cluster.fence(3);
    assert_eq!(sidelined(&cluster), [], "it is needed when another replica fails");
}

#[test]
fn a_disk_returns_when_it_has_been_well_for_a_while() {
    let mut cluster = three();
    report(&mut cluster, [100, 1, 1]);
    report(&mut cluster, [1, 1, 1]);
    cluster.now_ms += 28_500;
    report(&mut cluster, [1, 1, 1]);
    assert_eq!(sidelined(&cluster), [BrokerId(1)]);
    cluster.now_ms += 1_000;
    report(&mut cluster, [1, 1, 1]);
    assert_eq!(sidelined(&cluster), []);
}

#[test]
fn nothing_moves_without_a_clear_difference_or_against_the_setting() {
    for times_ms in [[400, 100, 100], [100, 100, 1], [40, 1, 1]] {
        let mut cluster = three();
        report(&mut cluster, times_ms);
        report(&mut cluster, times_ms);
        assert_eq!(cluster.controller().image.slow_disks().count(), 0, "{times_ms:?}");
    }
    let mut cluster = three();
    cluster.set_broker_default("log.dir.slow.avoidance.enable", "false");
    report(&mut cluster, [100, 1, 1]);
    assert_eq!(cluster.state("t", 0), "[1,2,3] [] 1");
    assert_eq!(
        cluster.controller().image.slow_disks().count(),
        1,
        "the operator still learns of it"
    );
}

#[test]
fn a_silent_broker_keeps_only_its_leased_partitions_even_under_the_next_controller() {
    let mut cluster = three();
    cluster.create_at("other", &[&[1, 2, 3]]);
    let leased = cluster.controller().image.topics.by_name("t").unwrap().id;
    cluster.heartbeat(1, |request| request.kalda_leases = vec![leased]);
    cluster.change_controller();
    assert!(cluster.controller().leads_under_lease(BrokerId(1)));
    cluster.decide(|controller, sessions, _| controller.suspend_broker(sessions, BrokerId(1)));
    assert_eq!(cluster.state("t", 0), "[1,2,3] [] 1");
    assert_eq!([cluster.state("t", 1), cluster.state("other", 0)], ["[2,3] [] 2"; 2]);
    let back = cluster.isr_request("other", 0, &[1, 2, 3]);
    assert_eq!(cluster.alter(&back).error_code, 107);

    cluster.heartbeat(1, |_| {});
    cluster.set_isr("other", 0, &[1, 2, 3]);
    assert!(!cluster.controller().leads_under_lease(BrokerId(1)));
}

#[test]
fn a_session_does_not_expire_while_its_heartbeat_waits_for_a_commit() {
    let mut cluster = three();
    cluster.now_ms += 1;
    let appended_ms = cluster.now_ms;
    cluster.heartbeat(1, |_| {});
    cluster.sessions.on_commit_awaited(appended_ms, appended_ms + 60_000);
    assert_eq!(Vec::from_iter(cluster.sessions.silent(appended_ms + 60_000)), [2, 3].map(BrokerId));
    assert_eq!(cluster.sessions.silent(appended_ms + 120_000).count(), 3);
}
