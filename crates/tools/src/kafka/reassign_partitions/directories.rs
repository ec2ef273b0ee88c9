//! Moves replicas between the log directories of a broker: starts and cancels moves, and shows
//! their state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::Admin;
use kalda_inspect::polling::Polling;
use kalda_model::{BrokerId, CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;

use super::file::{Directories, Replica};
use super::{Replicas, error, joined, s};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::output::print_line;

/// The default of `--timeout`: how long to wait until all moves have started.
const TIMEOUT_MS: u64 = 10_000;

/// The state of a move.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum State {
    /// The broker does not have the replica.
    Missing { target: String },
    /// The replica is in the target directory.
    Completed,
    /// The replica is in another directory and does not move.
    Idle { current: String, target: String },
    /// The replica is moving to the directory `future`.
    Active { current: String, future: String, target: String },
}

impl State {
    /// Whether the replica is not moving.
    pub(super) fn is_done(&self) -> bool {
        !matches!(self, Self::Active { .. })
    }
}

type States = BTreeMap<Replica, State>;

/// The states of these moves.
pub(super) async fn states(admin: &Admin, targets: BTreeMap<Replica, String>) -> Outcome<States> {
    let brokers: BTreeSet<i32> = targets.keys().map(|replica| replica.broker).collect_tree();
    let brokers: Vec<BrokerId> = brokers.into_iter().map(BrokerId).collect();
    if !brokers.is_empty() {
        // The client must know the addresses of the brokers.
        admin.nodes().await?;
    }
    let described = admin.describe_log_dirs(&brokers).await?;
    let mut states = States::new();
    for (replica, target) in targets {
        let (mut current, mut future) = (None, None);
        for dir in described.get(&BrokerId(replica.broker)).into_iter().flatten() {
            for found in dir.replicas.iter().filter(|it| it.partition == replica.partition) {
                let side = if found.is_future { &mut future } else { &mut current };
                *side = Some(dir.path.clone());
            }
        }
        let state = match (current, future) {
            (None, _) => State::Missing { target },
            (Some(current), Some(future)) => State::Active { current, future, target },
            (Some(current), None) if current == target => State::Completed,
            (Some(current), None) => State::Idle { current, target },
        };
        states.insert(replica, state);
    }
    Ok(states)
}

/// The directories in which these replicas are now. Those of brokers that are down are unknown.
pub(crate) async fn current(admin: &Admin, replicas: &Replicas) -> Outcome<Directories> {
    let alive = admin.nodes().await?.into_iter().map(|node| node.id);
    let wanted: Vec<BrokerId> =
        alive.filter(|id| replicas.values().flatten().any(|broker| *broker == id.0)).collect();
    let mut current = Directories::new();
    for (BrokerId(broker), dirs) in admin.describe_log_dirs(&wanted).await? {
        for dir in dirs {
            let settled = dir.replicas.into_iter().filter(|replica| !replica.is_future);
            current.extend(settled.map(|replica| {
                (Replica { broker, partition: replica.partition }, dir.path.clone())
            }));
        }
    }
    Ok(current)
}

/// The output in Kafka's format.
pub(super) fn lines(states: &States) -> String {
    let line = |(replica, state): (&Replica, &State)| {
        let Replica { broker, partition } = replica;
        match state {
            State::Missing { .. } => format!(
                "Partition {partition} cannot be found in any live log directory on broker {broker}."
            ),
            State::Completed => {
                format!("Reassignment of replica {replica} completed successfully.")
            }
            State::Idle { current, target } => format!(
                "Partition {partition} on broker {broker} is not being moved from log dir {current} to {target}."
            ),
            State::Active { future, target, .. } if future == target => {
                format!("Reassignment of replica {replica} is still in progress.")
            }
            State::Active { future, target, .. } => format!(
                "Partition {partition} on broker {broker} is being moved to log dir {future} instead of {target}."
            ),
        }
    };
    joined(states.iter().map(line), "\n")
}

/// Starts moves. If a replica does not exist yet on its broker, retries until it does or the
/// timeout expires.
pub(super) async fn start_moves(
    admin: &Admin,
    parsed: &Parsed,
    mut pending: BTreeMap<Replica, String>,
) -> Outcome {
    let timeout = parsed.number::<u64>("timeout")?.unwrap_or(TIMEOUT_MS);
    let wait = Polling::start();
    while !pending.is_empty() {
        for replica in accepted(admin, &pending).await? {
            let dir = pending.remove(&replica).unwrap_or_default();
            let Replica { broker, partition } = &replica;
            print_line(&format!(
                "Successfully started moving log directory to {dir} for replica {partition} with broker {broker} "
            ))?;
        }
        if pending.is_empty() {
            break;
        }
        if wait.waited() >= Duration::from_millis(timeout) {
            return Err(Failure::Message(format!(
                "Timed out before log directory move{} could be started for: {}",
                s(pending.len()),
                joined(pending.keys(), ",")
            )));
        }
        wait.pause().await;
    }
    Ok(())
}

/// Sends the moves to their brokers. Returns those that started.
async fn accepted(admin: &Admin, pending: &BTreeMap<Replica, String>) -> Outcome<Vec<Replica>> {
    let mut by_broker: BTreeMap<i32, BTreeMap<TopicPartition, String>> = BTreeMap::new();
    for (replica, dir) in pending {
        let moves = by_broker.entry(replica.broker).or_default();
        moves.insert(replica.partition.clone(), dir.clone());
    }
    let mut accepted = Vec::new();
    for (broker, moves) in by_broker {
        let outcomes = admin.alter_replica_log_dirs(BrokerId(broker), &moves).await?;
        for (partition, outcome) in outcomes {
            let replica = Replica { broker, partition };
            match outcome {
                Ok(()) => accepted.push(replica),
                Err(why) if why.code() == Some(ErrorCode::ReplicaNotAvailable) => {}
                Err(why) => {
                    return Err(error(format!("Failed to alter dir for {replica}: {why}")));
                }
            }
        }
    }
    Ok(accepted)
}

/// Cancels moves by moving the replicas back to their current directories.
pub(super) async fn stop_moves(
    admin: &Admin,
    parsed: &Parsed,
    targets: BTreeMap<Replica, String>,
) -> Outcome {
    let states = states(admin, targets).await?;
    let back = states.into_iter().filter_map(|(replica, state)| match state {
        State::Active { current, .. } => Some((replica, current)),
        _ => None,
    });
    let back: BTreeMap<Replica, String> = back.collect_tree();
    if back.is_empty() {
        return Ok(print_line("None of the specified partition moves are active.")?);
    }
    start_moves(admin, parsed, back).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_matches_kafka() {
        let replica = |index| Replica { broker: 2, partition: TopicPartition::new("foo", index) };
        let (a, b, c) = ("/a".to_owned(), "/b".to_owned(), "/c".to_owned());
        let active = |future: &String| State::Active {
            current: a.clone(),
            future: future.clone(),
            target: b.clone(),
        };
        let states = States::from([
            (replica(0), State::Completed),
            (replica(1), active(&b)),
            (replica(2), active(&c)),
            (replica(3), State::Idle { current: a.clone(), target: b.clone() }),
            (replica(4), State::Missing { target: b.clone() }),
        ]);
        assert_eq!(
            lines(&states),
            "Reassignment of replica foo-0-2 completed successfully.
Reassignment of replica foo-1-2 is still in progress.
Partition foo-2 on broker 2 is being moved to log dir /c instead of /b.
Partition foo-3 on broker 2 is not being moved from log dir /a to /b.
Partition foo-4 cannot be found in any live log directory on broker 2."
        );
        assert!(states.values().filter(|state| !state.is_done()).count() == 2);
    }
}
