//! Paused partitions, and the offsets that a consumer can look up.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_model::{CollectTree as _, TopicPartition};
use parking_lot::Mutex;

use super::Consumer;
use crate::offsets::{ListedOffset, OffsetSpec};
use crate::{Admin, Error, Result};

/// The partitions that return no records, because an earlier one failed and is handled again. Pauses
/// belong to the application; these belong to the loop that handles the records.
#[derive(Clone, Debug, Default)]
pub(super) struct Held(Arc<Mutex<BTreeMap<TopicPartition, usize>>>);

impl Held {
    /// Holds a partition until the result is dropped.
    pub(super) fn hold(&self, partition: &TopicPartition) -> Hold {
        *self.0.lock().entry(partition.clone()).or_default() += 1;
        Hold { held: self.clone(), partition: partition.clone() }
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        let held = self.0.lock();
        !held.is_empty() && held.contains_key(partition)
    }
}

/// One reason to hold a partition.
#[derive(Debug)]
pub(super) struct Hold {
    held: Held,
    partition: TopicPartition,
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut held = self.held.0.lock();
        if let Some(count) = held.get_mut(&self.partition) {
            *count -= 1;
            if *count == 0 {
                held.remove(&self.partition);
            }
        }
    }
}

impl Consumer {
    /// Whether polls return no records of this partition for now.
    pub(super) fn is_resting(&self, partition: &TopicPartition) -> bool {
        let is_paused = self.assigned.get(partition).is_some_and(|assigned| assigned.is_paused);
        is_paused || self.held.contains(partition)
    }

    /// Stops returning records of these partitions until [`resume`](Self::resume). Records that are
    /// already fetched stay in memory.
    ///
    /// # Errors
    /// A partition is not assigned.
    pub fn pause(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.set_paused(partitions, true)
    }

    /// Returns records of paused partitions again.
    ///
    /// # Errors
    /// A partition is not assigned.
    pub fn resume(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.set_paused(partitions, false)
    }

    /// The paused partitions.
    #[must_use]
    pub fn paused(&self) -> Vec<TopicPartition> {
        let paused = self.assigned.iter().filter(|(_, assigned)| assigned.is_paused);
        paused.map(|(partition, _)| partition.clone()).collect()
    }

    fn set_paused(&mut self, partitions: &[TopicPartition], is_paused: bool) -> Result<()> {
        if let Some(other) = partitions.iter().find(|at| !self.assigned.contains_key(at)) {
            return Err(Error::InvalidArgument(format!("{other} is not assigned")));
        }
        for partition in partitions {
            if let Some(assigned) = self.assigned.get_mut(partition) {
                assigned.is_paused = is_paused;
            }
        }
        self.has_changed = true;
        Ok(())
    }

    /// The offset of the first or the next record, or of the first record since a time. With
    /// `read_committed` the end is the last stable offset.
    ///
    /// # Errors
    /// A partition does not exist, or no broker responds within `default.api.timeout.ms`.
    pub async fn list_offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, ListedOffset>> {
        let specs = partitions.iter().map(|partition| (partition.clone(), spec)).collect_tree();
        // A broker serves the requests of a connection in order, and holds a Fetch until it has records.
        let cluster = match self.fetching.is_empty() {
            true => &self.cluster,
            false => {
                self.beside.get_or_init(|| self.cluster.another(self.cluster.config().clone()))
            }
        };
        let admin = Admin::new(cluster.clone());
        let listed = admin.list_offsets_as(&specs, self.config.isolation_level).await?;
        listed.into_iter().map(|(partition, offset)| Ok((partition, offset?))).collect()
    }
}
