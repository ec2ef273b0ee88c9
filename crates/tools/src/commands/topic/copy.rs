//! Copies the records of a topic to another topic, to another cluster, or to a file and back.
//!
//! Keys, headers and timestamps stay as they are, and so do nulls. A new topic gets the partitions and
//! the configs of the source. The copy of a view is an ordinary topic.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::fd::AsFd as _;
use std::path::Path;

use clap::Arg;
use kalda_client::{Client, Properties};
use kalda_extensions::state::store::{HALF_RESTORED, RESTORING};
use kalda_inspect::reader::{Reader, Selection};
use kalda_inspect::schema_ids::Origin;
use kalda_operations::denials::{self, Denials, Names};
use kalda_operations::placement::KeySample;

use crate::commands::args::{flag, operand, option};
use crate::commands::restore::keep_retention;
use crate::commands::{Command, Request};
use crate::connect::{block_on, client, client_of, gather};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::output::{complain, stdout};
use crate::whole_file::{Readers, WholeFile};
use crate::{progress, reading};

use super::file::Export;
use super::journaled::Part;
use super::line::{Abort, Count, Entry, Shape};
use super::replica::Replica;
use super::target::{self, Destination, Placement};
use super::{expiry, settings};

pub(super) fn copy_command() -> Command {
    Command::of_cluster("copy", "Copies the records to another topic or cluster.", run_copy)
        .example("topic copy orders --to-topic orders-test")
        .args(target_options())
        .args([
            option(
                "to-server",
                "HOST:PORT,...",
                "The brokers of the target. (default: the same cluster)",
            ),
            option("to-config", "FILE", "A properties file with client settings for the target."),
            operand("topic"),
        ])
}

pub(super) fn export_command() -> Command {
    let run = |it: &Request| block_on(export(&connect(&it.parsed)?, &it.parsed));
    Command::of_cluster("export", "Writes the records and settings to a file.", run)
        .example("topic export orders --file orders.jsonl")
        .args([
            operand("topic"),
            option("file", "FILE", "The file. (default: the standard output)"),
        ])
}

pub(super) fn import_command() -> Command {
    let run = |it: &Request| block_on(import(&connect(&it.parsed)?, &it.parsed));
    Command::of_cluster(
        "import",
        "Writes the records of an export to the topic that it names.",
        run,
    )
    .example("topic import --file orders.jsonl")
    .args([
        option("file", "FILE", "The file. (default: the standard input)"),
        option(
            "log-dir",
            "DIRECTORY",
            "The directory of a replica, such as one that a node has set aside, instead of a file.",
        )
        .conflicts_with("file"),
        flag(
            "quarantined",
            "Only the records of --log-dir that its segments lack and a quarantined journal has.",
        )
        .conflicts_with("file")
        .requires("log-dir"),
        option("topic", "TOPIC", "The topic that the file must name.").short('t'),
    ])
    .args(target_options())
}

fn target_options() -> [Arg; 6] {
    [
        keep_retention(),
        option("to-topic", "TOPIC", "The name of the new topic. (default: the same name)"),
        flag("by-key", "Choose partitions by key, not as in the source.")
            .conflicts_with_all(["keep-offsets", "keep-partitions"]),
        flag(
            "keep-partitions",
            "Keep the partitions of the source, also if the topic has more, or another hash.",
        ),
        flag("keep-offsets", "Records have the same offsets in the new topic."),
        flag(
            "trust-schema-ids",
            "Write schema ids also if the target lacks their schemas, or has others.",
        ),
    ]
}

/// Fits the largest records that a broker takes.
pub(super) const REQUEST_BYTES_MAX: &str = "104857600";
const BATCH_BYTES: &str = "262144";

/// The client settings, with those in the file of an option.
fn client_settings(parsed: &Parsed, option: &str) -> Outcome<Properties> {
    let mut properties = Properties::default();
    properties.set("isolation.level", "read_committed");
    properties.set("max.request.size", REQUEST_BYTES_MAX);
    properties.set("batch.size", BATCH_BYTES);
    // Other requests wait behind the last fetch of a connection, which finds nothing.
    properties.set("fetch.max.wait.ms", "20");
    properties.extend(gather(parsed, &[option], &[])?);
    Ok(properties)
}

fn connect(parsed: &Parsed) -> Outcome<Client> {
    client(parsed, client_settings(parsed, "command-config")?, "topic")
}

fn run_copy(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let source = connect(parsed)?;
    let Some(servers) = parsed.value("to-server")? else {
        if parsed
            .value("to-topic")?
            .is_none_or(|name| parsed.value("topic").is_ok_and(|it| it == Some(name)))
        {
            return Err(Failure::usage("a copy needs --to-topic or --to-server"));
        }
        return block_on(async {
            refuse_view_of_same(&source, parsed).await?;
            copy(&source, &source, parsed).await
        });
    };
    let mut properties = client_settings(parsed, "to-config")?;
    properties.set("bootstrap.servers", servers);
    let target = client_of(properties, "topic")?;
    block_on(async {
        refuse_same(&source, &target, parsed).await?;
        copy(&source, &target, parsed).await
    })
}

/// Refuses to copy a topic to itself, which would double its records.
async fn refuse_same(from: &Client, to: &Client, parsed: &Parsed) -> Outcome {
    let topic = parsed.value("topic")?;
    let cluster = from.admin().describe_cluster().await?.cluster_id;
    if to.admin().describe_cluster().await?.cluster_id != cluster {
        return Ok(());
    }
    if parsed.value("to-topic")?.is_some_and(|name| Some(name) != topic) {
        return refuse_view_of_same(from, parsed).await;
    }
    let cluster = cluster.unwrap_or_default();
    Err(Failure::Message(format!(
        "--to-server is the same cluster, {cluster}: choose another name for the copy of {} with --to-topic",
        topic.unwrap_or_default()
    )))
}

/// Refuses a copy between two names of the same records, which would double them.
async fn refuse_view_of_same(client: &Client, parsed: &Parsed) -> Outcome {
    let admin = client.admin();
    let topic = parsed.value("topic")?.unwrap_or_default();
    let target = parsed.value("to-topic")?.unwrap_or(topic);
    let store = async |name: &str| {
        Ok::<_, Failure>(settings::source_of(&admin, name).await?.unwrap_or(name.to_owned()))
    };
    let source = store(topic).await?;
    if source != store(target).await? {
        return Ok(());
    }
    Err(Failure::Message(format!(
        "{topic} and {target} both show the records of {source}, which a copy would double: choose a new name with --to-topic"
    )))
}

async fn copy(from: &Client, to: &Client, parsed: &Parsed) -> Outcome {
    let (mut reader, shape) = open(from, parsed).await?;
    let keys = KeySample::read(&from.admin(), from.consumer()?, &shape.topic).await?;
    let retention = expiry::Retention::of(&from.admin(), &shape.topic).await?;
    let mut target = open_target(Some(from), to, shape, keys, parsed).await?;
    if !parsed.has("keep-retention") {
        target.watch_retention(retention, None).await?;
    }
    let progress = progress::bar("records");
    progress.set_length(reader.offsets_left());
    while let Some(records) = reader.next_of_all().await? {
        progress.inc(records.len() as u64);
        for record in records {
            target.send(record.into()).await?;
        }
    }
    target.close().await?;
    finish(&progress, "copied");
    Ok(())
}

async fn export(from: &Client, parsed: &Parsed) -> Outcome {
    let (reader, mut shape) = open(from, parsed).await?;
    let Some(path) = parsed.value("file")? else {
        // Programs that read a pipe see its end, and expect nothing but records.
        let output = std::io::stdout().as_fd().try_clone_to_owned().map(File::from);
        shape.is_counted = output.and_then(|it| it.metadata()).is_ok_and(|it| it.is_file());
        return write(reader, &shape, &mut stdout()).await;
    };
    let failed = |error: std::io::Error| Failure::Message(format!("{path}: {error}"));
    let mut file = WholeFile::begin(Path::new(path), Readers::All).map_err(failed)?;
    write(reader, &shape, &mut BufWriter::new(&mut file)).await?;
    file.finish().map_err(failed)
}

async fn write(mut reader: Reader, shape: &Shape, output: &mut impl Write) -> Outcome {
    let progress = progress::bar("records");
    progress.set_length(reader.offsets_left());
    writeln!(output, "{}", shape.to_line())?;
    let mut lines = Vec::new();
    loop {
        let records = match reader.next_of_all().await {
            Ok(Some(records)) => records,
            Ok(None) => break,
            Err(error) => {
                // The program behind a pipe does not see the exit code.
                writeln!(output, "{}", Abort(error.to_string()).to_line())?;
                output.flush()?;
                return Err(error.into());
            }
        };
        progress.inc(records.len() as u64);
        lines.clear();
        for record in records {
            Entry::from(record).write(&mut lines)?;
            lines.push(b'\n');
        }
        output.write_all(&lines)?;
    }
    if shape.is_counted {
        writeln!(output, "{}", Count(progress.position()).to_line())?;
    }
    output.flush()?;
    finish(&progress, "exported");
    Ok(())
}

/// What an import reads.
enum Source {
    Export(Export),
    Replica(Replica),
}

impl Source {
    fn next(&mut self) -> Outcome<Option<Entry>> {
        match self {
            Self::Export(export) => export.next(),
            Self::Replica(replica) => replica.next(),
        }
    }
}

async fn import(to: &Client, parsed: &Parsed) -> Outcome {
    let part = if parsed.has("quarantined") { Part::Quarantined } else { Part::Whole };
    let mut source = match parsed.value("log-dir")? {
        Some(dir) => Source::Replica(Replica::open(dir, part)?),
        None => Source::Export(Export::open(parsed.value("file")?)?),
    };
    let (mut shape, records, oldest_ms, keys) = match &mut source {
        Source::Export(export) => (
            export.shape.clone(),
            export.records,
            export.oldest_ms,
            std::mem::take(&mut export.keys),
        ),
        Source::Replica(replica) => {
            (replica.shape(), replica.records, replica.oldest_ms, KeySample::default())
        }
    };
    // A user who names another topic does not want the records in the one that they came from.
    if let Some(name) = parsed.value("topic")?
        && name != shape.topic
        && !parsed.has("to-topic")
    {
        return Err(Failure::Message(format!(
            "These are records of the topic {}. To write them to {name}, use --to-topic {name}. Nothing was imported",
            shape.topic
        )));
    }
    let (admin, name) = (to.admin(), parsed.value("to-topic")?.unwrap_or(&shape.topic));
    if let Some(store) = settings::source_of(&admin, name).await?
        && ([name, &store].contains(&&*shape.topic)
            || settings::source_of(&admin, &shape.topic).await?.as_ref() == Some(&store))
    {
        return Err(Failure::Message(format!(
            "{name} is a view of {store}, which these records came from: choose a new name with --to-topic, or write them there again with --to-topic {store}. Nothing was imported"
        )));
    }
    // Earlier releases exported the settings of a view as they were.
    shape.configs = settings::of_copy(&admin, &shape.topic, shape.configs).await?;
    let mut target = open_target(None, to, shape, keys, parsed).await?;
    if !parsed.has("keep-retention") {
        target.watch_retention(expiry::Retention::default(), oldest_ms).await?;
    }
    let progress = progress::bar("records");
    progress.set_length(records);
    while let Some(entry) = source.next()? {
        target.send(entry).await?;
        progress.inc(1);
    }
    target.close().await?;
    finish(&progress, "imported");
    Ok(())
}

/// All records that the topic has now, and what a copy of it needs.
async fn open(client: &Client, parsed: &Parsed) -> Outcome<(Reader, Shape)> {
    let topic = parsed.value("topic")?.unwrap_or_default().to_owned();
    let reader = reading::open(client, Selection::of(&topic)).await?;
    let admin = client.admin();
    let own = settings::own(&admin, &topic).await?.unwrap_or_default();
    if own.contains_key(RESTORING) {
        return Err(Failure::Message(format!("{topic}: {HALF_RESTORED}")));
    }
    let configs = settings::of_copy(&admin, &topic, own).await?;
    let (partitions, origin) = (reader.partition_count(), Origin::of(client, &topic).await);
    Ok((reader, Shape { topic, partitions, configs, is_counted: true, origin }))
}

async fn open_target(
    from: Option<&Client>,
    client: &Client,
    mut shape: Shape,
    keys: KeySample,
    parsed: &Parsed,
) -> Outcome<Destination> {
    let placement = match (parsed.has("keep-offsets"), parsed.has("by-key")) {
        (true, _) => Placement::Offset,
        (_, true) => Placement::Key,
        // A log directory does not show how many partitions its topic had.
        _ if parsed.has("keep-partitions") || parsed.has("log-dir") => Placement::Partition,
        _ => Placement::Usual,
    };
    let guard = target::guard(from, client, &shape, parsed).await?;
    let (admin, copy) =
        (client.admin(), parsed.value("to-topic")?.unwrap_or(&shape.topic).to_owned());
    // A file has no ACLs, but its topic may still have some in this cluster.
    let acls = {
        let (source, is_same_cluster) =
            (from.unwrap_or(client).admin(), from.is_none() || !parsed.has("to-server"));
        denials::of_source(&source, &shape.topic, is_same_cluster.then_some(&*copy)).await?
    };
    let names = Names { original: &shape.topic, copy: &copy };
    let denials = Denials::plan(&admin, &acls, &[names]).await?;
    denials.create(&admin).await?.into_iter().for_each(|note| complain!("{note}"));
    shape.topic = copy;
    Destination::open(client, shape, placement, keys, guard).await
}

fn finish(progress: &indicatif::ProgressBar, what: &str) {
    let count = progress.position();
    progress.finish_and_clear();
    complain!("{count} records {what}");
}
