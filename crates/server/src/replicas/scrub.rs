//! Reads all records of this broker slowly, again and again, to find damage before a reader meets it.
//! The housekeeping gives it one turn each second.

use std::ops::{Range, RangeInclusive};

use kalda_model::{MonotonicMs, Offset};
use kalda_storage::AbortedCheck;
use kalda_tier::PartitionKey;

use crate::node::Node;
use crate::replicas::Replicas;

/// A starting broker has more urgent work.
const FIRST_DELAY_MS: i64 = 600_000;
/// The largest read, and what a small one counts as, because it needs a seek too.
const STEP_BYTES: RangeInclusive<usize> = (64 << 10)..=(1 << 20);
/// What a partition without records counts as.
const EMPTY_BYTES: usize = 1024;

/// The progress of a round. It is not stored, so each round begins at a random partition.
#[derive(Debug)]
pub(super) struct Scrub {
    started_ms: MonotonicMs,
    round_ms: Option<MonotonicMs>,
    /// The partitions that are left. The last one is being checked.
    left: Vec<PartitionKey>,
    /// What is left of that one. It ends where the partition ended at first, because producers may be faster.
    unchecked: Option<Range<Offset>>,
    aborted: AbortedCheck,
}

impl Scrub {
    pub(super) fn new(now_ms: MonotonicMs) -> Self {
        Self {
            started_ms: now_ms,
            round_ms: None,
            left: Vec::new(),
            unchecked: None,
            aborted: AbortedCheck::default(),
        }
    }

    /// Checks the bytes of one second.
    pub(super) fn take_turn(&mut self, replicas: &Replicas, now_ms: MonotonicMs) {
        let mut budget = replicas.node.dynamic().scrub_rate;
        if budget > 0 && self.left.is_empty() && self.is_due(&replicas.node, now_ms) {
            self.begin_round(replicas, now_ms);
        }
        while let Some((topic, index)) = self.left.last().copied()
            && budget > 0
            && !replicas.node.is_stopping()
        {
            let partition = replicas.partitions.find(topic, index);
            let step = partition.and_then(|partition| {
                let whole =
                    || partition.with_state(|_, state| Offset::ZERO..state.high_watermark());
                let offsets = self.unchecked.clone().or_else(whole)?;
                let max_bytes = budget.min(*STEP_BYTES.end());
                let step = partition.scrub(offsets.start, max_bytes, &mut self.aborted)?;
                Some((step.next..offsets.end, step.bytes.max(*STEP_BYTES.start())))
            });
            budget = budget.saturating_sub(step.as_ref().map_or(EMPTY_BYTES, |(_, cost)| *cost));
            self.unchecked = step.map(|(rest, _)| rest).filter(|rest| !rest.is_empty());
            if self.unchecked.is_none() {
                self.left.pop();
                self.aborted = AbortedCheck::default();
            }
        }
    }

    fn is_due(&self, node: &Node, now_ms: MonotonicMs) -> bool {
        let interval_ms = node.dynamic().scrub_interval_ms;
        match self.round_ms {
            Some(round_ms) => now_ms - round_ms >= interval_ms,
            None => now_ms - self.started_ms >= interval_ms.min(FIRST_DELAY_MS),
        }
    }

    fn begin_round(&mut self, replicas: &Replicas, now_ms: MonotonicMs) {
        self.round_ms = Some(now_ms);
        self.left = replicas.partitions.all().iter().map(|it| (it.topic_id, it.index)).collect();
        self.left.sort_unstable();
        let first = replicas.node.rng.below(self.left.len() as u64 + 1);
        self.left.rotate_left(first as usize);
    }
}
