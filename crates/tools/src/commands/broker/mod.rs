//! `broker drain`, `broker undrain` and `broker decommission`, which Kafka does not have. `drain`
//! moves the leaderships of a broker before maintenance, and `undrain` moves them back.
//! `decommission` moves all replicas before the broker is removed.
//!
//! The commands report their progress. They can be interrupted and repeated, because each run plans
//! the remaining work from the current state of the cluster.

mod drain;
mod list;
mod plan;

use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_model::BrokerId;

use super::args::{dry_run, flag, json, number, operand, yes};
use super::cluster_file::check::check_broker_names;
use super::{Command, Request, settings};
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};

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
            |it| block_on(work(&it.parsed)?.drain()),
        )
        .example("broker drain 2")
        .args(moving()),
        Command::of_cluster(
            "undrain",
            "Gives a broker its leaders back, or takes a decommissioned broker back.",
            |it| block_on(work(&it.parsed)?.undrain()),
        )
        .args(moving()),
        Command::of_cluster(
            "decommission",
            "Moves every replica away from a broker, and ends its registration.",
            |it| block_on(work(&it.parsed)?.decommission()),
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
    let (id, changes) = (request.parsed.number("id")?.map(BrokerId), settings::changes(request)?);
    let owner = id.map_or("brokers".to_owned(), |id| format!("broker {id}"));
    request.connected(async |client| {
        let admin = client.admin();
        let running = admin
            .nodes()
            .await?
            .into_iter()
            .map(|it| it.id)
            .find(|it| id.is_none_or(|id| id == *it));
        let absent = || {
            Failure::Message(format!(
                "The {owner} does not run. `kalda broker list` shows the brokers."
            ))
        };
        let set = changes.iter().filter(|it| it.value.is_some()).map(|it| &*it.name);
        check_broker_names(&admin, running.ok_or_else(absent)?, set).await?;
        settings::alter(request, &admin, (&resource(request), &owner), &changes).await
    })?;
    settings::report(request, &owner, &changes, serde_json::json!({ "id": id.map(|it| it.0) }))
}

fn work(parsed: &Parsed) -> Outcome<drain::Work> {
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
    Ok(drain::Work {
        admin,
        options,
        broker: broker(parsed)?,
        batch,
        is_dry,
        format: Format::of(parsed)?,
    })
}
