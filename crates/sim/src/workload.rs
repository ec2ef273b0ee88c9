//! The workload: clients that write and read through `kalda-client` during the faults.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::{NewTopic, TopicRef};
use kalda_client::{Client, ClientBuilder, Environment, ListedOffset, OffsetSpec};
use kalda_security::Operation;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::chance::Chance;
use crate::clock::SimClock;
use crate::copies::{COPIER_COUNT, COPIERS, COPIES};
use crate::group::{MEMBERS, READERS};
use crate::guest::{self, VISITS};
use crate::lines::{LINES, producer_of, send};
use crate::machine;
use crate::movers::{MOVERS, MOVES};
use crate::network::{Cuts, SimNet};
use crate::oracle::{Oracle, TransactionOutcome, Value};
use crate::secrets::{SECRETS, Secrets};
use crate::shape::Shape;
use crate::trace::Trace;

/// The host of the clients.
pub(crate) const HOST: &str = "client";
const REPLICAS: i16 = 3;
/// How long a cluster may take to recover after the faults.
pub(crate) const SETTLE_MAX: Duration = Duration::from_secs(30);

/// A topic of the workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Topic {
    pub(crate) name: &'static str,
    pub(crate) partitions: i32,
    /// Whether a consumer sees every offset, because there are no markers.
    pub(crate) is_dense: bool,
    pub(crate) content: Content,
}

/// The contents of a topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Content {
    /// Values that are written once.
    Values,
    /// Copies of the records in another topic.
    Copies,
}

/// All topics of the workload.
pub(crate) const TOPICS: [Topic; 3] = [LINES, MOVES, COPIES];

/// The topics of groups and transactions.
const INTERNAL_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

/// The phases of a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Phase {
    /// The topics are being created.
    Begin,
    /// The clients run and faults are injected.
    Faults,
    /// There are no more faults: the cluster must recover.
    Healed,
    /// The final checks are done.
    Done,
}

/// The shared state of all clients.
pub(crate) struct Workload {
    pub(crate) phase: Cell<Phase>,
    pub(crate) oracle: RefCell<Oracle>,
    pub(crate) secrets: RefCell<Secrets>,
    pub(crate) seed: u64,
    pub(crate) trace: Trace,
    /// The ids of the brokers.
    pub(crate) brokers: Vec<i32>,
    bootstrap: String,
    is_tiered: bool,
    erases: bool,
    cuts: Cuts,
}

impl Workload {
    pub(crate) fn new(seed: u64, shape: &Shape, cuts: &Cuts, trace: &Trace) -> Rc<Self> {
        Rc::new(Self {
            phase: Cell::new(Phase::Begin),
            oracle: RefCell::new(Oracle::new(trace.clone())),
            secrets: RefCell::default(),
            seed,
            brokers: shape.brokers(),
            bootstrap: shape.bootstrap(),
            is_tiered: shape.is_tiered,
            erases: shape.erases,
            cuts: Arc::clone(cuts),
            trace: trace.clone(),
        })
    }

    /// A client with timeouts for the simulation.
    pub(crate) fn client(&self, name: &str, number: u64) -> Client {
        self.builder(name, number).build().expect("the settings hold")
    }

    /// A client with a transactional id.
    pub(crate) fn transactional_client(&self, prefix: &str, number: u64) -> Client {
        let id = format!("{prefix}-{number}");
        let base = if prefix == MOVERS { 30 } else { 40 };
        let builder = self.builder(&id, base + number).set("transactional.id", &id);
        builder.set("transaction.timeout.ms", "8000").build().expect("the settings hold")
    }

    /// A client whose consumers join a group and commit explicitly.
    pub(crate) fn member_client(&self, group: &str, name: &str, number: u64) -> Client {
        let builder = self.builder(name, number).set("group.id", group);
        let builder = builder.set("enable.auto.commit", "false");
        let builder = builder.set("auto.offset.reset", "earliest");
        let builder = builder.set("max.poll.interval.ms", "8000");
        // Each seed has one way to rebalance.
        let rebalancing: &[_] = match self.seed % 3 {
            0 => &[("partition.assignment.strategy", "range")],
            1 => &[("partition.assignment.strategy", "cooperative-sticky")],
            _ => &[("group.protocol", "consumer")],
        };
        let timeouts: &[_] = match self.seed % 3 {
            // The coordinator has these settings.
            2 => &[],
            _ => &[("session.timeout.ms", "6000"), ("heartbeat.interval.ms", "1000")],
        };
        let settings = rebalancing.iter().chain(timeouts);
        let builder = settings.fold(builder, |builder, (key, value)| builder.set(key, value));
        builder.build().expect("the settings hold")
    }

    pub(crate) fn builder(&self, name: &str, number: u64) -> ClientBuilder {
        let environment = Environment {
            clock: Arc::new(SimClock::default()),
            rng: Chance::of(self.seed, 1_000_000 + number),
            net: Arc::new(SimNet { here: HOST.to_owned(), cuts: Arc::clone(&self.cuts) }),
        };
        Client::builder(&self.bootstrap)
            .client_id(name)
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.jaas.config", &machine::login("admin"))
            .set("request.timeout.ms", "3000")
            .set("socket.connection.setup.timeout.ms", "2000")
            .set("default.api.timeout.ms", "10000")
            .set("delivery.timeout.ms", "9000")
            .set("max.block.ms", "9000")
            .set("linger.ms", "0")
            .set("isolation.level", "read_committed")
            .set("fetch.max.wait.ms", "400")
            .set("fetch.min.bytes", "4000")
            .set("reconnect.backoff.max.ms", "500")
            .set("retry.backoff.max.ms", "500")
            .environment(environment)
    }

    /// The whole workload, from the creation of the topics to the final checks.
    pub(crate) async fn run(self: Rc<Self>) -> turmoil::Result {
        for topic in TOPICS.into_iter().chain([VISITS]).chain(self.erases.then_some(SECRETS)) {
            self.create_topic(topic).await;
        }
        // The guest finds the leaders, so that these must refuse its records.
        let may_see = guest::allowed(LINES, Operation::Describe);
        let admin = self.client("creator", 0).admin();
        admin.create_acls(&[may_see]).await.expect("the ACL is created");
        self.phase.set(Phase::Faults);
        let mut tasks: Vec<JoinHandle<()>> = vec![
            tokio::task::spawn_local(Rc::clone(&self).write(0)),
            tokio::task::spawn_local(Rc::clone(&self).write(1)),
            tokio::task::spawn_local(Rc::clone(&self).move_values(0)),
            tokio::task::spawn_local(Rc::clone(&self).visit()),
        ];
        if self.erases {
            tasks.push(tokio::task::spawn_local(Rc::clone(&self).erase_secrets()));
        }
        for member in 0..MEMBERS {
            tokio::task::spawn_local(Rc::clone(&self).read_as_member(member));
        }
        for copier in 0..COPIER_COUNT {
            tokio::task::spawn_local(Rc::clone(&self).copy(copier));
        }
        let operator = tokio::task::spawn_local(Rc::clone(&self).operate());
        for (reader, topic) in (0..).zip(TOPICS) {
            tasks.push(tokio::task::spawn_local(Rc::clone(&self).read(reader, topic)));
        }
        while self.phase.get() == Phase::Faults {
            sleep(Duration::from_millis(50)).await;
        }
        // Wait for the last reassignment before restoring the replicas.
        operator.await?;
        let client = self.client("checker", 1);
        self.settle(&client).await;
        for task in tasks {
            task.await?;
        }
        self.check_records(&client).await;
        self.check_rights(&client.admin()).await;
        self.phase.set(Phase::Done);
        Ok(())
    }

    async fn create_topic(&self, topic: Topic) {
        let client = self.client("creator", 0);
        let settings = crate::store::topic_settings(self.seed, topic.name);
        let settings = settings.iter().filter(|_| self.is_tiered);
        let new = NewTopic {
            configs: settings.map(|(key, value)| ((*key).into(), (*value).into())).collect(),
            name: topic.name.to_owned(),
            partitions: Some(topic.partitions),
            replication_factor: Some(REPLICAS),
            ..NewTopic::default()
        };
        let begun = Instant::now();
        while let Err(error) = client.admin().create_topic(&new, false).await {
            assert!(begun.elapsed() < SETTLE_MAX, "no topic can be created: {error}");
            sleep(Duration::from_millis(200)).await;
        }
        self.trace.log(&format!("{} is created", topic.name));
    }

    /// Waits until all partitions have a leader and a full ISR.
    async fn settle(&self, client: &Client) {
        let begun = Instant::now();
        loop {
            let in_order = timeout(Duration::from_secs(8), async {
                self.spread(&client.admin()).await?;
                for topic in TOPICS.iter().map(|topic| topic.name).chain(INTERNAL_TOPICS) {
                    self.describe(client, topic).await?;
                }
                Ok::<_, String>(())
            });
            let why = match in_order.await {
                Ok(Ok(())) => break,
                Ok(Err(why)) => why,
                Err(_) => "no response in time".to_owned(),
            };
            assert!(
                begun.elapsed() < SETTLE_MAX,
                "the cluster has not recovered after {SETTLE_MAX:?}: {why}"
            );
            sleep(Duration::from_millis(250)).await;
        }
        self.trace.log(&format!("the cluster has recovered after {:?}", begun.elapsed()));
    }

    /// Checks that all records exist that must exist.
    async fn check_records(&self, client: &Client) {
        self.write_once_more(client).await;
        let lines = self.read_all(client, LINES).await;
        self.read_all(client, MOVES).await;
        self.oracle.borrow().check_transactions();
        for group in [READERS, COPIERS] {
            self.drain(client, group, &lines).await;
        }
        self.read_copies(client, &lines).await;
    }

    /// Waits until a group has committed all lines, and checks that it has read all of them.
    async fn drain(&self, client: &Client, group: &str, ends: &[i64]) {
        let begun = Instant::now();
        loop {
            let listed = client.admin().list_group_offsets(group).await;
            let committed = |at| {
                let listed = listed.as_ref().ok().and_then(|listed| listed.get(&at));
                listed.map_or(0, |committed| committed.offset)
            };
            let committed: Vec<i64> = LINES.all().map(committed).collect();
            if committed == ends {
                break;
            }
            let is_possible = committed.iter().zip(ends).all(|(committed, end)| committed <= end);
            assert!(
                is_possible,
                "{group} has committed {committed:?}, but the partitions end at {ends:?}"
            );
            if begun.elapsed() > SETTLE_MAX {
                let now = client.admin().describe_group(group).await;
                panic!("{group} has committed {committed:?} of {ends:?}: {now:?}");
            }
            sleep(Duration::from_millis(250)).await;
        }
        for (partition, end) in (0..).zip(ends) {
            let read = self.oracle.borrow().groups.read(group, partition);
            assert_eq!(read, *end, "{group} has not read all of partition {partition}");
        }
    }

    /// Checks that the copy has each line once and in order.
    async fn read_copies(&self, client: &Client, ends: &[i64]) {
        let begun = Instant::now();
        let mut consumer = client.consumer().expect("the settings hold");
        let mut cursors = COPIES.assign_all(&mut consumer);
        loop {
            self.poll(COPIES, &mut consumer, &mut cursors).await;
            let seen: Vec<i64> = cursors.iter().map(|cursor| cursor.seen).collect();
            if seen == ends {
                return;
            }
            assert!(begun.elapsed() < SETTLE_MAX, "{seen:?} copies of {ends:?} lines");
        }
    }

    async fn describe(&self, client: &Client, topic: &str) -> Result<(), String> {
        let name = TopicRef::Name(topic.to_owned());
        let described = client.admin().describe_topic(&name, 100).await;
        for partition in described.map_err(|error| error.to_string())?.partitions {
            let has_all = partition.isr.len() == REPLICAS as usize
                && partition.replicas.len() == REPLICAS as usize;
            if partition.leader.is_none() || !has_all {
                return Err(format!("{topic}: {partition:?}"));
            }
        }
        Ok(())
    }

    /// Checks that every partition accepts a record, and the transactional id a transaction.
    async fn write_once_more(&self, client: &Client) {
        let producer = producer_of(client);
        for partition in 0..LINES.partitions {
            let value = Value { writer: 99_999, number: partition as u64 };
            self.oracle.borrow_mut().on_sent(LINES.name, partition, value);
            let delivery = send(&producer, LINES, partition, value).await.expect("it is taken");
            let sent = delivery.await.expect("it is acknowledged");
            self.oracle.borrow_mut().on_acknowledged(value, sent.offset);
        }
        producer.close().await.expect("each delivery was awaited");
        let producer = producer_of(&self.transactional_client(MOVERS, 0));
        producer.init_transactions().await.expect("the transactional id is available");
        producer.begin_transaction().expect("none is open");
        let mut values = Vec::new();
        for partition in 0..MOVES.partitions {
            let value = Value { writer: 99_998, number: partition as u64 };
            self.oracle.borrow_mut().on_sent(MOVES.name, partition, value);
            let delivery = send(&producer, MOVES, partition, value).await.expect("it is taken");
            delivery.await.expect("it is acknowledged");
            values.push(value);
        }
        producer.commit_transaction().await.expect("it is committed");
        self.oracle.borrow_mut().on_transaction(values, TransactionOutcome::Committed);
        producer.close().await.expect("each delivery was awaited");
    }

    /// Reads all committed records; no open transaction may block the reader. Returns the end
    /// offset of each partition.
    async fn read_all(&self, client: &Client, topic: Topic) -> Vec<i64> {
        let begun = Instant::now();
        let mut consumer = client.consumer().expect("the settings hold");
        let mut next = topic.assign_all(&mut consumer);
        let latest = topic.all().map(|at| (at, OffsetSpec::Latest)).collect();
        let listed = client.admin().list_offsets(&latest).await.expect("the offsets are listed");
        let end = |listed: kalda_client::Result<ListedOffset>| {
            listed.expect("the end is known").offset.expect("there is an end").0
        };
        let ends: Vec<i64> = listed.into_values().map(end).collect();
        loop {
            let is_whole = topic
                .all()
                .zip(&ends)
                .all(|(at, end)| consumer.position(&at).is_some_and(|position| position.0 >= *end));
            if is_whole {
                break;
            }
            assert!(begun.elapsed() < SETTLE_MAX, "{}: {next:?} of {ends:?}", topic.name);
            self.poll(topic, &mut consumer, &mut next).await;
        }
        for (partition, end) in (0..).zip(&ends) {
            self.oracle.borrow().on_whole_read(topic.name, partition, *end);
        }
        ends
    }
}
