//! Runs of their own for the tools that move records: a shrink, and a mirror with its switch.
//!
//! The tool is killed at random times, while nodes, disks and links fail. The last attempt takes
//! place after the faults, and must succeed.

mod mirrors;
mod shrinks;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kalda_client::admin::NewTopic;
use kalda_client::{Client, ConsumedRecord, OffsetSpec, Seek, TopicPartition};
use tokio::time::{Instant, sleep};

use crate::faults::FaultInjector;
use crate::machine::Machine;
use crate::network::Cuts;
use crate::shape::Shape;
use crate::store::SimStore;
use crate::trace::Trace;
use crate::watch::Watch;
use crate::workload::{HOST, Phase, SETTLE_MAX, Workload};
use crate::{BEGIN_MAX_MS, ONE_AT_A_TIME, Options, Run, align_task_ids, network_of, panics};

pub use mirrors::run_mirror;
pub use shrinks::run_shrinks;

/// After the faults, the last attempt and the checks are done within this time.
const END_MAX_MS: u64 = 400_000;

/// What happened to the tool in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// Its successes during the faults.
    pub done: u64,
    /// Its failures.
    pub failed: u64,
    /// How often it was killed.
    pub killed: u64,
    /// The records that producers had acknowledged.
    pub acknowledged: u64,
}

/// Runs clusters and a client. The client gets a workload for each cluster, and sets the phase of the
/// first. `check_disks` gets the machines of that one at the end.
fn run_clusters<F: Future<Output = ()> + 'static>(
    options: Options,
    shapes: &[Shape],
    check_disks: fn(&[Machine]),
    client: impl FnOnce(Vec<Rc<Workload>>) -> F,
) {
    let _one_at_a_time = ONE_AT_A_TIME.lock();
    panics::watch();
    align_task_ids();
    let (seed, trace) = (options.seed, Trace::new(options.is_verbose));
    let store = SimStore::new(seed, &trace);
    let mut sim = network_of(seed);
    let cuts: Vec<Cuts> = shapes.iter().map(|_| Cuts::default()).collect();
    let mut clusters = Vec::from_iter(shapes.iter().zip(&cuts).map(|(shape, cuts)| {
        let machine = |place| Machine::new(shape, place, seed, (cuts, &store), &trace);
        Vec::from_iter(shape.places.iter().map(machine))
    }));
    clusters.iter().flatten().for_each(|machine| machine.join(&mut sim));
    let workload = |(shape, cuts)| Workload::new(seed, shape, cuts, &trace);
    let workloads: Vec<_> = shapes.iter().zip(&cuts).map(workload).collect();
    let (first, work) = (Rc::clone(&workloads[0]), client(workloads));
    sim.client(HOST, async {
        work.await;
        Ok(())
    });
    // The checks of partitions know a log by its name, which a shrink gives to another log.
    let watch = Watch::new(shapes.len() > 1);
    let machines = clusters.remove(0);
    let mut run = Run { sim, machines, trace, watch, workload: &first, store: &store, erasures: 0 };
    let mut faults: Vec<FaultInjector> = Vec::new();
    let mut until_ms = BEGIN_MAX_MS;
    while first.phase.get() != Phase::Done {
        run.step();
        clusters.iter().flatten().for_each(|machine| machine.clean_up(&mut run.sim));
        let (now_ms, phase) = (run.now_ms(), first.phase.get());
        if phase == Phase::Faults && faults.is_empty() {
            until_ms = now_ms + options.seconds * 1000;
            faults.extend((0..).zip(shapes).zip(&cuts).map(|((at, shape), cuts)| {
                let options = Options { seed: seed + at * 1001, ..options };
                FaultInjector::new(options, shape, cuts, &run.trace, now_ms)
            }));
        }
        let is_over = now_ms >= until_ms;
        assert!(!is_over || phase == Phase::Faults, "the run hangs in the phase {phase:?}");
        for (faults, machines) in
            faults.iter_mut().zip([&run.machines].into_iter().chain(&clusters))
        {
            match phase {
                Phase::Faults if is_over => faults.end(&mut run.sim, machines),
                Phase::Faults => faults.step(&mut run.sim, machines, now_ms),
                _ => faults.start_ended(&mut run.sim, machines),
            }
        }
        if is_over {
            first.phase.set(Phase::Healed);
            run.trace.log("the faults end");
            until_ms = now_ms + END_MAX_MS;
        }
    }
    run.finish();
    check_disks(&run.machines);
}

/// Repeats an attempt in a cluster without faults.
async fn soon<T, E: std::fmt::Display>(what: &str, attempt: impl AsyncFn() -> Result<T, E>) -> T {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(begun.elapsed() < 3 * SETTLE_MAX, "{what}: {error}"),
        }
        sleep(Duration::from_millis(250)).await;
    }
}

async fn create(client: &Client, topic: &str, partitions: i32) {
    let new = NewTopic { replication_factor: Some(3), ..NewTopic::new(topic, partitions) };
    soon("a new topic", async || client.admin().create_topic(&new, false).await).await;
}

/// All records of a topic, by partition. It waits until all replicas are in sync.
async fn read_all(client: &Client, topic: &str) -> BTreeMap<i32, Vec<ConsumedRecord>> {
    let ends = soon("a whole topic", async || {
        let all = client.admin().describe_all_topics().await.map_err(|it| it.to_string())?;
        let found = all.into_iter().find(|it| it.name == topic).ok_or("it is gone")?;
        if found.partitions.iter().any(|it| it.isr.len() < it.replicas.len()) {
            return Err(format!("{found:?}"));
        }
        let latest = found
            .partitions
            .iter()
            .map(|it| (TopicPartition::new(topic, it.index), OffsetSpec::Latest));
        let listed =
            client.admin().list_offsets(&latest.collect()).await.map_err(|it| it.to_string())?;
        let end = |(name, it): (_, kalda_client::Result<kalda_client::ListedOffset>)| {
            Some((name, it.ok()?.offset?))
        };
        listed.into_iter().map(end).collect::<Option<Vec<_>>>().ok_or_else(|| "no end".to_owned())
    })
    .await;
    let (mut consumer, begun) = (client.consumer().expect("the settings hold"), Instant::now());
    consumer.assign(ends.iter().map(|(name, _)| name.clone()));
    let mut all: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for (name, _) in &ends {
        consumer.seek(name, Seek::Earliest).expect("it is assigned");
        all.insert(name.partition, Vec::new());
    }
    while ends.iter().any(|(name, end)| consumer.position(name) < Some(*end)) {
        assert!(begun.elapsed() < SETTLE_MAX, "{topic} cannot be read to its end");
        for record in consumer.poll(Duration::from_millis(500)).await.unwrap_or_default() {
            all.entry(record.partition.partition).or_default().push(record);
        }
    }
    all
}

/// The value of a record.
fn number(record: &ConsumedRecord) -> u64 {
    std::str::from_utf8(record.value.as_deref().unwrap()).unwrap().parse().unwrap()
}
