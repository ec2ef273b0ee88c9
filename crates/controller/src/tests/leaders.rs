//! Tests of elections, the ISR and the ELR.

use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_registration::UncleanPartitions;
use kalda_protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};

use super::cluster::{Cluster, Shutdown, topic, with_setting};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

fn elect(cluster: &mut Cluster, election_type: i8, which: Option<(&str, &[i32])>) -> Vec<i16> {
    let listed = |(topic, partitions): (&str, &[i32])| {
        vec![TopicPartitions { topic: topic.into(), partitions: partitions.to_vec() }]
    };
    let request = ElectLeadersRequest {
        election_type,
        topic_partitions: which.map(listed),
        ..ElectLeadersRequest::default()
    };
    let response = cluster.decide(|controller, _, _| controller.elect_leaders(&request));
    assert_eq!(response.error_code, 0);
    let results = response.replica_election_results.into_iter();
    results.flat_map(|topic| topic.partition_result).map(|result| result.error_code).collect()
}

#[test]
fn a_leader_changes_its_isr_and_a_replica_that_leaves_it_below_the_minimum_stays_eligible() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2, 3]]);
    let request = cluster.isr_request("t", 0, &[1, 2]);
    let response = cluster.alter(&request);
    assert_eq!((response.error_code, response.leader_id), (0, 1));
    assert_eq!((response.isr, response.leader_epoch, response.partition_epoch), (vec![1, 2], 0, 1));
    cluster.set_isr("t", 0, &[1]);
    assert_eq!(cluster.state("t", 0), "[1] [2] 1");
    cluster.set_isr("t", 0, &[1, 3]);
    assert_eq!(cluster.state("t", 0), "[1,3] [] 1");
    // The same members in another order change nothing.
    let records = cluster.log.len();
    cluster.set_isr("t", 0, &[3, 1]);
    assert_eq!(cluster.log.len(), records);
}

#[test]
fn an_invalid_isr_is_refused_with_kafkas_error_codes() {
    let mut cluster = Cluster::with_brokers(4);
    cluster.create_at("t", &[&[1, 2, 3]]);
    cluster.set_isr("t", 0, &[1, 2]);
    let mut refusal = |isr: &[i32], change: &dyn Fn(&mut _)| {
        let mut request = cluster.isr_request("t", 0, isr);
        change(&mut request.topics[0].partitions[0]);
        cluster.alter(&request).error_code
    };
    use kalda_protocol::messages::alter_partition::RequestPartitionData as Data;
    let code = |code: ErrorCode| code.code();
    let none = |_: &mut Data| {};
    assert_eq!(refusal(&[1, 4], &none), code(ErrorCode::InvalidRequest));
    assert_eq!(refusal(&[2], &none), code(ErrorCode::InvalidRequest));
    assert_eq!(refusal(&[1, 1], &none), code(ErrorCode::InvalidRequest));
    assert_eq!(refusal(&[], &none), code(ErrorCode::InvalidRequest));
    let recovering = |data: &mut Data| data.leader_recovery_state = 1;
    assert_eq!(refusal(&[1], &recovering), code(ErrorCode::InvalidRequest));
    let old_leader = |data: &mut Data| data.leader_epoch -= 1;
    assert_eq!(refusal(&[1], &old_leader), code(ErrorCode::FencedLeaderEpoch));
    let old = |data: &mut Data| data.partition_epoch -= 1;
    assert_eq!(refusal(&[1], &old), code(ErrorCode::InvalidUpdateVersion));
    let nowhere = |data: &mut Data| data.partition_index = 7;
    assert_eq!(refusal(&[1], &nowhere), code(ErrorCode::UnknownTopicOrPartition));

    let mut unknown = cluster.isr_request("t", 0, &[1]);
    unknown.topics[0].topic_id.0 += 1;
    assert_eq!(cluster.alter(&unknown).error_code, code(ErrorCode::UnknownTopicId));
    let mut not_leader = cluster.isr_request("t", 0, &[1, 2]);
    not_leader.broker_id = 2;
    not_leader.broker_epoch = cluster.epoch(2);
    assert_eq!(cluster.alter(&not_leader).error_code, code(ErrorCode::InvalidRequest));
    let mut stale = cluster.isr_request("t", 0, &[1]);
    stale.broker_epoch -= 1;
    let response =
        cluster.decide(|controller, sessions, _| controller.alter_partition(&stale, sessions, 3));
    assert_eq!(response.error_code, code(ErrorCode::StaleBrokerEpoch));
    let mut twice = cluster.isr_request("t", 0, &[1]);
    let again = twice.topics[0].partitions[0].clone();
    twice.topics[0].partitions.push(again);
    let response =
        cluster.decide(|controller, sessions, _| controller.alter_partition(&twice, sessions, 3));
    let codes: Vec<_> =
        response.topics[0].partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(codes, [0, code(ErrorCode::InvalidRequest)]);
}

#[test]
fn an_isr_in_version_2_has_no_broker_epochs() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create_at("t", &[&[1, 2]]);
    let mut request = cluster.isr_request("t", 0, &[]);
    request.topics[0].partitions[0].new_isr = vec![1];
    let response =
        cluster.decide(|controller, sessions, _| controller.alter_partition(&request, sessions, 2));
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    assert_eq!(cluster.state("t", 0), "[1] [] 1");
}

#[test]
fn preferred_leaders_are_elected_if_they_are_in_sync() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2], &[1, 3], &[2, 1]]);
    cluster.fence(1);
    cluster.start(1, Shutdown::Clean);
    let (needless, unavailable, unknown) = (
        ErrorCode::ElectionNotNeeded.code(),
        ErrorCode::PreferredLeaderNotAvailable.code(),
        ErrorCode::UnknownTopicOrPartition.code(),
    );
    assert_eq!(
        elect(&mut cluster, PREFERRED, Some(("t", &[0, 2, 9]))),
        [unavailable, needless, unknown]
    );
    cluster.set_isr("t", 0, &[2, 1]);
    assert_eq!(elect(&mut cluster, PREFERRED, None), [0, unavailable]);
    assert_eq!(cluster.state("t", 0), "[2,1] [] 1");
    assert_eq!(elect(&mut cluster, PREFERRED, Some(("nope", &[0]))), [unknown]);
    cluster.set_isr("t", 1, &[3, 1]);
    cluster.decide(|controller, sessions, _| controller.balance_leaders(sessions));
    assert_eq!(cluster.state("t", 1), "[3,1] [] 1");
    let quiet = cluster.controller().balance_leaders(&mut cluster.sessions.clone());
    assert!(quiet.records.is_empty());
}

#[test]
fn balancing_moves_a_thousand_leaders_at_a_time() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create_at("t", &vec![&[1, 2][..]; 1500]);
    cluster.fence(1);
    cluster.start(1, Shutdown::Clean);
    for index in 0..1500 {
        cluster.set_isr("t", index, &[1, 2]);
    }
    let runs: Vec<usize> = (0..3)
        .map(|_| {
            let decision = cluster.controller().balance_leaders(&mut cluster.sessions.clone());
            cluster.replay(&decision.records);
            decision.records.len()
        })
        .collect();
    assert_eq!(runs, [1000, 500, 0]);
}

#[test]
fn an_unclean_election_needs_a_topic_setting_or_a_request() {
    let mut cluster = Cluster::with_brokers(3);
    for name in ["safe", "asked", "allowed"] {
        cluster.create_at(name, &[&[1, 2, 3]]);
        cluster.set_isr(name, 0, &[1, 2]);
        cluster.set_isr(name, 0, &[1]);
    }
    cluster.set("allowed", "unclean.leader.election.enable", "true");
    cluster.fence(2);
    cluster.fence(1);
    assert_eq!(cluster.state("safe", 0), "[] [1,2] -1");
    assert_eq!(cluster.state("allowed", 0), "[3] [] 3");
    assert_eq!(cluster.partition("allowed", 0).leader_recovery_state, 1);
    let needless = ErrorCode::ElectionNotNeeded.code();
    assert_eq!(elect(&mut cluster, UNCLEAN, Some(("allowed", &[0]))), [needless]);
    assert_eq!(elect(&mut cluster, UNCLEAN, Some(("asked", &[0]))), [0]);
    assert_eq!(cluster.state("asked", 0), "[3] [] 3");
    cluster.fence(3);
    let unavailable = ErrorCode::EligibleLeadersNotAvailable.code();
    assert_eq!(elect(&mut cluster, UNCLEAN, Some(("safe", &[0]))), [unavailable]);
    assert!(cluster.controller().elect_unclean_where_allowed().records.is_empty());
    cluster.start(2, Shutdown::Clean);
    // Electing an eligible replica is not unclean.
    assert_eq!(cluster.state("safe", 0), "[2] [1] 2");
    assert_eq!(cluster.partition("safe", 0).leader_recovery_state, 0);
}

#[test]
fn a_recovering_leader_is_the_only_member_of_the_isr() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create(vec![with_setting(topic("t", 1, 2), "unclean.leader.election.enable", "true")]);
    let leader = cluster.partition("t", 0).leader.0;
    let other = 3 - leader;
    cluster.set_isr("t", 0, &[leader]);
    cluster.fence(leader);
    assert_eq!(cluster.state("t", 0), format!("[{other}] [] {other}"));
    cluster.start(leader, Shutdown::Clean);
    let mut early = cluster.isr_request("t", 0, &[other, leader]);
    early.topics[0].partitions[0].leader_recovery_state = 1;
    assert_eq!(cluster.alter(&early).error_code, ErrorCode::InvalidRequest.code());
    cluster.set_isr("t", 0, &[other]);
    assert_eq!(cluster.partition("t", 0).leader_recovery_state, 0);
    cluster.set_isr("t", 0, &[other, leader]);
}

#[test]
fn an_unclean_election_prefers_the_last_known_leader() {
    let mut cluster = Cluster::with_brokers(3);
    cluster.create_at("t", &[&[1, 2, 3]]);
    cluster.set_isr("t", 0, &[1, 3]);
    cluster.set_isr("t", 0, &[3, 1]);
    cluster.fence(1);
    assert_eq!(cluster.state("t", 0), "[3] [1] 3");
    cluster.start(1, Shutdown::Unclean);
    cluster.fence(1);
    cluster.fence(2);
    cluster.start(3, Shutdown::Unclean);
    cluster.start(2, Shutdown::Clean);
    assert_eq!(cluster.state("t", 0), "[] [] -1");
    assert_eq!(cluster.partition("t", 0).last_known_elr, [BrokerId(3)]);
    assert_eq!(elect(&mut cluster, UNCLEAN, None), [0]);
    assert_eq!(cluster.state("t", 0), "[3] [] 3");
    assert!(cluster.partition("t", 0).last_known_elr.is_empty());
}

#[test]
fn a_drained_broker_leads_no_partition_until_it_is_removed_from_the_list() {
    let mut cluster = Cluster::with_brokers(3);
    let assignments: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
    cluster.create_at("t", &assignments);
    let leaders = |cluster: &Cluster| [0, 1, 2].map(|index| cluster.partition("t", index).leader.0);
    let mut drain = |listed: &str| {
        cluster.set_broker_default("leader.deprioritized.list", listed);
        elect(&mut cluster, PREFERRED, None);
        leaders(&cluster)
    };
    assert_eq!(drain("1"), [2, 2, 3]);
    assert_eq!(drain("2"), [1, 3, 3]);
    assert_eq!(drain("2,3"), [1, 1, 1]);
    assert_eq!(drain("2,3,1"), [2, 2, 2], "the last one in the list leads no partition");
    assert_eq!(drain(""), [1, 2, 3], "the assignment is unchanged");
    cluster.set_broker_default("leader.deprioritized.list", "1");
    // It is not elected when other brokers leave and return, unless no other replica can lead.
    elect(&mut cluster, PREFERRED, None);
    cluster.fence(2);
    assert_eq!(leaders(&cluster), [3, 3, 3]);
    cluster.fence(3);
    assert_eq!(leaders(&cluster), [1, 1, 1]);
}

#[test]
fn brokers_that_each_lack_another_partition_lead_the_one_that_they_have() {
    let mut cluster = Cluster::with_brokers(2);
    cluster.create_at("t", &[&[1, 2], &[1, 2]]);
    cluster.set("t", "min.insync.replicas", "2");
    (1..=2).for_each(|id| cluster.fence(id));
    let topic_id = cluster.image.topics.by_name("t").unwrap().id;
    for (id, lacked) in [(1, 0), (2, 1)] {
        let mut request = cluster.registration(id, Shutdown::Unclean);
        request.kalda_unclean_topics = vec![topic_id];
        request.kalda_unclean_partitions =
            vec![UncleanPartitions { topic_id, partitions: vec![lacked] }];
        assert_eq!(cluster.register(&request).error_code, 0);
        cluster.heartbeat(id, |_| {});
    }
    assert_eq!([0, 1].map(|index| cluster.state("t", index)), ["[2] [] 2", "[1] [] 1"]);
}
