//! Accidents around the object store of tiered and diskless topics, and `kalda store`.
//!
//! `released/store-31fc2ae7` has a log directory and a store that this commit wrote (`make_store.sh`). They must not change.

mod accidents;
mod conversions;
mod disasters;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kalda_client::{Record, TopicPartition};
use kalda_testing::Broker;
use serde_json::Value;
use tempfile::TempDir;

use crate::records::run;
use crate::released;

/// Each batch is a segment, which leaves the disk as soon as it may.
const TIERED: &str = "--config remote.storage.enable=true --config internal.segment.bytes=100 --config local.retention.bytes=1";
const DISKLESS: &str = "--config diskless.enable=true";
const SLOW_UPLOADS: (&str, &str) = ("diskless.append.commit.interval.ms", "300");
const NO_DELAY: (&str, &str) = ("store.delete.delay.ms", "0");

/// A broker and the directory of its store.
struct Rig {
    broker: Broker,
    store: PathBuf,
}

impl Rig {
    async fn start(home: &TempDir, more: &[(&str, &str)]) -> Self {
        let store = home.path().join("store");
        fs::create_dir_all(&store).unwrap();
        let url = format!("file://{}", store.display());
        let own = [
            ("remote.log.storage.system.enable", "true"),
            ("rsm.config.storage.url", &url),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
            ("remote.log.manager.task.interval.ms", "50"),
            ("diskless.append.commit.interval.ms", "1"),
            ("log.retention.check.interval.ms", "50"),
            ("log.initial.task.delay.ms", "0"),
            ("log.retention.ms", "-1"),
            ("log.roll.hours", "1000000"),
            ("auto.create.topics.enable", "false"),
        ];
        Self { broker: Broker::start_with(&[&own, more].concat()).await, store }
    }

    /// `tiered` has `a b c d`, of which `d` is only on the disk. So has `diskless`.
    async fn filled(home: &TempDir, more: &[(&str, &str)]) -> Self {
        let rig = Self::start(home, more).await;
        rig.ok(&format!("topics --create --topic tiered {TIERED}"));
        rig.ok(&format!("topics --create --topic diskless {DISKLESS}"));
        for topic in ["tiered", "diskless"] {
            rig.write(topic, "a b c d").await;
        }
        rig.until("get-offsets --topic tiered --time earliest-local", "tiered:0:3");
        until("the descriptions", || rig.files("kalda/topics/").len() == 2);
        rig
    }

    /// The exit code, and both outputs.
    fn call(&self, line: &str) -> (i32, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        let output = command
            .args(line.split(' '))
            .args(["--bootstrap-server", &self.broker.bootstrap_servers()])
            .output()
            .unwrap();
        (
            output.status.code().unwrap(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    fn ok(&self, line: &str) -> String {
        run(&self.broker, line, "")
            .unwrap_or_else(|error| panic!("{line}: {error}{}", self.call(line).1))
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, part: &str) {
        let (got, text) = self.call(line);
        assert!(got == code && text.contains(part), "{line}: {got}, {text}");
    }

    fn until(&self, line: &str, part: &str) {
        until(&format!("{part} from {line}"), || self.call(line).1.contains(part));
    }

    async fn write(&self, topic: &str, values: &str) {
        let producer = self.broker.client().build().unwrap().producer().unwrap();
        for value in values.split(' ') {
            producer
                .send(Record::to(topic).partition(0).value(value.to_owned()))
                .await
                .unwrap()
                .await
                .unwrap();
        }
    }

    /// Each record as its offset and its value.
    fn read(&self, topic: &str) -> String {
        self.read_with(topic, "committed")
    }

    /// A consumer retries a failed fetch without end, so it runs under a timeout.
    fn read_with(&self, topic: &str, level: &str) -> String {
        let line = format!(
            "consume -t {topic} -e -f %o%s, -X isolation.level=read_{level} -b {}",
            self.broker.bootstrap_servers()
        );
        let output = Command::new("timeout")
            .args(["60", env!("CARGO_BIN_EXE_kalda")])
            .args(line.split(' '))
            .output()
            .unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The objects whose path has `part`, with their content.
    fn files(&self, part: &str) -> BTreeMap<PathBuf, Vec<u8>> {
        fn below(directory: &Path) -> Vec<PathBuf> {
            let paths =
                fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
            paths.flat_map(|path| if path.is_dir() { below(&path) } else { vec![path] }).collect()
        }
        let own = below(&self.store).into_iter().filter(|it| it.to_string_lossy().contains(part));
        let finished = own.filter(|it| !it.file_name().unwrap().to_string_lossy().starts_with('.'));
        finished.filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
    }

    /// The objects with records.
    fn records(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        [".log", ".batches"].into_iter().flat_map(|part| self.files(part)).collect()
    }

    /// Waits until a part of a diskless partition's index has this field.
    fn until_indexed(&self, field: &str, value: i64) {
        let has = |bytes: &Vec<u8>| serde_json::from_slice::<Value>(bytes).unwrap()[field] == value;
        until("the index", || self.files("kalda/indexes/").values().any(has));
    }

    fn data(&self) -> PathBuf {
        self.broker.directory().join("data")
    }

    /// Starts the broker again with nothing but its cluster id.
    async fn lose_disk(&mut self) {
        self.broker.stop().await;
        let (file, meta) = (
            self.data().join("meta.properties"),
            fs::read(self.data().join("meta.properties")).unwrap(),
        );
        fs::remove_dir_all(self.data()).and_then(|()| fs::create_dir(self.data())).unwrap();
        fs::write(file, meta).unwrap();
        self.broker.restart().await;
    }

    /// The number of objects of each kind.
    fn check(&self, options: &str) -> BTreeMap<String, u64> {
        let found: Value =
            serde_json::from_str(&self.call(&format!("store check --json{options}")).1).unwrap();
        let kinds = found["objects"].as_array().unwrap().iter();
        kinds
            .map(|it| (it["kind"].as_str().unwrap().to_owned(), it["count"].as_u64().unwrap()))
            .collect()
    }
}

/// The broker has no event for its background work.
fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < Duration::from_secs(60), "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_on_an_empty_disk_touches_nothing_until_it_recovers_the_topics() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[NO_DELAY]).await;
    rig.lose_disk().await;
    let before = rig.files("");
    rig.until("jobs", "another life of this cluster id");
    rig.expect("store status", 1, "kalda store recover");
    rig.expect("store check --remove-orphans", 1, "another life");
    rig.ok(&format!("topics --create --topic tiered {DISKLESS}"));
    assert!(
        run(
            &rig.broker,
            "produce -t tiered -X delivery.timeout.ms=500 -X request.timeout.ms=400",
            "x\n"
        )
        .is_err()
    );
    rig.expect("store recover", 1, "has another topic tiered");
    rig.ok("topics --delete --topic tiered");
    rig.expect("store recover --dry-run", 0, "Would recover 2 topics");
    assert_eq!(rig.files(""), before);

    let before = rig.records();
    rig.expect("store recover --topic tiered", 0, "local.retention.bytes=1");
    assert_eq!(
        rig.check(" --remove-orphans").get("unlisted"),
        Some(&4),
        "diskless waits for its recovery"
    );
    rig.expect("store recover", 0, "Recovered 1 topic.");
    assert_eq!(rig.records(), before, "no record was copied");
    rig.expect("store recover", 1, "no such topic");
    for topic in ["tiered", "diskless"] {
        rig.write(topic, "x y").await;
    }
    rig.until("get-offsets --topic tiered --time earliest-local", "tiered:0:4");
    rig.broker.crash().await;
    assert_eq!(
        [rig.read("tiered"), rig.read("diskless")],
        ["0a,1b,2c,3x,4y,", "0a,1b,2c,3d,4x,5y,"]
    );
    assert_eq!(Vec::from_iter(rig.check("").into_keys()), ["used"]);
    rig.expect("jobs", 0, "No job is open");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_another_id_is_refused_and_can_recover_only_tiered_records() {
    let home = tempfile::tempdir().unwrap();
    let (first, second) = (Rig::filled(&home, &[]).await, Rig::start(&home, &[]).await);
    second.expect("store status", 1, "belongs to the cluster");
    second.expect("store recover", 1, "CLUSTER_ID=");
    first.expect("store status", 0, "may use");
    second.expect("store recover --exclude diskless", 0, "Recovered 1 topic.");
    assert_eq!(second.read("tiered"), "0a,1b,2c,");
    first.expect("store status", 1, "belongs to the cluster");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diskless_topic_comes_back_after_its_tier_and_without_guessing_at_transactions() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::start(&home, &[]).await;
    rig.ok(&format!("topics --create --topic t {DISKLESS} {TIERED}"));
    rig.write("t", "a b c").await;
    rig.until("get-offsets --topic t --time earliest-local", "t:0:2");
    rig.ok("configs --alter --topic t --add-config internal.segment.bytes=1000000");
    let producer =
        rig.broker.client().set("transactional.id", "id").build().unwrap().producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(Record::to("t").value("aborted")).await.unwrap().await.unwrap();
    producer.abort_transaction().await.unwrap();
    rig.until("get-offsets --topic t", "t:0:5");
    rig.write("t", "d").await;
    rig.lose_disk().await;
    // As in the store of an earlier release.
    rig.files("kalda/indexes/").keys().for_each(|it| fs::remove_file(it).unwrap());
    rig.expect("store recover", 4, "count as aborted");
    rig.write("t", "e").await;
    let read = |level| rig.read_with("t", level);
    assert_eq!(
        [read("committed"), read("uncommitted")],
        ["0a,1b,2c,5d,7e,", "0a,1b,2c,3aborted,5d,7e,"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_from_a_snapshot_keeps_the_newer_objects() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[NO_DELAY]).await;
    rig.broker.stop().await;
    rig.broker.save();
    rig.broker.restart().await;
    rig.write("diskless", "newer").await;
    rig.broker.crash_to_saved().await;
    let before = rig.records();
    rig.until("jobs", "is newer than this cluster");
    assert_eq!(rig.read("diskless"), "0a,1b,2c,3d,");
    rig.expect("store claim", 0, "may use");
    rig.write("diskless", "other").await;
    assert_eq!(rig.read("diskless"), "0a,1b,2c,3d,4other,");
    assert_eq!(rig.check("").get("orphan"), Some(&1));
    assert!(before.iter().all(|(path, bytes)| fs::read(path).unwrap() == *bytes));
    rig.lose_disk().await;
    rig.expect("store recover --dry-run", 4, "has gone back to a snapshot");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_directory_that_was_away_finds_its_objects_again() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[NO_DELAY]).await;
    let has_end = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).contains(r#""end":4"#);
    until("the inventory", || rig.files("kalda/diskless/").values().any(has_end));
    let (place, away) = (rig.data().join("diskless-0"), home.path().join("away"));
    rig.broker.stop().await;
    fs::rename(&place, &away).and_then(|()| fs::create_dir(&place)).unwrap();
    rig.broker.restart().await;
    rig.until("jobs", "diskless-0 has had records up to offset 4");
    assert_eq!(rig.check("").get("orphan"), None);
    rig.broker.stop().await;
    fs::remove_dir_all(&place).and_then(|()| fs::rename(&away, &place)).unwrap();
    rig.broker.restart().await;
    assert_eq!(rig.read("diskless"), "0a,1b,2c,3d,");
    rig.until("jobs", "No job is open");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_segments_is_protected_and_its_loss_is_repaired() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[NO_DELAY]).await;
    for change in [
        "topics --delete",
        "topics --alter --partitions 2",
        "configs --alter --add-config retention.ms=1",
    ] {
        rig.expect(
            &format!("{change} --topic __remote_log_metadata"),
            1,
            "while topics are tiered",
        );
    }
    rig.broker.stop().await;
    fs::remove_dir_all(rig.data().join("__remote_log_metadata-0")).unwrap();
    rig.broker.restart().await;
    rig.until("jobs", "lists no segment for the offsets 0 to 2");
    assert_eq!(rig.ok("get-offsets --topic tiered --time earliest"), "tiered:0:0\n");
    assert_eq!(rig.check(" --remove-orphans").get("unlisted"), Some(&9));
    rig.expect("topic erase tiered --partition 0 --offset 1 --timeout 2", 1, "kalda store repair");
    rig.expect("store repair", 0, "the offsets 0 to 2 are listed again.");
    rig.expect("topic erase tiered --resume", 0, "omplete");
    assert_eq!(rig.read("tiered"), "0a,2c,3d,");
    rig.until("jobs", "No job is open");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_names_lost_objects_and_removes_only_orphans() {
    let home = tempfile::tempdir().unwrap();
    let rig = Rig::filled(&home, &[]).await;
    rig.expect("store check", 0, "used");
    let (segment, batches) =
        (rig.files(".log").pop_first().unwrap().0, rig.files(".batches").pop_first().unwrap().0);
    let orphan = segment.with_file_name("00000000000000000000-AAAAAAAAAAAAAAAAAAAAAg.log");
    fs::rename(&segment, &orphan).and_then(|()| fs::remove_file(batches)).unwrap();
    fs::write(rig.store.join("notes.txt"), "of another program").unwrap();
    let counts = |found: BTreeMap<String, u64>| {
        ["lost", "orphan", "removed", "foreign"].map(|it| found.get(it).copied().unwrap_or(0))
    };
    rig.expect("store check", 1, segment.file_name().unwrap().to_str().unwrap());
    assert_eq!((counts(rig.check("")), orphan.exists()), ([2, 1, 0, 1], true));
    rig.expect(
        "store check --remove-orphans",
        1,
        "nothing was removed, because 2 objects are lost",
    );
    assert!(orphan.exists(), "it has the only copy");
    let mut consumer = rig
        .broker
        .client()
        .set("auto.offset.reset", "earliest")
        .build()
        .unwrap()
        .consumer()
        .unwrap();
    consumer.assign([TopicPartition::new("tiered", 0)]);
    let reading = tokio::spawn(async move { consumer.next().await });
    rig.until("jobs", "a read has failed");
    reading.abort();
    fs::copy(&orphan, &segment).unwrap();
    rig.ok("topics --delete --topic diskless");
    until("a store that lacks nothing", || !rig.check("").contains_key("lost"));
    assert_eq!((counts(rig.check(" --remove-orphans")), orphan.exists()), ([0, 0, 1, 1], false));
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_objects_wait_and_no_recovery_brings_their_records_back() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    let before = rig.records();
    rig.ok("configs --alter --topic tiered --add-config retention.bytes=100");
    rig.ok("topics --delete --topic diskless");
    rig.ok("topic purge diskless");
    until("objects that wait", || {
        rig.check("").get("waiting") == Some(&10) && rig.files("kalda/topics/").len() == 1
    });
    assert_eq!(rig.records(), before);
    rig.lose_disk().await;
    rig.expect("store recover", 0, "Recovered 1 topic.");
    assert!(!rig.read("tiered").contains(['a', 'b']));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_not_mounted_gets_nothing_and_retention_goes_on() {
    let home = tempfile::tempdir().unwrap();
    let rig = Rig::filled(&home, &[]).await;
    let away = home.path().join("away");
    fs::rename(&rig.store, &away).and_then(|()| fs::create_dir(&rig.store)).unwrap();
    rig.until("jobs", "lacks the mark");
    rig.write("tiered", "e f").await;
    assert!(
        run(
            &rig.broker,
            "produce -t diskless -X delivery.timeout.ms=500 -X request.timeout.ms=400",
            "x\n"
        )
        .is_err()
    );
    assert_eq!(
        (rig.files("").len(), rig.ok("get-offsets --topic tiered --time earliest-local")),
        (0, "tiered:0:3\n".into())
    );
    fs::remove_dir(&rig.store).and_then(|()| fs::rename(&away, &rig.store)).unwrap();
    rig.until("get-offsets --topic tiered --time earliest-local", "tiered:0:5");
    assert_eq!(rig.read("tiered"), "0a,1b,2c,3d,4e,5f,");

    // KAFKA-19952.
    fs::rename(&rig.store, &away).unwrap();
    rig.write("tiered", "g h").await;
    rig.ok("configs --alter --topic tiered --add-config retention.ms=1");
    rig.until("get-offsets --topic tiered --time earliest", "tiered:0:8");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_waits_for_the_objects_of_a_converted_topic_and_no_delay_applies() {
    let home = tempfile::tempdir().unwrap();
    let rig = Rig::start(&home, &[]).await;
    rig.ok(&format!("topics --create --topic t {DISKLESS}"));
    run(&rig.broker, "produce -t t -K:", "anna:secret\n").unwrap();
    rig.expect(
        &format!("topic import --log-dir {} --to-topic x", rig.data().join("t-0").display()),
        1,
        "only placeholders",
    );
    until("the inventory", || !rig.files("kalda/diskless/").is_empty());
    rig.ok("diskless convert --all");
    rig.expect("topic erase t --key anna", 0, "omplete");
    assert!(!rig.files("").values().any(|bytes| bytes.windows(6).any(|it| it == b"secret")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_of_an_earlier_release_is_adopted_by_its_cluster_and_recovered_by_another() {
    let (home, old) = (tempfile::tempdir().unwrap(), released::here().join("store-31fc2ae7"));
    released::copy(&old.join("store"), &home.path().join("store")).unwrap();
    let mut rig = Rig::start(&home, &[NO_DELAY]).await;
    let before = rig.files("");
    rig.expect("store status", 1, "objects of topics that this cluster does not know");
    rig.broker.stop().await;
    fs::remove_dir_all(rig.data())
        .and_then(|()| released::copy(&old.join("data"), &rig.data()))
        .unwrap();
    rig.broker.restart().await;
    assert_eq!([rig.read("tiered"), rig.read("diskless")], ["0a,1b,2c,3d,"; 2]);
    rig.write("diskless", "e").await;
    assert_eq!(Vec::from_iter(rig.check(" --remove-orphans")), [("used".to_owned(), 14)]);
    assert!(before.iter().all(|(path, bytes)| fs::read(path).unwrap() == *bytes));

    let home = tempfile::tempdir().unwrap();
    released::copy(&old.join("store"), &home.path().join("store")).unwrap();
    let rig = Rig::start(&home, &[]).await;
    rig.expect("store recover", 0, "lacks the settings of tiered");
    assert_eq!(rig.read("tiered"), "0a,1b,2c,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_directory_that_was_not_mounted_for_one_start_leads_again() {
    let home = tempfile::tempdir().unwrap();
    let metadata = home.path().join("metadata").display().to_string();
    let mut rig = Rig::start(&home, &[("metadata.log.dir", &metadata)]).await;
    rig.ok("topics --create --topic t");
    rig.write("t", "a").await;
    let away = rig.data().with_extension("away");
    rig.broker.stop().await;
    fs::rename(rig.data(), &away).unwrap();
    rig.broker.restart().await;
    rig.expect("doctor", 1, "Mount the missing log directory");
    rig.broker.stop().await;
    fs::remove_dir_all(rig.data()).and_then(|()| fs::rename(&away, rig.data())).unwrap();
    rig.broker.restart().await;
    rig.write("t", "b").await;
    assert_eq!(rig.read("t"), "0a,1b,");

    // Now it is lost for good.
    rig.ok("configs --alter --topic t --add-config unclean.leader.election.enable=true");
    rig.broker.stop().await;
    fs::remove_dir_all(rig.data()).unwrap();
    rig.broker.restart().await;
    rig.write("t", "c").await;
    assert_eq!(rig.read("t"), "0c,");
}

/// Creates diskless topics, and gives each a record with the key `anna` in one object.
async fn share_an_object(rig: &Rig, topics: [&str; 2]) {
    let producer =
        rig.broker.client().set("linger.ms", "10000").build().unwrap().producer().unwrap();
    for topic in topics {
        rig.ok(&format!("topics --create --topic {topic} {DISKLESS}"));
    }
    for topic in topics {
        drop(producer.send(Record::to(topic).key("anna").value("v")).await.unwrap());
    }
    producer.flush().await.unwrap();
    until("the descriptions", || rig.files("kalda/topics/").len() == 2);
    assert_eq!(rig.files(".batches").len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_topic_frees_no_object_that_an_unrecovered_one_needs() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::start(&home, &[NO_DELAY, SLOW_UPLOADS]).await;
    share_an_object(&rig, ["a", "b"]).await;
    rig.lose_disk().await;
    rig.ok("store recover --topic a");
    until("the inventory", || {
        rig.check("").contains_key("used")
            && rig
                .files("kalda/diskless/")
                .values()
                .any(|it| String::from_utf8_lossy(it).contains(r#""topics":{"a":null}"#))
    });
    rig.ok("configs --alter --topic a --add-config retention.ms=1");
    rig.until("jobs", "they may have records of b");
    rig.ok("store recover");
    assert_eq!(rig.read("b"), "0v,");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_keeps_its_own_objects_and_no_others() {
    let home = tempfile::tempdir().unwrap();
    let rig = Rig::filled(&home, &[NO_DELAY]).await;
    let before = rig.files(".batches").len();
    rig.ok(&format!("topics --create --topic other {DISKLESS}"));
    rig.write("other", "e").await;
    rig.ok("topic delete tiered diskless");
    rig.ok("diskless convert --topic other");
    until("the deletion of the unused object", || rig.files(".batches").len() == before);
    until("the end of the wait", || Vec::from_iter(rig.check("").into_keys()) == ["used"]);
    for topic in ["tiered", "diskless"] {
        rig.ok(&format!("topic undelete {topic}"));
        assert_eq!(rig.read(topic), "0a,1b,2c,3d,");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_names_the_objects_that_stay_and_no_recovery_undoes_it() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::start(&home, &[SLOW_UPLOADS]).await;
    share_an_object(&rig, ["t", "other"]).await;
    rig.ok("diskless convert --topic t");
    rig.expect("topic erase t --key anna", 4, "objects that it shared with other diskless topics");
    rig.ok("configs --alter --topic t --add-config diskless.enable=true");
    rig.ok("topics --alter --topic t --partitions 2");
    until("the description", || {
        rig.files("kalda/topics/")
            .values()
            .any(|it| String::from_utf8_lossy(it).contains(r#""partitions":2"#))
    });
    // The new partition has an index after the first one has.
    until("the indexes", || rig.files("kalda/indexes/").keys().any(|it| it.ends_with("1/1-0")));
    rig.lose_disk().await;
    // The store cannot know that the converted record was erased.
    rig.expect("store recover", 4, "Recovered 2 topics");
    assert_eq!([rig.read("t"), rig.read("other")], ["", "0v,"]);
    rig.ok("diskless convert --topic other");
    rig.expect(
        "topic erase other --key anna",
        0,
        "objects from before this cluster took the store",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_whose_conversion_lacks_room_is_recovered_and_gets_its_view_from_a_backup() {
    let home = tempfile::tempdir().unwrap();
    let mut rig = Rig::filled(&home, &[]).await;
    let url = format!("file://{}/backups", home.path().display());
    rig.ok("topics --create --topic view --config view.source=diskless");
    rig.ok(&format!("backup --to {url}"));
    rig.ok("configs --alter --entity-type brokers --entity-default --add-config log.dir.free.bytes.min=1000TB");
    rig.until("cluster health", "takes no records from producers");
    rig.ok("configs --alter --topic diskless --add-config diskless.enable=false");
    rig.until("diskless list", "has no room");
    // The next round has seen both changes.
    rig.ok("configs --alter --topic tiered --add-config retention.bytes=12345");
    until("the description", || {
        rig.files("kalda/topics/").values().any(|it| String::from_utf8_lossy(it).contains("12345"))
    });
    rig.lose_disk().await;
    rig.ok("store recover");
    rig.expect(&format!("restore --from {url} --topic view"), 0, "1 topic");
    assert_eq!([rig.read("diskless"), rig.read("view")], ["0a,1b,2c,3d,"; 2]);
}
