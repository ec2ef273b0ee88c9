//! How a group consumer gets and loses its partitions.
//!
//! Rebalances happen during polls. One that has begun owns the consumer's state and goes on in the next
//! poll, so an application that drops its polls early still gets its partitions, and the listener is
//! called once. In the meantime the application holds a stand-in, which knows the same partitions.

use std::collections::BTreeSet;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use kalda_model::{CollectTree as _, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::commits::Commits;
use super::link::{GroupEvent, Notice};
use super::listener::Change;
use super::{GroupConsumer, Revocation};
use crate::cluster::AutoCreate;
use crate::config::OffsetReset;
use crate::consumer::Seek;
use crate::group_offsets::{CommittedOffset, group_by_topic};
use crate::{Error, Result};

/// A rebalance that a poll has begun. It ends with the consumer's state.
///
/// The mutex is never locked. It only makes the consumer `Sync`.
pub(super) struct Rebalance(Mutex<Running>);

type Running = Pin<Box<dyn Future<Output = (GroupConsumer, Result<()>)> + Send>>;

impl fmt::Debug for Rebalance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rebalance")
    }
}

/// A call of the application during an interrupted rebalance.
#[derive(Debug)]
pub(super) enum Request {
    Seek(TopicPartition, Seek),
    Pause(Vec<TopicPartition>),
    Resume(Vec<TopicPartition>),
}

impl GroupConsumer {
    /// Applies all events of the membership, and first the one that a dropped poll has begun. Returns whether
    /// there was any.
    pub(super) async fn rebalance(&mut self) -> Result<bool> {
        let mut has_changed = false;
        loop {
            has_changed |= self.rebalance.is_some();
            self.finish_rebalance().await?;
            let event = self.unfinished.take().or_else(|| self.events.try_recv().ok());
            match event {
                None => return Ok(has_changed),
                Some((number, GroupEvent::Failed(error))) => {
                    // All later polls return it too.
                    self.unfinished = Some((number, GroupEvent::Failed(error.clone())));
                    return Err(error);
                }
                Some(event) => self.begin_rebalance(event),
            }
        }
    }

    fn begin_rebalance(&mut self, event: (u64, GroupEvent)) {
        let stand_in = self.stand_in();
        let mut consumer = std::mem::replace(self, stand_in);
        let running = async move {
            let outcome = consumer.on_event(event).await;
            (consumer, outcome)
        };
        self.rebalance = Some(Rebalance(Mutex::new(Box::pin(running))));
    }

    /// Waits for the end of the rebalance that has begun, if any.
    pub(super) async fn finish_rebalance(&mut self) -> Result<()> {
        let Some(Rebalance(running)) = &mut self.rebalance else { return Ok(()) };
        let (consumer, outcome) = poll_fn(|context| running.get_mut().as_mut().poll(context)).await;
        let stand_in = std::mem::replace(self, consumer);
        self.adopt(stand_in);
        outcome
    }

    /// What the application holds while a rebalance owns the state.
    fn stand_in(&self) -> Self {
        let (_, events) = mpsc::unbounded_channel();
        Self {
            group: self.group.clone(),
            cluster: self.cluster.clone(),
            consumer: self.consumer.stand_in(),
            shared: self.shared.clone(),
            events,
            notices: self.notices.clone(),
            closing: None,
            task: None,
            unfinished: None,
            rebalance: None,
            requests: Some(Vec::new()),
            is_member: self.is_member,
            assigned: self.assigned.clone(),
            unannounced: Vec::new(),
            unchecked: Vec::new(),
            commits: Commits::sharing_marks(&self.commits),
            listener: None,
            stored: self.stored.clone(),
        }
    }

    /// Repeats what the application asked of the stand-in.
    fn adopt(&mut self, mut stand_in: Self) {
        for request in stand_in.requests.take().into_iter().flatten() {
            let repeated = match request {
                Request::Seek(partition, to) => self.seek(&partition, to),
                Request::Pause(partitions) => self.pause(&partitions),
                Request::Resume(partitions) => self.resume(&partitions),
            };
            if let Err(error) = repeated {
                // The rebalance has revoked the partition.
                tracing::debug!("a call during a rebalance has no effect: {error}");
            }
        }
        if let Some(listener) = stand_in.listener.take() {
            self.listener = Some(listener);
        }
        self.stored = stand_in.stored.take();
        self.commits.marker = stand_in.commits.marker.take();
    }

    async fn on_event(&mut self, (number, event): (u64, GroupEvent)) -> Result<()> {
        // After an error the next poll tries again.
        self.unfinished = Some((number, event.clone()));
        let outcome = match event {
            GroupEvent::Assigned(partitions) => {
                self.on_assigned(&partitions.into_iter().collect_tree()).await?;
                Ok(())
            }
            GroupEvent::Revoke(revocation) => {
                let outcome = self.revoke(self.assigned.clone(), revocation).await;
                self.is_member = false;
                outcome
            }
            GroupEvent::Failed(error) => return Err(error),
        };
        self.unfinished = None;
        // If the task has ended, its last event holds the reason.
        let _ = self.notices.send(Notice::Applied(number));
        outcome
    }

    async fn on_assigned(&mut self, partitions: &BTreeSet<TopicPartition>) -> Result<()> {
        let is_gone = |partition: &&TopicPartition| !partitions.contains(*partition);
        let gone: Vec<_> = self.assigned.iter().filter(is_gone).cloned().collect();
        if !gone.is_empty() {
            self.revoke(gone, Revocation::Graceful).await?;
        }
        let is_new = |partition: &&TopicPartition| !self.assigned.contains(partition);
        let new: Vec<_> = partitions.iter().filter(is_new).cloned().collect();
        if !new.is_empty() {
            self.add(new).await?;
        }
        if self.assigned.is_empty() {
            self.warn_of_missing_topics().await;
        }
        if !self.is_member {
            self.is_member = true;
            self.commits.due = Instant::now() + self.commit_interval();
        }
        if !self.unannounced.is_empty() {
            self.call_listener(Change::Assigned, &self.unannounced.clone()).await?;
            self.unannounced.clear();
        }
        Ok(())
    }

    pub(super) fn log(&self, change: Change, partitions: &[TopicPartition]) {
        if partitions.is_empty() {
            return;
        }
        let what = match change {
            Change::Assigned => "gets",
            Change::Removed(Revocation::Graceful) => "gives back",
            Change::Removed(Revocation::Lost) => "loses",
        };
        let topics = group_by_topic(partitions);
        let topics = topics.iter().map(|(topic, partitions)| format!("{topic} {partitions:?}"));
        let topics = topics.collect::<Vec<_>>().join(", ");
        tracing::info!("this member of the group {} {what} {topics}", self.group.group_id);
    }

    /// A misspelt topic leaves the consumer without partitions, and nothing else says so.
    async fn warn_of_missing_topics(&mut self) {
        let names = std::mem::take(&mut self.unchecked);
        if names.is_empty()
            || self.cluster.refresh(Some(names.clone()), AutoCreate::Forbidden).await.is_err()
        {
            return;
        }
        for name in names {
            let code = self.cluster.with_metadata(|metadata| metadata.topic_error(&name));
            if let Some(code) = code {
                let group = &self.group.group_id;
                tracing::warn!(
                    "the group {group} gets no partitions of {name}: {}",
                    Error::from(code)
                );
            }
        }
    }

    /// Starts to read partitions at their stored or committed offsets.
    async fn add(&mut self, partitions: Vec<TopicPartition>) -> Result<()> {
        let starts = match &self.stored {
            Some(stored) => {
                let mut stored = stored.lock();
                let mut load = |partition: &TopicPartition| {
                    let offset = stored.load(&self.group.group_id, partition)?;
                    Ok(offset.map(|offset| (partition.clone(), CommittedOffset::at(offset))))
                };
                partitions.iter().filter_map(|partition| load(partition).transpose()).collect()
            }
            None => self.committed(&partitions).await,
        }?;
        let without = partitions.iter().filter(|partition| !starts.contains_key(partition));
        let without: Vec<_> = without.map(ToString::to_string).collect();
        if !without.is_empty() && self.consumer.config.auto_offset_reset == OffsetReset::None {
            let without = without.join(", ");
            let message =
                format!("Undefined offset with no reset policy for partitions: [{without}]");
            return Err(Error::InvalidArgument(message));
        }
        self.consumer.add(partitions.iter().cloned());
        for (partition, at) in starts {
            self.consumer.seek_committed(&partition, &at)?;
            self.commits.done.insert(partition, at.offset);
        }
        self.log(Change::Assigned, &partitions);
        self.unannounced.extend(partitions.iter().cloned());
        self.assigned.extend(partitions);
        self.assigned.sort();
        Ok(())
    }

    /// Stops reading partitions. Returns the error of the listener.
    async fn revoke(&mut self, partitions: Vec<TopicPartition>, how: Revocation) -> Result<()> {
        self.log(Change::Removed(how), &partitions);
        if how == Revocation::Graceful
            && let Some(marker) = &self.commits.marker
        {
            // The other members wait for this one up to `max.poll.interval.ms`.
            let allowed = Duration::from_millis(self.group.max_poll_interval_ms / 2);
            if timeout(allowed, marker.drain(&partitions)).await.is_err() {
                tracing::warn!("another member will repeat records that are still being handled");
            }
        }
        let outcome = match partitions.is_empty() {
            true => Ok(()),
            false => self.call_listener(Change::Removed(how), &partitions).await,
        };
        if how == Revocation::Graceful
            && let Err(error) = self.commit_before_revoking().await
        {
            tracing::warn!("committing positions before a rebalance failed: {error}");
        }
        self.commits.running.abort_all();
        let gone: BTreeSet<TopicPartition> = partitions.into_iter().collect_tree();
        gone.iter().for_each(|partition| self.commits.forget(partition));
        self.consumer.remove(&gone);
        self.assigned.retain(|partition| !gone.contains(partition));
        self.unannounced.retain(|partition| !gone.contains(partition));
        outcome
    }
}
