//! The partitions that get the most records, and their most frequent keys.
//!
//! It reads a sample of the newest records as a consumer, so producers pay nothing, and the user needs `Read`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::admin::TopicDescription;
use kalda_client::{
    Admin, Client, ConsumedRecord, Error, ListedOffset, OffsetSpec, TopicPartition,
};
use kalda_model::{CollectTree as _, WallMs};
use serde::Serialize;
use tokio::time::Instant;

use crate::java;
use crate::reader::{ReadError, Reader, Selection, Start, Step, detached};
use crate::schemas::{Encoded, Schemas};

/// The partitions are compared by their records in this time before the topic's newest one.
const WINDOW_MS: i64 = 5 * 60_000;
const PARTITIONS_MAX: usize = 3;
/// The limits for the sample of one partition.
const SAMPLE_RECORDS_MAX: i64 = 2_000;
const SAMPLE_BYTES_MAX: usize = 8 << 20;
const KEYS_MAX: usize = 5;
/// A rarer key does not make a partition hot.
const SHARE_MIN: f64 = 0.05;
const SHOWN_BYTES_MAX: usize = 200;

/// The result of [`find`].
#[derive(Debug, Default, Serialize)]
pub struct HotKeys {
    /// The busiest first.
    pub partitions: Vec<HotPartition>,
    /// What the result lacks, in sentences.
    pub unknown: Vec<String>,
}

/// One of the busiest partitions.
#[derive(Debug, Serialize)]
pub struct HotPartition {
    /// Its index.
    pub partition: i32,
    /// Its part of the topic's recent records, from 0 to 1.
    pub share: f64,
    /// The number of records in the sample.
    pub sampled: usize,
    /// The most frequent first.
    pub keys: Vec<HotKey>,
}

/// A frequent key.
#[derive(PartialEq, Debug, Serialize)]
pub struct HotKey {
    /// As text, as JSON if it has a schema, as a number, or else as `0x` and its bytes. `None` stands for records without a key.
    pub key: Option<String>,
    /// Its part of the sample, from 0 to 1.
    pub share: f64,
}

/// Samples the busiest partitions. Each step waits for a leader as long as `patience`.
///
/// # Errors
/// The topic is gone, or the user may not read it.
pub async fn find(
    client: &Client,
    topic: &TopicDescription,
    schemas: &Arc<Schemas>,
    (now, patience): (WallMs, Duration),
) -> Result<HotKeys, ReadError> {
    let recent = recent_records(&client.admin().with_timeout(patience), topic, now).await?;
    let mut found = HotKeys::default();
    let lacking = topic.partitions.len() - recent.len();
    if lacking > 0 {
        let all = topic.partitions.len();
        found.unknown.push(format!(
            "The keys of {lacking} of {all} partitions are unknown, because no leader responds."
        ));
    }
    let total = recent.values().sum::<i64>() as f64;
    let mut busiest = Vec::from_iter(recent.into_iter().filter(|(_, records)| *records > 0));
    busiest.sort_by_key(|(_, records)| Reverse(*records));
    for (partition, records) in busiest.into_iter().take(PARTITIONS_MAX) {
        let selection = Selection {
            partition: Some(partition),
            start: Start::BeforeEnd(records.min(SAMPLE_RECORDS_MAX)),
            patience,
            ..Selection::of(&topic.name)
        };
        let sample = sample(Reader::open(client, selection).await?, &mut found.unknown).await?;
        let (share, keys) = (records as f64 / total, frequent(&sample, schemas).await);
        found.partitions.push(HotPartition { partition, share, sampled: sample.len(), keys });
    }
    Ok(found)
}

/// The number of offsets in the window, for each partition whose leader responds.
async fn recent_records(
    admin: &Admin,
    topic: &TopicDescription,
    now: WallMs,
) -> Result<BTreeMap<i32, i64>, Error> {
    // The client learns the leaders from this.
    admin.describe_topics(std::slice::from_ref(&topic.name)).await?;
    let all = Vec::from_iter(
        topic.partitions.iter().map(|partition| TopicPartition::new(&*topic.name, partition.index)),
    );
    let newest = available(admin, &all, OffsetSpec::MaxTimestamp).await;
    let newest_ms = newest.values().map(|listed| listed.timestamp).max().unwrap_or(0).min(now.0);
    let since = OffsetSpec::Timestamp(newest_ms.saturating_sub(WINDOW_MS).max(0));
    let led = Vec::from_iter(newest.into_keys());
    let starts = available(admin, &led, since).await;
    let ends = available(admin, &led, OffsetSpec::Latest).await;
    let count = |at: &TopicPartition| {
        let (start, end) = (starts.get(at)?.offset, ends.get(at)?.offset?);
        Some((at.partition, start.map_or(0, |start| (end.0 - start.0).max(0))))
    };
    Ok(led.iter().filter_map(count).collect_tree())
}

async fn available(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> BTreeMap<TopicPartition, ListedOffset> {
    let listed = admin.list_offsets_of_leaders(partitions, spec).await;
    listed.into_iter().filter_map(|(at, listed)| Some((at, listed.ok()?))).collect_tree()
}

/// Records without their values, until a limit is reached.
async fn sample(
    mut reader: Reader,
    unknown: &mut Vec<String>,
) -> Result<Vec<ConsumedRecord>, ReadError> {
    // Twice, so that the reader has the time to name what it waits for.
    let deadline = Instant::now() + reader.selection().patience * 2;
    let mut sample = Vec::new();
    while reader.progress().1 < SAMPLE_BYTES_MAX {
        if Instant::now() >= deadline {
            unknown.extend(
                reader.stop().iter().map(|gap| format!("The sample is incomplete: {gap}.")),
            );
            break;
        }
        match reader.next(deadline - Instant::now()).await? {
            Step::Records(records) => {
                sample.extend(
                    records
                        .into_iter()
                        .map(|record| detached(ConsumedRecord { value: None, ..record })),
                );
            }
            Step::Missing(gap) => unknown.push(format!("The sample is incomplete: {gap}.")),
            Step::End => break,
        }
    }
    Ok(sample)
}

async fn frequent(sample: &[ConsumedRecord], schemas: &Schemas) -> Vec<HotKey> {
    let mut counts: BTreeMap<&Option<Bytes>, (usize, &ConsumedRecord)> = BTreeMap::new();
    for record in sample {
        counts.entry(&record.key).or_insert((0, record)).0 += 1;
    }
    let share = |count: usize| count as f64 / sample.len() as f64;
    let mut counts = Vec::from_iter(counts.into_values());
    counts.retain(|(count, _)| *count > 1 && share(*count) >= SHARE_MIN);
    counts.sort_by_key(|(count, _)| Reverse(*count));
    counts.truncate(KEYS_MAX);
    let keys = Vec::from_iter(counts.iter().filter_map(|(_, record)| Encoded::key(record)));
    schemas.load(keys.into_iter()).await;
    let hot = |(count, record)| HotKey {
        key: Encoded::key(record).map(|key| shown(key, schemas)),
        share: share(count),
    };
    counts.into_iter().map(hot).collect()
}

fn shown(key: Encoded<'_>, schemas: &Schemas) -> String {
    let text = str::from_utf8(key.data).ok().filter(|text| !text.contains(char::is_control));
    let whole = match (schemas.decode(key), text) {
        (Some(decoded), _) => decoded.json,
        (None, Some(text)) => text.to_owned(),
        (None, None) => {
            java::number(key.data).unwrap_or_else(|| format!("0x{}", hex::encode(key.data)))
        }
    };
    match whole.len() > SHOWN_BYTES_MAX {
        true => format!("{}…", &whole[..whole.floor_char_boundary(SHOWN_BYTES_MAX)]),
        false => whole,
    }
}
