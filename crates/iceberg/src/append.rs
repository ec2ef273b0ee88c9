//! The writer. One turn brings one table up to the records that were committed when the turn began.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::time::Duration;

use kalda_client::admin::TopicRef;
use kalda_client::{Client, ClientBuilder, ConsumedRecord};
use kalda_extensions::tables::{self, Settings};
use kalda_inspect::schemas::Schemas;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

use crate::commit::Change;
use crate::convert::Converter;
use crate::creation::create;
use crate::deletes::Deletes;
use crate::index::{Index, Scratch};
use crate::late::{FORGOTTEN, Forgotten, Late};
use crate::manifests::DataFile;
use crate::metadata::{ORIGINS, Update};
use crate::reached::{EXPIRY_MS_MAX, OpenTransaction, Reached};
use crate::reading::{self, Logs, Reading};
use crate::source::Source;
use crate::state::{self, BadRows, DIVERGED, Position, Positions};
use crate::unread::Unread;
use crate::upkeep::UNLOCKED_BYTES_MAX;
use crate::warehouse::Table;
use crate::{Error, Result, Retention, Warehouse, compaction};

/// A turn commits after this time, so that a long backlog does not stop the other tables.
const TURN_MAX: Duration = Duration::from_secs(10);
/// The wait for other tables counts towards that time, but leaves this much for reading.
const READING_MIN: Duration = Duration::from_secs(2);
/// The time between two steps of the check for changed bytes.
const SCRUB_MS: i64 = 3_600_000;

/// The settings of the writer's client.
const CLIENT: [(&str, &str); 7] = [
    ("isolation.level", "read_committed"),
    ("auto.offset.reset", "none"),
    ("allow.auto.create.topics", "false"),
    ("default.api.timeout.ms", "15000"),
    ("fetch.max.bytes", "4194304"),
    ("fetch.max.wait.ms", "20"),
    ("max.poll.records", "1000"),
];

/// A topic that is to be written to a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wish {
    /// The topic or view.
    pub topic: String,
    /// Its id.
    pub topic_id: String,
    /// The topic that has the records.
    pub source: String,
    /// Its id.
    pub source_id: String,
    /// The settings `iceberg.*` of the topic.
    pub settings: Settings,
    /// The value of `iceberg.locations` of the source.
    pub locations: Vec<String>,
    /// Whether it is a view that can hide the new value of a key.
    pub hides_updates: bool,
}

/// The outcome of a turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The number of new rows.
    pub rows: u64,
    /// The offsets that the turn has left for the next one.
    pub lag: i64,
}

/// Writes any number of tables. Turns of different tables can wait for the store together.
pub struct Writer {
    client: Client,
    /// It also reads behind open transactions.
    uncommitted: Client,
    registry: Schemas,
    /// Only its holder has large data files in memory, so the memory does not depend on the number of tables.
    memory: tokio::sync::Mutex<()>,
    /// By topic id.
    reached: Mutex<BTreeMap<String, Reached>>,
    /// What the turns have read from the tables, by topic id. A turn takes its own out.
    cached: Mutex<BTreeMap<String, (Index, Deletes)>>,
    scratch: Box<Scratch>,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Writer").finish_non_exhaustive()
    }
}

/// What a turn has read.
#[derive(Default)]
struct Rows {
    count: u64,
    files: Vec<DataFile>,
    positions: Positions,
}

impl Writer {
    /// # Errors
    /// The settings of the client are invalid.
    pub fn new(client: ClientBuilder) -> Result<Self> {
        let client = CLIENT.iter().fold(client, |client, (name, value)| client.set(name, value));
        let uncommitted = client.clone().set("isolation.level", "read_uncommitted").build()?;
        let client = client.build()?;
        Ok(Self {
            registry: Schemas::of_cluster(client.clone()),
            client,
            uncommitted,
            memory: tokio::sync::Mutex::default(),
            reached: Mutex::default(),
            cached: Mutex::default(),
            scratch: Box::new(|_| tempfile::tempfile()),
        })
    }

    /// Takes the schemas from another registry than the cluster's own.
    #[must_use]
    pub fn with_registry(self, registry: Schemas) -> Self {
        Self { registry, ..self }
    }

    /// Keeps the indexes of keys elsewhere than in the system's temporary directory. `create` returns a file without a
    /// name for at most so many bytes.
    #[must_use]
    pub fn with_scratch(
        self,
        create: impl Fn(u64) -> io::Result<File> + Send + Sync + 'static,
    ) -> Self {
        Self { scratch: Box::new(create), ..self }
    }

    /// Creates the table if that is needed, adds the new records, and does the upkeep that is due.
    ///
    /// # Errors
    /// The table may lack records. It has each record before its positions once, whatever has failed.
    pub async fn turn(&self, warehouse: &Warehouse, wish: &Wish) -> Result<Progress> {
        let mut reached = self.reached(wish);
        let outcome = self.open_and_work(warehouse, wish, &mut reached).await;
        reached.expired_ms.take_if(|_| outcome.is_err());
        self.reached.lock().insert(wish.topic_id.clone(), reached);
        outcome
    }

    /// Forgets a topic that has no table here anymore.
    pub fn forget(&self, wish: &Wish) {
        self.reached.lock().remove(&wish.topic_id);
        self.cached.lock().remove(&wish.topic_id);
    }

    /// The first offset of each partition that the table lacked after its last good turn.
    #[must_use]
    pub fn next_offsets(&self, wish: &Wish) -> Option<BTreeMap<i32, i64>> {
        self.reached(wish).next
    }

    /// Those that the table had after its last turn.
    #[must_use]
    pub fn bad_rows(&self, wish: &Wish) -> BadRows {
        self.reached(wish).bad_rows
    }

    /// Whether readers still saw the rows from before a rebuild after the last turn.
    #[must_use]
    pub fn is_rebuilding(&self, wish: &Wish) -> bool {
        self.reached(wish).is_rebuilding
    }

    /// Whether the last turn has left rows that are due for removal.
    #[must_use]
    pub fn has_old_rows(&self, wish: &Wish) -> bool {
        let reached = self.reached(wish);
        reached.has_old_rows || reached.has_deleted_rows
    }

    /// The oldest transaction that has stopped more than one turn.
    #[must_use]
    pub fn open_transaction(&self, wish: &Wish) -> Option<OpenTransaction> {
        let all = self.reached(wish).unstable.into_values();
        all.filter(|open| open.first_ms < open.last_ms).min_by_key(|open| open.first_ms)
    }

    fn reached(&self, wish: &Wish) -> Reached {
        self.reached.lock().get(&wish.topic_id).cloned().unwrap_or_default()
    }

    async fn open_and_work(
        &self,
        warehouse: &Warehouse,
        wish: &Wish,
        reached: &mut Reached,
    ) -> Result<Progress> {
        let partitions = self.partitions(wish).await?;
        let mut table = match warehouse.open(&wish.settings.name).await? {
            Some(table) => table,
            None => {
                let logs =
                    reading::logs(&self.client, &wish.topic, partitions, &Positions::new()).await?;
                create(&self.client, warehouse, wish, &logs).await?
            }
        };
        // The table of a deleted topic can block a new topic of the same name.
        let now_ms = warehouse.now_ms();
        if state::is_of_earlier_topic(&table, wish) && reached.retention_due_ms <= now_ms {
            let pause_ms = table.retain().await?.unwrap_or(EXPIRY_MS_MAX).min(EXPIRY_MS_MAX);
            reached.retention_due_ms = now_ms + pause_ms;
        }
        let (mut index, deletes) = self.cached.lock().remove(&wish.topic_id).unwrap_or_default();
        table.deletes = deletes;
        let outcome = self.work(&mut table, wish, partitions, reached, &mut index).await;
        let cached = (index, std::mem::take(&mut table.deletes));
        self.cached.lock().insert(wish.topic_id.clone(), cached);
        reached.is_rebuilding = table.version.metadata.is_staged;
        reached.bad_rows =
            state::positions(&table, wish).map(|it| BadRows::of(&table, &it)).unwrap_or_default();
        match outcome {
            Err(Error::Diverged(why)) if table.property(DIVERGED).is_some() => {
                wish.on_divergence(&why)
            }
            Err(Error::Diverged(why)) => {
                let properties = [(DIVERGED.to_owned(), why.clone())].into();
                // The offsets may have been those of a later topic of this name.
                self.partitions(wish).await?;
                table.commit(Change::default(), Update { properties, ..Update::default() }).await?;
                wish.on_divergence(&why)
            }
            Err(error) => Err(table.explain(error).await),
            progress => progress,
        }
    }

    async fn work(
        &self,
        table: &mut Table<'_>,
        wish: &Wish,
        partitions: i32,
        reached: &mut Reached,
        index: &mut Index,
    ) -> Result<Progress> {
        state::positions(table, wish)?;
        table.warehouse.mend(&table.name, &table.version).await?;
        Box::pin(table.follow_rebuild(&self.client, wish, partitions)).await?;
        let (positions, is_first) = (state::positions(table, wish)?, reached.expired_ms.is_none());
        if is_first {
            table.remember_folder(&wish.source).await?;
        }
        table.note_retention(Retention::of(&wish.settings)).await?;
        table.check_rollback(wish).await?;
        let now_ms = table.warehouse.now_ms();
        let mut is_due = reached.is_expiry_due(table, &wish.settings, now_ms);
        // Old rows also leave a table that is paused.
        let mut removal = Ok(true);
        if let Some(retention_ms) =
            wish.settings.row_retention_ms.filter(|_| is_due || reached.has_old_rows)
        {
            let held = self.memory.lock().await;
            removal = table.remove_old_rows(retention_ms).await;
            drop(held);
            // Their bytes leave with the snapshots. A failure must not hold back new rows, so the second attempt reports it.
            if is_due && removal.is_ok() {
                is_due = reached.expire(table, &wish.settings, now_ms).await.is_err();
            }
        }
        reached.has_old_rows = removal == Ok(false);
        let logs = reading::logs(&self.client, &wish.topic, partitions, &positions).await?;
        let unstable = reading::unstable_ends(&self.client, &logs).await?;
        if let Some(verdict) = table.property(DIVERGED) {
            reading::refute(&self.client, wish, &logs, &positions, verdict).await?;
        } else if is_first {
            let _held = self.memory.lock().await;
            reading::check_is_same(&self.client, &logs, &positions).await?;
        }
        let (progress, stop) = self.append(table, wish, &logs, positions, index).await?;
        if progress.lag == 0 && stop.is_none() {
            Box::pin(table.finish_rebuild(wish)).await?;
        }
        if progress.rows > 0 || is_first {
            table.merge(&self.memory).await?;
        }
        // A backlog would soon delete the copied rows.
        let is_settled = wish.settings.rows == tables::Rows::Latest && progress.lag == 0;
        let may_have_more = progress.rows > 0 || is_first || reached.has_deleted_rows;
        reached.has_deleted_rows =
            is_settled && may_have_more && !table.thin(index, &self.memory).await?;
        if is_due {
            reached.expire(table, &wish.settings, now_ms).await?;
        }
        stop.or(removal.err()).map_or(Ok(()), Err)?;
        reached.on_turn(&state::positions(table, wish)?, unstable, table.warehouse.now_ms());
        if now_ms - *reached.scrubbed_ms.get_or_insert(now_ms) >= SCRUB_MS {
            let _held = self.memory.lock().await;
            table.scrub(&mut reached.scrubbed).await?;
            reached.scrubbed_ms = Some(now_ms);
        }
        Ok(progress)
    }

    /// Fails if the name belongs to another topic now.
    async fn partitions(&self, wish: &Wish) -> Result<i32> {
        let found = self
            .client
            .admin()
            .describe_topic(&TopicRef::Name(wish.topic.clone()), i32::MAX)
            .await?;
        match found.id.to_string() == wish.topic_id {
            true => Ok(found.partitions.len() as i32),
            false => Err(Error::Unavailable("the topic has been replaced".to_owned())),
        }
    }

    /// Also returns what has stopped the reading. The rows before that are committed.
    async fn append(
        &self,
        table: &mut Table<'_>,
        wish: &Wish,
        logs: &Logs,
        before: Positions,
        index: &mut Index,
    ) -> Result<(Progress, Option<Error>)> {
        let schema = table.version.metadata.schema()?;
        let is_latest = wish.settings.rows == tables::Rows::Latest;
        let (end, lag) = (Instant::now() + TURN_MAX, reading::lags(logs, &before).values().sum());
        let has_changes = is_latest && lag > 0;
        let (source, bad_rows) = (Source::of(table, wish)?, BadRows::of(table, &before));
        let mut converter = Converter::new(wish, &self.registry, schema.clone(), bad_rows, source)?;
        if has_changes {
            check_shows_updates(wish)?;
            converter.load_key_defaults().await?;
            index.follow(&converter.keys.defaults);
            index.list(table).await?;
            table.deletes.check_are_own()?;
        }
        let held = self.memory.lock().await;
        if has_changes && !index.fill(table, &self.scratch, end).await? {
            return Ok((Progress { rows: 0, lag }, None));
        }
        if has_changes {
            converter.source.learn_key(table, index).await?;
        }
        let forgotten: Forgotten = table.json(FORGOTTEN)?;
        converter.late = Late::new(forgotten.clone());
        let mut rows = Rows { positions: before.clone(), ..Rows::default() };
        let reading = Reading::after(&self.client, wish, logs, &mut rows.positions)?;
        let mut owed = state::owed(table, logs, &before);
        compaction::check(&self.client, wish, &owed).await?;
        let stop = rows.read(reading, &mut converter, (table, index), end).await?;
        if let Some(lost @ Error::Diverged(_)) = stop {
            return Err(lost);
        }

        // Compaction may also pass during the reading. The first check only keeps a paused table from writing files.
        owed.retain(|index, _| rows.positions.get(index) != before.get(index));
        compaction::check(&self.client, wish, &owed).await?;
        converter.check_late(&self.client, logs, &before).await?;
        converter.finish_file()?;
        let bytes: usize = converter.finished.iter().map(|it| it.content.len()).sum();
        let held = (is_latest || bytes as u64 > UNLOCKED_BYTES_MAX).then_some(held);
        rows.store(&mut converter, table).await?;
        if rows.files.iter().map(|it| it.record_count).sum::<u64>() + converter.skipped
            != rows.count
        {
            return Err(stop.unwrap_or(Error::Paused("a data file lacks rows".to_owned())));
        }
        let lag = reading::lags(logs, &rows.positions).values().sum();
        let progress = Progress { rows: rows.count, lag };
        let mut properties = converter.source.end_turn(table, index)?;
        let change = match has_changes && rows.positions != before {
            true => {
                let unread =
                    Unread::find(&self.uncommitted, logs, &rows.positions, &mut converter).await?;
                let tombstones = (&unread, &mut converter.late.forgotten);
                table.replace(index, converter.keys, rows.files, tombstones).await?
            }
            false => Change { added: rows.files, ..Change::default() },
        };
        drop(held);
        let removed_properties = Vec::from_iter(table.property(DIVERGED).map(|_| DIVERGED));
        if rows.positions != before || converter.schema != schema || !removed_properties.is_empty()
        {
            self.partitions(wish).await?;
            properties.extend(state::with(wish, &rows.positions));
            properties.extend(table.rebuild_after(&converter.source)?);
            if rows.count > 0 {
                properties.extend(table.as_last_append());
                properties
                    .insert(state::BAD_ROWS.to_owned(), json!(converter.bad_rows).to_string());
            }
            if converter.late.forgotten != forgotten {
                properties
                    .insert(FORGOTTEN.to_owned(), json!(converter.late.forgotten).to_string());
            }
            if converter.schema.origins != schema.origins {
                properties.insert(ORIGINS.to_owned(), json!(converter.schema.origins).to_string());
            }
            let schema = Some(converter.schema).filter(|it| it.columns != schema.columns);
            table
                .commit(
                    change,
                    Update { schema, properties, removed_properties, ..Update::default() },
                )
                .await?;
        }
        Ok((progress, stop))
    }
}

impl Rows {
    /// Returns what has stopped it before the end. After an error, the files may lack rows.
    async fn read(
        &mut self,
        mut reading: Reading,
        converter: &mut Converter<'_>,
        (table, index): (&Table<'_>, &Index),
        end: Instant,
    ) -> Result<Option<Error>> {
        let end = end.max(Instant::now() + READING_MIN);
        while Instant::now() < end && !converter.keys.is_full() {
            let records = match reading.next().await {
                Ok(Some(records)) => records,
                ended => return Ok(ended.err()),
            };
            let mut rest = &records[..];
            while !rest.is_empty() {
                reading::check_follows(
                    &rest[0],
                    self.positions.entry(rest[0].partition.partition).or_default(),
                )?;
                match converter.add(rest, index.of(table)).await {
                    Ok(count) => {
                        self.on_added(rest.split_off(..count).expect("they were added"))?
                    }
                    Err(stop) => return Ok(Some(stop)),
                }
                if converter.is_full() {
                    converter.finish_file()?;
                }
                if !converter.finished.is_empty() {
                    self.store(converter, table).await?;
                }
            }
            reading.on_read(&mut self.positions)?;
        }
        Ok(None)
    }

    fn on_added(&mut self, records: &[ConsumedRecord]) -> Result<()> {
        self.count += records.len() as u64;
        for of_one in
            records.chunk_by(|one, next| one.partition.partition == next.partition.partition)
        {
            let position = self.positions.entry(of_one[0].partition.partition).or_default();
            for record in of_one {
                reading::check_follows(record, position)?;
                let (next, epoch) =
                    (Some(record.offset.0 + 1), Some(record.leader_epoch.0).filter(|it| *it >= 0));
                *position =
                    Position { next, epoch, last: Some((record.offset.0, record.timestamp)) };
            }
        }
        Ok(())
    }

    async fn store(&mut self, converter: &mut Converter<'_>, table: &Table<'_>) -> Result<()> {
        for file in std::mem::take(&mut converter.finished) {
            self.files.push(table.store(file).await?);
        }
        Ok(())
    }
}

/// The controller refuses such a view, but 0.1.1 has accepted terms about headers.
fn check_shows_updates(wish: &Wish) -> Result<()> {
    if wish.hides_updates {
        return crate::pause(format!(
            "the view hides the records that delete or change a key. Add else=tombstone to its view.filter, and set {} to a new name",
            tables::TABLE
        ));
    }
    Ok(())
}
