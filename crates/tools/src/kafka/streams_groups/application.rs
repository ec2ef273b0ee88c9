//! `streams-application-reset`: lets a Kafka Streams application process its input again, as
//! `kafka-streams-application-reset` does. It works with both group protocols.

use std::io::Write;

use kalda_client::Admin;

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::kafka::consumer_groups::GroupTool;
use crate::kafka::consumer_groups::reset::options::{SCENARIOS, check_scenario};
use crate::kafka::consumer_groups::reset::{Plan, Scenario, chosen, commits, plan_topics};
use crate::options::{Arg, CommandLine, Grammar, Opt, Parsed, Show, with};
use crate::output::{Output, complain, stdout};
use crate::topic_arg::TopicArg;

const GRAMMAR: Grammar = Grammar {
    about: "This tool lets a Kafka Streams application process its input again: it resets the offsets of the input topics and deletes the internal topics. Stop the application first, and delete its local state before you start it again.",
    options: &with::<{ OWN.len() + SCENARIOS.len() }>(OWN, SCENARIOS),
};

const OWN: &[Opt] = &[
    ("application-id", Arg::Text("id"), "REQUIRED: The application.id.", Show::Yes),
    (
        "bootstrap-server",
        Arg::Text("server to connect to"),
        "The brokers to connect to. (default: localhost:9092)",
        Show::Yes,
    ),
    ("command-config", Arg::Text("file name"), "A file with client settings.", Show::Yes),
    ("config-file", Arg::Text("file name"), "The old name of --command-config.", Show::Old),
    ("dry-run", Arg::None, "Only show what would happen.", Show::Yes),
    ("force", Arg::None, "Remove members that have not left yet.", Show::Yes),
    (
        "input-topics",
        Arg::Text("list"),
        "Comma-separated input topics. Their offsets are reset, to the first record by default.",
        Show::Yes,
    ),
    (
        "intermediate-topics",
        Arg::Text("list"),
        "Comma-separated topics that the application writes and reads. It continues at their end.",
        Show::Yes,
    ),
    (
        "internal-topics",
        Arg::Text("list"),
        "Comma-separated internal topics to delete. (default: all)",
        Show::Yes,
    ),
];

const TOOL: GroupTool = GroupTool { kind: "streams", grammar: &GRAMMAR };

/// The ends of the names of internal topics.
const INTERNAL: [&str; 4] = [
    "-changelog",
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    if !parsed.has("application-id") {
        return Err(GRAMMAR.usage("Missing required option(s) [application-id]"));
    }
    check_scenario(&parsed, &GRAMMAR)?;
    let mut properties = gather(&parsed, &["command-config", "config-file"], &[])?;
    if !parsed.has("bootstrap-server") {
        properties.set("bootstrap.servers", "localhost:9092");
    }
    let admin = client(&parsed, properties, "adminclient-1")?.admin();
    let mut output = stdout();
    let done = block_on(act(&parsed, &admin, &mut output));
    output.flush()?;
    done
}

async fn act(parsed: &Parsed, admin: &Admin, output: &mut Output) -> Outcome {
    let group = parsed.value("application-id")?.unwrap_or_default();
    let listed = admin.find_group(group).await?;
    let is_active = listed.is_some_and(|it| !["Empty", "Dead"].contains(&it.state.as_str()));
    if is_active && parsed.has("force") {
        writeln!(output, "Force deleting all active members in the group: {group}")?;
        admin.remove_group_members(group).await?;
    } else if is_active {
        return Err(Failure::Message(format!(
            "Consumer group '{group}' is still active. Make sure to stop all running application instances before running the reset tool. You can use option '--force' to remove active members from the group."
        )));
    }
    if parsed.has("dry-run") {
        writeln!(
            output,
            "----Dry run displays the actions which will be performed when running Streams Reset Tool----"
        )?;
    }
    let topics = admin.list_topics().await?;
    let topics: Vec<String> = topics.into_iter().map(|topic| topic.name).collect();
    let has_missing = reset(parsed, admin, output, group, &topics).await?;
    delete(parsed, admin, output, group, &topics).await?;
    if has_missing { Err(Failure::Reported(crate::failure::Blame::Refused)) } else { Ok(()) }
}

fn list(parsed: &Parsed, option: &str) -> Outcome<Vec<String>> {
    let text = parsed.value(option)?.unwrap_or_default();
    Ok(text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect())
}

fn joined(names: &[String]) -> String {
    format!("[{}]", names.join(", "))
}

/// Resets the offsets. Returns whether topics are missing.
async fn reset(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    group: &str,
    existing: &[String],
) -> Outcome<bool> {
    let (inputs, between) = (list(parsed, "input-topics")?, list(parsed, "intermediate-topics")?);
    if inputs.is_empty() && between.is_empty() {
        writeln!(output, "No input or intermediate topics specified. Skipping seek.")?;
        return Ok(false);
    }
    let mut has_missing = false;
    let mut offsets = Plan::new();
    let chosen = chosen(parsed, group, &TOOL, output)?.unwrap_or(Scenario::Earliest);
    for (kind, names, what, scenario) in [
        ("input", &inputs, "Reset-offsets", chosen),
        ("intermediate", &between, "Seek-to-end", Scenario::Latest),
    ] {
        if names.is_empty() {
            continue;
        }
        writeln!(output, "{what} for {kind} topics {}", joined(names))?;
        let (found, missing): (Vec<_>, Vec<_>) =
            names.iter().cloned().partition(|name| existing.contains(name));
        if !missing.is_empty() {
            has_missing = true;
            writeln!(output, "Following {kind} topics are not found, skipping them")?;
            missing.iter().try_for_each(|name| writeln!(output, "Topic: {name}"))?;
        }
        if found.is_empty() {
            continue;
        }
        let topics = found.into_iter().map(|name| TopicArg { name, partitions: None }).collect();
        let plan = plan_topics(admin, output, group, topics, scenario, &TOOL).await?;
        let to = if kind == "input" { "" } else { " end" };
        writeln!(
            output,
            "Following {kind} topics offsets will be reset to{to} (for consumer group {group})"
        )?;
        for (at, offset) in &plan {
            let (topic, partition) = (&at.topic, at.partition);
            writeln!(output, "Topic: {topic} Partition: {partition} Offset: {offset}")?;
        }
        offsets.extend(plan);
    }
    if offsets.is_empty() {
        return Ok(has_missing);
    }
    if !parsed.has("dry-run") {
        admin.alter_group_offsets(group, &commits(&offsets)).await?;
    }
    writeln!(output, "Done.")?;
    Ok(has_missing)
}

/// Deletes the internal topics.
async fn delete(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    group: &str,
    existing: &[String],
) -> Outcome {
    let prefix = format!("{group}-");
    let (inputs, between) = (list(parsed, "input-topics")?, list(parsed, "intermediate-topics")?);
    let is_internal = |name: &&String| {
        let is_named = name.starts_with(&prefix) && INTERNAL.iter().any(|end| name.ends_with(end));
        is_named && !inputs.contains(name) && !between.contains(name)
    };
    let internal: Vec<String> = existing.iter().filter(is_internal).cloned().collect();
    let wanted = list(parsed, "internal-topics")?;
    if !wanted.iter().all(|name| internal.contains(name)) {
        return Err(Failure::Message(
            "Invalid topic specified in the --internal-topics option. Ensure that the topics specified are all internal topics. Do a dry run without the --internal-topics option to see the list of all internal topics that can be deleted.".to_owned(),
        ));
    }
    let (how, topics) =
        if wanted.is_empty() { ("inferred", internal) } else { ("specified", wanted) };
    writeln!(output, "Deleting {how} internal topics {}", joined(&topics))?;
    if !parsed.has("dry-run") {
        for topic in &topics {
            admin.delete_topic(topic).await?;
        }
    }
    writeln!(output, "Done.")?;
    if !parsed.has("dry-run") {
        complain!("Delete the local state of the application before you start it again.");
    }
    Ok(())
}
