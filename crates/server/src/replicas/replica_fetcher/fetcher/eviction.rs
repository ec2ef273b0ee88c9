//! Reads the evicted pages that the appends of a response need. A disk that hangs delays only its own partitions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_partitions::directory::DataDirectory;
use kalda_protocol::messages::fetch::FetchResponse;
use kalda_storage::LastPage;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Instant, timeout_at};

use super::Fetcher;
use crate::replicas::replica_fetcher::Key;

/// How long a response waits for its pages. A disk of a cloud reads about 1,500 in this time.
const PAGE_WAIT: Duration = Duration::from_millis(500);
/// How often the fetcher looks whether a late read has ended.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// A read that has outlasted [`PAGE_WAIT`]. Its partitions pause until it ends.
pub(super) struct LateRead {
    end: Receiver<()>,
    keys: BTreeSet<Key>,
}

/// The evicted pages of one log directory.
struct Evicted {
    directory: Arc<DataDirectory>,
    keys: BTreeSet<Key>,
    pages: Vec<LastPage>,
}

impl Fetcher {
    /// Afterwards, a partition can append without a read unless [`Fetcher::lacks_page`] says so.
    pub(super) async fn await_pages(&mut self, response: &FetchResponse, version: i16) {
        let start = |Evicted { keys, pages, .. }| {
            Some(LateRead { end: self.replicas.node.load_pages(pages)?, keys })
        };
        let reads = Vec::from_iter(self.evicted(response, version).into_iter().filter_map(start));
        let mut deadline = None;
        for mut read in reads {
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + PAGE_WAIT);
            if timeout_at(deadline, &mut read.end).await.is_err() {
                self.late_reads.push(read);
            }
        }
    }

    pub(super) fn lacks_page(&self, key: Key) -> bool {
        self.late_reads.iter().any(|read| read.keys.contains(&key))
    }

    /// Extends the pauses of the partitions whose read still runs.
    pub(super) fn look_at_late_reads(&mut self) {
        self.late_reads.retain_mut(|read| read.end.try_recv() == Err(TryRecvError::Empty));
        for key in self.late_reads.iter().flat_map(|read| &read.keys) {
            self.paused.entry(*key).and_modify(|until| *until = Instant::now() + LOOK_AGAIN);
        }
    }

    fn evicted(&self, response: &FetchResponse, version: i16) -> Vec<Evicted> {
        let (now_ms, mut all) = (self.replicas.node.clock.monotonic_ms(), Vec::<Evicted>::new());
        for topic in &response.responses {
            let Some(id) = self.topic_id(topic.topic_id, &topic.topic, version) else { continue };
            let growing = (topic.partitions.iter())
                .filter(|data| data.records.as_ref().is_some_and(|it| !it.is_empty()))
                .map(|data| (id, data.partition_index));
            for key in growing.filter(|key| !self.lacks_page(*key)) {
                let Some(hosted) = self.partitions.get(&key).map(|it| &it.hosted) else { continue };
                let Some(page) = hosted.evicted_page(now_ms) else { continue };
                let directory = hosted.directory();
                match all.iter_mut().find(|it| Arc::ptr_eq(&it.directory, &directory)) {
                    Some(evicted) => {
                        evicted.keys.insert(key);
                        evicted.pages.push(page);
                    }
                    None => all.push(Evicted {
                        directory,
                        keys: BTreeSet::from([key]),
                        pages: vec![page],
                    }),
                }
            }
        }
        all
    }
}
