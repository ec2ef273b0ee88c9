//! Streams groups over the wire: the broker creates the internal topics of the application.

use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::metadata::MetadataRequest;
use kalda_protocol::messages::streams_group_heartbeat::{
    KeyValue, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, TaskIds,
    TopicInfo, Topology,
};

use crate::broker::rig::Rig;
use crate::broker::security::{allow_on, bob, secured};
use crate::broker::streams_probes::enable;
use crate::client::Client;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const READ: i8 = 3;
const CREATE: i8 = 5;

/// Joins an application that keeps a state for the topic `in`.
fn join(client: &mut Client) -> StreamsGroupHeartbeatResponse {
    let keys = vec!["app".to_owned()];
    let find = FindCoordinatorRequest { coordinator_keys: keys, ..Default::default() };
    assert_eq!(client.call(6, &find).coordinators[0].error_code, 0);
    let compact = KeyValue { key: "cleanup.policy".to_owned(), value: "compact".to_owned() };
    let changelog = TopicInfo {
        name: "app-store-changelog".to_owned(),
        topic_configs: vec![compact],
        ..TopicInfo::default()
    };
    let subtopology = Subtopology {
        subtopology_id: "0".to_owned(),
        source_topics: vec!["in".to_owned()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    let request = StreamsGroupHeartbeatRequest {
        group_id: "app".to_owned(),
        member_id: "m".to_owned(),
        rebalance_timeout_ms: 60_000,
        process_id: Some("p".to_owned()),
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let response = client.call(1, &request);
    assert_eq!((response.error_code, response.error_message.as_deref()), (0, None));
    response
}

#[test]
fn the_first_heartbeat_creates_the_internal_topics_and_returns_the_tasks() {
    let rig = Rig::start(&[
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
    ]);
    let mut client = rig.client();
    enable(&mut client);
    client.create("in", 2, &[]);
    let joined = join(&mut client);
    assert_eq!(joined.status, Some(Vec::new()));
    let tasks = TaskIds { subtopology_id: "0".to_owned(), partitions: vec![0, 1] };
    assert_eq!(joined.active_tasks, Some(vec![tasks]));
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let topics = client.call(12, &all).topics;
    let changelog = topics.iter().find(|it| it.name.as_deref() == Some("app-store-changelog"));
    assert_eq!(changelog.unwrap().partitions.len(), 2);
}

#[test]
fn the_internal_topics_need_the_rights_of_the_member() {
    let rig = secured();
    let mut admin = rig.client();
    enable(&mut admin);
    admin.create("in", 1, &[]);
    allow_on(&rig, GROUP, "app", READ);
    allow_on(&rig, TOPIC, "in", READ);
    allow_on(&rig, TOPIC, "app-store-changelog", READ);
    let missing = |response: StreamsGroupHeartbeatResponse| {
        let missing = response.status.into_iter().flatten().find(|status| status.status_code == 3);
        missing.map(|status| status.status_detail)
    };
    let refused = missing(join(&mut bob(&rig))).unwrap();
    let text = "Internal topics are missing: app-store-changelog; Unauthorized to CREATE on topics app-store-changelog.";
    assert_eq!(refused, text);
    allow_on(&rig, TOPIC, "app-store-changelog", CREATE);
    assert_eq!(missing(join(&mut bob(&rig))), None);
}
