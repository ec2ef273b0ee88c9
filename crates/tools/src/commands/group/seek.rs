//! `kalda group seek`: shows the new offsets of a group, and commits exactly those.

use std::collections::BTreeMap;
use std::io::Write as _;

use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Admin, ErrorCode, TopicPartition};
use kalda_model::{CollectTree as _, Tree as _, WallMs};
use kalda_operations::reset::{self, Move, Target};

use super::{Kind, find, require_idle, unknown_group};
use crate::commands::Request;
use crate::failure::{Blame, Failure, Outcome};
use crate::kafka::consumer_groups::reset::{self as of_kafka, Plan};
use crate::moment::moment_ms;
use crate::options::Format;
use crate::output::{complain, stdout};
use crate::table::render;
use crate::topic_arg::TopicArg;

pub(super) const TARGETS: &str = "start, end, an offset, a shift such as +1 or -10, an age such as 1h-ago, or a time such as 2026-03-01T12:00:00Z.";

pub(super) fn run(request: &Request) -> Outcome {
    let (parsed, name) = (&request.parsed, request.name());
    let to = target(parsed.value("to")?.unwrap_or_default());
    let to = to.ok_or_else(|| Failure::usage(format!("--to takes {TARGETS}")))?;
    let topics: Result<Vec<_>, _> = parsed.values("topic").map(TopicArg::parse).collect();
    let topics = topics.map_err(Failure::usage)?;
    let (kind, is_running) = match find(request)? {
        Some(group) if Kind::of(&group) == Kind::Consumer => {
            (Kind::Consumer, require_idle(&group).is_err())
        }
        // Their members have state that a new position would not fit.
        Some(group) => require_idle(&group).map(|()| (Kind::of(&group), false))?,
        None if parsed.has("new") && !topics.is_empty() => (Kind::Consumer, false),
        None => return Err(unknown_group(request)),
    };
    let moves = request.connected(async |client| {
        let admin = client.admin();
        request.check_right(&admin, Operation::Read, (ResourceKind::Group, name)).await?;
        let mut committed = committed(&admin, name, kind).await?;
        if kind == Kind::Streams && topics.is_empty() {
            let described = admin.describe_streams_group(name).await?;
            let inputs = described.input_topics();
            committed.retain(|at, _| inputs.contains(&*at.topic));
        }
        preview(&admin, &topics, &committed, to).await
    })?;
    if moves.is_empty() && kind != Kind::Consumer {
        return Err(Failure::usage("The group has no offsets. Name a topic with -t."));
    }
    if request.is_dry_run() && !parsed.has("json") || request.will_ask() {
        complain!("{}", table(&moves).trim_end());
    }
    let consequence = if is_running { ", and make its members rejoin" } else { "" };
    request.confirm(&format!("Move the group {name} to these offsets{consequence}"))?;
    let plan = moves.into_iter().map(|it| (TopicPartition::new(it.topic, it.partition), it.new));
    commit(request, kind, is_running, plan.collect_tree())
}

/// The partitions of a group. A share group may have no offset in one yet.
async fn committed(
    admin: &Admin,
    group: &str,
    kind: Kind,
) -> Outcome<BTreeMap<TopicPartition, Option<i64>>> {
    if kind == Kind::Share {
        let all = admin.list_share_group_offsets(group).await?;
        return Ok(all.into_iter().map(|it| (it.partition, it.start_offset)).collect_tree());
    }
    let all = admin.list_group_offsets(group).await?;
    Ok(all.into_iter().map(|(at, it)| (at, Some(it.offset))).collect_tree())
}

fn commit(request: &Request, kind: Kind, is_running: bool, plan: Plan) -> Outcome {
    let name = request.name();
    if request.is_dry_run() {
        complain!("The group would get these offsets. Nothing has changed.");
    } else if !plan.is_empty() {
        request.connected(async |client| match kind {
            Kind::Share => Ok(client.admin().alter_share_group_offsets(name, &plan).await?),
            _ => match client.admin().seek_group(name, &of_kafka::commits(&plan)).await {
                Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => Err(refuse(
                    &format!("The group {name} has members, which its broker cannot move. Stop them first."),
                )),
                moved => Ok(moved?),
            },
        })?;
        if is_running {
            complain!("The members rejoin the group, and continue at its committed offsets.");
        }
    }
    let (table, mut output) = (of_kafka::table(&[(name.to_owned(), plan)].into()), stdout());
    output.write_all(table.show(Format::of(&request.parsed)?).as_bytes())?;
    Ok(output.flush()?)
}

fn refuse(why: &str) -> Failure {
    complain!("{why} Nothing has changed.");
    Failure::Reported(Blame::Refused)
}

fn target(text: &str) -> Option<Target> {
    match text {
        "start" | "earliest" | "beginning" => Some(Target::Earliest),
        "end" | "latest" => Some(Target::Latest),
        _ if text.starts_with(['+', '-']) => text.parse().ok().map(Target::Shift),
        _ => moment_ms(text).map(Target::Time).or(text.parse().ok().map(Target::Offset)),
    }
}

async fn preview(
    admin: &Admin,
    topics: &[TopicArg],
    committed: &BTreeMap<TopicPartition, Option<i64>>,
    to: Target,
) -> Outcome<Vec<Move>> {
    let mut partitions = Vec::from_iter(committed.keys().filter(|_| topics.is_empty()).cloned());
    for TopicArg { name, partitions: chosen } in topics {
        let count = admin.partition_counts(std::slice::from_ref(name)).await?.remove(name);
        let count = count.ok_or_else(|| refuse(&format!("There is no topic {name}.")))?;
        let indexes = chosen.clone().unwrap_or_else(|| (0..count).collect());
        partitions
            .extend(indexes.into_iter().map(|index| TopicPartition::new(name.as_str(), index)));
    }
    partitions.sort();
    partitions.dedup();
    let current = BTreeMap::of(committed.iter().filter_map(|(at, it)| Some((at.clone(), (*it)?))));
    let leaders = admin.partition_leaders(&partitions).await?;
    for at in &partitions {
        match leaders.get(at) {
            None => return Err(refuse(&format!("There is no partition {at}."))),
            Some(false) => return Err(refuse(&format!("The partition {at} has no leader."))),
            Some(true) if matches!(to, Target::Shift(_)) && !current.contains_key(at) => {
                return Err(Failure::usage(format!("The group has no offset in {at} to shift.")));
            }
            Some(true) => {}
        }
    }
    let moves = reset::preview(admin, &partitions, &current, to).await?;
    match (to, moves.iter().map(|it| it.end).max()) {
        (Target::Offset(offset), Some(end)) if offset > end => {
            let time =
                as_time(offset).map(|ms| format!(" For that time, use --to {}", iso_time(ms)));
            Err(Failure::Message(format!(
                "No partition has the offset {offset}: the highest end is {end}. To skip all records, use --to end.{}",
                time.unwrap_or_default()
            )))
        }
        _ => Ok(moves),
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
        vec![format!("{}-{}", it.topic, it.partition), now, it.new.to_string(), change]
    };
    render(&["PARTITION", "NOW", "NEW", "CHANGE"], &Vec::from_iter(moves.iter().map(row)))
}

/// `rpk group seek` takes a number as seconds, milliseconds or nanoseconds since 1970, by its digits.
fn as_time(number: i64) -> Option<i64> {
    match number.to_string().len() {
        10 => Some(number * 1000),
        13 => Some(number),
        19 => Some(number / 1_000_000),
        _ => None,
    }
}

fn iso_time(ms: i64) -> String {
    format!("{}Z", WallMs(ms).as_text().replace(' ', "T").replace(',', "."))
}
