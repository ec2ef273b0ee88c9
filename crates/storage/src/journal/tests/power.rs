//! Cuts the power before each write, sync, rename and removal of a random run, and of the replays after it.

use std::sync::atomic::AtomicUsize;

use kalda_env::seeded::{Replay, Seeds};

use super::*;

/// How often a log needed the journal, and how often the power was cut in a replay.
#[derive(Debug, Default)]
struct Seen {
    restored: AtomicUsize,
    in_replays: AtomicUsize,
}

#[test]
fn no_power_cut_takes_a_durable_batch_or_returns_a_truncated_one() {
    let seen = Arc::<Seen>::default();
    for seed in Seeds::from_env(6).range {
        let _replay = Replay { seed, command: "cargo test -p kalda-storage no_power_cut" };
        run(seed, &seen);
    }
    let counts = [&seen.restored, &seen.in_replays].map(|it| it.load(Ordering::Relaxed));
    assert!(counts.iter().all(|count| *count > 100), "{seen:?}");
}

#[test]
fn no_power_cut_takes_a_batch_of_a_log_that_is_synced_beside_its_groups() {
    let (rng, cuts, seen) = (SeededRng::new(1), SeededRng::new(2), Arc::<Seen>::default());
    let mut rig = Rig::with_journal_bytes(1, LogConfig::default(), 4 << 20);
    let promises = rig.promises();
    rig.disk.before_each_change(move |disk| cut_power(disk, &snapshot(&promises), &cuts, &seen));
    for _ in 0..50 {
        rig.append(0, 14_000);
        rig.clock.advance(100);
        (0..4 + rng.index(8)).for_each(|_| rig.steps.run_one(&rng));
    }
}

fn run(seed: u64, seen: &Arc<Seen>) {
    let rng = SeededRng::new(seed);
    let segment_bytes = [6_000, 1 << 20][rng.index(2)];
    let config = LogConfig { segment_bytes, index_interval_bytes: 500, ..LogConfig::default() };
    let mut rig = Rig::new(1 + rng.index(3), config);
    let (promises, seen, cuts) = (rig.promises(), Arc::clone(seen), SeededRng::new(!seed));
    rig.disk.before_each_change(move |disk| cut_power(disk, &snapshot(&promises), &cuts, &seen));
    for _ in 0..400 {
        let index = rng.index(rig.partitions.len());
        let len = rig.partitions[index].promises.lock().unwrap().appended.len();
        match rng.index(100) {
            0..30 => rig.append(index, [10, 300, 1_500][rng.index(3)]),
            30..33 if len > 0 => rig.truncate(index, len - 1 - rng.index(len.min(4))),
            33 => rig.clock.advance(30_000),
            34 if rng.percent(40) => create_again(&mut rig, index),
            35 if rng.percent(40) => drop(rig.journal.purge(key(index), Offset(i64::MAX))),
            36 => rig.want_journal(),
            37..45 => rig.mark(index),
            _ => rig.steps.run_one(&rng),
        }
    }
    rig.flusher.finish();
    assert_eq!(rig.journal_files(), 0, "a stop removes the journal");
    check_start(&rig.disk.after(Cut::Forget), &snapshot(&rig.promises()));
}

fn cut_power(disk: &FaultDisk, promises: &[Promises], rng: &SeededRng, seen: &Arc<Seen>) {
    let seed = rng.below(u64::MAX);
    let after = disk.after(
        [Cut::Forget, Cut::TearBlocks(seed), Cut::TearAtByte(seed), Cut::Kill][rng.index(4)],
    );
    if rng.percent(4) {
        let (promises, seen) = (promises.to_vec(), Arc::clone(seen));
        after.before_each_change(move |disk| {
            seen.in_replays.fetch_add(1, Ordering::Relaxed);
            check_start(&disk.after(Cut::Forget), &promises);
        });
    }
    seen.restored.fetch_add(check_start(&after, promises), Ordering::Relaxed);
    // The journal is gone now, so the logs must have synced what they took from it.
    check_start(&after.after(Cut::Forget), promises);
}

/// A replica leaves the broker, and comes back empty.
fn create_again(rig: &mut Rig, index: usize) {
    let promises = Arc::clone(&rig.partitions[index].promises);
    let old = std::mem::take(&mut *promises.lock().unwrap());
    // Its files are renamed at once, which this disk cannot make durable. So no flush may be left for them.
    let partition = Arc::clone(&rig.partitions[index]);
    partition.log().0.on_deleted();
    while partition.log().1 {
        rig.steps.run_all();
    }
    rig.journal.forget(key(index)).unwrap();
    for entry in rig.disk.list(&dir(index)).unwrap() {
        rig.disk.remove_file(&dir(index).join(entry.name)).unwrap();
    }
    rig.disk.sync_dir(&dir(index)).unwrap();
    promises.lock().unwrap().buried = old.appended.iter().map(|it| it.0).collect();
    rig.partitions[index] = rig.create(index, promises);
    rig.mark(index);
}
