//! The start of a node with very many tiered segments. Their records in `__remote_log_metadata` are
//! written directly: a start reads no object.

use std::time::Instant;

use bytes::Bytes;
use kalda_client::producer::murmur2;
use kalda_model::Uuid;
use kalda_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kalda_protocol::stored::remote_log::{
    RemoteLogRecord, RemoteLogSegmentId, RemoteLogSegmentMetadataRecord,
    RemoteLogSegmentMetadataUpdateRecord, SegmentLeaderEpoch, TopicIdPartition,
};
use kalda_records::{BatchBuilder, BatchOptions};
use kalda_tier::{METADATA_TOPIC, State, partition_hash};

use super::{Tiered, until};
use crate::figures::Samples;
use crate::idle::{PER_TOPIC, name, serves_all};
use crate::load::topics::{create_topic, topic_id};
use crate::load::{Batches, PRODUCE, await_produced, now_ms};
use crate::report::{Part, Row};
use crate::subjects::{Durability, KALDA, System};
use crate::wire::{Connection, frame};
use crate::{Bench, Outcome};

/// For each partition. A segment has one record.
const SEGMENTS: i64 = 100;
/// The default of `remote.log.metadata.topic.num.partitions`.
const METADATA_PARTITIONS: i32 = 50;

/// Starts the node three times.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let topics = bench.scale.partitions.div_ceil(PER_TOPIC as usize);
    let segments = (topics as i64 * i64::from(PER_TOPIC) * SEGMENTS) as f64;
    part.note(format!("{} tiered partitions with {segments} segments.", bench.scale.partitions));
    let mut broker = Tiered::start(bench)?;
    let mut connection = Connection::open(broker.subject.broker.address)?;
    let page_cache = Durability::PageCache.configs(System::Kalda);
    create_topic(&mut connection, METADATA_TOPIC, METADATA_PARTITIONS, page_cache)?;
    for topic in 0..topics {
        let configs = [("remote.storage.enable", "true"), page_cache[0]];
        create_topic(&mut connection, &name(topic), PER_TOPIC, &configs)?;
    }
    broker.subject.broker.await_ready(|to, metadata| serves_all(to, metadata, topics))?;
    (0..topics).try_for_each(|topic| fill(&mut connection, &name(topic)))?;

    let [mut served, mut known, mut resident] = [(); 3].map(|()| Samples::default());
    for _ in 0..3 {
        // Kafka's default: a second look must not disturb the first.
        broker.restart(bench, &["remote.log.manager.task.interval.ms=30000"])?;
        let begun = Instant::now();
        broker.subject.broker.await_ready(|to, metadata| serves_all(to, metadata, topics))?;
        served.push(begun.elapsed().as_secs_f64());
        until("all segments", || Ok(broker.metric("kalda_tier_segments")? == segments))?;
        known.push(begun.elapsed().as_secs_f64());
        resident.push(broker.subject.broker.resident_mib()?);
    }
    part.row(Row::cost("until all partitions are served, s", vec![(KALDA, served)]));
    part.row(Row::cost("until all tiered segments are known, s", vec![(KALDA, known)]));
    part.row(Row::cost("resident MiB", vec![(KALDA, resident)]));
    Ok(())
}

/// Gives each partition its records, and then their segments.
fn fill(connection: &mut Connection, topic: &str) -> Outcome<()> {
    let (id, records) =
        (topic_id(connection, topic)?, Batches::default().of(SEGMENTS as usize, 1)?);
    for partition in 0..PER_TOPIC {
        produce(connection, topic, partition, records.clone())?;
        let hash = murmur2(&partition_hash((id, partition)));
        let of = TopicIdPartition { name: topic.to_owned(), id, partition };
        produce(connection, METADATA_TOPIC, (hash & i32::MAX) % METADATA_PARTITIONS, copies(&of)?)?;
    }
    Ok(())
}

fn copies(of: &TopicIdPartition) -> Outcome<Bytes> {
    let (mut batch, now_ms) = (BatchBuilder::new(BatchOptions::default()), now_ms()?);
    for offset in 0..SEGMENTS {
        let id = Uuid(of.id.0 ^ (of.partition as u128) << 32 ^ offset as u128);
        let id = RemoteLogSegmentId { topic_id_partition: of.clone(), id };
        let started = RemoteLogRecord::Segment(RemoteLogSegmentMetadataRecord {
            remote_log_segment_id: id.clone(),
            start_offset: offset,
            end_offset: offset,
            max_timestamp_ms: now_ms,
            segment_leader_epochs: vec![SegmentLeaderEpoch { leader_epoch: 0, offset }],
            segment_size_in_bytes: 1 << 30,
            ..Default::default()
        });
        let finished = RemoteLogRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: id,
            remote_log_segment_state: State::CopyFinished as i8,
            ..Default::default()
        });
        for record in [started, finished] {
            batch.append(now_ms, None, Some(&record.encode_value()?), &[]);
        }
    }
    Ok(batch.build()?)
}

fn produce(connection: &mut Connection, topic: &str, index: i32, batch: Bytes) -> Outcome<()> {
    let partition_data = vec![PartitionProduceData { index, records: Some(batch) }];
    let topic = TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    connection.send(&frame(&request, PRODUCE)?)?;
    await_produced(connection)
}
