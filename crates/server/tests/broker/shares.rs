//! Share groups over the wire: sessions, locks, and what a restart and a lost connection leave.

use std::sync::atomic::{AtomicI64, Ordering};

use kalda_model::Uuid;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::delete_topics::DeleteTopicsRequest;
use kalda_protocol::messages::fetch::FetchRequest;
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch as Acknowledgement,
    ShareAcknowledgeRequest,
};
use kalda_protocol::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest, ShareFetchResponse,
};
use kalda_protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use kalda_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use crate::broker::quotas::{OF_TEST, SHORT_WINDOW, set_quota};
use crate::broker::rig::Rig;
use crate::broker::view_schemas::{PUBLIC, REGISTRY, framed, register_avro};
use crate::broker::views::{EU, keyed};
use crate::client::{Client, batch, fetch_request, only, records};

const GROUP: &str = "g";
/// The type of a group in IncrementalAlterConfigs.
const GROUP_CONFIG: i8 = 32;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// Records `first` to `last` with an acknowledgement type.
type Ack = (i64, i64, i8);

struct Member {
    client: Client,
    group: &'static str,
    id: &'static str,
    epoch: i32,
    topic_id: Uuid,
}

impl Member {
    fn join(rig: &Rig, id: &'static str, topic_id: Uuid) -> Self {
        Self::join_group(rig, GROUP, id, topic_id)
    }

    fn join_group(rig: &Rig, group: &'static str, id: &'static str, topic_id: Uuid) -> Self {
        Self::subscribe(rig, group, id, ("t", topic_id))
    }

    fn subscribe(
        rig: &Rig,
        group: &'static str,
        id: &'static str,
        (topic, topic_id): (&str, Uuid),
    ) -> Self {
        let mut client = rig.client();
        // The first request creates the topic with the groups.
        let keys = vec![group.to_owned()];
        let find = FindCoordinatorRequest { coordinator_keys: keys, ..Default::default() };
        assert_eq!(client.call(6, &find).coordinators[0].error_code, 0);
        let request = ShareGroupHeartbeatRequest {
            group_id: group.to_owned(),
            member_id: id.to_owned(),
            member_epoch: 0,
            rack_id: None,
            subscribed_topic_names: Some(vec![topic.to_owned()]),
        };
        assert_eq!(client.call(1, &request).error_code, 0);
        Self { client, group, id, epoch: 0, topic_id }
    }

    fn request(&mut self, acks: &[Ack], max_wait_ms: i32) -> ShareFetchRequest {
        let batch = |(first_offset, last_offset, kind): &Ack| AcknowledgementBatch {
            first_offset: *first_offset,
            last_offset: *last_offset,
            acknowledge_types: vec![*kind],
        };
        let acknowledgement_batches = acks.iter().map(batch).collect();
        let partition = FetchPartition { partition_index: 0, acknowledgement_batches };
        let topic = FetchTopic { topic_id: self.topic_id, partitions: vec![partition] };
        let epoch = self.epoch;
        self.epoch += 1;
        ShareFetchRequest {
            group_id: Some(self.group.to_owned()),
            member_id: Some(self.id.to_owned()),
            share_session_epoch: epoch,
            max_wait_ms,
            max_records: 2,
            batch_size: 2,
            topics: vec![topic],
            ..ShareFetchRequest::default()
        }
    }

    /// Acknowledges records and fetches others.
    fn fetch(&mut self, acks: &[Ack]) -> String {
        let request = self.request(acks, 5_000);
        words(&self.client.call(2, &request))
    }

    fn acknowledge(&mut self, epoch: i32, (first_offset, last_offset, kind): Ack) -> ErrorCode {
        let batch = Acknowledgement { first_offset, last_offset, acknowledge_types: vec![kind] };
        let partition =
            AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch] };
        let topic = AcknowledgeTopic { topic_id: self.topic_id, partitions: vec![partition] };
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.to_owned()),
            member_id: Some(self.id.to_owned()),
            share_session_epoch: epoch,
            topics: vec![topic],
            ..ShareAcknowledgeRequest::default()
        };
        let response = self.client.call(2, &request);
        let of_partition = response.responses.first().map_or(0, |it| it.partitions[0].error_code);
        ErrorCode::from_code(response.error_code.max(of_partition)).unwrap()
    }
}

/// The acquired ranges as `first-last*deliveries`, or the error.
fn words(response: &ShareFetchResponse) -> String {
    if response.error_code != 0 {
        return format!("{:?}", ErrorCode::from_code(response.error_code).unwrap());
    }
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let words = partitions.flat_map(|partition| {
        assert_eq!((partition.error_code, partition.acknowledge_error_code), (0, 0));
        assert_eq!(partition.acquired_records.is_empty(), partition.records.is_empty());
        partition.acquired_records.iter().map(|range| {
            format!("{}-{}*{}", range.first_offset, range.last_offset, range.delivery_count)
        })
    });
    words.collect::<Vec<_>>().join(" ")
}

/// A topic with three batches of two records, which the group reads from the beginning.
fn start() -> (Rig, Uuid) {
    start_with(&[])
}

fn start_with(settings: &[(&str, &str)]) -> (Rig, Uuid) {
    let few = [("share.coordinator.state.topic.num.partitions", "3")];
    let rig = Rig::start(&[&few, settings].concat());
    let mut client = rig.client();
    let topic_id = client.create("t", 1, &[]);
    client.alter_resource(GROUP_CONFIG, GROUP, &[("share.auto.offset.reset", "earliest")]);
    for _ in 0..3 {
        client.produce_ok("t", 0, batch(["a", "b"]));
    }
    (rig, topic_id)
}

#[test]
fn acknowledgements_survive_a_crash() {
    let (rig, topic_id) = start();
    let mut anna = Member::join(&rig, "anna", topic_id);
    assert_eq!(anna.fetch(&[]), "0-1*1");
    assert_eq!(anna.acknowledge(1, (0, 0, RELEASE)), ErrorCode::None);
    assert_eq!(anna.acknowledge(2, (1, 1, ACCEPT)), ErrorCode::None);
    anna.epoch = 3;
    assert_eq!(anna.fetch(&[]), "0-0*2 2-3*1");
    assert_eq!(anna.acknowledge(4, (2, 3, ACCEPT)), ErrorCode::None);
    let rig = rig.restart_killed();
    // The session is gone, although the same broker leads again. The member must learn it
    // (KAFKA-20330).
    anna.client = rig.client();
    assert_eq!(anna.acknowledge(5, (0, 0, ACCEPT)), ErrorCode::ShareSessionNotFound);
    let mut ben = Member::join(&rig, "ben", topic_id);
    // Records 1 to 3 are done. The second attempt for record 0 did not end.
    assert_eq!(ben.fetch(&[]), "0-0*2 4-5*1");
}

/// Without another replica, a group cannot wait for a repair.
#[test]
fn a_group_gets_only_the_matching_records_of_a_view() {
    let (rig, _) = start();
    let mut client = rig.client();
    let view = client.create("eu", -1, &EU);
    client.produce_ok("t", 0, keyed(&["us", "eu-1", "us", "us", "eu-2", "eu-3", "us"]));
    let mut anna = Member::subscribe(&rig, GROUP, "anna", ("eu", view));
    let request = ShareFetchRequest { share_acquire_mode: 1, ..anna.request(&[], 5_000) };
    let response = anna.client.call(2, &request);
    assert_eq!(words(&response), "7-7*1");
    let sent = records(&response.responses[0].partitions[0].records);
    assert!(sent.iter().all(|record| record.value.starts_with(b"eu")));
    assert_eq!(anna.acknowledge(1, (7, 7, ACCEPT)), ErrorCode::None);
    anna.epoch += 1;
    assert_eq!(anna.fetch(&[]), "10-11*1");
    assert_eq!(anna.acknowledge(3, (10, 10, ACCEPT)), ErrorCode::None);
    let rig = rig.restart_killed();
    assert_eq!(Member::subscribe(&rig, GROUP, "bert", ("eu", view)).fetch(&[]), "11-11*1");
}

#[test]
fn a_group_waits_for_the_schema_of_a_view_and_loses_no_attempt() {
    let (rig, _) = start_with(&[REGISTRY]);
    let mut client = rig.client();
    let view = client.create("public", -1, &PUBLIC);
    allow_dead_letters(&mut client);
    client.create("dlq.g", 1, &[("errors.deadletterqueue.group.enable", "true")]);
    let letters = [
        ("errors.deadletterqueue.topic.name", "dlq.g"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    assert_eq!(client.alter_resource(GROUP_CONFIG, GROUP, &letters).0, 0);
    client.produce_ok("t", 0, batch(["a", "{}"]));
    client.produce_ok("t", 0, batch([framed(1, &[1]), framed(1, &[0])]));
    let mut anna = Member::subscribe(&rig, GROUP, "anna", ("public", view));
    assert_eq!(anna.fetch(&[]), "7-7*1");
    for _ in 0..7 {
        let request = anna.request(&[], 0);
        assert_eq!(words(&anna.client.call(2, &request)), "");
    }
    register_avro(&mut client);
    assert_eq!(anna.fetch(&[]), "9-9*1");
    assert_eq!(anna.acknowledge(anna.epoch, (9, 9, REJECT)), ErrorCode::None);
    let request =
        FetchRequest { max_wait_ms: 20_000, min_bytes: 1, ..fetch_request("dlq.g", 0, 0) };
    let letters = records(&only(client.call(12, &request)).records.unwrap());
    assert_eq!(letters[0].value, framed(1, &[0]));
}

#[test]
fn a_group_continues_after_a_batch_with_a_damaged_header() {
    let (rig, topic_id) = start();
    let log = rig.path("a").join("t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&log).unwrap();
    let magic = bytes.len() / 3 + 16;
    bytes[magic] = 77;
    std::fs::write(&log, bytes).unwrap();
    let mut anna = Member::join(&rig, "anna", topic_id);
    let mut got = Vec::new();
    for _ in 0..6 {
        let request = anna.request(&[], 100);
        let response = anna.client.call(2, &request);
        let partition = response.responses.first().map(|topic| &topic.partitions[0]);
        match partition.map_or(0, |partition| partition.error_code) {
            0 => got.extend(partition.map(|_| words(&response))),
            // The client fetches again.
            error => assert_eq!(error, ErrorCode::KafkaStorageError.code()),
        }
    }
    assert_eq!(got, ["0-1*1", "4-5*1"]);
}

#[test]
fn a_lost_connection_and_a_release_wake_other_members() {
    let (rig, topic_id) = start();
    let mut anna = Member::join(&rig, "anna", topic_id);
    let mut ben = Member::join(&rig, "ben", topic_id);
    assert_eq!(anna.fetch(&[]), "0-1*1");
    assert_eq!(anna.fetch(&[(0, 1, ACCEPT)]), "2-3*1");
    assert_eq!(ben.fetch(&[]), "4-5*1");
    // All records have a member now.
    let request = ben.request(&[], 30_000);
    ben.client.send(2, &request).unwrap();
    assert_eq!(anna.acknowledge(2, (2, 3, RELEASE)), ErrorCode::None);
    assert_eq!(words(&ben.client.receive::<ShareFetchRequest>(2).unwrap()), "2-3*2");
    let request = anna.request(&[], 30_000);
    anna.client.send(2, &ShareFetchRequest { share_session_epoch: 3, ..request }).unwrap();
    drop(ben);
    // Only the records that ben got first can have been delivered to his application.
    assert_eq!(words(&anna.client.receive::<ShareFetchRequest>(2).unwrap()), "2-3*2");
}

fn allow_dead_letters(client: &mut Client) {
    let level = FeatureUpdateKey {
        feature: "share.version".to_owned(),
        max_version_level: 2,
        upgrade_type: 1,
        ..FeatureUpdateKey::default()
    };
    let upgrade =
        UpdateFeaturesRequest { feature_updates: vec![level], ..UpdateFeaturesRequest::default() };
    assert_eq!(client.call(1, &upgrade).error_code, 0);
}

/// Rejects eight records, one of them large, and returns the values of their dead letters.
fn dead_letters(letters_config: (&str, &str)) -> Vec<String> {
    let (rig, topic_id) = start();
    let mut client = rig.client();
    allow_dead_letters(&mut client);
    client.create("dlq.t", 1, &[("errors.deadletterqueue.group.enable", "true"), letters_config]);
    let settings = [
        ("errors.deadletterqueue.topic.name", "dlq.t"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    assert_eq!(client.alter_resource(GROUP_CONFIG, GROUP, &settings), (0, None));
    client.produce_ok("t", 0, batch(["x".repeat(5_000), "c".to_owned()]));
    let mut anna = Member::join(&rig, "anna", topic_id);
    let mut acks = vec![];
    for first in [0, 2, 4, 6] {
        assert_eq!(anna.fetch(&acks), format!("{first}-{}*1", first + 1));
        acks = vec![(first, first + 1, REJECT)];
    }
    assert_eq!(anna.acknowledge(4, acks[0]), ErrorCode::None);
    let mut letters = Vec::new();
    while letters.len() < 8 {
        let next = i64::try_from(letters.len()).unwrap();
        let request = FetchRequest { max_wait_ms: 10_000, ..fetch_request("dlq.t", 0, next) };
        let fetched = records(&only(client.call(12, &request)).records.unwrap_or_default());
        assert!(!fetched.is_empty(), "no further letter than {letters:?}");
        letters.extend(fetched.into_iter().map(|it| String::from_utf8(it.value).unwrap()));
    }
    letters
}

#[test]
fn a_refused_dead_letter_does_not_hold_back_others() {
    let letters = dead_letters(("max.message.bytes", "2000"));
    assert_eq!(letters[..6], ["a", "b", "a", "b", "a", "b"]);
    assert!(letters[6].starts_with("No copy of the record: "), "{letters:?}");
    assert_eq!(letters[7], "c");
    // It refuses records without a key.
    let letters = dead_letters(("cleanup.policy", "compact"));
    assert!(letters.iter().all(|it| it.starts_with("No copy of the record: ")), "{letters:?}");
}

/// KAFKA-19567: a fetch that waited at a partition was not woken when the broker lost it.
#[test]
fn a_waiting_fetch_learns_that_its_partition_is_gone() {
    let (rig, topic_id) = start();
    let mut anna = Member::join(&rig, "anna", topic_id);
    assert_eq!([anna.fetch(&[]), anna.fetch(&[]), anna.fetch(&[])], ["0-1*1", "2-3*1", "4-5*1"]);
    let request = anna.request(&[], i32::MAX);
    anna.client.send(2, &request).unwrap();
    let names = vec!["t".to_owned()];
    let delete =
        DeleteTopicsRequest { topic_names: names, timeout_ms: 5_000, ..Default::default() };
    assert_eq!(rig.client().call(5, &delete).responses[0].error_code, 0);
    let response = anna.client.receive::<ShareFetchRequest>(2).unwrap();
    let error = response.responses[0].partitions[0].error_code;
    assert_eq!(ErrorCode::from_code(error), Some(ErrorCode::UnknownTopicId));
}

/// KAFKA-20505: completing a request under the lock of its partition was a deadlock. Members read
/// records, and write new ones for each other, until nothing is left.
#[test]
fn members_that_work_for_each_other_do_not_block() {
    const MEMBERS: [&str; 4] = ["anna", "ben", "cleo", "dora"];
    const RECORDS: i64 = 400;
    let (rig, topic_id) = start();
    let accepted = AtomicI64::new(0);
    std::thread::scope(|scope| {
        for name in MEMBERS {
            let (rig, accepted) = (&rig, &accepted);
            scope.spawn(move || {
                let mut member = Member::join(rig, name, topic_id);
                let (mut producer, mut acks) = (rig.client(), Vec::new());
                while accepted.load(Ordering::Relaxed) < RECORDS {
                    let request = member.request(&acks, 20);
                    let response = member.client.call(2, &request);
                    assert_eq!(response.error_code, 0);
                    acks.clear();
                    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
                    for range in partitions.flat_map(|partition| &partition.acquired_records) {
                        // Every third range comes again.
                        let kind = if range.first_offset % 3 == 0 && range.delivery_count == 1 {
                            RELEASE
                        } else {
                            let count = range.last_offset - range.first_offset + 1;
                            accepted.fetch_add(count, Ordering::Relaxed);
                            producer.produce_ok("t", 0, batch(["a", "b"]));
                            ACCEPT
                        };
                        acks.push((range.first_offset, range.last_offset, kind));
                    }
                }
            });
        }
    });
}

/// KAFKA-19274: the coordinator of a deleted topic stayed, and its successor was never loaded.
#[test]
fn a_group_starts_after_the_topic_with_the_states_was_deleted() {
    let (rig, topic_id) = start();
    let mut anna = Member::join(&rig, "anna", topic_id);
    assert_eq!(anna.fetch(&[]), "0-1*1");
    let names = vec!["__share_group_state".to_owned()];
    let delete =
        DeleteTopicsRequest { topic_names: names, timeout_ms: 5_000, ..Default::default() };
    assert_eq!(rig.client().call(5, &delete).responses[0].error_code, 0);
    rig.client().alter_resource(GROUP_CONFIG, "h", &[("share.auto.offset.reset", "earliest")]);
    let mut ben = Member::join_group(&rig, "h", "ben", topic_id);
    assert_eq!(ben.fetch(&[]), "0-1*1");
}

#[test]
fn a_member_above_its_rate_waits() {
    let (rig, topic_id) = start_with(&SHORT_WINDOW);
    let mut anna = Member::join(&rig, "anna", topic_id);
    let mut ben = Member::join(&rig, "ben", topic_id);
    set_quota(&rig, OF_TEST, "consumer_byte_rate", 100.0);
    let request = anna.request(&[], 5_000);
    let first = anna.client.call(2, &request);
    assert_eq!(words(&first), "0-1*1");
    assert!(first.throttle_time_ms > 0);
    // The quota is that of all connections with the client id. Until the delay is over, ben gets
    // nothing, and does not lock records that he does not get.
    let request = ben.request(&[], 5_000);
    let paused = ben.client.call(2, &request);
    assert_eq!((words(&paused).as_str(), paused.throttle_time_ms > 0), ("", true));
    assert_eq!(ben.fetch(&[]), "2-3*1");
}

#[test]
fn requests_without_their_session_are_refused() {
    let (rig, topic_id) = start();
    let mut anna = Member::join(&rig, "anna", topic_id);
    let unknown = ErrorCode::ShareSessionNotFound;
    assert_eq!(anna.acknowledge(1, (0, 0, ACCEPT)), unknown);
    // A new session has no records to acknowledge (KAFKA-19485).
    assert_eq!(anna.fetch(&[(0, 0, ACCEPT)]), "InvalidRequest");
    anna.epoch = 0;
    assert_eq!(anna.fetch(&[]), "0-1*1");
    assert_eq!(anna.acknowledge(0, (0, 0, ACCEPT)), ErrorCode::InvalidShareSessionEpoch);
    assert_eq!(anna.acknowledge(7, (0, 0, ACCEPT)), ErrorCode::InvalidShareSessionEpoch);
    assert_eq!(anna.acknowledge(1, (0, 9, ACCEPT)), ErrorCode::InvalidRequest);
    assert_eq!(anna.acknowledge(2, (0, 1, 4)), ErrorCode::InvalidRequest, "not a renewal");
    assert_eq!(anna.acknowledge(3, (0, 1, ACCEPT)), ErrorCode::None);
    // The last request closes the session.
    assert_eq!(anna.acknowledge(-1, (0, 1, ACCEPT)), ErrorCode::None);
    assert_eq!(anna.acknowledge(5, (0, 1, ACCEPT)), unknown);
}
