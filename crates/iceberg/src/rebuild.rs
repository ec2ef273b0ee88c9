//! Replaces all rows of a table with those of a new snapshot of its database.
//!
//! The writer fills a branch of the table, and readers keep the old rows. When the branch is whole, one commit makes it
//! the current state. See `docs/decisions/0069-a-table-is-right-or-paused.md`.

use std::collections::BTreeSet;

use kalda_client::Client;
use kalda_extensions::tables::{Errors, Rebuild, Rows};
use kalda_model::CollectTree as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::commit::Change;
use crate::late::FORGOTTEN;
use crate::metadata::{ORIGINS, Properties, Update};
use crate::rollback::LAST_APPEND;
use crate::source::{self, Source};
use crate::state::{self, BAD_ROWS, DIVERGED, FIRST_COMPACTED, FIRST_ENDS, Position, Positions};
use crate::state::{REBUILDING, SHAPE, SHAPED_POSITIONS};
use crate::warehouse::Table;
use crate::{Result, Wish, creation, pause, reading};

/// The property with the [`State`].
const STATE: &str = "kalda.rebuild";
/// With those of the source, the properties that describe the rows.
const OF_ROWS: [&str; 8] = [
    SHAPE,
    SHAPED_POSITIONS,
    BAD_ROWS,
    DIVERGED,
    FIRST_COMPACTED,
    FIRST_ENDS,
    FORGOTTEN,
    LAST_APPEND,
];
/// The last row of a snapshot can overtake those for other partitions. So readers wait until none has come for so long.
const SILENCE_MS: i64 = 5_000;

#[derive(Default, Serialize, Deserialize)]
struct State {
    /// That of the last [`Rebuild`] that the table has begun.
    id: i64,
    running: Option<Running>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Running {
    /// The properties of the old rows, with which they continue if the rebuild is cancelled.
    saved: Properties,
    marks: Marks,
    /// When a commit last had rows of a snapshot.
    marked_ms: i64,
    /// The columns that the new rows fill.
    columns: BTreeSet<String>,
}

/// What Debezium's `source.snapshot` has said.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Marks {
    rows: u64,
    /// The timestamps of the latest first and last row.
    first_ms: Option<i64>,
    last_ms: Option<i64>,
}

impl Marks {
    pub(crate) fn add(&mut self, mark: &str, timestamp: i64) {
        let [first_ms, last_ms] =
            ["first", "last"].map(|end| mark.starts_with(end).then_some(timestamp));
        self.join(Self { rows: 1, first_ms, last_ms });
    }

    fn join(&mut self, other: Self) {
        self.rows += other.rows;
        (self.first_ms, self.last_ms) =
            (self.first_ms.max(other.first_ms), self.last_ms.max(other.last_ms));
    }

    /// Whether a snapshot has ended that began before the rebuild. An only row is marked as the last one.
    fn lack_the_first(self) -> bool {
        self.last_ms.is_some() && self.first_ms.is_none() && self.rows > 1
    }

    fn are_whole(self) -> bool {
        self.last_ms.is_some() && self.first_ms <= self.last_ms && !self.lack_the_first()
    }
}

impl State {
    fn as_properties(&self) -> Properties {
        [(STATE.to_owned(), json!(self).to_string())].into()
    }
}

/// A new table reads the whole topic, whatever an earlier one was to do.
pub(crate) fn of_new(wish: &Wish) -> Properties {
    let done = wish.settings.rebuild.as_ref().map(|wanted| State { id: wanted.id, running: None });
    done.map(|state| state.as_properties()).unwrap_or_default()
}

impl Table<'_> {
    /// Begins or cancels a rebuild as the settings say. While one runs, the table is its branch from here on.
    pub(crate) async fn follow_rebuild(
        &mut self,
        client: &Client,
        wish: &Wish,
        partitions: i32,
    ) -> Result<()> {
        let State { id, running } = self.json(STATE)?;
        let wanted = wish.settings.rebuild.as_ref().filter(|_| wish.settings.rows == Rows::Latest);
        self.version.metadata.is_staged = match (wanted, running) {
            (Some(wanted), running) if wanted.id > id => {
                let saved = running.map_or_else(|| self.of_rows(), |running| running.saved);
                let mut properties = beginning(client, wish, wanted, partitions).await?;
                let running = Some(Running { saved, ..Running::default() });
                properties.extend(State { id: wanted.id, running }.as_properties());
                self.replace_properties(properties).await?;
                tracing::info!(
                    "the table {} is being rebuilt; readers see its old rows",
                    self.name
                );
                true
            }
            (Some(wanted), Some(_)) if wanted.id == id => true,
            (_, Some(Running { mut saved, .. })) => {
                saved.extend(State { id, running: None }.as_properties());
                self.replace_properties(saved).await?;
                tracing::info!("the rebuild of the table {} is cancelled", self.name);
                false
            }
            (_, None) => false,
        };
        Ok(())
    }

    /// The property for the commit of a turn, if a rebuild runs.
    pub(crate) fn rebuild_after(&self, turn: &Source<'_>) -> Result<Properties> {
        let mut state: State = self.json(STATE)?;
        let Some(running) = &mut state.running else { return Ok(Properties::new()) };
        running.marks.join(turn.marks);
        running.columns.extend(turn.columns.iter().cloned());
        if turn.marks.rows > 0 {
            running.marked_ms = self.warehouse.now_ms();
        }
        Ok(state.as_properties())
    }

    /// Shows the new rows if they are whole. The branch has all records of the topic.
    pub(crate) async fn finish_rebuild(&mut self, wish: &Wish) -> Result<()> {
        let State { id, running: Some(running) } = self.json(STATE)? else { return Ok(()) };
        let is_silent = self.warehouse.now_ms() - running.marked_ms >= SILENCE_MS;
        let is_declared = wish.settings.rebuild.as_ref().is_some_and(|wanted| wanted.is_whole);
        if running.marks.lack_the_first() && wish.settings.errors != Errors::Continue {
            // The first row may still be on its way.
            if !is_silent {
                return Ok(());
            }
            return pause(format!(
                "the rebuild has missed the first rows of the snapshot. Run `kalda table rebuild {} --since TIME` with a time before that snapshot",
                wish.topic
            ));
        }
        // The snapshot has begun, and will mark its end.
        let is_under_way = running.marks.first_ms > running.marks.last_ms;
        if is_under_way && wish.settings.errors != Errors::Continue {
            return Ok(());
        }
        if !(is_declared || running.marks.are_whole() && is_silent) {
            return Ok(());
        }
        // A snapshot expires by the time of the next one, and running queries still need the old rows.
        self.on_other_branch(async |old| old.commit(Change::default(), Update::default()).await)
            .await?;
        let old = self.version.metadata.schema()?;
        let new = old.clone().with_field_names(&running.columns);
        let mut properties = State { id, running: None }.as_properties();
        properties.extend(state::shape(wish).map(|shape| (SHAPE.to_owned(), shape)));
        properties.insert(ORIGINS.to_owned(), json!(new.origins).to_string());
        properties.extend(self.as_last_append());
        let schema = Some(new).filter(|new| new.columns != old.columns);
        self.commit(
            Change::default(),
            Update { schema, properties, ends_stage: true, ..Update::default() },
        )
        .await?;
        tracing::info!("the table {} is rebuilt", self.name);
        Ok(())
    }

    /// During a rebuild, does some work on the rows that the table does not show now.
    pub(crate) async fn on_other_branch<T>(
        &mut self,
        work: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        let is_staged = self.version.metadata.is_staged;
        if !is_staged && !self.version.metadata.has_stage() {
            return Ok(None);
        }
        let deletes = std::mem::take(&mut self.deletes);
        self.version.metadata.is_staged = !is_staged;
        let outcome = Box::pin(work(self)).await;
        (self.version.metadata.is_staged, self.deletes) = (is_staged, deletes);
        outcome.map(Some)
    }

    /// Whether the topic has lost records whose rows the current snapshot has.
    pub(crate) fn has_diverged(&self) -> Result<bool> {
        let running =
            self.json::<State>(STATE)?.running.filter(|_| !self.version.metadata.is_staged);
        Ok(self.property(DIVERGED).is_some()
            || running.is_some_and(|running| running.saved.contains_key(DIVERGED)))
    }

    fn of_rows(&self) -> Properties {
        let names = OF_ROWS.into_iter().chain(source::PROPERTIES);
        names
            .filter_map(|name| Some((name.to_owned(), self.property(name)?.to_owned())))
            .collect_tree()
    }

    /// Gives the rows other properties, and drops the branch. The snapshot ends the turns of other writers.
    async fn replace_properties(&mut self, properties: Properties) -> Result<()> {
        let is_left =
            |name: &&str| self.property(name).is_some() && !properties.contains_key(*name);
        let removed_properties =
            OF_ROWS.into_iter().chain(source::PROPERTIES).filter(is_left).collect();
        let update =
            Update { properties, removed_properties, ends_stage: true, ..Update::default() };
        self.commit(Change::default(), update).await
    }
}

/// The properties of a branch without rows.
async fn beginning(
    client: &Client,
    wish: &Wish,
    wanted: &Rebuild,
    partitions: i32,
) -> Result<Properties> {
    let logs = reading::logs(client, &wish.topic, partitions, &Positions::new()).await?;
    let positions = logs.iter().map(|(at, log)| {
        // An open transaction keeps the readable end below that of the log.
        let next = wanted.offsets.get(at.partition as usize).map_or(0, |first| log.end.min(*first));
        (at.partition, Position { next: Some(next), ..Position::default() })
    });
    let mut properties = state::with(wish, &positions.collect_tree());
    properties.extend(creation::beginning(client, wish, &logs).await?);
    properties.extend(state::shape(wish).map(|shape| (SHAPE.to_owned(), shape + REBUILDING)));
    Ok(properties)
}
