//! The next step of a member towards its target assignment. First it revokes partitions, then it
//! moves to the target epoch and takes the free partitions. So no partition ever has two owners.

use std::collections::BTreeSet;

use kalda_metadata::Image;
use kalda_model::{CollectTree as _, TopicId};

use super::state::{ConsumerState, Current};
use crate::members::{MemberState, Partitions};

/// The member's next assignment. `owned` are the partitions that the member reports, if any.
pub(super) fn next(
    state: &ConsumerState,
    member_id: &str,
    owned: Option<&Partitions>,
    image: &Image,
) -> Option<Current> {
    let current = &state.members.get(member_id)?.current;
    // The target can be older than the member's subscription.
    let is_settled = current.epoch == state.target_epoch && state.target_epoch == state.group.epoch;
    let may_step = match current.state {
        MemberState::Stable => !is_settled,
        MemberState::UnreleasedPartitions => true,
        MemberState::UnrevokedPartitions => {
            owned.is_some_and(|owned| owned.is_disjoint(&current.revoking))
        }
    };
    let step = may_step.then(|| step(state, member_id, owned, image))?;
    Some(step).filter(|next| next != current)
}

fn step(
    state: &ConsumerState,
    member_id: &str,
    owned: Option<&Partitions>,
    image: &Image,
) -> Current {
    let Some(member) = state.members.get(member_id) else { return Current::default() };
    let current = &member.current;
    let subscribed =
        state.subscription(member_id, member).filter_map(|name| image.topics.by_name(name));
    let subscribed: BTreeSet<TopicId> = subscribed.map(|topic| topic.id).collect_tree();
    let mut target = state.target_of(member_id);
    target.retain(|(topic, _)| subscribed.contains(topic));
    let kept: Partitions = current.assigned.intersection(&target).copied().collect_tree();
    let revoking: Partitions = current.assigned.difference(&target).copied().collect_tree();
    let still_owned = owned.is_none_or(|owned| !owned.is_disjoint(&revoking));
    if !revoking.is_empty() && still_owned {
        // The epoch stays until the partitions are revoked. In the next epoch they may have another
        // owner.
        return Current {
            epoch: current.epoch,
            previous_epoch: current.epoch,
            state: MemberState::UnrevokedPartitions,
            assigned: kept,
            revoking,
            since: current.since.clone(),
        };
    }
    let others = held_by_others(state, member_id);
    let wanted: Partitions = target.difference(&kept).copied().collect_tree();
    let free: Partitions = wanted.difference(&others).copied().collect_tree();
    let unreleased = free.len() < wanted.len();
    // If only the wait continues, the previous epoch stays the same.
    let previous_epoch =
        if current.epoch == state.target_epoch { current.previous_epoch } else { current.epoch };
    let assigned: Partitions = kept.union(&free).copied().collect_tree();
    let since = |partition: &_| current.since.get(partition).copied().unwrap_or(state.target_epoch);
    Current {
        epoch: state.target_epoch,
        previous_epoch,
        state: if unreleased { MemberState::UnreleasedPartitions } else { MemberState::Stable },
        since: assigned.iter().map(|partition| (*partition, since(partition))).collect_tree(),
        assigned,
        revoking: Partitions::new(),
    }
}

/// Partitions that other members own or have not revoked yet.
fn held_by_others(state: &ConsumerState, member_id: &str) -> Partitions {
    state
        .members
        .iter()
        .filter(|(id, _)| *id != member_id)
        .flat_map(|(_, member)| member.current.assigned.union(&member.current.revoking))
        .copied()
        .collect_tree()
}
