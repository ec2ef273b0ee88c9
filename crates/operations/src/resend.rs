//! The copy of a record that is sent again, for the console and the tools.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::{Client, ConsumedRecord, Record};
use kalda_inspect::queue::SKIPPED_MAX;
use kalda_inspect::reader::{self, End, Gap, ReadError, Reader, Selection, Start, Step};

use kalda_inspect::schemas::Side;

use crate::{Error, Named, Result};

/// The header with the topic, the partition and the offset of the original, such as `orders:0:17`.
pub const ORIGIN: &str = "kalda.origin";

/// The size of the originals that are read at a time.
const BYTES_MAX: usize = 64 << 20;

/// What differs between the originals and their copies.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Edits {
    /// The new key.
    pub key: Option<Bytes>,
    /// Whether the copies have no key.
    pub drops_key: bool,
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
        let origin = format!(
            "{}:{}:{}",
            original.partition.topic, original.partition.partition, original.offset
        );
        self.copy_without_origin(original, topic).header(ORIGIN, Some(Bytes::from(origin)))
    }

    pub(crate) fn copy_without_origin(&self, original: ConsumedRecord, topic: &str) -> Record {
        let ConsumedRecord { partition: at, key, value, headers, .. } = original;
        let stays =
            *at.topic == *topic && at.partition >= 0 && (self.key.is_none() || self.key == key);
        let named =
            |(name, value): (Bytes, _)| (String::from_utf8_lossy(&name).into_owned(), value);
        let mut headers: Vec<_> = headers.into_iter().map(named).collect();
        headers.retain(|(name, _)| self.headers.iter().all(|(new, _)| new != name));
        // A deserializer would prefer the id of the original's schema in a header.
        headers
            .retain(|(name, _)| self.with_schema.iter().all(|it| it.header() != name.as_bytes()));
        headers.extend(self.headers.iter().cloned());

        Record {
            partition: stays.then_some(at.partition),
            key: if self.drops_key { None } else { self.key.clone().or(key) },
            value: self.value.clone().unwrap_or(value),
            headers,
            ..Record::to(topic)
        }
    }
}

/// The committed records at these partitions and offsets, as far as the topic still has them.
///
/// # Errors
/// They cannot be read, or another topic has taken the name.
pub async fn read(
    client: &Client,
    topic: &Named,
    places: &BTreeSet<(i32, i64)>,
) -> Result<Vec<ConsumedRecord>> {
    read_as(client, topic, places, "read_committed").await
}

pub(crate) async fn read_as(
    client: &Client,
    topic: &Named,
    places: &BTreeSet<(i32, i64)>,
    isolation_level: &'static str,
) -> Result<Vec<ConsumedRecord>> {
    let (mut found, mut bytes) = (Vec::new(), 0);
    for near in Vec::from_iter(places)
        .chunk_by(|one, next| one.0 == next.0 && next.1.saturating_sub(one.1) <= SKIPPED_MAX)
    {
        let ((partition, first), (_, last)) = (*near[0], *near[near.len() - 1]);
        let selection = Selection {
            partition: Some(partition),
            start: Start::Offset(first.max(0)),
            end: End::Offset(last.saturating_add(1).max(0)),
            isolation_level: Some(isolation_level),
            ..Selection::of(&topic.name)
        };
        let mut reader = match Reader::open(client, selection).await {
            Err(ReadError::NoPartition { .. }) => continue,
            reader => reader?,
        };
        loop {
            match reader.next(Duration::MAX).await? {
                Step::Records(records) => {
                    for record in records
                        .into_iter()
                        .filter(|record| places.contains(&(partition, record.offset.0)))
                    {
                        bytes += reader::size(&record);
                        found.push(reader::detached(record));
                    }
                }
                Step::Missing(Gap::Deleted { .. } | Gap::OpenTransaction { .. }) => {}
                Step::Missing(gap) => {
                    return Err(Error::Refused(format!("{} cannot be read: {gap}", topic.name)));
                }
                Step::End => break,
            }
            if bytes > BYTES_MAX {
                return Err(Error::Invalid(
                    "The records are too large; use kalda topic resend.".to_owned(),
                ));
            }
        }
    }
    // A reader knows only the name, so the id is compared afterwards.
    let mut present = topic.clone();
    present.follow(&client.admin()).await?;
    if topic.id.is_some() && present != *topic { Err(Error::Stale) } else { Ok(found) }
}
