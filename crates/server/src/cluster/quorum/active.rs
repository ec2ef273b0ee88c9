//! The state of the active controller: the newest metadata, which may be ahead of the committed
//! records, and the requests that wait for the commit.

use std::collections::VecDeque;

use kalda_controller::{BrokerSessions, bootstrap_records};
use kalda_metadata::{BalanceNote, Changes, Image, MetadataLoader};
use kalda_model::{LeaderEpoch, MonotonicMs, Offset};
use kalda_partitions::DataDirectory;
use kalda_protocol::stored::metadata::MetadataRecord;

use super::handle::{Completion, Unavailable};
use crate::cluster::Cluster;
use crate::cluster::disk_watch::Samples;

/// The first records of a new cluster: those of the formatted directory, or else the defaults of
/// this binary.
pub(super) fn first_records(cluster: &Cluster, directory: &DataDirectory) -> Vec<MetadataRecord> {
    let found = kalda_raft::read_bootstrap(&*cluster.node.disk, directory.path());
    let records = found.unwrap_or_else(|error| {
        tracing::error!("{error}; the new cluster starts with the default features");
        None
    });
    let records = records.filter(|records| !records.is_empty());
    let mut records = records.unwrap_or_else(bootstrap_records);
    records.push(BalanceNote::NewCluster.record(Some("true".to_owned())));
    records
}

/// The controller while this node is the leader.
pub(super) struct Active {
    pub(super) epoch: LeaderEpoch,
    /// The state after all decisions, committed or not.
    pub(super) loader: MetadataLoader,
    pub(super) sessions: BrokerSessions,
    pending: VecDeque<Pending>,
    /// When the newest committed decision was appended.
    pub(super) confirmed_ms: MonotonicMs,
    /// How long commits take. With a slow disk here, these are the sync times of the other voters.
    pub(super) commits: Samples,
    /// Since when the disk of this node has been far slower than that.
    pub(super) slow_since_ms: Option<MonotonicMs>,
    /// When to check for preferred leaders next.
    pub(super) balance_at: MonotonicMs,
    /// When to check for partitions without a leader next.
    pub(super) unclean_at: MonotonicMs,
    /// When to write the next no-op record, which shows how far behind the brokers are.
    pub(super) noop_at: MonotonicMs,
    /// When to remove expired delegation tokens next.
    pub(super) tokens_at: MonotonicMs,
    /// When to look for shrinks whose lease has lapsed.
    pub(super) shrinks_at: MonotonicMs,
    /// The next look at the notes about deleted topics.
    pub(super) deletions_at: MonotonicMs,
}

/// A decision that is not committed yet.
struct Pending {
    /// The time at which its request was handled. A heartbeat that waits for its own records has this time.
    decided_ms: MonotonicMs,
    appended_us: i64,
    /// The decision is committed when the high watermark reaches this offset.
    end: Offset,
    /// The state after the decision.
    loader: MetadataLoader,
    changes: Changes,
    completions: Vec<Completion>,
}

/// Committed decisions.
pub(super) struct Committed {
    /// When the first of them was appended.
    pub(super) appended_us: i64,
    pub(super) loader: MetadataLoader,
    pub(super) end: Offset,
    pub(super) changes: Changes,
    pub(super) completions: Vec<(Offset, Completion)>,
}

impl Active {
    pub(super) fn new(
        epoch: LeaderEpoch,
        loader: MetadataLoader,
        sessions: BrokerSessions,
    ) -> Self {
        let pending = VecDeque::new();
        let unset = MonotonicMs(0);
        Self {
            epoch,
            loader,
            sessions,
            pending,
            confirmed_ms: unset,
            commits: Samples::default(),
            slow_since_ms: None,
            balance_at: unset,
            unclean_at: unset,
            noop_at: unset,
            tokens_at: unset,
            shrinks_at: unset,
            deletions_at: unset,
        }
    }

    pub(super) fn image(&self) -> &Image {
        self.loader.image()
    }

    /// When the oldest decision that is not committed was made.
    pub(super) fn waiting_since_ms(&self) -> Option<MonotonicMs> {
        self.pending.front().map(|oldest| oldest.decided_ms)
    }

    /// Adds a decision that was appended and replayed.
    pub(super) fn push(
        &mut self,
        end: Offset,
        changes: Changes,
        completion: Option<Completion>,
        decided_ms: MonotonicMs,
        appended_us: i64,
    ) {
        let (loader, completions) = (self.loader.clone(), completion.into_iter().collect());
        self.pending.push_back(Pending {
            decided_ms,
            appended_us,
            end,
            loader,
            changes,
            completions,
        });
    }

    /// Defers a response that depends on the newest state until that state is committed. Returns
    /// `completion` if everything is committed.
    pub(super) fn await_newest(&mut self, completion: Completion) -> Option<Completion> {
        match self.pending.back_mut() {
            Some(newest) => {
                newest.completions.push(completion);
                None
            }
            None => Some(completion),
        }
    }

    /// Removes and returns the decisions below the high watermark `to`.
    pub(super) fn commit(&mut self, to: Offset) -> Option<Committed> {
        let mut committed: Option<Committed> = None;
        while self.pending.front().is_some_and(|pending| pending.end <= to) {
            let Some(Pending { appended_us, end, loader, changes, completions, .. }) =
                self.pending.pop_front()
            else {
                break;
            };
            let (first_us, mut all, mut earlier) = match committed.take() {
                Some(before) => (before.appended_us, before.changes, before.completions),
                None => (appended_us, Changes::default(), Vec::new()),
            };
            all.extend(changes);
            earlier.extend(completions.into_iter().map(|completion| (end, completion)));
            committed = Some(Committed {
                appended_us: first_us,
                loader,
                end,
                changes: all,
                completions: earlier,
            });
        }
        committed
    }

    /// Fails all pending requests, because this node is no longer the leader. It cannot know
    /// whether their decisions will be committed.
    pub(super) fn fail(self, why: &Unavailable) {
        for completion in self.pending.into_iter().flat_map(|pending| pending.completions) {
            completion(Err(why.clone()));
        }
    }
}
