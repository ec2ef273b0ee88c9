//! `topic redrive` and `share-groups --redrive`: sends dead letters back to the topic from which they came.
//!
//! A share group of its own reads the dead letter topic, and accepts each letter when its record is
//! written. So an interrupted run continues where it ended.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{
    Acknowledge, Client, ConsumedRecord, ErrorCode, ListedOffset, OffsetSpec, Producer, Properties,
    Record, ShareConsumer, SharedRecord,
};
use kalda_inspect::queue::SKIPPED_MAX;
use kalda_inspect::reader::{End, Gap, ReadError, Reader, Selection, Start, Step};
use kalda_model::{TopicPartition, Tree as _};
use kalda_operations::dead_letter::{self, ABOUT, Origin};
use tokio::time::Instant;

use crate::connect::client;
use crate::failure::{Blame, Failure, Outcome};
use crate::options::Parsed;
use crate::output::stdout;
use crate::reading;

/// After a poll without letters, the tool looks whether another member has sent them.
const POLL_WAIT: Duration = Duration::from_secs(1);
/// Longer than the locks of an interrupted run last.
const STALL_MAX: Duration = Duration::from_secs(90);

#[derive(Default)]
struct Counts {
    sent: u64,
    /// The letters without a copy whose record no longer exists.
    lost: u64,
}

/// Sends the dead letters back that a topic has now.
pub(crate) async fn run(parsed: &Parsed, mut settings: Properties, topic: &str) -> Outcome {
    let resource = ConfigResource { kind: ResourceType::Group, name: format!("redrive-{topic}") };
    settings.set("group.id", &resource.name);
    settings.set("share.acknowledgement.mode", "explicit");
    // At the end, the consumer waits for its fetches from leaders without letters.
    settings.set("fetch.max.wait.ms", "50");
    let (client, mut output) = (&client(parsed, settings, "adminclient-1")?, stdout());
    let count = reading::open(client, Selection::of(topic)).await?.partition_count();
    let all = Vec::from_iter((0..count).map(|index| TopicPartition::new(topic, index)));
    let ends = client.consumer()?.list_offsets(&all, OffsetSpec::Latest).await?;
    let earliest = ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        value: Some("earliest".to_owned()),
        op: AlterOp::Set,
    };
    client.admin().alter_configs(&resource, &[earliest]).await?;
    let mut consumer = client.share_consumer([topic.to_owned()])?;
    let producer = client.producer()?;
    let mut counts = Counts::default();
    let outcome = async {
        let mut advanced = Instant::now();
        while let Some(at) = unfinished(client, &resource.name, &ends).await? {
            if advanced.elapsed() >= STALL_MAX {
                return Err(Failure::Message(format!(
                    "{at} has more dead letters, but the group {} does not get them. Run the command again.",
                    resource.name
                )));
            }
            let letters = consumer.poll(POLL_WAIT).await?;
            if letters.is_empty() {
                continue;
            }
            send_back(client, &producer, &mut consumer, &letters, &mut counts).await?;
            consumer.commit().await?;
            advanced = Instant::now();
        }
        Ok(())
    };
    let outcome = outcome.await;
    producer.close().await?;
    let closed = consumer.close().await;
    let Counts { sent, lost } = counts;
    writeln!(output, "{sent} records were sent back to their topics.")?;
    if lost > 0 {
        writeln!(
            output,
            "{lost} records are deleted from their topics, and {topic} has no copies."
        )?;
    }
    output.flush()?;
    outcome?;
    closed?;
    if lost > 0 { Err(Failure::Reported(Blame::Refused)) } else { Ok(()) }
}

/// A partition with a letter before its end that the group has not finished.
async fn unfinished<'a>(
    client: &Client,
    group: &str,
    ends: &'a BTreeMap<TopicPartition, ListedOffset>,
) -> Outcome<Option<&'a TopicPartition>> {
    let known = match client.admin().list_share_group_offsets(group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
        known => known?,
    };
    let known = BTreeMap::of(known.iter().map(|it| (&it.partition, it)));
    for (at, end) in ends {
        let (start, lag) = known.get(at).map_or((None, None), |it| (it.start_offset, it.lag));
        let left = start.unwrap_or(0)..end.offset.map_or(0, |end| end.0);
        // The last offsets may have no records any more.
        if lag != Some(0)
            && !left.is_empty()
            && read(client, at, left, |_| Break(())).await?.is_break()
        {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// Writes the records of the letters again, and acknowledges each letter whose record is written, also if another fails.
async fn send_back(
    client: &Client,
    producer: &Producer,
    consumer: &mut ShareConsumer,
    letters: &[SharedRecord],
    counts: &mut Counts,
) -> Outcome {
    let origins = Vec::from_iter(letters.iter().map(|letter| Origin::of(&letter.record)));
    let originals = originals(client, origins.iter().map_while(Option::as_ref)).await?;
    let mut present_ids = BTreeMap::new();
    for topic in BTreeSet::of(originals.keys().map(|(at, _)| &*at.topic)) {
        present_ids.insert(topic, dead_letter::present_id(&client.admin(), topic).await?);
    }
    let mut deliveries = Vec::new();
    let sending = async {
        for (SharedRecord { record: letter, .. }, origin) in letters.iter().zip(origins) {
            let Some(origin) = origin else {
                let (at, offset) = (&letter.partition, letter.offset);
                return Err(Failure::usage(format!(
                    "The record {offset} of {at} is not a dead letter"
                )));
            };
            let to = TopicPartition::new(origin.topic.as_str(), origin.partition);
            let present_id = present_ids.get(&*to.topic).copied().flatten();
            let original = || originals.get(&(to.clone(), origin.offset));
            match origin.has_copy.then_some(letter).or_else(original) {
                Some(found)
                    if !origin.has_copy && !origin.is_original(letter, found, present_id) =>
                {
                    return Err(Failure::Message(format!(
                        "The record {} of {to} may not be the one that has failed, because another topic seems to have taken that name. To skip its dead letter, run `kalda topic erase {} --partition {} --offset {}`.",
                        origin.offset,
                        letter.partition.topic,
                        letter.partition.partition,
                        letter.offset
                    )));
                }
                Some(content) => {
                    deliveries.push((letter, producer.send(revived(&to, content)).await?))
                }
                None => {
                    counts.lost += 1;
                    consumer.acknowledge(letter, Acknowledge::Reject)?;
                }
            }
        }
        Ok(())
    };
    let mut outcome = sending.await;
    for (letter, delivery) in deliveries {
        match delivery.await {
            Ok(_) => {
                counts.sent += 1;
                consumer.acknowledge(letter, Acknowledge::Accept)?;
            }
            Err(error) => outcome = outcome.and(Err(error.into())),
        }
    }
    outcome
}

fn revived(to: &TopicPartition, content: &ConsumedRecord) -> Record {
    let own = content.headers.iter().filter(|(key, _)| !key.starts_with(ABOUT.as_bytes()));
    let name = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
    Record {
        topic: to.topic.to_string(),
        partition: Some(to.partition),
        key: content.key.clone(),
        value: content.value.clone(),
        headers: own.map(|(key, value)| (name(key), value.clone())).collect(),
        timestamp: None,
    }
}

/// The records that still exist for the letters without a copy, by partition and offset.
async fn originals(
    client: &Client,
    origins: impl Iterator<Item = &Origin>,
) -> Outcome<BTreeMap<(TopicPartition, i64), ConsumedRecord>> {
    let (mut wanted, mut found) = (BTreeMap::<_, BTreeSet<i64>>::new(), BTreeMap::new());
    for origin in origins.filter(|origin| !origin.has_copy && origin.offset >= 0) {
        let at = TopicPartition::new(origin.topic.as_str(), origin.partition);
        wanted.entry(at).or_default().insert(origin.offset);
    }
    for (at, offsets) in &wanted {
        for near in Vec::from_iter(offsets).chunk_by(|one, next| *next - *one <= SKIPPED_MAX) {
            let keep = |mut record: ConsumedRecord| {
                if offsets.contains(&record.offset.0) {
                    // Otherwise each record would keep its whole response in memory.
                    let headers = record.headers.iter_mut();
                    let parts = headers.flat_map(|(name, value)| [name].into_iter().chain(value));
                    for part in parts.chain(&mut record.key).chain(&mut record.value) {
                        *part = Bytes::copy_from_slice(part);
                    }
                    found.insert((at.clone(), record.offset.0), record);
                }
                Continue(())
            };
            let _read =
                read(client, at, *near[0]..near[near.len() - 1].saturating_add(1), keep).await?;
        }
    }
    Ok(found)
}

/// Visits the records at these offsets that still exist. It waits for a slow leader.
async fn read(
    client: &Client,
    from: &TopicPartition,
    offsets: Range<i64>,
    mut visit: impl FnMut(ConsumedRecord) -> ControlFlow<()>,
) -> Outcome<ControlFlow<()>> {
    let selection = Selection {
        partition: Some(from.partition),
        start: Start::Offset(offsets.start),
        end: End::Offset(offsets.end),
        ..Selection::of(&from.topic)
    };
    let mut reader = match Reader::open(client, selection).await {
        Err(ReadError::NoTopic(_) | ReadError::NoPartition { .. }) => return Ok(Continue(())),
        reader => reader?,
    };
    loop {
        match reader.next(Duration::MAX).await? {
            Step::Records(records) => {
                if records.into_iter().try_for_each(&mut visit).is_break() {
                    return Ok(Break(()));
                }
            }
            Step::Missing(Gap::Deleted { .. }) => {}
            Step::Missing(gap) => {
                return Err(Failure::Message(format!("{} cannot be read: {gap}", from.topic)));
            }
            Step::End => return Ok(Continue(())),
        }
    }
}
