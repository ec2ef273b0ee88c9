//! The limits for the age of records, and for the size of a partition and of a log directory. Above them,
//! brokers would delete records because of the shrink.

use kalda_client::{BrokerId, ErrorCode, OffsetSpec};
use kalda_model::{Capacity, CollectTree as _};
use kalda_protocol::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use kalda_protocol::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResult};

use super::route::Positions;
use super::topic::{Group, Topic};
use crate::Result;
use crate::error::{check, waiting_for};
use crate::manifest::Settings;
use crate::retries::Retries;

const PARTITION_MAX: &str = "retention.bytes";
const DIRECTORY_MAX: &str = "log.retention.total.bytes";
const FREE_MIN: &str = "log.dir.free.bytes.min";
const POLICY: &str = "cleanup.policy";
/// `ConfigResource.Type`.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// What the limits mean for a shrink.
#[derive(Default)]
pub(super) struct Room {
    pub(super) obstacles: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl Room {
    /// `bytes` has the size of each new partition.
    pub(super) async fn in_partitions(topic: &Topic, bytes: &[u64]) -> Result<Self> {
        let mut room = Self::default();
        let Some(limit) = Retries::default().repeat(|| partition_limit(topic)).await? else {
            return Ok(room);
        };
        let (largest, name) = (bytes.iter().copied().max().unwrap_or(0), &topic.described.name);
        let same_total = limit.saturating_mul(topic.count().div_ceil(bytes.len()) as u64);
        if largest > limit {
            // The quarter is for records that arrive until the next attempt.
            let enough = same_total.max(largest + largest / 4).min(i64::MAX as u64);
            room.obstacles.push(format!(
                "a new partition has {largest} bytes, and {PARTITION_MAX}={limit} would delete its oldest records; first run `kalda topic alter {name} -c {PARTITION_MAX}={enough}`"
            ));
        } else {
            room.notes.push(format!(
                "{PARTITION_MAX}={limit} is for each partition, so the topic will keep less; {same_total} would keep as much as now"
            ));
        }
        Ok(room)
    }

    /// Adds the expired records that a newer one in their segment keeps. The merge parts them from it.
    pub(super) async fn in_time(
        mut self,
        topic: &Topic,
        starts: &Positions,
        groups: &[Group],
    ) -> Result<Self> {
        let Some(retention_ms) = topic.retention_ms else { return Ok(self) };
        let now_ms = topic.leaders.admin.environment().clock.wall_ms().0;
        let oldest_ms = now_ms.saturating_sub(retention_ms).max(0);
        // 0 in a partition without a newer record, which loses all its records anyway.
        let first_kept = topic.offsets(OffsetSpec::Timestamp(oldest_ms)).await?;
        let expired: i64 =
            first_kept.iter().zip(starts).map(|(it, start)| (it - start).max(0)).sum();
        self.notes.extend((expired > 0).then(|| {
            format!("up to {expired} records are older than retention.ms, and can be deleted at once after the shrink")
        }));
        for group in groups.iter().filter(|it| !it.has_members) {
            self.obstacles.extend(group.first_unread(&first_kept).map(|at| {
                format!(
                    "group {} has not read records of {} that are older than retention.ms, and the shrink would let the brokers delete them; raise retention.ms, let the group read them, or move its offsets",
                    group.id,
                    topic.partition(at)
                )
            }));
        }
        Ok(self)
    }

    /// Adds the brokers that have no room for the copy beside the original.
    pub(super) async fn on_disks(mut self, topic: &Topic, bytes: &[u64]) -> Result<Self> {
        for node in topic.admin().nodes().await? {
            // Each remaining partition keeps its brokers.
            let remaining = topic.described.partitions.iter().zip(bytes);
            let own = remaining.filter(|(it, _)| it.replicas.contains(&node.id.0));
            match self.on_broker(topic, node.id, own.map(|(_, bytes)| bytes).sum()).await {
                Err(error) if error.is_retriable() => {
                    self.notes.push(format!("broker {} does not tell its space: {error}", node.id));
                }
                looked => looked?,
            }
        }
        Ok(self)
    }

    async fn on_broker(&mut self, topic: &Topic, id: BrokerId, added: u64) -> Result<()> {
        if added == 0 {
            return Ok(());
        }
        let settings = settings(topic, id, (BROKER, id.to_string())).await?;
        if settings.is_none() {
            self.notes.push(format!(
                "this user may not read the settings of broker {id}; if it has {DIRECTORY_MAX}, the copy of {added} bytes must fit below that"
            ));
        }
        let [limit, free_min] =
            [DIRECTORY_MAX, FREE_MIN].map(|name| Capacity::parse(settings.as_ref()?.get(name)?));
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let mut directories = topic.admin().connection(id).await?.call(&request).await?.results;
        directories.retain(|it| it.error_code == 0);
        // The broker may choose any directory.
        for directory in &directories {
            let total = u64::try_from(directory.total_bytes).unwrap_or(u64::MAX);
            let needed = used(directory) + added;
            if limit.is_some_and(|limit| needed > limit.of(total)) {
                self.obstacles.push(format!(
                    "with the copy, {} of broker {id} has {needed} bytes, and the broker would delete old records of all topics; raise {DIRECTORY_MAX} above that",
                    directory.log_dir
                ));
            }
        }
        // Below its minimum, a directory refuses the producers of all topics.
        let free = directories.iter().map(|it| {
            let kept = Capacity::free_min(free_min, u64::try_from(it.total_bytes).ok()?);
            Some(u64::try_from(it.usable_bytes).ok()?.saturating_sub(kept))
        });
        let free = free.sum::<Option<u64>>().filter(|_| !directories.is_empty());
        if let Some(free) = free.filter(|it| *it < added) {
            self.obstacles.push(format!(
                "the copy needs {added} bytes on broker {id}, which has {free} above {FREE_MIN}; make room there"
            ));
        }
        Ok(())
    }
}

/// The lowest `retention.bytes`: without a value of the topic, each broker has its own default.
async fn partition_limit(topic: &Topic) -> Result<Option<u64>> {
    let mut limits = Vec::new();
    for node in topic.admin().nodes().await? {
        let read = settings(topic, node.id, (TOPIC, topic.described.name.clone())).await?;
        let of_topic = read.ok_or_else(|| waiting_for("the settings of the topic"))?;
        let deletes = of_topic.get(POLICY).is_some_and(|it| it.contains("delete"));
        let limit = of_topic.get(PARTITION_MAX).and_then(|it| it.trim().parse::<u64>().ok());
        limits.extend(limit.filter(|_| deletes));
    }
    Ok(limits.into_iter().min())
}

/// The values that one broker applies. `None` if the user may not see them.
async fn settings(
    topic: &Topic,
    broker: BrokerId,
    (resource_type, resource_name): (i8, String),
) -> Result<Option<Settings>> {
    let configuration_keys =
        Some([PARTITION_MAX, DIRECTORY_MAX, FREE_MIN, POLICY].map(Into::into).into());
    let resources =
        vec![DescribeConfigsResource { resource_type, resource_name, configuration_keys }];
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let result = topic.admin().connection(broker).await?.call(&request).await?.results.pop();
    let result = result.ok_or_else(|| waiting_for(format!("broker {broker}")))?;
    if result.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Ok(None);
    }
    check(result.error_code, result.error_message)?;
    Ok(Some(result.configs.into_iter().filter_map(|it| Some((it.name, it.value?))).collect_tree()))
}

fn used(directory: &DescribeLogDirsResult) -> u64 {
    let replicas = directory.topics.iter().flat_map(|it| &it.partitions);
    replicas.map(|it| u64::try_from(it.partition_size).unwrap_or(0)).sum()
}
