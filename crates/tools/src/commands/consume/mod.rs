//! `consume`: prints records with kcat's options and format strings.

mod csv;
mod key;
mod serdes;
mod several;
mod template;

use std::collections::{BTreeMap, VecDeque};
use std::io::{IsTerminal as _, Write};
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{
    Client, ConsumedRecord, ListedOffset, OffsetSpec, Properties, Seek, TopicPartition,
};
use kalda_inspect::RecordFilter;
use kalda_inspect::reader::{End, Keys, Reader, Selection, Start, Step};
use kalda_inspect::schemas::Schemas;

use super::args::{flag, number, operand, option};
use super::{Command, Request};
use crate::commands::restore::INCOMPLETE;
use crate::commands::with_schema;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::output::{Output, complain, stdout};
use crate::reading;
use crate::signals::{SIGNAL_CODE, Signals};

pub(crate) use key::{key_hex, key_of, keys_of, last_of};
use serdes::Serdes;
pub(crate) use template::unescape;
use template::{Style, Template};

pub(super) fn command() -> Command {
    Command::of_cluster("consume", "Prints records. The short options are those of kcat.", run)
        .needs("Read on the topic, and with -G on the group")
        .notes("Several topics, such as orders,payments, are read to their present ends and merged by time. Each line then begins with its topic. The exit code is 4 if records are missing, for example behind an open transaction or in a partition without a leader.")
        .example("consume orders -o 1h-ago -e")
        .args([
            flag("consumer", "Accepted and ignored.").short('C').hide(true),
            number("count", "COUNT", "End after this many records.").short('c'),
            flag("csv", "Print a table for a spreadsheet.").conflicts_with_all([
                "json",
                "template",
                "delimiter",
                "key-delimiter",
            ]),
            option("delimiter", "TEXT", "What follows each record. (default: \\n)").short('D'),
            flag("exit", "End at the last record that exists now.").short('e'),
            option("group", "GROUP", "Read as a member of this group. It excludes -o and -p.")
                .short('G')
                .conflicts_with_all(["offset", "partition", "key", "key-hex", "match"]),
            flag("json", "Print each record as a JSON object.").short('J').conflicts_with_all(["template", "delimiter", "key-delimiter"]),
            option("key", "KEY", "Only the records with this key that exist now. The brokers' indexes find them."),
            key_hex(),
            option("key-delimiter", "TEXT", "Print keys too, with this text after each.").short('K'),
            number("last", "COUNT", "Only the newest records of --key; 1 is its current value.").conflicts_with("match"),
            option("match", "TERMS", "Only the records with these search terms of the console, such as 'timeout $.amount>100'."),
            flag("null", "Print keys and values that are null or empty as NULL.").short('Z'),
            option("offset", "OFFSET", "Where to start: beginning, end, an offset, -N for N records before the end, 1h-ago, 2026-03-01T12:00:00Z, or s@MS in milliseconds. A second -o with e@ and a time says where to end. (default: beginning)").short('o'),
            number("partition", "PARTITION", "Only this partition.").short('p'),
            flag("prefixed", "All topics whose names begin with TOPIC.").conflicts_with_all(["group", "partition"]),
            flag("quiet", "Accepted and ignored.").short('q').hide(true),
            flag("schema", "Print keys and values that have a schema as JSON."),
            option("schema-registry", "URL", "Another schema registry than that of the cluster.").short('r'),
            option("serdes", "SIDE=TYPE", "How to print binary keys or values, such as value='>q' for Java's long: b, h, i and q are integers of 1, 2, 4 and 8 bytes, in capitals without a sign. avro is like --schema.").short('s'),
            option("template", "FORMAT", "How to print a record: %t topic, %p partition, %o offset, %T timestamp, %h headers, %k key, %K its length, %s value, %S its length, %R its length as four bytes; \\n \\t \\xNN.").short('f'),
            option("topic", "TOPIC", "The topic. Can be repeated.").short('t'),
            flag("unbuffered", "Write each record at once.").short('u'),
            operand("TOPIC").required(false),
        ])
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let (keys, last) = (keys_of(parsed)?, last_of(parsed)?);
    let operands = parsed.values("topic").chain(request.words.iter().map(String::as_str));
    let topics = Vec::from_iter(
        operands.flat_map(|names| names.split(',')).map(|name| name.trim().to_owned()),
    );
    if topics.is_empty() || topics.iter().any(String::is_empty) {
        return Err(Failure::usage("Name the topics, as in: kalda consume orders,payments"));
    }
    let (topic, is_several) = (&topics[0], topics.len() > 1 || parsed.has("prefixed"));
    if is_several && (parsed.has("group") || parsed.has("partition")) {
        return Err(Failure::usage("-G and -p need a single topic."));
    }
    let mut printer = Printer::new(parsed)?;
    if is_several && !parsed.has("template") {
        printer.template = printer.template.with_topic();
    }
    let mut properties = Properties::default();
    properties.set("auto.offset.reset", "earliest");
    // As in kcat.
    properties.set("isolation.level", "read_committed");
    properties.extend(gather(parsed, &["command-config"], &[])?);
    if let Some(group) = parsed.value("group")? {
        properties.set("group.id", group);
        let client = client(parsed, properties, "consume")?;
        printer.begin(parsed, &client)?;
        return block_on(read_in_group(&client, topic, parsed.has("exit"), &mut printer));
    }
    let select = |topic: &str, schemas: &Arc<Schemas>| {
        let has_end = parsed.has("exit") || keys != Keys::All || is_several;
        let mut selection = Selection {
            partition: parsed.number("partition")?,
            end: if has_end { End::Now } else { End::Never },
            keys: keys.clone(),
            filter: RecordFilter::parse(parsed.value("match")?.unwrap_or_default())
                .map_err(Failure::usage)?,
            schemas: Arc::clone(schemas),
            ..Selection::of(topic)
        };
        select_offsets(parsed, &mut selection).map(|()| selection)
    };
    // A wrong option needs no cluster to be noticed.
    select(topic, &printer.schemas)?;
    let client = client(parsed, properties, "consume")?;
    printer.begin(parsed, &client)?;
    block_on(async {
        if is_several {
            let topics = several::topics(&client, topics.clone(), parsed.has("prefixed")).await?;
            let selections = topics
                .iter()
                .map(|topic| select(topic, &printer.schemas))
                .collect::<Outcome<_>>()?;
            return several::print(&client, selections, last, &mut printer).await;
        }
        let reader = reading::open(&client, select(topic, &printer.schemas)?).await?;
        match last {
            Some(count) => printer.print(&reader.last(count, usize::MAX).await?).await,
            None => read(reader, &mut printer).await,
        }
    })
}

/// Applies `-o`.
fn select_offsets(parsed: &Parsed, selection: &mut Selection) -> Outcome {
    for text in parsed.values("offset") {
        let invalid = |_| {
            Failure::usage(format!(
                "-o {text} is neither an offset nor a time such as 2026-03-01T12:00:00Z"
            ))
        };
        let ms = |time: &str| {
            crate::moment::moment_ms(time).map_or_else(|| time.parse().map_err(invalid), Ok)
        };
        (selection.start, selection.since_ms) = match (text.split_once('@'), text) {
            (Some(("e", time)), _) => {
                (selection.end, selection.until_ms) = (End::Now, Some(ms(time)?));
                continue;
            }
            (Some(("s", time)), _) => (Start::Beginning, Some(ms(time)?)),
            (_, "beginning") => (Start::Beginning, None),
            (_, "end") => (Start::BeforeEnd(0), None),
            _ => match (crate::moment::moment_ms(text), text.strip_prefix('-')) {
                (Some(ms), _) => (Start::Beginning, Some(ms)),
                (_, Some(count)) => (Start::BeforeEnd(count.parse().map_err(invalid)?), None),
                _ => (Start::Offset(text.parse().map_err(invalid)?), None),
            },
        };
    }
    Ok(())
}

/// Prints what there is, and names the rest.
async fn read(mut reader: Reader, printer: &mut Printer) -> Outcome {
    let mut outcome = Ok(());
    while printer.left != Some(0) {
        match reader.next(Duration::MAX).await? {
            Step::Records(records) => printer.print(&records).await?,
            Step::Missing(gap) => {
                complain!("Records are missing: {gap}.");
                outcome = Err(Failure::Code(INCOMPLETE));
            }
            Step::End => break,
        }
    }
    outcome
}

/// Commits only what is printed, and leaves the group at the end and after Ctrl-C.
async fn read_in_group(
    client: &Client,
    topic: &str,
    has_end: bool,
    printer: &mut Printer,
) -> Outcome {
    /// The timeout of a poll. Polling continues afterwards.
    const POLL_WAIT: Duration = Duration::from_secs(60);
    let mut ends = None;
    if has_end {
        // The group's next read continues behind an open transaction.
        let count = reading::open(client, Selection::of(topic)).await?.partition_count();
        let all = Vec::from_iter((0..count).map(|index| TopicPartition::new(topic, index)));
        ends = Some(client.consumer()?.list_offsets(&all, OffsetSpec::Latest).await?);
    }
    let mut consumer = client.group_consumer(topic)?;
    let mut unprinted = VecDeque::new();
    let reading = async {
        while printer.left != Some(0) {
            if let Some(record) = unprinted.front() {
                printer.print(std::slice::from_ref(record)).await?;
                unprinted.pop_front();
                continue;
            }
            let is_read = |ends: &BTreeMap<_, ListedOffset>| {
                let is_at_end =
                    |at| ends.get(at).is_none_or(|end| consumer.position(at) >= end.offset);
                !consumer.assignment().is_empty() && consumer.assignment().iter().all(is_at_end)
            };
            if ends.as_ref().is_some_and(is_read) {
                break;
            }
            // With a backlog, a poll never waits, and Ctrl-C would go unnoticed.
            tokio::task::yield_now().await;
            unprinted.extend(consumer.advance(POLL_WAIT).await?);
        }
        Ok::<_, Failure>(())
    };
    let mut signals = Signals::new()
        .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
    let outcome = tokio::select! {
        outcome = reading => outcome,
        signal = signals.next() => Err(Failure::Code(SIGNAL_CODE + signal)),
    };
    for record in unprinted.iter().rev() {
        consumer.seek(&record.partition, Seek::Offset(record.offset.0))?;
    }
    consumer.close().await?;
    outcome
}

/// Prints records up to a number.
struct Printer {
    template: Template,
    style: Style,
    is_unbuffered: bool,
    /// How many more to print, if there is a limit.
    left: Option<usize>,
    output: Output,
    line: Vec<u8>,
    decodes: bool,
    serdes: Serdes,
    schemas: Arc<Schemas>,
}

impl Printer {
    fn new(parsed: &Parsed) -> Outcome<Self> {
        let delimiter = parsed.value("delimiter")?.unwrap_or("\\n");
        let template = match parsed.value("template")? {
            _ if parsed.has("csv") => Template::Csv,
            _ if parsed.has("json") => Template::Json,
            Some(text) => Template::parse(text).map_err(Failure::usage)?,
            None => Template::delimited(parsed.value("key-delimiter")?, delimiter),
        };
        let serdes = Serdes::parse(parsed.values("serdes"))?;
        Ok(Self {
            template,
            style: Style {
                null: if parsed.has("null") { "NULL" } else { "" },
                is_terminal: std::io::stdout().is_terminal(),
            },
            is_unbuffered: parsed.has("unbuffered"),
            left: parsed.number("count")?.filter(|count| *count > 0),
            output: stdout(),
            line: Vec::new(),
            decodes: parsed.has("schema") || parsed.has("schema-registry") || serdes.has_schema,
            serdes,
            schemas: Arc::default(),
        })
    }

    /// Finds the schemas, and prints the header.
    fn begin(&mut self, parsed: &Parsed, client: &Client) -> Outcome {
        self.schemas = with_schema::registry(parsed, client)?.into();
        Ok(self.output.write_all(self.template.header().as_bytes())?)
    }

    /// A record as it is printed.
    async fn line(&mut self, record: &ConsumedRecord) -> Outcome<&[u8]> {
        let decoded = match self.decodes {
            true => {
                Some(with_schema::decoded(&self.schemas, record).await.map_err(Failure::Message)?)
            }
            false => None,
        };
        let decoded = self.serdes.unpack(record, decoded)?;
        self.line.clear();
        self.template.write(decoded.as_ref().unwrap_or(record), self.style, &mut self.line);
        Ok(&self.line)
    }

    /// Prints the records, up to the limit.
    async fn print(&mut self, records: &[ConsumedRecord]) -> Outcome {
        let count = self.left.map_or(records.len(), |left| left.min(records.len()));
        for record in &records[..count] {
            self.line(record).await?;
            self.output.write_all(&self.line)?;
            if self.is_unbuffered {
                self.output.flush()?;
            }
        }
        self.left = self.left.map(|left| left - count);
        Ok(self.output.flush()?)
    }
}
