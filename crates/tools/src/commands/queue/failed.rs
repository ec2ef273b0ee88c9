//! `kalda queue failed`, `retry` and `drop`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clap::Arg;
use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Client, ErrorCode, TopicPartition};
use kalda_inspect::RecordFilter;
use kalda_inspect::queue::{self, Failed, Marks, Step};
use kalda_inspect::schemas::Schemas;
use serde_json::json;

use crate::commands::args::{dry_run, json, number, operand, option, yes};
use crate::commands::restore::INCOMPLETE;
use crate::commands::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::complain;
use crate::report::{counted, time};
use crate::table::{cells, print_table};

/// Longer than the controller needs to replace a frozen leader.
const PATIENCE: Duration = Duration::from_secs(30);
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

/// The failed records, the terms of the request, and the schemas for them.
async fn begin<'a>(
    request: &'a Request,
    client: &Client,
) -> Outcome<(Failed, &'a str, Arc<Schemas>)> {
    let (group, terms) = (request.name(), request.parsed.value("match")?);
    // An unset variable in a script must not select everything.
    if terms.is_some_and(|terms| terms.trim().is_empty()) {
        return Err(Failure::usage("--match has no term"));
    }
    RecordFilter::parse(terms.unwrap_or_default()).map_err(Failure::usage)?;
    let admin = client.admin();
    if let Err(error) = admin.describe_share_group(group).await {
        return Err(match error.code() {
            Some(ErrorCode::GroupIdNotFound) => Failure::Message(format!(
                "There is no share group {group}. `kalda group list` shows all groups."
            )),
            _ => error.into(),
        });
    }
    Ok((
        queue::failed(&admin, group, PATIENCE).await?,
        terms.unwrap_or_default(),
        Arc::new(Schemas::of_cluster(client.clone())),
    ))
}

fn list(request: &Request) -> Outcome {
    let count_max = request.parsed.number("count")?.unwrap_or(DEFAULT_COUNT);
    request.connected(async |client| {
        let (mut failed, terms, schemas) = begin(request, client).await?;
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
    let group = request.name();
    request.connected(async |client| {
        let (admin, (mut failed, terms, schemas)) = (client.admin(), begin(request, client).await?);
        let mut gaps = std::mem::take(&mut failed.gaps);
        let drops_all = !is_retry && terms.is_empty();
        gaps.extend(forgotten(&failed).filter(|_| !drops_all));
        // A leader knows only its log's start, and not which records compaction has removed.
        if !drops_all {
            let mut present = select(client, &failed, ("", &schemas)).await?;
            gaps.extend(
                deleted(failed.count() - present.count()).filter(|_| present.gaps.is_empty()),
            );
            gaps.append(&mut present.gaps);
            failed = if terms.is_empty() {
                present
            } else {
                select(client, &present, (terms, &schemas)).await?
            };
            gaps.append(&mut failed.gaps);
        }
        request.check_right(&admin, Operation::Read, (ResourceKind::Group, group)).await?;
        let also = if drops_all { failed.forgotten() } else { 0 };
        let records = |count: i64| {
            format!(
                "{} of the group {group}",
                counted((count + also).unsigned_abs(), "failed record")
            )
        };
        if !is_retry {
            request.confirm(&format!("Forget {}", records(failed.count())))?;
        }
        let mut count = if request.is_dry_run() { failed.count() } else { 0 };
        for (at, marks) in failed.partitions.iter().filter(|_| !request.is_dry_run()) {
            count += queue::change(
                &admin,
                (group, at),
                marks,
                if is_retry { Step::Retry } else { Step::Drop },
                PATIENCE,
            )
            .await?;
            if drops_all && marks.forgotten > 0 {
                queue::ask(&admin, group, at, Step::DropForgotten, PATIENCE).await?;
            }
        }
        gaps.extend(deleted(failed.count() - count).filter(|_| is_retry));
        let verbs = if is_retry { ["Retried", "retry"] } else { ["Dropped", "drop"] };
        request.report(
            verbs,
            &records(count),
            json!({ "group": group, "records": count + also }),
        )?;
        end(&gaps)
    })
}

/// The failed records that are in their topics, and match the terms.
async fn select(
    client: &Client,
    failed: &Failed,
    search: (&str, &Arc<Schemas>),
) -> Outcome<Failed> {
    let mut partitions = BTreeMap::<TopicPartition, Marks>::new();
    let keep = |record: kalda_client::ConsumedRecord, mark| {
        partitions.entry(record.partition).or_default().set(mark);
        true
    };
    let gaps = failed.read(client, search, keep).await?;
    Ok(Failed { partitions, gaps: gaps.iter().map(ToString::to_string).collect() })
}

fn deleted(count: i64) -> Option<String> {
    let records = counted(count.unsigned_abs(), "failed record");
    (count > 0).then(|| format!("the topics no longer have {records}. After a retry of the others, `kalda queue drop` ends the alert"))
}

fn forgotten(failed: &Failed) -> Option<String> {
    let count = failed.forgotten().unsigned_abs();
    (count > 0).then(|| {
        format!(
            "the group had too many failures to keep the offsets of {}",
            counted(count, "earlier record")
        )
    })
}

fn end(gaps: &[String]) -> Outcome {
    gaps.iter().for_each(|gap| complain!("Incomplete: {gap}."));
    if gaps.is_empty() { Ok(()) } else { Err(Failure::Code(INCOMPLETE)) }
}
