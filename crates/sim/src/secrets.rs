//! Records that are erased during the faults, between records that must stay.
//!
//! When an erasure is reported as complete, no disk and no object may have its bytes, then or later.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::admin::FactorChange;
use kalda_client::{Admin, OffsetSpec, Producer, Record};
use kalda_moves::erase::{self, ErasureReport, SetAside, Wanted};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::chance::Chance;
use crate::lines::producer_of;
use crate::machine::{DATA, Machine};
use crate::store::SimStore;
use crate::workload::{Content, Phase, SETTLE_MAX, Topic, Workload};

/// Its replicas rewrite their logs at different times, so they are not compared byte for byte.
pub(crate) const SECRETS: Topic =
    Topic { name: "secrets", partitions: 2, is_dense: false, content: Content::Values };
/// An erasure waits for every broker, so several are open while one is down.
const OPEN_MAX: usize = 4;
const PAUSE: Duration = Duration::from_millis(300);

/// What the clients know about the topic.
#[derive(Debug, Default)]
pub(crate) struct Secrets {
    /// The values of complete erasures.
    pub(crate) erased: Vec<String>,
    /// The acknowledged values that no order selects, by partition and offset.
    kept: BTreeMap<(i32, i64), String>,
}

/// Checks that no file and no object has an erased value.
///
/// # Panics
/// One has.
pub(crate) fn check_gone(erased: &[String], machines: &[Machine], store: &SimStore) {
    const MARK: &[u8] = b"<secret ";
    const PIECE: usize = 256;
    let check = |place: &str, content: &[u8]| {
        // Most of a journal is padding, which `contains` skips quickly.
        let pieces = content.chunks(PIECE).enumerate().filter(|(_, it)| it.contains(&MARK[0]));
        let places = pieces.flat_map(|(index, it)| index * PIECE..index * PIECE + it.len());
        let marks = places.filter(|at| content[*at] == MARK[0]);
        for rest in marks.map(|at| &content[at..]).filter(|rest| rest.starts_with(MARK)) {
            let found = erased.iter().find(|value| rest.starts_with(value.as_bytes()));
            assert_eq!(found, None, "{place} has an erased record");
        }
    };
    for machine in machines {
        let files = machine.machine_disk.files_below(DATA);
        let may_have = |name: &str| name.contains(SECRETS.name) || name.contains("journal");
        for (name, content) in files.iter().filter(|(name, _)| may_have(name)) {
            check(&format!("{name} of {}", machine.name), content);
        }
    }
    let objects = store.objects().into_iter().filter(|(key, _)| key.contains(SECRETS.name));
    objects.for_each(|(key, content)| check(&key, &content));
}

impl Workload {
    /// Writes and erases until the faults end. Then it waits for all erasures, and checks the rest.
    pub(crate) async fn erase_secrets(self: Rc<Self>) {
        let (chance, client) = (Chance::of(self.seed, 13_000_000), self.client("eraser", 90));
        let (mut producer, mut erasures) = (producer_of(&client), JoinSet::new());
        for number in 0_u64.. {
            if self.phase.get() != Phase::Faults {
                break;
            }
            let (value, partition) = (format!("<secret {number}>"), chance.index(2) as i32);
            // A record without a result may arrive after the order.
            let Some(offsets) = self.write_secret(&producer, partition, &value, &chance).await
            else {
                producer = producer_of(&client);
                continue;
            };
            if chance.percent(10) {
                let mut replicas = self.brokers.clone();
                replicas.rotate_left(chance.index(self.brokers.len()));
                let at = kalda_model::TopicPartition::new(SECRETS.name, partition);
                let targets = [(at, Some(replicas[..3].to_vec()))].into();
                let _may_fail =
                    client.admin().alter_reassignments(&targets, FactorChange::Allowed).await;
            }
            while let Some(ended) = erasures.try_join_next() {
                ended.expect("an erasure does not panic");
            }
            if erasures.len() < OPEN_MAX {
                let offset = (offsets.len() == 1).then_some(offsets[0]);
                let delay = Duration::from_millis(chance.between(0, 4000));
                let erasure = Rc::clone(&self).erase(client.admin(), value, partition, offset);
                erasures.spawn_local(async move {
                    // By then, the record may be in the tier only.
                    sleep(delay).await;
                    erasure.await;
                });
            }
            sleep(Duration::from_millis(chance.between(50, 600))).await;
        }
        erasures.join_all().await;
        self.check_kept(&client).await;
    }

    /// Returns the offsets of the secret, if all records are acknowledged.
    async fn write_secret(
        &self,
        producer: &Producer,
        partition: i32,
        secret: &str,
        chance: &Chance,
    ) -> Option<Vec<i64>> {
        let mut deliveries = Vec::new();
        for index in 0..chance.between(1, 6) {
            let is_secret = index == 0 || chance.percent(30);
            let value = if is_secret {
                secret.to_owned()
            } else {
                format!("kept {index} {}", &secret[1..])
            };
            let record = Record::to(SECRETS.name).partition(partition).key(value.clone());
            deliveries.push((producer.send(record.value(value.clone())).await.ok()?, value));
        }
        let mut offsets = Vec::new();
        for (delivery, value) in deliveries {
            let offset = delivery.await.ok()?.offset?;
            match value == secret {
                true => offsets.push(offset),
                false => drop(self.secrets.borrow_mut().kept.insert((partition, offset), value)),
            }
        }
        Some(offsets)
    }

    /// Erases by offset if there is one, and else by key.
    async fn erase(
        self: Rc<Self>,
        admin: Admin,
        value: String,
        partition: i32,
        offset: Option<i64>,
    ) {
        let wanted = match offset {
            Some(offset) => Wanted::Record { partition, offset },
            None => Wanted::Key(value.as_bytes(), None),
        };
        let chance =
            Chance::of(self.seed, 14_000_000 + u64::from(kalda_records::crc32c(value.as_bytes())));
        let mut order = self
            .repeat(async || erase::prepare(&admin, SECRETS.name, wanted, &*chance).await)
            .await;
        order.set_aside = SetAside::Remove;
        let order = self.repeat(async || erase::place(&admin, SECRETS.name, &order).await).await;
        self.trace.log(&format!("{value} is to be erased by {:016x}", order.id));
        let (mut report, mut faults_end) =
            (ErasureReport::new(SECRETS.name, order), Instant::now());
        while !report.is_complete() {
            report.ask_all(&admin).await.expect("no broker refuses");
            if self.phase.get() == Phase::Faults {
                faults_end = Instant::now();
            }
            let open: Vec<_> = report.open().collect();
            assert!(faults_end.elapsed() < 2 * SETTLE_MAX, "{value} is not erased: {open:?}");
        }
        self.trace.log(&format!("{value} is erased"));
        self.secrets.borrow_mut().erased.push(value);
        self.repeat(async || erase::close(&admin, SECRETS.name, report.order.id).await).await;
    }

    async fn repeat<T>(&self, attempt: impl AsyncFn() -> Result<T, kalda_moves::Error>) -> T {
        loop {
            match attempt().await {
                Ok(result) => return result,
                Err(error) => self.trace.log(&format!("a step of an erasure is repeated: {error}")),
            }
            sleep(PAUSE).await;
        }
    }

    /// Checks that all other records are at their offsets.
    async fn check_kept(&self, client: &kalda_client::Client) {
        let mut consumer = client.consumer().expect("the settings hold");
        SECRETS.assign_all(&mut consumer);
        let (all, begun): (Vec<_>, _) = (SECRETS.all().collect(), Instant::now());
        let ends =
            self.repeat(async || Ok(consumer.list_offsets(&all, OffsetSpec::Latest).await?)).await;
        let mut read = BTreeMap::new();
        while ends.iter().any(|(at, end)| consumer.position(at) < end.offset) {
            assert!(begun.elapsed() < SETTLE_MAX, "the secrets cannot be read up to {ends:?}");
            for record in consumer.poll(PAUSE).await.expect("the secrets can be read") {
                let value = String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned();
                read.insert((record.partition.partition, record.offset.0), value);
            }
        }
        let secrets = self.secrets.borrow();
        for (at, value) in &secrets.kept {
            assert_eq!(read.get(at), Some(value), "an erasure has changed {at:?}");
        }
        assert!(read.values().all(|value| !secrets.erased.contains(value)), "{read:?}");
    }
}
