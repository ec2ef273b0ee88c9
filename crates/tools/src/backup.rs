//! `backup`, which Kafka does not have: saves a cluster in an object store, now or on a schedule,
//! and lists and checks its backups.

use std::path::Path;
use std::time::Duration;

use kalda_bucket::SystemBuckets;
use kalda_client::Admin;
use kalda_client::admin::{AlterOp, ConfigChange, ConfigResource, ResourceType};
use kalda_model::WallMs;
use kalda_moves::locations::{Granting, ensure_allowed};
use kalda_moves::query::{self, Facts, Query};
use kalda_moves::{Keep, Repository, SaveOptions, Summary, duration_ms};
use serde_json::{Value, json};

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{
    Arg, BOOTSTRAP_SERVER, COMMAND_CONFIG, CommandLine, Format, Grammar, Opt, Parsed, Show,
};
use crate::output::{complain, print_line};
use crate::table::render;

pub(crate) const FROM: Opt = ("from", Arg::Text("URL"), "The place of the backups.", Show::Yes);
pub(crate) const KEY_FILE: Opt = (
    "key-file",
    Arg::Text("file"),
    "A file with the key that encrypts the backups: at least 32 random characters.",
    Show::Yes,
);
pub(crate) const STORE_CONFIG: Opt = (
    "store-config",
    Arg::Text("file"),
    "A properties file with the options and credentials of the object store.",
    Show::Yes,
);

const GRAMMAR: Grammar = Grammar {
    about: "usage: kalda backup [list|verify|status] OPTIONS\n\nSaves records, topics, settings, group offsets, ACLs, users and quotas at --to. It copies only new records.\n\n  list    shows the backups at --from\n  verify  reads the backups at --from back and checks them\n  status  shows the schedule of the brokers, and its last result",
    options: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        (
            "to",
            Arg::Text("URL"),
            "file:///directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix.",
            Show::Yes,
        ),
        FROM,
        KEY_FILE,
        STORE_CONFIG,
        (
            "keep",
            Arg::Text("count or time"),
            "Afterwards, remove all but this many backups (7), or those that are older (30d).",
            Show::Yes,
        ),
        (
            "schedule",
            Arg::Text("interval or off"),
            "Let the brokers make a backup in this interval (15m, 6h, 1d). Each of them needs the files and the directory.",
            Show::Yes,
        ),
        (
            "full",
            Arg::None,
            "Copy all records again, and use no object of earlier backups.",
            Show::Yes,
        ),
        ("backup", Arg::Long("number"), "verify: check only this backup.", Show::Yes),
        Format::OPTION,
        Format::JSON,
    ],
};

const COMMANDS: &[&str] = &["list", "verify", "status"];
/// How long the tool waits for the brokers to begin a new schedule.
const SCHEDULE_WAIT: Duration = Duration::from_secs(5);

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let mut call = call.clone();
    let command = take_command(&GRAMMAR, COMMANDS, &mut call.args)?;
    let CommandLine::Run(parsed) = GRAMMAR.parse(&call)? else { return Ok(()) };
    let format = Format::of(&parsed)?;
    let (needed, unused): (&[&str], &[&str]) = match (command.as_deref(), parsed.value("schedule")?)
    {
        (Some("status"), _) => {
            (&["bootstrap-server"], &["to", "from", "keep", "schedule", "full", "backup"])
        }
        (Some(_), _) => (&["from"], &["to", "keep", "schedule", "full"]),
        (None, Some("off")) => (&["bootstrap-server"], &["from", "full", "backup"]),
        (None, Some(_)) => (&["bootstrap-server", "to"], &["from", "full", "backup"]),
        (None, None) => (&["bootstrap-server", "to"], &["from", "backup"]),
    };
    GRAMMAR.require(&parsed, needed)?;
    if let Some(option) = unused.iter().find(|option| parsed.has(option)) {
        return Err(Failure::usage(format!("--{option} has no meaning in this command.")));
    }
    let admin = || admin_client(&parsed, "kalda-backup").map(|client| client.admin());
    block_on(async {
        match (command.as_deref(), parsed.value("schedule")?) {
            (Some("list"), _) => list(&open(&parsed, "from")?, format).await,
            (Some("verify"), _) => verify(&open(&parsed, "from")?, &parsed, format).await,
            (Some(_), _) => status(&admin()?, format).await,
            (None, Some(interval)) => schedule(&admin()?, &parsed, interval, format).await,
            (None, None) => save(&admin()?, &parsed, format).await,
        }
    })
}

/// Removes the word that is neither an option nor its value. A misspelt command must not make a backup.
pub(crate) fn take_command(
    grammar: &Grammar,
    commands: &[&str],
    args: &mut Vec<String>,
) -> Outcome<Option<String>> {
    let takes_value = |arg: &str| {
        let name = arg.trim_start_matches('-');
        let is_it = |(option, takes, ..): &Opt| option.starts_with(name) && *takes != Arg::None;
        arg.starts_with('-') && grammar.options.iter().any(is_it)
    };
    let is_word =
        |at: &usize| !args[*at].starts_with('-') && (*at == 0 || !takes_value(&args[at - 1]));
    match (0..args.len()).find(is_word).map(|at| args.remove(at)) {
        Some(word) if !commands.contains(&word.as_str()) => {
            let (others, last) = commands.split_at(commands.len() - 1);
            let (others, last) = (others.join(", "), last[0]);
            Err(Failure::usage(format!("{word} is not a command. There are {others} and {last}.")))
        }
        command => Ok(command),
    }
}

/// The backups at the URL of an option.
pub(crate) fn open(parsed: &Parsed, option: &str) -> Outcome<Repository> {
    let url = parsed.value(option)?.unwrap_or_default();
    let location = Repository::locate(url, parsed.value("store-config")?.map(Path::new))?;
    if let Some(directory) = location.directory().filter(|directory| !directory.is_dir()) {
        let name = directory.display();
        if option != "to" {
            return Err(Failure::Message(format!("There is no directory {name}.")));
        }
        create_directory(directory)
            .map_err(|error| Failure::Message(format!("{name} cannot be created: {error}")))?;
    }
    Ok(Repository::open(&SystemBuckets, &location, parsed.value("key-file")?.map(Path::new))?)
}

/// Only its owner can read it, because a backup has all records and the keys of users.
fn create_directory(directory: &Path) -> std::io::Result<()> {
    std::os::unix::fs::DirBuilderExt::mode(&mut std::fs::DirBuilder::new(), 0o700)
        .create(directory)?;
    std::fs::File::open(directory.join(".."))?.sync_all()
}

async fn save(admin: &Admin, parsed: &Parsed, format: Format) -> Outcome {
    let (keep, repository) = (keep(parsed)?, open(parsed, "to")?);
    let options = SaveOptions { is_full: parsed.has("full"), ..SaveOptions::default() };
    let saved = kalda_moves::save(admin, &repository, options, &|note| complain!("{note}")).await?;
    let (number, topics) = (saved.number, counted(saved.topics as u64, "topic"));
    let (time, size, new) = (time(saved.time_ms), mega(saved.bytes), mega(saved.new_bytes));
    let text =
        format!("Saved backup {number} of {time}: {topics}, {size} MB, {new} MB of them new.");
    print(format, &text, &data(&saved))?;
    let removed = repository.prune(keep).await?;
    if removed > 0 && format == Format::Text {
        print_line(&format!("Removed {removed} of the old backups."))?;
    }
    Ok(())
}

async fn list(repository: &Repository, format: Format) -> Outcome {
    let backups = repository.list().await?;
    let row = |it: &Summary| {
        vec![
            it.number.to_string(),
            time(it.time_ms),
            it.topics.to_string(),
            mega(it.bytes),
            mega(it.new_bytes),
        ]
    };
    let table = render(
        &["BACKUP", "TIME", "TOPICS", "MB", "NEW-MB"],
        &backups.iter().map(row).collect::<Vec<_>>(),
    );
    print(format, table.trim_end(), &backups.iter().map(data).collect())
}

async fn verify(repository: &Repository, parsed: &Parsed, format: Format) -> Outcome {
    let it = kalda_moves::verify(repository, parsed.number("backup")?).await?;
    let text = match it.problems.is_empty() {
        true => format!(
            "Intact: {} with {} in {} MB.",
            counted(it.backups as u64, "backup"),
            counted(it.records, "record"),
            mega(it.bytes)
        ),
        false => format!(
            "{}\n`kalda backup --full` makes a backup without these objects.",
            it.problems.join("\n")
        ),
    };
    let data = json!({"backups": it.backups, "records": it.records, "bytes": it.bytes, "problems": it.problems});
    print(format, &text, &data)?;
    if it.problems.is_empty() { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) }
}

async fn schedule(admin: &Admin, parsed: &Parsed, interval: &str, format: Format) -> Outcome {
    let is_on = interval != "off";
    let interval_ms = duration_ms(interval);
    if is_on {
        interval_ms.ok_or_else(|| {
            Failure::usage("--schedule takes an interval such as 15m, 6h or 1d, or off.")
        })?;
        Repository::locate(parsed.value("to")?.unwrap_or_default(), None)?;
        keep(parsed)?;
        if facts(admin).await?.is_empty() {
            return Err(Failure::Message(
                "No broker can make backups: they run Apache Kafka or an earlier release."
                    .to_owned(),
            ));
        }
    }
    let text = |option| Ok::<_, Failure>(parsed.value(option)?.map(str::to_owned));
    let path = |option| {
        Ok::<_, Failure>(
            text(option)?.map(std::path::absolute).transpose()?.map(|it| it.display().to_string()),
        )
    };
    let settings = [
        ("backup.url", text("to")?),
        ("backup.interval.ms", interval_ms.map(|ms| ms.to_string())),
        ("backup.keep", text("keep")?),
        ("backup.key.file", path("key-file")?),
        ("backup.store.config.file", path("store-config")?),
    ];
    if is_on {
        ensure_allowed(admin, &settings, Granting::Write, &|note| complain!("{note}")).await?;
    }
    let changes = settings.map(|(name, value)| {
        let value = value.filter(|_| is_on);
        ConfigChange {
            name: name.to_owned(),
            op: if value.is_some() { AlterOp::Set } else { AlterOp::Delete },
            value,
        }
    });
    admin
        .alter_configs(
            &ConfigResource { kind: ResourceType::Broker, name: String::new() },
            &changes,
        )
        .await?;
    // A missing file or right shows at once. A large backup goes on after the tool has ended.
    let first_result = async {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if !is_on
                || facts(admin).await?.iter().any(|(_, it)| {
                    it.schedule.error.is_some()
                        || it.schedule.newest.is_some() && !it.schedule.is_running
                })
            {
                return Ok::<_, Failure>(());
            }
        }
    };
    tokio::time::timeout(SCHEDULE_WAIT, first_result).await.unwrap_or(Ok(()))?;
    status(admin, format).await
}

async fn status(admin: &Admin, format: Format) -> Outcome {
    let facts = facts(admin).await?;
    let name = facts.first().map(|(id, _)| id.to_string()).unwrap_or_default();
    let entries =
        admin.describe_configs(&ConfigResource { kind: ResourceType::Broker, name }).await?;
    let setting =
        |name: &str| entries.iter().find(|it| it.name == name).and_then(|it| it.value.clone());
    let (url, keep) = (setting("backup.url").filter(|url| !url.is_empty()), setting("backup.keep"));
    let interval_ms = setting("backup.interval.ms").and_then(|ms| ms.parse::<i64>().ok());
    let newest =
        facts.iter().filter_map(|(_, it)| it.schedule.newest.as_ref()).max_by_key(|it| it.number);
    let running: Vec<_> =
        facts.iter().filter(|(_, it)| it.schedule.is_running).map(|(id, _)| *id).collect();
    let errors = facts
        .iter()
        .filter_map(|(id, it)| Some(format!("broker {id}: {}", it.schedule.error.as_ref()?)));
    let errors: Vec<_> = errors.collect();
    let mut lines = vec![match &url {
        Some(url) => format!(
            "The brokers make a backup at {url} every {} s.",
            interval_ms.unwrap_or(0) / 1000
        ),
        None => "No backups are scheduled.".to_owned(),
    }];
    lines.extend(keep.iter().map(|keep| format!("They keep: {keep}.")));
    lines.extend(
        newest.map(|it| format!("The newest is backup {} of {}.", it.number, time(it.time_ms))),
    );
    lines.extend(running.iter().map(|id| format!("Broker {id} is making one.")));
    lines.extend(errors.iter().map(|error| format!("The last attempt failed at {error}")));
    let data = json!({"url": url, "intervalMs": interval_ms, "keep": keep, "newest": newest.map(data), "running": running, "errors": errors});
    print(format, &lines.join("\n"), &data)?;
    if errors.is_empty() { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) }
}

/// The facts of the brokers that can make backups, by id.
async fn facts(admin: &Admin) -> Outcome<Vec<(i32, Facts)>> {
    let mut all = Vec::new();
    for node in admin.nodes().await? {
        all.extend(query::ask(admin, node.id, Query::Facts).await?.map(|facts| (node.id.0, facts)));
    }
    all.sort_by_key(|(id, _)| *id);
    Ok(all)
}

fn keep(parsed: &Parsed) -> Outcome<Option<Keep>> {
    parsed
        .value("keep")?
        .map(str::parse)
        .transpose()
        .map_err(|error| Failure::usage(format!("--keep: {error}.")))
}

pub(crate) fn print(format: Format, text: &str, data: &Value) -> Outcome {
    match format {
        Format::Text => Ok(print_line(text)?),
        Format::Data(encoding) => encoding.print(data),
    }
}

fn data(it: &Summary) -> Value {
    json!({"backup": it.number, "time": time(it.time_ms), "timeMs": it.time_ms, "topics": it.topics, "bytes": it.bytes, "newBytes": it.new_bytes})
}

/// A time in the form that `restore --at` takes.
pub(crate) fn time(ms: i64) -> String {
    WallMs(ms).as_rfc3339()
}

pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn mega(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / 1e6)
}

impl From<kalda_moves::Error> for Failure {
    fn from(error: kalda_moves::Error) -> Self {
        let blame = match error {
            kalda_moves::Error::Cluster(error) => return Self::Client(error),
            kalda_moves::Error::Store(kalda_bucket::BucketError::Unavailable(_)) => {
                Blame::Unreachable
            }
            _ => Blame::Refused,
        };
        complain!("Error: {error}.");
        Self::Reported(blame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_may_stand_anywhere_but_is_never_the_value_of_an_option() {
        let command = |line: &str| {
            take_command(&GRAMMAR, COMMANDS, &mut line.split(' ').map(str::to_owned).collect()).ok()
        };
        assert_eq!(command("--from u --json verify"), Some(Some("verify".to_owned())));
        assert_eq!(command("--to=u --key-file list"), Some(None));
        assert_eq!(command("verfy --to u"), None);
    }
}
