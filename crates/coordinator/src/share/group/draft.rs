//! The changes of a share group.

use std::collections::BTreeSet;

use kalda_metadata::Image;
use kalda_model::{CollectTree as _, TopicId};

use super::assignor;
use super::state::{Current, Share, ShareChange, Topics};
use crate::assignment_interval::{FIRST_EPOCH, target_time};
use crate::decision::Context;
use crate::members::hash_topics;
use crate::members::{self, Partitions};

/// A draft of a share group.
pub(super) type Draft<'a> = members::Draft<'a, Share>;

impl Draft<'_> {
    pub(super) fn put_topics(&mut self, topics: Topics) {
        if topics != self.state.group.topics {
            self.put(ShareChange::Topics(Some(topics)));
        }
    }

    pub(super) fn bump_epoch(&mut self, image: &Image) {
        let hash = hash_topics(&self.state.subscribed(image), image);
        self.put(ShareChange::Epoch(Some((
            self.state.group.epoch.max(FIRST_EPOCH).saturating_add(1),
            hash,
        ))));
    }

    /// Computes a new target assignment if the group epoch is newer than the current target.
    pub(super) fn retarget(&mut self, cx: &Context<'_>) {
        if self.state.group.epoch <= self.state.target_epoch {
            return;
        }
        let plan = assignor::plan(&self.state, cx.image);
        let has_partitions = plan.values().any(|target| !target.is_empty());
        let at = target_time(has_partitions, cx.wall_ms);
        self.put_targets(plan, self.state.group.epoch, at);
    }

    /// Gives a member its target assignment, which can be older than its subscription.
    pub(super) fn advance(&mut self, id: &str, image: &Image) {
        let Some(member) = self.state.members.get(id) else { return };
        let (current, names) = (&member.current, &member.metadata.subscribed_topic_names);
        let topics = names.iter().filter_map(|name| image.topics.by_name(name));
        let topics: BTreeSet<TopicId> = topics.map(|topic| topic.id).collect_tree();
        let mut assigned: Partitions = self.state.targets.get(id).cloned().unwrap_or_default();
        assigned.retain(|(topic, _)| topics.contains(topic));
        let epoch = self.state.target_epoch;
        let is_new = current.epoch != epoch;
        let previous_epoch = if is_new { current.epoch } else { current.previous_epoch };
        if is_new || current.assigned != assigned {
            let next = Current { epoch, previous_epoch, assigned };
            self.put_current(id, next);
        }
    }

    /// Removes members and starts a new group epoch.
    pub(super) fn remove_members(&mut self, members: &[String], cx: &Context<'_>) {
        for id in members {
            self.remove_member(id);
        }
        self.bump_epoch(cx.image);
        // The others learn their new targets in their next heartbeats. Without members there are
        // none, and the epochs of the group must be equal (KAFKA-20442).
        if self.state.members.is_empty() {
            self.retarget(cx);
        }
    }

    /// Deletes the group.
    pub(super) fn delete(&mut self) {
        self.put(ShareChange::Topics(None));
        self.remove_target_epoch();
        self.put(ShareChange::Epoch(None));
    }
}
