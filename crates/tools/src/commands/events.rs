//! `events`, which Kafka does not have, and the same events in `group describe` and `topic describe`.

use std::time::Duration;

use clap::Arg;
use kalda_extensions::events::{Kind, Subject, span};
use kalda_inspect::events::{History, Query, Row};

use super::args::{flag, formats, option};
use super::restore::INCOMPLETE;
use super::topic::moment;
use super::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::moment::moment_ms;
use crate::options::Format;
use crate::output::complain;
use crate::report::print;

/// How long a broker may take before its events are missing.
const PATIENCE: Duration = Duration::from_secs(5);
/// The same where the events are only an addition.
const SHORT_PATIENCE: Duration = Duration::from_secs(1);
/// How many of each kind follow a description.
const SHOWN_MAX: usize = 5;

pub(super) fn command() -> Command {
    Command::of_cluster("events", "Lists recent rebalances, refusals and changes of leaders, each with its client and its cause.", run)
        .needs("Describe on the groups, topics and transactional ids, and on the cluster for logins and quotas")
        .notes("Brokers keep the events in memory. The exit code is 4 if a broker does not report.")
        .example("events --since 1h-ago --match billing")
        .args([
            option("since", "TIME", "Only events from this time on, such as 1h-ago."),
            option("match", "TEXT", "Only events with this text in their subject, client or cause."),
        ])
        .args(formats())
}

/// The option of `describe`.
pub(super) fn only() -> Arg {
    flag(
        "events",
        "Show all its recent events instead. The exit code is 4 if a broker does not report.",
    )
}

fn run(request: &Request) -> Outcome {
    let wrong = || Failure::usage("--since takes an age such as 1h-ago, or a time.");
    let since = request.parsed.value("since")?.map(|text| moment_ms(text).ok_or_else(wrong));
    let mut history = take(request, &Query::Since(since.transpose()?.unwrap_or(0)), PATIENCE)?;
    if let Some(word) = request.parsed.value("match")? {
        let word = kalda_extensions::events::short(word);
        history.events.retain(|seen| {
            seen.row.event.to_string().contains(&word) || seen.row.event.cause == word
        });
    }
    print_all(request, &history, Naming::Subjects)
}

/// Prints the events of a group or a topic as the result of the command.
pub(super) fn print_only(request: &Request, query: &Query) -> Outcome {
    print_all(request, &take(request, query, PATIENCE)?, Naming::Nothing)
}

/// Adds the last events to a description. They go to the standard error, so that scripts can read the table.
pub(super) fn add(request: &Request, query: &Query) {
    if request.parsed.has("json") {
        return;
    }
    // The description stands without them, and `--events` names the error.
    let Ok(mut history) = take(request, query, SHORT_PATIENCE) else { return };
    let (all, mut kinds) = (history.events.len(), Vec::<Kind>::new());
    history.events.reverse();
    history.events.retain(|seen| {
        kinds.push(seen.row.event.kind);
        kinds.iter().filter(|kind| **kind == seen.row.event.kind).count() <= SHOWN_MAX
    });
    history.events.reverse();
    if all > 0 {
        let more = if history.events.len() < all {
            format!("\n--events shows all {all}.")
        } else {
            String::new()
        };
        complain!("\n{}{more}", text(&history, Naming::Nothing));
        history.unknown.iter().for_each(|why| complain!("{why}"));
    }
}

/// Whether each line names its group or topic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Naming {
    Subjects,
    Nothing,
}

fn take(request: &Request, query: &Query, patience: Duration) -> Outcome<History> {
    request.connected(async |client| {
        Ok(History::take(&client.admin().with_timeout(patience), query).await?)
    })
}

fn print_all(request: &Request, history: &History, naming: Naming) -> Outcome {
    print(Format::of(&request.parsed)?, &text(history, naming), &serde_json::json!(history))?;
    history.unknown.iter().for_each(|why| complain!("{why}"));
    if history.unknown.is_empty() { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
}

fn text(history: &History, naming: Naming) -> String {
    let Some(since) = history.since_ms.map(moment) else {
        return "The events are unknown.".to_owned();
    };
    if history.events.is_empty() {
        return format!("No events since {since}. The brokers do not know what happened before.");
    }
    let lines = history.events.iter().map(|seen| line(&seen.row, naming));
    format!("Events, complete since {since}:\n{}", Vec::from_iter(lines).join("\n"))
}

fn line(row: &Row, naming: Naming) -> String {
    let mut event = row.event.clone();
    if naming == Naming::Nothing {
        event.subject = Subject::Cluster;
    }
    let (remedy, at) = (std::mem::take(&mut event.remedy), moment(row.last_ms));
    let mut line = format!("{at}  {event}");
    if row.count > 1 {
        line += &format!(" ({} times in {})", row.count, span(row.last_ms - row.first_ms));
    }
    if remedy.is_empty() { line } else { format!("{line}\n{}  {remedy}", " ".repeat(at.len())) }
}
