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
        "topic alter t -c retention.ms=2h -c cleanup.policy=compact,delete",
        "topic alter t -c retention.ms=1s --dry-run",
        "broker alter --all -c log.retention.ms=5000",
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
    let count = history().len();
    shell.ok("topic erase t --partition 0 --offset 0");
    assert_eq!(history().len(), count, "the state of an erasure is no setting");
    shell.ok("topic empty t");
    shell.shows("changes --since 1h-ago --match records", "deleted the records of t-0 before 2");
}
