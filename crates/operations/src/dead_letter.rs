//! What a dead letter of a share group says about its record, and how that record is found again.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Admin, Client, ConsumedRecord, Offset, TopicPartition};
use kalda_extensions::state::lineage::Offsets;
use kalda_extensions::state::shrink;
use kalda_inspect::changes::history;
use kalda_model::TopicId;
use serde::Serialize;

use crate::names::Successors;
use crate::{Error, Named, Result, deleted, names, resend};

/// The beginning of the headers that tell where a dead letter comes from.
pub const ABOUT: &str = "__dlq.errors.";
/// The last header that the broker writes. The record's own headers follow it.
const LAST: &str = "__dlq.errors.message";

/// The record for which a dead letter stands.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The name of its topic.
    pub topic: String,
    /// The id of its topic. The letters of Apache Kafka and of Kalda 0.2 have none.
    #[serde(skip)]
    pub topic_id: Option<TopicId>,
    /// The share group that has given up on it.
    #[serde(skip)]
    pub group: String,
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
        Some(Self {
            topic,
            topic_id,
            group: about("group").unwrap_or_default(),
            partition,
            offset,
            has_copy,
        })
    }
}

/// Finds the records for which dead letters stand.
#[derive(Debug, Default)]
pub struct Originals {
    /// The names that the user vouches for, although the letters have no id or another one.
    pub trusted: BTreeSet<String>,
    /// The present topic for each that a letter names.
    topics: BTreeMap<Named, Result<(Named, Offsets)>>,
}

/// The record of a dead letter.
#[derive(Debug)]
pub enum Original {
    /// It has the place that it has now, and none of the letter's headers.
    Found(ConsumedRecord),
    /// The letter's copy, in that form. There is no record to compare it with, so it may be made up.
    Copy(ConsumedRecord),
    /// The letter has no copy, and its topic has deleted the record.
    Lost,
    /// Why it is not certain which record is meant, or where it belongs.
    Unknown(String),
}

impl Originals {
    /// The record for each of the letters.
    ///
    /// # Errors
    /// The cluster does not respond.
    pub async fn of(
        &mut self,
        client: &Client,
        letters: &[(&ConsumedRecord, Origin)],
    ) -> Result<Vec<Original>> {
        let (admin, mut wanted) = (client.admin(), BTreeMap::<Named, BTreeSet<(i32, i64)>>::new());
        // The topics of the letters that have no copy.
        let mut needed = BTreeSet::new();
        for (_, origin) in letters {
            let named = origin.named();
            if !self.topics.contains_key(&named) {
                let found = self.find_topic(&admin, named.clone()).await;
                if let Some(error) = found.as_ref().err().filter(|error| error.is_retriable()) {
                    return Err(error.clone());
                }
                self.topics.insert(named.clone(), found);
            }
            if let Ok((topic, Offsets::Same)) = &self.topics[&named]
                && (!origin.has_copy || !self.trusted.contains(&origin.topic))
            {
                needed.extend((!origin.has_copy).then(|| topic.clone()));
                wanted.entry(topic.clone()).or_default().insert((origin.partition, origin.offset));
            }
        }
        let mut records = BTreeMap::new();
        for (topic, places) in wanted {
            let may_read = async || {
                Ok::<_, Error>(
                    admin
                        .allowed_operations(ResourceKind::Topic, &topic.name)
                        .await?
                        .contains(&Operation::Read),
                )
            };
            if needed.contains(&topic) || may_read().await? {
                records.extend(read(client, &topic, places).await?);
            }
        }
        let original = |(letter, origin): &(&ConsumedRecord, Origin)| {
            let (topic, offsets) = match &self.topics[&origin.named()] {
                Ok(found) => found,
                Err(error) => return Original::Unknown(error.to_string()),
            };
            // After a shrink, a copy has no partition of its own any more.
            let at = TopicPartition::new(
                topic.name.as_str(),
                if *offsets == Offsets::Same { origin.partition } else { -1 },
            );
            match records.get(&(at.clone(), origin.offset)) {
                Some(None) => Original::Unknown(
                    "Their records were aborted, or a transaction is open before them.".to_owned(),
                ),
                Some(Some(record))
                    if !origin.has_copy
                        || (&record.key, &record.value) == (&letter.key, &letter.value) =>
                {
                    Original::Found(record.clone())
                }
                Some(Some(_)) => Original::Unknown(format!(
                    "They differ from the records of {} that they name.",
                    topic.name
                )),
                None if origin.has_copy => {
                    let mut record = ConsumedRecord {
                        partition: at,
                        offset: Offset(origin.offset),
                        ..(*letter).clone()
                    };
                    record.headers.retain(|(name, _)| !name.starts_with(ABOUT.as_bytes()));
                    Original::Copy(record)
                }
                None if *offsets == Offsets::Other => Original::Unknown(format!(
                    "{} was shrunk since, so its records have other offsets.",
                    topic.name
                )),
                None => Original::Lost,
            }
        };
        Ok(letters.iter().map(original).collect())
    }

    async fn find_topic(&self, admin: &Admin, mut topic: Named) -> Result<(Named, Offsets)> {
        if self.trusted.contains(&topic.name) {
            topic.id = None;
        } else if topic.id.is_none() && had_several_owners(admin, &topic.name).await? {
            let name = topic.name;
            return Err(Error::Refused(format!(
                "The letters have no topic id, and the name {name} has belonged to several topics."
            )));
        }
        let offsets = topic.follow_into(admin, Successors::Copies).await?;
        Ok((topic, offsets))
    }
}

impl Origin {
    fn named(&self) -> Named {
        Named::with(&self.topic, self.topic_id.unwrap_or(TopicId::ZERO))
    }
}

/// The records that the topic still has at these places. `None` stands for one that is not committed.
async fn read(
    client: &Client,
    topic: &Named,
    mut places: BTreeSet<(i32, i64)>,
) -> Result<BTreeMap<(TopicPartition, i64), Option<ConsumedRecord>>> {
    let mut records = BTreeMap::new();
    for level in ["read_committed", "read_uncommitted"] {
        if places.is_empty() {
            break;
        }
        for record in resend::read_as(client, topic, &places, level).await? {
            places.remove(&(record.partition.partition, record.offset.0));
            records.insert(
                (record.partition.clone(), record.offset.0),
                (level == "read_committed").then_some(record),
            );
        }
    }
    Ok(records)
}

/// Whether the cluster knows that another topic has had this name.
async fn had_several_owners(admin: &Admin, name: &str) -> Result<bool> {
    let settings = names::own_settings(admin, name).await?;
    // The history needs more rights than the other two.
    let entries =
        history(admin).await.ok().flatten().map(|history| history.entries).unwrap_or_default();
    Ok(settings.contains_key(shrink::OFFSETS)
        || entries.iter().any(|entry| entry.change.ends_topic(name))
        || !deleted::named(admin, &[name]).await?.is_empty())
}
