//! The queries with which clients find and erase records. They are a tagged field of DescribeCluster.

pub(crate) mod erase;
pub(crate) mod find;
mod status;

use kalda_protocol::ErrorCode;
use tokio::sync::oneshot;

use crate::requests::broker::Broker;

/// Runs work that reads a disk on another thread. Few run at the same time.
async fn aside<T: Send + 'static>(
    broker: &Broker,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    let _place = broker.clients.searches.acquire().await;
    let (sender, result) = oneshot::channel();
    let job = Box::new(move || drop(sender.send(work())));
    broker.node.threads.run("kalda-lookup", job).map_err(|_| ErrorCode::RequestTimedOut)?;
    result.await.map_err(|_| ErrorCode::UnknownServerError)
}
