//! The load of the part `defaults` on imitated disks of a cloud. It needs root.

use std::fs::File;
use std::path::Path;
use std::time::Instant;

use rustix::fs::{Advice, fadvise};

use super::device::{self, Device, Kind, MIB_PER_S, WRITES_PER_S};
use super::keyed::{Load, Run, Target, VALUE_BYTES};
use super::{RATE, Session, named, target};
use crate::cluster::nodes::{Cluster, NODES};
use crate::figures::{TOO_MUCH_STOLEN, unless_stolen};
use crate::load::large;
use crate::report::{Part, Row};
use crate::subjects::{Subject, System};
use crate::{Bench, Outcome, idle, memory};

const KIND: Kind = Kind { file_system: "xfs", latency_ms: 1 };
const BYTES_PER_S: u64 = MIB_PER_S << 20;
const CLUSTER_RATE: u32 = 1_000;
/// The partitions of the producers beside a reader of old records, or beside an empty broker.
const BESIDE_PARTITIONS: u32 = 16;
/// The partitions of the topic that this broker copies.
const OLD_PARTITIONS: u32 = 12;

/// The producers without and with other work on their disks, and the rate of that work.
struct Beside {
    alone: Run,
    beside: Run,
    bytes_per_s: f64,
}

/// One node.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "The load of the part `defaults` for {} s, on a disk with {WRITES_PER_S} operations and {MIB_PER_S} MiB \
         a second. The highest rate includes the time until the disk has all records.",
        bench.scale.defaults.limited_seconds
    ));
    compare(bench, part, KIND, on_one_node)
}

/// Three nodes with a disk each.
pub(crate) fn measure_cluster(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "The part `defaults-limited` at {CLUSTER_RATE} records/s, with three replicas and a disk for each node."
    ));
    compare(bench, part, KIND, on_three_nodes)
}

/// Measures one system after the other, because the disks lie in memory.
fn compare(
    bench: &Bench,
    part: &mut Part,
    kind: Kind,
    measure: fn(&Bench, System, Kind) -> Outcome<Vec<Row>>,
) -> Outcome<()> {
    let mut rows: Vec<Row> = Vec::new();
    for system in idle::brokers(bench) {
        let mut own = measure(bench, system, kind)?.into_iter();
        rows.iter_mut().zip(&mut own).for_each(|(row, own)| row.values.extend(own.values));
        rows.extend(own);
    }
    for row in rows {
        part.row(Row { figure: format!("{kind}, {}", row.figure), ..row });
    }
    Ok(())
}

fn on_one_node(bench: &Bench, system: System, kind: Kind) -> Outcome<Vec<Row>> {
    const OLD: &str = "old";
    let (scale, devices) = (bench.scale.defaults, [Device::create(kind)?]);
    let directory = tempfile::tempdir_in(&devices[0].path)?;
    let subject = Subject::start_in(bench, system, directory, &["log.segment.delete.delay.ms=0"])?;
    let session = Session::warm(scale, vec![target(&subject)], RATE)?;
    let mut rows = session.by_partitions(&devices, RATE)?;

    // Enough to keep the reader busy until the producers have ended.
    let (address, bytes) = (subject.broker.address, BYTES_PER_S * u64::from(scale.seconds + 1));
    subject.create_unsynced_topic(OLD)?;
    large::produce(address, OLD, bytes)?;
    drop_from_cache(&subject.directory.path().join(format!("data/{OLD}-0")))?;
    let load = Load { records: RATE * scale.seconds, rate: RATE };
    session.with_topic(BESIDE_PARTITIONS, || {
        let alone = session.once(BESIDE_PARTITIONS, load)?;
        std::thread::scope(|scope| {
            let read = || large::fetch(address, OLD, bytes).map_err(|error| error.to_string());
            let reader = scope.spawn(read);
            let beside = session.once(BESIDE_PARTITIONS, load)?;
            let read = reader.join().map_err(|_| "the reader has panicked")??;
            let round = Beside { alone, beside, bytes_per_s: read.bytes as f64 / read.seconds };
            rows.extend(beside_rows(system, "a reader of old records", &[round]));
            Ok(())
        })
    })?;
    Ok(rows)
}

fn on_three_nodes(bench: &Bench, system: System, kind: Kind) -> Outcome<Vec<Row>> {
    let scale = bench.scale.defaults;
    let devices = NODES.iter().map(|_| Device::create(kind)).collect::<Outcome<Vec<_>>>()?;
    let paths: Vec<_> = devices.iter().map(|it| it.path.as_path()).collect();
    let mut cluster = Cluster::start_on(bench, system, &paths)?;
    let (address, emptied) = (cluster.address(NODES[0])?, NODES[2]);
    let target = Target {
        name: system.name(),
        address,
        replicas: 3,
        setting: "",
        directory: paths[0],
        cpu_seconds: Box::new(|| Ok(0.0)),
    };
    let session = Session::warm(scale, vec![target], CLUSTER_RATE)?;
    let mut rows = session.by_partitions(&devices, CLUSTER_RATE)?;

    // The producers' own topic is soon in sync on the empty broker, so that they wait for its disk.
    session.clients.borrow_mut().open(&session.targets[0], OLD_PARTITIONS)?;
    session.once(OLD_PARTITIONS, Load { records: 2 * scale.records, rate: 0 })?;
    let load = Load { records: 2 * CLUSTER_RATE * scale.seconds, rate: CLUSTER_RATE };
    let mut copy = || -> Outcome<Option<Beside>> {
        cluster.stop(emptied)?;
        cluster.wipe(emptied)?;
        // The clients find the new leaders.
        session.once(BESIDE_PARTITIONS, load)?;
        paths.iter().try_for_each(|it| drop_from_cache(it))?;
        // The copied records pass through the page cache of a leader, and through that of the empty broker.
        let bytes = 2 * BYTES_PER_S * u64::from(load.records / load.rate);
        let _touched = memory::touch(bytes, memory::WRITE_BYTES)?;
        let alone = unless_stolen(|| session.once(BESIDE_PARTITIONS, load))?;
        cluster.respawn(bench, emptied)?;
        cluster.await_ready(emptied)?;
        let (begun, before) = (Instant::now(), device::written(paths[2])?);
        let beside = unless_stolen(|| session.once(BESIDE_PARTITIONS, load))?;
        let copied = device::written(paths[2])?.bytes - before.bytes;
        let bytes_per_s = copied / begun.elapsed().as_secs_f64();
        Ok(alone.zip(beside).map(|(alone, beside)| Beside { alone, beside, bytes_per_s }))
    };
    // A single stall of 100 ms decides the p99 of a run.
    let attempts = (0..2 * scale.rounds).filter_map(|_| copy().transpose());
    let rounds: Vec<_> =
        session.with_topic(BESIDE_PARTITIONS, || attempts.take(scale.rounds).collect())?;
    if rounds.is_empty() {
        return Err(format!("{TOO_MUCH_STOLEN} during each copy").into());
    }
    rows.extend(beside_rows(system, "a broker that copies its replicas", &rounds));
    Ok(rows)
}

fn beside_rows(system: System, other: &str, rounds: &[Beside]) -> [Row; 3] {
    let all = |of: fn(&Beside) -> f64| vec![(system.name(), rounds.iter().map(of).collect())];
    [
        Row::cost(
            format!("without {other}: until acknowledged, p99 ms"),
            all(|it| it.alone.acknowledged_ms[1]),
        ),
        Row::cost(
            format!("beside {other}: until acknowledged, p99 ms"),
            all(|it| it.beside.acknowledged_ms[1]),
        ),
        Row::rate(
            format!("{other}: rate ÷ the disk's limit"),
            all(|it| it.bytes_per_s / BYTES_PER_S as f64),
        ),
    ]
}

impl Session<'_> {
    fn once(&self, partitions: u32, load: Load) -> Outcome<Run> {
        self.clients.borrow_mut().run(&self.targets[0], partitions, load)
    }

    fn by_partitions(&self, devices: &[Device], rate: u32) -> Outcome<Vec<Row>> {
        let (scale, mut rows) = (self.scale, Vec::new());
        let one = |value: f64| vec![(self.targets[0].name, [value].into_iter().collect())];
        for &partitions in scale.partitions.iter().filter(|it| **it <= 1_000) {
            let name = |figure: &str| format!("{}: {figure}", named(partitions));
            self.with_topic(partitions, || {
                devices.iter().try_for_each(Device::sync)?;
                let load = Load { records: rate * scale.limited_seconds, rate };
                let paced = self.once(partitions, load)?;
                devices.iter().try_for_each(Device::sync)?;
                let fastest = self.once(partitions, Load { records: scale.records, rate: 0 })?;
                let (ended, records) = (Instant::now(), f64::from(scale.records));
                devices[0].sync()?;
                let seconds = records / fastest.records_per_s + ended.elapsed().as_secs_f64();
                let highest = records * VALUE_BYTES / seconds / BYTES_PER_S as f64;
                // Only the first disk is counted.
                let amplification = paced.amplification * devices.len() as f64;
                rows.extend([
                    Row::cost(name("until acknowledged, p50 ms"), one(paced.acknowledged_ms[0])),
                    Row::cost(name("until acknowledged, p99 ms"), one(paced.acknowledged_ms[1])),
                    Row::cost(name("bytes to the disk ÷ bytes sent"), one(amplification)),
                    Row::rate(name("highest rate ÷ the disk's limit"), one(highest)),
                ]);
                Ok(())
            })?;
        }
        Ok(rows)
    }
}

/// Syncs every file of at least 1 MiB and drops it from the page cache.
fn drop_from_cache(directory: &Path) -> Outcome<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            drop_from_cache(&entry.path())?;
        } else if entry.metadata()?.len() >= 1 << 20 {
            let file = File::open(entry.path())?;
            file.sync_data()?;
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
