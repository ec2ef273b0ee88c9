//! The offsets of a group for consumers that assign themselves their partitions.
//!
//! The application marks processed records, and a background task commits them. It ends when the
//! manager is dropped.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::TopicPartition;
use kalda_net::task::spawn;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::config::GroupConfig;
use crate::group_offsets::{self, CommittedOffset, CommittedOffsets, Committer, Selection};
use crate::{ConsumedRecord, Result, coordinator};

/// Stores how far an application has read, under the name `group.id`.
///
/// Marks are committed every `auto.commit.interval.ms`, unless `enable.auto.commit` is off. The group
/// must have no members. Share the manager between tasks with an `Arc`.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let client = broker.client().set("group.id", "shop").set("auto.offset.reset", "earliest").build()?;
/// # let producer = client.producer()?;
/// # producer.send(kalda_client::Record::to("orders").value("2 apples")).await?.await?;
/// let (mut consumer, offsets) = (client.consumer()?, client.offset_manager()?);
/// let partitions = consumer.partitions_of("orders").await?;
/// consumer.assign(partitions.clone());
/// offsets.mark(&consumer.next().await?);
/// offsets.commit().await?;
/// assert_eq!(offsets.committed(&partitions).await?.len(), 1);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct OffsetManager {
    marks: Arc<Marks>,
    task: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct Marks {
    group: String,
    cluster: Arc<Cluster>,
    /// Marked offsets that are not committed yet.
    pending: Mutex<CommittedOffsets>,
    /// Held during a commit, so that an earlier commit cannot replace a later one.
    committing: tokio::sync::Mutex<()>,
}

impl Drop for OffsetManager {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl OffsetManager {
    pub(crate) fn start(group: GroupConfig, cluster: Arc<Cluster>) -> Self {
        let (pending, committing) = (Mutex::default(), tokio::sync::Mutex::default());
        let marks = Arc::new(Marks { group: group.group_id, cluster, pending, committing });
        let task = group.auto_commit_interval_ms.map(|interval_ms| {
            let marks = Arc::clone(&marks);
            spawn(async move {
                loop {
                    sleep(Duration::from_millis(interval_ms.max(1))).await;
                    if let Err(error) = marks.commit().await {
                        tracing::warn!("committing offsets of {} failed: {error}", marks.group);
                    }
                }
            })
        });
        Self { marks, task }
    }

    /// The committed offsets: those of the next records to read. Partitions without one are left
    /// out.
    ///
    /// # Errors
    /// The coordinator returns an error, or does not respond within `default.api.timeout.ms`.
    pub async fn committed(&self, partitions: &[TopicPartition]) -> Result<CommittedOffsets> {
        if partitions.is_empty() {
            return Ok(CommittedOffsets::new());
        }
        let Marks { cluster, group, .. } = &*self.marks;
        coordinator::with_retries(cluster, async || {
            let (_, connection) = coordinator::reach(cluster, group).await?;
            group_offsets::fetch(&connection, group, Selection::Stable(partitions)).await
        })
        .await
    }

    /// Marks a record and all before it in its partition as processed.
    pub fn mark(&self, record: &ConsumedRecord) {
        self.mark_offset(&record.partition, CommittedOffset::after(record));
    }

    /// Marks an offset, possibly with a text. It is that of the next record to read: the offset of the
    /// last processed record plus 1.
    pub fn mark_offset(&self, partition: &TopicPartition, next: CommittedOffset) {
        self.marks.pending.lock().insert(partition.clone(), next);
    }

    /// Commits all marked offsets now.
    ///
    /// # Errors
    /// The coordinator returns an error, or does not respond within `default.api.timeout.ms`. The
    /// marks remain, and the next commit includes them.
    pub async fn commit(&self) -> Result<()> {
        self.marks.commit().await
    }

    /// Commits all marked offsets and ends the background task.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    pub async fn close(self) -> Result<()> {
        self.commit().await
    }
}

impl Marks {
    async fn commit(&self) -> Result<()> {
        let _committing = self.committing.lock().await;
        let offsets = self.pending.lock().clone();
        if offsets.is_empty() {
            return Ok(());
        }
        coordinator::with_retries(&self.cluster, async || {
            let (_, connection) = coordinator::reach(&self.cluster, &self.group).await?;
            let committer = Committer::without_member();
            group_offsets::commit(&connection, &self.group, &committer, &offsets).await
        })
        .await?;
        // A mark may have been replaced by a later one in the meantime.
        self.pending.lock().retain(|partition, next| offsets.get(partition) != Some(next));
        Ok(())
    }
}
