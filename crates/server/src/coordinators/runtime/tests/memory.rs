//! Coordinators of a broker whose memory is used up. A grant of the test stands for the other coordinators.

use kalda_coordinator::share::{
    InitializeShareState, ReadShareSummary, ShareKeyOf, ShareStateShard,
};
use kalda_coordinator::{Coordinator, DeleteGroup, GroupShard, TransactionShard};
use kalda_model::Offset;

use super::groups::{ask, commit, commit_request, committed};
use super::transactions::{add, begun, end, init, until};
use super::*;
use crate::coordinators::shares::persister;

async fn find_group_coordinator(rig: &Rig) {
    let all = &rig.broker.coordinators;
    assert_eq!(all.groups.coordinator_of(all, "g").await, Ok(all.node.id));
}

#[test]
fn new_groups_and_ids_wait_for_memory_and_existing_ones_do_not() {
    let rig = Rig::start(&[]);
    run(async {
        let all = &rig.broker.coordinators;
        let budget = &all.memory.budget;
        rig.create_topic("t").await;
        find_group_coordinator(&rig).await;
        assert_eq!(all.transactions.coordinator_of(all, "a").await, Ok(all.node.id));
        let full = budget.charge(budget.limit());
        assert_eq!(commit(&rig, 1).await, ErrorCode::CoordinatorNotAvailable);
        assert_eq!(init(&rig).await.err(), Some(ErrorCode::CoordinatorNotAvailable));
        assert!(all.short_memory().unwrap().to_string().contains("at 127.0.0.1"));
        drop(full);
        assert_eq!(commit(&rig, 1).await, ErrorCode::None);
        init(&rig).await.unwrap();
        // The broker has inherited the coordinators of two others.
        let _full = budget.charge(3 * budget.limit());
        assert_eq!(commit(&rig, 2).await, ErrorCode::None);
        let producer = init(&rig).await.unwrap();
        assert_eq!(add(&rig, producer, "t").await, ErrorCode::None);
        assert_eq!(end(&rig, producer, true).await, ErrorCode::None);
    });
}

#[test]
fn a_group_that_is_left_out_is_never_taken_for_missing() {
    let rig = Rig::start(&[]);
    run(async {
        rig.create_topic("t").await;
        find_group_coordinator(&rig).await;
        assert_eq!(commit(&rig, 7).await, ErrorCode::None);
        let memory = &rig.broker.coordinators.memory;
        let _full = memory.budget.charge(memory.load_max);
        rig.move_away_and_back::<GroupShard>().await;
        let partial = rig.live::<GroupShard>();
        partial.loaded().await;
        assert_eq!(partial.left_out(), 1);
        assert_eq!(committed(&rig).await, Err(ErrorCode::CoordinatorLoadInProgress));
        partial.closed().await;
        rig.live::<GroupShard>().loaded().await;
        assert_eq!(committed(&rig).await, Ok(7));
    });
}

#[test]
fn deleted_groups_in_the_log_do_not_keep_a_group_from_a_little_room() {
    let rig = Rig::start(&[]);
    run(async {
        rig.create_topic("t").await;
        find_group_coordinator(&rig).await;
        let ids = Vec::from_iter((0..60).map(|number| format!("old-{number}")));
        for id in &ids {
            let mut request = commit_request(1);
            request.group_id.clone_from(id);
            ask(&rig, request, 9).await.unwrap();
        }
        assert_eq!(commit(&rig, 7).await, ErrorCode::None);
        for id in ids {
            assert_eq!(ask(&rig, DeleteGroup(id), 2).await.unwrap().error_code, 0);
        }
        let memory = &rig.broker.coordinators.memory;
        let _others = memory.budget.charge(memory.load_max - 4_000);
        rig.move_away_and_back::<GroupShard>().await;
        rig.live::<GroupShard>().loaded().await;
        assert_eq!(rig.live::<GroupShard>().left_out(), 0);
        assert_eq!(committed(&rig).await, Ok(7));
    });
}

#[test]
fn an_open_transaction_is_loaded_without_a_request() {
    let rig = Rig::start(&[]);
    run(async {
        let producer = begun(&rig).await;
        let memory = &rig.broker.coordinators.memory;
        let _full = memory.budget.charge(memory.load_max);
        let is_loaded = async || {
            rig.move_away_and_back::<TransactionShard>().await;
            let shard = rig.live::<TransactionShard>();
            shard.loaded().await;
            shard.observe(|shard| shard.holds("a")).unwrap()
        };
        assert!(is_loaded().await);
        assert_eq!(end(&rig, producer, true).await, ErrorCode::None);
        until(&rig, "CompleteCommit").await;
        assert!(!is_loaded().await);
    });
}

#[test]
fn a_share_state_that_is_left_out_keeps_its_records_and_is_loaded_when_there_is_room() {
    let rig = Rig::start(&[("share.coordinator.state.topic.num.partitions", "1")]);
    run(async {
        let all = &rig.broker.coordinators;
        rig.create_topic("t").await;
        let topic_id = all.node.image().topics.by_name("t").unwrap().id;
        let key = ShareKeyOf { group: "a:b".to_owned(), topic_id, partition: 0 };
        let start = Some(Offset(5));
        let initialize =
            InitializeShareState { key: key.clone(), state_epoch: 0, start, progress: None };
        persister::ask(all, initialize).await.unwrap();
        let full = all.memory.budget.charge(all.memory.load_max);
        rig.move_away_and_back::<ShareStateShard>().await;
        let partial = rig.live::<ShareStateShard>();
        partial.loaded().await;
        assert_eq!(partial.observe_whole(ShareStateShard::needed_from), None);
        assert_eq!(
            all.shares
                .observe(all, &key.text(), |shard| shard.summary(&key, kalda_model::WallMs(0))),
            None
        );
        drop(full);
        partial.closed().await;
        let state = persister::ask(all, ReadShareSummary { key }).await.unwrap();
        assert_eq!(state.unwrap().deliveries.start, start);
    });
}
