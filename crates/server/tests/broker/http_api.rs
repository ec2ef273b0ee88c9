//! The HTTP API and the schema registry, through their ports. The conformance suite tests them with foreign clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use kalda_server::HttpPort;
use serde_json::{Value, json};

use crate::broker::rig::Rig;
use crate::client::batch;
use crate::tier_rig::until;

const JSON: &str = "application/json";
const V2: &str = "application/vnd.kafka.v2+json";
const V2_JSON: &str = "application/vnd.kafka.json.v2+json";

struct Api {
    rig: Rig,
}

struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Response {
    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.body))
    }

    #[track_caller]
    fn ok(&self) -> Value {
        assert!((200..300).contains(&self.status), "{}: {}", self.status, self.body);
        if self.body.is_empty() { Value::Null } else { self.json() }
    }

    fn header(&self, name: &str) -> &str {
        let mut all = self.head.lines().filter_map(|line| line.split_once(": "));
        all.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }
}

impl Api {
    /// A node with a topic `t`.
    fn start(partitions: i32, more: &[(&str, &str)]) -> Self {
        let own = [
            ("http.listener", "127.0.0.1:0"),
            ("schema.registry.listener", "127.0.0.1:0"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("offsets.topic.num.partitions", "1"),
        ];
        let rig = Rig::start(&[&own[..], more].concat());
        rig.client().create("t", partitions, &[("retention.ms", "-1")]);
        Self { rig }
    }

    /// HTTP/1.0, so that the body ends with the connection.
    fn send(&self, port: HttpPort, line: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let (_, url) = self.rig.server().http_urls().iter().find(|it| it.0 == port).unwrap();
        let mut stream = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
        let headers = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
        let (headers, len) = (headers.collect::<Vec<_>>().concat(), body.len());
        write!(
            stream,
            "{line} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {len}\r\n{headers}\r\n{body}"
        )
        .unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        Response {
            status: head[9..12].parse().unwrap(),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    fn get(&self, path: &str) -> Response {
        self.send(HttpPort::Api, &format!("GET {path}"), &[], "")
    }

    fn call(&self, line: &str, kind: &str, body: impl ToString) -> Response {
        self.send(HttpPort::Api, line, &[("Content-Type", kind)], &body.to_string())
    }

    fn registry(&self, line: &str, body: &Value) -> Response {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.send(HttpPort::Registry, line, &[("Content-Type", JSON)], &body)
    }

    /// What a Kafka client reads in the first partition.
    fn stored(&self) -> Vec<Vec<u8>> {
        self.rig.client().read_all("t", 0, 0).into_iter().map(|it| it.value).collect()
    }

    fn v3(&self) -> String {
        format!("/v3/clusters/{}", self.rig.server().cluster_id())
    }
}

/// One field of each item.
fn column(items: &Value, name: &str) -> Value {
    items.as_array().unwrap().iter().map(|it| it[name].clone()).collect()
}

#[test]
fn each_line_is_a_record_whatever_ends_it() {
    let api = Api::start(1, &[]);
    let written = api.call("POST /topics/t/records", "text/plain", "\u{feff}a\nb\r\n\nc\rd").ok();
    assert_eq!(written["records"], 4);
    assert_eq!(api.stored(), [b"a", b"b", b"c", b"d"]);
}

#[test]
fn an_error_names_the_first_line_that_is_not_stored() {
    let api = Api::start(1, &[]);
    let refused = api.call("POST /topics/t/records", "application/x-ndjson", "{}\n[1]\n{oops\n2\n");
    assert_eq!(refused.status / 100, 4);
    assert_eq!((&refused.json()["line"], &refused.json()["records"]), (&json!(3), &json!(2)));
    assert_eq!(api.stored(), [&b"{}"[..], b"[1]"]);
}

#[test]
fn parameters_select_the_records() {
    let api = Api::start(2, &[]);
    let lines = "a b\t{\"n\":1}\nc\t{\"n\":20}\na b\t{\"n\":30}\nd\ttext\n";
    api.call("POST /topics/t/records?partition=1&key.separator=%09", "text/plain", lines).ok();
    for (query, offsets) in [
        ("", json!([0, 1, 2, 3])),
        ("partition=0", json!([])),
        ("partition=1&offset=2", json!([2, 3])),
        ("offset=-1", json!([3])),
        ("offset=latest", json!([])),
        ("limit=2", json!([0, 1])),
        ("key=a+b", json!([0, 2])),
        ("key=a%20b&last=1", json!([2])),
        ("q=%24.n%3E10", json!([1, 2])),
        ("timestamp=2999-01-01T00:00:00Z", json!([])),
    ] {
        assert_eq!(
            column(&api.get(&format!("/topics/t/records?{query}")).ok(), "offset"),
            offsets,
            "{query}"
        );
    }
    let all = api.get("/topics/t/records").ok();
    assert_eq!(column(&all, "value_format"), json!(["json", "json", "json", "text"]));
    assert_eq!((&all[1]["key"], &all[1]["value"]), (&json!("c"), &json!({"n": 20})));
}

#[test]
fn a_position_continues_without_a_gap_or_a_duplicate() {
    let api = Api::start(3, &[]);
    for partition in 0..3 {
        let values = (0..5).map(|at| format!("v{partition}{at}"));
        api.rig.client().produce_ok("t", partition, batch(values));
    }
    let (mut query, mut values) = (String::new(), Vec::new());
    loop {
        let page = api.get(&format!("/topics/t/records?limit=4{query}"));
        values.extend(page.ok().as_array().unwrap().iter().map(|it| it["value"].to_string()));
        if page.header("Kalda-End") == "complete" {
            break;
        }
        query = format!("&position={}", page.header("Kalda-Position"));
    }
    values.sort();
    let all = (0..3).flat_map(|partition| (0..5).map(move |at| format!("\"v{partition}{at}\"")));
    assert_eq!(values, Vec::from_iter(all));

    let lines =
        api.send(HttpPort::Api, "GET /topics/t/records", &[("Accept", "application/x-ndjson")], "");
    assert_eq!(lines.body.lines().count(), 15);
}

#[test]
fn the_formats_of_v2_store_these_bytes() {
    let api = Api::start(1, &[]);
    for (format, value) in
        [("json", json!({"a": [1, 2.5]})), ("binary", json!("AP8=")), ("text", json!("é"))]
    {
        let kind = format!("application/vnd.kafka.{format}.v2+json");
        let written =
            api.call("POST /topics/t", &kind, json!({"records": [{"value": value}]})).ok();
        assert_eq!(column(&written["offsets"], "partition"), json!([0]));
    }
    assert_eq!(api.stored(), [&br#"{"a":[1,2.5]}"#[..], &[0, 255], "é".as_bytes()]);
    let offsets = api.get("/topics/t/partitions/0/offsets").ok();
    assert_eq!(offsets, json!({"beginning_offset": 0, "end_offset": 3}));
}

#[test]
fn a_session_of_v2_reads_commits_and_seeks() {
    let api = Api::start(1, &[]);
    api.rig.client().produce_ok("t", 0, batch(["1", "2", "3"]));
    let settings = json!({"name": "i", "format": "json", "auto.offset.reset": "earliest", "auto.commit.enable": "false"});
    api.call("POST /consumers/g", V2, &settings).ok();
    assert_eq!(api.call("POST /consumers/g", V2, &settings).status, 409);
    let at = "/consumers/g/instances/i";
    api.call(&format!("POST {at}/subscription"), V2, json!({"topics": ["t"]})).ok();
    let read = |count: usize| {
        let mut values = Vec::new();
        until("the records", || {
            let line = format!("GET {at}/records?timeout=100");
            let records = api.send(HttpPort::Api, &line, &[("Accept", V2_JSON)], "").ok();
            values.extend(column(&records, "value").as_array().unwrap().clone());
            values.len() >= count
        });
        values
    };
    assert_eq!(read(3), [1, 2, 3]);

    let place = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 1}]});
    api.call(&format!("POST {at}/offsets"), V2, &place).ok();
    let lags = api.get(&format!("{}/consumer-groups/g/lags", api.v3())).ok();
    assert_eq!(column(&lags["data"], "current_offset"), json!([2]), "a commit of N stores N + 1");
    assert_eq!(column(&lags["data"], "lag"), json!([1]));

    api.call(&format!("POST {at}/positions"), V2, &place).ok();
    assert_eq!(read(2), [2, 3]);
    api.call(&format!("DELETE {at}"), V2, "").ok();
    assert_eq!(api.get(&format!("{at}/subscription")).json()["error_code"], 40403);
}

#[test]
fn v3_creates_changes_and_deletes_a_topic() {
    let api = Api::start(1, &[]);
    let topics = format!("{}/topics", api.v3());
    let new = json!({"topic_name": "u", "partitions_count": 2, "configs": [{"name": "retention.ms", "value": "5000"}]});
    assert_eq!(api.call(&format!("POST {topics}"), JSON, &new).status, 201);
    assert_eq!(api.call(&format!("POST {topics}"), JSON, &new).status, 400);
    let setting = format!("{topics}/u/configs/retention.ms");
    assert_eq!(api.get(&setting).ok()["value"], "5000");
    api.call(&format!("PUT {setting}"), JSON, json!({"value": "7000"})).ok();
    assert_eq!(api.get(&setting).ok()["value"], "7000");
    api.call(&format!("DELETE {setting}"), JSON, "").ok();
    assert_eq!(api.get(&setting).ok()["is_default"], true);

    api.call(&format!("PATCH {topics}/u"), JSON, json!({"partitions_count": 3})).ok();
    assert_eq!(api.rig.client().describe("u").partitions.len(), 3);
    assert_eq!(
        column(&api.get(&format!("{topics}/u/partitions")).ok()["data"], "partition_id"),
        json!([0, 1, 2])
    );
    api.call(&format!("DELETE {topics}/u"), JSON, "").ok();
    assert_eq!(column(&api.get(&topics).ok()["data"], "topic_name"), json!(["t"]));
}

#[test]
fn v3_reports_each_record_of_a_stream() {
    let api = Api::start(1, &[]);
    let records = [
        json!({"value": {"type": "STRING", "data": "a"}}),
        json!({"value": {"type": "BINARY", "data": "not Base64!"}}),
        json!({"value": {"type": "JSON", "data": {"b": 1}}}),
    ];
    let body = records.map(|it| it.to_string()).join("\n");
    let reports = api.call(&format!("POST {}/topics/t/records", api.v3()), JSON, body).body;
    let reports: Value =
        reports.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()).collect();
    assert_eq!(column(&reports, "error_code"), json!([200, 422, 200]));
    assert_eq!(api.stored(), [&b"a"[..], br#"{"b":1}"#]);
}

#[test]
fn v3_creates_finds_and_deletes_an_acl() {
    let api = Api::start(
        1,
        &[
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS"),
        ],
    );
    let acls = format!("{}/acls", api.v3());
    let acl = json!({"resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL", "principal": "User:anna",
        "host": "*", "operation": "READ", "permission": "ALLOW"});
    api.call(&format!("POST {acls}"), JSON, acl).ok();
    assert_eq!(
        column(&api.get(&format!("{acls}?principal=User%3Aanna")).ok()["data"], "operation"),
        json!(["READ"])
    );
    let filter = "resource_type=TOPIC&resource_name=t&pattern_type=LITERAL&principal=User:anna&host=*&operation=READ&permission=ALLOW";
    api.call(&format!("DELETE {acls}?{filter}"), JSON, "").ok();
    assert_eq!(api.get(&acls).ok()["data"], json!([]));
}

#[test]
fn a_value_is_encoded_with_the_latest_schema_of_the_registry() {
    let api = Api::start(1, &[]);
    let record = |fields: Value| json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()});
    let versions = "POST /subjects/t-value/versions";
    assert_eq!(
        api.registry(versions, &record(json!([{"name": "n", "type": "int"}]))).ok()["id"],
        1
    );
    assert_eq!(
        api.registry(versions, &record(json!([{"name": "n", "type": "string"}]))).status,
        409
    );
    assert_eq!(
        api.registry("GET /subjects?subjectPrefix=t%2D", &Value::Null).ok(),
        json!(["t-value"])
    );

    api.call("POST /topics/t/records?schema=latest", "application/x-ndjson", r#"{"n":-2}"#).ok();
    assert_eq!(api.stored(), [[0, 0, 0, 0, 1, 3]]);
    assert_eq!(api.get("/topics/t/records").ok()[0]["value"], json!({"n": -2}));
    let refused =
        api.call("POST /topics/t/records?schema=latest", "application/x-ndjson", r#"{"n":"x"}"#);
    assert_eq!((refused.status / 100, api.stored().len()), (4, 1));
}

#[test]
fn a_text_key_does_not_block_a_session_of_another_format() {
    let api = Api::start(1, &[]);
    api.registry("POST /subjects/avro-value/versions", &json!({"schema": "\"int\""})).ok();
    for (format, query) in [("json", ""), ("avro", "&schema=latest")] {
        api.rig.client().create(format, 1, &[]);
        let line = format!("POST /topics/{format}/records?key.separator=:{query}");
        api.call(&line, "text/plain", "k1:7").ok();
        let settings = json!({"name": "i", "format": format, "auto.offset.reset": "earliest"});
        api.call(&format!("POST /consumers/{format}"), V2, &settings).ok();
        let at = format!("/consumers/{format}/instances/i");
        api.call(&format!("POST {at}/subscription"), V2, json!({"topics": [format]})).ok();
        until("the record", || {
            let record = api.get(&format!("{at}/records?timeout=100")).ok()[0].clone();
            (&record["key"], &record["value"]) == (&json!("k1"), &json!(7))
        });
    }
}

#[test]
fn a_record_says_why_its_schema_is_refused() {
    let authorizer =
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let api = Api::start(1, &[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let used = json!({"type": "enum", "name": "E", "symbols": ["A"]}).to_string();
    api.registry("POST /subjects/common/versions", &json!({"schema": used})).ok();
    let references = json!([{"name": "E", "subject": "common", "version": 1}]);
    let user = json!({"schema": "[\"E\"]", "references": references});
    api.registry("POST /subjects/t-value/versions", &user).ok();
    // The second value only looks like data with a schema.
    api.rig.client().produce_ok("t", 0, batch(["\0\0\0\0\x02\0\0", "\0\0\0\0\x09\0\0"]));
    crate::broker::security::allow_on(&api.rig, 2, "common", 3);
    let records = api.get("/topics/t/records").ok();
    assert_eq!(column(&records, "value_format"), json!(["binary", "binary"]));
    let why = records[0]["value_error"].as_str().unwrap_or_default();
    assert!(why.contains("Describe on the topic 'common'"), "{records}");
    assert_eq!(records[1].get("value_error"), None);
}

#[test]
fn bad_requests_get_a_status_and_store_nothing() {
    let api = Api::start(
        1,
        &[("http.request.max.bytes", "1048576"), ("auto.create.topics.enable", "false")],
    );
    let large = json!({"records": [{"value": "x".repeat(1 << 20)}]}).to_string();
    let one = r#"{"records":[{"value":1}]}"#;
    for (line, kind, body, status) in [
        ("GET /nowhere", JSON, "", 404),
        ("PUT /topics", JSON, "", 405),
        ("GET /topics/missing/records", JSON, "", 404),
        ("GET /topics/t/partitions/9", JSON, "", 404),
        ("GET /topics/t/records?limit=x", JSON, "", 400),
        ("POST /topics/missing", V2_JSON, one, 404),
        ("POST /topics/t", V2_JSON, "{", 400),
        ("POST /topics/t", "image/png", one, 415),
        ("POST /topics/t", V2_JSON, &large, 413),
    ] {
        let response = api.call(line, kind, body);
        assert_eq!(response.status, status, "{line}: {}", response.body);
        assert!(
            response.json()["error_code"].to_string().starts_with(&status.to_string()),
            "{line}"
        );
    }
    assert!(api.stored().is_empty());
    assert_eq!(api.call("PUT /topics", JSON, "").header("allow"), "GET");
}

#[test]
fn a_browser_that_connects_again_goes_on_after_a_shortage_and_stops_at_the_end() {
    let events = |api: &Api, id: &[(&str, &str)]| {
        let headers = [&[("Accept", "text/event-stream")], id].concat();
        api.send(HttpPort::Api, "GET /topics/t/records?follow=false", &headers, "")
    };
    let api = Api::start(1, &[]);
    let first = events(&api, &[]);
    let id =
        [("Last-Event-ID", first.body.lines().find_map(|it| it.strip_prefix("id: ")).unwrap())];
    assert_eq!((first.status, events(&api, &id).status), (200, 204));
    let full = Api::start(1, &[("http.max.readers", "0")]);
    let again = events(&full, &id);
    assert_eq!((events(&full, &[]).status, again.status), (429, 200));
    assert!(again.body.starts_with("event: failure\n"), "{}", again.body);
}

#[test]
fn each_event_has_its_id_with_hundreds_of_partitions() {
    let api = Api::start(257, &[]);
    api.call("POST /topics/t", V2_JSON, r#"{"records": [{"value": 1}, {"value": 2}]}"#).ok();
    let (line, events) =
        ("GET /topics/t/records?offset=earliest&follow=false", [("Accept", "text/event-stream")]);
    let body = api.send(HttpPort::Api, line, &events, "").body;
    assert_eq!(body.matches("}\nid: ").count(), 2, "{body}");
}

#[test]
fn an_idle_connection_is_closed_after_the_time_of_the_operator() {
    let api = Api::start(1, &[("http.connections.max.idle.ms", "50")]);
    let (_, url) = &api.rig.server().http_urls()[0];
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    // Below the default.
    stream.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
    stream.read_to_end(&mut Vec::new()).unwrap();
}

#[test]
fn only_pages_of_an_allowed_site_can_write() {
    let api = Api::start(1, &[("http.allowed.origins", "https://app.example")]);
    let from =
        |origin| api.send(HttpPort::Api, "POST /topics/t/records", &[("Origin", origin)], origin);
    assert_eq!(from("https://other.example").status, 403);
    assert_eq!(
        from("https://app.example").header("Access-Control-Allow-Origin"),
        "https://app.example"
    );
    assert_eq!(api.stored(), [b"https://app.example"]);
}

#[test]
fn the_audit_log_names_the_call_that_changes_a_schema() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("audit.log");
    let api = Api::start(
        1,
        &[
            ("audit.log.file", file.to_str().unwrap()),
            ("audit.log.format", "json"),
            ("audit.log.changes", "true"),
        ],
    );
    api.registry("PUT /config", &json!({"compatibility": "NONE"})).ok();
    let text = std::fs::read_to_string(file).unwrap();
    let lines = text.lines().map(|it| serde_json::from_str::<Value>(it).unwrap());
    let change = lines.into_iter().find(|it| it["call"] == "SchemaRegistry").expect(&text);
    assert_eq!(
        (&change["request"], &change["operation"]),
        (&json!("DescribeCluster"), &json!("ALTER_CONFIGS"))
    );
}
