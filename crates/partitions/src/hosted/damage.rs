//! Damage in this replica's own log: detection and repair.
//!
//! The broker does not verify records before it sends them, because every fetch would pay for the
//! checksums. A reader that gets damaged records fetches the same offset again, so the broker
//! checks offsets that are read repeatedly, and `scrub.rs` slowly checks all others. An invalid
//! header is detected at the first read. From then on the replica serves only the records before and
//! after the damage, and `crates/server/src/replicas/damage.rs` overwrites it with an intact copy. If
//! none fits, the replica truncates its log, but only when it is in neither the ISR nor the ELR, and
//! the leader has shown that it has all those records intact.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use kalda_metadata::PartitionRegistration;
use kalda_model::{BrokerId, DirectoryId, LeaderEpoch, MonotonicMs, Offset, WallMs};
use kalda_protocol::ErrorCode;
use kalda_records::{BatchIter, MalformedBatch};
use kalda_storage::{DamagedBytes, Patch, Producers, Refill, StorageError};

use super::outdated::Approach;
use super::{HostedPartition, State};

/// The number of recently read offsets to remember.
const PLACES: usize = 4;
/// The records at an offset are checked at its 3rd read, and then at every 16th read after that.
const LOOK_AT: u8 = 3;
const ROUND: u8 = 16;
/// The largest number of damaged parts to remember.
const PARTS_MAX: usize = 64;

/// The known damage of one log.
#[derive(Debug, Default)]
pub(super) struct Damage {
    /// Recently read offsets, and how often each was read.
    places: [(Offset, u8); PLACES],
    oldest: usize,
    /// The second in which `oldest` was last replaced.
    aged_in: i64,
    /// The damaged offsets, in ascending order.
    found: Vec<Range<Offset>>,
    /// The offsets that wait for an erasure.
    withheld: Vec<Range<Offset>>,
    /// Both lists in one, by their first offsets. A fetch looks only at this one.
    closed: Vec<Range<Offset>>,
    /// The log cannot be used: files are missing or not accessible, or a write could not be undone.
    is_unusable: bool,
    /// The log was truncated. Copying must wait until the recovery point on disk is lowered.
    is_cut: bool,
    /// What the leader has sent intact.
    verified: Option<Box<LeaderCopy>>,
}

/// Records that a truncation removes, and the leader from which they would be copied again.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaderCopy {
    /// The leader.
    pub leader: BrokerId,
    /// Its epoch.
    pub leader_epoch: LeaderEpoch,
    /// The offsets.
    pub offsets: Range<Offset>,
}

/// The next step to repair a damaged replica.
#[derive(Debug)]
pub enum RepairStep {
    /// The controller must remove the replica from the ISR and elect another leader.
    LeaveIsr,
    /// There is no other in-sync replica, or the controller has not responded yet.
    Wait,
    /// Read these records from the leader. If they are intact, call [`HostedPartition::on_leader_verified`].
    VerifyLeader(LeaderCopy),
    /// The log is about to be truncated. Write the recovery points of its directory first.
    LowerRecoveryPoint,
    /// The log was truncated. Lower the recovery point on disk, and report the log directory to the
    /// controller again.
    Cut,
    /// The log has no damage any more.
    Nothing,
    /// The disk failed.
    Failed(StorageError),
}

impl Damage {
    /// The first offsets at or after `from` that no reader may get.
    pub(super) fn at_or_after(&self, from: Offset) -> Option<&Range<Offset>> {
        self.closed.iter().find(|part| part.end > from)
    }

    /// Replaces the offsets that wait for an erasure.
    pub(super) fn withhold(&mut self, offsets: Vec<Range<Offset>>) {
        self.withheld = offsets;
        self.close();
    }

    fn close(&mut self) {
        self.closed = [&self.found[..], &self.withheld].concat();
        self.closed.sort_unstable_by_key(|part| part.start);
    }

    /// Forgets all damage.
    fn reset(&mut self) {
        let Self { withheld, .. } = std::mem::take(self);
        self.withhold(withheld);
    }

    /// Adds damaged offsets. Returns whether they were unknown.
    fn add(&mut self, part: Range<Offset>) -> bool {
        if self.found.contains(&part) || self.found.len() >= PARTS_MAX {
            return false;
        }
        self.found.push(part);
        self.found.sort_unstable_by_key(|part| part.start);
        self.close();
        true
    }

    /// Forgets offsets that are not in the log any more: they were deleted, or truncated like the
    /// leader's log. Returns the first damaged offset that is left.
    fn first_between(&mut self, log_start: Offset, log_end: Offset) -> Option<Offset> {
        self.found.retain(|part| part.end > log_start && part.start < log_end);
        self.close();
        self.found.first().map(|part| part.start)
    }

    pub(super) fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Records a read at `from`. Returns whether the records there must be checked.
    pub(super) fn is_suspect(&mut self, from: Offset, now_ms: MonotonicMs) -> bool {
        if let Some((_, times)) = self.places.iter_mut().find(|(place, _)| *place == from) {
            *times = (*times + 1) % ROUND;
            return *times == LOOK_AT;
        }
        // The many reads at the log end replace each other, and not a reader that is stuck further back.
        let least_useful =
            (0..PLACES).max_by_key(|it| (self.places[*it].1 == 0, self.places[*it].0));
        let (mut index, second) = (least_useful.unwrap_or(0), now_ms.0 / 1000);
        if self.places[index].1 > 0 && std::mem::replace(&mut self.aged_in, second) != second {
            index = self.oldest;
            self.oldest = (index + 1) % PLACES;
        }
        self.places[index] = (from, 1);
        false
    }

    /// The read at `from` must wait for the disk. It counts when it is repeated.
    pub(super) fn on_postponed(&mut self, from: Offset) {
        if let Some((_, times)) = self.places.iter_mut().find(|(place, _)| *place == from) {
            *times = (*times + ROUND - 1) % ROUND;
        }
    }
}

impl HostedPartition {
    /// Checks records that are read repeatedly.
    pub(super) fn check_suspect(&self, base_offset: Offset, bytes: &[u8]) -> Result<(), ErrorCode> {
        let Some((at, reason)) = first_damaged(base_offset, bytes) else { return Ok(()) };
        let mut state = self.serving()?;
        self.on_damaged(&mut state, at, &reason);
        Err(state.damaged())
    }

    /// Handles damaged records that a reader inside of this process has found.
    pub fn report_damage(&self, at: Offset, why: &dyn std::fmt::Display) {
        if let Ok(mut state) = self.serving() {
            self.on_damaged(&mut state, at, why);
        }
    }

    /// Closes the gaps of a log that was just opened to readers, and queues the repair of all that it lacks.
    pub fn report_incomplete(&self) {
        let Ok(mut state) = self.serving() else { return };
        for gap in Vec::from_iter(state.log.gaps()) {
            self.on_damaged(&mut state, gap.start, &"their file is missing or cut short");
        }
        self.queue_repair();
    }

    /// Has the whole log copied again, once the leader has shown that it can serve the records.
    pub fn report_unusable(&self, why: &str) {
        if let Ok(mut state) = self.serving() {
            let error = StorageError::corrupt(state.log.dir(), why);
            self.on_unusable(&mut state, &error);
        }
    }

    /// The damaged offsets around `offset`, if they are known.
    #[must_use]
    pub fn damage_at(&self, offset: Offset) -> Option<Range<Offset>> {
        let state = self.serving().ok()?;
        state.damage.found.iter().find(|part| part.contains(&offset)).cloned()
    }

    /// Notes that the records at `at` are damaged, and queues the repair.
    pub(super) fn on_damaged(&self, state: &mut State, at: Offset, why: &dyn std::fmt::Display) {
        let part = state.log.damage_around(at).unwrap_or(at..at.plus(1));
        if !state.damage.add(part.clone()) {
            return;
        }
        let remedy = match state.has_others() {
            true => "this broker will copy them from another replica",
            false => {
                "the other records are served while this broker looks for a copy in the other replicas and the object \
                 store; `kalda cluster losses` lists the records until it has found one"
            }
        };
        tracing::error!(
            "{}-{}: the records from offset {} up to {} are damaged in {} ({why}): {remedy}",
            self.topic,
            self.index,
            part.start,
            part.end.plus(-1),
            state.log.dir().display()
        );
        self.queue_repair();
    }

    /// Notes that the log cannot be used, although the disk works, and queues the repair.
    pub(super) fn on_unusable(&self, state: &mut State, error: &StorageError) {
        if std::mem::replace(&mut state.damage.is_unusable, true) {
            return;
        }
        tracing::error!(
            "{}-{} cannot be used: {error}. The other partitions in the log directory are served",
            self.topic,
            self.index
        );
        self.queue_repair();
    }

    pub(super) fn queue_repair(&self) {
        if let Some(me) = self.me.upgrade() {
            self.damages.add(me);
        }
    }

    /// Continues the repair of a damaged log, based on the partition's current registration.
    pub fn next_repair_step(
        &self,
        registration: &PartitionRegistration,
        node: BrokerId,
        now_ms: WallMs,
    ) -> RepairStep {
        let mut state = self.state.lock();
        let _at_disk = self.state.at_disk(&state);
        if state.gone.is_some() {
            return RepairStep::Nothing;
        }
        if state.damage.is_cut {
            return RepairStep::Cut;
        }
        if !state.damage.is_unusable
            && let Err(error) = state.clear_outdated_if_joined()
        {
            return RepairStep::Failed(error);
        }
        let is_outdated = state.approach == Approach::CopyAgain(registration.leader_epoch);
        let (log_start, log_end) = (state.log.log_start_offset(), state.log.log_end_offset());
        // The tier serves what has left the disk.
        let local_start = state.log.local_start_offset();
        let damaged = state.damage.first_between(local_start, log_end);
        let needs_whole_copy = state.damage.is_unusable
            || is_outdated
            || state.log.has_deleted_damage() && registration.replicas.len() > 1;
        if damaged.is_none() && !needs_whole_copy {
            if state.log.is_incomplete() {
                return RepairStep::Wait;
            }
            state.damage.reset();
            return RepairStep::Nothing;
        }
        // An outdated log cannot join the ISR anyway, and must stay available for an unclean election.
        if !is_outdated && registration.directory_of(node) != DirectoryId::LOST_DIRECTORY {
            return match registration.isr.iter().any(|id| *id != node) {
                true => RepairStep::LeaveIsr,
                false => RepairStep::Wait,
            };
        }
        if !state.can_be_copied_again(registration, node) {
            return RepairStep::Wait;
        }
        let begin = damaged.filter(|_| !needs_whole_copy);
        let offsets = begin.unwrap_or(log_start)..log_end;
        let (leader, leader_epoch) = (registration.leader, registration.leader_epoch);
        // Records beyond the verified ones have come from this leader since.
        let covers =
            |it: &LeaderCopy| it.leader_epoch == leader_epoch && it.offsets.start <= offsets.start;
        if !state.damage.verified.as_deref().is_some_and(covers) {
            return RepairStep::VerifyLeader(LeaderCopy { leader, leader_epoch, offsets });
        }
        if state.log.announce_truncation(begin.unwrap_or(log_start)) {
            return RepairStep::LowerRecoveryPoint;
        }
        self.cut(&mut state, begin, now_ms)
    }

    /// Truncates the log at `begin`, or empties it.
    fn cut(&self, state: &mut State, begin: Option<Offset>, now_ms: WallMs) -> RepairStep {
        let log_start = state.log.log_start_offset();
        let kept = match begin {
            Some(at) => state.cut_damaged(at, now_ms),
            None => state.start_over(log_start, now_ms).map(|()| None),
        };
        let kept = match kept {
            Ok(kept) => kept.map_or_else(String::new, |kept| {
                format!(". The damaged batch is kept in {}", kept.display())
            }),
            Err(error) => return RepairStep::Failed(error),
        };
        tracing::warn!(
            "{}-{}: truncated to offset {}. The leader, broker {}, has the records{kept}",
            self.topic,
            self.index,
            begin.unwrap_or(log_start),
            state.partition.leader(),
        );
        self.directory().note_removal();
        RepairStep::Cut
    }

    /// The leader has sent these records intact, so the log may be truncated.
    pub fn on_leader_verified(&self, copy: LeaderCopy) {
        self.apply(|_, state| state.damage.verified = Some(Box::new(copy)));
    }

    /// The damaged offsets, in ascending order.
    pub async fn damaged_parts(&self) -> Vec<Range<Offset>> {
        self.state.lock_async().await.damage.found.clone()
    }

    /// The same, unless an event loop would have to wait for the disk.
    #[must_use]
    pub fn try_damaged_parts(&self) -> Option<Vec<Range<Offset>>> {
        Some(self.state.lock_soon()?.damage.found.clone())
    }

    /// Changes when damaged records have become readable again.
    #[must_use]
    pub fn patches(&self) -> u32 {
        self.patches.load(Ordering::Acquire)
    }

    /// Finds the bytes of a damaged part, if a patch can replace them. Waits for the disk.
    pub fn locate_damage(&self, part: &Range<Offset>) -> Option<DamagedBytes> {
        let segment = self.try_log(|log, _| log.damaged_segment(part.start)).ok()??;
        // The read has no lock, so a truncation can make it fail.
        segment.locate(part).ok()?
    }

    /// Overwrites the bytes of `part`, and serves them again. Returns the file with the old bytes, or `None` if
    /// the log has changed or is being rewritten. Waits for the disk.
    pub fn patch(
        &self,
        part: &Range<Offset>,
        damaged: &DamagedBytes,
        patch: &Patch,
    ) -> Result<Option<PathBuf>, ErrorCode> {
        let Some(_alone) = self.try_rewrite() else { return Ok(None) };
        if !self.with_log(|log, _| log.is_current(damaged.life()))? {
            return Ok(None);
        }
        let kept = damaged.keep().map_err(|error| self.on_storage_error(&error))?;
        let Some(file) = self.try_log_at_disk(|log| log.patch(damaged, patch))? else {
            return Ok(None);
        };
        file.sync_data().map_err(|source| {
            let path = self.directory().path().into();
            self.on_storage_error(&StorageError::Disk { path, source })
        })?;
        let Range { start, end } = damaged.offsets;
        self.on_mended(|other| other == part || (other.start >= start && other.end <= end))?;
        Ok(Some(kept))
    }

    /// Puts a complete copy into its gap, and serves it. Returns the gap, or `None` if the copy does not fit, or the
    /// log has changed or is being rewritten. Waits for the disk.
    pub fn refill(&self, mut copy: Refill) -> Result<Option<Range<Offset>>, ErrorCode> {
        let fits = copy.finish().map_err(|error| self.on_storage_error(&error))?;
        let Some(_alone) = self.try_rewrite().filter(|_| fits) else { return Ok(None) };
        let Some(gap) = self.try_log_at_disk(|log| log.refill(&mut copy))? else { return Ok(None) };
        self.on_mended(|part| part.start < gap.end && part.end > gap.start)?;
        Ok(Some(gap))
    }

    /// See [`kalda_storage::Log::restore_producers`].
    pub fn restore_producers(&self, at: Offset, producers: Producers) -> Result<bool, ErrorCode> {
        let is_restored = self.try_log_at_disk(|log| log.restore_producers(at, producers))?;
        self.on_mended(|_| false).map(|()| is_restored)
    }

    /// Serves the damaged parts again that `is_mended` selects.
    fn on_mended(&self, is_mended: impl Fn(&Range<Offset>) -> bool) -> Result<(), ErrorCode> {
        let mut state = self.serving()?;
        state.damage.found.retain(|part| !is_mended(part));
        state.damage.close();
        self.patches.fetch_add(1, Ordering::AcqRel);
        state.on_change();
        Ok(())
    }

    /// The recovery point on disk is as low as the end of the truncated log, so copying can
    /// continue.
    pub fn on_recovery_point_lowered(&self) {
        self.apply(|_, state| state.damage.is_cut = false);
    }
}

impl State {
    /// The error for a reader of damaged records. If there may be another leader, the client looks
    /// for it. During an erasure it tries again, too.
    pub(super) fn damaged(&self) -> ErrorCode {
        let may_pass = self.has_others() || !self.damage.withheld.is_empty();
        if may_pass { ErrorCode::KafkaStorageError } else { ErrorCode::CorruptMessage }
    }

    fn has_others(&self) -> bool {
        self.partition.isr().len() > 1
    }

    /// Whether another broker leads, and no node relies on this replica.
    fn can_be_copied_again(&self, registration: &PartitionRegistration, node: BrokerId) -> bool {
        let is_counted_on = [&registration.isr[..], &registration.elr[..], self.partition.isr()]
            .iter()
            .any(|members| members.contains(&node));
        let is_led = ![BrokerId::NONE, node].contains(&registration.leader)
            && self.partition.leader() == registration.leader
            && self.partition.is_following();
        is_led && !is_counted_on
    }

    /// Truncates the log at damaged records. Returns the file that keeps them.
    fn cut_damaged(&mut self, at: Offset, now_ms: WallMs) -> Result<Option<PathBuf>, StorageError> {
        // Also if this fails halfway, the log must stay outdated.
        self.approach = Approach::Unknown;
        let kept = self.log.set_aside_from(at, now_ms)?;
        let end = self.log.log_end_offset();
        self.partition.on_truncated(end, self.log.flushed_offset().min(end));
        self.on_cut();
        Ok(kept)
    }

    /// Deletes the whole log, because it cannot be used.
    fn start_over(&mut self, log_start: Offset, now_ms: WallMs) -> Result<(), StorageError> {
        self.log.revive()?;
        self.log.truncate_fully_and_start_at(log_start, now_ms)?;
        self.partition.on_started_over(log_start);
        self.on_cut();
        Ok(())
    }

    fn on_cut(&mut self) {
        self.damage.reset();
        self.damage.is_cut = true;
        self.approach = Approach::Unknown;
        self.unseen.clear();
        self.on_change();
    }
}

/// The offset of the first damaged batch of `bytes`, and what is wrong. The last batch may be
/// incomplete, because the read ended there; then a reader will request it again.
fn first_damaged(base_offset: Offset, bytes: &[u8]) -> Option<(Offset, String)> {
    let mut next = base_offset;
    for batch in BatchIter::new(bytes) {
        match batch {
            Ok(batch) if batch.is_intact() => next = batch.next_offset(),
            Ok(batch) => {
                return Some((batch.base_offset().max(next), "wrong checksum".to_owned()));
            }
            Err(MalformedBatch::Incomplete { .. }) if next > base_offset => return None,
            Err(error) => return Some((next, error.to_string())),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_that_waits_for_the_disk_is_checked_when_it_is_repeated() {
        let mut damage = Damage::default();
        let checks = [(); 4].map(|()| {
            damage.is_suspect(Offset(7), MonotonicMs(0));
            damage.on_postponed(Offset(7));
            damage.is_suspect(Offset(7), MonotonicMs(0))
        });
        assert_eq!(checks, [false, false, true, false]);
    }

    #[test]
    fn a_stuck_reader_is_noticed_among_readers_at_the_log_end() {
        let mut damage = Damage::default();
        let is_checked = |ms: i64| {
            assert!(!damage.is_suspect(Offset(100 + ms), MonotonicMs(ms)));
            ms % 500 == 250 && damage.is_suspect(Offset(7), MonotonicMs(ms))
        };
        assert!((0..5_000).any(is_checked));
    }

    #[test]
    fn records_that_are_read_repeatedly_are_checked() {
        let mut damage = Damage::default();
        let mut looked_at = Vec::new();
        for round in 0..20 {
            for place in [5, 7, 9] {
                if damage.is_suspect(Offset(place), MonotonicMs(0)) {
                    looked_at.push((round, place));
                }
            }
        }
        assert_eq!(
            looked_at,
            [5, 7, 9]
                .map(|at| (2, at))
                .into_iter()
                .chain([5, 7, 9].map(|at| (18, at)))
                .collect::<Vec<_>>()
        );
        // A reader that advances causes no check.
        assert!((100..200).all(|place| !damage.is_suspect(Offset(place), MonotonicMs(0))));
    }
}
