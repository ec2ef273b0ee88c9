//! What an operator sees of a queue and does with it, and what keeps its jobs in their topic.

use std::time::{Duration, Instant};

use kalda_client::{Acknowledge, Environment};
use serde_json::Value;

use crate::nouns::Shell;
use crate::queues::{LONG, ONE_STATE_PARTITION, failed, work};

/// The jobs that are ready, running, waiting, scheduled and failed.
pub(crate) fn counts(shell: &Shell, queue: &str) -> [i64; 5] {
    let described: Value =
        serde_json::from_str(&shell.ok(&format!("queue describe {queue} --json"))).unwrap();
    ["ready", "running", "waiting", "scheduled", "failed"]
        .map(|state| described[state].as_i64().unwrap())
}

pub(crate) fn reasons(shell: &Shell, queue: &str) -> Vec<String> {
    let rows: Vec<Value> =
        serde_json::from_str(&shell.ok(&format!("queue failed {queue} --json"))).unwrap();
    rows.iter().map(|row| row["reason"].as_str().unwrap_or_default().to_owned()).collect()
}

pub(crate) fn produce(shell: &Shell, line: &str, input: &str) {
    let (code, text) = shell.call(&format!("produce {line}"), input);
    assert_eq!(code, 0, "{text}");
}

/// Polls, because no event announces these states.
#[track_caller]
pub(crate) fn until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + LONG;
    while !holds() {
        assert!(Instant::now() < deadline);
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn by_name(value: &str) -> Acknowledge {
    match value {
        "released" => Acknowledge::Release,
        "rejected" => Acknowledge::Reject,
        _ => Acknowledge::Accept,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_are_scheduled_counted_and_cancelled() {
    let mut shell = Shell::start(ONE_STATE_PARTITION).await;
    shell.ok("queue create jobs --pauses 1h --attempts 25 --lock 2h");
    let now_ms = Environment::default().clock.wall_ms().0;
    for (job, at) in [
        ("tomorrow", (now_ms + 86_400_000).to_string()),
        ("later", "2999-01-01T00:00:00Z".into()),
        ("seconds", (now_ms / 1_000).to_string()),
    ] {
        produce(&shell, &format!("jobs -K: -H kalda.deliver-at={at}"), &format!("{job}:{job}\n"));
    }
    produce(&shell, "jobs", "released\nrejected\ndone\n");
    assert_eq!(work(&shell, "jobs", 3, by_name).await, ["released*1", "rejected*1", "done*1"]);
    shell.shows("group describe jobs --json", r#""lag":0"#);
    produce(&shell, "jobs -K:", "anna:1\nbob:2\nanna:3\n");
    shell.broker.restart().await;
    assert_eq!(counts(&shell, "jobs"), [3, 0, 1, 2, 2]);
    let why = reasons(&shell, "jobs");
    assert!(why[0].contains("may be in seconds") && why[1] == "rejected", "{why:?}");
    shell.shows("queue list --json", r#""queue":"jobs","ready":3"#);

    shell.refuses("queue cancel jobs", "--key or --match");
    shell.shows("queue cancel jobs --key anna", "Cancelled 2 jobs");
    shell.shows("queue cancel jobs --match tomorrow", "Cancelled 1 job ");
    shell.shows("queue cancel jobs --match done", "Cancelled 0 jobs");
    shell.broker.restart().await;
    assert_eq!(counts(&shell, "jobs"), [1, 0, 1, 1, 2]);
    assert_eq!(work(&shell, "jobs", 1, by_name).await, ["2*1"]);
    shell.ok("queue retry jobs --match rejected");
    shell.ok("queue pause jobs");
    shell.shows("queue describe jobs", "paused");
    let changes = shell.ok("changes");
    assert!(
        ["cancelled 2 job", "retried 1 failed job", "kalda.share.paused"]
            .iter()
            .all(|it| changes.contains(it)),
        "{changes}"
    );

    shell.shows("queue delete jobs --dry-run", "3 unfinished jobs and 1 failed job");
    shell.ok("queue delete jobs");
    shell.refuses("queue describe jobs", "There is no share group jobs");
    assert!(!shell.ok("topic describe jobs").contains("held.by.queues=jobs"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_forward_keeps_what_is_finished_and_no_partition_is_added_under_waiting_keys() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    shell.ok("queue create jobs --pauses 1h --order-by-key");
    produce(&shell, "jobs -K:", "a:released\nb:1\nc:2\n");
    work(&shell, "jobs", 3, by_name).await;
    shell.refuses("topic alter jobs -p 3", "later jobs would overtake them");
    shell.ok("group seek jobs --to +1");
    assert_eq!(counts(&shell, "jobs"), [0; 5]);
    shell.ok("topic alter jobs -p 3");
    produce(&shell, "jobs -p 2", "new\n");
    assert_eq!(counts(&shell, "jobs"), [1, 0, 0, 0, 0]);
    assert_eq!(work(&shell, "jobs", 1, by_name).await, ["new*1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_whose_topic_was_made_again_says_how_it_gets_the_new_one() {
    let shell = Shell::start(ONE_STATE_PARTITION).await;
    for line in ["queue create jobs", "topic delete jobs", "topic create jobs"] {
        shell.ok(line);
    }
    produce(&shell, "jobs", "1\n2\n");
    shell.refuses("queue work jobs -- true", "`kalda queue alter jobs --topic`");
    shell.refuses("queue alter jobs --topic jbos", "There is no topic jbos");
    shell.ok("queue alter jobs --topic jobs");
    shell.shows("topic describe jobs", "held.by.queues=jobs");
    assert_eq!(work(&shell, "jobs", 2, by_name).await, ["1*1", "2*1"]);
    shell.ok("queue alter jobs --topic jobs");
    assert_eq!(counts(&shell, "jobs"), [0; 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_takes_only_finished_jobs_and_an_operator_all() {
    let shell =
        Shell::start(&[ONE_STATE_PARTITION[0], ("log.retention.check.interval.ms", "100")]).await;
    let start = |topic: &str| {
        let rows: Value =
            serde_json::from_str(&shell.ok(&format!("topic describe {topic} --offsets --json")))
                .unwrap();
        rows[0]["start"].as_i64().unwrap()
    };
    // When the witness has lost a later record, retention has had its chance.
    let await_retention = |count| {
        produce(&shell, "witness", "1\n");
        until(|| start("witness") == count);
    };
    shell.ok("topic create jobs witness -c retention.ms=100 -c segment.ms=1");
    shell.ok("queue create jobs --pauses 1h");
    shell.shows("topic describe jobs", "held.by.queues=jobs");
    ["done\n", "rejected\n", "released\n"].iter().for_each(|job| produce(&shell, "jobs", job));
    await_retention(1);
    shell.shows("jobs", "spare the jobs of this queue");
    assert_eq!(work(&shell, "jobs", 3, by_name).await.len(), 3);
    until(|| start("jobs") == 1);
    await_retention(2);
    assert_eq!((start("jobs"), failed(&shell, "jobs")), (1, vec!["rejected*1".to_owned()]));
    shell.ok("queue drop jobs");
    until(|| start("jobs") == 2);
    shell.ok("topic empty jobs");
    assert_eq!(counts(&shell, "jobs"), [0; 5]);

    shell.ok("topic alter jobs --unset held.by.queues");
    shell.shows("queue describe jobs", "can delete jobs in jobs");
    produce(&shell, "jobs", "lost\n");
    until(|| counts(&shell, "jobs") == [0, 0, 0, 0, 1]);
    shell.ok("queue alter jobs");
    shell.shows("topic describe jobs", "held.by.queues=jobs");
}
