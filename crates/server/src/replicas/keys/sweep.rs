//! Erases records from the segments of a replica, one segment in each step, the oldest first.

use std::ops::ControlFlow;

use kalda_partitions::HostedPartition;
use kalda_partitions::hosted::Erasure;
use kalda_protocol::ErrorCode;
use kalda_storage::{Blame, CompactError, SideFiles, StorageError, Sweep};

use crate::replicas::Replicas;

/// The result of a step, the best one last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Step {
    /// There is nothing to do, or an attempt has failed that may have read a whole segment.
    Rest,
    /// The next attempt may succeed soon.
    Blocked,
    Progress,
}

/// Why a step has made no progress.
enum Halt {
    /// The log has changed, or the broker stops.
    Passing,
    /// Another thread works on the segments.
    Busy,
    /// The operator should know this.
    Problem(String),
}

impl From<ErrorCode> for Halt {
    fn from(code: ErrorCode) -> Self {
        Self::Problem(format!("the log cannot be used ({code}); see the log of the broker"))
    }
}

/// Continues the first erasure that is not done.
pub(super) fn step(replicas: &Replicas, hosted: &HostedPartition) -> Step {
    let mut open = hosted.erasures().into_iter().flatten();
    let Some(mut erasure) = open.find(|it| it.done_ms.is_none()) else { return Step::Rest };
    // The cleaner gives way, but a move between log directories does not.
    let outcome = match hosted.try_rewrite() {
        Some(_one_at_a_time) => advance(replicas, hosted, &mut erasure),
        None => Err(Halt::Busy),
    };
    let (step, problem) = match outcome {
        Ok(()) => (Step::Progress, None),
        Err(Halt::Passing) => (Step::Blocked, None),
        Err(Halt::Busy) => (Step::Blocked, Some("it is being compacted or moved".to_owned())),
        Err(Halt::Problem(why)) => (Step::Rest, Some(why)),
    };
    erasure.problem = problem;
    hosted.on_swept(erasure);
    step
}

/// Removes the receipts of closed erasures.
pub(super) fn remove_receipts(hosted: &HostedPartition) {
    let Some(files) = hosted.with_state(|log, _| log.side_files()) else { return };
    let Ok(open) = hosted.erasures() else { return };
    let open: Vec<u64> = open.iter().flat_map(|it| [it.id, super::tier_receipt(it.id)]).collect();
    if let Err(error) = files.remove_receipts(&open) {
        tracing::debug!("the receipt of an erasure stays: {error}");
    }
}

fn advance(replicas: &Replicas, hosted: &HostedPartition, it: &mut Erasure) -> Result<(), Halt> {
    if hosted.with_log(|log, _| log.has_placeholders())? {
        return Err(Halt::Problem("it waits for its conversion from a diskless topic".to_owned()));
    }
    let (files, sweep) =
        hosted.try_log(|log, _| Ok((log.side_files(), log.plan_sweep(it.left.clone())?)))?;
    if it.erased.count == 0 {
        it.erased = files.receipt(it.id);
    }
    let Some(sweep) = sweep else {
        it.left.start = it.left.end;
        files.remove_old_segments().map_err(|error| failed(hosted, &error))?;
        it.done_ms = Some(replicas.node.clock.wall_ms());
        let (topic, index, count) = (&hosted.topic, hosted.index, it.erased.count);
        tracing::info!(
            "the erasure {:016x} has removed {count} records from {topic}-{index}",
            it.id
        );
        return Ok(());
    };
    let outcome = sweep_segment(replicas, hosted, (&sweep, &files), it);
    // Files can disappear while they are read without the lock.
    if !hosted.with_log(|log, _| log.has_swept(&sweep))? {
        return Err(Halt::Passing);
    }
    match outcome {
        Ok(true) => it.left.start = sweep.end(),
        Ok(false) => {}
        Err(CompactError::Stopped) => return Err(Halt::Passing),
        Err(CompactError::NoRoom(error)) => return Err(no_room(&error)),
        Err(error @ CompactError::TooLarge(_)) => return Err(no_room(&error)),
        Err(CompactError::Storage(error)) => return Err(failed(hosted, &error)),
    }
    Ok(())
}

fn no_room(error: &dyn std::error::Error) -> Halt {
    Halt::Problem(format!("the disk needs room for one segment: {error}"))
}

/// Returns whether the segment has no selected record now.
fn sweep_segment(
    replicas: &Replicas,
    hosted: &HostedPartition,
    (sweep, files): (&Sweep, &SideFiles),
    it: &mut Erasure,
) -> Result<bool, CompactError> {
    let mut pace = |_| match replicas.are_keys_stopping() {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    };
    if !sweep.finds(&*it.selection, &mut pace)? {
        return Ok(true);
    }
    let (clock, stopped) = (&replicas.node.clock, |_| CompactError::Stopped);
    if !sweep.is_sealed() {
        hosted.try_log(|log, _| log.seal_swept(sweep, clock.wall_ms())).map_err(stopped)?;
        return Ok(false);
    }
    let rewritten = sweep.rewrite(&*it.selection, &mut it.erased, &mut pace)?;
    files.write_receipt(it.id, &it.erased)?;
    let is_swapped = hosted.swap_in(&rewritten, clock.wall_ms());
    // The next segment needs the room.
    files.remove_old_segments()?;
    hosted.directory().note_removal();
    is_swapped.map_err(stopped)
}

/// The partition learns of damage, so that it is copied again from another replica.
fn failed(hosted: &HostedPartition, error: &StorageError) -> Halt {
    if error.blame() == Blame::Disk || matches!(error, StorageError::Records { .. }) {
        hosted.on_storage_error(error);
    }
    Halt::Problem(error.to_string())
}
