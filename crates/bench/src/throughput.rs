//! Large batches and small requests through the page cache: Kalda, Kafka and the ceiling.

use crate::load::{Run, large, tiny};
use crate::report::{Part, Row};
use crate::rounds::{Measured, of_figure};
use crate::subjects::{Durability, Subject, System};
use crate::{Bench, Outcome};

const GIB: f64 = (1u64 << 30) as f64;
const MILLION: f64 = 1e6;
/// How often a round fetches what it produced: a single fetch costs too little for the resolution
/// of process times.
const FETCHES: usize = 4;
/// The connections for small requests.
const CONNECTIONS: usize = 64;

/// Starts Kalda, Kafka if it was requested, and the ceiling.
pub(crate) fn start_all(bench: &Bench, settings: &[&str]) -> Outcome<Vec<Subject>> {
    let mut subjects = vec![Subject::start(bench, System::Kalda, settings)?];
    if bench.jars.is_some() {
        subjects.push(Subject::start(bench, System::Kafka, settings)?);
    }
    subjects.push(Subject::start(bench, System::Ceiling, &[])?);
    Ok(subjects)
}

/// Produces batches of 64 KiB and fetches them again.
pub(crate) fn large(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let bytes = bench.scale.load_bytes;
    part.note(format!(
        "{} MiB per round over one connection: batches of 63 records of 1 KiB, 5 in flight, \
         acks=all; then fetched back {FETCHES} times, 1 MiB at a time. One partition. Both \
         brokers acknowledge from the page cache.",
        bytes >> 20
    ));
    let subjects = start_all(bench, &[])?;
    let subjects: Vec<&Subject> = subjects.iter().collect();
    let samples = bench.scale.rounds.writing(bytes).run(part, &subjects, |subject, round| {
        let topic = format!("large-{round}");
        subject.create_topic(&topic, 1, Durability::PageCache)?;
        let before = subject.broker.cpu_seconds()?;
        let produced = large::produce(subject.broker.address, &topic, bytes)?;
        let between = subject.broker.cpu_seconds()?;
        let mut fetched = Run::default();
        for _ in 0..FETCHES {
            fetched.add(&large::fetch(subject.broker.address, &topic, produced.bytes)?);
        }
        let after = subject.broker.cpu_seconds()?;
        subject.delete_topic(&topic)?;
        let figures = |run: &Run, cpu: f64| {
            let per_gib = GIB / run.bytes as f64;
            [run.rate(), cpu * per_gib, run.own_cpu_seconds * per_gib]
        };
        let produce = figures(&produced, between - before);
        let fetch = figures(&fetched, after - between);
        let latencies = [produced.percentile_ms(0.5), produced.percentile_ms(0.99)];
        let control = produce[2] + fetch[2];
        Ok(Measured { figures: [&produce[..], &fetch, &latencies].concat(), control })
    })?;
    let of = |figure| of_figure(&subjects, &samples, figure);
    part.row(Row::rate("produce, MB/s", of(0)));
    part.row(Row::cost("produce, broker CPU s/GiB", of(1)));
    part.row(Row::cost("produce, generator CPU s/GiB (the control)", of(2)));
    part.row(Row::cost("produce, send to response, p50 ms", of(6)));
    part.row(Row::cost("produce, send to response, p99 ms", of(7)));
    part.row(Row::rate("fetch, MB/s", of(3)));
    part.row(Row::cost("fetch, broker CPU s/GiB", of(4)));
    part.row(Row::cost("fetch, generator CPU s/GiB (the control)", of(5)));
    resident(part, &subjects)
}

/// One record per request.
pub(crate) fn small(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let requests = bench.scale.requests;
    part.note(format!(
        "{requests} requests per round, one record of 100 bytes each, on {CONNECTIONS} \
         connections that wait for their responses, acks=all, one partition, from the page \
         cache."
    ));
    let subjects = start_all(bench, &[])?;
    let subjects: Vec<&Subject> = subjects.iter().collect();
    let samples = bench.scale.rounds.run(part, &subjects, |subject, round| {
        requests_of(subject, round, CONNECTIONS, requests, Durability::PageCache)
    })?;
    let of = |figure| of_figure(&subjects, &samples, figure);
    part.row(Row::rate("requests/s", of(0)));
    let cpu = Row::cost("broker CPU s for a million requests", of(1));
    part.row(cpu);
    part.row(Row::cost("generator CPU s for a million requests (the control)", of(2)));
    part.row(Row::cost("p50 ms", of(3)));
    part.row(Row::cost("p99 ms", of(4)));
    resident(part, &subjects)
}

/// One record per request, each synced before its response.
pub(crate) fn durable(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let requests = bench.scale.durable_requests;
    part.note(format!(
        "{requests} requests per round, one record each, on {CONNECTIONS} connections, acks=all, \
         one partition, fsync before the response: Kalda's default, Kafka with flush.messages=1, \
         which is not its recommended setting."
    ));
    let mut subjects = start_all(bench, &[])?;
    // The ceiling does not sync.
    subjects.retain(|subject| subject.system != System::Ceiling);
    let subjects: Vec<&Subject> = subjects.iter().collect();
    let samples = bench.scale.rounds.run(part, &subjects, |subject, round| {
        requests_of(subject, round, CONNECTIONS, requests, Durability::Fsync)
    })?;
    let of = |figure| of_figure(&subjects, &samples, figure);
    part.row(Row::rate("records/s", of(0)));
    part.row(Row::cost("broker CPU s for a million records", of(1)));
    part.row(Row::cost("p50 ms", of(3)));
    part.row(Row::cost("p99 ms", of(4)));
    Ok(())
}

fn requests_of(
    subject: &Subject,
    round: usize,
    connections: usize,
    requests: u64,
    durability: Durability,
) -> Outcome<Measured> {
    let topic = format!("small-{round}");
    subject.create_topic(&topic, 1, durability)?;
    let before = subject.broker.cpu_seconds()?;
    let run =
        tiny::produce(subject.broker.address, std::slice::from_ref(&topic), connections, requests)?;
    let cpu = subject.broker.cpu_seconds()? - before;
    subject.delete_topic(&topic)?;
    let by_million = MILLION / run.requests as f64;
    let control = run.own_cpu_seconds * by_million;
    let rate = run.requests as f64 / run.seconds;
    let figures =
        vec![rate, cpu * by_million, control, run.percentile_ms(0.5), run.percentile_ms(0.99)];
    Ok(Measured { figures, control })
}

fn resident(part: &mut Part, subjects: &[&Subject]) -> Outcome<()> {
    let values = subjects.iter().map(|subject| {
        Ok((subject.system.name(), [subject.broker.resident_mib()?].into_iter().collect()))
    });
    part.row(Row::cost("resident MiB after the load", values.collect::<Outcome<_>>()?));
    Ok(())
}
