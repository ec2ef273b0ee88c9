//! Loads with pre-encoded requests, so that the generator costs little and the broker dominates.
//! The same code drives every system.

pub(crate) mod connections;
pub(crate) mod groups;
pub(crate) mod large;
pub(crate) mod paced;
pub(crate) mod tiny;
pub(crate) mod topics;

use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
pub(crate) use kalda_env::clock::cpu_seconds as own_cpu_seconds;
use kalda_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use kalda_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kalda_records::{BatchBuilder, BatchOptions};

use crate::Outcome;
use crate::wire::{Connection, frame};

/// Versions that every system supports, with topics by name.
pub(crate) const PRODUCE: i16 = 9;
/// As [`PRODUCE`].
pub(crate) const FETCH: i16 = 11;
const WAIT_MS: i32 = 30_000;

/// The results of a load.
#[derive(Clone, Debug, Default)]
pub(crate) struct Run {
    /// The size of its batches in bytes.
    pub(crate) bytes: u64,
    /// The number of requests with a response.
    pub(crate) requests: u64,
    /// The time from the first byte sent to the last response.
    pub(crate) seconds: f64,
    /// The CPU time of the generator in seconds, which is the control of the measurement.
    pub(crate) own_cpu_seconds: f64,
    /// The latency of each request or record in ms, sorted.
    pub(crate) latencies_ms: Vec<f64>,
}

impl Run {
    /// MB per second.
    pub(crate) fn rate(&self) -> f64 {
        self.bytes as f64 / self.seconds / 1e6
    }

    /// The latency below which this fraction of the requests stayed.
    pub(crate) fn percentile_ms(&self, part: f64) -> f64 {
        let at = (self.latencies_ms.len() as f64 * part) as usize;
        let at = at.min(self.latencies_ms.len().saturating_sub(1));
        self.latencies_ms.get(at).copied().unwrap_or_default()
    }

    fn sort(mut self) -> Self {
        self.latencies_ms.sort_by(f64::total_cmp);
        self
    }
}

/// An encoded Produce request with one batch for partition 0.
pub(crate) fn produce_frame(topic: &str, batch: Bytes) -> Outcome<Bytes> {
    let partition = PartitionProduceData { index: 0, records: Some(batch) };
    let topic = TopicProduceData {
        name: topic.to_owned(),
        partition_data: vec![partition],
        ..TopicProduceData::default()
    };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: WAIT_MS,
        topic_data: vec![topic],
        ..ProduceRequest::default()
    };
    frame(&request, PRODUCE)
}

/// Waits for the response to a Produce request and checks that it succeeded.
pub(crate) fn await_produced(connection: &mut Connection) -> Outcome<()> {
    let response = connection.receive::<ProduceRequest>(PRODUCE)?;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match partitions.all(|partition| partition.error_code == 0) {
        true => Ok(()),
        false => Err(format!("produce: {response:?}").into()),
    }
}

/// An encoded Fetch request for partition 0.
pub(crate) fn fetch_frame(
    topic: &str,
    fetch_offset: i64,
    len_max: i32,
    wait_ms: i32,
) -> Outcome<Bytes> {
    let partition = FetchPartition {
        partition: 0,
        fetch_offset,
        partition_max_bytes: len_max,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: topic.to_owned(),
        partitions: vec![partition],
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        max_wait_ms: wait_ms,
        min_bytes: 1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    frame(&request, FETCH)
}

/// The result of fetching one partition.
pub(crate) struct Fetched {
    /// The offset after the last whole batch; `None` without one.
    pub(crate) next_offset: Option<i64>,
    /// The size of the whole batches in bytes.
    pub(crate) bytes: u64,
}

/// Reads the response to [`fetch_frame`] in place. Reads only batch headers, so that the consumer's
/// work does not hide the broker's.
pub(crate) fn fetched(response: &[u8], topic: &str) -> Outcome<Fetched> {
    let int = |at: usize| -> Outcome<i32> {
        let bytes = response.get(at..at + 4).ok_or("an incomplete fetch response")?;
        Ok(i32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
    };
    // Correlation id, throttle time, error, session, topics, name, partitions, index; then the
    // error.
    let error_at = 4 + 4 + 2 + 4 + 4 + 2 + topic.len() + 4 + 4;
    let errors = (response.get(8..10), response.get(error_at..error_at + 2));
    if errors != (Some(&[0, 0]), Some(&[0, 0])) {
        return Err(format!("fetch: errors {errors:?}").into());
    }
    // Error and three offsets.
    let aborted_at = error_at + 2 + 3 * 8;
    let aborted = int(aborted_at)?.max(0) as usize;
    let records_at = aborted_at + 4 + aborted * 16 + 4 + 4;
    let mut batches = response.get(records_at..).ok_or("a fetch response without records")?;
    let mut fetched = Fetched { next_offset: None, bytes: 0 };
    // The last batch may be incomplete. The next response contains it completely.
    while let Some((header, _)) = batches.split_first_chunk::<27>() {
        let [base @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _] = *header;
        let size = 12 + u32::from_be_bytes([header[8], header[9], header[10], header[11]]) as usize;
        let Some(rest) = batches.get(size..) else { break };
        let delta = i32::from_be_bytes([header[23], header[24], header[25], header[26]]);
        fetched.next_offset = Some(i64::from_be_bytes(base) + i64::from(delta) + 1);
        fetched.bytes += size as u64;
        batches = rest;
    }
    Ok(fetched)
}

/// A batch of records with incompressible random bytes.
pub(crate) fn batch(records: usize, record_len: usize) -> Outcome<Bytes> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let mut value = vec![0; record_len];
    let mut state: u64 = 0x9E37_79B9_7F4A_7C15;
    for _ in 0..records {
        for byte in &mut value {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            *byte = (state >> 56) as u8;
        }
        builder.append(now_ms()?, None, Some(&value), &[]);
    }
    Ok(builder.build()?)
}

/// Batches by number of records, created when they are first needed.
#[derive(Default)]
pub(crate) struct Batches(HashMap<usize, Bytes>);

impl Batches {
    /// The batch with this number and size of records, the same each time.
    pub(crate) fn of(&mut self, records: usize, record_len: usize) -> Outcome<Bytes> {
        if let Some(batch) = self.0.get(&records) {
            return Ok(batch.clone());
        }
        let batch = batch(records, record_len)?;
        self.0.insert(records, batch.clone());
        Ok(batch)
    }
}

/// The wall clock time in milliseconds.
pub(crate) fn now_ms() -> Outcome<i64> {
    Ok(i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?)
}
