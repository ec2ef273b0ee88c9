//! One consumer session: a member of a group, or a consumer with partitions of its own choice.

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::{
    Client, CommittedOffset, CommittedOffsets, ConsumedRecord, Consumer, GroupConsumer, Seek,
    Subscription, TopicPartition,
};
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::accounts::Account;
use crate::call::Call;
use crate::failure::{Failure, code};
use crate::formats::{Decoder, Format};
use crate::reading::{PAGE_TIME_MAX, Page};

/// `auto.commit.interval.ms`.
const COMMIT_EVERY: Duration = Duration::from_secs(5);
const WAIT_DEFAULT: Duration = Duration::from_secs(1);
const CONSUMER: &[(&str, &str)] = &[("fetch.max.bytes", "2097152"), ("max.poll.records", "5000")];

pub(super) struct Session {
    pub(super) format: Format,
    /// When its last request began or ended.
    pub(super) used: Instant,
    /// What is added to an offset that the client commits. Clients of the REST proxy name the last record
    /// that they have handled, and those of Strimzi's bridge the next one.
    pub(super) commit_step: i64,
    group: String,
    account: Rc<Account>,
    address: IpAddr,
    client: Client,
    wait: Duration,
    commits_itself: bool,
    source: Source,
    /// The records of the last poll that no response has. They stay here if the request is dropped.
    unsent: Vec<ConsumedRecord>,
}

enum Source {
    None,
    Group(Box<GroupConsumer>, Subscription),
    /// With its partitions, and the time of its last commit.
    Own(Box<Consumer>, Vec<TopicPartition>, Instant),
}

impl Session {
    /// Numbers and flags among the `settings` may be strings.
    pub(super) fn new(call: &Call<'_>, settings: &Map<String, Value>) -> Result<Self, Failure> {
        let (mut format, mut wait, mut commits_itself) = (Format::Binary, WAIT_DEFAULT, true);
        let group = call.name("group").to_owned();
        let poll_ms_max = call.api.settings.session_idle_max.as_millis().max(300_000);
        let mut own =
            vec![("group.id", group.clone()), ("max.poll.interval.ms", poll_ms_max.to_string())];
        for (name, value) in settings.iter().filter(|(_, value)| !value.is_null()) {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_ascii_lowercase);
            let invalid = || {
                Failure::new(
                    code::INVALID_SETTING,
                    format!("Invalid consumer configuration: {name}={text}"),
                )
            };
            match (name.as_str(), text.as_str()) {
                ("name" | "id", _) if value.is_string() => {}
                ("format", _) => format = Format::named(&text).ok_or_else(invalid)?,
                ("auto.commit.enable" | "enable.auto.commit", _) => {
                    commits_itself = text.parse().map_err(|_| invalid())?;
                }
                ("consumer.request.timeout.ms", _) => {
                    wait = Duration::from_millis(text.parse().map_err(|_| invalid())?);
                }
                ("fetch.min.bytes", "-1") => {}
                ("auto.offset.reset", "smallest") => own.push((name, "earliest".to_owned())),
                ("auto.offset.reset", "largest") => own.push((name, "latest".to_owned())),
                ("auto.offset.reset" | "fetch.min.bytes" | "isolation.level", _) => {
                    own.push((name, text))
                }
                _ => return Err(invalid()),
            }
        }
        own.push(("enable.auto.commit", commits_itself.to_string()));
        let own: Vec<_> = own.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let client = call.account.another(&[CONSUMER, &own].concat())?;
        // Checks the values now, and not at the subscription.
        client.consumer()?;
        Ok(Self {
            format,
            used: Instant::now(),
            commit_step: i64::from(!settings.contains_key("enable.auto.commit")),
            group,
            account: Rc::clone(&call.account),
            address: call.sender.user.address,
            client,
            wait,
            commits_itself,
            source: Source::None,
            unsent: Vec::new(),
        })
    }

    pub(super) fn check_address(&self, call: &Call<'_>) -> Result<(), Failure> {
        if self.address != call.sender.user.address && call.api.node.has_acls_for_hosts() {
            let why = "The consumer was created from another address, and ACLs name hosts.";
            return Err(Failure::new(code::NOT_ALLOWED, why));
        }
        Ok(())
    }

    pub(super) async fn subscribe(&mut self, topics: Subscription) -> Result<(), Failure> {
        match &self.source {
            Source::Own(..) => return Err(exclusive()),
            Source::Group(_, before) if *before == topics => return Ok(()),
            _ => self.leave().await?,
        }
        self.source = Source::Group(Box::new(self.client.group_consumer(topics.clone())?), topics);
        Ok(())
    }

    /// A partition continues at its position, or else at the offset of the group.
    pub(super) async fn assign(&mut self, partitions: Vec<TopicPartition>) -> Result<(), Failure> {
        if matches!(self.source, Source::Group(..)) {
            return Err(exclusive());
        }
        self.take_back()?;
        let mut starts = self.committed().await?;
        starts.extend(self.own_positions());
        self.leave().await?;
        if partitions.is_empty() {
            return Ok(());
        }
        let mut consumer = self.client.consumer()?;
        consumer.assign(partitions.iter().cloned());
        for (at, start) in partitions.iter().filter_map(|at| starts.get_key_value(at)) {
            consumer.seek(at, Seek::Offset(start.offset))?;
        }
        self.source = Source::Own(Box::new(consumer), partitions, Instant::now());
        Ok(())
    }

    /// Gives up all partitions, after a last automatic commit.
    pub(super) async fn leave(&mut self) -> Result<(), Failure> {
        self.take_back()?;
        let positions = self.own_positions();
        match std::mem::replace(&mut self.source, Source::None) {
            Source::Group(member, _) => Ok(Box::pin(member.close()).await?),
            Source::Own(..) if self.commits_itself => self.commit(positions).await,
            Source::Own(..) | Source::None => Ok(()),
        }
    }

    pub(super) fn assignment(&self) -> &[TopicPartition] {
        match &self.source {
            Source::None => &[],
            Source::Group(member, _) => member.assignment(),
            Source::Own(_, partitions, _) => partitions,
        }
    }

    /// For a pattern, those of which it has partitions.
    pub(super) fn topics(&self) -> Vec<&str> {
        let mut topics = match &self.source {
            Source::Group(_, Subscription::Topics(names)) => {
                names.iter().map(String::as_str).collect()
            }
            Source::Group(..) => self.assignment().iter().map(|at| &*at.topic).collect(),
            Source::Own(..) | Source::None => Vec::new(),
        };
        topics.dedup();
        topics
    }

    /// Polls once, because a second poll could commit records that the client does not have yet.
    pub(super) async fn read(
        &mut self,
        page: &mut Page,
        wait: Option<Duration>,
    ) -> Result<(), Failure> {
        self.take_back()?;
        if let Source::Own(.., committed) = &mut self.source
            && self.commits_itself
            && committed.elapsed() >= COMMIT_EVERY
        {
            *committed = Instant::now();
            self.commit_positions().await?;
        }
        let wait = wait.unwrap_or(self.wait).min(PAGE_TIME_MAX);
        self.unsent = match &mut self.source {
            Source::None => {
                return Err(wrong_state(
                    "Consumer is not subscribed to any topics or assigned any partitions",
                ));
            }
            Source::Group(member, _) => member.poll(wait).await?,
            Source::Own(consumer, ..) => consumer.poll(wait).await?,
        };
        self.used = Instant::now();
        let decoder = Decoder { format: Some(self.format), schemas: &self.account.schemas };
        let taken = page.add(&self.unsent, decoder).await?;
        self.unsent.drain(..taken);
        self.take_back()
    }

    /// Moves the positions back to the first unsent records.
    fn take_back(&mut self) -> Result<(), Failure> {
        let mut firsts = std::mem::take(&mut self.unsent);
        firsts.dedup_by(|next, first| next.partition == first.partition);
        firsts.iter().rev().try_for_each(|it| self.seek(&it.partition, Seek::Offset(it.offset.0)))
    }

    pub(super) fn seek(&mut self, at: &TopicPartition, to: Seek) -> Result<(), Failure> {
        self.take_back()?;
        let moved = match &mut self.source {
            Source::None => None,
            Source::Group(member, _) => member.seek(at, to).ok(),
            Source::Own(consumer, ..) => consumer.seek(at, to).ok(),
        };
        moved.ok_or_else(|| wrong_state(&format!("No current assignment for partition {at}")))
    }

    /// Commits everything that the client has got.
    pub(super) async fn commit_positions(&mut self) -> Result<(), Failure> {
        self.take_back()?;
        match &mut self.source {
            Source::Group(member, _) => Ok(member.commit().await?),
            Source::Own(..) | Source::None => self.commit(self.own_positions()).await,
        }
    }

    pub(super) async fn commit(&mut self, offsets: CommittedOffsets) -> Result<(), Failure> {
        match &mut self.source {
            _ if offsets.is_empty() => Ok(()),
            Source::Group(member, _) => Ok(member.commit_offsets(&offsets).await?),
            _ => Ok(self.account.client.admin().alter_group_offsets(&self.group, &offsets).await?),
        }
    }

    pub(super) async fn committed(&self) -> Result<CommittedOffsets, Failure> {
        Ok(self.account.client.admin().list_group_offsets(&self.group).await?)
    }

    fn own_positions(&self) -> CommittedOffsets {
        let Source::Own(consumer, partitions, _) = &self.source else {
            return CommittedOffsets::new();
        };
        let position =
            |at: &TopicPartition| Some((at.clone(), CommittedOffset::at(consumer.position(at)?.0)));
        partitions.iter().filter_map(position).collect()
    }
}

pub(super) fn exclusive() -> Failure {
    wrong_state("Subscription to topics, partitions and pattern are mutually exclusive")
}

fn wrong_state(why: &str) -> Failure {
    Failure::new(code::WRONG_STATE, format!("Illegal state: {why}"))
}
