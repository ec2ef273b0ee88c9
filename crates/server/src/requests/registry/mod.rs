//! The schema registry of this node. `kalda_registry` decides; this reads and appends its records.
//!
//! Each node has a copy of the state, which a request brings up to date, and decides on it with the
//! rights of the client. If that leads to records, the leader of the topic appends them. Nothing runs
//! between requests. See `docs/decisions/0036-schema-registry.md`.

mod batches;
mod copy;
mod http;
mod leader;
mod query;
mod topic;
mod work;

use std::sync::Arc;
use std::time::Duration;

use kalda_registry::{Certainty, Code, Decision, Error, Registry, Request, Response};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};

use crate::cluster::peer::Peers;
use crate::cluster::security::Caller;
use crate::requests::broker::Broker;
use crate::requests::changes;
pub(crate) use batches::check_batch;
use copy::{LocalCopy, Snapshot};
pub(crate) use http::respond;
pub(crate) use query::select;

/// The largest request: a schema of the maximum size with its escapes.
pub(crate) const BODY_BYTES_MAX: usize = 2 * kalda_schemas::SCHEMA_BYTES_MAX;
/// The maximum number of threads that parse schemas.
const WORKERS_MAX: usize = 2;
/// How long a change waits for a leader and its replicas. Clients wait 10 seconds or more.
const CHANGE_WAIT: Duration = Duration::from_secs(8);
/// The pause before another attempt to reach the leader.
const RETRY: Duration = Duration::from_millis(50);

/// What the requests to the registry share.
#[derive(Debug)]
pub(crate) struct SchemaRegistry {
    copy: LocalCopy,
    /// Held by the leader from a decision to its commit.
    turn: Mutex<()>,
    workers: Arc<Semaphore>,
    /// A broker responds in order, so reads and changes have connections of their own.
    reads: Peers,
    changes: Peers,
}

impl Default for SchemaRegistry {
    fn default() -> Self {
        Self {
            copy: LocalCopy::default(),
            turn: Mutex::default(),
            workers: Semaphore::new(WORKERS_MAX).into(),
            reads: Peers::default(),
            changes: Peers::default(),
        }
    }
}

/// A decision, and the place in the topic for which it holds.
struct Decided {
    at: copy::Position,
    decision: Decision,
}

/// The state that this node has. It is empty until something has needed the registry.
pub(crate) fn known(broker: &Broker) -> Arc<Registry> {
    broker.registry.copy.snapshot().map(|it| it.registry).unwrap_or_default()
}

/// A state with all changes that were acknowledged before the call.
///
/// # Errors
/// The leader of the topic does not return it.
pub(crate) async fn current(broker: &Arc<Broker>) -> Result<Arc<Registry>, Error> {
    Ok(copy::update(broker).await?.registry)
}

async fn serve(broker: &Arc<Broker>, caller: &Caller, request: Request) -> Result<Response, Error> {
    let request = Arc::new(request);
    let decide =
        async |snapshot: Snapshot| work::decide(broker, snapshot, &request, Some(caller)).await;
    if request.is_by_id()
        && let Some(snapshot) = copy::recent(broker).await
    {
        let Decision { response, certainty, .. } = decide(snapshot).await?.decision;
        if response.status == 200 && certainty == Certainty::Exact {
            return Ok(response);
        }
    }
    let (snapshot, doubt) = match copy::current(broker).await {
        Ok(snapshot) => (snapshot, None),
        Err(error) => (broker.registry.copy.snapshot().ok_or_else(|| error.clone())?, Some(error)),
    };
    let decided = decide(snapshot).await?;
    if !decided.decision.records.is_empty() {
        let response = change(broker, &request, decided).await?;
        if response.status < 300 {
            changes::note(broker, caller, changes::of_registry(&request, &response)).await;
        }
        return Ok(response);
    }
    let Decision { response, certainty, .. } = decided.decision;
    // An old copy keeps producers and consumers going. But it cannot say that something is missing, or
    // that there is nothing to delete. A guess rests on a subject that is missing.
    let is_sure =
        (response.status == 200 && request.method != "DELETE" && certainty != Certainty::Guess)
            || request.target.starts_with("/associations/");
    doubt.filter(|_| !is_sure).map_or(Ok(response), Err)
}

/// Lets the leader append the records of a request that the client may send.
async fn change(
    broker: &Arc<Broker>,
    request: &Arc<Request>,
    decided: Decided,
) -> Result<Response, Error> {
    let (deadline, mut decided) = (Instant::now() + CHANGE_WAIT, Some(decided));
    loop {
        let attempt = async {
            match topic::leader_of_created(broker).await? {
                leader if leader == broker.node.id => {
                    leader::change(broker, request, decided.take()).await
                }
                leader => query::forward(broker, leader, request).await,
            }
        };
        let error = match timeout_at(deadline, attempt).await.map_err(|_| leader::timed_out())? {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        // The records may be there after all, and a second deletion of `latest` would hit another version.
        let is_repeatable =
            matches!(error.code, Code::Forwarding | Code::Timeout) && request.method != "DELETE";
        if !(is_repeatable || error.code == Code::UnknownLeader)
            || Instant::now() + 4 * RETRY > deadline
        {
            return Err(error);
        }
        sleep(RETRY).await;
    }
}
