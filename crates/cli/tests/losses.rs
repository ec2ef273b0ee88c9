//! What power failures and operators do to journals and segments, and what the tools then say.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use kalda_protocol::messages::produce::PartitionProduceData;
use tempfile::TempDir;

use crate::client::{batch, produce_request};
use crate::process::Broker;
use crate::volumes::eventually;

/// Enough small syncs at once for a journal, also on a slow disk.
const BUSY_PARTITIONS: i32 = 20;

const SEGMENT: &str = "a/t-0/00000000000000000000.log";

struct Home(TempDir);

impl Home {
    /// A broker that has four batches of one size in `t-0`.
    fn running(configs: &[(&str, &str)]) -> (Self, Broker) {
        let home = Self(tempfile::tempdir().unwrap());
        let broker = home.start("a");
        let mut client = broker.client();
        client.create("t", 1, configs);
        (0..4).for_each(|n| _ = client.produce_ok("t", 0, batch([format!("value {n}")])));
        (home, broker)
    }

    /// A log directory in which `t-0` has one record in its segment, and five only in the journal.
    fn crashed() -> Self {
        let (home, broker, synced) = Self::with_journal();
        broker.kill();
        fs::write(home.path(SEGMENT), synced).unwrap();
        home
    }

    /// A broker that has written five records of `t-0` to its journal, and the segment before these records.
    fn with_journal() -> (Self, Broker, Vec<u8>) {
        // The usual directory may be in memory, and then gets no journal.
        let home = Self(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        let broker = home.start("a");
        let mut client = broker.client();
        client.create("t", 1, &[]);
        client.create("busy", BUSY_PARTITIONS, &[]);
        client.produce_ok("t", 0, batch(["value 0"]));
        let synced = fs::read(home.path(SEGMENT)).unwrap();
        let mut busy = produce_request("busy", 0, -1, batch(["warming"]));
        let all = &mut busy.topic_data[0].partition_data;
        *all = (0..BUSY_PARTITIONS)
            .map(|index| PartitionProduceData { index, ..all[0].clone() })
            .collect();
        let has_journal = (0..5_000).any(|_| {
            client.call(9, &busy);
            home.path("a/kalda-journal-1").exists()
        });
        assert!(has_journal);
        (1..6).for_each(|n| _ = client.produce_ok("t", 0, batch([format!("value {n}")])));
        (home, broker, synced)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn start(&self, dir: &str) -> Broker {
        let settings = [("log.retention.ms", "-1")];
        Broker::start(self.path(dir).to_str().unwrap(), &self.path("output"), &settings)
    }

    /// Runs a tool, checks its exit code, and returns its output.
    fn run(&self, line: &str, code: i32) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        let output = command.current_dir(&self.0).args(line.split(' ')).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn expect_loss(&self, broker: &Broker, words: &str) {
        let said = self.ask(broker, "cluster health", 1);
        assert!(said.contains(words), "{said}");
    }

    fn halve(&self, name: &str) {
        let bytes = fs::read(self.path(name)).unwrap();
        fs::write(self.path(name), &bytes[..bytes.len() / 2]).unwrap();
    }

    fn ask(&self, broker: &Broker, line: &str, code: i32) -> String {
        self.run(&format!("{line} --bootstrap-server {}", broker.address), code)
    }
}

#[test]
fn an_old_marker_of_a_clean_shutdown_does_not_overrule_the_journal() {
    let home = Home::crashed();
    fs::write(home.path("a/.kafka_cleanshutdown"), r#"{"version":0,"brokerEpoch":1}"#).unwrap();
    let broker = home.start("a");
    assert_eq!(broker.client().read_all("t", 0, 0).len(), 6);
    home.ask(&broker, "cluster losses", 0);
}

#[test]
fn the_tools_read_the_journal_of_a_crash_image() {
    let home = Home::crashed();
    let dumped =
        home.run("dump-log --print-data-log --files a/kalda-journal-0,a/kalda-journal-1", 0);
    assert!(dumped.contains("payload: value 5"), "{dumped}");
    let other = home.start("b");
    home.ask(&other, "topic import --log-dir a/t-0", 0);
    assert_eq!(other.client().read_all("t", 0, 0).len(), 6);
}

#[test]
fn an_erasure_in_an_empty_topic_removes_an_earlier_one_from_the_journal() {
    let (home, broker, _) = Home::with_journal();
    let has_record = || {
        let files = fs::read_dir(home.path("a")).unwrap().map(|entry| entry.unwrap().path());
        let journal = files.filter(|path| path.to_string_lossy().contains("kalda-journal"));
        let mut contents = journal.filter_map(|path| fs::read(path).ok());
        contents.any(|bytes| bytes.windows(7).any(|it| it == b"value 5"))
    };
    assert!(has_record());
    home.ask(&broker, "topic delete t --yes", 0);
    home.ask(&broker, "topic purge t --yes", 0);
    broker.client().create("t", 1, &[]);
    home.ask(&broker, "topic erase t --key anna --yes", 0);
    assert!(!has_record());
}

#[test]
fn a_loss_is_reported_across_restarts_until_it_is_accepted() {
    let home = Home::crashed();
    for file in ["a/kalda-journal-0", "a/kalda-journal-1"].map(|name| home.path(name)) {
        let mut bytes = fs::read(&file).unwrap();
        if let Some(at) = bytes.windows(7).position(|it| it == b"value 2") {
            bytes[at] ^= 1;
            fs::write(file, bytes).unwrap();
        }
    }
    let broker = home.start("a");
    broker.client().produce_ok("t", 0, batch(["new"; 10]));
    broker.stop();
    let broker = home.start("a");
    for tool in ["doctor", "cluster health", "cluster losses"] {
        let said = home.ask(&broker, tool, 1);
        assert!(said.contains("t-0 (offsets 2 to 5)"), "{said}");
    }
    home.ask(&broker, "topic import --log-dir a/t-0 --quarantined --to-topic rescued", 0);
    let rescued = broker.client().read_all("rescued", 0, 0);
    assert_eq!((rescued.len(), &rescued[0].value[..]), (3, &b"value 3"[..]));
    fs::write(home.path("node.properties"), "log.dirs=a").unwrap();
    let leftovers =
        |options| home.run(&format!("storage leftovers -c node.properties {options}"), 0);
    assert_eq!(leftovers("--json").trim(), "[]");
    assert_eq!(leftovers("--keep kept") + &leftovers("--remove all"), "");
    assert!(leftovers("--journals").contains(".quarantine: a journal"));
    leftovers("--journals --remove all");
    assert_eq!(leftovers("--journals --json").trim(), "[]");
    home.ask(&broker, "cluster accept-loss --topic busy", 0);
    home.ask(&broker, "cluster health", 1);
    home.ask(&broker, "cluster accept-loss --all", 0);
    broker.kill();
    home.ask(&home.start("a"), "cluster health", 0);
}

#[test]
fn an_old_copy_of_one_partition_is_reported_although_it_was_closed_cleanly() {
    let (home, broker) = Home::running(&[]);
    broker.stop();
    let copied = Command::new("cp").current_dir(&home.0).args(["-a", "a/t-0", "copy"]).status();
    assert!(copied.unwrap().success());
    let broker = home.start("a");
    broker.client().produce_ok("t", 0, batch(["later"; 2]));
    broker.stop();
    fs::remove_dir_all(home.path("a/t-0")).unwrap();
    fs::rename(home.path("copy"), home.path("a/t-0")).unwrap();
    home.expect_loss(&home.start("a"), "t-0 (offsets 4 to 5)");
}

#[test]
fn a_damaged_list_of_losses_accepts_nothing() {
    let home = Home::crashed();
    let without_id = r#"[{"topicId":"?","foundInEpoch":0,"loss":
        {"topic":"t","partition":0,"firstOffset":9,"cause":"","timeMs":0}}]"#;
    for (list, code) in [("\u{feff}[]\r\n", 0), ("[{", 1), (without_id, 1)] {
        fs::write(home.path("a/.kalda_losses"), list).unwrap();
        let broker = home.start("a");
        home.ask(&broker, "cluster losses", code);
        broker.stop();
    }
}

#[test]
fn damage_without_a_copy_is_reported_until_the_segment_is_restored() {
    let (home, broker) = Home::running(&[]);
    let whole = fs::read(home.path(SEGMENT)).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() / 2 - 2] ^= 1;
    fs::write(home.path(SEGMENT), damaged).unwrap();
    eventually("the loss", || {
        broker.client().fetch("t", 0, 1);
        home.path("a/.kalda_losses").exists()
    });
    broker.stop();
    let broker = home.start("a");
    home.expect_loss(&broker, "t-0 (offsets 1 to 1)");
    broker.stop();
    fs::write(home.path(SEGMENT), whole).unwrap();
    home.ask(&home.start("a"), "cluster losses", 0);
}

#[test]
fn a_segment_that_is_cut_or_removed_after_a_clean_stop_is_reported() {
    let (home, broker) = Home::running(&[]);
    broker.stop();
    home.halve(SEGMENT);
    let broker = home.start("a");
    home.expect_loss(&broker, "t-0 (offsets 2 to 3)");
    broker.stop();
    fs::remove_dir_all(home.path("a/t-0")).unwrap();
    home.expect_loss(&home.start("a"), "t-0 (offsets 0 to 1)");
}

#[test]
fn committed_records_that_were_only_in_the_page_cache_are_reported() {
    let (home, broker) = Home::running(&[("flush.messages", "1000000")]);
    broker.kill();
    fs::write(home.path("a/replication-offset-checkpoint"), "0\n1\nt 0 4\n").unwrap();
    home.halve(SEGMENT);
    home.expect_loss(&home.start("a"), "t-0 (offsets 2 to 3)");
}

#[test]
#[cfg(target_os = "linux")]
fn page_cache_mode_reports_a_restart_of_the_machine_but_not_of_the_process() {
    let (home, broker) = Home::running(&[("flush.messages", "1000000")]);
    let path = home.path("a/kalda-stamp");
    eventually("a stamp", || path.exists());
    broker.kill();
    let broker = home.start("a");
    home.ask(&broker, "cluster losses", 0);
    broker.kill();
    let stamp = fs::read_to_string(&path).unwrap();
    fs::write(path, stamp.replace(r#""boot_id":""#, r#""boot_id":"other"#)).unwrap();
    home.expect_loss(&home.start("a"), "t-0 (any offsets from 4 on)");
}

#[test]
fn a_missing_segment_of_an_only_replica_is_reported_until_it_is_put_back() {
    // Each segment has one batch.
    let (home, broker) = Home::running(&[("internal.segment.bytes", "100")]);
    broker.stop();
    let middle = home.path("a/t-0/00000000000000000002.log");
    fs::rename(&middle, home.path("kept")).unwrap();
    for _start in 0..2 {
        let broker = home.start("a");
        for tool in ["doctor", "cluster health"] {
            let said = home.ask(&broker, tool, 1);
            assert!(said.contains("t-0 (offsets 2 to 2)"), "{said}");
        }
        let offsets = broker.client().read_all("t", 0, 0).into_iter().map(|read| read.offset);
        assert_eq!(Vec::from_iter(offsets), [0, 1, 3]);
        broker.stop();
    }
    fs::rename(home.path("kept"), middle).unwrap();
    let broker = home.start("a");
    assert_eq!(broker.client().read_all("t", 0, 0).len(), 4);
    home.ask(&broker, "cluster health", 0);
}

#[test]
fn the_registry_gives_out_no_id_while_its_topic_has_a_loss() {
    let home = Home(tempfile::tempdir().unwrap());
    fs::write(home.path("long.avsc"), r#""long""#).unwrap();
    let settings = [("schema.registry.listener", "127.0.0.1:0")];
    let start = || Broker::start(home.path("a").to_str().unwrap(), &home.path("output"), &settings);
    let broker = start();
    home.ask(&broker, "schema register a-value long.avsc", 0);
    broker.stop();
    fs::remove_file(home.path("a/_schemas-0/00000000000000000000.log")).unwrap();
    let broker = start();
    home.ask(&broker, "schema register b-value long.avsc", 1);
    home.ask(&broker, "cluster accept-loss --topic _schemas", 0);
    home.ask(&broker, "schema register b-value long.avsc", 0);
}
