//! Looks for the leaders of a share consumer's topics in the background, so that the other partitions are still read.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Result;
use crate::cluster::{AutoCreate, Cluster};

/// The refreshes of the metadata, one at a time.
#[derive(Debug)]
pub(super) struct Leaders {
    cluster: Arc<Cluster>,
    topics: Vec<String>,
    running: JoinSet<Result<()>>,
    /// Refreshes in a row after which a partition had no leader.
    attempts: u32,
}

impl Leaders {
    pub(super) fn new(cluster: Arc<Cluster>, topics: Vec<String>) -> Self {
        Self { cluster, topics, running: JoinSet::new(), attempts: 0 }
    }

    /// A leader has returned an error, or cannot be reached.
    pub(super) fn on_stale(&mut self) {
        if self.running.is_empty() {
            self.refresh_after(Duration::ZERO);
        }
    }

    /// Refreshes with a backoff for as long as a partition has no leader.
    pub(super) fn on_looked_up(&mut self, is_one_missing: bool) {
        if !is_one_missing {
            self.attempts = 0;
        } else if self.running.is_empty() {
            self.attempts = self.attempts.saturating_add(1);
            self.refresh_after(self.cluster.retry_wait(self.attempts));
        }
    }

    fn refresh_after(&mut self, wait: Duration) {
        let (cluster, topics) = (Arc::clone(&self.cluster), Some(self.topics.clone()));
        self.running.spawn(async move {
            sleep(wait).await;
            cluster.refresh(topics, AutoCreate::Forbidden).await.map(drop)
        });
    }

    /// Waits for the end of a refresh. Returns only an error that another attempt would repeat.
    pub(super) async fn refreshed(&mut self) -> Result<()> {
        match self.running.join_next().await {
            None => std::future::pending().await,
            Some(Ok(Err(error))) if !error.is_retriable() => Err(error),
            Some(_) => Ok(()),
        }
    }
}
