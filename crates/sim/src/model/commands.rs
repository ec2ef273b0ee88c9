//! Runs the work of a step in its trouble. An operator whose command has failed mends the cluster and gives the
//! command again, and it must then succeed or be refused.

use std::cell::Cell;
use std::fmt::Display;
use std::time::Duration;

use kalda_client::{Admin, ErrorCode};
use kalda_moves::Error;
use tokio::time::{Instant, sleep, timeout};

use super::player::{Ended, Player};
use super::script::{Step, Trouble, Verb};
use super::world::{Cluster, Order};
use super::{Checked, broken};
use crate::machine::Machine;

/// How long an operator watches a command that may wait for a node.
pub(super) const PATIENCE: Duration = Duration::from_secs(20);
/// A cluster without faults does anything within this time.
const SOON: Duration = Duration::from_secs(90);

impl Player {
    /// Runs `work` in the faults of the step, and ends them.
    pub(super) async fn troubled<T>(
        &self,
        step: &Step,
        work: impl Future<Output = T>,
    ) -> Checked<T> {
        let chance = self.chance(step);
        match step.trouble {
            Some(Trouble::Faults(seed)) => {
                let is_in_target = self.history.borrow().is_mirrored && seed % 2 == 1;
                self.world
                    .order([Order::Storm(self.here.get() + usize::from(is_in_target), seed)])
                    .await;
                sleep(Duration::from_millis(seed % 3 * chance.between(0, 500))).await;
            }
            Some(Trouble::LostObject) => {
                let keys = self.world.store.at(&self.cluster().store_url).objects().into_keys();
                let mut keys = Vec::from_iter(
                    keys.filter(|key| key.ends_with(".log") || key.ends_with(".batches")),
                );
                let key = (!keys.is_empty()).then(|| keys.swap_remove(chance.index(keys.len())));
                self.log(format_args!("the store loses {key:?}"));
                self.world.store.set_lost(key);
            }
            _ => {}
        }
        let result = work.await;
        match step.trouble {
            Some(Trouble::Faults(_)) => self.heal().await?,
            Some(Trouble::LostObject) => self.world.store.set_lost(None),
            _ => {}
        }
        Ok(result)
    }

    /// Runs a tool in the trouble and the company of the step, each time with a new client.
    pub(super) async fn command<T>(
        &self,
        step: &Step,
        tool: impl AsyncFn(&Admin) -> Result<T, Error>,
    ) -> Checked<Ended<T>> {
        let once = async || Box::pin(tool(&self.admin())).await;
        let is_over = Cell::new(false);
        let first = async {
            if step.company.is_some() {
                sleep(Duration::from_millis(200)).await;
            }
            let outcome = match step.trouble {
                Some(Trouble::Killed(ms) | Trouble::Abandoned(ms)) => {
                    timeout(Duration::from_millis(ms), once()).await
                }
                Some(Trouble::Twice) => {
                    let both = timeout(PATIENCE, async { tokio::join!(once(), once()) }).await;
                    both.map(|(one, other)| one.or(other))
                }
                _ => timeout(PATIENCE, once()).await,
            };
            is_over.set(true);
            outcome
        };
        let both = async { tokio::join!(first, self.keep_company(step, &is_over)) };
        let (first, is_settled) = self.troubled(step, both).await?;
        if !is_settled {
            self.settle_transaction().await?;
        }
        match first {
            Ok(Ok(result)) => return Ok(Ended::Done(result)),
            Ok(Err(error)) if is_refusal(&error) && step.trouble.is_none() => {
                return Ok(Ended::Refused(error.to_string()));
            }
            Ok(Err(error)) => self.log(format_args!("the tool has failed: {error}")),
            Err(_) => self.log(format_args!("the tool is killed")),
        }
        if matches!(
            (step.trouble, step.verb),
            (Some(Trouble::Abandoned(_)), Verb::Shrink | Verb::Backup)
        ) {
            // Its last request may be on its way.
            sleep(Duration::from_secs(1)).await;
            return Ok(Ended::Refused("nobody starts it again".to_owned()));
        }
        self.heal().await?;
        let again = async || match once().await {
            Err(error) if is_refusal(&error) => Ok(Ended::Refused(error.to_string())),
            outcome => outcome.map(Ended::Done),
        };
        soon("a command that keeps failing", again).await
    }

    /// Tries with the nodes that run, and else with all.
    pub(super) async fn insist<T, E: Display>(
        &self,
        kind: &'static str,
        attempt: impl AsyncFn() -> Result<T, E>,
    ) -> Checked<T> {
        let first = timeout(PATIENCE / 2, Box::pin(attempt())).await;
        match first {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => self.log(format_args!("not yet: {error}")),
            Err(_) => self.log(format_args!("not yet: no result")),
        }
        self.heal().await?;
        soon(kind, attempt).await
    }

    /// Ends all faults, and waits until all nodes serve and all replicas are in sync.
    pub(super) async fn heal(&self) -> Checked {
        self.world.order([Order::Heal]).await;
        let are_whole =
            || self.world.clusters[..self.world.joined.get()].iter().try_for_each(is_whole);
        // A node may be about to stop, and a verdict of the controller may be on its way.
        let twice = async || {
            are_whole()?;
            sleep(Duration::from_millis(300)).await;
            are_whole()
        };
        soon("a cluster that does not recover", twice).await?;
        self.world.order([Order::Watch]).await;
        Ok(())
    }
}

/// Repeats an attempt in a cluster without faults.
pub(super) async fn soon<T, E: Display>(
    kind: &'static str,
    attempt: impl AsyncFn() -> Result<T, E>,
) -> Checked<T> {
    let (deadline, mut why) = (Instant::now() + SOON, "it does not end".to_owned());
    while let Ok(outcome) = tokio::time::timeout_at(deadline, Box::pin(attempt())).await {
        match outcome {
            Ok(result) => return Ok(result),
            Err(error) => why = error.to_string(),
        }
        if Instant::now() >= deadline {
            break;
        }
        sleep(Duration::from_millis(250)).await;
    }
    broken(kind, why)
}

/// Takes the error for a success: an earlier attempt has done the work.
pub(super) fn unless(code: ErrorCode, outcome: kalda_client::Result<()>) -> Result<(), Error> {
    match outcome {
        Err(error) if error.code() != Some(code) => Err(error.into()),
        _ => Ok(()),
    }
}

pub(super) fn is_refusal(error: &Error) -> bool {
    match error {
        Error::Refused(_) => true,
        Error::Cluster(error) => {
            error.code().is_some_and(|it| !it.is_retriable() && it != ErrorCode::UnknownServerError)
        }
        Error::Store(_) | Error::Damaged { .. } => false,
    }
}

fn is_whole(cluster: &Cluster) -> Result<(), String> {
    let images = cluster.machines.iter().map(|it| it.image().filter(|_| it.is_steady()).ok_or(it));
    let images = images
        .collect::<Result<Vec<_>, &Machine>>()
        .map_err(|it| format!("{} does not serve", it.name))?;
    for topic in images.iter().flat_map(|image| image.topics.iter()) {
        let mut partitions = topic.partitions.iter();
        if let Some(lagging) =
            partitions.find(|(_, it)| it.leader.0 < 0 || it.isr.len() < it.replicas.len())
        {
            return Err(format!("{}: {lagging:?}", topic.name));
        }
    }
    Ok(())
}
