//! What a replica serves and copies while it knows of an erasure.

use std::ops::Range;
use std::sync::Arc;

use kalda_model::{LeaderEpoch, MonotonicMs, Offset, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::RecordView;
use kalda_records::erase::Selection;

use crate::replica::{ONE, Replica, TWO, led_by, values};

/// The records at the offsets 1 and 2 with the value `secret`.
#[derive(Debug)]
struct Secrets;

impl Selection for Secrets {
    fn offsets(&self) -> Range<Offset> {
        Offset(1)..Offset(3)
    }

    fn key_hash(&self) -> Option<u32> {
        None
    }

    fn has(&self, _: LeaderEpoch, record: &RecordView<'_>) -> bool {
        record.value == Some(b"secret")
    }
}

fn leader() -> Replica {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    ["a", "secret", "b", "c"].iter().for_each(|value| leader.store(value.as_bytes()));
    leader
}

#[test]
fn only_the_unchecked_offsets_are_withheld() {
    let leader = leader();
    let read = |offset| leader.consume(offset).map(|found| values(&found).join(" "));
    leader.hosted.on_erasures(vec![(7, Arc::new(Secrets))]);
    let later = || Err(ErrorCode::KafkaStorageError);
    assert_eq!([0, 1, 2, 3].map(read), [Ok("a".into()), later(), later(), Ok("c".into())]);
    // A share group would skip damaged records.
    assert_eq!(leader.hosted.damage_at(Offset(1)), None);

    let mut erasure = leader.hosted.erasures().unwrap().remove(0);
    erasure.left.start = Offset(2);
    leader.hosted.on_swept(erasure);
    assert_eq!((read(1).is_ok(), read(2)), (true, later()));
    leader.hosted.on_erasures(Vec::new());
    assert_eq!(read(2), Ok("b c".into()));
}

#[test]
fn a_follower_copies_no_selected_record_even_after_the_end_of_the_erasure() {
    for is_closed in [false, true] {
        let (leader, follower) = (leader(), Replica::new(TWO, &led_by(ONE, 1, &[ONE])));
        follower.hosted.on_erasures(vec![(7, Arc::new(Secrets))]);
        if is_closed {
            let mut erasure = follower.hosted.erasures().unwrap().remove(0);
            erasure.done_ms = Some(WallMs(1));
            follower.hosted.on_swept(erasure);
            follower.hosted.on_erasures(Vec::new());
        }
        // The leader knows nothing of the erasure.
        follower.copy_from(&leader).unwrap();
        follower.copy_from(&leader).unwrap();
        follower.hosted.on_metadata(&led_by(TWO, 2, &[TWO]), MonotonicMs(0));
        assert_eq!(values(&follower.consume(0).unwrap()), ["a", "b", "c"]);
        assert_eq!(follower.offsets(), (0, 4, 4));
    }
}
