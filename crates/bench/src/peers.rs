//! Other streaming systems next to Kalda, each with the most similar load that its own protocol
//! allows. Their guarantees differ; the notes describe them.
//!
//! Each load is one connection that sends pre-encoded records of 1 KiB, with as many in flight as
//! the system's own load generator uses, and then another one that reads them. A system that is
//! unavailable or fails is mentioned in a note and does not affect the others.

mod nats;
mod rabbitmq;
mod tansu;

use crate::broker::Broker;
use crate::figures::Samples;
use crate::load::{Run, large};
use crate::report::{Part, Row};
use crate::rounds::Measured;
use crate::subjects::{Durability, KALDA, Subject, System};
use crate::{Bench, Outcome};

const GIB: f64 = (1u64 << 30) as f64;
const RECORD_LEN: usize = large::RECORD_LEN;

/// A system that stores records.
trait Peer {
    /// Its name in the report.
    fn name(&self) -> &'static str;
    fn broker(&self) -> &Broker;
    /// Whether the generator's CPU time is large enough to detect disturbances of the machine.
    fn has_control(&self) -> bool {
        true
    }
    /// Creates a stream and appends records of [`RECORD_LEN`] bytes until they add up to at least
    /// `bytes`, all acknowledged.
    fn produce(&self, stream: &str, bytes: u64) -> Outcome<Done>;
    /// Reads all records.
    fn consume(&self, stream: &str, produced: &Done) -> Outcome<Done>;
    /// Deletes the stream.
    fn delete(&self, stream: &str) -> Outcome<()>;
}

/// The result of one direction of a load. `run` counts bytes as the system frames them.
struct Done {
    records: u64,
    run: Run,
}

impl Done {
    /// The records per second, and the CPU seconds per GiB of the broker and of the generator.
    fn figures(&self, broker_cpu: f64) -> [f64; 3] {
        let gib = self.records as f64 * RECORD_LEN as f64 / GIB;
        let rate = self.records as f64 / self.run.seconds;
        [rate, broker_cpu / gib, self.run.own_cpu_seconds / gib]
    }
}

impl Peer for Subject {
    fn name(&self) -> &'static str {
        self.system.name()
    }

    fn broker(&self) -> &Broker {
        &self.broker
    }

    fn produce(&self, stream: &str, bytes: u64) -> Outcome<Done> {
        self.create_topic(stream, 1, Durability::PageCache)?;
        produce_batches(&self.broker, stream, bytes)
    }

    fn consume(&self, stream: &str, produced: &Done) -> Outcome<Done> {
        fetch_batches(&self.broker, stream, produced)
    }

    fn delete(&self, stream: &str) -> Outcome<()> {
        self.delete_topic(stream)
    }
}

/// Produces with Kafka's protocol.
fn produce_batches(broker: &Broker, topic: &str, bytes: u64) -> Outcome<Done> {
    let run = large::produce(broker.address, topic, bytes)?;
    Ok(Done { records: run.requests * large::RECORDS as u64, run })
}

fn fetch_batches(broker: &Broker, topic: &str, produced: &Done) -> Outcome<Done> {
    let run = large::fetch(broker.address, topic, produced.run.bytes)?;
    Ok(Done { records: produced.records, run })
}

/// Starts a system with its own data directory.
type Start = fn(bench: &Bench, part: &mut Part) -> Outcome<Box<dyn Peer>>;

const PEERS: &[(&str, Start)] =
    &[(nats::NAME, nats::start), (rabbitmq::NAME, rabbitmq::start), (tansu::NAME, tansu::start)];

/// Measures all available systems in turn.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    let bytes = bench.scale.load_bytes;
    part.note(format!(
        "{} MiB per round in records of 1 KiB over one connection to one stream or partition with one \
         replica, then read back over another connection. CPU is per GiB of record values. All \
         generators send pre-encoded frames and read only the headers of responses.",
        bytes >> 20
    ));
    part.note(
        "Kalda and Apache Kafka: batches of 63 records, 5 in flight, acks=all, acknowledged from \
         the page cache; fetched 1 MiB at a time.",
    );
    let mut peers: Vec<Box<dyn Peer>> = vec![Box::new(Subject::start(bench, System::Kalda, &[])?)];
    if bench.jars.is_some() {
        peers.push(Box::new(Subject::start(bench, System::Kafka, &[])?));
        for (name, start) in PEERS {
            match start(bench, part).and_then(|peer| attempt(&*peer).map(|()| peer)) {
                Ok(peer) => peers.push(peer),
                Err(error) => part.note(format!("{name} was not measured: {error}")),
            }
        }
    } else {
        part.note("The other systems were excluded with an option.");
    }
    let idle = resident("resident MiB before the load", &peers)?;
    let samples = rounds(bench, part, &mut peers)?;
    let of = |figure: usize| {
        let values = peers.iter().zip(&samples);
        values.map(|(peer, samples)| (peer.name(), samples[figure].clone())).collect()
    };
    part.row(Row::rate("in, records/s", of(0)));
    part.row(Row::cost("in, broker CPU s/GiB", of(1)));
    part.row(Row::cost("in, generator CPU s/GiB (the control)", of(2)));
    part.row(Row::rate("out, records/s", of(3)));
    part.row(Row::cost("out, broker CPU s/GiB", of(4)));
    part.row(Row::cost("out, generator CPU s/GiB (the control)", of(5)));
    part.row(idle);
    part.row(resident("resident MiB after the load", &peers)?);
    Ok(())
}

/// Runs a small load, so that a system that does not work is excluded before the rounds.
fn attempt(peer: &dyn Peer) -> Outcome<()> {
    const BYTES: u64 = 1 << 20;
    let produced = peer.produce("attempt", BYTES)?;
    peer.consume("attempt", &produced)?;
    peer.delete("attempt")
}

/// The samples of each figure for each of `peers`. A system that fails in some round is noted and
/// excluded, and the others start again. If Kalda fails, the whole part fails.
fn rounds(
    bench: &Bench,
    part: &mut Part,
    peers: &mut Vec<Box<dyn Peer>>,
) -> Outcome<Vec<Vec<Samples>>> {
    let bytes = bench.scale.load_bytes;
    loop {
        let by_turns: Vec<&dyn Peer> = peers.iter().map(|peer| &**peer).collect();
        let mut failed = KALDA;
        let outcome = bench.scale.rounds.writing(bytes).run(part, &by_turns, |peer, round| {
            // A failed attempt may have left its stream.
            let stream = format!("stream-{}-{round}", by_turns.len());
            turn(peer, &stream, bytes).inspect_err(|_| failed = peer.name())
        });
        match outcome {
            Err(error) if failed != KALDA => {
                part.note(format!("{failed} was not measured: it failed under load: {error}"));
                peers.retain(|peer| peer.name() != failed);
            }
            outcome => return outcome,
        }
    }
}

fn turn(peer: &dyn Peer, stream: &str, bytes: u64) -> Outcome<Measured> {
    let before = peer.broker().cpu_seconds()?;
    let produced = peer.produce(stream, bytes)?;
    let between = peer.broker().cpu_seconds()?;
    let consumed = peer.consume(stream, &produced)?;
    let after = peer.broker().cpu_seconds()?;
    peer.delete(stream)?;
    let [produce, consume] =
        [produced.figures(between - before), consumed.figures(after - between)];
    let control = if peer.has_control() { produce[2] + consume[2] } else { 0.0 };
    Ok(Measured { figures: [produce, consume].concat(), control })
}

fn resident(figure: &str, peers: &[Box<dyn Peer>]) -> Outcome<Row> {
    let values = peers
        .iter()
        .map(|peer| Ok((peer.name(), [peer.broker().resident_mib()?].into_iter().collect())));
    Ok(Row::cost(figure, values.collect::<Outcome<_>>()?))
}

/// Incompressible random bytes.
fn value() -> Vec<u8> {
    let mut state: u64 = 0x9E37_79B9_7F4A_7C15;
    let mut byte = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    };
    (0..RECORD_LEN).map(|_| byte()).collect()
}
