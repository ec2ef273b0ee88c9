//! `kalda queue list` and `describe`.

use std::time::Duration;

use kalda_client::Environment;
use kalda_inspect::queue::{self, Counts, Summary};
use kalda_operations::queues;
use serde_json::json;

use crate::commands::args::{json, operand};
use crate::commands::request::end;
use crate::commands::{Command, Request};
use crate::failure::Outcome;
use crate::options::Format;
use crate::report::print;
use crate::table::{cells, print_table};

/// One partition without a leader must not hold up a list for long.
const LIST_PATIENCE: Duration = Duration::from_secs(2);

pub(super) fn list_command() -> Command {
    Command::of_cluster("list", "Counts the jobs of all queues.", list)
        .notes("OLDEST-SECONDS is the age of the oldest job that is ready. It exits with 4 if a count may be too low.")
        .example("queue list")
        .args([json()])
}

pub(super) fn describe_command() -> Command {
    Command::of_cluster("describe", "Shows the jobs and the settings of a queue.", describe)
        .notes("It exits with 4 if a count may be too low.")
        .needs("Describe on the group and its topics")
        .example("queue describe billing")
        .args([operand("QUEUE"), json()])
}

fn list(request: &Request) -> Outcome {
    let all = request
        .connected(async |client| Ok(queue::summaries(&client.admin(), LIST_PATIENCE).await?))?;
    let row = |queue: &Summary| {
        let Counts { ready, running, waiting, scheduled, failed, .. } = queue.counts;
        cells![queue.name, ready, running, waiting, scheduled, failed, age_s(queue), state(queue)]
    };
    let headers =
        ["QUEUE", "READY", "RUNNING", "WAITING", "SCHEDULED", "FAILED", "OLDEST-SECONDS", "STATE"];
    print_table(Format::of(&request.parsed)?, &headers, &Vec::from_iter(all.iter().map(row)))?;
    end(&Vec::from_iter(
        all.iter().flat_map(|queue| queue.gaps.iter().map(|gap| format!("{}: {gap}", queue.name))),
    ))
}

fn describe(request: &Request) -> Outcome {
    let queue = request
        .connected(async |client| Ok(queues::summary(&client.admin(), request.name()).await?))?;
    let Counts { ready, running, waiting, scheduled, failed, .. } = queue.counts;
    let oldest =
        age_s(&queue).map(|seconds| format!(", the oldest for {seconds} s")).unwrap_or_default();
    let lines = [
        ("Queue", Some(queue.name.clone())),
        ("Topics", Some(queue.topics.join(", "))),
        ("State", state(&queue).map(str::to_owned)),
        ("Ready", Some(format!("{ready}{oldest}"))),
        ("Running", Some(running.to_string())),
        ("Waiting", Some(waiting.to_string())),
        ("Scheduled", Some(scheduled.to_string())),
        ("Failed", Some(failed.to_string())),
        ("Share consumers", Some(queue.members.to_string())),
        ("Lock", queue.lock_ms.map(|ms| format!("{} s", ms as f64 / 1e3))),
        ("Attempts", queue.attempts.map(|count| count.to_string())),
        ("Pauses", queue.pauses.clone().filter(|pauses| !pauses.is_empty())),
        (
            "Order by key",
            queue.is_ordered.map(|is_ordered| if is_ordered { "yes" } else { "no" }.to_owned()),
        ),
        ("Rate", queue.rate.map(|rate| format!("{rate} jobs per second"))),
        (
            "Retention",
            (!queue.unheld.is_empty())
                .then(|| format!("can delete jobs in {}", queue.unheld.join(", "))),
        ),
    ];
    let lines = lines.into_iter().filter_map(|(name, value)| Some(format!("{name:<17}{}", value?)));
    print(Format::of(&request.parsed)?, &Vec::from_iter(lines).join("\n"), &json!(queue))?;
    end(&queue.gaps)
}

fn state(queue: &Summary) -> Option<&'static str> {
    queue.is_paused.map(|is_paused| if is_paused { "paused" } else { "open" })
}

fn age_s(queue: &Summary) -> Option<i64> {
    queue
        .counts
        .oldest_ms
        .map(|ms| Environment::default().clock.wall_ms().0.saturating_sub(ms).max(0) / 1_000)
}
