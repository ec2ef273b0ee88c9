//! `balance`, which Kafka does not have: shows the plan of the balancer and its effect, and sets its mode.

use kalda_operations::Actor;
use kalda_operations::settings::{Alter, Owner};
use serde_json::Value;

use super::args::{formats, option};
use super::{Command, Request};
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::output::print_line;
use crate::table::render;

pub(super) fn command() -> Command {
    Command::of_cluster("balance", "Shows which partitions the cluster moves to give every broker its share, and why.", run)
        .example("balance --mode plan")
        .args([option("mode", "on|plan|off", "Change the setting balance of the cluster. With plan and off, its moves in progress are cancelled.")])
        .args(formats())
}

/// The most planned moves in the text.
const SHOWN_MAX: usize = 30;

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let (format, mode) = (Format::of(parsed)?, parsed.value("mode")?);
    let client = admin_client(parsed, "adminclient-1")?;
    block_on(async {
        let mut status: Value = serde_json::from_str(&client.admin().describe_balance().await?)
            .map_err(|_| {
                let text = "The active controller has no balancer: it runs Apache Kafka";
                Failure::Message(text.to_owned())
            })?;
        if let Some(mode) = mode {
            Actor::of(&client)
                .run(Alter::chosen(
                    Owner::Broker(String::new()),
                    [("balance", Some(mode.to_owned()))],
                ))
                .await?;
            status["mode"] = mode.into();
        }
        match format {
            Format::Text => Ok(print_line(&text(&status))?),
            Format::Data(encoding) => encoding.print(&status),
        }
    })
}

fn text(status: &Value) -> String {
    let (moving, brokers, held) =
        (list(&status["moving"]), list(&status["brokers"]), &status["held"]);
    let planned = status["plannedCount"].as_u64().unwrap_or(0);
    let mode = match status["mode"].as_str() {
        Some("on") => "The balancer is on.",
        Some("plan") => "The balancer only plans; `--mode on` lets it move partitions.",
        _ => return "The balancer is off; `--mode plan` shows what it would do.".to_owned(),
    };
    let mut parts = vec![match status["waiting"].as_str() {
        Some(why) => format!("{mode} It waits, because {why}."),
        None if planned == 0 && moving.is_empty() => format!("{mode} It has nothing to move."),
        None => format!(
            "{mode} Moving: {}. Planned: {planned}, with {} MB to copy.",
            moving.len(),
            mega(&status["plannedBytes"])
        ),
    }];
    if !list(&status["leftOut"]).is_empty() {
        parts.push(format!(
            "Brokers that are left out, because they are starting, down, drained or cordoned: {}",
            joined(&status["leftOut"])
        ));
    }
    if !brokers.is_empty() {
        let rows: Vec<_> = brokers.iter().map(effect).collect();
        parts.push(render(&["BROKER", "REPLICAS", "LEADERS", "DISK-MB", "TRAFFIC-MB/S"], &rows));
    }
    let next = list(&status["planned"]).iter().take(SHOWN_MAX).map(|it| row("planned", it));
    let rows: Vec<_> = moving.iter().map(|it| row("moving", it)).chain(next).collect();
    if !rows.is_empty() {
        parts.push(render(&["STATE", "PARTITION", "FROM", "TO", "REASON"], &rows));
    }
    if planned > SHOWN_MAX as u64 {
        parts.push(format!(
            "These are the next {SHOWN_MAX} planned moves; --json lists up to 1000."
        ));
    }
    if !list(held).is_empty() {
        parts.push(format!(
            "Placed by a command, and left alone (balance.hold.ms): {}",
            joined(held)
        ));
    }
    parts.iter().map(|part| part.trim_end()).collect::<Vec<_>>().join("\n\n")
}

/// What a broker has before the plan and after it.
fn effect(broker: &Value) -> Vec<String> {
    let cell = |name: &str, show: fn(&Value) -> String| {
        let [before, after] = ["before", "after"].map(|when| show(&broker[when][name]));
        if before == after { before } else { format!("{before} -> {after}") }
    };
    vec![
        plain(&broker["id"]),
        cell("replicas", plain),
        cell("leaders", plain),
        cell("bytes", mega),
        cell("bytesPerSecond", mega),
    ]
}

fn row(state: &str, it: &Value) -> Vec<String> {
    let partition = format!("{}-{}", plain(&it["topic"]), it["partition"]);
    vec![state.to_owned(), partition, joined(&it["from"]), joined(&it["to"]), plain(&it["reason"])]
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn joined(value: &Value) -> String {
    list(value).iter().map(plain).collect::<Vec<_>>().join(",")
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn mega(bytes: &Value) -> String {
    format!("{:.1}", bytes.as_f64().unwrap_or(0.0) / 1e6)
}
