//! A fixed rate, independent of the broker: measures the time from when each record is due until a
//! consumer has it. A stalled broker is charged for every record that waits.

use std::net::SocketAddr;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use super::{Batches, Run, await_produced, fetch_frame, fetched, own_cpu_seconds, produce_frame};
use crate::Outcome;
use crate::wire::Connection;

/// `max.in.flight.requests.per.connection`. Records that become due in the meantime go into the
/// next batch.
const IN_FLIGHT: usize = 5;
const RECORD_LEN: usize = 100;
/// The most records in one batch, when the producer falls behind.
const RECORDS_MAX: usize = 1000;
const FETCH_LEN: i32 = 1024 * 1024;
const FETCH_WAIT_MS: i32 = 500;

/// A fixed rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// Records per second.
    pub(crate) rate: u32,
    /// The duration.
    pub(crate) time: Duration,
    /// The time at the beginning that is not measured.
    pub(crate) warm_up: Duration,
}

impl Pace {
    fn due(self, offset: u64) -> Duration {
        Duration::from_secs_f64(offset as f64 / f64::from(self.rate))
    }

    fn records(self) -> u64 {
        (f64::from(self.rate) * (self.time + self.warm_up).as_secs_f64()) as u64
    }

    fn first_counted(self) -> u64 {
        (f64::from(self.rate) * self.warm_up.as_secs_f64()) as u64
    }
}

/// Runs one producer with `linger.ms=0` and one consumer with `fetch.min.bytes=1` on partition 0 of
/// an empty topic. The latencies are those of records, end to end.
pub(crate) fn run(address: SocketAddr, topic: &str, pace: Pace) -> Outcome<Run> {
    let mut connection = Connection::open(address)?;
    let acknowledgements = connection.duplicate()?;
    let consumer = Connection::open(address)?;
    let mut batches = Batches::default();
    // The clock starts when all threads are ready.
    let started = Instant::now() + Duration::from_millis(20);
    let own_before = own_cpu_seconds();
    let consumer = {
        let topic = topic.to_owned();
        thread::spawn(move || consume(consumer, &topic, started, pace).map_err(|e| e.to_string()))
    };
    let (sent, in_flight) = sync_channel::<()>(IN_FLIGHT);
    let acknowledged = thread::spawn(move || -> Result<u64, String> {
        let mut connection = acknowledgements;
        let mut count = 0;
        while in_flight.recv().is_ok() {
            await_produced(&mut connection).map_err(|error| error.to_string())?;
            count += 1;
        }
        Ok(count)
    });
    let mut offset = 0;
    while offset < pace.records() {
        thread::sleep((started + pace.due(offset)).saturating_duration_since(Instant::now()));
        // Blocks while enough requests are in flight.
        if sent.send(()).is_err() {
            break;
        }
        let due = (started.elapsed().as_secs_f64() * f64::from(pace.rate)) as u64 + 1;
        let records = due.min(pace.records()).saturating_sub(offset).clamp(1, RECORDS_MAX as u64);
        let batch = batches.of(records as usize, RECORD_LEN)?;
        connection.send(&produce_frame(topic, batch)?)?;
        offset += records;
    }
    drop(sent);
    let requests = acknowledged.join().map_err(|_| "the receiving thread panicked")??;
    let latencies_ms = consumer.join().map_err(|_| "the consumer panicked")??;
    let run = Run {
        bytes: offset * RECORD_LEN as u64,
        requests,
        seconds: started.elapsed().as_secs_f64(),
        own_cpu_seconds: own_cpu_seconds() - own_before,
        latencies_ms,
    };
    Ok(run.sort())
}

/// Records are produced in the order in which they are due, so an offset determines the due time.
fn consume(
    mut connection: Connection,
    topic: &str,
    started: Instant,
    pace: Pace,
) -> Outcome<Vec<f64>> {
    let mut latencies_ms = Vec::new();
    let mut response = Vec::new();
    let mut offset = 0;
    while offset < pace.records() {
        connection.send(&fetch_frame(topic, offset.cast_signed(), FETCH_LEN, FETCH_WAIT_MS)?)?;
        connection.receive_into(&mut response)?;
        let now = started.elapsed();
        let Some(next) = fetched(&response, topic)?.next_offset else { continue };
        for record in offset.max(pace.first_counted())..next.cast_unsigned() {
            latencies_ms.push((now.as_secs_f64() - pace.due(record).as_secs_f64()) * 1e3);
        }
        offset = next.cast_unsigned();
    }
    Ok(latencies_ms)
}
