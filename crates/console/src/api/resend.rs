//! Sends records again. The node reads the originals, so a page needs neither their bytes nor all of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::{ConsumedRecord, TopicPartition};
use kalda_inspect::reader::{self, End, ReadError, Reader, Selection, Start};
use kalda_inspect::schemas::{Encoded, Side};
use kalda_model::Offset;
use kalda_operations::dead_letter::{self, ABOUT, Origin};
use kalda_operations::resend::Edits;
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Choice, encode};
use super::{Call, Failure};
use crate::records::PATIENCE;

/// As many as a search shows.
const RECORDS_MAX: usize = 1_000;
/// The size of all originals, which are read before the first copy is sent.
const BYTES_MAX: usize = 64 << 20;
const READ_TIME_MAX: Duration = Duration::from_secs(30);
/// Records that are at most so many offsets apart are read together.
const NEAR: i64 = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Again {
    /// Partitions and offsets.
    records: BTreeSet<(i32, i64)>,
    /// See [`super::topics::to_change`].
    #[serde(rename = "id")]
    _id: Option<String>,
    to: Option<String>,
    key: Option<String>,
    value: Option<String>,
    key_format: Option<Choice>,
    value_format: Option<Choice>,
}

/// `POST /api/topics/{topic}/resend`
pub(super) async fn send(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    super::topics::to_change(call, topic).await?;
    let again: Again = call.input()?;
    if !(1..=RECORDS_MAX).contains(&again.records.len()) {
        return Err(Failure::input(format!("select 1 to {RECORDS_MAX} records")));
    }
    let _place = call.take_scan()?;
    let to = again.to.as_deref().unwrap_or(topic);
    let names = [topic.to_owned(), to.to_owned()];
    let counts = call.admin().partition_counts(&names[usize::from(topic == to)..]).await?;
    if let Some(name) = names.iter().find(|name| !counts.contains_key(*name)) {
        return Err(Failure::missing(&format!("there is no topic {name}")));
    }
    if let Some((index, _)) = again.records.iter().find(|it| !(0..counts[topic]).contains(&it.0)) {
        return Err(Failure::missing(&format!("there is no partition {index}")));
    }
    let reading = async { revive(call, read(call, topic, &again.records).await?, to).await };
    let originals = tokio::time::timeout(READ_TIME_MAX, reading).await;
    let originals = originals.map_err(|_| Failure::busy("the records were not read in time"))??;
    let edits = edits(call, &again, to, &originals).await?;
    let mut copies = Vec::from_iter(originals.into_iter().map(|it| edits.copy(it, to)));
    super::produce::place(call, &mut copies).await?;
    let producer = call.account.producer()?;
    let mut deliveries = Vec::new();
    for copy in copies {
        deliveries.push(producer.send(copy).await);
    }
    let (mut sent, mut failure) = (Vec::new(), None);
    for delivery in deliveries {
        match async { delivery?.await }.await {
            Ok(at) => {
                sent.push(json!({ "partition": at.partition.partition, "offset": at.offset }))
            }
            Err(error) => failure = Some(error),
        }
    }
    producer.close().await?;
    match failure {
        Some(error) if sent.is_empty() => Err(error.into()),
        failure => Ok(json!({ "sent": sent, "problem": failure.map(|error| error.to_string()) })),
    }
}

/// Replaces each dead letter with the record for which it stands, unless the copy stays in the letter's topic.
async fn revive(
    call: &Call<'_>,
    mut records: Vec<ConsumedRecord>,
    to: &str,
) -> Result<Vec<ConsumedRecord>, Failure> {
    let origin =
        |record: &ConsumedRecord| Origin::of(record).filter(|_| *record.partition.topic != *to);
    let mut lacking: BTreeMap<String, BTreeSet<(i32, i64)>> = BTreeMap::new();
    for origin in records.iter().filter_map(origin).filter(|origin| !origin.has_copy) {
        lacking.entry(origin.topic).or_default().insert((origin.partition, origin.offset));
    }
    let mut originals = BTreeMap::new();
    let mut present_ids = BTreeMap::new();
    for (topic, wanted) in &lacking {
        let found = read(call, topic, wanted).await?.into_iter();
        originals.extend(found.map(|record| ((record.partition.clone(), record.offset), record)));
        present_ids.insert(topic, dead_letter::present_id(&call.admin(), topic).await?);
    }
    for record in &mut records {
        let Some(origin) = origin(record) else { continue };
        let partition = TopicPartition::new(origin.topic.as_str(), origin.partition);
        let place = (partition, Offset(origin.offset));
        if !origin.has_copy
            && let Some(found) = originals.get(&place)
        {
            if !origin.is_original(record, found, present_ids[&origin.topic]) {
                return Err(Failure::conflict(format!(
                    "the record {} of {} may not be the one that has failed, because another topic seems to have taken that name; nothing was sent",
                    place.1, place.0
                )));
            }
            found.clone_into(record);
        }
        record.headers.retain(|(name, _)| !name.starts_with(ABOUT.as_bytes()));
        (record.partition, record.offset) = place;
    }
    Ok(records)
}

/// The new key and the new value, encoded for the topic `to`.
async fn edits(
    call: &Call<'_>,
    again: &Again,
    to: &str,
    originals: &[ConsumedRecord],
) -> Result<Edits, Failure> {
    let mut edits = Edits::default();
    for (side, text, choice) in
        [(Side::Key, &again.key, again.key_format), (Side::Value, &again.value, again.value_format)]
    {
        let Some(data) = encode(call, to, side, text.clone(), choice).await? else { continue };
        if data.has_schema {
            edits.with_schema.push(side);
        } else if choice.is_none() && has_schema(call, originals, side).await {
            let name = side.name();
            return Err(Failure::input(format!(
                "the original {name} has a schema, but there is no subject {to}-{name}; register one, or choose plain text"
            )));
        }
        match side {
            Side::Key => edits.key = Some(data.bytes),
            Side::Value => edits.value = Some(Some(data.bytes)),
        }
    }
    Ok(edits)
}

async fn has_schema(call: &Call<'_>, records: &[ConsumedRecord], side: Side) -> bool {
    let schemas = call.schemas();
    let of = if side == Side::Key { Encoded::key } else { Encoded::value };
    let all: Vec<_> = records.iter().filter_map(of).collect();
    schemas.load(all.iter().copied()).await;
    all.into_iter().any(|it| schemas.decode(it).is_some())
}

/// All of the records, or an error.
async fn read(
    call: &Call<'_>,
    topic: &str,
    wanted: &BTreeSet<(i32, i64)>,
) -> Result<Vec<ConsumedRecord>, Failure> {
    // It reads only committed records, so one of an aborted transaction does not become a committed one.
    let (client, wanted) = (call.account.reading()?, Vec::from_iter(wanted.iter().copied()));
    let (mut originals, mut bytes) = (Vec::new(), 0);
    let failed = |error| match error {
        ReadError::Client(error) => Failure::from(error),
        other => Failure::missing(&format!("{other}; nothing was sent")),
    };
    for run in wanted.chunk_by(|a, b| a.0 == b.0 && b.1.saturating_sub(a.1) <= NEAR) {
        let ((partition, first), (_, last)) = (run[0], run[run.len() - 1]);
        let (start, end) = (Start::Offset(first), End::Offset(last.saturating_add(1)));
        let selection = Selection {
            partition: Some(partition),
            start,
            end,
            patience: PATIENCE,
            ..Selection::of(topic)
        };
        let mut reader = Reader::open(&client, selection).await.map_err(failed)?;
        let mut rest = run.iter().map(|(_, offset)| *offset).peekable();
        while let Some(records) = reader.next_of_all().await.map_err(failed)? {
            for record in records.into_iter().filter(|it| rest.next_if_eq(&it.offset.0).is_some()) {
                bytes += reader::size(&record);
                originals.push(reader::detached(record));
            }
            if bytes > BYTES_MAX {
                return Err(Failure::input(
                    "the records are too large; use kalda topic resend".into(),
                ));
            }
        }
        if let Some(offset) = rest.next() {
            let gone = format!(
                "{partition}:{offset} is not a committed record of {topic}; nothing was sent"
            );
            return Err(Failure::missing(&gone));
        }
    }
    Ok(originals)
}
