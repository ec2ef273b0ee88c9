//! `kalda topic undelete`, `topic purge` and `topic list --deleted`.

use kalda_operations::deleted::{self, Deleted};
use kalda_operations::undelete::{Purge, Undelete};

use crate::commands::args::{dry_run, flag, json, operand, option, yes};
use crate::commands::{Command, Request};
use crate::failure::Outcome;
use crate::options::Format;
use crate::report::time;
use crate::table::{cells, print_table};

pub(super) fn undelete_command() -> Command {
    Command::of_cluster("undelete", "Brings back a topic that was deleted within a day, with its records, settings and the offsets of its groups.", undelete)
        .notes("`kalda topic list --deleted` shows these topics. It exits with 4 if the topic is not whole.")
        .needs("Alter and Describe on the cluster, and Describe on the topic")
        .example("topic undelete orders")
        .args([
            operand("TOPIC"),
            option("as", "NAME", "Give it this name, for example because its own is taken."),
            option("id", "ID", "The id of the topic, if several of that name were deleted."),
            flag("partial", "Go on if records are gone. A partition gets its longest log, and its groups are moved back to the end."),
            flag("keep-records", "Set retention.ms=-1, so that records stay that are too old by now."),
            flag("keep-retention", "Go on even if the retention deletes records at once.").conflicts_with("keep-records"),
            dry_run(),
            json(),
        ])
}

pub(super) fn purge_command() -> Command {
    Command::of_cluster(
        "purge",
        "Frees the space of a deleted topic at once. It cannot be brought back afterwards.",
        purge,
    )
    .notes("It exits with 4 if a broker is down. That broker removes its logs when it starts.")
    .needs("Delete on the topic")
    .example("topic purge orders")
    .args([
        operand("TOPIC"),
        option("id", "ID", "Only the deleted topic with this id."),
        dry_run(),
        yes(),
        json(),
    ])
}

pub(super) fn list(request: &Request) -> Outcome {
    let all = request.connected(async |client| Ok(deleted::list(&client.admin()).await?))?;
    let row = |topic: &Deleted| {
        let (head, lacks) =
            (&topic.head, Some(topic.lacks().join("; ")).filter(|lacks| !lacks.is_empty()));
        let [deleted, until] = [head.deleted_ms, head.until_ms].map(time);
        cells![
            head.name,
            topic.id.to_string(),
            topic.partitions.len(),
            topic.bytes(),
            deleted,
            until,
            lacks
        ]
    };
    let header = ["TOPIC", "ID", "PARTITIONS", "SIZE", "DELETED", "KEPT-UNTIL", "LACKS"];
    print_table(Format::of(&request.parsed)?, &header, &Vec::from_iter(all.iter().map(row)))
}

fn undelete(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    request.operate(Undelete {
        topic: request.topic(request.name())?,
        name: parsed.value("as")?.map(str::to_owned),
        is_partial: parsed.has("partial"),
        keeps_records: parsed.has("keep-records"),
        keeps_retention: parsed.has("keep-retention"),
        found: None,
    })
}

fn purge(request: &Request) -> Outcome {
    request.operate(Purge { topic: request.topic(request.name())?, found: Vec::new() })
}
