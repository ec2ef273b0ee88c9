//! `consumer-groups`: lists, describes and deletes groups, and changes their committed offsets, as
//! `kafka-consumer-groups` does.
//!
//! The output is Kafka's, with errors on the standard output. Unlike Kafka's tool, which exits with
//! 0 after such an error, this one exits with 1.

pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod list;
mod options;
pub(crate) mod reset;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use kalda_client::{Admin, OffsetSpec};
use kalda_model::{CollectTree as _, TopicPartition};
use regex_lite::Regex;

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{CommandLine, Format, Grammar, Parsed};
use crate::output::{Output, complain, print_line, stdout};

use crate::topic_arg::TopicArg;
use describe::{LogEnds, Section, Width};
use list::Listing;
use options::GRAMMAR;

/// A tool for one type of groups. Tools for types with committed offsets share code.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GroupTool {
    /// The type of the groups, as in `consumer group`.
    pub(crate) kind: &'static str,
    pub(crate) grammar: &'static Grammar,
}

const TOOL: GroupTool = GroupTool { kind: "consumer", grammar: &GRAMMAR };

/// The default of `--timeout`.
const TIMEOUT_MS: i64 = 30_000;

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    options::check(&parsed)?;
    if let Some(pattern) = parsed.value("validate-regex")? {
        return Ok(print_line(&validity(pattern))?);
    }
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    let timeout: Option<i64> = parsed.number("timeout")?;
    properties.set("default.api.timeout.ms", timeout.unwrap_or(TIMEOUT_MS).to_string());
    let admin = client(&parsed, properties, "adminclient-1")?.admin();
    let mut output = stdout();
    match block_on(act(&parsed, &admin, &mut output)) {
        Err(Failure::Client(error)) => {
            let name = error.exception_name();
            let message = format!("Executing consumer group command failed due to {name}: {error}");
            print_error(&mut output, &message)?;
            tracing::error!("{name}: {error}");
            Err(Failure::Reported(Blame::of(&error)))
        }
        outcome => outcome,
    }
}

/// Prints an error to the standard output, as Kafka's tool does.
pub(crate) fn print_error(output: &mut Output, message: &str) -> Outcome {
    writeln!(output, "\nError: {message}")?;
    Ok(output.flush()?)
}

fn validity(pattern: &str) -> String {
    match Regex::new(pattern) {
        Ok(_) => format!("The regular expression `{pattern}` is valid."),
        Err(error) => format!("The regular expression `{pattern}` is invalid: {error}."),
    }
}

async fn act(parsed: &Parsed, admin: &Admin, output: &mut Output) -> Outcome {
    if parsed.has("list") {
        let listing = Listing::from_options(parsed)?;
        let text = listing.show(&admin.list_groups().await?, Format::of(parsed)?);
        output.write_all(text.as_bytes())?;
        return Ok(output.flush()?);
    }
    let groups = groups(parsed, admin).await?;
    if parsed.has("short") || parsed.has("totals") {
        summary::print(parsed, admin, &groups).await
    } else if parsed.has("describe") {
        describe(parsed, admin, output, &groups).await
    } else if parsed.has("delete") {
        delete::groups(admin, &groups, &TOOL, None).await
    } else if parsed.has("delete-offsets") {
        // The option check has excluded several groups.
        let group = parsed.value("group")?.unwrap_or_default();
        let topics = TopicArg::all(parsed, &GRAMMAR, "topic")?;
        delete::offsets(admin, output, group, &topics).await
    } else {
        let topics = TopicArg::all(parsed, &GRAMMAR, "topic")?;
        reset::run(parsed, admin, output, &groups, topics, &TOOL).await
    }
}

/// The selected groups, sorted, without duplicates.
async fn groups(parsed: &Parsed, admin: &Admin) -> Outcome<Vec<String>> {
    let mut groups: Vec<String> = if parsed.has("all-groups") {
        let listed = admin.list_groups().await?;
        let of_consumers = listed.into_iter().filter(|group| group.is_of_consumers());
        of_consumers.map(|group| group.group_id).collect()
    } else {
        parsed.values("group").map(str::to_owned).collect()
    };
    groups.sort();
    groups.dedup();
    Ok(groups)
}

pub(crate) async fn describe(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    groups: &[String],
) -> Outcome {
    let columns = if parsed.has("verbose") { Width::Verbose } else { Width::Usual };
    // Describe all groups first, because a missing group fails the whole command.
    let mut described = Vec::new();
    for group in groups {
        described.push(admin.describe_group(group).await?);
    }
    let format = Format::of(parsed)?;
    let (mut committed, mut partitions) = (Vec::new(), BTreeSet::new());
    for group in described.iter().filter(|_| !parsed.has("members") && !parsed.has("state")) {
        let offsets = admin.list_group_offsets(&group.group_id).await?;
        partitions.extend(describe::partitions(group, &offsets));
        committed.push(offsets);
    }
    // Groups share topics, so each partition is asked for once.
    let ends = match partitions.is_empty() {
        true => LogEnds::new(),
        false => log_ends(admin, &Vec::from_iter(partitions)).await?,
    };
    let mut is_dead = false;
    for (at, group) in described.iter().enumerate() {
        let section = if parsed.has("members") {
            describe::members(group, columns)
        } else if parsed.has("state") {
            describe::state(group, columns)
        } else {
            describe::offsets(group, &committed[at], &ends, columns)
        };
        is_dead |= section.error.is_some();
        print(output, &section, format)?;
    }
    if is_dead { Err(Failure::Reported(Blame::Refused)) } else { Ok(()) }
}

/// The end offsets of the partitions that exist and have a leader.
pub(crate) async fn log_ends(admin: &Admin, partitions: &[TopicPartition]) -> Outcome<LogEnds> {
    let leaders = admin.partition_leaders(partitions).await?;
    let led = leaders.into_iter().filter(|(_, has_leader)| *has_leader);
    let wanted: BTreeMap<TopicPartition, OffsetSpec> =
        led.map(|(partition, _)| (partition, OffsetSpec::Latest)).collect_tree();
    let mut ends = LogEnds::new();
    for (partition, listed) in admin.list_offsets(&wanted).await? {
        if let Ok(Some(offset)) = listed.map(|listed| listed.offset) {
            ends.insert(partition, offset.0);
        }
    }
    Ok(ends)
}

fn print(output: &mut Output, section: &Section, format: Format) -> Outcome {
    if let Some(error) = &section.error {
        print_error(output, error)?;
    }
    if let Some(note) = &section.note {
        complain!("{note}");
    }
    output.write_all(section.table.show(format).as_bytes())?;
    Ok(output.flush()?)
}
