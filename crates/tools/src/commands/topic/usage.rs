//! `kalda topic usage`

use std::sync::Arc;
use std::time::Duration;

use kalda_client::admin::{Operation, ResourceKind};
use kalda_env::{Clock as _, SystemClock};
use kalda_extensions::calls::usage::SAMPLER;
use kalda_inspect::hot_keys::{self, HotKeys};
use kalda_inspect::schemas::Schemas;
use kalda_inspect::usage::{Survey, Usage};
use serde_json::json;

use crate::commands::args::{json, operand};
use crate::commands::{Command, Request};
use crate::connect::{block_on, responding_client};
use crate::failure::{Failure, Outcome};
use crate::options::Format;
use crate::table::{cells, render, texts};

/// How long a command waits for one of several brokers.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

pub(super) fn command() -> Command {
    Command::of_cluster(
        "usage",
        "Shows who reads and writes a topic, and the keys that make a partition hot.",
        run,
    )
    .notes("The rates are those of the last minute. The command fails if a broker does not report.")
    .needs("Describe on the topic, and Read for the keys")
    .example("topic usage orders")
    .args([operand("TOPIC"), json()])
}

/// A time to the second.
pub(in crate::commands) fn moment(ms: i64) -> String {
    crate::report::time(ms - ms.rem_euclid(1000)).replace(".000Z", "Z")
}

fn run(request: &Request) -> Outcome {
    let name = request.name();
    let (usage, keys) = block_on(async {
        let client = responding_client(&request.parsed, SAMPLER).await?;
        let admin = client.admin();
        super::existing(request, &admin).await?;
        let topic = admin.describe_topic(&name.into(), i32::MAX).await?;
        let usage = Survey::take(&admin, Some(name), PATIENCE).await?.of(&topic);
        if !admin.allowed_operations(ResourceKind::Topic, name).await?.contains(&Operation::Read) {
            return Ok((usage, None));
        }
        let (schemas, now) =
            (Arc::new(Schemas::of_cluster(client.clone())), SystemClock::new().wall_ms());
        let keys = hot_keys::find(&client, &topic, &schemas, (now, PATIENCE)).await;
        let failed = |why| HotKeys {
            unknown: vec![format!("The keys are unknown: {why}")],
            ..HotKeys::default()
        };
        Ok((usage, Some(keys.unwrap_or_else(failed))))
    })?;
    let mut data = json!(usage);
    data["topic"] = name.into();
    data["hotKeys"] = json!(keys);
    let of_keys =
        keys.as_ref().map_or("The keys need the right Read on the topic.".to_owned(), keys_text);
    let text = format!("{}\n{}", usage_text(&usage), of_keys.trim_end());
    crate::report::print(Format::of(&request.parsed)?, &text, &data)?;
    let unknown = usage.unknown.into_iter().chain(keys.into_iter().flat_map(|keys| keys.unknown));
    match Vec::from_iter(unknown).join(" ") {
        none if none.is_empty() => Ok(()),
        why => Err(Failure::Message(why)),
    }
}

fn usage_text(usage: &Usage) -> String {
    let last = |ms: Option<i64>| ms.map_or("none known".to_owned(), moment);
    let size = usage.size.map_or("-".to_owned(), |bytes| format!("{bytes} bytes"));
    let since = usage.known_since.map_or("unknown".to_owned(), moment);
    let (write, read) = (last(usage.last_write), last(usage.last_read));
    let facts = format!(
        "Size:          {size}\nLast write:    {write}\nLast read:     {read}\nClients since: {since}\n"
    );
    if usage.clients.is_empty() {
        return format!("{facts}\nNo reader or writer is known.\n");
    }
    let rows = usage.clients.iter().map(|row| {
        let (client, rate) = (&row.client, row.bytes_per_second.round() as u64);
        let [id, library, version] = [&client.client_id, &client.library, &client.version]
            .map(|name| Some(name).filter(|name| !name.is_empty()));
        cells![row.role, client.user, id, library, version, rate, row.bytes, moment(row.last_ms)]
    });
    let header =
        ["ROLE", "USER", "CLIENT-ID", "LIBRARY", "VERSION", "BYTES/S", "BYTES", "LAST-SEEN"];
    format!("{facts}\n{}", render(&header, &texts(&Vec::from_iter(rows))))
}

fn keys_text(found: &HotKeys) -> String {
    if found.partitions.is_empty() {
        return "There are no records to sample.".to_owned();
    }
    let percent = |share: f64| format!("{:.0}%", share * 100.0);
    let mut rows = Vec::new();
    for hot in &found.partitions {
        let row = |key: &str, share: Option<f64>| {
            cells![hot.partition, percent(hot.share), key, share.map(percent), hot.sampled]
        };
        rows.extend(
            hot.keys
                .iter()
                .map(|key| row(key.key.as_deref().unwrap_or("(no key)"), Some(key.share))),
        );
        rows.extend(hot.keys.is_empty().then(|| row("(no frequent key)", None)));
    }
    render(&["PARTITION", "OF-TOPIC", "KEY", "OF-PARTITION", "SAMPLED"], &texts(&rows))
}
