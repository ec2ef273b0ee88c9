//! The memory of a share partition. The leader says how much it may take, and the group then reads less far ahead.

use super::SharePartition;
use crate::size;

impl SharePartition {
    /// The memory that the partition points to.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let [_, runs] = self.runs.size_bytes();
        runs + self.lanes.size_bytes()
            + self.parked.size_bytes()
            + size::marks(&self.marks)
            + self.outcomes.size_bytes()
    }

    /// Limits the memory for unfinished records. At the limit, later records wait. One batch is always allowed.
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.max(1);
    }

    /// The memory that finishing all records frees. Failed records do not count, or they could stop the group for good.
    pub(super) fn held_bytes(&self) -> usize {
        let [runs, _] = self.runs.size_bytes();
        // A parked record also has a stored mark.
        runs + self.lanes.size_bytes() + 2 * self.parked.size_bytes()
    }
}
