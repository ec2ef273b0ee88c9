//! `backup`, which Kafka does not have: saves a cluster in an object store, now or on a schedule,
//! and lists and checks its backups.

mod metered;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::path::Path;
use std::time::Duration;

use clap::Arg;
use kalda_bucket::SystemBuckets;
use kalda_client::Admin;
use kalda_client::Client;
use kalda_moves::locations::{Granting, ensure_allowed};
use kalda_moves::schedule::{self, Awaited, Status, facts};
use kalda_moves::{Keep, Repository, SaveOptions, Scope, Selection, Summary};
use kalda_operations::Actor;
use kalda_operations::settings::{Alter, Owner};
use kalda_operations::units::duration_ms;
use serde_json::{Value, json};

use super::args::{dry_run, flag, formats, number, option, yes};
use super::{Command, Request};
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, print_line};
use crate::report::{counted, print, time};
use crate::table::render;
pub(crate) use metered::{Metered, Unit};

pub(crate) fn from() -> Arg {
    option("from", "URL", "Where the backups are.").required(true)
}

pub(crate) fn key_file() -> Arg {
    option(
        "key-file",
        "FILE",
        "A file with the key that encrypts the backups: at least 32 random characters.",
    )
}

pub(crate) fn store_config() -> Arg {
    option(
        "store-config",
        "FILE",
        "A properties file with the options and credentials of the object store.",
    )
}

pub(crate) fn exclude() -> Arg {
    option("exclude", "PATTERN", "Leave out these topics. Can be repeated.")
}

pub(super) fn command() -> Command {
    let reading = || [from(), key_file(), store_config()];
    let verbs = [
        Command::local("list", "Lists the backups.", |it| with_backups(it, list)).args(reading()),
        Command::local("verify", "Reads the backups back, and checks them.", |it| {
            with_backups(it, async |backups, format| verify(backups, &it.parsed, format).await)
        })
        .args(reading())
        .args([number("backup", "NUMBER", "Check only this backup.")]),
        Command::local("remove", "Removes a backup.", |it| {
            with_backups(it, async |backups, format| remove(backups, &it.parsed, format).await)
        })
        .args(reading())
        .args([
            number("backup", "NUMBER", "The backup.").required(true),
            dry_run(),
            yes(),
        ]),
        Command::of_cluster("status", "Shows the schedule of the brokers, and its last result.", |it| with_admin(it, status)),
        Command::of_cluster("take-over", "Lets a cluster make backups again after it has lost its disks or gone back to a snapshot.", |it| {
            with_admin(it, async |admin, format| {
                take_over(admin, &open(&it.parsed, "to")?, format).await
            })
        })
        .args([
            option("to", "URL", "Where the backups are.").required(true),
            key_file(),
            store_config(),
        ]),
    ];
    Command::of_cluster("backup", "Saves records, topics, settings, group offsets, ACLs, users and quotas.", run)
        .notes("A backup copies only the records that the earlier ones lack.")
        .example("backup --to s3://backups/kalda --keep 7")
        .args([
            option("to", "URL", "file:///directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix.").required_unless_present("schedule"),
            key_file(),
            store_config(),
            option("keep", "COUNT|TIME", "Afterwards, remove all but this many backups (7), or those that are older (30d)."),
            option("schedule", "INTERVAL|off", "Let the brokers make a backup in this interval (15m, 6h, 1d). Create the directory first, readable only by the brokers. Each of them needs it, and the files that other options name."),
            flag("full", "Copy all records again, and use no object of earlier backups.").conflicts_with("schedule"),
            option("topic", "PATTERN", "Save only these topics. Can be repeated."),
            exclude(),
        ])
        .args(formats())
        .verbs(verbs.map(|it| it.args(formats())))
}

/// The options that say where and what to save.
const OF_BACKUPS: [&str; 6] = ["to", "key-file", "store-config", "keep", "topic", "exclude"];

/// How long the tool waits for the brokers to begin a new schedule.
const SCHEDULE_WAIT: Duration = Duration::from_secs(5);

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    with_admin(request, async |admin, format| match parsed.value("schedule")? {
        Some(interval) if interval != "off" && !parsed.has("to") => {
            Err(Failure::usage("A schedule needs --to."))
        }
        Some("off") if OF_BACKUPS.iter().any(|it| parsed.has(it)) => Err(Failure::usage(
            "--schedule off ends the whole schedule, and takes no other option.",
        )),
        Some(interval) => {
            schedule(
                &crate::connect::admin_client(parsed, "kalda-backup")?,
                parsed,
                interval,
                format,
            )
            .await
        }
        None => save(admin, parsed, format).await,
    })
}

fn with_admin(request: &Request, work: impl AsyncFnOnce(&Admin, Format) -> Outcome) -> Outcome {
    let format = Format::of(&request.parsed)?;
    block_on(async { work(&admin_client(&request.parsed, "kalda-backup")?.admin(), format).await })
}

fn with_backups(
    request: &Request,
    work: impl AsyncFnOnce(&Repository, Format) -> Outcome,
) -> Outcome {
    let format = Format::of(&request.parsed)?;
    block_on(async { work(&open(&request.parsed, "from")?, format).await })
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
    let scope = Scope { selection: selection(parsed)?, ..Scope::default() };
    let (keep, repository) = (keep(parsed)?, open(parsed, "to")?);
    let options = SaveOptions { is_full: parsed.has("full"), ..SaveOptions::default() };
    let metered = Metered::new(&repository, Unit::Offsets);
    let notes = |note: String| metered.note(&note);
    let saved =
        metered.show(kalda_moves::save_with(admin, &repository, options, &scope, &notes)).await?;
    let it = &saved.summary;
    let (number, topics) = (it.number, counted(it.topics as u64, "topic"));
    let (time, size, new) = (time(it.time_ms), mega(it.bytes), mega(it.new_bytes));
    let what = if saved.lacks.is_empty() { "backup" } else { "the incomplete backup" };
    let text =
        format!("Saved {what} {number} of {time}: {topics}, {size} MB, {new} MB of them new.");
    let (mut data, mut by_cause) = (data(it), BTreeMap::<_, Vec<_>>::new());
    let lacks = saved.lacks.iter().map(
        |(name, cause)| json!({"topic": &*name.topic, "partition": name.partition, "cause": cause}),
    );
    data["lacks"] = lacks.collect();
    print(format, &text, &data)?;
    saved
        .lacks
        .iter()
        .for_each(|(name, cause)| by_cause.entry(cause).or_default().push(name.to_string()));
    for (cause, names) in by_cause {
        complain!("Not saved to its end, because {cause}: {}", names.join(", "));
    }
    let pruned = repository.prune(keep).await?;
    if pruned.removed > 0 && format == Format::Text {
        print_line(&format!("Removed {} of the old backups.", pruned.removed))?;
    }
    if pruned.is_postponed {
        complain!("The old backups stay for now, because a restore reads them.");
    }
    pruned.held.iter().for_each(|held| complain!("{held}"));
    if saved.lacks.is_empty() { Ok(()) } else { Err(Failure::Code(1)) }
}

async fn take_over(admin: &Admin, repository: &Repository, format: Format) -> Outcome {
    let taken = kalda_moves::take_over(admin, repository).await?;
    if let Some(backup) = taken.backup.filter(|_| !taken.missing.is_empty()) {
        complain!(
            "This cluster lacks topics of backup {backup}: {}. `kalda restore --backup {backup}` brings them back.",
            taken.missing.join(", ")
        );
    }
    let text = "This cluster now owns the URL. A schedule goes on within a minute.";
    print(format, text, &json!({"backup": taken.backup, "missingTopics": taken.missing}))
}

async fn remove(repository: &Repository, parsed: &Parsed, format: Format) -> Outcome {
    let number = parsed.number("backup")?.unwrap_or_default();
    repository.check_removal(number).await?;
    if parsed.has("dry-run") {
        return print(
            format,
            &format!("Would remove backup {number}."),
            &json!({"backup": number}),
        );
    }
    let question = format!("Remove backup {number}?");
    if std::io::stdin().is_terminal() && !parsed.has("yes") && !crate::output::is_agreed(&question)?
    {
        return Err(Failure::Message("Nothing has changed.".to_owned()));
    }
    repository.remove(number).await?;
    print(format, &format!("Removed backup {number}."), &json!({"backup": number}))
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
    for it in backups.iter().filter(|it| it.lacking > 0) {
        let partitions = counted(it.lacking as u64, "partition");
        complain!(
            "Backup {} lacks records of {partitions}; `kalda backup verify` names them.",
            it.number
        );
    }
    print(format, table.trim_end(), &backups.iter().map(data).collect())
}

async fn verify(repository: &Repository, parsed: &Parsed, format: Format) -> Outcome {
    let verifying = kalda_moves::verify(repository, parsed.number("backup")?);
    let it = Metered::new(repository, Unit::Bytes).show(verifying).await?;
    it.gaps.iter().for_each(|gap| complain!("Never saved: {gap}."));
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
    let data = json!({"backups": it.backups, "records": it.records, "bytes": it.bytes, "problems": it.problems, "gaps": it.gaps});
    print(format, &text, &data)?;
    if it.problems.is_empty() { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) }
}

async fn schedule(client: &Client, parsed: &Parsed, interval: &str, format: Format) -> Outcome {
    let admin = &client.admin();
    let is_on = interval != "off";
    let interval_ms = duration_ms(interval);
    if is_on {
        interval_ms.ok_or_else(|| {
            Failure::usage("--schedule takes an interval such as 15m, 6h or 1d, or off.")
        })?;
        Repository::locate(parsed.value("to")?.unwrap_or_default(), None)?;
        keep(parsed)?;
        selection(parsed)?;
        if facts(admin).await?.is_empty() {
            return Err(Failure::Message(
                "No broker can make backups: they run Apache Kafka.".to_owned(),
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
    let patterns = [("backup.topics", "topic"), ("backup.topics.exclude", "exclude")]
        .map(|(name, option)| (name, pattern(parsed, option)));
    let values =
        settings.into_iter().chain(patterns).map(|(name, value)| (name, value.filter(|_| is_on)));
    Actor::of(client).run(Alter::chosen(Owner::Broker(String::new()), values)).await?;
    // A missing file or right shows at once. A large backup goes on after the tool has ended.
    let awaited = if is_on { Awaited::FirstResult } else { Awaited::Settings };
    tokio::time::timeout(SCHEDULE_WAIT, schedule::wait(admin, awaited)).await.unwrap_or(Ok(()))?;
    status(admin, format).await
}

async fn status(admin: &Admin, format: Format) -> Outcome {
    let Status { url, interval_ms, keep, topics, exclude, newest, running, errors } =
        schedule::status(admin).await?;
    let newest = newest.as_ref();
    let mut lines = vec![match &url {
        Some(url) => format!(
            "The brokers make a backup at {url} every {} s.",
            interval_ms.unwrap_or(0) / 1000
        ),
        None => "No backups are scheduled.".to_owned(),
    }];
    lines.extend(keep.iter().map(|keep| format!("They keep: {keep}.")));
    lines.extend(topics.iter().map(|pattern| format!("They save only: {pattern}.")));
    lines.extend(exclude.iter().map(|pattern| format!("They leave out: {pattern}.")));
    lines.extend(
        newest.map(|it| format!("The newest is backup {} of {}.", it.number, time(it.time_ms))),
    );
    lines.extend(running.iter().map(|id| format!("Broker {id} is making one.")));
    lines.extend(errors.iter().map(|error| format!("The last attempt failed at {error}")));
    let data = json!({"url": url, "intervalMs": interval_ms, "keep": keep, "topics": topics, "exclude": exclude, "newest": newest.map(data), "running": running, "errors": errors});
    print(format, &lines.join("\n"), &data)?;
    if errors.is_empty() { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) }
}

/// All values of an option, as one pattern.
fn pattern(parsed: &Parsed, option: &str) -> Option<String> {
    parsed.has(option).then(|| parsed.values(option).collect::<Vec<_>>().join("|"))
}

pub(crate) fn selection(parsed: &Parsed) -> Outcome<Selection> {
    Selection::new(pattern(parsed, "topic").as_deref(), pattern(parsed, "exclude").as_deref())
        .map_err(|error| Failure::usage(error.to_string()))
}

fn keep(parsed: &Parsed) -> Outcome<Option<Keep>> {
    parsed
        .value("keep")?
        .map(str::parse)
        .transpose()
        .map_err(|error| Failure::usage(format!("--keep: {error}.")))
}

fn data(it: &Summary) -> Value {
    json!({"backup": it.number, "time": time(it.time_ms), "timeMs": it.time_ms, "topics": it.topics, "bytes": it.bytes, "newBytes": it.new_bytes, "lackingPartitions": it.lacking})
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
