//! Tests of the share coordinator. After each event, a coordinator that loads the log must equal the
//! live one.

use kalda_extensions::state::queue::{Mark, Marks};
use kalda_metadata::Image;
use kalda_model::{MonotonicMs, Offset, Uuid, WallMs};
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::share::ShareSnapshotValue;

use super::*;
use crate::share::{DeliveryState, StateBatch};
use crate::{Asked, Caller, ReplyTo, ShardRequest, Token};

struct Harness {
    shard: ShareStateShard,
    log: Vec<CoordinatorRecord>,
    now_ms: i64,
}

const SETTINGS: ShareCoordinatorSettings =
    ShareCoordinatorSettings { updates_max: 3, cold_snapshot_interval_ms: 1_000 };

impl Harness {
    fn new() -> Self {
        Self { shard: ShareStateShard::new(SETTINGS), log: Vec::new(), now_ms: 0 }
    }

    fn event(
        &mut self,
        event: impl FnOnce(&mut ShareStateShard, &Context<'_>) -> Decision,
    ) -> Decision {
        let image = Image::default();
        let cx = Context {
            now_ms: MonotonicMs(self.now_ms),
            wall_ms: WallMs(self.now_ms),
            image: &image,
            new_member_id: &|| panic!("there are no members"),
        };
        let decision = event(&mut self.shard, &cx);
        for record in &decision.records {
            self.shard.replay(Offset(self.log.len() as i64), record).unwrap();
            self.log.push(record.clone());
        }
        let mut loaded = ShareStateShard::new(SETTINGS);
        for (at, record) in self.log.iter().enumerate().skip(self.shard.needed_from().0 as usize) {
            loaded.replay(Offset(at as i64), record).unwrap();
        }
        assert_eq!(loaded.bytes == 0, self.shard.bytes == 0);
        assert_eq!(loaded.entries, self.shard.entries, "nothing before `needed_from` is needed");
        decision
    }

    fn ask<R: ShardRequest<ShareStateShard>>(&mut self, request: R) -> R::Response {
        let caller = Caller {
            connected_ms: Default::default(),
            user: "u".into(),
            client_id: String::new(),
            client_host: String::new(),
            api_version: 1,
            topics: None,
        };
        let to = ReplyTo::new(Token(0));
        let mut decision =
            self.event(|shard, cx| request.decide(shard, Asked { to, caller: &caller, cx }));
        decision.responses.pop().unwrap().1.into_type()
    }

    fn initialize(&mut self, partition: i32, state_epoch: i32) -> Result<(), ErrorCode> {
        self.ask(InitializeShareState {
            key: key(partition),
            state_epoch,
            start: None,
            progress: None,
        })
    }

    fn write(&mut self, partition: i32, epochs: (i32, i32), start: i64) -> Result<(), ErrorCode> {
        let accepted = StateBatch {
            first: Offset(start + 2),
            last: Offset(start + 3),
            state: DeliveryState::Acknowledged,
            deliveries: 1,
        };
        self.ask(WriteShareState {
            outcomes: Default::default(),
            key: key(partition),
            state_epoch: epochs.0,
            leader_epoch: epochs.1,
            start: Some(Offset(start)),
            done: 2,
            batches: vec![accepted],
            marks: None,
        })
    }
}

fn key(partition: i32) -> ShareKeyOf {
    ShareKeyOf { group: "g".to_owned(), topic_id: Uuid::from_bytes([7; 16]), partition }
}

#[test]
fn the_key_is_that_of_kafka() {
    assert_eq!(key(3).text(), "g:BwcHBwcHBwcHBwcHBwcHBw:3");
}

#[test]
fn old_leaders_and_old_states_are_fenced() {
    let mut harness = Harness::new();
    assert_eq!(harness.write(0, (0, 0), 0), Err(ErrorCode::InvalidRequest));
    harness.initialize(0, 4).unwrap();
    assert_eq!(harness.initialize(0, 3), Err(ErrorCode::FencedStateEpoch));
    let read = harness.ask(ReadShareState { key: key(0), leader_epoch: 8 }).unwrap();
    assert_eq!((read.state_epoch, read.deliveries.start), (4, None));
    assert_eq!(harness.write(0, (4, 7), 0), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(
        harness.ask(ReadShareState { key: key(0), leader_epoch: 7 }),
        Err(ErrorCode::FencedLeaderEpoch)
    );
    harness.write(0, (4, 8), 10).unwrap();
    // A reset starts a new state epoch (KAFKA-20910), and the lag is known again (KAFKA-20034).
    let reset = InitializeShareState {
        key: key(0),
        state_epoch: 5,
        start: Some(Offset(2)),
        progress: None,
    };
    harness.ask(reset).unwrap();
    assert_eq!(harness.write(0, (4, 8), 12), Err(ErrorCode::FencedStateEpoch));
    let summary = harness.ask(ReadShareSummary { key: key(0) }).unwrap().unwrap();
    // The summary has the leader epoch (KAFKA-19218).
    assert_eq!(
        (summary.deliveries.start, summary.done, summary.leader_epoch),
        (Some(Offset(2)), 0, 8)
    );
}

#[test]
fn snapshots_keep_the_log_short() {
    let mut harness = Harness::new();
    harness.initialize(0, 1).unwrap();
    harness.initialize(1, 1).unwrap();
    for start in 0..100 {
        harness.write(0, (1, 1), start * 10).unwrap();
    }
    // The other share partition is not used, so its snapshot is old.
    assert_eq!(harness.shard.needed_from(), Offset(1));
    harness.event(|shard, cx| shard.on_loaded(cx));
    for _ in 0..2 {
        harness.now_ms += SETTINGS.cold_snapshot_interval_ms;
        harness.event(ShareStateShard::on_timer);
    }
    assert!(harness.shard.needed_from() > Offset(97));
    let len = harness.log.len();
    for _ in 0..4 {
        harness.now_ms += SETTINGS.cold_snapshot_interval_ms;
        harness.event(ShareStateShard::on_timer);
    }
    assert_eq!(harness.log.len(), len, "an idle coordinator writes nothing");
    let read = harness.ask(ReadShareState { key: key(0), leader_epoch: 1 }).unwrap();
    assert_eq!((read.deliveries.start, read.deliveries.batches.len()), (Some(Offset(990)), 1));
}

#[test]
fn more_idle_states_than_fit_into_a_batch_do_not_hold_the_log() {
    let mut harness = Harness::new();
    let count = 2 * SNAPSHOTS_MAX as i32 + 100;
    harness.initialize(0, 1).unwrap();
    harness.event(|shard, cx| {
        let state = &shard.entries[&key(0)].state;
        let records = (1..count).map(|index| records::snapshot(&key(index), state, cx.wall_ms));
        Decision { records: records.collect(), ..Decision::default() }
    });
    for round in 0..3 {
        let end = Offset(harness.log.len() as i64);
        for tick in 0..6 {
            harness.write(0, (1, 1), round * 100 + tick * 10).unwrap();
            harness.event(ShareStateShard::on_timer);
        }
        assert!(harness.shard.needed_from() >= end, "round {round}");
    }
    assert!(
        harness.shard.holds(&key(count - 1).text()) && !harness.shard.holds(&key(count).text())
    );
}

#[test]
fn deleted_states_and_topics_leave_nothing() {
    let mut harness = Harness::new();
    harness.initialize(0, 1).unwrap();
    harness.initialize(1, 1).unwrap();
    harness.ask(DeleteShareState { key: key(0) }).unwrap();
    harness.event(|shard, _| shard.on_topics_deleted(&[key(1).topic_id]));
    assert!(harness.shard.entries.is_empty());
    assert_eq!(harness.shard.needed_from(), Offset(4));
}

#[test]
fn a_retry_is_a_snapshot_from_which_apache_kafka_delivers_the_record() {
    let mut harness = Harness::new();
    harness.initialize(0, 1).unwrap();
    harness.write(0, (1, 1), 10).unwrap();
    let retried = Mark { fate: Fate::Waiting, ..Mark::cleared(4, 5) };
    let marks = Some(Marks::from_iter([retried]));
    let (start, batches) = (Some(Offset(4)), Vec::new());
    let retry = WriteShareState {
        outcomes: Default::default(),
        key: key(0),
        state_epoch: 1,
        leader_epoch: 1,
        start,
        done: 6,
        batches,
        marks,
    };
    harness.ask(retry).unwrap();
    let value = harness.log.last().unwrap().value.as_ref();
    let snapshot: ShareSnapshotValue = crate::records::decode_value("g", value).unwrap().unwrap();
    let batches = snapshot
        .state_batches
        .iter()
        .map(|batch| (batch.first_offset, batch.last_offset, batch.delivery_state));
    assert_eq!(
        (snapshot.start_offset, Vec::from_iter(batches)),
        (4, vec![(4, 5, 0), (6, 9, 4), (12, 13, 2)])
    );
}
