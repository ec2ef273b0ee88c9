//! Mistakes that are refused or mended while everything runs.

use std::time::Duration;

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
