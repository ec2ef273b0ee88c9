//! `partition move` and `partition cancel`: Kafka's `reassign-partitions` without its files.

use std::collections::BTreeSet;

use kalda_client::admin::TopicDescription;
use kalda_client::{Admin, TopicPartition};
use kalda_model::{CollectTree as _, Tree as _};

use super::{SOME, check_right, chosen};
use crate::commands::args::{dry_run, flag, number, operand, option};
use crate::commands::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::kafka::reassign_partitions::file::{ANY, Assignment, ReassignmentFile, Replica};
use crate::kafka::reassign_partitions::throttle::{self, Moves, Rates};
use crate::kafka::reassign_partitions::{
    self as of_kafka, Replicas, directories, generate, joined, waiting,
};
use crate::output::{complain, print_line};
use crate::table::{cells, render, texts};

pub(super) fn move_command() -> Command {
    Command::of_cluster("move", "Moves partitions to other brokers or log directories, and waits for the end.", run)
        .notes(SOME)
        .notes("After an interrupt, the move goes on. Repeat the command to wait for it, and to remove its throttle.")
        .needs("Alter on the cluster, and for a throttle AlterConfigs on the cluster and the topic")
        .example("partition move orders:0 --to 2,3,1 --throttle 50MB")
        .args([
            operand("TOPIC"),
            option("to", "ID[:DIRECTORY],...", "Exactly these replicas, the preferred leader first."),
            option("across", "ID,...", "Spread the partitions over these brokers and their racks."),
            number("replicas", "COUNT", "With --across: the number of replicas. (default: as many as now)").short('r').conflicts_with("to"),
            option("throttle", "BYTES", "The most that a broker copies in a second, such as 50MB."),
            flag("no-wait", "Only start the move.").conflicts_with("throttle"),
            dry_run(),
        ])
        .one_of(&["to", "across"])
}

pub(super) fn cancel_command() -> Command {
    Command::of_cluster(
        "cancel",
        "Cancels the moves of partitions, and removes their throttle unless other partitions are moving.",
        cancel,
    )
    .notes(SOME)
    .needs("Alter and AlterConfigs on the cluster, and AlterConfigs on the topic")
    .example("partition cancel orders")
    .args([operand("TOPIC"), dry_run()])
}

fn run(request: &Request) -> Outcome {
    let rate = request.parsed.value("throttle")?.map(|text| {
        let rate =
            kalda_operations::units::plain("bytes", text).parse().ok().filter(|it: &i64| *it > 0);
        rate.ok_or_else(|| Failure::usage("--throttle takes the bytes of a second, such as 50MB."))
    });
    let rate = rate.transpose()?;
    request.connected(async |client| {
        let admin = client.admin();
        check_right(request, &admin).await?;
        let current = replicas(&chosen(&admin, request.name()).await?);
        let moving = admin.reassignments().await?;
        let mut settled = current.clone();
        for (at, replicas) in &mut settled {
            replicas.retain(|id| moving.get(at).is_none_or(|it| !it.removing.contains(id)));
        }
        let plan = plan(request, &admin, settled).await?;
        let rows = plan.replicas().map(|(at, new)| cells![at.to_string(), current[&at], new]);
        print_line(render(&["PARTITION", "FROM", "TO"], &texts(&Vec::from_iter(rows))).trim_end())?;
        if request.is_dry_run() {
            return Ok(print_line("Nothing has changed.")?);
        }
        let between_dirs = rate.filter(|_| !plan.directories().is_empty());
        let rates = Rates { between_brokers: rate, between_dirs };
        throttle::set(&admin, rates, &Moves { moving: &moving, plan: &plan, current: &current })
            .await?;
        of_kafka::start(&admin, &request.parsed, &plan).await?;
        if request.parsed.has("no-wait") {
            return Ok(());
        }
        waiting::until_moved(&admin, &plan).await?;
        // An interrupted command may have left its throttle.
        if rate.is_some() || throttle::is_set(&admin, &plan).await {
            end_throttle(&admin, &plan).await?;
        }
        confirm_end(&admin, &plan).await
    })
}

async fn end_throttle(admin: &Admin, plan: &ReassignmentFile) -> Outcome {
    // The moves of other partitions use the same throttles of the brokers.
    if admin.reassignments().await?.is_empty() {
        return throttle::clear(admin, plan).await;
    }
    complain!(
        "The throttle stays, because other partitions are moving. Repeat this command afterwards."
    );
    Ok(())
}

/// A move also ends if somebody cancels it.
async fn confirm_end(admin: &Admin, plan: &ReassignmentFile) -> Outcome {
    let (_, now) = of_kafka::settled(admin, plan).await?;
    if let Some((at, _)) = plan.replicas().find(|(at, wanted)| now.get(at) != Some(wanted)) {
        return Err(Failure::Message(format!("The move of {at} was cancelled or replaced.")));
    }
    let places = directories::current(admin, &now).await?;
    match plan.directories().into_iter().find(|(replica, dir)| places.get(replica) != Some(dir)) {
        Some((replica, dir)) => {
            Err(Failure::Message(format!("The replica {replica} is not in {dir}.")))
        }
        None => Ok(print_line("The move is complete.")?),
    }
}

fn replicas(topic: &TopicDescription) -> Replicas {
    let at = |index| TopicPartition::new(topic.name.as_str(), index);
    topic.partitions.iter().map(|it| (at(it.index), it.replicas.clone())).collect_tree()
}

async fn plan(
    request: &Request,
    admin: &Admin,
    mut current: Replicas,
) -> Outcome<ReassignmentFile> {
    let (parsed, nodes) = (&request.parsed, admin.nodes().await?);
    let (mut ids, mut directories) = (Vec::new(), Vec::new());
    for word in parsed.value("to")?.or(parsed.value("across")?).unwrap_or_default().split(',') {
        let (id, directory) =
            word.split_once(':').filter(|_| parsed.has("to")).unwrap_or((word, ANY));
        let id = id.parse().ok().filter(|id| nodes.iter().any(|it| it.id.0 == *id));
        let unknown = || {
            Failure::Message(format!(
                "{word} is no broker that runs. `kalda broker list` shows them."
            ))
        };
        ids.push(id.ok_or_else(unknown)?);
        directories.push(directory.to_owned());
    }
    if parsed.has("to") {
        current.values_mut().for_each(|replicas| replicas.clone_from(&ids));
    } else {
        let wanted = BTreeSet::of(ids);
        let factor =
            parsed.number("replicas")?.or(current.values().map(Vec::len).max()).unwrap_or(0);
        if !(1..=wanted.len()).contains(&factor) {
            return Err(Failure::usage(format!(
                "{factor} replicas do not fit on the brokers {}.",
                joined(wanted, ",")
            )));
        }
        current.values_mut().for_each(|replicas| replicas.resize(factor, 0));
        // Small topics must not all choose the same broker.
        let turn = request.name().bytes().map(usize::from).sum();
        current = generate::spread(&current, &nodes, &wanted, turn).map_err(Failure::Message)?;
        directories.truncate(factor);
    }
    let assignment = |(partition, replicas)| Assignment {
        partition,
        replicas,
        directories: directories.clone(),
    };
    let plan = ReassignmentFile { assignments: current.into_iter().map(assignment).collect() };
    plan.check().map_err(Failure::usage)?;
    Ok(plan)
}

fn cancel(request: &Request) -> Outcome {
    request.connected(async |client| {
        let admin = client.admin();
        check_right(request, &admin).await?;
        let current = replicas(&chosen(&admin, request.name()).await?);
        if request.is_dry_run() {
            let moving =
                admin.reassignments().await?.into_keys().filter(|at| current.contains_key(at));
            let moving = Vec::from_iter(moving);
            return Ok(print_line(&format!(
                "Would cancel {} move(s) between brokers: {}",
                moving.len(),
                joined(moving, ",")
            ))?);
        }
        let places = directories::current(&admin, &current).await?;
        let assignment = |(partition, replicas): (TopicPartition, Vec<i32>)| {
            let place = |&broker| places.get(&Replica { broker, partition: partition.clone() });
            let directories =
                replicas.iter().map(|id| place(id).map_or(ANY, |it| it).to_owned()).collect();
            Assignment { partition, replicas, directories }
        };
        let plan = ReassignmentFile { assignments: current.into_iter().map(assignment).collect() };
        of_kafka::stop(&admin, &request.parsed, &plan).await?;
        end_throttle(&admin, &plan).await
    })
}
