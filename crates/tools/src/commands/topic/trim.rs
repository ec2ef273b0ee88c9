//! `topic trim`: deletes the records before an offset or a time.

use std::collections::BTreeMap;

use kalda_client::admin::{Operation, ResourceKind};
use kalda_client::{Admin, TopicPartition};
use kalda_operations::kinds::{self, Change};
use kalda_operations::reset::{self, Move, Target};
use serde_json::json;

use crate::commands::args::{dry_run, json, operand, option, yes};
use crate::commands::partition::{self, SOME};
use crate::commands::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::moment::moment_ms;

const POSITIONS: &str = "an offset, an age such as 7d-ago, or a time such as 2026-03-01T12:00:00Z";

pub(super) fn command() -> Command {
    Command::of_cluster("trim", "Deletes the records before an offset or a time.", run)
        .notes(SOME)
        .needs("Delete and DescribeConfigs on the topic")
        .example("topic trim orders --before 7d-ago")
        .args([
            operand("TOPIC"),
            option(
                "before",
                "POSITION",
                "The first record that stays: an offset, an age such as 7d-ago, or a time.",
            )
            .required(true),
            dry_run(),
            yes(),
            json(),
        ])
}

fn run(request: &Request) -> Outcome {
    super::refuse_internal(request, "delete-records")?;
    let text = request.parsed.value("before")?.unwrap_or_default();
    let offset = text.parse().ok().filter(|it| *it >= 0).map(Target::Offset);
    let before = offset.or_else(|| moment_ms(text).map(Target::Time));
    let before = before.ok_or_else(|| Failure::usage(format!("--before takes {POSITIONS}.")))?;
    request.connected(async |client| {
        let admin = client.admin();
        let cuts = plan(request, &admin, before).await?;
        let describe = |(start, it): &(i64, Move)| {
            format!("offsets {start} to {} of {}-{}", it.new - 1, it.topic, it.partition)
        };
        if cuts.is_empty() {
            crate::output::complain!("No record is before {text}.");
            return Ok(());
        }
        request
            .confirm(&format!("Delete {}", Vec::from_iter(cuts.iter().map(describe)).join(", ")))?;
        for cut @ (_, Move { topic, partition, new, .. }) in &cuts {
            if !request.is_dry_run() {
                admin
                    .delete_records(&TopicPartition::new(topic.as_str(), *partition), *new)
                    .await?;
            }
            let data = json!({ "topic": topic, "partition": partition, "start": new });
            request.report(["Deleted", "delete"], &describe(cut), data)?;
        }
        Ok(())
    })
}

/// The partitions that lose records, each with its present start.
async fn plan(request: &Request, admin: &Admin, before: Target) -> Outcome<Vec<(i64, Move)>> {
    let topic = partition::chosen(admin, request.name()).await?;
    let name = &*topic.name;
    request.check_right(admin, Operation::Delete, (ResourceKind::Topic, name)).await?;
    if let Some(why) = kinds::of(admin, name).await?.obstacle(Change::Empty) {
        return Err(Failure::Message(format!("Nothing was deleted from {name}: {why}.")));
    }
    if matches!(before, Target::Offset(_))
        && topic.partitions.len() > 1
        && !request.name().contains(':')
    {
        return Err(Failure::usage(format!(
            "Each partition has its own offsets. Name one, as in {name}:0."
        )));
    }
    let all = Vec::from_iter(topic.partitions.iter().map(|it| TopicPartition::new(name, it.index)));
    let starts = reset::preview(admin, &all, &BTreeMap::new(), Target::Earliest).await?;
    let moves = reset::preview(admin, &all, &BTreeMap::new(), before).await?;
    if let Target::Offset(offset) = before
        && let Some(Move { partition, end, .. }) = moves.iter().find(|it| it.end < offset)
    {
        return Err(Failure::Message(format!(
            "{name}-{partition} ends at offset {end}. Nothing was deleted."
        )));
    }
    let cuts = starts.into_iter().map(|it| it.new).zip(moves);
    Ok(cuts.filter(|(start, it)| *start < it.new).collect())
}
