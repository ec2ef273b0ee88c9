//! Finds the coordinator of a group or a transactional id and connects to it.
//!
//! Used by the admin calls about groups, by group consumers and by transactional producers. Each
//! call is one attempt; the caller retries, with [`with_retries`] or in its own way.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::BrokerId;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use tokio::time::{Instant, sleep, timeout_at};

use crate::bootstrap::HostPort;
use crate::cluster::{Cluster, Node};
use crate::connection::Connection;
use crate::{Error, Result};

/// The key type in FindCoordinator.
#[derive(Clone, Copy)]
enum KeyType {
    Group = 0,
    Transaction = 1,
}

/// From this version on a request holds several keys (KIP-699).
const BATCHED_SINCE: i16 = 4;

/// How often [`until_lost`] asks. It is the default of `heartbeat.interval.ms`.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);

/// The coordinator of `group`, from FindCoordinator to any broker.
pub(crate) async fn find(cluster: &Cluster, group: &str) -> Result<Node> {
    request(&*cluster.any().await?, KeyType::Group, group).await
}

/// The coordinator of `transactional_id`, from FindCoordinator to any broker.
pub(crate) async fn find_of_transactions(
    cluster: &Cluster,
    transactional_id: &str,
) -> Result<Node> {
    request(&*cluster.any().await?, KeyType::Transaction, transactional_id).await
}

/// Returns when `connection`, which leads to the broker `id`, fails, or when that broker no longer coordinates `group`.
pub(crate) async fn until_lost(connection: &Connection, group: &str, id: BrokerId) -> Error {
    loop {
        sleep(PROBE_INTERVAL).await;
        match request(connection, KeyType::Group, group).await {
            Ok(found) if found.id == id => {}
            Ok(_) => return ErrorCode::NotCoordinator.into(),
            Err(error) => return error,
        }
    }
}

async fn request(connection: &Connection, key_type: KeyType, key: &str) -> Result<Node> {
    let version = connection.version::<FindCoordinatorRequest>(i16::MAX)?;
    let mut request = FindCoordinatorRequest { key_type: key_type as i8, ..Default::default() };
    if version >= BATCHED_SINCE {
        request.coordinator_keys.push(key.to_owned());
    } else {
        request.key = key.to_owned();
    }
    let mut response = connection.start(&request, version)?.response(connection).await?;
    let (id, host, port) = if version >= BATCHED_SINCE {
        let lacking = || Error::Protocol("the response contains no coordinator".to_owned());
        let found = response.coordinators.pop().ok_or_else(lacking)?;
        Error::check(found.error_code, found.error_message)?;
        (found.node_id, found.host, found.port)
    } else {
        Error::check(response.error_code, response.error_message)?;
        (response.node_id, response.host, response.port)
    };
    let port = u16::try_from(port)
        .map_err(|_| Error::Protocol(format!("the coordinator's port {port} is invalid")))?;
    Ok(Node { id: BrokerId(id), address: HostPort { host, port }, rack: None })
}

/// A connection to a coordinator that [`find`] returned.
pub(crate) async fn connect(cluster: &Cluster, node: &Node) -> Result<Arc<Connection>> {
    cluster.with_metadata(|metadata| metadata.add_node(node));
    cluster.node(node.id).await
}

/// Finds the coordinator of `group` and connects to it.
pub(crate) async fn reach(cluster: &Cluster, group: &str) -> Result<(Node, Arc<Connection>)> {
    let node = find(cluster, group).await?;
    let connection = connect(cluster, &node).await?;
    Ok((node, connection))
}

/// Finds the coordinator of a transactional id and connects to it.
pub(crate) async fn reach_of_transactions(
    cluster: &Cluster,
    transactional_id: &str,
) -> Result<(Node, Arc<Connection>)> {
    let node = find_of_transactions(cluster, transactional_id).await?;
    let connection = connect(cluster, &node).await?;
    Ok((node, connection))
}

/// Repeats a request about offsets until it succeeds, fails with a final error, or
/// `default.api.timeout.ms` has passed.
///
/// `Fn` instead of `AsyncFn`, because the compiler cannot see that the futures of an `AsyncFn` are
/// `Send`.
pub(crate) async fn with_retries<T, F: Future<Output = Result<T>>>(
    cluster: &Cluster,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let allowed = Duration::from_millis(cluster.config().default_api_timeout_ms);
    let deadline = Instant::now() + allowed;
    let mut failures = 0;
    loop {
        let error = match timeout_at(deadline, attempt()).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => error,
            Err(_) => {
                let what = "The group coordinator did not respond.".to_owned();
                return Err(Error::Timeout(what));
            }
        };
        // An open transaction ends, and a member gets its next generation or epoch.
        let is_busy = matches!(
            error.code(),
            Some(
                ErrorCode::UnstableOffsetCommit
                    | ErrorCode::RebalanceInProgress
                    | ErrorCode::StaleMemberEpoch
            )
        );
        if !(error.is_retriable() || is_busy) {
            return Err(error);
        }
        failures += 1;
        let wait = cluster.retry_wait(failures);
        if Instant::now() + wait >= deadline {
            return Err(error);
        }
        sleep(wait).await;
    }
}
