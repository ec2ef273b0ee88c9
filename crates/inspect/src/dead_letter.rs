//! What a dead letter of a share group says about its record.

use kalda_client::ConsumedRecord;
use serde::Serialize;

/// The beginning of the headers that tell where a dead letter comes from.
pub const ABOUT: &str = "__dlq.errors.";

/// The record for which a dead letter stands.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The name of its topic.
    pub topic: String,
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
        let about = |name: &str| {
            let header = letter.headers.iter().rfind(|(key, _)| *key == format!("{ABOUT}{name}"));
            header.and_then(|(_, value)| String::from_utf8(value.as_ref()?.to_vec()).ok())
        };
        let number = |name: &str| about(name).and_then(|text| text.parse::<i64>().ok());
        let (topic, offset) = (about("topic")?, number("offset")?);
        let partition = i32::try_from(number("partition")?).unwrap_or_default();
        // The broker writes this key if the dead letter topic refuses a copy, for example a large one.
        let refused = format!("{topic}-{partition}-{offset}");
        let has_copy = letter.key.as_deref() != Some(refused.as_bytes())
            && (letter.key.is_some() || letter.value.is_some());
        Some(Self { topic, partition, offset, has_copy })
    }
}
