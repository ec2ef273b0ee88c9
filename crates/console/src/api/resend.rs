//! Sends records again. The node reads the originals, so a page needs neither their bytes nor all of them.

use std::collections::BTreeSet;
use std::time::Duration;

use kalda_client::{ConsumedRecord, Consumer, OffsetSpec, Seek, TopicPartition};
use kalda_inspect::find::CONSUMER;
use kalda_inspect::resend::Edits;
use kalda_inspect::schemas::{Encoded, Side};
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Choice, encode};
use super::{Call, Failure};

/// As many as a search shows.
const RECORDS_MAX: usize = 1_000;
/// The size of all originals, which are read before the first copy is sent.
const BYTES_MAX: usize = 64 << 20;
const READ_TIME_MAX: Duration = Duration::from_secs(30);
const POLL_WAIT: Duration = Duration::from_millis(20);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Again {
    /// Partitions and offsets.
    records: BTreeSet<(i32, i64)>,
    to: Option<String>,
    key: Option<String>,
    value: Option<String>,
    key_format: Option<Choice>,
    value_format: Option<Choice>,
}

/// `POST /api/topics/{topic}/resend`
pub(super) async fn send(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let again: Again = call.input()?;
    if !(1..=RECORDS_MAX).contains(&again.records.len()) {
        return Err(Failure::input(format!("select 1 to {RECORDS_MAX} records")));
    }
    let busy = "too many searches and live views are open; close one and try again";
    let _place = call.console.scans.try_acquire().map_err(|_| Failure::busy(busy))?;
    let to = again.to.as_deref().unwrap_or(topic);
    let names = [topic.to_owned(), to.to_owned()];
    let counts = call.admin().partition_counts(&names[usize::from(topic == to)..]).await?;
    if let Some(name) = names.iter().find(|name| !counts.contains_key(*name)) {
        return Err(Failure::missing(&format!("there is no topic {name}")));
    }
    if let Some((index, _)) = again.records.iter().find(|it| !(0..counts[topic]).contains(&it.0)) {
        return Err(Failure::missing(&format!("there is no partition {index}")));
    }
    let originals = tokio::time::timeout(READ_TIME_MAX, read(call, topic, &again.records)).await;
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
    producer.close().await;
    match failure {
        Some(error) if sent.is_empty() => Err(error.into()),
        failure => Ok(json!({ "sent": sent, "problem": failure.map(|error| error.to_string()) })),
    }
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
    let schemas = call.console.schemas.or_of_cluster(&call.account.client);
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
    // A record of an aborted transaction must not become a committed one.
    let own = [("isolation.level", "read_committed"), ("max.poll.records", "1")];
    let mut consumer = call.account.consumer(&[&CONSUMER[..], &own].concat())?;
    let (mut originals, mut bytes, mut end) = (Vec::<ConsumedRecord>::new(), 0, 0);
    for (index, offset) in wanted.iter().copied() {
        let at = TopicPartition::new(topic, index);
        if consumer.position(&at).is_none() {
            consumer.assign([at.clone()]);
            let listed =
                consumer.list_offsets(std::slice::from_ref(&at), OffsetSpec::Latest).await?;
            end = listed.get(&at).and_then(|it| it.offset).map_or(0, |it| it.0);
        }
        let found = match (0..end).contains(&offset) {
            true => record_at(&mut consumer, &at, offset).await?,
            false => None,
        };
        let gone = format!("{index}:{offset} is not a committed record; nothing was sent");
        let record = kalda_inspect::find::detached(found.ok_or_else(|| Failure::missing(&gone))?);
        bytes += kalda_inspect::find::size(&record);
        if bytes > BYTES_MAX {
            return Err(Failure::input("the records are too large; use kalda topic resend".into()));
        }
        originals.push(record);
    }
    Ok(originals)
}

async fn record_at(
    consumer: &mut Consumer,
    at: &TopicPartition,
    offset: i64,
) -> Result<Option<ConsumedRecord>, Failure> {
    if consumer.position(at).is_none_or(|position| position.0 != offset) {
        consumer.seek(at, Seek::Offset(offset))?;
    }
    while consumer.position(at).is_none_or(|position| position.0 <= offset) {
        if let Some(record) = consumer.poll(POLL_WAIT).await?.pop() {
            return Ok(Some(record).filter(|record| record.offset.0 == offset));
        }
    }
    Ok(None)
}
