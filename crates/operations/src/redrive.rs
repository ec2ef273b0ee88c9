//! Sends dead letters back to the topics from which they came.
//!
//! A share group of its own reads the dead letter topic, and accepts each letter when its record is written. So an
//! interrupted run continues where it ended. A letter that cannot be sent becomes a failed record of that group, and the
//! next run tries it again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_client::{
    Acknowledge, Admin, ErrorCode, OffsetSpec, Producer, Properties, Record, ShareConsumer,
    SharedRecord, TopicPartition,
};
use kalda_inspect::lag::SHARE_RESET;
use kalda_inspect::queue::{self, Step};
use kalda_inspect::reader::{self, End, Reader, Selection, Start};
use kalda_model::{CollectTree as _, Tree as _};
use tokio::time::Instant;

use crate::dead_letter::{Origin, Original, Originals};
use crate::denials::{self, Names};
use crate::error::refuse;
use crate::names;
use crate::placement::{KeyPlacement, KeySample};
use crate::resend::Edits;
use crate::settings::{Alter, Owner};
use crate::{Actor, Result, queues};

/// After a poll without letters, it looks whether another member has sent them.
const POLL_WAIT: Duration = Duration::from_secs(1);
/// Longer than the locks of an interrupted run last.
const STALL_MAX: Duration = Duration::from_secs(90);
/// The setting of a group that names its dead letter topic.
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// One run over the letters that a topic has now.
#[derive(Debug)]
pub struct Redrive {
    actor: Actor,
    topic: String,
    group: String,
    originals: Originals,
    /// The topics of each group that writes its letters to this topic.
    sources: BTreeMap<String, BTreeSet<String>>,
    /// For each topic of the letters, a principal that may write only to the dead letter topic.
    forgers: BTreeMap<String, Option<String>>,
    /// Whether the brokers remember the letters that the group has given up on.
    keeps_unsent: bool,
    /// The number of records that were written.
    pub sent: u64,
    /// The number of letters without a copy whose record no longer exists.
    pub lost: u64,
    /// The number of letters that stay for the next run, by the reason.
    pub pending: BTreeMap<String, u64>,
}

/// The share group that remembers which letters of a topic were sent. After `undelete --as`, it has the earlier name.
///
/// # Errors
/// The cluster does not respond.
pub async fn group_of(admin: &Admin, topic: &str) -> Result<String> {
    for name in names::past(admin, topic).await?.names() {
        let group = format!("redrive-{name}");
        match admin.list_share_group_starts(&group).await {
            Ok(starts) if starts.iter().any(|start| *start.partition.topic == *topic) => {
                return Ok(group);
            }
            Err(error) if error.is_retriable() => return Err(error.into()),
            _ => {}
        }
    }
    Ok(format!("redrive-{topic}"))
}

/// Adds the settings that the client of a [`Redrive`] needs.
pub fn configure(settings: &mut Properties, group: &str) {
    settings.set("group.id", group);
    settings.set("share.acknowledgement.mode", "explicit");
    // At the end, the consumer waits for its fetches from leaders without letters.
    settings.set("fetch.max.wait.ms", "50");
}

impl Redrive {
    /// The letters that name one of the `trusted` topics go to the topic with that name, without a check.
    #[must_use]
    pub fn new(actor: Actor, [topic, group]: [&str; 2], trusted: BTreeSet<String>) -> Self {
        let mut originals = Originals::default();
        originals.trusted = trusted;
        let (sources, forgers, pending) = Default::default();
        Self {
            actor,
            topic: topic.to_owned(),
            group: group.to_owned(),
            originals,
            sources,
            forgers,
            keeps_unsent: true,
            sent: 0,
            lost: 0,
            pending,
        }
    }

    /// Sends the letters. The counts are right after an error, too.
    ///
    /// # Errors
    /// The cluster refuses, or does not respond.
    pub async fn run(&mut self) -> Result<()> {
        let (client, group) = (self.actor.client.clone(), self.group.clone());
        let count = Reader::open(&client, Selection::of(&self.topic)).await?.partition_count();
        let all =
            Vec::from_iter((0..count).map(|index| TopicPartition::new(self.topic.as_str(), index)));
        let ends = client.consumer()?.list_offsets(&all, OffsetSpec::Latest).await?.into_iter();
        let ends =
            ends.map(|(at, end)| (at, end.offset.map_or(0, |offset| offset.0))).collect_tree();
        self.actor
            .run(Alter::chosen(
                Owner::Group(group.clone()),
                [(SHARE_RESET, Some("earliest".to_owned()))],
            ))
            .await?;
        let mut retried = self.retry_unsent(&client.admin(), &all).await?;
        let (mut consumer, producer) =
            (client.share_consumer([self.topic.clone()])?, client.producer()?);
        let sending = async {
            let mut advanced = Instant::now();
            while !retried.is_empty() || self.has_unfinished(&ends).await? {
                if advanced.elapsed() >= STALL_MAX {
                    return refuse(format!(
                        "{} has more dead letters, but the group {group} does not get them. Run the command again.",
                        self.topic
                    ));
                }
                let letters = consumer.poll(POLL_WAIT).await?;
                if letters.is_empty() {
                    // Another run may have got them, or retention.
                    retried.retain(|_| advanced.elapsed() < 5 * POLL_WAIT);
                    continue;
                }
                letters.iter().for_each(|letter| {
                    _ = retried.remove(&(letter.record.partition.partition, letter.record.offset.0))
                });
                self.send_back(&producer, &mut consumer, &letters).await?;
                consumer.commit().await?;
                advanced = Instant::now();
            }
            Ok(())
        };
        let outcome = sending.await;
        producer.close().await?;
        outcome.and(consumer.close().await.map_err(Into::into))
    }

    /// Gives the letters that earlier runs have not sent new attempts. Returns the first of each range of them.
    async fn retry_unsent(
        &mut self,
        admin: &Admin,
        all: &[TopicPartition],
    ) -> Result<BTreeSet<(i32, i64)>> {
        let (group, mut retried) = (self.group.clone(), BTreeSet::new());
        let probe = queue::ask(admin, &group, &all[0], Step::List, Duration::ZERO).await;
        self.keeps_unsent =
            !probe.is_err_and(|error| error.code() == Some(ErrorCode::UnsupportedVersion));
        let failed = match queue::failed(admin, &group, queues::PATIENCE).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(retried),
            failed => failed?,
        };
        if let count @ 1.. = failed.forgotten() {
            self.pending.insert(
                "Earlier runs have left too many letters for the group to remember them."
                    .to_owned(),
                count.unsigned_abs(),
            );
        }
        for (at, marks) in &failed.partitions {
            queues::change(admin, (&group, at), marks, Step::Retry).await?;
            retried.extend(marks.all().map(|mark| (at.partition, mark.first)));
        }
        Ok(retried)
    }

    /// Whether a letter before the `ends` is not finished.
    async fn has_unfinished(&self, ends: &BTreeMap<TopicPartition, i64>) -> Result<bool> {
        let known = match self.actor.admin().list_share_group_offsets(&self.group).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
            known => known?,
        };
        let known = BTreeMap::of(known.iter().map(|own| (&own.partition, own)));
        for (at, end) in ends {
            let (start, lag) =
                known.get(at).map_or((0, None), |own| (own.start_offset.unwrap_or(0), own.lag));
            if lag == Some(0) || start >= *end {
                continue;
            }
            // The last offsets may have no records any more.
            let selection = Selection {
                partition: Some(at.partition),
                start: Start::Offset(start),
                end: End::Offset(*end),
                ..Selection::of(&at.topic)
            };
            let mut reader = Reader::open(&self.actor.client, selection).await?;
            loop {
                match reader.next(Duration::MAX).await? {
                    reader::Step::Records(records) if !records.is_empty() => return Ok(true),
                    reader::Step::Records(_)
                    | reader::Step::Missing(reader::Gap::Deleted { .. }) => {}
                    reader::Step::Missing(gap) => {
                        return refuse(format!("{} cannot be read: {gap}", at.topic));
                    }
                    reader::Step::End => break,
                }
            }
        }
        Ok(false)
    }

    /// Writes the records of the letters again, and acknowledges each letter, also if another fails.
    async fn send_back(
        &mut self,
        producer: &Producer,
        consumer: &mut ShareConsumer,
        letters: &[SharedRecord],
    ) -> Result<()> {
        let (mut known, mut unsent, mut deliveries) = (Vec::new(), Vec::new(), Vec::new());
        for SharedRecord { record: letter, .. } in letters {
            match Origin::of(letter) {
                Some(origin) => known.push((letter, origin)),
                None => unsent.push((letter, "The record is not a dead letter.".to_owned())),
            }
        }
        let mut placements = BTreeMap::new();
        for ((letter, origin), original) in
            known.iter().zip(self.originals.of(&self.actor.client, &known).await?)
        {
            let advice = format!(
                "--trust {0} sends them to the topic that is called {0} then, without checks.",
                origin.topic
            );
            let found = match original {
                Original::Found(found) => found,
                Original::Copy(copy) => match self.forger(origin, &copy.partition.topic).await? {
                    None => copy,
                    Some(why) => {
                        unsent.push((letter, format!("{why} {advice}")));
                        continue;
                    }
                },
                Original::Unknown(why) => {
                    unsent.push((letter, format!("{why} {advice}")));
                    continue;
                }
                Original::Lost => {
                    self.lost += 1;
                    consumer.acknowledge(letter, Acknowledge::Accept)?;
                    continue;
                }
            };
            let to = found.partition.topic.to_string();
            if !self.may_write(origin, &to).await? {
                let why = format!(
                    "As far as this user can see, no share group {} reads {to} and writes its dead letters here.",
                    origin.group
                );
                unsent.push((letter, format!("{why} {advice}")));
                continue;
            }
            let mut record: Record = Edits::default().copy_without_origin(found, &to);
            if record.partition.is_none() {
                if !placements.contains_key(&to) {
                    let sample =
                        KeySample::read(&self.actor.admin(), self.actor.client.consumer()?, &to)
                            .await?;
                    placements.insert(to.clone(), KeyPlacement::from(sample));
                }
                placements[&to].place(&mut record);
            }
            deliveries.push((*letter, to, producer.send(record).await));
        }
        for (letter, to, delivery) in deliveries {
            match async { delivery?.await }.await {
                Ok(_) => {
                    self.sent += 1;
                    consumer.acknowledge(letter, Acknowledge::Accept)?;
                }
                Err(error) => unsent.push((letter, format!("{to} has not taken them: {error}"))),
            }
        }
        for (letter, why) in unsent {
            if !self.keeps_unsent {
                return refuse(format!(
                    "The dead letter {} of {} was not sent. {why}",
                    letter.offset, letter.partition
                ));
            }
            consumer.acknowledge(letter, Acknowledge::Reject)?;
            *self.pending.entry(why).or_default() += 1;
        }
        Ok(())
    }

    /// Why a copy that cannot be compared with its record may be from a principal without Write on its `topic`.
    async fn forger(&mut self, origin: &Origin, topic: &str) -> Result<Option<String>> {
        if self.originals.trusted.contains(&origin.topic) {
            return Ok(None);
        }
        if !self.forgers.contains_key(topic) {
            let found = denials::further_writer(
                &self.actor.admin(),
                Names { original: topic, copy: &self.topic },
            )
            .await?;
            self.forgers.insert(topic.to_owned(), found);
        }
        Ok(self.forgers[topic].as_ref().map(|writer| {
            format!("They cannot be compared with their records, and {writer} may write to {} and not to {topic}.", self.topic)
        }))
    }

    /// A producer of the dead letter topic can make up a letter, so its headers alone choose no topic.
    async fn may_write(&mut self, origin: &Origin, topic: &str) -> Result<bool> {
        if self.originals.trusted.contains(&origin.topic) {
            return Ok(true);
        }
        if !self.sources.contains_key(&origin.group) {
            let topics = match self.topics_of(&origin.group).await {
                Err(error) if !error.is_retriable() => BTreeSet::new(),
                topics => topics?,
            };
            self.sources.insert(origin.group.clone(), topics);
        }
        Ok(self.sources[&origin.group].contains(topic))
    }

    async fn topics_of(&self, group: &str) -> kalda_client::Result<BTreeSet<String>> {
        let admin = self.actor.admin();
        let settings = admin
            .describe_configs(&ConfigResource { kind: ResourceType::Group, name: group.to_owned() })
            .await?;
        if !settings.iter().any(|entry| {
            entry.name == DEAD_LETTER_TOPIC && entry.value.as_ref() == Some(&self.topic)
        }) {
            return Ok(BTreeSet::new());
        }
        let starts = admin.list_share_group_starts(group).await?.into_iter();
        let mut topics = BTreeSet::of(starts.map(|start| start.partition.topic.to_string()));
        // The letters of a view name its source.
        let of_views = admin
            .topic_overrides(&Vec::from_iter(topics.iter().cloned()))
            .await?
            .into_values()
            .flatten();
        topics.extend(of_views.filter(|(name, _)| name == "view.source").map(|(_, source)| source));
        Ok(topics)
    }
}
