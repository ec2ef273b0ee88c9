//! `kalda group seek`: shows the new offsets of a group, and commits exactly those.

use std::io::Write as _;

use kalda_operations::Error;
use kalda_operations::Operation;
use kalda_operations::positions::Target;
use kalda_operations::seek::{Move, Seek};

use crate::commands::{Request, partition};
use crate::failure::{Failure, Outcome};
use crate::kafka::consumer_groups::reset as of_kafka;
use crate::moment::moment_ms;
use crate::options::Format;
use crate::output::{complain, stdout};
use crate::table::render;

pub(super) const TARGETS: &str = "start, end, an offset, a shift such as +1 or -10, an age such as 1h-ago, or a time such as 2026-03-01T12:00:00Z.";

pub(super) fn run(request: &Request) -> Outcome {
    let (parsed, name) = (&request.parsed, request.name());
    let to = target(parsed.value("to")?.unwrap_or_default());
    let to = to.ok_or_else(|| Failure::usage(format!("--to takes {TARGETS}")))?;
    let scopes = parsed
        .values("topic")
        .map(|word| partition::scope(request, word))
        .collect::<Outcome<_>>()?;
    let mut seek = Seek::new(name, scopes, to);
    seek.creates = parsed.has("new");
    request.connected(async |client| {
        let actor = request.actor(client)?;
        let plan = actor.plan(seek.into()).await.map_err(|error| match error {
            Error::Missing(why) => Error::Refused(why),
            other => other,
        })?;
        let Operation::Seek(Seek { moves, .. }) = &plan.operation else {
            unreachable!("a plan keeps its kind")
        };
        if request.is_dry_run() && !parsed.has("json") || request.will_ask() {
            complain!("{}", table(moves).trim_end());
        }
        let offsets = moves.iter().map(|one| (one.at(), one.new)).collect();
        let mut done = None;
        if request.is_dry_run() {
            request.rehearse(&plan.preview)?;
            complain!("The group would get these offsets. Nothing has changed.");
        } else {
            done = Some(request.apply(&actor, plan).await?);
        }
        // The output is that of Kafka's tool.
        if done.as_ref().is_none_or(|done| done.failure.is_none()) {
            let (table, mut output) =
                (of_kafka::table(&[(name.to_owned(), offsets)].into()), stdout());
            output.write_all(table.show(Format::of(parsed)?).as_bytes())?;
            output.flush()?;
        }
        done.map_or(Ok(()), |mut done| {
            done.effects.clear();
            request.report_done(done)
        })
    })
}

fn target(text: &str) -> Option<Target> {
    match text {
        "start" | "earliest" | "beginning" => Some(Target::Earliest),
        "end" | "latest" => Some(Target::Latest),
        _ if text.starts_with(['+', '-']) => text.parse().ok().map(Target::Shift),
        _ => moment_ms(text).map(Target::Time).or(text.parse().ok().map(Target::Offset)),
    }
}

fn table(moves: &[Move]) -> String {
    let row = |it: &Move| {
        let change = match it.current.map(|current| it.new - current) {
            None => "new".to_owned(),
            Some(0) => "-".to_owned(),
            Some(ahead @ 1..) => format!("skips {ahead}"),
            Some(back) => format!("repeats {}", -back),
        };
        let now = it.current.map_or("-".to_owned(), |offset| offset.to_string());
        vec![it.at().to_string(), now, it.new.to_string(), change]
    };
    render(&["PARTITION", "NOW", "NEW", "CHANGE"], &Vec::from_iter(moves.iter().map(row)))
}
