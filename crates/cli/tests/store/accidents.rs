//! A store or a log that has lost something, and what the operator does next.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn segments_that_a_claimed_store_lacks_are_copied_again_and_its_topics_are_described_again() {
    let home = tempfile::tempdir().unwrap();
    let rig = Rig::start(&home, &[]).await;
    rig.ok("topics --create --topic t --config remote.storage.enable=true --config internal.segment.bytes=100");
    rig.write("t", "a b c").await;
    rig.until("get-offsets --topic t --time latest-tiered", "t:0:1");
    until("the description", || rig.files("kalda/topics/").len() == 1);
    fs::rename(&rig.store, home.path().join("lost"))
        .and_then(|()| fs::create_dir(&rig.store))
        .unwrap();
    rig.expect("store claim", 0, "may use");
    rig.ok("configs --alter --topic t --add-config local.retention.bytes=1");
    rig.until("get-offsets --topic t --time earliest-local", "t:0:2");
    assert_eq!(rig.read("t"), "0a,1b,2c,");
    until("the new description", || rig.files("kalda/topics/").len() == 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_after_a_snapshot_lists_the_records_that_the_cluster_has_kept() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    rig.broker.stop().await;
    rig.broker.save();
    rig.broker.restart().await;
    rig.write("tiered", "undone undone").await;
    rig.until("get-offsets --topic tiered --time earliest-local", "tiered:0:5");
    rig.broker.crash_to_saved().await;
    rig.expect("store claim", 0, "may use");
    rig.write("tiered", "e f").await;
    rig.until("get-offsets --topic tiered --time earliest-local", "tiered:0:5");
    rig.broker.stop().await;
    fs::remove_dir_all(rig.data().join("__remote_log_metadata-0")).unwrap();
    rig.broker.restart().await;
    rig.until("jobs", "lists no segment");
    rig.ok("store repair");
    assert_eq!(rig.read("tiered"), "0a,1b,2c,3d,4e,5f,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_leaves_the_topics_of_a_longer_prefix_alone() {
    let home = tempfile::tempdir().unwrap();
    let _neighbour = Rig::filled(&home, &[("rsm.config.key.prefix", "prod2")]).await;
    let rig = Rig::start(&home, &[("rsm.config.key.prefix", "prod")]).await;
    rig.expect("store recover", 1, "no such topic");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tiered_log_that_has_started_again_is_a_failed_job() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    rig.broker.stop().await;
    let directory = rig.data().join("tiered-0");
    fs::remove_dir_all(&directory).and_then(|()| fs::create_dir(&directory)).unwrap();
    rig.broker.restart().await;
    rig.until("jobs", "the store has records up to 3");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_topic_loses_records_to_the_total_limit_for_a_conversion() {
    let home = tempfile::tempdir().unwrap();
    let rig = Rig::start(&home, &[("log.retention.total.bytes", "1048576")]).await;
    rig.ok(&format!("topics --create --topic t {DISKLESS}"));
    rig.write("t", &["x".repeat(600_000), "y".repeat(600_000)].join(" ")).await;
    rig.until("diskless list --json", "\"storedSize\":1200");
    rig.expect("diskless convert --topic t", 1, "log.retention.total.bytes");
    rig.expect("configs --describe --topic t", 0, "diskless.enable=true");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_renewal_of_the_former_owner_does_not_undo_a_claim() {
    let home = tempfile::tempdir().unwrap();
    let former = Rig::filled(&home, &[]).await;
    let (path, renewal) = former.files("owner.json").pop_first().unwrap();
    let rig = Rig::start(&home, &[]).await;
    rig.expect("store claim", 0, "may use");
    let late = home.path().join("late");
    fs::write(&late, &renewal).and_then(|()| fs::rename(&late, &path)).unwrap();
    former.expect("store status", 1, "neither writes nor deletes");
    rig.expect("store status", 0, "may use");
    assert_ne!(fs::read(&path).unwrap(), renewal, "earlier releases read only this object");
    former.expect("store claim", 0, "may use");
    rig.expect("store status", 1, "neither writes nor deletes");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_is_incomplete_while_a_segment_from_before_the_recovery_is_unknown() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    rig.lose_disk().await;
    // The recovery leaves out a segment without its manifest, as after an interrupted upload.
    let (manifest, _) = rig.files(".rsm-manifest").pop_last().unwrap();
    fs::remove_file(&manifest).unwrap();
    rig.ok("store recover --topic tiered");
    rig.expect(
        "topic erase tiered --key anna",
        4,
        "objects of partition 0 that this cluster does not know",
    );
    let left = rig.files(manifest.file_stem().unwrap().to_str().unwrap());
    left.keys().for_each(|path| fs::remove_file(path).unwrap());
    rig.expect("topic erase tiered --key anna", 0, "Complete:");
}
