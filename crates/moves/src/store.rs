//! Asks brokers about the object store of their tiered and diskless topics. Only the brokers read that store.

mod recover;

use std::time::Duration;

use kalda_client::{Admin, BrokerId};
use kalda_extensions::calls::questions;
use kalda_extensions::calls::store::{BUSY, Finding, Query, Reply, Task};
use kalda_inspect::calls;
use kalda_inspect::polling::Polling;

use crate::Result;
use crate::error::{refuse, waiting_for};
use crate::query::while_running;
use crate::retries::Retries;
pub(crate) use recover::Given;
pub use recover::{Recovery, RecoveryOptions};

/// How long the brokers may take to learn of a claim.
const CLAIM_WAIT: Duration = Duration::from_secs(2);

/// Gets the number of objects that a task has seen.
pub type Seen<'a> = &'a (dyn Fn(u64) + Sync);

/// How one broker sees its store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The broker.
    pub broker: BrokerId,
    /// The URL and the prefix, if the broker can read the store.
    pub place: Option<String>,
    /// Why it does not write there.
    pub problem: Option<String>,
}

/// Makes every running broker read the mark of its store.
///
/// # Errors
/// A broker does not respond, or does not know the call.
pub async fn status(admin: &Admin) -> Result<Vec<Status>> {
    let mut all = Vec::new();
    for broker in admin.nodes().await?.into_iter().map(|it| it.id) {
        let asked = ask(admin, broker, &Query::Status);
        let Some(reply) = while_running(admin, broker, asked).await else { continue };
        all.push(match reply? {
            Reply::Status { place, problem } => Status { broker, place: Some(place), problem },
            other => Status { broker, place: None, problem: Some(failure(broker, other)) },
        });
    }
    Ok(all)
}

/// Makes this life of the cluster the only owner of the store that `broker` sees. Returns what all brokers see then.
///
/// # Errors
/// That broker cannot write the mark.
pub async fn claim(admin: &Admin, broker: BrokerId) -> Result<Vec<Status>> {
    match ask(admin, broker, &Query::Claim).await? {
        Reply::Status { .. } => {}
        other => return refuse(failure(broker, other)),
    }
    // The other brokers get the id of the store with their metadata.
    let wait = Polling::start();
    loop {
        let all = status(admin).await?;
        if all.iter().all(|status| status.problem.is_none()) || wait.waited() >= CLAIM_WAIT {
            return Ok(all);
        }
        wait.pause().await;
    }
}

/// Lets `broker` do a task, and returns its findings.
///
/// # Errors
/// The task has failed, or the broker has stopped.
pub async fn run(
    admin: &Admin,
    broker: BrokerId,
    task: Task,
    seen: Seen<'_>,
) -> Result<Vec<Finding>> {
    // The task of an interrupted command goes on without it.
    let (begin, mut retries) = (Query::Begin(task), Retries::reporting("the broker's last task"));
    let id = loop {
        match ask(admin, broker, &begin).await? {
            Reply::Begun(id) => break id,
            Reply::Failed(why) if why == BUSY => {
                retries.after(waiting_for(format!("broker {broker}: {why}"))).await?;
            }
            other => return refuse(failure(broker, other)),
        }
    };
    let (mut all, wait) = (Vec::new(), Polling::start());
    loop {
        let reply = ask(admin, broker, &Query::Progress { id, from: all.len() }).await?;
        let Reply::Progress { findings, objects, is_done } = reply else {
            return refuse(failure(broker, reply));
        };
        seen(objects);
        let is_waiting = findings.is_empty();
        all.extend(findings);
        if is_done {
            return Ok(all);
        } else if is_waiting {
            wait.pause().await;
        }
    }
}

async fn ask(admin: &Admin, broker: BrokerId, query: &Query) -> Result<Reply> {
    Ok(calls::require(admin, broker, &questions::store(query)).await?)
}

fn failure(broker: BrokerId, reply: Reply) -> String {
    match reply {
        Reply::Failed(why) => format!("broker {broker}: {why}"),
        other => format!("broker {broker} has responded with {other:?}"),
    }
}
