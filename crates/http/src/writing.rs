//! Sends the records of a request to a topic. All ways to write end here, with `acks=all` and idempotence.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyper::StatusCode;
use kalda_client::{Delivery, Error, Producer, Record, RecordMetadata};
use tokio::time::Instant;

use crate::accounts::Account;
use crate::call::Call;
use crate::failure::{Failure, code};
use crate::topic_rules::TopicRules;

/// How long a topic counts as existing. A producer alone would wait a minute for a missing one.
const KNOWN_FOR: Duration = Duration::from_secs(1);
/// How long records fail at once after one has waited in vain. Otherwise each would wait a minute.
const STALLED_FOR: Duration = Duration::from_secs(5);
/// The most producers that an account keeps between requests.
const PRODUCERS_MAX: usize = 32;
const BATCH_BYTES: usize = 256 << 10;
const BUFFER_BYTES: usize = 8 << 20;
/// A producer overestimates the size of a record. The leader decides about those near the limit.
const ESTIMATE_BYTES: usize = 1 << 10;

/// The producers of an account.
#[derive(Default)]
pub(crate) struct Producers {
    /// By `max.message.bytes`, because a batch of small records must not exceed it either.
    by_limit: RefCell<Vec<(usize, Rc<Producer>)>>,
    topics: RefCell<BTreeMap<String, Known>>,
}

#[derive(Clone, Copy)]
struct Known {
    partitions: i32,
    rules: TopicRules,
    since: Instant,
}

/// A record on its way, or why it is not.
pub(crate) type Sent = Result<Delivery, Failure>;

/// The topic of a request.
pub(crate) struct Destination {
    pub(crate) topic: String,
    pub(crate) account: Rc<Account>,
    producer: Rc<Producer>,
    rules: TopicRules,
    stalled: RefCell<Option<(Instant, Failure)>>,
}

impl Destination {
    /// Finds or creates the topic of the path, which must have the partitions `needed`.
    pub(crate) async fn open(call: &Call<'_>, needed: &[i32]) -> Result<Self, Failure> {
        let (topic, account) = (call.name("topic").to_owned(), Rc::clone(&call.account));
        let has_all = |known: &Known| needed.iter().all(|it| (0..known.partitions).contains(it));
        let known = account.producers.topics.borrow().get(&topic).copied();
        let known = match known.filter(|it| it.since.elapsed() < KNOWN_FOR && has_all(it)) {
            Some(known) => known,
            None => Box::pin(look_up(call, &topic)).await?,
        };
        if !has_all(&known) {
            return Err(Failure::no_partition());
        }
        let producer = producer(&account, known.rules)?;
        Ok(Self { topic, account, producer, rules: known.rules, stalled: RefCell::new(None) })
    }

    /// Waits only while the producer's memory is full, which slows the client down.
    pub(crate) async fn send(&self, record: Record) -> Sent {
        self.rules.check(&record)?;
        if let Some((since, failure)) = &*self.stalled.borrow()
            && since.elapsed() < STALLED_FOR
        {
            return Err(failure.clone());
        }
        self.producer.send(Record { topic: self.topic.clone(), ..record }).await.map_err(|error| {
            let failure = Failure::from(error);
            if failure.code == code::TRY_AGAIN {
                self.stalled.replace(Some((Instant::now(), failure.clone())));
            }
            failure
        })
    }

    /// Waits for the leader's response.
    pub(crate) async fn stored(&self, sent: Sent) -> Result<RecordMetadata, Failure> {
        let stored = async { Ok::<_, Failure>(sent?.await?) }.await;
        // Such an error can be final for a producer. The next request may have the right.
        if stored
            .as_ref()
            .is_err_and(|it| [code::NOT_ALLOWED, code::KAFKA_ERROR].contains(&it.code))
        {
            let mut producers = self.account.producers.by_limit.borrow_mut();
            producers.retain(|(_, producer)| !Rc::ptr_eq(producer, &self.producer));
        }
        stored
    }
}

async fn look_up(call: &Call<'_>, topic: &str) -> Result<Known, Failure> {
    let partitions = match call.topic().await {
        Err(failure)
            if failure.status() == StatusCode::NOT_FOUND && call.api.settings.creates_topics =>
        {
            let client = call.account.another(&[("allow.auto.create.topics", "true")])?;
            client.consumer()?.partitions_of(topic).await?.len()
        }
        described => described?.partitions.len(),
    };
    let known = Known {
        partitions: partitions as i32,
        rules: TopicRules::of(topic, &*call.api.node),
        since: Instant::now(),
    };
    let mut topics = call.account.producers.topics.borrow_mut();
    topics.retain(|_, known| known.since.elapsed() < KNOWN_FOR);
    topics.insert(topic.to_owned(), known);
    Ok(known)
}

/// If the leader checks schemas, it is a producer that no other request uses now.
fn producer(account: &Account, rules: TopicRules) -> Result<Rc<Producer>, Error> {
    let TopicRules { batch_bytes_max, checks_schemas, .. } = rules;
    let mut producers = account.producers.by_limit.borrow_mut();
    let mut fitting = producers.iter().filter(|it| it.0 == batch_bytes_max).map(|it| &it.1);
    if let Some(producer) = fitting.find(|it| !checks_schemas || Rc::strong_count(it) == 1) {
        return Ok(Rc::clone(producer));
    }
    let request_bytes = batch_bytes_max.clamp(1 << 20, 1 << 30) + ESTIMATE_BYTES;
    let client = account.another(&[
        ("linger.ms", "0"),
        ("batch.size", &BATCH_BYTES.min(batch_bytes_max).to_string()),
        ("max.request.size", &request_bytes.to_string()),
        ("buffer.memory", &BUFFER_BYTES.max(request_bytes).to_string()),
    ])?;
    let producer = Rc::new(client.producer()?);
    producers.insert(0, (batch_bytes_max, Rc::clone(&producer)));
    producers.truncate(PRODUCERS_MAX);
    Ok(producer)
}

impl Producers {
    /// The user has changed or deleted a topic.
    pub(crate) fn forget(&self) {
        self.topics.borrow_mut().clear();
        self.by_limit.borrow_mut().clear();
    }
}
