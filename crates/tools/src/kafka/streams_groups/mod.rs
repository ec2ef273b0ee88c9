//! `streams-groups`: lists, describes and deletes streams groups, and changes their committed offsets,
//! as `kafka-streams-groups` does (KIP-1071).

pub mod application;
mod describe;
mod options;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use kalda_client::admin::{GroupListing, StreamsGroupDescription};
use kalda_client::{Admin, Error, OffsetSpec};
use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::kafka::consumer_groups::list::of_one_type;
use crate::kafka::consumer_groups::{GroupTool, delete, log_ends, print_error, reset};
use crate::kafka::features;
use crate::options::{CommandLine, Format, Parsed};
use crate::output::{Output, stdout};
use crate::table::Table;
use crate::topic_arg::TopicArg;
use options::{GRAMMAR, STATES};

const TOOL: GroupTool = GroupTool { kind: "streams", grammar: &GRAMMAR };
const TIMEOUT_MS: i64 = 30_000;

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    options::check(&parsed)?;
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    let timeout: Option<i64> = parsed.number("timeout")?;
    properties.set("default.api.timeout.ms", timeout.unwrap_or(TIMEOUT_MS).to_string());
    let admin = client(&parsed, properties, "adminclient-1")?.admin();
    let mut output = stdout();
    match block_on(act(&parsed, &admin, &mut output)) {
        Err(Failure::Client(error)) => {
            let name = error.exception_name();
            let message = format!("Executing streams group command failed due to {name}: {error}");
            print_error(&mut output, &message)?;
            features::advise("streams.version", &error, &parsed)?;
            Err(Failure::Reported(Blame::of(&error)))
        }
        outcome => outcome,
    }
}

async fn act(parsed: &Parsed, admin: &Admin, output: &mut Output) -> Outcome {
    let listed = admin.list_groups().await?.into_iter();
    let listed = listed.filter(|group| group.group_type.eq_ignore_ascii_case("streams"));
    let listed: Vec<GroupListing> = listed.collect();
    if parsed.has("list") {
        output.write_all(of_one_type(parsed, &listed, &GRAMMAR, &STATES)?.as_bytes())?;
        return Ok(output.flush()?);
    }
    let groups: BTreeSet<String> = match parsed.has("all-groups") {
        true => listed.iter().map(|group| group.group_id.clone()).collect_tree(),
        false => parsed.values("group").map(str::to_owned).collect_tree(),
    };
    if parsed.has("describe") {
        for group in &groups {
            describe(parsed, admin, output, group).await?;
        }
        return Ok(());
    }
    if parsed.has("delete") {
        let groups: Vec<String> = groups.into_iter().collect();
        return delete_groups(parsed, admin, output, &groups, &listed).await;
    }
    let mut blame = Ok(());
    for group in &groups {
        let done = if parsed.has("delete-offsets") {
            let topics = topics(parsed, admin, group).await?;
            delete::offsets(admin, output, group, &topics).await
        } else {
            reset_offsets(parsed, admin, output, group).await
        };
        match done {
            Err(Failure::Reported(why)) => blame = Err(Failure::Reported(why)),
            done => done?,
        }
    }
    blame
}

pub(crate) async fn describe(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    group: &str,
) -> Outcome {
    let described = admin.describe_streams_group(group).await?;
    let is_verbose = parsed.has("verbose");
    if parsed.has("topology") {
        let text = match &described.group.topology_description {
            Some(description) => topology::text(description),
            None => {
                let missing =
                    format!("No topology description is stored for streams group '{group}'.");
                print_error(output, &missing)?;
                return Err(Failure::Reported(Blame::Refused));
            }
        };
        output.write_all(text.as_bytes())?;
        return Ok(output.flush()?);
    }
    if described.group.members.is_empty() {
        print_error(output, &format!("Streams group '{group}' has no active members."))?;
    }
    let table = if parsed.has("members") {
        describe::members(&described.group, is_verbose)
    } else if parsed.has("state") {
        describe::state(&described, is_verbose)
    } else {
        offsets(admin, &described, is_verbose).await?
    };
    output.write_all(table.show(Format::of(parsed)?).as_bytes())?;
    Ok(output.flush()?)
}

/// The committed offsets of all topics that the application reads, and how far they are behind.
async fn offsets(
    admin: &Admin,
    described: &StreamsGroupDescription,
    is_verbose: bool,
) -> Outcome<Table> {
    let committed = admin.list_group_offsets(&described.group.group_id).await?;
    let assigned = described.group.members.iter().flat_map(|it| described.partitions_of(it));
    let read = described.source_topics();
    let known = committed.keys().filter(|at| read.contains(&*at.topic)).cloned();
    let partitions: BTreeSet<TopicPartition> = assigned.chain(known).collect_tree();
    let partitions: Vec<TopicPartition> = partitions.into_iter().collect();
    let ends = log_ends(admin, &partitions).await?;
    let wanted =
        ends.keys().map(|partition| (partition.clone(), OffsetSpec::Earliest)).collect_tree();
    let mut starts = BTreeMap::new();
    for (partition, listed) in admin.list_offsets(&wanted).await? {
        starts.extend(listed?.offset.map(|offset| (partition, offset.0)));
    }
    Ok(describe::offsets(&described.group, &committed, &starts, &ends, is_verbose))
}

/// The topics that the options select.
async fn topics(parsed: &Parsed, admin: &Admin, group: &str) -> Outcome<Vec<TopicArg>> {
    if !parsed.has("all-input-topics") {
        return TopicArg::all(parsed, &GRAMMAR, "input-topic");
    }
    let described = admin.describe_streams_group(group).await?;
    let inputs = described.input_topics();
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for partition in admin.list_group_offsets(group).await?.keys() {
        if inputs.contains(&*partition.topic) {
            topics.entry(partition.topic.to_string()).or_default().push(partition.partition);
        }
    }
    let topics = topics.into_iter();
    Ok(topics.map(|(name, indexes)| TopicArg { name, partitions: Some(indexes) }).collect())
}

/// The internal topics that the options select.
fn internal_topics(parsed: &Parsed, described: &StreamsGroupDescription) -> Vec<String> {
    if parsed.has("delete-all-internal-topics") {
        return described.internal_topics().into_iter().map(str::to_owned).collect();
    }
    parsed.values("delete-internal-topic").map(str::to_owned).collect()
}

async fn reset_offsets(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    group: &str,
) -> Outcome {
    let mut to_delete = Vec::new();
    match admin.describe_streams_group(group).await {
        Ok(described) if !described.group.members.is_empty() => {
            let state = &described.group.group_state;
            print_error(
                output,
                &format!(
                    "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
                ),
            )?;
            return Err(Failure::Reported(Blame::Refused));
        }
        Ok(described) => to_delete = internal_topics(parsed, &described),
        // Offsets can be committed for a group that does not exist yet.
        Err(Error::Api { code: ErrorCode::GroupIdNotFound, .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let topics = topics(parsed, admin, group).await?;
    reset::run(parsed, admin, output, &[group.to_owned()], topics, &TOOL).await?;
    if parsed.has("execute") {
        delete_topics(admin, output, group, &to_delete).await
    } else {
        Ok(())
    }
}

async fn delete_groups(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    groups: &[String],
    listed: &[GroupListing],
) -> Outcome {
    let mut internal = Vec::new();
    if parsed.has("delete-all-internal-topics") {
        for group in groups {
            let described = admin.describe_streams_group(group).await?;
            internal.push((group, internal_topics(parsed, &described)));
        }
    }
    delete::groups(admin, groups, &TOOL, Some(listed)).await?;
    for (group, topics) in internal {
        delete_topics(admin, output, group, &topics).await?;
    }
    Ok(())
}

async fn delete_topics(
    admin: &Admin,
    output: &mut Output,
    group: &str,
    topics: &[String],
) -> Outcome {
    for topic in topics {
        match admin.delete_topic(topic).await {
            Ok(()) | Err(Error::Api { code: ErrorCode::UnknownTopicOrPartition, .. }) => {}
            Err(error) => {
                let name = error.exception_name();
                let what = format!("Deleting internal topic '{topic}' of group '{group}' failed");
                print_error(output, &format!("{what} due to {name}: {error}"))?;
                return Err(Failure::Reported(Blame::of(&error)));
            }
        }
    }
    if !topics.is_empty() {
        writeln!(
            output,
            "Deletion of associated internal topics of the streams groups ('{group}') was successful."
        )?;
    }
    Ok(output.flush()?)
}
