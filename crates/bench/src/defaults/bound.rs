//! Kalda against a [bare broker](super::bare) with the same producers, on the same disks and cores. It needs root.
//!
//! The producers use the same request versions as with Kalda and Kafka. One bare broker uses a journal, one syncs
//! directly, and one chooses as Kalda does. Their journals exist before the load begins. For the bytes with 1,000
//! partitions, a fourth fills its journal with zeros during the load, as Kalda does. On the local disk, the report also
//! has the rate until the disk has all records, because Kafka writes them later.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use super::bare::{Bare, Route};
use super::device::{self, Device};
use super::keyed::{Load, Run, Target, VALUE_BYTES};
use super::limited::{BYTES_PER_S, CLUSTER_RATE, KINDS};
use super::{RATE, Scale, Session, named};
use crate::cluster::nodes::{Cluster, NODES};
use crate::figures::{Samples, with_idle_percent};
use crate::report::{Better, Part, Row};
use crate::rounds::{Measured, Rounds};
use crate::subjects::{KALDA, Subject, System};
use crate::{Bench, Outcome, idle, memory};

/// Only with this many, checkpoints decide the latency and the bytes to the disk.
const PARTITIONS_MAX: u32 = 1_000;
/// From this many on, the bare broker that syncs each segment makes a local disk so busy that a virtual machine
/// loses too much of its processors to the host.
const LOCAL_DIRECT_END: u32 = 100;
/// All rounds of all brokers must fit on an imitated disk.
const CLOUD_RECORDS: u32 = 150_000;
/// On one node, the runs at a fixed rate leave 4 GB of records on the disk, beside four journals of 256 MiB.
const SINGLE_DISK_MIB: u32 = 8_000;
const METHOD: &str = "The producers of the part `defaults`, without a reader. The bare broker only appends, syncs and \
                      responds: through a journal, directly in each segment, or mixed, with Kalda's limits, rounds and \
                      pauses.";
const IDLE: &str = "idle processors at that rate, %";
const LOCAL_FIGURES: [(&str, Better); 6] = [
    ("highest rate, records/s", Better::More),
    (IDLE, Better::More),
    ("the producers' CPU µs per record", Better::Less),
    ("highest rate until the disk has all, records/s", Better::More),
    ("bytes to the disk ÷ bytes sent", Better::Less),
    ("disk writes for 1,000 records", Better::Less),
];
const DIRECT: &str = "Bare, direct";
/// Only for the bytes at a fixed rate.
const NEW_JOURNAL: &str = "Bare, new journal";
const ROUTES: [(&str, Route); 3] =
    [("Bare, mixed", Route::Mixed), ("Bare, journal", Route::Journal), (DIRECT, Route::Direct)];
const DELETE_AT_ONCE: [&str; 1] = ["log.segment.delete.delay.ms=0"];

/// A bare broker for each of the [`ROUTES`], with its name.
struct Bares(Vec<(&'static str, Bare)>);

/// A disk of a cloud for each node.
struct Cloud<'a> {
    devices: &'a [Device],
    session: Session<'a>,
}

pub(crate) fn measure_local(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(METHOD);
    part.note("The disk's bytes and writes include the final sync.");
    let start = |system| Subject::start(bench, system, &DELETE_AT_ONCE);
    let subjects = idle::brokers(bench).into_iter().map(start).collect::<Outcome<Vec<_>>>()?;
    let disks = [subjects[0].directory.path()];
    let targets = subjects.iter().map(|it| Target { has_reader: false, ..super::target(it) });
    let (bares, scale) = (Bares::start(&disks)?, bench.scale.defaults);
    let mut session = Session::warm(scale, targets.collect(), RATE)?;
    session.targets.extend(bares.targets(&disks));
    let load = Load { records: scale.records, rate: 0 };
    // A run takes only seconds, so it varies much.
    let rounds = Rounds::new(0, 2 * scale.rounds - 1, session.touched_bytes(load));
    for partitions in counts(scale) {
        if partitions >= LOCAL_DIRECT_END {
            session.targets.retain(|it| it.name != DIRECT);
        }
        let targets = Vec::from_iter(&session.targets);
        let work = |target: &Target<'_>, _| until_on_disk(&session, target, partitions, load);
        let samples = session.with_topic(partitions, || rounds.run(part, &targets, work))?;
        for (index, (name, better)) in LOCAL_FIGURES.into_iter().enumerate() {
            let name = format!("{}: {name}", named(partitions));
            part.row(Row { better, ..Row::rate(name, session.values(&samples, index)) });
        }
    }
    Ok(())
}

/// Measures the [`LOCAL_FIGURES`].
fn until_on_disk(
    session: &Session<'_>,
    target: &Target<'_>,
    partitions: u32,
    load: Load,
) -> Outcome<Measured> {
    let (records, before) = (f64::from(load.records), device::written(target.directory)?);
    let mut clients = session.clients.borrow_mut();
    let cpu_before = clients.cpu_seconds()?;
    let (run, idle) = with_idle_percent(|| clients.run(target, partitions, load))?;
    let (ended, cpu_seconds) = (Instant::now(), clients.cpu_seconds()? - cpu_before);
    rustix::fs::syncfs(std::fs::File::open(target.directory)?)?;
    let seconds = records / run.records_per_s + ended.elapsed().as_secs_f64();
    let after = device::written(target.directory)?;
    let figures = vec![
        run.records_per_s,
        idle,
        cpu_seconds / records * 1e6,
        records / seconds,
        (after.bytes - before.bytes) / records / VALUE_BYTES,
        (after.writes - before.writes) / records * 1e3,
    ];
    Ok(Measured { figures, control: 1.0 })
}

pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let devices = [Device::with_size(KINDS[0], SINGLE_DISK_MIB)?];
    let directory = tempfile::tempdir_in(&devices[0].path)?;
    let kalda = Subject::start_in(bench, System::Kalda, directory, &DELETE_AT_ONCE)?;
    compare(bench, part, kalda.broker.address, &devices, RATE)
}

pub(crate) fn measure_cluster(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let devices = NODES.iter().map(|_| Device::create(KINDS[0])).collect::<Outcome<Vec<_>>>()?;
    let kalda = Cluster::start_on(bench, System::Kalda, &paths(&devices))?;
    compare(bench, part, kalda.address(NODES[0])?, &devices, CLUSTER_RATE)
}

fn compare(
    bench: &Bench,
    part: &mut Part,
    kalda: SocketAddr,
    devices: &[Device],
    rate: u32,
) -> Outcome<()> {
    part.note(METHOD);
    let (disks, scale) = (paths(devices), Scale { warm_ups: 1, ..bench.scale.defaults });
    let (bares, new) = (Bares::start(&disks)?, Bare::start(&disks, Route::NewJournal)?);
    let mut cloud =
        Cloud { devices, session: Session::warm(scale, vec![target(KALDA, kalda, &disks)], RATE)? };
    cloud.session.targets.extend(bares.targets(&disks));
    for partitions in counts(scale) {
        if partitions == PARTITIONS_MAX {
            // The disk has too few operations for a sync in each segment.
            cloud.session.targets.retain(|it| it.name != DIRECT);
            cloud.session.targets.push(target(NEW_JOURNAL, new.address, &disks));
            cloud.session.with_topic(partitions, || cloud.paced(part, rate))?;
            cloud.session.targets.pop();
        }
        cloud.session.with_topic(partitions, || cloud.highest_rate(part, partitions))?;
    }
    Ok(())
}

/// Whether it fills its journal with zeros during its first run.
fn fills_journal(target: &Target<'_>) -> bool {
    [KALDA, NEW_JOURNAL].contains(&target.name)
}

fn counts(scale: Scale) -> impl Iterator<Item = u32> {
    scale.partitions.iter().copied().filter(|it| *it <= PARTITIONS_MAX)
}

fn paths(devices: &[Device]) -> Vec<&Path> {
    devices.iter().map(|it| it.path.as_path()).collect()
}

fn target<'a>(name: &'static str, address: SocketAddr, disks: &[&'a Path]) -> Target<'a> {
    Target {
        name,
        address,
        replicas: disks.len() as u32,
        setting: "",
        has_reader: false,
        directory: disks[0],
        cpu_seconds: Box::new(|| Ok(0.0)),
    }
}

impl Bares {
    fn start(disks: &[&Path]) -> Outcome<Self> {
        let start = |(name, route)| Ok((name, Bare::start(disks, route)?));
        Ok(Self(ROUTES.into_iter().map(start).collect::<Outcome<_>>()?))
    }

    fn targets<'a>(&self, disks: &[&'a Path]) -> impl Iterator<Item = Target<'a>> {
        self.0.iter().map(|(name, bare)| target(name, bare.address, disks))
    }
}

impl Cloud<'_> {
    fn highest_rate(&self, part: &mut Part, partitions: u32) -> Outcome<()> {
        let (session, records) = (&self.session, f64::from(CLOUD_RECORDS));
        let load = Load { records: CLOUD_RECORDS, rate: 0 };
        let mut rates =
            Vec::from_iter(session.targets.iter().map(|it| (it.name, Samples::default())));
        let mut idles = rates.clone();
        for _ in 0..session.scale.rounds {
            for (index, target) in session.targets.iter().enumerate() {
                let _touched = memory::touch(session.touched_bytes(load), memory::WRITE_BYTES)?;
                self.devices.iter().try_for_each(Device::sync)?;
                let (run, idle) = with_idle_percent(|| self.run(target, partitions, load))?;
                let ended = Instant::now();
                self.devices[0].sync()?;
                let seconds = records / run.records_per_s + ended.elapsed().as_secs_f64();
                rates[index].1.push(records * VALUE_BYTES / seconds / BYTES_PER_S as f64);
                idles[index].1.push(idle);
            }
        }
        part.row(Row::rate(
            format!("{}: highest rate ÷ the disk's limit", named(partitions)),
            rates,
        ));
        part.row(Row::rate(format!("{}: {IDLE}", named(partitions)), idles));
        Ok(())
    }

    fn paced(&self, part: &mut Part, rate: u32) -> Outcome<()> {
        let load = Load { records: rate * self.session.scale.limited_seconds, rate };
        // Java compiles the clients again for so many partitions, which would delay only the first broker. So a bare
        // broker gets a first run. With Kalda, that run would also create its journal in advance.
        if let Some(bare) = self.session.targets.iter().find(|it| !fills_journal(it)) {
            self.run(bare, PARTITIONS_MAX, Load { records: load.records / 2, rate })?;
        }
        let (mut latencies, mut bytes, mut later_bytes) = (Vec::new(), Vec::new(), Vec::new());
        for target in &self.session.targets {
            let run = self.run(target, PARTITIONS_MAX, load)?;
            let one = |value: f64| (target.name, [value].into_iter().collect());
            // Its producers wait for the zeros, which Kalda writes in the background.
            if target.name != NEW_JOURNAL {
                latencies.push(one(run.acknowledged_ms[1]));
            }
            // Only the first disk is counted.
            let written = |run: Run| one(run.amplification * f64::from(target.replicas));
            bytes.push(written(run));
            if fills_journal(target) {
                later_bytes.push(written(self.run(target, PARTITIONS_MAX, load)?));
            }
        }
        let name = |figure| format!("{}, {rate} records/s: {figure}", named(PARTITIONS_MAX));
        part.row(Row::cost(name("until acknowledged, p99 ms"), latencies));
        part.row(Row::cost(name("bytes to the disk ÷ bytes sent"), bytes));
        part.row(Row::cost(name("the same once the journal exists"), later_bytes));
        Ok(())
    }

    /// Begins when the disks have all that the other brokers have written.
    fn run(&self, target: &Target<'_>, partitions: u32, load: Load) -> Outcome<Run> {
        self.devices.iter().try_for_each(Device::sync)?;
        let run = self.session.clients.borrow_mut().run(target, partitions, load);
        run.map_err(|error| format!("{}: {error}", target.name).into())
    }
}
