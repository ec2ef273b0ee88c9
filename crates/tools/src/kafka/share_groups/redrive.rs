//! `topic redrive` and `share-groups --redrive`: sends dead letters back to the topic from which they came.
//!
//! A share group of its own reads the dead letter topic, and accepts each letter when its record is
//! written. So an interrupted run continues where it ended.

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{
    Acknowledge, Client, ConsumedRecord, ErrorCode, ListedOffset, OffsetSpec, Producer, Properties,
    Record, SharedRecord,
};
use kalda_inspect::dead_letter::{ABOUT, Origin};
use kalda_inspect::reader::{End, Gap, ReadError, Reader, Selection, Start, Step};
use kalda_model::TopicPartition;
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

/// Sends the dead letters back that a topic has now.
pub(crate) async fn run(parsed: &Parsed, mut settings: Properties, topic: &str) -> Outcome {
    let resource = ConfigResource { kind: ResourceType::Group, name: format!("redrive-{topic}") };
    settings.set("group.id", &resource.name);
    settings.set("share.acknowledgement.mode", "explicit");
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
    let (mut sent, mut lost) = (0, 0);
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
            for letter in &letters {
                let with = match revive(client, &producer, letter).await? {
                    Some(()) => {
                        sent += 1;
                        Acknowledge::Accept
                    }
                    None => {
                        lost += 1;
                        Acknowledge::Reject
                    }
                };
                consumer.acknowledge(&letter.record, with)?;
            }
            if !letters.is_empty() {
                consumer.commit().await?;
                advanced = Instant::now();
            }
        }
        Ok(())
    };
    let outcome = outcome.await;
    producer.close().await?;
    let closed = consumer.close().await;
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
    let known = BTreeMap::from_iter(known.iter().map(|it| (&it.partition, it)));
    for (at, end) in ends {
        let (start, lag) = known.get(at).map_or((None, None), |it| (it.start_offset, it.lag));
        let left = start.unwrap_or(0)..end.offset.map_or(0, |end| end.0);
        // The last offsets may have no records any more.
        if lag != Some(0) && !left.is_empty() && first(client, at, left).await?.is_some() {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// Writes the record of a dead letter again. `None` if it no longer exists.
async fn revive(
    client: &Client,
    producer: &Producer,
    letter: &SharedRecord,
) -> Outcome<Option<()>> {
    let letter = &letter.record;
    let Some(Origin { topic, partition, offset, has_copy }) = Origin::of(letter) else {
        let (at, offset) = (&letter.partition, letter.offset);
        return Err(Failure::usage(format!("The record {offset} of {at} is not a dead letter")));
    };
    let from = TopicPartition::new(topic.as_str(), partition);
    let original = if has_copy {
        None
    } else {
        first(client, &from, offset..offset.saturating_add(1)).await?
    };
    let Some(content) = original.as_ref().or(has_copy.then_some(letter)) else { return Ok(None) };
    let own = content.headers.iter().filter(|(key, _)| !key.starts_with(ABOUT.as_bytes()));
    let name = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
    let record = Record {
        topic,
        partition: Some(partition),
        key: content.key.clone(),
        value: content.value.clone(),
        headers: own.map(|(key, value)| (name(key), value.clone())).collect(),
        timestamp: None,
    };
    producer.send(record).await?.await?;
    Ok(Some(()))
}

/// The first record at these offsets that still exists. A slow leader is waited for.
async fn first(
    client: &Client,
    from: &TopicPartition,
    offsets: Range<i64>,
) -> Outcome<Option<ConsumedRecord>> {
    let selection = Selection {
        partition: Some(from.partition),
        start: Start::Offset(offsets.start),
        end: End::Offset(offsets.end),
        ..Selection::of(&from.topic)
    };
    let mut reader = match Reader::open(client, selection).await {
        Err(ReadError::NoTopic(_) | ReadError::NoPartition { .. }) => return Ok(None),
        reader => reader?,
    };
    loop {
        match reader.next(Duration::MAX).await? {
            Step::Records(records) if records.is_empty() => {}
            Step::Records(records) => return Ok(records.into_iter().next()),
            Step::Missing(Gap::Deleted { .. }) => {}
            Step::Missing(gap) => {
                return Err(Failure::Message(format!("{} cannot be read: {gap}", from.topic)));
            }
            Step::End => return Ok(None),
        }
    }
}
