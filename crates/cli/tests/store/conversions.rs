//! A log can continue below the end of an earlier conversion. A recovery keeps those records, and revives no converted one.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use super::*;

impl Rig {
    /// Converts the four records of `t`, makes it diskless again, and stops the broker.
    async fn convert_and_return(&mut self, is_of_last_release: bool) {
        self.ok("diskless convert --topic t");
        self.ok(
            "configs --alter --topic t --add-config diskless.enable=true,max.message.bytes=77777",
        );
        let is_current = |it: &Vec<u8>| String::from_utf8_lossy(it).contains("77777");
        until("the description", || self.files("kalda/topics/").values().any(is_current));
        self.until_indexed("to", 4);
        // A running leader would write the conversion again.
        self.broker.stop().await;
        if is_of_last_release {
            fs::remove_dir_all(self.store.join("kalda/conversions")).unwrap();
        }
    }

    /// The log has one record again. The next one gets an offset that the conversion has covered.
    async fn write_and_recover(&mut self) {
        self.write("t", "new").await;
        assert_eq!(self.read("t"), "0a,1new,");
        until("the end of the old index", || self.files("/0/1-").is_empty());
        self.lose_disk().await;
        self.expect("store recover", 0, "Recovered 1 topic");
        assert_eq!(self.read("t"), "0a,1new,");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_after_the_tier_survive_a_second_recovery() {
    for is_of_last_release in [false, true] {
        let home = tempfile::tempdir().unwrap();
        let mut rig = Rig::start(&home, &[]).await;
        rig.ok(&format!("topics --create --topic t {TIERED} {DISKLESS}"));
        rig.write("t", "a b").await;
        rig.until("get-offsets --topic t --time earliest-local", "t:0:1");
        rig.ok("configs --alter --topic t --add-config remote.log.copy.disable=true,local.retention.bytes=-2");
        rig.write("t", "c d").await;
        rig.convert_and_return(is_of_last_release).await;
        rig.lose_disk().await;
        rig.expect("store recover", 4, "Recovered 1 topic");
        rig.write_and_recover().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_from_a_backup_survive_a_second_recovery() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::start(&home, &[]).await;
    rig.ok(&format!("topics --create --topic t {DISKLESS}"));
    rig.write("t", "a").await;
    let restore = rig.back_up();
    rig.write("t", "b c d").await;
    rig.convert_and_return(false).await;
    rig.lose_disk().await;
    rig.expect(&format!("{restore} --recover"), 0, "t-0 comes from the backup");
    rig.write_and_recover().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_from_before_a_conversion_undoes_it() {
    for is_of_last_release in [false, true] {
        let home = tempfile::tempdir().unwrap();
        let mut rig = Rig::start(&home, &[]).await;
        rig.ok(&format!("topics --create --topic t {DISKLESS}"));
        rig.write("t", "a").await;
        rig.broker.stop().await;
        rig.broker.save();
        rig.broker.restart().await;
        rig.write("t", "undone undone undone").await;
        rig.convert_and_return(is_of_last_release).await;
        rig.broker.crash_to_saved().await;
        rig.expect("store claim", 0, "may use");
        rig.write_and_recover().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conversion_of_all_topics_waits_for_one_whose_volume_is_missing() {
    let home = tempfile::tempdir().unwrap();
    let metadata = home.path().join("metadata").display().to_string();
    let mut rig = Rig::start(&home, &[("metadata.log.dir", &metadata)]).await;
    rig.ok(&format!("topics --create --topic t {DISKLESS}"));
    rig.write("t", "a").await;
    let away = home.path().join("away");
    rig.broker.stop().await;
    fs::rename(rig.data(), &away).unwrap();
    rig.broker.restart().await;
    rig.until("doctor", "Mount the missing log directory");

    // The second command finds what the first one has left.
    for _ in 0..2 {
        let mut tool = Command::new(env!("CARGO_BIN_EXE_kalda"))
            .args(["diskless", "convert", "--all", "-b", &rig.broker.bootstrap_servers()])
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut said = String::new();
        BufReader::new(tool.stderr.take().unwrap()).read_line(&mut said).unwrap();
        tool.kill().unwrap();
        tool.wait().unwrap();
        assert!(said.starts_with("Waiting for"), "{said}");
    }

    rig.broker.stop().await;
    fs::remove_dir_all(rig.data()).and_then(|()| fs::rename(&away, rig.data())).unwrap();
    rig.broker.restart().await;
    rig.ok("diskless convert --all");
    rig.broker.stop().await;
    rig.records().keys().for_each(|object| fs::remove_file(object).unwrap());
    rig.broker.restart().await;
    assert_eq!(rig.read("t"), "0a,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_who_cannot_see_the_replicas_converts_nothing() {
    let home = tempfile::tempdir().unwrap();
    let authorizer = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let rig = Rig::start(&home, &authorizer).await;
    rig.ok(&format!("topics --create --topic t {DISKLESS}"));
    rig.ok("acl allow ANONYMOUS AlterConfigs -t t");
    rig.expect("diskless convert --topic t", 1, "needs Describe");
    rig.ok("acl allow ANONYMOUS describe -t t");
    rig.expect("configs --describe --topic t", 0, "diskless.enable=true");
    rig.expect("diskless convert --topic t", 0, "Converted 1 topic.");
}
