//! Mistakes that are refused or mended while everything runs.

use std::time::Duration;

use serde_json::Value;

use crate::nouns::{OPEN_AUTHORIZER, Shell};

const LONG: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn not_even_a_super_user_deletes_or_empties_a_protected_topic() {
    let shell = Shell::start(OPEN_AUTHORIZER).await;
    shell.ok("topic create t -c deletion.protection=true");
    assert_eq!(shell.call("produce t", "a\n").0, 0);
    for mistake in [
        "delete t",
        "delete t --dry-run",
        "empty t",
        "trim t --before 1",
        "alter t -c retention.ms=1s",
    ] {
        shell.refuses(&format!("topic {mistake}"), "protected");
    }
    let admin = shell.broker.client().build().unwrap().admin();
    let emptied = admin.delete_records(&kalda_client::TopicPartition::new("t", 0), 1).await;
    assert_eq!(emptied.unwrap_err().code(), Some(kalda_client::ErrorCode::PolicyViolation));
    assert_eq!(shell.ok("consume t -e"), "a");
    shell.ok("topic create c -c deletion.protection=true -c cleanup.policy=compact -c min.compaction.lag.ms=1d");
    shell.refuses("topic alter c -c min.compaction.lag.ms=1s", "protected");
    shell.ok("topic alter t --unset deletion.protection");
    shell.ok("topic delete t");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_shortens_the_retention_only_if_that_deletes_nothing_or_it_says_yes() {
    let shell = Shell::start(&[("log.retention.ms", "604800000")]).await;
    let producer = shell.broker.client().build().unwrap().producer().unwrap();
    let now_ms = kalda_env::Clock::wall_ms(&kalda_env::SystemClock::new()).0;
    for (topic, settings, days) in [("own", "-c retention.ms=30d", 10), ("plain", "-p 1", 2)] {
        shell.ok(&format!("topic create {topic} {settings}"));
        let record = kalda_client::Record::to(topic).key("k").timestamp(now_ms - days * 86_400_000);
        producer.send(record).await.unwrap().await.unwrap();
    }
    let file = "topics:\n own:\n  configs:\n   retention.ms: 30\n";
    std::fs::write(shell.home.path().join("cluster.yaml"), file).unwrap();
    for (mistake, topic) in [
        ("topic alter own -c retention.ms=30", "own"),
        ("topic alter own --unset retention.ms", "own"),
        ("topic alter own -c retention.bytes=10", "own"),
        ("topic alter own -c cleanup.policy=compact", "own"),
        ("broker alter --all -c log.retention.ms=1d", "plain"),
        ("apply --file cluster.yaml", "own"),
    ] {
        let loss = format!("would delete stored records of {topic} for good");
        shell.refuses(mistake, &loss);
        shell.shows(&format!("{mistake} --dry-run"), &loss);
    }
    shell.shows("topic describe own", "retention.ms=2592000000");
    shell.ok("topic alter own -c retention.ms=11d -c retention.bytes=1GB");
    shell.ok("broker alter --all -c log.retention.ms=3d");
    shell.ok("topic alter own -c retention.ms=1s --yes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_group_is_moved_and_its_member_does_not_commit_over_that() {
    let quick = [
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.consumer.min.heartbeat.interval.ms", "100"),
        ("group.consumer.heartbeat.interval.ms", "100"),
    ];
    let shell = Shell::start(&quick).await;
    shell.ok("topic create t");
    assert_eq!(shell.call("produce t", "a\nb\nc\nd\n").0, 0);
    for group in ["classic", "consumer"] {
        let client = shell.broker.client().set("group.id", group).set("group.protocol", group);
        let client = client.set("auto.offset.reset", "earliest").set("enable.auto.commit", "false");
        let mut member = client.build().unwrap().group_consumer("t").unwrap();
        assert_eq!(member.poll(LONG).await.unwrap().len(), 4);
        shell.shows(&format!("group seek {group} -t t --to 2"), "rejoin");
        // It is refused, or has nothing to commit because the member has noticed its removal.
        let _lost = member.commit().await;
        shell.shows(&format!("group describe {group} --json"), "\"currentOffset\":2,");
        assert_eq!(member.poll(LONG).await.unwrap()[0].offset.0, 2);
        member.commit().await.unwrap();
        shell.shows(&format!("group describe {group} --json"), "\"currentOffset\":4,");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_in_the_history_undo_each_change() {
    let settings = [OPEN_AUTHORIZER, &[("schema.registry.listener", "127.0.0.1:0")]].concat();
    let shell = Shell::start(&settings).await;
    std::fs::write(shell.home.path().join("long.avsc"), "\"long\"").unwrap();
    shell.ok("topic create t -c retention.ms=1h");
    assert_eq!(shell.call("produce t", "a\nb\n").0, 0);
    shell.ok("group seek g --new -t t --to 1");
    shell.ok("acl deny eve read -t t --prefixed");
    let quota =
        format!("configs --bootstrap-server {} --user bob", shell.broker.bootstrap_servers());
    let state = || {
        let views = ["topic describe t", "group describe g", "user list", "acl list"];
        let more = ["schema list", &format!("{quota} --describe")].map(|line| shell.ok(line));
        (views.map(|line| shell.ok(line)), more)
    };
    let history = || -> Vec<Value> { serde_json::from_str(&shell.ok("changes --json")).unwrap() };
    let (before, earlier) = (state(), history().len());
    for mistake in [
        "topic create u -p 2",
        "topic alter t -c retention.ms=2h -c cleanup.policy=compact,delete --yes",
        "topic alter t -c retention.ms=1s --dry-run",
        "broker alter --all -c log.retention.ms=5000 --yes",
        "group seek g --to end",
        "user create bob",
        "acl allow bob read DescribeConfigs -t t",
        "acl delete eve read -t t --prefixed --denied",
        "schema register s long.avsc",
        &format!("{quota} --alter --add-config producer_byte_rate=1024"),
    ] {
        shell.ok(mistake);
    }
    let entries = history().split_off(earlier);
    assert_eq!(
        Vec::from_iter(entries.iter().map(|entry| entry["change"].as_str().unwrap())),
        [
            "created the topic u: partitions=2, replicas=1",
            "changed the topic t: cleanup.policy (default) -> compact,delete, retention.ms 3600000 -> 7200000",
            "changed all brokers: log.retention.ms (default) -> 5000",
            "moved the group g: t-0 1 -> 2",
            "created the user bob",
            "set the password for SCRAM-SHA-512 of the user bob",
            "added the ACL that allows User:bob Read, DescribeConfigs on the topic t",
            "removed the ACL that denies User:eve Read on each topic that begins with t",
            "registered the schema with the id 1 under s",
            "changed the quotas of user bob: producer_byte_rate (default) -> 1024",
        ]
    );
    // The deletion of the user also removes its second password.
    for entry in
        entries.iter().rev().filter(|entry| !entry["change"].to_string().contains("password"))
    {
        assert_eq!(entry["user"], "User:ANONYMOUS");
        shell.ok(entry["undo"][0].as_str().unwrap().strip_prefix("kalda ").unwrap());
    }
    assert_eq!(state(), before);
    shell.refuses("topic describe u", "There is no topic u");
    let undo = |count: usize| {
        for entry in &history()[count..] {
            shell.ok(entry["undo"][0].as_str().unwrap().strip_prefix("kalda ").unwrap());
        }
    };
    shell.refuses("schema undelete s --version 1", "--version takes no other argument");
    shell.ok("schema undelete s");
    shell.refuses("schema undelete s 1", "no deleted version 1");
    shell.ok("user create carol --role reader --prefix t");
    let whole = || ["user list", "schema list s", "schema get s 1"].map(|line| shell.ok(line));
    let before = whole();
    for mistake in ["schema delete s", "schema delete s 1", "user delete carol"] {
        let count = history().len();
        shell.ok(mistake);
        // Each password goes in a request of its own.
        undo(count + usize::from(mistake.starts_with("user")));
        assert_eq!(whole(), before, "{mistake}");
    }
    let count = history().len();
    shell.ok("topic erase t --partition 0 --offset 0");
    let added = Vec::from_iter(history()[count..].iter().map(|entry| entry["change"].clone()));
    assert_eq!(added, ["ordered an erasure in the topic t"]);
    shell.ok("topic empty t");
    shell.shows("changes --since 1h-ago --match records", "deleted the records of t-0 before 2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_invisible_and_comes_back_with_its_offsets_settings_and_groups() {
    let mut shell = Shell::start(&[]).await;
    shell.ok("topic create t -p 2 -c retention.ms=30d");
    assert_eq!(shell.call("produce t -p 1", "a\nb\nc\nd\n").0, 0);
    shell.ok("topic trim t:1 --before 1");
    shell.ok("group seek g --new -t t:1 --to 3");
    shell.ok(&format!(
        "topics --delete --topic t --bootstrap-server {}",
        shell.broker.bootstrap_servers()
    ));
    assert!(!shell.ok("topic list --json").contains("\"t\""));
    let admin = shell.broker.client().build().unwrap().admin();
    assert!(admin.list_group_offsets("g").await.unwrap().is_empty());
    shell.shows("changes", "undo: kalda topic undelete t --id=");
    shell.broker.restart().await;

    // Another topic takes the name, and the group reads that topic too.
    shell.ok("topic create t");
    assert_eq!(shell.call("produce t", "new\n").0, 0);
    shell.ok("group seek g --new -t t --to 1");
    shell.refuses("topic undelete t", "--as NAME");
    shell.shows("topic undelete t --as old --dry-run", "Would undelete");
    shell.ok("topic undelete t --as old");
    for _ in 0..2 {
        assert_eq!(shell.ok("consume old -e -q -f %o%s,"), "1b,2c,3d,");
        assert_eq!(shell.ok("consume t -e -q"), "new");
        shell.shows("topic describe old", "retention.ms=2592000000");
        let offsets = admin.list_group_offsets("g").await.unwrap();
        let offsets = Vec::from_iter(
            offsets.iter().map(|(at, committed)| format!("{at}:{}", committed.offset)),
        );
        assert_eq!(offsets, ["old-1:3", "t-0:1"]);
        shell.broker.restart().await;
    }
    shell.refuses("topic undelete t", "keeps no such");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_purge_and_the_end_of_its_time_make_a_deletion_final() {
    let shell = Shell::start(&[]).await;
    let has_bytes = |topic: &str| {
        let names = std::fs::read_dir(shell.broker.directory().join("data"))
            .unwrap()
            .map(|entry| entry.unwrap().file_name());
        names.into_iter().any(|name| name.to_string_lossy().starts_with(&format!("{topic}-0.")))
    };
    for topic in ["purged", "erased", "replaced"] {
        shell.ok(&format!("topic create {topic}"));
        assert_eq!(shell.call(&format!("produce {topic} -K:"), "anna:1\n").0, 0);
        shell.ok(&format!("topic delete {topic}"));
        assert!(has_bytes(topic));
    }
    shell.ok("topic create replaced");
    shell.ok("topic purge purged");
    let (code, text) = shell.call("topic erase erased,replaced --key anna", "");
    assert!(code == 4 && text.contains("erased is deleted"), "{text}");
    for topic in ["erased", "replaced"] {
        assert!(has_bytes(topic), "{topic}");
        shell.ok(&format!("topic purge {topic}"));
    }
    for topic in ["purged", "erased", "replaced"] {
        assert!(!has_bytes(topic), "{topic}");
        shell.refuses(&format!("topic undelete {topic}"), "keeps no such");
    }
    shell.ok("broker alter --all -c deleted.topic.retention.ms=1");
    shell.ok("topic create late");
    assert_eq!(shell.call("produce late", "a\n").0, 0);
    shell.ok("topic delete late");
    let deadline = std::time::Instant::now() + LONG;
    while has_bytes("late") {
        assert!(std::time::Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_an_empty_partition_comes_back_again_and_again() {
    let shell = Shell::start(&[]).await;
    shell.ok("topic create t -p 2");
    assert_eq!(shell.call("produce t -p 1", "a\n").0, 0);
    for _ in 0..8 {
        shell.ok("topic delete t");
        shell.ok("topic undelete t");
    }
    assert_eq!(shell.ok("consume t -e -q"), "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_has_missed_a_deletion_and_its_purge_is_removed() {
    let mut shell = Shell::start(&[]).await;
    let (data, away) = (shell.broker.directory().join("data"), shell.home.path().join("away"));
    shell.ok("topic create t");
    assert_eq!(shell.call("produce t", "secret\n").0, 0);
    std::fs::create_dir(&away).unwrap();
    for file in std::fs::read_dir(data.join("t-0")).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), away.join(file.file_name())).unwrap();
    }
    shell.ok("topic delete t");
    shell.ok("topic purge t");
    shell.broker.stop().await;
    std::fs::rename(&away, data.join("t-0")).unwrap();
    shell.broker.restart().await;
    let names = || std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
    let deadline = std::time::Instant::now() + LONG;
    while let Some(name) = names().find(|name| name.to_string_lossy().starts_with("t-0")) {
        assert!(name.to_string_lossy().ends_with("-delete"), "{}", name.display());
        assert!(std::time::Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_schedule_repeats_a_backup_that_has_failed() {
    let home = tempfile::tempdir().unwrap();
    let store = home.path().join("store");
    let url = format!("file://{}", store.display());
    let shell = Shell::start(&[("allowed.locations", &url)]).await;
    let schedule = format!("backup --to {url} --schedule 1h");
    shell.refuses(&schedule, "The last attempt failed");
    std::fs::create_dir(&store).unwrap();
    shell.ok(&schedule);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undeletion_names_what_is_gone_and_gives_nobody_a_right() {
    let mut shell = Shell::start(OPEN_AUTHORIZER).await;
    shell.ok("topic create salaries -p 2");
    for partition in 0..2 {
        assert_eq!(
            shell.call(&format!("produce salaries -p {partition}"), &format!("{partition}\n")).0,
            0
        );
    }
    let acls = |shell: &Shell, words: &str| {
        shell.ok(&format!("acls --bootstrap-server {} {words}", shell.broker.bootstrap_servers()))
    };
    acls(&shell, "--add --deny-principal User:analyst --operation Read --topic salaries");
    acls(&shell, "--add --allow-principal User:intern --operation Read --topic public");
    shell.ok("group seek g --new -t salaries --to 1");
    shell.ok("topic delete salaries");
    shell.broker.stop().await;
    let entries = std::fs::read_dir(shell.broker.directory().join("data"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let lost = entries.into_iter().find(|path| path.to_string_lossy().contains("salaries-0."));
    std::fs::remove_dir_all(lost.unwrap()).unwrap();
    shell.broker.restart().await;
    shell.refuses("topic undelete salaries", "partition 0: no broker has all its records");
    shell.refuses("topic undelete salaries --partial --as public", "User:intern may read public");
    assert_eq!(shell.call("topic undelete salaries --partial --as pay", "").0, 4);
    assert_eq!(shell.ok("consume pay -e -q"), "1");
    let offsets = shell.broker.client().build().unwrap().admin().list_group_offsets("g").await;
    assert_eq!(Vec::from_iter(offsets.unwrap().values().map(|committed| committed.offset)), [0, 1]);
    assert!(acls(&shell, "--list --topic pay").contains("User:analyst"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undeletion_shows_no_aborted_record_no_other_source_and_no_cut_log() {
    let shell = Shell::start(&[("transaction.state.log.num.partitions", "1")]).await;
    shell.ok("topic create t");
    shell.ok("topic create v -c view.source=t");
    let producer =
        shell.broker.client().set("transactional.id", "x").build().unwrap().producer().unwrap();
    let send = async |value: &'static str| {
        producer.begin_transaction().unwrap();
        producer.send(kalda_client::Record::to("t").value(value)).await.unwrap().await.unwrap();
    };
    producer.init_transactions().await.unwrap();
    send("aborted").await;
    shell.ok("topic delete v");
    shell.ok("topic delete t");
    producer.abort_transaction().await.unwrap();
    shell.ok("topic create t");
    shell.refuses("topic undelete v", "undelete it first");
    shell.ok("topic delete t");
    let deleted: Vec<Value> =
        serde_json::from_str(&shell.ok("topic list --deleted --json")).unwrap();
    let (code, text) =
        shell.call(&format!("topic undelete t --id={}", deleted[1]["id"].as_str().unwrap()), "");
    assert!(code == 4 && text.contains("count as aborted"), "{text}");
    send("next").await;
    producer.commit_transaction().await.unwrap();
    assert_eq!(shell.ok("consume t -c 1 -q -X isolation.level=read_committed"), "next");
    shell.ok("topic undelete v");

    shell.ok("topic create cut");
    assert_eq!(shell.call("produce cut", "a\n").0, 0);
    shell.ok("group seek g --new -t cut --to 1");
    shell.ok("group delete g");
    shell.shows("changes", "undo: kalda group seek g --new --topic=cut:0 --to=1");
    shell.ok("topic delete cut");
    shell.shows("topic list --deleted", "cut");
    let mut entries = std::fs::read_dir(shell.broker.directory().join("data"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let kept = entries.find(|path| path.to_string_lossy().contains("cut-0.")).unwrap();
    std::fs::write(kept.join("00000000000000000000.log"), "").unwrap();
    shell.refuses("topic undelete cut", "no broker has all its records");
    shell.refuses("topic undelete cut --partial --as __cluster_metadata", "prohibited");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offsets_of_a_group_with_many_partitions_can_be_brought_back() {
    let shell = Shell::start(&[]).await;
    let topic = "t".repeat(240);
    shell.ok(&format!("topic create {topic} -p 9"));
    std::fs::write(
        shell.home.path().join("lines"),
        String::from_iter((0..99).map(|n| format!("{n}:v\n"))),
    )
    .unwrap();
    shell.ok(&format!("produce {topic} -K: -l lines"));
    // The last partition has no offset.
    shell.ok(&format!("group seek g --new -t {topic}:0,1,2,3,4,5,6,7 --to 1"));
    let admin = shell.broker.client().build().unwrap().admin();
    let history = || -> Vec<Value> { serde_json::from_str(&shell.ok("changes --json")).unwrap() };
    let servers = shell.broker.bootstrap_servers();
    for mistake in [
        format!("group seek g -t {topic} --to end"),
        format!(
            "consumer-groups --bootstrap-server {servers} --delete-offsets --group g --topic {topic}"
        ),
        "group delete g".to_owned(),
    ] {
        let earlier = history().len();
        shell.ok(&mistake);
        let entries = history().split_off(earlier);
        assert!(entries.len() > 1, "{mistake}");
        for undo in entries.iter().flat_map(|entry| entry["undo"].as_array().unwrap()) {
            shell.ok(undo.as_str().unwrap().strip_prefix("kalda ").unwrap());
        }
        let offsets = admin.list_group_offsets("g").await.unwrap();
        let offsets = Vec::from_iter(offsets.values().take(8).map(|committed| committed.offset));
        assert_eq!(offsets, [1; 8], "{mistake}");
    }
}
