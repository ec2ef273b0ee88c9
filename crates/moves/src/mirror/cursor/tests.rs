//! A cursor between two logs in memory.

use kalda_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use kalda_records::{BatchBuilder, BatchOptions, ImportedBatches, Producer, stamp};

use super::*;

const IDS: ProducerIds = ProducerIds { first: 1000, count: 10 };

/// A batch with a record for each letter. Compaction has removed those at a dot.
fn batch(base: i64, epoch: i32, letters: &str) -> Bytes {
    let producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(0), base_sequence: 0 };
    let mut batch = BatchBuilder::new(BatchOptions { producer, ..BatchOptions::default() });
    for (delta, letter) in (0..).zip(letters.bytes()).filter(|(_, letter)| *letter != b'.') {
        batch.append_at(delta, 5, None, Some(&[letter]), &[]);
    }
    let mut bytes = batch.build().unwrap().to_vec();
    stamp(&mut bytes, Offset(base), LeaderEpoch(epoch));
    bytes.into()
}

#[derive(Default)]
struct Pair {
    cursor: Cursor,
    target: Vec<Bytes>,
    start: i64,
    losses: Vec<[i64; 2]>,
    /// Whether each batch of the source is in a segment of its own.
    has_small_segments: bool,
}

impl Pair {
    fn following(source: &[Bytes]) -> Self {
        let mut pair = Self::default();
        pair.follow(0, source).unwrap();
        pair
    }

    fn end(&self) -> i64 {
        self.target.last().map_or(0, |it| view(it).next_offset().0)
    }

    fn restart(&mut self) {
        self.cursor = Cursor::default();
        self.cursor.on_end(self.end());
    }

    fn follow(&mut self, start: i64, source: &[Bytes]) -> Result<(), String> {
        (0..4).try_for_each(|_| self.step(start, source))
    }

    fn step(&mut self, start: i64, source: &[Bytes]) -> Result<(), String> {
        let (at, end) = (self.cursor.position(), source.last().map(|it| view(it).next_offset().0));
        let high_watermark = end.unwrap_or(start);
        if at < start || at > high_watermark {
            self.losses.extend(self.cursor.on_out_of_range(start)?);
            return Ok(());
        }
        let rest = &source[source.partition_point(|it| view(it).next_offset().0 <= at)..];
        let rest = if self.has_small_segments { &rest[..rest.len().min(1)] } else { rest };
        let fetched =
            Fetched { records: rest.concat().into(), log_start_offset: start, high_watermark };
        if let Some(append) = self.cursor.on_fetched(&fetched, self.target.last(), IDS)? {
            assert_eq!(append.after, self.end());
            ImportedBatches::validate(&append.records, Offset(append.after), 1000).unwrap();
            self.target.extend(batches(&append.records, None).unwrap());
            self.start = self.start.max(append.start);
        }
        Ok(())
    }

    fn bases(&self) -> Vec<i64> {
        self.target.iter().map(|it| view(it).base_offset().0).collect()
    }
}

#[test]
fn a_clean_election_and_a_restart_double_nothing() {
    let source = [batch(0, 0, "ab"), batch(2, 1, "c"), batch(9, 1, "d")];
    let mut pair = Pair::following(&source[..1]);
    pair.follow(0, &source[..2]).unwrap();
    pair.restart();
    pair.follow(0, &source).unwrap();
    assert_eq!(pair.bases(), [0, 2, 9]);
    assert_eq!(view(&pair.target[0]).producer_id(), ProducerId(1007));
}

#[test]
fn a_log_that_was_truncated_and_has_grown_again_is_not_continued() {
    let before = [batch(0, 0, "a"), batch(1, 0, "bc")];
    for after in [
        [before[0].clone(), batch(1, 1, "xy"), batch(3, 1, "z")],
        [before[0].clone(), batch(1, 1, "b"), batch(2, 1, "cd")],
    ] {
        let mut pair = Pair::following(&before);
        assert!(pair.follow(0, &after).unwrap_err().contains("other records before offset 3"));
        pair.restart();
        assert!(pair.follow(0, &after).is_err());
        // Retention in the source does not end the doubt.
        assert!(pair.follow(5, &[batch(5, 1, "q")]).is_err());
        assert_eq!(pair.bases(), [0, 1]);
    }
}

#[test]
fn a_leader_that_only_seemed_short_is_followed_again() {
    let source = [batch(0, 0, "a"), batch(1, 0, "bc"), batch(3, 0, "d")];
    let mut pair = Pair::following(&source[..2]);
    assert!(pair.follow(0, &source[..1]).unwrap_err().contains("ends below offset 3"));
    pair.follow(0, &source).unwrap();
    assert_eq!(pair.bases(), [0, 1, 3]);
}

#[test]
fn compaction_of_the_last_batch_is_no_contradiction() {
    for compacted in [vec![batch(0, 0, ".b"), batch(2, 1, "c")], vec![batch(2, 1, "c")]] {
        let mut pair = Pair::following(&[batch(0, 0, "ab")]);
        pair.follow(0, &compacted).unwrap();
        assert_eq!(pair.bases(), [0, 2]);
    }
}

#[test]
fn the_start_of_the_source_is_kept_and_a_loss_is_reported() {
    let mut pair = Pair::default();
    pair.follow(11, &[batch(10, 0, "abc")]).unwrap();
    assert_eq!((pair.start, pair.end(), pair.losses.len()), (11, 13, 0));
    let far = 1 << 33;
    pair.follow(far, &[]).unwrap();
    assert_eq!((pair.start, pair.end(), &pair.losses[..]), (far, far, &[[13, far - 1]][..]));
    pair.restart();
    pair.follow(far, &[batch(far, 3, "d")]).unwrap();
    assert_eq!((pair.end(), pair.losses.len()), (far + 1, 1));
}

#[test]
fn damage_gets_no_new_checksum() {
    let mut damaged = batch(1, 0, "b").to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let mut pair = Pair::default();
    assert!(pair.follow(0, &[batch(0, 0, "a"), damaged.into()]).unwrap_err().contains("damaged"));
    assert_eq!(pair.bases(), [0]);
    let few = ProducerIds { first: 0, count: 7 };
    assert!(batches(&batch(0, 0, "a"), Some(few)).unwrap_err().contains("producer id 7"));
}

#[test]
fn a_new_leader_epoch_can_begin_with_a_segment() {
    let mut pair = Pair { has_small_segments: true, ..Pair::default() };
    pair.follow(0, &[batch(0, 0, "ab"), batch(2, 1, "c")]).unwrap();
    assert_eq!(pair.end(), 3);
    // The comparison still finds another history.
    let other = [batch(0, 0, "ab"), batch(2, 2, "x"), batch(3, 2, "y")];
    assert!(pair.follow(0, &other).unwrap_err().contains("other records"));
}
