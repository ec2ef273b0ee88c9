//! `broker drain`, `broker undrain` and `broker decommission`, which Kafka does not have. `drain`
//! moves the leaderships of a broker before maintenance, and `undrain` moves them back.
//! `decommission` moves all replicas before the broker is removed.
//!
//! The commands report their progress. They can be interrupted and repeated, because each run plans
//! the remaining work from the current state of the cluster.

mod list;

use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_model::BrokerId;
use kalda_operations::drain::Work;
use kalda_operations::settings::Owner;

use super::args::{dry_run, flag, json, number, operand, yes};
use super::{Command, Request, settings};
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::{complain, print_line};

pub(super) fn command() -> Command {
    let id = || operand("id").value_parser(clap::value_parser!(i32).range(0..));
    let moving = || [id(), dry_run(), json()];
    Command::noun(
        "broker",
        "Shows brokers, changes their settings, and moves leaders or replicas off them.",
    )
    .verbs([
        Command::of_cluster(
            "list",
            "Lists the brokers with their shares of the partitions.",
            |it| block_on(list::list(&it.parsed)),
        )
        .args([json()]),
        Command::of_cluster("describe", "Shows a broker with its log directories.", describe)
            .args([id(), settings::shown(), json()]),
        Command::of_cluster(
            "alter",
            "Changes the settings of a broker, or of all brokers, without a restart.",
            alter,
        )
        .needs("AlterConfigs and DescribeConfigs on the cluster")
        .example("broker alter --all -c log.retention.ms=30d")
        .args([
            id().required(false),
            flag("all", "Change the default of all brokers. A broker's own value comes first."),
            settings::config(),
            settings::unset(),
            dry_run(),
            yes(),
            json(),
        ])
        .one_of(&["id", "all"])
        .some_of(&["config", "unset"]),
        Command::of_cluster(
            "drain",
            "Moves every leader away from a broker, and keeps them away.",
            |it| work(&it.parsed, async |work| work.drain().await),
        )
        .example("broker drain 2")
        .args(moving()),
        Command::of_cluster(
            "undrain",
            "Gives a broker its leaders back, or takes a decommissioned broker back.",
            |it| work(&it.parsed, async |work| work.undrain().await),
        )
        .args(moving()),
        Command::of_cluster(
            "decommission",
            "Moves every replica away from a broker, and ends its registration.",
            |it| work(&it.parsed, async |work| work.decommission().await),
        )
        .args(moving())
        .args([number(
            "batch",
            "COUNT",
            "How many partitions are moved at a time. (default: 50)",
        )]),
    ])
}

/// The default of `--batch`.
const BATCH: usize = 50;

fn broker(parsed: &Parsed) -> Outcome<BrokerId> {
    Ok(BrokerId(parsed.number("id")?.expect("clap demands the id")))
}

/// Without an id, the default of all brokers.
fn resource(request: &Request) -> ConfigResource {
    ConfigResource { kind: ResourceType::Broker, name: request.name().to_owned() }
}

fn describe(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    match parsed.has("settings") {
        true => settings::describe(request, &resource(request)),
        false => block_on(list::describe(parsed, broker(parsed)?)),
    }
}

fn alter(request: &Request) -> Outcome {
    request.operate(settings::changes(request, Owner::Broker(request.name().to_owned()))?)
}

fn work(
    parsed: &Parsed,
    run: impl AsyncFnOnce(&Work<'_>) -> kalda_operations::Result<String>,
) -> Outcome {
    let batch = match parsed.number::<i32>("batch")? {
        None => BATCH,
        Some(count) => usize::try_from(count).ok().filter(|count| *count > 0).ok_or_else(|| {
            Failure::usage(format!("--batch: {count} partitions cannot be moved at a time"))
        })?,
    };
    let admin = admin_client(parsed, "adminclient-1")?.admin();
    let mut options =
        format!("--bootstrap-server {}", parsed.value("bootstrap-server")?.unwrap_or_default());
    if let Some(file) = parsed.value("command-config")? {
        options = format!("{options} --command-config {file}");
    }
    let is_dry = parsed.has("dry-run");
    let (broker, format) = (broker(parsed)?, Format::of(parsed)?);
    // Progress must not mix with JSON. A closed output shows with the result.
    let say = &|line: &str| {
        if format == Format::Text { drop(print_line(line)) } else { complain!("{line}") }
    };
    let text =
        block_on(async { Ok(run(&Work { admin, options, broker, batch, is_dry, say }).await?) })?;
    crate::report::print(
        format,
        &text,
        &serde_json::json!({ "broker": broker.0, "dryRun": is_dry, "result": text }),
    )
}
