//! Takes jobs without being a member of their group, and settles them by a receipt. Only Kalda serves that.
//!
//! A member gets a job from each leader at once, and loses its jobs with its connection. Here the leaders are asked one
//! after the other, so no job waits in a buffer, and only the end of its lock takes a job away.

mod receipt;
mod source;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kalda_model::BrokerId;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::consumer::ConsumedRecord;
use crate::{Client, Error, Result};
pub use receipt::{Receipt, Settlement};
use source::Source;

/// The pause after a failure that may pass.
const RETRY: Duration = Duration::from_millis(200);

/// A record that a worker has taken.
#[derive(Clone, PartialEq, Debug)]
pub struct Job {
    /// The record.
    pub record: ConsumedRecord,
    /// Counts from one.
    pub attempt: i16,
    /// How long it stays locked, also after each renewal.
    pub lock: Duration,
    /// With it, any client that may read the queue can settle the job.
    pub receipt: Receipt,
}

/// Queues in the order of their priority. Many tasks can take from them at the same time.
#[derive(Debug)]
pub struct Queues {
    sources: Vec<Arc<Source>>,
    turn: AtomicUsize,
    /// Of the tasks that wait, only the one with this lock asks the leaders.
    watches: Mutex<Watches>,
}

/// The requests that wait for a job: at most one for each source and leader.
#[derive(Debug, Default)]
struct Watches {
    tasks: JoinSet<(usize, BrokerId, Result<()>)>,
    watched: BTreeSet<(usize, BrokerId)>,
}

impl Client {
    /// The queues with these names. `topics` replaces the topics that each has read so far, unless it is empty.
    #[doc(hidden)]
    #[must_use]
    pub fn queues(&self, names: &[&str], topics: &[&str]) -> Queues {
        let another = || self.cluster.another(self.cluster.config().clone());
        let takes = another();
        let source = |name: &&str| {
            Arc::new(Source::new(name, topics, self.admin(), Arc::clone(&takes), another()))
        };
        Queues {
            sources: names.iter().map(source).collect(),
            turn: AtomicUsize::new(0),
            watches: Mutex::default(),
        }
    }
}

impl Queues {
    /// Takes up to `count` jobs from the first queue that has any. Without one, it waits until `end`. The caller must not
    /// drop this future in place of that, because a job may be on its way.
    ///
    /// # Errors
    /// A queue does not exist or is not allowed. Or there is no job, and a leader that may have one has not responded.
    pub async fn take(&self, count: i32, end: impl Future<Output = ()>) -> Result<Vec<Job>> {
        let (mut end, mut watches) = (pin!(end), None);
        loop {
            let taken = match self.take_now(count).await {
                Ok(jobs) if jobs.is_empty() => Ok(jobs),
                Err(error) if may_pass(&error) => Err(error),
                over => return over,
            };
            let news = async {
                match &mut watches {
                    None => watches = Some(self.watches.lock().await),
                    Some(_) if taken.is_err() => sleep(RETRY).await,
                    Some(watches) => self.watch(watches).await,
                }
            };
            tokio::select! {
                biased;
                () = &mut end => return taken,
                () = news => {}
            }
        }
    }

    /// Whether a later [`Self::take`] may succeed after this error.
    #[must_use]
    pub fn may_pass(error: &Error) -> bool {
        may_pass(error)
    }

    async fn take_now(&self, count: i32) -> Result<Vec<Job>> {
        let (turn, mut nothing) = (self.turn.fetch_add(1, Ordering::Relaxed), Ok(Vec::new()));
        for source in &self.sources {
            match source.take(count, turn).await {
                Ok(jobs) if jobs.is_empty() => {}
                Err(error) if may_pass(&error) => nothing = Err(error),
                over => return over,
            }
        }
        nothing
    }

    /// Returns when there may be a job.
    async fn watch(&self, Watches { tasks, watched }: &mut Watches) {
        for (at, source) in self.sources.iter().enumerate() {
            for leader in
                source.leaders().into_iter().filter(|leader| watched.insert((at, *leader)))
            {
                let source = Arc::clone(source);
                tasks.spawn(async move { (at, leader, source.watch(leader).await) });
            }
        }
        match tasks.join_next().await {
            Some(Ok((at, leader, outcome))) if watched.remove(&(at, leader)) && outcome.is_ok() => {
            }
            _ => sleep(RETRY).await,
        }
    }
}

fn may_pass(error: &Error) -> bool {
    error.is_retriable() || matches!(error, Error::Disconnected { .. } | Error::Timeout(_))
}
