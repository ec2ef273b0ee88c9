//! The messages for a fetcher, from the metadata publisher and the flushers.
//!
//! Partitions send messages while they hold their lock, so code in this module must not take the
//! lock of a partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kalda_model::TopicId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::hosted::HostedPartition;

/// A partition, by its topic's id and its index.
pub type Key = (TopicId, i32);

/// One message.
#[derive(Debug)]
pub enum News {
    /// Copy the partition from this fetcher's leader. It is new, or has a new leader epoch.
    Follow(Arc<HostedPartition>),
    /// Take the partition from another fetcher of the same leader. That is not worth cancelling a fetch.
    Continue(Arc<HostedPartition>),
    /// Stop copying the partition.
    Leave(Key),
    /// The copied records of the partition are on disk.
    Flushed(Key),
}

/// The messages for one fetcher, in order.
#[derive(Debug, Default)]
pub struct Inbox {
    news: Mutex<Vec<News>>,
    wake: Notify,
    /// Whether there is a new partition to copy that is not in the current fetch.
    has_follow: AtomicBool,
    follow: Notify,
}

impl Inbox {
    /// Called after the copied records of a partition were flushed.
    pub fn on_flushed(&self, topic: TopicId, index: i32) {
        self.send(News::Flushed((topic, index)));
    }

    /// Adds a message and wakes the fetcher.
    pub fn send(&self, news: News) {
        let is_follow = matches!(news, News::Follow(_));
        self.news.lock().push(news);
        self.wake.notify_one();
        if is_follow {
            self.has_follow.store(true, Ordering::Release);
            self.follow.notify_one();
        }
    }

    /// Takes all messages, the oldest first.
    pub fn take(&self) -> Vec<News> {
        // Cleared first, so that later messages set it again.
        self.has_follow.store(false, Ordering::Release);
        std::mem::take(&mut *self.news.lock())
    }

    /// Whether there are no messages.
    pub fn is_empty(&self) -> bool {
        self.news.lock().is_empty()
    }

    /// Returns when there are messages.
    pub async fn changed(&self) {
        while self.is_empty() {
            self.wake.notified().await;
        }
    }

    /// Returns when there is another partition to copy.
    pub async fn has_another(&self) {
        while !self.has_follow.load(Ordering::Acquire) {
            self.follow.notified().await;
        }
    }
}
