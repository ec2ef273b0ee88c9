//! `reassign-partitions`: moves partitions between brokers and between the log directories of a
//! broker, as `kafka-reassign-partitions` does.

pub(crate) mod directories;
pub(crate) mod file;
pub(crate) mod generate;
mod options;
pub(crate) mod throttle;
pub(crate) mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::{FactorChange, Reassignment, TopicRef};
use kalda_client::{Admin, Error};
use kalda_inspect::polling::Polling;
use kalda_model::{CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;
use serde_json::json;

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{CommandLine, Format, Parsed};
use crate::output::print_line;
use crate::text_file;
use file::{Assignment, ReassignmentFile};
use options::GRAMMAR;

/// The replicas of each partition.
pub(crate) type Replicas = BTreeMap<TopicPartition, Vec<i32>>;

/// The largest number of partitions in one response.
const PARTITIONS_PER_RESPONSE: i32 = 2000;

/// How long a broker may take to learn of a completed move.
const VERIFY_WAIT: Duration = Duration::from_secs(1);

/// Runs the tool. As in Kafka, errors of the command go to the standard output.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    let action = options::check(&parsed)?;
    let admin = admin_client(&parsed, "reassign-partitions-tool")?.admin();
    let outcome = block_on(async {
        match action {
            "verify" => verify(&admin, &parsed).await,
            "generate" => generate::run(&admin, &parsed).await,
            "execute" => execute(&admin, &parsed).await,
            "cancel" => cancel(&admin, &parsed, read_plan(&parsed)?).await,
            _ => list(&admin, &parsed).await,
        }
    });
    match outcome {
        Err(Failure::Client(error)) => {
            print_line(&format!("Error: {}: {error}", error.exception_name()))?;
            Err(Failure::Reported(Blame::of(&error)))
        }
        Err(Failure::Message(message)) => {
            print_line(&message)?;
            Err(Failure::Reported(Blame::Refused))
        }
        outcome => outcome,
    }
}

/// An error in the format that Kafka uses for unexpected errors.
fn error(message: impl std::fmt::Display) -> Failure {
    Failure::Message(format!("Error: {message}"))
}

fn read_file(parsed: &Parsed, option: &str) -> Outcome<String> {
    let path = parsed.value(option)?.unwrap_or_default();
    text_file::read(path).map_err(|failure| match failure {
        Failure::Message(why) => error(why),
        other => other,
    })
}

fn read_plan(parsed: &Parsed) -> Outcome<ReassignmentFile> {
    ReassignmentFile::parse(&read_file(parsed, "reassignment-json-file")?).map_err(error)
}

pub(crate) fn joined<T: ToString>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(separator)
}

/// The plural ending.
fn s(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

async fn list(admin: &Admin, parsed: &Parsed) -> Outcome {
    let moving = admin.reassignments().await?;
    if let Format::Data(encoding) = Format::of(parsed)? {
        let all = moving.iter().map(|(partition, it)| {
            json!({
                "topic": &*partition.topic,
                "partition": partition.partition,
                "replicas": it.replicas,
                "adding": it.adding,
                "removing": it.removing,
            })
        });
        return encoding.print(&all.collect());
    }
    Ok(print_line(&listing(&moving))?)
}

fn listing(moving: &BTreeMap<TopicPartition, Reassignment>) -> String {
    if moving.is_empty() {
        return "No partition reassignments found.".to_owned();
    }
    let mut text = "Current partition reassignments:".to_owned();
    for (partition, it) in moving {
        text.push_str(&format!("\n{partition}: replicas: {}.", joined(&it.replicas, ",")));
        for (what, brokers) in [("adding", &it.adding), ("removing", &it.removing)] {
            if !brokers.is_empty() {
                text.push_str(&format!(" {what}: {}.", joined(brokers, ",")));
            }
        }
    }
    text
}

/// The replicas of all partitions of these topics.
pub(crate) async fn replicas_of(admin: &Admin, topics: &BTreeSet<String>) -> Outcome<Replicas> {
    let mut replicas = Replicas::new();
    for topic in topics {
        let name = TopicRef::Name(topic.clone());
        let described = admin.describe_topic(&name, PARTITIONS_PER_RESPONSE).await;
        let described = described.map_err(|why| match why {
            Error::InvalidArgument(_) => {
                let class = Error::from(ErrorCode::UnknownTopicOrPartition).exception_name();
                error(format!("{class}: Topic {topic} not found."))
            }
            why => why.into(),
        })?;
        for partition in described.partitions {
            let name = TopicPartition::new(topic.as_str(), partition.index);
            replicas.insert(name, partition.replicas);
        }
    }
    Ok(replicas)
}

async fn execute(admin: &Admin, parsed: &Parsed) -> Outcome {
    let plan = read_plan(parsed)?;
    plan.check().map_err(error)?;
    let moving = admin.reassignments().await?;
    if !parsed.has("additional") && !moving.is_empty() {
        return Err(Failure::Message(
            "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the current reassignment."
                .to_owned(),
        ));
    }
    check_brokers(admin, &plan).await?;
    let current = current_of(admin, &plan).await?;
    print_line(&format!(
        "Current partition replica assignment\n\n{}\n\nSave this to use as the --reassignment-json-file option during rollback",
        file::to_json(&current, &directories::current(admin, &current).await?)
    ))?;
    let rate = |option| Ok::<_, Failure>(parsed.number::<i64>(option)?.filter(|rate| *rate >= 0));
    let rates = throttle::Rates {
        between_brokers: rate("throttle")?,
        between_dirs: rate("replica-alter-log-dirs-throttle")?,
    };
    if rates.between_brokers.or(rates.between_dirs).is_some() {
        print_line(
            "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.",
        )?;
    }
    throttle::set(
        admin,
        rates,
        &throttle::Moves { moving: &moving, plan: &plan, current: &current },
    )
    .await?;
    start(admin, parsed, &plan).await?;
    if parsed.has("wait") { verify(admin, parsed).await } else { Ok(()) }
}

/// Starts the moves between brokers, and then those between log directories.
pub(crate) async fn start(admin: &Admin, parsed: &Parsed, plan: &ReassignmentFile) -> Outcome {
    let factor = match parsed.has("disallow-replication-factor-change") {
        true => FactorChange::Forbidden,
        false => FactorChange::Allowed,
    };
    let targets: BTreeMap<TopicPartition, Option<Vec<i32>>> =
        plan.replicas().map(|(partition, replicas)| (partition, Some(replicas))).collect_tree();
    let outcomes = admin.alter_reassignments(&targets, factor).await?;
    let failed = failures(&outcomes);
    if !failed.is_empty() {
        return Err(Failure::Message(format!("Error reassigning partition(s):\n{failed}")));
    }
    print_line(&format!(
        "Successfully started partition reassignment{} for {}",
        s(targets.len()),
        joined(targets.keys(), ",")
    ))?;
    directories::start_moves(admin, parsed, plan.directories()).await
}

/// The failed partitions, one on each line.
fn failures(outcomes: &BTreeMap<TopicPartition, kalda_client::Result<()>>) -> String {
    let failed = outcomes.iter().filter_map(|(partition, outcome)| {
        outcome.as_ref().err().map(|why| format!("{partition}: {why}"))
    });
    joined(failed, "\n")
}

async fn check_brokers(admin: &Admin, plan: &ReassignmentFile) -> Outcome {
    let known: BTreeSet<i32> = admin.nodes().await?.iter().map(|node| node.id.0).collect_tree();
    let mut wanted = plan.assignments.iter().flat_map(|assignment| &assignment.replicas);
    match wanted.find(|broker| !known.contains(broker)) {
        Some(unknown) => Err(error(format!("Unknown broker id {unknown}"))),
        None => Ok(()),
    }
}

async fn current_of(admin: &Admin, plan: &ReassignmentFile) -> Outcome<Replicas> {
    let wanted: BTreeSet<TopicPartition> =
        plan.assignments.iter().map(|assignment| assignment.partition.clone()).collect_tree();
    let mut current = replicas_of(admin, &plan.topics()).await?;
    let missing: Vec<&TopicPartition> =
        wanted.iter().filter(|partition| !current.contains_key(partition)).collect();
    if !missing.is_empty() {
        return Err(error(format!("Unable to find partition: {}", joined(missing, ", "))));
    }
    current.retain(|partition, _| wanted.contains(partition));
    Ok(current)
}

/// The replicas of the plan's topics. Deleted topics are skipped.
async fn existing_replicas(admin: &Admin, plan: &ReassignmentFile) -> Outcome<Replicas> {
    let mut current = Replicas::new();
    for topic in plan.topics() {
        match replicas_of(admin, &BTreeSet::from([topic])).await {
            Err(Failure::Message(_)) => {}
            replicas => current.extend(replicas?),
        }
    }
    Ok(current)
}

/// The active moves, and the replicas of the plan's topics.
pub(crate) async fn settled(
    admin: &Admin,
    plan: &ReassignmentFile,
) -> Outcome<(BTreeMap<TopicPartition, Reassignment>, Replicas)> {
    let moving = admin.reassignments().await?;
    let mut current = existing_replicas(admin, plan).await?;
    // The controller may have completed a move that the queried broker does not know yet.
    let wait = Polling::start();
    while wait.waited() < VERIFY_WAIT {
        let is_as_planned = |Assignment { partition, replicas, .. }: &Assignment| {
            moving.contains_key(partition) || current.get(partition) == Some(replicas)
        };
        if plan.assignments.iter().all(is_as_planned) {
            break;
        }
        wait.pause().await;
        current = existing_replicas(admin, plan).await?;
    }
    Ok((moving, current))
}

async fn verify(admin: &Admin, parsed: &Parsed) -> Outcome {
    let plan = read_plan(parsed)?;
    if parsed.has("wait") {
        waiting::until_moved(admin, &plan).await?;
    }
    let (moving, current) = settled(admin, &plan).await?;
    print_line(&states(&plan.assignments, &moving, &current))?;
    let moves = directories::states(admin, plan.directories()).await?;
    print_line(&directories::lines(&moves))?;
    let is_done = moving.is_empty() && moves.values().all(directories::State::is_done);
    if is_done && !parsed.has("preserve-throttles") {
        throttle::clear(admin, &plan).await?;
    }
    Ok(())
}

fn states(
    targets: &[Assignment],
    moving: &BTreeMap<TopicPartition, Reassignment>,
    current: &Replicas,
) -> String {
    let mut lines = vec!["Status of partition reassignment:".to_owned()];
    let mut targets: Vec<&Assignment> = targets.iter().collect();
    targets.sort_by_key(|assignment| &assignment.partition);
    for Assignment { partition, replicas, .. } in targets {
        let replica_set = current.get(partition).map_or(&[][..], Vec::as_slice);
        lines.push(if moving.contains_key(partition) {
            format!("Reassignment of partition {partition} is still in progress.")
        } else if replica_set == replicas {
            format!("Reassignment of partition {partition} is completed.")
        } else {
            format!(
                "There is no active reassignment of partition {partition}, but replica set is {} rather than {}.",
                joined(replica_set, ","),
                joined(replicas, ",")
            )
        });
    }
    lines.join("\n")
}

async fn cancel(admin: &Admin, parsed: &Parsed, plan: ReassignmentFile) -> Outcome {
    stop(admin, parsed, &plan).await?;
    match parsed.has("preserve-throttles") || parsed.has("bootstrap-controller") {
        true => Ok(()),
        false => throttle::clear(admin, &plan).await,
    }
}

/// Cancels the moves of the plan, and leaves the throttles.
pub(crate) async fn stop(admin: &Admin, parsed: &Parsed, plan: &ReassignmentFile) -> Outcome {
    let moving = admin.reassignments().await?;
    let ended: BTreeMap<TopicPartition, Option<Vec<i32>>> = plan
        .replicas()
        .filter(|(partition, _)| moving.contains_key(partition))
        .map(|(partition, _)| (partition, None))
        .collect_tree();
    if ended.is_empty() {
        print_line("None of the specified partition reassignments are active.")?;
    } else {
        let outcomes = admin.alter_reassignments(&ended, FactorChange::Allowed).await?;
        let failed = failures(&outcomes);
        if !failed.is_empty() {
            let count = outcomes.values().filter(|outcome| outcome.is_err()).count();
            return Err(Failure::Message(format!(
                "Error cancelling partition reassignment{} for:\n{failed}",
                s(count)
            )));
        }
        print_line(&format!(
            "Successfully cancelled partition reassignment{} for: {}",
            s(ended.len()),
            joined(ended.keys(), ",")
        ))?;
    }
    // Controllers do not manage log directories and brokers' throttles.
    if parsed.has("bootstrap-controller") {
        return Ok(());
    }
    directories::stop_moves(admin, parsed, plan.directories()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn foo(index: i32) -> TopicPartition {
        TopicPartition::new("foo", index)
    }

    #[test]
    fn the_list_matches_kafka() {
        assert_eq!(listing(&BTreeMap::new()), "No partition reassignments found.");
        let adding = Reassignment { replicas: vec![1, 2, 3], adding: vec![3], removing: vec![1] };
        let fewer = Reassignment { replicas: vec![1, 2], adding: vec![], removing: vec![2] };
        assert_eq!(
            listing(&[(foo(0), adding), (foo(1), fewer)].into()),
            "Current partition reassignments:\nfoo-0: replicas: 1,2,3. adding: 3. removing: 1.\nfoo-1: replicas: 1,2. removing: 2."
        );
    }

    #[test]
    fn states_match_kafka() {
        let target = |index, replicas: &[i32]| Assignment {
            partition: foo(index),
            replicas: replicas.to_vec(),
            directories: Vec::new(),
        };
        let targets = [target(2, &[1, 2]), target(0, &[1, 2]), target(1, &[3, 4])];
        let moving = [(foo(0), Reassignment::default())].into();
        let current = [(foo(0), vec![1]), (foo(1), vec![1, 2]), (foo(2), vec![1, 2])].into();
        assert_eq!(
            states(&targets, &moving, &current),
            "Status of partition reassignment:
Reassignment of partition foo-0 is still in progress.
There is no active reassignment of partition foo-1, but replica set is 1,2 rather than 3,4.
Reassignment of partition foo-2 is completed."
        );
    }
}
