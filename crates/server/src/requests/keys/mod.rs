//! The queries with which clients find and erase records. They are a tagged field of DescribeCluster.

pub(crate) mod erase;
pub(crate) mod find;
mod leftovers;
mod status;

use kalda_protocol::ErrorCode;

use crate::node::ThreadError;
use crate::requests::broker::Broker;

/// Runs work that reads a disk on another thread. Few run at the same time.
pub(super) async fn aside<T: Send + 'static>(
    broker: &Broker,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    let _place = broker.clients.searches.acquire().await;
    broker.node.aside("kalda-lookup", work).await.map_err(|error| match error {
        ThreadError::NotStarted(_) => ErrorCode::RequestTimedOut,
        ThreadError::Failed => ErrorCode::UnknownServerError,
    })
}
