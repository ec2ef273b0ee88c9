//! AlterReplicaLogDirs (key 34, v0–2, KIP-113): moves replicas between the log directories of this
//! broker. The response only says whether the move started. DescribeLogDirs shows its progress. A
//! replica that does not exist yet is an error, but is created in that directory later, as in Kafka.

use kalda_model::validate_topic_name;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};

use crate::replicas::directory_move;
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for AlterReplicaLogDirsRequest {
    async fn handle(self, cx: &RequestContext) -> AlterReplicaLogDirsResponse {
        let mut results: Vec<AlterReplicaLogDirTopicResult> = Vec::new();
        for dir in &self.dirs {
            for topic in &dir.topics {
                let moved = topic.partitions.iter().map(|index| {
                    let error = match start_move(cx, &dir.path, &topic.name, *index) {
                        Ok(()) => ErrorCode::None,
                        Err(error) => error,
                    };
                    let error_code = error.code();
                    AlterReplicaLogDirPartitionResult { partition_index: *index, error_code }
                });
                // A topic can have partitions in several directories, but has one result.
                match results.iter_mut().find(|result| result.topic_name == topic.name) {
                    Some(result) => result.partitions.extend(moved),
                    None => results.push(AlterReplicaLogDirTopicResult {
                        topic_name: topic.name.clone(),
                        partitions: moved.collect(),
                    }),
                }
            }
        }
        AlterReplicaLogDirsResponse { results, ..AlterReplicaLogDirsResponse::default() }
    }
}

fn start_move(cx: &RequestContext, path: &str, topic: &str, index: i32) -> Result<(), ErrorCode> {
    let absolute = std::path::absolute(path).map_err(|_| ErrorCode::LogDirNotFound)?;
    let mut directories = cx.broker.node.directories.iter();
    let target = directories
        .find(|directory| std::path::Path::new(directory.shown_path()) == absolute)
        .ok_or(ErrorCode::LogDirNotFound)?;
    if target.storage.is_offline() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if target.is_cordoned() {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    let image = cx.broker.node.image();
    let known = image.topics.by_name(topic);
    let hosted = known.and_then(|known| cx.broker.replicas.partitions.find(known.id, index));
    let Some(hosted) = hosted else {
        if validate_topic_name(topic).is_ok() && index >= 0 {
            cx.broker.replicas.wished_directories.add(topic, index, target.id);
        }
        let known = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        return Err(match cx.broker.node.why_not_hosted(known, index) {
            // `kafka-reassign-partitions` retries only this error. See `alterReplicaLogDirs` in
            // https://github.com/apache/kafka/blob/trunk/core/src/main/scala/kafka/server/ReplicaManager.scala
            ErrorCode::NotLeaderOrFollower => ErrorCode::ReplicaNotAvailable,
            other => other,
        });
    };
    directory_move::start(&cx.broker.replicas, &hosted, target);
    Ok(())
}
