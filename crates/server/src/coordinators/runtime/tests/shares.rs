//! Fetches that wait for records of a share partition.

use kalda_coordinator::share::partition::{Acquisition, Member, Wanted};
use kalda_coordinator::share::{InitializeShareState, ShareKeyOf};
use kalda_model::Offset;
use kalda_partitions::hosted::ParkedFetch;

use super::*;
use crate::coordinators::shares::{GroupRules, persister};
use crate::node::uncached::Pages;

/// KAFKA-19389: a fetch waits in two lists, and after its response one of them kept it forever.
#[test]
fn a_fetch_with_a_response_is_not_kept() {
    let rig = Rig::start(&[("share.coordinator.state.topic.num.partitions", "1")]);
    run(async {
        rig.create_topic("t").await;
        let (broker, image) = (&rig.broker, rig.broker.node.image());
        let topic_id = image.topics.by_name("t").unwrap().id;
        let key = ShareKeyOf { group: "g".to_owned(), topic_id, partition: 0 };
        let start = Some(Offset(0));
        let initialize =
            InitializeShareState { key: key.clone(), state_epoch: 0, start, progress: None };
        persister::ask(&broker.coordinators, initialize).await.unwrap();
        let live = broker
            .coordinators
            .share_groups
            .partitions
            .open(&broker.coordinators, &key)
            .await
            .unwrap();
        let rules = GroupRules::of(&broker.coordinators, &image, "g");
        let mut acquisition = Acquisition::new(Wanted {
            member: Member(1),
            records_max: 1,
            is_strict: false,
            range_len: 1,
        });
        let fetched = live
            .fetch(&broker.coordinators, &image, &rules, &mut acquisition, (1024, Pages::All))
            .unwrap()
            .unwrap();
        let parked = ParkedFetch::new(1);
        assert!(live.park(&parked, &rules, fetched.seen.as_ref()));
        assert_eq!(Arc::strong_count(&parked), 3);
        live.unpark(&parked);
        assert_eq!(Arc::strong_count(&parked), 1);
    });
}

/// A client can name any number of groups.
#[test]
fn the_known_rules_of_groups_are_limited() {
    let rig = Rig::start(&[]);
    let (broker, image) = (&rig.broker, rig.broker.node.image());
    let mut most = 0;
    for group in 0..25_000 {
        GroupRules::of(&broker.coordinators, &image, &group.to_string());
        most = most.max(broker.coordinators.share_groups.rules.lock().1.len());
    }
    assert_eq!(most, 10_000);
}
