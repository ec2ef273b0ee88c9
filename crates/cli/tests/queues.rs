//! `kalda queue`, with workers that know nothing of it.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_client::{Acknowledge, Record};
use serde_json::Value;

use crate::nouns::Shell;

pub(crate) const LONG: Duration = Duration::from_secs(60);
pub(crate) const ONE_STATE_PARTITION: &[(&str, &str)] =
    &[("share.coordinator.state.topic.num.partitions", "1")];

/// A new worker gets so many records. Returns their values and deliveries.
pub(crate) async fn work(
    shell: &Shell,
    group: &str,
    count: usize,
    verdict: impl Fn(&str) -> Acknowledge,
) -> Vec<String> {
    let client =
        shell.broker.client().set("group.id", group).set("share.acknowledgement.mode", "explicit");
    let mut consumer = client.build().unwrap().share_consumer(["jobs"]).unwrap();
    let (mut seen, deadline) = (Vec::new(), Instant::now() + LONG);
    while seen.len() < count {
        assert!(Instant::now() < deadline, "{seen:?}");
        for shared in consumer.poll(Duration::from_millis(100)).await.unwrap() {
            let value = str::from_utf8(shared.record.value.as_ref().unwrap()).unwrap();
            consumer.acknowledge(&shared.record, verdict(value)).unwrap();
            seen.push(format!("{value}*{}", shared.delivery_count));
        }
        consumer.commit().await.unwrap();
    }
    consumer.close().await.unwrap();
    seen
}

pub(crate) fn failed(shell: &Shell, group: &str) -> Vec<String> {
    let rows: Vec<Value> =
        serde_json::from_str(&shell.ok(&format!("queue failed {group} --json"))).unwrap();
    rows.iter()
        .map(|row| format!("{}*{}", row["value"].as_str().unwrap(), row["attempts"]))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_keeps_its_order_and_its_failures_and_retries_them_for_itself() {
    let mut shell = Shell::start(&[("share.coordinator.state.topic.num.partitions", "1")]).await;
    shell.refuses("queue create q --pauses soon", "soon is no pause");
    shell.refuses("queue create q --attempts 99", "share.delivery.count.limit");
    shell.refuses("queue create q --pauses 10,60", "10 needs a unit");
    shell.refuses("queue create q --lock 13h", "at most 43200000");
    shell.refuses("group alter q -c kalda.share.retry.pauses=1x", "1x is no pause");
    let letters = "group alter q -c errors.deadletterqueue.topic.name";
    shell.refuses(&format!("{letters}=dead"), "must start with `dlq.`");
    shell.ok("feature downgrade share.version=1");
    shell.refuses(&format!("{letters}=dlq.q"), "feature upgrade share.version=2");
    shell.ok("topic create dlq.closed");
    shell.refuses(
        &format!("{letters}=dlq.closed"),
        "needs errors.deadletterqueue.group.enable=true",
    );
    shell.refuses("queue failed q", "There is no share group q");
    shell.shows("queue create q -t jobs --pauses 200ms --order-by-key", "new topic jobs");
    shell.ok("group alter plain -c share.auto.offset.reset=earliest");
    assert_eq!(shell.call("produce jobs -K:", "a:a1\na:a2\nb:b1\nb:b2\nc:c1\n").0, 0);
    let verdict = |value: &str| match value {
        "a1" => Acknowledge::Release,
        "c1" => Acknowledge::Reject,
        _ => Acknowledge::Accept,
    };
    let seen = work(&shell, "q", 6, verdict).await;
    let of = |key: char| Vec::from_iter(seen.iter().filter(|seen| seen.starts_with(key)));
    assert_eq!(seen[..3], ["a1*1", "b1*1", "c1*1"]);
    assert_eq!(of('a'), ["a1*1", "a1*2", "a2*1"]);
    assert_eq!(of('b'), ["b1*1", "b2*1"]);
    work(
        &shell,
        "plain",
        5,
        |value| if value == "b1" { Acknowledge::Reject } else { Acknowledge::Accept },
    )
    .await;
    shell.broker.restart().await;
    assert_eq!(failed(&shell, "q"), ["a1*2", "c1*1"]);

    shell.shows("queue retry q --match key=c", "Retried 1 failed record");
    shell.broker.restart().await;
    assert_eq!(work(&shell, "q", 1, |_| Acknowledge::Accept).await, ["c1*1"]);
    assert_eq!([failed(&shell, "q"), failed(&shell, "plain")], [["a1*2"], ["b1*1"]]);
    shell.shows("topic describe jobs --offsets --json", r#""end":5}"#);

    shell.ok("topic trim jobs:0 --before 1");
    for line in [
        "failed q",
        "failed q --match key=a",
        "retry q --dry-run",
        "retry q --match key=a",
        "retry q",
    ] {
        let (code, text) = shell.call(&format!("queue {line}"), "");
        assert!(code == 4 && text.contains("no longer have 1 failed record"), "{text}");
    }
    shell.shows("queue drop q", "Dropped 1 failed record");
    assert_eq!(failed(&shell, "q"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_file_of_the_manual_declares_what_the_command_creates() {
    let shell = Shell::start(&[("share.coordinator.state.topic.num.partitions", "1")]).await;
    let page = include_str!("../../../docs/share-groups.md");
    let file = page.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let apply = |text: &str| {
        std::fs::write(shell.home.path().join("f.yaml"), text).unwrap();
        shell.call("apply -f f.yaml", "")
    };
    let (code, text) = apply(&file.replace("30s", "soon"));
    assert!(code != 0 && text.contains("soon is no pause"), "{text}");
    assert_eq!(apply(file).0, 0);
    shell.shows("queue create other --topic orders --pauses 1s,30s,10m", "on the topic orders");
    let admin = shell.broker.client().build().unwrap().admin();
    let settings = async |name: &str| {
        let group = ConfigResource { kind: ResourceType::Group, name: name.to_owned() };
        Vec::from_iter(
            admin
                .describe_configs(&group)
                .await
                .unwrap()
                .into_iter()
                .map(|entry| (entry.name, entry.value)),
        )
    };
    assert_eq!(settings("billing").await, settings("other").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_is_posted_with_one_id_until_the_receiver_accepts_it() {
    let shell = Shell::start(&[("share.coordinator.state.topic.num.partitions", "1")]).await;
    shell.ok("queue create jobs --pauses 10ms,10ms");
    assert_eq!(shell.call("produce jobs", "{\"a\":1}\n").0, 0);
    let (receiver, secret) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), shell.home.path().join("secret"));
    std::fs::write(&secret, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kalda"));
    command.args([
        "queue",
        "deliver",
        "jobs",
        &format!("http://{}/hook", receiver.local_addr().unwrap()),
    ]);
    command
        .args(["--concurrency", "1", "-b", &shell.broker.bootstrap_servers(), "--secret-file"])
        .arg(secret);
    let mut deliverer = command.spawn().unwrap();
    let responses = [
        "302 Found\r\nLocation: /elsewhere",
        "429 Too Many Requests\r\nRetry-After: 1",
        "204 No Content",
    ];
    let respond = move |status: &str| {
        let mut stream = BufReader::new(receiver.accept().unwrap().0);
        let lines = Vec::from_iter(
            stream.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()),
        );
        let headers = BTreeMap::from_iter(lines.iter().filter_map(|line| line.split_once(": ")));
        let mut body = [0; 7];
        stream.read_exact(&mut body).unwrap();
        assert_eq!(
            (&*lines[0], headers["content-type"], &body),
            ("POST /hook HTTP/1.1", "application/json", b"{\"a\":1}")
        );
        assert!(headers["webhook-signature"].starts_with("v1,"));
        let at = Instant::now();
        write!(
            stream.get_mut(),
            "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
        )
        .unwrap();
        (headers["webhook-id"].to_owned(), at)
    };
    let (sender, received) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(responses.map(respond)));
    let received = received.recv_timeout(LONG);
    rustix::process::kill_process(
        rustix::process::Pid::from_child(&deliverer),
        rustix::process::Signal::TERM,
    )
    .unwrap();
    assert!(deliverer.wait().unwrap().success());
    let [first, second, third] = received.unwrap();
    assert!(
        first.0 == second.0 && second.0 == third.0 && third.1 - second.1 >= Duration::from_secs(1)
    );
    shell.shows("group describe jobs --json", r#""lag":0"#);
    assert_eq!(failed(&shell, "jobs"), [""; 0]);
}

/// Rejects one job of the topic `jobs`, and waits for its dead letter.
pub(crate) async fn fail_into_dead_letter(shell: &Shell, job: Record, settings: &str) {
    shell.ok("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true");
    shell.ok(&format!("queue create jobs -c errors.deadletterqueue.topic.name=dlq.jobs{settings}"));
    let producer = shell.broker.client().build().unwrap().producer().unwrap();
    producer.send(job).await.unwrap().await.unwrap();
    work(shell, "jobs", 1, |_| Acknowledge::Reject).await;
    shell.ok("consume dlq.jobs -c 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_cannot_choose_where_its_dead_letter_is_sent() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    shell.ok("topic create payments");
    let job = Record::to("jobs")
        .value("refund")
        .header("__dlq.errors.topic", Some("payments".into()))
        .header("trace", Some("7".into()));
    fail_into_dead_letter(&shell, job, " -c errors.deadletterqueue.copy.record.enable=true").await;
    let headers = shell.ok("consume dlq.jobs -e -f %h");
    assert!(headers.contains("trace=7") && !headers.contains("payments"), "{headers}");
    // Release 0.2 has stored such letters.
    let stored = [
        ("topic", "jobs"),
        ("group", "jobs"),
        ("partition", "0"),
        ("offset", "0"),
        ("message", "rejected"),
    ];
    let headers = stored.into_iter().chain([("topic", "payments")]);
    let headers =
        String::from_iter(headers.map(|it| format!(" -H __dlq.errors.{}={}", it.0, it.1)));
    assert_eq!(shell.call(&format!("produce dlq.jobs{headers}"), "refund\n").0, 0);
    shell.shows("topic redrive dlq.jobs", "2 records were sent back");
    assert_eq!(shell.ok("consume jobs -e"), "refund\nrefund\nrefund");
    assert_eq!(shell.ok("consume payments -e"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fast_clock_of_the_producer_does_not_stop_a_redrive() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    let now_ms = kalda_client::Environment::default().clock.wall_ms().0;
    let job = Record::to("jobs").value("early").timestamp(now_ms + 300_000);
    fail_into_dead_letter(&shell, job, "").await;
    shell.shows("topic redrive dlq.jobs", "1 records were sent back");
    assert_eq!(shell.ok("consume jobs -e"), "early\nearly");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_sends_no_record_of_a_topic_that_has_taken_the_name() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    fail_into_dead_letter(&shell, Record::to("jobs").value("anna"), "").await;
    shell.ok("topic delete jobs");
    shell.ok("topic create jobs");
    assert_eq!(shell.call("produce jobs", "bob\n").0, 0);
    shell.refuses("topic redrive dlq.jobs", "another one has its name now");
    assert_eq!(shell.ok("consume jobs -e"), "bob");
}
