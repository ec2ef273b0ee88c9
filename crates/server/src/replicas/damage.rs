//! Repairs replicas with a damaged log: another replica becomes leader, and this broker copies the
//! records from it.
//!
//! `crates/partitions/src/hosted/damage.rs` detects the damage. The broker reports a damaged replica
//! as being in a lost directory (AssignReplicasToDirs, KIP-858). The controller then removes it from
//! the ISR and elects another leader, and allows it back after the broker has reported its real
//! directory. The controller does not remove the last member of the ISR.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::DirectoryId;
use kalda_partitions::hosted::{HostedPartition, RepairStep};
use kalda_storage::Checkpoint;
use tokio::time::sleep;

use crate::node::checkpoints;
use crate::replicas::Replicas;

/// The pause between two checks of damaged partitions.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Runs until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let mut damaged: Vec<Arc<HostedPartition>> = Vec::new();
    loop {
        for new in replicas.damages.take() {
            if !damaged.iter().any(|known| Arc::ptr_eq(known, &new)) {
                damaged.push(new);
            }
        }
        if !damaged.is_empty() {
            let owner = Arc::clone(&replicas);
            let step =
                move || damaged.into_iter().filter(|partition| repair(&owner, partition)).collect();
            damaged = replicas.node.on_disk("kalda-repair", step).await;
        }
        tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            () = replicas.damages.changed() => {}
            () = sleep(LOOK_AGAIN), if !damaged.is_empty() => {}
        }
    }
}

/// Performs the next step of the repair. Returns whether the partition must be checked again.
fn repair(replicas: &Arc<Replicas>, partition: &Arc<HostedPartition>) -> bool {
    let image = replicas.node.image();
    let topic = image.topics.by_id(partition.topic_id);
    let Some(registration) = topic.and_then(|topic| topic.partitions.get(&partition.index)) else {
        return false;
    };
    let assign = |directory| {
        replicas.directory_assignments.add(partition.topic_id, partition.index, directory);
    };
    match partition.next_repair_step(registration, replicas.node.id, replicas.node.clock.wall_ms())
    {
        RepairStep::Wait => true,
        RepairStep::Nothing => {
            // The broker may have reported the replica as lost already.
            assign(partition.directory().id);
            false
        }
        RepairStep::LeaveIsr => {
            assign(DirectoryId::LOST_DIRECTORY);
            true
        }
        RepairStep::Failed(error) => {
            partition.on_storage_error(&error);
            error.is_passing()
        }
        RepairStep::LowerRecoveryPoint => {
            let directory = partition.directory();
            if let Err(error) = checkpoints::write_checkpoint(&directory, Checkpoint::RecoveryPoint)
            {
                directory.fail(&error);
            }
            repair(replicas, partition)
        }
        RepairStep::Cut => {
            let directory = partition.directory();
            // The recovery point must be lowered before new records are appended after the
            // truncation, so that a recovery checks all of them.
            if let Err(error) = checkpoints::write_checkpoint(&directory, Checkpoint::RecoveryPoint)
            {
                directory.fail(&error);
                return error.is_passing();
            }
            partition.on_recovery_point_lowered();
            partition.queue_flush();
            assign(directory.id);
            replicas.fetchers.on_partitions_changed(&[Arc::clone(partition)]);
            false
        }
    }
}
