//! What the controller remembers of a topic whose deletion is final.

use kalda_metadata::BROKER_RELEASE;
use kalda_model::WallMs;
use kalda_protocol::messages::delete_topics::{DeleteTopicsRequest, DeletedTopicStep};

use super::cluster::{Cluster, Shutdown};

const YEAR_MS: WallMs = WallMs(365 * 86_400_000);

#[test]
fn a_final_deletion_is_remembered_until_its_brokers_are_back() {
    for is_purged in [true, false] {
        let mut cluster = Cluster { own_features: BROKER_RELEASE.into(), ..Cluster::new() };
        (1..=3).for_each(|id| cluster.start(id, Shutdown::Clean));
        cluster.create_at("t", &[&[1, 2]]);
        let topic_id = cluster.image.topics.by_name("t").unwrap().id;
        cluster.fence(2);
        cluster.fence(3);
        let request = DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() };
        cluster.decide(|controller, _, _| {
            let mut decision = controller.delete_topics(&request);
            decision.records.extend(controller.keep_deleted(&decision.records, WallMs(0)));
            decision
        });
        assert_eq!(cluster.image.purged_topics().count(), 0);
        if is_purged {
            let step = DeletedTopicStep { topic_id, name: None, ..Default::default() };
            cluster.decide(|controller, _, _| controller.end_deletion(&step, WallMs(1)));
        }
        for _ in 0..2 {
            cluster.decide(|controller, _, _| controller.forget_deletions(YEAR_MS));
            assert!(cluster.image.is_gone(topic_id));
            assert_eq!(Vec::from_iter(cluster.image.purged_topics().map(|it| it.0)), [topic_id]);
        }
        cluster.start(2, Shutdown::Clean);
        assert!(cluster.controller().next_deletion_end().is_some_and(|end| end < YEAR_MS));
        cluster.decide(|controller, _, _| controller.forget_deletions(YEAR_MS));
        assert_eq!(cluster.image.deletion_bytes(), 0);
    }
}
