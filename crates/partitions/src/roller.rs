//! Spreads the rolls of a log directory over time when many segments get too old together.
//!
//! A roll costs about five writes. Hundreds at once would occupy a cloud disk for a second, in which every producer
//! waits. So the first few roll with their appends, and a thread rolls the others one after the other.
//!
//! In page-cache mode, another thread creates the files of new segments. The flusher would do it too, but
//! producers would wait for its syncs.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kalda_env::{Clock, Next, Threads};
use kalda_model::MonotonicMs;
use parking_lot::Mutex;

use crate::hosted::HostedPartition;

/// The number of rolls in one second that need no spreading.
const AT_ONCE_MAX: usize = 16;

/// The time between two postponed rolls.
const PAUSE: Duration = Duration::from_millis(40);

#[derive(Debug)]
pub(crate) struct Roller {
    clock: Arc<dyn Clock>,
    threads: Arc<dyn Threads>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The end of the second in which `at_once` rolls have taken place.
    second_end_ms: MonotonicMs,
    at_once: usize,
    /// `Some` while the thread runs.
    postponed: Option<VecDeque<Weak<HostedPartition>>>,
    /// The partitions whose new segment has no file yet. `Some` while their thread runs.
    without_files: Option<VecDeque<Weak<HostedPartition>>>,
}

impl Roller {
    pub(crate) fn new(clock: Arc<dyn Clock>, threads: Arc<dyn Threads>) -> Arc<Self> {
        let state = State {
            second_end_ms: MonotonicMs(0),
            at_once: 0,
            postponed: None,
            without_files: None,
        };
        Arc::new(Self { clock, threads, state: Mutex::new(state) })
    }

    /// Returns whether the thread will roll the partition.
    pub(crate) fn postpone(self: &Arc<Self>, partition: &Weak<HostedPartition>) -> bool {
        let (mut state, now_ms) = (self.state.lock(), self.clock.monotonic_ms());
        if now_ms >= state.second_end_ms {
            (state.second_end_ms, state.at_once) = (now_ms + 1_000, 0);
        }
        if state.postponed.is_none() {
            state.at_once += 1;
            let this = Arc::clone(self);
            if state.at_once <= AT_ONCE_MAX
                || self.threads.repeat("kalda-roller", Box::new(move || this.pass())).is_err()
            {
                return false;
            }
        }
        state.postponed.get_or_insert_default().push_back(Weak::clone(partition));
        true
    }

    /// Lets a thread call [`HostedPartition::create_files`].
    pub(crate) fn queue_creation(self: &Arc<Self>, partition: &Weak<HostedPartition>) {
        let (mut state, this) = (self.state.lock(), Arc::clone(self));
        let create = move || {
            std::iter::from_fn(|| this.next_without_files()).for_each(|it| it.create_files())
        };
        if state.without_files.is_some()
            || self.threads.run("kalda-segments", Box::new(create)).is_ok()
        {
            state.without_files.get_or_insert_default().push_back(Weak::clone(partition));
        }
    }

    fn next_without_files(&self) -> Option<Arc<HostedPartition>> {
        let mut state = self.state.lock();
        let next = std::iter::from_fn(|| state.without_files.as_mut()?.pop_front())
            .find_map(|partition| partition.upgrade());
        if next.is_none() {
            state.without_files = None;
        }
        next
    }

    fn pass(&self) -> Next {
        let mut state = self.state.lock();
        let mut waiting = std::iter::from_fn(|| state.postponed.as_mut()?.pop_front());
        let Some(partition) = waiting.find_map(|partition| partition.upgrade()) else {
            state.postponed = None;
            return Next::Never;
        };
        drop(state);
        // After an error, the next append finds the segment too old again.
        let _handled = partition.try_log(|log, _| log.roll_postponed(self.clock.wall_ms()));
        Next::After(PAUSE)
    }
}
