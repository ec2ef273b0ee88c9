//! `kalda queue`: a share group with the settings of a job queue, and the records that it has given up on.

mod deliver;
mod failed;

use std::collections::BTreeMap;

use kalda_extensions::state::queue::{ORDER_BY_KEY, PAUSES, Pauses};
use kalda_inspect::lag::SHARE_RESET;
use kalda_operations::queues;

use super::args::{dry_run, flag, json, number, operand, option};
use super::{Command, Request, settings};
use crate::failure::{Failure, Outcome};

const DEFAULT_PAUSES: &str = "1s,10s,1m,10m";

pub(super) fn command() -> Command {
    let create = Command::of_cluster("create", "Creates a share group that starts at the first record, and retries with growing pauses.", create)
        .notes("It reads only committed records. `kalda group` describes, alters and deletes it.")
        .needs("Read, AlterConfigs and DescribeConfigs on the group, Read on the topic, and Create if the topic is new")
        .example("queue create billing --topic orders --pauses 1s,30s,10m --order-by-key")
        .args([
            operand("GROUP"),
            option("topic", "TOPIC", "The topic with the jobs. A missing one is created. (default: the name of the group)").short('t'),
            option("pauses", "PAUSE,...", "The pause after each failed attempt. The last one repeats. (default: 1s,10s,1m,10m)"),
            number("attempts", "COUNT", "The most deliveries of a record. (default: one more than the pauses)"),
            flag("order-by-key", "Deliver a record only when the earlier ones of its key are finished."),
            settings::config(),
            dry_run(),
            json(),
        ]);
    Command::noun("queue", "Runs share groups as job queues.").verbs([
        create,
        failed::list_command(),
        failed::retry_command(),
        failed::drop_command(),
        deliver::command(),
    ])
}

fn create(request: &Request) -> Outcome {
    let (parsed, group) = (&request.parsed, request.name());
    let (topic, pauses) = (
        parsed.value("topic")?.unwrap_or(group),
        parsed.value("pauses")?.unwrap_or(DEFAULT_PAUSES),
    );
    let count =
        Pauses::parse(pauses).map_err(|why| Failure::usage(format!("--pauses: {why}.")))?.count();
    let attempts = parsed.number::<usize>("attempts")?.unwrap_or(count.max(1) + 1);
    if attempts <= count && parsed.has("pauses") {
        return Err(Failure::usage(format!("These pauses need --attempts {} or more.", count + 1)));
    }
    let mut wanted = BTreeMap::from(
        [
            (SHARE_RESET, "earliest"),
            ("share.isolation.level", "read_committed"),
            ("share.delivery.count.limit", &attempts.to_string()),
            (PAUSES, pauses),
            (ORDER_BY_KEY, if parsed.has("order-by-key") { "true" } else { "false" }),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned())),
    );
    wanted.extend(super::restore::settings(parsed)?);
    request.operate(queues::Create {
        group: group.to_owned(),
        topic: topic.to_owned(),
        settings: wanted,
    })
}
