//! DescribeLogDirs (key 35, v0–5, KIP-113): the log directories of this broker and their replicas.
//! v4 adds the total and free bytes of the file systems (KIP-827), v5 cordoned directories (KIP-1066).

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_partitions::{DataDirectory, HostedPartition};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::describe_log_dirs::{
    DescribableLogDirTopic, DescribeLogDirsPartition, DescribeLogDirsRequest,
    DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};

use crate::cluster::cordoned;
use crate::replicas::directory_move::Move;
use crate::replicas::tier::{Tier, diskless};
use crate::requests::dispatch::{Handle, RequestContext};

impl Handle for DescribeLogDirsRequest {
    async fn handle(self, cx: &RequestContext) -> DescribeLogDirsResponse {
        if self.kalda_asks_references {
            let report =
                diskless::report(&cx.broker.replicas, self.topics.as_deref().unwrap_or_default())
                    .await;
            let kalda_references =
                report.and_then(|it| serde_json::to_vec(&it).ok()).unwrap_or_default().into();
            return DescribeLogDirsResponse { kalda_references, ..Default::default() };
        }
        let directories = cx.broker.node.directories.iter();
        let moves = cx.broker.replicas.moves.under_way();
        let wanted = self.topics.as_deref();
        let are_cordons_known = cordoned::are_known(&cx.broker.node.image());
        let results = directories.map(|directory| DescribeLogDirsResult {
            is_cordoned: are_cordons_known && directory.is_cordoned(),
            ..describe(directory, cx.broker.replicas.tier.as_deref(), &moves, wanted)
        });
        let results = results.collect();
        DescribeLogDirsResponse { results, ..DescribeLogDirsResponse::default() }
    }
}

fn describe(
    directory: &Arc<DataDirectory>,
    tier: Option<&Tier>,
    moves: &[Arc<Move>],
    wanted: Option<&[DescribableLogDirTopic]>,
) -> DescribeLogDirsResult {
    let log_dir = directory.shown_path().to_owned();
    let space = directory.storage.space();
    let (false, Ok(space)) = (directory.storage.is_offline(), space) else {
        return DescribeLogDirsResult {
            error_code: ErrorCode::KafkaStorageError.code(),
            log_dir,
            ..DescribeLogDirsResult::default()
        };
    };
    let is_wanted = |topic: &str, index: i32| match wanted {
        None => true,
        Some(wanted) => {
            wanted.iter().any(|named| named.topic == topic && named.partitions.contains(&index))
        }
    };
    let mut topics: BTreeMap<String, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for partition in directory.hosted() {
        if !is_wanted(&partition.topic, partition.index) {
            continue;
        }
        // First, because a partition stops gathering when its last placeholder is in the log.
        let is_gathering = partition.is_gathering();
        let Some(size) = partition.size() else { continue };
        let stored = size.stored_bytes.or(is_gathering.then_some(0));
        topics.entry(partition.topic.to_string()).or_default().push(DescribeLogDirsPartition {
            partition_index: partition.index,
            partition_size: i64::try_from(size.local_bytes).unwrap_or(i64::MAX),
            offset_lag: size.offset_lag,
            kalda_diskless_size: stored.map_or(-1, u64::cast_signed),
            kalda_diskless_error: stored
                .and_then(|_| diskless_error(tier, &partition))
                .unwrap_or_default(),
            ..tiered(tier, &partition).unwrap_or_default()
        });
    }
    for coming in moves.iter().filter(|coming| Arc::ptr_eq(&coming.target, directory)) {
        let partition = &coming.partition;
        let is_there = Arc::ptr_eq(&partition.directory(), directory);
        if !is_there && is_wanted(&partition.topic, partition.index) {
            topics.entry(partition.topic.to_string()).or_default().push(future(coming));
        }
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic { name, partitions }
    });
    let if_known =
        |bytes| if space.total > 0 { i64::try_from(bytes).unwrap_or(i64::MAX) } else { -1 };
    DescribeLogDirsResult {
        error_code: ErrorCode::None.code(),
        log_dir,
        topics: topics.collect(),
        total_bytes: if_known(space.total),
        usable_bytes: if_known(space.usable),
        ..DescribeLogDirsResult::default()
    }
}

/// The unfinished copy of a replica that moves to this directory. Its lag in records is estimated
/// from the missing bytes.
fn future(coming: &Move) -> DescribeLogDirsPartition {
    let copied = coming.copied();
    let lag = coming.partition.with_log(|log, _| {
        let records = log.log_end_offset().0 - log.log_start_offset().0;
        let (all, missing) = (log.size_bytes().max(1), log.size_bytes().saturating_sub(copied));
        i64::try_from(u128::from(records.unsigned_abs()) * u128::from(missing) / u128::from(all))
    });
    DescribeLogDirsPartition {
        partition_index: coming.partition.index,
        partition_size: i64::try_from(copied).unwrap_or(i64::MAX),
        offset_lag: lag.ok().and_then(Result::ok).unwrap_or(0),
        is_future_key: true,
        ..DescribeLogDirsPartition::default()
    }
}

fn diskless_error(tier: Option<&Tier>, partition: &HostedPartition) -> Option<String> {
    match tier {
        Some(tier) => tier.diskless.error_of(partition),
        None => Some("the broker lacks remote.log.storage.system.enable".to_owned()),
    }
}

/// Kalda's own fields for a tiered replica.
fn tiered(tier: Option<&Tier>, partition: &HostedPartition) -> Option<DescribeLogDirsPartition> {
    let (ledger, key) = (&tier?.ledger, (partition.topic_id, partition.index));
    let usage = partition.is_tiered().then(|| ledger.usage(key).unwrap_or_default())?;
    Some(DescribeLogDirsPartition {
        kalda_tiered_size: usage.bytes.cast_signed(),
        kalda_copy_lag: usage.copy_lag_bytes.cast_signed(),
        kalda_copy_error: ledger.copy_error(key).unwrap_or_default(),
        ..DescribeLogDirsPartition::default()
    })
}
