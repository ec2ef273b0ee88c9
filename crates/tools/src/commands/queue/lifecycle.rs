//! `kalda queue create`, `alter`, `pause`, `resume` and `delete`.

use std::collections::BTreeMap;

use clap::Arg;
use kalda_extensions::state::queue::{ATTEMPTS, LOCK, ORDER_BY_KEY, PAUSES, Pauses, RATE};
use kalda_inspect::lag::SHARE_RESET;
use kalda_operations::queues::{Change, Create, Delete, Pause};
use kalda_operations::units::duration_ms;

use crate::commands::args::{dry_run, flag, json, number, operand, option, yes};
use crate::commands::{Command, Request, restore, settings};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;

const DEFAULTS: [(&str, &str); 5] = [
    (SHARE_RESET, "earliest"),
    ("share.isolation.level", "read_committed"),
    (ATTEMPTS, "5"),
    (PAUSES, "1s,10s,1m,10m"),
    (ORDER_BY_KEY, "false"),
];

fn choices() -> [Arg; 8] {
    [
        option(
            "pauses",
            "PAUSE,...",
            "The pause after each failed attempt. The last one repeats. (default: 1s,10s,1m,10m)",
        ),
        number(
            "attempts",
            "COUNT",
            "The most deliveries of a job, from 2 to 25. (default: one more than the pauses)",
        ),
        option(
            "lock",
            "DURATION",
            "How long a worker may take for a job, up to 12h, unless it renews the lock. (default: 30s)",
        ),
        option(
            "rate",
            "JOBS",
            "The most jobs per second, for all workers together, or none. (default: none)",
        ),
        flag("order-by-key", "Deliver a job only when the earlier ones of its key are finished."),
        settings::config(),
        dry_run(),
        json(),
    ]
}

pub(super) fn create_command() -> Command {
    Command::of_cluster("create", "Creates a share group that starts at the first record, and retries with growing pauses.", create)
        .notes("It reads only committed records. With AlterConfigs on the topic, retention and compaction spare its jobs.")
        .needs("Read, AlterConfigs and DescribeConfigs on the group, Read on the topic, and Create if the topic is new")
        .example("queue create billing --topic orders --pauses 1s,30s,10m --order-by-key")
        .args([
            operand("QUEUE"),
            option("topic", "TOPIC", "The topic with the jobs. A missing one is created. (default: the name of the queue)").short('t'),
        ])
        .args(choices())
}

pub(super) fn alter_command() -> Command {
    Command::of_cluster("alter", "Changes the settings that it names. Also makes retention spare the jobs, if it does not yet.", alter)
        .needs("Describe, AlterConfigs and DescribeConfigs on the group")
        .example("queue alter billing --lock 10m --rate 50")
        .args([operand("QUEUE"), flag("any-order", "End the order by key.").conflicts_with("order-by-key"),
 option("topic", "TOPIC", "Read this topic too, from its first record.").short('t')])
        .args(choices())
}

pub(super) fn pause_command() -> Command {
    Command::of_cluster(
        "pause",
        "Stops giving out jobs. Workers can finish those that they have.",
        |request| pause(request, true),
    )
    .needs("Describe and AlterConfigs on the group")
    .example("queue pause billing")
    .args([operand("QUEUE"), dry_run(), json()])
}

pub(super) fn resume_command() -> Command {
    Command::of_cluster("resume", "Gives out jobs again.", |request| pause(request, false))
        .needs("Describe and AlterConfigs on the group")
        .example("queue resume billing")
        .args([operand("QUEUE"), dry_run(), json()])
}

pub(super) fn delete_command() -> Command {
    let delete = |request: &Request| request.operate(Delete { group: request.name().to_owned() });
    Command::of_cluster("delete", "Deletes a queue and its settings. Its topic stays.", delete)
        .needs("Delete, AlterConfigs and DescribeConfigs on the group")
        .example("queue delete billing")
        .args([operand("QUEUE"), dry_run(), yes(), json()])
}

fn create(request: &Request) -> Outcome {
    let group = request.name();
    let topic = request.parsed.value("topic")?.unwrap_or(group);
    let mut settings =
        BTreeMap::from(DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    settings.extend(
        chosen(&request.parsed)?.into_iter().filter_map(|(name, value)| Some((name, value?))),
    );
    request.operate(Create { group: group.to_owned(), topic: topic.to_owned(), settings })
}

fn alter(request: &Request) -> Outcome {
    request.operate(Change {
        group: request.name().to_owned(),
        settings: chosen(&request.parsed)?,
        topic: request.parsed.value("topic")?.map(str::to_owned),
    })
}

fn pause(request: &Request, is_paused: bool) -> Outcome {
    request.operate(Pause { group: request.name().to_owned(), is_paused })
}

/// The settings that the options name.
fn chosen(parsed: &Parsed) -> Outcome<BTreeMap<String, Option<String>>> {
    let mut all = BTreeMap::new();
    let mut set = |name: &str, value: Option<String>| all.insert(name.to_owned(), value);
    let mut attempts = parsed.number::<usize>("attempts")?;
    if let Some(pauses) = parsed.value("pauses")? {
        let count = Pauses::parse(pauses)
            .map_err(|why| Failure::usage(format!("--pauses: {why}.")))?
            .count();
        pauses.split(',').try_for_each(|pause| require_unit("pauses", pause))?;
        if *attempts.get_or_insert(count.max(1) + 1) <= count {
            return Err(Failure::usage(format!(
                "These pauses need --attempts {} or more.",
                count + 1
            )));
        }
        set(PAUSES, Some(pauses.to_owned()));
    }
    if let Some(attempts) = attempts {
        set(ATTEMPTS, Some(attempts.to_string()));
    }
    if let Some(lock) = parsed.value("lock")? {
        require_unit("lock", lock)?;
        let ms = duration_ms(lock)
            .ok_or_else(|| Failure::usage("--lock takes a duration such as 10m."))?;
        set(LOCK, Some(ms.to_string()));
    }
    if let Some(rate) = parsed.value("rate")? {
        set(RATE, (!rate.eq_ignore_ascii_case("none")).then(|| rate.to_owned()));
    }
    if parsed.has("order-by-key") || parsed.has("any-order") {
        set(ORDER_BY_KEY, Some(parsed.has("order-by-key").to_string()));
    }
    all.extend(restore::settings(parsed)?.into_iter().map(|(name, value)| (name, Some(value))));
    Ok(all)
}

/// Kafka counts milliseconds, but SQS, Celery and Sidekiq count seconds.
pub(super) fn require_unit(option: &str, duration: &str) -> Outcome {
    match duration.trim().parse::<u64>() {
        Ok(number @ 1..) => Err(Failure::usage(format!(
            "--{option}: {number} needs a unit, as in {number}s or {number}ms."
        ))),
        _ => Ok(()),
    }
}
