//! The command, the console and `kalda apply` judge each operation alike.

use std::collections::BTreeSet;

use kalda_client::Record;
use kalda_operations::Operation;
use serde_json::{Value, json};

use crate::console::{Console, assert_refused};
use crate::nouns::OPEN_AUTHORIZER;
use crate::records::run;

/// A state of the cluster, and one change in the words of each front end.
struct Case {
    /// Or `refused`.
    verdict: &'static str,
    command: Option<&'static str>,
    operation: Value,
    /// The topics of a cluster file, and the options of `apply`.
    file: Option<[&'static str; 2]>,
}

fn case(verdict: &'static str, command: &'static str, kind: &str, mut operation: Value) -> Case {
    operation["kind"] = kind.into();
    Case { verdict, command: Some(command).filter(|line| !line.is_empty()), operation, file: None }
}

fn cases() -> Vec<Case> {
    let topic = |name| json!({ "name": name });
    let alter = |name, setting: &str, value: Option<&str>| json!({ "owner": { "topic": topic(name) }, "values": { setting: value } });
    let delete = |name| json!({ "topics": [topic(name)] });
    let acl = json!([{ "principal": "User:bob", "resource": "TOPIC", "name": "t", "pattern": "LITERAL", "operation": "READ", "permission": "ALLOW", "host": "*" }]);
    let with_file = |case: Case, topics, options| Case { file: Some([topics, options]), ..case };
    vec![
        with_file(
            case("safe", "topic create new", "createTopics", json!({ "topics": [topic("new")] })),
            "new: {}",
            "",
        ),
        case(
            "destructive",
            "topic create __mine",
            "createTopics",
            json!({ "topics": [topic("__mine")] }),
        ),
        case("destructive", "topic delete t", "deleteTopics", delete("t")),
        with_file(
            case("refused", "topic delete safe", "deleteTopics", delete("safe")),
            "{t: {}, old: {}, source: {}, view: {}}",
            " --delete topics",
        ),
        with_file(
            case("refused", "topic delete source", "deleteTopics", delete("source")),
            "{t: {}, old: {}, safe: {}, view: {}}",
            " --delete topics",
        ),
        case("safe", "topic undelete gone", "undelete", json!({ "topic": topic("gone") })),
        case(
            "refused",
            "topic undelete gone --as t",
            "undelete",
            json!({ "topic": topic("gone"), "name": "t" }),
        ),
        case("destructive", "topic purge gone", "purge", json!({ "topic": topic("gone") })),
        with_file(
            case(
                "safe",
                "topic alter t -c retention.ms=1d",
                "alter",
                alter("t", "retention.ms", Some("1d")),
            ),
            "t: {configs: {retention.ms: 1d}}",
            "",
        ),
        with_file(
            case(
                "needsConsent",
                "topic alter t -c retention.ms=30",
                "alter",
                alter("t", "retention.ms", Some("30")),
            ),
            "t: {configs: {retention.ms: 30}}",
            "",
        ),
        with_file(
            case(
                "needsConsent",
                "topic alter t -c retention.bytes=1",
                "alter",
                alter("t", "retention.bytes", Some("1")),
            ),
            "t: {configs: {retention.bytes: 1}}",
            "",
        ),
        with_file(
            case(
                "needsConsent",
                "topic alter t -c cleanup.policy=compact",
                "alter",
                alter("t", "cleanup.policy", Some("compact")),
            ),
            "t: {configs: {cleanup.policy: compact}}",
            "",
        ),
        case(
            "needsConsent",
            "topic alter old --unset retention.ms",
            "alter",
            alter("old", "retention.ms", None),
        ),
        with_file(
            case(
                "refused",
                "topic alter safe -c retention.ms=30",
                "alter",
                alter("safe", "retention.ms", Some("30")),
            ),
            "safe: {configs: {retention.ms: 30}}",
            "",
        ),
        case(
            "refused",
            "topic alter t --unset retention.mss",
            "alter",
            alter("t", "retention.mss", None),
        ),
        case(
            "needsConsent",
            "broker alter --all -c log.retention.ms=30",
            "alter",
            json!({ "owner": { "broker": "" }, "values": { "log.retention.ms": "30" } }),
        ),
        case(
            "refused",
            "table rebuild t --finish",
            "rebuildTable",
            json!({ "topic": topic("t"), "step": "finish" }),
        ),
        case("destructive", "topic empty t", "empty", json!({ "topic": topic("t") })),
        case("refused", "topic empty safe", "empty", json!({ "topic": topic("safe") })),
        case(
            "destructive",
            "topic trim t --before 1",
            "trim",
            json!({ "scope": { "topic": topic("t") }, "before": { "kind": "offset", "value": 1 } }),
        ),
        case(
            "refused",
            "topic trim safe --before 0",
            "trim",
            json!({ "scope": { "topic": topic("safe") }, "before": { "kind": "offset", "value": 0 } }),
        ),
        case("safe", "", "elect", json!({ "partitions": [[topic("t"), [0]]], "isUnclean": true })),
        case("safe", "", "reassign", json!({ "topic": topic("t"), "replicas": [[0, [1]]] })),
        case(
            "refused",
            "",
            "abort",
            json!({ "topic": topic("t"), "partition": 0, "startOffset": 0 }),
        ),
        case("destructive", "", "seek", json!({ "group": "g", "to": { "kind": "latest" } })),
        case(
            "refused",
            "group seek g --to 9",
            "seek",
            json!({ "group": "g", "to": { "kind": "offset", "value": 9 } }),
        ),
        case("destructive", "group delete g", "deleteGroups", json!({ "group": "g" })),
        case(
            "refused",
            "queue create g -t t",
            "createQueue",
            json!({ "group": "g", "topic": "t", "settings": {} }),
        ),
        case(
            "safe",
            "queue retry jobs",
            "settleFailed",
            json!({ "group": "jobs", "isRetry": true }),
        ),
        case("destructive", "queue drop jobs", "settleFailed", json!({ "group": "jobs" })),
        case(
            "safe",
            "queue alter jobs --attempts 9",
            "changeQueue",
            json!({ "group": "jobs", "settings": { "share.delivery.count.limit": "9" } }),
        ),
        case(
            "safe",
            "queue pause jobs",
            "pauseQueue",
            json!({ "group": "jobs", "isPaused": true }),
        ),
        case(
            "destructive",
            "queue cancel jobs --key k",
            "cancelJobs",
            json!({ "group": "jobs", "key": "k" }),
        ),
        case("destructive", "queue delete jobs", "deleteQueue", json!({ "group": "jobs" })),
        case("safe", "acl allow bob read -t t", "addAcls", json!({ "acls": acl })),
        case("destructive", "acl delete bob read -t t", "deleteAcls", json!({ "acls": acl })),
        case(
            "refused",
            "user create bob",
            "addUser",
            json!({ "name": "bob", "password": "secret" }),
        ),
        case("safe", "", "setPassword", json!({ "name": "bob", "password": "secret" })),
        case("destructive", "user delete bob", "deleteUser", json!({ "name": "bob" })),
        case("safe", "", "setQuotas", json!({ "values": [] })),
    ]
}

async fn cluster() -> Console {
    let console = Console::start(
        &[
            OPEN_AUTHORIZER,
            &[
                ("share.coordinator.state.topic.num.partitions", "1"),
                ("log.retention.ms", "604800000"),
            ],
        ]
        .concat(),
    )
    .await;
    console.tool("topic create t gone source");
    console.tool("topic create old -c retention.ms=-1");
    console.tool("topic create safe -c deletion.protection=true -c retention.ms=7d");
    console.fill("t", 0);
    let producer = console.broker.client().build().unwrap().producer().unwrap();
    producer.send(Record::to("old").value("v").timestamp(1000)).await.unwrap().await.unwrap();
    for line in [
        "topic create view -c view.source=source",
        "topic delete gone",
        "group seek g -t t --to start --new",
        "queue create jobs -t t",
        "user create bob",
        "acl allow bob read -t t",
    ] {
        console.tool(line);
    }
    console
}

#[tokio::test(flavor = "multi_thread")]
async fn each_front_end_has_the_same_verdict() {
    let (console, mut kinds) = (cluster().await, BTreeSet::new());
    for Case { verdict, command, operation, file } in cases() {
        kinds.insert(serde_json::from_value::<Operation>(operation.clone()).unwrap().kind());
        let plan = console.post("plan", operation.clone()).await;
        assert_eq!(
            plan.as_ref().map_or("refused", |plan| plan["verdict"].as_str().unwrap()),
            verdict,
            "{operation}: {plan:?}"
        );
        if let Some(line) = command {
            let shown = run(&console.broker, &format!("{line} --dry-run --json"), "");
            let shown =
                shown.map(|text| serde_json::from_str::<Value>(&text).unwrap()["plan"].clone());
            assert_eq!(
                shown.as_ref().map_or("refused", |plan| plan["verdict"].as_str().unwrap()),
                verdict,
                "{line}: {shown:?}"
            );
            if verdict == "needsConsent" {
                assert!(run(&console.broker, line, "").unwrap_err().contains("--yes"), "{line}");
            }
        }
        if let Some([topics, options]) = file {
            let (line, text) = (format!("apply -f -{options}"), format!("topics:\n  {topics}\n"));
            let reviewed = run(&console.broker, &format!("{line} --dry-run"), &text);
            assert_eq!(reviewed.is_err(), verdict == "refused", "{text}: {reviewed:?}");
            if verdict == "needsConsent" {
                assert!(
                    run(&console.broker, &line, &text).unwrap_err().contains("--yes"),
                    "{text}"
                );
            }
        }
    }
    assert_eq!(kinds, BTreeSet::from_iter(Operation::KINDS.iter().copied()));
    assert_eq!([console.records("t"), console.records("old")], [2, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_without_a_loss_is_not_applied_when_it_has_got_one() {
    let console = cluster().await;
    let operation = json!({ "kind": "alter", "owner": { "topic": { "name": "source" } }, "values": { "cleanup.policy": "compact" } });
    let plan = console.post("plan", operation).await.unwrap();
    assert_eq!(plan["verdict"], "safe");
    console.fill("source", 0);
    assert_refused(console.apply(&plan).await, 409, "since the plan");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_undoes_changes_and_brings_a_topic_back() {
    let console = cluster().await;
    let state = || {
        ["topic describe t", "group describe g --json", "acl list", "user list", "topic list"]
            .map(|line| console.tool(line))
    };
    let before = state();
    for line in [
        "topic alter t -c segment.ms=1h",
        "group seek g --to end",
        "group delete g",
        "acl deny bob write -t shop. --prefixed",
        "acl delete bob read -t t",
        "user create eve",
        "topic create new",
        "topic delete old",
    ] {
        console.tool(line);
        let entries = console.get("changes").await["entries"].as_array().unwrap().clone();
        let mut newest = entries
            .iter()
            .rev()
            .map(|entry| &entry["operation"])
            .filter(|operation| !operation.is_null());
        console.operate(newest.next().unwrap().clone()).await.unwrap();
        assert_eq!(state(), before, "{line}");
    }
    let deleted = console.get("deleted").await["topics"].clone();
    assert_eq!([&deleted[0]["name"], &deleted[1]["name"]], ["new", "gone"]);
    console.operate(json!({ "kind": "undelete", "topic": deleted[1] })).await.unwrap();
    assert_eq!(console.records("gone"), 0);
}
