//! `kalda topic erase` finds a key in all its spellings, in several topics and in dead letters.

use std::process::Command;

use kalda_client::Record;
use kalda_extensions::calls::copies::Query;
use kalda_extensions::state::hold::{ERASURES, Hold};
use kalda_testing::Broker;
use serde_json::{Value, json};

use crate::records::{post, run, with_registry};

const OPEN_AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

/// Runs `topic erase`, and returns all that it has printed.
#[track_caller]
fn erase(broker: &Broker, line: &str, code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(["topic", "erase"]).args(line.split(' '));
    let output = command.args(["-b", &broker.bootstrap_servers()]).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    printed
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

/// The value of each record is its position among the keys.
async fn write(broker: &Broker, topic: &str, keys: &[&[u8]]) {
    let producer = broker.client().build().unwrap().producer().unwrap();
    for (number, key) in keys.iter().enumerate() {
        let record = Record::to(topic).key(key.to_vec()).value(number.to_string());
        producer.send(record).await.unwrap().await.unwrap();
    }
}

fn values(broker: &Broker, topic: &str) -> String {
    run(broker, &format!("consume {topic} -e -q"), "").unwrap().replace('\n', "")
}

async fn register(url: &str, subject: &str, schema: Value) {
    let body = json!({ "schema": schema.to_string() });
    post(format!("{url}/subjects/{subject}/versions"), body).await.unwrap();
}

fn deny(broker: &Broker, operation: &str, topic: &str) {
    let acl = |kind, operation| {
        format!(
            "acls --add --{kind}-principal User:ANONYMOUS --operation {operation} --topic {topic}"
        )
    };
    run(broker, &acl("allow", "All"), "").unwrap();
    run(broker, &acl("deny", operation), "").unwrap();
}

/// Waits until a mirror follows the erasures in `t`.
async fn await_mirror(source: &Broker) {
    await_mirror_of(source, "t").await;
}

async fn await_mirror_of(source: &Broker, topic: &str) {
    let admin = source.client().build().unwrap().admin();
    let wait = kalda_inspect::polling::Polling::start();
    while kalda_moves::erase::mirrors(&admin, topic).await.unwrap().unwrap().followers.is_empty() {
        assert!(wait.waited().as_secs() < 60, "no mirror follows {topic}");
        wait.pause().await;
    }
}

/// `t` has the keys `anna` and `bob`, and `dlq.t` a letter of `anna` from another topic, and one of each.
fn write_letters(broker: &Broker) {
    run(broker, "produce -t t -K:", "anna:1\nbob:2\n").unwrap();
    run(broker, "topic create other", "").unwrap();
    run(broker, "topic create dlq.t -c errors.deadletterqueue.group.enable=true", "").unwrap();
    for (topic, offset, letter) in [("other", 0, "anna:0"), ("t", 0, "anna:1"), ("t", 1, "bob:2")] {
        let about = format!(
            "-H __dlq.errors.topic={topic} -H __dlq.errors.partition=0 -H __dlq.errors.offset={offset}"
        );
        run(broker, &format!("produce -t dlq.t -K: {about}"), letter).unwrap();
    }
}

#[tokio::test]
async fn a_key_is_erased_under_every_schema_id() {
    let (broker, url, _) = with_registry().await;
    let key = |doc| json!({"type": "record", "name": "K", "doc": doc, "fields": [{"name": "name", "type": "string"}]});
    for (subject, doc) in [("t-key", "old"), ("t-key", "new"), ("K", "by its name")] {
        register(&url, subject, key(doc)).await;
    }
    run(&broker, "schema delete t-key 1", "").unwrap();
    let of = |id, name: &str| [&[0, 0, 0, 0, id, 2 * name.len() as u8], name.as_bytes()].concat();
    let keys = ["anna", "bert", "cleo"].map(|name| [1, 2, 3].map(|id| of(id, name))).concat();
    write(&broker, "t", &Vec::from_iter(keys.iter().map(Vec::as_slice))).await;

    assert_has(
        &erase(&broker, r#"t --key {"name":"anna"} --dry-run"#, 0),
        &["3 committed record(s)"],
    );
    assert_has(
        &erase(&broker, r#"t --key {"name":"anna"}"#, 0),
        &["Complete:", "3 from", "(offsets 0, 1, 2)"],
    );
    assert_has(&erase(&broker, "t --key-hex 00000000020862657274", 0), &["(offsets 3, 4, 5)"]);
    assert_has(
        &erase(&broker, "t --key cleo", 4),
        &["Incomplete:", "fits none", "nothing was erased"],
    );
    assert_eq!(values(&broker, "t"), "678");
    assert!(!run(&broker, "jobs", "").unwrap().contains("erasure"));
}

#[tokio::test]
async fn no_key_is_erased_if_a_name_stands_for_two_fields() {
    let (broker, url, _) = with_registry().await;
    let id = json!({"name": "id", "type": "int", "default": 0});
    let renamed = json!({"name": "old", "type": "int", "default": 0, "aliases": ["id"]});
    run(&broker, "schema compatibility t-key NONE", "").unwrap();
    for fields in [json!([id]), json!([renamed]), json!([renamed, id])] {
        register(&url, "t-key", json!({"type": "record", "name": "K", "fields": fields})).await;
    }
    write(&broker, "t", &[&[0, 0, 0, 0, 1, 14], &[0, 0, 0, 0, 3, 0, 14]]).await;
    assert_has(&erase(&broker, r#"t --key {"id":7}"#, 1), &["id names different fields"]);
    assert_eq!(values(&broker, "t"), "01");
}

#[tokio::test]
async fn a_number_is_erased_as_text_and_as_java_writes_it() {
    let broker = Broker::start().await;
    write(
        &broker,
        "t",
        &[b"42", &42_i32.to_be_bytes(), &42_i64.to_be_bytes(), &43_i64.to_be_bytes()],
    )
    .await;
    erase(&broker, "t --key 42 --timeout 0", 1);
    let report: Value = serde_json::from_str(&erase(&broker, "t --resume --json", 0)).unwrap();
    assert_eq!(report["places"][0]["offsets"], json!([0, 1, 2]));
    assert_eq!(values(&broker, "t"), "3");
    assert_has(&erase(&broker, "t --key 42", 0), &["no record was found, so nothing was erased"]);

    write(&broker, "text", &[b"1234", b"825373492"]).await;
    erase(&broker, "text --key 825373492", 0);
    assert_eq!(values(&broker, "text"), "0");
}

#[tokio::test]
async fn keys_of_an_unknown_registry_leave_an_erasure_incomplete() {
    let ((_registry, url, _), broker) = (with_registry().await, Broker::start().await);
    register(&url, "t-key", json!("string")).await;
    write(&broker, "t", &[b"\0\0\0\0\x01\x08anna", b"\0\0\0\0\x01\x06bob"]).await;
    assert_has(
        &erase(&broker, "t --key anna", 4),
        &["Incomplete:", "schema 1", "--schema-registry"],
    );
    erase(&broker, "t --key anna --timeout 0", 1);
    assert_has(&erase(&broker, "t --resume", 4), &["Incomplete:"]);
    // The test holds this port, and does not listen.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let line = format!("t --key anna -r http://{}", closed.local_addr().unwrap());
    assert_has(&erase(&broker, &line, 1), &["Nothing was erased"]);
    assert_eq!(values(&broker, "t"), "01");
    assert_has(&erase(&broker, &format!("t --key anna -r {url}"), 0), &["Complete:"]);
    assert_eq!(values(&broker, "t"), "1");
}

#[tokio::test]
async fn without_the_right_to_read_only_a_plain_key_is_complete() {
    let registry = [("schema.registry.listener", "127.0.0.1:0")];
    let broker = Broker::start_with(&[&OPEN_AUTHORIZER[..], &registry].concat()).await;
    let file = tempfile::NamedTempFile::with_suffix(".avsc").unwrap();
    std::fs::write(&file, r#""string""#).unwrap();
    let line = format!("produce avro -K| --key-schema-file {}", file.path().display());
    run(&broker, &line, r#""anna"|secret"#).unwrap();
    write(&broker, "plain", &[b"anna"]).await;
    write(&broker, "other-subject", &[b"\0\0\0\0\x01\x08anna"]).await;
    write(&broker, "quoted", &[br#""anna""#]).await;
    for topic in ["avro", "plain", "other-subject", "quoted"] {
        deny(&broker, "Read", topic);
    }
    assert_has(&erase(&broker, "quoted --key anna", 0), &["Complete:", "(offsets 0)"]);
    assert_has(&erase(&broker, "plain --key anna", 0), &["Complete:", "(offsets 0)"]);
    assert_has(&erase(&broker, "avro --key anna", 4), &["needs Read on avro", "(offsets 0)"]);
    assert_has(&erase(&broker, "other-subject --key anna", 4), &["needs Read on other-subject"]);
}

#[tokio::test]
async fn several_topics_are_checked_before_one_changes() {
    let broker = Broker::start().await;
    let topics = ["shop.a", "shop.b", "other"];
    for topic in topics {
        write(&broker, topic, &[b"anna", b"bob"]).await;
    }
    run(&broker, "topic create shop.view -c view.source=shop.a", "").unwrap();
    run(&broker, "topic create shop.window -c view.source=other", "").unwrap();
    for (line, why) in [
        ("shop.a,typo --key anna", "no topic typo"),
        ("shop.a, --prefixed --key anna", "is empty"),
        ("shop.a,typo --prefixed --key anna", "begins with typo"),
        ("shop.a,shop.b --partition 0 --offset 0", "a single topic"),
        ("shop. --prefixed --key anna", "Erase them from 'other'"),
    ] {
        assert_has(&erase(&broker, line, 1), &[why]);
    }
    assert_eq!(topics.map(|it| values(&broker, it)), ["01"; 3]);
    run(&broker, "topic delete shop.window --yes", "").unwrap();
    run(&broker, "topic purge shop.window --yes", "").unwrap();
    assert_eq!(erase(&broker, "shop. --prefixed --key anna", 0).matches("Complete:").count(), 2);
    assert_has(
        &erase(&broker, "shop.b,other --key bob --timeout 0", 1),
        &["other,shop.b --resume"],
    );
    erase(&broker, "other,shop.b --resume", 0);
    assert_eq!(topics.map(|it| values(&broker, it)), ["1", "", "0"]);
}

#[tokio::test]
async fn an_erasure_follows_its_records_into_the_dead_letters() {
    let broker = Broker::start().await;
    write_letters(&broker);
    assert_has(&erase(&broker, "t --key anna --dry-run", 0), &["dead letters: 1"]);
    assert_has(
        &erase(&broker, "t --key anna", 0),
        &["Dead letters of t:", "offset 1 of partition 0"],
    );
    assert_eq!(values(&broker, "dlq.t"), "02");
    erase(&broker, "t --partition 0 --offset 1 --timeout 0", 1);
    let report: Value = serde_json::from_str(&erase(&broker, "t --resume --json", 0)).unwrap();
    assert_eq!(report["erasedDeadLetters"][0]["places"][0]["offsets"], json!([2]));
    assert_eq!(values(&broker, "dlq.t"), "0");
    assert!(!run(&broker, "jobs", "").unwrap().contains("erasure"));
}

#[tokio::test]
async fn an_erasure_names_the_dead_letters_that_it_may_not_erase_or_read() {
    let broker = Broker::start_with(&OPEN_AUTHORIZER).await;
    write_letters(&broker);
    deny(&broker, "Delete", "dlq.t");
    let report = erase(&broker, "t --key anna", 4);
    assert!(
        report.ends_with("too:\n            kalda topic erase dlq.t --partition 0 --offset 1\n"),
        "{report}"
    );
    let report = erase(&broker, "t --partition 0 --offset 1 --json", 4);
    let named = json!([{"topic": "dlq.t", "partition": 0, "offset": 2}]);
    assert_eq!(serde_json::from_str::<Value>(&report).unwrap()["deadLetters"], named);
    deny(&broker, "Read", "dlq.t");
    assert_has(&erase(&broker, "t --key anna", 4), &["Unchecked:  the dead letters in dlq.t"]);
    deny(&broker, "DescribeConfigs", "t");
    let refused = run(&broker, "topic erase t --partition 0 --offset 0", "").unwrap_err();
    assert_has(&refused, &["Nothing was erased", "needs DescribeConfigs"]);
}

#[tokio::test]
async fn a_key_of_eight_bytes_is_found_and_erased_without_a_subject_of_its_topic() {
    let (broker, url, _) = with_registry().await;
    register(&url, "other-key", json!("string")).await;
    write(&broker, "t", &[b"\0\0\0\0\x01\x04DE", b"\0\0\0\0\x01\x04FR"]).await;
    assert_eq!(run(&broker, "consume t --key FR", "").unwrap(), "1\n");
    assert_has(&erase(&broker, "t --key DE", 0), &["Complete:", "(offsets 0)"]);
    assert_eq!(values(&broker, "t"), "1");
}

#[tokio::test]
async fn one_key_with_a_schema_is_found_and_erased_among_plain_ones() {
    let (broker, url, _) = with_registry().await;
    register(&url, "other-key", json!("string")).await;
    let plain = String::from_iter((0..300).map(|number| format!("key-{number}:plain\n")));
    run(&broker, "produce t -K:", &plain).unwrap();
    write(&broker, "t", &[b"\0\0\0\0\x01\x08anna"]).await;
    run(&broker, "produce t -K:", &plain).unwrap();
    assert_eq!(run(&broker, "consume t --key anna", "").unwrap(), "0\n");
    assert_has(&erase(&broker, "t --key anna", 0), &["Complete:", "(offsets 300)"]);
}

#[tokio::test]
async fn an_erasure_is_complete_only_when_the_mirror_has_followed() {
    let (source, mut target) = (Broker::start().await, Broker::start().await);
    write(&source, "t", &[b"anna", b"bob", b"cleo"]).await;
    run(&target, &format!("mirror start --source {}", source.bootstrap_servers()), "").unwrap();
    await_mirror(&source).await;
    assert_has(&erase(&source, "t --key anna", 0), &["Complete:", "has erased its copies"]);
    assert_eq!(values(&target, "t"), "12");

    target.stop().await;
    let waiting = erase(&source, "t --key bob --timeout 3", 1);
    let (_, release) = waiting.split_once("run `kalda ").expect(&waiting);
    run(&source, release.split_once('`').unwrap().0, "").unwrap();
    assert_has(&erase(&source, "t --resume", 4), &["Incomplete:", "has not confirmed"]);
}

#[tokio::test]
async fn a_mirror_whose_hold_has_expired_leaves_an_erasure_incomplete_until_it_is_released() {
    let broker = Broker::start().await;
    write(&broker, "t", &[b"anna", b"bob"]).await;
    let admin = broker.client().build().unwrap().admin();
    let (node, id) = (
        admin.nodes().await.unwrap()[0].id,
        admin.describe_topic(&"t".into(), 1).await.unwrap().id,
    );
    // The second hold makes the controller remove those that it no longer needs.
    for (copier, partition) in [("mirror-far", ERASURES), ("backup", 0)] {
        let offsets = [(id.to_string(), [(partition, 0)].into())].into();
        let hold = Hold { copier: copier.to_owned(), part: 0, duration_ms: 0, offsets };
        assert_eq!(admin.query_kalda(node, &Query::Hold(hold).text()).await.unwrap(), "true");
    }
    assert_has(
        &erase(&broker, "t --key anna", 4),
        &["Incomplete:", "mirror-far, which has not confirmed"],
    );
    run(&broker, "jobs --release mirror-far", "").unwrap();
    assert_has(&erase(&broker, "t --key bob", 0), &["Complete:"]);
}

#[tokio::test]
async fn an_erasure_waits_while_a_mirror_has_the_topic_from_before_it_was_replaced() {
    let (source, target) = (Broker::start().await, Broker::start().await);
    write(&source, "t", &[b"anna"]).await;
    run(&target, &format!("mirror start --source {}", source.bootstrap_servers()), "").unwrap();
    await_mirror(&source).await;
    run(&source, "topic delete t --yes", "").unwrap();
    run(&source, "topic purge t --yes", "").unwrap();
    write(&source, "t", &[b"anna"]).await;
    await_mirror(&source).await;
    assert_has(&erase(&source, "t --key anna --timeout 3", 1), &["is not complete"]);
    run(&target, "topic delete t --yes", "").unwrap();
    assert_has(&erase(&source, "t --resume", 0), &["Complete:"]);
}

#[tokio::test]
async fn an_erasure_under_a_later_name_is_complete_only_without_a_copy_in_the_mirror() {
    let (source, target) = (Broker::start().await, Broker::start().await);
    write(&source, "people", &[b"anna", b"bob"]).await;
    run(&target, &format!("mirror start --source {}", source.bootstrap_servers()), "").unwrap();
    let await_copy = async |topic| {
        let wait = kalda_inspect::polling::Polling::start();
        while run(&target, &format!("consume {topic} -e -q"), "") != Ok("0\n1\n".to_owned()) {
            assert!(wait.waited().as_secs() < 60, "{topic}");
            wait.pause().await;
        }
    };
    await_copy("people").await;
    await_mirror_of(&source, "people").await;
    run(&source, "topic delete people --yes", "").unwrap();
    run(&source, "topic undelete people --as t", "").unwrap();
    await_copy("t").await;
    assert_has(&erase(&source, "t --key anna", 0), &["Complete:", "has erased its copies"]);
    assert_eq!([values(&target, "people"), values(&target, "t")], ["1", "1"]);
}

#[tokio::test]
async fn an_erasure_reaches_the_copy_that_a_mirror_has_from_before_a_shrink() {
    for renames in [&[][..], &["topic delete t --yes", "topic undelete t --as u"]] {
        let (source, target) = (Broker::start().await, Broker::start().await);
        run(&source, "topic create t -p 2", "").unwrap();
        write(&source, "t", &[b"anna", b"bob"]).await;
        run(&target, &format!("mirror start --source {}", source.bootstrap_servers()), "").unwrap();
        await_mirror(&source).await;
        run(&target, "consume t -c 2", "").unwrap();
        for step in ["topic shrink t -p 1"].iter().chain(renames) {
            run(&source, step, "").unwrap();
        }
        let name = if renames.is_empty() { "t" } else { "u" };
        await_mirror_of(&source, name).await;
        assert_has(&erase(&source, &format!("{name} --key anna"), 0), &["has erased its copies"]);
        assert_eq!(values(&target, "t"), "1");
    }
}

#[tokio::test]
async fn a_key_is_erased_with_the_schemas_of_the_earlier_names_of_its_topic() {
    let (broker, url, _) = with_registry().await;
    register(&url, "t-key", json!("string")).await;
    write(&broker, "t", &[b"\0\0\0\0\x01\x08anna", b"\0\0\0\0\x01\x06bob"]).await;
    for step in ["delete t --yes", "undelete t --as u", "delete u --yes", "create u"] {
        run(&broker, &format!("topic {step}"), "").unwrap();
    }
    erase(&broker, "u --key anna", 4);
    run(&broker, "topic undelete u --as v", "").unwrap();
    erase(&broker, "v --resume", 0);
    assert_eq!(values(&broker, "v"), "1");
}
