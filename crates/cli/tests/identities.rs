//! What outlives a request follows its topic, and never acts on another topic that has taken the name.

use std::fs;
use std::path::Path;

use kalda_client::{Acknowledge, Record};
use kalda_inspect::polling::Polling;
use serde_json::Value;

use crate::nouns::{OPEN_AUTHORIZER, Shell};
use crate::queues::{ONE_STATE_PARTITION, fail_into_dead_letter, work};

const WITH_COPIES: &str = " -c errors.deadletterqueue.copy.record.enable=true";

impl Shell {
    /// Writes one record for each key, with the key as its value.
    fn write_keys(&self, topic: &str, keys: &str) {
        for key in keys.split(' ') {
            assert_eq!(self.call(&format!("produce {topic} -k {key}"), &format!("{key}\n")).0, 0);
        }
    }

    fn values(&self, topic: &str) -> String {
        self.ok(&format!("consume {topic} -e")).replace('\n', " ")
    }

    #[track_caller]
    fn is_incomplete(&self, line: &str, words: &str) {
        let (code, text) = self.call(line, "");
        assert!(code == 4 && text.contains(words), "{line}: {code} {text}");
    }

    /// The undo command of the newest change with these words.
    fn undo_of(&self, words: &str) -> String {
        let changes: Vec<Value> = serde_json::from_str(&self.ok("changes --json")).unwrap();
        let change = changes
            .iter()
            .rfind(|change| change["change"].as_str().unwrap().contains(words))
            .unwrap();
        change["undo"][0].as_str().unwrap().strip_prefix("kalda ").unwrap().to_owned()
    }

    fn backups(&self) -> String {
        format!("file://{}/backups", self.home.path().display())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_reaches_a_deleted_topic_when_that_comes_back() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create orders shop-archive shop-new");
    shell.write_keys("orders", "anna bob");
    shell.write_keys("shop-archive", "carl");
    shell.ok("topic delete orders shop-archive");
    shell.ok("topic create orders");
    shell.write_keys("orders", "dora anna");
    shell.ok("topic erase orders --partition 0 --offset 0");
    shell.is_incomplete("topic erase orders --key anna --dry-run", "the deleted topic orders");
    shell.is_incomplete("topic erase orders --key anna", "the deleted topic orders");
    shell.is_incomplete("topic erase shop- --prefixed --key anna", "shop-archive is deleted");

    shell.shows("topic undelete orders --as old", "erase old --resume");
    shell.ok("topic undelete shop-archive");
    assert_eq!([shell.values("old"), shell.values("shop-archive")], ["bob", "carl"]);
    shell.ok("topic erase old --resume");
    shell.write_keys("old", "anna");
    assert_eq!(shell.values("old"), "bob anna");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_order_of_a_topic_that_comes_back_is_no_new_erasure_for_its_namesakes() {
    let shell = Shell::start(&[]).await;
    let mut undeletes = Vec::new();
    for is_second in [false, true] {
        shell.ok("topic create t");
        if is_second {
            shell.is_incomplete("topic erase t --key anna", "the deleted topic t");
        }
        shell.write_keys("t", "anna");
        shell.ok("topic delete t");
        undeletes.push(shell.undo_of("deleted the topic t"));
    }
    shell.ok(&undeletes[0]);
    shell.is_incomplete("topic erase t --resume", "Removed:");
    assert_eq!(shell.values("t"), "");
    shell.ok("topic delete t");
    assert!(!shell.ok(&undeletes[1]).contains("erase"));
    assert_eq!(shell.values("t"), "anna");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_is_complete_only_without_a_copy_among_the_dead_letters() {
    // Each mistake, the topic of the erasure afterwards, and whether the erasure can search all letters.
    for (mistakes, topic, is_complete) in [
        (&["topic delete dlq.jobs"][..], "jobs", false),
        (&["topic delete jobs", "topic purge jobs", "topic create jobs"], "jobs", true),
        (&["topic alter dlq.jobs --unset errors.deadletterqueue.group.enable"], "jobs", true),
        (&["topic delete jobs", "topic undelete jobs --as old"], "old", true),
    ] {
        let shell = Shell::start(ONE_STATE_PARTITION).await;
        fail_into_dead_letter(&shell, Record::to("jobs").key("anna").value("secret"), WITH_COPIES)
            .await;
        for mistake in mistakes {
            shell.ok(mistake);
        }
        if !is_complete {
            shell.is_incomplete("topic erase jobs --key anna", "dlq.jobs");
            continue;
        }
        shell.ok(&format!("topic erase {topic} --key anna"));
        assert_eq!(shell.values("dlq.jobs"), "", "{mistakes:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_leaves_the_letters_of_the_earlier_owner_of_its_name() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    fail_into_dead_letter(&shell, Record::to("jobs").key("anna").value("secret"), WITH_COPIES)
        .await;
    for step in ["topic delete jobs", "topic undelete jobs --as old", "topic create jobs"] {
        shell.ok(step);
    }
    shell.write_keys("jobs", "anna");
    shell.ok("topic erase jobs --key anna");
    shell.shows("topic redrive dlq.jobs", "1 records were sent back");
    assert_eq!([shell.values("old"), shell.values("jobs")], ["secret secret", ""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_without_a_right_to_the_letters_or_to_a_topic_of_a_queue_gets_an_incomplete_result()
{
    let open =
        [OPEN_AUTHORIZER[0], ("allow.everyone.if.no.acl.found", "true"), ONE_STATE_PARTITION[0]];
    let shell = Shell::start(&open).await;
    fail_into_dead_letter(&shell, Record::to("jobs").key("anna").value("secret"), WITH_COPIES)
        .await;
    shell.ok("topic create other");
    shell.ok("group seek jobs -t other --to start");
    shell.ok("acl allow bob all -t dlq.jobs -t other");
    shell.is_incomplete("topic erase jobs --key anna", "may not describe");
    shell.is_incomplete("queue failed jobs", "1 more topic");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_leaves_out_what_was_erased_under_a_later_name() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create people");
    shell.write_keys("people", "anna bob");
    shell.ok(&format!("backup --to {}", shell.backups()));
    for step in
        ["topic delete people", "topic undelete people --as old", "topic erase old --key anna"]
    {
        shell.ok(step);
    }
    shell.ok(&format!("restore --from {} --topic people", shell.backups()));
    assert_eq!(shell.values("people"), "bob");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_letter_that_is_not_sent_stays_for_the_next_run() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    fail_into_dead_letter(&shell, Record::to("jobs").value("x".repeat(500)), "").await;
    shell.ok("topic delete jobs");
    shell.refuses("topic redrive dlq.jobs", "is deleted");
    shell.ok("topic undelete jobs");
    shell.ok("topic alter jobs -c max.message.bytes=200");
    // More runs than a share group has attempts.
    for _ in 0..6 {
        shell.refuses("topic redrive dlq.jobs", "jobs has not taken them");
    }
    shell.ok("topic alter jobs --unset max.message.bytes");
    shell.shows("topic redrive dlq.jobs", "1 records were sent back");
    shell.shows("topic redrive dlq.jobs", "0 records were sent back");
    let of_group = format!(
        "share-groups --bootstrap-server {} --redrive --topic dlq.jobs --group mail",
        shell.broker.bootstrap_servers()
    );
    shell.refuses(&of_group, "takes no --group");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_queue_keeps_its_settings_its_protection_and_its_letters() {
    let (source, target) =
        (Shell::start(ONE_STATE_PARTITION).await, Shell::start(ONE_STATE_PARTITION).await);
    fail_into_dead_letter(&source, Record::to("jobs").value("anna"), " --order-by-key").await;
    source.ok("topic alter jobs -c deletion.protection=true");
    source.ok(&format!("backup --to {}", source.backups()));
    target.ok(&format!("restore --from {} --topic jobs|dlq.jobs", source.backups()));
    assert_eq!(
        target.ok("group describe jobs --settings"),
        source.ok("group describe jobs --settings")
    );
    target.shows("topic redrive dlq.jobs", "1 records were sent back");
    assert_eq!(target.values("jobs"), "anna anna");
    let undo = source.undo_of("created the topic jobs");
    target
        .refuses(undo.split(" --bootstrap-server").next().unwrap(), "another one has its name now");
    target.ok("topic copy jobs --to-topic copy");
    for topic in ["jobs", "copy"] {
        target.refuses(&format!("topic delete {topic}"), "protected");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_get_no_new_readers_through_a_restore_or_a_dead_letter() {
    let shell = Shell::start(&[OPEN_AUTHORIZER, ONE_STATE_PARTITION].concat()).await;
    shell.ok("acl allow eve read -t *");
    shell.ok("acl deny eve read -t jobs");
    fail_into_dead_letter(&shell, Record::to("jobs").value("secret"), WITH_COPIES).await;
    assert_eq!(
        shell.values("dlq.jobs"),
        "No copy of the record: an ACL denies User:eve its topic, and none denies it dlq.jobs"
    );
    shell.ok("acl deny eve read -t dlq.jobs");
    shell.write_keys("jobs", "second");
    work(&shell, "jobs", 1, |_| Acknowledge::Reject).await;
    assert!(shell.ok("consume dlq.jobs -c 2").ends_with("second"));

    shell.ok("acl allow guest read -t pub. --prefixed");
    shell.ok(&format!("backup --to {}", shell.backups()));
    shell.refuses(
        &format!("restore --from {} --topic jobs --rename jobs=pub.jobs", shell.backups()),
        "User:guest may read pub.jobs",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_does_not_lift_a_denial_unless_a_grant_is_for_the_view() {
    let shell =
        Shell::start(&[OPEN_AUTHORIZER[0], ("allow.everyone.if.no.acl.found", "true")]).await;
    shell.ok("topic create salaries");
    shell.write_keys("salaries", "anna");
    shell.ok("topic create alias -c view.source=salaries");
    shell.ok("acl allow ANONYMOUS all -t *");
    shell.ok("acl deny ANONYMOUS read -t salaries");
    assert_ne!(shell.call("consume alias -e", "").0, 0);
    shell.ok("acl allow ANONYMOUS read -t alias");
    shell.ok("acl delete ANONYMOUS all -t *");
    assert_eq!(shell.values("alias"), "anna");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_command_acts_only_on_its_own_topic() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create orders -p 2");
    shell.write_keys("orders", "a b c d e f");
    shell.ok("topic delete orders");
    let undelete = shell.undo_of("deleted the topic orders");
    shell.ok("topic create orders");
    shell.ok("topic alter orders -c segment.ms=1h");
    let [delete, alter] =
        ["created the topic orders", "segment.ms"].map(|words| shell.undo_of(words));
    shell.ok("topic delete orders");
    shell.ok(&undelete);
    for undo in [delete, alter] {
        shell.refuses(&undo, "another one has its name now");
    }

    shell.ok("topic alter orders -c segment.ms=2h");
    shell.ok("group seek g -t orders --to start --new");
    shell.ok("group seek g --to end");
    let [alter, seek] = ["segment.ms", "moved the group g"].map(|words| shell.undo_of(words));
    shell.ok("topic shrink orders --partitions 1");
    shell.refuses(&seek, "was shrunk since");
    shell.shows(&alter, "segment.ms=default");

    shell.ok("topic alter orders -c segment.ms=3h");
    let alter = shell.undo_of("segment.ms");
    shell.ok("topic delete orders");
    let id = shell
        .undo_of("deleted the topic orders")
        .split(' ')
        .find(|word| word.starts_with("--id="))
        .unwrap()
        .to_owned();
    shell.ok(&format!("topic undelete orders {id} --as old"));
    shell.shows(&alter, "topic old to segment.ms=default");
    shell.ok("topic purge orders");
    shell.shows("changes --match deleted", "(no undo: the topic is no longer kept)");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_undo_of_a_new_user_keeps_its_older_denial() {
    let shell = Shell::start(OPEN_AUTHORIZER).await;
    shell.ok("acl deny bob read -t salaries");
    shell.ok("user create bob");
    shell.ok(&shell.undo_of("created the user bob"));
    shell.shows("user describe bob", "DENY");
    assert!(!shell.ok("user describe bob").contains("SCRAM"));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_retention_would_delete_at_once_are_refused() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create t -c retention.ms=1");
    let old = r#"{"payload":"old","ts":1000}"#;
    let (code, text) = shell.call("produce t -J", old);
    assert!(code == 1 && text.contains("--keep-retention"), "{text}");
    assert_eq!(shell.call("produce t -J --keep-retention", old).0, 0);
    shell.ok("topic delete t");
    shell.refuses("topic undelete t", "--keep-records");
    shell.ok("topic undelete t --keep-records");
    shell.shows("topic describe t", "retention.ms=-1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_behind_an_open_transaction_is_incomplete() {
    let shell = Shell::start(&[("transaction.state.log.num.partitions", "1")]).await;
    shell.ok("topic create t");
    let producer =
        shell.broker.client().set("transactional.id", "open").build().unwrap().producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(Record::to("t").value("open")).await.unwrap().await.unwrap();
    shell.write_keys("t", "anna");
    shell.is_incomplete("topic erase t --key anna --dry-run", "behind an open transaction");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_reaches_the_table_of_a_topic_that_has_come_back_under_another_name() {
    fn count_rows(path: &Path, text: &[u8]) -> usize {
        if let Ok(entries) = fs::read_dir(path) {
            return entries.flatten().map(|entry| count_rows(&entry.path(), text)).sum();
        }
        let is_data = path.extension().is_some_and(|ending| ending == "parquet");
        let bytes = fs::read(path).ok().filter(|_| is_data).unwrap_or_default();
        usize::from(bytes.windows(text.len()).any(|part| part == text))
    }
    let shell = Shell::start(&[]).await;
    shell.ok("topic create people -p 2 -c iceberg.mode=bytes -c iceberg.commit.ms=1000");
    shell.write_keys("people", "anna-meier bob");
    let rows = || count_rows(shell.broker.directory(), b"anna-meier");
    let wait = Polling::start();
    while rows() == 0 || !shell.call("jobs", "").1.contains("has all records") {
        assert!(wait.waited().as_secs() < 60);
        wait.pause().await;
    }
    for step in [
        "topic alter people -c iceberg.mode=off",
        "topic shrink people -p 1",
        "topic delete people",
        "topic undelete people --as old",
    ] {
        shell.ok(step);
    }
    shell.shows("topic erase old --key anna-meier", "Complete:");
    assert_eq!(rows(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seek_covers_partitions_without_a_commit_and_skips_a_topic_that_is_gone() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create t gone -p 2");
    shell.ok("group seek g -t t:0 -t gone --to end --new");
    shell.ok("topic delete gone");
    shell.ok("group seek g --to start");
    let offsets = shell.broker.client().build().unwrap().admin().list_group_offsets("g").await;
    let partitions = Vec::from_iter(offsets.unwrap().keys().map(ToString::to_string));
    assert_eq!(partitions, ["t-0", "t-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_reaches_the_backups_from_before_a_shrink_and_a_new_name() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create t other -p 2");
    shell.write_keys("t", "anna bob");
    fs::create_dir(shell.home.path().join("backups")).unwrap();
    let manual = format!("{}-manual", shell.backups());
    shell.ok(&format!("backup --to {manual}"));
    shell.ok(&format!("backup --to {} --schedule 1h", shell.backups()));
    let wait = Polling::start();
    while !shell.call("backup status", "").1.contains("The newest is backup 1") {
        assert!(wait.waited().as_secs() < 60);
        wait.pause().await;
    }
    for step in [
        "topic shrink t -p 1",
        "topic delete t",
        "topic undelete t --as old",
        "topic erase old --key anna",
        "topic delete old",
        "topic purge old",
    ] {
        shell.ok(step);
    }
    shell.ok(&format!("restore --from {manual} --topic t --rename t=a"));
    shell.ok(&format!("restore --from {} --topic t --rename t=b --skip erasures", shell.backups()));
    assert_eq!([shell.values("a"), shell.values("b")], ["bob", "bob"]);
    shell.refuses(
        "topic alter other -c store.earlier.topics=t:aq9Z4aRlSO6pw6FcMumZdA",
        "Only the controller",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_by_offset_names_the_letters_from_before_a_shrink() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    fail_into_dead_letter(&shell, Record::to("jobs").key("anna").value("secret"), WITH_COPIES)
        .await;
    shell.ok("group delete jobs");
    shell.ok("topic alter jobs -p 2");
    shell.ok("topic shrink jobs -p 1");
    let offset = shell.ok("consume jobs -e -f %o");
    shell.is_incomplete(
        &format!("topic erase jobs --partition 0 --offset {offset}"),
        "before a shrink",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_letter_that_is_made_up_is_not_sent() {
    let shell = Shell::start(&[OPEN_AUTHORIZER, ONE_STATE_PARTITION].concat()).await;
    fail_into_dead_letter(&shell, Record::to("jobs").key("anna").value("real"), WITH_COPIES).await;
    shell.ok("acl allow eve write -t dlq.jobs");
    let headers = shell.ok("consume dlq.jobs -e -f %h");
    let of_broker =
        headers.split(',').take_while(|header| !header.starts_with("__dlq.errors.message"));
    let options = String::from_iter(of_broker.map(|header| format!(" -H {header}")));
    for options in [options.clone(), options.replace("offset=0", "offset=9")] {
        assert_eq!(shell.call(&format!("produce dlq.jobs -k anna{options}"), "made-up\n").0, 0);
    }
    let (code, text) = shell.call("topic redrive dlq.jobs", "");
    assert!(
        code == 1 && text.contains("They differ") && text.contains("User:eve may write"),
        "{text}"
    );
    assert_eq!(shell.values("jobs"), "real real");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_letter_is_sent_only_once_and_only_when_its_transaction_has_committed() {
    let shell = Shell::start(
        &[ONE_STATE_PARTITION, &[("transaction.state.log.num.partitions", "1")]].concat(),
    )
    .await;
    shell.ok("topic create t");
    shell.ok("topic create view -c view.source=t");
    shell.ok("topic create dlq.a -c errors.deadletterqueue.group.enable=true");
    shell.ok("queue create q -t view -c errors.deadletterqueue.topic.name=dlq.a");
    shell.ok("group alter q -c share.isolation.level=read_uncommitted");
    let producer =
        shell.broker.client().set("transactional.id", "open").build().unwrap().producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(Record::to("t").value("job")).await.unwrap().await.unwrap();
    shell.ok(&format!("console-share-consumer --bootstrap-server {} --group q --topic view --reject --max-messages 1", shell.broker.bootstrap_servers()));
    shell.ok("consume dlq.a -c 1");
    shell.refuses("topic redrive dlq.a", "a transaction is open");
    producer.commit_transaction().await.unwrap();
    shell.ok("consume t -c 1");
    shell.shows("topic redrive dlq.a", "1 records were sent back");
    for step in [
        "topic delete dlq.a",
        "topic undelete dlq.a --as dlq.b",
        "group alter q -c errors.deadletterqueue.topic.name=dlq.b",
    ] {
        shell.ok(step);
    }
    shell.shows("topic redrive dlq.b", "0 records were sent back");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_of_a_purge_has_each_deleted_topic_of_the_name() {
    let shell = Shell::start(&[]).await;
    for step in ["topic create t", "topic delete t"].repeat(2) {
        shell.ok(step);
    }
    assert_eq!(shell.ok("topic purge t --dry-run").matches("--id=").count(), 2);
}
