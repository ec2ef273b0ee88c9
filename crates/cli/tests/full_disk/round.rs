//! One round: what fills the disks, what happens meanwhile, and what frees them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kalda_client::admin::NewTopic;
use kalda_client::{Client, CommittedOffset, Record, Seek};
use kalda_env::{Rng, SeededRng};
use kalda_model::TopicPartition;

use crate::cluster::appender;
use crate::full_disk::nodes::Nodes;
use crate::full_disk::{TIMEOUT, client_of};
use crate::transactions::mover;

/// The topic that uses the space.
pub(crate) const BULK: &str = "bulk";
const GROUP: &str = "reader";
const RECORD_BYTES: usize = 500_000;

/// The disks that become full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Which {
    One(usize),
    All,
}

/// Who fills them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Filler {
    Producers,
    /// It leaves not a single free block.
    AnotherProgram,
}

/// What happens to the first of these nodes while its disk is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Restart {
    None,
    Stopped,
    Killed,
}

/// What frees the space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Remedy {
    DeleteRecords,
    DeleteTopic,
    /// The other program removes its file.
    OtherProgram,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    which: Which,
    filler: Filler,
    restart: Restart,
    remedy: Remedy,
}

impl Round {
    pub(crate) fn draw(numbers: &SeededRng, count: usize) -> Self {
        let draw = |count: usize| usize::try_from(numbers.below(count as u64)).unwrap();
        let filler = [Filler::Producers, Filler::AnotherProgram][draw(2)];
        // Producers fill the disks of all replicas.
        let which = match filler {
            Filler::AnotherProgram if draw(3) > 0 => Which::One(draw(count)),
            _ => Which::All,
        };
        let restart = [Restart::None, Restart::Stopped, Restart::Killed][draw(3)];
        let remedy = match filler {
            Filler::Producers => [Remedy::DeleteRecords, Remedy::DeleteTopic][draw(2)],
            Filler::AnotherProgram => {
                [Remedy::DeleteRecords, Remedy::DeleteTopic, Remedy::OtherProgram][draw(3)]
            }
        };
        Self { which, filler, restart, remedy }
    }

    pub(crate) async fn perform(self, nodes: &mut Nodes) {
        let client = client_of(&nodes.bootstrap(), &[]);
        let full: Vec<usize> = match self.which {
            Which::One(index) => vec![index],
            Which::All => (0..nodes.count()).collect(),
        };
        // A disk without a free block has no room for a new offsets topic.
        commit(&client).await;
        match self.filler {
            Filler::Producers => produce_until_refused(&nodes.bootstrap()).await,
            Filler::AnotherProgram => {
                // Something to delete.
                produce(&client, 60).await;
                nodes.wait_for_reserves().await;
                full.iter().for_each(|index| nodes.disk(*index).fill_up());
            }
        }
        self.use_it(&client, nodes.count()).await;
        match self.restart {
            Restart::None => {}
            Restart::Stopped => nodes.stop(full[0]),
            Restart::Killed => nodes.kill(full[0]),
        }
        if self.restart != Restart::None {
            nodes.start_one(full[0]);
            nodes.wait_until_ready();
            self.use_it(&client, nodes.count()).await;
        }
        match self.remedy {
            Remedy::DeleteRecords => delete_records(&client).await,
            Remedy::DeleteTopic => delete_topic(&client).await,
            Remedy::OtherProgram => full.iter().for_each(|index| nodes.disk(*index).free()),
        }
        // Service returns without the other program's help, if something else was deleted.
        send(&client, b"after").await;
        full.iter().for_each(|index| nodes.disk(*index).free());
        delete_records(&client).await;
        nodes.wait_until_whole().await;
    }

    /// What must go on while disks are full.
    async fn use_it(self, client: &Client, count: usize) {
        read(client).await;
        commit(client).await;
        if count > 1 && self.which != Which::All {
            send(client, b"meanwhile").await;
        }
    }
}

fn bulk() -> impl Iterator<Item = TopicPartition> {
    (0..mover::PARTITIONS).map(|index| TopicPartition::new(BULK, index))
}

async fn send(client: &Client, value: &[u8]) {
    let producer = client.producer().unwrap();
    for at in bulk() {
        let record = Record { partition: Some(at.partition), ..Record::to(BULK) };
        producer.send(record.value(value.to_vec())).await.unwrap().await.unwrap();
    }
    producer.close().await.unwrap();
}

async fn produce(client: &Client, count: usize) {
    let producer = client.producer().unwrap();
    for _ in 0..count {
        let record = Record::to(BULK).value(vec![b'x'; RECORD_BYTES]);
        producer.send(record).await.unwrap().await.unwrap();
    }
    producer.close().await.unwrap();
}

/// Sends records until one is not accepted for some seconds.
async fn produce_until_refused(bootstrap: &str) {
    let impatient = [("delivery.timeout.ms", "4000"), ("request.timeout.ms", "3000")];
    let producer = client_of(bootstrap, &impatient).producer().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let record = Record::to(BULK).value(vec![b'x'; RECORD_BYTES]);
        let Ok(sent) = producer.send(record).await else { break };
        if sent.await.is_err() {
            break;
        }
        assert!(Instant::now() < deadline, "the disk does not become full");
    }
}

/// Consumers are served.
async fn read(client: &Client) {
    let mut consumer = client.consumer().unwrap();
    let at = TopicPartition::new(appender::TOPIC, 0);
    consumer.assign([at.clone()]);
    consumer.seek(&at, Seek::Earliest).unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while consumer.poll(Duration::from_millis(50)).await.unwrap().is_empty() {
        assert!(Instant::now() < deadline, "no record can be read");
    }
}

/// Offsets are committed.
async fn commit(client: &Client) {
    let admin = client.admin();
    let at = TopicPartition::new(appender::TOPIC, 0);
    let known = admin.list_group_offsets(GROUP).await.unwrap();
    let next = known.get(&at).map_or(1, |known| known.offset + 1);
    let offsets = BTreeMap::from([(at.clone(), CommittedOffset::at(next))]);
    admin.alter_group_offsets(GROUP, &offsets).await.unwrap();
    let known = admin.list_group_offsets(GROUP).await.unwrap();
    assert_eq!(known[&at].offset, next);
}

async fn delete_records(client: &Client) {
    for at in bulk() {
        client.admin().delete_records(&at, -1).await.unwrap();
    }
}

async fn delete_topic(client: &Client) {
    let admin = client.admin();
    admin.delete_topic(BULK).await.unwrap();
    let partitions = Some(mover::PARTITIONS);
    let topic = NewTopic { name: BULK.to_owned(), partitions, ..NewTopic::default() };
    admin.create_topic(&topic, false).await.unwrap();
}
