//! `share-groups`: lists, describes and deletes share groups, and changes where they start, as
//! `kafka-share-groups` does (KIP-932).

use std::collections::BTreeMap;
use std::io::Write;

use kalda_client::admin::{GroupListing, ShareGroupDescription, ShareOffset, TopicRef};
use kalda_client::{Admin, Error, OffsetSpec};
use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::kafka::consumer_groups::describe::assignment_text;
use crate::kafka::consumer_groups::list::of_one_type;
use crate::kafka::consumer_groups::{GroupTool, delete, reset};
use crate::kafka::features;
use crate::moment::datetime_ms;
use crate::options::{
    Arg, COMMAND_CONFIG, CommandLine, Format, Grammar, Parsed, REQUIRED_SERVER, Show,
};
use crate::output::{Output, complain, stdout};
use crate::table::{Table, cells};
use crate::topic_arg::TopicArg;

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to list, describe, delete and manage the offsets of share groups.",
    options: &[
        ("all-groups", Arg::None, "Act on all share groups.", Show::Yes),
        ("all-topics", Arg::None, "With --reset-offsets: all topics of the group.", Show::Yes),
        REQUIRED_SERVER,
        COMMAND_CONFIG,
        ("delete", Arg::None, "Delete share groups without members.", Show::Yes),
        ("delete-offsets", Arg::None, "Let a share group forget the given topics.", Show::Yes),
        (
            "describe",
            Arg::None,
            "Describe share groups: their offsets and lag, or --members, or --state.",
            Show::Yes,
        ),
        ("dry-run", Arg::None, "With --reset-offsets: only show the new offsets.", Show::Yes),
        ("execute", Arg::None, "With --reset-offsets: change the offsets.", Show::Yes),
        Format::OPTION,
        Format::JSON,
        ("group", Arg::Text("share group"), "The share group; may be repeated.", Show::Yes),
        ("list", Arg::None, "List all share groups.", Show::Yes),
        ("members", Arg::None, "With --describe: the members.", Show::Yes),
        ("offsets", Arg::None, "With --describe: the offsets. (default)", Show::Yes),
        (
            "redrive",
            Arg::None,
            "Send the dead letters in --topic back to their topics. Not in Kafka.",
            Show::Yes,
        ),
        (
            "reset-offsets",
            Arg::None,
            "Change where a share group without members continues. Needs one of --to-earliest, --to-latest, --to-datetime, --to-offset, and a scope: --all-topics or --topic.",
            Show::Yes,
        ),
        (
            "state",
            Arg::Maybe("states"),
            "With --describe: the state of the group. With --list: also print states, or list only groups in the given states.",
            Show::Yes,
        ),
        ("timeout", Arg::Long("timeout (ms)"), "How long to try. (default: 30000)", Show::Yes),
        (
            "to-datetime",
            Arg::Text("datetime"),
            "Reset to the offset at this time: YYYY-MM-DDThh:mm:ss.sss.",
            Show::Yes,
        ),
        ("to-earliest", Arg::None, "Reset to the first record.", Show::Yes),
        ("to-latest", Arg::None, "Reset to the end.", Show::Yes),
        ("to-offset", Arg::Long("offset"), "Reset to this offset.", Show::Yes),
        (
            "topic",
            Arg::Text("topic"),
            "The topic, or some of its partitions as topic:0,1; may be repeated.",
            Show::Yes,
        ),
        ("verbose", Arg::None, "With --describe: more columns.", Show::Yes),
    ],
};

/// The actions. A call has exactly one.
const ACTIONS: [&str; 6] =
    ["list", "describe", "delete", "reset-offsets", "delete-offsets", "redrive"];
/// The states of share groups.
const STATES: [&str; 3] = ["Empty", "Stable", "Dead"];
const TIMEOUT_MS: i64 = 30_000;
const TOOL: GroupTool = GroupTool { kind: "share", grammar: &GRAMMAR };

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["bootstrap-server"])?;
    if ACTIONS.iter().filter(|action| parsed.has(action)).count() != 1 {
        let actions = ACTIONS.map(|action| format!("--{action}")).join(", ");
        let message = format!("Command must include exactly one action: {actions}.");
        return Err(GRAMMAR.usage(message));
    }
    if parsed.has("redrive") {
        GRAMMAR.require(&parsed, &["topic"])?;
        if parsed.has("group") {
            return Err(GRAMMAR.usage("--redrive sends the dead letters of all groups in --topic, so it takes no --group."));
        }
        if parsed.has("dry-run") {
            return Err(GRAMMAR.usage(
                "--redrive has no --dry-run. To see the dead letters, consume their topic.",
            ));
        }
    }
    GRAMMAR.forbid(&parsed, "dry-run", &["delete", "delete-offsets"])?;
    let needs_group = !parsed.has("list") && !parsed.has("redrive");
    if needs_group && !parsed.has("group") && !parsed.has("all-groups") {
        return Err(GRAMMAR.usage("One of these options is required: [all-groups], [group]"));
    }
    let mut properties = gather(&parsed, &["command-config"], &[])?;
    let timeout: Option<i64> = parsed.number("timeout")?;
    properties.set("default.api.timeout.ms", timeout.unwrap_or(TIMEOUT_MS).to_string());
    let mut output = stdout();
    let acted = block_on(async {
        if parsed.has("redrive") {
            return crate::commands::send_back(
                &parsed,
                properties,
                parsed.value("topic")?.unwrap_or_default(),
            )
            .await;
        }
        act(&parsed, &client(&parsed, properties, "adminclient-1")?.admin(), &mut output).await
    });
    match acted {
        Err(Failure::Client(error)) => {
            let name = error.exception_name();
            let message = format!("Executing share group command failed due to {name}: {error}");
            features::advise("share.version", &error, &parsed)?;
            fail(&mut output, &message, Blame::of(&error))
        }
        outcome => outcome,
    }
}

/// Prints an error to the standard output, as Kafka's tool does.
fn fail(output: &mut Output, message: &str, blame: Blame) -> Outcome {
    writeln!(output, "\nError: {message}")?;
    output.flush()?;
    Err(Failure::Reported(blame))
}

async fn act(parsed: &Parsed, admin: &Admin, output: &mut Output) -> Outcome {
    let listed = admin.list_groups().await?;
    let shares: Vec<GroupListing> =
        listed.into_iter().filter(|group| group.group_type.eq_ignore_ascii_case("share")).collect();
    if parsed.has("list") {
        output.write_all(of_one_type(parsed, &shares, &GRAMMAR, &STATES)?.as_bytes())?;
        return Ok(output.flush()?);
    }
    let mut groups: Vec<String> = match parsed.has("all-groups") {
        true => shares.iter().map(|group| group.group_id.clone()).collect(),
        false => parsed.values("group").map(str::to_owned).collect(),
    };
    groups.sort();
    groups.dedup();
    if parsed.has("describe") {
        for group in &groups {
            let text = describe(parsed, admin, group).await?;
            output.write_all(text.as_bytes())?;
        }
        return Ok(output.flush()?);
    }
    if parsed.has("delete") {
        return delete::groups(admin, &groups, &TOOL, Some(&shares)).await;
    }
    let topics = TopicArg::all(parsed, &GRAMMAR, "topic")?;
    for group in &groups {
        if parsed.has("delete-offsets") {
            delete_offsets(parsed, admin, output, group, &topics).await?;
        } else {
            reset(parsed, admin, output, group, &topics).await?;
        }
    }
    Ok(())
}

pub(crate) async fn describe(parsed: &Parsed, admin: &Admin, group: &str) -> Outcome<String> {
    let (is_verbose, format) = (parsed.has("verbose"), Format::of(parsed)?);
    let described = admin.describe_share_group(group).await?;
    let is_about_members = parsed.has("members") || parsed.has("state");
    if described.members.is_empty() && is_about_members {
        complain!("\nShare group '{group}' has no active members.");
    }
    if parsed.has("members") {
        return Ok(members(&described, is_verbose).show(format));
    }
    if parsed.has("state") {
        return Ok(state(&described, is_verbose).show(format));
    }
    Ok(offsets(group, &admin.list_share_group_offsets(group).await?, is_verbose).show(format))
}

fn offsets(group: &str, offsets: &[ShareOffset], is_verbose: bool) -> Table {
    let header = ["GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "START-OFFSET", "LAG"];
    let rows = offsets.iter().map(|it| {
        let (at, epoch) = (&it.partition, it.start_offset.map(|_| it.leader_epoch));
        cells![group, &*at.topic, at.partition, epoch, it.start_offset, it.lag]
    });
    Table::new(&header, rows, &[15, 15, 10, 13, 13, 0], if is_verbose { &[] } else { &[3] })
}

fn members(group: &ShareGroupDescription, is_verbose: bool) -> Table {
    if group.members.is_empty() {
        return Table::default();
    }
    let header =
        ["GROUP", "CONSUMER-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "MEMBER-EPOCH", "ASSIGNMENT"];
    let rows = group.members.iter().map(|it| {
        let (count, assignment) = (it.assignment.len(), assignment_text(&it.assignment));
        cells![group.group_id, it.member_id, it.host, it.client_id, count, it.epoch, assignment]
    });
    Table::new(&header, rows, &[15, 15, 15, 15, 12, 13, 0], if is_verbose { &[] } else { &[5] })
}

fn state(group: &ShareGroupDescription, is_verbose: bool) -> Table {
    let header =
        ["GROUP", "COORDINATOR (ID)", "STATE", "GROUP-EPOCH", "ASSIGNMENT-EPOCH", "#MEMBERS"];
    let node = &group.coordinator;
    let values = cells![
        group.group_id,
        format!("{}:{}  ({})", node.address.host, node.address.port, node.id),
        group.state,
        group.group_epoch,
        group.assignment_epoch,
        group.members.len(),
    ];
    let hidden: &[usize] = if is_verbose { &[] } else { &[3, 4] };
    Table::new(&header, [values], &[15, 25, 15, 12, 17, 0], hidden)
}

async fn delete_offsets(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    group: &str,
    topics: &[TopicArg],
) -> Outcome {
    if topics.is_empty() {
        return Err(
            GRAMMAR.usage("Option [delete-offsets] takes the following options: [group], [topic]")
        );
    }
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let results = admin.delete_share_group_offsets(group, &names).await?;
    let mut rows = Vec::new();
    let mut has_failed = false;
    for (topic, result) in results {
        has_failed |= result.is_err();
        let status =
            result.map_or_else(|error| format!("Error: {error}"), |()| "Successful".to_owned());
        rows.push(cells![topic, status]);
    }
    write!(
        output,
        "{}",
        Table::new(&["TOPIC", "STATUS"], rows, &[15, 0], &[]).show(Format::of(parsed)?)
    )?;
    output.flush()?;
    if has_failed { Err(Failure::Reported(Blame::Refused)) } else { Ok(()) }
}

async fn reset(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    group: &str,
    topics: &[TopicArg],
) -> Outcome {
    if parsed.has("dry-run") == parsed.has("execute") {
        let message = "Option [reset-offsets] takes the option: [execute] or [dry-run]";
        return Err(GRAMMAR.usage(message));
    }
    match admin.describe_share_group(group).await {
        Ok(described) if !described.members.is_empty() => {
            complain!("Share group '{group}' is not empty.");
            return Err(Failure::Reported(Blame::Refused));
        }
        // The reset creates the group.
        Err(Error::Api { code: ErrorCode::GroupIdNotFound, .. }) => {}
        described => drop(described?),
    }
    let mut partitions: Vec<TopicPartition> = Vec::new();
    if parsed.has("all-topics") {
        let known = admin.list_share_group_offsets(group).await?;
        partitions.extend(known.into_iter().map(|offset| offset.partition));
    }
    for topic in topics {
        let name = TopicRef::Name(topic.name.clone());
        let known = match admin.describe_topic(&name, i32::from(i16::MAX)).await {
            Err(Error::InvalidArgument(_)) => {
                let why = ErrorCode::UnknownTopicOrPartition.message();
                let message = format!("Executing share group command failed due to {why}");
                return fail(output, &message, Blame::Refused);
            }
            known => known?,
        };
        let all = known.partitions.iter().map(|partition| partition.index).collect();
        let wanted = topic.partitions.clone().unwrap_or(all);
        let partition = |index| TopicPartition::new(topic.name.as_str(), index);
        partitions.extend(wanted.into_iter().map(partition));
    }
    if partitions.is_empty() {
        return Err(GRAMMAR
            .usage("Option [reset-offsets] takes one of these options: [all-topics], [topic]"));
    }
    let new = new_offsets(parsed, admin, partitions).await?;
    if parsed.has("execute") {
        admin.alter_share_group_offsets(group, &new).await?;
    }
    write!(
        output,
        "{}",
        reset::table(&[(group.to_owned(), new)].into()).show(Format::of(parsed)?)
    )?;
    Ok(output.flush()?)
}

async fn new_offsets(
    parsed: &Parsed,
    admin: &Admin,
    partitions: Vec<TopicPartition>,
) -> Outcome<BTreeMap<TopicPartition, i64>> {
    if let Some(offset) = parsed.number("to-offset")? {
        return Ok(partitions.into_iter().map(|partition| (partition, offset)).collect_tree());
    }
    let spec = if parsed.has("to-earliest") {
        OffsetSpec::Earliest
    } else if parsed.has("to-latest") {
        OffsetSpec::Latest
    } else if let Some(text) = parsed.value("to-datetime")? {
        OffsetSpec::Timestamp(datetime_ms(text).map_err(Failure::Message)?)
    } else {
        return Err(GRAMMAR.usage("Option [reset-offsets] takes one of these options: [to-datetime], [to-earliest], [to-latest], [to-offset]"));
    };
    let list = async |spec: OffsetSpec| -> Outcome<BTreeMap<TopicPartition, Option<i64>>> {
        let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect_tree();
        let mut offsets = BTreeMap::new();
        for (partition, listed) in admin.list_offsets(&wanted).await? {
            offsets.insert(partition, listed?.offset.map(|offset| offset.0));
        }
        Ok(offsets)
    };
    let found = list(spec).await?;
    // No record is new enough.
    let ends = if found.values().any(Option::is_none) {
        list(OffsetSpec::Latest).await?
    } else {
        BTreeMap::new()
    };
    let offset = |(partition, offset): (TopicPartition, Option<i64>)| {
        let end = ends.get(&partition).copied().flatten();
        (partition, offset.or(end).unwrap_or_default())
    };
    Ok(found.into_iter().map(offset).collect_tree())
}
