//! Creates, changes and deletes queues, and ends or retries their jobs.

mod cancel;
mod failed;
mod lifecycle;

use std::time::Duration;

use kalda_client::{Admin, ErrorCode, TopicPartition};
use kalda_inspect::RecordFilter;
use kalda_inspect::queue::{self, Summary};

use crate::positions::{Target, positions};
use crate::{Error, Named, Preview, Result};
pub use cancel::Cancel;
pub(crate) use failed::change;
pub use failed::{Settle, deleted, failed, forgotten, select};
pub use lifecycle::{Change, Create, Delete, Pause};

/// Longer than the controller needs to replace a frozen leader.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// So many ranges fit into a call.
const RANGES_MAX: usize = 1_000;

/// The state of a queue.
///
/// # Errors
/// There is no such share group, or its coordinator does not respond.
pub async fn summary(admin: &Admin, group: &str) -> Result<Summary> {
    queue::summary(admin, group, PATIENCE).await.map_err(|error| missing(group, error))
}

fn missing(group: &str, error: kalda_client::Error) -> Error {
    match error.code() {
        Some(ErrorCode::GroupIdNotFound) => Error::Missing(format!(
            "There is no share group {group}. `kalda queue list` shows all queues."
        )),
        _ => error.into(),
    }
}

fn filter(terms: Option<&str>) -> Result<RecordFilter> {
    // An unset variable in a script must not select everything.
    if terms.is_some_and(|terms| terms.trim().is_empty()) {
        return Err(Error::Invalid("--match has no term".to_owned()));
    }
    RecordFilter::parse(terms.unwrap_or_default()).map_err(Error::Invalid)
}

/// Gives a group without members offsets at the start of these partitions.
async fn start(admin: &Admin, group: &str, partitions: &[TopicPartition]) -> Result<()> {
    let starts = positions(admin, partitions, Target::Earliest)
        .await?
        .into_iter()
        .map(|(at, own)| (at, own.start));
    Ok(admin.alter_share_group_offsets(group, &starts.collect()).await?)
}

/// Finds the topics of chosen jobs again by their ids, and makes them the targets of the plan.
async fn follow_topics<T>(
    admin: &Admin,
    chosen: &mut [(Named, i32, T)],
    preview: &mut Preview,
) -> Result<()> {
    for of_topic in chosen.chunk_by_mut(|one, next| one.0 == next.0) {
        let mut topic = of_topic[0].0.clone();
        topic.follow_offsets(admin).await?;
        of_topic.iter_mut().for_each(|own| own.0.clone_from(&topic));
        preview.targets.push(topic);
    }
    Ok(())
}
