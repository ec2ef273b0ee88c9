//! `share-consumer-perf-test`: consumes records with several members of a share group and prints the
//! rates, as `kafka-share-consumer-perf-test` does.

use std::cell::Cell;
use std::time::Duration;

use kalda_client::Client;
use kalda_env::{Clock as _, SystemClock};
use kalda_model::WallMs;

use super::{
    MIB, OPTIONS, amount, consumer_properties, date_format, interval_ms, shown, size_of, timed_out,
};
use crate::call::Call;
use crate::connect::{block_on, client};
use crate::failure::Outcome;
use crate::options::{Arg, CommandLine, Grammar, Opt, Parsed, Show, with};
use crate::output::print_line;

const GRAMMAR: Grammar = Grammar {
    about: "This tool is used to verify the share consumer performance.",
    options: &with::<{ OWN.len() + OPTIONS.len() }>(OWN, OPTIONS),
};

const OWN: &[Opt] = &[
    ("fetch-size", Arg::Int("size"), "Bytes per request. (default: 1048576)", Show::Yes),
    ("group", Arg::Text("gid"), "The share group. (default: perf-share-consumer)", Show::Yes),
    ("show-consumer-stats", Arg::None, "Print a line for each consumer.", Show::Yes),
    ("threads", Arg::Int("count"), "The number of consumers. (default: 1)", Show::Yes),
    ("topic", Arg::Text("topic"), "REQUIRED: The topic.", Show::Yes),
];

const CLIENT_ID: &str = "perf-share-consumer-client";
const HEADER: &str = "start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, data.consumed.in.nMsg, fetch.time.ms";

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["topic", "bootstrap-server"])?;
    amount(&GRAMMAR, &parsed)?;
    let properties = consumer_properties(&parsed, "perf-share-consumer", "fetch.max.bytes")?;
    let client = client(&parsed, properties, CLIENT_ID)?;
    block_on(consume(&client, &parsed))
}

/// The records of one consumer, or of all.
#[derive(Clone, Copy, Default)]
struct Read {
    records: u64,
    bytes: u64,
}

/// A line of figures for the time between two moments.
fn line(read: Read, since: Read, from: WallMs, to: WallMs, format: &str) -> String {
    let spent_ms = (to.0 - from.0).max(1);
    let seconds = spent_ms as f64 / 1000.0;
    let mib = (read.bytes - since.bytes) as f64 / MIB;
    format!(
        "{}, {}, {:.4}, {:.4}, {:.4}, {}, {spent_ms}",
        shown(from, format),
        shown(to, format),
        read.bytes as f64 / MIB,
        mib / seconds,
        (read.records - since.records) as f64 / seconds,
        read.records
    )
}

async fn consume(client: &Client, parsed: &Parsed) -> Outcome {
    let (wanted, pause) = amount(&GRAMMAR, parsed)?;
    let members = parsed.number::<usize>("threads")?.unwrap_or(1).max(1);
    let (format, clock) = (date_format(parsed)?, SystemClock::new());
    if !parsed.has("hide-header") {
        print_line(HEADER)?;
    }
    let begun = clock.wall_ms();
    let all = Cell::new(Read::default());
    let consuming = (1..=members).map(|number| member(client, parsed, &all, number));
    // The members share one thread, so that the tool costs little beside the broker.
    let read = join(consuming.collect()).await?;
    let now = clock.wall_ms();
    if parsed.has("show-consumer-stats") {
        for (number, read) in (1..).zip(read) {
            let figures = line(read, Read::default(), begun, now, &format);
            print_line(&format!(
                "Share consumer {number} having client id {CLIENT_ID} consumption metrics- {figures}"
            ))?;
        }
    }
    if all.get().records < wanted {
        print_line(&timed_out(pause))?;
    }
    Ok(print_line(&line(all.get(), Read::default(), begun, now, &format))?)
}

/// Runs all futures on this task and returns their results in order.
async fn join<F: Future<Output = Outcome<Read>>>(futures: Vec<F>) -> Outcome<Vec<Read>> {
    let mut running: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(|context| {
        for (future, result) in running.iter_mut().filter(|(_, result)| result.is_none()) {
            if let std::task::Poll::Ready(read) = future.as_mut().poll(context) {
                *result = Some(read);
            }
        }
        match running.iter().all(|(_, result)| result.is_some()) {
            true => std::task::Poll::Ready(()),
            false => std::task::Poll::Pending,
        }
    })
    .await;
    running.into_iter().filter_map(|(_, result)| result).collect()
}

async fn member(
    client: &Client,
    parsed: &Parsed,
    all: &Cell<Read>,
    number: usize,
) -> Outcome<Read> {
    let (wanted, pause) = amount(&GRAMMAR, parsed)?;
    let (format, interval_ms) = (date_format(parsed)?, interval_ms(parsed)?);
    let clock = SystemClock::new();
    let topic = parsed.value("topic")?.unwrap_or_default().to_owned();
    let mut consumer = client.share_consumer([topic])?;
    let (mut read, mut reported) = (Read::default(), Read::default());
    let (mut reported_at, mut last_ms) = (clock.wall_ms(), clock.monotonic_ms());
    let pause_ms = i64::try_from(pause.as_millis()).unwrap_or(i64::MAX);
    while all.get().records < wanted && clock.monotonic_ms() - last_ms <= pause_ms {
        let records = consumer.poll(Duration::from_millis(100)).await?;
        if records.is_empty() {
            continue;
        }
        last_ms = clock.monotonic_ms();
        let bytes = records.iter().map(|shared| size_of(&shared.record)).sum::<u64>();
        let count = records.len() as u64;
        read = Read { records: read.records + count, bytes: read.bytes + bytes };
        let sum = all.get();
        all.set(Read { records: sum.records + count, bytes: sum.bytes + bytes });
        let now = clock.wall_ms();
        if now.0 - reported_at.0 >= interval_ms {
            if parsed.has("show-detailed-stats") {
                let figures = line(read, reported, reported_at, now, &format);
                print_line(&format!("{figures} for share consumer {number}"))?;
            }
            (reported, reported_at) = (read, now);
        }
    }
    consumer.close().await?;
    Ok(read)
}
