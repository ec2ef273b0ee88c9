//! What a share group costs the broker, compared with a consumer group. Kalda's client reads from both
//! systems.

mod memory;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_client::{Client, Record};
use tokio::runtime::Runtime;

use crate::idle::brokers;
use crate::load::own_cpu_seconds;
use crate::options::{Load, LoadKind};
use crate::report::{Part, Row};
use crate::rounds::{Measured, of_figure};
use crate::subjects::{Durability, Subject};
use crate::{Bench, Outcome};
use memory::IN_FLIGHT;

/// The sizes of the records in bytes.
const RECORD_LEN: usize = 100;
const LARGE_RECORD_LEN: usize = 1024;
/// The records that are read one at a time.
const SINGLE_RECORDS: u64 = 300;
/// The groups of the measurement of memory, and of the quick one.
const GROUPS: [usize; 2] = [1_000, 50];
/// Groups and locks must last until the memory is measured.
const SETTINGS: &[&str] = &[
    "group.share.max.heartbeat.interval.ms=600000",
    "group.share.max.record.lock.duration.ms=3600000",
    "group.share.max.session.timeout.ms=3600000",
    "group.share.max.share.sessions=2000",
    "group.share.record.lock.duration.ms=3600000",
    "group.share.session.timeout.ms=3600000",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
];

/// Runs the measurements.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let records = bench.scale.requests;
    part.note(format!(
        "{records} records of 100 bytes in one partition. One consumer reads them in a consumer group, \
         which commits by default every five seconds, then with a share group, in batches, and then {SINGLE_RECORDS} one at a time (record_limit, \
         max.poll.records=1). Resident memory is VmRSS. Kafka's heap is that of its start script, 1 GiB."
    ));
    let start = |system| Subject::start(bench, system, SETTINGS);
    let subjects = brokers(bench).into_iter().map(start).collect::<Outcome<Vec<_>>>()?;
    let subjects: Vec<&Subject> = subjects.iter().collect();
    let samples = bench.scale.rounds.run(part, &subjects, |subject, round| {
        let (topic, address) = (format!("shared-{round}"), subject.broker.address);
        subject.create_topic(&topic, 1, Durability::PageCache)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let own = own_cpu_seconds();
        fill(&runtime, address, &topic, records, RECORD_LEN)?;
        let per_million = 1e6 / records as f64;
        let group = |name: &str| format!("{name}-{round}");
        let in_group = |topic: &str, name: &str, commits| {
            cpu(subject, || read_in_group(&runtime, address, topic, &group(name), records, commits))
        };
        let in_share_group = |topic: &str, name: &str| -> Outcome<(f64, f64)> {
            let mut first_ms = 0.0;
            let shared = cpu(subject, || {
                first_ms = read_shared(&runtime, address, topic, &group(name), records, &[])?;
                Ok(())
            })?;
            Ok((shared, first_ms))
        };
        let plain = in_group(&topic, "plain", Commits::ByDefault)?;
        let committed = in_group(&topic, "committed", Commits::EveryPoll)?;
        let (shared, first_ms) = in_share_group(&topic, "batches")?;
        let large = format!("large-{round}");
        subject.create_topic(&large, 1, Durability::PageCache)?;
        fill(&runtime, address, &large, records, LARGE_RECORD_LEN)?;
        let large_plain = in_group(&large, "large-plain", Commits::ByDefault)?;
        let (large_shared, _) = in_share_group(&large, "large-batches")?;
        subject.delete_topic(&large)?;
        let one = [("share.acquire.mode", "record_limit"), ("max.poll.records", "1")];
        let single = cpu(subject, || {
            read_shared(&runtime, address, &topic, &group("single"), SINGLE_RECORDS, &one)?;
            Ok(())
        })?;
        subject.delete_topic(&topic)?;
        let each_us = single * 1e6 / SINGLE_RECORDS as f64;
        let (plain, shared) = (plain * per_million, shared * per_million);
        let committed = committed * per_million;
        let large = large_shared / large_plain;
        let figures = vec![plain, shared, shared / plain, each_us, first_ms, committed, large];
        Ok(Measured { figures, control: own_cpu_seconds() - own })
    })?;
    let of = |figure| of_figure(&subjects, &samples, figure);
    part.row(Row::cost("consumer group: broker CPU s per million records", of(0)));
    part.row(Row::cost("consumer group that commits after every poll: the same", of(5)));
    let shared = Row::cost("share group: broker CPU s per million records", of(1));
    part.row(shared);
    part.row(Row::cost("share group: broker CPU ÷ that of a consumer group", of(2)));
    part.row(Row::cost("the same with records of 1 KiB", of(6)));
    let single = Row::cost("share group, one at a time: broker CPU µs per record", of(3));
    part.row(single);
    part.row(Row::cost("from joining to the first record, ms", of(4)));
    measure_memory(bench, part)
}

/// On new brokers, so that nothing else counts.
fn measure_memory(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let groups = GROUPS[usize::from(bench.scale.is_quick)];
    let mut resident = Vec::new();
    for system in brokers(bench) {
        let subject = Subject::start(bench, system, SETTINGS)?;
        subject.create_topic("held", 1, Durability::PageCache)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        fill(&runtime, subject.broker.address, "held", IN_FLIGHT.unsigned_abs(), RECORD_LEN)?;
        let mib = memory::measure(&subject, "held", groups)?;
        resident.push((system.name(), [mib].into_iter().collect()));
    }
    let what =
        format!("resident MiB, {groups} share groups with {IN_FLIGHT} records in flight each");
    part.row(Row::cost(what, resident));
    Ok(())
}

/// The CPU time that the broker needs for some work.
fn cpu(subject: &Subject, work: impl FnOnce() -> Outcome<()>) -> Outcome<f64> {
    let before = subject.broker.fine_cpu_seconds()?;
    work()?;
    Ok(subject.broker.fine_cpu_seconds()? - before)
}

/// Puts a part of this load on a running broker.
pub(crate) fn put(load: &Load) -> Outcome<()> {
    let Load { kind, address, topic, amount } = load;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let group = format!("group-{}", std::process::id());
    let begun = Instant::now();
    match kind {
        LoadKind::Group => {
            read_in_group(&runtime, *address, topic, &group, *amount, Commits::ByDefault)?;
        }
        LoadKind::Share => drop(read_shared(&runtime, *address, topic, &group, *amount, &[])?),
        _ => fill(&runtime, *address, topic, *amount, RECORD_LEN)?,
    }
    println!("{:.0} records/s", *amount as f64 / begun.elapsed().as_secs_f64());
    Ok(())
}

fn client(broker: SocketAddr, settings: &[(&str, &str)]) -> Outcome<Client> {
    let builder = Client::builder(&broker.to_string());
    let builder = settings.iter().fold(builder, |builder, (key, value)| builder.set(key, value));
    Ok(builder.build()?)
}

fn fill(
    runtime: &Runtime,
    broker: SocketAddr,
    topic: &str,
    records: u64,
    record_len: usize,
) -> Outcome<()> {
    let client = client(broker, &[])?;
    runtime.block_on(async {
        let producer = client.producer()?;
        let value = vec![b'x'; record_len];
        for _ in 0..records {
            // Lost records would show as a reader that does not end.
            let _delivery = producer.send(Record::to(topic).value(value.clone())).await?;
        }
        producer.close().await;
        Ok(())
    })
}

/// When a consumer group stores what it has read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Commits {
    /// Every five seconds and at the end.
    ByDefault,
    /// As often as a share group.
    EveryPoll,
}

fn read_in_group(
    runtime: &Runtime,
    broker: SocketAddr,
    topic: &str,
    group: &str,
    records: u64,
    commits: Commits,
) -> Outcome<()> {
    let settings =
        [("group.id", group), ("group.protocol", "consumer"), ("auto.offset.reset", "earliest")];
    let client = client(broker, &settings)?;
    runtime.block_on(async {
        let mut consumer = client.group_consumer(topic)?;
        let mut seen = 0;
        while seen < records {
            seen += consumer.poll(Duration::from_secs(1)).await?.len() as u64;
            if commits == Commits::EveryPoll {
                consumer.commit().await?;
            }
        }
        consumer.close().await?;
        Ok(())
    })
}

/// Returns the time from joining to the first record, in milliseconds.
fn read_shared(
    runtime: &Runtime,
    broker: SocketAddr,
    topic: &str,
    group: &str,
    records: u64,
    settings: &[(&str, &str)],
) -> Outcome<f64> {
    let settings = [settings, &[("group.id", group)]].concat();
    let client = client(broker, &settings)?;
    runtime.block_on(async {
        let from_start = ConfigChange {
            name: "share.auto.offset.reset".to_owned(),
            value: Some("earliest".to_owned()),
            op: AlterOp::Set,
        };
        let group = ConfigResource { kind: ResourceType::Group, name: group.to_owned() };
        client.admin().alter_configs(&group, &[from_start]).await?;
        let (joined, mut first_ms) = (Instant::now(), 0.0);
        let mut consumer = client.share_consumer([topic.to_owned()])?;
        let mut seen = 0;
        while seen < records {
            let read = consumer.poll(Duration::from_secs(1)).await?.len() as u64;
            if seen == 0 && read > 0 {
                first_ms = joined.elapsed().as_secs_f64() * 1e3;
            }
            seen += read;
        }
        consumer.close().await?;
        Ok(first_ms)
    })
}
