//! The Iceberg tables that topics ask for, and their state. `services/tables.rs` writes them.
//!
//! The leader of a topic's partition 0 has all its tables, also those of its views. So an erasure in them does not
//! compete with another broker's commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use kalda_extensions::calls::erase::{ErasurePlace, Kind};
use kalda_extensions::jobs::{self, JobStatus, State};
use kalda_extensions::tables::{BEHIND_MS_MAX, LOCATIONS, MODE, Name, Rows, Settings, TABLE};
use kalda_filter::Filter;
use kalda_iceberg::{
    BadRows, Contents, Error, NO_SCHEMA, OpenTransaction, Warehouse, Wish, missing,
};
use kalda_metadata::config::topic_key;
use kalda_metadata::{ConfigMap, ConfigResource, Image, TopicImage, VIEW_FILTER};
use kalda_model::BrokerId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::broker::Broker;
use crate::node::Node;

/// A table whose store, catalog or topic fails for longer needs an operator.
const FAILING_MS_MAX: i64 = 120_000;

/// If the store lacks the tables of so many topics, it is not the right one.
const WITNESSES_MAX: usize = 10;

/// What this broker knows about the tables that it writes.
#[derive(Debug, Default)]
pub(crate) struct Tables {
    warehouse: Mutex<Option<Arc<Warehouse>>>,
    /// By topic.
    pub(crate) written: Mutex<BTreeMap<String, Written>>,
    /// Since when the jobs have shown a table that nobody has begun to write, by topic.
    unwritten_ms: Mutex<BTreeMap<String, i64>>,
    /// By topic and order, with whether the logs are clean.
    pub(crate) erasures: Mutex<BTreeMap<(String, u64), (bool, ErasurePlace)>>,
    pub(crate) requested: Notify,
}

/// The times are monotonic.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) wish: Wish,
    pub(crate) due_ms: i64,
    pub(crate) is_in_turn: bool,
    /// When the last turn began that has reached the end, or else the first one.
    pub(crate) complete_ms: i64,
    /// The offsets that the last turn has left. `None` before the first.
    pub(crate) lag: Option<i64>,
    pub(crate) open_transaction: Option<OpenTransaction>,
    pub(crate) bad_rows: BadRows,
    pub(crate) is_rebuilding: bool,
    /// The latest error, and since when turns fail.
    pub(crate) failure: Option<(Error, i64)>,
}

impl Tables {
    /// `None` if this node has no tables, unless they are needed and it can write them.
    pub(crate) fn warehouse(
        &self,
        node: &Node,
        is_needed: bool,
    ) -> Result<Option<Arc<Warehouse>>, Error> {
        let mut known = self.warehouse.lock();
        if known.is_none() {
            *known = node.open_warehouse(is_needed)?.map(Arc::new);
        }
        Ok(known.clone())
    }

    pub(crate) fn request_erasure(&self, topic: &str, id: u64) {
        if let Some((is_due @ false, place)) = self.erasures.lock().get_mut(&(topic.to_owned(), id))
        {
            (*is_due, place.waits_for) = (true, "they are being rewritten".to_owned());
            self.requested.notify_one();
        }
    }
}

/// The broker that has the tables of a topic with records of its own.
pub(crate) fn writer_of(topic: &TopicImage) -> Option<BrokerId> {
    Some(topic.partitions.get(&0)?.leader).filter(|it| it.0 >= 0)
}

fn locations(image: &Image, topic: &TopicImage) -> Vec<String> {
    let list = image.configs.value(&ConfigResource::topic(&topic.name), LOCATIONS);
    list.unwrap_or_default().split_terminator(',').map(str::to_owned).collect()
}

/// The settings of the table of a topic that has the settings `own`.
pub(crate) fn settings_of(
    node: &Node,
    image: &Image,
    topic: &str,
    own: Option<&ConfigMap>,
) -> Option<Settings> {
    Settings::of(topic, |name| node.config_sources(image).topic(topic_key(name)?, own).value)
}

/// All tables that topics ask for, each with its writer.
pub(crate) fn wishes(node: &Node, image: &Image) -> Vec<(Wish, Option<BrokerId>)> {
    let wish = |(topic, _): (&Arc<TopicImage>, &str)| {
        let own = image.configs.of(&ConfigResource::topic(&topic.name)).map(Arc::as_ref);
        let filter = own.and_then(|own| Filter::parse(own.get(VIEW_FILTER)?).ok());
        let source =
            topic.view.as_ref().map_or(Some(topic), |view| image.topics.by_name(&view.source))?;
        let wish = Wish {
            settings: settings_of(node, image, &topic.name, own)?,
            topic: topic.name.to_string(),
            topic_id: topic.id.to_string(),
            source: source.name.to_string(),
            source_id: source.id.to_string(),
            locations: locations(image, source),
            hides_updates: filter.is_some_and(|filter| filter.hides_updates()),
        };
        Some((wish, writer_of(source)))
    };
    image.topics_with(MODE).filter_map(wish).collect()
}

pub(super) fn jobs(broker: &Broker, image: &Image) -> Vec<JobStatus> {
    let (written, now_ms) = (broker.tables.written.lock(), broker.node.clock.monotonic_ms().0);
    let mut unwritten_ms = broker.tables.unwritten_ms.lock();
    let before = std::mem::take(&mut *unwritten_ms);
    let job = |(wish, writer): (Wish, Option<BrokerId>)| {
        let mut waiting = |detail: String| {
            let since_ms = before.get(&wish.topic).copied().unwrap_or(now_ms);
            unwritten_ms.insert(wish.topic.clone(), since_ms);
            (failed_if(now_ms - since_ms > BEHIND_MS_MAX), detail)
        };
        let (state, detail) = match writer.and_then(|it| image.brokers.get(&it)) {
            None => waiting(format!("waits for a leader of {}-0", wish.source)),
            Some(it) if !it.can_write_tables() => (
                State::Failed,
                format!("broker {} leads {}-0, and lacks iceberg.store.url", it.id, wish.source),
            ),
            Some(_) => match written.get(&wish.topic).filter(|it| it.wish == wish) {
                Some(written) => written.status(now_ms),
                None if writer == Some(broker.node.id) => waiting("begins".to_owned()),
                None => Default::default(),
            },
        };
        JobStatus {
            id: wish.settings.name.to_string(),
            topic: Some(wish.topic),
            ..JobStatus::new(jobs::TABLE, state, detail)
        }
    };
    wishes(&broker.node, image).into_iter().map(job).collect()
}

fn failed_if(has_failed: bool) -> State {
    if has_failed { State::Failed } else { State::Running }
}

impl Written {
    fn status(&self, now_ms: i64) -> (State, String) {
        let ((state, mut detail), bad) = (self.progress(now_ms), &self.bad_rows);
        if self.is_rebuilding {
            detail += "; readers see the rows from before its rebuild";
        }
        if bad.count > 0 {
            detail += &format!("; bad rows: {}, the last because {}", bad.count, bad.reason);
        }
        if bad.are_all() && bad.reason == NO_SCHEMA {
            detail += &format!(
                ". For plain JSON, run `kalda schema infer {} --register`",
                self.wish.source
            );
        }
        (state.max(failed_if(bad.are_all())), detail)
    }

    fn progress(&self, now_ms: i64) -> (State, String) {
        let age_ms = now_ms - self.complete_ms;
        let state = failed_if(age_ms - self.wish.settings.commit_ms > BEHIND_MS_MAX);
        match (&self.failure, self.lag) {
            (Some((Error::Paused(why), _)), _) => (State::Failed, format!("paused: {why}")),
            (Some((error, since_ms)), _) => {
                (failed_if(now_ms - since_ms > FAILING_MS_MAX), format!("waits: {error}"))
            }
            (None, None) => (state, "begins".to_owned()),
            (None, Some(0)) => match self.open_transaction {
                None if self.is_rebuilding => (
                    state,
                    format!(
                        "waits for the end of the connector's snapshot, or for `kalda table rebuild {} --finish`",
                        self.wish.topic
                    ),
                ),
                None if self.wish.settings.rows == Rows::Latest => {
                    (state, format!("has applied all records of {} s ago", age_ms / 1000))
                }
                None => (state, format!("has all records of {} s ago", age_ms / 1000)),
                Some(OpenTransaction { partition, offset, first_ms, last_ms }) => (
                    failed_if(last_ms - first_ms > BEHIND_MS_MAX),
                    format!(
                        "waits for the open transaction at offset {offset} of {}-{partition}",
                        self.wish.source
                    ),
                ),
            },
            (None, Some(lag)) => {
                (state, format!("{lag} offsets behind, since {} s", age_ms / 1000))
            }
        }
    }
}

/// The current version of a topic's table, also with `iceberg.mode=off`.
pub(super) async fn contents(broker: &Broker, topic: &str) -> Result<Contents, String> {
    let image = broker.node.image();
    let id = image.topics.by_name(topic).ok_or_else(|| format!("There is no topic {topic}"))?.id;
    let name = Name::of(topic, image.configs.value(&ConfigResource::topic(topic), TABLE));
    let found = async {
        match broker.tables.warehouse(&broker.node, false)?.zip(name) {
            Some((warehouse, name)) => warehouse.contents(&name, &id.to_string()).await,
            None => Ok(None),
        }
    };
    // The cause can name what this user may not see.
    let found = found.await.map_err(|error: Error| {
        tracing::warn!("the table of {topic} cannot be loaded: {error}");
        format!("The table cannot be loaded. The log of broker {} says why", broker.node.id)
    });
    found?.ok_or_else(|| {
        format!("{topic} has no table of its own. With {MODE}, `kalda jobs` says why")
    })
}

/// The state of an erasure in the tables of a topic, if the store has any. They stay after `iceberg.mode=off`.
pub(super) async fn erasure_status(
    broker: &Broker,
    topic: &TopicImage,
    id: u64,
) -> Option<ErasurePlace> {
    match has_tables(broker, topic).await {
        Ok(true) => {}
        Ok(false) => return None,
        Err(error) => {
            return Some(ErasurePlace::obstacle(format!("it cannot reach the tables: {error}")));
        }
    }
    let (tables, key) = (&broker.tables, (topic.name.to_string(), id));
    let is_writer = writer_of(topic) == Some(broker.node.id);
    let new = ErasurePlace {
        kind: Kind::Tables,
        is_earlier: !is_writer,
        ..ErasurePlace::obstacle("they come last")
    };
    Some(if is_writer {
        tables.erasures.lock().entry(key).or_insert((false, new)).1.clone()
    } else {
        new
    })
}

/// Fails if a table of the [`LOCATIONS`] is missing.
async fn has_tables(broker: &Broker, topic: &TopicImage) -> Result<bool, Error> {
    let noted = locations(&broker.node.image(), topic);
    match (broker.tables.warehouse(&broker.node, false)?, noted.first()) {
        (Some(warehouse), _) => {
            let ids = broker.node.image().all_ids(topic);
            match warehouse.find_all(&topic.name, &ids, &noted).await? {
                true => Ok(true),
                false => check_is_mounted(&broker.node.image(), &warehouse).await.map(|()| false),
            }
        }
        (None, Some(location)) => Err(missing(location, &topic.name)),
        (None, None) => Ok(false),
    }
}

/// A topic that was created again does not list its earlier tables. Those of other topics show whether the store is there.
async fn check_is_mounted(image: &Image, warehouse: &Warehouse) -> Result<(), Error> {
    let witnesses = image.topics_with(LOCATIONS).filter(|it| !it.1.is_empty());
    let witnesses = Vec::from_iter(witnesses.take(WITNESSES_MAX));
    for (topic, _) in &witnesses {
        if !warehouse.list(Some(&topic.name)).await?.is_empty() {
            return Ok(());
        }
    }
    witnesses.first().map_or(Ok(()), |(topic, location)| Err(missing(location, &topic.name)))
}
