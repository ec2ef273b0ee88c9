//! `--wait`: waits until partitions are moved, and shows how much is copied.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_client::admin::Reassignment;
use kalda_inspect::polling::Polling;
use kalda_model::{BrokerId, TopicPartition};

use super::directories;
use super::file::ReassignmentFile;
use crate::failure::Outcome;
use crate::progress;

/// The size of each replica in bytes, by broker and partition.
type Sizes = BTreeMap<(i32, TopicPartition), u64>;

/// Waits until none of the planned replicas moves.
pub(crate) async fn until_moved(admin: &Admin, plan: &ReassignmentFile) -> Outcome {
    let (progress, wait) = (progress::bar("bytes"), Polling::start());
    loop {
        let mut moving = admin.reassignments().await?;
        moving.retain(|partition, _| plan.replicas().any(|(planned, _)| planned == *partition));
        let moves = directories::states(admin, plan.directories()).await?;
        if moving.is_empty() && moves.values().all(directories::State::is_done) {
            return Ok(());
        }
        let (copied, total) = copied(&moving, &sizes(admin, &moving).await?);
        progress.set_length(total);
        progress.set_position(copied);
        wait.pause().await;
    }
}

async fn sizes(admin: &Admin, moving: &BTreeMap<TopicPartition, Reassignment>) -> Outcome<Sizes> {
    let alive = admin.nodes().await?.into_iter().map(|node| node.id);
    let involved =
        |id: &BrokerId| moving.values().flat_map(|it| &it.replicas).any(|broker| *broker == id.0);
    let brokers: Vec<BrokerId> = alive.filter(involved).collect();
    let mut sizes = Sizes::new();
    for (broker, dirs) in admin.describe_log_dirs(&brokers).await? {
        for replica in dirs.into_iter().flat_map(|dir| dir.replicas) {
            let size = u64::try_from(replica.size).unwrap_or_default();
            sizes.insert((broker.0, replica.partition), size);
        }
    }
    Ok(sizes)
}

/// The bytes that the new replicas have, and those that they need. The largest replica is complete.
fn copied(moving: &BTreeMap<TopicPartition, Reassignment>, sizes: &Sizes) -> (u64, u64) {
    let (mut copied, mut total) = (0, 0);
    for (partition, reassignment) in moving {
        let size = |broker: &i32| sizes.get(&(*broker, partition.clone())).copied().unwrap_or(0);
        let whole = reassignment.replicas.iter().map(size).max().unwrap_or(0);
        copied += reassignment.adding.iter().map(size).sum::<u64>();
        total += whole * reassignment.adding.len() as u64;
    }
    (copied, total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_replicas_are_compared_with_the_largest_one() {
        let at = |partition| TopicPartition::new("t", partition);
        let adding = |adding: &[i32]| Reassignment {
            replicas: vec![1, 2, 3],
            adding: adding.to_vec(),
            removing: vec![],
        };
        let moving = [(at(0), adding(&[2, 3])), (at(1), adding(&[3]))].into();
        let sizes = [((1, at(0)), 100), ((2, at(0)), 100), ((3, at(0)), 50), ((1, at(1)), 10)];
        assert_eq!(copied(&moving, &sizes.into()), (150, 210));
    }
}
