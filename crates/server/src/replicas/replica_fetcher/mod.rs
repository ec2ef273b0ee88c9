//! Copies partitions from their leaders (`ReplicaFetcherManager`), and assigns each partition to a
//! fetcher.
//!
//! A fetcher belongs to one leader. It has its own connection and fetch session, and one request at
//! a time. The metadata publisher reports changed partitions. The fetchers are spread over the
//! shards.

mod fetcher;
mod leader_offsets;
mod round;
mod session;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use kalda_model::BrokerId;
use kalda_partitions::HostedPartition;
use kalda_partitions::fetcher_inbox::{Inbox, Key, News};
use kalda_protocol::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::replicas::Replicas;

/// The identity of a fetcher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Slot {
    leader: BrokerId,
    /// Below `num.replica.fetchers`.
    index: i64,
    lane: Lane,
}

/// Which replicas a fetcher copies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Lane {
    /// Those that producers may wait for. Each replica begins here.
    InSync,
    /// Those that are far behind.
    CatchUp,
}

/// The error code in a response. An unknown code is an error too.
fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// The number of event loops for which one fetcher for each leader is enough.
const LOOPS_PER_FETCHER: usize = 4;

/// All fetchers of a broker.
#[derive(Debug)]
pub(crate) struct Fetchers {
    /// The number of fetchers for each leader, unless it is set.
    enough: i64,
    state: Mutex<Assignment>,
    has_new: Notify,
}

#[derive(Debug, Default)]
struct Assignment {
    /// `num.replica.fetchers`.
    per_leader: Option<i64>,
    inboxes: BTreeMap<Slot, Arc<Inbox>>,
    by_partition: BTreeMap<Key, Slot>,
    /// Fetchers that must be started.
    new: Vec<(Slot, Arc<Inbox>)>,
}

impl Fetchers {
    pub(crate) fn new(event_loops: usize) -> Self {
        let enough = i64::try_from(event_loops.div_ceil(LOOPS_PER_FETCHER)).unwrap_or(1);
        Self { enough, state: Mutex::default(), has_new: Notify::new() }
    }

    /// Spreads the partitions again if `num.replica.fetchers` has changed.
    pub(crate) fn on_settings(replicas: &Replicas) {
        let wanted = replicas.node.dynamic().fetchers_per_leader;
        let before = std::mem::replace(&mut replicas.fetchers.state.lock().per_leader, wanted);
        if before != wanted {
            replicas.fetchers.on_partitions_changed(&replicas.partitions.all());
        }
    }

    /// Assigns partitions to fetchers after they were created, have another leader or leader epoch,
    /// or are no longer followed. The partitions must already have the new metadata. Can be called
    /// from any thread.
    pub(crate) fn on_partitions_changed(&self, partitions: &[Arc<HostedPartition>]) {
        let mut state = self.state.lock();
        let per_leader = state.per_leader.unwrap_or(self.enough).max(1);
        for partition in partitions {
            let slot = partition.followed().map(|leader| {
                // Spreads the partitions of one topic, and also partition 0 of many topics.
                let spread =
                    i64::from(partition.topic_id.to_bytes()[15]) + i64::from(partition.index);
                Slot { leader, index: spread.rem_euclid(per_leader), lane: Lane::InSync }
            });
            state.assign(partition, slot, News::Follow);
        }
        let has_new = !state.new.is_empty();
        drop(state);
        if has_new {
            self.has_new.notify_one();
        }
    }

    /// Passes a partition to the other fetcher of its leader, unless new metadata has already taken it away.
    fn change_lane(&self, partition: &Arc<HostedPartition>, from: Slot, lane: Lane) {
        let mut state = self.state.lock();
        if state.by_partition.get(&(partition.topic_id, partition.index)) == Some(&from) {
            tracing::debug!("{}-{} changes to the lane {lane:?}", partition.topic, partition.index);
            state.assign(partition, Some(Slot { lane, ..from }), News::Continue);
            self.has_new.notify_one();
        }
    }

    /// The number of fetchers in [`Lane::CatchUp`].
    fn catching_up(&self) -> u16 {
        let count = self.state.lock().inboxes.keys().filter(|it| it.lane == Lane::CatchUp).count();
        u16::try_from(count).unwrap_or(u16::MAX)
    }

    /// Removes a fetcher without partitions. Returns whether it can end: a new message may have
    /// arrived.
    fn retire(&self, slot: Slot, inbox: &Inbox) -> bool {
        let mut state = self.state.lock();
        let is_idle = inbox.is_empty();
        if is_idle {
            state.inboxes.remove(&slot);
        }
        is_idle
    }
}

impl Assignment {
    fn assign(
        &mut self,
        partition: &Arc<HostedPartition>,
        slot: Option<Slot>,
        news: fn(Arc<HostedPartition>) -> News,
    ) {
        let key = (partition.topic_id, partition.index);
        let before = self.by_partition.get(&key).copied();
        if before != slot
            && let Some(inbox) = before.and_then(|before| self.inboxes.get(&before))
        {
            inbox.send(News::Leave(key));
        }
        let Some(slot) = slot else {
            if self.by_partition.remove(&key).is_some() {
                partition.set_fetcher(Weak::new());
            }
            return;
        };
        let new = &mut self.new;
        let inbox = self.inboxes.entry(slot).or_insert_with(|| {
            let inbox = Arc::<Inbox>::default();
            new.push((slot, Arc::clone(&inbox)));
            inbox
        });
        partition.set_fetcher(Arc::downgrade(inbox));
        inbox.send(news(Arc::clone(partition)));
        self.by_partition.insert(key, slot);
    }
}

/// A fetcher that must be started.
#[derive(Debug)]
pub(crate) struct NewFetcher {
    slot: Slot,
    inbox: Arc<Inbox>,
}

impl NewFetcher {
    /// Copies until no partitions are left. Runs on the event loop that polls it first.
    pub(crate) async fn run(self, replicas: Arc<Replicas>) {
        fetcher::run(replicas, self.slot, self.inbox).await;
    }
}

/// Passes new fetchers to `place`, which chooses their event loops, until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>, mut place: impl FnMut(NewFetcher)) {
    loop {
        let new = std::mem::take(&mut replicas.fetchers.state.lock().new);
        for (slot, inbox) in new {
            place(NewFetcher { slot, inbox });
        }
        tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            () = replicas.fetchers.has_new.notified() => {}
        }
    }
}
