//! `topic erase`: removes records from every replica, tiered object, scheduled backup, mirror and dead letter topic.

use std::sync::Arc;
use std::time::Duration;

use kalda_client::{Admin, Client};
use kalda_env::{Clock, OsRng, SystemClock};
use kalda_inspect::keys::Key;
use kalda_moves::erase::{self, ErasureReport, SetAside, Wanted};
use kalda_operations::deleted::{self, Deleted};
use kalda_operations::kinds;
use tokio::time::Instant;

use super::dead_letters::Pursuit;
use super::erase_keys::{self, Spelled};
use super::erase_report::Report;
use super::erasure::Erasure;
use super::{erase_mirrors, erase_preview as preview};
use crate::commands::args::{dry_run, flag, number, operand, option, yes};
use crate::commands::consume::{key_hex, key_of};
use crate::commands::restore::INCOMPLETE;
use crate::commands::with_schema::registry;
use crate::commands::{Command, Request};
use crate::connect::{block_on, client, gather};
use crate::failure::{Failure, Outcome};
use crate::options::Parsed;
use crate::output::{complain, print_line};
use crate::report::time;

pub(super) fn command() -> Command {
    Command::of_cluster("erase", "Removes records from every replica, tiered object, scheduled backup and mirror.", run)
        .notes("TOPIC can be a list, such as orders,clicks. Dead letters of the records are erased too. All other records keep their offsets. An erasure cannot be undone.")
        .example("topic erase orders --key customer-17 --dry-run")
        .args([
            option("key", "KEY", "Erase all records that have this key now: as text, as one of Java's numbers, or with a schema."),
            key_hex(),
            flag("prefixed", "All topics whose names begin with TOPIC.").conflicts_with_all(["partition", "withdraw"]),
            option("schema-registry", "URL", "Another schema registry than that of the cluster.").short('r'),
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

/// How long the tool waits.
#[derive(Clone, Copy)]
pub(super) struct Limit<'a> {
    deadline: Option<Instant>,
    /// As `--resume` needs them afterwards.
    topics: &'a str,
}

/// The wait for one order.
pub(super) struct Waiting<'a> {
    limit: Limit<'a>,
    id: u64,
    note_at: Instant,
}

impl<'a> Limit<'a> {
    pub(super) fn wait_for(self, id: u64) -> Waiting<'a> {
        Waiting { limit: self, id, note_at: Instant::now() + NOTE_EVERY }
    }
}

impl Waiting<'_> {
    /// Names the `obstacles` from time to time. Fails after the deadline.
    pub(super) fn go_on(&mut self, obstacles: impl Iterator<Item = String>) -> Outcome {
        let (id, Limit { deadline, topics }) = (self.id, self.limit);
        let is_late = deadline.is_some_and(|deadline| Instant::now() >= deadline);
        if is_late || Instant::now() >= self.note_at {
            self.note_at = Instant::now() + NOTE_EVERY;
            for obstacle in obstacles.take(NOTE_LINES) {
                complain!("The erasure {id:016x} waits for {obstacle}");
            }
        }
        if is_late {
            return Err(Failure::Message(format!(
                "The erasure {id:016x} is not complete, and stays open. Finish it with: kalda topic erase {topics} --resume"
            )));
        }
        Ok(())
    }
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let mut properties = gather(parsed, &["command-config"], &[])?;
    // Records of open and aborted transactions are erased too.
    properties.set("isolation.level", "read_uncommitted");
    block_on(erase(&client(parsed, properties, "topic")?, parsed))
}

async fn erase(client: &Client, parsed: &Parsed) -> Outcome {
    let (admin, timeout) = (&client.admin(), parsed.number("timeout")?.map(Duration::from_secs));
    let deleted = deleted_topics(admin, parsed).await?;
    let topics = topics(admin, parsed, &deleted).await?;
    if let Some(id) = parsed.value("withdraw")? {
        return withdraw(admin, &topics[0], id).await;
    }
    let mut outcome = Ok(());
    for Deleted { id, head, .. } in
        deleted.iter().filter(|topic| !topics.contains(&topic.head.name))
    {
        complain!(
            "Incomplete: {} is deleted, and nothing was erased there. Undelete it with --id={id} and repeat the command, or purge it. To erase from its tables and backups, create it again.",
            head.name
        );
        outcome = Err(Failure::Code(INCOMPLETE));
    }
    let names = topics.join(",");
    let erasures = match parsed.has("resume") {
        true => resume(admin, &topics).await?,
        false => match order(client, parsed, &topics, &deleted).await? {
            Some(erasures) => erasures,
            None => return outcome,
        },
    };
    let limit = Limit { deadline: timeout.map(|it| Instant::now() + it), topics: &names };
    // Brokers complete these orders even if this command ends early.
    let mut pursuits = Vec::new();
    for erasure in &erasures {
        let mut pursuit = Pursuit::new(admin, &erasure.topic).await?;
        if !parsed.has("resume") {
            pursuit.order(client, erasure).await;
        }
        pursuits.push(pursuit);
    }
    for (erasure, pursuit) in erasures.into_iter().zip(pursuits) {
        let unreached = in_deleted(&erasure, &deleted);
        let mut report = finish(client, erasure, pursuit, limit).await?;
        unreached.into_iter().for_each(|what| report.doubt(what));
        // The orders go last, so that an interruption loses no report.
        print_line(&if parsed.has("json") { report.to_json().to_string() } else { report.text() })?;
        close(admin, &report.erasure).await?;
        if report.copies_remain() {
            outcome = Err(Failure::Code(INCOMPLETE));
        }
    }
    outcome
}

/// The deleted topics of the same name that may have the key. An offset means nothing there.
pub(super) fn in_deleted(erasure: &Erasure, deleted: &[Deleted]) -> Vec<String> {
    let is_by_key = erasure.orders[0].target != erase::ErasureTarget::Offset;
    let text = |Deleted { id, head, .. }: &Deleted| {
        format!(
            "the deleted topic {0}, which the brokers keep until {1}. They erase the key if it comes back. `kalda topic purge {0} --id={id}` removes it now",
            head.name,
            time(head.until_ms)
        )
    };
    deleted.iter().filter(|topic| is_by_key && topic.head.name == erasure.topic).map(text).collect()
}

/// The deleted topics that the operand names. Brokers cannot search them.
async fn deleted_topics(admin: &Admin, parsed: &Parsed) -> Outcome<Vec<Deleted>> {
    if parsed.has("withdraw") {
        return Ok(Vec::new());
    }
    let names = Vec::from_iter(parsed.value("topic")?.unwrap_or_default().split(','));
    if !parsed.has("prefixed") {
        return Ok(deleted::named(admin, &names).await?);
    }
    let mut all = deleted::list(admin).await?;
    all.retain(|topic| names.iter().any(|prefix| topic.head.name.starts_with(prefix)));
    Ok(all)
}

/// The topics that the operand names, without those that are only `deleted`.
async fn topics(admin: &Admin, parsed: &Parsed, deleted: &[Deleted]) -> Outcome<Vec<String>> {
    let operand = parsed.value("topic")?.unwrap_or_default();
    let mut names = Vec::from_iter(operand.split(',').map(str::to_owned));
    names.sort();
    names.dedup();
    if names.iter().any(|it| it.trim().is_empty()) {
        return Err(Failure::usage(format!("A name in {operand} is empty.")));
    }
    if names.len() > 1 && (parsed.has("partition") || parsed.has("withdraw")) {
        return Err(Failure::usage("--partition and --withdraw need a single topic"));
    }
    let deleted = deleted.iter().map(|topic| &topic.head.name);
    if !parsed.has("prefixed") {
        for name in deleted {
            if admin.partition_counts(std::slice::from_ref(name)).await?.is_empty() {
                names.retain(|other| other != name);
            }
        }
        return Ok(names);
    }
    // A view of another topic stays in the list, so that its refusal names the source.
    let all = kinds::with_prefixes(admin, &names).await?;
    if let Some(unused) =
        names.iter().find(|it| !all.iter().chain(deleted.clone()).any(|name| name.starts_with(*it)))
    {
        return Err(Failure::Message(format!(
            "No topic that this user may describe begins with {unused}."
        )));
    }
    Ok(all)
}

async fn withdraw(admin: &Admin, topic: &str, id: &str) -> Outcome {
    let all = Erasure::all(topic, &erase::open_orders(admin, topic).await?);
    let found =
        all.iter().find(|it| it.orders.iter().any(|order| format!("{:016x}", order.id) == id));
    let erasure = found.ok_or_else(|| Failure::Message(format!("{id} is not an open erasure")))?;
    let of_letters = Pursuit::new(admin, topic).await?.open(admin, erasure).await?;
    for Erasure { topic, orders, .. } in of_letters.iter().chain([erasure]) {
        for order in orders {
            erase::withdraw(admin, topic, order.id).await?;
        }
    }
    Ok(print_line(&format!("The erasure {id} is withdrawn. Copies may remain."))?)
}

async fn resume(admin: &Admin, topics: &[String]) -> Outcome<Vec<Erasure>> {
    let mut all = Vec::new();
    for topic in topics {
        let open = erase::open_orders(admin, topic).await?;
        if open.is_empty() {
            complain!("{topic} has no open erasure.");
        }
        all.extend(Erasure::all(topic, &open));
    }
    Ok(all)
}

/// Checks all topics, and then places their orders. `None` after a dry run.
async fn order(
    client: &Client,
    parsed: &Parsed,
    topics: &[String],
    deleted: &[Deleted],
) -> Outcome<Option<Vec<Erasure>>> {
    let (admin, schemas, bytes) =
        (&client.admin(), Arc::new(registry(parsed, client)?), key_of(parsed)?);
    let key = parsed.value("key")?.map(Key::Text).or(bytes.as_deref().map(Key::Bytes));
    let partition = parsed.number("partition")?;
    let wanted = match (key, partition, parsed.number("offset")?) {
        (Some(key), ..) => Wanted::Key(key.bytes(), partition),
        (_, Some(partition), Some(offset)) => Wanted::Record { partition, offset },
        _ => return Err(Failure::usage("give --key, or --partition and --offset")),
    };
    let mut planned = Vec::new();
    for topic in topics {
        let open = erase::open_orders(admin, topic).await?;
        // The bounds come first, so that the search for spellings sees all records below them.
        let mut first = erase::prepare(admin, topic, wanted, &OsRng).await?;
        if parsed.has("remove-set-aside") {
            first.set_aside = SetAside::Remove;
        }
        preview::check(client, topic, wanted).await?;
        let spelled = match key {
            Some(key) => erase_keys::of(client, &schemas, (topic, partition), deleted, key).await?,
            None => Spelled::default(),
        };
        let keys = spelled.keys.clone();
        let erasure = Erasure::new(topic, first, spelled);
        if keys.len() > 1 && !erasure.fits_beside(&open) {
            return Err(Failure::Message(format!(
                "Nothing was erased, because {topic} has too many partitions or open erasures for the {} spellings of this key. Finish the open ones with --resume, or erase with --partition",
                keys.len()
            )));
        }
        planned.push((erasure, keys));
    }
    if !preview::goes_on(client, parsed, &planned, deleted).await? {
        return Ok(None);
    }
    for (Erasure { topic, orders, .. }, _) in &mut planned {
        for order in orders.iter_mut().rev() {
            *order = erase::place(admin, topic, order).await?;
        }
    }
    Ok(Some(planned.into_iter().map(|it| it.0).collect()))
}

/// Waits for the orders, and then for those of their dead letters.
async fn finish(
    client: &Client,
    erasure: Erasure,
    mut pursuit: Pursuit,
    limit: Limit<'_>,
) -> Outcome<Report> {
    let (admin, mut report) = (&client.admin(), Report::new(erasure.clone()));
    for order in &erasure.orders {
        let mut progress = ErasureReport::new(&erasure.topic, order.clone());
        let completed_ms = follow(admin, &mut progress, limit).await?;
        report.add(progress.places, completed_ms);
    }
    if report.has_schema_keys() && !erase_keys::may_read(client, &erasure.topic).await? {
        report.doubt(erase_keys::unread(&erasure.topic));
    }
    report.add_mirrors(
        erase_mirrors::follow(admin, &erasure, limit).await?,
        SystemClock::new().wall_ms().0,
    );
    // A share group may have written a letter until its record was gone.
    let mut open = pursuit.open(admin, &erasure).await?;
    loop {
        for of_letters in open {
            let of_its_own = Pursuit::new(admin, &of_letters.topic).await?;
            let done = Box::pin(finish(client, of_letters, of_its_own, limit)).await?;
            close(admin, &done.erasure).await?;
            report.add_letters(done);
        }
        report.remaining = pursuit.order(client, &erasure).await;
        open = pursuit.open(admin, &erasure).await?;
        if open.is_empty() {
            return Ok(report);
        }
    }
}

/// The first order goes first, so that the others never look like a whole erasure.
async fn close(admin: &Admin, erasure: &Erasure) -> Outcome {
    for order in &erasure.orders {
        erase::close(admin, &erasure.topic, order.id).await?;
    }
    Ok(())
}

/// Waits until the last copy is gone, and returns the time of that.
async fn follow(
    admin: &Admin,
    report: &mut ErasureReport,
    limit: Limit<'_>,
) -> Result<i64, Failure> {
    let mut waited_until_ms = report.order.time_ms;
    let mut was_waiting = false;
    let mut waiting = limit.wait_for(report.order.id);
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
        let open = report.open();
        waiting
            .go_on(open.map(|(at, place)| format!("{}: {}", place.name(*at), place.waits_for)))?;
    }
}
