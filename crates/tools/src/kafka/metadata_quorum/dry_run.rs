//! The dry run of a change of the voters. Kafka's protocol has no request for it, so the tool watches the fetches of
//! the voters, as the leader does before the real change.

use std::time::Duration;

use kalda_client::Admin;
use kalda_client::admin::{QuorumDescription, QuorumReplica};
use kalda_extensions::voters::no_majority;
use kalda_inspect::polling::Polling;
use kalda_model::{BrokerId, Uuid};

use crate::failure::{Failure, Outcome};

/// The default of `controller.quorum.fetch.timeout.ms`.
const FETCH_WAIT: Duration = Duration::from_secs(2);

/// The id of a node and that of its metadata directory.
type Key = (BrokerId, Uuid);

#[derive(Clone, Copy)]
pub(super) enum Change {
    Add(Key),
    Remove(Key),
}

/// Fails unless a majority of the resulting voters fetches from now on.
pub(super) async fn check(admin: &Admin, change: Change) -> Outcome {
    // The leader's own time of fetch is its clock.
    let since_ms =
        admin.describe_quorum().await?.leader_replica().and_then(|own| own.last_fetch_ms);
    let polling = Polling::start();
    loop {
        polling.pause().await;
        let is_last = polling.waited() >= FETCH_WAIT;
        match too_silent(&admin.describe_quorum().await?, change, since_ms) {
            None => return Ok(()),
            Some(silent) if is_last => return Err(Failure::Message(no_majority(&silent))),
            Some(_) => {}
        }
    }
}

/// The resulting voters without a fetch from `since_ms` on, if the others are no majority.
fn too_silent(
    quorum: &QuorumDescription,
    change: Change,
    since_ms: Option<i64>,
) -> Option<Vec<BrokerId>> {
    let key = |replica: &QuorumReplica| (replica.id, replica.directory);
    let mut voters = Vec::from_iter(quorum.voters.iter().map(key));
    match change {
        Change::Add(new) => voters.push(new),
        Change::Remove(old) => voters.retain(|voter| *voter != old),
    }
    let is_silent = |voter: &&Key| {
        let mut replicas = quorum.voters.iter().chain(&quorum.observers);
        !replicas.any(|replica| key(replica) == **voter && replica.last_fetch_ms >= since_ms)
    };
    let silent = Vec::from_iter(voters.iter().filter(is_silent).map(|(id, _)| *id));
    (!silent.is_empty() && silent.len() * 2 >= voters.len()).then_some(silent)
}
