//! An event loop does not wait for the disk, nor for a lock whose holder does.

use std::cell::RefCell;
use std::pin::pin;
use std::sync::{Arc, Weak};

use kalda_env::Disk as _;
use kalda_env::blocking::Context;
use kalda_model::{BrokerEpoch, LeaderEpoch, MonotonicMs, PartitionEpoch, WallMs};
use kalda_partitions::hosted::{FetchSignals, Pinned, Registered, SwitchWait};
use kalda_partitions::open_files::Closing;
use kalda_protocol::ErrorCode;
use kalda_replication::{Acks, AlterResponse};
use kalda_storage::StorageError;

use crate::replica::{NOW_MS, ONE, Replica, TWO, image, is_ready, led_by};

fn on_event_loop<T>(work: impl FnOnce() -> T) -> T {
    let _context = Context::EventLoop.enter();
    work()
}

/// Runs `work` as an event loop, while the holder of the partition's lock is at the disk.
fn beside_hanging_disk<T>(replica: &Replica, work: impl FnOnce() -> T) -> T {
    replica.hosted.try_log_at_disk(|_| Ok(on_event_loop(work))).unwrap()
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "must not wait for this lock")]
fn an_event_loop_that_could_wait_for_the_lock_fails_its_test() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    on_event_loop(|| leader.hosted.with_state(|_, _| ()));
}

#[test]
fn an_isr_change_continues_when_the_disk_has_responded() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE, TWO]));
    leader.store(b"a");
    leader.hosted.on_tick(&Registered(&image()), MonotonicMs(NOW_MS + 60_000));
    let take = || leader.isr_changes.take(9).pop().unwrap().take_proposal(BrokerEpoch(5));
    assert!(beside_hanging_disk(&leader, take).is_none());
    let number = on_event_loop(take).unwrap().number;
    let response = AlterResponse::Altered {
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(2),
        isr: vec![ONE],
    };
    beside_hanging_disk(&leader, || leader.hosted.on_alter_response(number, response));
    assert_eq!(leader.offsets(), (0, 1, 1));
}

#[test]
fn changes_that_are_left_to_the_holder_keep_their_order() {
    let follower = Replica::new(TWO, &led_by(ONE, 1, &[ONE, TWO]));
    let signals = FetchSignals::new(false, 2);
    beside_hanging_disk(&follower, || {
        assert_eq!(follower.hosted.followed(), Some(ONE));
        assert!(follower.hosted.is_follower_at_disk());
        follower.hosted.set_fetcher(Weak::new());
        (0..2).for_each(|slot| follower.hosted.tell(&signals.watch(slot)));
        signals.end(0);
        follower.hosted.on_tier_read();
    });
    assert_eq!(signals.take_marked(), [1]);
}

#[test]
fn a_request_gives_up_and_a_task_waits_alone() {
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    let mut task = pin!(async { leader.hosted.with_state_async(|_, _| ()).await.unwrap() });
    beside_hanging_disk(&leader, || {
        assert!(!is_ready(&mut task));
        assert_eq!(leader.hosted.try_state(|_, _| ()), Err(ErrorCode::KafkaStorageError));
    });
    assert!(is_ready(task));
}

#[test]
fn leader_and_follower_report_their_size_while_the_disk_hangs() {
    let [leader, follower] = [ONE, TWO].map(|id| Replica::new(id, &led_by(ONE, 1, &[ONE, TWO])));
    for value in [b"a", b"b"] {
        leader.store(value);
        follower.copy_from(&leader).unwrap();
        follower.work();
        let bytes = leader.hosted.with_log(|log, _| log.size_bytes()).unwrap();
        for replica in [&leader, &follower] {
            let size = beside_hanging_disk(replica, || replica.hosted.size());
            assert_eq!(size.map(|it| it.local_bytes), Some(bytes));
            assert_eq!(size, replica.hosted.size());
        }
    }
}

#[test]
fn a_hanging_disk_deposes_no_leader() {
    for (id, led) in [(ONE, Some(LeaderEpoch(3))), (TWO, None)] {
        let replica = Replica::new(id, &led_by(ONE, 3, &[ONE, TWO]));
        assert_eq!(beside_hanging_disk(&replica, || replica.hosted.led_epoch()), led);
        replica.hosted.retire(ErrorCode::NotLeaderOrFollower);
        assert_eq!(replica.hosted.led_epoch(), None);
    }
}

#[test]
fn a_request_awaits_the_switch_to_another_directory_even_if_that_fails() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let _timers = runtime.enter();
    let leader = Replica::new(ONE, &led_by(ONE, 1, &[ONE]));
    let partitions = [Arc::clone(&leader.hosted)];
    let request = RefCell::new(Box::pin(async {
        let _pinned = SwitchWait::default().pin(&partitions).await;
        on_event_loop(|| leader.produce(b"a", Acks::All)).unwrap();
    }));
    let copy = || {
        assert!(Pinned::now(&partitions).is_none());
        assert!(!is_ready(&mut *request.borrow_mut()));
        Err(StorageError::Disk { path: "/other".into(), source: std::io::Error::other("full") })
    };
    let (target, now_ms) = (&leader.directory, WallMs(NOW_MS));
    assert!(
        leader.hosted.switch_directory(target, &leader.disk, now_ms, &copy, &|| Ok(())).is_err()
    );
    assert!(is_ready(request.into_inner()));
    assert_eq!(leader.offsets().2, 1);
}

#[test]
fn a_roll_in_page_cache_mode_needs_neither_the_event_loop_nor_a_sync() {
    let settings = [("log.flush.interval.messages", "1000"), ("log.segment.bytes", "1048576")];
    let leader = Replica::with_settings(ONE, &led_by(ONE, 1, &[ONE]), &settings);
    let produce = || on_event_loop(|| leader.produce(&vec![0; 600_000], Acks::All).unwrap());
    let files = || leader.disk.list("/data/t-0".as_ref()).unwrap().len();
    assert!(produce().is_done());
    let (before, rolled) = (files(), produce());
    assert_eq!((files(), rolled.is_done()), (before, false));
    leader.threads.run_jobs();
    assert!(files() > before && rolled.is_done());
    assert_eq!(leader.hosted.with_state(|log, _| log.flushed_offset().0), Some(0));
}

#[test]
fn without_descriptors_and_syncfs_the_flusher_syncs_the_files_to_close() {
    let settings = [("log.flush.interval.messages", "1000")];
    let leader = Replica::with_settings(ONE, &led_by(ONE, 1, &[ONE]), &settings);
    leader.disk.set_silent();
    leader.store(b"a");
    assert!(!on_event_loop(|| leader.hosted.close_files(Closing::All)));
    leader.work();
    assert!(on_event_loop(|| leader.hosted.close_files(Closing::Synced)));
}
