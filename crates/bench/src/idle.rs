//! The cost of an idle broker: start, idling, many partitions, many connections.

use std::thread;
use std::time::{Duration, Instant};

use kalda_protocol::messages::metadata::MetadataResponse;

use crate::figures::Samples;
use crate::load::connections;
use crate::load::topics::{LIST_OFFSETS, create_topic, latest_offsets};
use crate::report::{Part, Row};
use crate::subjects::{Subject, System};
use crate::wire::Connection;
use crate::{Bench, Outcome};

/// How long a broker gets to settle before it is measured.
const SETTLE: Duration = Duration::from_secs(3);
pub(crate) const PER_TOPIC: i32 = 1000;

/// Kalda, and Kafka if it was requested.
pub(crate) fn brokers(bench: &Bench) -> Vec<System> {
    let kafka = bench.jars.is_some().then_some(System::Kafka);
    [Some(System::Kalda), kafka].into_iter().flatten().collect()
}

/// The time from the start of the process to the first responses to ApiVersions and Metadata.
pub(crate) fn start(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let starts = bench.scale.starts;
    part.note(format!(
        "{starts} starts on a directory that is only formatted (for Kalda empty), from the start \
         of the process to responses to ApiVersions and Metadata that contain the broker; then \
         from SIGTERM to its end."
    ));
    let (mut ready, mut stop) = (Vec::new(), Vec::new());
    for system in brokers(bench) {
        let (mut to_ready, mut to_stop) = (Samples::default(), Samples::default());
        for _ in 0..starts {
            let subject = Subject::start(bench, system, &[])?;
            to_ready.push_ms(subject.ready);
            to_stop.push_ms(subject.broker.stop()?);
        }
        ready.push((system.name(), to_ready));
        stop.push((system.name(), to_stop));
    }
    part.row(Row::cost("start to ready, ms", ready));
    part.row(Row::cost("clean stop, ms", stop));
    Ok(())
}

/// The resident memory and idle CPU time: empty, with partitions, with connections.
pub(crate) fn held(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let (partitions, held) = (bench.scale.partitions, bench.scale.connections);
    part.note(format!(
        "Resident memory is VmRSS; idle CPU is the CPU time in {} s without requests. Each \
         request creates {PER_TOPIC} partitions. Each connection has sent one ApiVersions \
         request. Kafka's heap is that of its start script, 1 GiB.",
        bench.scale.idle.as_secs()
    ));
    let mut columns = Vec::new();
    for system in brokers(bench) {
        columns.push((system.name(), one(bench, system, partitions, held)?));
    }
    let of = |figure: usize| -> Vec<(&'static str, Samples)> {
        columns.iter().map(|(name, found)| (*name, [found[figure]].into_iter().collect())).collect()
    };
    let resident = |what: String, figure| Row::cost(format!("resident MiB, {what}"), of(figure));
    part.row(resident("idle".to_owned(), 0));
    part.row(resident(format!("{held} connections"), 2));
    part.row(resident(format!("{PER_TOPIC} partitions"), 4));
    part.row(resident(format!("{partitions} partitions"), 6));
    part.row(Row::cost("CPU ms while idle, empty", of(1)));
    part.row(Row::cost(format!("CPU ms while idle, {held} connections"), of(3)));
    part.row(Row::cost(format!("CPU ms while idle, {partitions} partitions"), of(7)));
    part.row(Row::cost(format!("create {partitions} partitions, all served, s"), of(8)));
    part.row(Row::cost(format!("clean stop with {partitions} partitions, s"), of(9)));
    let start = |how| format!("start with {partitions} partitions after {how}, all served, s");
    part.row(Row::cost(start("a clean stop"), of(10)));
    // Each start elects new leaders, so the first stop is not like the others.
    part.row(Row::cost(format!("second clean stop with {partitions} partitions, s"), of(11)));
    part.row(Row::cost(start("`kill -9`"), of(12)));
    Ok(())
}

fn one(bench: &Bench, system: System, partitions: usize, held: usize) -> Outcome<Vec<f64>> {
    let mut subject = Subject::start(bench, system, &[])?;
    let mut found = idle_costs(bench, &subject)?;
    let connections = connections::open(subject.broker.address, held)?;
    found.extend(idle_costs(bench, &subject)?);
    drop(connections);
    let topics = partitions.div_ceil(PER_TOPIC as usize);
    let started = Instant::now();
    let mut connection = Connection::open(subject.broker.address)?;
    for topic in 0..topics {
        create_topic(&mut connection, &name(topic), PER_TOPIC, &[])?;
        if topic == 0 {
            let all = |connection: &mut Connection, metadata: &MetadataResponse| {
                serves_all(connection, metadata, 1)
            };
            subject.broker.await_ready(all)?;
            found.extend(idle_costs(bench, &subject)?);
        }
    }
    subject.broker.await_ready(|connection, metadata| serves_all(connection, metadata, topics))?;
    // The measurement in between does not belong to the creation.
    let created = started.elapsed().saturating_sub(SETTLE + bench.scale.idle).as_secs_f64();
    found.extend(idle_costs(bench, &subject)?);
    found.push(created);
    found.push(subject.stop()?.as_secs_f64());
    found.push(start_again(bench, &mut subject, topics)?);
    found.push(subject.stop()?.as_secs_f64());
    start_again(bench, &mut subject, topics)?;
    subject.broker.kill()?;
    found.push(start_again(bench, &mut subject, topics)?);
    subject.stop()?;
    Ok(found)
}

/// The seconds from the start until all partitions are served.
fn start_again(bench: &Bench, subject: &mut Subject, topics: usize) -> Outcome<f64> {
    subject.respawn(bench, &[])?;
    let is_ready = |connection: &mut Connection, metadata: &MetadataResponse| {
        serves_all(connection, metadata, topics)
    };
    Ok(subject.broker.await_ready(is_ready)?.as_secs_f64())
}

/// The resident memory in MiB, and the CPU time in ms while there are no requests.
fn idle_costs(bench: &Bench, subject: &Subject) -> Outcome<Vec<f64>> {
    thread::sleep(SETTLE);
    let before = subject.broker.cpu_seconds()?;
    thread::sleep(bench.scale.idle);
    let spent = (subject.broker.cpu_seconds()? - before) * 1e3;
    Ok(vec![subject.broker.resident_mib()?, spent])
}

pub(crate) fn name(topic: usize) -> String {
    format!("many-{topic}")
}

/// Whether each partition has a leader that serves it.
pub(crate) fn serves_all(
    connection: &mut Connection,
    metadata: &MetadataResponse,
    topics: usize,
) -> Outcome<bool> {
    let own = metadata
        .topics
        .iter()
        .filter(|it| it.name.as_ref().is_some_and(|it| it.starts_with("many-")));
    let partitions = own.flat_map(|topic| &topic.partitions);
    let led = partitions.filter(|partition| partition.error_code == 0 && partition.leader_id >= 0);
    if led.count() < topics * PER_TOPIC as usize {
        return Ok(false);
    }
    let request = latest_offsets((0..topics).map(|topic| (name(topic), PER_TOPIC)));
    let response = connection.call(&request, LIST_OFFSETS)?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.all(|partition| partition.error_code == 0))
}
