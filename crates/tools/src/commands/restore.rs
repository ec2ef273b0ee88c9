//! `restore`, which Kafka does not have: brings a backup back into a running cluster, with the same
//! offsets.

use std::collections::BTreeMap;

use kalda_moves::{Part, Point, RestoreOptions, Restored, Shortfall};
use serde_json::{Value, json};

use super::args::{dry_run, flag, formats, number, option, yes};
use super::{Command, Request};
use crate::commands::backup::{Metered, Unit, exclude, from, key_file, open, store_config};
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::moment::{has_time_of_day, moment_ms};
use crate::options::{Format, Parsed};
use crate::output::complain;
use crate::report::{counted, print, time};
use crate::topic_filter::TopicFilter;

/// The exit code of a restore that has ended without the whole state. `--strict-exit` has 1 to 3.
pub(crate) const INCOMPLETE: u8 = 4;

pub(super) fn command() -> Command {
    Command::of_cluster("restore", "Restores a backup. Records keep their offsets, and groups continue where they were.", run)
        .notes("The same command continues an interrupted restore. The exit code is 4 if a partition does not reach the wanted time.")
        .example("restore --from s3://backups/kalda --topic orders")
        .args([from(), key_file(), store_config()])
        .args([
            number("backup", "NUMBER", "The backup to restore. (default: the newest)"),
            option("at", "TIME", "Restore the state at this time: 2026-03-01T12:00:00Z, or milliseconds since 1970.").conflicts_with("backup"),
            option("topic", "PATTERN", "Restore only these topics and the offsets of groups in them. Can be repeated."),
            option("rename", "OLD=NEW", "Restore a topic under another name. Can be repeated."),
            option("config", "NAME=VALUE", "A setting for all restored topics. Can be repeated."),
            option("skip", "PARTS", "Do not restore these: groups, settings, quotas, users, acls, erasures. A cluster without an authorizer needs --skip acls if the backup has some. With --skip erasures, records that were erased since the backup return."),
            keep_retention(),
            flag("recover", "After the loss of all disks: claim the object store, and take the best of it and the backup for each tiered or diskless partition.").conflicts_with_all(["at", "rename"]),
            yes().help("Do not ask before the cluster takes the store."),
            dry_run().help("Check and print what would be restored, without doing it."),
            exclude(),
        ])
        .args(formats())
}

pub(crate) fn keep_retention() -> clap::Arg {
    flag(
        "keep-retention",
        "Write the records even if the retention of their topic deletes them at once.",
    )
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let format = Format::of(parsed)?;
    let patterns = |option| {
        parsed.values(option).map(|it| TopicFilter::new(Some(it))).collect::<Outcome<Vec<_>>>()
    };
    let (filters, exclusions) = (patterns("topic")?, patterns("exclude")?);
    let excluded = |name: &str| exclusions.iter().any(|filter| filter.matches(name));
    let filter = |name: &str| filters.iter().any(|filter| filter.matches(name));
    let skipped = parsed.values("skip").flat_map(|parts| parts.split(',')).map(part);
    let options = RestoreOptions {
        point: point(parsed)?,
        filter: if filters.is_empty() { None } else { Some(&filter) },
        excluded: Some(&excluded),
        renames: pairs(parsed, "rename")?,
        settings: settings(parsed)?,
        skipped: skipped.collect::<Outcome<_>>()?,
        keeps_retention: parsed.has("keep-retention"),
        recovers: parsed.has("recover"),
        is_dry_run: parsed.has("dry-run"),
    };
    if options.recovers && !options.is_dry_run {
        crate::commands::store::confirm_claim(parsed)?;
    }
    let (admin, repository) =
        (admin_client(parsed, "kalda-restore")?.admin(), open(parsed, "from")?);
    block_on(async {
        let metered = Metered::new(&repository, Unit::Bytes);
        let notes = |note: String| metered.note(&note);
        let restore =
            Box::pin(metered.show(kalda_moves::restore(&admin, &repository, &options, &notes)));
        let it = match options.is_dry_run {
            true => restore.await?,
            false => repository.while_restoring(restore).await?,
        };
        print(format, &text(&it, &options), &data(&it))?;
        if !options.is_dry_run
            && let Some(command) = kalda_moves::needed_take_over(&admin, &repository).await
        {
            complain!("If this cluster replaces the saved one, let its backups go on: {command}");
        }
        if it.shortfalls.is_empty() { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
    })
}

fn text(it: &Restored, options: &RestoreOptions<'_>) -> String {
    let [restored, set] =
        if options.is_dry_run { ["Would restore", "Would set"] } else { ["Restored", "Set"] };
    let backups = it.backups.iter().map(|number| format!("backup {number}")).collect::<Vec<_>>();
    let mut lines = vec![format!(
        "{restored} {} state of {} from {}: {} and the offsets of {}.",
        if it.shortfalls.is_empty() { "the" } else { "only a part of the" },
        time(it.time_ms),
        backups.join(" and "),
        counted(it.topics.len() as u64, "topic"),
        counted(it.groups as u64, "group")
    )];
    lines.extend(it.topics.iter().filter(|_| options.is_dry_run).map(|name| format!("  {name}")));
    for (owner, settings) in &it.settings {
        let pairs: Vec<_> =
            settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
        lines.push(format!("{set} for {owner}: {}", pairs.join(", ")));
    }
    let mut alike = BTreeMap::<_, Vec<_>>::new();
    for short in &it.shortfalls {
        alike.entry((short.reach_ms, &short.cause)).or_default().push(short.to_string());
    }
    for ((reach_ms, cause), names) in alike {
        let reach = reach_ms
            .map_or("Incomplete".to_owned(), |ms| format!("Complete only up to {}", time(ms)));
        lines.push(format!("{reach}: {} ({cause}).", names.join(", ")));
    }
    lines.join("\n")
}

fn data(it: &Restored) -> Value {
    let shortfall = |it: &Shortfall| json!({"topic": it.topic, "partition": it.partition, "reachMs": it.reach_ms, "cause": it.cause});
    let shortfalls: Vec<_> = it.shortfalls.iter().map(shortfall).collect();
    json!({"backups": it.backups, "timeMs": it.time_ms, "topics": it.topics, "groups": it.groups, "settings": it.settings, "shortfalls": shortfalls})
}

fn point(parsed: &Parsed) -> Outcome<Point> {
    let Some(text) = parsed.value("at")? else {
        return Ok(parsed.number("backup")?.map_or(Point::Newest, Point::Backup));
    };
    let invalid =
        || Failure::usage(format!("--at: {text} is not a time such as 2026-03-01T12:00:00Z."));
    time_ms(text).map(Point::Time).ok_or_else(invalid)
}

fn time_ms(text: &str) -> Option<i64> {
    // A shorter number is a year, a date or a time in seconds.
    if let Ok(ms) = text.parse() {
        return (text.len() >= 12).then_some(ms);
    }
    // A day alone may mean its end, and its beginning would leave out the records of that day.
    moment_ms(text).filter(|_| has_time_of_day(text) || text.ends_with("-ago"))
}

fn pairs(parsed: &Parsed, option: &str) -> Outcome<BTreeMap<String, String>> {
    let mut pairs = BTreeMap::new();
    for pair in parsed.values(option) {
        let is_new =
            |(name, value): (&str, &str)| pairs.insert(name.to_owned(), value.to_owned()).is_none();
        if !pair.split_once('=').is_some_and(is_new) {
            return Err(Failure::usage(format!("--{option} takes a=b, once for each a: {pair}")));
        }
    }
    Ok(pairs)
}

/// The topic settings in `--config`, with plain numbers for durations and sizes.
pub(crate) fn settings(parsed: &Parsed) -> Outcome<BTreeMap<String, String>> {
    let mut all = pairs(parsed, "config")?;
    for (name, value) in &mut all {
        *value = kalda_operations::units::plain(name, value);
    }
    Ok(all)
}

fn part(name: &str) -> Outcome<Part> {
    Ok(match name.trim() {
        "groups" => Part::Groups,
        "settings" => Part::Settings,
        "quotas" => Part::Quotas,
        "users" => Part::Users,
        "acls" => Part::Acls,
        "erasures" => Part::Erasures,
        _ => {
            return Err(Failure::usage(format!(
                "--skip takes groups, settings, quotas, users, acls and erasures: {name}"
            )));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_seconds_and_may_have_a_zone() {
        let printed = time(1_772_366_400_000);
        for text in [&printed, "2026-03-01T12:00:00", "2026-03-01T13:00:00+01:00", "1772366400000"]
        {
            assert_eq!(time_ms(text), Some(1_772_366_400_000), "{text}");
        }
        for text in ["2026", "1772366400", "2026-03-01", "yesterday", "2026-02-30T12:00:00Z"] {
            assert_eq!(time_ms(text), None, "{text}");
        }
    }
}
