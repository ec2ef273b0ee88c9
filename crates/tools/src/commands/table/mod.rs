//! `kalda table`, which Kafka does not have: compares an Iceberg table with its database, and rebuilds it.

mod compare;
mod export;
mod join;
mod report;
mod spellings;
mod typing;
mod values;

use kalda_env::{Clock as _, SystemClock};
use kalda_operations::positions::Target;
use kalda_operations::tables::{Rebuild, Step};

use super::args::{dry_run, flag, json, operand, option, topic_id, yes};
use super::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::moment::moment_ms;

pub(super) fn command() -> Command {
    Command::noun("table", "Checks and rebuilds the Iceberg table of a topic.").verbs([
        compare::command(),
        Command::of_cluster("rebuild", "Replaces the rows of a table with those of the connector's next snapshot.", rebuild)
            .notes("Readers see the old rows until the new ones are whole. If you reset the connector's offsets, stop it first.")
            .needs("DescribeConfigs and AlterConfigs on the topic")
            .example("table rebuild shop.public.orders")
            .args([
                operand("TOPIC"),
                option("since", "TIME", "If the snapshot has begun already: an earlier time, such as 10m-ago, or beginning.").conflicts_with_all(["finish", "cancel"]),
                flag("finish", "The topic has all rows: do not wait for the end of a snapshot.").conflicts_with("cancel"),
                flag("cancel", "Continue with the old rows."),
                topic_id(),
                dry_run(),
                yes(),
                json(),
            ]),
    ])
}

fn rebuild(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let since = match parsed.value("since")? {
        None => Target::Latest,
        Some("beginning") => Target::Earliest,
        Some(text) => Target::Time(moment_ms(text).ok_or_else(|| {
            Failure::usage("--since takes an age such as 10m-ago, a time such as 2026-03-01T12:00:00Z, or beginning.")
        })?),
    };
    let step = if parsed.has("finish") {
        Step::Finish
    } else if parsed.has("cancel") {
        Step::Cancel
    } else {
        Step::Begin { since, now_ms: SystemClock::new().wall_ms().0 }
    };
    request.operate(Rebuild { topic: request.topic(request.name())?, step, setting: None })
}
