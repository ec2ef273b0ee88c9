//! The producers: an idempotent and a transactional one that stay connected, and the company of tools.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::{Error, Producer, Result};
use tokio::time::sleep;

use super::Checked;
use super::player::{Ended, Player};
use super::promises::{self, Due, FILTERED, Id, Record};
use super::script::{Company, Step, Verb};
use crate::chance::Chance;

/// The number of keys that are written again and again.
pub(super) const KEYS: u64 = 8;
/// All transactional producers have this id, so each new one ends the transaction of the last.
pub(super) const TRANSACTIONAL_ID: &str = "player";

/// The index of a producer that stays connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Idempotent,
    Transactional,
}

/// A record to send.
#[derive(Default)]
pub(super) struct Draft<'a> {
    pub(super) name: &'a str,
    /// `None` for a key that no other record has.
    pub(super) key: Option<String>,
    /// `None` lets the key decide.
    pub(super) partition: Option<i32>,
    pub(super) is_tombstone: bool,
}

impl Player {
    pub(super) async fn write(&self, step: &Step) -> Checked<Ended> {
        let (chance, name) = (self.chance(step), &*step.name);
        let has_tombstones = self.promises.borrow_mut().topic(name).settings.is_compacted;
        let partitions = self.promises.borrow_mut().topic(name).partitions as usize;
        let draft = |_| {
            let key = chance.percent(70).then(|| key_of(chance.between(0, KEYS - 1)));
            let is_tombstone = key.is_some() && has_tombstones && chance.percent(30);
            let partition = (step.verb == Verb::Scatter).then(|| chance.index(partitions) as i32);
            Draft { name, key, partition, is_tombstone }
        };
        let drafts = Vec::from_iter((0..step.number).map(draft));
        let bursts = async {
            for burst in drafts.chunks(chance.between(1, 8) as usize) {
                self.send(&*self.producer(Kind::Idempotent).await?, burst, None).await?;
                // A segment is sealed after this time.
                sleep(Duration::from_millis([0, 0, 120][chance.index(3)])).await;
            }
            Ok::<_, Error>(())
        };
        if let Err(error) = self.troubled(step, bursts).await? {
            self.log(format_args!("the producer has failed: {error}"));
            self.write_surely(&[Draft { name, ..Draft::default() }]).await?;
        }
        Ok(Ended::Done(()))
    }

    /// A new producer must succeed.
    pub(super) async fn write_surely(&self, drafts: &[Draft<'_>]) -> Checked {
        let attempt = async || {
            self.producers.borrow_mut()[Kind::Idempotent as usize] = None;
            self.send(&*self.producer(Kind::Idempotent).await?, drafts, None).await
        };
        self.insist("a topic that refuses records", attempt).await
    }

    pub(super) async fn transact(&self, step: &Step) -> Checked<Ended> {
        let (chance, names) = (self.chance(step), self.writable_names());
        let first = chance.between(0, KEYS - 1);
        let own = (0..step.number).map(|it| (&*step.name, Some(key_of((first + it) % KEYS))));
        let others = names.iter().filter(|it| **it != step.name).map(|it| (&**it, None));
        let drafts = own.chain(others).map(|(name, key)| Draft { name, key, ..Draft::default() });
        let (drafts, open) =
            (Vec::from_iter(drafts), Duration::from_millis(chance.between(0, 700)));
        if !self.troubled(step, self.transaction(&drafts, open, step.verb)).await? {
            self.settle_transaction().await?;
        }
        Ok(Ended::Done(()))
    }

    /// Writes until the tool is over. Returns false if a transaction is left in doubt.
    pub(super) async fn keep_company(&self, step: &Step, is_over: &Cell<bool>) -> bool {
        let Some(company) = step.company else { return true };
        let (chance, names) = (Chance::of(self.world.seed, 21_000_000), self.writable_names());
        let drafts = Vec::from_iter(names.iter().map(|name| Draft { name, ..Draft::default() }));
        let producer =
            self.client(&[("compression.type", "lz4")]).producer().expect("the settings hold");
        // Few enough that the checks stay quick.
        for round in 0..20 {
            match company {
                _ if is_over.get() => break,
                Company::Writer if self.send(&producer, &drafts, None).await.is_err() => break,
                Company::Writer => {}
                Company::Transactions => {
                    let end = if chance.percent(70) { Verb::Commit } else { Verb::Abort };
                    let open = Duration::from_millis(chance.between(0, 400));
                    if !self.transaction(&drafts, open, end).await {
                        return false;
                    }
                }
                Company::Pipelines => {
                    let kind = [Kind::Idempotent, Kind::Transactional][chance.index(2)];
                    let Some(any) = names.get(chance.index(names.len().max(1))) else { break };
                    let name = if step.name.is_empty() { any } else { &step.name };
                    if step.verb == Verb::Shrink && round == 0 {
                        // A shrink does not begin while a producer writes keys.
                        self.await_pause(name, is_over).await;
                    }
                    if !self.pipeline_beside(promises::split(name).0, kind, is_over).await {
                        return kind == Kind::Idempotent;
                    }
                }
            }
            sleep(Duration::from_millis(chance.between(1, 40 + 60 * round))).await;
        }
        true
    }

    /// Returns whether the outcome is known.
    async fn transaction(&self, drafts: &[Draft<'_>], open: Duration, end: Verb) -> bool {
        let first = Cell::new(None);
        let attempt = async {
            let producer = self.producer(Kind::Transactional).await?;
            producer.begin_transaction()?;
            first.set(Some(self.next_id.get()));
            self.send(&producer, drafts, first.get()).await?;
            sleep(open).await;
            match end {
                Verb::Commit => producer.commit_transaction().await.map(|()| Due::Readable),
                _ => producer.abort_transaction().await.map(|()| Due::Aborted),
            }
        };
        let outcome = attempt.await;
        self.log(format_args!("the transaction {:?}: {outcome:?}", first.get()));
        let known = outcome.clone().ok().or((end == Verb::Abort).then_some(Due::Aborted));
        self.on_transaction(first.get(), known);
        outcome.is_ok()
    }

    /// The transaction that has begun with the record `first` is over.
    pub(super) fn on_transaction(&self, first: Option<Id>, known: Option<Due>) {
        for topic in self.promises.borrow_mut().topics.values_mut() {
            let own = topic
                .records
                .values_mut()
                .filter(|it| it.transaction.is_some() && it.transaction == first);
            own.for_each(|record| record.due = known.unwrap_or(record.due));
            topic.loosen();
        }
    }

    /// A new producer with the same transactional id ends the transaction of the old one.
    pub(super) async fn settle_transaction(&self) -> Checked {
        let attempt = async || {
            self.producers.borrow_mut()[Kind::Transactional as usize] = None;
            self.producer(Kind::Transactional).await.map(drop)
        };
        self.insist("a transaction that does not end", attempt).await
    }

    pub(super) async fn producer(&self, kind: Kind) -> Result<Rc<Producer>> {
        if let Some(connected) = self.producers.borrow()[kind as usize].clone() {
            return Ok(connected);
        }
        let transactional =
            [("transactional.id", TRANSACTIONAL_ID), ("transaction.timeout.ms", "15000")];
        let settings: &[_] = if kind == Kind::Transactional { &transactional } else { &[] };
        let producer = Rc::new(self.client(settings).producer()?);
        if kind == Kind::Transactional {
            producer.init_transactions().await?;
        }
        self.producers.borrow_mut()[kind as usize] = Some(Rc::clone(&producer));
        Ok(producer)
    }

    fn writable_names(&self) -> Vec<String> {
        self.promises.borrow().names().into_iter().filter(|it| !it.ends_with(FILTERED)).collect()
    }

    /// Sends all records at once, and waits for the result of each.
    async fn send(
        &self,
        producer: &Producer,
        drafts: &[Draft<'_>],
        transaction: Option<Id>,
    ) -> Result<()> {
        let (mut deliveries, mut outcome) = (Vec::new(), Ok(()));
        for draft in drafts {
            if draft.partition.is_some() {
                // Between partitions, only the timestamp says which record of a key is newer.
                sleep(crate::TICK).await;
            }
            let (id, record) = self.promise(draft, transaction);
            deliveries.push((id, draft.name, producer.send(record).await));
        }
        for (id, name, delivery) in deliveries {
            match async { delivery?.await }.await {
                Ok(sent) => {
                    let place = sent.offset.map(|offset| (sent.partition.partition, offset));
                    self.log(format_args!("{name} has {id} at {place:?}"));
                    self.promises.borrow_mut().topic(name).on_acknowledged(id, place);
                }
                Err(error) => outcome = Err(error),
            }
        }
        if transaction.is_none() {
            self.promises.borrow_mut().topics.values_mut().for_each(promises::Topic::loosen);
        }
        outcome
    }

    /// Tells the promises of a record that is about to be sent.
    pub(super) fn promise(
        &self,
        draft: &Draft<'_>,
        transaction: Option<Id>,
    ) -> (Id, kalda_client::Record) {
        let id = self.next_id.replace(self.next_id.get() + 1);
        let key = draft.key.clone().unwrap_or_else(|| format!("own-{id}"));
        let mut record = kalda_client::Record::to(draft.name).key(key.clone());
        record = record.header("id", Some(id.to_string().into()));
        if let Some(partition) = draft.partition {
            record = record.partition(partition);
        }
        if promises::shows(FILTERED, id) {
            record = record.header("some", Some(Bytes::new()));
        }
        let mut promises = self.promises.borrow_mut();
        let (topic, is_tombstone) = (promises.topic(draft.name), draft.is_tombstone);
        let (due, deletes, is_diskless) = (Due::Unsure, Vec::new(), topic.settings.is_diskless);
        let promised = Record {
            key,
            is_tombstone,
            due,
            place: None,
            is_acknowledged: false,
            transaction,
            deletes,
            is_diskless,
        };
        topic.records.insert(id, promised);
        (id, if is_tombstone { record } else { record.value(promises::value(id)) })
    }
}

/// One of the keys that are written again and again.
pub(super) fn key_of(number: u64) -> String {
    format!("key-{number}")
}
