//! A leader falls silent while Kalda's producer and consumer work. Measures when another node leads, and when
//! both clients go on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kalda_client::{Client, Record, Seek, TopicPartition};
use tokio::runtime::Builder;

use super::nodes::{Cluster, NODES};
use super::topics::{await_in_sync, await_led_by, create_served, led_by};
use crate::Outcome;
use crate::load::topics::delete_topic;

/// The pause between two records.
const INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(60);
/// The nodes fetch metadata twice a second. The runs begin at different points of that cycle.
const CYCLE_MS: usize = 500;

/// How a node falls silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Silence {
    /// All its packets are dropped.
    CutOff,
    /// Its process gets SIGSTOP. Its kernel still accepts connections.
    Frozen,
}

/// The times of one run.
pub(super) struct Pause {
    /// From the silence until a surviving node names another leader.
    pub(super) led_ms: f64,
    /// From there until a record that was sent during the silence is acknowledged, and until it is consumed.
    pub(super) producer_ms: f64,
    pub(super) consumer_ms: f64,
}

/// How many records the clients have handled.
#[derive(Default)]
struct Progress {
    sent: AtomicU64,
    acknowledged: AtomicU64,
    consumed: AtomicU64,
    is_over: AtomicBool,
}

/// Silences `victim`, which leads a new topic, and lets it return. Fails if a record is lost or doubled.
pub(super) fn run(cluster: &Cluster, victim: i32, how: Silence, number: usize) -> Outcome<Pause> {
    let topic = format!("silence-{number}");
    create_served(cluster, led_by(&topic, &[victim], &[]))?;
    let mut servers = vec![cluster.address(victim)?.to_string()];
    servers.extend(cluster.others(victim).iter().map(|(_, address)| address.to_string()));
    let progress = Arc::<Progress>::default();
    let pause = thread::scope(|scope| {
        let clients = scope
            .spawn(|| work(&servers.join(","), &topic, &progress).map_err(|it| it.to_string()));
        let pause = silence(cluster, victim, how, (&topic, number), &progress);
        progress.is_over.store(true, Ordering::Release);
        clients.join().map_err(|_| "the clients panicked")??;
        pause
    })?;
    for id in NODES {
        await_in_sync(cluster, id, &[&topic], 1, NODES.len())?;
    }
    delete_topic(&mut cluster.dial(victim)?, &topic)?;
    Ok(pause)
}

fn silence(
    cluster: &Cluster,
    victim: i32,
    how: Silence,
    (topic, number): (&str, usize),
    progress: &Progress,
) -> Outcome<Pause> {
    let network = cluster.network.as_ref().ok_or("the nodes share one network")?;
    let survivors = Vec::from_iter(cluster.others(victim).into_iter().map(|(id, _)| id));
    await_count(&progress.consumed, 10)?;
    thread::sleep(Duration::from_millis((number * 137 % CYCLE_MS) as u64));
    match how {
        Silence::CutOff => network.cut(victim)?,
        Silence::Frozen => cluster.broker(victim)?.signal("STOP")?,
    }
    let (begun, count) = (Instant::now(), progress.sent.load(Ordering::Acquire) + 1);
    let times = thread::scope(|scope| {
        let waits = [&progress.acknowledged, &progress.consumed].map(|counter| {
            scope.spawn(move || await_count(counter, count).map_err(|it| it.to_string()))
        });
        await_led_by(cluster, survivors[0], &[topic], 1, &survivors)?;
        let led = Instant::now();
        let [producer, consumer] = waits.map(|it| it.join().unwrap_or(Err("panicked".into())));
        Outcome::Ok([led - begun, producer?.duration_since(led), consumer?.duration_since(led)])
    });
    match how {
        Silence::CutOff => network.mend(victim)?,
        Silence::Frozen => cluster.broker(victim)?.signal("CONT")?,
    }
    let [led_ms, producer_ms, consumer_ms] = times?.map(|time| time.as_secs_f64() * 1e3);
    Ok(Pause { led_ms, producer_ms, consumer_ms })
}

/// Returns the time at which `counter` has reached `count`.
fn await_count(counter: &AtomicU64, count: u64) -> Outcome<Instant> {
    let begun = Instant::now();
    while counter.load(Ordering::Acquire) < count {
        if begun.elapsed() > TIMEOUT {
            return Err(format!("a client has not gone on after {TIMEOUT:?}").into());
        }
        thread::sleep(Duration::from_millis(2));
    }
    Ok(Instant::now())
}

/// Produces numbers and consumes them, with default settings, until the run is over and all have arrived.
fn work(servers: &str, topic: &str, progress: &Arc<Progress>) -> Outcome<()> {
    let is_over = || progress.is_over.load(Ordering::Acquire);
    let produce = async {
        let producer = Client::builder(servers).build()?.producer()?;
        while !is_over() {
            let number = progress.sent.fetch_add(1, Ordering::AcqRel);
            let progress = Arc::clone(progress);
            let on_sent = move |sent: kalda_client::Result<_>| {
                progress.acknowledged.fetch_add(sent.is_ok().into(), Ordering::AcqRel);
            };
            producer.send_with(Record::to(topic).value(number.to_string()), on_sent).await;
            tokio::time::sleep(INTERVAL).await;
        }
        producer.flush().await?;
        Outcome::Ok(())
    };
    let consume = async {
        let mut consumer = Client::builder(servers).build()?.consumer()?;
        let partition = TopicPartition::new(topic, 0);
        consumer.assign([partition.clone()]);
        consumer.seek(&partition, Seek::Earliest)?;
        let mut next = 0;
        while !is_over() || next < progress.sent.load(Ordering::Acquire) {
            for record in consumer.poll(INTERVAL * 10).await? {
                if record.value.as_deref() != Some(next.to_string().as_bytes()) {
                    return Err(format!("record {next} is {:?}", record.value).into());
                }
                next += 1;
                progress.consumed.store(next, Ordering::Release);
            }
        }
        Outcome::Ok(())
    };
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let both = async { tokio::try_join!(produce, consume) };
        tokio::time::timeout(TIMEOUT * 2, both).await.map_err(|_| "records are missing")?.map(drop)
    })
}
