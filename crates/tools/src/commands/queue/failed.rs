//! `kalda queue failed`, `retry`, `drop` and `cancel`.

use std::sync::Arc;

use clap::Arg;
use kalda_inspect::queue::{self};
use kalda_inspect::schemas::Schemas;
use kalda_operations::queues::{self, Cancel, Settle, deleted, forgotten, select};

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
    Command::of_cluster("failed", "Lists the records that a share group has given up on, and why.", list)
        .notes("It exits with 4 if it cannot show all of them. A group with a dead letter topic has its failed records there.")
        .needs("Describe on the group, and Read on its topics")
        .example("queue failed billing")
        .args([operand("QUEUE"), terms(), number("count", "COUNT", "Show at most so many. (default: 1000)").short('c'), json()])
}

pub(super) fn retry_command() -> Command {
    Command::of_cluster(
        "retry",
        "Gives the failed records of a share group new attempts. No other group gets them again.",
        |request| change(request, true),
    )
    .needs("Read on the group and its topics")
    .example("queue retry billing --match key=customer-17")
    .args([operand("QUEUE"), terms(), dry_run(), json()])
}

pub(super) fn drop_command() -> Command {
    Command::of_cluster(
        "drop",
        "Forgets the failed records of a share group. They stay in their topic.",
        |request| change(request, false),
    )
    .needs("Read on the group and its topics")
    .example("queue drop billing")
    .args([operand("QUEUE"), terms(), dry_run(), yes(), json()])
}

pub(super) fn cancel_command() -> Command {
    Command::of_cluster(
        "cancel",
        "Ends the unfinished jobs with a key or with search terms. They stay in their topic.",
        cancel,
    )
    .notes("It exits with 4 if workers are running some of them.")
    .needs("Read on the group and its topics")
    .example("queue cancel billing --key customer-17")
    .args([
        operand("QUEUE"),
        option("key", "KEY", "Only the jobs with this key.").short('k'),
        terms(),
        dry_run(),
        yes(),
        json(),
    ])
}

fn cancel(request: &Request) -> Outcome {
    let value = |name| Outcome::Ok(request.parsed.value(name)?.map(str::to_owned));
    request.operate(Cancel {
        group: request.name().to_owned(),
        key: value("key")?,
        terms: value("match")?,
        chosen: None,
    })
}

fn list(request: &Request) -> Outcome {
    let count_max = request.parsed.number("count")?.unwrap_or(DEFAULT_COUNT);
    request.connected(async |client| {
        let terms = request.parsed.value("match")?;
        let mut failed = queues::failed(client, request.name(), terms).await?;
        let (terms, schemas) =
            (terms.unwrap_or_default(), Arc::new(Schemas::of_cluster(client.clone())));
        let reasons = failed.reasons(&client.admin(), request.name()).await;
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
                    value,
                    reasons.get(at).and_then(|all| all.reason(record.offset.0))
                ]
            }));
            !is_cut
        };
        let gaps = failed.read(client, (terms, &schemas), show).await?;
        print_table(
            Format::of(&request.parsed)?,
            &["TOPIC", "PARTITION", "OFFSET", "ATTEMPTS", "FAILED", "KEY", "VALUE", "REASON"],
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
