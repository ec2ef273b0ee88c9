//! Tests of the steps of a shrink, also late and repeated ones.

use kalda_metadata::shrink::paused_for;
use kalda_model::WallMs;
use kalda_protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsTopic, ShrinkStep,
};
use kalda_protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::cluster::{Cluster, Shutdown, topic};

const NOW: WallMs = WallMs(1_000_000);
const STAGING: &str = "__shrink-1";

struct Shrinking {
    cluster: Cluster,
    step: ShrinkStep,
}

impl Shrinking {
    /// The topic `t` has four partitions.
    fn new() -> Self {
        let mut cluster = Cluster::with_brokers(3);
        cluster.create(vec![topic("t", 4, 2), topic("other", 1, 1)]);
        cluster.set("t", "retention.ms", "5");
        Self::of(cluster)
    }

    fn of(cluster: Cluster) -> Self {
        let step = ShrinkStep {
            name: "t".into(),
            topic_id: cluster.image.topics.by_name("t").unwrap().id,
            count: 2,
            staging: STAGING.into(),
            first_offset: 100,
            read_ends: vec![1, 2, 3, 4],
            old_ends: vec![1, 2],
            new_ends: vec![105, 107],
            ..ShrinkStep::default()
        };
        Self { cluster, step }
    }

    fn paused() -> Self {
        Self::pause(Self::new())
    }

    fn pause(mut it: Self) -> Self {
        assert_eq!(it.send(ShrinkStep::BEGIN, 0), "");
        it.step.staging_id = it.cluster.image.topics.by_name(STAGING).unwrap().id;
        assert_eq!(it.send(ShrinkStep::REPLACE, 0), "the producers do not wait");
        assert_eq!(it.send(ShrinkStep::HOLD, 1), "");
        assert_eq!(it.state(), (4, true, true));
        it
    }

    /// Returns the error.
    fn send(&mut self, action: i8, phase: i32) -> String {
        let step = ShrinkStep { action, phase, ..self.step.clone() };
        let mut response = self.cluster.decide(|controller, _, _| controller.shrink(&step, NOW));
        response.results.remove(0).error_message.unwrap_or_default()
    }

    /// The partitions of `t`, whether its producers wait, and whether the staging topic exists.
    fn state(&self) -> (usize, bool, bool) {
        let (image, topics) = (&self.cluster.image, &self.cluster.image.topics);
        let topic = topics.by_name("t").unwrap();
        (
            topic.partitions.len(),
            paused_for(image, topic).is_some(),
            topics.by_name(STAGING).is_some(),
        )
    }
}

#[test]
fn one_decision_renames_the_copy_with_the_settings_and_a_higher_epoch() {
    let mut it = Shrinking::paused();
    assert_eq!(it.send(ShrinkStep::REPLACE, 1), "");
    assert_eq!(it.state(), (2, false, false));
    let (image, topic) = (&it.cluster.image, it.cluster.image.topics.by_name("t").unwrap());
    assert_eq!(topic.id, it.step.staging_id);
    assert!(topic.partitions.values().all(|it| it.leader_epoch.0 == 1_000_000));
    assert_eq!(topic.shrunk.as_ref().unwrap().continuation(1, 2), Some(107));
    let settings = image.configs.of(&kalda_metadata::ConfigResource::topic("t")).unwrap();
    assert_eq!(
        Vec::from_iter(settings.keys()),
        ["retention.ms", "shrink.offsets", "store.earlier.ids", "store.earlier.topics"]
    );
    for action in [ShrinkStep::BEGIN, ShrinkStep::HOLD, ShrinkStep::REPLACE, ShrinkStep::CANCEL] {
        assert_eq!(it.send(action, 1), "the shrink has ended");
    }
    assert_eq!(it.state(), (2, false, false));
}

#[test]
fn a_partition_that_is_added_after_a_shrink_has_a_later_epoch_than_the_removed_one() {
    let mut it = Shrinking::paused();
    assert_eq!(it.send(ShrinkStep::REPLACE, 1), "");
    let grow =
        |name: &str| CreatePartitionsTopic { name: name.into(), count: 3, assignments: None };
    let request =
        CreatePartitionsRequest { topics: vec![grow("t"), grow("other")], ..Default::default() };
    it.cluster.decide(|controller, _, _| controller.create_partitions(&request));
    assert_eq!(it.cluster.partition("t", 2).leader_epoch.0, 1_000_000);
    assert_eq!(it.cluster.partition("other", 2).leader_epoch.0, 0);
}

#[test]
fn a_late_step_cannot_use_a_pause_that_has_ended() {
    let mut it = Shrinking::paused();
    assert_eq!(it.send(ShrinkStep::HOLD, 2), "");
    assert_eq!(it.send(ShrinkStep::HOLD, 1), "the step is outdated");
    assert_eq!(it.state(), (4, false, true));
    assert_eq!(it.send(ShrinkStep::HOLD, 3), "");
    assert_eq!(it.send(ShrinkStep::REPLACE, 1), "the step is outdated");
    it.cluster.set("t", "shrink.paused", "");
    assert_eq!(it.send(ShrinkStep::REPLACE, 3), "shrink.paused was removed during the pause");
}

#[test]
fn without_its_tool_a_shrink_leaves_nothing() {
    // The second time is that of a controller whose clock is behind.
    for later_ms in [10_001, -10_001] {
        let mut it = Shrinking::paused();
        it.cluster.decide(|controller, _, _| controller.end_lapsed_shrinks(NOW + 10_000));
        assert_eq!(it.state(), (4, true, true));
        it.cluster.decide(|controller, _, _| controller.end_lapsed_shrinks(NOW + later_ms));
        assert_eq!(it.state(), (4, false, false));
        assert!(it.send(ShrinkStep::REPLACE, 1).starts_with("the copy is gone"));
    }
}

#[test]
fn an_erasure_is_refused_while_there_is_a_copy() {
    let mut it = Shrinking::paused();
    let refused = |it: &mut Shrinking| {
        let value = Some("order".to_owned());
        let configs =
            vec![AlterableConfig { name: "erase.orders".into(), config_operation: 0, value }];
        let resources =
            vec![AlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: true };
        let response =
            it.cluster.decide(|controller, _, _| controller.incremental_alter_configs(&request));
        response.responses[0].error_message.as_ref().is_some_and(|text| text.contains("shrunk"))
    };
    assert!(refused(&mut it));
    assert_eq!(it.send(ShrinkStep::CANCEL, 1), "");
    assert!(!refused(&mut it));
}

#[test]
fn a_second_shrink_takes_over() {
    let mut it = Shrinking::paused();
    it.step.staging = "__shrink-2".into();
    assert_eq!(it.send(ShrinkStep::BEGIN, 0), "");
    assert_eq!(it.state(), (4, false, false));
}

#[test]
fn views_tiers_and_mirrors_are_refused_at_every_step() {
    for (topic, setting, value, text) in [
        ("t", "remote.storage.enable", "true", "it is tiered"),
        ("t", "diskless.enable", "true", "its records are in an object store"),
        ("t", "view.source", "other", "it is a view"),
        ("other", "view.source", "t", "the view other shows it"),
        ("t", "erase.orders", "1", "records are being erased"),
        ("t", "mirror.state", "following", "it belongs to a mirror"),
    ] {
        let mut it = Shrinking::paused();
        it.cluster.set(topic, setting, value);
        for action in [ShrinkStep::CHECK, ShrinkStep::REPLACE] {
            assert!(it.send(action, 1).starts_with(text), "{setting}");
        }
        assert_eq!(it.send(ShrinkStep::CANCEL, 1), "");
        assert_eq!(it.state(), (4, false, false));
    }
}

#[test]
fn offsets_that_do_not_fit_are_refused() {
    let changes: [fn(&mut ShrinkStep); 6] = [
        |it| it.read_ends.push(0),
        |it| it.written_ends = vec![1],
        |it| it.written_ends = vec![1, 2, 3, 100],
        |it| it.old_ends.push(0),
        |it| it.old_ends[0] = 100,
        |it| it.new_ends[0] = 100,
    ];
    for change in changes {
        let mut it = Shrinking::paused();
        change(&mut it.step);
        assert_ne!(it.send(ShrinkStep::REPLACE, 1), "");
        assert_eq!(it.state(), (4, true, true));
    }
}

#[test]
fn a_topic_with_the_default_number_of_replicas_still_grows_after_a_shrink() {
    let mut cluster = Cluster::with_brokers(1);
    cluster.create(vec![topic("t", 4, -1)]);
    let mut it = Shrinking::pause(Shrinking::of(cluster));
    assert_eq!(it.send(ShrinkStep::REPLACE, 1), "");
    it.cluster.start(2, Shutdown::Clean);
    it.cluster.heartbeat(1, |_| {});
    assert_eq!(it.cluster.partition("t", 0).replicas.len(), 2);
}
