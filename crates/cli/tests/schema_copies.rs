//! `kalda schema copy` and `kalda mirror --source-registry`, with another Kalda as the source.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use kalda_client::{Environment, http};
use kalda_testing::Broker;
use serde_json::{Value, json};

use crate::records::{post, run, with_registry};

struct Registry {
    broker: Broker,
    url: String,
}

impl Registry {
    async fn start() -> Self {
        let (broker, url, _) = with_registry().await;
        Self { broker, url }
    }

    async fn add(&self, subject: &str, body: Value) {
        post(format!("{}/subjects/{subject}/versions", self.url), body).await.unwrap();
    }

    /// All versions, without the times of their records.
    async fn versions(&self) -> Vec<Value> {
        let url = format!("{}/schemas?deleted=true&subjectPrefix=:*:", self.url);
        let text = http::get(&*Environment::default().net, &url, None).await.unwrap();
        let mut all: Vec<Value> = serde_json::from_str(&text).unwrap();
        for version in &mut all {
            version["ts"] = Value::Null;
        }
        all
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        run(&self.broker, line, "").unwrap()
    }

    #[track_caller]
    fn refuses(&self, line: &str, words: &str) {
        let error = run(&self.broker, line, "").unwrap_err();
        assert!(error.contains(words) && !error.contains("hunter2"), "{error}");
    }
}

fn avro(kind: &str) -> Value {
    json!({ "schema": format!("{kind:?}") })
}

#[tokio::test]
async fn a_copy_keeps_ids_deletions_references_and_settings() {
    let (source, target) = (Registry::start().await, Registry::start().await);
    let copy = format!("schema copy {}", source.url);
    source.add("t-value", avro("int")).await;
    run(&source.broker, "produce -t t --schema", "7").unwrap();
    // As after a copy that has ended early.
    target.ok(&copy);
    source.ok("schema compatibility t-value NONE");
    source.add("t-value", json!({"schemaType": "JSON", "schema": "{}"})).await;
    source.ok("schema delete t-value 1");
    for context in ["", ":.eu:"] {
        let used = json!({"schemaType": "PROTOBUF", "schema": "message Z {}"});
        source.add(&format!("{context}z%2Fz"), used).await;
        let references = json!([{"name": "z.proto", "subject": "z/z", "version": 1}]);
        let text = "import 'z.proto'; message A { optional Z z = 1; }";
        let user = json!({"schemaType": "PROTOBUF", "schema": text, "references": references});
        source.add(&format!("{context}a"), user).await;
    }
    source.add("gone", avro("long")).await;
    source.ok("schema delete gone");

    let planned = target.ok(&format!("{copy} --dry-run"));
    assert!(planned.contains("Would copy the deleted version 1 of t-value (id 1)."), "{planned}");
    target.refuses(&format!("{copy} --verify"), "");
    assert_eq!(target.versions().await.len(), 1);
    target.ok(&copy);
    assert_eq!(target.versions().await, source.versions().await);
    assert_eq!(target.ok("schema compatibility t-value"), "NONE\n");
    for again in [copy.clone(), format!("{copy} --verify")] {
        assert_eq!(
            target.ok(&again),
            "This cluster has the settings and the 7 versions of the source.\n"
        );
    }
    run(&target.broker, "produce -t t", &source.ok("consume -t t -e -q")).unwrap();
    assert_eq!(target.ok("consume -t t -e -q --schema"), "7\n");
}

#[tokio::test]
async fn a_conflict_is_refused_before_anything_changes() {
    let (source, target) = (Registry::start().await, Registry::start().await);
    for (registry, subject, kind) in [
        (&source, "a", "int"),
        (&source, "b", "long"),
        (&target, "same", "int"),
        (&target, "own", "string"),
    ] {
        registry.add(subject, avro(kind)).await;
    }
    let before = target.versions().await;
    let copy = format!("schema copy {}", source.url.replace("//", "//me:hunter2@"));
    let words = "version 1 of b (id 2): The id 2 belongs to another schema, in version 1 of own";
    target.refuses(&format!("{copy} --dry-run"), words);
    target.refuses(&copy, words);
    target.refuses(&format!("{copy}/wrong"), "404");
    let start = format!("mirror start --source {}", source.broker.bootstrap_servers());
    target.refuses(&format!("{start} --source-registry {}", source.url), words);
    target.refuses(&format!("{start} --source-registry http://me:hunter2@localhost:1"), "login");
    assert_eq!(target.versions().await, before);
    assert_eq!(target.ok("mirror status"), "This cluster has no mirror.\n");
}

#[tokio::test]
async fn the_mirror_follows_a_registry_until_the_switch() {
    let (source, target) = (Registry::start().await, Registry::start().await);
    source.add("t-value", avro("int")).await;
    run(&source.broker, "produce -t t --schema", "7").unwrap();
    let servers = source.broker.bootstrap_servers();
    target.ok(&format!("mirror start --source {servers} --source-registry {}", source.url));
    assert_eq!(target.ok("consume -t t -c 1 --schema"), "7\n");

    source.add("later", avro("long")).await;
    let following = async {
        while target.versions().await.len() < 2 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), following).await.unwrap();
    assert!(target.ok("mirror verify").contains("Compared 2 versions of schemas."));

    source.add("last", avro("string")).await;
    assert!(target.ok("mirror switch --topic t --dry-run").contains("Would switch 1 topic."));
    assert!(target.ok("mirror status").contains("following"));
    target.ok("mirror switch --topic t --quiet-time 1s");
    assert_eq!(target.versions().await, source.versions().await);

    target.add("own", avro("float")).await;
    source.add("clash", avro("double")).await;
    target.refuses("mirror verify", "");
    target.refuses("mirror switch --all --quiet-time 1s", "The id 4 belongs to another schema");
}

#[tokio::test]
async fn the_login_of_the_file_is_sent_again_to_a_busy_registry_and_never_shown() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, target) = (listener.local_addr().unwrap(), Registry::start().await);
    let source = std::thread::spawn(move || {
        [429, 401].map(|status| {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            write!(stream, "HTTP/1.1 {status} X\r\nRetry-After: 0\r\nContent-Length: 0\r\n\r\n")
                .unwrap();
            head.contains(&"authorization: Basic bWU6aHVudGVyMg==".to_owned())
        })
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "basic.auth.user.info=me:hunter2\r\n").unwrap();
    let copy = format!("schema copy http://{url} --source-config {}", file.path().display());
    target.refuses(&copy, "401 Unauthorized");
    assert_eq!(source.join().unwrap(), [true, true]);
}

/// Responds as Confluent's registry with `FULL_TRANSITIVE` in `:.__GLOBAL:`, `NONE` at the top level, and two versions
/// in a page.
fn as_confluent(target: &str) -> (u16, Value) {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let offset: usize = query.split_once("offset=").map_or(0, |it| it.1.parse().unwrap());
    let level = |name: &str| json!({ "compatibilityLevel": name });
    let body = match Vec::from_iter(path.split('/').skip(1))[..] {
        ["subjects"] => json!([":.team:x", "a"][offset..]),
        ["subjects", _, "versions"] => json!([1, 2, 3][offset..3.min(offset + 2)]),
        ["subjects", _, "versions", version] => {
            let version: usize = version.parse().unwrap();
            let schema = format!("{:?}", ["int", "long", "float"][version - 1]);
            json!({"id": version, "version": version, "schema": schema})
        }
        ["config"] => level("NONE"),
        ["config", scope] if query == "defaultToGlobal=true" => {
            level(if scope == "a" { "NONE" } else { "FULL_TRANSITIVE" })
        }
        _ => return (404, json!({"error_code": 404})),
    };
    (200, body)
}

#[tokio::test]
async fn a_copy_has_all_pages_and_the_levels_in_force() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, target) = (listener.local_addr().unwrap(), Registry::start().await);
    std::thread::spawn(move || {
        for (number, mut stream) in listener.incoming().map(Result::unwrap).enumerate() {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let has = |line: &str| head.iter().any(|it| it == line);
            let is_known = has("target-sr-cluster: lsrc-1") && has("confluent-identity-pool-id: p");
            let (status, body) = match head[0].split(' ').nth(1).unwrap() {
                _ if number == 0 => (502, Value::Null),
                path if path.starts_with("/config") && !is_known => (403, Value::Null),
                path => as_confluent(path),
            };
            write!(stream, "HTTP/1.1 {status} X\r\nRetry-After: 0\r\n\r\n{body}").unwrap();
        }
    });
    target.refuses(&format!("schema copy http://{url}"), "hides the settings");
    assert_eq!(target.versions().await.len(), 6);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "bearer.auth.logical.cluster=lsrc-1\nbearer.auth.identity.pool.id=p")
        .unwrap();
    let copy = format!("schema copy http://{url} --source-config {}", file.path().display());
    target.ok(&copy);
    assert_eq!(target.ok("schema compatibility :.team:x"), "FULL_TRANSITIVE\n");
    assert_eq!(target.ok("schema compatibility a"), "NONE\n");
    target.ok("schema compatibility :.team:x NONE");
    target.refuses(&format!("{copy} --verify"), "");
}

#[tokio::test]
async fn the_404_of_a_gateway_does_not_say_that_a_key_has_no_schema() {
    let (broker, gateway) = (Broker::start().await, TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("http://{}", gateway.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in gateway.incoming().flatten() {
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            write!(stream, "HTTP/1.1 404 X\r\nConnection: close\r\n\r\n404 page not found")
                .unwrap();
        }
    });
    run(&broker, "produce t -K:", "anna:1").unwrap();
    let refusal = run(&broker, &format!("topic erase t --key anna -r {url}"), "").unwrap_err();
    assert!(refusal.contains("Nothing was erased, because the registry"), "{refusal}");
}
