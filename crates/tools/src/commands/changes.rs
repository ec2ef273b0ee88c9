//! `changes`, which Kafka does not have: lists who changed what and when, with the commands that reverse it.

use kalda_extensions::state::change::{self, ENTRIES_MAX, Entry, History, Kind};
use kalda_inspect::changes::history;
use serde_json::{Value, json};

use super::args::{formats, option};
use super::restore::INCOMPLETE;
use super::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::moment::moment_ms;
use crate::options::{Format, Parsed};
use crate::output::complain;
use crate::report::{print, time};
use crate::words::quoted;

pub(super) fn command() -> Command {
    Command::of_cluster(
        "changes",
        "Lists who changed topics, settings, rights, users, schemas and offsets, and how to undo it.",
        run,
    )
    .needs("the role viewer, or Alter on the cluster")
    .notes("The exit code is 4 if a node does not record changes.")
    .example("changes --since 1d-ago --match orders")
    .args([
        option("since", "TIME", "Only changes from this time on, such as 1h-ago."),
        option("match", "TEXT", "Only changes whose description or user has this text."),
    ])
    .args(formats())
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let format = Format::of(parsed)?;
    let wrong = || Failure::usage("--since takes an age such as 1h-ago, or a time.");
    let since = parsed.value("since")?.map(|text| moment_ms(text).ok_or_else(wrong));
    let (since_ms, word) = (since.transpose()?.unwrap_or(i64::MIN), parsed.value("match")?);
    let none = "No broker keeps a history: they run Apache Kafka or an earlier release of Kalda.";
    let History { entries, is_recorded } = request
        .connected(async |client| Ok(history(&client.admin()).await?))?
        .ok_or_else(|| Failure::Message(none.to_owned()))?;
    for kind in Kind::ALL {
        let own = Vec::from_iter(entries.iter().filter(|entry| entry.change.kind == kind));
        if own.len() >= ENTRIES_MAX && own[0].author.time_ms > since_ms {
            let (name, first) = (kind.name(), time(own[0].author.time_ms));
            complain!(
                "The cluster keeps {ENTRIES_MAX} changes of {name}, and has none before {first}."
            );
        }
    }
    let is_wanted = |Entry { author, change }: &&Entry| {
        author.time_ms >= since_ms
            && word.is_none_or(|word| change.text.contains(word) || author.user.contains(word))
    };
    let cluster = cluster_options(parsed)?;
    let (texts, data): (Vec<_>, Vec<_>) =
        entries.iter().filter(is_wanted).map(|entry| shown(entry, &cluster)).unzip();
    let text = if texts.is_empty() { "No change was found.".to_owned() } else { texts.join("\n") };
    print(format, &text, &data.into())?;
    if !is_recorded {
        complain!(
            "Changes may be missing, because a node runs Apache Kafka or an earlier release of Kalda."
        );
        return Err(Failure::Code(INCOMPLETE));
    }
    Ok(())
}

/// The options with which a command reaches the same cluster, whatever profile is in use by then.
fn cluster_options(parsed: &Parsed) -> Outcome<Vec<String>> {
    let mut options = Vec::new();
    for name in ["bootstrap-server", "command-config"] {
        options.extend(parsed.value(name)?.map(|value| format!("--{name}={value}")));
    }
    Ok(options)
}

fn shown(Entry { author, change }: &Entry, cluster: &[String]) -> (String, Value) {
    let undo = Vec::from_iter(change.undo.iter().map(|words| line(words, cluster)));
    let (at, user) = (time(author.time_ms), &author.user);
    let from = match &*author.address {
        "" => String::new(),
        address => format!(" at {address}"),
    };
    let commands: String = undo.iter().map(|line| format!("\n    undo: {line}")).collect();
    let data = json!({
        "time": at,
        "user": user,
        "address": author.address,
        "kind": change.kind,
        "change": change.text,
        "undo": undo,
    });
    (format!("{at}  {user}{from} {}{commands}", change.text), data)
}

fn line(words: &change::Command, cluster: &[String]) -> String {
    let options_end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let (options, operands) = words.split_at(options_end);
    let all = options.iter().chain(cluster).chain(operands).map(|word| quoted(word));
    format!("kalda {}", Vec::from_iter(all).join(" "))
}
