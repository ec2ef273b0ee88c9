//! The next step of a member towards its target assignment. First it revokes tasks, then it moves to
//! the target epoch and takes the free tasks. So no task is active twice, and no process has two copies
//! of a state.

use std::collections::BTreeMap;

use kalda_model::CollectTree as _;

use super::state::{Current, StreamsState};
use super::tasks::{Assignment, Task, Tasks, difference, intersection, union};
use crate::members::MemberState;

/// The member's next assignment. `owned` are the tasks that the member reports, if any.
pub(super) fn next(
    state: &StreamsState,
    member_id: &str,
    owned: Option<&Assignment>,
) -> Option<Current> {
    let current = &state.members.get(member_id)?.current;
    let may_step = match current.state {
        MemberState::Stable => current.epoch != state.target_epoch,
        MemberState::UnreleasedPartitions => true,
        MemberState::UnrevokedPartitions => {
            owned.is_some_and(|owned| owned.is_disjoint(&current.revoking))
        }
    };
    may_step.then(|| step(state, member_id, current, owned)).filter(|next| next != current)
}

fn step(
    state: &StreamsState,
    member_id: &str,
    current: &Current,
    owned: Option<&Assignment>,
) -> Current {
    let target = state.target_of(member_id);
    let kept = current.assigned.combine(&target, intersection);
    let revoking = current.assigned.combine(&target, difference);
    let still_owned = owned.is_none_or(|owned| !owned.is_disjoint(&revoking));
    if !revoking.is_empty() && still_owned {
        // The epoch stays until the tasks are revoked. In the next epoch they may have another owner.
        return Current {
            epoch: current.epoch,
            previous_epoch: current.epoch,
            state: MemberState::UnrevokedPartitions,
            since: since(current, kept.active.union(&revoking.active), current.epoch),
            assigned: kept,
            revoking,
        };
    }
    let wanted = target.combine(&kept, difference);
    let free = free(state, member_id, &wanted);
    let assigned = kept.combine(&free, union);
    // If only the wait continues, the previous epoch stays the same.
    let previous_epoch =
        if current.epoch == state.target_epoch { current.previous_epoch } else { current.epoch };
    Current {
        epoch: state.target_epoch,
        previous_epoch,
        state: match free == wanted {
            true => MemberState::Stable,
            false => MemberState::UnreleasedPartitions,
        },
        since: since(current, assigned.active.iter(), state.target_epoch),
        assigned,
        revoking: Assignment::default(),
    }
}

/// The epochs in which the member got these tasks: for new ones, `epoch`.
fn since<'a>(
    current: &Current,
    tasks: impl Iterator<Item = &'a Task>,
    epoch: i32,
) -> BTreeMap<Task, i32> {
    tasks
        .map(|task| (task.clone(), current.since.get(task).copied().unwrap_or(epoch)))
        .collect_tree()
}

/// The wanted tasks that the member can have now. An active task is free if no other member has it
/// active. In addition, no other member in the same process may have a copy of its state.
fn free(state: &StreamsState, member_id: &str, wanted: &Assignment) -> Assignment {
    let process = state.members.get(member_id).map(|member| &member.metadata.process_id);
    let (mut active, mut in_process) = (Tasks::new(), Tasks::new());
    for (_, other) in state.members.iter().filter(|(id, _)| *id != member_id) {
        for held in [&other.current.assigned, &other.current.revoking] {
            active.extend(held.active.iter().cloned());
            if Some(&other.metadata.process_id) == process {
                in_process.extend(held.all().cloned());
            }
        }
    }
    Assignment {
        active: &(&wanted.active - &active) - &in_process,
        standby: &wanted.standby - &in_process,
        warmup: &wanted.warmup - &in_process,
    }
}
