//! Repairs replicas with a damaged log. `crates/partitions/src/hosted/damage.rs` detects the damage.
//!
//! The broker overwrites damaged batches with intact copies (`patch.rs`). If none fits, it reports the replica
//! as being in a lost directory (AssignReplicasToDirs, KIP-858). The controller then removes it from the ISR,
//! unless it is the last member. The broker verifies the leader's records, truncates its log, and reports its
//! real directory again. See `docs/decisions/0017-a-damaged-replica-is-copied-again.md`.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kalda_model::{DirectoryId, Offset};
use kalda_partitions::hosted::{HostedPartition, LeaderCopy, RepairStep};
use kalda_storage::Checkpoint;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::other_replica::OtherReplica;
use super::{Replicas, losses, patch};
use crate::node::checkpoints;
use crate::node::pauses::Pauses;

/// The name of the threads that wait for the disk.
pub(super) const THREAD: &str = "kalda-repair";
/// The first pause between two attempts. It doubles up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// The number of partitions that use a thread or hold batches at a time.
const AT_ONCE: usize = 4;

/// The repair of one replica.
struct Repair {
    replicas: Arc<Replicas>,
    hosted: Arc<HostedPartition>,
    permits: Arc<Semaphore>,
    /// The last verification that failed, and the offset that it reached.
    unverified: Option<(LeaderCopy, Offset)>,
    /// The parts that were added to the losses. An operator may have accepted them since.
    listed: Vec<Range<Offset>>,
    /// The gaps for which a source could not be asked. They are not lost yet.
    unasked: Vec<Range<Offset>>,
}

/// What follows a step.
enum Next {
    Step,
    Pause,
    End,
}

/// Runs until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let (permits, mut repairs) = (Arc::new(Semaphore::new(AT_ONCE)), JoinSet::new());
    // By the address of the partition. One that reports more damage during its repair gets another.
    let (mut running, mut waiting) = (Vec::new(), Vec::<Arc<HostedPartition>>::new());
    loop {
        for new in replicas.damages.take() {
            if !waiting.iter().any(|known| Arc::ptr_eq(known, &new)) {
                waiting.push(new);
            }
        }
        let due: Vec<_> =
            waiting.extract_if(.., |it| !running.contains(&Arc::as_ptr(it))).collect();
        for hosted in due {
            running.push(Arc::as_ptr(&hosted));
            let (replicas, permits) = (Arc::clone(&replicas), Arc::clone(&permits));
            let (listed, unasked) = (Vec::new(), Vec::new());
            let repair = Repair { replicas, hosted, permits, unverified: None, listed, unasked };
            repairs.spawn_local(repair.run());
        }
        tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            () = replicas.damages.changed() => {}
            Some(ended) = repairs.join_next() => {
                let hosted = ended.expect("a repair that panics stops the broker");
                running.retain(|it| *it != Arc::as_ptr(&hosted));
            }
        }
    }
}

impl Repair {
    async fn run(mut self) -> Arc<HostedPartition> {
        // A leader steps down first, so that its readers do not wait for the search.
        let has_successor =
            self.hosted.with_state_async(|_, it| it.is_leader() && it.isr().len() > 1);
        if has_successor.await != Some(true) {
            self.patch().await;
        }
        let mut pauses = Pauses::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            match self.step().await {
                Next::Step => continue,
                Next::Pause => sleep(pauses.next()).await,
                Next::End => return self.hosted,
            }
            self.patch().await;
        }
    }

    async fn patch(&mut self) {
        let _permit = self.permits.acquire().await;
        self.unasked = patch::patch_all(&self.replicas, &self.hosted).await;
    }

    async fn step(&mut self) -> Next {
        let Some(known) = self.replicas.registration_of(&self.hosted) else { return Next::End };
        let (id, now_ms) = (self.replicas.node.id, self.replicas.node.clock.wall_ms());
        let leads = known.leader == id;
        match self.on_disk(move |hosted| hosted.next_repair_step(&known, id, now_ms)).await {
            RepairStep::Wait if leads => {
                let mut parts = self.hosted.damaged_parts().await;
                parts.retain(|part| !self.unasked.contains(part) || self.listed.contains(part));
                for part in parts.iter().filter(|it| !self.listed.contains(it)) {
                    losses::on_damage(&self.replicas, &self.hosted, part);
                }
                self.listed = parts;
                Next::Pause
            }
            RepairStep::Wait => Next::Pause,
            RepairStep::Nothing => {
                // The broker may have reported the replica as lost already.
                self.assign(self.hosted.directory().id);
                // An incomplete log has not fetched.
                self.replicas.fetchers.on_partitions_changed(&[Arc::clone(&self.hosted)]);
                Next::End
            }
            RepairStep::LeaveIsr => {
                self.assign(DirectoryId::LOST_DIRECTORY);
                Next::Pause
            }
            RepairStep::VerifyLeader(copy) => self.verify(copy).await,
            RepairStep::Failed(error) => {
                self.hosted.on_storage_error(&error);
                if error.is_passing() { Next::Pause } else { Next::End }
            }
            RepairStep::LowerRecoveryPoint => {
                // The truncation frees space, so a full disk does not hold it up.
                self.write_recovery_points().await;
                Next::Step
            }
            // A recovery must check all records that are appended after the truncation.
            RepairStep::Cut if !self.write_recovery_points().await => Next::Pause,
            RepairStep::Cut => {
                self.hosted.on_recovery_point_lowered();
                self.hosted.queue_flush();
                self.assign(self.hosted.directory().id);
                self.replicas.fetchers.on_partitions_changed(&[Arc::clone(&self.hosted)]);
                Next::End
            }
        }
    }

    /// Allows the truncation if the leader has intact what it removes.
    async fn verify(&mut self, copy: LeaderCopy) -> Next {
        let earlier = self.unverified.take().filter(|(it, _)| {
            it.leader_epoch == copy.leader_epoch && it.offsets.start == copy.offsets.start
        });
        let mut next = earlier.as_ref().map_or(copy.offsets.start, |(_, reached)| *reached);
        let Err(why) = self.read_leader(&copy, &mut next).await else {
            self.hosted.on_leader_verified(copy);
            return Next::Step;
        };
        if earlier.is_none() {
            let kind = match self.hosted.with_state_async(|log, _| log.is_outdated()).await {
                Some(true) => "outdated log (docs/recovery.md#a-compacted-replica-is-outdated)",
                _ => "damaged log",
            };
            tracing::warn!(
                "{}-{} keeps its {kind} until the leader, broker {}, can send offset {next}: {why}",
                self.hosted.topic,
                self.hosted.index,
                copy.leader
            );
        }
        self.unverified = Some((copy, next));
        Next::Pause
    }

    /// Moves `next` over the leader's intact batches.
    async fn read_leader(&self, copy: &LeaderCopy, next: &mut Offset) -> Result<(), String> {
        let (cluster, hosted) = (&*self.replicas.cluster, &*self.hosted);
        let leader =
            OtherReplica { cluster, hosted, broker: copy.leader, leader_epoch: copy.leader_epoch };
        // Earlier records are deleted or in the tier, and later ones were never committed.
        *next = leader.local_start().await?.max(*next);
        let end = leader.log_end().await?.min(copy.offsets.end);
        while *next < end {
            let _permit = self.permits.acquire().await;
            let Some(intact) = leader.read(*next).await? else { break };
            *next = intact.end;
        }
        Ok(())
    }

    /// Returns whether they are on disk.
    async fn write_recovery_points(&self) -> bool {
        let written = self.on_disk(|hosted| {
            let directory = hosted.directory();
            let written = checkpoints::write_checkpoint(&directory, Checkpoint::RecoveryPoint);
            written.inspect_err(|error| directory.fail(error)).is_ok()
        });
        written.await
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&HostedPartition) -> T + Send + 'static,
    ) -> T {
        let (_permit, hosted) = (self.permits.acquire().await, Arc::clone(&self.hosted));
        self.replicas.node.on_disk(THREAD, move || work(&hosted)).await
    }

    fn assign(&self, directory: DirectoryId) {
        self.replicas.directory_assignments.add(self.hosted.topic_id, self.hosted.index, directory);
    }
}
