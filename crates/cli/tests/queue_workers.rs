//! `kalda queue work` and `deliver`.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use kalda_client::Record;
use rustix::process::{Pid, Signal, kill_process};

use crate::nouns::Shell;
use crate::process::free_port;
use crate::queues::ONE_STATE_PARTITION;
use crate::queues_steered::{counts, produce, reasons, until};
use crate::schema_ids::register;

/// It is killed when a test fails.
struct Worker(Child);

impl Worker {
    fn of_script(shell: &Shell, line: &str, script: &str) -> Self {
        Self(
            shell
                .command(&format!("PATH=/usr/bin:/bin queue work {line} -- sh -c"))
                .arg(script)
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        )
    }

    fn signal(&self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
    }

    fn stop(mut self) {
        self.signal();
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _may_have_ended = (self.0.kill(), self.0.wait());
    }
}

fn journal(shell: &Shell) -> String {
    fs::read_to_string(shell.home.path().join("journal")).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exit_code_decides_and_a_job_longer_than_its_lock_runs_once() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    shell.ok("queue create jobs --pauses 10ms --lock 2s");
    produce(
        &shell,
        "jobs -K: -H trace=7",
        "$(touch leaked):sleep 3\nb:exit 65\nc:exit 3\nd:sleep 99\n",
    );
    let script =
        r#"echo "$KALDA_JOB_KEY $KALDA_JOB_ATTEMPT $KALDA_JOB_HEADERS" >> journal; exec sh"#;
    let worker = Worker::of_script(&shell, "jobs --concurrency 4 --timeout 4s", script);
    until(|| counts(&shell, "jobs") == [0, 0, 0, 0, 3]);
    worker.stop();
    let mut lines = Vec::from_iter(
        journal(&shell)
            .lines()
            .map(|line| line.strip_suffix(r#" {"trace":"7"}"#).unwrap().to_owned()),
    );
    lines.sort();
    assert_eq!(lines, ["$(touch leaked) 1", "b 1", "c 1", "c 2", "d 1", "d 2"]);
    assert_eq!(reasons(&shell, "jobs"), ["exit status: 65", "exit status: 3", "killed after 4s"]);
    assert!(!shell.home.path().join("leaked").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_finishes_the_running_job_and_a_missing_program_uses_no_attempt() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    shell.ok("queue create jobs");
    shell.ok("queue create bulk");
    produce(&shell, "bulk", "low\n");
    produce(&shell, "jobs", "1\n2\n");
    shell.refuses("queue work jobs -- ./missing", "Cannot run ./missing");
    shell.refuses("queue work other -- true", "There is no queue other");
    let script =
        r#"echo "$(cat)*$KALDA_JOB_ATTEMPT" >> journal; until [ -e go ]; do sleep 0.05; done"#;
    let mut worker = Worker::of_script(&shell, "jobs --then bulk", script);
    until(|| !journal(&shell).is_empty());
    worker.signal();
    assert_eq!(counts(&shell, "jobs"), [1, 1, 0, 0, 0]);
    fs::write(shell.home.path().join("go"), "").unwrap();
    assert!(worker.0.wait().unwrap().success());
    assert_eq!(counts(&shell, "jobs"), [1, 0, 0, 0, 0]);
    let _worker = Worker::of_script(&shell, "jobs --then bulk", script);
    until(|| journal(&shell) == "1*1\n2*1\nlow*1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_does_not_bring_a_deleted_queue_back() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    shell.ok("queue create jobs");
    produce(&shell, "jobs", "1\n");
    let mut worker = Worker::of_script(&shell, "jobs --topic jobs", "true");
    until(|| counts(&shell, "jobs") == [0; 5]);
    shell.ok("queue delete jobs");
    assert_eq!(
        (worker.0.wait().unwrap().code(), shell.ok("queue list --json")),
        (Some(1), "[]".to_owned())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_and_a_rate_hold_for_all_workers() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    shell.ok("queue create jobs --rate 10");
    shell.ok("queue create other");
    shell.ok("queue pause jobs");
    produce(&shell, "jobs", &"j\n".repeat(31));
    produce(&shell, "other", "o\n");
    let _workers = [(); 2]
        .map(|()| Worker::of_script(&shell, "jobs --then other --concurrency 4", "cat >> journal"));
    until(|| journal(&shell) == "o");
    let resumed = Instant::now();
    shell.ok("queue resume jobs");
    until(|| journal(&shell).len() == 32);
    assert!(resumed.elapsed() >= Duration::from_secs(2));
}

/// Responds to one request. Returns its head in lower case, and its body.
fn respond(receiver: &TcpListener, status: &str, body_len: usize) -> (String, Vec<u8>) {
    let mut stream = BufReader::new(receiver.accept().unwrap().0);
    let lines = Vec::from_iter(
        stream
            .by_ref()
            .lines()
            .map(|line| line.unwrap().to_lowercase())
            .take_while(|line| !line.is_empty()),
    );
    let mut body = vec![
        0;
        lines
            .iter()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())
            .unwrap()
    ];
    stream.read_exact(&mut body).unwrap();
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Length: {body_len}\r\nConnection: close\r\n\r\n{}",
        "x".repeat(body_len)
    );
    let _need_not_be_read = stream.get_mut().write_all(response.as_bytes());
    (lines.join("\n") + "\n", body)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_gets_the_whole_job_and_no_guess_and_can_slow_or_stop_the_deliveries() {
    let registry = format!("127.0.0.1:{}", free_port());
    let shell =
        Shell::start(&[ONE_STATE_PARTITION[0], ("schema.registry.listener", &registry)]).await;
    register(&format!("http://{registry}"), "people-value", ["name", "city"]).await;
    register(&format!("http://{registry}"), "jobs-value", ["payer", "payee"]).await;
    shell.ok("queue create jobs --pauses 1h");
    let (foreign, own, long) =
        (b"\0\0\0\0\x01\x02a\x02b", b"\0\0\0\0\x02\x02a\x02b", 7_i64.to_be_bytes());
    let producer = shell.broker.client().build().unwrap().producer().unwrap();
    let tombstone = Record::to("jobs").key("a b\r\n").header("Trace Id", Some("7%".into()));
    for record in [&foreign[..], own, &long]
        .map(|value| Record::to("jobs").value(value.to_vec()))
        .into_iter()
        .chain([tombstone])
    {
        producer.send(record).await.unwrap().await.unwrap();
    }
    let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    fs::write(shell.home.path().join("secret"), "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
    let line = format!(
        "queue deliver jobs http://{}/ --secret-file secret --concurrency 1",
        receiver.local_addr().unwrap()
    );
    let mut deliverer = Worker(shell.command(&line).stderr(Stdio::null()).spawn().unwrap());
    assert_eq!(respond(&receiver, "200 OK", 2 << 20).1, foreign);
    assert_eq!(respond(&receiver, "200 OK", 0).1, br#"{"payer":"a","payee":"b"}"#);
    let refused = Instant::now();
    respond(&receiver, "429 Too Many Requests", 0);
    let (head, body) = respond(&receiver, "200 OK", 0);
    assert!(
        body == long
            && head.contains("kalda-attempt: 1\n")
            && refused.elapsed() >= Duration::from_secs(1),
        "{head}"
    );
    let (head, body) = respond(&receiver, "410 Gone", 0);
    assert!(
        body == b"null"
            && head.contains("kalda-key: a%20b%0d%0a\n")
            && head.contains("kalda-header-trace%20id: 7%25\n"),
        "{head}"
    );
    assert_eq!(
        (deliverer.0.wait().unwrap().code(), counts(&shell, "jobs")),
        (Some(1), [1, 0, 0, 0, 0])
    );
}
