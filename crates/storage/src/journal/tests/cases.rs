//! Single cases: what the journal saves, when it has files, and what a start does with odd ones.

use proptest::prelude::*;

use super::super::contents::Contents;
use super::super::format::{self, BLOCK, GROUP_HEAD};
use super::*;
use crate::fault_disk::Faults;

fn rig(count: usize) -> Rig {
    Rig::new(count, LogConfig::default())
}

/// One log, of whose `1 + count` batches only the first is in a synced file. Each other one has its group.
fn with_groups(count: usize) -> Rig {
    let mut rig = rig(1);
    for _ in 0..count {
        rig.append(0, 100);
        rig.steps.run_all();
    }
    rig
}

fn names(disk: &FaultDisk, part: &str) -> usize {
    disk.list(DIR.as_ref()).unwrap().iter().filter(|it| it.name.contains(part)).count()
}

#[test]
fn small_appends_to_many_logs_need_one_sync() {
    let mut rig = rig(40);
    (0..40).for_each(|index| rig.append(index, 10));
    // The sync after the next one would fail.
    rig.disk.set_faults(Faults { sync: Some(1), ..Faults::default() });
    rig.steps.run_all();
    let promises = snapshot(&rig.promises());
    assert!(promises.iter().all(|it| it.durable == 2));
    assert_eq!(check_start(&rig.disk.after(Cut::Forget), &promises), 40);
}

#[test]
fn a_damaged_batch_of_a_replica_is_repaired_from_the_journal() {
    let disk = with_groups(3).disk.after(Cut::Kill);
    let path = dir(0).join("00000000000000000000.log");
    let whole = disk.read(&path).unwrap();
    disk.damage(&path, 200, |byte| byte ^ 1);
    let (_journal, found) = Journal::open(parts(&disk)).unwrap();
    let replay =
        Replay { found: &found, topic_id: Some(TOPIC), partition: 0, copies: Copies::OfAll };
    let (disk, options) = (Arc::new(disk) as Arc<dyn Disk>, crate::log::tests::after_crash(0));
    let (_, report) =
        Log::open_and_replay(&disk, &dir(0), Arc::default(), options, replay).unwrap();
    assert!(report.quarantined.is_empty() && report.damaged.is_empty(), "{report:?}");
    assert_eq!(disk.read(&path).unwrap(), whole);
}

#[test]
fn a_large_append_is_not_written_twice() {
    let mut rig = rig(1);
    rig.append(0, 32 << 10);
    rig.steps.run_all();
    let promises = snapshot(&rig.promises());
    assert_eq!((promises[0].durable, check_start(&rig.disk.after(Cut::Forget), &promises)), (2, 0));
}

#[test]
fn the_route_depends_on_what_the_directory_has_flushed_lately() {
    use crate::flusher::Route::{Journal, Round};
    // The number of logs, the size of their batches so far and of the next one, and its route.
    for (logs, usual, next, route) in [
        (1, 60_000, 60_000, Journal),
        (1, 60_000, 300_000, Round),
        (1, 200_000, 60_000, Round),
        (4, 60_000, 60_000, Round),
        (4, 60_000, 16_000, Round),
        (12, 16_000, 16_000, Journal),
        (12, 16_000, 100_000, Round),
    ] {
        let mut rig = rig(logs);
        for _ in 0..10 {
            (0..logs).for_each(|index| rig.append(index, usual));
            rig.steps.run_all();
        }
        rig.append(0, next);
        assert_eq!(rig.partitions[0].log().0.route(), route, "{logs} logs, {usual}, {next}");
        assert!(usual < 32_000 || rig.journal.size_bytes() <= BYTES_MAX);
    }
}

#[test]
fn the_recovery_point_waits_for_the_checkpoint_and_an_idle_journal_goes() {
    for count in [1, 40] {
        let mut rig = rig(count);
        (0..count).for_each(|index| rig.append(index, 10));
        rig.steps.run_all();
        let points = |rig: &Rig| {
            BTreeSet::from_iter(rig.partitions.iter().map(|it| it.log().0.recovery_point().0))
        };
        assert_eq!(points(&rig), [1].into());
        rig.clock.advance(30_000);
        rig.steps.run_all();
        assert_eq!((points(&rig), rig.journal_files() > 0), ([2].into(), true));
        assert_eq!(check_start(&rig.disk.after(Cut::Forget), &snapshot(&rig.promises())), 0);
        rig.clock.advance(30_000);
        rig.steps.run_all();
        assert_eq!(rig.journal_files(), 0);
    }
}

#[test]
fn the_files_stay_within_their_limit_under_a_steady_load() {
    let mut rig = rig(2);
    for round in 0..300 {
        rig.append(round % 2, 500);
        rig.steps.run_all();
        assert!(rig.journal.size_bytes() <= BYTES_MAX && rig.journal.is_open(), "{round}");
    }
    assert!(check_start(&rig.disk.after(Cut::Forget), &snapshot(&rig.promises())) > 0);
}

#[test]
fn a_journal_gives_its_space_back_before_the_disk_is_short() {
    let mut rig = with_groups(2);
    rig.journal.on_space(1_000_000 + BYTES_MAX, 1_000_000);
    rig.append(0, 10);
    rig.want_journal();
    let promises = snapshot(&rig.promises());
    assert_eq!((rig.journal_files(), promises[0].durable), (0, 4));
    check_start(&rig.disk.after(Cut::Forget), &promises);
}

#[test]
fn a_group_that_finds_no_space_goes_the_direct_way() {
    let mut rig = with_groups(1);
    rig.append(0, 10);
    rig.disk.set_faults(Faults { short: Some(0), ..Faults::default() });
    rig.steps.run_all();
    let promises = snapshot(&rig.promises());
    assert_eq!((rig.journal_files(), promises[0].durable), (0, 3));
    check_start(&rig.disk.after(Cut::Forget), &promises);
}

#[test]
fn after_a_failed_sync_the_journal_keeps_its_files() {
    let rig = with_groups(2);
    rig.disk.set_faults(Faults { sync: Some(0), ..Faults::default() });
    rig.clock.advance(30_000);
    rig.steps.run_all();
    rig.disk.set_faults(Faults::default());
    rig.flusher.finish();
    assert!(!rig.journal.is_removed());
    assert_eq!(check_start(&rig.disk.after(Cut::Forget), &snapshot(&rig.promises())), 1);
}

#[test]
fn a_kill_right_after_a_truncation_reports_no_loss() {
    let mut rig = with_groups(1);
    for len in [40_000, 10] {
        rig.append(0, len);
        rig.steps.run_all();
    }
    rig.truncate(0, 2);
    check_start(&rig.disk.after(Cut::Kill), &snapshot(&rig.promises()));
}

#[test]
fn a_roll_syncs_what_the_journal_has_taken_before_a_topic_was_relaxed() {
    let mut rig = rig(1);
    rig.append(0, 10);
    let partition = Arc::clone(&rig.partitions[0]);
    let Taken::Copied(done) = partition.take_for_journal(&rig.journal) else { panic!() };
    let relaxed = LogConfig { is_relaxed: true, segment_bytes: 100, ..LogConfig::default() };
    partition.log().0.set_config(Arc::new(relaxed));
    rig.append(0, 10);
    rig.journal.commit().unwrap();
    partition.on_flushed(done);
    let (batches, _) = open(&rig.disk.after(Cut::Forget), &Found::default(), 0);
    assert_eq!(batches, [1, 2], "a checkpoint syncs only the active segment");
}

#[test]
fn a_purge_leaves_no_byte_of_earlier_records() {
    let mut rig = with_groups(3);
    assert!(!rig.journal.purge(key(0), Offset(1)), "the first batch never was in it");
    assert!(rig.journal.purge(key(0), Offset(2)));
    rig.steps.run_all();
    assert_eq!(names(&rig.disk.after(Cut::Forget), "journal"), 0);
    rig.want_journal();
    rig.append(0, 10);
    rig.steps.run_all();
    assert!(!rig.journal.purge(key(0), Offset(4)));
    rig.truncate(0, 4);
    assert!(rig.journal.purge(key(0), Offset(4)), "a truncated batch may have been a copy");
}

#[test]
fn a_damaged_group_before_an_intact_one_is_reported_and_the_files_are_kept() {
    let rig = with_groups(3);
    let disk = rig.disk.after(Cut::Forget);
    disk.damage(&rig.journal.path(1), BLOCK + GROUP_HEAD + 100, |byte| byte ^ 1);
    let (journal, found) = Journal::open(parts(&disk)).unwrap();
    assert!(found.damage().is_some());
    let (batches, report) = open(&disk, &found, 0);
    assert_eq!((batches, report.missing), (vec![1, 2], Some((Offset(2), Offset(4)))));
    journal.remove_files().unwrap();
    let [kept] = journal.set_aside(TOPIC).unwrap().try_into().unwrap();
    assert_eq!((kept.paths.len(), kept.topics, kept.has_unknown_bytes), (3, [TOPIC].into(), true));
}

#[test]
fn an_intact_journal_that_was_kept_names_its_topics() {
    let disk = with_groups(3).disk.after(Cut::Forget);
    let (journal, _) = Journal::open(parts(&disk)).unwrap();
    journal.keep_old_files();
    journal.remove_files().unwrap();
    let [kept] = journal.set_aside(Uuid(u128::MAX / 3)).unwrap().try_into().unwrap();
    assert_eq!((kept.topics, kept.has_unknown_bytes), ([TOPIC].into(), false));
}

#[test]
fn batches_do_not_continue_what_another_program_has_written() {
    let rig = with_groups(3);
    for epoch in [0, 1] {
        let disk = rig.disk.after(Cut::Forget);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let options = crate::log::tests::after_crash(0);
        let (mut log, _) = Log::open(&shared, &dir(0), Arc::default(), options).unwrap();
        let batch = ValidBatch::own(crate::log::tests::batch(1, 10, 77)).unwrap();
        log.append_as_leader(batch, LeaderEpoch(epoch), WallMs(0)).unwrap();
        let (_, found) = Journal::open(parts(&disk)).unwrap();
        let (batches, report) = open(&disk, &found, 0);
        assert_eq!((batches, report.missing), (vec![1, 77], Some((Offset(2), Offset(4)))));
    }
}

#[test]
fn files_that_an_operator_has_removed_or_cut_short_are_damage() {
    let rig = with_groups(1);
    let (first, all) = (rig.journal.path(0), rig.journal.list_files().unwrap());
    let changes: [&dyn Fn(&FaultDisk); 4] = [
        &|disk| all.iter().for_each(|it| disk.remove_file(&rig.journal.path(*it)).unwrap()),
        &|disk| disk.remove_file(&first).unwrap(),
        &|disk| disk.replace(&first, &format::header(1)).unwrap(),
        &|disk| disk.replace(&first, &[0; 4 * BLOCK]).unwrap(),
    ];
    for change in changes {
        let disk = rig.disk.after(Cut::Forget);
        change(&disk);
        let (journal, found) = Journal::open(parts(&disk)).unwrap();
        assert!(found.damage().unwrap().contains("removed or cut short") && !journal.is_removed());
        journal.remove_files().unwrap();
        assert_eq!(Journal::open(parts(&disk)).unwrap().1.damage(), None, "it is reported once");
    }
}

#[test]
fn old_records_leave_the_files_under_a_light_load() {
    let mut rig = rig(1);
    for _ in 0..40 {
        rig.append(0, 3_000);
        rig.steps.run_all();
    }
    let has_old = |rig: &Rig| {
        let file = |number| rig.disk.read(&rig.journal.path(number)).unwrap();
        let mut files = rig.journal.list_files().unwrap().into_iter().map(file);
        files.any(|it| it.windows(100).any(|it| it == [b'x'; 100]))
    };
    assert!(has_old(&rig));
    for _ in 0..25 {
        rig.append(0, 10);
        rig.steps.run_all();
        rig.clock.advance(30_000);
        rig.steps.run_all();
    }
    assert!(rig.journal.is_open() && !has_old(&rig));
}

#[test]
fn a_directory_has_a_journal_until_its_files_are_removed_or_renamed() {
    let disk = with_groups(1).disk.after(Cut::Forget);
    assert!(is_in(&disk, DIR.as_ref()).unwrap());
    let (journal, _) = Journal::open(parts(&disk)).unwrap();
    journal.keep_old_files();
    journal.remove_files().unwrap();
    disk.create_dir_all(&journal.path(0)).unwrap();
    assert!(!is_in(&disk, DIR.as_ref()).unwrap(), "that is a topic named kalda-journal");
    assert_eq!(names(&disk, ".quarantine"), 1);
}

#[test]
fn only_the_last_group_can_be_torn() {
    for (broken, is_damage) in
        [(&[3][..], false), (&[2, 3], true), (&[0], true), (&[0, 1, 2, 3], true)]
    {
        let mut file = format::header(5);
        for sequence in 0..4 {
            let mut group = vec![0; GROUP_HEAD];
            format::push_cut(&mut group, key(0), 7);
            format::seal(&mut group, 5, sequence);
            group[GROUP_HEAD + 3] ^= u8::from(broken.contains(&sequence));
            file.extend(group);
        }
        let contents = Contents::read([Ok::<_, ()>(file)]).unwrap();
        assert_eq!(contents.damage().is_some(), is_damage, "{broken:?}");
    }
}

#[test]
fn records_whose_offsets_another_program_has_used_are_found() {
    for (cut, expected) in [(Cut::Forget, Some(Offset(1)..Offset(4))), (Cut::Kill, None)] {
        let disk = with_groups(3).disk.after(cut);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let options = crate::log::tests::after_crash(0);
        let (mut log, _) = Log::open(&shared, &dir(0), Arc::default(), options).unwrap();
        let batch = ValidBatch::own(crate::log::tests::batch(9, 10, 77)).unwrap();
        log.append_as_leader(batch, LeaderEpoch(1), WallMs(0)).unwrap();
        let (_, found) = Journal::open(parts(&disk)).unwrap();
        assert_eq!(log.displaced(&found, key(0)).unwrap(), expected);
    }
}

#[test]
fn a_file_system_in_memory_gets_no_journal() {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let real = JournalParts {
        disk: Arc::new(kalda_env::FsDisk),
        dir: dir.path().into(),
        ..parts(&rig(1).disk)
    };
    let (journal, _) = Journal::open(real).unwrap();
    journal.on_space(u64::MAX, 0);
    (0..100).for_each(|_| journal.on_missed(MonotonicMs(0)));
    assert_eq!(journal.next_chore(MonotonicMs(0)), Chore::Rest(MonotonicMs::NEVER));
}

#[test]
fn a_replay_leaves_the_last_space_to_the_metadata() {
    let disk = with_groups(3).disk.after(Cut::Forget);
    let (_, found) = Journal::open(parts(&disk)).unwrap();
    disk.set_faults(Faults { usable: Some(4 << 20), ..Faults::default() });
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let replay =
        Replay { copies: Copies::None, found: &found, topic_id: Some(TOPIC), partition: 0 };
    let options = crate::log::tests::after_crash(0);
    let refused =
        Log::open_and_replay(&shared, &dir(0), Arc::default(), options, replay).unwrap_err();
    assert_eq!(refused.shortage(), Some(kalda_env::Shortage::Space));
    disk.set_faults(Faults::default());
    assert_eq!(open(&disk, &found, 0).0.len(), 4);
}

#[test]
fn the_files_wait_for_a_log_that_could_not_be_opened() {
    let disk = with_groups(1).disk.after(Cut::Forget);
    let (journal, _) = Journal::open(parts(&disk)).unwrap();
    let chore = || journal.next_chore(MonotonicMs(0));
    assert_eq!(chore(), Chore::Rest(MonotonicMs::NEVER), "the logs are not open yet");
    journal.on_unopened(key(0));
    journal.on_loaded();
    assert_eq!(chore(), Chore::Rest(MonotonicMs::NEVER));
    journal.forget(key(0)).unwrap();
    assert_eq!(chore(), Chore::Remove);
    assert!(Journal::open(parts(&disk.after(Cut::Forget))).unwrap().1.is_empty());
}

#[test]
fn torn_batches_that_the_journal_restores_leave_no_copy() {
    let rig = with_groups(12);
    let mut torn = 0;
    for seed in 0..20 {
        let disk = rig.disk.after(Cut::TearBlocks(seed));
        let (batches, report) = open(&disk, &Journal::open(parts(&disk)).unwrap().1, 0);
        assert_eq!(batches.len(), 13);
        torn +=
            report.torn.map_or(0, |torn| if torn.kept.is_none() { 1 } else { panic!("{torn:?}") });
    }
    assert!(torn > 10);
}

#[test]
fn a_file_of_a_later_release_stops_the_start() {
    let rig = with_groups(1);
    let mut header = format::header(1);
    header[11] = 2;
    let crc = kalda_records::crc32c(&header[..20]);
    header[20..24].copy_from_slice(&crc.to_be_bytes());
    rig.disk.replace(&rig.journal.path(0), &header).unwrap();
    let refused = Journal::open(parts(&rig.disk)).unwrap_err();
    assert!(refused.to_string().contains("a later release"), "{refused}");
}

#[test]
fn a_piece_with_any_offsets_leaves_the_log_as_it_is() {
    for (after, end) in [(i64::MIN, 5), (-1, i64::MAX), (i64::MAX, i64::MAX)] {
        let (rig, mut group) = (rig(1), vec![0; GROUP_HEAD]);
        let piece = Piece { key: key(1), after, after_epoch: None, end, position: 0, len: 0 };
        format::push_records(&mut group, &piece);
        format::seal(&mut group, 5, 0);
        rig.disk.replace(&rig.journal.path(0), &[format::header(5), group].concat()).unwrap();
        rig.create(1, Arc::default());
        let (batches, report) = open(&rig.disk, &Journal::open(parts(&rig.disk)).unwrap().1, 1);
        assert_eq!((batches, report.missing), (vec![], Some((Offset(0), Offset(end)))));
    }
}

proptest! {
    /// The checksum is right, so the entries are read.
    #[test]
    fn any_group_is_read_without_a_panic(
        entries in prop::collection::vec(prop_oneof![Just(0_u8), Just(1), Just(2), any::<u8>()], 0..200),
        sequence: u64,
    ) {
        let mut group = [&[0; GROUP_HEAD][..], &entries].concat();
        format::seal(&mut group, 5, sequence);
        let file = [format::header(5), group].concat();
        let contents = Contents::read([Ok::<_, ()>(file.clone())]).unwrap();
        prop_assert!(contents.logs.values().flatten().all(|it| it.bytes.end <= file.len()));
    }
}
