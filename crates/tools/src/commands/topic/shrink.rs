//! `topic shrink`, which Kafka does not have: gives a topic fewer partitions.

use std::time::Duration;

use kalda_client::Admin;
use kalda_env::{Clock as _, SystemClock};
use kalda_moves::shrink::{
    GroupPlan, KeyOrder, Shrink, ShrinkOptions, ShrinkPlan, Shrunk, await_rebalances,
};
use kalda_operations::Partitioner;
use kalda_operations::units::duration_ms;
use serde_json::{Value, json};

use crate::commands::args::{flag, formats, operand, option};
use crate::commands::{Command, Request};
use crate::connect::{admin_client, block_on};
use crate::failure::{Blame, Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, print_line};
use crate::report::{counted, print};

/// The default of `session.timeout.ms`, after which a group drops a member that does not respond, and time for a rebalance.
const REBALANCE_WAIT: Duration = Duration::from_secs(60);

pub(super) fn command() -> Command {
    Command::of_cluster("shrink", "Replaces a topic by one of the same name with fewer partitions.", run)
        .notes("Records keep their order by key, and groups continue where they were.")
        .example("topic shrink orders --partitions 3 --dry-run")
        .args([
            operand("topic"),
            option("partitions", "COUNT", "Its new number of partitions.")
                .short('p')
                .required(true),
            flag("dry-run", "Print what would happen, and change nothing."),
            option("partitioner", "NAME", "How the producers place keys: murmur2 (Java), crc32 (librdkafka), fnv1a (Sarama) or none. (default: found out from the records)"),
            flag("allow-repeats", "Let stopped groups without exact offsets get some records again."),
            flag("allow-reordering", "Go on if a key is in several partitions, and its timestamps do not give it one order."),
            flag("allow-producers", "Go on while producers write. They must send records for removed partitions again."),
            option("pause", "TIME", "How long producers wait for groups and transactions to finish. (default: 20s)"),
            option("timeout", "TIME", "How long running groups may take to catch up before that. (default: 5m)"),
        ])
        .args(formats())
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let (options, format) = (options(parsed)?, Format::of(parsed)?);
    block_on(async {
        let admin = admin_client(parsed, "kalda-shrink")?.admin();
        let key_order = if parsed.has("allow-reordering") { KeyOrder::Any } else { KeyOrder::Kept };
        let shrink = Shrink::prepare_with(&admin, options.clone(), key_order).await?;
        let (plan, mut lines) = (shrink.plan(), describe(shrink.plan(), &options));
        let mut data = data(plan, &options);
        if parsed.has("dry-run") {
            lines.extend(plan.obstacles.iter().map(|it| format!("In the way: {it}.")));
            print(format, &lines.join("\n"), &data)?;
            let is_possible = plan.obstacles.is_empty();
            return if is_possible { Ok(()) } else { Err(Failure::Reported(Blame::Refused)) };
        }
        if matches!(format, Format::Text) {
            print_line(&lines.join("\n"))?;
        }
        let shrunk = shrink.run(&|note| complain!("{note}")).await?;
        let mut lines = vec![format!(
            "Shrunk {} to {}, with {}. Producers waited for {:.1} s.",
            options.topic,
            counted(options.partitions as u64, "partition"),
            counted(shrunk.records, "record"),
            shrunk.paused.as_secs_f64()
        )];
        lines.extend(shrunk.groups.iter().filter(|it| it.repeats > 0).map(describe_group));
        data["records"] = json!(shrunk.records);
        data["pausedMs"] = json!(shrunk.paused.as_millis() as u64);
        data["groups"] = groups_data(&shrunk.groups);
        let printed = print(format, &lines.join("\n"), &data);
        await_groups(&admin, &options, &shrunk).await;
        printed
    })
}

/// A script may add partitions right after this command.
async fn await_groups(admin: &Admin, options: &ShrinkOptions, shrunk: &Shrunk) {
    if shrunk.groups.iter().any(|it| it.has_members) {
        complain!("Waiting for the running groups to rebalance.");
    }
    for group in await_rebalances(admin, options, shrunk, REBALANCE_WAIT).await {
        complain!(
            "Group {group} may still have removed partitions. Restart its consumers before you add partitions to {}, or they can skip records.",
            options.topic
        );
    }
}

fn options(parsed: &Parsed) -> Outcome<ShrinkOptions> {
    let duration = |option, default| {
        let ms = duration_ms(parsed.value(option)?.unwrap_or(default));
        let invalid = || Failure::usage(format!("--{option} takes a time such as 10s or 5m."));
        ms.map(|ms| Duration::from_millis(ms.unsigned_abs())).ok_or_else(invalid)
    };
    let partitioner = parsed.value("partitioner")?.map(|name| {
        let known = Partitioner::ALL.into_iter().find(|it| it.name() == name);
        known.ok_or_else(|| Failure::usage("--partitioner takes murmur2, crc32, fnv1a or none."))
    });
    let partitions = parsed.number::<i32>("partitions")?.filter(|count| *count > 0);
    Ok(ShrinkOptions {
        topic: parsed.value("topic")?.unwrap_or_default().to_owned(),
        partitions: partitions.ok_or_else(|| Failure::usage("--partitions must be at least 1."))?,
        partitioner: partitioner.transpose()?,
        allows_repeats: parsed.has("allow-repeats"),
        allows_producers: parsed.has("allow-producers"),
        timeout: duration("timeout", "5m")?,
        pause: duration("pause", "20s")?,
        attempt: SystemClock::new().wall_ms().0,
    })
}

fn describe(plan: &ShrinkPlan, options: &ShrinkOptions) -> Vec<String> {
    let (topic, count) = (&options.topic, options.partitions);
    let placement = match plan.partitioner {
        Partitioner::None => format!("Each partition P goes into partition P mod {count}."),
        hash => format!("Keys get their partition by {}.", hash.name()),
    };
    let mut lines = vec![
        format!("Plan for {topic}: from {} partitions to {count}.", plan.partitions),
        format!(
            "  Up to {} copied, so the brokers need space for the topic twice. {placement}",
            counted(plan.offsets.unsigned_abs(), "record")
                + if plan.offsets == 1 { " is" } else { " are" }
        ),
        format!(
            "  Records get new offsets, from {} on. Offsets that are stored outside of groups become invalid.",
            plan.first_offset
        ),
        format!(
            "  {} A record that a producer has assigned to a removed partition fails, and the application must send it again.",
            if plan.has_producers {
                "Producers are writing, and will wait at the end."
            } else {
                "No producer is writing just now."
            }
        ),
    ];
    lines.extend(plan.groups.iter().map(|it| format!("  {}", describe_group(it))));
    lines.extend(plan.notes.iter().map(|it| format!("  Note: {it}.")));
    lines
}

fn describe_group(group: &GroupPlan) -> String {
    let id = &group.id;
    match group.repeats.unsigned_abs() {
        _ if group.has_members => {
            format!(
                "Group {id} runs. It reads to the end while the producers wait, and continues from there."
            )
        }
        0 => format!("Group {id} continues with its next record."),
        repeats => format!("Group {id} gets up to {} again.", counted(repeats, "record")),
    }
}

fn data(plan: &ShrinkPlan, options: &ShrinkOptions) -> Value {
    json!({
        "topic": options.topic, "partitionsBefore": plan.partitions, "partitions": options.partitions,
        "offsets": plan.offsets, "partitioner": plan.partitioner.name(), "firstOffset": plan.first_offset,
        "hasProducers": plan.has_producers, "groups": groups_data(&plan.groups), "obstacles": plan.obstacles,
        "notes": plan.notes,
    })
}

fn groups_data(groups: &[GroupPlan]) -> Value {
    let data = |it: &GroupPlan| json!({"group": it.id, "hasMembers": it.has_members, "repeats": it.repeats});
    groups.iter().map(data).collect()
}
