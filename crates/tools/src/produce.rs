//! `produce`: sends records from the standard input or from files, with kcat's options.

use std::io::Write as _;

use bytes::Bytes;
use kalda_client::{Record, RecordMetadata};
use kalda_moves::placement::{KeyPlacement, KeySample};

use crate::call::Call;
use crate::connect::{block_on, client, gather};
use crate::console_consumer::{SIGNAL_CODE, Signals};
use crate::consume::unescape;
use crate::failure::{Failure, Outcome};
use crate::input::{Input, unreadable};
use crate::options::{Arg, BROKERS, Grammar, PROFILE, Parsed, SETTINGS, Shorts, Show};
use crate::outbox::Outbox;
use crate::output::stdout;
use crate::partitioner::NamedPartitioner;
use crate::with_schema::Encoder;

const GRAMMAR: Grammar = Grammar {
    about: "usage: kalda produce TOPIC [-K:] [FILE ...]\nSends the lines of the standard input, or each file as one record. The options are those of kcat, and have long names too.\n\nExample: echo hello | kalda produce orders\n",
    options: &[
        BROKERS,
        SETTINGS,
        PROFILE,
        ("compression", Arg::Text("codec"), "-z: gzip, snappy, lz4 or zstd.", Show::Yes),
        ("count", Arg::Long("count"), "-c: End after this many records.", Show::Yes),
        ("delimiter", Arg::Text("text"), "-D: What ends a record. (default: \\n)", Show::Yes),
        ("header", Arg::Text("name=value"), "-H: A header; may be repeated.", Show::Yes),
        ("key", Arg::Text("key"), "-k: The key of records without one.", Show::Yes),
        ("key-delimiter", Arg::Text("text"), "-K: What separates key and value.", Show::Yes),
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

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let Some((mut parsed, mut files)) = GRAMMAR.parse_short(SHORTS, call)? else { return Ok(()) };
    if !parsed.has("topic") && !files.is_empty() {
        parsed.set_default("topic", &files.remove(0));
    }
    GRAMMAR.require(&parsed, &["topic"])?;
    if parsed.has("lines") && files.len() != 1 {
        return Err(Failure::usage("-l takes one file"));
    }
    let mut job = Job::new(&parsed)?;
    let mut properties = gather(&parsed, &["command-config"], &["property"])?;
    if let Some(codec) = parsed.value("compression")? {
        properties.set("compression.type", codec);
    }
    let named =
        properties.remove("partitioner").map(|name| NamedPartitioner::parse(&name)).transpose()?;
    let follows_keys = (job.key_delimiter.is_some() || job.template.key.is_some())
        && job.template.partition.is_none()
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
                [file] if parsed.has("lines") => job.send_lines(&outbox, Some(file)).await,
                [] => job.send_lines(&outbox, None).await,
                files => job.send_files(&outbox, files).await,
            }
        };
        let mut signals = Signals::new()
            .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
        // After Ctrl-C, what was read is still delivered.
        let outcome = tokio::select! {
            outcome = sending => outcome,
            signal = signals.next() => Err(Failure::Code(SIGNAL_CODE + signal)),
        };
        outbox.flush().await?;
        outcome
    })
}

/// What becomes of the input.
struct Job {
    /// What all records have in common.
    template: Record,
    delimiter: Vec<u8>,
    key_delimiter: Option<Vec<u8>>,
    sends_nulls: bool,
    prints: bool,
    encoder: Encoder,
    keys: KeyPlacement,
    /// How many more to send, if there is a limit.
    left: Option<u64>,
}

impl Job {
    fn new(parsed: &Parsed) -> Outcome<Self> {
        let mut template = Record::to(parsed.value("topic")?.unwrap_or_default());
        template.partition = parsed.number("partition")?.filter(|partition| *partition >= 0);
        template.key = parsed.value("key")?.map(|key| Bytes::copy_from_slice(key.as_bytes()));
        for header in parsed.values("header") {
            let (name, value) =
                header.split_once('=').map_or((header, None), |(n, v)| (n, Some(v)));
            let value = value.map(|value| Bytes::copy_from_slice(value.as_bytes()));
            template = template.header(name, value);
        }
        let delimiter = unescape(parsed.value("delimiter")?.unwrap_or("\\n"));
        let key_delimiter = parsed.value("key-delimiter")?.map(unescape);
        if delimiter.is_empty() || key_delimiter.as_ref().is_some_and(Vec::is_empty) {
            return Err(Failure::usage("a delimiter needs at least one character"));
        }
        Ok(Self {
            template,
            delimiter,
            key_delimiter,
            sends_nulls: parsed.has("null"),
            encoder: Encoder::default(),
            keys: KeyPlacement::default(),
            prints: parsed.has("tee"),
            left: parsed.number("count")?.filter(|count| *count > 0),
        })
    }

    async fn send_lines(&mut self, outbox: &Outbox, file: Option<&str>) -> Outcome {
        let mut input = Input::open(file, self.delimiter.clone())?;
        while self.left != Some(0)
            && let Some(line) = input.next().await?
        {
            // As in kcat, an empty line is no record.
            let content = if self.encoder.is_on() { line.trim_ascii() } else { &line };
            if !content.is_empty() {
                self.send(outbox, self.record(&line)).await?;
            }
        }
        Ok(())
    }

    async fn send_files(&mut self, outbox: &Outbox, files: &[String]) -> Outcome {
        for file in files {
            let read = std::fs::read(file).map_err(|error| unreadable(file, &error))?;
            let record = Record { value: Some(read.into()), ..self.template.clone() };
            self.send(outbox, record).await?;
        }
        Ok(())
    }

    async fn send(&mut self, outbox: &Outbox, mut record: Record) -> Outcome {
        if self.prints {
            let mut output = stdout();
            output.write_all(record.value.as_deref().unwrap_or_default())?;
            output.flush()?;
        }
        self.encoder.encode(&mut record)?;
        self.keys.place(&mut record);
        self.left = self.left.map(|left| left - 1);
        outbox.send(record, |_: &RecordMetadata| Ok(())).await
    }

    /// The record of a line.
    fn record(&self, line: &[u8]) -> Record {
        let split = self.key_delimiter.as_ref().and_then(|delimiter| {
            let at = line.windows(delimiter.len()).position(|window| window == delimiter)?;
            Some((&line[..at], &line[at + delimiter.len()..]))
        });
        let (key, value) = split.map_or((None, line), |(key, value)| (Some(key), value));
        let is_sent = |bytes: &&[u8]| !(self.sends_nulls && bytes.is_empty());
        let key = key.filter(is_sent).map(Bytes::copy_from_slice);
        Record {
            key: key.or_else(|| self.template.key.clone()),
            value: Some(value).filter(is_sent).map(Bytes::copy_from_slice),
            ..self.template.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(line: &str, options: &str) -> (Option<Bytes>, Option<Bytes>) {
        let args = format!("-b s -t t {options}").split(' ').map(str::to_owned).collect();
        let call = Call { name: "produce".to_owned(), args };
        let (parsed, _) = GRAMMAR.parse_short(SHORTS, &call).unwrap().unwrap();
        let record = Job::new(&parsed).unwrap().record(line.as_bytes());
        (record.key, record.value)
    }

    #[test]
    fn keys_and_nulls_are_those_of_kcat() {
        let some = |text: &'static str| Some(Bytes::from(text));
        assert_eq!(pair("a:1:2", "-K:"), (some("a"), some("1:2")));
        assert_eq!(pair("plain", "-K:"), (None, some("plain")));
        assert_eq!(pair("b:", "-K:"), (some("b"), some("")));
        assert_eq!(pair("b:", "-K: -Z"), (some("b"), None));
        assert_eq!(pair(":c", "-K: -Z -k fix"), (some("fix"), some("c")));
        assert_eq!(pair("c", "-k fix"), (some("fix"), some("c")));
    }
}
