//! Fetch sessions, one request at a time.

use kalda_env::OsRng;
use kalda_partitions::hosted::FetchedRecords;
use kalda_protocol::messages::fetch::FetchTopic;

use super::*;

fn request(session_id: i32, session_epoch: i32, partitions: &[i32]) -> FetchRequest {
    let partitions = partitions.iter().map(|partition| FetchPartition {
        partition: *partition,
        partition_max_bytes: 100,
        ..FetchPartition::default()
    });
    let topic =
        FetchTopic { topic: "t".into(), partitions: partitions.collect(), ..FetchTopic::default() };
    FetchRequest { session_id, session_epoch, topics: vec![topic], ..FetchRequest::default() }
}

fn opened(opening: Opening) -> (SessionHandle, Vec<i32>) {
    match opening {
        Opening::Opened { session, wanted } => {
            (session, wanted.into_iter().map(|want| want.partition).collect())
        }
        Opening::Refused(error) => panic!("refused: {error:?}"),
    }
}

fn fetched(partition: i32, high_watermark: i64) -> Fetched {
    let mut records = FetchedRecords::default();
    records.high_watermark = kalda_model::Offset(high_watermark);
    records.readable_end = records.high_watermark;
    let topic = TopicRef::Name("t".into());
    Fetched { topic, partition, error: ErrorCode::None, records, hosted: None }
}

#[test]
fn a_session_keeps_its_partitions_and_returns_only_changes() {
    let sessions = FetchSessions::new(10, Arc::new(OsRng));
    let (mut session, wanted) = opened(sessions.open(&request(0, 0, &[0, 1]), 12, MonotonicMs(0)));
    assert_eq!(wanted, [0, 1]);
    let id = session.id();
    assert!(id > 0);
    assert_eq!(session.respond(vec![fetched(0, 5), fetched(1, 5)], MonotonicMs(0)).len(), 2);
    let (mut session, wanted) = opened(sessions.open(&request(id, 1, &[]), 12, MonotonicMs(0)));
    assert_eq!(wanted, [0, 1]);
    let response = session.respond(vec![fetched(0, 5), fetched(1, 6)], MonotonicMs(0));
    assert_eq!(response.iter().map(|one| one.partition).collect::<Vec<_>>(), [1]);
    let mut forget = request(id, 2, &[2]);
    forget.forgotten_topics_data = vec![kalda_protocol::messages::fetch::ForgottenTopic {
        topic: "t".into(),
        partitions: vec![0],
        ..Default::default()
    }];
    let (_, wanted) = opened(sessions.open(&forget, 12, MonotonicMs(0)));
    assert_eq!(wanted, [1, 2]);
}

#[test]
fn offsets_are_sent_again_after_a_divergence_and_in_a_new_leader_epoch() {
    let sessions = FetchSessions::new(10, Arc::new(OsRng));
    let (mut session, _) = opened(sessions.open(&request(0, 0, &[0]), 12, MonotonicMs(0)));
    let (id, mut diverging) = (session.id(), fetched(0, 5));
    diverging.records.diverging = Some((kalda_model::LeaderEpoch(0), kalda_model::Offset(5)));
    assert_eq!(session.respond(vec![diverging], MonotonicMs(0)).len(), 1);
    for (session_epoch, leader_epoch, count) in [(1, -1, 1), (2, -1, 0), (3, 2, 1)] {
        let mut next = request(id, session_epoch, &[0]);
        next.topics[0].partitions[0].current_leader_epoch = leader_epoch;
        let (mut session, _) = opened(sessions.open(&next, 12, MonotonicMs(0)));
        assert_eq!(session.respond(vec![fetched(0, 5)], MonotonicMs(0)).len(), count);
    }
}

#[test]
fn only_marked_partitions_are_read_and_stay_marked_without_a_response() {
    let sessions = FetchSessions::new(10, Arc::new(OsRng));
    let (mut session, _) = opened(sessions.open(&request(0, 0, &[0, 1, 2]), 12, MonotonicMs(0)));
    let id = session.id();
    // Only partition 2 has unread records.
    let first = vec![fetched(0, 0), fetched(1, 0), fetched(2, 3)];
    assert_eq!(session.respond(first, MonotonicMs(0)).len(), 3);
    let (mut session, wanted) = opened(sessions.open(&request(id, 1, &[]), 12, MonotonicMs(0)));
    assert_eq!(wanted, [2]);
    session.respond(vec![fetched(2, 0)], MonotonicMs(0));
    let (session, wanted) = opened(sessions.open(&request(id, 2, &[1]), 12, MonotonicMs(0)));
    assert_eq!(wanted, [1]);
    // The connection closes before the response.
    drop(session);
    let (mut session, wanted) = opened(sessions.open(&request(id, 3, &[]), 12, MonotonicMs(0)));
    assert_eq!(wanted, [1]);
    session.respond(vec![fetched(1, 0)], MonotonicMs(0));
    let (session, wanted) = opened(sessions.open(&request(id, 4, &[]), 12, MonotonicMs(0)));
    assert!(wanted.is_empty());
    assert!(!session.is_empty());
    (0..2).for_each(|_| session.signals().unwrap().mark(0));
    let (mut session, mut wanted) = (session, Vec::new());
    session.add_marked(&mut wanted);
    session.add_marked(&mut wanted);
    assert_eq!(wanted.iter().map(|want| want.partition).collect::<Vec<_>>(), [0]);
}

#[test]
fn wrong_session_ids_and_epochs_are_refused_with_kafkas_errors() {
    let sessions = FetchSessions::new(10, Arc::new(OsRng));
    let (session, _) = opened(sessions.open(&request(0, 0, &[0]), 12, MonotonicMs(0)));
    let refused = |opening| match opening {
        Opening::Refused(error) => error,
        Opening::Opened { .. } => ErrorCode::None,
    };
    let wrong_epoch = sessions.open(&request(session.id(), 7, &[]), 12, MonotonicMs(0));
    assert_eq!(refused(wrong_epoch), ErrorCode::InvalidFetchSessionEpoch);
    let by_id = sessions.open(&request(session.id(), 1, &[]), 13, MonotonicMs(0));
    assert_eq!(refused(by_id), ErrorCode::FetchSessionTopicIdError);
    let closed = sessions.open(&request(session.id(), -1, &[0]), 12, MonotonicMs(0));
    assert_eq!(opened(closed).0.id(), 0);
    let gone = sessions.open(&request(session.id(), 1, &[]), 12, MonotonicMs(0));
    assert_eq!(refused(gone), ErrorCode::FetchSessionIdNotFound);
}

#[test]
fn without_a_free_slot_a_client_gets_no_session_until_one_expires() {
    let sessions = FetchSessions::new(1, Arc::new(OsRng));
    assert!(opened(sessions.open(&request(0, 0, &[0]), 12, MonotonicMs(0))).0.id() > 0);
    assert_eq!(opened(sessions.open(&request(0, 0, &[0]), 12, MonotonicMs(1000))).0.id(), 0);
    let (session, _) = opened(sessions.open(&request(0, 0, &[0]), 12, MonotonicMs(120_000)));
    assert!(session.id() > 0);
    // A replica replaces the session of a consumer, but not that of another replica.
    let mut of_replica = request(0, 0, &[0]);
    of_replica.replica_id = 2;
    let now_ms = MonotonicMs(120_001);
    assert!(opened(sessions.open(&of_replica, 12, now_ms)).0.id() > 0);
    assert_eq!(opened(sessions.open(&of_replica, 12, now_ms)).0.id(), 0);
    // A closed session leaves its slot at once.
    let sessions = FetchSessions::new(1, Arc::new(OsRng));
    let (first, _) = opened(sessions.open(&request(0, 0, &[0]), 12, now_ms));
    assert_eq!(opened(sessions.open(&request(0, 0, &[0]), 12, now_ms)).0.id(), 0);
    opened(sessions.open(&request(first.id(), -1, &[0]), 12, now_ms));
    assert!(opened(sessions.open(&request(0, 0, &[0]), 12, now_ms)).0.id() > 0);
}

#[test]
fn a_new_session_of_a_replica_frees_those_that_replicas_have_abandoned() {
    let sessions = FetchSessions::new(10, Arc::new(OsRng));
    let open = |replica_id, now_ms| {
        let request = FetchRequest { replica_id, ..request(0, 0, &[0]) };
        opened(sessions.open(&request, 12, MonotonicMs(now_ms))).0.id()
    };
    let ids = [open(2, 0), open(-1, 0), open(3, 1), open(2, ABANDONED_MS)];
    assert_eq!(
        ids.map(|id| sessions.table(id).lock().contains_key(&id)),
        [false, true, true, true]
    );
    assert_eq!(sessions.count.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn sessions_are_small_limited_in_bytes_and_freed_when_idle() {
    let sessions = FetchSessions::new(1000, Arc::new(OsRng)).with_bytes_max(400_000);
    let (now_ms, many) = (MonotonicMs(0), Vec::from_iter(0..2000));
    let open = |request: FetchRequest| opened(sessions.open(&request, 12, now_ms)).0;
    assert_eq!([(); 3].map(|()| open(request(0, 0, &many)).id() > 0), [true, true, false]);
    assert!(sessions.size_bytes() <= 4000 * 92, "Kafka needs 92 bytes for a partition");
    let grown = sessions.open(&request(open(request(0, 0, &[0])).id(), 1, &many), 12, now_ms);
    assert!(matches!(grown, Opening::Refused(ErrorCode::FetchSessionIdNotFound)));
    let waiting = open(FetchRequest { replica_id: 2, ..request(0, 0, &many) });
    assert!(waiting.id() > 0 && sessions.count() == 2, "a replica replaces a consumer");
    sessions.remove_abandoned(now_ms + EVICTION_MS_MIN).await;
    assert_eq!(sessions.count(), 1);
    drop(waiting);
    sessions.remove_abandoned(now_ms + EVICTION_MS_MIN).await;
    assert_eq!((sessions.count(), sessions.size_bytes()), (0, 0));
}

#[test]
fn topics_that_come_and_go_leave_nothing_behind() {
    let mut slots = Slots::new(FetchSignals::new(true, 0), 0);
    let topic = |number: i32| TopicRef::Name(number.to_string().into());
    for number in 0..5000 {
        slots.remember(&want(&topic(number), &FetchPartition::default()));
        slots.forget(&topic(number - 100), 0);
    }
    let marked = slots.signals.take_marked().into_iter();
    let mut left: Vec<_> = marked.filter_map(|slot| Some(slots.wanted(slot)?.topic)).collect();
    left.sort();
    assert_eq!(left, Vec::from_iter((4900..5000).map(topic)));
    assert!(slots.size_bytes() < 40_000);
}
