//! Which segments count, and which go.

use super::*;

const KEEP: Retention = Retention { ms: -1, bytes: -1 };

fn lineage(epochs: &[(LeaderEpoch, Offset)], log_start: i64, log_end: i64) -> Lineage<'_> {
    Lineage { epochs, log_start: Offset(log_start), log_end: Offset(log_end) }
}

fn pieces(catalog: &Catalog, lineage: Lineage<'_>) -> Vec<(u128, i64, i64)> {
    let pieces = catalog.of(KEY).pieces(lineage);
    pieces.map(|it| (it.segment.id.0, it.offsets.start.0, it.offsets.end.0)).collect()
}

/// The new log start offset of a log with one epoch that ends at 100, at the time 100.
fn start_after(
    catalog: &Catalog,
    retention: Retention,
    local_start: i64,
    untiered_bytes: u64,
) -> i64 {
    let local = Local { start: Offset(local_start), high_watermark: Offset(100), untiered_bytes };
    catalog
        .of(KEY)
        .plan_start(lineage(&history(&[(0, 0)]), 0, 100), local, retention, WallMs(100))
        .0
}

fn removals(catalog: &Catalog, start: i64, tiered_end: i64) -> Vec<u128> {
    catalog.of(KEY).removals(Offset(start), Some(Offset(tiered_end))).map(|it| it.id.0).collect()
}

fn three() -> Vec<Segment> {
    (0..3).map(|n| segment(n as u128 + 1, 10 * n..10 * n + 10, &[(0, 10 * n)])).collect()
}

#[test]
fn late_repeated_and_impossible_records_change_nothing_15632() {
    let one = segment(1, 0..10, &[(0, 0)]);
    let mut catalog = Catalog::default();
    let state = |catalog: &Catalog| catalog.of(KEY).state_of(one.id);
    update(&mut catalog, &one, State::CopyFinished);
    assert_eq!(state(&catalog), None, "an update without its segment");
    start(&mut catalog, &one);
    update(&mut catalog, &one, State::DeleteFinished);
    assert_eq!(state(&catalog), Some(State::CopyStarted));
    update(&mut catalog, &one, State::DeleteStarted);
    start(&mut catalog, &one);
    update(&mut catalog, &one, State::CopyFinished);
    assert_eq!(
        (state(&catalog), catalog.of(KEY).segments().len()),
        (Some(State::DeleteStarted), 1)
    );
    update(&mut catalog, &one, State::DeleteFinished);
    assert_eq!(catalog.partitions().count(), 0);
}

#[test]
fn only_finished_segments_are_read_or_counted_15802_17062() {
    let mut catalog = finished(&three()[..2]);
    start(&mut catalog, &segment(9, 20..90, &[(0, 20)]));
    let epochs = history(&[(0, 0)]);
    assert_eq!(catalog.of(KEY).find(lineage(&epochs, 0, 100), Offset(20)), None);
    assert_eq!(catalog.of(KEY).tiered_end(lineage(&epochs, 0, 100), Offset(5)), Some(Offset(20)));
    assert_eq!(start_after(&catalog, Retention { ms: -1, bytes: 101 }, 20, 0), 0);
}

#[test]
fn local_segments_with_a_copy_count_once_20732() {
    let (catalog, bytes) = (finished(&three()), |bytes| Retention { ms: -1, bytes });
    assert_eq!(start_after(&catalog, bytes(251), 0, 50), 0);
    assert_eq!(start_after(&catalog, bytes(250), 0, 50), 10);
    assert_eq!(start_after(&Catalog::default(), bytes(0), 0, 350), 0, "nothing is copied yet");
}

#[test]
fn segments_with_several_epochs_and_overlaps_count_once_15479_15168_16890() {
    let catalog = finished(&[
        segment(1, 0..20, &[(0, 0), (1, 5), (2, 10)]),
        segment(2, 5..15, &[(1, 5), (2, 10)]),
        segment(3, 10..30, &[(2, 10)]),
    ]);
    let epochs = history(&[(0, 0), (1, 5), (2, 10)]);
    let log = lineage(&epochs, 0, 40);
    assert_eq!(pieces(&catalog, log), [(1, 0, 20), (3, 20, 30)]);
    assert_eq!(catalog.of(KEY).pieces(log).map(|it| it.size()).sum::<u64>(), 300);
    assert!((0..30).all(|offset| catalog.of(KEY).find(log, Offset(offset)).is_some()));
    let local = Local { start: Offset(30), high_watermark: Offset(40), untiered_bytes: 0 };
    let retention = Retention { ms: -1, bytes: 100 };
    assert_eq!(catalog.of(KEY).plan_start(log, local, retention, WallMs(0)), Offset(20));
    assert_eq!(removals(&catalog, 20, 30), [1, 2], "also the one that is never read (16511)");
}

#[test]
fn records_of_a_lost_election_are_not_read_15241() {
    let catalog = finished(&[segment(1, 0..20, &[(0, 0)]), segment(2, 20..30, &[(1, 20)])]);
    let epochs = history(&[(0, 0), (2, 12)]);
    let log = lineage(&epochs, 0, 40);
    assert_eq!(pieces(&catalog, log), [(1, 0, 12)]);
    assert_eq!(catalog.of(KEY).tiered_end(log, Offset(0)), Some(Offset(12)));
    assert_eq!(catalog.of(KEY).find(log, Offset(12)), None);
    assert!(catalog.of(KEY).deposes(LeaderEpoch(0)) && !catalog.of(KEY).deposes(LeaderEpoch(2)));
}

#[test]
fn epochs_without_records_do_not_matter() {
    let catalog = finished(&[segment(1, 0..20, &[(0, 0), (1, 10), (2, 10), (3, 20)])]);
    assert_eq!(pieces(&catalog, lineage(&history(&[(0, 0), (2, 10)]), 0, 20)), [(1, 0, 20)]);
    assert!(!catalog.of(KEY).deposes(LeaderEpoch(2)));
}

#[test]
fn a_log_without_its_old_epochs_keeps_its_tier() {
    let catalog = finished(&three());
    for epochs in [history(&[]), history(&[(4, 30)]), history(&[(0, 25)])] {
        assert_eq!(pieces(&catalog, lineage(&epochs, 0, 30)).len(), 3, "{epochs:?}");
    }
}

#[test]
fn copying_continues_at_a_gap_in_the_local_log() {
    let [one, _, three] = &three()[..] else { unreachable!() };
    let (catalog, epochs) = (finished(&[one.clone(), three.clone()]), history(&[(0, 0)]));
    assert_eq!(catalog.of(KEY).tiered_end(lineage(&epochs, 0, 100), Offset(5)), Some(Offset(10)));
    assert_eq!(
        start_after(&catalog, Retention { ms: 0, bytes: 0 }, 5, 0),
        10,
        "10 to 20 is only local"
    );
}

#[test]
fn the_start_follows_time_and_never_jumps_to_the_disk_15351() {
    let catalog = finished(&three());
    assert_eq!(start_after(&catalog, KEEP, 30, 0), 0);
    assert_eq!(start_after(&catalog, Retention { ms: 80, bytes: -1 }, 30, 0), 10);
    assert_eq!(start_after(&catalog, Retention { ms: 0, bytes: -1 }, 0, 0), 30);
    let mut catalog = catalog;
    update(&mut catalog, &three()[0], State::DeleteStarted);
    update(&mut catalog, &three()[0], State::DeleteFinished);
    assert_eq!(start_after(&catalog, KEEP, 30, 0), 10, "an old checkpoint");
}

#[test]
fn missing_segments_are_a_gap_and_no_expiry() {
    let gap = |catalog: &Catalog, epochs: &[_]| {
        let gap = catalog.of(KEY).gap(lineage(&history(epochs), 0, 100), Offset(30));
        gap.map(|it| it.start.0..it.end.0)
    };
    let [one, two, three] = &three()[..] else { unreachable!() };
    let mut erased = finished(&[two.clone(), segment(9, 10..20, &[(0, 10)]), three.clone()]);
    update(&mut erased, two, State::DeleteStarted);
    for (catalog, missing) in [
        (Catalog::default(), 0..30),
        (erased, 0..10),
        (finished(&[one.clone(), three.clone()]), 10..20),
    ] {
        assert_eq!(start_after(&catalog, KEEP, 30, 0), 0);
        assert_eq!(gap(&catalog, &[(0, 0)]), Some(missing));
    }
    assert_eq!(
        gap(&Catalog::default(), &[(0, 30)]),
        None,
        "they expired before the topic was tiered"
    );
}

#[test]
fn a_deletion_waits_from_its_record_on() {
    let mut catalog = finished(&three());
    update(&mut catalog, &three()[0], State::DeleteStarted);
    let waited = |now_ms| {
        catalog.of(KEY).segments().filter(|it| it.has_waited(5_000, WallMs(now_ms))).count()
    };
    assert_eq!([5_004, 6_000].map(waited), [0, 1]);
}

#[test]
fn segments_go_only_below_the_start_or_when_they_are_useless_15352_17428() {
    let mut catalog = finished(&three());
    assert_eq!(removals(&catalog, 9, 30), []);
    assert_eq!(removals(&catalog, 10, 30), [1]);
    start(&mut catalog, &segment(8, 15..30, &[(0, 15)]));
    start(&mut catalog, &segment(9, 25..35, &[(0, 25)]));
    update(&mut catalog, &three()[0], State::DeleteStarted);
    assert_eq!(removals(&catalog, -1, 30), [1, 8], "the writer of 9 may still finish it");
}
