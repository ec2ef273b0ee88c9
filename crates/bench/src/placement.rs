//! Where connections that arrive together are served: each on one of several event loops.

use std::process::Command;

use kalda_protocol::messages::api_versions::ApiVersionsRequest;

use crate::broker::{Broker, free_address};
use crate::report::{Part, Row};
use crate::subjects::KALDA;
use crate::wire::Connection;
use crate::{Bench, Outcome};

const LOOPS: usize = 16;
const CONNECTIONS: usize = 64;
/// Enough requests that their event loop stands out among threads with other work.
const REQUESTS: usize = 50;
const TURNS_MAX: usize = 10;

/// Opens all connections before the first request, and counts those of the fullest event loop. Only
/// Kalda: its event loops can outnumber the cores.
pub(crate) fn measure(bench: &Bench, part: &mut Part) -> Outcome<()> {
    part.note(format!(
        "{CONNECTIONS} connections at once to a node with {LOOPS} event loops. The loop of a \
         connection is the thread that uses CPU time while only this connection sends requests."
    ));
    let mut fullest = Vec::new();
    for _ in 0..bench.scale.paced_rounds.counted {
        let directory = tempfile::tempdir()?;
        let address = free_address()?;
        let mut command: Command =
            bench.kalda.command(address, &directory.path().join("data"), &[]);
        command.env("KALDA_BENCH_CORES", (LOOPS + 1).to_string());
        let mut broker = Broker::spawn(command, address, directory.path())?;
        broker.await_ready(|_, metadata| Ok(!metadata.brokers.is_empty()))?;
        let connections: Vec<Connection> =
            (0..CONNECTIONS).map(|_| Connection::open(address)).collect::<Outcome<_>>()?;
        fullest.push(count_fullest(&broker, connections)?);
        broker.stop()?;
    }
    let values = vec![(KALDA, fullest.into_iter().collect())];
    let row =
        Row::cost(format!("{CONNECTIONS} connections: on the fullest of {LOOPS} loops"), values);
    part.row(row);
    Ok(())
}

fn count_fullest(broker: &Broker, mut connections: Vec<Connection>) -> Outcome<f64> {
    let mut counts = std::collections::BTreeMap::<u32, usize>::new();
    // The connections stay open, so that no event loop works on the end of another one.
    for connection in &mut connections {
        *counts.entry(event_loop(broker, connection)?).or_default() += 1;
    }
    Ok(counts.values().max().copied().unwrap_or_default() as f64)
}

/// The thread that is the busiest twice in a row. A single time, it can be one with periodic work.
fn event_loop(broker: &Broker, connection: &mut Connection) -> Outcome<u32> {
    let mut last = None;
    for _ in 0..TURNS_MAX {
        let before = broker.cpu_ns_by_thread()?;
        for _ in 0..REQUESTS {
            connection.call(&ApiVersionsRequest::default(), 0)?;
        }
        let after = broker.cpu_ns_by_thread()?;
        let spent = |(thread, ns): (&u32, &u64)| (ns - before.get(thread).unwrap_or(ns), *thread);
        let (_, busiest) = after.iter().map(spent).max().ok_or("the broker has no threads")?;
        if last.replace(busiest) == Some(busiest) {
            return Ok(busiest);
        }
    }
    Err("no thread stands out".into())
}
