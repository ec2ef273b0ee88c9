//! Writes the Iceberg tables of the topics whose partition 0 this broker leads, and erases records in them.
//!
//! One thread gives each table a turn when it is due. The thread exists only while there is work. An earlier leader
//! that still writes does no harm, because only one of two commits succeeds.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::Admin;
use kalda_extensions::state::hold::table_writer;
use kalda_extensions::tables::LOCATIONS;
use kalda_iceberg::{BadRows, Erasure, Error, Warehouse, Wish, Writer, join_all};
use kalda_inspect::schemas::Schemas;
use kalda_metadata::ConfigResource;
use kalda_metadata::config::topic_key;
use kalda_model::{CollectTree as _, Tree as _};
use kalda_moves::hold::{Hold, Needs};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::duty;
use crate::cluster::notes::Change;
use crate::node::Node;
use crate::replicas::keys::orders_of;
use crate::replicas::space::spare_bytes;
use crate::requests::broker::Broker;
use crate::requests::tables::{Written, wishes, writer_of};

/// The pause between two looks at the metadata.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest times until a turn is repeated that has failed, or has paused its table.
const RETRY_MS: i64 = 2_000;
const PAUSED_RETRY_MS: i64 = 30_000;
/// So many turns run together. Most of a short turn is spent waiting for the store.
const TURNS_MAX: usize = 64;

/// The erasures under way, by topic and order, each with the time of its next step.
type Erasures = BTreeMap<(String, u64), (Erasure, i64)>;

/// A location to add to the [`LOCATIONS`] of a topic.
struct Note {
    topic: ConfigResource,
    location: String,
    done: oneshot::Sender<Result<(), String>>,
}

/// Follows the topics until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    tokio::select! {
        biased;
        () = broker.node.stopping() => {}
        () = follow(&broker) => {}
    }
}

async fn follow(broker: &Arc<Broker>) {
    let mut published = broker.node.subscribe();
    loop {
        let seen = broker.node.image().end_offset;
        if broker.node.can_write_tables() && has_work(broker, drop) {
            let (own, (notes, asked)) = (Arc::clone(broker), mpsc::channel(1));
            let work = async move || {
                work(&own, &notes).await.map_err(|it| kalda_moves::Error::Refused(it.to_string()))
            };
            let working = duty::on_thread(&broker.node, "kalda-tables", work);
            if let (Err(error), ()) = tokio::join!(biased; working, send_notes(broker, asked)) {
                tracing::error!("the writer of the tables failed: {error}");
                sleep(Duration::from_millis(RETRY_MS.unsigned_abs())).await;
            }
            continue;
        }
        tokio::select! {
            biased;
            () = broker.tables.requested.notified() => {}
            () = published.wait_for(|_| broker.node.image().end_offset != seen) => sleep(PAUSE).await,
        }
    }
}

/// The connection to the controller must not come to live on the thread of the tables, which has a low priority.
async fn send_notes(broker: &Broker, mut asked: mpsc::Receiver<Note>) {
    while let Some(Note { topic, location, done }) = asked.recv().await {
        let noted = broker.cluster.note(&topic, LOCATIONS, Change::Append, location).await;
        let _ended = done.send(noted.map_err(|(_, why)| why));
    }
}

/// Brings the lists of tables and erasures up to the metadata. `ended` gets the tables that leave them.
fn has_work(broker: &Broker, mut ended: impl FnMut(Wish)) -> bool {
    let (node, image) = (&broker.node, broker.node.image());
    let own = wishes(node, &image).into_iter().filter(|it| it.1 == Some(node.id));
    let own = BTreeMap::of(own.map(|(wish, _)| (wish.topic.clone(), wish)));
    let (mut written, now_ms) = (broker.tables.written.lock(), node.clock.monotonic_ms().0);
    written.retain(|topic, it| {
        let stays = own.get(topic) == Some(&it.wish);
        if !stays {
            ended(it.wish.clone());
        }
        stays
    });
    for (topic, wish) in own {
        written.entry(topic).or_insert(Written {
            wish,
            due_ms: now_ms,
            is_in_turn: false,
            complete_ms: now_ms,
            lag: None,
            open_transaction: None,
            bad_rows: BadRows::default(),
            is_rebuilding: false,
            failure: None,
        });
    }
    let mut erasures = broker.tables.erasures.lock();
    erasures.retain(|(topic, id), _| {
        image.topics.by_name(topic).and_then(|it| writer_of(it)) == Some(node.id)
            && orders_of(&image, topic).iter().any(|it| it.id == *id)
    });
    !written.is_empty()
        || erasures.values().any(|(is_due, place)| *is_due && place.done_ms.is_none())
}

async fn work(broker: &Arc<Broker>, notes: &mpsc::Sender<Note>) -> Result<(), Error> {
    broker.node.loops.give_way();
    let client =
        duty::builder(broker, "kalda-tables").map_err(|it| Error::Paused(it.to_string()))?;
    let (admin, mut holds) =
        (client.clone().build()?.admin(), BTreeMap::<String, Option<Hold>>::new());
    let (own, mut erasures) = (Arc::clone(broker), Erasures::new());
    let mut writer = Writer::new(client)?.with_scratch(move |bytes| scratch(&own.node, bytes));
    if let Some(url) = &broker.node.config.settings.tables.registry {
        writer = writer.with_registry(Schemas::at(url).map_err(Error::Paused)?);
    }
    loop {
        // Before the tables are listed, or a change in between would go unnoticed.
        let seen = broker.node.image().end_offset;
        let end = |wish: Wish| {
            writer.forget(&wish);
            holds.remove(&wish.topic_id);
        };
        if !has_work(broker, end) {
            return Ok(());
        }
        // The metadata is read again only after a change.
        while broker.node.image().end_offset == seen {
            let has_erased = erase(broker, &mut erasures).await;
            if erasures.is_empty() && broker.tables.written.lock().is_empty() {
                break;
            }
            let due = first_due(broker);
            if due.is_empty() && !has_erased {
                let _idle = timeout(PAUSE, broker.tables.requested.notified()).await;
            }
            let mut own = Vec::from_iter(due.iter().map(|it| holds.remove(&it.topic_id).flatten()));
            let turns =
                due.iter().zip(&mut own).map(async |(wish, hold): (&Wish, &mut Option<Hold>)| {
                    turn(broker, notes, &writer, wish).await;
                    if let Some(needs) = needs(broker, &writer, wish) {
                        hold.get_or_insert_with(|| new_hold(&admin, wish)).update(&needs).await;
                    }
                });
            join_all(turns).await;
            holds.extend(due.into_iter().map(|it| it.topic_id).zip(own));
        }
    }
}

/// A file without a name, in the log directory that has the most space.
fn scratch(node: &Node, bytes: u64) -> io::Result<File> {
    // A simulated disk has no real directories.
    let usable = node.directories.iter().map(|directory| (&directory.storage, directory));
    let usable = usable.filter(|(storage, _)| !storage.is_offline() && storage.path().is_dir());
    let spare = usable.map(|(storage, directory)| (spare_bytes(node, directory), storage.path()));
    match spare.max() {
        Some((spare, path)) if spare >= bytes => tempfile::tempfile_in(path),
        Some(_) => Err(io::Error::other(format!("no log directory has {bytes} spare bytes"))),
        None => tempfile::tempfile(),
    }
}

/// The next writer of the table replaces it. It outlasts `iceberg.mode=off`, so that the table can continue.
fn new_hold(admin: &Admin, wish: &Wish) -> Hold {
    Hold::new(admin, table_writer(wish.topic_id.parse().unwrap_or_default()), Hold::LONG)
}

/// What a table still needs, if its source is compacted.
fn needs(broker: &Broker, writer: &Writer, wish: &Wish) -> Option<Needs> {
    let (image, source) = (broker.node.image(), wish.source_id.parse().ok()?);
    let own = image.configs.of(&ConfigResource::topic(&wish.source)).map(Arc::as_ref);
    let policy =
        broker.node.config_sources(&image).topic(topic_key("cleanup.policy")?, own).value?;
    let next = writer.next_offsets(wish).filter(|_| policy.contains("compact"))?;
    Some(next.iter().map(|(index, offset)| ((source, *index), *offset)).collect_tree())
}

fn first_due(broker: &Broker) -> Vec<Wish> {
    let (written, now_ms) = (broker.tables.written.lock(), now_ms(broker));
    let mut due = Vec::from_iter(written.values().filter(|it| it.due_ms <= now_ms));
    due.sort_by_key(|it| it.due_ms);
    // A turn that has not ended was in a panic, its own or another's. Alone, it stops no other again.
    let count = due.iter().take(TURNS_MAX).take_while(|it| !it.is_in_turn).count().max(1);
    due.iter().take(count).map(|it| it.wish.clone()).collect()
}

async fn turn(broker: &Broker, notes: &mpsc::Sender<Note>, writer: &Writer, wish: &Wish) {
    let (begun_ms, Wish { settings, .. }) = (now_ms(broker), wish);
    let change = |change: &dyn Fn(&mut Written)| {
        broker.tables.written.lock().get_mut(&wish.topic).map(change)
    };
    // Even a turn that panics lets the other tables go first.
    change(&|it| (it.due_ms, it.is_in_turn) = (begun_ms + settings.commit_ms, true));
    let outcome = async {
        let warehouse = warehouse(broker)?;
        let outcome = writer.turn(&warehouse, wish).await;
        // A table can have rows although its first turn has paused it.
        let noted = note_location(notes, &warehouse, wish).await;
        outcome.and_then(|progress| noted.map(|()| progress))
    };
    let outcome = outcome.await;
    let now_ms = now_ms(broker);
    change(&|it| (it.bad_rows, it.is_in_turn) = (writer.bad_rows(wish), false));
    change(&|it| it.is_rebuilding = writer.is_rebuilding(wish));
    change(&|it| match &outcome {
        Ok(progress) => {
            (it.lag, it.failure) = (Some(progress.lag), None);
            it.open_transaction = writer.open_transaction(wish);
            if progress.lag == 0 && !it.is_rebuilding {
                it.complete_ms = begun_ms;
            }
            if progress.lag > 0 || writer.has_old_rows(wish) {
                it.due_ms = now_ms;
            }
        }
        Err(error) => {
            let is_new = it.failure.as_ref().is_none_or(|known| known.0 != *error);
            if is_new {
                tracing::warn!(
                    "the table {} of {} does not advance: {error}",
                    settings.name,
                    wish.topic
                );
            }
            it.failure = Some((error.clone(), it.failure.as_ref().map_or(now_ms, |known| known.1)));
            // A table that keeps failing slowly leaves most of the time to the others.
            let rest_ms = if is_new { 0 } else { (now_ms - begun_ms) * 4 };
            it.due_ms =
                now_ms + retry_ms(error).min(settings.commit_ms).max(rest_ms.min(PAUSED_RETRY_MS));
        }
    });
}

/// Adds the table to the [`LOCATIONS`] of its topic, as soon as the table exists.
async fn note_location(
    notes: &mpsc::Sender<Note>,
    warehouse: &Warehouse,
    wish: &Wish,
) -> Result<(), Error> {
    let (name, topic) = (&wish.settings.name, ConfigResource::topic(&wish.source));
    let location = warehouse.location(name);
    if wish.locations.contains(&location) || !warehouse.has(name, &wish.source).await? {
        return Ok(());
    }
    let (done, noted) = oneshot::channel();
    let _stops = notes.send(Note { topic, location, done }).await;
    let noted = noted.await.unwrap_or_else(|_| Err("the broker stops".to_owned()));
    noted.map_err(|why| {
        Error::Unavailable(format!("the controller has not recorded the table: {why}"))
    })
}

/// Does one step of each erasure that is due. Returns whether one has advanced.
async fn erase(broker: &Broker, all: &mut Erasures) -> bool {
    let (due, image, mut has_advanced) = (due_erasures(broker), broker.node.image(), false);
    all.retain(|key, _| due.contains(key));
    for key in due {
        let order = orders_of(&image, &key.0).into_iter().find(|it| it.id == key.1);
        let Some((order, topic)) = order.zip(image.topics.by_name(&key.0)) else { continue };
        let new = || (Erasure::new(order, &topic.name, image.all_ids(topic)), i64::MIN);
        let (erasure, due_ms) = all.entry(key.clone()).or_insert_with(new);
        if *due_ms > now_ms(broker) {
            continue;
        }
        let outcome = async { erasure.step(&*warehouse(broker)?).await }.await;
        has_advanced |= outcome.is_ok();
        let mut places = broker.tables.erasures.lock();
        let Some((_, place)) = places.get_mut(&key) else { continue };
        (place.count, place.unreached) = (erasure.count, erasure.unreached.join("; "));
        match outcome {
            Ok(is_done) => place.done_ms = is_done.then(|| broker.node.clock.wall_ms().0),
            Err(error) => {
                (place.waits_for, *due_ms) = (error.to_string(), now_ms(broker) + retry_ms(&error))
            }
        }
        broker.node.announce();
    }
    has_advanced
}

fn due_erasures(broker: &Broker) -> Vec<(String, u64)> {
    let all = broker.tables.erasures.lock();
    all.iter()
        .filter(|(_, (is_due, place))| *is_due && place.done_ms.is_none())
        .map(|it| it.0.clone())
        .collect()
}

fn warehouse(broker: &Broker) -> Result<Arc<Warehouse>, Error> {
    broker
        .tables
        .warehouse(&broker.node, true)?
        .ok_or_else(|| Error::Paused("set iceberg.store.url".to_owned()))
}

fn retry_ms(error: &Error) -> i64 {
    if matches!(error, Error::Paused(_)) { PAUSED_RETRY_MS } else { RETRY_MS }
}

fn now_ms(broker: &Broker) -> i64 {
    broker.node.clock.monotonic_ms().0
}
