//! Brokers with very many partitions: their changes take several decisions, which another controller
//! can complete.

use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;

use super::cluster::{Cluster, SESSION_MS, Shutdown, directory};
use crate::settling::CHANGES_PER_DECISION;

/// More than two decisions change.
const MANY: usize = 2 * CHANGES_PER_DECISION + 500;

/// Three brokers. The first one leads [`MANY`] partitions, and the second one follows.
fn with_many() -> Cluster {
    let mut cluster = Cluster::with_brokers(3);
    let replicas: Vec<&[i32]> = vec![&[1, 2]; MANY];
    cluster.create_at("t", &replicas);
    cluster
}

/// The number of partitions of which `broker` is in the ISR.
fn in_sync(cluster: &Cluster, broker: i32) -> usize {
    let partitions = cluster.image.topics.by_name("t").unwrap().partitions.values();
    partitions.filter(|partition| partition.isr.contains(&BrokerId(broker))).count()
}

/// Runs an event, and then the controller until nothing is left to do. Checks the size of each
/// decision. Returns the number of decisions.
fn in_steps(cluster: &mut Cluster, event: impl FnOnce(&mut Cluster)) -> usize {
    let check = |cluster: &Cluster, before: usize| {
        let count = cluster.log.len() - before;
        assert!(count <= CHANGES_PER_DECISION + 1, "{count} records in one decision");
    };
    let before = cluster.log.len();
    event(cluster);
    check(cluster, before);
    let mut decisions = 1;
    while !cluster.sessions.unsettled.is_empty() {
        let before = cluster.log.len();
        cluster.decide(|controller, sessions, now_ms| {
            controller.fence_silent_brokers(sessions, now_ms)
        });
        check(cluster, before);
        decisions += 1;
    }
    assert_eq!(cluster.image, cluster.replayed_log());
    decisions
}

#[test]
fn a_silent_broker_is_fenced_after_it_has_left_all_isrs() {
    let mut cluster = with_many();
    cluster.now_ms += SESSION_MS - 1;
    cluster.heartbeat(2, |_| {});
    cluster.heartbeat(3, |_| {});
    cluster.now_ms += 1;
    let decisions = in_steps(&mut cluster, |cluster| {
        cluster.decide(|controller, sessions, now_ms| {
            controller.fence_silent_brokers(sessions, now_ms)
        });
        assert!(!cluster.image.brokers[&BrokerId(1)].fenced);
    });
    assert_eq!((decisions, in_sync(&cluster, 1)), (3, 0));
    assert!(cluster.image.brokers[&BrokerId(1)].fenced);
}

#[test]
fn a_broker_that_comes_back_while_it_is_fenced_leads_again() {
    let mut cluster = Cluster::with_brokers(2);
    let replicas: Vec<&[i32]> = vec![&[1]; MANY];
    cluster.create_at("t", &replicas);
    cluster.fence(1);
    assert_eq!(cluster.state("t", 0), "[] [1] -1");
    in_steps(&mut cluster, |cluster| assert!(!cluster.heartbeat(1, |_| {}).is_fenced));
    assert_eq!(in_sync(&cluster, 1), MANY);
}

#[test]
fn a_returning_broker_leads_its_partitions_after_several_decisions() {
    let mut cluster = Cluster::with_brokers(2);
    let replicas: Vec<&[i32]> = vec![&[1]; MANY];
    cluster.create_at("t", &replicas);
    in_steps(&mut cluster, |cluster| cluster.fence(1));
    assert_eq!(in_sync(&cluster, 1), 0);
    let decisions = in_steps(&mut cluster, |cluster| {
        assert!(!cluster.heartbeat(1, |_| {}).is_fenced);
        // The controller fails, and the next one completes the elections.
        cluster.change_controller();
    });
    assert_eq!((decisions, in_sync(&cluster, 1)), (3, MANY));
}

#[test]
fn a_stopping_broker_gives_up_its_partitions_in_several_decisions() {
    let mut cluster = with_many();
    let stop =
        |cluster: &mut Cluster| cluster.heartbeat(1, |request| request.want_shut_down = true);
    let decisions = in_steps(&mut cluster, |cluster| {
        assert!(!stop(cluster).should_shut_down);
        cluster.change_controller();
        assert!(!stop(cluster).should_shut_down);
    });
    assert_eq!((decisions, in_sync(&cluster, 1)), (3, 0));
    // The others must know their new leaders.
    cluster.heartbeat(2, |_| {});
    cluster.heartbeat(3, |_| {});
    in_steps(&mut cluster, |cluster| assert!(stop(cluster).should_shut_down));
}

#[test]
fn a_stopping_follower_leaves_all_isrs_before_it_ends() {
    let mut cluster = with_many();
    let stop =
        |cluster: &mut Cluster| cluster.heartbeat(2, |request| request.want_shut_down = true);
    in_steps(&mut cluster, |cluster| {
        let response = stop(cluster);
        assert!(!response.should_shut_down && !response.is_fenced);
    });
    assert_eq!(in_sync(&cluster, 2), 0);
    assert!(stop(&mut cluster).should_shut_down);
}

#[test]
fn a_failed_log_directory_leaves_isrs_in_several_decisions() {
    let mut cluster = with_many();
    let mut request = cluster.registration(1, Shutdown::Clean);
    request.incarnation_id = cluster.image.brokers[&BrokerId(1)].incarnation_id;
    request.log_dirs.push(directory(1, 1));
    assert_eq!(cluster.register(&request).error_code, 0);
    let decisions = in_steps(&mut cluster, |cluster| {
        cluster.heartbeat(1, |request| request.offline_log_dirs = vec![directory(1, 0)]);
        cluster.change_controller();
    });
    assert_eq!((decisions, in_sync(&cluster, 1)), (3, 0));
}

/// The broker restarts so quickly that it is not fenced yet.
#[test]
fn a_restarted_broker_is_registered_after_it_has_left_all_isrs() {
    for shutdown in [Shutdown::Clean, Shutdown::Unclean] {
        let mut cluster = with_many();
        cluster.sessions.end(BrokerId(1));
        let request = cluster.registration(1, shutdown);
        in_steps(&mut cluster, |cluster| {
            let response = cluster.register(&request);
            assert_eq!(response.error_code, ErrorCode::DuplicateBrokerRegistration.code());
        });
        assert_eq!(in_sync(&cluster, 1), 0);
        in_steps(&mut cluster, |cluster| assert_eq!(cluster.register(&request).error_code, 0));
        in_steps(&mut cluster, |cluster| assert!(!cluster.heartbeat(1, |_| {}).is_fenced));
        assert_eq!(cluster.state("t", 0), "[2] [] 2");
    }
}

#[test]
fn a_broker_that_joined_an_isr_behind_the_bookmark_leaves_it_before_it_is_fenced() {
    let mut cluster = with_many();
    cluster.fence(1);
    cluster.create_at("a", &[&[1, 2]]);
    assert_eq!(cluster.state("a", 0), "[1,2] [] 1");
    in_steps(&mut cluster, |_| {});
    assert!(cluster.image.brokers[&BrokerId(1)].fenced);
    assert_eq!((cluster.partition("a", 0).leader, in_sync(&cluster, 1)), (BrokerId(2), 0));
}

#[test]
fn a_new_controller_has_nothing_to_do_for_settled_brokers() {
    let mut cluster = with_many();
    cluster.change_controller();
    assert_eq!(cluster.settle(), 0);
}
