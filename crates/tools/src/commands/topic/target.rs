//! The topic that `topic copy` and `topic import` write to.

use std::collections::BTreeMap;

use kalda_client::{Admin, Client, Error, OffsetSpec, Record};
use kalda_extensions::settings::Purpose;
use kalda_inspect::schema_ids::Guard;
use kalda_model::{CollectTree as _, TopicPartition};
use kalda_operations::Actor;
use kalda_operations::copies::{self, Inheritance, Settings};
use kalda_operations::placement::{KeyPlacement, KeySample};
use kalda_operations::topics::{Create, Wanted};

use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::outbox::Outbox;
use crate::output::complain;

use super::expiry::{Expiry, Retention};
use super::line::{Entry, Shape};

/// If a new topic had this config from the start, the broker would replace the timestamps.
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// What decides where a record is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Placement {
    /// Its partition.
    Partition,
    /// Its partition, or its key if the topic has more partitions than the source, or another hash.
    Usual,
    /// Its partition and its offset.
    Offset,
    /// Its key.
    Key,
}

/// The topic, and the producer for it.
pub(super) struct Destination {
    admin: Admin,
    outbox: Outbox,
    topic: String,
    placement: Placement,
    /// `None` if keys stay in their partitions.
    keys: Option<KeyPlacement>,
    /// The next offset of each partition, for [`Placement::Offset`].
    ends: BTreeMap<i32, i64>,
    /// The settings that a new topic gets at the end.
    last: Settings,
    guard: Option<Guard>,
    expiry: Option<Expiry>,
    /// The number of records so far.
    sent: u64,
}

/// Refuses a target in which the schema ids of the source's subjects mean something else. An import has no `from`.
pub(super) async fn guard(
    from: Option<&Client>,
    to: &Client,
    source: &Shape,
    parsed: &Parsed,
) -> Outcome<Option<Guard>> {
    if parsed.has("trust-schema-ids") {
        return Ok(None);
    }
    let topic = parsed.value("to-topic")?.unwrap_or(&source.topic);
    let guard = Guard::open(&source.origin, from.map(|it| (it, &*source.topic)), (to, topic)).await;
    guard.map(Some).map_err(|why| foreign_id(&why, "Nothing was written"))
}

fn foreign_id(why: &str, written: &str) -> Failure {
    Failure::Message(format!(
        "{why}. {written}. Copy the schemas first with `kalda schema copy`, or encode the records again with `kalda consume --schema` and `kalda produce --schema`. If their consumers use the registry of the source, add --trust-schema-ids"
    ))
}

impl Destination {
    /// Creates the topic if it does not exist.
    pub(super) async fn open(
        client: &Client,
        shape: Shape,
        placement: Placement,
        source: KeySample,
        guard: Option<Guard>,
    ) -> Outcome<Self> {
        let Shape { topic, partitions, configs, .. } = shape;
        let admin = client.admin();
        let counts = admin.partition_counts(std::slice::from_ref(&topic)).await?;
        let mut last = Settings::new();
        match counts.get(&topic) {
            Some(count) if *count < partitions && placement != Placement::Key => {
                return Err(Failure::Message(format!(
                    "{topic} has {count} partitions, not {partitions}: add partitions, or use --by-key"
                )));
            }
            Some(_) => {}
            None => {
                let mut inherited = Inheritance::of(&configs, Purpose::Copy);
                last = inherited.last;
                last.extend(inherited.first.remove_entry(TIMESTAMP_TYPE));
                let new = Wanted {
                    name: topic.clone(),
                    partitions: Some(partitions),
                    replicas: None,
                    settings: inherited.first,
                };
                Actor::of(client).run(Create { topics: vec![new], if_not_exists: false }).await?;
            }
        }
        let mut ends = BTreeMap::new();
        // A new topic is empty, and its leaders may not know it yet.
        if placement == Placement::Offset && counts.contains_key(&topic) {
            let all = (0..partitions).map(|at| TopicPartition::new(topic.as_str(), at));
            let all = all.map(|partition| (partition, OffsetSpec::Latest)).collect_tree();
            for (at, found) in admin.list_offsets(&all).await? {
                ends.insert(at.partition, found?.offset.map_or(0, |offset| offset.0));
            }
        }
        let keys = match (placement, counts.get(&topic)) {
            (Placement::Key, count) | (Placement::Usual, count @ Some(_)) => {
                let (mut keys, source) = (
                    KeyPlacement::from(KeySample::read(&admin, client.consumer()?, &topic).await?),
                    source.into(),
                );
                let difference = match count > Some(&partitions) {
                    true => Some("more partitions"),
                    false => keys.differs_from(&source).then_some("another hash of keys"),
                };
                if let Some(what) = difference.filter(|_| placement == Placement::Usual) {
                    complain!(
                        "{topic} has {what} than the source, so records with a key go to the partition of that key. --keep-partitions prevents that."
                    );
                }
                keys.inherit(&source);
                (difference.is_some() || placement == Placement::Key).then_some(keys)
            }
            _ => None,
        };
        let outbox = Outbox::new(client)?;
        Ok(Self { admin, outbox, topic, placement, keys, ends, last, guard, expiry: None, sent: 0 })
    }

    /// From now on, refuses records that the topic would delete at once. `source` is the retention of a topic that is copied.
    pub(super) async fn watch_retention(
        &mut self,
        source: Retention,
        oldest_ms: Option<i64>,
    ) -> Outcome {
        let expiry = self.expiry.insert(Expiry::of(&self.admin, &self.topic, source).await?);
        oldest_ms.map_or(Ok(()), |ms| expiry.check_time(ms, 0))
    }

    /// Sends a record.
    pub(super) async fn send(&mut self, entry: Entry) -> Outcome {
        let Entry { offset, mut record } = entry;
        if let Some(guard) = &mut self.guard
            && let Err(why) = guard.check(&record).await
        {
            self.outbox.flush().await?;
            let (partition, sent) = (record.partition.unwrap_or_default(), self.sent);
            let written = format!(
                "Offset {offset} of partition {partition} has it, and {sent} records were written to {} before",
                self.topic
            );
            return Err(foreign_id(&why, &written));
        }
        if let Some(expiry) = &mut self.expiry
            && let Err(refusal) = expiry.add(&record, self.sent)
        {
            return self.outbox.flush().await.and(Err(refusal));
        }
        self.sent += 1;
        record.topic.clone_from(&self.topic);
        match self.placement {
            Placement::Partition | Placement::Usual => {}
            Placement::Key => record.partition = None,
            Placement::Offset => return self.send_at(offset, record).await,
        }
        if let Some(keys) = self.keys.as_ref().filter(|_| record.key.is_some()) {
            record.partition = None;
            keys.place(&mut record);
        }
        self.outbox.send(record, |_| Ok(())).await
    }

    async fn send_at(&mut self, offset: i64, record: Record) -> Outcome {
        let partition = record.partition.unwrap_or_default();
        let end = self.ends.insert(partition, offset + 1).unwrap_or_default();
        if end == 0 && offset > 0 {
            self.begin_at(partition, offset).await?;
        } else if end != offset {
            return Err(Failure::Message(format!(
                "the next offset of partition {partition} of {} is {end}, but the next record had {offset}: --keep-offsets needs an empty topic, and a source without deleted records or transactions in between",
                self.topic
            )));
        }
        let check = move |sent: &kalda_client::RecordMetadata| match sent.offset {
            Some(actual) if actual != offset => Err(Error::InvalidArgument(format!(
                "the record of offset {offset} in {} got {actual}: another producer writes to the topic",
                sent.partition
            ))),
            _ => Ok(()),
        };
        self.outbox.send(record, check).await
    }

    /// Lets an empty partition begin at an offset: fills it up to there, and deletes the filling.
    async fn begin_at(&self, partition: i32, offset: i64) -> Outcome {
        let policy =
            self.admin.topic_config(std::slice::from_ref(&self.topic), "cleanup.policy").await;
        if policy.unwrap_or_default().values().any(|it| !it.contains("delete")) {
            return Err(Failure::Message(format!(
                "partition {partition} begins at offset {offset}, but {} is compacted and cannot begin there: leave out --keep-offsets",
                self.topic
            )));
        }
        for _ in 0..offset {
            let mut filling = Record::to(&self.topic).key("");
            filling.partition = Some(partition);
            self.outbox.send(filling, |_| Ok(())).await?;
        }
        self.outbox.flush().await?;
        let partition = TopicPartition::new(self.topic.as_str(), partition);
        Ok(copies::remove_filling(&self.admin, &partition, offset).await?)
    }

    /// Waits until the brokers have all records.
    pub(super) async fn close(self) -> Outcome {
        self.outbox.flush().await?;
        copies::finish(&self.admin, &self.topic, &self.last)
            .await?
            .iter()
            .for_each(|note| complain!("{note}"));
        Ok(())
    }
}
