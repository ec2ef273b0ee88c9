//! New producers that behave like librdkafka on a slow link. They send several batches before they see the first
//! response, and take the success of a batch as proof of all earlier ones (`rd_kafka_dr_implicit_ack`).

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kalda_client::admin::{
    ConfigResource, ElectionType, FactorChange, PartitionDescription, ResourceType, TopicRef,
};
use kalda_client::{Admin, BrokerId, Connection, Error, ErrorCode, Result, TopicPartition};
use kalda_extensions::state::shrink;
use kalda_extensions::state::store::{RESTORING, Restoring};
use kalda_model::{ProducerEpoch, ProducerId};
use kalda_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use kalda_protocol::messages::end_txn::EndTxnRequest;
use kalda_protocol::messages::find_coordinator::FindCoordinatorRequest;
use kalda_protocol::messages::init_producer_id::InitProducerIdRequest;
use kalda_protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kalda_records::{BatchBuilder, BatchOptions, NewHeader, Producer};
use tokio::time::{Instant, sleep};

use super::player::{Ended, Player};
use super::promises::{Due, Id};
use super::script::{Step, Verb};
use super::world::Order;
use super::writers::{Draft, Kind, TRANSACTIONAL_ID};
use super::{Checked, broken};
use crate::machine::Machine;

/// The number of batches in flight. All go to the first partition, which every topic has.
const BATCHES: i32 = 3;
/// The versions of a client that keeps its epoch from one transaction to the next.
const PRODUCE_VERSION: i16 = 10;
const COORDINATOR_VERSION: i16 = 3;
/// `delivery.timeout.ms`.
const DELIVERY: Duration = Duration::from_secs(9);
/// After this time, all brokers act on a new setting.
const SPREAD: Duration = Duration::from_millis(1200);
const MIN_INSYNC: &str = "min.insync.replicas";
const FREE_MIN: &str = "log.dir.free.bytes.min";

/// Why a broker refuses records for a while.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Refusal {
    Restore,
    FullDisk,
    SmallIsr,
    /// The producer learns of an election before the new leader does.
    NotLeaderYet,
}

/// A producer that has sent nothing yet.
struct Pipeline<'a> {
    player: &'a Player,
    admin: Admin,
    name: &'a str,
    kind: Kind,
}

impl Player {
    /// Ends a refusal between the first two batches of a producer, which must then deliver all.
    pub(super) async fn pipeline(&self, step: &Step) -> Checked<Ended> {
        let refusal =
            [Refusal::Restore, Refusal::FullDisk, Refusal::SmallIsr, Refusal::NotLeaderYet]
                [step.number as usize];
        let is_copied = self.history.borrow().is_mirrored || self.history.borrow().is_scheduled;
        let applies = match refusal {
            // No mirror or backup copies a topic that is being restored.
            Refusal::Restore => !is_copied,
            Refusal::FullDisk => true,
            Refusal::SmallIsr | Refusal::NotLeaderYet => self.cluster().machines.len() > 1,
        };
        if !applies {
            return Ok(Ended::Skipped);
        }
        let kind = if step.verb == Verb::Pipeline { Kind::Idempotent } else { Kind::Transactional };
        let pipeline = Pipeline { player: self, admin: self.admin(), name: &step.name, kind };
        let receiver = pipeline.begin(refusal).await?;
        let (was_refused, ended) = (Cell::new(false), Cell::new(Ok(())));
        let between = async |is_refused| {
            was_refused.set(is_refused);
            ended.set(pipeline.end(refusal).await);
        };
        let outcome = pipeline.run(receiver, between).await;
        ended.into_inner()?;
        match outcome {
            Err(error) => broken("a refusal that costs a producer", error),
            Ok(()) if was_refused.get() => Ok(Ended::Done(())),
            Ok(()) => Ok(Ended::Refused("the broker has taken the first batch".to_owned())),
        }
    }

    /// Writes beside a tool. The link is so slow that a refusal by the tool ends between two batches. Returns whether
    /// all are delivered.
    pub(super) async fn pipeline_beside(
        &self,
        name: &str,
        kind: Kind,
        is_over: &Cell<bool>,
    ) -> bool {
        let pipeline = Pipeline { player: self, admin: self.admin(), name, kind };
        let between = async |is_refused| {
            let deadline = Instant::now() + DELIVERY / 2;
            while is_refused && !is_over.get() && Instant::now() < deadline {
                sleep(Duration::from_millis(200)).await;
            }
        };
        let outcome = pipeline.run(None, between).await;
        outcome.inspect_err(|error| self.log(format_args!("the pipeline fails: {error}"))).is_ok()
    }

    /// Returns when a shrink refuses the producers of a topic, or is over.
    pub(super) async fn await_pause(&self, name: &str, is_over: &Cell<bool>) {
        let topic = kalda_metadata::ConfigResource::topic(name);
        let is_paused = || {
            let mut images = self.cluster().machines.iter().filter_map(Machine::image);
            images.any(|image| image.configs.value(&topic, shrink::PAUSED).is_some())
        };
        while !is_over.get() && !is_paused() {
            sleep(crate::TICK).await;
        }
    }
}

impl Pipeline<'_> {
    /// Returns the broker that the producer takes for the leader, if that is not the leader.
    async fn begin(&self, refusal: Refusal) -> Checked<Option<BrokerId>> {
        let player = self.player;
        match refusal {
            // The quorum must be able to spare a voter.
            Refusal::SmallIsr => player.mend_nodes().await?,
            _ => player.heal().await?,
        }
        let partition =
            player.insist("a topic without a leader", async || self.partition().await).await?;
        let follower = partition.replicas.iter().find(|id| Some(**id) != partition.leader);
        match (refusal, follower) {
            (Refusal::Restore, _) => {
                self.set(RESTORING, Some(&Restoring::Backup.to_string())).await?;
            }
            (Refusal::FullDisk, _) => self.set(FREE_MIN, Some("55%")).await?,
            (Refusal::SmallIsr, Some(follower)) => {
                self.set(MIN_INSYNC, Some("3")).await?;
                let node = (follower - player.broker(0).0) as usize;
                player.world.order([Order::Kill(player.here.get(), node)]).await;
            }
            (Refusal::NotLeaderYet, Some(follower)) => {
                let mut replicas = partition.replicas.clone();
                replicas.sort_by_key(|id| id != follower);
                let order = [(TopicPartition::new(self.name, 0), Some(replicas))].into();
                let prefer =
                    async || self.admin.alter_reassignments(&order, FactorChange::Allowed).await;
                player.insist("replicas that keep their order", prefer).await?;
                return Ok(Some(BrokerId(*follower)));
            }
            (_, None) => {}
        }
        sleep(SPREAD).await;
        Ok(None)
    }

    async fn end(&self, refusal: Refusal) -> Checked {
        match refusal {
            Refusal::Restore => self.set(RESTORING, None).await?,
            Refusal::FullDisk => self.set(FREE_MIN, None).await?,
            Refusal::SmallIsr => {
                self.player.heal().await?;
                self.set(MIN_INSYNC, None).await?;
            }
            Refusal::NotLeaderYet => {
                let elect = async || self.admin.elect_leaders(ElectionType::Preferred, None).await;
                self.player.insist("an election that fails", elect).await?;
            }
        }
        sleep(SPREAD).await;
        Ok(())
    }

    async fn set(&self, setting: &str, value: Option<&str>) -> Checked {
        let resource = match setting {
            FREE_MIN => ConfigResource { kind: ResourceType::Broker, name: String::new() },
            _ => ConfigResource::topic(self.name),
        };
        self.player.set_surely(&resource, setting, value).await
    }

    /// Calls `between` when a broker has handled the first batch, and tells it whether that was refused.
    async fn run(&self, receiver: Option<BrokerId>, between: impl AsyncFnOnce(bool)) -> Result<()> {
        let producer = retried(async || self.init().await).await?;
        let transaction = self.transactional_id().map(|_| self.player.next_id.get());
        if transaction.is_some() {
            retried(async || self.add_partition(producer).await).await?;
        }
        let connection = retried(async || self.connect(receiver).await).await?;
        let batch = |base_sequence| self.batch(Producer { base_sequence, ..producer }, transaction);
        let waiting = RefCell::new(Vec::from_iter((0..BATCHES).map(batch)));
        let again = async || self.round(&*self.connect(None).await?, &waiting, async |_| {}).await;
        match self.round(&connection, &waiting, between).await {
            Err(error) if is_passing(&error) => retried(again).await?,
            outcome => outcome?,
        }
        if transaction.is_some() {
            retried(async || self.commit(producer).await).await?;
            self.player.on_transaction(transaction, Some(Due::Readable));
        }
        Ok(())
    }

    /// Sends all batches that wait, and only then looks at the responses. Returns the error of the oldest batch that
    /// is not delivered.
    async fn round(
        &self,
        connection: &Connection,
        waiting: &RefCell<Vec<(Id, Bytes)>>,
        between: impl AsyncFnOnce(bool),
    ) -> Result<()> {
        let batches = waiting.borrow().clone();
        let mut responses = vec![self.produce(connection, &batches[0].1).await];
        between(responses[0].is_err()).await;
        for (_, batch) in &batches[1..] {
            responses.push(self.produce(connection, batch).await);
        }
        self.player.log(format_args!("the batches from {} on: {responses:?}", batches[0].0));
        let delivered = responses.iter().rposition(Result::is_ok).map_or(0, |last| last + 1);
        let mut promises = self.player.promises.borrow_mut();
        let topic = promises.topic(self.name);
        for ((id, _), response) in waiting.borrow_mut().drain(..delivered).zip(&responses) {
            topic.on_acknowledged(id, response.as_ref().ok().map(|offset| (0, *offset)));
        }
        topic.loosen();
        responses.into_iter().nth(delivered).map_or(Ok(()), |response| response.map(drop))
    }

    fn transactional_id(&self) -> Option<String> {
        (self.kind == Kind::Transactional).then(|| TRANSACTIONAL_ID.to_owned())
    }

    /// A batch with one new record.
    fn batch(&self, producer: Producer, transaction: Option<Id>) -> (Id, Bytes) {
        let (id, record) =
            self.player.promise(&Draft { name: self.name, ..Draft::default() }, transaction);
        let is_transactional = transaction.is_some();
        let mut builder = BatchBuilder::new(BatchOptions {
            producer,
            is_transactional,
            ..BatchOptions::default()
        });
        let headers =
            record.headers.iter().map(|(key, value)| NewHeader { key, value: value.as_deref() });
        let now_ms = self.admin.environment().clock.wall_ms().0;
        builder.append(
            now_ms,
            record.key.as_deref(),
            record.value.as_deref(),
            &Vec::from_iter(headers),
        );
        (id, builder.build().expect("nothing is compressed"))
    }

    /// Returns the offset of the batch.
    async fn produce(&self, connection: &Connection, batch: &Bytes) -> Result<i64> {
        let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.clone()) }];
        let topic =
            TopicProduceData { name: self.name.to_owned(), partition_data, ..Default::default() };
        let request = ProduceRequest {
            transactional_id: self.transactional_id(),
            acks: -1,
            timeout_ms: 2500,
            topic_data: vec![topic],
        };
        let response = connection.call_up_to(&request, PRODUCE_VERSION).await?;
        let partition = &response.responses[0].partition_responses[0];
        check(partition.error_code).map(|()| partition.base_offset)
    }

    async fn partition(&self) -> Result<PartitionDescription> {
        let topic = self.admin.describe_topic(&TopicRef::Name(self.name.to_owned()), 100).await?;
        let first = topic.partitions.into_iter().find(|partition| partition.index == 0);
        let led = first.filter(|partition| partition.leader.is_some());
        led.ok_or_else(|| Error::Application(format!("{}-0 has no leader", self.name)))
    }

    /// Connects to `receiver`, or else to the leader.
    async fn connect(&self, receiver: Option<BrokerId>) -> Result<Arc<Connection>> {
        let leader = self.partition().await?.leader.map(BrokerId);
        self.admin.nodes().await?;
        self.admin.connection(receiver.or(leader).expect("it has a leader")).await
    }

    async fn coordinator(&self) -> Result<Arc<Connection>> {
        let any = self.admin.random_connection().await?;
        let Some(key) = self.transactional_id() else { return Ok(any) };
        let request = FindCoordinatorRequest { key, key_type: 1, ..Default::default() };
        let found = any.call_up_to(&request, COORDINATOR_VERSION).await?;
        check(found.error_code)?;
        self.admin.connection(BrokerId(found.node_id)).await
    }

    async fn init(&self) -> Result<Producer> {
        if self.kind == Kind::Transactional {
            // This request fences the producer that stays connected.
            self.player.producers.borrow_mut()[Kind::Transactional as usize] = None;
        }
        let request = InitProducerIdRequest {
            transactional_id: self.transactional_id(),
            transaction_timeout_ms: 15_000,
            ..Default::default()
        };
        let response = self.coordinator().await?.call_up_to(&request, COORDINATOR_VERSION).await?;
        let (id, epoch) =
            (ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch));
        check(response.error_code).map(|()| Producer { id, epoch, base_sequence: 0 })
    }

    async fn add_partition(&self, producer: Producer) -> Result<()> {
        let topic = AddPartitionsToTxnTopic { name: self.name.to_owned(), partitions: vec![0] };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: TRANSACTIONAL_ID.to_owned(),
            v3_and_below_producer_id: producer.id.0,
            v3_and_below_producer_epoch: producer.epoch.0,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let response = self.coordinator().await?.call_up_to(&request, COORDINATOR_VERSION).await?;
        check(
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
        )
    }

    async fn commit(&self, producer: Producer) -> Result<()> {
        let request = EndTxnRequest {
            transactional_id: TRANSACTIONAL_ID.to_owned(),
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            committed: true,
        };
        check(self.coordinator().await?.call_up_to(&request, COORDINATOR_VERSION).await?.error_code)
    }
}

fn check(error_code: i16) -> Result<()> {
    Error::from_code(error_code, None).map_or(Ok(()), Err)
}

fn is_passing(error: &Error) -> bool {
    error.code().is_none_or(|code| code.is_retriable() || code == ErrorCode::ConcurrentTransactions)
}

/// Repeats a request until it succeeds, gets an error that is not retriable, or is too old.
async fn retried<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + DELIVERY;
    loop {
        match Box::pin(attempt()).await {
            Err(error) if is_passing(&error) && Instant::now() < deadline => {
                sleep(Duration::from_millis(100)).await;
            }
            outcome => return outcome,
        }
    }
}
