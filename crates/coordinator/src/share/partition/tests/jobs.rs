//! Which jobs of a queue lose an attempt, and how an operator counts and cancels them.

use kalda_extensions::calls::queue::{Cancelled, Counts};
use kalda_extensions::state::queue::reason;

use super::queues::Queue;
use super::*;

fn queue(len: i64, key_count: u64) -> Queue {
    let mut queue = Queue::new(len, key_count);
    queue.settings.is_queue = true;
    queue
}

/// The offset and the attempt of each job in a fetch.
fn take(queue: &mut Queue, count: i64) -> Vec<(i64, i16)> {
    queue
        .fetch(count)
        .iter()
        .flat_map(|range| (range.first.0..=range.last.0).map(|offset| (offset, range.deliveries)))
        .collect()
}

fn counts(queue: &Queue, len: i64) -> [i64; 4] {
    let Counts { ready, running, waiting, failed, .. } =
        queue.partition.count(Offset(len), queue.clock().now_ms).0;
    [ready, running, waiting, failed]
}

fn release(queue: &mut Queue, (first, last): (i64, i64), manner: Manner<'_>) {
    let batch = Acknowledgement { first: Offset(first), last: Offset(last), types: &[RELEASE] };
    let now_ms = queue.clock().now_ms;
    queue.partition.acknowledge_in(manner, ANNA, &[batch], &queue.settings, now_ms).unwrap();
    queue.store(true);
}

#[test]
fn jobs_that_a_stopping_worker_returns_lose_no_attempt_and_do_not_wait() {
    let mut queue = queue(10, 0);
    for _ in 0..3 {
        assert_eq!(take(&mut queue, 1), [(0, 1)]);
        release(&mut queue, (0, 0), Manner { is_closing: true, ..Manner::default() });
    }
}

#[test]
fn a_worker_with_receipts_can_give_a_job_back_any_number_of_times() {
    let mut queue = queue(10, 0);
    for _ in 0..20 {
        assert_eq!(take(&mut queue, 1), [(0, 1)]);
        release(
            &mut queue,
            (0, 0),
            Manner { is_closing: true, has_receipts: true, ..Manner::default() },
        );
    }
}

#[test]
fn a_late_acknowledgement_counts_if_no_other_worker_has_asked() {
    let mut queue = queue(10, 0);
    queue.fetch(10);
    queue.now_ms += 3_600_000;
    queue.finish(0, 9, ACCEPT);
    assert_eq!(counts(&queue, 10), [0; 4]);
}

#[test]
fn a_job_that_kills_its_workers_fails_and_takes_no_other_job_with_it() {
    let (mut queue, mut done) = (queue(10, 0), Vec::new());
    for _ in 0..30 {
        queue.now_ms += 60_000;
        let jobs = take(&mut queue, 10);
        if jobs.iter().any(|(offset, _)| *offset == 3) {
            queue.partition.on_session_end(ANNA, &queue.settings);
            queue.store(true);
            continue;
        }
        jobs.iter().for_each(|(offset, _)| queue.finish(*offset, *offset, ACCEPT));
        done.extend(jobs);
    }
    done.sort_unstable();
    assert_eq!(done, [0, 1, 2, 4, 5, 6, 7, 8, 9].map(|offset| (offset, 1)));
    assert_eq!(
        (queue.failed(), queue.partition.outcomes().reason(3)),
        (vec![3], Some(reason::WORKER_LOST))
    );
}

#[test]
fn a_release_can_name_a_delay_and_the_last_one_a_reason() {
    let mut queue = queue(10, 0);
    queue.fetch(10);
    queue.finish(1, 9, ACCEPT);
    for attempt in [2, 3] {
        release(&mut queue, (0, 0), Manner { delay_ms: Some(3_600_000), ..Manner::default() });
        queue.now_ms += 3_599_999;
        assert_eq!(take(&mut queue, 10), []);
        queue.now_ms += 120_000;
        assert_eq!(take(&mut queue, 10), [(0, attempt)]);
    }
    release(&mut queue, (0, 0), Manner { reason: Some("no credit"), ..Manner::default() });
    assert_eq!(
        (queue.failed(), queue.partition.outcomes().reason(0)),
        (vec![0], Some("no credit"))
    );
}

#[test]
fn cancelling_ends_all_but_the_running_jobs_for_good() {
    let mut queue = queue(10, 0);
    queue.fetch(4);
    queue.finish(0, 0, RELEASE);
    queue.finish(1, 1, REJECT);
    queue.finish(2, 2, ACCEPT);
    assert_eq!(counts(&queue, 10), [6, 1, 1, 1]);
    assert_eq!(
        queue.partition.cancel(&[(0, 4), (8, 99)], Offset(10)).0,
        Cancelled { ended: 4, running: 1, refused: 0 }
    );
    queue.store(true);
    queue.change_leader();
    queue.now_ms += 60_000;
    assert_eq!(Vec::from_iter(take(&mut queue, 10).iter().map(|job| job.0)), [3, 5, 6, 7]);
    assert_eq!(queue.failed(), [1]);
}

#[test]
fn jobs_that_the_topic_loses_are_failures_unless_an_operator_has_removed_them() {
    for is_removed in [false, true] {
        let mut queue = queue(20, 2);
        take(&mut queue, 20).iter().for_each(|(offset, _)| queue.finish(*offset, *offset, RELEASE));
        queue.partition.on_log_start(Offset(20), &queue.settings);
        if is_removed {
            queue.partition.on_removed(Offset(20), &queue.settings);
        }
        queue.store(true);
        assert_eq!(counts(&queue, 20), [0, 0, 0, if is_removed { 0 } else { 20 }]);
    }
}
