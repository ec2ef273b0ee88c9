//! Notices transactions that are open for longer than any coordinator allows. Called with each look of the alerts.
//!
//! It measures the time itself, because producers choose the timestamps of their records.

use std::collections::BTreeMap;

use kalda_extensions::events::{Event, Kind, Subject, span};
use kalda_model::{MonotonicMs, Offset, TopicId};

use crate::node::Node;

/// Time for the markers of a transaction that has timed out.
const MARKERS_MS: i64 = 10_000;

/// The oldest open transaction of each partition that this broker leads, and when it was first seen.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions(BTreeMap<(TopicId, i32, Offset), MonotonicMs>);

impl OpenTransactions {
    pub(crate) fn look(&mut self, node: &Node) {
        let (before, now_ms) = (std::mem::take(&mut self.0), node.clock.monotonic_ms());
        let limit_ms = i64::from(node.config.settings.transactions.max_timeout_ms);
        for hosted in node.directories.iter().flat_map(|directory| directory.hosted()) {
            let oldest = hosted.with_log(|log, state| {
                log.producers().first_ongoing().filter(|_| state.is_leader())
            });
            let Ok(Some((start, producer))) = oldest else { continue };
            let key = (hosted.topic_id, hosted.index, start);
            let since_ms =
                *self.0.entry(key).or_insert(before.get(&key).copied().unwrap_or(now_ms));
            if now_ms - since_ms <= limit_ms + MARKERS_MS {
                continue;
            }
            let (index, limit) = (hosted.index, span(limit_ms));
            let text = format!(
                "has left a transaction open for longer than transaction.max.timeout.ms ({limit}), so readers of committed records stop at offset {start} of partition {index}"
            );
            let subject = Subject::topic(&hosted.topic, hosted.topic_id);
            let event =
                Event::new(Kind::TransactionHangs, subject, &format!("{index}@{start}"), &text);
            let event = event.by(node.producer(producer.own()).unwrap_or_default());
            node.note(event.advising(
                "`kalda doctor` asks the coordinators, and prints the command that aborts it.",
            ));
        }
    }
}
