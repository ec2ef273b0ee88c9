//! Reads and writes `__remote_log_metadata`, as a client of its leaders.
//!
//! A broker reads a partition of it when it needs one of its catalogs. Until it has read to the end once,
//! it neither copies nor deletes, and consumers wait (KAFKA-15260).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kalda_client::producer::murmur2;
use kalda_model::{BrokerId, LeaderEpoch, Offset, TopicId};
use kalda_protocol::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use kalda_protocol::stored::remote_log::RemoteLogRecord;
use kalda_protocol::{DecodeError, ErrorCode};
use kalda_records::{BatchBuilder, BatchIter, BatchOptions, Compression, RecordIter, compression};
use kalda_tier::{Catalog, METADATA_TOPIC, PartitionKey, partition_hash};
use parking_lot::Mutex;

use super::peers::{CONSUMER, Position, Replica};
use super::{Tier, TierError};
use crate::config::settings::{DEFAULT_REPLICAS, default_min_isr};
use crate::node::pauses::Pauses;

/// The first pause after a failed read. It doubles up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The catalogs, by the id of the topic and the index of the partition.
#[derive(Debug, Default)]
pub(super) struct Catalogs {
    metadata_partitions: Mutex<BTreeMap<(TopicId, i32), Arc<MetadataPartition>>>,
    creating: tokio::sync::Mutex<()>,
    /// The partitions that have not been readable for seconds.
    failing: Mutex<BTreeSet<i32>>,
}

impl Catalogs {
    pub(super) fn are_readable(&self) -> bool {
        self.failing.lock().is_empty()
    }
}

/// One partition of the topic, as far as this broker has read it.
#[derive(Debug)]
pub(super) struct MetadataPartition {
    topic_id: TopicId,
    index: i32,
    pub(super) catalog: Mutex<Catalog>,
    /// Whether it was read to its end once.
    is_loaded: AtomicBool,
    /// The next offset. Locked during a read.
    next: tokio::sync::Mutex<Offset>,
}

impl Tier {
    /// The partition of the topic that describes `key`.
    pub(super) fn catalog_index(&self, key: PartitionKey) -> i32 {
        (murmur2(&partition_hash(key)) & i32::MAX) % self.settings.topic.partitions
    }

    /// The metadata partition of a partition, unless it is not loaded yet. It may lack the newest records.
    pub(super) fn loaded_catalog(&self, key: PartitionKey) -> Option<Arc<MetadataPartition>> {
        let metadata = self.metadata(self.catalog_index(key)).ok()?;
        metadata.is_loaded.load(Ordering::Acquire).then_some(metadata)
    }

    /// A metadata partition with all records that were committed before the call. Tries until it has them.
    pub(super) async fn current_catalog(&self, index: i32) -> Arc<MetadataPartition> {
        let mut pauses = Pauses::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let error = match self.try_current_catalog(index).await {
                Ok(metadata) => return metadata,
                Err(error) => error,
            };
            let pause = pauses.next();
            // Elections are no reason for a warning.
            if pause == PAUSE_MAX {
                let mut failing = self.catalogs.failing.lock();
                if failing.insert(index) && failing.len() == 1 {
                    tracing::warn!("tiered storage waits for its metadata: {error}");
                }
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Appends records, and replays them. Another broker's records may come first and make them invalid.
    pub(super) async fn write(
        &self,
        metadata: &Arc<MetadataPartition>,
        records: &[RemoteLogRecord],
    ) -> Result<(), TierError> {
        let unwritable = |error: &dyn std::error::Error| TierError::Unavailable(error.to_string());
        let mut batch = BatchBuilder::new(BatchOptions::default());
        for record in records {
            let value = record.encode_value().map_err(|error| unwritable(&error))?;
            batch.append(self.node.clock.wall_ms().0, None, Some(&value), &[]);
        }
        self.leader_of(metadata)
            .produce(batch.build().map_err(|error| unwritable(&error))?)
            .await?;
        self.catch_up(metadata).await
    }

    pub(super) async fn try_current_catalog(
        &self,
        index: i32,
    ) -> Result<Arc<MetadataPartition>, TierError> {
        self.create_topic().await?;
        let metadata = self.metadata(index)?;
        self.catch_up(&metadata).await?;
        let mut failing = self.catalogs.failing.lock();
        if failing.remove(&index) && failing.is_empty() {
            tracing::info!("tiered storage can read its metadata again");
        }
        Ok(metadata)
    }

    fn metadata(&self, index: i32) -> Result<Arc<MetadataPartition>, TierError> {
        let image = self.node.image();
        let missing = || TierError::Unavailable(format!("{METADATA_TOPIC} does not exist"));
        let topic = image.topics.by_name(METADATA_TOPIC).ok_or_else(missing)?;
        let (count, wanted) = (topic.partitions.len(), self.settings.topic.partitions);
        // With another number, the broker would look in the wrong partition and find no segments.
        if i32::try_from(count) != Ok(wanted) {
            return Err(TierError::Unavailable(format!(
                "{METADATA_TOPIC} has {count} partitions, and rlmm.config.remote.log.metadata.topic.num.partitions says {wanted}"
            )));
        }
        let new = || MetadataPartition {
            topic_id: topic.id,
            index,
            catalog: Mutex::default(),
            is_loaded: AtomicBool::new(false),
            next: tokio::sync::Mutex::default(),
        };
        let mut metadata_partitions = self.catalogs.metadata_partitions.lock();
        Ok(Arc::clone(
            metadata_partitions.entry((topic.id, index)).or_insert_with(|| Arc::new(new())),
        ))
    }

    fn leader_of(&self, metadata: &MetadataPartition) -> Replica<'_> {
        let image = self.node.image();
        let known =
            image.topics.by_id(metadata.topic_id).and_then(|it| it.partitions.get(&metadata.index));
        Replica {
            cluster: &self.cluster,
            broker: known.map_or(BrokerId::NONE, |it| it.leader),
            topic: METADATA_TOPIC.into(),
            topic_id: metadata.topic_id,
            index: metadata.index,
            leader_epoch: known.map_or(LeaderEpoch::UNKNOWN, |it| it.leader_epoch),
        }
    }

    async fn catch_up(&self, metadata: &Arc<MetadataPartition>) -> Result<(), TierError> {
        let mut next = metadata.next.lock().await;
        let leader = self.leader_of(metadata);
        let end = leader.offset(Position::Latest, CONSUMER).await?;
        let unusable = |why: &str| {
            TierError::Unavailable(format!("{METADATA_TOPIC}-{}: {why}", metadata.index))
        };
        if end < *next {
            self.catalogs.metadata_partitions.lock().remove(&(metadata.topic_id, metadata.index));
            return Err(unusable("it has lost records, and is read again"));
        }
        if *next == Offset::ZERO && end > *next {
            *next = leader.offset(Position::Earliest, CONSUMER).await?;
        }
        while *next < end {
            let batches = leader.fetch(*next, 0).await?.records.unwrap_or_default();
            let (own, from) = (Arc::clone(metadata), *next);
            let replayed = self.aside(move || own.replay(&batches, from)).await?;
            *next = replayed.map_err(|why| unusable(&why))?;
            if *next == from {
                return Err(unusable("its leader returns no records"));
            }
        }
        metadata.is_loaded.store(true, Ordering::Release);
        Ok(())
    }

    /// Creates the topic for the first tiered partition, when most brokers of a new cluster are there.
    async fn create_topic(&self) -> Result<(), TierError> {
        let exists = |image: &kalda_metadata::Image| image.topics.by_name(METADATA_TOPIC).is_some();
        let _one_at_a_time = self.catalogs.creating.lock().await;
        if exists(&self.node.image()) {
            return Ok(());
        }
        let request = CreateTopicsRequest { topics: vec![self.creatable()], ..Default::default() };
        let response = self.cluster.controller_channel.call(&self.cluster, &request).await;
        let failed =
            |why| TierError::Unavailable(format!("{METADATA_TOPIC} cannot be created: {why}"));
        for result in response.map_err(|error| failed(error.to_string()))?.topics {
            let code = ErrorCode::from_code(result.error_code);
            if !matches!(code, Some(ErrorCode::None | ErrorCode::TopicAlreadyExists)) {
                return Err(failed(result.error_message.unwrap_or_default()));
            }
        }
        self.node.until_seen(exists).await;
        Ok(())
    }

    fn creatable(&self) -> CreatableTopic {
        let topic = &self.settings.topic;
        let brokers = i16::try_from(self.node.image().brokers.len()).unwrap_or(i16::MAX);
        let replicas = topic.replication_factor.unwrap_or(brokers.clamp(1, DEFAULT_REPLICAS));
        let min_isr = topic.min_isr.unwrap_or(default_min_isr(replicas));
        let mut settings = vec![
            ("cleanup.policy", "delete".to_owned()),
            ("min.insync.replicas", min_isr.to_string()),
            ("remote.storage.enable", "false".to_owned()),
            ("retention.ms", topic.retention_ms.to_string()),
            // A lost record makes a segment unreadable, whatever the broker's defaults allow.
            ("retention.bytes", "-1".to_owned()),
            ("flush.messages", "1".to_owned()),
            ("unclean.leader.election.enable", "false".to_owned()),
        ];
        if topic.retention_ms < 0 {
            // No segment expires, so a roll by time would only add open files.
            settings.push(("segment.ms", i64::MAX.to_string()));
        }
        let config = |(name, value): (&str, _)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value),
        };
        CreatableTopic {
            name: METADATA_TOPIC.to_owned(),
            num_partitions: topic.partitions,
            replication_factor: replicas,
            kalda_may_grow: true,
            configs: settings.into_iter().map(config).collect(),
            ..CreatableTopic::default()
        }
    }
}

impl MetadataPartition {
    /// Applies the records from `next` on, all or none. Returns the offset after them.
    fn replay(&self, batches: &Bytes, mut next: Offset) -> Result<Offset, String> {
        let mut records = Vec::new();
        for batch in BatchIter::new(batches).map_while(Result::ok) {
            let failed = |why: &dyn std::fmt::Display| {
                format!("the batch at offset {} cannot be read: {why}", batch.base_offset())
            };
            let payload = match batch.compression().filter(|_| batch.is_intact()) {
                None => return Err(failed(&"it is damaged")),
                Some(Compression::None) => batches.slice_ref(batch.payload()),
                Some(codec) => {
                    compression::decompress(codec, batch.payload(), DECOMPRESSED_BYTES_MAX)
                        .map_err(|error| failed(&error))?
                        .into()
                }
            };
            for record in RecordIter::new(&payload, &batch.header()).filter(|_| !batch.is_control())
            {
                let record = record.map_err(|error| failed(&error))?;
                let Some(value) = record.value.filter(|_| record.offset >= next) else { continue };
                match RemoteLogRecord::decode_value(payload.slice_ref(value)) {
                    Ok(decoded) => records.push(decoded),
                    // Without a record of a newer release, the broker could delete what is needed.
                    Err(error @ DecodeError::UnsupportedVersion { .. }) => {
                        return Err(failed(&error));
                    }
                    Err(error) => tracing::warn!(
                        "{METADATA_TOPIC}-{}: the foreign record at offset {} is skipped: {error}",
                        self.index,
                        record.offset
                    ),
                }
            }
            next = next.max(batch.next_offset());
        }
        let mut catalog = self.catalog.lock();
        records.into_iter().for_each(|record| catalog.replay(record));
        Ok(next)
    }
}
