//! A consumer in a group: the coordinator assigns it partitions and stores its committed offsets.
//!
//! [`GroupConsumer`] reads through the [`Consumer`] that it owns. A background task keeps it in the
//! group between polls, and ends when the [`GroupConsumer`] is dropped. There is one task for each
//! group protocol; both use the same [`link`].

pub(crate) mod assignor;
mod classic;
mod commits;
mod concurrent;
mod consumer;
mod link;
mod listener;
mod marker;
mod offset_store;
mod progress;
mod rebalance;
mod runs;
mod sending;
mod subscription;
mod unordered;

use std::sync::Arc;
use std::time::Duration;

use kalda_env::random_uuid_bytes;
use kalda_model::{TopicPartition, Uuid};
use kalda_net::task;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::Awaited;
use super::{ConsumedRecord, Consumer, Seek};
use crate::cluster::Cluster;
use crate::config::{ConsumerConfig, GroupConfig, GroupProtocol};
use crate::group_offsets::ConsumerGroupMetadata;
use crate::offsets::{ListedOffset, OffsetSpec};
use crate::{Error, Result};

use commits::Commits;
use link::{GroupEvent, Link, Member, Notice, NotifyTask, Shared};
use listener::{Change, Listener};
use offset_store::StoredOffsets;
use rebalance::{Rebalance, Request};
use subscription::Topics;

pub use listener::{RebalanceListener, Rebalancing};
pub use marker::Marker;
pub use offset_store::{OffsetStore, StoreResult};
pub use subscription::Subscription;

/// How long closing may take for the last commit and for leaving the group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long one poll waits while [`GroupConsumer::next`] waits for a record.
const POLL_WAIT: Duration = Duration::from_secs(3600);

/// How the consumer loses its partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Revocation {
    /// They are still assigned to this member, so it can commit its positions first.
    Graceful,
    /// Another member may already read them.
    Lost,
}

/// Ends a poll, even if its caller dropped the future.
struct Polling(Arc<Shared>);

impl Drop for Polling {
    fn drop(&mut self) {
        self.0.set_polling(false);
    }
}

/// Reads topics as a member of the group `group.id`.
///
/// Unless `enable.auto.commit` is off, it commits positions every `auto.commit.interval.ms` and
/// before it revokes partitions. A record counts as consumed when the next poll begins.
///
/// Every call can be dropped before it completes: no record is lost, and the next poll goes on with a
/// rebalance that has begun. Close the consumer at the
/// end: without it the other members wait for `session.timeout.ms` before they take over.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> kalda_client::Result<()> {
/// # let broker = kalda_testing::Broker::start().await;
/// # let client = broker.client().set("group.id", "shop").set("auto.offset.reset", "earliest").build()?;
/// # let producer = client.producer()?;
/// # producer.send(kalda_client::Record::to("orders").value("2 apples")).await?.await?;
/// let mut consumer = client.group_consumer("orders")?;
/// assert_eq!(consumer.next().await?.value, Some("2 apples".into()));
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct GroupConsumer {
    group: GroupConfig,
    /// Its own connections to the coordinator, so that heartbeats and commits do not wait behind
    /// fetches.
    cluster: Arc<Cluster>,
    consumer: Consumer,
    shared: Arc<Shared>,
    events: mpsc::UnboundedReceiver<(u64, GroupEvent)>,
    notices: mpsc::UnboundedSender<Notice>,
    closing: Option<oneshot::Sender<()>>,
    /// The background task. A stand-in has none.
    task: Option<JoinHandle<()>>,
    /// An event that is not applied yet, or whose handling failed.
    unfinished: Option<(u64, GroupEvent)>,
    /// A rebalance that has begun. It owns the consumer's state, and this is its stand-in.
    rebalance: Option<Rebalance>,
    /// What the application asked of a stand-in.
    requests: Option<Vec<Request>>,
    /// Whether the consumer has an assignment, possibly an empty one.
    is_member: bool,
    /// The assigned partitions, sorted.
    assigned: Vec<TopicPartition>,
    /// Assigned partitions that the listener does not know yet.
    unannounced: Vec<TopicPartition>,
    /// The subscribed names, until the consumer has looked whether these topics exist.
    unchecked: Vec<String>,
    commits: Commits,
    listener: Option<Listener>,
    stored: Option<Arc<Mutex<StoredOffsets>>>,
}

impl Drop for GroupConsumer {
    fn drop(&mut self) {
        self.task.as_ref().inspect(|task| task.abort());
    }
}

impl GroupConsumer {
    pub(crate) fn start(
        group: GroupConfig,
        config: ConsumerConfig,
        cluster: Arc<Cluster>,
        subscription: Subscription,
    ) -> Result<Self> {
        let consumer = Consumer::new(config.clone(), Arc::clone(&cluster));
        let (cluster, fetching) = (cluster.another(cluster.config().clone()), cluster);
        let unchecked = match &subscription {
            Subscription::Topics(names) => names.clone(),
            Subscription::Pattern(_) => Vec::new(),
        };
        let shared = Arc::new(Shared::new());
        let (event_sender, events) = mpsc::unbounded_channel();
        let (notices, notice_receiver) = mpsc::unbounded_channel();
        let (closing, closed) = oneshot::channel();
        let link = Link {
            cluster: Arc::clone(&cluster),
            fetching,
            auto_create: consumer.auto_create(),
            group: group.group_id.clone(),
            shared: Arc::clone(&shared),
            events: event_sender,
            notices: notice_receiver,
            coordinator: None,
            sent: 0,
        };
        let task = spawn(link, group.clone(), &config, subscription, closed)?;
        Ok(Self {
            commits: Commits::new(group.marks_offsets),
            group,
            cluster,
            consumer,
            shared,
            events,
            notices,
            closing: Some(closing),
            task: Some(task),
            unfinished: None,
            rebalance: None,
            requests: None,
            is_member: false,
            assigned: Vec::new(),
            unannounced: Vec::new(),
            unchecked,
            listener: None,
            stored: None,
        })
    }

    /// The partitions that are assigned now.
    #[must_use]
    pub fn assignment(&self) -> &[TopicPartition] {
        &self.assigned
    }

    /// The group and member for which a transaction commits offsets.
    #[must_use]
    pub fn group_metadata(&self) -> ConsumerGroupMetadata {
        ConsumerGroupMetadata::of(&self.group.group_id, self.member().committer)
    }

    /// The member that commits.
    fn member(&self) -> Member {
        self.shared.member_if(self.is_member)
    }

    /// The next records, up to `max.poll.records`; none if no record arrives within `wait`.
    ///
    /// Rebalances are handled during polls, so poll at least every `max.poll.interval.ms`. A poll in
    /// which the partitions change can take longer than `wait`: up to `default.api.timeout.ms` for the
    /// committed offsets, and the time of the rebalance listener.
    ///
    /// # Errors
    /// The coordinator or a broker returns a final error, a record is corrupt, or the rebalance
    /// listener or the offset store fails.
    pub async fn poll(&mut self, wait: Duration) -> Result<Vec<ConsumedRecord>> {
        self.poll_up_to(self.consumer.config.max_poll_records, wait).await
    }

    /// Like [`poll`](Self::poll), but also returns when the assignment or a position may have changed. So a member
    /// with an end learns at once that it is there.
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub async fn advance(&mut self, wait: Duration) -> Result<Vec<ConsumedRecord>> {
        self.poll_for(self.consumer.config.max_poll_records, wait, Awaited::Event).await
    }

    /// The next record. Waits until there is one.
    ///
    /// # Errors
    /// As [`poll`](Self::poll).
    pub async fn next(&mut self) -> Result<ConsumedRecord> {
        loop {
            if let Some(record) = self.poll_up_to(1, POLL_WAIT).await?.pop() {
                return Ok(record);
            }
        }
    }

    async fn poll_up_to(&mut self, max: usize, wait: Duration) -> Result<Vec<ConsumedRecord>> {
        self.poll_for(max, wait, Awaited::Records).await
    }

    async fn poll_for(
        &mut self,
        max: usize,
        wait: Duration,
        awaited: Awaited,
    ) -> Result<Vec<ConsumedRecord>> {
        let deadline = Instant::now() + wait;
        if self.shared.set_polling(true) == NotifyTask::Yes {
            // If the task has ended, its last event holds the reason.
            let _ = self.notices.send(Notice::Polled);
        }
        let _polling = Polling(Arc::clone(&self.shared));
        self.poll_until(max, deadline, awaited).await
    }

    async fn poll_until(
        &mut self,
        max: usize,
        deadline: Instant,
        awaited: Awaited,
    ) -> Result<Vec<ConsumedRecord>> {
        loop {
            let has_changed = self.rebalance().await? | self.forget_deleted();
            // The caller waits for room. Marks that are committed or gone make some.
            let has_room = (self.commit_if_due() || has_changed) && max == 0;
            if has_room || has_changed && awaited == Awaited::Event {
                return Ok(Vec::new());
            }
            if let Some(marker) = &self.commits.marker {
                let is_wanted = |partition: &_| !self.consumer.is_resting(partition);
                let returned = marker.with(|progress| progress.take_returned(max, is_wanted));
                if !returned.is_empty() {
                    return Ok(returned);
                }
            }
            let left = deadline.saturating_duration_since(Instant::now());
            tokio::select! {
                biased;
                Some(event) = self.events.recv() => self.unfinished = Some(event),
                Some(done) = self.commits.running.join_next(), if !self.commits.running.is_empty() => {
                    self.on_committed(done.unwrap_or(Err(Error::Closed)));
                    if max == 0 {
                        return Ok(Vec::new());
                    }
                }
                records = self.consumer.poll_until(max, left, awaited) => {
                    self.forget_deleted();
                    let records = records?;
                    if let Some(marker) = &self.commits.marker {
                        marker.with(|progress| progress.on_records(&records));
                    }
                    if let Some(stored) = &self.stored {
                        stored.lock().on_records(&records);
                    }
                    return Ok(records);
                }
                // Last, because a timer costs more than a record in memory.
                () = sleep_until(self.commits.due), if self.can_commit() => {}
            }
        }
    }

    /// Continues at another position, until the partition is assigned again.
    ///
    /// # Errors
    /// The partition is not assigned to this consumer.
    pub fn seek(&mut self, partition: &TopicPartition, to: Seek) -> Result<()> {
        self.consumer.seek(partition, to)?;
        if let Some(marker) = &self.commits.marker {
            marker.with(|progress| progress.forget(partition));
        }
        self.note(|| Request::Seek(partition.clone(), to));
        Ok(())
    }

    /// Remembers a call during an interrupted rebalance.
    fn note(&mut self, request: impl FnOnce() -> Request) {
        if let Some(requests) = &mut self.requests {
            requests.push(request());
        }
    }

    /// Stops returning records of these partitions until [`resume`](Self::resume). The consumer keeps
    /// them, and a rebalance ends the pause. Keep polling, so that the member stays in the group.
    ///
    /// # Errors
    /// A partition is not assigned to this consumer.
    pub fn pause(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.consumer.pause(partitions)?;
        self.note(|| Request::Pause(partitions.to_vec()));
        Ok(())
    }

    /// Returns records of paused partitions again.
    ///
    /// # Errors
    /// A partition is not assigned to this consumer.
    pub fn resume(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.consumer.resume(partitions)?;
        self.note(|| Request::Resume(partitions.to_vec()));
        Ok(())
    }

    /// The offset of the next record that a poll returns; `None` if it is not known yet.
    #[must_use]
    pub fn position(&self, partition: &TopicPartition) -> Option<kalda_model::Offset> {
        self.consumer.position(partition)
    }

    /// The number of offsets between the position and the high watermark; `None` before the first
    /// fetch.
    #[must_use]
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        self.consumer.lag(partition)
    }

    /// As [`Consumer::list_offsets`].
    ///
    /// # Errors
    /// As [`Consumer::list_offsets`].
    pub async fn list_offsets(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
    ) -> Result<std::collections::BTreeMap<TopicPartition, ListedOffset>> {
        self.consumer.list_offsets(partitions, spec).await
    }

    /// Commits if `enable.auto.commit` is on, leaves the group, and ends the background task. Takes
    /// at most 30 seconds. The rebalance listener learns that all partitions are revoked.
    ///
    /// # Errors
    /// The last commit or the rebalance listener failed.
    pub async fn close(mut self) -> Result<()> {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        if let Ok(Err(error)) = timeout_at(deadline, self.finish_rebalance()).await {
            tracing::warn!("a rebalance failed while the consumer closed: {error}");
        }
        let partitions = self.assigned.clone();
        let last = async {
            let revoked = Change::Removed(Revocation::Graceful);
            self.log(revoked, &partitions);
            let called = match partitions.is_empty() {
                true => Ok(()),
                false => self.call_listener(revoked, &partitions).await,
            };
            self.commit_before_revoking().await.and(called)
        };
        let outcome = timeout_at(deadline, last).await.unwrap_or_else(|_| {
            Err(Error::Timeout(
                "The group coordinator did not respond to the last commit in time.".to_owned(),
            ))
        });
        if let Some(closing) = self.closing.take() {
            // If the task has ended, there is no group to leave.
            let _ = closing.send(());
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if let Some(task) = &mut self.task
            && timeout(left, task).await.is_err()
        {
            tracing::warn!("timed out while leaving the group {}", self.group.group_id);
        }
        self.consumer.push_last_metrics().await;
        outcome
    }
}

/// Starts the task of the group protocol.
fn spawn(
    link: Link,
    group: GroupConfig,
    config: &ConsumerConfig,
    subscription: Subscription,
    closed: oneshot::Receiver<()>,
) -> Result<JoinHandle<()>> {
    let rack = Some(config.client_rack.clone()).filter(|rack| !rack.is_empty());
    let max_age_ms = i64::try_from(config.client.metadata_max_age_ms).unwrap_or(i64::MAX);
    let topics = Topics::new(subscription.clone(), max_age_ms)?;
    Ok(match group.protocol {
        GroupProtocol::Classic => {
            let membership = classic::Membership::new(group, topics, rack, max_age_ms);
            task::spawn(classic::Task { link, membership }.run(closed))
        }
        GroupProtocol::Consumer => {
            let id = Uuid::from_bytes(random_uuid_bytes(&*link.cluster.environment().rng));
            let of = subscription.clone();
            let membership = consumer::Membership::new(group, of, rack, id.to_string());
            task::spawn(consumer::Task { link, membership, subscription }.run(closed))
        }
    })
}
