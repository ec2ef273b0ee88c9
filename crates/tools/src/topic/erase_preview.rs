//! Shows what `topic erase` would remove, and asks a person before it does.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use kalda_client::{Client, OffsetSpec, TopicPartition};
use kalda_inspect::find::{KeyReader, Ranges};
use kalda_moves::erase::Order;
use serde_json::json;

use crate::failure::{Blame, Failure, Outcome};
use crate::options::Parsed;
use crate::output::{complain, is_agreed, print_line};

/// Whether to place the order. A script without `--dry-run` reads nothing here, so it needs no right to read.
pub(super) async fn goes_on(
    client: &Client,
    parsed: &Parsed,
    (topic, key): (&str, Option<&[u8]>),
    order: &Order,
) -> Outcome<bool> {
    let is_dry = parsed.has("dry-run");
    if !is_dry && (parsed.has("yes") || !std::io::stdin().is_terminal()) {
        return Ok(true);
    }
    let counts = match key {
        Some(key) => count(client, topic, key, order).await,
        None => Ok(order.bounds.keys().map(|partition| (*partition, 1)).collect()),
    };
    if is_dry {
        let counts = counts?;
        print_line(&match parsed.has("json") {
            true => json!({"topic": topic, "records": counts.values().sum::<u64>(), "partitions": counts}).to_string(),
            false => format!("{}\nNothing was erased.", text(topic, &counts)),
        })?;
        return Ok(false);
    }
    match counts {
        Ok(counts) => complain!("{}", text(topic, &counts)),
        // The right to erase does not include the right to read.
        Err(Failure::Client(error)) => complain!("The records cannot be counted: {error}"),
        Err(other) => return Err(other),
    }
    if is_agreed(
        "Erase them from all replicas, tiered objects, tables and scheduled backups? It cannot be undone.",
    )? {
        return Ok(true);
    }
    complain!("Nothing was erased.");
    Err(Failure::Reported(Blame::Refused))
}

/// The committed records with the key, by partition.
async fn count(
    client: &Client,
    topic: &str,
    key: &[u8],
    order: &Order,
) -> Outcome<BTreeMap<i32, u64>> {
    let (admin, mut ranges, mut counts) = (client.admin(), Ranges::new(), BTreeMap::new());
    if order.bounds.is_empty() {
        return Ok(counts);
    }
    let starts =
        order.bounds.keys().map(|index| (TopicPartition::new(topic, *index), OffsetSpec::Earliest));
    for (at, start) in admin.list_offsets(&starts.collect()).await? {
        let end = order.bounds[&at.partition].end;
        ranges.insert(at, start?.offset.map_or(0, |it| it.0)..end);
    }
    // A reader of committed records would wait for an open transaction.
    let ends = ranges.keys().map(|at| (at.clone(), OffsetSpec::Latest)).collect();
    for (at, stable) in
        admin.list_offsets_as(&ends, kalda_client::config::IsolationLevel::ReadCommitted).await?
    {
        let stable = stable?.offset.map_or(0, |it| it.0);
        ranges.entry(at).and_modify(|range| range.end = range.end.min(stable));
    }
    let mut reader = KeyReader::new(&admin, client.consumer()?, topic, key).await?;
    reader.assign(ranges)?;
    while let Some(records) = reader.next().await? {
        records.iter().for_each(|it| *counts.entry(it.partition.partition).or_default() += 1);
    }
    Ok(counts)
}

fn text(topic: &str, counts: &BTreeMap<i32, u64>) -> String {
    let total: u64 = counts.values().sum();
    let mut lines = vec![format!(
        "{total} committed record(s) of {topic} match. Backups, tables and transactions that were not committed may have more."
    )];
    lines.extend(
        counts.iter().map(|(partition, count)| format!("  partition {partition}: {count}")),
    );
    lines.join("\n")
}
