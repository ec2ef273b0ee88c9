//! Sends records again. The node reads the originals, so a page needs neither their bytes nor all of them.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::ConsumedRecord;
use kalda_inspect::schemas::{Encoded, Side};
use kalda_operations::Named;
use kalda_operations::dead_letter::{ABOUT, Origin, Original, Originals};
use kalda_operations::resend::{self, Edits};
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Choice, encode};
use super::{Call, Failure};

/// As many as a search shows.
const RECORDS_MAX: usize = 1_000;
const READ_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Again {
    /// Partitions and offsets.
    records: BTreeSet<(i32, i64)>,
    /// See [`super::topics::to_change`].
    #[serde(rename = "id")]
    _id: Option<String>,
    to: Option<String>,
    /// Returns the first original, and sends nothing.
    #[serde(default)]
    is_preview: bool,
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
    if again.is_preview {
        return Ok(crate::records::one(call, &originals[0]).await);
    }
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
    let letters =
        Vec::from_iter(records.iter().filter_map(|record| Some((record, origin(record)?))));
    let mut originals =
        Originals::default().of(&call.account.reading()?, &letters).await?.into_iter();
    for record in &mut records {
        let Some(origin) = origin(record) else { continue };
        match originals.next().expect("each letter has one") {
            Original::Found(found) | Original::Copy(found) => *record = found,
            // The user has chosen where the copy goes.
            Original::Unknown(_) if origin.has_copy => {
                record.headers.retain(|(name, _)| !name.starts_with(ABOUT.as_bytes()))
            }
            Original::Unknown(why) => {
                return Err(Failure::conflict(format!("{why} Nothing was sent.")));
            }
            Original::Lost => {
                let Origin { topic, partition, offset, .. } = origin;
                return Err(Failure::missing(&format!(
                    "{partition}:{offset} is not a committed record of {topic}; nothing was sent"
                )));
            }
        }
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
        if side == Side::Key && text.as_deref() == Some("") {
            edits.drops_key = true;
            continue;
        }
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

/// All of the records, or an error. One of an aborted transaction does not become a committed one.
async fn read(
    call: &Call<'_>,
    topic: &str,
    wanted: &BTreeSet<(i32, i64)>,
) -> Result<Vec<ConsumedRecord>, Failure> {
    let found = resend::read(&call.account.reading()?, &Named::now(topic), wanted).await?;
    let places = BTreeSet::from_iter(
        found.iter().map(|record| (record.partition.partition, record.offset.0)),
    );
    match wanted.difference(&places).next() {
        Some((partition, offset)) => Err(Failure::missing(&format!(
            "{partition}:{offset} is not a committed record of {topic}; nothing was sent"
        ))),
        None => Ok(found),
    }
}
