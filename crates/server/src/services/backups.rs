//! Repeats backups while `backup.url` is set.
//!
//! The running broker with the lowest id makes them, on a thread of its own, as a client with the
//! login of the brokers. The store tells when the last one was made, so nothing else is remembered.
//! Two brokers that both take the duty do no harm: only one can finish a backup with its number.

use std::sync::Arc;
use std::time::Duration;

use kalda_moves::query::Schedule;
use kalda_moves::{Error, Keep, SaveOptions, Saved, Scope, Selection, Summary};
use tokio::time::sleep;

use super::duty::{self, client, on_thread};
use crate::requests::backup::{BackupSettings, credentials, has_duty};
use crate::requests::broker::Broker;

/// The longest time until a broker looks again whether the duty is its own, or repeats a failure.
const CHECK_MS_MAX: i64 = 60_000;
/// How long an erasure repeats a request to the store before it reports the error, and then pauses.
const ERASE_RETRY_TIME: Duration = Duration::from_secs(5);

/// Follows the settings until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let reset = || broker.backups.reset(&broker.node);
    duty::follow(&broker.node, BackupSettings::of, reset, async |plan| follow(&broker, plan).await)
        .await;
}

async fn follow(broker: &Arc<Broker>, plan: &BackupSettings) {
    let (clock, state) = (&broker.node.clock, &broker.backups.state);
    let check_ms = plan.interval_ms.min(CHECK_MS_MAX);
    loop {
        erase(broker, plan).await;
        let until_due =
            |newest: &Summary| newest.time_ms.saturating_add(plan.interval_ms) - clock.wall_ms().0;
        let due_ms = state.lock().newest.as_ref().map_or(0, until_due);
        // A retry has been promised if the state says so.
        let is_early = due_ms > 0 && !state.lock().is_running;
        // Another broker may have taken over since this one has failed.
        let has_failed = state.lock().error.is_some();
        let pause_ms = if is_early && (!has_failed || has_duty(broker).await) {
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
        broker.node.announce();
        let mut pause = std::pin::pin!(sleep(Duration::from_millis(pause_ms.unsigned_abs())));
        loop {
            tokio::select! {
                biased;
                () = &mut pause => break,
                () = broker.backups.retry.notified() => break,
                () = broker.backups.erasures.requested.notified() => erase(broker, plan).await,
            }
        }
    }
}

/// Does the erasures that clients wait for.
async fn erase(broker: &Arc<Broker>, plan: &BackupSettings) {
    if !broker.backups.erasures.are_due(&broker.node) || !has_duty(broker).await {
        return;
    }
    let (own, plan) = (Arc::clone(broker), plan.clone());
    let work = async move || {
        let repository = plan.open(&own.node).map(|(_, it)| it.with_retry_time(ERASE_RETRY_TIME));
        own.backups.erasures.perform(&own.node, repository).await;
        Ok(())
    };
    if let Err(error) = on_thread(&broker.node, "kalda-backup", work).await {
        tracing::error!("the erasure in the backups failed: {error}");
    }
    if broker.backups.erasures.are_due(&broker.node) {
        sleep(ERASE_RETRY_TIME).await;
    }
}

async fn back_up(broker: &Arc<Broker>, plan: &BackupSettings) -> Result<(), Error> {
    let keep = plan.keep.as_deref().map(str::parse::<Keep>).transpose().map_err(Error::Refused)?;
    let selection = Selection::new(plan.topics.as_deref(), plan.excluded.as_deref())?;
    let (location, repository) = plan.open(&broker.node)?;
    // A store that is not there is reported at once.
    let newest = match repository.clone().with_retry_time(Duration::ZERO).newest().await {
        // The next backup does without it.
        Err(Error::Damaged { .. }) => None,
        newest => newest?,
    };
    let admin = client(broker, "kalda-backup")?.admin();
    let is_young = |it: &Summary| broker.node.clock.wall_ms().0 - it.time_ms < plan.interval_ms;
    // The young backup of another life must not make this one look safe.
    let is_done = newest.as_ref().is_some_and(|it| is_young(it) && it.lacking == 0)
        && kalda_moves::has_own_backup(&admin, &repository).await?;
    if is_done || !newest.as_ref().is_some_and(is_young) {
        broker.backups.state.lock().newest = newest;
    }
    if is_done {
        return Ok(());
    }
    let notes = |note| tracing::warn!("backup: {note}");
    // The operator has allowed the place.
    let scope =
        Scope { selection, keys: Some(credentials(&broker.node.image())), ..Scope::default() };
    let Saved { summary, lacks } =
        kalda_moves::save_with(&admin, &repository, SaveOptions::default(), &scope, &notes).await?;
    let number = summary.number;
    tracing::info!("backup {number} is at {location}, with {} new bytes", summary.new_bytes);
    broker.backups.state.lock().newest = Some(summary);
    repository.prune(keep).await?.held.iter().for_each(|held| tracing::info!("backup: {held}"));
    let Some((first, cause)) = lacks.first_key_value() else { return Ok(()) };
    lacks.iter().for_each(|(name, cause)| notes(format!("{name} lacks records: {cause}")));
    let others = if lacks.len() > 1 {
        format!("; so do {} other partitions", lacks.len() - 1)
    } else {
        String::new()
    };
    Err(Error::Refused(format!(
        "backup {number} is saved, but {first} lacks records, because {cause}{others}"
    )))
}
