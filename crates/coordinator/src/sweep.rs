//! Deletes expired offsets, and the groups that have nothing left. Called by the shard's timer.

use kalda_extensions::events::{Event, Kind, NAMED_MAX, Subject, some_of, span};

use crate::decision::{Context, Decision};
use crate::offsets::{self, Expiry, ExpiryRule};
use crate::shard::GroupShard;

/// The largest number of tombstones in one batch of expired offsets, so that the batch fits into a
/// segment.
const SWEEP_RECORDS_MAX: usize = 5_000;
/// The pause before the next batch, if there are more.
const SWEEP_PAUSE_MS: i64 = 1_000;

impl GroupShard {
    /// Returns the time until the next sweep, in milliseconds.
    pub(crate) fn sweep(&mut self, cx: &Context<'_>, out: &mut Decision) -> i64 {
        self.seeks.forget_old(cx.now_ms);
        self.wake_expired(cx);
        let mut events = Vec::new();
        for (id, group) in &self.groups {
            let subscribed = |topic: &str| group.is_subscribed_to(topic);
            events.extend(self.sweep_group(
                id,
                group.expiry(),
                &subscribed,
                group.is_idle(),
                cx,
                out,
            ));
        }
        for (id, group) in &self.consumers {
            let subscribed = |topic: &str| group.state.is_subscribed_to(topic);
            let is_empty = group.state.members.is_empty();
            events.extend(self.sweep_group(
                id,
                Expiry::SinceCommit,
                &subscribed,
                is_empty,
                cx,
                out,
            ));
        }
        for (id, group) in &self.streams {
            let subscribed = |topic: &str| group.state.is_subscribed_to(topic);
            let is_empty = group.state.members.is_empty();
            events.extend(self.sweep_group(
                id,
                Expiry::SinceCommit,
                &subscribed,
                is_empty,
                cx,
                out,
            ));
        }
        self.rebalances.events.append(&mut events);
        // A share group keeps its places for as long as one of its topics exists.
        for (id, group) in &self.shares {
            let state = &group.state;
            let is_unused = state.members.is_empty()
                && state.group.topics.is_empty()
                && cx.wall_ms - state.targeted_at >= self.settings.offsets_retention_ms;
            if is_unused && out.records.len() < SWEEP_RECORDS_MAX {
                out.records.extend(group.tombstones(id));
            }
        }
        if out.records.len() >= SWEEP_RECORDS_MAX {
            return SWEEP_PAUSE_MS;
        }
        self.settings.offsets_retention_check_interval_ms.max(SWEEP_PAUSE_MS)
    }

    /// Wakes as many dormant groups with something to delete as fill a batch.
    fn wake_expired(&mut self, cx: &Context<'_>) {
        let (mut due, mut records) = (Vec::new(), 0);
        for (id, dormant) in self.all_dormant() {
            let rule = self.expiry_rule(dormant.expiry(), cx);
            let expired = offsets::expired(&self.offsets, id, &rule, |_| false);
            let count = expired.tombstones.len() + usize::from(expired.all);
            if count > 0 {
                due.push(id.to_owned());
                records += count;
            }
            if records >= SWEEP_RECORDS_MAX {
                break;
            }
        }
        due.iter().for_each(|id| self.wake(id));
    }

    /// Does nothing once the batch is full.
    fn sweep_group(
        &self,
        id: &str,
        expiry: Expiry,
        subscribed: &dyn Fn(&str) -> bool,
        is_empty: bool,
        cx: &Context<'_>,
        out: &mut Decision,
    ) -> Option<Event> {
        if out.records.len() >= SWEEP_RECORDS_MAX {
            return None;
        }
        let expired =
            offsets::expired(&self.offsets, id, &self.expiry_rule(expiry, cx), subscribed);
        out.records.extend(expired.tombstones);
        if expired.all && is_empty {
            out.records.extend(self.group_tombstones(id));
        }
        (!expired.topics.is_empty()).then(|| self.expiry_event(id, expired.topics))
    }

    fn expiry_event(&self, id: &str, mut topics: Vec<String>) -> Event {
        let (names, retention) = (some_of(&topics), span(self.settings.offsets_retention_ms));
        let text = format!(
            "its offsets in {names} have expired, because no member has read there within offsets.retention.minutes ({retention})"
        );
        topics.truncate(NAMED_MAX);
        let event =
            Event::new(Kind::OffsetsExpired, Subject::Group(id.to_owned()), "retention", &text);
        Event { topics, ..event }.advising(
            "Its next consumer starts at auto.offset.reset. To keep offsets longer, raise offsets.retention.minutes in the brokers.",
        )
    }

    fn expiry_rule(&self, expiry: Expiry, cx: &Context<'_>) -> ExpiryRule {
        ExpiryRule { expiry, now_ms: cx.wall_ms, retention_ms: self.settings.offsets_retention_ms }
    }
}
