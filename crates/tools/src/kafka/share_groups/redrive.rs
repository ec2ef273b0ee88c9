//! `topic redrive` and `share-groups --redrive`: sends dead letters back to the topic from which they came.
//!
//! A share group of its own reads the dead letter topic, and accepts each letter when its record is
//! written. So an interrupted run continues where it ended.

use std::io::Write;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{
    Acknowledge, Client, ConsumedRecord, Producer, Properties, Record, Seek, SharedRecord,
};
use kalda_inspect::dead_letter::{ABOUT, Origin};
use kalda_model::TopicPartition;

use crate::connect::client;
use crate::failure::{Blame, Failure, Outcome};
use crate::options::Parsed;
use crate::output::stdout;

/// Without a letter for so long, there are no more.
const IDLE: Duration = Duration::from_secs(3);

/// Sends all dead letters of a topic back.
pub(crate) async fn run(parsed: &Parsed, mut settings: Properties, topic: &str) -> Outcome {
    let resource = ConfigResource { kind: ResourceType::Group, name: format!("redrive-{topic}") };
    settings.set("group.id", &resource.name);
    settings.set("share.acknowledgement.mode", "explicit");
    let (client, mut output) = (&client(parsed, settings, "adminclient-1")?, stdout());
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
        loop {
            let letters = consumer.poll(IDLE).await?;
            if letters.is_empty() {
                return Ok::<(), Failure>(());
            }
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
            consumer.commit().await?;
        }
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
    let original = if has_copy { None } else { read(client, &from, offset).await? };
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

/// Reads one record, if it still exists.
async fn read(
    client: &Client,
    from: &TopicPartition,
    offset: i64,
) -> Outcome<Option<ConsumedRecord>> {
    let mut consumer = client.consumer()?;
    consumer.assign([from.clone()]);
    consumer.seek(from, Seek::Offset(offset))?;
    let records = consumer.poll(IDLE).await?;
    Ok(records.into_iter().next().filter(|record| record.offset.0 == offset))
}
