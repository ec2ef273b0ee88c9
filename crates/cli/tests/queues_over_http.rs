//! Workers that take their jobs from the HTTP API.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::nouns::Shell;
use crate::process::free_port;
use crate::queues::ONE_STATE_PARTITION;
use crate::queues_steered::{counts, produce, reasons, until};

struct Api(String);

impl Api {
    async fn start() -> (Shell, Self) {
        let address = format!("127.0.0.1:{}", free_port());
        (Shell::start(&[ONE_STATE_PARTITION[0], ("http.listener", &address)]).await, Self(address))
    }

    fn send(&self, path: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.0).unwrap();
        write!(
            stream,
            "POST {path} HTTP/1.0\r\nHost: {}\r\nContent-Length: {}\r\n\r\n{body}",
            self.0,
            body.len()
        )
        .unwrap();
        stream
    }

    fn post(&self, path: &str, body: &str) -> (u16, Value) {
        receive(self.send(path, body))
    }

    #[track_caller]
    fn take(&self, query: &str) -> Vec<Value> {
        let (status, jobs) = self.post(&format!("/queues/jobs/jobs?{query}"), "");
        assert_eq!(status, 200, "{jobs}");
        serde_json::from_value(jobs).unwrap()
    }

    fn settle(&self, job: &Value, step: &str) -> u16 {
        self.post(&format!("/jobs/{}/{step}", job["receipt"].as_str().unwrap()), "").0
    }
}

fn receive(mut stream: TcpStream) -> (u16, Value) {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    (
        text[9..12].parse().unwrap(),
        serde_json::from_str(text.split_once("\r\n\r\n").unwrap().1).unwrap_or_default(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_are_taken_and_settled_once() {
    let (shell, api) = Api::start().await;
    assert_eq!(api.post("/queues/jobs/jobs", "").0, 404);
    shell.ok("queue create jobs --pauses 1h");
    shell.ok("queue create bulk");
    assert!(api.take("").is_empty());
    // A worker that has left takes no job with it.
    drop(api.send("/queues/jobs/jobs?timeout=30000", ""));
    let waiting = api.send("/queues/jobs/jobs?timeout=30000", "");
    produce(&shell, "jobs -K: -H trace=7", "a:{\"n\":1}\n");
    let job = receive(waiting).1[0].take();
    let fields =
        ["key", "value", "headers", "queue", "attempt", "lock_ms"].map(|name| job[name].clone());
    assert_eq!(
        json!(fields),
        json!(["a", { "n": 1 }, [{ "key": "trace", "value": "Nw==" }], "jobs", 1, 30_000])
    );
    let steps = ["renew", "release?delay=5", "finish", "release?delay_ms=1", "accept"];
    assert_eq!(steps.map(|step| api.settle(&job, step)), [204, 400, 404, 204, 409]);
    let again = api.take("timeout=30000").remove(0);
    assert_eq!((again["attempt"].as_i64(), api.settle(&job, "accept")), (Some(2), 409));
    assert_eq!(api.settle(&again, "release?reason=no+credit"), 204);

    produce(&shell, "bulk", "low\n");
    produce(&shell, "jobs", "1\n2\n3\n");
    let jobs = api.take("limit=10&then=bulk");
    assert_eq!((jobs.len(), api.settle(&jobs[1], "reject?reason=invalid")), (3, 204));
    let receipts = json!({ "receipts": Vec::from_iter(jobs.iter().map(|job| &job["receipt"])) });
    let (status, refusal) = api.post("/jobs/accept", &receipts.to_string());
    assert_eq!((status, &refusal["receipts"]), (409, &json!([jobs[1]["receipt"]])));
    assert_eq!(api.take("then=bulk&format=binary")[0]["value"], "bG93");
    assert_eq!(
        (counts(&shell, "jobs"), reasons(&shell, "jobs")),
        ([0, 0, 0, 0, 2], vec!["no credit".into(), "invalid".into()])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_hangs_loses_its_job_and_its_receipt_fits_no_namesake() {
    let (shell, api) = Api::start().await;
    shell.ok("queue create jobs --pauses 10ms --lock 1s");
    produce(&shell, "jobs", "hangs\n");
    let [first, second] = [(); 2].map(|()| api.take("timeout=30000").remove(0));
    assert_eq!((second["attempt"].as_i64(), api.settle(&first, "renew")), (Some(2), 409));
    until(|| reasons(&shell, "jobs") == ["lock expired"]);

    shell.ok("queue alter jobs --lock 1h");
    shell.ok("queue retry jobs");
    let old = api.take("timeout=30000").remove(0);
    shell.ok("queue delete jobs");
    shell.ok("topic delete jobs");
    shell.ok("queue create jobs");
    produce(&shell, "jobs", "new\n");
    let new = api.take("timeout=30000").remove(0);
    assert_eq!(
        (new["value"].as_str(), api.settle(&old, "accept"), api.settle(&new, "accept")),
        (Some("new"), 409, 204)
    );
}
