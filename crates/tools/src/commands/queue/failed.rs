//! `kalda queue failed`, `retry` and `drop`.

use std::sync::Arc;

use clap::Arg;
use kalda_inspect::queue::{self};
use kalda_inspect::schemas::Schemas;
use kalda_operations::queues::{self, Settle, deleted, forgotten, select};

use crate::commands::args::{dry_run, json, number, operand, option, yes};
use crate::commands::request::end;
use crate::commands::{Command, Request};
use crate::failure::Outcome;
use crate::options::Format;
use crate::report::{counted, time};
use crate::table::{cells, print_table};

const DEFAULT_COUNT: usize = 1_000;

fn terms() -> Arg {
    option("match", "TERMS", "Only the records with these search terms.")
}

pub(super) fn list_command() -> Command {
    Command::of_cluster("failed", "Lists the records that a share group has rejected or delivered too often.", list)
        .notes("It exits with 4 if it cannot show all of them. A group with a dead letter topic has its failed records there.")
        .needs("Describe on the group, and Read on its topics")
        .example("queue failed billing")
        .args([operand("GROUP"), terms(), number("count", "COUNT", "Show at most so many. (default: 1000)").short('c'), json()])
}

pub(super) fn retry_command() -> Command {
    Command::of_cluster(
        "retry",
        "Gives the failed records of a share group new attempts. No other group gets them again.",
        |request| change(request, true),
    )
    .needs("Read on the group and its topics")
    .example("queue retry billing --match key=customer-17")
    .args([operand("GROUP"), terms(), dry_run(), json()])
}

pub(super) fn drop_command() -> Command {
    Command::of_cluster(
        "drop",
        "Forgets the failed records of a share group. They stay in their topic.",
        |request| change(request, false),
    )
    .needs("Read on the group and its topics")
    .example("queue drop billing")
    .args([operand("GROUP"), terms(), dry_run(), yes(), json()])
}

fn list(request: &Request) -> Outcome {
    let count_max = request.parsed.number("count")?.unwrap_or(DEFAULT_COUNT);
    request.connected(async |client| {
        let terms = request.parsed.value("match")?;
        let mut failed = queues::failed(client, request.name(), terms).await?;
        let (terms, schemas) =
            (terms.unwrap_or_default(), Arc::new(Schemas::of_cluster(client.clone())));
        let (mut rows, mut is_cut) = (Vec::new(), false);
        let show = |record: kalda_client::ConsumedRecord, mark: queue::Mark| {
            let [key, value] = queue::content(&record, &schemas);
            let at = &record.partition;
            is_cut = rows.len() >= count_max;
            rows.extend((!is_cut).then(|| {
                cells![
                    &*at.topic,
                    at.partition,
                    record.offset.0,
                    mark.deliveries,
                    time(mark.at_ms),
                    key,
                    value
                ]
            }));
            !is_cut
        };
        let gaps = failed.read(client, (terms, &schemas), show).await?;
        print_table(
            Format::of(&request.parsed)?,
            &["TOPIC", "PARTITION", "OFFSET", "ATTEMPTS", "FAILED", "KEY", "VALUE"],
            &rows,
        )?;
        if is_cut {
            failed.gaps.push(format!(
                "the group has {}, and --count shows more of them",
                counted(failed.count().unsigned_abs(), "failed record")
            ));
        } else if gaps.is_empty() {
            let present = if terms.is_empty() {
                rows.len() as i64
            } else {
                select(client, &failed, ("", &schemas)).await?.count()
            };
            failed.gaps.extend(deleted(failed.count() - present));
        }
        failed.gaps.extend(gaps.iter().map(ToString::to_string).chain(forgotten(&failed)));
        end(&failed.gaps)
    })
}

fn change(request: &Request, is_retry: bool) -> Outcome {
    let terms = request.parsed.value("match")?.map(str::to_owned);
    request.operate(Settle { group: request.name().to_owned(), terms, is_retry, chosen: None })
}
