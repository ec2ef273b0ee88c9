//! `topic erase`: removes records from every replica, tiered object and scheduled backup, and reports it.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::{Admin, Client};
use kalda_env::{Clock, OsRng, SystemClock};
use kalda_extensions::calls::erase::BEFORE_CLAIM;
use kalda_inspect::find::CONSUMER;
use kalda_moves::erase::{
    self, ErasurePlace, ErasureReport, ErasureTarget, Kind, Order, SetAside, Wanted,
};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::dead_letters::{self, Letters};
use super::erase_preview as preview;
use crate::commands::args::{dry_run, flag, number, operand, option, yes};
use crate::commands::consume::{key_hex, key_of};
use crate::commands::restore::INCOMPLETE;
use crate::commands::{Command, Request};
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::output::{complain, print_line};
use crate::report::time;

pub(super) fn command() -> Command {
    Command::of_cluster("erase", "Removes records from every replica, tiered object and scheduled backup.", run)
        .notes("All other records keep their offsets. An erasure cannot be undone.")
        .example("topic erase orders --key customer-17 --dry-run")
        .args([
            option("key", "KEY", "Erase all records that have this key now."),
            key_hex(),
            number("partition", "PARTITION", "Only this partition."),
            number("offset", "OFFSET", "Erase this record of --partition.").requires("partition"),
            flag("remove-set-aside", "Brokers also remove the damaged records and stray replicas of these partitions that they have set aside."),
            number("timeout", "SECONDS", "Fail after this time. The erasure stays open. (default: wait forever)"),
            flag("resume", "Wait for the open erasures, and report them.").conflicts_with_all([
                "partition",
                "remove-set-aside",
                "dry-run",
            ]),
            option("withdraw", "ID", "End an open erasure. Copies that are not erased yet stay.").conflicts_with_all([
                "timeout",
                "json",
                "partition",
                "remove-set-aside",
                "dry-run",
            ]),
            dry_run().help("Count the records that match, and erase nothing."),
            yes(),
            flag("json", "Print the report as JSON."),
            operand("topic"),
        ])
        .one_of(&["key", "key-hex", "offset", "resume", "withdraw"])
}

/// How often the tool says what it waits for.
const NOTE_EVERY: Duration = Duration::from_secs(5);
/// The most places in such a note.
const NOTE_LINES: usize = 10;

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let mut properties = gather(parsed, &["command-config"], &[])?;
    CONSUMER.iter().for_each(|(name, value)| properties.set(*name, *value));
    block_on(erase(&client(parsed, properties, "topic")?, parsed))
}

async fn erase(client: &Client, parsed: &Parsed) -> Outcome {
    let admin = &client.admin();
    let (topic, key) = (parsed.value("topic")?.unwrap_or_default(), key_of(parsed)?);
    let limit = parsed.number("timeout")?.map(Duration::from_secs);
    let mut orders = erase::open_orders(admin, topic).await?;
    if let Some(id) = parsed.value("withdraw")? {
        let order = orders.iter().find(|order| format!("{:016x}", order.id) == id);
        let order =
            order.ok_or_else(|| Failure::Message(format!("{id} is not an open erasure")))?;
        erase::close(admin, topic, order.id).await?;
        return Ok(print_line(&format!("The erasure {id} is withdrawn. Copies may remain."))?);
    }
    let wanted = match (&key, parsed.number("partition")?, parsed.number("offset")?) {
        (Some(key), partition, _) => Some(Wanted::Key(key, partition)),
        (_, Some(partition), Some(offset)) => Some(Wanted::Record { partition, offset }),
        _ => None,
    };
    if let Some(wanted) = wanted {
        let mut order = erase::prepare(admin, topic, wanted, &OsRng).await?;
        if parsed.has("remove-set-aside") {
            order.set_aside = SetAside::Remove;
        }
        preview::check(client, topic, wanted).await?;
        if !preview::goes_on(client, parsed, (topic, key.as_deref()), &order).await? {
            return Ok(());
        }
        orders = vec![erase::place(admin, topic, &order).await?];
    } else if orders.is_empty() {
        complain!("{topic} has no open erasure.");
    }
    let deadline = limit.map(|limit| Instant::now() + limit);
    let mut outcome = Ok(());
    for order in orders {
        let mut report = ErasureReport::new(topic, order);
        let completed_ms = follow(admin, &mut report, deadline).await?;
        let letters = dead_letters::find(client, topic, &report.order).await?;
        // The order goes last, so that an interruption loses no report.
        print_line(&match parsed.has("json") {
            true => to_json(&report, &letters, completed_ms).to_string(),
            false => {
                text(&report, &letters, completed_ms)
                    + &String::from_iter(letters.iter().map(letters_text))
            }
        })?;
        erase::close(admin, topic, report.order.id).await?;
        if copies_remain(&report, &letters) {
            outcome = Err(Failure::Code(INCOMPLETE));
        }
    }
    outcome
}

/// Whether the cluster knows of copies that the erasure has not reached.
fn copies_remain(report: &ErasureReport, letters: &[Letters]) -> bool {
    letters.iter().any(|it| it.found.is_ok())
        || report.places.iter().any(|(_, it)| !["", BEFORE_CLAIM].contains(&&*it.unreached))
}

/// Waits until the last copy is gone, and returns the time of that.
async fn follow(
    admin: &Admin,
    report: &mut ErasureReport,
    deadline: Option<Instant>,
) -> Result<i64, Failure> {
    let mut waited_until_ms = report.order.time_ms;
    let mut was_waiting = false;
    let (id, mut note_at) = (report.order.id, Instant::now() + NOTE_EVERY);
    loop {
        report.ask_all(admin).await?;
        // Brokers report no time for the end of an obstacle, such as a journal or a broker that was down.
        let is_waiting = report.open().any(|(_, place)| !place.kind.comes_last());
        if std::mem::replace(&mut was_waiting, is_waiting) {
            waited_until_ms = waited_until_ms.max(SystemClock::new().wall_ms().0);
        }
        if report.is_complete() {
            let done = report.places.iter().filter_map(|(_, place)| place.done_ms);
            return Ok(done.fold(waited_until_ms, i64::max));
        }
        let is_late = deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if is_late || Instant::now() >= note_at {
            note_at = Instant::now() + NOTE_EVERY;
            for (broker, place) in report.open().take(NOTE_LINES) {
                complain!(
                    "The erasure {id:016x} waits for {}: {}",
                    place.name(*broker),
                    place.waits_for
                );
            }
        }
        if is_late {
            return Err(Failure::Message(format!(
                "The erasure {id:016x} is not complete, and stays open. Finish it with: kalda topic erase {} --resume",
                report.topic
            )));
        }
    }
}

/// The records, without the key: a report is kept for longer than the data may be.
fn subject(order: &Order) -> String {
    match (order.target, order.bounds.first_key_value()) {
        (ErasureTarget::Offset, Some((partition, bound))) => {
            format!("offset {} of partition {partition}", bound.end - 1)
        }
        (ErasureTarget::Key { salt, digest, .. }, _) => {
            format!(
                "one key; SHA-256 of the salt {} and the key: {}",
                hex::encode(salt),
                hex::encode(digest)
            )
        }
        _ => "none".to_owned(),
    }
}

fn text(report: &ErasureReport, letters: &[Letters], completed_ms: i64) -> String {
    let end = if copies_remain(report, letters) { "Incomplete:" } else { "Complete:  " };
    let order = &report.order;
    let mut lines = vec![
        format!("Erasure:    {:016x}", order.id),
        format!("Topic:      {}", report.topic),
        format!("Records:    {}", subject(order)),
        format!("Ordered by: {}", order.by.escape_debug()),
        format!("Ordered:    {}", time(order.time_ms)),
        format!("{end} {}", time(completed_ms)),
    ];
    let mut unchanged: BTreeMap<Kind, usize> = BTreeMap::new();
    for (broker, place) in &report.places {
        if place.count == 0 {
            // An earlier leader may have done all of a tier.
            let is_same =
                |it: &ErasurePlace| (it.kind, it.partition) == (Kind::Tier, place.partition);
            let mut others = report.places.iter().filter(|(_, it)| it.count > 0 && is_same(it));
            if place.kind != Kind::Tier || others.next().is_none() {
                *unchanged.entry(place.kind).or_default() += 1;
            }
            continue;
        }
        let offsets: Vec<String> = place.offsets.iter().map(i64::to_string).collect();
        let more = if place.count > offsets.len() as u64 { ", …" } else { "" };
        let offsets = match offsets.is_empty() {
            true => String::new(),
            false => format!(" (offsets {}{more})", offsets.join(", ")),
        };
        let (name, when) = (place.name(*broker), time(place.done_ms.unwrap_or_default()));
        lines.push(format!("Removed:    {} from {name} at {when}{offsets}", place.count));
    }
    lines.extend(unchanged.into_iter().map(|(kind, count)| match kind {
        Kind::Backups => "None found: in the scheduled backups".to_owned(),
        Kind::Tables => "None found: in the Iceberg tables".to_owned(),
        Kind::Tier => format!("None found: in {count} of the partitions in the object store"),
        Kind::Replica | Kind::Broker => format!("None found: in {count} of the replicas"),
    }));
    let is_scheduled = report.places.iter().any(|(_, place)| place.kind == Kind::Backups);
    let scheduled = if is_scheduled { "" } else { "none are scheduled; " };
    lines.push(format!("Backups:    {scheduled}other backups and mirrors are unchanged"));
    if is_scheduled || report.places.iter().any(|(_, place)| place.kind == Kind::Tier) {
        lines.push("Counts:     for the store and the backups, exact unless a broker has restarted or a leader has changed".to_owned());
    }
    lines.extend(unreached(report).iter().map(|it| format!("Unchecked:  {it}")));
    lines.join("\n")
}

/// What may still have the records, and what no broker can change.
fn unreached(report: &ErasureReport) -> Vec<String> {
    let places = || report.places.iter().map(|(_, place)| place);
    let mut all: Vec<_> =
        places().map(|it| it.unreached.clone()).filter(|it| !it.is_empty()).collect();
    all.sort();
    all.dedup();
    // <https://cloud.google.com/storage/docs/soft-delete> is on by default.
    if places().any(|it| matches!(it.kind, Kind::Tier | Kind::Backups | Kind::Tables)) {
        all.push("what a bucket keeps by itself: old versions, locked objects, and soft deletion (7 days by default at Google)".to_owned());
    }
    all
}

fn letters_text(Letters { topic, found }: &Letters) -> String {
    match found {
        Err(error) => format!("\nUnchecked:  the dead letters in {topic}: {error}"),
        Ok(places) => {
            let command = |(partition, offset): &(i32, i64)| {
                format!(
                    "\n            kalda topic erase {topic} --partition {partition} --offset {offset}"
                )
            };
            format!(
                "\nRemaining:  {} dead letter(s) in {topic}, which --redrive would write back. Erase them too:{}",
                places.len(),
                String::from_iter(places.iter().map(command))
            )
        }
    }
}

fn to_json(report: &ErasureReport, letters: &[Letters], completed_ms: i64) -> Value {
    let of_topic = |Letters { topic, found }: &Letters| match found {
        Err(error) => vec![json!({"topic": topic, "error": error})],
        Ok(places) => Vec::from_iter(places.iter().map(
            |(partition, offset)| json!({"topic": topic, "partition": partition, "offset": offset}),
        )),
    };
    let place = |(broker, place): &(i32, ErasurePlace)| {
        json!({
            "place": format!("{:?}", place.kind).to_lowercase(),
            "broker": broker,
            "partition": place.partition,
            "removed": place.count,
            "offsets": place.offsets,
            "time": place.done_ms.map(time),
        })
    };
    json!({
        "erasure": format!("{:016x}", report.order.id),
        "topic": report.topic,
        "records": subject(&report.order),
        "orderedBy": report.order.by,
        "ordered": time(report.order.time_ms),
        "complete": time(completed_ms),
        "copiesRemain": copies_remain(report, letters),
        "places": report.places.iter().map(place).collect::<Vec<_>>(),
        "unchecked": unreached(report),
        "deadLetters": letters.iter().flat_map(of_topic).collect::<Vec<_>>(),
    })
}
