//! `produce`: sends records from the standard input or from files, with kcat's options.

pub(super) mod cells;
pub(super) mod csv;
pub(super) mod input;
mod job;
mod json;
mod key;

use kalda_operations::placement::KeySample;

use super::args::{flag, number, operand, operands, option};
use super::{Command, Request};
use crate::commands::topic::expiry::{Expiry, Retention};
use crate::commands::with_schema::Encoder;
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::outbox::Outbox;
use crate::output::complain;
use crate::partitioner::NamedPartitioner;
use crate::signals::{SIGNAL_CODE, Signals};
use job::Job;

pub(super) fn command() -> Command {
    Command::of_cluster("produce", "Sends the lines of the standard input, or each file as one record.", run)
        .notes("The short options are those of kcat.")
        .needs("Write on the topic")
        .example("produce orders -K: -l orders.txt")
        .args([
            option("columns", "NAME,...", "With --csv: the names for a file without any. With --names-line, they replace those of the file. - leaves a column out.").requires("csv"),
            option("compression", "CODEC", "gzip, snappy, lz4 or zstd.").short('z'),
            number("count", "COUNT", "End after this many records.").short('c'),
            flag("csv", "Send each row as a JSON object. The first row names the columns.").conflicts_with_all(["delimiter", "key-delimiter", "null"]),
            option("dates", "dmy|mdy", "The order in cells and keys such as 01/02/2026."),
            option("decimal", "point|comma", "The decimal sign in cells and keys. The other one then separates thousands."),
            option("delimiter", "TEXT", "What ends a record. (default: \\n)").short('D'),
            option("encoding", "NAME", "Convert lines from this encoding, such as windows-1252, and remove carriage returns."),
            option("header", "NAME=VALUE", "A header; may be repeated.").short('H'),
            flag("json", "Each line is a record with key, payload and headers, as consume -J prints it.").short('J').conflicts_with_all([
                "csv",
                "key-delimiter",
                "null",
            ]),
            flag("keep-retention", "With -J: also send records whose timestamps are older than the retention of the topic."),
            flag("keep-partitions", "With -J: use the partitions that the lines name.").requires("json"),
            option("key", "KEY", "The key of records without one.").short('k'),
            option("key-delimiter", "TEXT", "What separates key and value.").short('K'),
            option("key-field", "NAME", "Take the key from this column, or from this field of a JSON value, such as customer.id.").conflicts_with_all([
                "key",
                "key-delimiter",
                "keep-partitions",
            ]),
            option("key-message", "NAME", "Like --message, for the keys."),
            flag("key-schema", "Like --schema, for the keys and TOPIC-key."),
            option("key-schema-file", "FILE", "Like --schema-file, for the keys."),
            flag("lines", "Read records from the file as from the input.").short('l'),
            option("message", "NAME", "The Protobuf message of the values. (default: the first)"),
            number("names-line", "LINE", "With --csv: the line with the names of the columns. Earlier lines are skipped.").requires("csv"),
            flag("null", "Send empty keys and values as null.").short('Z'),
            option("null-cell", "TEXT", "With --csv: the cell that means no value, such as NULL.").requires("csv"),
            option("numbers", "NAME,...", "With --csv: the columns with numbers. The others are text, or what the schema says.").requires("csv"),
            number("partition", "PARTITION", "The partition of all records.")
                .short('p')
                .conflicts_with("keep-partitions"),
            flag("producer", "Accepted and ignored.").short('P').hide(true),
            flag("quiet", "Accepted and ignored.").short('q').hide(true),
            flag("schema", "Encode JSON with the latest schema of TOPIC-value."),
            option("schema-file", "FILE", "Register this .avsc, .proto or .json schema with its references, and encode JSON with it."),
            option("schema-registry", "URL", "Another schema registry than that of the cluster.").short('r'),
            option("separator", "CHARACTER", "With --csv: what separates the columns, such as ; or tab. (default: the one in the first row)").requires("csv"),
            flag("tee", "Print the values too.").short('T'),
            option("topic", "TOPIC", "The topic.").short('t'),
            option("zone", "OFFSET", "The zone of times without one in cells and keys: UTC, or an offset such as +01:00."),
            operand("TOPIC").required(false).required_unless_present("topic"),
            operands("FILE").required(false),
        ])
}

/// With these options, the input is text, and a file has a record in each line.
const OF_TEXT: [&str; 4] = ["csv", "encoding", "json", "key-field"];

fn run(request: &Request) -> Outcome {
    let (mut parsed, mut files) = (request.parsed.clone(), request.words.clone());
    if !parsed.has("topic") && !files.is_empty() {
        parsed.set_default("topic", &files.remove(0));
    }
    let parsed = &parsed;
    let has_lines = OF_TEXT.iter().chain(&["lines"]).any(|it| parsed.has(it));
    if has_lines && files.len() > 1 || parsed.has("lines") && files.is_empty() {
        return Err(Failure::usage(
            "-l takes one file, and so do -J, --csv, --encoding and --key-field",
        ));
    }
    let mut job = Job::new(parsed)?;
    let mut properties = gather(parsed, &["command-config"], &[])?;
    if let Some(codec) = parsed.value("compression")? {
        properties.set("compression.type", codec);
    }
    // The client's defaults suit an application. Nobody waits for a single line of a file.
    let input = files.first().map_or("/dev/stdin", String::as_str);
    if std::path::Path::new(input).is_file() {
        for (name, value) in [("batch.size", "262144"), ("linger.ms", "100")] {
            if properties.get(name).is_none() {
                properties.set(name, value);
            }
        }
    }
    let named =
        properties.remove("partitioner").map(|name| NamedPartitioner::parse(&name)).transpose()?;
    let follows_keys = job.places_keys()
        && named.is_none()
        && ["partitioner.class", "partitioner.ignore.keys"]
            .iter()
            .all(|it| properties.get(it).is_none());
    // The first records may wait behind the last fetch of the sample.
    properties.set("fetch.max.wait.ms", "20");
    let client = client(parsed, properties, "produce")?;
    block_on(async {
        job.encode_with(Encoder::open(parsed, &client).await?);
        if parsed.has("json") && !parsed.has("keep-retention") {
            job.expiry =
                Some(Expiry::of(&client.admin(), &job.template.topic, Retention::default()).await?);
        }
        if follows_keys {
            job.keys = KeySample::read(&client.admin(), client.consumer()?, &job.template.topic)
                .await?
                .into();
        }
        let outbox = match named {
            Some(named) => Outbox::of(client.producer_with(Box::new(named))?),
            None => Outbox::new(&client)?,
        };
        let sending = async {
            match &files[..] {
                [file] if has_lines => job.send_lines(&outbox, Some(file)).await,
                [] => job.send_lines(&outbox, None).await,
                files => job.send_files(&outbox, files).await,
            }
        };
        let mut signals = Signals::new()
            .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
        // After Ctrl-C, what was read is still delivered, until a second one.
        let outcome = tokio::select! {
            outcome = sending => outcome,
            signal = signals.next() => Err(Failure::Code(SIGNAL_CODE + signal)),
        };
        let outcome = tokio::select! {
            flushed = outbox.flush() => flushed.and(outcome),
            signal = signals.next() => Err(Failure::Code(SIGNAL_CODE + signal)),
        };
        job.progress.finish_and_clear();
        outcome.inspect_err(|_| {
            let refused = outbox
                .failed_line()
                .map(|line| format!(" That of line {line} was the first to fail."));
            complain!(
                "{} of the records were stored.{}",
                outbox.stored(),
                refused.unwrap_or_default()
            );
        })
    })
}
