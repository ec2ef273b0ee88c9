//! Sends one record.

use bytes::Bytes;
use kalda_client::Record;
use kalda_inspect::schemas::Side;
use kalda_operations::placement::{KeyPlacement, KeySample};
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Choice, encode};
use super::{Call, Failure};

/// A sample of keys needs few records.
const SAMPLING: &[(&str, &str)] = &[
    ("max.partition.fetch.bytes", "262144"),
    ("fetch.max.wait.ms", "20"),
    ("auto.offset.reset", "earliest"),
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewRecord {
    partition: Option<i32>,
    key: Option<String>,
    value: Option<String>,
    key_format: Option<Choice>,
    value_format: Option<Choice>,
    #[serde(default)]
    headers: Vec<(String, Option<String>)>,
}

/// `POST /api/topics/{topic}/records`
pub(super) async fn send(call: &Call<'_>, topic: &str) -> Result<Value, Failure> {
    call.check_changes()?;
    let new: NewRecord = call.input()?;
    let text = |text: String| Bytes::from(text);
    let mut record = Record {
        partition: new.partition,
        key: encode(call, topic, Side::Key, new.key, new.key_format).await?.map(|it| it.bytes),
        value: encode(call, topic, Side::Value, new.value, new.value_format)
            .await?
            .map(|it| it.bytes),
        headers: new.headers.into_iter().map(|(name, value)| (name, value.map(text))).collect(),
        ..Record::to(topic)
    };
    // Late, because the registry can be slow, and a producer would create a missing topic.
    super::topics::to_change(call, topic).await?;
    place(call, std::slice::from_mut(&mut record)).await?;
    let producer = call.account.producer()?;
    let sent = producer.send(record).await?.await;
    producer.close().await?;
    let sent = sent?;
    Ok(json!({ "partition": sent.partition.partition, "offset": sent.offset }))
}

/// Lets new records of one topic follow the others of their keys.
pub(super) async fn place(call: &Call<'_>, records: &mut [Record]) -> Result<(), Failure> {
    let Some(first) = records.iter().find(|it| it.key.is_some() && it.partition.is_none()) else {
        return Ok(());
    };
    let sample = KeySample::read(
        &call.admin(),
        call.account.reading()?.consumer_with(SAMPLING)?,
        &first.topic,
    )
    .await?;
    let keys = KeyPlacement::from(sample);
    records.iter_mut().for_each(|record| keys.place(record));
    Ok(())
}
