//! `topic`: copies the records of a topic to another topic, to another cluster, or to a file and back.
//!
//! Keys, headers and timestamps stay as they are, and so do nulls. A new topic gets the partitions and
//! the configs of the source. The copy of a view is an ordinary topic.

mod dead_letters;
mod erase;
mod erase_preview;
mod file;
mod journaled;
mod line;
mod placement;
mod replica;
mod resend;
mod resent;
mod settings;
mod target;

use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::fd::AsFd as _;
use std::path::Path;

use kalda_client::{Client, OffsetSpec, Properties};
use kalda_extensions::state::store::{HALF_RESTORED, RESTORING};
use kalda_moves::placement::KeySample;

use crate::call::Call;
use crate::connect::{block_on, client, client_of, gather};
use crate::failure::{Failure, Outcome};
use crate::offset_range::{OffsetRange, Selection, Start};
use crate::options::{Arg, BROKERS, Chosen, Commands, Grammar, PROFILE, Parsed, SETTINGS, Show};
use crate::output::{complain, stdout};
use crate::progress::Progress;
use crate::whole_file::{Readers, WholeFile};

use file::Export;
use journaled::Part;
use line::{Count, Entry, Shape};
use replica::Replica;
pub(crate) use settings::VIEW_SOURCE;
use target::{Destination, Placement};

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kalda topic {create,list,describe,alter,empty,delete,copy,export,import,erase,resend,shrink} [TOPIC] [OPTIONS]\n\n  create    creates topics\n  list      lists the topics\n  describe  shows the partitions and settings of a topic\n  alter     changes settings, or adds partitions\n  empty     deletes all records of a topic\n  delete    deletes topics\n  copy      writes the records to --to-topic, or to the cluster of --to-server\n  export    writes the records to --file\n  import    writes the records of --file to the topic that the file names, or to --to-topic\n  erase     removes single records everywhere\n  resend    sends records again\n  shrink    gives a topic fewer partitions\n\nExample: kalda topic create orders -p 3\n`kalda topic VERB --help` lists the options of a verb. These are the options of copy, export and import:",
        options: &[
            BROKERS,
            (
                "by-key",
                Arg::None,
                "Copy or import: choose partitions by key, not as in the source.",
                Show::Yes,
            ),
            (
                "keep-partitions",
                Arg::None,
                "Copy or import: keep the partitions of the source, also if the topic has more, or another hash.",
                Show::Yes,
            ),
            SETTINGS,
            PROFILE,
            (
                "file",
                Arg::Text("file"),
                "Export or import: the file. (default: standard output or input)",
                Show::Yes,
            ),
            (
                "keep-offsets",
                Arg::None,
                "Copy or import: records have the same offsets in the new topic.",
                Show::Yes,
            ),
            (
                "log-dir",
                Arg::Text("directory"),
                "Import: the directory of a replica, such as one that a node has set aside, instead of a file.",
                Show::Yes,
            ),
            (
                "quarantined",
                Arg::None,
                "Import: only the records of --log-dir that its segments lack and a quarantined journal has.",
                Show::Yes,
            ),
            (
                "to-config",
                Arg::Text("file"),
                "Copy: a properties file with client settings for the target.",
                Show::Yes,
            ),
            (
                "to-server",
                Arg::Text("HOST:PORT,..."),
                "Copy: the brokers of the target. (default: the same cluster)",
                Show::Yes,
            ),
            (
                "to-topic",
                Arg::Text("topic"),
                "Copy or import: the name of the new topic. (default: the same name)",
                Show::Yes,
            ),
            ("topic", Arg::Text("topic"), "Copy or export: the topic to read.", Show::Yes),
        ],
    },
    names: &["copy", "export", "import"],
    shorts: &[("-b", "--bootstrap-server"), ("-t", "--topic")],
};

/// Fits the largest records that a broker takes.
const REQUEST_BYTES_MAX: &str = "104857600";
const BATCH_BYTES: &str = "262144";

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    // These have options of their own. Their names can also be those of topics.
    let has_other = call.args.iter().any(|arg| TOOL.names.contains(&arg.as_str()));
    let words = &call.args[..if has_other { 1 } else { call.args.len() }];
    match words.iter().map(String::as_str).find(|word| ["erase", "resend", "shrink"].contains(word))
    {
        Some("erase") => return erase::run(call),
        Some("shrink") => return crate::shrink::run(call),
        Some(_) => return resend::run(call),
        None => {}
    }
    let Some(chosen) = TOOL.parse(call)? else { return Ok(()) };
    refuse_unused(call, &chosen)?;
    let parsed = chosen.parsed;
    TOOL.require(&call.name, &parsed, &["bootstrap-server"])?;
    let settings = |config: &str| {
        let mut properties = Properties::default();
        properties.set("isolation.level", "read_committed");
        properties.set("max.request.size", REQUEST_BYTES_MAX);
        properties.set("batch.size", BATCH_BYTES);
        properties.extend(gather(&parsed, &[config], &[])?);
        Ok::<_, Failure>(properties)
    };
    let source = client(&parsed, settings("command-config")?, "topic")?;
    if chosen.command == "import" {
        return block_on(import(&source, &parsed));
    }
    TOOL.require(&call.name, &parsed, &["topic"])?;
    if chosen.command == "export" {
        return block_on(export(&source, &parsed));
    }
    let Some(servers) = parsed.value("to-server")? else {
        if parsed
            .value("to-topic")?
            .is_none_or(|name| parsed.value("topic").is_ok_and(|it| it == Some(name)))
        {
            return Err(TOOL.refuse(&call.name, "a copy needs --to-topic or --to-server"));
        }
        return block_on(async {
            refuse_view_of_same(&source, &parsed).await?;
            copy(&source, &source, &parsed).await
        });
    };
    let mut properties = settings("to-config")?;
    properties.set("bootstrap.servers", servers);
    let target = client_of(properties, "topic")?;
    block_on(async {
        refuse_same(&source, &target, &parsed).await?;
        copy(&source, &target, &parsed).await
    })
}

/// Refuses a source or a target that the command would not use, because its records would come from or
/// go to another place than the user has named.
fn refuse_unused(call: &Call, chosen: &Chosen) -> Outcome {
    let Chosen { command, operand, parsed } = chosen;
    let (unused, hint): (&[&str], _) = match *command {
        "copy" => (
            &["file", "log-dir", "quarantined"],
            "it reads --topic, and writes to --to-topic or --to-server",
        ),
        "export" => (
            &["log-dir", "quarantined", "to-server", "to-topic"],
            "it reads --topic, and writes --file",
        ),
        _ => (&["to-server"], "it reads --file or --log-dir, and writes to --bootstrap-server"),
    };
    let option = unused.iter().find(|name| parsed.has(name)).map(|name| format!("--{name}"));
    match option.or_else(|| operand.clone()) {
        Some(word) => {
            Err(TOOL.refuse(&call.name, &format!("{command} does not take {word}: {hint}")))
        }
        None => Ok(()),
    }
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
    let (mut range, shape) = open(from, parsed).await?;
    let keys = KeySample::read(&from.admin(), from.consumer()?, &shape.topic).await?;
    let mut target = open_target(to, shape, keys, parsed).await?;
    let mut progress = Progress::new(Some(range.total), "records");
    while let Some(records) = range.next().await? {
        progress.add(records.len());
        for record in records {
            target.send(record.into()).await?;
        }
    }
    target.close().await?;
    finish(&progress, "copied");
    Ok(())
}

async fn export(from: &Client, parsed: &Parsed) -> Outcome {
    let (range, mut shape) = open(from, parsed).await?;
    let Some(path) = parsed.value("file")? else {
        // Programs that read a pipe see its end, and expect nothing but records.
        let output = std::io::stdout().as_fd().try_clone_to_owned().map(File::from);
        shape.is_counted = output.and_then(|it| it.metadata()).is_ok_and(|it| it.is_file());
        return write(range, &shape, &mut stdout()).await;
    };
    let failed = |error: std::io::Error| Failure::Message(format!("{path}: {error}"));
    let mut file = WholeFile::begin(Path::new(path), Readers::All).map_err(failed)?;
    write(range, &shape, &mut BufWriter::new(&mut file)).await?;
    file.finish().map_err(failed)
}

async fn write(mut range: OffsetRange, shape: &Shape, output: &mut impl Write) -> Outcome {
    let mut progress = Progress::new(Some(range.total), "records");
    writeln!(output, "{}", shape.to_line())?;
    while let Some(records) = range.next().await? {
        progress.add(records.len());
        for record in records {
            writeln!(output, "{}", Entry::from(record).to_line())?;
        }
    }
    if shape.is_counted {
        writeln!(output, "{}", Count(progress.done).to_line())?;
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
    TOOL.grammar.forbid(parsed, "log-dir", &["file"])?;
    let part = if parsed.has("quarantined") { Part::Quarantined } else { Part::Whole };
    if part == Part::Quarantined {
        TOOL.grammar.require(parsed, &["log-dir"])?;
    }
    let mut source = match parsed.value("log-dir")? {
        Some(dir) => Source::Replica(Replica::open(dir, part)?),
        None => Source::Export(Export::open(parsed.value("file")?)?),
    };
    let (mut shape, records, keys) = match &mut source {
        Source::Export(export) => {
            (export.shape.clone(), export.records, std::mem::take(&mut export.keys))
        }
        Source::Replica(replica) => (replica.shape(), replica.records, KeySample::default()),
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
    let mut target = open_target(to, shape, keys, parsed).await?;
    let mut progress = Progress::new(Some(records), "records");
    while let Some(entry) = source.next()? {
        target.send(entry).await?;
        progress.add(1);
    }
    target.close().await?;
    finish(&progress, "imported");
    Ok(())
}

/// All records that the topic has now, and what a copy of it needs.
async fn open(client: &Client, parsed: &Parsed) -> Outcome<(OffsetRange, Shape)> {
    let topic = parsed.value("topic")?.unwrap_or_default().to_owned();
    let (start, end) = (Start::At(OffsetSpec::Earliest), Some(OffsetSpec::Latest));
    let selection = Selection { topic: topic.clone(), partition: None, start, end };
    let range = OffsetRange::open(client, &selection).await?;
    let admin = client.admin();
    let own = settings::own(&admin, &topic).await?.unwrap_or_default();
    if own.contains_key(RESTORING) {
        return Err(Failure::Message(format!("{topic}: {HALF_RESTORED}")));
    }
    let configs = settings::of_copy(&admin, &topic, own).await?;
    let shape = Shape { topic, partitions: range.partition_count, configs, is_counted: true };
    Ok((range, shape))
}

async fn open_target(
    client: &Client,
    mut shape: Shape,
    keys: KeySample,
    parsed: &Parsed,
) -> Outcome<Destination> {
    TOOL.grammar.forbid(parsed, "keep-offsets", &["by-key"])?;
    TOOL.grammar.forbid(parsed, "keep-partitions", &["by-key"])?;
    let placement = match (parsed.has("keep-offsets"), parsed.has("by-key")) {
        (true, _) => Placement::Offset,
        (_, true) => Placement::Key,
        // A log directory does not show how many partitions its topic had.
        _ if parsed.has("keep-partitions") || parsed.has("log-dir") => Placement::Partition,
        _ => Placement::Usual,
    };
    if let Some(name) = parsed.value("to-topic")? {
        shape.topic = name.to_owned();
    }
    Destination::open(client, shape, placement, keys).await
}

fn finish(progress: &Progress, what: &str) {
    progress.clear();
    complain!("{} records {what}", progress.done);
}
