//! The routes of the web console for kinds of topics, long work, and changes that delete something.

use std::net::TcpListener;
use std::time::Instant;

use kalda_client::{Environment, Record, http};
use kalda_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use kalda_testing::Broker;
use serde_json::{Value, json};

use crate::client::Client;
use crate::records::run;

pub(crate) struct Console {
    pub(crate) broker: Broker,
    url: String,
}

/// The status and the text of a refusal.
pub(crate) type Refusal = (u16, String);

impl Console {
    pub(crate) async fn start(more: &[(&str, &str)]) -> Self {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let own = [
            ("metrics.listener", &*address),
            ("schema.registry.listener", "127.0.0.1:0"),
            ("console.write.enable", "true"),
        ];
        let broker = Broker::start_with(&[&own, more].concat()).await;
        Self { broker, url: format!("http://{address}/api") }
    }

    pub(crate) fn tool(&self, line: &str) -> String {
        run(&self.broker, line, "").unwrap()
    }

    pub(crate) async fn get(&self, path: &str) -> Value {
        let url = format!("{}/{path}", self.url);
        let text = http::get(&*Environment::default().net, &url, None).await.unwrap();
        serde_json::from_str(&text).unwrap()
    }

    async fn await_page(&self, path: &str, fits: impl Fn(&Value) -> bool) -> Value {
        let begun = Instant::now();
        loop {
            let page = self.get(path).await;
            if fits(&page) {
                return page;
            }
            assert!(begun.elapsed().as_secs() < 60, "{path}: {page}");
        }
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> Result<Value, Refusal> {
        let url = format!("{}/{path}", self.url);
        match http::post_json(&*Environment::default().net, &url, None, body.to_string()).await {
            Ok(text) => Ok(serde_json::from_str(&text).unwrap()),
            Err(error) => Err((error.status.unwrap(), error.problem)),
        }
    }

    /// Plans an operation, and applies that plan.
    pub(crate) async fn operate(&self, operation: Value) -> Result<Value, Refusal> {
        self.apply(&self.post("plan", operation).await?).await
    }

    pub(crate) async fn apply(&self, plan: &Value) -> Result<Value, Refusal> {
        self.post("apply", json!({ "operation": plan["operation"], "id": plan["id"] })).await
    }

    /// Empties or deletes the topic that has the name now.
    async fn change(&self, name: &str, change: &str) -> Result<Value, Refusal> {
        let topic = json!({ "name": name, "id": self.get(&format!("topics/{name}")).await["id"] });
        let kind = if change == "empty" { "empty" } else { "deleteTopics" };
        self.operate(json!({ "kind": kind, "topic": topic, "topics": [topic] })).await
    }

    pub(crate) fn records(&self, topic: &str) -> usize {
        self.tool(&format!("consume -t {topic} -e")).lines().count()
    }

    pub(crate) fn fill(&self, topic: &str, partition: i32) {
        run(&self.broker, &format!("produce -t {topic} -p {partition} -k k"), "a\nb\n").unwrap();
    }
}

#[track_caller]
pub(crate) fn assert_refused(outcome: Result<Value, Refusal>, status: u16, text: &str) {
    let refusal = outcome.unwrap_err();
    assert!(refusal.0 == status && refusal.1.contains(text), "{refusal:?}");
}

#[tokio::test]
async fn a_topic_shows_its_kind_and_offers_what_the_broker_accepts() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let console = Console::start(&[
        ("remote.log.storage.system.enable", "true"),
        ("rsm.config.storage.url", &url),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
        ("diskless.append.commit.interval.ms", "1"),
    ])
    .await;
    let topics = [
        ("source", "", json!(["has views"])),
        ("alias", " -c view.source=source", json!(["alias"])),
        ("view", " -c view.source=source -c view.filter=key=k", json!(["view"])),
        ("table", " -c cleanup.policy=compact", json!(["compacted"])),
        ("both", " -c cleanup.policy=compact,delete", json!(["compacted"])),
        ("tiered", " -c remote.storage.enable=true", json!(["tiered"])),
        ("diskless", " -c diskless.enable=true", json!(["diskless"])),
        ("plain", "", json!([])),
    ];
    for (name, settings, _) in &topics {
        console.tool(&format!("topic create {name}{settings}"));
    }
    assert_eq!(console.get("topics/source/kind").await["views"], json!(["alias", "view"]));
    assert_eq!(console.get("topics/view/kind").await["source"], "source");
    assert_eq!(console.get("topics/view").await["partitions"][0]["size"], Value::Null);
    for (topic, setting, is_offered) in [
        ("plain", "remote.storage.enable", true),
        ("plain", "view.filter", false),
        ("plain", "mirror.state", false),
        ("table", "remote.storage.enable", false),
        ("view", "view.filter", true),
        ("view", "retention.ms", false),
        ("alias", "view.filter", false),
    ] {
        let names = &console.get(&format!("topics/{topic}")).await["settingNames"];
        assert_eq!(
            names.as_array().unwrap().contains(&setting.into()),
            is_offered,
            "{topic} {setting}"
        );
    }
    let (list, admin) =
        (console.get("topics").await, console.broker.client().build().unwrap().admin());
    for (name, settings, labels) in topics {
        let row = list["topics"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap();
        assert_eq!(row["kind"]["labels"], labels, "{name}");
        assert_eq!(row["size"].is_null(), settings.contains("view."), "{name}");
        let obstacles = &console.get(&format!("topics/{name}/kind")).await["obstacles"];
        let first = kalda_client::TopicPartition::new(name, 0);
        let record = json!({ "key": "k", "value": "v" });
        for (change, is_accepted) in [
            ("produce", console.post(&format!("topics/{name}/records"), record).await.is_ok()),
            ("grow", admin.check_partitions(name, 2, &[]).await.is_ok()),
            ("empty", admin.delete_records(&first, -1).await.is_ok()),
            ("delete", admin.delete_topic(name).await.is_ok()),
        ] {
            assert_eq!(obstacles[change].is_null(), is_accepted, "{change} {name}");
        }
    }
}

#[tokio::test]
async fn a_topic_is_emptied_wholly_or_not_at_all() {
    let console = Console::start(&[]).await;
    console.tool("topic create t -p 2");
    let old = console.get("topics/t").await["id"].clone();
    console.tool("topic delete t --yes");
    console.tool("topic create t -p 2");
    console.tool("topic create alias -c view.source=t");
    console.fill("t", 0);
    console.fill("t", 1);
    assert_refused(
        console.operate(json!({ "kind": "empty", "topic": { "name": "t", "id": old } })).await,
        404,
        "another one",
    );
    assert_refused(console.change("alias", "empty").await, 409, "its source");

    let client = console.broker.client().set("transactional.id", "open").build().unwrap();
    let producer = client.producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    let record = Record { partition: Some(1), value: Some("c".into()), ..Record::to("t") };
    producer.send(record).await.unwrap().await.unwrap();
    assert_refused(console.change("t", "empty").await, 409, "partition 1 has an open transaction");
    producer.commit_transaction().await.unwrap();
    console.await_page("topics/t", |it| it["partitions"][1]["end"] == 4).await;
    assert_refused(
        console.change("__transaction_state", "empty").await,
        409,
        "state of the cluster",
    );

    console.tool("topics --create --topic _schemas --config cleanup.policy=compact");
    assert_refused(console.change("_schemas", "delete").await, 409, "state of the cluster");

    console.tool("topic alter t -c cleanup.policy=compact --yes");
    assert_refused(console.change("t", "empty").await, 409, "compact,delete");
    assert_eq!(console.records("t"), 5);
    console.tool("topic alter t -c cleanup.policy=compact,delete --yes");
    console.change("t", "empty").await.unwrap();
    assert_eq!([console.records("t"), console.records("alias")], [0, 0]);
}

#[tokio::test]
async fn a_change_is_refused_if_what_its_page_showed_has_changed() {
    let console = Console::start(&[]).await;
    console.tool("topic create t");
    let id = console.get("topics/t").await["id"].clone();
    console.tool("topic delete t --yes");
    assert_refused(
        console.post("topics/t/records", json!({ "value": "v" })).await,
        404,
        "no topic t",
    );
    console.tool("topic create t");
    console.fill("t", 0);
    for (change, body) in [
        ("records", json!({ "id": id, "value": "v" })),
        ("resend", json!({ "id": id, "records": [[0, 0]] })),
    ] {
        assert_refused(console.post(&format!("topics/t/{change}"), body).await, 404, "another one");
    }
    let topic = json!({ "name": "t", "id": id });
    for operation in [
        json!({ "kind": "alter", "owner": { "topic": topic }, "values": { "retention.ms": "1" } }),
        json!({ "kind": "alter", "owner": { "topic": topic }, "partitions": 2 }),
        json!({ "kind": "deleteTopics", "topics": [topic] }),
    ] {
        assert_refused(console.operate(operation).await, 404, "another one");
    }
    assert_eq!(console.records("t"), 2);

    console.tool("group seek g -t t --to end --new --yes");
    let seek = async |to| {
        console.post("plan", json!({ "kind": "seek", "group": "g", "to": to })).await.unwrap()
    };
    let (shift, to_end) = (
        seek(json!({ "kind": "shift", "value": -1 })).await,
        seek(json!({ "kind": "latest" })).await,
    );
    console.apply(&shift).await.unwrap();
    assert_refused(console.apply(&shift).await, 409, "since the plan");
    // A move to a fixed place holds although the group has moved and the topic has grown.
    console.fill("t", 0);
    console.apply(&to_end).await.unwrap();
    assert_eq!(console.get("groups/g").await["partitions"][0]["offset"], 2);
    let history = console.get("changes").await["entries"].to_string();
    assert!(history.contains("deleted the topic t"), "{history}");
}

#[tokio::test]
async fn a_dead_letter_is_sent_again_as_the_record_that_has_failed() {
    let console = Console::start(&[]).await;
    console.fill("t", 0);
    let about = |offset| {
        let headers = [("topic", "t"), ("partition", "0"), ("offset", offset)];
        headers.map(|(name, value)| (format!("__dlq.errors.{name}"), value))
    };
    console.tool("topic create dlq");
    for (value, offset) in [(None, "1"), (Some("copy"), "7"), (None, "8")] {
        console
            .post("topics/dlq/records", json!({ "value": value, "headers": about(offset) }))
            .await
            .unwrap();
    }
    let resend = async |records| {
        console.post("topics/dlq/resend", json!({ "records": records, "to": "t" })).await
    };
    assert_refused(
        resend(json!([[0, 1], [0, 2]])).await,
        404,
        "0:8 is not a committed record of t",
    );
    let mut of_other_topic = about("1").to_vec();
    of_other_topic.push(("__dlq.errors.topic.id".to_owned(), "aq9Z4aRlSO6pw6FcMumZdA"));
    console.post("topics/dlq/records", json!({ "headers": of_other_topic })).await.unwrap();
    assert_refused(resend(json!([[0, 3]])).await, 409, "another one has its name now");
    resend(json!([[0, 0], [0, 1]])).await.unwrap();
    let copies = console.tool("consume t -e -o 2 -f %k,%s,%h;");
    assert_eq!(copies, "k,b,kalda.origin=t:0:1;,copy,kalda.origin=t:0:7;");

    let mut first = json!({ "records": [[0, 0]], "to": "t", "isPreview": true });
    let original = console.post("topics/dlq/resend", first.clone()).await.unwrap();
    assert_eq!(original["offset"], 1, "{original}");
    (first["isPreview"], first["key"]) = (json!(false), json!(""));
    console.post("topics/dlq/resend", first).await.unwrap();
    assert_eq!(console.tool("consume t -e -o 4 -f %K,%s"), "-1,b", "a cleared key is none");
}

#[tokio::test]
async fn without_its_registry_a_record_names_the_reason_and_text_needs_a_choice() {
    // It accepts connections, and closes them at once.
    let registry = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", registry.local_addr().unwrap());
    std::thread::spawn(move || registry.incoming().for_each(drop));
    let console = Console::start(&[("console.schema.registry.url", &url)]).await;
    run(&console.broker, "produce t", "\0\0\0\0\x07\x02\n").unwrap();
    let download = format!("{}/topics/t/records?all=1", console.url);
    let lines = http::get(&*Environment::default().net, &download, None).await.unwrap();
    assert!(lines.contains(r#""undecoded":"its schema is not available: "#), "{lines}");
    assert_refused(
        console.post("topics/t/records", json!({ "value": "v" })).await,
        400,
        "choose plain text",
    );
    console.post("topics/t/records", json!({ "value": "v", "valueFormat": "text" })).await.unwrap();
}

#[tokio::test]
async fn refusals_and_defaults_are_in_the_words_of_the_form() {
    let console = Console::start(&[]).await;
    for (topic, text) in [
        (json!({ "name": "t", "replicas": 70_000 }), "70000 is not a valid value"),
        (
            json!({ "name": "t", "settings": { "retention.ms": "soon" } }),
            "takes a whole number, or a positive duration",
        ),
    ] {
        let refusal = console
            .operate(json!({ "kind": "createTopics", "topics": [topic] }))
            .await
            .unwrap_err()
            .1;
        assert!(refusal.contains(text), "{refusal}");
    }
    console.tool("topic create t -c retention.ms=1d");
    let settings = console.get("topics/t").await["settings"].clone();
    let retention = settings.as_array().unwrap().iter().find(|row| row["name"] == "retention.ms");
    assert_eq!(retention.unwrap()["default"], "604800000");
}

#[tokio::test]
async fn the_mirror_and_the_backups_show_how_they_are_going() {
    let (source, console) = (Broker::start().await, Console::start(&[]).await);
    assert_eq!(console.get("jobs").await["jobs"], json!([]));
    assert_eq!(console.get("backup").await["url"], Value::Null);
    assert_eq!(console.get("mirror").await["source"], Value::Null);
    run(&source, "produce -t copy", "a\nb\n").unwrap();
    console.tool(&format!("mirror start --source {}", source.bootstrap_servers()));
    let mirror = console.await_page("mirror", |it| it["topics"][0]["name"] == "copy").await;
    assert_eq!(mirror["source"], source.bootstrap_servers());
    console.await_page("topics/copy", |it| it["partitions"][0]["end"] == 2).await;
    console.tool("topic create alias -c view.source=copy");
    for (topic, label) in [("copy", "has views"), ("alias", "alias")] {
        let kind = console.get(&format!("topics/{topic}/kind")).await;
        assert_eq!(kind["labels"], json!([label, "mirrored"]));
        assert!(kind["obstacles"]["produce"].is_string(), "{kind}");
    }
    assert_refused(console.change("copy", "empty").await, 409, "mirror switch");
    assert_eq!(console.records("copy"), 2);

    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().display());
    console.tool(&format!("backup --to {url} --schedule 1h"));
    let backup = console.await_page("backup", |it| it["newest"]["number"] == 1).await;
    assert_eq!((&backup["url"], &backup["intervalMs"]), (&json!(url), &json!(3_600_000)));
    let jobs = console.get("jobs").await;
    assert_eq!([0, 1].map(|at| &jobs["jobs"][at]["kind"]), ["backup", "mirror"]);
}

#[tokio::test]
async fn schemas_are_registered_and_only_those_on_the_page_are_deleted() {
    let console = Console::start(&[]).await;
    let post = async |what: &str, body| {
        console.post(&format!("schemas/{what}?subject=t-value"), body).await
    };
    let register =
        async |name: &str| post("register", json!({ "schema": format!("\"{name}\"") })).await;
    assert_eq!(register("int").await.unwrap()["version"], 1);
    let refusal = register("string").await.unwrap_err();
    assert!(
        refusal.1.contains("int cannot be read as string") && !refusal.1.contains("oldSchema"),
        "{refusal:?}"
    );
    let stale = json!({ "compatibility": "NONE", "current": "FULL" });
    assert_refused(post("compatibility", stale).await, 409, "has changed");
    assert_refused(post("compatibility", json!({ "compatibility": "SOME" })).await, 400, "Invalid");
    post("compatibility", json!({ "compatibility": "NONE" })).await.unwrap();
    assert_eq!(register("string").await.unwrap()["version"], 2);
    assert_eq!(register("int").await.unwrap()["version"], 1, "it is not new");
    let latest = json!([{ "subject": "t-value", "type": "AVRO", "version": 2, "id": 2 }]);
    assert_eq!(console.get("schemas").await["latest"], latest);
    let rows = console.get("topics").await["topics"].as_array().unwrap().clone();
    assert!(rows.iter().any(|it| it["name"] == "_schemas" && it["isInternal"] == true));

    for old in [json!({ "version": 1, "id": 1, "versions": [1] }), json!({ "version": 2, "id": 1 })]
    {
        assert_refused(post("delete", old).await, 409, "has changed");
    }
    post("delete", json!({ "version": 2, "id": 2 })).await.unwrap();
    let left = console.get("schemas/subject?subject=t-value").await;
    assert_eq!(left, json!({ "versions": [1], "compatibility": "NONE" }));
    post("delete", json!({ "version": 1, "id": 1, "versions": [1] })).await.unwrap();
    assert_eq!(console.get("schemas").await["subjects"], json!([]));
}

#[tokio::test]
async fn a_group_of_any_kind_is_deleted_when_it_has_no_members() {
    let console = Console::start(&[]).await;
    console.tool("topic create t");
    console.tool("features upgrade --feature streams.version=1");
    console.tool("group seek classic -t t --to start --new --yes");
    let client = |group| console.broker.client().set("group.id", group);
    let consumer = client("consumer").set("group.protocol", "consumer").build().unwrap();
    let consumer = consumer.group_consumer("t").unwrap();
    let sharer = client("share").build().unwrap().share_consumer(["t"]).unwrap();
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        ..Default::default()
    };
    let mut beat = StreamsGroupHeartbeatRequest {
        group_id: "streams".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        process_id: Some("p".into()),
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        ..Default::default()
    };
    let mut streams = Client::connect(console.broker.bootstrap_servers().parse().unwrap());
    assert_eq!(streams.call(0, &beat).error_code, 0);
    console.await_page("groups", |it| it["groups"].as_array().unwrap().len() == 4).await;
    let members = |page: &Value| json!([0, 1, 2, 3].map(|at| &page["groups"][at]["members"]));
    console.await_page("groups", |it| members(it) == json!([0, 1, 1, 1])).await;
    console.fill("t", 0);
    let lags = |page: &Value| json!([0, 1, 3].map(|at| &page["groups"][at]["lag"]));
    console.await_page("groups", |it| lags(it) == json!([2, 2, 2])).await;
    assert!(console.tool("group describe streams --json").contains(r#""offsetLag":2"#));
    let delete =
        async |group| console.operate(json!({ "kind": "deleteGroups", "group": group })).await;
    for group in ["consumer", "share", "streams"] {
        assert_refused(delete(group).await, 409, "Stop them first");
    }
    consumer.close().await.unwrap();
    sharer.close().await.unwrap();
    (beat.member_epoch, beat.topology) = (-1, None);
    assert_eq!(streams.call(0, &beat).error_code, 0);
    for group in ["classic", "consumer", "share", "streams"] {
        assert!(
            console.get(&format!("groups/{group}")).await["allowed"].to_string().contains("DELETE")
        );
        delete(group).await.unwrap();
        assert_refused(delete(group).await, 404, "");
    }
    assert_eq!(console.get("groups").await["groups"], json!([]));
}

#[tokio::test]
async fn the_console_has_the_verdict_and_the_versions_of_cluster_health() {
    let console = Console::start(&[]).await;
    assert_eq!(console.get("health").await["health"], "healthy");
    console.tool("topic create t --config store.restoring=backup");
    console.await_page("health", |it| it["health"] == "degraded").await;
    let page = console.get("cluster").await;
    assert!(page["versions"]["1"].as_str().unwrap().starts_with(env!("CARGO_PKG_VERSION")));
}

#[tokio::test]
async fn a_read_only_console_and_acls_refuse_each_change() {
    let with_acls = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let read_only = [("console.write.enable", "false")];
    for settings in [&with_acls[..], &read_only] {
        let console = Console::start(settings).await;
        console.fill("t", 0);
        console.tool("group seek g -t t --to start --new --yes");
        let file = tempfile::Builder::new().suffix(".avsc").tempfile().unwrap();
        std::fs::write(&file, "\"int\"").unwrap();
        console.tool(&format!("schema register t-value {}", file.path().display()));
        if settings == with_acls {
            let allow = "acls --add --allow-principal User:ANONYMOUS --topic t --operation";
            console.tool(&format!("{allow} Read --group g"));
            console.await_page("topics/t/kind", |it| it["isKnown"] == false).await;
            console.tool(&format!("{allow} Delete"));
            assert_refused(console.change("t", "empty").await, 409, "DescribeConfigs");
            console.tool(&format!("{} Delete --force", allow.replace("--add", "--remove")));
            console.tool(&format!("{allow} DescribeConfigs"));
            console.await_page("topics/t/kind", |it| it["isKnown"] == true).await;
        }
        assert_refused(console.change("t", "empty").await, 403, "");
        assert_refused(
            console.operate(json!({ "kind": "deleteGroups", "group": "g" })).await,
            403,
            "",
        );
        for (path, body) in [
            ("schemas/register?subject=t-value", json!({ "schema": "\"long\"" })),
            ("schemas/compatibility?subject=t-value", json!({ "compatibility": "NONE" })),
            ("schemas/delete?subject=t-value", json!({ "version": 1, "id": 1 })),
        ] {
            assert_refused(console.post(path, body).await, 403, "");
        }
        assert_eq!(console.records("t"), 2);
    }
}

#[tokio::test]
async fn only_the_metrics_need_their_token() {
    let console = Console::start(&[("metrics.bearer.token", "secret")]).await;
    let (net, url) = (Environment::default().net, console.url.replace("/api", "/metrics"));
    assert_eq!(http::get(&*net, &url, None).await.unwrap_err().status, Some(401));
    for (token, refusal) in [("", Some(401)), ("secre", Some(401)), ("secret", None)] {
        let page = http::get_with_token(&*net, &url, None, token).await;
        assert_eq!(page.err().map(|it| it.status.unwrap()), refusal);
    }
    http::get(&*net, &url.replace("metrics", "healthz"), None).await.unwrap();
    assert_eq!(console.get("session").await["isReady"], true);
}
