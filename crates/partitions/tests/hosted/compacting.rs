//! A follower with a wrong clock compacts nothing away before its time.

use std::ops::ControlFlow;

use kalda_env::Clock as _;
use kalda_model::{ProducerEpoch, ProducerId, WallMs};
use kalda_partitions::hosted::{Appending, MarkerToAppend, ProduceWaits};
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, EndTxnMarker};
use kalda_replication::Acks;

use crate::replica::{NOW_MS, ONE, Replica, TWO, bytes, led_by};

/// `delete.retention.ms`.
const DAY_MS: i64 = 86_400_000;

struct Pair {
    leader: Replica,
    follower: Replica,
}

impl Pair {
    fn with_lag(lag_ms: i64) -> Self {
        let lag_ms = lag_ms.to_string();
        let settings = [
            ("log.cleanup.policy", "compact"),
            ("log.cleaner.min.cleanable.ratio", "0"),
            ("log.cleaner.min.compaction.lag.ms", &lag_ms),
            ("log.roll.ms", "1"),
        ];
        let [leader, follower] = [ONE, TWO]
            .map(|id| Replica::with_settings(id, &led_by(ONE, 0, &[ONE, TWO]), &settings));
        Self { leader, follower }
    }

    fn send(&self, key: &[u8], value: Option<&[u8]>, timestamp: i64) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        batch.append(timestamp, Some(key), value, &[]);
        let (waits, now_ms) = (&ProduceWaits::default(), WallMs(timestamp));
        let append = Appending {
            acks: Acks::All,
            now_ms,
            is_zstd_allowed: true,
            waits,
            slot: 0,
            guard: None,
        };
        self.leader.hosted.append(&batch.build().unwrap(), &append).unwrap();
        self.leader.work();
        (0..3).for_each(|_| _ = self.follower.copy_from(&self.leader).unwrap());
    }

    /// Sends a record, and compacts the follower while its clock is `ahead_ms` ahead. Returns whether it
    /// still has offset 0.
    fn keeps_first(&self, timestamp: i64, ahead_ms: i64) -> bool {
        self.send(b"other", Some(b"v"), timestamp);
        let (hosted, now_ms) = (&self.follower.hosted, self.follower.clock.wall_ms() + ahead_ms);
        let mut pace = |_| ControlFlow::Continue(());
        if let Some(compaction) =
            hosted.plan_compaction(kalda_model::Offset(i64::MAX), now_ms).unwrap()
        {
            self.follower.work();
            let mut rewriting = compaction.map_keys(1 << 16, &mut pace).unwrap();
            while let Some(rewritten) = rewriting.rewrite_next(&mut pace).unwrap() {
                assert_eq!(hosted.swap_in(&rewritten, now_ms), Ok(true));
            }
            hosted.with_log(|log, _| log.on_compacted(&rewriting)).unwrap();
        }
        let bytes = bytes(&self.follower.read_own(0));
        let first = BatchIter::new(&bytes).next().unwrap().unwrap();
        first.base_offset().0 == 0 && first.count() > 0
    }
}

#[test]
fn an_overwritten_value_stays_for_the_minimum_lag() {
    let pair = Pair::with_lag(DAY_MS);
    pair.send(b"other", Some(b"old"), NOW_MS);
    assert!(pair.keeps_first(NOW_MS, 30 * DAY_MS));
    pair.follower.clock.advance(DAY_MS);
    assert!(!pair.keeps_first(NOW_MS, 30 * DAY_MS));
}

#[test]
fn tombstones_and_markers_outlast_a_jump_and_go_although_all_timestamps_are_old() {
    let (of_tombstone, of_marker) = (Pair::with_lag(0), Pair::with_lag(0));
    of_tombstone.send(b"k", None, 5);
    for epoch in 0..2 {
        let marker = MarkerToAppend {
            producer_id: ProducerId(9),
            producer_epoch: ProducerEpoch(epoch),
            marker: EndTxnMarker { committed: true, coordinator_epoch: 0 },
            transaction_version: 1,
            now_ms: WallMs(5),
        };
        of_marker.leader.hosted.append_marker(None, &marker, &ProduceWaits::default(), 0).unwrap();
    }
    for pair in [of_tombstone, of_marker] {
        assert!(pair.keeps_first(5, 0) && pair.keeps_first(5, 30 * DAY_MS));
        pair.follower.clock.advance(DAY_MS);
        assert!(!pair.keeps_first(5, 0));
    }
}

#[test]
fn a_tombstone_outlasts_the_correction_of_a_late_clock_until_records_show_its_age() {
    let (pair, late_ms) = (Pair::with_lag(0), 30 * DAY_MS);
    let now_ms = NOW_MS + late_ms;
    pair.send(b"k", None, now_ms);
    assert!(pair.keeps_first(now_ms + 10, 0) && pair.keeps_first(now_ms + 20, late_ms));
    assert!(!pair.keeps_first(now_ms + DAY_MS, late_ms + DAY_MS));
}
