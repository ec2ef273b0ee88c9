//! Commands that refuse before they would revive a value, double records, or apply half of a plan.

use kalda_testing::Broker;

use crate::records::run;

#[track_caller]
fn refuses(broker: &Broker, line: &str, input: &str, words: &str) {
    let error = run(broker, line, input).expect_err(line);
    assert!(error.contains(words), "{error}");
}

#[tokio::test]
async fn an_erasure_makes_no_older_value_current() {
    let broker = Broker::start().await;
    run(&broker, "topic create t --config cleanup.policy=compact", "").unwrap();
    run(&broker, "produce -t t -K:", "anna:1\nanna:2\nanna:3\nbob:4\n").unwrap();
    for more in ["", " --dry-run"] {
        refuses(
            &broker,
            &format!("topic erase t --partition 0 --offset 2{more}"),
            "",
            "older value at offset 1",
        );
    }
    for offset in [1, 3] {
        run(&broker, &format!("topic erase t --partition 0 --offset {offset}"), "").unwrap();
    }
    assert_eq!(run(&broker, "consume -t t -e -q", "").unwrap(), "1\n3\n");
    run(&broker, "topic create v --config view.source=t", "").unwrap();
    refuses(&broker, "topic erase v --key anna --dry-run", "", "Erase them from 't'");
}

#[tokio::test]
async fn a_resumed_resend_sends_only_what_is_missing() {
    let broker = Broker::start().await;
    run(&broker, "produce -t t -K:", "k:a\nk:b\n").unwrap();
    let first = "topic resend t --partition 0 --offset 0";
    run(&broker, first, "").unwrap();
    for _ in 0..2 {
        run(&broker, "topic resend t --key k --resume", "").unwrap();
    }
    run(&broker, &format!("{first} --set-value c --resume"), "").unwrap();
    run(&broker, first, "").unwrap();
    assert_eq!(run(&broker, "consume -t t -e -q", "").unwrap(), "a\nb\na\nb\nc\na\n");
    run(&broker, "produce -t t", &"x\n".repeat(1000)).unwrap();
    run(&broker, &format!("{first} --resume"), "").unwrap();
    assert!(run(&broker, "consume -t t -e -q", "").unwrap().ends_with("x\n"));
}

#[tokio::test]
async fn a_plan_whose_changes_exceed_a_total_together_changes_nothing() {
    let broker = Broker::start().await;
    let file = |a, b| format!("topics:\n  s.a: {{partitions: {a}}}\n  s.b: {{partitions: {b}}}\n");
    run(&broker, "apply -f -", &(file(1, 1) + "topic-rules:\n  s.: {max-partitions: 4}\n"))
        .unwrap();
    refuses(&broker, "apply -f - --dry-run", &file(3, 2), "max-partitions=4");
    refuses(&broker, "apply -f -", &file(3, 2), "Nothing was changed");
    run(&broker, "apply -f -", &file(2, 2)).unwrap();
}

#[tokio::test]
async fn a_plan_whose_new_default_makes_its_topic_break_a_rule_changes_nothing() {
    let broker = Broker::start_with(&[("log.retention.ms", "604800000")]).await;
    run(&broker, "apply -f -", "topic-rules: {t: {retention.ms: ..30d}}").unwrap();
    let file =
        |time| format!("brokers: {{<default>: {{log.retention.ms: {time}}}}}\ntopics: {{t: {{}}}}");
    refuses(&broker, "apply -f - --dry-run", &file("40d"), "with the new defaults");
    refuses(&broker, "apply -f -", &file("40d"), "Nothing was changed");
    run(&broker, "apply -f -", &file("20d")).unwrap();
}

#[tokio::test]
async fn a_cluster_with_a_half_restored_topic_is_not_healthy() {
    let broker = Broker::start().await;
    run(&broker, "topic create t --config store.restoring=backup", "").unwrap();
    run(&broker, "cluster health", "").unwrap_err();
    run(&broker, "topic alter t --unset store.restoring", "").unwrap();
    run(&broker, "cluster health", "").unwrap();
}
