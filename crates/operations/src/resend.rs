//! The copy of a record that is sent again, for the console and the tools.

use bytes::Bytes;
use kalda_client::{ConsumedRecord, Record};

use kalda_inspect::schemas::Side;

/// The header with the topic, the partition and the offset of the original, such as `orders:0:17`.
pub const ORIGIN: &str = "kalda.origin";

/// What differs between the originals and their copies.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Edits {
    /// The new key.
    pub key: Option<Bytes>,
    /// The new value, or a tombstone.
    pub value: Option<Option<Bytes>>,
    /// Headers that replace all with their names.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Which of the new key and the new value begin with the id of their schema.
    pub with_schema: Vec<Side>,
}

impl Edits {
    /// The copy for `topic`. It has the time at which it is sent. In its own topic and with its own key
    /// it keeps its partition, so it follows the other records of that key.
    #[must_use]
    pub fn copy(&self, original: ConsumedRecord, topic: &str) -> Record {
        let ConsumedRecord { partition: at, offset, key, value, headers, .. } = original;
        let stays = *at.topic == *topic && (self.key.is_none() || self.key == key);
        let named =
            |(name, value): (Bytes, _)| (String::from_utf8_lossy(&name).into_owned(), value);
        let mut headers: Vec<_> = headers.into_iter().map(named).collect();
        headers.retain(|(name, _)| self.headers.iter().all(|(new, _)| new != name));
        // A deserializer would prefer the id of the original's schema in a header.
        headers
            .retain(|(name, _)| self.with_schema.iter().all(|it| it.header() != name.as_bytes()));
        headers.extend(self.headers.iter().cloned());
        let origin = format!("{}:{}:{offset}", at.topic, at.partition);
        headers.push((ORIGIN.to_owned(), Some(origin.into())));
        Record {
            partition: stays.then_some(at.partition),
            key: self.key.clone().or(key),
            value: self.value.clone().unwrap_or(value),
            headers,
            ..Record::to(topic)
        }
    }
}
