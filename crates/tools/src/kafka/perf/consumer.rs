//! `consumer-perf-test`: consumes records in a group and prints the rates, as
//! `kafka-consumer-perf-test` does.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use kalda_client::{Client, GroupConsumer, RebalanceListener, Rebalancing, Subscription};
use kalda_env::{Clock as _, OsRng, Rng as _, SystemClock};
use kalda_model::TopicPartition;

use super::{
    MIB, OPTIONS, amount, consumer_properties, date_format, interval_ms, shown, size_of, timed_out,
};
use crate::call::Call;
use crate::connect::{block_on, client};
use crate::failure::Outcome;
use crate::options::{Arg, CommandLine, Grammar, Opt, Parsed, Show, with};
use crate::output::print_line;

const GRAMMAR: Grammar = Grammar {
    about: "This tool is used to verify the consumer performance.",
    options: &with::<{ OWN.len() + OPTIONS.len() }>(OWN, OPTIONS),
};

const OWN: &[Opt] = &[
    (
        "fetch-size",
        Arg::Int("size"),
        "Bytes per partition and request. (default: 1048576)",
        Show::Yes,
    ),
    ("from-latest", Arg::None, "Begin at the end if the group has no offset.", Show::Yes),
    ("group", Arg::Text("gid"), "The group. (default: perf-consumer- and a number)", Show::Yes),
    ("include", Arg::Text("regex"), "The topics, as a regular expression.", Show::Yes),
    ("topic", Arg::Text("topic"), "The topic.", Show::Yes),
];

const EXTENDED: &str = ", rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    GRAMMAR.require(&parsed, &["bootstrap-server"])?;
    GRAMMAR.require_one(&parsed, &["topic", "include"])?;
    amount(&GRAMMAR, &parsed)?;
    let group = format!("perf-consumer-{}", OsRng.below(100_000));
    let mut properties = consumer_properties(&parsed, &group, "max.partition.fetch.bytes")?;
    let reset = if parsed.has("from-latest") { "latest" } else { "earliest" };
    properties.set("auto.offset.reset", reset);
    let client = client(&parsed, properties, "perf-consumer-client")?;
    block_on(consume(&client, &parsed))
}

/// The time that the group was without partitions, in milliseconds.
#[derive(Default)]
struct Joining {
    begun_ms: AtomicI64,
    spent_ms: AtomicI64,
}

/// Measures the rebalances.
struct Listener {
    clock: Arc<SystemClock>,
    joining: Arc<Joining>,
}

impl RebalanceListener for Listener {
    fn on_assigned<'a>(
        &'a mut self,
        _: &'a mut GroupConsumer,
        _: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        let now_ms = self.clock.monotonic_ms().0;
        let begun_ms = self.joining.begun_ms.swap(now_ms, Ordering::Relaxed);
        self.joining.spent_ms.fetch_add(now_ms - begun_ms, Ordering::Relaxed);
        Box::pin(async { Ok(()) })
    }

    fn on_revoked<'a>(
        &'a mut self,
        _: &'a mut GroupConsumer,
        _: &'a [TopicPartition],
    ) -> Rebalancing<'a> {
        self.joining.begun_ms.store(self.clock.monotonic_ms().0, Ordering::Relaxed);
        Box::pin(async { Ok(()) })
    }
}

#[derive(Clone, Copy, Default)]
struct Read {
    records: u64,
    bytes: u64,
    at_ms: i64,
    joined_ms: i64,
}

impl Read {
    /// MiB in all, MiB per second, records in all, and records per second.
    fn rates(self, since: Self) -> String {
        let seconds = (self.at_ms - since.at_ms).max(1) as f64 / 1000.0;
        let mib = (self.bytes - since.bytes) as f64 / MIB;
        let records = (self.records - since.records) as f64;
        format!(
            "{:.4}, {:.4}, {}, {:.4}",
            self.bytes as f64 / MIB,
            mib / seconds,
            self.records,
            records / seconds
        )
    }

    /// The time of rebalances and fetches, and the rates without rebalances.
    fn extended(self, since: Self) -> String {
        let joined_ms = self.joined_ms - since.joined_ms;
        let fetched_ms = self.at_ms - since.at_ms - joined_ms;
        let seconds = fetched_ms.max(1) as f64 / 1000.0;
        let mib = (self.bytes - since.bytes) as f64 / MIB;
        let records = (self.records - since.records) as f64;
        format!(", {joined_ms}, {fetched_ms}, {:.4}, {:.4}", mib / seconds, records / seconds)
    }
}

async fn consume(client: &Client, parsed: &Parsed) -> Outcome {
    let (wanted, pause) = amount(&GRAMMAR, parsed)?;
    let (format, interval_ms) = (date_format(parsed)?, interval_ms(parsed)?);
    let is_detailed = parsed.has("show-detailed-stats");
    if !parsed.has("hide-header") {
        let first = if is_detailed { "time, threadId" } else { "start.time, end.time" };
        let columns = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec";
        print_line(&format!("{first}, {columns}{EXTENDED}"))?;
    }
    let topics = match parsed.value("include")? {
        Some(pattern) => Subscription::pattern(pattern),
        None => Subscription::Topics(vec![parsed.value("topic")?.unwrap_or_default().to_owned()]),
    };
    let mut consumer = client.group_consumer(topics)?;
    let (clock, joining) = (Arc::new(SystemClock::new()), Arc::new(Joining::default()));
    joining.begun_ms.store(clock.monotonic_ms().0, Ordering::Relaxed);
    consumer.set_rebalance_listener(Listener {
        clock: Arc::clone(&clock),
        joining: Arc::clone(&joining),
    });
    let begun_at = clock.wall_ms();
    let begin = Read { at_ms: clock.monotonic_ms().0, ..Read::default() };
    let (mut read, mut reported, mut last_ms) = (begin, begin, begin.at_ms);
    let pause_ms = i64::try_from(pause.as_millis()).unwrap_or(i64::MAX);
    while read.records < wanted && read.at_ms - last_ms <= pause_ms {
        let records = consumer.poll(Duration::from_millis(100)).await?;
        read.at_ms = clock.monotonic_ms().0;
        read.joined_ms = joining.spent_ms.load(Ordering::Relaxed);
        if !records.is_empty() {
            last_ms = read.at_ms;
        }
        read.records += records.len() as u64;
        read.bytes += records.iter().map(size_of).sum::<u64>();
        if is_detailed && read.at_ms - reported.at_ms >= interval_ms && !records.is_empty() {
            let time = shown(clock.wall_ms(), &format);
            let (rates, extended) = (read.rates(reported), read.extended(reported));
            print_line(&format!("{time}, 0, {rates}{extended}"))?;
            reported = read;
        }
    }
    if read.records < wanted {
        print_line(&timed_out(pause))?;
    }
    consumer.close().await?;
    if !is_detailed {
        let times = format!("{}, {}", shown(begun_at, &format), shown(clock.wall_ms(), &format));
        print_line(&format!("{times}, {}{}", read.rates(begin), read.extended(begin)))?;
    }
    Ok(())
}
