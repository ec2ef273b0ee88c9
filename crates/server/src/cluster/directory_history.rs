//! Compares the log directories with the current metadata, before the broker registers or opens a log.

use std::time::Duration;

use kalda_metadata::Image;
use kalda_model::Offset;
use kalda_partitions::verdict::DirectoryHistory;
use tokio::time::timeout;

use crate::node::Node;
use crate::node::history_file::RejoinPartitions;
use crate::node::opened::{OpenedDirectories, OpenedDirectory};
use crate::node::start_error::{RUNBOOK, StartError};

/// How long the metadata may stay behind that of the last run. A deposed leader may have named its end.
const BEHIND_MAX: Duration = Duration::from_secs(30);

/// Finds the place of each directory in the history of the cluster. Fails if one has partitions of another history.
pub(super) async fn compare(node: &Node, opened: &mut OpenedDirectories) -> Result<(), StartError> {
    let is_online = |one: &OpenedDirectory| !one.directory.storage.is_offline();
    for one in opened.all.iter_mut().filter(|one| one.is_for_partitions && is_online(one)) {
        one.history = match one.has_partitions && is_of_other_history(node, one).await {
            false => in_own_history(node, &node.image(), one),
            true => match one.history_file.rejoin {
                Some(RejoinPartitions::Keep) => DirectoryHistory::Doubted,
                Some(RejoinPartitions::SetAside) => DirectoryHistory::Abandoned,
                None => return Err(refusal(&node.image(), one)),
            },
        };
    }
    Ok(())
}

async fn is_of_other_history(node: &Node, one: &OpenedDirectory) -> bool {
    let contradicts = || one.history_file.contradicts(node.image().life().as_ref());
    let mut published = node.subscribe();
    let is_known = published.wait_for(|end| end.0 >= one.history_file.offset || contradicts());
    timeout(BEHIND_MAX, is_known).await.is_err() || contradicts()
}

fn in_own_history(node: &Node, image: &Image, one: &OpenedDirectory) -> DirectoryHistory {
    let (id, found) = (one.directory.id, Offset(one.history_file.offset));
    let was_missing = image.brokers.get(&node.id).is_some_and(|last| !last.has_online(id));
    match image.directory_stamps(node.id).get(&id) {
        Some(expected) if found < *expected => {
            tracing::warn!(
                "{} is an old copy: it was last used at offset {found} of the metadata, but the cluster has seen it at {expected}. This broker must catch up before it leads partitions that have other replicas",
                one.directory.shown_path()
            );
            DirectoryHistory::OldCopy
        }
        _ if one.history_file.has_lost => DirectoryHistory::Doubted,
        // Another broker may keep records that this metadata knows nothing of.
        _ if one.history_file.rejoin == Some(RejoinPartitions::Keep) => DirectoryHistory::Doubted,
        Some(_) if was_missing => DirectoryHistory::Returned,
        Some(_) | None => DirectoryHistory::Current,
    }
}

fn refusal(image: &Image, one: &OpenedDirectory) -> StartError {
    StartError(format!(
        "the partitions in {} belong to another history of this cluster ({} topics at offset {}) than the controllers have ({} topics at offset {}), and none was changed. If a volume is missing or old, mount the right one. Otherwise decide with `kalda storage rejoin --partitions` ({RUNBOOK})",
        one.directory.shown_path(),
        one.history_file.topics,
        one.history_file.offset,
        image.topics.iter().count(),
        image.end_offset
    ))
}
