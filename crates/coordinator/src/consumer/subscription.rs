//! The subscriptions of members, and their effects: a new group epoch and a new target assignment.

use kalda_metadata::Image;
use kalda_protocol::stored::group::ConsumerGroupMemberMetadataValue;

use super::state::ConsumerState;
use super::{Draft, assignor};
use crate::assignment_interval::target_time;
use crate::decision::Turn;
use crate::members::hash_topics;
use crate::rebalances::Reason;

/// The metadata of a member that has not sent anything. The defaults of the message are empty
/// strings instead of null.
pub(super) fn blank() -> ConsumerGroupMemberMetadataValue {
    ConsumerGroupMemberMetadataValue {
        instance_id: None,
        rack_id: None,
        subscribed_topic_regex: None,
        server_assignor: None,
        ..ConsumerGroupMemberMetadataValue::default()
    }
}

/// The difference between the old and the new subscription of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SubscriptionChange {
    is_new: bool,
    /// Whether topic names or the requested assignor changed.
    names: bool,
    regex: bool,
}

impl SubscriptionChange {
    /// Why the group gets a new epoch.
    pub(super) fn reason(self) -> Reason {
        if self.is_new {
            Reason::Joined
        } else if self.names || self.regex {
            Reason::Subscribed
        } else {
            Reason::Topics
        }
    }

    /// Whether the group needs a new epoch. An unresolved regular expression does not, because
    /// resolving it starts a new epoch anyway.
    pub(super) fn needs_epoch(self, state: &ConsumerState, member_id: &str) -> bool {
        let regex = state.members.get(member_id).and_then(|member| member.regex());
        let is_resolved = regex.is_none_or(|regex| state.group.regexes.contains_key(regex));
        self.names || state.group.epoch == 0 || ((self.is_new || self.regex) && is_resolved)
    }
}

/// Updates the member's metadata and returns what changed.
pub(super) fn put(
    draft: &mut Draft<'_>,
    member_id: &str,
    metadata: ConsumerGroupMemberMetadataValue,
) -> SubscriptionChange {
    let known = draft.state.members.get(member_id).map(|member| &member.metadata);
    let is_new = known.is_none();
    let old = known.cloned().unwrap_or_else(blank);
    let change = SubscriptionChange {
        is_new,
        names: metadata.subscribed_topic_names != old.subscribed_topic_names
            || metadata.server_assignor != old.server_assignor,
        regex: metadata.subscribed_topic_regex != old.subscribed_topic_regex,
    };
    if is_new || metadata != old {
        draft.put_member(member_id, metadata);
    }
    change
}

/// Computes a new target assignment if the group epoch is newer than the current target.
pub(super) fn retarget(draft: &mut Draft<'_>, turn: &Turn<'_>) {
    if draft.state.group.epoch <= draft.state.target_epoch {
        return;
    }
    let plan = assignor::plan(&draft.state, turn.cx.image, &turn.settings.consumer_assignors);
    let has_partitions = plan.values().any(|target| !target.is_empty());
    for (member, target) in plan {
        if draft.state.targets.get(&member) != Some(&target) {
            draft.put_target(&member, target);
        }
    }
    draft.put_target_epoch(draft.state.group.epoch, target_time(has_partitions, turn.wall_ms()));
}

/// A hash of the subscribed topics, to detect changes.
pub(super) fn metadata_hash(state: &ConsumerState, image: &Image) -> i64 {
    hash_topics(&state.topics(image), image)
}
