//! Repeats backups while `backup.url` is set.
//!
//! The running broker with the lowest id makes them, on a thread of its own, as a client with the
//! login of the brokers. The store tells when the last one was made, so nothing else is remembered.
//! Two brokers that both take the duty do no harm: only one can finish a backup with its number.

use std::sync::Arc;
use std::time::Duration;

use kalda_moves::query::Schedule;
use kalda_moves::{Error, Keep, SaveOptions, Summary};
use tokio::time::sleep;

use super::duty::{self, client, on_thread};
use crate::requests::backup::{Plan, credentials, has_duty};
use crate::requests::broker::Broker;

/// The longest time until a broker looks again whether the duty is its own, or repeats a failure.
const CHECK_MS_MAX: i64 = 60_000;
/// How long an erasure repeats a request to the store before it reports the error, and then pauses.
const ERASE_PATIENCE: Duration = Duration::from_secs(5);

/// Follows the settings until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let reset = || {
        *broker.backups.state.lock() = Schedule::default();
        broker.backups.erasures.clear();
    };
    duty::follow(&broker.node, Plan::of, reset, async |plan| follow(&broker, plan).await).await;
}

async fn follow(broker: &Arc<Broker>, plan: &Plan) {
    let (clock, state) = (&broker.node.clock, &broker.backups.state);
    let check_ms = plan.interval_ms.min(CHECK_MS_MAX);
    loop {
        erase(broker, plan).await;
        let until_due =
            |newest: &Summary| newest.time_ms.saturating_add(plan.interval_ms) - clock.wall_ms().0;
        let due_ms = state.lock().newest.as_ref().map_or(0, until_due);
        let pause_ms = if due_ms > 0 {
            due_ms.min(check_ms)
        } else if has_duty(broker).await {
            state.lock().is_running = true;
            let (own, plan) = (Arc::clone(broker), plan.clone());
            let work = async move || back_up(&own, &plan).await;
            let outcome = on_thread(&broker.node, "kalda-backup", work).await;
            let mut state = state.lock();
            (state.is_running, state.error) = (false, outcome.err());
            state
                .error
                .iter()
                .for_each(|error| tracing::error!("the scheduled backup failed: {error}"));
            if state.error.is_some() { check_ms } else { 0 }
        } else {
            *state.lock() = Schedule::default();
            check_ms
        };
        let mut pause = std::pin::pin!(sleep(Duration::from_millis(pause_ms.unsigned_abs())));
        loop {
            tokio::select! {
                biased;
                () = &mut pause => break,
                () = broker.backups.erasures.requested.notified() => erase(broker, plan).await,
            }
        }
    }
}

/// Does the erasures that clients wait for.
async fn erase(broker: &Arc<Broker>, plan: &Plan) {
    if !broker.backups.erasures.are_due(&broker.node) || !has_duty(broker).await {
        return;
    }
    let (own, plan) = (Arc::clone(broker), plan.clone());
    let work = async move || {
        let repository = plan.open(&own.node).map(|(_, it)| it.with_patience(ERASE_PATIENCE));
        own.backups.erasures.perform(&own.node, repository).await;
        Ok(())
    };
    if let Err(error) = on_thread(&broker.node, "kalda-backup", work).await {
        tracing::error!("the erasure in the backups failed: {error}");
    }
    if broker.backups.erasures.are_due(&broker.node) {
        sleep(ERASE_PATIENCE).await;
    }
}

async fn back_up(broker: &Broker, plan: &Plan) -> Result<(), Error> {
    let keep = plan.keep.as_deref().map(str::parse::<Keep>).transpose().map_err(Error::Refused)?;
    let (location, repository) = plan.open(&broker.node)?;
    let now_ms = broker.node.clock.wall_ms().0;
    // A store that is not there is reported at once.
    match repository.clone().with_patience(Duration::ZERO).newest().await {
        Ok(Some(newest)) if now_ms - newest.time_ms < plan.interval_ms => {
            broker.backups.state.lock().newest = Some(newest);
            return Ok(());
        }
        Ok(newest) => broker.backups.state.lock().newest = newest,
        // The next backup does without it.
        Err(Error::Damaged { .. }) => {}
        Err(error) => return Err(error),
    }
    let admin = client(broker, "kalda-backup")?.admin();
    let notes = |note| tracing::warn!("backup: {note}");
    // The operator has allowed the place.
    let (keys, options) = (credentials(&broker.node.image()), SaveOptions::default());
    let saved =
        kalda_moves::save_with_keys(&admin, &repository, options, Some(&keys), &notes).await?;
    tracing::info!("backup {} is at {location}, with {} new bytes", saved.number, saved.new_bytes);
    broker.backups.state.lock().newest = Some(saved);
    repository.prune(keep).await.map(drop)
}
