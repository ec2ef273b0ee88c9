//! `topic list` and `topic usage`: who uses a topic, and who may know it.

use std::time::{Duration, Instant};

use kalda_testing::Broker;
use serde_json::{Value, json};

use crate::records::run;

fn data(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&run(broker, &format!("{line} --json"), "").unwrap()).unwrap()
}

/// The role and the client id of each client, and whether it has moved bytes.
fn clients(usage: &Value) -> Value {
    let mut rows = usage["clients"].as_array().unwrap().clone();
    rows.sort_by_key(|row| row["clientId"].to_string());
    rows.iter().map(|row| json!([row["role"], row["clientId"], row["bytes"] != 0])).collect()
}

#[tokio::test]
async fn a_topic_shows_its_writers_its_readers_and_its_hot_key() {
    let broker = Broker::start().await;
    let tool = |line: &str, input: &str| run(&broker, line, input).unwrap();
    tool("topic create orders -p 2", "");
    tool("topic create eu -c view.source=orders -c view.filter=key=big", "");
    let rare = String::from_iter((0..10).map(|number| format!("small-{number}:v\n")));
    tool("produce orders -p 0 -K: -X client.id=shop", &rare);
    tool("produce orders -p 1 -K: -X client.id=import", &("big:v\n".repeat(30) + &rare));
    tool("consume eu -e -X client.id=through-view", "");
    let client = broker.client().client_id("worker").set("group.id", "queue").build().unwrap();
    let mut worker = client.share_consumer(["orders"]).unwrap();
    let mut usage = data(&broker, "topic usage orders");
    let hot = json!({ "partition": 1, "share": 0.8, "sampled": 40, "keys": [{ "key": "big", "share": 0.75 }] });
    assert_eq!(usage["hotKeys"]["partitions"][0], hot);
    assert_eq!(usage["hotKeys"]["partitions"][1]["keys"], json!([]));
    let begun = Instant::now();
    while !usage["clients"].to_string().contains("worker") {
        assert!(begun.elapsed().as_secs() < 60, "{usage}");
        assert!(worker.poll(Duration::from_millis(100)).await.unwrap().is_empty());
        usage = data(&broker, "topic usage orders");
    }
    let expected = json!([
        ["writer", "import", true],
        ["reader", "kalda-usage", true],
        ["writer", "shop", true],
        ["reader", "through-view", true],
        ["reader", "worker", false],
    ]);
    assert_eq!(clients(&usage), expected);
    let first = &usage["clients"][0];
    assert_eq!(
        (&first["user"], &first["version"]),
        (&json!("User:ANONYMOUS"), &json!(env!("CARGO_PKG_VERSION")))
    );
    let writers = usage["clients"].as_array().unwrap().iter().filter(|row| row["role"] == "writer");
    let written: u64 = writers.map(|row| row["bytes"].as_u64().unwrap()).sum();
    let list = data(&broker, "topic list");
    assert_eq!((&list[0]["size"], &list[1]["size"]), (&Value::Null, &json!(written)));
    assert!(list[1]["lastWrite"].is_string(), "{list}");
}

#[tokio::test]
async fn only_a_broker_that_has_watched_for_the_whole_time_calls_a_topic_unused() {
    let mut broker = Broker::start().await;
    run(&broker, "topic create idle", "").unwrap();
    run(&broker, "produce busy", "a\n").unwrap();
    let refusal = run(&broker, "topic list --unused 1h", "").unwrap_err();
    assert!(refusal.contains("1 topic may be unused too: idle."), "{refusal}");
    run(&broker, "consume idle -e -X client.id=kalda-console", "").unwrap();
    assert_eq!(data(&broker, "topic list --unused 1ms")[1]["topic"], "idle");
    let before = data(&broker, "topic usage busy");
    assert_eq!(data(&broker, "topic usage busy")["lastRead"], Value::Null, "a sample is no use");
    broker.restart().await;
    let after = data(&broker, "topic usage busy");
    assert!(after["knownSince"].as_i64() > before["lastWrite"].as_i64(), "{after}");
    assert!(after["lastWrite"].is_i64() && clients(&after) == json!([]), "{after}");
}

#[tokio::test]
async fn the_clients_need_describe_and_the_keys_need_read() {
    let broker = Broker::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ])
    .await;
    for line in [
        "produce open -k secret",
        "produce hidden",
        "acl allow ANONYMOUS describe -t open",
        "acl allow other all -t hidden",
    ] {
        run(&broker, line, "a\nb\n").unwrap();
    }
    let begun = Instant::now();
    while data(&broker, "topic list").as_array().unwrap().len() > 1 {
        assert!(begun.elapsed().as_secs() < 60, "the list has a hidden topic");
    }
    let usage = data(&broker, "topic usage open");
    assert!(usage["size"].is_u64() && usage["clients"][0]["role"] == "writer", "{usage}");
    assert_eq!(usage["hotKeys"], Value::Null);
    let (admin, node) = (broker.client().build().unwrap().admin(), kalda_model::BrokerId(1));
    assert!(admin.query_kalda(node, "usage hidden").await.is_err());
    let all = admin.query_kalda(node, "usage").await.unwrap();
    assert!(all.contains("open") && !all.contains("hidden"), "{all}");
}
