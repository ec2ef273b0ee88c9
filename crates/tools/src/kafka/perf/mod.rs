//! The performance tools: `producer-perf-test`, `consumer-perf-test`, `share-consumer-perf-test` and
//! `e2e-latency`, with the options and the output of Kafka's.

pub mod consumer;
pub mod latency;
pub mod producer;
pub mod shares;

use std::time::Duration;

use kalda_client::{ConsumedRecord, Properties};
use kalda_env::{Clock as _, SystemClock};
use kalda_model::WallMs;

use crate::call::Call;
use crate::connect::gather;
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, Grammar, Opt, Parsed, Show};

const MIB: f64 = (1u64 << 20) as f64;

/// The options of both consumer tools.
const OPTIONS: &[Opt] = &[
    ("bootstrap-server", Arg::Text("server"), "REQUIRED: The brokers to connect to.", Show::Yes),
    ("command-config", Arg::Text("config file"), "A properties file of the consumer.", Show::Yes),
    ("command-property", Arg::Text("prop1=val1"), "A consumer setting.", Show::Yes),
    ("consumer.config", Arg::Text("config file"), "", Show::Old),
    ("date-format", Arg::Text("date format"), "The format of times, as in Java.", Show::Yes),
    ("hide-header", Arg::None, "Print no header.", Show::Yes),
    ("messages", Arg::Long("count"), "", Show::Old),
    ("num-records", Arg::Long("count"), "REQUIRED: The number of records to consume.", Show::Yes),
    ("print-metrics", Arg::None, "Accepted; the Rust client has no metrics of its own.", Show::Yes),
    (
        "reporting-interval",
        Arg::Long("interval_ms"),
        "Time between two lines. (default: 5000)",
        Show::Yes,
    ),
    ("show-detailed-stats", Arg::None, "Print a line for each interval.", Show::Yes),
    (
        "socket-buffer-size",
        Arg::Int("size"),
        "Size of the receive buffer. (default: 2097152)",
        Show::Yes,
    ),
    (
        "timeout",
        Arg::Long("milliseconds"),
        "The longest pause between records. (default: 10000)",
        Show::Yes,
    ),
];
const DATE_FORMAT: &str = "yyyy-MM-dd HH:mm:ss:SSS";

/// Repeats an option for each of its values: `--x a b` becomes `--x a --x b`.
pub(crate) fn spread(call: &Call, options: &[&str]) -> Call {
    let mut args: Vec<String> = Vec::with_capacity(call.args.len());
    let mut current: Option<&String> = None;
    for arg in &call.args {
        let is_option = arg.starts_with("--");
        if is_option {
            current = Some(arg).filter(|arg| options.contains(&&arg[2..]));
        }
        match current {
            Some(_) if is_option => {}
            Some(option) => args.extend([option.clone(), arg.clone()]),
            None => args.push(arg.clone()),
        }
    }
    Call { name: call.name.clone(), args }
}

/// Keeps to a rate of records.
pub(crate) struct Throttle {
    clock: SystemClock,
    per_second: f64,
}

impl Throttle {
    /// Without a limit if `per_second` is not positive.
    pub(crate) fn new(per_second: f64) -> Self {
        Self { clock: SystemClock::new(), per_second }
    }

    /// Waits until this number of records is due.
    pub(crate) async fn pace(&self, records: u64) {
        if self.per_second <= 0.0 {
            return;
        }
        let due_us = (records as f64 / self.per_second * 1e6) as i64;
        let early_us = due_us - self.clock.monotonic_us();
        // Shorter waits would cost more than they regulate.
        if early_us > 2000 {
            tokio::time::sleep(Duration::from_micros(early_us.unsigned_abs())).await;
        }
    }
}

/// The settings of a consumer: the file, then the pairs, then the options.
fn consumer_properties(parsed: &Parsed, group: &str, size_key: &str) -> Outcome<Properties> {
    let files = ["consumer.config", "command-config"];
    let mut properties = gather(parsed, &files, &["command-property"])?;
    properties.set("group.id", parsed.value("group")?.unwrap_or(group));
    properties
        .set("receive.buffer.bytes", parsed.value("socket-buffer-size")?.unwrap_or("2097152"));
    properties.set(size_key, parsed.value("fetch-size")?.unwrap_or("1048576"));
    properties.set("check.crcs", "false");
    Ok(properties)
}

/// The number of records to consume, and the longest pause between them.
fn amount(grammar: &Grammar, parsed: &Parsed) -> Outcome<(u64, Duration)> {
    grammar.require_one(parsed, &["messages", "num-records"])?;
    let old = parsed.number::<u64>("messages")?;
    let records = parsed.number::<u64>("num-records")?.or(old).unwrap_or(0);
    let pause_ms = parsed.number::<u64>("timeout")?.unwrap_or(10_000);
    Ok((records, Duration::from_millis(pause_ms)))
}

fn timed_out(pause: Duration) -> String {
    let ms = pause.as_millis();
    format!(
        "WARNING: Exiting before consuming the expected number of records: timeout ({ms} ms) exceeded. You can use the --timeout option to increase the timeout."
    )
}

/// The bytes of key and value.
fn size_of(record: &ConsumedRecord) -> u64 {
    let len = |part: &Option<bytes::Bytes>| part.as_ref().map_or(0, bytes::Bytes::len) as u64;
    len(&record.key) + len(&record.value)
}

/// A time in the letters of Java's `SimpleDateFormat`, in UTC.
fn shown(at: WallMs, format: &str) -> String {
    // 2026-11-20 23:23:05,123
    let text = at.as_text();
    let parts = [("yyyy", 0..4), ("MM", 5..7), ("dd", 8..10), ("HH", 11..13), ("mm", 14..16)];
    let parts = parts.into_iter().chain([("ss", 17..19), ("SSS", 20..23)]);
    parts.fold(format.to_owned(), |shown, (letters, at)| {
        shown.replace(letters, text.get(at).unwrap_or_default())
    })
}

/// The format of `--date-format`.
fn date_format(parsed: &Parsed) -> Outcome<String> {
    Ok(parsed.value("date-format")?.unwrap_or(DATE_FORMAT).to_owned())
}

/// `--reporting-interval` in milliseconds.
fn interval_ms(parsed: &Parsed) -> Outcome<i64> {
    match parsed.number::<i64>("reporting-interval")?.unwrap_or(5000) {
        interval if interval > 0 => Ok(interval),
        _ => Err(Failure::usage("Reporting interval must be greater than 0.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_with_several_values_is_repeated() {
        let args = "--topic t --producer-props a=1 b=2 --throughput -1".split(' ');
        let call = Call { name: String::new(), args: args.map(str::to_owned).collect() };
        assert_eq!(
            spread(&call, &["producer-props"]).args.join(" "),
            "--topic t --producer-props a=1 --producer-props b=2 --throughput -1"
        );
    }

    #[test]
    fn times_have_the_format_of_java() {
        let at = WallMs(1_700_000_000_123);
        assert_eq!(shown(at, DATE_FORMAT), "2023-11-14 22:13:20:123");
        assert_eq!(shown(at, "HH:mm"), "22:13");
    }
}
