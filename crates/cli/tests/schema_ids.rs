//! `kalda topic copy` and `import` write no schema id that means something else in the target.

use kalda_client::Record;
use kalda_testing::Broker;
use serde_json::json;

use crate::records::{content, post, run, with_registry};

const PAYMENT: &str = r#"{"payer":"anna","payee":"bob"}"#;

pub(crate) async fn register(url: &str, subject: &str, fields: [&str; 2]) {
    let fields = fields.map(|name| json!({"name": name, "type": "string"}));
    let schema = json!({"type": "record", "name": "R", "fields": fields}).to_string();
    post(format!("{url}/subjects/{subject}/versions"), json!({ "schema": schema })).await.unwrap();
}

/// A cluster whose topic `pay` has one payment with the schema id 1.
async fn source() -> (Broker, String) {
    let (broker, url, _) = with_registry().await;
    register(&url, "pay-value", ["payer", "payee"]).await;
    run(&broker, "produce pay --schema", PAYMENT).unwrap();
    (broker, url)
}

fn copy(from: &Broker, topic: &str, to: &Broker) -> Result<String, String> {
    run(from, &format!("topic copy {topic} --to-server {}", to.bootstrap_servers()), "")
}

#[track_caller]
fn assert_refused(result: Result<String, String>, why: &str) {
    assert!(result.as_ref().is_err_and(|it| it.contains(why)), "{result:?}");
}

#[tokio::test]
async fn a_copy_needs_its_schemas_in_the_target() {
    let ((from, url), (to, ..)) = (source().await, with_registry().await);
    let file = run(&from, "topic export pay", "").unwrap();
    assert_refused(copy(&from, "pay", &to), "id 1 of the values is free in the target");
    assert_refused(run(&to, "topic import", &file), "is free in the target");
    assert_refused(copy(&from, "pay", &Broker::start().await), "cannot be compared");
    assert!(!run(&to, "topic list", "").unwrap().contains("pay"));
    run(&to, &format!("schema copy {url}"), "").unwrap();
    copy(&from, "pay", &to).unwrap();
    run(&to, "topic import", &file).unwrap();
    assert_eq!(
        run(&to, "consume pay --schema -e -q", "").unwrap(),
        format!("{PAYMENT}\n").repeat(2)
    );
}

#[tokio::test]
async fn a_record_is_never_written_under_the_id_of_another_schema() {
    let ((from, _), (to, url, _)) = (source().await, with_registry().await);
    register(&url, "people-value", ["name", "city"]).await;
    assert_refused(copy(&from, "pay", &to), "is another schema in the target. Nothing was written");
    let file = run(&from, "topic export pay", "").unwrap();
    assert_refused(run(&to, "topic import", &file), "is another schema in the target");

    // This topic has no subject. Its first key is a long that begins like the id 1.
    let producer = from.client().build().unwrap().producer().unwrap();
    let long = Record::to("mixed").key(20_000_000_i64.to_be_bytes().to_vec()).value("plain");
    producer.send(long).await.unwrap().await.unwrap();
    run(&from, "topic copy pay --to-topic mixed", "").unwrap();
    assert_refused(
        copy(&from, "mixed", &to),
        "Offset 1 of partition 0 has it, and 1 records were written",
    );
    assert_eq!(content(&to, "mixed").await.len(), 1);
    let file = run(&from, "topic export mixed", "").unwrap();
    assert_refused(
        run(&to, "topic import --to-topic again", &file),
        "unknown in the source. Nothing was written",
    );
    run(&from, "topic import --to-topic again", &file).unwrap();

    run(&to, "topic import --to-topic trusted --trust-schema-ids", &file).unwrap();
    assert_eq!(content(&to, "trusted").await.len(), 2);
}
