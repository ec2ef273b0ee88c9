//! One partition of `__consumer_offsets`: its groups and their offsets.
//!
//! Called by the loop that the server runs for the partition. `handle` and `on_timer` decide on the
//! current state and never change the logged state. Only `replay` does, both live and while
//! loading, so that a new coordinator has the same state as the previous one. The join phase of a
//! classic group is in memory only.

use std::collections::BTreeMap;

use kalda_extensions::events::{Event, Kind};
use kalda_model::{MonotonicMs, Offset, ProducerEpoch, ProducerId, TopicId};
use kalda_protocol::ErrorCode;
use kalda_protocol::stored::group::{GroupKey, GroupMetadataValue};

use crate::classic::ClassicGroup;
use crate::consumer::{Change, ConsumerChange, ConsumerGroup, Draft};
use crate::contract::{Coordinator, Subject, coordinator_error};
use crate::decision::{Context, CoordinatorRecord, Decision, Turn};
use crate::dormant::Roster;
use crate::migration::fence;
use crate::offsets::{OffsetStore, Outcome, Seeks};
use crate::rebalances::Rebalances;
use crate::records::{self, ReplayError, Replayed};
use crate::request::Reply;
use crate::settings::GroupSettings;
use crate::share::group::{self as share, ShareChange, ShareGroup};
use crate::streams::{self, StreamsChange, StreamsGroup};
use crate::timers::Timers;

/// The coordinator of the groups in one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct GroupShard {
    pub(crate) settings: GroupSettings,
    pub(crate) offsets: OffsetStore,
    /// The dormant groups, which are in none of the following maps.
    pub(crate) roster: Roster,
    /// Classic and simple groups.
    pub(crate) groups: BTreeMap<String, ClassicGroup>,
    /// Groups of the consumer protocol. A group id is in only one of the two maps, except during a
    /// conversion.
    pub(crate) consumers: BTreeMap<String, ConsumerGroup>,
    /// Share groups.
    pub(crate) shares: BTreeMap<String, ShareGroup>,
    /// Streams groups.
    pub(crate) streams: BTreeMap<String, StreamsGroup>,
    /// Not logged.
    pub(crate) seeks: Seeks,
    pub(crate) rebalances: Rebalances,
    /// The timer of each group that has a deadline. It may fire early, but never late.
    timers: Timers,
    /// When to check for expired offsets next; `None` until the log is loaded.
    next_sweep_ms: Option<MonotonicMs>,
    /// The offset of the last replayed record.
    pub(crate) last_replayed: Option<Offset>,
}

impl GroupShard {
    /// A shard that has not replayed its log yet.
    #[must_use]
    pub fn new(settings: GroupSettings) -> Self {
        Self {
            settings,
            offsets: OffsetStore::default(),
            roster: Roster::default(),
            groups: BTreeMap::new(),
            consumers: BTreeMap::new(),
            shares: BTreeMap::new(),
            streams: BTreeMap::new(),
            seeks: Seeks::default(),
            rebalances: Rebalances::default(),
            timers: Timers::default(),
            next_sweep_ms: None,
            last_replayed: None,
        }
    }

    /// Deletes the offsets of the `deleted` topics, or puts them aside while a topic can come back. Share groups lose
    /// the topics that are `gone` for good.
    pub fn on_topics_deleted(
        &mut self,
        cx: &Context<'_>,
        deleted: &[(String, TopicId)],
        gone: &[TopicId],
    ) -> Decision {
        let offsets =
            deleted.iter().flat_map(|(name, id)| self.offsets.of_deleted_topic(cx, name, *id));
        let shares = self.shares.iter().flat_map(|(id, group)| group.without_topics(id, gone));
        let records = offsets.chain(shares).collect();
        Decision { records, after: self.last_replayed, ..Decision::default() }
    }
}

impl Coordinator for GroupShard {
    fn replay(&mut self, offset: Offset, record: &CoordinatorRecord) -> Result<(), ReplayError> {
        self.replay_record(None, offset, record)
    }

    fn replay_transactional(
        &mut self,
        producer_id: ProducerId,
        offset: Offset,
        record: &CoordinatorRecord,
    ) -> Result<(), ReplayError> {
        self.replay_record(Some(producer_id), offset, record)
    }

    fn replay_marker(
        &mut self,
        producer_id: ProducerId,
        _producer_epoch: ProducerEpoch,
        commit: bool,
        offset: Offset,
    ) {
        let outcome = if commit { Outcome::Committed } else { Outcome::Aborted };
        self.offsets.replay_marker(producer_id, offset, outcome);
        self.last_replayed = self.last_replayed.max(Some(offset));
    }

    fn subject_of(record: &CoordinatorRecord) -> Result<Option<Subject>, ReplayError> {
        let replayed = records::decode(record)?;
        Ok(replayed.group().map(|id| Subject { key: id.to_owned(), is_unfinished: false }))
    }

    fn holds(&self, key: &str) -> bool {
        self.exists(key)
    }

    fn settle(&mut self) -> usize {
        self.settle_groups() + self.offsets.size_bytes()
    }

    fn take_events(&mut self) -> Vec<Event> {
        self.end_rebalances()
    }

    fn on_loaded(&mut self, cx: &Context<'_>) -> Decision {
        let now_ms = cx.now_ms;
        self.next_sweep_ms = Some(now_ms + self.settings.offsets_retention_check_interval_ms);
        let ids: Vec<String> = self.groups.keys().chain(self.consumers.keys()).cloned().collect();
        for id in ids {
            if let Some(group) = self.consumers.get_mut(&id) {
                group.on_loaded(now_ms, self.settings.session_timeout_ms(cx.image, &id));
            }
            if let Some(group) = self.groups.get_mut(&id) {
                group.on_loaded(now_ms);
            }
            self.rearm(&id);
        }
        self.restart_sessions(cx);
        Decision::default()
    }

    fn next_timer_ms(&self) -> Option<MonotonicMs> {
        self.timers.next_ms().into_iter().chain(self.next_sweep_ms).min()
    }

    fn on_timer(&mut self, cx: &Context<'_>) -> Decision {
        let mut out = Decision { after: self.last_replayed, ..Decision::default() };
        let due: Vec<String> = std::iter::from_fn(|| self.timers.take_due(cx.now_ms)).collect();
        for id in due {
            self.roster.touch(&id);
            if let Some(group) = self.groups.get_mut(&id) {
                let mut turn = Turn { cx, settings: &self.settings, out };
                group.on_timer(&mut turn);
                out = turn.out;
            }
            if let Some(group) = self.consumers.get_mut(&id) {
                let mut turn = Turn { cx, settings: &self.settings, out };
                let removed = group.take_expired(&id, &mut turn);
                if removed.is_empty() {
                    group.on_regex_timer(&id, &mut turn);
                } else {
                    // Replaying these records sets the next regex timer.
                    fence(&mut self.groups, group, &id, &removed, &mut turn);
                }
                out = turn.out;
            }
            if let Some(group) = self.shares.get_mut(&id) {
                let mut turn = Turn { cx, settings: &self.settings, out };
                group.on_timer(&id, &mut turn);
                out = turn.out;
            }
            if let Some(group) = self.streams.get_mut(&id) {
                let mut turn = Turn { cx, settings: &self.settings, out };
                group.on_timer(&id, &mut turn);
                out = turn.out;
            }
            self.rearm(&id);
        }
        if self.next_sweep_ms.is_some_and(|at_ms| at_ms <= cx.now_ms) {
            self.next_sweep_ms = Some(cx.now_ms + self.sweep(cx, &mut out));
        }
        self.follow(&mut out, None, cx);
        out
    }

    fn on_append_failed(
        &mut self,
        failed: Decision,
        error: ErrorCode,
        cx: &Context<'_>,
    ) -> Decision {
        let error = coordinator_error(error);
        self.rebalances.events.retain(|event| event.kind != Kind::OffsetsExpired);
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        turn.out.responses = failed.responses;
        turn.out.responses.iter_mut().for_each(|(_, response)| response.refuse(error));
        let mut out = turn.out;
        // Remove groups that these records would have created.
        self.consumers.retain(|_, group| group.state.group.epoch > 0);
        self.shares.retain(|_, group| group.state.group.epoch > 0);
        self.streams.retain(|_, group| group.state.group.metadata.epoch > 0);
        // Remove classic groups that would have replaced a group of another type.
        let is_replaced =
            |id: &&String| self.consumers.contains_key(*id) || self.streams.contains_key(*id);
        let both: Vec<String> = self.groups.keys().filter(is_replaced).cloned().collect();
        for id in both {
            if let Some(group) = self.groups.get_mut(&id) {
                group.unload(&mut out.responses);
            }
            self.remove_group(&id);
            self.rearm(&id);
        }
        self.restart_sessions(cx);
        for record in &failed.records {
            if let Ok(Replayed::Consumer { group: id, .. }) = records::decode(record)
                && let Some(group) = self.consumers.get_mut(&id)
            {
                group.on_append_failed(cx.now_ms, self.settings.session_timeout_ms(cx.image, &id));
                self.rearm(&id);
            }
            let Ok(GroupKey::GroupMetadata(key)) = GroupKey::decode(record.key.clone()) else {
                continue;
            };
            if let Some(group) = self.groups.get_mut(&key.group) {
                let mut turn = Turn { cx, settings: &self.settings, out };
                group.on_append_failed(&mut turn);
                out = turn.out;
            }
            self.rearm(&key.group);
        }
        self.follow(&mut out, None, cx);
        out
    }

    fn unload(&mut self) -> Vec<Reply> {
        let mut responses = Vec::new();
        for group in self.groups.values_mut() {
            group.unload(&mut responses);
        }
        self.timers = Timers::default();
        self.next_sweep_ms = None;
        responses
    }
}

impl GroupShard {
    /// The logged state of the classic groups, for comparison in tests.
    #[cfg(test)]
    pub(crate) fn logged_groups(&self) -> impl Iterator<Item = (&str, &GroupMetadataValue)> {
        self.groups.values().filter_map(|group| Some((group.id.as_str(), group.logged()?)))
    }

    /// Checks that each group with a deadline has a timer that fires in time.
    #[cfg(test)]
    pub(crate) fn assert_timers(&self) {
        let classic = self.groups.iter().map(|(id, group)| (id, group.next_deadline_ms()));
        let consumers = self.consumers.iter().map(|(id, group)| (id, group.next_deadline_ms()));
        for (id, deadline_ms) in classic.chain(consumers) {
            let Some(deadline_ms) = deadline_ms else { continue };
            assert!(self.timers.fires_by(id, deadline_ms), "{id} has no timer for {deadline_ms:?}");
        }
    }

    pub(crate) fn turn<'a>(&'a self, cx: &'a Context<'a>) -> Turn<'a> {
        Turn::new(cx, &self.settings, self.last_replayed)
    }

    /// Runs a step of one group. `None` if the group does not exist.
    pub(crate) fn with_group<R>(
        &mut self,
        id: &str,
        cx: &Context<'_>,
        step: impl FnOnce(&mut ClassicGroup, &mut Turn<'_>) -> R,
    ) -> Option<(R, Decision)> {
        let group = self.groups.get_mut(id)?;
        let mut turn = Turn::new(cx, &self.settings, self.last_replayed);
        let result = step(group, &mut turn);
        let out = turn.out;
        self.rearm(id);
        Some((result, out))
    }

    /// Whether there is an awake group with this id, of any type.
    pub(crate) fn is_known(&self, id: &str) -> bool {
        self.groups.contains_key(id) || self.consumers.contains_key(id) || self.is_of_other_type(id)
    }

    /// Whether the group is neither a classic group nor a consumer group.
    pub(crate) fn is_of_other_type(&self, id: &str) -> bool {
        self.shares.contains_key(id) || self.streams.contains_key(id)
    }

    pub(crate) fn ensure_group(&mut self, id: &str) {
        if !self.is_known(id) {
            self.groups.insert(id.to_owned(), ClassicGroup::new(id));
            self.roster.touch(id);
        }
    }

    /// Tombstones for a group and its offsets.
    pub(crate) fn tombstones(&self, id: &str) -> Vec<CoordinatorRecord> {
        let mut tombstones = self.offsets.delete_group(id);
        tombstones.extend(self.group_tombstones(id));
        tombstones
    }

    /// Tombstones for a group, but not for its offsets.
    pub(crate) fn group_tombstones(&self, id: &str) -> Vec<CoordinatorRecord> {
        if let Some(group) = self.shares.get(id) {
            return group.tombstones(id);
        }
        if let Some(group) = self.streams.get(id) {
            return group.tombstones(id);
        }
        match self.consumers.get(id) {
            Some(group) => {
                let mut draft = Draft::new(id, &group.state);
                draft.delete();
                draft.into_records()
            }
            None => vec![records::group_tombstone(id)],
        }
    }

    /// Updates the group's timer. Removes a group that has no members, history or offsets.
    pub(crate) fn rearm(&mut self, id: &str) {
        let classic = self.groups.get(id);
        let deadline_ms = if let Some(group) = self.shares.get(id) {
            group.next_deadline_ms()
        } else if let Some(group) = classic {
            group.next_deadline_ms()
        } else if let Some(group) = self.streams.get(id) {
            group.next_deadline_ms()
        } else {
            self.consumers.get(id).and_then(ConsumerGroup::next_deadline_ms)
        };
        self.timers.set(id, deadline_ms);
        let Some(group) = classic else { return };
        // Its members change without a record.
        self.roster.touch(id);
        // Members that got an id and never joined leave no state.
        let forgettable = group.is_idle()
            && group.logged().is_none()
            && group.has_no_history()
            && !self.offsets.has_offsets(id)
            && !self.offsets.has_open_transaction(id);
        if forgettable {
            self.remove_group(id);
        }
    }

    pub(crate) fn remove_group(&mut self, id: &str) {
        if self.groups.remove(id).is_some() {
            self.roster.touch(id);
            self.rearm(id);
        }
    }

    fn replay_record(
        &mut self,
        producer_id: Option<ProducerId>,
        offset: Offset,
        record: &CoordinatorRecord,
    ) -> Result<(), ReplayError> {
        let replayed = records::decode(record)?;
        match (&replayed, replayed.group()) {
            // The offset alone makes the group exist.
            (Replayed::Offset { value: Some(_), .. }, _) if producer_id.is_none() => {}
            (Replayed::Offset { .. }, Some(id)) => self.wake(id),
            (_, Some(id)) => {
                self.wake(id);
                self.roster.touch(id);
                self.rebalances.on_replayed(id);
            }
            (_, None) => {}
        }
        match replayed {
            Replayed::Offset { key, value } => match (producer_id, value) {
                (Some(producer_id), Some(value)) => {
                    self.ensure_group(&key.group);
                    self.offsets.replay_transactional(producer_id, offset, &key, value);
                }
                // Coordinators write no tombstones in a transaction. One in the log takes effect at once.
                (_, value) => self.offsets.replay(offset, &key, value),
            },
            Replayed::Group { group, value } => self.replay_group(group, value),
            Replayed::Consumer { group, change } => self.replay_consumer(group, change),
            Replayed::Share { group, change } => self.replay_share(group, change),
            Replayed::Streams { group, change } => self.replay_streams(group, change),
            Replayed::Skipped => {}
        }
        self.last_replayed = self.last_replayed.max(Some(offset));
        Ok(())
    }

    fn replay_group(&mut self, id: String, value: Option<GroupMetadataValue>) {
        match value {
            Some(value) => {
                self.ensure_group(&id);
                if let Some(group) = self.groups.get_mut(&id) {
                    group.replay(value);
                }
                // While loading, sessions have not started yet, so there are no timers.
                if self.next_sweep_ms.is_some() {
                    self.rearm(&id);
                }
            }
            // Offsets that remain after the tombstone belong to a simple group.
            None if self.offsets.has_offsets(&id) || self.offsets.has_open_transaction(&id) => {
                self.remove_group(&id);
                self.ensure_group(&id);
            }
            None => self.remove_group(&id),
        }
    }

    fn replay_consumer(&mut self, id: String, change: Change) {
        if change == Change::Group(ConsumerChange::Epoch(None)) {
            self.consumers.remove(&id);
            self.rearm(&id);
            if self.offsets.has_offsets(&id) || self.offsets.has_open_transaction(&id) {
                self.ensure_group(&id);
            }
            return;
        }
        // Tombstones that follow the end of a group must not create it again.
        let is_tombstone = change.is_tombstone();
        if is_tombstone {
            if let Some(group) = self.consumers.get_mut(&id) {
                group.state.apply(change);
            }
            return;
        }
        // Offset records that precede the group's own records have created a simple group.
        self.remove_group(&id);
        self.consumers.entry(id).or_default().state.apply(change);
    }

    fn replay_share(&mut self, id: String, change: share::Change) {
        if change == share::Change::Group(ShareChange::Epoch(None)) {
            self.shares.remove(&id);
            self.rearm(&id);
            if self.offsets.has_offsets(&id) || self.offsets.has_open_transaction(&id) {
                self.ensure_group(&id);
            }
        } else if !change.is_tombstone() {
            // Offset records that precede the group's own records have created a simple group.
            self.remove_group(&id);
            self.shares.entry(id).or_default().state.apply(change);
        } else if let Some(group) = self.shares.get_mut(&id) {
            // Tombstones that follow the end of a group must not create it again.
            group.state.apply(change);
        }
    }

    fn replay_streams(&mut self, id: String, change: streams::Change) {
        if change == streams::Change::Group(StreamsChange::Metadata(None)) {
            self.streams.remove(&id);
            self.rearm(&id);
            if self.offsets.has_offsets(&id) || self.offsets.has_open_transaction(&id) {
                self.ensure_group(&id);
            }
        } else if !change.is_tombstone() {
            // Offset records that precede the group's own records have created a simple group
            // (KAFKA-20254).
            self.remove_group(&id);
            self.streams.entry(id).or_default().state.apply(change);
        } else if let Some(group) = self.streams.get_mut(&id) {
            // Tombstones that follow the end of a group must not create it again.
            group.state.apply(change);
        }
    }

    /// Starts the sessions of the share groups and the streams groups that have none.
    fn restart_sessions(&mut self, cx: &Context<'_>) {
        let ids: Vec<String> = self.shares.keys().chain(self.streams.keys()).cloned().collect();
        for id in ids {
            if let Some(group) = self.shares.get_mut(&id) {
                let session_ms = self.settings.share.session_timeout_ms.of(cx.image, &id);
                group.restart(cx.now_ms, session_ms);
            }
            if let Some(group) = self.streams.get_mut(&id) {
                let session_ms = self.settings.streams.session_timeout_ms.of(cx.image, &id);
                group.restart(cx.now_ms, session_ms);
            }
            self.rearm(&id);
        }
    }
}
