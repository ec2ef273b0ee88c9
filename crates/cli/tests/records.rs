//! Sends, prints and copies records with `produce`, `consume` and `topic`.

use std::io::Write as _;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use kalda_client::{ConsumedRecord, Environment, Record, http};
use kalda_testing::Broker;
use serde_json::Value;

/// Runs a tool. Returns its output, or its errors if it failed.
pub(crate) fn run(broker: &Broker, line: &str, input: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args(line.split(' ')).args(["--bootstrap-server", &broker.bootstrap_servers()]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    let mut stdin = child.stdin.take().expect("a pipe");
    // A tool that refuses its arguments does not read the input.
    let _refused = stdin.write_all(input.as_bytes());
    drop(stdin);
    let output = child.wait_with_output().expect("it ends");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// All records of a topic by partition, without the topic's name.
pub(crate) async fn content(broker: &Broker, topic: &str) -> Vec<ConsumedRecord> {
    let client = broker.client().set("auto.offset.reset", "earliest").build().expect("valid");
    let mut consumer = client.consumer().expect("valid");
    let partitions = consumer.partitions_of(topic).await.expect("it exists");
    let spec = kalda_client::OffsetSpec::Latest;
    let ends = consumer.list_offsets(&partitions, spec).await.expect("it has offsets");
    let mut records = Vec::new();
    for (partition, end) in ends {
        consumer.assign([partition.clone()]);
        let (mut next, end) = (0, end.offset.expect("there is an end").0);
        while next < end {
            let mut record = consumer.next().await.expect("a record");
            record.partition = kalda_client::TopicPartition::new("", partition.partition);
            next = record.offset.0 + 1;
            records.push(record);
        }
    }
    records
}

#[tokio::test]
async fn records_are_sent_and_printed_as_with_kcat() {
    let broker = Broker::start().await;
    run(&broker, "produce -t t -K: -H a=b -Z", "k:v\nplain\n\nx:\n").unwrap();
    let printed = |line: &str| run(&broker, &format!("consume -t t {line}"), "").unwrap();
    assert_eq!(
        printed("-e -f %t-%p-%o|%k|%K|%s|%S|%h\\n"),
        "t-0-0|k|1|v|1|a=b\nt-0-1||-1|plain|5|a=b\nt-0-2|x|1||-1|a=b\n"
    );
    assert_eq!(printed("-e -Z -K: -o -2"), "NULL:plain\nx:NULL\n");
    assert_eq!(printed("-c1 -o 1"), "plain\n");
    assert_eq!(printed("-e -o end"), "");
    assert_eq!(printed("-G g -c 2"), "v\nplain\n");
    assert_eq!(printed("-G g -c 1 -K="), "x=\n", "the group continues");
    let absent = run(&broker, "consume -t nope -e", "").unwrap_err();
    assert!(absent.contains("nope") && !absent.contains("Exception"), "{absent}");
}

#[tokio::test]
async fn a_group_that_has_never_committed_is_not_up_to_date() {
    let port = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr()).unwrap().to_string();
    let broker = Broker::start_with(&[("metrics.listener", &port)]).await;
    run(&broker, "produce -t orders", "a\nb\nc\n").unwrap();
    let client = broker.client().set("group.id", "new").set("enable.auto.commit", "false");
    let client = client.set("auto.offset.reset", "earliest").build().unwrap();
    let mut consumer = client.group_consumer("orders").unwrap();
    consumer.next().await.unwrap();
    let lags = async || {
        let parse = |text: &[u8]| serde_json::from_slice::<Value>(text).unwrap();
        let printed = |line| parse(run(&broker, line, "").unwrap().as_bytes());
        let (net, page) = (Environment::default().net, format!("http://{port}/api/groups"));
        let listed = parse(http::get(&*net, &page, None).await.unwrap().as_ref());
        let top = printed("top --views 1 --interval 1 --json");
        let totals = printed("consumer-groups --describe --group new --totals --json");
        [&listed["groups"], &top["groups"], &totals].map(|groups| groups[0].get("lag").cloned())
    };
    assert_eq!(lags().await, [3, 3, 3].map(|lag| Some(Value::from(lag))));
    consumer.commit().await.unwrap();
    assert_eq!(lags().await, [2, 2, 2].map(|lag| Some(Value::from(lag))));
}

#[tokio::test]
async fn copies_have_the_same_records() {
    let broker = Broker::start_with(&[("num.partitions", "3")]).await;
    let producer = broker.client().build().unwrap().producer().unwrap();
    for number in 0..300_u16 {
        let mut record = Record::to("source").header("h", None).header("h", Some("1".into()));
        record.timestamp = Some(1_700_000_000_000 + i64::from(number));
        record.partition = Some(i32::from(number % 2));
        record.key = (number % 3 > 0).then(|| number.to_be_bytes().to_vec().into());
        record.value = (number % 5 > 0).then(|| format!("ü {number}").into());
        producer.send(record).await.unwrap().await.unwrap();
    }
    let source = content(&broker, "source").await;
    assert_eq!(source.len(), 300);

    run(&broker, "topic copy source --to-topic copy", "").unwrap();
    assert_eq!(content(&broker, "copy").await, source);
    let exported = run(&broker, "topic export source", "").unwrap();
    assert_eq!(exported.lines().count(), 301);
    run(&broker, "topic import --to-topic imported", &exported).unwrap();
    assert_eq!(content(&broker, "imported").await, source);
    let error = run(&broker, "topic import --to-topic imported", "{}\n").unwrap_err();
    assert!(error.starts_with("line 1 of the standard input: `topic` is missing"), "{error}");
}

#[tokio::test]
async fn records_go_to_no_other_place_than_the_named_one() {
    let broker = Broker::start().await;
    run(&broker, "produce -t source", "a\n").unwrap();
    let exported = run(&broker, "topic export source", "").unwrap();
    for (line, reason) in [
        ("topic import --topic other", "use --to-topic other"),
        ("topic import --to-server localhost:1", "unexpected argument '--to-server'"),
        ("topic import source.jsonl", "unexpected argument 'source.jsonl'"),
        ("topic export source --to-topic other", "unexpected argument '--to-topic'"),
        ("topic copy source --to-topic other --file x", "unexpected argument '--file'"),
    ] {
        let error = run(&broker, line, &exported).unwrap_err();
        assert!(error.contains(reason), "{line}: {error}");
    }
    assert_eq!(content(&broker, "source").await.len(), 1);

    run(&broker, "topic import --topic source --to-topic other", &exported).unwrap();
    assert_eq!(content(&broker, "other").await.len(), 1);
    run(&broker, "topic import --topic source", &exported).unwrap();
    assert_eq!(content(&broker, "source").await.len(), 2);
}

/// What is set on a topic, as `export-config` shows it.
fn exported(broker: &Broker, topic: &str) -> String {
    let file = run(broker, "export-config --only topics", "").expect("it is exported");
    let lines = file.lines().skip_while(|line| line.trim() != format!("{topic}:")).skip(1);
    let lines = lines.take_while(|line| line.starts_with("   ")).map(str::trim);
    // A copy also gets this setting of the test's broker.
    lines.filter(|line| !line.starts_with("flush.")).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn the_copy_of_a_view_is_an_ordinary_topic() {
    let broker = Broker::start().await;
    let run = |line: &str, input: &str| run(&broker, line, input);
    run("topics --create --topic orders --partitions 2 --config retention.ms=-1", "").unwrap();
    run("produce -t orders -K: -p 1", "eu:1\nus:2\neu:3\nus:4\n").unwrap();
    let view = "topics --create --config view.source=orders --topic";
    run(&format!("{view} alias"), "").unwrap();
    run(&format!("{view} eu --config view.filter=key=eu"), "").unwrap();

    run("topic copy alias --to-topic a", "").unwrap();
    run("topic copy eu --to-topic b", "").unwrap();
    let file = run("topic export eu", "").unwrap();
    assert!(!file.contains("view."), "{file}");
    run("topic import --to-topic c", &file).unwrap();
    let of_old_release = r#"{"topic":"alias","partitions":2,"configs":{"view.source":"orders","retention.ms":"1"}}
{"partition":0,"offset":0,"timestamp":1,"key":null,"value":"a"}"#;
    run("topic import --to-topic d", of_old_release).unwrap();
    let with_state = of_old_release.replace(r#""view.source":"orders""#, r#""shrink.offsets":"1""#);
    run("topic import --to-topic e", &with_state.replace(r#"ms":"1""#, r#"ms":"-1""#)).unwrap();
    for (topic, count) in [("a", 4), ("b", 2), ("c", 2), ("d", 1), ("e", 1)] {
        assert_eq!(content(&broker, topic).await.len(), count, "{topic}");
        assert_eq!(exported(&broker, topic), exported(&broker, "orders"), "{topic}");
    }
    assert!(exported(&broker, "orders").contains("retention.ms"));
    assert!(!run("configs --describe --topic e", "").unwrap().contains("shrink."));

    let same = format!("--to-server {}", broker.bootstrap_servers());
    for line in [
        "topic copy orders --to-topic alias",
        "topic copy alias --to-topic orders",
        &format!("topic copy eu --to-topic alias {same}"),
        "topic import",
    ] {
        let error = run(line, of_old_release).unwrap_err();
        assert!(error.contains("choose a new name with --to-topic"), "{line}: {error}");
    }
    assert_eq!(content(&broker, "orders").await.len(), 4);
}

#[tokio::test]
async fn a_file_creates_and_deletes_views_with_their_sources() {
    let broker = Broker::start().await;
    let apply = |options: &str, topics: &str| {
        run(&broker, &format!("apply -f - {options}"), &format!("topics: {{{topics}}}"))
    };
    let view = "eu: {configs: {view.source: src}}";
    for (wrong, why) in [
        ("eu: {configs: {view.source: src, view.filter: 'time>x'}}", "Invalid view.filter"),
        ("eu: {partitions: 5, configs: {view.source: src}}", "partitions of its source"),
        (&format!("{view}, a: {{configs: {{view.source: eu}}}}"), "eu is a view"),
        ("eu: {configs: {view.source: other}}", "does not exist"),
    ] {
        let error = apply("--dry-run", &format!("src: {{partitions: 3}}, {wrong}")).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    apply("-y", &format!("src: {{partitions: 3}}, a: {{}}, {view}")).unwrap();
    let grown = "src: {partitions: 4}, a: {}, eu: {partitions: 4, configs: {view.source: src}}";
    apply("-y", &format!("{grown}, _own: {{configs: {{view.source: a}}}}")).unwrap();

    for (topics, source) in [(&*format!("a: {{}}, {view}"), "topic src"), ("src: {}", "topic a")] {
        let error = apply("--dry-run --delete topics", topics).unwrap_err();
        assert!(error.starts_with(source) && error.contains("which stays"), "{error}");
    }
    apply("-y", "a: {}, z: {configs: {view.source: src}}").unwrap();
    apply("-y --delete topics", "a: {}").unwrap();
    assert_eq!(run(&broker, "topics --list", "").unwrap(), "_own\na\n");
}

#[tokio::test]
async fn a_file_neither_has_nor_removes_the_state_of_a_shrink() {
    let broker = Broker::start().await;
    run(&broker, "topics --create --topic t --partitions 2", "").unwrap();
    run(&broker, "produce -t t -K:", "a:1\nb:2\n").unwrap();
    run(&broker, "topic shrink t --partitions 1", "").unwrap();
    assert!(run(&broker, "configs --describe --topic t", "").unwrap().contains("shrink.offsets"));
    assert!(!exported(&broker, "t").contains("shrink."));
    let plan = |file| run(&broker, "apply -f - --dry-run --delete configs", file).unwrap();
    assert_eq!(plan("topics: {t: {}}"), "Nothing to change.\n");
    assert!(!plan("topics: {new: {configs: {shrink.offsets: x}}}").contains("shrink."));
}

/// The directory has committed and aborted transactions.
#[tokio::test]
async fn the_directory_of_a_replica_can_be_imported() {
    let broker = Broker::start().await;
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/data/9fd6cb1/payments-0");
    run(&broker, &format!("topic import --log-dir {dir} --to-topic restored"), "").unwrap();
    assert_eq!(run(&broker, "consume -t restored -e -q", "").unwrap(), "paid-0\npaid-1\npaid-2\n");
    let same = format!("topic copy restored --to-server {}", broker.bootstrap_servers());
    let error = run(&broker, &same, "").unwrap_err();
    assert!(error.contains("is the same cluster"), "{error}");
}

#[tokio::test]
async fn offsets_can_be_kept() {
    let broker = Broker::start().await;
    run(&broker, "produce -t source", "a\nb\nc\nd\n").unwrap();
    let admin = broker.client().build().unwrap().admin();
    let partition = kalda_client::TopicPartition::new("source", 0);
    admin.delete_records(&partition, 2).await.unwrap();
    let copy = "topic copy source --to-topic copy --keep-offsets";
    run(&broker, copy, "").unwrap();
    let copied = content(&broker, "copy").await;
    assert_eq!(copied, content(&broker, "source").await);
    assert_eq!(copied[0].offset.0, 2);
    let again = run(&broker, copy, "").unwrap_err();
    assert!(again.contains("--keep-offsets needs an empty topic"), "{again}");
}

#[tokio::test]
async fn groups_are_described_as_data() {
    let broker = Broker::start().await;
    run(&broker, "produce -t t", "a\nb\nc\n").unwrap();
    run(&broker, "consume -t t -G 7 -c 1", "").unwrap();
    let json = run(&broker, "consumer-groups --describe --group 7 --format json", "").unwrap();
    assert_eq!(
        json,
        "[{\"group\":\"7\",\"topic\":\"t\",\"partition\":0,\"currentOffset\":1,\"logEndOffset\":3,\"lag\":2,\"consumerId\":null,\"host\":null,\"clientId\":null}]\n"
    );
    let yaml = run(&broker, "groups --list --format yaml", "").unwrap();
    assert_eq!(yaml, "- group: \"7\"\n  type: Classic\n  protocol: consumer\n");
}

#[tokio::test]
async fn json_is_sent_and_printed_with_a_schema() {
    let mut broker = Broker::start_with(&[("schema.registry.listener", "localhost:0")]).await;
    let file = tempfile::NamedTempFile::with_suffix(".proto").unwrap();
    // Longer than a string of Kafka's protocol.
    let fields: String = (2..3_000).map(|at| format!("int32 f{at} = {at};")).collect();
    std::fs::write(&file, format!("message Order {{ int32 id = 1; {fields} }}")).unwrap();
    let register = format!("produce -t t --schema-file {}", file.path().display());
    let refusal = |broker: &Broker, line: &str, input| run(broker, line, input).unwrap_err();
    assert!(refusal(&broker, "produce -t t --schema", "").contains("'t-value' not found"));

    // A client has created the topic by mistake.
    run(&broker, "produce -t _schemas", "no record of a registry").unwrap();
    assert!(refusal(&broker, &register, "").contains("cleanup.policy"));
    run(&broker, "configs --alter --topic _schemas --add-config cleanup.policy=compact", "")
        .unwrap();

    run(&broker, "topics --create --topic t --config confluent.value.schema.validation=true", "")
        .unwrap();
    run(&broker, &register, "{\"id\": 1}\r\n\r\n").unwrap();
    broker.restart().await;
    assert!(refusal(&broker, "produce -t t", "plain").contains("has no schema id"));
    assert!(refusal(&broker, "produce -t t -z zstd", "\0\0\0\0\x02").contains("subject t-value"));
    assert!(
        refusal(&broker, "produce -t t --schema", "{\"id\": 2}\n{\"di\": 3}").contains("record 2")
    );
    assert_eq!(run(&broker, "consume -t t -e --schema", "").unwrap(), "{\"id\":1}\n{\"id\":2}\n");

    run(&broker, "topics --delete --topic _schemas", "").unwrap();
    assert!(refusal(&broker, "produce -t t --schema", "").contains("not found"));
    assert!(refusal(&broker, "consume -t t -G g --schema", "").contains("Schema 1 not found"));
    let unprinted = run(&broker, "consume -t t -G g -c 1", "").unwrap();
    assert_eq!(unprinted, "\0\0\0\0\x01\0\x08\x01\n", "the group has not skipped it");
}

#[tokio::test]
async fn a_protobuf_file_brings_its_imports_and_any_message_is_written() {
    let broker = Broker::start_with(&[("schema.registry.listener", "localhost:0")]).await;
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("shop")).unwrap();
    let write = |name: &str, text: &str| std::fs::write(root.path().join(name), text).unwrap();
    let imports = "import 'shop/money.proto'; import 'google/protobuf/empty.proto';";
    let messages = "message A {} message B { message C { optional Money sum = 1; } }";
    write("shop/order.proto", &format!("package shop; {imports} {messages}"));
    write("shop/money.proto", "import 'unit.proto'; message Money { optional Unit unit = 1; }");
    let line = format!("produce -t t --schema-file {}/shop/order.proto", root.path().display());
    let refusal = |more: &str| run(&broker, &format!("{line}{more}"), "").unwrap_err();
    assert!(refusal("").contains("shop/money.proto imports unit.proto, which is not beside"));
    write("shop/unit.proto", "import 'unit.proto';");
    assert!(refusal("").contains("circle"));
    write("shop/unit.proto", "enum Unit { EUR = 1; }");
    assert!(refusal(" --message C").contains("no message C, but shop.A, shop.B, shop.B.C"));
    assert_eq!(run(&broker, "schema list --json", "").unwrap(), "[]\n");

    let value = "{\"sum\":{\"unit\":\"EUR\"}}\n";
    run(&broker, &format!("{line} --message B.C"), value).unwrap();
    run(&broker, "produce -t t --schema --message shop.B.C", value).unwrap();
    assert_eq!(run(&broker, "consume -t t -e --schema", "").unwrap(), value.repeat(2));
    let stored = content(&broker, "t").await.remove(0).value.unwrap();
    assert_eq!(stored[..8], [0, 0, 0, 0, 3, 4, 2, 0], "the id, and the position [1, 0]");
}

/// A broker with the registry and a console that may write, and the URLs of both.
pub(crate) async fn with_registry() -> (Broker, String, String) {
    let [registry, console] =
        [(); 2].map(|()| format!("127.0.0.1:{}", crate::process::free_port()));
    let settings = [
        ("schema.registry.listener", &*registry),
        ("metrics.listener", &console),
        ("console.write.enable", "true"),
    ];
    (Broker::start_with(&settings).await, format!("http://{registry}"), format!("http://{console}"))
}

pub(crate) async fn post(url: String, body: Value) -> Result<String, http::HttpError> {
    http::post_json(&*Environment::default().net, &url, None, body.to_string()).await
}

#[tokio::test]
async fn an_id_has_the_schema_of_its_context_at_once() {
    let (broker, registry, _) = with_registry().await;
    for (subject, schema) in [("a-value", r#""int""#), (":.eu:b-value", r#""string""#)] {
        let body = serde_json::json!({ "schema": schema });
        post(format!("{registry}/subjects/{subject}/versions"), body).await.unwrap();
    }
    let url = format!("{registry}/schemas/ids/1?subject=b-value");
    let found = http::get(&*Environment::default().net, &url, None).await.unwrap();
    assert!(found.contains("string"), "{found}");
    run(&broker, "produce -t b", "\0\0\0\0\x01\x02x").unwrap();
    let line = format!("consume -t b -e --schema --schema-registry {registry}");
    assert_eq!(run(&broker, &line, "").unwrap(), "\"x\"\n");
}

#[tokio::test]
async fn the_console_writes_with_the_subjects_of_a_topic() {
    use serde_json::json;
    let (broker, registry, console) = with_registry().await;
    let pay = r#"{"type":"record","name":"Pay","fields":[{"name":"id","type":"long"}]}"#;
    for (subject, schema) in [("pay-key", r#""string""#), ("pay-value", pay)] {
        post(format!("{registry}/subjects/{subject}/versions"), json!({ "schema": schema }))
            .await
            .unwrap();
    }
    run(&broker, "topics --create --topic pay", "").unwrap();
    let old_id = "__value_schema_id=\x01-sixteen-letters";
    run(&broker, &format!("produce -t dead -H {old_id}"), "broken").unwrap();
    let send = |path: &str, body| post(format!("{console}/api/topics/{path}"), body);
    send("pay/records", json!({"key": "k", "value": r#"{"id": 9}"#})).await.unwrap();
    send("dead/resend", json!({"records": [[0, 0]], "to": "pay", "value": r#"{"id": 1}"#}))
        .await
        .unwrap();
    let again = r#"topic resend dead --partition 0 --offset 0 --to-topic pay --schema --set-value {"id":2}"#;
    run(&broker, again, "").unwrap();
    for (path, body) in [
        ("pay/records", json!({"value": r#"{"di": 9}"#})),
        ("pay/resend", json!({"records": [[0, 0]], "value": "plain"})),
        ("pay/resend", json!({"records": [[0, 0]], "to": "dead", "value": r#"{"id": 1}"#})),
    ] {
        assert_eq!(send(path, body).await.unwrap_err().status, Some(400));
    }
    send("pay/records", json!({"value": "plain", "valueFormat": "text"})).await.unwrap();
    let stored = run(&broker, "consume -t pay -e -K =", "").unwrap();
    assert_eq!(
        stored,
        "\0\0\0\0\x01\x02k=\0\0\0\0\x02\x12\n=\0\0\0\0\x02\x02\n=\0\0\0\0\x02\x04\n=plain\n"
    );
    let decoded = run(&broker, "consume -t pay -e --schema", "").unwrap();
    assert_eq!(decoded, "{\"id\":9}\n{\"id\":1}\n{\"id\":2}\nplain\n");
}

#[tokio::test]
async fn a_copy_goes_where_the_producers_of_the_target_put_its_key() {
    let broker = Broker::start().await;
    let producer = broker.client().build().unwrap().producer().unwrap();
    for (topic, partitions) in [("from", 1), ("to", 5), ("empty", 5), ("named", 5)] {
        run(&broker, &format!("topics --create --topic {topic} --partitions {partitions}"), "")
            .unwrap();
    }
    let as_librdkafka = |key: &[u8]| (kalda_records::crc32(key) % 5) as i32;
    for key in (0..12).map(|it| format!("key-{it}")) {
        for (topic, partition) in [("from", 0), ("to", as_librdkafka(key.as_bytes()))] {
            let record = Record::to(topic).partition(partition).key(key.clone()).value("v");
            producer.send(record).await.unwrap().await.unwrap();
        }
    }
    for (from, to, more) in
        [("from", "to", ""), ("to", "empty", ""), ("from", "named", " --partitioner crc32")]
    {
        run(&broker, &format!("topic resend {from} --to-topic {to} --match v{more}"), "").unwrap();
        for copy in content(&broker, to).await {
            assert_eq!(copy.partition.partition, as_librdkafka(&copy.key.unwrap()), "{to}");
        }
    }
}

#[tokio::test]
async fn a_missing_right_and_a_refused_connection_are_named() {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings =
        [("authorizer.class.name", authorizer), ("allow.everyone.if.no.acl.found", "true")];
    let broker = Broker::start_with(&settings).await;
    run(&broker, "produce -t t", "a\n").unwrap();
    run(&broker, "acls --add --allow-principal User:other --operation Read --topic secret", "")
        .unwrap();
    for line in ["consume -t secret -e", "topic resend t --match a --to-topic secret"] {
        let refused = run(&broker, line, "").unwrap_err();
        assert!(refused.contains("may not describe the topic secret"), "{refused}");
    }
    // The test holds this port, and does not listen.
    let source = tokio::net::TcpSocket::new_v4().unwrap();
    source.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let refused =
        run(&broker, &format!("mirror start --source {}", source.local_addr().unwrap()), "");
    assert!(refused.as_ref().unwrap_err().contains("check the address"), "{refused:?}");
}

/// Repeats `kalda jobs` until its exit code and its output fit.
fn await_jobs(broker: &Broker, code: i32, text: &str) {
    let begun = std::time::Instant::now();
    loop {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
        let output = command
            .args(["jobs", "--json", "--bootstrap-server", &broker.bootstrap_servers()])
            .output();
        let output = output.expect("the binary runs");
        let jobs: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        if output.status.code() == Some(code) && jobs.to_string().contains(text) {
            return;
        }
        assert!(begun.elapsed().as_secs() < 60, "{jobs}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_finish_an_erasure_in_the_backups_and_list_what_fails() {
    let dir = tempfile::tempdir().unwrap();
    let (store, url) = (dir.path().join("store"), format!("file://{}/store", dir.path().display()));
    std::fs::create_dir(&store).unwrap();
    let broker = Broker::start_with(&[("allowed.locations", &url)]).await;
    assert_eq!(run(&broker, "jobs", "").unwrap(), "No job is open.\n");
    run(&broker, "topics --create --topic t --partitions 1", "").unwrap();
    let produce = "console-producer --topic t --property parse.key=true --property key.separator=:";
    run(&broker, produce, "anna:secret\nbert:public\n").unwrap();
    run(&broker, &format!("backup --to {url} --schedule 1h"), "").unwrap();
    await_jobs(&broker, 0, "backup 1 is the newest");

    run(&broker, "topic erase t --key anna --timeout 0", "").unwrap_err();
    await_jobs(&broker, 0, r#""state":"done""#);
    let target = Broker::start().await;
    run(&target, &format!("restore --from {url}"), "").unwrap();
    let values = content(&target, "t").await.into_iter().map(|record| record.value.unwrap());
    assert_eq!(Vec::from_iter(values), ["public"]);
    let report = run(&broker, "topic erase t --resume", "").unwrap();
    assert!(report.contains("1 from the scheduled backups"), "{report}");
    assert!(
        report.contains("other backups are unchanged, but a restore into this cluster"),
        "{report}"
    );
    assert!(!run(&broker, "jobs", "").unwrap().contains("erasure"));

    std::fs::rename(&store, dir.path().join("moved")).unwrap();
    std::fs::write(&store, "no directory").unwrap();
    let alter = "configs --alter --entity-type brokers --entity-default --add-config backup.interval.ms=60000";
    run(&broker, alter, "").unwrap();
    await_jobs(&broker, 1, r#""state":"failed""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_fails_after_a_snapshot_and_a_restore_tells_what_it_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}", dir.path().display());
    let mut broker =
        Broker::start_with(&[("backup.url", &url), ("backup.topics.exclude", "u")]).await;
    await_jobs(&broker, 0, "backup 1 is the newest");
    run(&broker, "topics --create --topic t", "").unwrap();
    broker.save();
    run(&broker, "console-producer --topic t", "lost\n").unwrap();
    run(&broker, &format!("backup --to {url}"), "").unwrap();
    broker.crash_to_saved().await;
    await_jobs(&broker, 1, &format!("kalda backup take-over --bootstrap-server BROKER --to {url}"));
    run(&broker, &format!("backup take-over --to {url}"), "").unwrap();
    run(&broker, "topics --create --topic u", "").unwrap();
    broker.restart().await;
    await_jobs(&broker, 0, "is the newest");

    let restore = format!("restore --from {url} --at 4000000000000 --dry-run --bootstrap-server");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    let output = command.args(restore.split(' ')).arg(broker.bootstrap_servers()).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        text.contains(": 1 topic and") && text.contains("Z: t-0 (no backup is later)"),
        "{text}"
    );
    assert_eq!(output.status.code(), Some(4));
}

#[tokio::test]
async fn an_inferred_schema_has_nothing_of_aborted_records_and_replaces_no_written_one() {
    let broker = Broker::start_with(&[("schema.registry.listener", "127.0.0.1:0")]).await;
    let client = broker.client().set("transactional.id", "x").build().unwrap();
    let producer = client.producer().unwrap();
    run(&broker, "produce -t t", r#"{"kept":1}"#).unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    producer.send(Record::to("t").value(r#"{"aborted":1}"#)).await.unwrap().await.unwrap();
    producer.abort_transaction().await.unwrap();
    let schema = run(&broker, "schema infer t", "").unwrap();
    assert!(schema.contains("kept") && !schema.contains("aborted"), "{schema}");

    let file = tempfile::NamedTempFile::with_suffix(".json").unwrap();
    std::fs::write(&file, r#"{"type":"object","required":["kept"]}"#).unwrap();
    run(&broker, &format!("schema register t-value {}", file.path().display()), "").unwrap();
    let error = run(&broker, "schema infer t --register", "").unwrap_err();
    assert!(error.contains("t-value has a schema that was not inferred"), "{error}");
}
