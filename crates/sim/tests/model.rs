//! Plays scripts with all features against the promises.
//!
//! `KALDA_SIM_SEEDS` seeds run from `KALDA_SIM_FIRST_SEED` on, and each script that fails is reduced and printed.
//! `KALDA_SIM_SEED` or `KALDA_SIM_SCRIPT=FILE` plays one script with its events, and `KALDA_SIM_LOG=info` adds the
//! logs of the nodes.

use std::path::Path;

use kalda_env::seeded::affordable;
use kalda_sim::model::{Coverage, Script, play, play_without, reduce};

use crate::{log_nodes, number};

/// What every test run plays.
const SEEDS: std::ops::Range<u64> = 1001..1001 + affordable(4) as u64;

fn read(path: &Path) -> Script {
    std::fs::read_to_string(path).unwrap().parse().unwrap()
}

#[test]
fn seeds_keep_all_promises() {
    log_nodes();
    let file = std::env::var_os("KALDA_SIM_SCRIPT").map(|path| read(path.as_ref()));
    if let Some(script) = file.or(number("KALDA_SIM_SEED").map(Script::of)) {
        return drop(play(&script, true).unwrap_or_else(|violation| panic!("{violation}")));
    }
    let first = number("KALDA_SIM_FIRST_SEED").unwrap_or(0);
    let seeds = number("KALDA_SIM_SEEDS").map_or(SEEDS, |count| first..first + count);
    let (mut sum, mut failed) = (Coverage::default(), Vec::new());
    for seed in seeds {
        let script = Script::of(seed);
        match play(&script, false) {
            Ok(coverage) => {
                println!(
                    "seed {seed}: {:.0?} simulated, lacks {}",
                    coverage.elapsed,
                    coverage.missing_verbs().join(" ")
                );
                sum.add(&coverage);
            }
            Err(violation) => {
                println!("seed {seed} FAILS with {violation}");
                if number("KALDA_SIM_REDUCES") != Some(0) {
                    let (script, violation) = reduce(&script, &violation);
                    println!("# {violation}\n{script}");
                }
                failed.push(seed);
            }
        }
    }
    println!(
        "done and refused: {:?}\npairs that have not met: {:?}",
        sum.verbs,
        sum.missing_pairs()
    );
    assert_eq!(failed, [0; 0], "these seeds fail");
}

/// A verb that is always skipped or refused would test nothing.
#[test]
#[cfg_attr(debug_assertions, ignore = "takes long without optimisation")]
fn each_verb_succeeds() {
    let mut sum = Coverage::default();
    for text in [
        include_str!("scripts/verbs_of_topics.txt"),
        include_str!("scripts/verbs_of_copies.txt"),
        include_str!("scripts/verbs_of_nodes.txt"),
    ] {
        sum.add(
            &play(&text.parse().unwrap(), false).unwrap_or_else(|violation| panic!("{violation}")),
        );
    }
    assert_eq!(sum.missing_verbs(), [""; 0]);
}

/// The first line of each script says which fault it would find.
macro_rules! scripts {
    (ignored = $ignored:tt; $($name:ident)*) => {$(
        #[test]
        #[cfg_attr($ignored, ignore = "takes long without optimisation")]
        fn $name() {
            let script = include_str!(concat!("scripts/", stringify!($name), ".txt")).parse().unwrap();
            play(&script, false).unwrap_or_else(|violation| panic!("{violation}"));
        }
    )*};
}

scripts! {
    ignored = false;
    a_deleted_topic_comes_back_whole
    a_pause_from_a_wrong_clock_holds_up_no_record
    a_refused_batch_is_not_overtaken
    a_table_has_the_latest_row_of_each_key
    copies_keep_groups_and_leave_out_aborted_records
    deleted_records_stay_deleted_after_a_blackout
}

scripts! {
    ignored = debug_assertions;
    a_backup_notices_a_missed_tombstone_after_the_clock_was_set_back
    a_backup_stays_when_a_later_topic_of_the_name_is_shrunk
    a_broker_with_old_metadata_compacts_no_newer_record
    a_change_of_the_voters_needs_a_live_majority
    a_deletion_waits_for_a_stopped_replica_that_can_be_elected
    a_disk_from_before_a_conversion_is_copied_again
    a_follower_learns_the_high_watermark_again_in_a_new_epoch
    a_former_leader_saves_a_deletion_before_it_confirms_it
    a_full_disk_refuses_a_deletion_that_it_cannot_keep
    a_mirror_copies_a_topic_again_that_was_deleted_in_the_target
    a_mirror_follows_a_recovered_source
    a_mirror_passes_a_new_leader_epoch_at_the_start_of_a_segment
    a_new_topic_lists_no_offsets_of_a_deleted_one
    a_power_cut_reopens_no_tiered_transaction
    a_reader_starts_a_partition_again_that_a_shrink_had_removed
    a_recovery_waits_for_the_task_of_an_interrupted_one
    a_refilled_segment_keeps_a_tiered_transaction_aborted
    a_replica_on_a_new_disk_saves_the_start_of_its_leader
    a_replica_with_a_missing_file_serves_everything
    a_restore_gives_recovered_topics_their_groups
    a_restore_to_a_time_distrusts_the_clock_of_a_shrink
    a_restore_to_a_time_follows_a_prune
    a_restore_to_a_time_reports_a_log_start_within_a_batch
    a_restore_to_a_time_reports_a_shrink_of_a_later_topic
    a_restore_to_a_time_reports_a_shrunk_topic_of_unknown_age
    a_second_recovery_keeps_the_records_of_a_converted_topic
    a_share_commit_reports_dropped_acknowledgements
    a_share_group_on_a_view_skips_nothing_after_a_restore
    a_shrink_reports_the_repeats_of_a_group_that_stops_after_the_plan
    a_switch_that_fails_keeps_the_fence_of_one_that_succeeds
    a_tiered_transaction_stays_aborted_after_two_crashes
    a_view_shows_no_deleted_record_to_a_group_below_the_start
    an_erasure_does_not_wait_for_a_deleted_diskless_topic
    an_erasure_reaches_an_earlier_topic_in_the_backups
    an_erasure_reaches_the_strays_of_an_abandoned_shrink
    an_erasure_waits_for_the_tiered_segments_of_an_earlier_topic
    whole_replicas_lead_after_an_outage
}

#[test]
fn the_same_script_gives_the_same_run() {
    let script = "seed 1\nnodes 1\ncreate a 2\ndiskless a 0\nwrite a 9 faults=5\nshare a\nbackup\nrestore a 0";
    let [first, second] = [(); 2].map(|()| play(&script.parse().unwrap(), false).unwrap());
    assert_eq!(first, second);
}

#[test]
fn a_table_that_never_begins_is_a_violation() {
    let script = "seed 1\nnodes 1\ncreate a 1\ntable a 0".parse().unwrap();
    let first_version = "kalda/t2_all/metadata/v1.metadata.json";
    let violation = play_without(&script, Some(first_version), false).unwrap_err();
    assert!(violation.text.contains("kalda.t2_all has not begun"), "{violation}");
}
