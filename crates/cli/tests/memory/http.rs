//! Every route of the HTTP API's own description, and the console's search, with records and bodies that expand.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use kalda_records::HEADERS_MAX;
use serde_json::{Value, json};

use super::{Node, expanding};

fn send(address: SocketAddr, method: &str, path: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    // The node may refuse the body before it has read all of it.
    let _refused = stream.write_all([&head, body].concat().as_bytes());
    stream
}

/// The head and the body of the response.
pub(super) fn call(address: SocketAddr, method: &str, path: &str, body: &str) -> String {
    let mut response = Vec::new();
    let _reset = send(address, method, path, body).read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

fn json_of(response: &str) -> Value {
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn no_route_expands_beyond_the_memory() {
    let node = Node::start();
    let mut client = node.client();
    for (topic, records) in [
        ("values", expanding(15, 1 << 20, 0)),
        ("records", expanding(200_000, 0, 0)),
        ("headers", expanding(300, 0, HEADERS_MAX)),
    ] {
        client.create(topic, 1, &[]);
        (0..3).for_each(|_| _ = client.produce_ok(topic, 0, records.clone()));
        let path = format!("/topics/{topic}/records?limit=1000");
        assert!(json_of(&call(node.api, "GET", &path, ""))[0]["offset"] == 0, "{topic}");
        let stalled = Vec::from_iter((0..30).map(|_| send(node.api, "GET", &path, "")));
        drop(stalled);
        let path = format!("/api/topics/{topic}/records?from=oldest&limit=20");
        assert!(call(node.console, "GET", &path, "").contains(r#""end":"#), "{topic}");
        node.check(&path);
    }

    let cluster =
        json_of(&call(node.api, "GET", "/v3/clusters", ""))["data"][0]["cluster_id"].take();
    let entry = json!({ "topic": "values", "partition": 0, "name": "retention.ms" });
    let lists = ["records", "entries", "data", "topics", "partitions", "offsets", "configs"];
    let body = Value::from_iter(lists.map(|name| (name, json!(vec![&entry; 500])))).to_string();
    let described = json_of(&call(node.api, "GET", "/openapi.json", ""));
    let paths = described["paths"].as_object().unwrap();
    assert!(paths.len() > 30);
    for (route, methods) in paths {
        let part = |part| match part {
            "{cluster}" | "{cluster_id}" => cluster.as_str().unwrap(),
            "{partition}" | "{broker}" => "0",
            _ if part.starts_with('{') => "values",
            _ => part,
        };
        let path = Vec::from_iter(route.split('/').map(part)).join("/");
        // The other routes need what these would delete.
        for method in ["get", "post", "put", "patch"].iter().filter(|it| methods.get(it).is_some())
        {
            let body = if *method == "get" { "" } else { &body };
            let response = call(node.api, &method.to_uppercase(), &path, body);
            assert!(response.starts_with("HTTP/"), "{method} {path}: {response}");
            node.check(&format!("{method} {path}"));
        }
    }
}
