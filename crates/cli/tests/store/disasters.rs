//! What comes back from the store and a backup together, and from the index of a diskless partition.

use kalda_client::Producer;

use super::*;

impl Rig {
    /// Makes a backup, and returns the command that restores it.
    pub(super) fn back_up(&self) -> String {
        let url = format!("file://{}", self.store.with_file_name("backups").display());
        self.ok(&format!("backup --to {url}"));
        format!("restore --from {url}")
    }

    /// A producer with one record in an open transaction.
    async fn transaction(&self, topic: &str, value: &str) -> Producer {
        let client = self.broker.client().set("transactional.id", value);
        let producer = client.build().unwrap().producer().unwrap();
        producer.init_transactions().await.unwrap();
        producer.begin_transaction().unwrap();
        producer.send(Record::to(topic).value(value.to_owned())).await.unwrap().await.unwrap();
        producer
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_takes_the_best_of_store_and_backup() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    // The record is in the tier, and its marker only in the backup.
    rig.transaction("tiered", "e").await.commit_transaction().await.unwrap();
    rig.until("get-offsets --topic tiered --time earliest-local", "tiered:0:5");
    rig.ok("topics --create --topic late");
    rig.write("late", "disk").await;
    rig.ok("configs --alter --topic late --add-config diskless.enable=true");
    rig.write("late", "x x x x x").await;
    rig.until_indexed("to", 6);
    until("the descriptions", || rig.files("kalda/topics/").len() == 3);
    rig.ok("configs --alter --entity-type brokers --entity-default --add-config message.max.bytes=77777");
    let restore = rig.back_up();
    rig.write("diskless", "newer").await;
    let read = |rig: &Rig| ["tiered", "diskless", "late"].map(|it| rig.read(it));
    let before = read(&rig);
    rig.lose_disk().await;
    rig.expect("store recover --topic late --dry-run", 4, "Would recover");
    rig.expect("store recover --topic tiered --dry-run", 4, "may lack its part of a transaction");
    rig.expect(&format!("{restore} --dry-run"), 1, "kalda restore --recover");
    rig.expect(&format!("{restore} --recover --dry-run"), 0, "late-0 comes from the backup");
    // The first attempt ends when it has created the topics.
    let packs = fs::read_dir(home.path().join("backups/records/0000000001")).unwrap();
    let pack =
        packs.flatten().map(|it| it.path()).max_by_key(|it| it.metadata().unwrap().len()).unwrap();
    let intact = fs::read(&pack).unwrap();
    fs::write(&pack, vec![0; intact.len()]).unwrap();
    rig.expect(&format!("{restore} --recover"), 1, "damaged");
    rig.expect("jobs", 0, "producers wait");
    for line in ["topic copy late --to-topic half", "topic shrink late --partitions 1"] {
        rig.expect(line, 1, "its restore has not ended");
    }
    fs::write(&pack, intact).unwrap();
    rig.expect(&format!("{restore} --recover"), 0, "all brokers: message.max.bytes=77777");
    assert_eq!(read(&rig), before);

    // The store now has two objects for some offsets.
    rig.write("late", "y").await;
    rig.until_indexed("to", 7);
    rig.lose_disk().await;
    rig.ok("store recover --topic late");
    assert_eq!(rig.read("late"), format!("{}6y,", before[2]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_names_a_recovered_partition_whose_offsets_a_producer_has_taken() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    let restore = rig.back_up();
    rig.lose_disk().await;
    rig.ok("store recover");
    rig.write("tiered", "x").await;
    for options in [" --dry-run", ""] {
        rig.expect(
            &format!("{restore} --exclude tiered,diskless{options}"),
            4,
            "Incomplete: tiered-0 (it ends at offset 4",
        );
    }
    assert_eq!(rig.read("tiered"), "0a,1b,2c,3x,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diskless_topic_comes_back_with_its_markers_its_append_times_and_its_start() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::start(&home, &[]).await;
    rig.ok(&format!(
        "topics --create --topic t {DISKLESS} --config message.timestamp.type=LogAppendTime"
    ));
    run(&rig.broker, "produce -t t -X linger.ms=1000", "deleted\nkept\n").unwrap();
    let (good, bad) = (rig.transaction("t", "good").await, rig.transaction("t", "bad").await);
    good.commit_transaction().await.unwrap();
    bad.abort_transaction().await.unwrap();
    rig.until_indexed("to", 6);
    let admin = rig.broker.client().build().unwrap().admin();
    admin.delete_records(&TopicPartition::new("t", 0), 1).await.unwrap();
    rig.until_indexed("log_start", 1);
    let times = rig.ok("consume -t t -e -f %T,");
    rig.lose_disk().await;
    rig.expect("store recover", 0, "Recovered 1 topic");
    assert_eq!(rig.ok("consume -t t -e -f %T,"), times);
    rig.write("t", "new").await;
    assert_eq!(rig.read("t"), "1kept,2good,6new,");
}

#[tokio::test(flavor = "multi_thread")]
async fn diskless_records_that_were_given_up_with_a_snapshot_stay_out() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    rig.broker.stop().await;
    rig.broker.save();
    rig.broker.restart().await;
    rig.write("diskless", "undone undone").await;
    rig.until_indexed("to", 6);
    rig.broker.crash_to_saved().await;
    rig.expect("store claim", 0, "may use");
    until("the end of the old index", || rig.files("/0/1-").is_empty());
    rig.lose_disk().await;
    rig.expect("store recover --topic diskless", 0, "Recovered 1 topic");
    assert_eq!(rig.read("diskless"), "0a,1b,2c,3d,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diskless_partition_without_its_directory_continues() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    rig.broker.stop().await;
    fs::remove_dir_all(rig.data().join("diskless-0")).unwrap();
    rig.broker.restart().await;
    rig.write("diskless", "e").await;
    assert_eq!(rig.read("diskless"), "0a,1b,2c,3d,4e,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_the_store_does_not_describe_gets_the_settings_of_the_backup() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    rig.ok("topic alter tiered -c retention.ms=30d -c max.message.bytes=5000");
    let restore = rig.back_up();
    rig.lose_disk().await;
    rig.files("kalda/topics/").keys().for_each(|path| fs::remove_file(path).unwrap());
    rig.ok(&format!("{restore} --recover --topic tiered"));
    assert_eq!(rig.read("tiered"), "0a,1b,2c,3d,");
    for setting in ["retention.ms=2592000000", "max.message.bytes=5000"] {
        rig.expect("configs --describe --topic tiered", 0, &format!("  {setting} "));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_first_segment_comes_from_the_backup_or_keeps_it() {
    for is_newer in [false, true] {
        let home = tempfile::tempdir().unwrap();
        let mut rig = Rig::filled(&home, &[]).await;
        let restore = rig.back_up();
        if is_newer {
            rig.write("tiered", "e f").await;
            rig.until("get-offsets --topic tiered --time earliest-local", "tiered:0:5");
        }
        rig.lose_disk().await;
        rig.files("/00000000000000000000-").keys().for_each(|it| fs::remove_file(it).unwrap());
        if is_newer {
            rig.expect(&format!("{restore} --recover"), 4, "lacks its records below offset 1");
            rig.ok(&restore.replace("restore --from", "backup take-over --to"));
            rig.expect(
                &restore.replace("restore --from", "backup --keep 1 --to"),
                0,
                "Backup 1 stays",
            );
        } else {
            rig.ok(&format!("{restore} --recover"));
            assert_eq!(rig.read("tiered"), "0a,1b,2c,3d,");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_start_within_a_saved_batch_loses_no_record_silently() {
    for is_one_command in [true, false] {
        let home = tempfile::tempdir().unwrap();
        let mut rig = Rig::filled(&home, &[]).await;
        run(&rig.broker, "produce -t tiered -X linger.ms=1000", "deleted\nkept\n").unwrap();
        let restore = rig.back_up();
        let admin = rig.broker.client().build().unwrap().admin();
        admin.delete_records(&TopicPartition::new("tiered", 0), 5).await.unwrap();
        until("the start in the store", || rig.files("kalda/").values().any(|it| it == b"5"));
        rig.lose_disk().await;
        if is_one_command {
            rig.ok(&format!("{restore} --recover"));
            assert_eq!(rig.read("tiered"), "5kept,");
        } else {
            rig.ok("store recover");
            rig.expect(&restore, 4, "lacks the records below offset 6");
        }
    }
}
