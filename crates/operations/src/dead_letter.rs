//! What a dead letter of a share group says about its record.

use kalda_client::{Admin, ConsumedRecord};
use kalda_model::TopicId;
use serde::Serialize;

/// The beginning of the headers that tell where a dead letter comes from.
pub const ABOUT: &str = "__dlq.errors.";
/// The last header that the broker writes. The record's own headers follow it.
const LAST: &str = "__dlq.errors.message";
/// How far the clock of a producer may be ahead of that of the broker which writes a letter without a topic id.
const SKEW_MS_MAX: i64 = 60_000;

/// The record for which a dead letter stands.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The name of its topic.
    pub topic: String,
    /// The id of its topic. The letters of Apache Kafka and of Kalda 0.2 have none.
    #[serde(skip)]
    pub topic_id: Option<TopicId>,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Whether the letter has its key and its value.
    pub has_copy: bool,
}

impl Origin {
    /// `None` if the record is no dead letter.
    #[must_use]
    pub fn of(letter: &ConsumedRecord) -> Option<Self> {
        // A stored letter can also have such headers from the producer of its record, which must not count.
        let of_broker = letter.headers.split(|(key, _)| *key == LAST).next()?;
        let about = |name: &str| {
            let header = of_broker.iter().find(|(key, _)| *key == format!("{ABOUT}{name}"));
            header.and_then(|(_, value)| String::from_utf8(value.as_ref()?.to_vec()).ok())
        };
        let number = |name: &str| about(name).and_then(|text| text.parse::<i64>().ok());
        let (topic, offset) = (about("topic")?, number("offset")?);
        let topic_id = about("topic.id").and_then(|text| text.parse().ok());
        let partition = i32::try_from(number("partition")?).unwrap_or_default();
        // The broker writes this key if the dead letter topic refuses a copy, for example a large one.
        let refused = format!("{topic}-{partition}-{offset}");
        let has_copy = letter.key.as_deref() != Some(refused.as_bytes())
            && (letter.key.is_some() || letter.value.is_some());
        Some(Self { topic, topic_id, partition, offset, has_copy })
    }

    /// Whether the record that was `found` at this place is the one that has failed, and not one of another topic that
    /// has taken the name. `present_id` is from [`present_id`].
    #[must_use]
    pub fn is_original(
        &self,
        letter: &ConsumedRecord,
        found: &ConsumedRecord,
        present_id: Option<TopicId>,
    ) -> bool {
        match self.topic_id {
            Some(id) => present_id == Some(id),
            // A letter cannot be older than its record.
            None => found.timestamp.saturating_sub(letter.timestamp) <= SKEW_MS_MAX,
        }
    }
}

/// The id of the topic that has this name. Ask after reading its records, so that a new topic cannot come between.
///
/// # Errors
/// No broker responds in time, or the user may not describe the topic.
pub async fn present_id(admin: &Admin, topic: &str) -> kalda_client::Result<Option<TopicId>> {
    let described = admin.describe_topics(&[topic.to_owned()]).await?.remove(topic);
    Ok(described.transpose()?.map(|topic| topic.id))
}
