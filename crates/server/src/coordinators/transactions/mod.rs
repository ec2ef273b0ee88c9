//! The transaction coordinator of this broker, and the requests about transactions between brokers:
//! the end markers, and the verification of partitions.

mod ending;
mod markers;
mod verification;

use std::sync::Arc;
use std::time::Duration;

use kalda_coordinator::{TransactionEnding, TransactionShard};
use kalda_model::LeaderEpoch;
use kalda_net::task::spawn_local;

pub(crate) use markers::{Marker, MarkersToWrite, Written, write_markers};
pub(crate) use verification::add_partitions;

use crate::config::settings::{InternalTopic, Settings};
use crate::coordinators::Coordinators;
use crate::coordinators::runtime::{Gathering, Hosted, LiveShard, Shards, run_timers};

/// The transaction coordinators of this broker, one for each partition that it leads.
pub(crate) type TransactionCoordinator = Shards<TransactionShard>;

/// The batched requests to other brokers.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    markers: Gathering<MarkersToWrite>,
    verifications: Gathering<verification::Verification>,
}

impl Hosted for TransactionShard {
    const TOPIC: InternalTopic = InternalTopic::TRANSACTIONS;

    type Outbox = Outbox;

    fn new(settings: &Settings, leader_epoch: LeaderEpoch) -> Self {
        Self::new(settings.transactions.clone(), leader_epoch.0)
    }

    fn shards(coordinators: &Coordinators) -> &Shards<Self> {
        &coordinators.transactions
    }

    fn commit_wait(settings: &Settings) -> Duration {
        settings.peers.request_timeout
    }

    fn deliver(
        coordinators: &Arc<Coordinators>,
        owner: &Arc<LiveShard<Self>>,
        endings: Vec<TransactionEnding>,
    ) {
        for ending in endings {
            let (coordinators, owner) = (Arc::clone(coordinators), Arc::clone(owner));
            spawn_local(async move { ending::deliver(&coordinators, &owner, ending).await });
        }
    }
}

/// Runs the coordinators until the broker stops. They also abort transactions that time out.
pub(crate) async fn run(coordinators: Arc<Coordinators>) {
    run_timers::<TransactionShard>(coordinators).await;
}
