//! Background writes come in small steps, unless time is short.

use super::*;

fn synced_logs(rig: &Rig) -> usize {
    let is_synced = |log: &Log| log.recovery_point() == log.log_end_offset();
    rig.partitions.iter().filter(|it| is_synced(&it.log().0)).count()
}

#[test]
fn a_checkpoint_syncs_one_log_at_a_time_until_it_must_hurry() {
    let reasons: [fn(&Rig); 2] = [|rig| rig.clock.advance(10_000), |rig| rig.journal.close()];
    for hurry in reasons {
        let (mut rig, rng) = (Rig::new(40, LogConfig::default()), SeededRng::new(1));
        (0..40).for_each(|index| rig.append(index, 10));
        rig.steps.run_all();
        rig.clock.advance(30_000);
        let step = || {
            let before = synced_logs(&rig);
            let after = (0..1_000).map(|_| {
                rig.steps.run_one(&rng);
                synced_logs(&rig)
            });
            after.map(|it| it - before).find(|it| *it > 0)
        };
        assert_eq!([step(), step()], [Some(1); 2]);
        assert_eq!(check_start(&rig.disk.after(Cut::Forget), &snapshot(&rig.promises())), 38);
        hurry(&rig);
        assert_eq!(step(), Some(38));
    }
}

#[test]
fn a_busy_log_does_not_wait_for_a_checkpoint() {
    let mut rig = Rig::with_journal_bytes(2, LogConfig::default(), 16 << 20);
    rig.append(1, 10);
    let mut points = BTreeSet::new();
    for _ in 0..30 {
        rig.append(0, 20_000);
        rig.steps.run_all();
        points.insert(rig.partitions[0].log().0.recovery_point().0);
    }
    assert_eq!(points, [1, 15, 28].into());
    assert_eq!(check_start(&rig.disk.after(Cut::Forget), &snapshot(&rig.promises())), 2);
}

#[test]
fn the_journal_of_few_logs_stays_small() {
    let mut rig = Rig::with_journal_bytes(1, LogConfig::default(), 16 << 20);
    for _ in 0..150 {
        rig.append(0, 20_000);
        rig.clock.advance(100);
        rig.steps.run_all();
    }
    assert!(rig.journal.size_bytes() < 2 << 20, "{}", rig.journal.size_bytes());
    assert_eq!(check_start(&rig.disk.after(Cut::Forget), &snapshot(&rig.promises())), 1);
}

#[test]
fn a_young_journal_takes_a_burst_while_the_keeper_is_behind() {
    let mut rig = Rig::with_journal_bytes(2, LogConfig::default(), 1 << 20);
    let before = rig.journal.size_bytes();
    // No thread runs, so no file is created.
    for round in 0.. {
        rig.append(round % 2, 3_000);
        let partition = &rig.partitions[round % 2];
        let Taken::Copied(done) = partition.take_for_journal(&rig.journal) else { break };
        rig.journal.commit().unwrap();
        partition.on_flushed(done);
    }
    let grown = rig.journal.size_bytes() - before;
    assert!((64 << 10..=128 << 10).contains(&grown), "{grown}");
    let promises = snapshot(&rig.promises());
    for cut in [Cut::Forget, Cut::TearBlocks(1)] {
        assert!(check_start(&rig.disk.after(cut), &promises) > 0);
    }
}
