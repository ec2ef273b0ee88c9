//! `kalda group`: finds out what kind a group is, and calls Kafka's tool for that kind.

use kalda_client::admin::{GroupListing, Operation, ResourceKind};
use kalda_inspect::reset::Target;
use serde_json::json;

use super::request::unknown;
use super::{DRY_RUN, JSON, Request, Verb, YES, seek};
use crate::call::Call;
use crate::consumer_groups::topics::TopicArg;
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, Format, Opt, Show};
use crate::table::print_table;
use crate::{consumer_groups, share_groups, streams_groups};

const MEMBERS: Opt = ("members", Arg::None, "Show the members instead of the offsets.", Show::Yes);
const TO: Opt = (
    "to",
    Arg::Text("place"),
    "start, end, an offset, a shift such as +1 or -10, an age such as 1h-ago, or a time such as 2026-03-01T12:00:00Z.",
    Show::Yes,
);
const TOPIC: Opt = (
    "topic",
    Arg::Text("topic"),
    "-t: Only this topic, or some partitions as in orders:0,1. Can be repeated. (default: all topics of the group)",
    Show::Yes,
);

const NEW: Opt = (
    "new",
    Arg::None,
    "Create a consumer group with these offsets, if there is none. Needs -t.",
    Show::Yes,
);

const VERBS: &[Verb] = &[
    cluster_verb!("group" "describe" " GROUP", "Shows the offsets and the lag of a group.", " billing", [MEMBERS, JSON], describe),
    cluster_verb!("group" "list" "", "Lists the groups of all kinds.", " --json", [JSON], list),
    cluster_verb!("group" "seek" " GROUP", "Moves the offsets of a group that has no members.",
        " billing --to 1h-ago", [TO, TOPIC, NEW, DRY_RUN, YES, JSON], seek),
    cluster_verb!("group" "delete" " GROUP", "Deletes a group that has no members, with its offsets.",
        " billing", [DRY_RUN, YES, JSON], delete),
];

/// Kafka's tool for a kind of group, and its options for one topic and for all.
struct Tool {
    run: fn(&Call) -> Outcome,
    topic: &'static str,
    all_topics: &'static str,
}

impl Tool {
    fn of(group: Option<&GroupListing>) -> Self {
        let (topic, all_topics) = ("--topic", "--all-topics");
        match group.map(|it| it.group_type.to_lowercase()).as_deref() {
            Some("share") => Self { run: share_groups::run, topic, all_topics },
            Some("streams") => Self {
                run: streams_groups::run,
                topic: "--input-topic",
                all_topics: "--all-input-topics",
            },
            _ => Self { run: consumer_groups::run, topic, all_topics },
        }
    }
}

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    super::run("group", VERBS, call)
}

fn groups(request: &Request) -> Outcome<Vec<GroupListing>> {
    request.connected(async |client| Ok(client.admin().list_groups().await?))
}

fn find<'a>(request: &Request, all: &'a [GroupListing]) -> Outcome<&'a GroupListing> {
    let found = all.iter().find(|it| it.group_id == request.name());
    found.ok_or_else(|| unknown("group", request.name(), all.iter().map(|it| &*it.group_id)))
}

fn require_idle(group: &GroupListing) -> Outcome {
    // Brokers before Kafka 2.6 list no state.
    match ["", "empty", "dead"].contains(&&*group.state.to_lowercase()) {
        true => Ok(()),
        false => Err(Failure::Message(format!(
            "The group {} has members. Stop them first.",
            group.group_id
        ))),
    }
}

fn list(request: &Request) -> Outcome {
    let rows = groups(request)?.into_iter().map(|it| vec![it.group_id, it.group_type, it.state]);
    let mut rows = Vec::from_iter(rows);
    rows.sort();
    print_table(Format::of(&request.parsed)?, &["GROUP", "TYPE", "STATE"], &rows)
}

fn describe(request: &Request) -> Outcome {
    let tool = Tool::of(Some(find(request, &groups(request)?)?));
    let group = format!("--group={}", request.name());
    request.hand_over(tool.run, &["--describe", &group], &[MEMBERS.0, JSON.0])
}

fn seek(request: &Request) -> Outcome {
    let to = seek::target(request.parsed.value(TO.0)?.unwrap_or_default());
    let to = to.ok_or_else(|| Failure::usage(format!("--to takes {}", TO.2)))?;
    let chosen: Result<Vec<_>, _> = request.parsed.values(TOPIC.0).map(TopicArg::parse).collect();
    let (chosen, place) = (chosen.map_err(Failure::usage)?, seek::option(to));
    let all = groups(request)?;
    let found = match find(request, &all) {
        Err(_) if request.parsed.has(NEW.0) && request.parsed.has(TOPIC.0) => None,
        found => Some(found?),
    };
    found.map_or(Ok(()), require_idle)?;
    let is_share = found.is_some_and(|it| it.group_type.eq_ignore_ascii_case("share"));
    if is_share && matches!(to, Target::Shift(_)) {
        return Err(Failure::usage("A share group cannot be shifted. Name an offset or a time."));
    }
    let moves = request.connected(async |client| {
        let (admin, name) = (client.admin(), request.name());
        request.check_right(&admin, Operation::Read, (ResourceKind::Group, name)).await?;
        let committed = if is_share {
            let all = admin.list_share_group_offsets(name).await?.into_iter();
            all.filter_map(|it| Some((it.partition, it.start_offset?))).collect()
        } else {
            admin
                .list_group_offsets(name)
                .await?
                .into_iter()
                .map(|(at, it)| (at, it.offset))
                .collect()
        };
        seek::preview(&admin, &chosen, &committed, to).await
    })?;
    let (tool, group) = (Tool::of(found), format!("--group={}", request.name()));
    let topics =
        Vec::from_iter(request.parsed.values(TOPIC.0).map(|it| format!("{}={it}", tool.topic)));
    let mut args = vec!["--reset-offsets", &group, &place];
    args.extend(
        topics.iter().map(String::as_str).chain(topics.is_empty().then_some(tool.all_topics)),
    );
    let reset = |mode| request.hand_over(tool.run, &[&args[..], &[mode]].concat(), &[JSON.0]);
    if request.is_dry_run() {
        reset("--dry-run")?;
    }
    if request.is_dry_run() && !request.parsed.has(JSON.0) || request.will_ask() {
        crate::output::complain!("{}", seek::table(&moves).trim_end());
    }
    request.confirm(&format!("Move the group {} to these offsets", request.name()))?;
    if request.is_dry_run() {
        crate::output::complain!("The group would get these offsets. Nothing has changed.");
        return Ok(());
    }
    reset("--execute")
}

fn delete(request: &Request) -> Outcome {
    let name = request.name();
    require_idle(find(request, &groups(request)?)?)?;
    request.confirm(&format!("Delete the group {name} with its offsets"))?;
    request.connected(async |client| {
        let admin = client.admin();
        request.check_right(&admin, Operation::Delete, (ResourceKind::Group, name)).await?;
        if request.is_dry_run() { Ok(()) } else { Ok(admin.delete_group(name).await?) }
    })?;
    request.report(["Deleted", "delete"], &format!("group {name}"), json!({ "group": name }))
}
