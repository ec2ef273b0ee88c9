//! Reports to the controller in which log directory a replica of this broker is
//! (AssignReplicasToDirs, KIP-858): after a log was created on a broker with several directories,
//! and after it was moved. Without the report, a failed directory would leave its partitions
//! without a leader, because the controller would not know that they are affected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kalda_model::{CollectTree as _, DirectoryId, TopicId};
use kalda_protocol::messages::assign_replicas_to_dirs::{
    AssignReplicasToDirsRequest, RequestDirectoryData, RequestPartitionData, RequestTopicData,
};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::node::Node;
use crate::replicas::Replicas;

/// The maximum number of replicas in one request (`MAX_ASSIGNMENTS_PER_REQUEST`).
const REPLICAS_PER_REQUEST_MAX: usize = 2250;
/// The pause after the controller refused.
const RETRY: Duration = Duration::from_millis(500);

/// The assignments that the controller does not know yet.
#[derive(Debug, Default)]
pub(crate) struct DirectoryAssignments {
    waiting: Mutex<BTreeMap<(TopicId, i32), DirectoryId>>,
    has_new: Notify,
}

impl DirectoryAssignments {
    /// Adds a replica that is in `directory`. Replaces an earlier assignment that was not sent yet.
    pub(crate) fn add(&self, topic: TopicId, index: i32, directory: DirectoryId) {
        self.waiting.lock().insert((topic, index), directory);
        self.has_new.notify_one();
    }

    fn next(&self) -> BTreeMap<(TopicId, i32), DirectoryId> {
        let waiting = self.waiting.lock();
        waiting.iter().take(REPLICAS_PER_REQUEST_MAX).map(|(key, id)| (*key, *id)).collect_tree()
    }

    /// Removes assignments that the controller has accepted, unless they have changed since.
    fn on_accepted(&self, assigned: &BTreeMap<(TopicId, i32), DirectoryId>) {
        self.waiting.lock().retain(|key, id| assigned.get(key) != Some(id));
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    loop {
        let assigned = replicas.directory_assignments.next();
        if assigned.is_empty() {
            tokio::select! {
                biased;
                () = replicas.node.stopping() => return,
                () = replicas.directory_assignments.has_new.notified() => continue,
            }
        }
        let request = request(&replicas.node, &assigned);
        let response = tokio::select! {
            biased;
            () = replicas.node.stopping() => return,
            response = replicas.cluster.controller_channel.call(&replicas.cluster, &request) => response,
        };
        match response {
            Ok(response) if response.error_code == 0 => {
                replicas.directory_assignments.on_accepted(&assigned)
            }
            Ok(_) | Err(_) => sleep(RETRY).await,
        }
    }
}

fn request(
    node: &Node,
    assigned: &BTreeMap<(TopicId, i32), DirectoryId>,
) -> AssignReplicasToDirsRequest {
    let mut by_directory: BTreeMap<DirectoryId, BTreeMap<TopicId, Vec<i32>>> = BTreeMap::new();
    for ((topic, index), directory) in assigned {
        by_directory.entry(*directory).or_default().entry(*topic).or_default().push(*index);
    }
    let directories = by_directory.into_iter().map(|(id, topics)| RequestDirectoryData {
        id,
        topics: topics
            .into_iter()
            .map(|(topic_id, indexes)| RequestTopicData {
                topic_id,
                partitions: indexes
                    .into_iter()
                    .map(|partition_index| RequestPartitionData { partition_index })
                    .collect(),
            })
            .collect(),
    });
    AssignReplicasToDirsRequest {
        broker_id: node.id.0,
        broker_epoch: node.epoch().0,
        directories: directories.collect(),
    }
}
