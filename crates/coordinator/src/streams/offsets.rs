//! How far the members have restored the states of tasks. In memory only: members repeat their offsets.

use std::collections::BTreeMap;

use kalda_model::CollectTree as _;
use kalda_protocol::messages::streams_group_heartbeat::TaskOffset;

use super::state::StreamsState;
use super::tasks::Task;

type OffsetOfTask = BTreeMap<Task, i64>;

/// The sums of the changelog offsets of each task, as one member reports them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Reported {
    pub(super) restored: OffsetOfTask,
    pub(super) ends: OffsetOfTask,
}

/// What all members report.
#[derive(Clone, Debug, Default)]
pub(super) struct TaskOffsets {
    pub(super) members: BTreeMap<String, Reported>,
}

impl TaskOffsets {
    /// Keeps what a member reports. Each report replaces the previous one.
    pub(super) fn update(
        &mut self,
        member: &str,
        restored: Option<&[TaskOffset]>,
        ends: Option<&[TaskOffset]>,
    ) {
        if restored.is_none() && ends.is_none() {
            return;
        }
        let read = |offsets: &[TaskOffset]| {
            let offsets = offsets.iter();
            offsets.map(|it| ((it.subtopology_id.clone(), it.partition), it.offset)).collect_tree()
        };
        let known = self.members.entry(member.to_owned()).or_default();
        known.restored = restored.map(read).unwrap_or_else(|| std::mem::take(&mut known.restored));
        known.ends = ends.map(read).unwrap_or_else(|| std::mem::take(&mut known.ends));
    }

    /// How many records a process has to restore before it can process the task. 0 if no member
    /// reports how large the state is.
    pub(super) fn lag(&self, state: &StreamsState, process: &str, task: &Task) -> i64 {
        let is_known = |end: &&i64| **end != i64::MAX;
        let reported = self.members.values().flat_map(|member| {
            let end = member.ends.get(task).filter(is_known);
            end.into_iter().chain(member.restored.get(task))
        });
        let end = reported.max().copied().unwrap_or(0);
        end.saturating_sub(self.restored(state, process, task).unwrap_or(0))
    }

    /// The offset up to which a process has the state on its disk.
    pub(super) fn restored(&self, state: &StreamsState, process: &str, task: &Task) -> Option<i64> {
        let is_there = |id: &&String| {
            state.members.get(*id).is_some_and(|member| member.metadata.process_id == process)
        };
        let there = self.members.iter().filter(|(id, _)| is_there(id));
        there.filter_map(|(_, reported)| reported.restored.get(task)).max().copied()
    }
}

/// The offsets as the protocol has them.
pub(super) fn wire(offsets: &OffsetOfTask) -> Vec<TaskOffset> {
    let offsets = offsets.iter().map(|((subtopology_id, partition), offset)| TaskOffset {
        subtopology_id: subtopology_id.clone(),
        partition: *partition,
        offset: *offset,
    });
    offsets.collect()
}
