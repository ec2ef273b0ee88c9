//! A coordinator responds from memory only while no ISR member knows a newer leader epoch.

use super::*;
use crate::config::settings::OFFSETS_TOPIC;
use crate::coordinators::runtime::leadership_check::LeadershipCheck;

async fn confirm(rig: &Rig) -> Result<(), ErrorCode> {
    rig.broker.coordinators.groups.confirm_leadership(&rig.broker.coordinators, "g").await
}

async fn check(rig: &Rig, to: i32, epoch: LeaderEpoch) -> ErrorCode {
    Gathering::send(&rig.broker.coordinators, BrokerId(to), LeadershipCheck { index: 0, epoch })
        .response()
        .await
        .unwrap()
}

#[test]
fn a_new_leader_rejects_the_old_leader_epoch() {
    let brokers = Rig::start_cluster::<2>(&[]);
    run(async {
        let [first, second] = &brokers;
        first.create_topic_on(OFFSETS_TOPIC, &[1, 2]).await;
        second.await_topic(OFFSETS_TOPIC).await;
        let epoch = first.epoch(OFFSETS_TOPIC);
        assert_eq!(confirm(first).await, Ok(()));
        assert_eq!(confirm(second).await, Err(ErrorCode::NotCoordinator), "it does not lead");
        assert_eq!(check(first, 2, epoch).await, ErrorCode::NotLeaderOrFollower);
        assert_eq!(check(first, 2, LeaderEpoch(epoch.0 + 1)).await, ErrorCode::UnknownLeaderEpoch);
        first.elect(OFFSETS_TOPIC, 2).await;
        let is_led = || second.epoch(OFFSETS_TOPIC) > epoch;
        second.broker.coordinators.groups.metadata_until(is_led).await;
        assert_eq!(check(first, 2, epoch).await, ErrorCode::FencedLeaderEpoch);
        assert_eq!(confirm(second).await, Ok(()));
    });
}

#[test]
fn without_responses_of_the_isr_leadership_is_not_confirmed() {
    let mut brokers = Rig::start_cluster::<2>(&[("offsets.commit.timeout.ms", "300")]);
    run(async {
        brokers[0].create_topic_on(OFFSETS_TOPIC, &[1, 2]).await;
        brokers[1].await_topic(OFFSETS_TOPIC).await;
        assert_eq!(confirm(&brokers[0]).await, Ok(()));
    });
    brokers[1].end();
    run(async {
        let first = &brokers[0];
        // The stopped broker left the ISR.
        assert_eq!(confirm(first).await, Ok(()));
        // Restores the ISR that a leader without a connection to the controllers would have.
        let outcome = loop {
            let isr = Some(vec![1, 2]);
            first.change(OFFSETS_TOPIC, PartitionChangeRecord { isr, ..Default::default() }).await;
            let outcome = confirm(first).await;
            // This leader has a controller, so the stopped broker may have left the ISR again.
            let coordinators = &first.broker.coordinators;
            let partition = coordinators.groups.partition_for(coordinators, "g").unwrap();
            if partition.with_log(|_, state| state.isr().len()) == Ok(2) {
                break outcome;
            }
        };
        assert_eq!(outcome, Err(ErrorCode::NotCoordinator));
    });
}
