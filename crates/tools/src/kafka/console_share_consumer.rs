//! `console-share-consumer`: prints the records that a member of a share group gets, as
//! `kafka-console-share-consumer` does (KIP-932).

use std::io::Write;
use std::time::Duration;

use kalda_client::{Acknowledge, Client, ShareConsumer, SharedRecord};

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::failure::{Blame, Failure, Outcome};
use crate::kafka::console_consumer::formatter::Formatter;
use crate::kafka::features;
use crate::options::{Arg, CommandLine, Grammar, Parsed, Show};
use crate::output::{Output, complain, stdout};
use crate::signals::{SIGNAL_CODE, Signals};

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to read data from Kafka topics using share groups and outputs it to standard output.",
    options: &[
        (
            "bootstrap-server",
            Arg::Text("server to connect to"),
            "REQUIRED: The brokers to connect to, as HOST:PORT,...",
            Show::Yes,
        ),
        (
            "command-config",
            Arg::Text("config file"),
            "A properties file with consumer settings.",
            Show::Yes,
        ),
        (
            "command-property",
            Arg::Text("key=value"),
            "A consumer setting; overrides the file.",
            Show::Yes,
        ),
        ("consumer-config", Arg::Text("config file"), "", Show::Old),
        ("consumer-property", Arg::Text("key=value"), "", Show::Old),
        (
            "enable-systest-events",
            Arg::None,
            "Accepted; lifecycle events are not printed.",
            Show::Yes,
        ),
        (
            "formatter",
            Arg::Text("class"),
            "How records are printed: DefaultMessageFormatter, LoggingMessageFormatter or NoOpMessageFormatter, by Java's full name.",
            Show::Yes,
        ),
        (
            "formatter-config",
            Arg::Text("config file"),
            "A properties file with formatter settings.",
            Show::Yes,
        ),
        (
            "formatter-property",
            Arg::Text("key=value"),
            "A formatter setting, as for console-consumer; print.delivery=true prints the number of deliveries.",
            Show::Yes,
        ),
        (
            "group",
            Arg::Text("share group id"),
            "The share group. (default: console-share-consumer)",
            Show::Yes,
        ),
        ("max-messages", Arg::Int("num_messages"), "Stop after this number of records.", Show::Yes),
        ("property", Arg::Text("key=value"), "", Show::Old),
        ("reject", Arg::None, "Reject the records instead of accepting them.", Show::Yes),
        (
            "reject-message-on-error",
            Arg::None,
            "Reject a record that cannot be printed, and continue.",
            Show::Yes,
        ),
        ("release", Arg::None, "Return the records to the group.", Show::Yes),
        (
            "timeout-ms",
            Arg::Long("timeout_ms"),
            "Stop when no record arrives within this time.",
            Show::Yes,
        ),
        ("topic", Arg::Text("topic"), "REQUIRED: The topic to read.", Show::Yes),
    ],
};

/// The group without `--group`.
const GROUP: &str = "console-share-consumer";
/// The timeout of a poll without `--timeout-ms`. Polling continues afterwards.
const POLL_WAIT: Duration = Duration::from_secs(3600);

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    if !parsed.has("topic") {
        return Err(GRAMMAR.usage("--topic is a required argument"));
    }
    GRAMMAR.require(&parsed, &["bootstrap-server"])?;
    if parsed.has("reject") && parsed.has("release") {
        return Err(GRAMMAR.usage("At most one of --reject and --release may be specified."));
    }
    let files = ["consumer-config", "command-config"];
    let mut properties = gather(&parsed, &files, &["consumer-property", "command-property"])?;
    if let Some(group) = parsed.value("group")? {
        properties.set("group.id", group);
    } else if properties.get("group.id").is_none() {
        properties.set("group.id", GROUP);
    }
    properties.set("share.acknowledgement.mode", "explicit");
    let max: Option<i32> = parsed.number("max-messages")?;
    let max = max.and_then(|max| u64::try_from(max).ok());
    // Do not take more records from the other members than needed.
    if let Some(max) = max.filter(|max| (1..500).contains(max))
        && properties.get("max.poll.records").is_none()
    {
        properties.set("max.poll.records", max.to_string());
        properties.set("share.acquire.mode", "record_limit");
    }
    let timeout: Option<i64> = parsed.number("timeout-ms")?;
    let mut printing = Printing {
        formatter: Formatter::from_options(&parsed)?,
        output: stdout(),
        with: acknowledgement(&parsed),
        rejects_errors: parsed.has("reject-message-on-error"),
        left: max,
        timeout: timeout.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
        count: 0,
    };
    let client = client(&parsed, properties, GROUP)?;
    let topic = parsed.value("topic")?.unwrap_or_default().to_owned();
    let outcome = block_on(async {
        match printing.run(&client, topic).await {
            Err(Failure::Client(error)) => {
                tracing::error!("Error processing message, terminating consumer process: ");
                complain!("{}: {error}", error.exception_name());
                features::advise("share.version", &error, &parsed)?;
                Err(Failure::Reported(Blame::of(&error)))
            }
            outcome => outcome,
        }
    });
    if !matches!(outcome, Err(Failure::Output(_))) {
        complain!("Processed a total of {} messages", printing.count);
    }
    outcome
}

fn acknowledgement(parsed: &Parsed) -> Acknowledge {
    match (parsed.has("reject"), parsed.has("release")) {
        (true, _) => Acknowledge::Reject,
        (_, true) => Acknowledge::Release,
        _ => Acknowledge::Accept,
    }
}

struct Printing {
    formatter: Formatter,
    output: Output,
    with: Acknowledge,
    rejects_errors: bool,
    /// How many records are still to be printed.
    left: Option<u64>,
    timeout: Option<Duration>,
    count: u64,
}

impl Printing {
    async fn run(&mut self, client: &Client, topic: String) -> Outcome {
        let mut signals = Signals::new()
            .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
        let mut consumer = client.share_consumer([topic])?;
        let end = tokio::select! {
            end = self.read(&mut consumer) => end,
            signal = signals.next() => Err(Failure::Code(SIGNAL_CODE + signal)),
        };
        let closed = consumer.close().await;
        self.output.flush()?;
        end?;
        Ok(closed?)
    }

    async fn read(&mut self, consumer: &mut ShareConsumer) -> Outcome {
        while self.left != Some(0) {
            let records = consumer.poll(self.timeout.unwrap_or(POLL_WAIT)).await?;
            if records.is_empty() && self.timeout.is_some() {
                tracing::error!("Error processing message, terminating consumer process: ");
                complain!("org.apache.kafka.common.errors.TimeoutException");
                return Ok(());
            }
            for record in &records {
                let with = match self.left {
                    Some(0) => Acknowledge::Release,
                    _ => self.print(record)?,
                };
                consumer.acknowledge(&record.record, with)?;
            }
            self.output.flush()?;
            match consumer.commit().await {
                // A change of leader loses acknowledgements. If the group cannot be read any more, the next poll fails.
                Err(error) if self.left != Some(0) => {
                    tracing::warn!("the group will deliver some records again: {error}");
                }
                committed => committed?,
            }
        }
        Ok(())
    }

    /// Prints a record and returns its acknowledgement.
    fn print(&mut self, record: &SharedRecord) -> Outcome<Acknowledge> {
        self.count += 1;
        self.left = self.left.map(|left| left - 1);
        let mut line = Vec::new();
        match self.formatter.write(&record.record, Some(record.delivery_count), &mut line) {
            Ok(()) => {
                self.output.write_all(&line)?;
                Ok(self.with)
            }
            Err(message) if self.rejects_errors => {
                tracing::error!("Error processing message, rejecting this message: {message}");
                Ok(Acknowledge::Reject)
            }
            Err(message) => Err(kalda_client::Error::CorruptRecord(message).into()),
        }
    }
}
