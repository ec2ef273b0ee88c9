//! A log can continue below the end of an earlier conversion. A recovery keeps those records, and revives no converted one.

use super::*;

impl Rig {
    /// Converts the four records of `t`, and makes it diskless again.
    fn convert_and_return(&self, is_of_last_release: bool) {
        self.ok("diskless convert --topic t");
        self.ok(
            "configs --alter --topic t --add-config diskless.enable=true,max.message.bytes=77777",
        );
        let is_current = |it: &Vec<u8>| String::from_utf8_lossy(it).contains("77777");
        until("the description", || self.files("kalda/topics/").values().any(is_current));
        self.until_indexed("to", 4);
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
        rig.convert_and_return(is_of_last_release);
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
    rig.convert_and_return(false);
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
        rig.convert_and_return(is_of_last_release);
        rig.broker.crash_to_saved().await;
        rig.expect("store claim", 0, "may use");
        rig.write_and_recover().await;
    }
}
