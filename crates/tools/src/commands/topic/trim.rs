//! `topic trim`: deletes the records before an offset or a time.

use kalda_operations::positions::Target;
use kalda_operations::records::{Cuts, Trim};

use crate::commands::args::{dry_run, json, operand, option, yes};
use crate::commands::partition::{self, SOME};
use crate::commands::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::moment::moment_ms;

const POSITIONS: &str = "an offset, an age such as 7d-ago, or a time such as 2026-03-01T12:00:00Z";

pub(super) fn command() -> Command {
    Command::of_cluster("trim", "Deletes the records before an offset or a time.", run)
        .notes(SOME)
        .needs("Delete and DescribeConfigs on the topic")
        .example("topic trim orders --before 7d-ago")
        .args([
            operand("TOPIC"),
            option(
                "before",
                "POSITION",
                "The first record that stays: an offset, an age such as 7d-ago, or a time.",
            )
            .required(true),
            dry_run(),
            yes(),
            json(),
        ])
}

fn run(request: &Request) -> Outcome {
    let text = request.parsed.value("before")?.unwrap_or_default();
    let offset = text.parse().ok().filter(|it| *it >= 0).map(Target::Offset);
    let before = offset.or_else(|| moment_ms(text).map(Target::Time));
    let before = before.ok_or_else(|| Failure::usage(format!("--before takes {POSITIONS}.")))?;
    request.operate(Trim {
        scope: partition::scope(request, request.name())?,
        before,
        cuts: Cuts::default(),
    })
}
