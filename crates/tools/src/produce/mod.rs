//! `produce`: sends records from the standard input or from files, with kcat's options.

mod csv;
mod input;
mod job;
mod json;

use kalda_moves::placement::KeySample;

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::console_consumer::{SIGNAL_CODE, Signals};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, BROKERS, Grammar, PROFILE, Parsed, SETTINGS, Shorts, Show};
use crate::outbox::Outbox;
use crate::output::complain;
use crate::partitioner::NamedPartitioner;
use crate::with_schema::Encoder;
use job::Job;

const GRAMMAR: Grammar = Grammar {
    about: "usage: kalda produce TOPIC [-K:] [FILE ...]\nSends the lines of the standard input, or each file as one record. The options are those of kcat, and have long names too.\n\nExample: echo hello | kalda produce orders\n",
    options: &[
        BROKERS,
        SETTINGS,
        PROFILE,
        ("compression", Arg::Text("codec"), "-z: gzip, snappy, lz4 or zstd.", Show::Yes),
        ("count", Arg::Long("count"), "-c: End after this many records.", Show::Yes),
        (
            "csv",
            Arg::None,
            "Send each row as a JSON object. The first row names the columns.",
            Show::Yes,
        ),
        ("delimiter", Arg::Text("text"), "-D: What ends a record. (default: \\n)", Show::Yes),
        (
            "encoding",
            Arg::Text("name"),
            "Convert lines from this encoding, such as windows-1252, and remove carriage returns.",
            Show::Yes,
        ),
        ("header", Arg::Text("name=value"), "-H: A header; may be repeated.", Show::Yes),
        (
            "json",
            Arg::None,
            "-J: Each line is a record with key, payload and headers, as consume -J prints it.",
            Show::Yes,
        ),
        (
            "keep-partitions",
            Arg::None,
            "With -J: use the partitions that the lines name.",
            Show::Yes,
        ),
        ("key", Arg::Text("key"), "-k: The key of records without one.", Show::Yes),
        ("key-delimiter", Arg::Text("text"), "-K: What separates key and value.", Show::Yes),
        (
            "key-field",
            Arg::Text("name"),
            "Take the key from this column, or from this field of a JSON value, such as customer.id.",
            Show::Yes,
        ),
        ("key-message", Arg::Text("name"), "Like --message, for the keys.", Show::Yes),
        ("key-schema", Arg::None, "Like --schema, for the keys and TOPIC-key.", Show::Yes),
        ("key-schema-file", Arg::Text("file"), "Like --schema-file, for the keys.", Show::Yes),
        ("lines", Arg::None, "-l: Read records from the file as from the input.", Show::Yes),
        (
            "message",
            Arg::Text("name"),
            "The Protobuf message of the values. (default: the first)",
            Show::Yes,
        ),
        ("null", Arg::None, "-Z: Send empty keys and values as null.", Show::Yes),
        (
            "numbers",
            Arg::Text("name,..."),
            "With --csv: the columns with numbers. The others are text.",
            Show::Yes,
        ),
        ("partition", Arg::Int("partition"), "-p: The partition of all records.", Show::Yes),
        ("property", Arg::Text("key=value"), "-X: A producer setting.", Show::Yes),
        ("producer", Arg::None, "-P: Accepted and ignored.", Show::Old),
        ("quiet", Arg::None, "-q: Accepted and ignored.", Show::Old),
        ("schema", Arg::None, "Encode JSON with the latest schema of TOPIC-value.", Show::Yes),
        (
            "schema-file",
            Arg::Text("file"),
            "Register this .avsc, .proto or .json schema with its imports, and encode JSON with it.",
            Show::Yes,
        ),
        (
            "schema-registry",
            Arg::Text("url"),
            "-r: Another schema registry than that of the cluster.",
            Show::Yes,
        ),
        ("tee", Arg::None, "-T: Print the values too.", Show::Yes),
        ("topic", Arg::Text("topic"), "-t: The topic.", Show::Yes),
    ],
};

const SHORTS: Shorts = &[
    ('b', "bootstrap-server"),
    ('c', "count"),
    ('D', "delimiter"),
    ('F', "command-config"),
    ('h', "help"),
    ('H', "header"),
    ('J', "json"),
    ('k', "key"),
    ('K', "key-delimiter"),
    ('l', "lines"),
    ('p', "partition"),
    ('P', "producer"),
    ('q', "quiet"),
    ('r', "schema-registry"),
    ('t', "topic"),
    ('T', "tee"),
    ('X', "property"),
    ('z', "compression"),
    ('Z', "null"),
];

/// With these options, the input is text, and a file has a record in each line.
const OF_TEXT: [&str; 4] = ["csv", "encoding", "json", "key-field"];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let Some((mut parsed, mut files)) = GRAMMAR.parse_short(SHORTS, call)? else { return Ok(()) };
    if !parsed.has("topic") && !files.is_empty() {
        parsed.set_default("topic", &files.remove(0));
    }
    GRAMMAR.require(&parsed, &["topic"])?;
    check_options(&parsed)?;
    let has_lines = OF_TEXT.iter().chain(&["lines"]).any(|it| parsed.has(it));
    if has_lines && files.len() > 1 || parsed.has("lines") && files.is_empty() {
        return Err(Failure::usage(
            "-l takes one file, and so do -J, --csv, --encoding and --key-field",
        ));
    }
    let mut job = Job::new(&parsed)?;
    let mut properties = gather(&parsed, &["command-config"], &["property"])?;
    if let Some(codec) = parsed.value("compression")? {
        properties.set("compression.type", codec);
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
    let client = client(&parsed, properties, "produce")?;
    block_on(async {
        job.encoder = Encoder::open(&parsed, &client).await?;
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
        job.progress.clear();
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

fn check_options(parsed: &Parsed) -> Outcome {
    GRAMMAR.forbid(parsed, "json", &["csv", "key-delimiter", "null"])?;
    GRAMMAR.forbid(parsed, "csv", &["delimiter", "key-delimiter", "null"])?;
    GRAMMAR.forbid(parsed, "key-field", &["key", "key-delimiter", "keep-partitions"])?;
    GRAMMAR.forbid(parsed, "partition", &["keep-partitions"])?;
    for (option, needed) in [("keep-partitions", "json"), ("numbers", "csv")] {
        if parsed.has(option) && !parsed.has(needed) {
            return Err(Failure::usage(format!("--{option} needs --{needed}")));
        }
    }
    Ok(())
}
