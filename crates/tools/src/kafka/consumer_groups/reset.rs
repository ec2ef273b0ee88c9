//! `--reset-offsets`: computes new offsets for groups and commits them.

mod csv;
pub(crate) mod options;

use std::collections::BTreeMap;
use std::io::Write;

use kalda_client::admin::TopicRef;
use kalda_client::{Admin, CommittedOffset, CommittedOffsets, Error, OffsetSpec};
use kalda_env::{Clock, SystemClock};
use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;

use super::{GroupTool, print_error};
use crate::failure::{Blame, Failure, Outcome};
use crate::moment;
use crate::options::{Format, Grammar, Parsed};
use crate::output::Output;
use crate::table::{Table, cells};
use crate::text_file;
use crate::topic_arg::TopicArg;
use options::scenarios;

/// New offsets of a group.
pub(crate) type Plan = BTreeMap<TopicPartition, i64>;
/// New offsets by group.
type Plans = BTreeMap<String, Plan>;

/// How to compute the new offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Scenario {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    ShiftBy(i64),
    /// The offset at this time, in milliseconds since 1970.
    Since(i64),
    File(Plans),
}

/// The validated options.
struct ResetOptions {
    tool: &'static GroupTool,
    scenario: Scenario,
    topics: Vec<TopicArg>,
    all_topics: bool,
    executes: bool,
    format: Format,
}

/// Computes the new offsets of each group, commits them with `--execute`, and prints them.
pub(crate) async fn run(
    parsed: &Parsed,
    admin: &Admin,
    output: &mut Output,
    groups: &[String],
    topics: Vec<TopicArg>,
    tool: &'static GroupTool,
) -> Outcome {
    let options = checked(parsed, groups, topics, tool, output)?;
    let mut plans = Plans::new();
    let mut blame = None;
    for group in groups {
        let plan = match refusal(admin, group).await? {
            Some(why) => Err(why),
            None => plan(admin, output, group, &options).await?,
        };
        match plan {
            Ok(plan) => {
                if options.executes && !plan.is_empty() {
                    admin.alter_group_offsets(group, &commits(&plan)).await?;
                }
                plans.insert(group.clone(), plan);
            }
            Err(why) => {
                blame = Some(Blame::Refused);
                print_error(output, &why)?;
            }
        }
    }
    if parsed.has("export") {
        writeln!(output, "{}", csv::render(&plans, csv::Shape::for_groups(groups.len())))?;
    } else {
        output.write_all(table(&plans).show(Format::of(parsed)?).as_bytes())?;
    }
    output.flush()?;
    blame.map_or(Ok(()), |blame| Err(Failure::Reported(blame)))
}

/// The scenario of the options, if they have one.
pub(crate) fn chosen(
    parsed: &Parsed,
    group: &str,
    tool: &'static GroupTool,
    output: &mut Output,
) -> Outcome<Option<Scenario>> {
    if !scenarios().any(|option| parsed.has(option)) {
        return Ok(None);
    }
    let chosen = scenario(parsed, &[group.to_owned()], tool)?;
    chosen.map(Some).map_err(|why| failed(output, &why, Blame::Usage, tool))
}

/// The new offsets of a group in whole topics.
pub(crate) async fn plan_topics(
    admin: &Admin,
    output: &mut Output,
    group: &str,
    topics: Vec<TopicArg>,
    scenario: Scenario,
    tool: &'static GroupTool,
) -> Outcome<Plan> {
    let options = ResetOptions {
        tool,
        scenario,
        topics,
        all_topics: false,
        executes: false,
        format: Format::Text,
    };
    let planned = plan(admin, output, group, &options).await?;
    planned.map_err(|why| failed(output, &why, Blame::Refused, tool))
}

fn checked(
    parsed: &Parsed,
    groups: &[String],
    topics: Vec<TopicArg>,
    tool: &'static GroupTool,
    output: &mut Output,
) -> Outcome<ResetOptions> {
    let all_topics = parsed.has("all-topics");
    if !all_topics && topics.is_empty() && !parsed.has("from-file") {
        return Err(tool
            .grammar
            .usage("One of the reset scopes should be defined: --all-topics, --topic."));
    }
    let scenario = match scenario(parsed, groups, tool)? {
        Ok(scenario) => scenario,
        Err(why) => return Err(failed(output, &why, Blame::Usage, tool)),
    };
    Ok(ResetOptions {
        tool,
        scenario,
        topics,
        all_topics,
        executes: parsed.has("execute"),
        format: Format::of(parsed)?,
    })
}

/// The scenario of the options. The inner error is an invalid value.
fn scenario(
    parsed: &Parsed,
    groups: &[String],
    tool: &GroupTool,
) -> Outcome<Result<Scenario, String>> {
    if let Some(offset) = parsed.number("to-offset")? {
        return Ok(Ok(Scenario::Offset(offset)));
    }
    if let Some(by) = parsed.number("shift-by")? {
        return Ok(Ok(Scenario::ShiftBy(by)));
    }
    if let Some(text) = parsed.value("to-datetime")? {
        return Ok(moment::datetime_ms(text).map(Scenario::Since));
    }
    if let Some(text) = parsed.value("by-duration")? {
        let now = SystemClock::new().wall_ms();
        let ms = kalda_model::iso_duration_ms(text);
        let ms = ms.ok_or_else(|| "Text cannot be parsed to a Duration".to_owned());
        return Ok(ms.map(|ms| Scenario::Since((now - ms).0)));
    }
    if let Some(path) = parsed.value("from-file")? {
        let text = text_file::read(path)?;
        return Ok(csv::parse(&text, groups).map(Scenario::File));
    }
    for (option, scenario) in [
        ("to-earliest", Scenario::Earliest),
        ("to-latest", Scenario::Latest),
        ("to-current", Scenario::Current),
    ] {
        if parsed.has(option) {
            return Ok(Ok(scenario));
        }
    }
    let all: Vec<String> = scenarios().map(|option| format!("[{option}]")).collect();
    Err(tool.grammar.usage(format!(
        "Option '[reset-offsets]' requires one of the following scenarios: [{}]",
        all.join(", ")
    )))
}

/// Prints an error of the command.
fn failed(output: &mut Output, why: &str, blame: Blame, tool: &GroupTool) -> Failure {
    let message = format!("Executing {} group command failed due to {why}", tool.kind);
    match print_error(output, &message) {
        Ok(()) => Failure::Reported(blame),
        Err(failure) => failure,
    }
}

/// Why a group cannot be reset, if it has members.
async fn refusal(admin: &Admin, group: &str) -> Outcome<Option<String>> {
    let state = match admin.describe_group(group).await {
        Ok(described) => described.state,
        // Offsets can be committed for a group that does not exist yet.
        Err(Error::Api { code: ErrorCode::GroupIdNotFound, .. }) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let is_inactive = matches!(state.as_str(), "Empty" | "Dead");
    Ok((!is_inactive).then(|| {
        format!(
            "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
        )
    }))
}

/// The new offsets of a group. The inner error concerns only this group.
async fn plan(
    admin: &Admin,
    output: &mut Output,
    group: &str,
    options: &ResetOptions,
) -> Outcome<Result<Plan, String>> {
    if let Scenario::File(plans) = &options.scenario {
        let Some(wanted) = plans.get(group) else {
            return Ok(Err(format!("No reset plan for group {group} found.")));
        };
        let named: Vec<_> = wanted.keys().cloned().collect();
        check_exist(admin, output, &named, options.tool).await?;
        return Ok(Ok(clamp(admin, wanted).await?));
    }
    let committed = admin.list_group_offsets(group).await?;
    let partitions = if options.all_topics {
        committed.keys().cloned().collect()
    } else {
        scope(admin, output, &options.topics, options.tool).await?
    };
    check_exist(admin, output, &partitions, options.tool).await?;
    let plan = match &options.scenario {
        Scenario::Earliest => offsets(admin, &partitions, OffsetSpec::Earliest).await?,
        Scenario::Latest => offsets(admin, &partitions, OffsetSpec::Latest).await?,
        Scenario::Offset(offset) => {
            let wanted =
                partitions.into_iter().map(|partition| (partition, *offset)).collect_tree();
            clamp(admin, &wanted).await?
        }
        Scenario::ShiftBy(by) => {
            clamp(admin, &shift(&partitions, &committed, *by, options.tool.grammar)?).await?
        }
        // Kafka's warning about a time after the last record would spoil JSON.
        Scenario::Since(timestamp) if options.format != Format::Text => {
            since(admin, &mut std::io::sink(), &partitions, *timestamp).await?
        }
        Scenario::Since(timestamp) => since(admin, output, &partitions, *timestamp).await?,
        Scenario::Current => {
            let (known, new): (Vec<_>, Vec<_>) =
                partitions.into_iter().partition(|at| committed.contains_key(at));
            let mut plan = offsets(admin, &new, OffsetSpec::Latest).await?;
            plan.extend(known.into_iter().map(|at| (at.clone(), committed[&at].offset)));
            plan
        }
        Scenario::File(_) => Plan::new(),
    };
    Ok(Ok(plan))
}

/// The partitions that `--topic` selects.
async fn scope(
    admin: &Admin,
    output: &mut Output,
    topics: &[TopicArg],
    tool: &GroupTool,
) -> Outcome<Vec<TopicPartition>> {
    let mut all = Vec::new();
    for topic in topics {
        let name = topic.name.as_str();
        let indexes = match &topic.partitions {
            Some(partitions) => partitions.clone(),
            None => {
                let by_name = TopicRef::Name(name.to_owned());
                match admin.describe_topic(&by_name, i32::from(i16::MAX)).await {
                    Ok(found) => found.partitions.iter().map(|at| at.index).collect(),
                    Err(Error::InvalidArgument(_)) => {
                        let why = ErrorCode::UnknownTopicOrPartition.message();
                        return Err(failed(output, why, Blame::Refused, tool));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        };
        all.extend(indexes.into_iter().map(|index| TopicPartition::new(name, index)));
    }
    Ok(all)
}

async fn check_exist(
    admin: &Admin,
    output: &mut Output,
    partitions: &[TopicPartition],
    tool: &GroupTool,
) -> Outcome {
    let leaders = admin.partition_leaders(partitions).await?;
    let named = |picked: &dyn Fn(&TopicPartition) -> bool| {
        let names: Vec<String> =
            partitions.iter().filter(|at| picked(at)).map(ToString::to_string).collect();
        names.join(",")
    };
    let absent = named(&|at| !leaders.contains_key(at));
    if !absent.is_empty() {
        let why = format!("The partitions \"{absent}\" do not exist");
        return Err(failed(output, &why, Blame::Refused, tool));
    }
    let leaderless = named(&|at| !leaders[at]);
    if leaderless.is_empty() {
        return Ok(());
    }
    let why = format!("The partitions \"{leaderless}\" have no leader");
    Err(failed(output, &why, Blame::Refused, tool))
}

async fn list(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Outcome<BTreeMap<TopicPartition, Option<i64>>> {
    let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect_tree();
    let mut all = BTreeMap::new();
    for (partition, listed) in admin.list_offsets(&wanted).await? {
        all.insert(partition, listed?.offset.map(|offset| offset.0));
    }
    Ok(all)
}

async fn offsets(admin: &Admin, partitions: &[TopicPartition], spec: OffsetSpec) -> Outcome<Plan> {
    let listed = list(admin, partitions, spec).await?;
    Ok(listed
        .into_iter()
        .filter_map(|(partition, offset)| Some((partition, offset?)))
        .collect_tree())
}

/// The first offsets at or after a timestamp, or the end offsets if there are none.
async fn since(
    admin: &Admin,
    output: &mut impl std::io::Write,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> Outcome<Plan> {
    let listed = list(admin, partitions, OffsetSpec::Timestamp(timestamp)).await?;
    let mut plan = Plan::new();
    let mut without = Vec::new();
    for (partition, offset) in listed {
        match offset {
            Some(offset) => drop(plan.insert(partition, offset)),
            None => {
                let (index, topic) = (partition.partition, &partition.topic);
                writeln!(
                    output,
                    "\nWarn: Partition {index} from topic {topic} is empty. Falling back to latest known offset."
                )?;
                without.push(partition);
            }
        }
    }
    plan.extend(offsets(admin, &without, OffsetSpec::Latest).await?);
    Ok(plan)
}

fn shift(
    partitions: &[TopicPartition],
    committed: &CommittedOffsets,
    by: i64,
    grammar: &Grammar,
) -> Outcome<Plan> {
    let shifted = partitions.iter().map(|partition| {
        let at = committed.get(partition).ok_or_else(|| {
            grammar.usage(format!(
                "Cannot shift offset for partition {partition} since there is no current committed offset"
            ))
        })?;
        Ok((partition.clone(), at.offset.saturating_add(by)))
    });
    shifted.collect()
}

/// Limits offsets to the range of their partitions.
async fn clamp(admin: &Admin, wanted: &Plan) -> Outcome<Plan> {
    let partitions: Vec<TopicPartition> = wanted.keys().cloned().collect();
    let starts = offsets(admin, &partitions, OffsetSpec::Earliest).await?;
    let ends = offsets(admin, &partitions, OffsetSpec::Latest).await?;
    Ok(within(wanted, &starts, &ends))
}

fn within(wanted: &Plan, starts: &Plan, ends: &Plan) -> Plan {
    let clamped = wanted.iter().map(|(partition, &offset)| {
        let (start, end) = (starts.get(partition), ends.get(partition));
        let to = match (start, end) {
            (_, Some(&end)) if offset > end => {
                tracing::warn!("New offset ({offset}) is higher than latest offset for topic partition {partition}. Value will be set to {end}.");
                end
            }
            (Some(&start), _) if offset < start => {
                tracing::warn!("New offset ({offset}) is lower than earliest offset for topic partition {partition}. Value will be set to {start}.");
                start
            }
            _ => offset,
        };
        (partition.clone(), to)
    });
    clamped.collect_tree()
}

pub(crate) fn commits(plan: &Plan) -> CommittedOffsets {
    plan.iter().map(|(at, offset)| (at.clone(), CommittedOffset::at(*offset))).collect_tree()
}

pub(crate) fn table(plans: &Plans) -> Table {
    let rows = plans.iter().flat_map(|(group, plan)| {
        plan.iter().map(move |(at, offset)| cells![group, &*at.topic, at.partition, offset])
    });
    Table::new(&["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], rows, &[15, 15, 10, 0], &[])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::consumer_groups::options::GRAMMAR;

    fn plan(offsets: &[(&str, i32, i64)]) -> Plan {
        offsets.iter().map(|(t, p, offset)| (TopicPartition::new(*t, *p), *offset)).collect()
    }

    #[test]
    fn offsets_stay_within_their_partitions() {
        let wanted = plan(&[("t", 0, 99), ("t", 1, -5), ("t", 2, 7)]);
        let starts = plan(&[("t", 0, 0), ("t", 1, 3), ("t", 2, 3)]);
        let ends = plan(&[("t", 0, 9), ("t", 1, 9), ("t", 2, 9)]);
        let expected = plan(&[("t", 0, 9), ("t", 1, 3), ("t", 2, 7)]);
        assert_eq!(within(&wanted, &starts, &ends), expected);
    }

    #[test]
    fn a_shift_needs_a_committed_offset() {
        let committed = commits(&plan(&[("t", 0, 5)]));
        let at = |partition| vec![TopicPartition::new("t", partition)];
        assert_eq!(shift(&at(0), &committed, -2, &GRAMMAR).unwrap(), plan(&[("t", 0, 3)]));
        let Err(Failure::Usage { message, .. }) = shift(&at(1), &committed, 1, &GRAMMAR) else {
            panic!("nothing is committed for t-1")
        };
        assert_eq!(
            message,
            "Cannot shift offset for partition t-1 since there is no current committed offset"
        );
    }

    #[test]
    fn the_table_matches_kafka() {
        let plans = [("g1".to_owned(), plan(&[("foo", 0, 0), ("foo", 1, 9)]))].into();
        assert_eq!(
            table(&plans).to_string(),
            "
GROUP           TOPIC           PARTITION  NEW-OFFSET
g1              foo             0          0
g1              foo             1          9
"
        );
    }
}
