//! Reads the evicted pages that the appends of a response need. A disk that hangs delays only its own partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_model::DirectoryId;
use kalda_partitions::hosted::EvictedPage;
use kalda_protocol::messages::fetch::FetchResponse;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, timeout_at};

use super::Fetcher;
use crate::node::Node;
use crate::replicas::replica_fetcher::Key;

/// How long a response waits for its pages. A disk of a cloud reads about 1,500 in this time.
const PAGE_WAIT: Duration = Duration::from_millis(500);
/// How often the fetcher looks whether a late read has ended.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Pages of one log directory.
type Pages = BTreeMap<Key, EvictedPage>;

/// The thread that reads some [`Pages`]. If it outlasts [`PAGE_WAIT`], their partitions pause until it ends.
pub(super) struct PageRead {
    end: Receiver<()>,
    /// Sorted.
    keys: Vec<Key>,
    /// Pages that were missed meanwhile. They wait too, so that a disk that hangs holds only one thread.
    next: Pages,
}

impl PageRead {
    fn start(node: &Node, pages: Pages) -> Option<Self> {
        let (keys, pages) = pages.into_iter().unzip();
        Some(Self { end: node.load_pages(pages)?, keys, next: Pages::new() })
    }

    fn has(&self, key: Key) -> bool {
        self.keys.binary_search(&key).is_ok() || self.next.contains_key(&key)
    }

    /// Goes on with the next pages if the thread has ended. Returns whether any are left.
    fn advance(&mut self, node: &Node) -> bool {
        self.end.try_recv() == Err(TryRecvError::Empty)
            || Self::start(node, std::mem::take(&mut self.next)).map(|next| *self = next).is_some()
    }
}

impl Fetcher {
    /// Afterwards, a partition can append without a read unless [`Fetcher::lacks_page`] says so.
    pub(super) async fn await_pages(&mut self, response: &FetchResponse, version: i16) {
        let evicted = self.evicted(response, version);
        if evicted.is_empty() {
            return;
        }
        let (mut reads, deadline) = (Vec::new(), Instant::now() + PAGE_WAIT);
        for (directory, pages) in evicted {
            match self.late_reads.get_mut(&directory) {
                Some(late) => late.next.extend(pages),
                None => reads
                    .extend(PageRead::start(&self.replicas.node, pages).map(|it| (directory, it))),
            }
        }
        for (directory, mut read) in reads {
            if timeout_at(deadline, &mut read.end).await.is_err() {
                self.late_reads.insert(directory, read);
            }
        }
    }

    pub(super) fn lacks_page(&self, key: Key) -> bool {
        self.late_reads.values().any(|read| read.has(key))
    }

    /// Extends the pauses of the partitions whose page is still missing.
    pub(super) fn look_at_late_reads(&mut self) {
        self.late_reads.retain(|_, read| read.advance(&self.replicas.node));
        for key in self.late_reads.values().flat_map(|it| it.keys.iter().chain(it.next.keys())) {
            self.paused.entry(*key).and_modify(|until| *until = Instant::now() + LOOK_AGAIN);
        }
    }

    fn evicted(&self, response: &FetchResponse, version: i16) -> BTreeMap<DirectoryId, Pages> {
        let (now_ms, mut all) =
            (self.replicas.node.clock.monotonic_ms(), BTreeMap::<_, Pages>::new());
        for topic in &response.responses {
            let Some(id) = self.topic_id(topic.topic_id, &topic.topic, version) else { continue };
            let growing = (topic.partitions.iter())
                .filter(|data| data.records.as_ref().is_some_and(|it| !it.is_empty()))
                .map(|data| (id, data.partition_index));
            for key in growing.filter(|key| !self.lacks_page(*key)) {
                if let Some(hosted) = self.partitions.get(&key).map(|it| &it.hosted)
                    && let Some(page) = hosted.evicted_page(now_ms)
                {
                    all.entry(hosted.directory().id).or_default().insert(key, page);
                }
            }
        }
        all
    }
}
