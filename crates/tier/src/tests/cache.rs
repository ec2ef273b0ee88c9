//! Which loads begin, and which entries give way.

use kalda_model::MonotonicMs;

use super::*;

const AT: MonotonicMs = MonotonicMs(0);

fn full() -> Cache<u8, u8, ()> {
    let mut cache = Cache::new(20);
    for key in [1, 2] {
        assert!(cache.admit(key, Weight::Kept(10), Urgency::Now, AT));
        cache.on_loaded(&key, Ok(key), AT);
    }
    cache
}

#[test]
fn an_entry_stays_while_it_is_read_17184() {
    let mut cache = full();
    assert!(!cache.admit(3, Weight::Kept(10), Urgency::Now, AT + 1_000));
    cache.on_read(&1, AT + 1_500);
    assert!(cache.admit(3, Weight::Kept(10), Urgency::Now, AT + 2_500));
    let all = [1, 2, 3].map(|key| cache.peek(&key, AT + 2_500));
    assert_eq!(all, [Some(Cached::Ready(1)), None, Some(Cached::Loading)]);
}

#[test]
fn a_finished_entry_gives_way_at_once_but_not_to_a_guess() {
    let mut cache = full();
    cache.on_spent(&2, AT);
    assert!(!cache.admit(3, Weight::Kept(10), Urgency::Ahead, AT));
    assert!(cache.admit(3, Weight::Kept(10), Urgency::Now, AT));
    assert_eq!(cache.peek(&2, AT), None);
}

#[test]
fn an_entry_above_the_capacity_is_loaded_alone() {
    let mut cache: Cache<u8, u8, ()> = Cache::new(5);
    assert!(
        cache.admit(1, Weight::Kept(10), Urgency::Now, AT)
            && !cache.admit(2, Weight::Kept(1), Urgency::Now, AT)
    );
}

#[test]
fn an_error_is_not_kept_15511() {
    let mut cache = full();
    cache.on_loaded(&1, Err(()), AT);
    assert_eq!(cache.peek(&1, AT + 999), Some(Cached::Failed(())));
    assert_eq!(cache.peek(&1, AT + 1_000), None);
}

#[test]
fn an_entry_passes_once_and_takes_no_room_from_kept_ones() {
    let mut cache = full();
    for key in 10..15 {
        assert!(cache.admit(key, Weight::Passing, Urgency::Ahead, AT));
        cache.on_loaded(&key, Ok(key), AT);
    }
    assert!(!cache.admit(15, Weight::Passing, Urgency::Now, AT));
    cache.on_spent(&11, AT);
    assert!(cache.admit(15, Weight::Passing, Urgency::Now, AT));
    let is_there = [1, 2, 10, 11].map(|key| cache.peek(&key, AT).is_some());
    assert_eq!(is_there, [true, true, true, false]);
    cache.on_spent(&10, AT);
    assert!(cache.can_pass(&16, AT) && !cache.can_pass(&11, AT));
}
