//! The schemas of a source whose registry is read over HTTP. `kalda_inspect` does the copy.

use std::time::Duration;

use kalda_client::Admin;
use kalda_inspect::schemas::SchemaError;
use kalda_inspect::schemas::copy::{Listing, OtherRegistry, Plan};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::topics::TargetTopics;
use super::{Host, MirrorPlan, Problem};
use crate::error::refuse;
use crate::{Error, Notes, Result};

/// The topic of a registry. A copy of it would be read-only, and would mix with the records of the target's registry.
pub(super) const TOPIC: &str = "_schemas";
/// The pause between two rounds. For a large registry it is twice as long as the round.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// After this many rounds, a broker reads the login and all schemas again.
const ROUNDS: usize = 100;

impl From<SchemaError> for Error {
    fn from(error: SchemaError) -> Self {
        Self::Refused(error.message)
    }
}

/// Leaves the topic of the registry out of the plan, and checks that the schemas can be copied.
pub(super) async fn prepare(
    registry: &OtherRegistry,
    target: &Admin,
    plan: &mut MirrorPlan,
) -> Result<Plan> {
    if TargetTopics::read(target).await?.is_following(TOPIC) {
        return refuse(format!(
            "the mirror copies {TOPIC} already, so it needs no --source-registry"
        ));
    }
    plan.exclude = Some(plan.exclude.as_ref().map_or(TOPIC.into(), |it| format!("{it}|{TOPIC}")));
    let schemas = Plan::new(&registry.list().await?, target).await?;
    schemas.check()?;
    Ok(schemas)
}

pub(super) async fn check(registry: &OtherRegistry, target: &Admin) -> Result<()> {
    Ok(Plan::new(&registry.list().await?, target).await?.check()?)
}

pub(super) async fn copy(registry: &OtherRegistry, target: &Admin) -> Result<()> {
    Ok(Plan::new(&registry.list().await?, target).await?.perform(target).await?)
}

/// Compares both registries.
///
/// # Errors
/// A registry refuses, or cannot be reached.
pub async fn verify_schemas(
    registry: &OtherRegistry,
    target: &Admin,
    notes: Notes<'_>,
) -> Result<Plan> {
    let plan = Plan::new(&registry.list().await?, target).await?;
    plan.notes.iter().for_each(|note| notes(format!("{note}.")));
    Ok(plan)
}

/// Copies new schemas while this broker has the duty. `problem` says why the last round has failed.
pub(super) async fn follow(
    host: &dyn Host,
    plan: &MirrorPlan,
    problem: &Mutex<Option<Problem>>,
) -> Result<()> {
    let Some(url) = &plan.registry else { return Ok(()) };
    let target = host.client()?;
    let rounds = async || -> Result<()> {
        // The error could quote the file.
        let registry = OtherRegistry::new(url, &plan.login()?)
            .or_else(|_| refuse(format!("{url} or a setting for it is not valid")))?;
        let mut copied = Listing::default();
        for _ in (0..ROUNDS).take_while(|_| host.has_duty()) {
            let began = Instant::now();
            let listing = registry.list().await?;
            if listing != copied {
                Plan::new(&listing, &target).await?.perform(&target).await?;
                copied = listing;
            }
            *problem.lock() = None;
            sleep(PAUSE_MIN.max(2 * began.elapsed())).await;
        }
        Ok(())
    };
    loop {
        let began = Instant::now();
        let failure = if host.has_duty() { rounds().await.err() } else { None };
        *problem.lock() = failure.map(|error| Problem::general(format!("schemas: {error}")));
        sleep((2 * began.elapsed()).clamp(PAUSE_MIN, 4 * PAUSE_MIN)).await;
    }
}
